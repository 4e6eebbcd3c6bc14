"""What a backup of several volumes stores and reports when one of them, or the repository, is at fault."""

import shutil
import time
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from skiff.backup import hooks, suspension, volume_backup
from skiff.backup.capture import pause
from skiff.backup.capture.scan import CaptureError, RacyWindow
from skiff.backup.catalog import UNCHECKED, NodeBackup, VolumeBackup
from skiff.backup.restic import ResticError
from skiff.backup.restic_output import Damage
from skiff.backup.retention import RetentionPolicy
from skiff.errors import CommandError
from skiff.node.config import node_state
from tests.unit.skiff.backup.fakes import FakeNode, persistent_volume, shop_pod


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    return FakeNode(tmp_path, monkeypatch)


def keep_writing(node: FakeNode, volume: str) -> None:
    node.restic.after_upload = lambda _: node.file(volume).write_text(node.file(volume).read_text() + "+")


def test_a_stale_copy_is_not_backed_up_but_a_directory_without_a_pv_is(node: FakeNode) -> None:
    node.volumes[1:] = [persistent_volume("pvc-2", "shop/log", "b")]
    [problem] = node.back_up().problems
    assert "shop/log on node b has no current backup" in problem
    assert node.backups[0].volumes == {"pvc-1": "shop/data", "pvc-3": "wiki/pages"}
    assert not node.backups[0].defects
    assert not any("/pvc-2" in files for files in node.restic.files.values())


def test_each_volume_of_another_node_needs_a_complete_backup(node: FakeNode) -> None:
    stored = {"pvc-5": VolumeBackup(snapshot="d"), "pvc-6": VolumeBackup(snapshot="e", defect="long-paths")}
    other = NodeBackup(node="b", cluster_id="ours", time=time.time(), volumes=dict.fromkeys(stored, ""), stored=stored)
    node.restic.listing.append({"id": "b", "hostname": "b", "tags": other.tags()})
    node.volumes += [persistent_volume(f"pvc-{number}", f"far/{number}", "b") for number in (4, 5, 6, 7)]
    del node.volumes[3]["spec"]["local"]
    incomplete, absent = node.back_up().problems
    assert "far/6: the last backup of node b is incomplete" in incomplete
    assert "far/7 on node b has no current backup" in absent


@pytest.mark.parametrize("reason", ["has no directory", "is a symbolic link"])
def test_a_volume_without_a_directory_is_missing(node: FakeNode, reason: str) -> None:
    shutil.rmtree(node.file("pvc-2").parent)
    if "link" in reason:
        node.file("pvc-2").parent.symlink_to("pvc-3")
    [problem] = node.back_up().problems
    assert reason in problem
    assert node.flaws() == ["", "missing", ""]


@pytest.mark.parametrize("errors", [[ResticError("refused"), None, None], [None, ResticError("refused"), None]])
def test_a_failed_upload_spares_the_other_volumes(node: FakeNode, errors: list[ResticError | None]) -> None:
    node.pods = [shop_pod("data", "log")]
    node.restic.after_upload = Mock(side_effect=[*errors, None])
    [problem] = node.back_up().problems
    assert problem.endswith("is not backed up: refused")
    assert node.backups[0].volumes == node.claims
    assert node.flaws() == ["missing" if error else "" for error in errors]


@pytest.mark.parametrize("is_changing", [False, True])
def test_an_unreadable_file_marks_only_its_volume(node: FakeNode, is_changing: bool) -> None:
    node.pods = [shop_pod("data", "log", annotations={f"{hooks.PREFIX}max-pause": "0s"})]
    node.restic.errors["/pvc-2/file"] = "I/O error"
    if is_changing:
        keep_writing(node, "pvc-2")
    assert node.back_up().problems == ["PVC shop/log: some files could not be read: I/O error"]
    assert node.flaws() == ["inconsistent" if is_changing else "", "unreadable-files", ""]


def test_there_is_no_backup_without_its_datastore(node: FakeNode) -> None:
    node.restic.errors["/cluster.tar"] = "I/O error"
    with pytest.raises(CommandError, match="the backup failed"):
        node.back_up()
    assert not node.backups
    assert not (node.layout.backup_cache / "staging").exists()


