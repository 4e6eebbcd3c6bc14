"""A backup shares the snapshot of an unchanged volume with the backup before it, and only then."""

import os
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from contracts.backup_manifests import Manifest
from skiff.backup import parent_snapshots
from skiff.backup.capture import scan
from skiff.repository.restic import ResticError
from skiff.repository.restic_output import Damage
from tests.unit.skiff.backup.fakes import FakeNode


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    return FakeNode(tmp_path, monkeypatch)


def snapshots(backup: Manifest) -> dict[str, str]:
    return {volume.name: volume.snapshot for volume in backup.volumes}


def uploaded_by_next_backup(node: FakeNode) -> set[str]:
    """Makes a backup, and returns the volumes that have a new snapshot in it."""
    before = snapshots(node.backups[-1])
    node.back_up()
    return {name for name, snapshot in snapshots(node.backups[-1]).items() if snapshot != before.get(name)}


def test_the_restic_calls_do_not_grow_with_the_unchanged_volumes(node: FakeNode) -> None:
    """Each call is a process that derives the repository's key, at a third of a second of CPU time."""
    for number in range(4, 11):
        node.add_volume(f"pvc-{number}", f"app-{number}/data", "a")
    node.back_up()
    node.back_up()  # this one lists each snapshot
    restic = node.repositories[str(node.access)] = Mock(wraps=node.restic, cache=None, unreadable_snapshots=[])
    node.skiff("backup create")
    assert Counter(name for name, _, _ in restic.method_calls) <= Counter(snapshots=5, check=1, backup=2)
    assert len(set(snapshots(node.backups[-1]).values())) == 10


def test_a_shared_snapshot_outlasts_the_backup_that_made_it(node: FakeNode) -> None:
    node.set_schedule(keep=1)
    node.back_up()
    first = snapshots(node.backups[0])
    assert uploaded_by_next_backup(node) == uploaded_by_next_backup(node) == set()
    assert len(node.backups) == 1
    node.write("lost")
    node.skiff("restore volumes --overwrite-volumes")
    assert node.read() == ["saved"] * 3
    assert uploaded_by_next_backup(node) == set(node.claims)
    assert not any(node.restic.is_complete([snapshot]) for snapshot in first.values())


def rewrite_with_old_mtime(file: Path) -> None:
    info = file.stat()
    file.write_text("other")
    os.utime(file, ns=(info.st_atime_ns, info.st_mtime_ns))


CHANGES: dict[str, Callable[[Path], object]] = {
    "same size and mtime": rewrite_with_old_mtime,
    "mode": lambda file: file.chmod(0o600),
    "mode of the volume": lambda file: file.parent.chmod(0o711),
    "renamed": lambda file: file.rename(file.with_name("other")),
    "removed": Path.unlink,
    "new directory": lambda file: file.with_name("new").mkdir(),
}


@pytest.mark.parametrize("change", CHANGES)
def test_any_change_gets_a_new_snapshot(node: FakeNode, change: str) -> None:
    node.back_up()
    time.sleep(0.02)  # for the next tick of the filesystem's clock
    CHANGES[change](node.file("pvc-2"))
    assert uploaded_by_next_backup(node) == {"pvc-2"}
    assert uploaded_by_next_backup(node) == set()


def test_other_exclusions_change_the_fingerprint(node: FakeNode) -> None:
    """An excluded directory's own entry stays, so an empty or refilled one may look the same."""
    settled = scan.scan(node.file("pvc-1").parent, frozenset())
    results = [parent_snapshots.Fingerprint(excluded).result(settled) for excluded in ((), ("cache",))]
    assert all(results)
    assert results[0] != results[1]


