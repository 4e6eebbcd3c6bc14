"""Revisions, ranges, writes and compaction of the key space."""

from __future__ import annotations

import hashlib
from typing import Any

import pytest

from etcd_raft.interfaces import EtcdError
from etcd_raft.store import requests
from etcd_raft.store.machine import StoreMachine
from etcd_raft.store.mvcc.record import CompressedValue
from skiff_pb.etcd import rpc_pb2
from tests.unit.etcd_raft.mvcc.store_client import StoreClient

OUT_OF_RANGE = 11


@pytest.fixture
def client() -> StoreClient:
    return StoreClient()


def keys(response: rpc_pb2.RangeResponse) -> list[bytes]:
    return [kv.key for kv in response.kvs]


def test_each_write_is_a_revision_and_a_key_counts_its_own(client: StoreClient) -> None:
    client.put(b"a", b"1")
    client.put(b"b", b"1")
    client.put(b"a", b"2")
    kv = client.range(b"a").kvs[0]
    assert (kv.create_revision, kv.mod_revision, kv.version, kv.value) == (2, 4, 2, b"2")
    assert client.revision == 4


def test_delete_closes_key_generation(client: StoreClient) -> None:
    client.put(b"a", b"1")
    assert client.delete(b"a", prev_kv=True).prev_kvs[0].value == b"1"
    assert client.delete(b"a").deleted == 0
    assert client.revision == 3
    client.put(b"a", b"2")
    kv = client.range(b"a").kvs[0]
    assert (kv.create_revision, kv.version) == (4, 1)


def test_the_past_stays_readable_until_it_is_compacted(client: StoreClient) -> None:
    client.put(b"a", b"1")
    client.put(b"a", b"2")
    client.delete(b"a")
    client.put(b"b", b"3")
    assert [client.get(b"a", revision) for revision in (1, 2, 3, 4, 5)] == [None, b"1", b"2", None, None]
    assert [keys(client.range(b"\0", b"\0", revision=r)) for r in (2, 4, 5)] == [[b"a"], [], [b"b"]]
    client.compact(3)
    assert client.get(b"a", 3) == b"2"
    with pytest.raises(EtcdError) as caught:
        client.get(b"a", 2)
    assert (caught.value.code, caught.value.message) == (
        OUT_OF_RANGE,
        "etcdserver: mvcc: required revision has been compacted",
    )
    with pytest.raises(EtcdError, match="etcdserver: mvcc: required revision is a future revision"):
        client.get(b"a", 6)


def test_compaction_rejects_past_and_future_revisions(client: StoreClient) -> None:
    client.put(b"a")
    client.put(b"a")
    client.compact(2)
    with pytest.raises(EtcdError, match="has been compacted"):
        client.compact(2)
    with pytest.raises(EtcdError, match="is a future revision"):
        client.compact(4)


def test_compaction_frees_unreachable_revisions(client: StoreClient) -> None:
    for number in range(20):
        client.put(b"k", b"%d" % number)
        client.put(b"gone%d" % number, b"x")
        client.delete(b"gone%d" % number)
    before = client.store.keyspace.size
    client.compact(client.revision)
    space = client.store.keyspace
    while space.must_prune:
        space.prune(3)
    assert space.past == {}
    assert len(space.log) == 1
    assert space.size < before / 20
    assert client.get(b"k") == b"19"


