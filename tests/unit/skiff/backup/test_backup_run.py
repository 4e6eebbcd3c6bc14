"""What a backup of several volumes stores and reports when one of them, or the repository, is at fault."""

import shutil
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from contracts.backup_manifests import UNCHECKED
from contracts.volumes import VOLUMES
from skiff.backup import hooks, volume_backup
from skiff.backup.capture import pause
from skiff.backup.capture.scan import CaptureError, RacyWindow
from skiff.errors import CommandError
from skiff.repository.catalog import NodeBackup
from skiff.repository.restic import ResticError
from skiff.repository.restic_output import Damage
from tests.unit.skiff.backup.fakes import FakeNode, persistent_volume, shop_pod


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    return FakeNode(tmp_path, monkeypatch)


def keep_writing(node: FakeNode, volume: str) -> None:
    node.restic.after_upload = lambda _: node.file(volume).write_text(node.file(volume).read_text() + "+")


def test_a_stale_copy_is_not_backed_up_but_a_directory_without_a_pv_is(node: FakeNode) -> None:
    node.volumes[1:] = [persistent_volume("pvc-2", "shop/log", "b")]
    assert node.write_part().problems == []
    assert node.parts[0].volumes == {"pvc-1": "shop/data", "pvc-3": "wiki/pages"}
    assert not node.parts[0].defects
    assert not any("/pvc-2" in files for files in node.restic.files.values())


def test_each_volume_of_another_node_needs_a_complete_backup(node: FakeNode) -> None:
    node.add_node("b")
    for number in (5, 6):
        node.add_volume(f"pvc-{number}", f"far/{number}", "b")
    node.restic_of("b").errors["/pvc-6/file"] = "I/O error"
    node.api.add(VOLUMES, persistent_volume("pvc-7", "far/7", "b"))
    del node.api.add(VOLUMES, persistent_volume("pvc-4", "far/4", "b"))["spec"]["local"]
    incomplete, absent = node.back_up()
    assert "far/6: some files could not be read" in incomplete
    assert absent == "PVC far/7 on node b is not backed up"


@pytest.mark.parametrize("reason", ["has no directory", "is a symbolic link"])
def test_a_volume_without_a_directory_is_missing(node: FakeNode, reason: str) -> None:
    shutil.rmtree(node.file("pvc-2").parent)
    if "link" in reason:
        node.file("pvc-2").parent.symlink_to("pvc-3")
    [problem] = node.write_part().problems
    assert reason in problem
    assert node.flaws() == ["", "missing", ""]


@pytest.mark.parametrize("errors", [[ResticError("refused"), None, None], [None, ResticError("refused"), None]])
def test_a_failed_upload_spares_the_other_volumes(node: FakeNode, errors: list[ResticError | None]) -> None:
    node.pods = [shop_pod("data", "log")]
    node.restic.after_upload = Mock(side_effect=[*errors, None])
    [problem] = node.write_part().problems
    assert problem.endswith("is not backed up: refused")
    assert node.parts[0].volumes == node.claims
    assert node.flaws() == ["missing" if error else "" for error in errors]


@pytest.mark.parametrize("is_changing", [False, True])
def test_an_unreadable_file_marks_only_its_volume(node: FakeNode, is_changing: bool) -> None:
    node.pods = [shop_pod("data", "log", annotations={f"{hooks.PREFIX}max-pause": "0s"})]
    node.restic.errors["/pvc-2/file"] = "I/O error"
    if is_changing:
        keep_writing(node, "pvc-2")
    assert node.write_part().problems == ["PVC shop/log: some files could not be read: I/O error"]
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
    assert node.write_part().problems == [
        "PVC shop/log is not backed up: its namespace's volumes take too long to read"
    ]
    assert node.flaws() == ["", "missing", ""]


@pytest.mark.parametrize("changing", ["pvc-1", "pvc-2"])
def test_a_failed_capture_marks_all_volumes_of_the_pod(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch, changing: str
) -> None:
    monkeypatch.setattr(pause, "capture", Mock(side_effect=CaptureError("too little space")))
    node.pods = [shop_pod("data", "log")]
    keep_writing(node, changing)
    [problem] = node.write_part().problems
    assert "too little space" in problem
    assert node.flaws() == ["inconsistent", "inconsistent", ""]


