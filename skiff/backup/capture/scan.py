"""Detects changes in a volume from its files' metadata, and knows when that metadata cannot be trusted."""

import errno
import os
import stat
import sys
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import msgspec

from component_base.clock import SystemClock
from component_base.safe_paths import open_beneath

#: Timestamps can be as coarse as a second, and write(2) sets them before it copies the data.
SETTLE_NS = 2 * 10**9
MAX_SCAN_SECONDS = 3600
#: restic works by path, and the directory that it restores to needs the rest of PATH_MAX.
MAX_PATH_BYTES = 3500
#: The memory for the entries of one scan of a pod's volumes, which suffices for about half a million.
MAX_MEMORY_BYTES, ENTRY_BYTES = 200 << 20, 300
BLOCK_BYTES = 512
#: An entry was removed or replaced after its directory was listed.
VANISHED = errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ESTALE


class CaptureError(Exception):
    """A volume cannot be captured at one moment. The message says why, for the volume's owner."""


class Entry(NamedTuple):
    """The metadata that tell two versions of a file apart."""

    mode: int
    inode: int
    device: int
    size: int
    ctime_ns: int
    #: In seconds. A copy has it too, unlike the ctime.
    mtime: int = 0

    @classmethod
    def from_stat(cls, info: os.stat_result) -> "Entry":
        return cls(info.st_mode, info.st_ino, info.st_dev, info.st_size, info.st_ctime_ns, info.st_mtime_ns // 10**9)


class RacyWindow(msgspec.Struct, frozen=True):
    """Selects the files whose content may change without a new ctime, which Git calls racily clean.

    Those are files that were just written, and those in a writable shared mapping: see mmap(2).
    """

    since_ns: int
    until_ns: int
    mapped_inodes: frozenset[int]

    def covers(self, entry: Entry) -> bool:
        is_racy = entry.ctime_ns >= self.since_ns or entry.inode in self.mapped_inodes
        return is_racy and entry.ctime_ns <= self.until_ns and stat.S_ISREG(entry.mode)


@dataclass
class Scan:
    """The metadata of a volume's files. Paths are relative, and the volume's own directory is ""."""

    window: RacyWindow
    #: Parents come before their children. Incomplete if `is_too_large`.
    entries: dict[str, Entry] = field(default_factory=dict)
    is_too_large: bool = False
    memory_bytes: int = 0
    has_long_paths: bool = False
    has_racy_files: bool = False
    #: Without and with the holes of sparse files.
    allocated_bytes: int = 0
    apparent_bytes: int = 0
    #: What restic reads: also the holes, and each hard link again.
    read_bytes: int = 0
    #: A hash of all entries, in any order. Comparable only within this process.
    digest: int = 0

    def check_capturable(self) -> None:
        """Raises CaptureError unless `entries` is complete."""
        if self.is_too_large or self.has_long_paths:
            raise CaptureError("it has too many files, or too deeply nested ones")

    def is_unchanged_until(self, later: "Scan") -> bool:
        """Returns whether the volume was certainly not written between the two scans."""
        return self.digest == later.digest and not (self.has_racy_files or later.has_racy_files)


def filesystem_time_ns(directory: Path) -> int:
    """Returns the time by the clock that stamps the files in `directory`, which on NFS is the server's."""
    with suppress(OSError):
        os.utime(directory)
        return directory.stat().st_ctime_ns
    return int(SystemClock().now() * 1e9)  # a read-only filesystem


def time_limit(seconds: float, message: str) -> Callable[[], None]:
    """Returns a function that raises CaptureError with `message` once `seconds` have passed."""
    clock = SystemClock()
    deadline = clock.monotonic() + seconds

    def check() -> None:
        if clock.monotonic() >= deadline:
            raise CaptureError(message)

    return check


def scan(
    volume: Path,
    mapped_inodes: frozenset[int],
    check_time: Callable[[], None] = lambda: None,
    others: Iterable[Scan] = (),
    excluded: Collection[str] = (),
) -> Scan:
    """Reads the metadata of everything in a volume, in the memory that the `others` leave.

    See `walk` for `excluded`. Raises CaptureError, OSError.
    """
    now = filesystem_time_ns(volume.parent)
    result = Scan(RacyWindow(now - SETTLE_NS, now + MAX_SCAN_SECONDS * 10**9, mapped_inodes))
    memory = used = sum(other.memory_bytes for other in others)
    for path, info in walk(volume, excluded):
        check_time()
        if not path and not stat.S_ISDIR(info.st_mode):  # as when a pool has just imported its files
            raise CaptureError("it was replaced while it was read; try again")
        entry = Entry.from_stat(info)
        result.digest += hash((path, entry))
        result.allocated_bytes += info.st_blocks * BLOCK_BYTES // max(1, info.st_nlink)
        result.apparent_bytes += info.st_size // max(1, info.st_nlink)
        result.read_bytes += info.st_size
        result.has_racy_files |= result.window.covers(entry)
        result.has_long_paths |= _is_too_long(path)
        memory += ENTRY_BYTES + sys.getsizeof(path)
        if memory <= MAX_MEMORY_BYTES:
            result.entries[path] = entry
            result.memory_bytes = memory - used
    result.is_too_large = memory > MAX_MEMORY_BYTES
    return result


def walk(volume: Path, excluded: Collection[str] = ()) -> Iterator[tuple[str, os.stat_result]]:
    """Yields a volume's entries, parents first, without following links. Raises CaptureError, OSError.

    Leaves out sockets, as restic does, and the contents of directories whose paths are `excluded` or
    exceed MAX_PATH_BYTES.
    """
    check_time = time_limit(MAX_SCAN_SECONDS, "listing its files takes more than an hour")
    yield "", volume.lstat()
    pending = [("", [""])]
    while pending:
        parent, names = pending[-1]
        if not names:
            pending.pop()
            continue
        directory = parent + names.pop()
        prefix = directory and f"{directory}/"
        subdirectories: list[str] = []
        pending.append((prefix, subdirectories))
        check_time()
        for name, info in _list_directory(volume, directory):
            if stat.S_ISDIR(info.st_mode) and not _is_too_long(prefix + name) and prefix + name not in excluded:
                subdirectories.append(name)
            if not stat.S_ISSOCK(info.st_mode):
                yield prefix + name, info


def open_entry(volume: Path, path: str, flags: int) -> int | None:
    """Opens an entry of a volume without following links. Returns None if it has vanished. Raises OSError."""
    *parents, name = (path or ".").split("/")
    try:
        parent = open_beneath(volume, parents)
        try:
            return os.open(name, flags | os.O_NOFOLLOW, dir_fd=parent)
        finally:
            os.close(parent)
    except OSError as error:
        if error.errno in VANISHED:
            return None
        raise


def _list_directory(volume: Path, path: str) -> Iterator[tuple[str, os.stat_result]]:
    descriptor = open_entry(volume, path, os.O_RDONLY | os.O_DIRECTORY)
    if descriptor is None:
        return
    try:
        with os.scandir(descriptor) as entries:
            for entry in entries:
                try:
                    yield entry.name, entry.stat(follow_symlinks=False)
                except FileNotFoundError:
                    continue
    finally:
        os.close(descriptor)


def _is_too_long(path: str) -> bool:
    return len(path if path.isascii() else os.fsencode(path)) > MAX_PATH_BYTES
