"""Older values leave the heap; what nobody needs there leaves the disk, too."""

from __future__ import annotations

import gc
import mmap
import resource
import weakref
from pathlib import Path

import pytest

from etcd_raft.store.machine import StoreMachine
from etcd_raft.store.mvcc.record import SpilledChunk
from etcd_raft.store.mvcc.spilling import RecentRecords
from etcd_raft.store.spill_files import SpillFiles
from tests.unit.etcd_raft.mvcc.store_client import StoreClient


class CountedShelf(SpillFiles):
    """Knows how many bytes are still needed by somebody."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.sizes: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()

    def add(self, data: bytes) -> bytes | mmap.mmap:
        mapped = super().add(data)
        if mapped is not data:
            self.sizes[mapped] = len(data)
        return mapped

    @property
    def held(self) -> int:
        gc.collect()
        return sum(self.sizes.values())


@pytest.fixture
def shelf(tmp_path: Path) -> CountedShelf:
    return CountedShelf(tmp_path)


@pytest.fixture
def client(shelf: CountedShelf) -> StoreClient:
    return StoreClient(StoreMachine(lambda: RecentRecords(shelf, recent_bytes=10_000, chunk_bytes=5_000)))


def value(number: int) -> bytes:
    return b"%d " % number * 200


def shelved(client: StoreClient) -> int:
    return sum(isinstance(record.payload, SpilledChunk) for record in client.store.keyspace.live.values())


def test_only_the_newest_values_stay_in_the_heap(client: StoreClient, tmp_path: Path) -> None:
    for number in range(100):
        client.put(b"%03d" % number, value(number))
    assert 70 < shelved(client) < 95
    assert [kv.value for kv in client.range(b"0", b"1").kvs] == [value(number) for number in range(100)]
    assert shelved(client) > 70, "reading does not bring them back"
    assert not list(tmp_path.iterdir()), "the files have no names"


def test_file_is_deleted_with_last_record(client: StoreClient, shelf: CountedShelf) -> None:
    for number in range(500):
        client.put(b"same", value(number))
    assert shelf.held > 200_000
    client.compact(client.revision)
    client.store.keyspace.prune(1000)
    assert shelf.held < 10_000


def test_a_snapshot_moves_the_few_that_keep_a_file(client: StoreClient, shelf: CountedShelf) -> None:
    for number in range(1000):
        client.put(b"stays%d" % number if number % 20 == 0 else b"changes", value(number))
    client.compact(client.revision)
    client.store.keyspace.prune(2000)
    assert shelf.held > 200_000, "every third file has one that stays"
    for _ in client.store.snapshot():
        pass
    assert shelf.held < 100_000
    assert client.get(b"stays40") == value(40)


@pytest.mark.parametrize(("directory", "free"), [("absent", 0), ("", 1 << 60)])
def test_full_disk_keeps_values_in_memory(
    directory: str, free: int, tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("etcd_raft.store.spill_files.MIN_FREE_BYTES", free)
    shelf = CountedShelf(tmp_path / directory)
    client = StoreClient(StoreMachine(lambda: RecentRecords(shelf, recent_bytes=10_000, chunk_bytes=5_000)))
    for number in range(100):
        client.put(b"%03d" % number, value(number))
    assert [kv.value for kv in client.range(b"0", b"1").kvs] == [value(number) for number in range(100)]
    assert "keeping values in memory" in caplog.text
    assert not shelf.held


def test_a_restored_store_is_as_large_as_the_first(client: StoreClient, shelf: CountedShelf) -> None:
    for number in range(20):
        client.put(b"%d" % number, value(number))
    client.delete(b"1", b"2")
    client.compact(client.revision)
    client.store.keyspace.prune(100)
    restored = StoreMachine(lambda: RecentRecords(shelf, recent_bytes=1, chunk_bytes=5_000))
    restored.restore(client.store.snapshot())
    assert restored.keyspace.size == client.store.keyspace.size


def test_half_of_the_open_files_stay_for_others(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (16, 16))
    shelf = CountedShelf(tmp_path)
    client = StoreClient(StoreMachine(lambda: RecentRecords(shelf, recent_bytes=10_000, chunk_bytes=5_000)))
    for number in range(100):
        client.put(b"%03d" % number, value(number))
    assert len(shelf.sizes) == 8
    assert [kv.value for kv in client.range(b"0", b"1").kvs] == [value(number) for number in range(100)]


@pytest.mark.slow
def test_a_snapshot_does_not_keep_all_that_it_has_read_mapped(
    client: StoreClient, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def mapped() -> int:
        reported = Path("/proc/self/smaps").read_text().split(str(tmp_path))[1:]
        return sum(int(mapping.partition("Rss:")[2].split()[0]) > 0 for mapping in reported)

    monkeypatch.setattr("etcd_raft.store.mvcc.dump.CHUNK_BYTES", 5000)
    for number in range(700):  # a hundred files
        client.put(b"%03d" % number, value(number))
    assert 0 < max(mapped() for _ in client.store.snapshot()) < 40
