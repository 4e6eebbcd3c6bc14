"""The short way for an apiserver's writes gives what the general way gives."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from component_base.varints import bytes_field
from etcd_raft.interfaces import EtcdError
from etcd_raft.store.lease.table import LeaseTable
from etcd_raft.store.mvcc import swap, transaction
from etcd_raft.store.mvcc.keyspace import Keyspace
from etcd_raft.store.mvcc.record import ApplyResult
from kubeclient.etcd3 import EtcdClient
from skiff_pb.etcd import rpc_pb2

KEYS = st.sampled_from([b"a", b"/registry/pods/default/web", b"k" * 110, b"k" * 111, b"k" * 130])
VALUES = st.sampled_from([b"v", bytes(127), bytes(128), bytes(20_000), b""])


def written(key: bytes, value: bytes, revision: int, lease: int = 0, gets: bool = True) -> rpc_pb2.TxnRequest:
    """As upstream's apiserver and ours write an object."""
    request = rpc_pb2.TxnRequest()
    compare = request.compare.add()
    compare.target, compare.key, compare.mod_revision = rpc_pb2.Compare.MOD, key, revision
    put = request.success.add().request_put
    put.key, put.value, put.lease = key, value, lease
    if gets:
        request.failure.add().request_range.key = key
    return request


@pytest.mark.slow
@settings(deadline=None)
@given(
    st.lists(
        st.tuples(KEYS, VALUES, st.sampled_from([0, 2, 3, 4, -1]), st.sampled_from([0, 0, 7, 2**40, 9]), st.booleans()),
        max_size=12,
    )
)
def test_fast_and_general_paths_agree(
    writes: list[tuple[bytes, bytes, int, int, bool]],
) -> None:
    spaces, tables = (Keyspace(), Keyspace()), (LeaseTable(), LeaseTable())
    for table in tables:
        table.grant(7, 60)
        table.grant(2**40, 60)
    for write in writes:
        request = written(*write)
        replies: list[ApplyResult | str] = []
        for space, table, is_short in zip(spaces, tables, (True, False), strict=True):
            reply = swap.apply_compare_and_swap(space, table, b"T" + request.SerializeToString()) if is_short else None
            try:
                replies.append(reply or transaction.transact(space, table, request))
            except EtcdError as rejection:
                replies.append(rejection.message)
        assert replies[0] == replies[1]
    short, general = spaces
    assert (short.live, short.past, short.log, short.size) == (general.live, general.past, general.log, general.size)
    assert [sorted(tables[0].find(lease).keys) for lease in (7, 2**40)] == [
        sorted(tables[1].find(lease).keys) for lease in (7, 2**40)
    ]


def test_apiserver_write_takes_fast_path() -> None:
    for gets in (True, False):
        data = b"T" + written(b"/registry/pods/a/b", b"value", 300, 2**40, gets).SerializeToString()
        parsed = swap.parse_compare_and_swap(data)
        assert parsed is not None
        key, revision, start, end, lease = parsed
        assert (key, revision, data[start:end], lease) == (b"/registry/pods/a/b", 300, b"value", 2**40)


def test_invalid_varints_take_general_path() -> None:
    """A member stops at an entry of the log that it cannot read, also after each new start."""

    def request(revision: bytes, size: bytes, lease: bytes) -> bytes:
        put = b"\x0a\x03key\x12" + size + b"value\x18" + lease
        return (
            b"T"
            + bytes_field(b"\x0a", b"\x10\x02\x1a\x03key\x30" + revision)
            + bytes_field(b"\x12", bytes_field(b"\x12", put))
        )

    assert swap.parse_compare_and_swap(request(b"\x05", b"\x05", b"\x07")) == (b"key", 5, 23, 28, 7)
    for zeros in (1, 4, 9, 10, 100_000):
        padded = b"\x85" + b"\x80" * zeros + b"\x00"
        assert swap.parse_compare_and_swap(request(padded, b"\x05", b"\x07")) is None
        assert swap.parse_compare_and_swap(request(b"\x05", padded, b"\x07")) is None
        assert swap.parse_compare_and_swap(request(b"\x05", b"\x05", padded)) is None


def test_other_transactions_take_general_path() -> None:
    whole, without_get = (written(b"key", b"value", 5, 3, gets).SerializeToString() for gets in (True, False))
    readable = [cut for cut in range(len(whole)) if swap.parse_compare_and_swap(b"T" + whole[:cut]) is not None]
    assert readable == [len(without_get)]
    other_key, options, more, less = (written(b"key", b"value", 5) for _ in range(4))
    other_key.failure[0].request_range.key = b"other"
    options.success[0].request_put.prev_kv = True
    more.success.add().request_put.key = b"second"
    less.compare[0].result = rpc_pb2.Compare.LESS
    put_elsewhere = written(b"key", b"value", 5)
    put_elsewhere.success[0].request_put.key = b"kex"
    ranged = written(b"key", b"value", 5)
    ranged.compare[0].range_end = b"kez"
    empty = written(b"", b"value", 5)
    for request in (other_key, options, more, less, put_elsewhere, ranged, empty, rpc_pb2.TxnRequest()):
        assert swap.parse_compare_and_swap(b"T" + request.SerializeToString()) is None


@pytest.mark.parametrize(
    ("value", "revision", "lease"),
    [(b"v", 0, 0), (bytes(20_000), 2**33, 2**62), (b"v", 128, -7)],
    ids=["small", "large", "negative"],
)
async def test_manual_encoding_matches_protobuf(value: bytes, revision: int, lease: int) -> None:
    client, key = AsyncMock(), b"k" * 200
    await EtcdClient.compare_and_swap(client, key, value, revision, lease)
    assert client._call.call_args.args[2] == written(key, value, revision, lease, gets=False).SerializeToString()
