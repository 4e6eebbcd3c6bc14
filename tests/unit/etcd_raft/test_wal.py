"""The write-ahead log: appended entries come back, torn ends are cut, and damage to durable data is an error."""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from pathlib import Path
from unittest import mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from component_base.rng import seeded
from etcd_raft.raft.messages import EntryKind, HardState, LogEntry, SnapshotMeta
from etcd_raft.wal import records
from etcd_raft.wal.filesystem import DiskFileSystem
from etcd_raft.wal.log import READ_BYTES, ZERO_FILL_BYTES, WriteAheadLog
from etcd_raft.wal.records import CorruptionError, MemberIdentity, SnapshotMarker
from etcd_raft.wal.snapshots import SnapshotHeader, SnapshotStore
from tests.sim.disk import SimulatedDisk

ME = MemberIdentity(7, 8)


@pytest.fixture(autouse=True, scope="module", params=[21, 250, READ_BYTES], ids="reads of {}".format)
def reads(request: pytest.FixtureRequest) -> Iterator[None]:
    """Frames lie across the ends of reads, or are longer than one."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("etcd_raft.wal.log.READ_BYTES", request.param)
        yield


def entry(index: int, term: int = 1, data: bytes | None = None) -> LogEntry:
    return LogEntry(index, term, b"%d" % index if data is None else data)


def new_log(disk: SimulatedDisk, segment_bytes: int = 4096) -> WriteAheadLog:
    return WriteAheadLog.create(disk, "/wal", ME, segment_bytes)


def test_append_round_trip() -> None:
    disk = SimulatedDisk()
    log = new_log(disk)
    log.append(HardState(1, 2, 0), [entry(1), LogEntry(2, 1, b"m", EntryKind.MEMBERSHIP)])
    log.append(None, [entry(3)])
    log.append(HardState(2, 0, 3))
    _, found = WriteAheadLog.open(disk, "/wal", 4096)
    assert found.identity == ME
    assert found.hard_state == HardState(2, 0, 3)
    assert found.entries == (entry(1), LogEntry(2, 1, b"m", EntryKind.MEMBERSHIP), entry(3))
    assert found.torn_bytes == 0


def test_later_entries_replace_earlier_ones() -> None:
    disk = SimulatedDisk()
    log = new_log(disk)
    log.append(None, [entry(n) for n in range(1, 6)])
    log.append(HardState(2, 0, 0), [entry(3, 2)])
    _, found = WriteAheadLog.open(disk, "/wal", 4096)
    assert [(e.index, e.term) for e in found.entries] == [(1, 1), (2, 1), (3, 2)]


def test_one_append_is_one_sync() -> None:
    disk = SimulatedDisk()
    log = new_log(disk)
    before = disk.syncs
    log.append(HardState(1, 0, 0), [entry(n) for n in range(1, 100)])
    assert disk.syncs == before + 1


def test_few_appends_write_to_blocks_that_were_never_written() -> None:
    """The file system's journal has to note those, and the sync waits for it."""
    disk = SimulatedDisk()
    log = new_log(disk, 1 << 20)
    (inode,) = disk.names.values()
    new, reached = 0, ZERO_FILL_BYTES
    write = inode.write

    def counted(offset: int, data: bytes) -> None:
        nonlocal new, reached
        new += offset + len(data) > reached
        reached = max(reached, offset + len(data))
        write(offset, data)

    inode.write = counted  # type: ignore[method-assign]
    for n in range(1, 901):
        log.append(None, [entry(n, data=bytes(1000))])
    assert new <= 3
    assert len(WriteAheadLog.open(disk, "/wal", 1 << 20)[1].entries) == 900


