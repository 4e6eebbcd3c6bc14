"""Captures of a busy SQLite database on mergerfs, where closing a mapped file changes its ctime."""

import os
import shutil
import sqlite3
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from skiff.backup.capture import pause
from skiff.backup.capture.changes import FILES, SpaceBudget, StagedChanges
from skiff.backup.capture.scan import CaptureError
from tests.support.fake_nas import mergerfs
from tests.support.local_transfers import ThisProcess

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("mergerfs"), reason="needs root and mergerfs"),
]


@pytest.fixture(params=["scanned", "watched"])
def staged(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[StagedChanges]:
    if request.param == "watched":
        monkeypatch.setattr(pause, "MIN_WATCHED_ENTRIES", 0)
    with mergerfs(tmp_path / "disks", tmp_path / "pool"):
        (tmp_path / "pool/volume").mkdir()
        yield StagedChanges(tmp_path / "pool/volume", {}, tmp_path / "staged", SpaceBudget(tmp_path))


@pytest.fixture
def pods(staged: StagedChanges) -> Iterator[ThisProcess]:
    """An application that commits just before each pause, and just after it."""
    with closing(sqlite3.connect(staged.volume / "app.db", isolation_level=None)) as database:
        database.executescript("pragma journal_mode=wal; create table log(entry)")
        application = ThisProcess()
        application.before = lambda: database.execute("insert into log values ('before')")
        application.after = lambda: database.execute("insert into log values ('after')")
        yield application


def test_a_busy_database_is_captured_as_of_the_pause(staged: StagedChanges, pods: ThisProcess) -> None:
    pause.capture([staged], pods.find)
    with closing(sqlite3.connect(staged.directory / FILES / "app.db")) as copy:
        assert copy.execute("pragma integrity_check").fetchall() == [("ok",)]
        assert copy.execute("select entry from log").fetchall() == [("before",)]


@pytest.mark.parametrize("name", ["app.db-shm", "app.db-wal"])
def test_an_outside_write_that_keeps_size_and_mtime_is_noticed(
    staged: StagedChanges, pods: ThisProcess, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    update = staged.update
    path = staged.volume / name

    def update_and_write(*arguments: Any) -> bool:
        is_current = update(*arguments)
        if pods.pauses:
            before = path.stat()
            write = "dd", f"of={path}", "bs=1", f"seek={before.st_size - 1}", "conv=notrunc", "status=none"
            while path.stat().st_ctime_ns == before.st_ctime_ns:  # until the kernel's next tick
                subprocess.run(write, input=b"x", check=True)
                os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
            assert (path.stat().st_size, path.stat().st_mtime_ns) == (before.st_size, before.st_mtime_ns)
        return is_current

    monkeypatch.setattr(staged, "update", update_and_write)
    with pytest.raises(CaptureError, match="other than its running pods"):
        pause.capture([staged], pods.find)
