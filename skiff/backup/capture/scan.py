"""Detects changes in a volume from its files' metadata, and knows when that metadata cannot be trusted."""

import errno
import os
import stat
import struct
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, MutableMapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import msgspec

from component_base import sparse_files
from component_base.clock import SystemClock
from component_base.safe_paths import TreeCursor, open_beneath, open_regular
from skiff.operations import node_memory

#: Timestamps can be as coarse as a second, and write(2) sets them before it copies the data.
SETTLE_NS = 2 * 10**9
#: On a stalled disk, one write(2) can take much longer.
MAX_WRITE_NS = 600 * 10**9
MAX_SCAN_SECONDS = 3600
#: restic works by path, and the directory that it restores to needs the rest of PATH_MAX.
MAX_PATH_BYTES = 3500
#: What an entry takes of `memory_limit`, besides its path: a million take about 300 MB.
ENTRY_BYTES = 170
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


_PACKED_ENTRY = struct.Struct("<HQQqqq")


def _pack_stat(info: os.stat_result) -> bytes:
    mtime = info.st_mtime_ns // 10**9
    return _PACKED_ENTRY.pack(info.st_mode, info.st_ino, info.st_dev, info.st_size, info.st_ctime_ns, mtime)


class Entries(MutableMapping[str, Entry]):
    """Entries by path, in a quarter of the memory of tuples. Several instances can share their `packed` values."""

    def __init__(self, packed: dict[str, bytes] | None = None) -> None:
        self.packed = packed or {}

    def __getitem__(self, path: str) -> Entry:
        return tuple.__new__(Entry, _PACKED_ENTRY.unpack(self.packed[path]))

    def __setitem__(self, path: str, entry: Entry) -> None:
        self.packed[path] = _PACKED_ENTRY.pack(*entry)

    def __delitem__(self, path: str) -> None:
        del self.packed[path]

    def __iter__(self) -> Iterator[str]:
        return iter(self.packed)

    def __len__(self) -> int:
        return len(self.packed)

    def __contains__(self, path: object) -> bool:
        return path in self.packed

    def __eq__(self, other: object) -> bool:
        return self.packed == other.packed if isinstance(other, Entries) else super().__eq__(other)

    def matches(self, path: str, info: os.stat_result) -> bool:
        return self.packed.get(path) == _pack_stat(info)

    def select(self, paths: Iterable[str]) -> "Entries":
        return Entries({path: self.packed[path] for path in paths})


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
    #: Incomplete if `is_too_large`.
    entries: Entries = field(default_factory=Entries)
    #: If a `Tracker` keeps it current: the only paths that may differ from its copy, with all their hard links.
    suspects: set[str] | None = None
    excluded: Collection[str] = ()
    max_memory_bytes: int = field(default_factory=node_memory.memory_limit)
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

    def add(self, path: str, info: os.stat_result, earlier: bytes | None = None) -> None:
        """Adds an entry, which shares the memory of an equal `earlier` one. The totals of bytes stay as they are."""
        packed = _pack_stat(info)
        if is_excluded(path, info, self.excluded):
            packed = _PACKED_ENTRY.pack(info.st_mode, info.st_ino, info.st_dev, 0, 0, 0)
        self.digest += hash((path, packed))
        self.has_long_paths |= _is_too_long(path)
        memory = self.memory_bytes + ENTRY_BYTES + sys.getsizeof(path)
        self.is_too_large |= memory > self.max_memory_bytes
        if not self.is_too_large:
            self.entries.packed[sys.intern(path)] = earlier if earlier == packed else packed
            self.memory_bytes = memory

    def remove(self, path: str) -> Entry | None:
        if entry := self.entries.get(path):
            self.digest -= hash((path, self.entries.packed.pop(path)))
            self.memory_bytes -= ENTRY_BYTES + sys.getsizeof(path)
        return entry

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


