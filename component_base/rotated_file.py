"""A log file that rotates when it is full.

Names and ages are those of upstream's audit log: `audit.log` becomes `audit-2026-01-02T03-04-05.678.log`, in UTC.
Several processes may write to one file: each line is one append, and a process that finds the file renamed opens the
new one.
"""

import fcntl
import gzip
import os
import re
import shutil
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from component_base.clock import Clock
from component_base.durability import atomic_write

MEGABYTE = 1024 * 1024
_STAMP = re.compile(r"\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}")


@dataclass(frozen=True, slots=True)
class RotationPolicy:
    """A log's rotation settings: maximum file size, and maximum number and age of backups. 0 means no limit."""

    #: Megabytes.
    max_size: int = 100
    #: Days.
    max_age: int = 366
    max_backups: int = 100
    compress: bool = False


class RotatedFile:
    def __init__(self, path: Path, rotation: RotationPolicy, clock: Clock) -> None:
        """Raises OSError if it cannot be written."""
        self._path = path
        self._rotation = rotation
        self._clock = clock
        self._fd, self._inode = self._open()
        #: A file that was just rotated, for `clean_up_backups` to compress.
        self.last_rotated: Path | None = None

    def _open(self) -> tuple[int, int]:
        """Opens the file readable for its owner only: it may contain secrets."""
        self._path.parent.mkdir(parents=True, exist_ok=True)
        fd = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, 0o600)
        self._has_partial_line = False
        return fd, os.fstat(fd).st_ino

    def rotate_if_needed(self, length: int) -> int:
        """Rotates the file if `length` more bytes do not fit. Returns the descriptor to append to. Raises OSError."""
        limit = self._rotation.max_size * MEGABYTE
        try:
            stat = os.stat(self._path)
        except FileNotFoundError:
            stat = None
        if stat is None or stat.st_ino != self._inode:  # another process has rotated the file
            self._reopen()
            stat = os.fstat(self._fd)
        if limit and stat.st_size and stat.st_size + length > limit:
            self._rotate()
        return self._fd

    def write(self, line: bytes) -> None:
        """Appends a line, rotating the file first if needed. Raises OSError."""
        self.rotate_if_needed(len(line))
        if self._has_partial_line:  # the disk was full in the middle of a line
            line = b"\n" + line
        written = os.write(self._fd, line)
        self._has_partial_line = written != len(line)
        if self._has_partial_line:
            raise OSError(f"{self._path}: only {written} of {len(line)} bytes could be written")

    def _reopen(self) -> None:
        old = self._fd
        self._fd, self._inode = self._open()
        os.close(old)

    def _rotate(self) -> None:
        """Rotates the file. A lock on the full file makes sure that only one process does."""
        fcntl.flock(self._fd, fcntl.LOCK_EX)  # noqa: TID251 - the private file may have been renamed
        try:
            if self._path.stat().st_ino == self._inode:
                self.last_rotated = self._backup_name()
                self._path.rename(self.last_rotated)
        except FileNotFoundError:
            pass  # another process has renamed it and not created the new one yet
        finally:
            fcntl.flock(self._fd, fcntl.LOCK_UN)  # noqa: TID251
        self._reopen()

    def _backup_name(self) -> Path:
        timestamp = datetime.fromtimestamp(self._clock.now(), UTC)
        while True:
            stamp = timestamp.strftime("%Y-%m-%dT%H-%M-%S.") + f"{timestamp.microsecond // 1000:03d}"
            name = self._path.with_name(f"{self._path.stem}-{stamp}{self._path.suffix}")
            if not name.exists():
                return name
            timestamp += timedelta(milliseconds=1)

    def clean_up_backups(self) -> None:
        """Compresses rotated logs and deletes those beyond the age or count limit.

        Blocks: keep it off the event loop.
        """
        backups = self._backups()
        rotation = self._rotation
        for index, (stamp, path) in enumerate(backups):
            age = self._clock.now() - stamp
            if (rotation.max_backups and index >= rotation.max_backups) or (
                rotation.max_age and age > rotation.max_age * 86400
            ):
                path.unlink(missing_ok=True)
            elif rotation.compress and path.suffix != ".gz":
                _compress(path)

    def _backups(self) -> list[tuple[float, Path]]:
        """Rotated files with their times, newest first."""
        backups = []
        stem = f"{self._path.stem}-"
        suffix = self._path.suffix
        for path in self._path.parent.iterdir():
            name = path.name.removesuffix(".gz")
            stamp = name[len(stem) : len(name) - len(suffix)]
            if name.startswith(stem) and name.endswith(suffix) and _STAMP.fullmatch(stamp):
                timestamp = datetime.strptime(stamp + "000", "%Y-%m-%dT%H-%M-%S.%f").replace(tzinfo=UTC)
                backups.append((timestamp.timestamp(), path))
        return sorted(backups, reverse=True)

    def close(self) -> None:
        os.close(self._fd)


def _compress(path: Path) -> None:
    compressed_path = path.with_name(path.name + ".gz")
    with (
        path.open("rb") as source,
        atomic_write(compressed_path, 0o600) as raw,
        gzip.GzipFile(fileobj=raw, mode="wb") as target,
    ):
        shutil.copyfileobj(source, target)
    path.unlink()
