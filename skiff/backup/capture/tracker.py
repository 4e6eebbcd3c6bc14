"""Keeps the scan of a volume current, so that a pause does no work for unchanged files.

Notifications only say which files to look at again. So do the files that are mapped or open for writing, and those that
have changed before. If notifications are lost or unavailable, the whole volume is scanned.
"""

import os
import stat
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import closing
from pathlib import Path

from component_base.fanotify import Changes, FilesystemWatch
from component_base.safe_paths import TreeCursor
from skiff.backup.capture.scan import (
    Entry,
    Scan,
    changed_entries,
    flush_if_mapped,
    is_entered,
    is_excluded,
    racy_window,
    scan,
    walk,
)


class Tracker:
    """Tracks how a volume differs from the `copied` entries. All methods raise CaptureError or OSError."""

    def __init__(self, volume: Path, copied: Mapping[str, Entry], excluded: Collection[str]) -> None:
        self._volume, self._copied, self._excluded = volume, copied, excluded
        #: Why the last `refresh` had to scan the whole volume again, or "".
        self.fallback = ""
        self._scan: Scan | None = None
        self._suspects: set[str] = set()
        #: By inode: one of its paths, and any others.
        self._path: dict[int, str] = {}
        self._links: dict[int, set[str]] = {}
        self._watch: FilesystemWatch | None = None
        try:
            self._watch = FilesystemWatch(volume)
        except OSError as error:
            self.fallback = f"its filesystem cannot be watched ({error.strerror})"

    @property
    def is_watching(self) -> bool:
        return self._watch is not None

    def close(self, reason: str = "") -> None:
        """Ends the notifications. From now on, each `refresh` scans the volume."""
        if self._watch:
            self._watch.close()
            self._watch, self.fallback = None, reason

    def refresh(
        self, mapped: frozenset[int], opened: Iterable[int], check_time: Callable[[], None], others: Iterable[Scan]
    ) -> Scan:
        """Returns the volume's current state, which may be the last result, updated. See `scan` for the arguments.

        `opened` has the inodes that can be written without a notification.
        """
        window = racy_window(self._volume, mapped)
        changes, current = self._take_changes(), self._scan
        if changes is None or current is None:
            return self._scan_all(mapped, check_time, others)
        self.fallback, current.window = "", window
        self._update(current, Changes({*changes.inodes, *mapped, *opened}, changes.names), check_time)
        current.has_racy_files = any(window.covers(current.entries[path]) for path in self._suspects)
        return current

    def has_missed_changes(self, find_opened: Callable[[], Iterable[int]]) -> bool:
        """Scans the volume while its pods run again, and returns whether the last `refresh` may have been wrong."""
        if self._scan is None or self.fallback:
            return False
        changed_later = set()
        for path, info in walk(self._volume, self._excluded):
            if path not in self._suspects and not self._scan.entries.matches(path, info):
                known = None if is_excluded(path, info, self._excluded) else self._scan.entries.get(path)
                if known and known.inode == info.st_ino:  # otherwise its directory has changed too
                    if info.st_ctime_ns < self._scan.window.since_ns:
                        return True
                    changed_later.add(path)
        if not changed_later:
            return False
        opened = set(find_opened())
        if (changes := self._take_changes()) is None:
            return False
        explained = opened | changes.inodes
        with closing(TreeCursor(self._volume)) as tree:
            for path in changed_later:
                inode, found = self._scan.entries[path].inode, tree.lstat(path)
                is_replaced = not found or found.st_ino != inode or self._was_renamed(self._scan, path, changes)
                if inode not in explained and not is_replaced:
                    return True
        return False

    @staticmethod
    def _was_renamed(current: Scan, path: str, changes: Changes) -> bool:
        """Returns whether a path may lead to a new file, which can have the inode number of the old one."""
        while path:
            path, _, name = path.rpartition("/")
            if (current.entries[path].inode, name) in changes.names:
                return True
        return False

    def _take_changes(self) -> Changes | None:
        try:
            return self._watch.take() if self._watch else None
        except OSError as error:
            self.close(f"its filesystem cannot be watched ({error.strerror})")
            return None

    def _scan_all(self, mapped: frozenset[int], check_time: Callable[[], None], others: Iterable[Scan]) -> Scan:
        if self._watch and self._scan:
            self.fallback = "too many files change on its filesystem"
        self._scan, self._path, self._links = None, {}, {}
        current = scan(self._volume, mapped, check_time, others, self._excluded, self._copied)
        current.check_capturable()
        if self._watch:
            device = current.entries[""].device
            for path, entry in current.entries.items():
                self._index(path, entry.inode)
                if entry.device != device:
                    self.close("it contains another filesystem or subvolume")
            current.suspects = self._suspects = set(changed_entries(current, self._copied))
            self._scan = current
        return current

    def _update(self, current: Scan, changes: Changes, check_time: Callable[[], None]) -> None:
        parents = ((parent, name) for inode, name in changes.names for parent in self._paths_of(inode))
        named = {os.path.join(parent, name) for parent, name in parents if is_entered(parent, self._excluded)}
        pending = {"", *named, *self._suspects, *(path for inode in changes.inodes for path in self._paths_of(inode))}
        seen: set[str] = set()
        while pending:
            seen |= pending
            inodes = self._read_again(current, pending, named, check_time)
            pending = {path for inode in inodes for path in self._paths_of(inode)} - seen - self._suspects

    def _read_again(self, current: Scan, paths: set[str], named: set[str], check_time: Callable[[], None]) -> set[int]:
        """Updates some entries, and all below the directories that were replaced or `named`. Returns their inodes."""
        with closing(TreeCursor(self._volume)) as tree:
            found = {}
            for path in sorted(paths):
                check_time()
                found[path] = tree.lstat(path)
        stale, unread = set(), set()
        for path, info in found.items():
            known = current.entries.get(path)
            old = known.inode if known and stat.S_ISDIR(known.mode) else None
            new = info.st_ino if info and stat.S_ISDIR(info.st_mode) else None
            if old != new and not path:
                raise OSError(f"{self._volume} was replaced while it was read; try again")
            # Also if it is the same directory: what changed while it had another name was not found.
            if old != new or path in named:
                stale |= {path} if old is not None else set()
                unread |= {path} if new is not None else set()
        inodes: set[int] = set()
        for path in _below(stale, current.entries):
            self._set(current, path, None, inodes)
        for path, info in found.items():
            if _has_ancestor(path, stale) or _has_ancestor(path, unread):
                continue
            self._set(current, path, info, inodes)
            for child, child_info in walk(self._volume, self._excluded, below=path) if path in unread else ():
                check_time()
                self._set(current, child, child_info, inodes)
        return inodes

    def _set(self, current: Scan, path: str, info: os.stat_result | None, inodes: set[int]) -> None:
        if known := current.remove(path):
            inodes.add(known.inode)
            self._suspects.discard(path)
            self._links.get(known.inode, set()).discard(path)
            if self._path.get(known.inode) == path:
                del self._path[known.inode]
        parent = current.entries.get(path.rpartition("/")[0])
        has_parent = not path or (parent is not None and stat.S_ISDIR(parent.mode))
        if info and has_parent and not stat.S_ISSOCK(info.st_mode):
            current.add(path, flush_if_mapped(self._volume, path, info, current.window.mapped_inodes))
            current.check_capturable()
            inodes.add(info.st_ino)
            self._suspects.add(path)
            self._index(path, info.st_ino)
            if parent and parent.device != info.st_dev:
                self.close("it contains another filesystem or subvolume")

    def _index(self, path: str, inode: int) -> None:
        if self._path.setdefault(inode, path) != path:
            self._links.setdefault(inode, set()).add(path)

    def _paths_of(self, inode: int) -> list[str]:
        first = [self._path[inode]] if inode in self._path else []
        return [*first, *self._links.get(inode, ())]


def _below(directories: set[str], paths: Iterable[str]) -> list[str]:
    if len(directories) > 100:
        return [path for path in paths if _has_ancestor(path, directories)]
    prefixes = tuple(f"{directory}/" for directory in directories)  # faster, for a few
    return [path for path in paths if path.startswith(prefixes)] if prefixes else []


def _has_ancestor(path: str, directories: set[str]) -> bool:
    while directories and (path := path.rpartition("/")[0]):
        if path in directories:
            return True
    return False