def test_a_start_takes_no_buffer_as_large_as_a_segment() -> None:
    disk = SimulatedDisk()
    log = new_log(disk, 4 << 20)
    for n in range(1, 41):
        log.append(None, [entry(n, data=bytes(100_000))])
    with mock.patch.object(disk, "read_at", wraps=disk.read_at) as read:
        assert len(WriteAheadLog.open(disk, "/wal", 4 << 20)[1].entries) == 40
    assert 100_000 < max(call.args[2] for call in read.mock_calls) < 1 << 20
    assert sum(call.args[2] for call in read.mock_calls) > 4_000_000


def test_segments_roll_and_are_released() -> None:
    disk = SimulatedDisk()
    log = new_log(disk, 1024)
    for n in range(1, 60):
        log.append(None, [entry(n, data=bytes(100))])
    assert len(disk.list("/wal")) > 4
    log.append(None, (), SnapshotMarker(40, 1))
    assert log.release(40)
    log2, found = WriteAheadLog.open(disk, "/wal", 1024)
    assert found.entries[0].index <= 41
    assert found.entries[-1].index == 59
    assert SnapshotMarker(40, 1) in found.markers
    log2.append(None, [entry(60)])
    assert WriteAheadLog.open(disk, "/wal", 1024)[1].entries[-1].index == 60


def test_a_leaders_snapshot_voids_the_log() -> None:
    disk = SimulatedDisk()
    log = new_log(disk)
    log.append(None, [entry(n) for n in range(1, 6)])
    log.append(HardState(3, 0, 50), [entry(51, 3)], SnapshotMarker(50, 2))
    _, found = WriteAheadLog.open(disk, "/wal", 4096)
    assert [e.index for e in found.entries] == [51]


def test_an_own_snapshot_keeps_the_log() -> None:
    disk = SimulatedDisk()
    log = new_log(disk)
    log.append(None, [entry(n) for n in range(1, 6)])
    log.append(None, (), SnapshotMarker(5, 1))
    log.append(None, (), SnapshotMarker(4, 1))
    assert len(WriteAheadLog.open(disk, "/wal", 4096)[1].entries) == 5


@pytest.mark.parametrize("cut", [1, 7, 20, 30, 60])
def test_a_torn_tail_is_cut_and_written_over(cut: int) -> None:
    disk = SimulatedDisk()
    log = new_log(disk)
    log.append(None, [entry(1)])
    end = log._offset
    log.append(None, [entry(2, data=bytes(range(1, 101)))])
    inode = disk.names["/wal/" + disk.list("/wal")[0]]
    inode.now[end + cut : log._offset] = bytes(log._offset - end - cut)
    log2, found = WriteAheadLog.open(disk, "/wal", 4096)
    assert [e.index for e in found.entries] == [1]
    assert not any(inode.now[end:])
    log2.append(None, [entry(2, 2)])
    _, found = WriteAheadLog.open(disk, "/wal", 4096)
    assert [(e.index, e.term) for e in found.entries] == [(1, 1), (2, 2)]


@pytest.mark.parametrize("victim", [0, 1])
def test_mid_log_corruption_is_rejected(victim: int) -> None:
    disk = SimulatedDisk()
    log = new_log(disk)
    starts = []
    for n in range(1, 4):
        starts.append(log._offset)
        log.append(None, [entry(n, data=b"payload")])
    name = "/wal/" + disk.list("/wal")[0]
    disk.names[name].now[starts[victim] + 30] ^= 0x40
    output = rf"offset {starts[victim]}: checksum mismatch in data that was durable .*offset {starts[victim + 1]}\)"
    with pytest.raises(CorruptionError, match=output):
        WriteAheadLog.open(disk, "/wal", 4096)


def test_corrupt_or_missing_old_segment_is_rejected() -> None:
    disk = SimulatedDisk()
    log = new_log(disk, 512)
    for n in range(1, 30):
        log.append(None, [entry(n, data=bytes(60))])
    names = disk.list("/wal")
    saved = bytes(disk.names["/wal/" + names[1]].now)
    disk.names["/wal/" + names[1]].now[-40:] = b"\xff" * 40
    with pytest.raises(CorruptionError):
        WriteAheadLog.open(disk, "/wal", 512)
    disk.names["/wal/" + names[1]].now[:] = saved
    WriteAheadLog.open(disk, "/wal", 512)
    disk.remove("/wal/" + names[1])
    with pytest.raises(CorruptionError, match="missing"):
        WriteAheadLog.open(disk, "/wal", 512)


