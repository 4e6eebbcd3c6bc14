"""A restore of host directories that is killed at any step is completed, and no container starts on half of it."""

import errno
import itertools
import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from component_base.durability import write_private
from contracts.storage_operations import HostPath
from kubelet.volumes import restored_directories
from skiff.__main__ import root
from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.operations import file_move_journal
from skiff.repository.catalog import Consistency, VolumeBackup
from skiff.restore.files import directory_exchange, host_path_restore

#: Every call that changes a directory or a mode.
CHANGES = "rename", "replace", "mkdir", "chmod", "chown", "unlink", "rmdir"
OLD = {
    "app/a": "old",
    "app/d/b": "old",
    "app/d/cache/c": "stays",
    "app/e/cache/c": "stays",
    "db/a": "old",
    "db/z": "old",
}
SAVED = {"app/a": "saved", "app/d/b": "saved", "app/n": "saved", "db/a": "saved"}
RESTORED = SAVED | {path: text for path, text in OLD.items() if text == "stays"}


def files(directory: Path) -> dict[str, str]:
    return {str(path.relative_to(directory)): path.read_text() for path in directory.rglob("*") if path.is_file()}


class Host:
    """Has the directories app and db with the files of OLD. Their backup has those of SAVED."""

    def __init__(self, directory: Path) -> None:
        self.layout, self.disk = Layout.of(directory / "state"), directory / "disk"
        self.layout.kubelet.mkdir(parents=True)
        settings.save(self.layout.settings, ClusterSettings(node_name="a", node_ip="192.0.2.1"))
        for path, text in OLD.items():
            write_private(self.disk / path, text.encode())
        (self.disk / "app/e").chmod(0o751)

    def restore(self) -> None:
        saved = VolumeBackup(snapshot="1", consistency=Consistency.CONSISTENT, excluded=("d/cache", "e/cache"))
        targets = {name: HostPath(node="a", path=str(self.disk / name)) for name in ("app", "db")}
        requests = [host_path_restore.Request(name, saved, target) for name, target in targets.items()]
        host_path_restore.restore(self.layout, Mock(), requests, print)

    def continue_restore(self, code: int = 0) -> str:
        result = CliRunner().invoke(root, ["restore", "continue", f"--state-dir={self.layout.state}"])
        assert result.exit_code == code, result.output
        return result.output

    def live(self) -> dict[str, str]:
        return {path: text for path, text in files(self.disk).items() if not path.startswith(".")}

    def is_guarded(self) -> bool:
        blocked = restored_directories.blocked(self.layout.kubelet)
        return blocked == [self.disk / "app", self.disk / "db"] and self.layout.move_journal.exists()

    def check_restored(self) -> None:
        assert self.live() == RESTORED
        assert (self.disk / "app/e").stat().st_mode & 0o777 == 0o751
        kept = {
            f"{work.parent.name.rpartition('-')[2]}/{path}": text
            for work in self.disk.glob(".skiff-replaced-*/files")
            for path, text in files(work).items()
            if text != "saved"  # of a restore that was repeated
        }
        assert kept == {path: text for path, text in OLD.items() if text == "old"}
        assert not restored_directories.blocked(self.layout.kubelet)
        file_move_journal.check_finished(self.layout)


@pytest.fixture(autouse=True)
def _without_restic(monkeypatch: pytest.MonkeyPatch) -> None:
    def download(_layout: object, _restic: object, request: host_path_restore.Request, work: Path) -> None:
        for path in (path for path in SAVED if path.startswith(request.name)):
            (work / "download" / path).parent.mkdir(parents=True, exist_ok=True)
            (work / "download" / path).write_text(SAVED[path])

    monkeypatch.setattr(host_path_restore, "_extract", download)
    monkeypatch.setattr(os, "fsync", lambda _: None)
    for module in (host_path_restore, directory_exchange):
        monkeypatch.setattr(module, "sync_filesystem", lambda _: None)


class Killed(BaseException):
    """Stands for SIGKILL."""


def is_killed(work: Callable[[], object], at: int | str) -> bool:
    """Kills `work` before the change with this number, or end of a path. As after SIGKILL, no cleanup has an effect."""
    numbers, is_dead = itertools.count(), False

    def dying(original: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **keywords: Any) -> Any:
            nonlocal is_dead
            is_dead = is_dead or next(numbers) == at or (isinstance(at, str) and str(arguments[-1]).endswith(at))
            if is_dead:
                raise Killed
            return original(*arguments, **keywords)

        return call

    with pytest.MonkeyPatch.context() as patch, suppress(Killed, OSError):
        for name in CHANGES:
            patch.setattr(os, name, dying(getattr(os, name)))
        work()
    return is_dead


def fail_at_last_move(monkeypatch: pytest.MonkeyPatch) -> None:
    def rename(source: Path, target: Path) -> None:
        if source.parts[-3:] == ("download", "db", "a"):
            raise OSError(errno.EIO, "Input/output error")
        original(source, target)

    original = os.rename
    monkeypatch.setattr(os, "rename", rename)


@pytest.mark.slow
@pytest.mark.parametrize("way", ["continued", "repeated", "killed-again", "killed-while-undoing"])
def test_a_restore_that_is_killed_before_any_change_can_be_completed(tmp_path: Path, way: str) -> None:
    half_done = 0
    for step in itertools.count():
        host = Host(tmp_path / str(step))
        with pytest.MonkeyPatch.context() as patch:
            if way == "killed-while-undoing":
                fail_at_last_move(patch)
            if not is_killed(host.restore, step):
                break
        if host.live() not in (OLD, RESTORED):
            half_done += 1
            assert host.is_guarded()
        if way == "killed-again" and (journal := file_move_journal.pending(host.layout)):
            is_killed(partial(host_path_restore.complete_interrupted, host.layout, journal, print), step % 17)
            assert host.live() in (OLD, RESTORED) or host.is_guarded()
        if way != "repeated" and host.layout.move_journal.exists():
            host.continue_restore()
            assert not list(host.disk.glob(".*/download"))
        elif way == "repeated" or host.live() == OLD:
            host.restore()
        host.check_restored()
    assert half_done >= 10
    assert host.live() == (OLD if way == "killed-while-undoing" else RESTORED)


def test_a_failure_in_the_second_directory_undoes_the_first(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    host = Host(tmp_path)
    fail_at_last_move(monkeypatch)
    with pytest.raises(OSError, match="Input/output"):
        host.restore()
    assert files(host.disk) == OLD
    assert not restored_directories.blocked(host.layout.kubelet)
    file_move_journal.check_finished(host.layout)


@pytest.mark.parametrize("change", ["link", "other-mode", "no-download"])
def test_a_download_that_was_swapped_meanwhile_is_not_used(tmp_path: Path, change: str) -> None:
    host = Host(tmp_path)
    assert is_killed(host.restore, "files/d/b")
    with pytest.raises(CommandError, match="run `skiff restore continue`"):
        file_move_journal.check_finished(host.layout)
    [work], before = host.disk.glob(".skiff-replaced-*-app"), host.live()
    if change == "link":
        work.symlink_to(work.rename(tmp_path / "moved"))
    elif change == "other-mode":
        work.chmod(0o777)
    else:
        shutil.rmtree(work / "download")
    assert "cannot be completed" in host.continue_restore(1)
    assert (host.live(), host.is_guarded()) == (before, True)
