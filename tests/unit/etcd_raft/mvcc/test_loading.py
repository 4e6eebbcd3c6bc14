"""Snapshots are read back as they were written, in all formats that a data directory may have."""

from __future__ import annotations

import struct
from pathlib import Path

import msgspec
import pytest

from etcd_raft.store import requests
from etcd_raft.store.machine import StoreMachine
from etcd_raft.store.mvcc.dump import HEADER, encode_item
from etcd_raft.store.mvcc.record import SpilledChunk
from etcd_raft.store.mvcc.spilling import RecentRecords
from etcd_raft.store.spill_files import SpillFiles
from skiff_pb.etcd import rpc_pb2
from tests.unit.etcd_raft.mvcc.store_client import StoreClient


def plain(key: bytes, value: bytes) -> bytes:
    return requests.PLAIN_PUT + rpc_pb2.PutRequest(key=key, value=value).SerializeToString()


@pytest.mark.parametrize("boundary", [1, 7, 1000])
def test_values_round_trip_across_chunk_boundaries(boundary: int, tmp_path: Path) -> None:
    client = StoreClient()
    client.propose(requests.encode_request(requests.LeaseGrant(-5, 100)))
    for number in range(50):
        client.propose(plain(b"%d" % (number % 40), bytes([number]) * number * 5 or b"x"))
    client.put(b"leased", b"", lease=-5)
    client.delete(b"3", b"5")
    client.compact(30)
    written = b"".join(client.store.snapshot())
    restored = StoreMachine(lambda: RecentRecords(SpillFiles(tmp_path)))
    restored.restore([written[start : start + boundary] for start in range(0, len(written), boundary)])
    space, again = client.store.keyspace, restored.keyspace
    assert (again.live, again.log, again.revision) == (space.live, space.log, space.revision)
    assert [record.lease for record in again.live.values() if record.lease] == [-5]
    assert all(isinstance(record.payload, SpilledChunk) for record in again.live.values()), "values are not copied"
    while space.must_prune:
        space.prune(100)
    retained = [*space.live.values(), *(record for records in space.past.values() for record in records)]
    assert again.size == space.size == sum(len(record.field) for record in retained)


def test_loads_legacy_data_directory() -> None:
    def request(key: bytes, value: bytes, mod: int) -> bytes:
        return encode_item(plain(key, value) + struct.pack("<qqq", mod, mod, 1))

    meta = msgspec.msgpack.encode((3, 9, [], [], (False, 1, [], [])))
    stream = [encode_item(meta), encode_item(HEADER.pack(3, 4)), request(b"a", b"old", 2), encode_item(b"")]
    stream += [request(b"b", b"b" * 300, 3), encode_item(b"\0"), request(b"c", b"c", 4), encode_item(b"")]
    client = StoreClient()
    client.store.restore(stream)
    result = client.range(b"a", b"d")
    assert [(kv.key, kv.value, kv.mod_revision) for kv in result.kvs] == [
        (b"a", b"old", 2),
        (b"b", b"b" * 300, 3),
        (b"c", b"c", 4),
    ]
    assert client.store.keyspace.size == sum(len(record.field) for record in client.store.keyspace.live.values())