def racy_window(volume: Path, mapped_inodes: frozenset[int]) -> RacyWindow:
    """Returns the window for a scan that begins now."""
    now = filesystem_time_ns(volume.parent)
    return RacyWindow(now - SETTLE_NS, now + MAX_SCAN_SECONDS * 10**9, mapped_inodes)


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
    earlier: Mapping[str, Entry] | None = None,
    visit: Callable[[str, os.stat_result], None] | None = None,
) -> Scan:
    """Reads the metadata of everything in a volume, in the memory that the `others` leave.

    See `walk` for `excluded`. Entries that equal `earlier` ones share their memory. `visit` is called with each entry.
    Raises CaptureError, OSError.
    """
    window = racy_window(volume, mapped_inodes)
    result = Scan(
        window,
        excluded=excluded,
        max_memory_bytes=node_memory.memory_limit() - sum(other.memory_bytes for other in others),
    )
    shared = earlier.packed if isinstance(earlier, Entries) else {}
    for path, listed in walk(volume, excluded):
        check_time()
        info = flush_if_mapped(volume, path, listed, mapped_inodes)
        if not path and not stat.S_ISDIR(info.st_mode):  # as when a pool has just imported its files
            raise CaptureError("it was replaced while it was read; try again")
        result.add(path, info, shared.get(path))
        if visit:
            visit(path, info)
        result.allocated_bytes += info.st_blocks * BLOCK_BYTES // (info.st_nlink or 1)
        result.apparent_bytes += info.st_size // (info.st_nlink or 1)
        result.read_bytes += info.st_size
        if info.st_ctime_ns >= window.since_ns or info.st_ino in mapped_inodes:
            result.has_racy_files |= window.covers(Entry.from_stat(info))
    return result


def flush_if_mapped(volume: Path, path: str, info: os.stat_result, mapped_inodes: frozenset[int]) -> os.stat_result:
    """Opens and closes a mapped file, and returns its metadata afterwards. Returns `info` for other entries.

    FUSE filesystems such as mergerfs write a mapping's dirty pages when any process closes the file, and set its ctime
    only then. If our own copy caused that, it would look like another writer.
    """
    if info.st_ino not in mapped_inodes or not stat.S_ISREG(info.st_mode):
        return info
    # If it has vanished or is unreadable, the copy finds that too.
    with suppress(OSError), closing(TreeCursor(volume)) as tree:
        with open_regular(tree.locate(path), os.O_RDONLY | os.O_NONBLOCK):
            pass
        flushed = os.lstat(tree.locate(path))
        if (flushed.st_ino, flushed.st_mode) == (info.st_ino, info.st_mode):
            return flushed
    return info


def wait_for_writes(volume: Path, current: Scan) -> None:
    """Waits until the files have the content that belongs to their ctime in a scan, so that a copy can begin."""
    with closing(TreeCursor(volume)) as tree:
        for path, entry in current.entries.items():
            if stat.S_ISREG(entry.mode) and 0 < current.window.since_ns - entry.ctime_ns < MAX_WRITE_NS:
                # If it has vanished or is unreadable, the copy finds that too.
                with suppress(OSError), open_regular(tree.locate(path), os.O_RDONLY | os.O_NONBLOCK) as file:
                    sparse_files.wait_for_write(file)


def changed_entries(current: Scan, copied: Mapping[str, Entry]) -> Entries:
    """Returns the changed entries with their other hard links and their parents, parents first."""
    entries = current.entries if current.suspects is None else current.entries.select(current.suspects)
    inodes = {e.inode for path, e in entries.items() if copied.get(path) != e or current.window.covers(e)}
    paths = {""}
    for path in (path for path, entry in entries.items() if entry.inode in inodes) if inodes else ():
        while path not in paths:
            paths.add(path)
            path = path.rpartition("/")[0]
    return current.entries.select(sorted(paths))


def is_excluded(path: str, info: os.stat_result, excluded: Collection[str]) -> bool:
    """Returns whether an entry is an excluded directory. Its size and times follow its contents, and are ignored."""
    return path in excluded and stat.S_ISDIR(info.st_mode)


def is_entered(directory: str, excluded: Collection[str]) -> bool:
    """Returns whether `walk` yields the contents of a directory that it has reached."""
    return not directory or not (_is_too_long(directory) or directory in excluded)


def walk(volume: Path, excluded: Collection[str] = (), below: str = "") -> Iterator[tuple[str, os.stat_result]]:
    """Yields a volume's entries, parents first, without following links. Raises CaptureError, OSError.

    Leaves out sockets, as restic does, and the contents of directories whose paths are `excluded` or
    exceed MAX_PATH_BYTES. With `below`, yields only the contents of that directory.
    """
    check_time = time_limit(MAX_SCAN_SECONDS, "listing its files takes more than an hour")
    if not below:
        yield "", volume.lstat()
    pending = [("", [below])] if is_entered(below, excluded) else []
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
            if stat.S_ISDIR(info.st_mode) and is_entered(prefix + name, excluded):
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
