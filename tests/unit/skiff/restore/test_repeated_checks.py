"""Restores and rollbacks check their target again after a slow step, and a rollback checks its backup."""

import asyncio
import os
import re
import threading
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from contracts.storage_operations import HostPath
from skiff.backup import cluster_backup
from skiff.backup.saved_files import SavedFile
from skiff.backup.schedule_status import backup_lock
from skiff.errors import CommandError
from skiff.node.config import node_state
from skiff.node.host import mounts
from skiff.repository.catalog import VolumeBackup
from skiff.restore.files import directory_exchange, file_extraction, host_directories, host_path_restore
from tests.unit.skiff.backup.fakes import FakeNode, shop_pod


@pytest.fixture
def node(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    return FakeNode(tmp_path_factory.mktemp("node"), monkeypatch)


class TwoDirectories:
    """The directories `first` and `second`, whose `file` says "new", and a backup in which it says "saved"."""

    def __init__(self, node: FakeNode, parent: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self._node = node
        self._parent = parent
        self._paths = [parent / "first", parent / "second"]
        self.downloads = 0
        self.during_download: Callable[[], None] = lambda: None
        self.reports: list[str] = []
        for path in self._paths:
            path.mkdir()
            (path / "file").write_text("new")
        monkeypatch.setattr(host_path_restore, "_extract", self._download)
        for module in (host_path_restore, directory_exchange):
            monkeypatch.setattr(module, "sync_filesystem", lambda _: None)
        monkeypatch.setattr(mounts, "component_mounts", lambda _: ["of a pod"])

    def _download(self, _layout: object, _restic: object, request: host_path_restore.Request, work: Path) -> None:
        (work / "download" / request.name).mkdir(parents=True)
        (work / "download" / request.name / "file").write_text("saved")
        self.downloads += 1
        self.during_download()

    def start_pod(self, *names: str) -> None:
        """Starts the pod shop/app, which mounts these siblings of the directories, after a pod without volumes."""
        idle = shop_pod()
        idle["metadata"]["name"] = "idle"
        pod = shop_pod(*names)
        pod["spec"]["volumes"] = [{"name": name, "hostPath": {"path": str(self._parent / name)}} for name in names]
        self._node.pods = [idle, pod]

    def restore(self) -> None:
        requests = [
            host_path_restore.Request(f"host-{path.name}", VolumeBackup(), HostPath(node="a", path=str(path)))
            for path in self._paths
        ]
        host_path_restore.restore(self._node.layout, self._node.restic, requests, self.reports.append)

    def contents(self) -> list[str]:
        return [(path / "file").read_text() for path in self._paths]


@pytest.fixture
def directories(node: FakeNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> TwoDirectories:
    return TwoDirectories(node, tmp_path, monkeypatch)


@pytest.mark.parametrize("used", ["first", "second", "link"])
def test_no_directory_is_replaced_if_a_pod_has_begun_to_use_one_meanwhile(
    directories: TwoDirectories, tmp_path: Path, used: str
) -> None:
    (tmp_path / "link").symlink_to("second")
    directories.during_download = lambda: directories.start_pod("other", used)
    with pytest.raises(CommandError, match="pod shop/app uses"):
        directories.restore()
    assert directories.contents() == ["new", "new"]


def test_a_directory_in_use_is_rejected_before_the_download(directories: TwoDirectories) -> None:
    directories.start_pod("second")
    with pytest.raises(CommandError, match="pod shop/app uses"):
        directories.restore()
    assert directories.downloads == 0


def test_a_pod_that_uses_another_directory_does_not_prevent_a_restore(
    directories: TwoDirectories, tmp_path: Path
) -> None:
    directories.during_download = lambda: directories.start_pod("other")
    directories.restore()
    assert directories.contents() == ["saved", "saved"]
    assert directories.reports[-2:] == [f"a:{tmp_path}/first is restored", f"a:{tmp_path}/second is restored"]
    places = re.findall(r"had move to (\S+), until you remove them", "\n".join(directories.reports))
    assert [Path(place, "file").read_text() for place in places] == ["new", "new"]


@pytest.mark.parametrize(
    ("kind", "overwrite", "create"),
    [
        ("file", False, lambda path: path.write_text("newer")),
        ("file", True, lambda path: path.symlink_to("elsewhere")),
        ("dir", True, Path.mkdir),
    ],
)
def test_an_extraction_does_not_replace_what_was_created_meanwhile(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str, overwrite: bool, create: Callable[[Path], object]
) -> None:
    def download(*_: object) -> list[bytes]:
        create(target)
        inodes.append(target.lstat().st_ino)
        return [b"saved"]

    target, inodes = tmp_path / "target", list[int]()
    monkeypatch.setattr(file_extraction, "sync_filesystem", lambda _: None)
    monkeypatch.setattr(file_extraction, "DiskReserve", Mock())
    files = Mock(read_file=download, read_directory=download)
    with pytest.raises(CommandError, match="exist"):
        file_extraction.to_path(files, "path", SavedFile("path", kind, mode=0o700), target, overwrite)
    assert ([target.lstat().st_ino], os.listdir(tmp_path)) == (inodes, ["target"])


@pytest.mark.parametrize(
    ("target", "kind", "message"),
    [("missing/file", "file", "does not exist"), (".", "file", "an existing directory"), ("file", "dir", "exists;")],
)
def test_an_extraction_rejects_its_target_before_the_download(
    tmp_path: Path, target: str, kind: str, message: str
) -> None:
    (tmp_path / "file").write_text("new")
    files = Mock()
    with pytest.raises(CommandError, match=message):
        file_extraction.to_path(files, "path", SavedFile("path", kind), tmp_path / target, overwrite=True)
    assert not files.mock_calls


def test_an_extraction_may_overwrite_a_regular_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (target := tmp_path / "target").write_text("new")
    monkeypatch.setattr(file_extraction, "sync_filesystem", lambda _: None)
    monkeypatch.setattr(file_extraction, "DiskReserve", Mock())
    entry = SavedFile("path", "file", uid=os.getuid(), gid=os.getgid(), mode=0o640, mtime="2001-09-09T01:46:40Z")
    file_extraction.to_path(Mock(read_file=lambda *_: [b"saved"]), "path", entry, target, overwrite=True)
    assert (target.read_text(), target.stat().st_mode & 0o777, target.stat().st_mtime) == ("saved", 0o640, 1e9)


def test_a_rollback_rejects_the_backup_of_another_cluster(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "skiff.restore.saved_namespace.from_repository", Mock(side_effect=CommandError("it is accepted"))
    )
    node.back_up()
    command = f"rollback --namespace=shop --backup={node.backups[0].id} --yes"
    assert "it is accepted" in node.skiff(command, 1)
    node_state.update(node.layout, cluster_id="another")
    assert "belongs to another cluster" in node.skiff(command, 1)
    assert node.backups[0].id not in node.skiff("rollback --namespace=shop", 2)


def test_a_rollback_rejects_the_saved_state_of_another_namespace(node: FakeNode) -> None:
    selection = cluster_backup.Selection("wiki", {}, ())
    saved, _ = asyncio.run(cluster_backup.save_selection(node.cluster, node.access, selection))
    assert "does not have namespace shop" in node.skiff(f"rollback --namespace=shop --backup={saved} --yes", 1)


async def test_a_cancelled_restore_of_a_directory_does_not_go_on_in_its_thread(
    node: FakeNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def download(_layout: object, _restic: object, request: host_path_restore.Request, work: Path) -> None:
        (work / "download" / request.name).mkdir(parents=True)
        downloading.set()
        cancelled.wait(60)

    (app := tmp_path / "app").mkdir()
    (app / "file").write_text("new")
    downloading, cancelled = threading.Event(), threading.Event()
    monkeypatch.setattr(host_directories, "Restic", Mock())
    monkeypatch.setattr(host_path_restore, "_extract", download)
    for module in (host_path_restore, directory_exchange):
        monkeypatch.setattr(module, "sync_filesystem", lambda _: None)
    request = host_path_restore.Request("host-1", VolumeBackup(), HostPath(node="a", path=str(app)))
    task = asyncio.ensure_future(host_directories.restore(Mock(), Mock(), "a", [request], node.cluster))
    assert await asyncio.to_thread(downloading.wait, 20), task
    task.cancel()
    await asyncio.wait([task])
    cancelled.set()
    with backup_lock(node.layout, print):  # the thread has it until it ends
        assert (app / "file").read_text() == "new"