def test_a_failed_hook_marks_only_its_namespace(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hooks, "run_backup_hooks", lambda hook, pods, *_: [hook for _ in pods])
    node.pods = [shop_pod("data")]
    assert node.write_part().problems == [hooks.PRE, hooks.POST]
    assert node.flaws() == ["hook-failed", "hook-failed", ""]


def test_one_hook_marks_a_group_that_may_not_be_paused(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hooks, "run_backup_hooks", lambda *_: [])
    annotations = {hooks.PREFIX + hooks.PRE: "dump", f"{hooks.PREFIX}max-pause": "0s"}
    node.pods = [shop_pod("data", "log"), shop_pod("log", annotations=annotations)]
    keep_writing(node, "pvc-2")
    run = node.write_part()
    assert run.problems == run.warnings == []
    assert [str(node.parts[0].volume(name)) for name in node.claims] == ["hooks", "hooks", "consistent"]


@pytest.mark.parametrize("is_damaged", [False, True])
def test_all_files_are_read_again_only_after_a_repair(node: FakeNode, is_damaged: bool) -> None:
    node.back_up()
    node.write("changed")
    if is_damaged:
        node.restic.check.side_effect = lambda *_, **__: Damage(error="" if node.restic.repair.called else "bad pack")
    assert len(node.back_up()) == is_damaged
    parents = ["" if is_damaged else node.parts[0].volume(name).snapshot for name in node.claims]
    assert [snapshot["parent"] for snapshot in node.restic.listing[5:8]] == parents


def test_nothing_expires_while_the_repository_stays_damaged(node: FakeNode) -> None:
    node.set_schedule(keep=1)
    node.back_up()
    node.restic.check.return_value = Damage(error="bad pack")
    for _ in range(2):
        assert "still damaged" in node.back_up()[0]
    assert [backup.defects for backup in node.backups] == [set(), {UNCHECKED}, {UNCHECKED}]


def test_a_backup_that_lost_one_snapshot_is_reported_once_and_displaces_none(node: FakeNode) -> None:
    node.set_schedule(keep=2)
    node.back_up()
    node.write("changed")
    node.back_up()
    intact, damaged = node.backups
    node.restic.forget([damaged.volumes[2].snapshot])
    [problem] = node.back_up()
    assert f"lost data of the backups {damaged.id};" in problem
    assert node.restic.is_complete(intact.snapshots("a"))
    assert node.back_up() == []


@pytest.mark.parametrize("other", [{"cluster_id": "theirs"}, {"cluster_id": "ours", "incarnation": "copy"}])
def test_a_suspended_copy_avoids_the_originals_repository(node: FakeNode, other: dict[str, Any]) -> None:
    node.become_copy("copy")
    command = f"backup create --repository={node.access}"
    node.restic.listing.append({"id": "b", "tags": NodeBackup(node="b", time=1, **other).tags()})
    node.skiff(command, RESTIC_PASSWORD="password")
    node.restic.listing.append({"id": "c", "tags": NodeBackup(node="b", time=2, cluster_id="ours").tags()})
    assert "is a copy of" in node.skiff(command, 1, RESTIC_PASSWORD="password")


def test_the_writers_of_every_volume_in_a_group_are_paused(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    writers = Mock(wraps=pause.Writers)
    monkeypatch.setattr(pause, "Writers", writers)
    node.pods = [shop_pod("data", "log"), shop_pod("cache"), shop_pod("log")]
    keep_writing(node, "pvc-2")
    assert node.write_part().problems == []
    assert {tuple(call.args[1]) for call in writers.call_args_list} == {("data+log", "log"), ()}
    assert node.restic.files[node.parts[0].volume("pvc-2").changes]["/files/file"] == b"saved++"


def test_a_racy_file_is_not_taken_from_the_previous_snapshot(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    node.write_part()
    monkeypatch.setattr("skiff.backup.capture.scan.SETTLE_NS", 3600 * 10**9)
    monkeypatch.setattr(RacyWindow, "covers", lambda _, entry: entry.inode == node.file("pvc-1").stat().st_ino)
    node.restic.backup = Mock(wraps=node.restic.backup)
    node.write_part()
    without, complete = (call.args[4:6] for call in node.restic.backup.call_args_list[:2])
    assert without == (node.parts[0].volume("pvc-1").snapshot, ["pvc-1/file"])
    assert complete == (node.restic.listing[4]["id"], ())
    assert node.parts[1].volume("pvc-1").changes, "equal timestamps do not show that it is unchanged"
