"""Data directories: creation, restart, snapshots that count only after they are marked, damaged snapshots."""

from __future__ import annotations

import copy
from unittest.mock import Mock, patch

import pytest

from etcd_raft.interfaces import Member
from etcd_raft.member.storage import RaftStorage
from etcd_raft.raft.membership import MembershipConfig
from etcd_raft.raft.messages import HardState, LogEntry, Ready, SnapshotMeta
from etcd_raft.wal.records import CorruptionError, MemberIdentity
from etcd_raft.wal.snapshots import SnapshotHeader, SnapshotStore
from tests.sim.disk import SimulatedDisk

ME = MemberIdentity(7, 1)
FOUNDERS = (Member(1, "a", ("http://a:1",), ()), Member(2, "b", ("http://b:1",), ()))
VOTERS = MembershipConfig(frozenset({1, 2}))


def filled(disk: SimulatedDisk, last: int) -> RaftStorage:
    storage = RaftStorage(disk, "/data", 4096)
    storage.create(ME, FOUNDERS)
    for n in range(3, last + 1):
        storage.wal.append(HardState(1, 0, n), [LogEntry(n, 1, bytes(100))])
    return storage


def snap(storage: RaftStorage, index: int, chunks: tuple[bytes, ...] = (b"state",)) -> None:
    meta = SnapshotMeta(index, 1, VOTERS)
    writer = storage.create_snapshot(meta, b"roster")
    for chunk in chunks:
        writer.write(chunk)
    writer.finish()
    storage.mark_snapshot(meta)


def test_a_new_cluster_starts_from_its_founders() -> None:
    disk = SimulatedDisk()
    storage = RaftStorage(disk, "/data")
    assert not storage.exists()
    created = storage.create(ME, FOUNDERS)
    assert created.hard_state.commit == 2
    again = RaftStorage(disk, "/data")
    assert again.exists()
    assert again.open().entries == created.entries


def test_restart_from_a_snapshot() -> None:
    disk = SimulatedDisk()
    storage = filled(disk, 30)
    snap(storage, 20, (b"one", b"two", bytes(100_000)))
    restart = RaftStorage(disk, "/data", 4096).open()
    assert restart.meta == SnapshotMeta(20, 1, VOTERS)
    assert [e.index for e in restart.entries] == list(range(21, 31))
    assert restart.snapshot is not None
    assert list(storage.chunks(restart.snapshot)) == [b"one", b"two", bytes(100_000)]


def test_an_unmarked_snapshot_does_not_count() -> None:
    disk = SimulatedDisk()
    storage = filled(disk, 30)
    writer = storage.create_snapshot(SnapshotMeta(25, 1, VOTERS), b"")
    writer.write(b"x")
    writer.finish()
    assert RaftStorage(disk, "/data", 4096).open().snapshot is None


def test_purge_keeps_two_snapshots() -> None:
    disk = SimulatedDisk()
    storage = filled(disk, 300)
    for index in (100, 200, 300):
        snap(storage, index)
    assert len(disk.list("/data/member/snap")) == 2
    restart = RaftStorage(disk, "/data", 4096).open()
    assert restart.meta.index == 300
    assert len(disk.list("/data/member/wal")) < 6


def receive(storage: RaftStorage, index: int) -> SnapshotMeta:
    """Receives a snapshot from the leader, and stops just before it is installed."""
    meta = SnapshotMeta(index, 1, VOTERS)
    writer = storage.create_snapshot(meta, b"roster", "received")
    writer.write(b"state")
    writer.finish()
    return meta


def test_received_snapshots_do_not_pile_up() -> None:
    disk = SimulatedDisk()
    storage = filled(disk, 30)
    for index in (100, 200, 300, 400):
        meta = receive(storage, index)
        storage.persist(Ready((), meta, HardState(1, 0, index), (), True, (), (), ()))
    assert len(disk.list("/data/member/snap")) == 2
    assert RaftStorage(disk, "/data", 4096).open().meta.index == 400


def test_snapshots_that_were_received_and_not_installed_push_out_none_that_counts() -> None:
    """As if the member had been killed each time after it had read the received snapshot."""
    disk = SimulatedDisk()
    storage = filled(disk, 300)
    for index in (1000, 1100):
        receive(storage, index)
    snap(storage, 100)
    snap(storage, 200)
    storage = RaftStorage(disk, "/data", 4096)
    assert storage.open().meta.index == 200
    assert len(disk.list("/data/member/snap")) == 2, "they have gone"


def test_corrupt_snapshot_falls_back_to_previous() -> None:
    disk = SimulatedDisk()
    storage = filled(disk, 300)
    for index in (100, 200, 300):
        snap(storage, index)
    newest = "/data/member/snap/" + disk.list("/data/member/snap")[-1]
    disk.names[newest].now[-20] ^= 1
    restart = RaftStorage(disk, "/data", 4096).open()
    assert restart.meta.index == 200
    assert restart.entries[0].index == 201
    assert restart.entries[-1].index == 300