def test_a_slow_namespace_uses_up_only_its_own_time(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    def monotonic() -> float:
        return len(node.restic.files) * 2 * volume_backup.BASE_TIMEOUT_SECONDS

    monkeypatch.setattr(volume_backup, "SystemClock", lambda: Mock(monotonic=monotonic))
    assert node.back_up().problems == ["PVC shop/log is not backed up: its namespace's volumes take too long to read"]
    assert node.flaws() == ["", "missing", ""]


@pytest.mark.parametrize("changing", ["pvc-1", "pvc-2"])
def test_a_failed_capture_marks_all_volumes_of_the_pod(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch, changing: str
) -> None:
    monkeypatch.setattr(pause, "capture", Mock(side_effect=CaptureError("too little space")))
    node.pods = [shop_pod("data", "log")]
    keep_writing(node, changing)
    [problem] = node.back_up().problems
    assert "too little space" in problem
    assert node.flaws() == ["inconsistent", "inconsistent", ""]


def test_a_failed_hook_marks_only_its_namespace(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hooks, "run_backup_hooks", lambda hook, pods, *_: [hook for _ in pods])
    node.pods = [shop_pod("data")]
    assert node.back_up().problems == [hooks.PRE, hooks.POST]
    assert node.flaws() == ["hook-failed", "hook-failed", ""]


def test_one_hook_marks_a_group_that_may_not_be_paused(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hooks, "run_backup_hooks", lambda *_: [])
    annotations = {hooks.PREFIX + hooks.PRE: "dump", f"{hooks.PREFIX}max-pause": "0s"}
    node.pods = [shop_pod("data", "log"), shop_pod("log", annotations=annotations)]
    keep_writing(node, "pvc-2")
    run = node.back_up()
    assert run.problems == run.warnings == []
    assert [str(node.backups[0].volume(name)) for name in node.claims] == ["hooks", "hooks", "consistent"]


@pytest.mark.parametrize("is_damaged", [False, True])
def test_all_files_are_read_again_only_after_a_repair(node: FakeNode, is_damaged: bool) -> None:
    node.back_up()
    if is_damaged:
        node.restic.check.side_effect = lambda *_, **__: Damage(error="" if node.restic.repair.called else "bad pack")
    assert len(node.back_up().problems) == is_damaged
    parents = ["" if is_damaged else node.backups[0].volume(name).snapshot for name in node.claims]
    assert [snapshot["parent"] for snapshot in node.restic.listing[4:7]] == parents


def test_nothing_expires_while_the_repository_stays_damaged(node: FakeNode) -> None:
    node.back_up()
    node.back_up()
    node.restic.check.return_value = Damage(error="bad pack")
    run = node.back_up()
    run.rotate(RetentionPolicy(keep=1))
    assert "still damaged" in run.problems[0]
    assert [backup.defects for backup in node.backups] == [set(), set(), {UNCHECKED}]


def test_a_backup_that_lost_one_snapshot_is_reported_once_and_displaces_none(node: FakeNode) -> None:
    node.back_up()
    node.back_up()
    intact, damaged = node.backups
    node.restic.forget([damaged.volume("pvc-3").snapshot])
    run = node.back_up()
    assert run.problems == [f"the earlier backup, {damaged.id}, has lost data; a restore brings back the rest"]
    run.rotate(RetentionPolicy(keep=2))
    assert node.restic.is_complete(intact.snapshots())
    assert node.back_up().problems == []


@pytest.mark.parametrize("other", [{"cluster_id": "theirs"}, {"cluster_id": "ours", "incarnation": "copy"}])
def test_a_suspended_copy_avoids_the_originals_repository(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch, other: dict[str, Any]
) -> None:
    monkeypatch.setattr(suspension, "is_suspended", lambda *_: True)
    node_state.update(node.layout, incarnation="copy")
    node.restic.listing.append({"id": "b", "tags": NodeBackup(node="b", time=1, **other).tags()})
    node.back_up()
    node.restic.listing.append({"id": "c", "tags": NodeBackup(node="b", time=2, cluster_id="ours").tags()})
    with pytest.raises(CommandError, match="is a copy of"):
        node.back_up()


def test_the_writers_of_every_volume_in_a_group_are_paused(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    writers = Mock(wraps=pause.Writers)
    monkeypatch.setattr(pause, "Writers", writers)
    node.pods = [shop_pod("data", "log"), shop_pod("cache"), shop_pod("log")]
    keep_writing(node, "pvc-2")
    assert node.back_up().problems == []
    assert {tuple(call.args[1]) for call in writers.call_args_list} == {("data+log", "log"), ()}
    assert node.restic.files[node.backups[0].volume("pvc-2").changes]["/files/file"] == b"saved++"


def test_a_racy_file_is_not_taken_from_the_previous_snapshot(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    node.back_up()
    monkeypatch.setattr(RacyWindow, "covers", lambda _, entry: entry.inode == node.file("pvc-1").stat().st_ino)
    node.restic.backup = Mock(wraps=node.restic.backup)
    node.back_up()
    without, complete = (call.args[4:6] for call in node.restic.backup.call_args_list[:2])
    assert without == (node.backups[0].volume("pvc-1").snapshot, ["pvc-1/file"])
    assert complete == (node.restic.listing[4]["id"], ())
    assert node.backups[1].volume("pvc-1").changes, "equal timestamps do not show that it is unchanged"
