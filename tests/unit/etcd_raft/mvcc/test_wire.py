"""Messages that we encode by hand equal protobuf's encoding byte for byte, since hashes are computed from them."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from component_base.varints import varint_field
from etcd_raft.store.mvcc.wire import decode_kv, encode_kv, plain_key, plain_value
from skiff_pb.etcd import rpc_pb2

#: Includes the largest numbers that fit into one, two and three bytes of a varint.
COUNTS = st.sampled_from([1, 127, 128, 16383, 16384, 2**21 - 1, 2**21, 2**63 - 1]) | st.integers(1, 2**63 - 1)
VALUES = st.binary(max_size=300) | st.sampled_from([127, 128, 16383, 16384, 2**21]).map(bytes)


@pytest.mark.slow
@settings(deadline=None)
@given(st.binary(min_size=1, max_size=200), VALUES, COUNTS, COUNTS, COUNTS, st.integers(-(2**63), 2**63 - 1))
def test_a_key_with_its_value(key: bytes, value: bytes, create: int, mod: int, version: int, lease: int) -> None:
    message = rpc_pb2.KeyValue(
        key=key, value=value, create_revision=create, mod_revision=mod, version=version, lease=lease
    )
    field = encode_kv(key, value, create, mod, version, lease)
    assert field == rpc_pb2.RangeResponse(kvs=[message]).SerializeToString()
    assert decode_kv(field) == message


@settings(deadline=None)
@given(COUNTS | st.integers(-(2**63), 0))
def test_numbers(value: int) -> None:
    assert varint_field(b"\x18", value) == rpc_pb2.ResponseHeader(revision=value).SerializeToString()


@given(st.binary(max_size=140), st.binary(max_size=300), st.sampled_from(["", "lease", "prev_kv", "ignore_value"]))
def test_a_request_is_plain_if_it_has_a_key_and_a_value_and_nothing_else(key: bytes, value: bytes, more: str) -> None:
    options: dict[str, Any] = {more: 1} if more else {}
    request = b"P" + rpc_pb2.PutRequest(key=key, value=value, **options).SerializeToString()
    if 0 < len(key) < 128 and value and not more:
        assert (plain_key(request), plain_value(request)) == (key, value)
    else:
        assert plain_key(request) is None


def test_a_plain_request_whose_fields_come_in_another_way_is_read_the_long_way() -> None:
    key, value = b"\x0a\x01k", b"\x12\x01v"
    assert plain_key(b"P" + key + value) == b"k"
    for request in (value + key, key + key + value, key + value + value, key + value + b"\x50\x01"):
        assert plain_key(b"P" + request) is None
    assert plain_key(b"P" + key + b"\x12\x81\x80\x80\x00v") == b"k"
    for size in (b"\x81\x80\x80\x80\x80\x00", b"\xff", b"\xff" * 100_000):  # protobuf rejects these
        assert plain_key(b"P" + key + b"\x12" + size + b"v") is None