def test_disk_failure_closes_wal() -> None:
    disk = SimulatedDisk()
    log = new_log(disk)

    def fail(kind: str) -> None:
        if kind == "sync":
            raise OSError(5, "input/output error")

    disk.before = fail
    with pytest.raises(OSError, match="input/output"):
        log.append(None, [entry(1)])
    disk.before = None
    with pytest.raises(OSError, match="failed before"):
        log.append(None, [entry(1)])


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(seed=st.integers(0, 1 << 32), appends=st.lists(st.integers(0, 1500), min_size=1, max_size=12))
def test_acknowledged_entries_survive_any_crash(seed: int, appends: list[int]) -> None:
    """Crashes during a random change; everything for which `append` had returned must exist afterwards."""
    rng, disk = seeded(seed), SimulatedDisk()
    log = new_log(disk, 1024)
    stop_at, count, acknowledged = rng.randrange(1, 40), 0, 0

    def maybe_crash(kind: str) -> None:
        nonlocal count
        count += 1
        if count == stop_at:
            raise KeyboardInterrupt

    disk.before = maybe_crash
    try:
        for index, size in enumerate(appends, 1):
            log.append(HardState(1, 0, index - 1), [entry(index, data=bytes([index]) * size)])
            acknowledged = index
    except KeyboardInterrupt:
        pass
    disk.crash(rng)
    log, found = WriteAheadLog.open(disk, "/wal", 1024)
    expected = [entry(i, data=bytes([i]) * s) for i, s in enumerate(appends, 1)]
    assert len(found.entries) >= acknowledged
    bare = [entry for entry in found.entries if entry.index <= found.last_stub_index]
    assert [*log.reread(bare), *found.entries[len(bare) :]] == expected[: len(found.entries)]
    log.append(HardState(9, 0, 0), [entry(len(found.entries) + 1, 9)])
    assert WriteAheadLog.open(disk, "/wal", 1024)[1].entries[-1].term == 9


@given(data=st.binary(max_size=300))
def test_decoding_noise_never_fails_otherwise_than_by_value_error(data: bytes) -> None:
    records.decode_frame(data, 0)
    with contextlib.suppress(ValueError):
        list(records.decode_records(data))


def test_on_a_real_disk(tmp_path: os.PathLike[str]) -> None:
    directory = os.path.join(tmp_path, "member", "wal")
    log = WriteAheadLog.create(DiskFileSystem(), directory, ME, 8192)
    for n in range(1, 200):
        log.append(HardState(1, 0, n), [entry(n, data=bytes(100))])
    log.close()
    log, found = WriteAheadLog.open(DiskFileSystem(), directory, 8192)
    assert len(found.entries) == 199
    log.append(None, (), SnapshotMarker(150, 1))
    log.release(150)
    log.close()
    assert WriteAheadLog.open(DiskFileSystem(), directory, 8192)[1].entries[-1].index == 199