def test_a_recent_change_may_be_followed_by_one_with_the_same_ctime(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(scan, "SETTLE_NS", 3600 * 10**9)
        node.back_up()
        assert uploaded_by_next_backup(node) == set(node.claims)
    assert uploaded_by_next_backup(node) == set(node.claims)
    assert uploaded_by_next_backup(node) == set()


def test_a_mapped_file_can_change_without_a_new_ctime(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    node.back_up()
    mapped = frozenset([node.file("pvc-2").stat().st_ino])
    monkeypatch.setattr(scan.RacyWindow, "covers", lambda window, entry: entry.inode in window.mapped_inodes)
    monkeypatch.setattr(node.writers, "mapped_inodes", lambda _: mapped)
    assert uploaded_by_next_backup(node) == {"pvc-2"}
    monkeypatch.setattr(node.writers, "mapped_inodes", Mock(side_effect=OSError("the kubelet is down")))
    assert uploaded_by_next_backup(node) == set(node.claims)


@pytest.mark.parametrize("fault", ["missing", "other file", "unlistable"])
def test_a_snapshot_is_shared_only_if_it_has_the_files_of_the_volume(node: FakeNode, fault: str) -> None:
    """A disk below the volume, or of its mergerfs pool, may have been away only while restic read."""
    node.back_up()
    wrong, real_ctimes = snapshots(node.backups[0])["pvc-2"], node.restic.ctimes

    def ctimes(snapshot: str) -> dict[str, int]:
        if snapshot == wrong and fault == "unlistable":
            raise ResticError("cannot load a tree")
        return real_ctimes(snapshot) | ({"/pvc-2/file": 1} if snapshot == wrong and fault == "other file" else {})

    if fault == "missing":
        del node.restic.files[wrong]["/pvc-2/file"]
    node.restic.ctimes = ctimes
    assert uploaded_by_next_backup(node) == {"pvc-2"}
    assert node.restic.files[snapshots(node.backups[-1])["pvc-2"]]["/pvc-2/file"] == b"saved"
    assert uploaded_by_next_backup(node) == set()


def test_a_file_that_is_too_deep_for_the_scan_may_have_changed(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scan, "MAX_PATH_BYTES", 5)
    (file := node.file("pvc-2").with_name("too-long") / "file").parent.mkdir()
    file.write_text("saved")
    node.back_up()
    file.write_text("changed")
    assert uploaded_by_next_backup(node) == {"pvc-2"}


def test_a_volume_with_too_many_files_to_compare_has_no_fingerprint(node: FakeNode) -> None:
    settled = scan.scan(node.file("pvc-1").parent, frozenset())
    settled.is_too_large = True
    assert not parent_snapshots.Fingerprint(()).result(settled)


def test_a_snapshot_that_lacks_unreadable_files_is_not_shared(node: FakeNode) -> None:
    node.restic.errors["/pvc-2/file"] = "I/O error"
    node.back_up()
    node.restic.errors.clear()
    assert uploaded_by_next_backup(node) == {"pvc-2"}
    assert node.restic.files[snapshots(node.backups[-1])["pvc-2"]]["/pvc-2/file"] == b"saved"


@pytest.mark.parametrize("damage", [Damage(error="bad pack"), Damage(has_missing_data=True)], ids=["error", "missing"])
def test_nothing_is_shared_while_the_repository_is_damaged(node: FakeNode, damage: Damage) -> None:
    node.back_up()
    node.restic.check.return_value, node.restic.rebuild_index = damage, Mock()
    assert uploaded_by_next_backup(node) == uploaded_by_next_backup(node) == set(node.claims)


def test_a_lost_snapshot_is_reported_and_stored_again(node: FakeNode) -> None:
    node.back_up()
    node.back_up()
    node.restic.forget([snapshots(node.backups[0])["pvc-2"]])
    [problem] = node.back_up()
    assert [backup.id in problem for backup in node.backups] == [True, True, False]
    assert node.restic.is_complete(node.backups[-1].snapshots("a"))


def test_a_failed_run_does_not_pass_off_the_older_snapshot_as_current(node: FakeNode) -> None:
    node.back_up()
    node.write("changed")
    node.write_part()  # no manifest has its snapshots
    assert uploaded_by_next_backup(node) == set(node.claims)


def test_the_data_of_a_vanished_backup_outlast_the_backup_that_it_shares_them_with(node: FakeNode) -> None:
    node.set_schedule(keep=2)
    node.back_up()
    node.back_up()
    first, vanished = node.backups
    node.back_up()  # its record says that the second one should exist
    node.restic.forget([found["id"] for found in node.restic.listing if f"backup={vanished.id}" in found["tags"]])
    node.write("changed")
    for _ in range(3):
        node.back_up()
    assert all(snapshots(backup) != snapshots(first) for backup in node.backups)
    assert node.restic.is_complete(vanished.snapshots("a"))