def test_leased_keys_use_little_memory(client: StoreClient) -> None:
    client.propose(requests.encode_request(requests.LeaseGrant(1, 3600)))
    words = [hashlib.sha256(b"%d" % number).hexdigest().encode() for number in range(20)]
    values = {b"event%d" % number: b" ".join([*words, b"%d" % number]) for number in range(20)}
    for key, value in values.items():
        client.put(key, value, lease=1)
    client.compact(client.revision)
    client.store.keyspace.prune(100)
    packed = [
        record.payload for record in client.store.keyspace.live.values() if isinstance(record.payload, CompressedValue)
    ]
    assert len(packed) == 19, "all but the model"
    assert sum(len(record.data) for record in packed) < sum(map(len, values.values())) / 10
    assert {kv.key: kv.value for kv in client.range(b"event", b"f").kvs} == values
    other = StoreMachine()
    other.restore(client.store.snapshot())
    assert other.keyspace.live == client.store.keyspace.live


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, [b"a", b"b", b"c", b"d"]),
        ({"limit": 2}, [b"a", b"b"]),
        ({"sort_order": rpc_pb2.RangeRequest.DESCEND, "limit": 3}, [b"d", b"c", b"b"]),
        ({"sort_target": rpc_pb2.RangeRequest.MOD}, [b"b", b"c", b"d", b"a"]),
        ({"sort_target": rpc_pb2.RangeRequest.VALUE, "sort_order": rpc_pb2.RangeRequest.ASCEND, "limit": 1}, [b"d"]),
        # Without an order, only the first keys are sorted, here a and b.
        ({"sort_target": rpc_pb2.RangeRequest.VALUE, "limit": 1}, [b"b"]),
        ({"sort_target": rpc_pb2.RangeRequest.VERSION, "sort_order": rpc_pb2.RangeRequest.DESCEND, "limit": 1}, [b"a"]),
        ({"min_mod_revision": 4, "max_mod_revision": 5}, [b"c", b"d"]),
        ({"min_create_revision": 3, "limit": 2}, [b"b", b"c"]),
        ({"max_create_revision": 2}, [b"a"]),
        ({"count_only": True}, []),
    ],
)
def test_ranges_select_sort_and_limit(client: StoreClient, fields: dict[str, Any], expected: list[bytes]) -> None:
    for key, value in ((b"a", b"5"), (b"b", b"4"), (b"c", b"3"), (b"d", b"2"), (b"a", b"6")):
        client.put(key, value)
    response = client.range(b"a", b"z", **fields)
    assert keys(response) == expected
    assert response.count == 4
    if "limit" in fields:
        assert response.more


def test_a_negative_limit_is_none(client: StoreClient) -> None:
    client.put(b"a")
    client.put(b"b")
    assert keys(client.range(b"a", b"z", limit=-1)) == [b"a", b"b"]
    assert client.range(b"a", revision=2, limit=-1).count == 1


def test_keys_only_leaves_out_the_values(client: StoreClient) -> None:
    client.put(b"a", b"long")
    assert (client.range(b"a", b"b", keys_only=True).kvs[0].value, client.get(b"a")) == (b"", b"long")


def test_historical_page_excludes_later_writes(client: StoreClient) -> None:
    for number in range(6):
        client.put(b"%d" % number)
    first = client.range(b"0", b"\0", limit=3)
    revision = client.revision
    client.delete(b"4")
    client.put(b"35")
    client.put(b"5", b"new")
    rest = client.range(first.kvs[-1].key + b"\0", b"\0", revision=revision)
    assert (keys(rest), rest.count, rest.kvs[2].value) == ([b"3", b"4", b"5"], 3, b"")


def test_put_can_keep_the_value_or_the_lease(client: StoreClient) -> None:
    client.put(b"a", b"1")
    client.put(b"a", ignore_value=True)
    assert client.get(b"a") == b"1"
    assert client.range(b"a").kvs[0].version == 2
    assert client.put(b"a", b"2", ignore_lease=True, prev_kv=True).prev_kv.value == b"1"
    with pytest.raises(EtcdError, match="etcdserver: key not found"):
        client.put(b"absent", ignore_value=True)
    with pytest.raises(EtcdError, match="etcdserver: requested lease not found"):
        client.put(b"a", b"1", lease=7)
    assert client.revision == 4


def test_a_range_end_of_one_zero_byte_means_everything_from_the_key_on(client: StoreClient) -> None:
    for key in (b"a", b"b", b"\xff\xff"):
        client.put(key)
    assert keys(client.range(b"b", b"\0")) == [b"b", b"\xff\xff"]
    assert client.delete(b"b", b"\0").deleted == 2


def test_a_page_of_the_past_looks_up_only_its_own_keys(client: StoreClient) -> None:
    requested: list[bytes] = []

    class Noting(dict[bytes, Any]):
        def get(self, key: bytes, default: Any = None) -> Any:
            requested.append(key)
            return super().get(key, default)

    for number in range(200):
        client.put(b"k%02d" % (number % 100), b"%d" % number)
    client.delete(b"k00")
    client.store.keyspace.past = Noting(client.store.keyspace.past)
    page = client.range(b"k", b"l", revision=101, limit=2)
    assert ([kv.value for kv in page.kvs], page.count, requested) == ([b"0", b"1"], 100, [b"k00", b"k01"])
