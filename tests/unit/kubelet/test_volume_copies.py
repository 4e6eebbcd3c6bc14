"""A node promotes, retires and drops exactly the copies that it is told to."""

import errno
import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from contracts.local_path_volumes import ALL_COPIES
from contracts.volume_records import (
    LIVE,
    REPLICA,
    REPORTS_ANNOTATION,
    Copy,
    DiskReport,
    DiskState,
    Repair,
    Replica,
    VolumeRecord,
    parse_reports,
)
from kubelet.volumes import replica_journal, volume_copies
from kubelet.volumes.local_path_store import DIVERGED, IMPORTED, MIGRATED, REPLACED, LocalPathVolumeStore, TrashedVolume
from kubelet.volumes.replica_journal import Journal
from kubelet.volumes.tree_updates import Plan
from kubelet.volumes.volume_copies import VolumeCopies
from tests.support.storage_agents import StorageHost

OLD, NEW, UPDATED, RESTORED = "replica.1.5", "replica.1.6", "replica.1.7", "restored.1.2"
HELD = VolumeRecord(1, repair=Repair("a" * 16))


@pytest.fixture
def copies(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> VolumeCopies:
    """A live copy of generation 1, and three others. Each has its first name in a file."""
    monkeypatch.setattr("os.fsync", lambda _: None)
    for module in (volume_copies, replica_journal):
        monkeypatch.setattr(module, "sync_filesystem", lambda _: None)
    copies = VolumeCopies(LocalPathVolumeStore(tmp_path), "pvc-1")
    for name in (LIVE, OLD, NEW, RESTORED):
        directory = copies.live if name == LIVE else copies.directory / name
        directory.mkdir(parents=True)
        (directory / "name").write_text(name)
    copies._write(DiskState(1))
    return copies


def changes(copies: VolumeCopies) -> dict[str, str]:
    """Returns where the copies that have moved are now: live, in the trash for a reason, or removed."""
    places = {copies.live: LIVE} | {entry.path: entry.reason for entry in copies._store.trashed()}
    found = {file.read_text(): places.get(file.parent, file.parent.name) for file in copies.live.parent.rglob("name")}
    return {name: found.get(name, "removed") for name in (LIVE, OLD, NEW, RESTORED) if found.get(name) != name}


@pytest.mark.parametrize(
    ("generation", "origin", "expected"),
    [
        (2, NEW, {NEW: LIVE, LIVE: DIVERGED, OLD: "removed"}),
        (2, OLD, {OLD: LIVE, LIVE: DIVERGED, NEW: "removed"}),
        (2, RESTORED, {RESTORED: LIVE, LIVE: REPLACED}),
        (3, RESTORED, {RESTORED: LIVE, LIVE: DIVERGED}),
        (2, LIVE, {}),
        (1, NEW, {}),
        (0, NEW, {}),
        (2, "replica.1.7", {}),
    ],
)
def test_promote(copies: VolumeCopies, generation: int, origin: str, expected: dict[str, str]) -> None:
    for _ in range(2):
        copies.promote(VolumeRecord(generation, origin), "proof", 0)
        assert changes(copies) == expected
    is_promoted = expected or origin == LIVE
    assert copies.state() == (DiskState(generation, origin, "proof") if is_promoted else DiskState(1))


def test_a_retired_copy_returns_only_as_a_later_generation(copies: VolumeCopies) -> None:
    copies.retire(1, "b", MIGRATED, 0)
    assert changes(copies) == {}
    for generation in (3, 2):
        copies.retire(generation, "b", MIGRATED, 0)
    assert "node b has taken it over as generation 3" in copies.mismatch(VolumeRecord(1))
    [entry] = copies._store.trashed()
    copies.promote(VolumeRecord(3, entry.path.name), "", 0)
    copies.promote(VolumeRecord(4, LIVE), "", 0)
    VolumeCopies(copies._store, "pvc-2").promote(VolumeRecord(4, entry.path.name), "", 0)
    assert changes(copies) == {LIVE: MIGRATED}
    copies.promote(VolumeRecord(4, entry.path.name), "", 0)
    assert (changes(copies), copies.mismatch(VolumeRecord(4))) == ({}, "")


@pytest.mark.parametrize(
    ("code", "reason", "generation", "is_removed"),
    [
        (errno.ENOSPC, MIGRATED, 2, True),
        (errno.ENOSPC, DIVERGED, 2, False),
        (errno.EIO, MIGRATED, 2, False),
        (errno.ENOSPC, MIGRATED, 1, False),
    ],
)
def test_a_full_disk_loses_only_a_migrated_copy(
    copies: VolumeCopies, monkeypatch: pytest.MonkeyPatch, code: int, reason: str, generation: int, is_removed: bool
) -> None:
    copies.drop([RESTORED], 0)
    monkeypatch.setattr(copies, "_retire", Mock(side_effect=OSError(code, "failed")))
    with pytest.raises(OSError, match="failed"):
        copies.retire(generation, "b", reason, 0)
    assert changes(copies) == {RESTORED: REPLACED} | ({LIVE: "removed"} if is_removed else {})


@pytest.mark.parametrize(
    ("name", "expected"),
    [(NEW, {NEW: REPLACED}), ("replica.1.7", {}), ("*", {OLD: "removed", NEW: REPLACED, RESTORED: REPLACED})],
)
def test_drop(copies: VolumeCopies, name: str, expected: dict[str, str]) -> None:
    with copies.lock("transfer"):
        assert (copies.drop([name], 0), changes(copies)) == (False, {})
    assert (copies.drop([name], 0), changes(copies)) == (True, expected)


def test_only_the_recorded_data_are_current(copies: VolumeCopies) -> None:
    assert [bool(copies.mismatch(VolumeRecord(generation))) for generation in range(3)] == [True, False, True]
    copies._write(DiskState(1, lostPeriod=(10, 20)))
    assert [bool(copies.mismatch(VolumeRecord(1, replica=Replica("b", time)))) for time in (5, 15)] == [False, True]
    copies.live.rename(copies.live.with_name("elsewhere"))
    assert "is missing" in copies.mismatch(VolumeRecord(1))
    copies.state_file.write_text("{")
    with pytest.raises(OSError, match="is damaged"):
        copies.mismatch(VolumeRecord())


def test_the_work_of_a_running_transfer_stays(copies: VolumeCopies) -> None:
    copies.work.mkdir()
    with copies.lock("transfer"):
        volume_copies.remove_abandoned_work(copies._store)
    assert copies.work.exists()
    volume_copies.remove_abandoned_work(copies._store)
    assert (copies.work.exists(), changes(copies)) == (False, {})


def test_a_mark_lasts_as_long_as_its_copy(copies: VolumeCopies) -> None:
    marked = [*copies.replicas(), Copy(REPLICA, 1, 7)]
    for copy in marked:
        copies.mark_gaps(copy, "a device")
    copies.mark_gaps(Copy(REPLICA, 1, 8), "")
    assert list(map(copies.gaps, marked)) == ["a device", "a device", ""]


def test_a_damaged_volume_does_not_hide_the_reports_of_others(copies: VolumeCopies) -> None:
    damaged = VolumeCopies(copies._store, "pvc-0")
    damaged.directory.mkdir()
    damaged.state_file.touch()
    reports = parse_reports({REPORTS_ANNOTATION: volume_copies.encode_reports(copies._store)})
    assert reports == {"pvc-1": DiskReport(1, isLive=True, copies=(OLD, NEW, RESTORED))}


def test_a_name_cannot_lead_to_another_directory(copies: VolumeCopies) -> None:
    with pytest.raises(OSError, match="is not the name"):
        VolumeCopies(copies._store, "../pvc-1")


@pytest.mark.parametrize("renames", range(3))
def test_a_promotion_continues_after_a_crash(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, renames: int) -> None:
    host = StorageHost(tmp_path)
    copies, record = host.copies("pvc-1"), VolumeRecord(2, "replica.1.6")
    for path in (copies.live / "diverged", copies.directory / "replica.1.5/old", copies.directory / "replica.1.6/new"):
        path.mkdir(parents=True)
    allowed = iter([Path.rename] * renames)
    with monkeypatch.context() as patch:
        patch.setattr(volume_copies, "rename", lambda *paths: next(allowed)(*paths))
        with pytest.raises(StopIteration):
            copies.promote(record, "", 0)
    assert copies.mismatch(record)
    copies.promote(record, "", 0)
    assert (copies.mismatch(record), copies.copies(), (copies.live / "new").exists()) == ("", [], True)
    assert [(entry.path / entry.reason).exists() for entry in host.store.trashed()] == [True]


def test_only_an_unfinished_promotion_continues(copies: VolumeCopies) -> None:
    copies._write(DiskState(2, RESTORED))  # a later restore has left a copy of the same name
    copies.promote(VolumeRecord(2, RESTORED), "", 0)
    assert changes(copies) == {}
    copies.live.rename(copies.live.with_name("lost"))
    copies.promote(VolumeRecord(1, OLD), "", 0)
    assert changes(copies) == {LIVE: "lost"}


def test_copies_are_private_and_never_below_a_missing_mount(tmp_path: Path) -> None:
    with VolumeCopies(store := LocalPathVolumeStore(tmp_path), "pvc-1").lock("state"):
        assert store.copies.stat().st_mode & 0o77 == 0
    with pytest.raises(FileNotFoundError), VolumeCopies(LocalPathVolumeStore(tmp_path / "disk"), "pvc-1").lock("state"):
        pass


def kept_reasons(copies: VolumeCopies) -> set[str]:
    """Returns the kinds of this volume's trash entries that only their owner purges."""
    entries = (TrashedVolume(0, reason, copies.volume, Path()) for reason in (DIVERGED, REPLACED, IMPORTED))
    return {entry.reason for entry in entries if volume_copies.is_kept(copies._store, entry)}


def test_the_trash_is_kept_while_the_live_copy_may_need_repair(copies: VolumeCopies) -> None:
    copies.mark_held(HELD, True)
    assert kept_reasons(copies) == {DIVERGED, REPLACED}
    copies.mark_held(HELD, False)
    assert kept_reasons(copies) == {DIVERGED}
    copies.state_file.write_text("damaged")
    assert kept_reasons(copies) == {DIVERGED, REPLACED}


def test_a_hold_stays_with_its_data(copies: VolumeCopies) -> None:
    copies.promote(VolumeRecord(2, RESTORED, repair=HELD.repair), "", 0)
    assert changes(copies) == {RESTORED: LIVE, LIVE: DIVERGED}
    with pytest.raises(OSError, match="has changed"):
        copies.mark_held(VolumeRecord(2, repair=Repair("b" * 16)), False)
    copies.promote(VolumeRecord(3, LIVE), "", 0)
    assert copies.is_held()
    copies.promote(VolumeRecord(4, NEW), "", 0)
    assert not copies.is_held()


def commit_update(copies: VolumeCopies) -> None:
    """Leaves an update from NEW to UPDATED, as a transfer does that is killed after its commit."""
    copies.journal.directory.mkdir()
    copies.journal.prepare(Plan(), reserved_bytes=1, reserved_inodes=0)
    Journal.commit(copies._store.copies, {copies.volume: (NEW, UPDATED)})


def test_a_committed_update_is_reported_and_can_be_promoted(copies: VolumeCopies) -> None:
    commit_update(copies)
    assert copies.report().copies == (OLD, UPDATED, RESTORED)
    copies.promote(VolumeRecord(2, UPDATED), "", 0)
    assert changes(copies) == {NEW: LIVE, LIVE: DIVERGED, OLD: "removed"}


def test_a_committed_update_is_completed_although_that_of_another_volume_fails(copies: VolumeCopies) -> None:
    commit_update(copies)
    damaged = VolumeCopies(copies._store, "pvc-0").journal.directory
    damaged.mkdir(parents=True)
    (damaged / "header").touch()
    with pytest.raises(OSError, match="pvc-0/update is damaged"):
        volume_copies.remove_abandoned_work(copies._store)
    assert changes(copies) == {NEW: UPDATED}


@pytest.mark.parametrize(("dropped", "is_abandoned"), [(UPDATED, True), (ALL_COPIES, True), (RESTORED, False)])
def test_a_failing_update_is_abandoned_only_with_its_replica(
    copies: VolumeCopies, dropped: str, is_abandoned: bool
) -> None:
    commit_update(copies)
    (copies.journal.directory / "plan").write_bytes(b"")
    with copies.lock("transfer"):
        assert not copies.drop([dropped], 0)
    assert changes(copies) == {}
    assert copies.drop([dropped], 0)
    assert (changes(copies)[NEW] == "removed") == is_abandoned


@pytest.mark.parametrize(("is_old", "is_disk_low"), [(False, False), (True, False), (False, True)])
@pytest.mark.parametrize("has_work", [False, True])
def test_a_partial_copy_stays_until_it_is_old_or_the_disk_is_low(
    copies: VolumeCopies, monkeypatch: pytest.MonkeyPatch, is_old: bool, is_disk_low: bool, has_work: bool
) -> None:
    monkeypatch.setattr(copies._store, "is_disk_low", lambda: is_disk_low)
    copies.partial.mkdir()
    if has_work:
        copies.work.mkdir()
    if is_old:
        os.utime(copies.partial, (0, 0))
    volume_copies.remove_abandoned_work(copies._store)
    assert copies.partial.exists() != (is_old or is_disk_low)