def test_a_start_reads_no_segment_that_the_newest_snapshot_replaces() -> None:
    disk = SimulatedDisk()
    storage = filled(disk, 300)
    for index in (100, 200):
        snap(storage, index)
    oldest = "/data/member/wal/" + disk.list("/data/member/wal")[0]
    disk.names[oldest].now[40] ^= 1
    restart = RaftStorage(disk, "/data", 4096).open()
    assert (restart.meta.index, restart.entries[0].index, restart.entries[-1].index) == (200, 201, 300)
    assert len(disk.list("/data/member/snap")) == 2, "the older one stays, in case the newest gets damaged"


def test_received_snapshot_replaces_conflicting_entries() -> None:
    disk = SimulatedDisk()
    storage = filled(disk, 300)
    index = int(disk.list("/data/member/wal")[-1][17:33], 16) - 1  # the last segment begins with the next entry
    meta = SnapshotMeta(index, 2, VOTERS)
    storage.create_snapshot(meta, b"", "received").finish()
    storage.persist(Ready((), meta, HardState(2, 0, index), (), True, (), (), ()))
    assert RaftStorage(disk, "/data", 4096).open().entries == ()


def test_two_corrupt_snapshots_are_reported() -> None:
    disk = SimulatedDisk()
    storage = filled(disk, 300)
    for index in (100, 200, 300):
        snap(storage, index)
    for name in disk.list("/data/member/snap"):
        disk.names["/data/member/snap/" + name].now[-20] ^= 1
    with pytest.raises(CorruptionError, match="checksum mismatch"):
        RaftStorage(disk, "/data", 4096).open()


def test_recovers_from_bootstrap_crash() -> None:
    """The log exists, but its first members were never written: it must be possible to create it again."""
    disk = SimulatedDisk()
    storage = RaftStorage(disk, "/data", 4096)
    storage.create(ME, ())
    restart = RaftStorage(disk, "/data", 4096).open(bootstrap=FOUNDERS)
    assert len(restart.entries) == 2
    assert restart.hard_state.commit == 2
    assert RaftStorage(disk, "/data", 4096).open().entries == restart.entries


def test_truncated_and_foreign_snapshot_files() -> None:
    disk = SimulatedDisk()
    store = SnapshotStore(disk, "/snap")
    writer = store.create(SnapshotHeader(ME, SnapshotMeta(5, 1, VOTERS), b"r"))
    writer.write(b"abc")
    file = writer.finish()
    list(store.chunks(store.open(file.path)))
    for size in (0, 5, 20, file.size - 9, file.size - 1):
        inode = disk.names[file.path]
        whole = bytes(inode.now)
        del inode.now[size:]
        with pytest.raises(CorruptionError):
            list(store.chunks(store.open(file.path)))
        inode.now[:] = whole


def test_a_large_snapshot_is_synced_in_parts() -> None:
    """One sync at its end would hold up those of the log for as long as the disk needs for all of it."""
    writer = filled(SimulatedDisk(), 5).create_snapshot(SnapshotMeta(5, 1, VOTERS), b"roster")
    with patch.object(writer, "_file") as file:
        for _ in range(20):
            writer.write(bytes(1 << 20))
    assert file.sync.call_count == 2


@pytest.mark.parametrize("damage", ["removed", "emptied", "truncated", "zeroed end", "first bit", "last bit"])
@pytest.mark.parametrize("snapshots", [(), (2,), (2, 50), (50, 95)], ids=["none", "restored", "restored+1", "two"])
def test_damage_to_any_file_gives_all_data_or_a_corruption_error(damage: str, snapshots: tuple[int, ...]) -> None:
    original = SimulatedDisk()
    storage = filled(original, 100)
    for index in snapshots:
        snap(storage, index)
    storage.wal.append(HardState(1, 0, 101), [LogEntry(101, 1, b"last")])
    for path in original.names:
        disk = copy.deepcopy(original)
        content = disk.names[path].now
        used = len(content.rstrip(b"\0"))
        match damage:
            case "removed":
                disk.remove(path)
            case "emptied":
                content.clear()
            case "truncated":
                del content[used // 2 :]
            case "zeroed end":
                content[used // 2 :] = bytes(len(content) - used // 2)
            case _:
                content[0 if damage == "first bit" else used - 1] ^= 1
        before = {name: disk.read(name) for name in disk.names}
        try:
            restart = RaftStorage(disk, "/data", 4096).open(FOUNDERS)
        except CorruptionError:
            assert {name: disk.read(name) for name in disk.names} == before, "a failed start changed the files"
            continue
        assert [entry.index for entry in restart.entries] == list(range(restart.meta.index + 1, 102)), path
        assert restart.snapshot is not None or 2 not in snapshots, f"{path}: the restored data are gone"


@pytest.mark.parametrize(
    ("marked", "removed", "log_needed_from"), [([], [], 0), ([3], [2], 0), ([2, 4], [3], 2), ([1, 2, 3, 4], [2], 3)]
)
def test_purge_spares_snapshots_that_are_being_sent_or_installed(
    marked: list[int], removed: list[int], log_needed_from: int
) -> None:
    filesystem = Mock(list=lambda _: [f"{1:016x}-{index:016x}.snap" for index in range(1, 6)])
    store = SnapshotStore(filesystem, "snap")
    indexes = {path: index for index, _, path in store.files()}
    assert store.purge({(index, 1) for index in marked}, in_transfer={1}) == log_needed_from
    assert [indexes[call.args[0]] for call in filesystem.remove.call_args_list] == removed
