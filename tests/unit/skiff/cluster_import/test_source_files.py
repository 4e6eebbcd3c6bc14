"""Reading the files that `skiff import` accepts."""

import shutil
import sqlite3
import zipfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from etcd_raft.entry import write_snapshot
from skiff.cluster_import import source_files
from skiff.errors import CommandError

VALUES = {b"/registry/a": b"k8s\0\xff", b"/registry/b": b"{}" * 50_000}


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "db").mkdir()
    return tmp_path / "db/state.db"


@pytest.fixture
def kine(file: Path) -> Iterator[sqlite3.Connection]:
    """An open database with the columns that the import reads. Older kine declares `name` as an integer."""
    with closing(sqlite3.connect(file, isolation_level=None)) as database:
        database.execute("PRAGMA journal_mode = WAL")
        database.execute("CREATE TABLE kine (id INTEGER PRIMARY KEY, name INTEGER, deleted INTEGER, value BLOB)")
        yield database


def append(kine: sqlite3.Connection, *rows: tuple[str, int, bytes | None]) -> None:
    kine.executemany("INSERT INTO kine (name, deleted, value) VALUES (?, ?, ?)", rows)


def test_the_last_row_of_each_key_counts_and_no_file_changes(
    kine: sqlite3.Connection, file: Path, tmp_path: Path
) -> None:
    append(kine, ("compact_rev_key", 0, b""), ("/updated", 0, b"1"), ("/deleted", 0, b"1"), ("/recreated", 1, b"1"))
    kine.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    append(kine, ("gap-5", 1, None), ("/updated", 0, b"\0\xff"), ("/deleted", 1, b"1"), ("/recreated", 0, b"2"))
    before = {path: (path.read_bytes(), path.stat().st_mtime_ns) for path in file.parent.iterdir()}
    assert source_files.read(file, tmp_path) == source_files.SourceData({b"/updated": b"\0\xff", b"/recreated": b"2"})
    assert {path: (path.read_bytes(), path.stat().st_mtime_ns) for path in file.parent.iterdir()} == before
    without_wal = shutil.copyfile(file, tmp_path / "copy.db")
    assert "copy.db-wal" in source_files.read(without_wal, tmp_path).warnings[0]


def test_a_checkpoint_during_the_copy_loses_nothing(
    kine: sqlite3.Connection, file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def copy_then_checkpoint(source: Path, target: Path) -> None:
        monkeypatch.undo()
        shutil.copyfile(source, target)
        kine.execute("PRAGMA wal_checkpoint(TRUNCATE)")

    append(kine, ("/key", 0, b"1"))
    monkeypatch.setattr(shutil, "copyfile", copy_then_checkpoint)
    assert source_files.read(file, tmp_path).values == {b"/key": b"1"}


def test_a_snapshot_may_be_zipped(file: Path, tmp_path: Path) -> None:
    write_snapshot(file, VALUES)
    with zipfile.ZipFile(tmp_path / "on-demand.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        archive.write(file, "on-demand")
    assert source_files.read(file, tmp_path).values == VALUES
    assert source_files.read(tmp_path / "on-demand.zip", tmp_path).values == VALUES


@pytest.mark.parametrize(
    ("end", "message"), [(0, "neither"), (-32, "no checksum"), (-100, "truncated"), (-512, "mismatch")]
)
def test_an_incomplete_snapshot_is_rejected(file: Path, tmp_path: Path, end: int, message: str) -> None:
    write_snapshot(file, VALUES)
    file.write_bytes(file.read_bytes()[:end])
    with pytest.raises(CommandError, match=message):
        source_files.read(file, tmp_path)


def test_another_sqlite_database_is_rejected(kine: sqlite3.Connection, file: Path, tmp_path: Path) -> None:
    kine.execute("ALTER TABLE kine RENAME TO other")
    with pytest.raises(CommandError, match="no table `kine`"):
        source_files.read(file, tmp_path)
