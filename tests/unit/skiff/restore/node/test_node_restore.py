"""The restore of a whole node: when it stops the node, which directories it accepts, and what it leaves out."""

import shutil
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from contracts.backup_manifests import ManifestVolume
from contracts.storage_operations import HostPath
from kubelet.volumes.local_path_store import LocalPathVolumeStore
from skiff.backup import host_paths
from skiff.errors import CommandError
from skiff.lifecycle import teardown
from skiff.node.config import node_state
from skiff.node.host import storage_checks
from skiff.operations import file_move_journal
from skiff.repository import credentials
from skiff.repository.records import Record
from skiff.restore.files import host_path_restore
from skiff.restore.files.host_path_restore import Content
from tests.unit.skiff.backup.fakes import FakeNode, saved_volume, skip_datastore


class Node(FakeNode):
    """Has one backup, since which all volumes say "new". Its datastore and keys are not restored."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(directory, monkeypatch)
        self.back_up()
        self.write("new")
        self.reports: list[str] = []
        #: What the volumes said at each stop of the node.
        self.stops: list[list[str | None]] = []
        self.directories_with_files: set[str] = set()
        self.plan_datastore = partial(skip_datastore, monkeypatch, self)
        self.plan_datastore()
        monkeypatch.setattr(host_path_restore, "check", self._check_directory)
        monkeypatch.setattr(node_state, "has_run", lambda _: True)
        monkeypatch.setattr(teardown, "stop_node", lambda *_: self.stops.append(self.read()))

    def add_to_backup(self, *volumes: ManifestVolume) -> None:
        backup = replace(self.backups[0], volumes=(*self.backups[0].volumes, *volumes))
        self.restic.listing[-1]["tags"] = Record(cluster_id="ours", sequence=1, manifest=backup).tags()

    def _check_directory(self, _layout: object, request: host_path_restore.Request) -> Content:
        return Content.FILES if str(request.target) in self.directories_with_files else Content.MISSING

    def restore(self, overwrite: bool = True, **flags: Any) -> list[str]:
        prompts = Mock(overwrite_volumes=lambda _: overwrite)
        return self.restore_node(prompts, report=self.reports.append, overwrite=overwrite, **flags)


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(tmp_path, monkeypatch)


def directory(path: str, node: str = "a", snapshot: str = "1", empty: bool = False) -> ManifestVolume:
    location = HostPath(node=node, path=path)
    name = host_paths.volume_name(location)
    return ManifestVolume(name=name, node=node, hostPath=location, snapshot=snapshot, empty=empty)


@pytest.mark.parametrize(
    ("flags", "stops"),
    [({"overwrite": False}, True), ({"volumes_only": True}, True), ({"volumes_only": True, "overwrite": False}, False)],
)
def test_the_node_stops_before_anything_is_replaced(node: Node, flags: dict[str, Any], stops: bool) -> None:
    shutil.rmtree(node.file("pvc-1").parent)
    assert node.restore(**flags) == []
    assert (node.stops, node.read()[0]) == ([[None, "new", "new"]] * stops, "saved")


def test_a_volume_that_is_deleted_during_the_download_is_restored(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    store = LocalPathVolumeStore(node.layout.default_volumes)
    monkeypatch.setattr(teardown, "stop_node", lambda *_: store.delete("pvc-1", 1))
    assert node.restore() == []
    assert node.read() == ["saved"] * 3


def test_a_volume_that_appears_during_the_download_keeps_its_data(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    live = node.file("pvc-1").parent
    elsewhere = live.rename(node.directory / "elsewhere")
    monkeypatch.setattr(teardown, "stop_node", lambda *_: elsewhere.rename(live))
    [problem] = node.restore()
    assert "it has got data during the download" in problem
    assert node.read() == ["new", "saved", "saved"]


def test_a_restore_of_only_volumes_names_the_host_directories(node: Node) -> None:
    unaffected = directory("/empty", empty=True), directory("/elsewhere", node="w"), directory("/skipped")
    node.add_to_backup(*unaffected, directory("/kept"), directory("/unsaved", snapshot=""), directory("/lost"))
    node.directories_with_files = {"a:/kept"}
    unsaved, lost = node.restore(skip_volumes=["a:/skipped"], volumes_only=True)
    assert unsaved.startswith("a:/unsaved is not restored: it is not in this backup")
    assert f"`skiff restore directory a:/lost --backup={node.backups[0].id}`" in lost
    assert any(text.startswith("a:/kept keeps its present data") for text in node.reports)


def test_a_restore_of_only_volumes_names_the_directories_of_other_schedules(node: Node) -> None:
    [entry] = credentials.load(node.layout).values()
    spec = replace(entry.spec, hostPaths=(HostPath(node="a", path="/photos"),))
    credentials.save(node.layout, "other", replace(entry, spec=spec))
    [problem] = node.restore(volumes_only=True)
    assert problem.startswith("a:/photos is not restored")


@pytest.mark.parametrize("overwrite", [False, True])
@pytest.mark.parametrize("is_new_host", [False, True])
def test_the_files_of_a_host_directory_are_never_replaced(node: Node, is_new_host: bool, overwrite: bool) -> None:
    """On a new host, they may be a fresh checkout, or the original's on a shared disk."""
    node.add_to_backup(directory("/photos"))
    node.directories_with_files = {"a:/photos"}
    node.plan_datastore(is_new_incarnation=is_new_host)
    named = ["`skiff restore directory a:/photos" in problem for problem in node.restore(overwrite)]
    assert named == [True] * (is_new_host or overwrite)