def test_disabled_fsync_does_not_wait_for_disk(tmp_path: os.PathLike[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "fdatasync", None)
    log = WriteAheadLog.create(DiskFileSystem(fsync=False), os.path.join(tmp_path, "wal"), ME, 8192)
    log.append(HardState(1, 0, 1), [entry(1)])
    log.close()
    assert len(WriteAheadLog.open(DiskFileSystem(fsync=False), os.path.join(tmp_path, "wal"), 8192)[1].entries) == 1


def test_double_close_does_not_close_reused_fd(tmp_path: os.PathLike[str]) -> None:
    """The second file gets the number of the first."""
    disk = DiskFileSystem()
    first = disk.create(os.path.join(tmp_path, "first"))
    first.close()
    second = disk.create(os.path.join(tmp_path, "second"))
    first.close()
    with pytest.raises(OSError, match="Bad file descriptor"):
        first.write_at(0, b"late")
    second.write_at(0, b"its own")
    second.close()
    assert Path(tmp_path, "second").read_bytes() == b"its own"


def test_a_finished_snapshot_cannot_be_given_up(tmp_path: os.PathLike[str]) -> None:
    """The writer may be cancelled while a thread finishes the file."""
    store = SnapshotStore(DiskFileSystem(), os.path.join(tmp_path, "snap"))
    writer = store.create(SnapshotHeader(ME, SnapshotMeta(5, 1), b""))
    writer.write(b"state")
    file = writer.finish()
    writer.abort()
    assert list(store.chunks(file)) == [b"state"]


@pytest.mark.parametrize("is_finished", [True, False])
def test_a_snapshot_survives_power_loss_once_it_is_finished(is_finished: bool) -> None:
    """The log names a snapshot as soon as `finish` returns, and a member cannot start without that file."""
    for seed in range(20):
        disk = SimulatedDisk()
        store = SnapshotStore(disk, "/snap")
        earlier = store.create(SnapshotHeader(ME, SnapshotMeta(5, 1), b""))
        earlier.write(b"earlier")
        earlier.finish()
        later = store.create(SnapshotHeader(ME, SnapshotMeta(9, 1), b""))
        later.write(b"later" * 1000)
        if is_finished:
            later.finish()
        disk.crash(seeded(seed))
        store = SnapshotStore(disk, "/snap")
        file, problems = store.newest_valid()
        assert file is not None
        assert list(store.chunks(file)) == [b"later" * 1000 if is_finished else b"earlier"]
        assert problems == []


@pytest.mark.parametrize("killed_at", ["sync", "sync_directory"])
def test_recovered_entries_survive_power_loss(killed_at: str) -> None:
    """A killed process leaves its last change in the kernel's cache. The next one tells the leader that it has it."""

    def kill(kind: str) -> None:
        if kind == killed_at:
            raise OSError("killed")

    for seed in range(10):
        disk = SimulatedDisk()
        log = new_log(disk, 1024)
        log.append(None, [entry(1, data=bytes(2000 if killed_at == "sync_directory" else 1))])
        disk.before = kill
        with pytest.raises(OSError, match="killed"):
            log.append(None, [entry(2)])
        disk.before = None
        log, found = WriteAheadLog.open(disk, "/wal", 1024)
        if len(found.entries) == 1:
            log.append(None, [entry(2)])
        disk.crash(seeded(seed))
        assert len(WriteAheadLog.open(disk, "/wal", 1024)[1].entries) == 2


def test_file_removal_does_not_block(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    closed: Future[tuple[int, int]] = Future()

    def close(descriptor: int, really: Callable[[int], None] = os.close) -> None:
        closed.set_result((os.fstat(descriptor).st_nlink, threading.get_ident()))
        really(descriptor)

    (old := tmp_path / "old.snap").write_bytes(b"x")
    with monkeypatch.context() as patch:
        patch.setattr(os, "close", close)
        DiskFileSystem().remove(str(old))
    assert not old.exists()
    names, thread = closed.result(30)
    assert (names, thread == threading.get_ident()) == (0, False)


def test_term_and_vote_outlive_the_segment_in_which_they_were_written() -> None:
    disk = SimulatedDisk()
    log = new_log(disk)
    log.append(HardState(3, 2, 0))
    for index in (1, 2, 3):
        log.append(None, [entry(index, 3, b"x" * 4096)])
    assert log.release(1)
    _, found = WriteAheadLog.open(disk, "/wal", 4096)
    assert found.hard_state == HardState(3, 2, 0)
