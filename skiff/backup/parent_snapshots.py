"""Chooses the snapshot from which restic takes a volume's unchanged files, and the files that it must read anyway.

restic cannot be told to read single files again. But after a backup that excludes them, the next one does.

A volume in which nothing has changed needs no new snapshot, which saves a restic process and its key derivation.
"""

import hashlib
import os
import struct
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

from component_base.durability import write_private
from skiff.backup.capture.scan import BLOCK_BYTES, Entry, RacyWindow, Scan

#: For all excluded paths of one volume, which this process and restic keep in memory.
MAX_PATH_CHARACTERS = 32 << 20
#: restic compares every entry with every excluded path. One comparison takes about as long as reading this much,
#: and opening a file as long as reading `BYTES_PER_ENTRY`.
BYTES_PER_COMPARISON, BYTES_PER_ENTRY = 10, 50_000
_METADATA = struct.Struct("<IIIQqqqqq")


class FullReadError(Exception):
    """No snapshot can serve as the parent, so all files are read. The message says why, for the volume's owner."""


class Parent(msgspec.Struct):
    """A volume's previous snapshot, and the files in it that may be out of date despite their timestamps."""

    snapshot: str
    racy: RacyWindow
    #: The volume's `Fingerprint` before restic read it; "" if the snapshot may differ from that state.
    fingerprint: str = ""
    #: Whether the snapshot was found to have all entries of that state.
    is_compared: bool = False


class Fingerprint:
    """A hash of the metadata of all entries in a volume. Any later change, also of an extended attribute, alters it.

    It covers all that restic compares to find an unchanged file. Device numbers are left out, as a reboot changes them.
    """

    def __init__(self, excluded: Iterable[str]) -> None:
        self._hash = hashlib.sha256(msgspec.json.encode(sorted(excluded)))
        self._last_change_ns = 0

    def add(self, path: str, info: os.stat_result) -> None:
        owner = info.st_uid, info.st_gid
        times = *divmod(info.st_ctime_ns, 10**9), *divmod(info.st_mtime_ns, 10**9)  # an mtime can exceed 64 bits
        metadata = _METADATA.pack(info.st_mode, *owner, info.st_ino, info.st_size, *times)
        self._hash.update(metadata + os.fsencode(path) + b"\0")
        self._last_change_ns = max(self._last_change_ns, info.st_ctime_ns)

    def result(self, scan: Scan) -> str:
        """Returns the hash of the entries of `scan`, or "" if it lacks some, or one may change but keep its ctime."""
        if scan.is_too_large or scan.has_long_paths:
            return ""
        if scan.has_racy_files or self._last_change_ns >= scan.window.since_ns:
            return ""
        return self._hash.hexdigest()


def load(record: Path, trusted_snapshots: Iterable[str]) -> Parent:
    """Returns the recorded parent. Raises FullReadError."""
    try:
        parent = msgspec.json.decode(record.read_bytes(), type=Parent)
    except (OSError, msgspec.DecodeError):
        raise FullReadError("this node has no record of its previous backup") from None
    if not any(snapshot.startswith(parent.snapshot) for snapshot in trusted_snapshots):
        raise FullReadError("its previous backup was deleted, or the repository had to be repaired")
    return parent


def is_current(record: Path, snapshot: str, fingerprint: str, has_all_entries: Callable[[], bool]) -> bool:
    """Returns whether this node has made `snapshot` from a volume that had this fingerprint.

    A disk that was away while restic read leaves no trace in the volume's metadata, and no later backup would make up
    for it. So `has_all_entries` has to confirm each snapshot once.
    """
    try:
        parent = load(record, [snapshot])
    except FullReadError:
        return False
    if not fingerprint or parent.fingerprint != fingerprint:
        return False
    if not parent.is_compared and has_all_entries():
        parent.is_compared = True
        save(record, parent)
    return parent.is_compared


def save(record: Path, parent: Parent) -> None:
    with suppress(OSError):  # the disk may be full
        write_private(record, msgspec.json.encode(parent))


def racy_files(volume: str, entries: Iterable[tuple[str, os.stat_result]], racy: RacyWindow) -> list[str]:
    """Returns the racy files among a volume's entries as VOLUME/PATH.

    Raises FullReadError if there are too many, or if reading the whole volume is faster than excluding them.
    """
    paths: list[str] = []
    characters = entry_count = allocated_bytes = 0
    for path, info in entries:
        entry_count += 1
        allocated_bytes += info.st_blocks * BLOCK_BYTES
        if not racy.covers(Entry.from_stat(info)):
            continue
        paths.append(f"{volume}/{path}")
        characters += len(paths[-1])
        if characters > MAX_PATH_CHARACTERS:
            break
    is_slower = len(paths) * entry_count * BYTES_PER_COMPARISON > allocated_bytes + entry_count * BYTES_PER_ENTRY
    if is_slower or characters > MAX_PATH_CHARACTERS:
        raise FullReadError(f"at least {len(paths)} files were written during its previous backup")
    return paths