def test_a_resumed_restore_still_names_what_is_missing(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.add_to_backup(directory("/photos", snapshot=""))
    with monkeypatch.context() as patch:
        patch.setattr(file_move_journal, "complete", Mock(side_effect=SystemExit))
        with pytest.raises(SystemExit):
            node.restore()
    [problem] = node.continue_restore()
    assert problem.startswith("a:/photos is not restored")


@pytest.mark.parametrize(("overwrite", "expected"), [(True, ["v", "w"]), (False, [])])
def test_the_nodes_whose_volumes_are_not_overwritten_are_named(
    node: Node, overwrite: bool, expected: list[str]
) -> None:
    node.add_to_backup(saved_volume("pvc-5", node="v"), saved_volume("pvc-6", node="w"), directory("/srv", node="x"))
    node.restore(overwrite)
    assert [text.split()[5] for text in node.reports if "are not overwritten" in text] == expected


@pytest.mark.parametrize("has_credentials", [False, True])
def test_a_host_without_credentials_is_told_that_no_backups_are_scheduled(
    node: Node, monkeypatch: pytest.MonkeyPatch, has_credentials: bool
) -> None:
    if not has_credentials:
        monkeypatch.setattr(credentials, "load", lambda _: {})
    node.restore()
    assert any(text.startswith("no backups to the repository") for text in node.reports) != has_credentials


def test_an_existing_node_keeps_its_volumes_directory(node: Node, tmp_path: Path) -> None:
    with pytest.raises(CommandError, match="--volumes-dir is for a new host"):
        node.restore(volumes_dir=tmp_path / "other")
    assert (node.stops, node.read()) == ([], ["new"] * 3)
    assert node.restore(volumes_dir=storage_checks.volumes_directory(node.layout)) == []
    assert node.read() == ["saved"] * 3


@pytest.mark.parametrize("is_from_backup", [False, True])
def test_a_new_host_does_not_take_over_a_directory_with_other_files(
    node: Node, tmp_path: Path, is_from_backup: bool
) -> None:
    (videos := tmp_path / "data/videos").mkdir(parents=True)
    node.layout.settings.unlink()
    if is_from_backup:
        node.plan_datastore(config=replace(node.config, volumes_dir=str(videos.parent)))
    with pytest.raises(CommandError, match="videos"):
        node.restore(volumes_dir=None if is_from_backup else videos.parent)
    assert list(videos.parent.iterdir()) == [videos]


def test_the_ways_to_get_the_data_of_a_lost_node_are_named(node: Node) -> None:
    node.add_to_backup(saved_volume("pvc-5", node="w"), directory("/srv", node="w"))
    node.restore(overwrite=False)
    output = "\n".join(node.reports)
    assert "gone for good, repeat this with --lost-node w" in output


@pytest.mark.parametrize("is_new_host", [False, True])
def test_a_single_node_on_a_new_host_gets_no_advice_about_others(node: Node, is_new_host: bool) -> None:
    node.plan_datastore(is_new_incarnation=is_new_host)
    node.restore()
    assert any("must join again" in text for text in node.reports) != is_new_host
