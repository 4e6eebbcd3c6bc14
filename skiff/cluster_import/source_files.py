"""Reads the current keys and values of an etcd snapshot, zipped or not, or of kine's SQLite database."""

import shutil
import sqlite3
import zipfile
import zlib
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from etcd_raft.entry import is_snapshot, snapshot_items
from skiff.errors import CommandError

SQLITE_MAGIC, ZIP_MAGIC = b"SQLite format 3\0", b"PK\x03\x04"
#: The header has salts that change whenever SQLite restarts the log (https://sqlite.org/fileformat2.html#walformat).
WAL_HEADER_BYTES = 32
COPY_ATTEMPTS = 5
#: kine appends a row for each write or deletion, and compaction removes superseded rows. Its own rows,
#: `compact_rev_key` and `gap-N`, have no leading slash. See pkg/drivers/generic in k3s-io/kine.
_CURRENT_ROWS = """
    SELECT CAST(name AS BLOB), CAST(value AS BLOB) FROM kine
    WHERE id IN (SELECT MAX(id) FROM kine GROUP BY name) AND deleted = 0 AND name LIKE '/%'
"""


@dataclass(frozen=True)
class SourceData:
    values: dict[bytes, bytes]
    warnings: tuple[str, ...] = ()


def read(path: Path, scratch: Path) -> SourceData:
    """Reads a datastore file without writing to it or its directory. Raises CommandError, OSError.

    `scratch` is a private directory for temporary copies.
    """
    header = _read_start(path, len(SQLITE_MAGIC))
    try:
        if header == SQLITE_MAGIC:
            return _read_kine(path, scratch / "state.db")
        snapshot = _unzip(path, scratch / path.stem) if header.startswith(ZIP_MAGIC) else path
        if is_snapshot(snapshot):
            return SourceData(dict(snapshot_items(snapshot)))
    except (ValueError, sqlite3.Error, zipfile.BadZipFile, zlib.error, EOFError, RuntimeError) as error:
        reason = str(error).replace(str(path), "it")
        raise CommandError(f"cannot read {path}: {reason}") from error
    raise CommandError(
        f"{path} is neither an etcd snapshot nor an SQLite database; pass the output of `etcdctl snapshot save` or "
        "`k3s etcd-snapshot save`, or /var/lib/rancher/k3s/server/db/state.db. "
        "For a skiff backup, use `skiff restore cluster`"
    )


def find_k3s_encryption_config(path: Path) -> Path | None:
    """Returns the EncryptionConfiguration of the k3s server directory that contains `path`, if there is one."""
    candidates = (parent.parent / "cred/encryption-config.json" for parent in path.parents[:2] if parent.name == "db")
    return next((candidate for candidate in candidates if candidate.exists()), None)


def _read_start(path: Path, size: int) -> bytes:
    with path.open("rb") as file:
        return file.read(size)


def _unzip(path: Path, target: Path) -> Path:
    with zipfile.ZipFile(path) as archive:
        entries = [entry for entry in archive.infolist() if not entry.is_dir()]
        if len(entries) != 1:
            raise ValueError(f"it contains {len(entries)} files, but a compressed k3s snapshot has one")
        if entries[0].file_size > shutil.disk_usage(target.parent).free:
            raise ValueError(f"unpacking it needs {entries[0].file_size >> 20} MiB free in {target.parent}")
        with archive.open(entries[0]) as source, target.open("wb") as output:
            shutil.copyfileobj(source, output)
    return target


def _read_kine(path: Path, copy: Path) -> SourceData:
    # Even a read-only connection writes the -shm file, and an immutable one ignores the WAL.
    has_wal = _copy_database(path, copy)
    with closing(sqlite3.connect(copy)) as database:
        if not database.execute("SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = 'kine'").fetchone():
            raise ValueError("it has no table `kine`; pass k3s' state.db, with state.db-wal in the same directory")
        (result,) = database.execute("PRAGMA integrity_check(1)").fetchone()
        if result != "ok":
            raise ValueError(f"it is corrupt ({result.splitlines()[-1]}); stop k3s and copy it again")
        values = {key: value or b"" for key, value in database.execute(_CURRENT_ROWS)}
    warning = f"There is no {path.name}-wal. If the source has that file, copy it too: it holds the latest writes."
    return SourceData(values, () if has_wal else (warning,))


def _copy_database(path: Path, copy: Path) -> bool:
    """Copies a database with its WAL, and returns whether it has one.

    Appends to the WAL during the copy are harmless, since SQLite ignores an incomplete transaction at its end.
    A checkpoint is not, so the copy is then repeated.
    """
    wal = Path(f"{path}-wal")
    wal_copy = Path(f"{copy}-wal")

    def checkpoint_state() -> tuple[int, int, bytes]:
        status = path.stat()
        return status.st_mtime_ns, status.st_size, _read_start(wal, WAL_HEADER_BYTES) if wal.exists() else b""

    for _ in range(COPY_ATTEMPTS):
        before = checkpoint_state()
        shutil.copyfile(path, copy)
        wal_copy.unlink(missing_ok=True)
        if wal.exists():
            shutil.copyfile(wal, wal_copy)
        if checkpoint_state() == before:
            return wal_copy.exists()
    raise ValueError("it keeps changing; stop k3s first")
