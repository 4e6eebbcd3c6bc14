"""Chooses the snapshot from which restic takes a volume's unchanged files, and the files that it must read anyway.

restic cannot be told to read single files again. But after a backup that excludes them, the next one does.
"""

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

from component_base.durability import write_private
from skiff.backup import restic_output
from skiff.backup.capture.scan import BLOCK_BYTES, Entry, RacyWindow

#: Each batch fills a command line, which holds about 10,000 paths, and costs a pass over the volume's metadata.
MAX_BATCHES = 32
#: restic compares every entry with every excluded path. One comparison takes about as long as reading this much,
#: and opening a file as long as reading `BYTES_PER_ENTRY`.
BYTES_PER_COMPARISON, BYTES_PER_ENTRY = 10, 50_000


class FullReadError(Exception):
    """No snapshot can serve as the parent, so all files are read. The message says why, for the volume's owner."""


class Parent(msgspec.Struct):
    """A volume's previous snapshot, and the files in it that may be out of date despite their timestamps."""

    snapshot: str
    racy: RacyWindow


def load(record: Path, trusted_snapshots: Iterable[str]) -> Parent:
    """Returns the recorded parent. Raises FullReadError."""
    try:
        parent = msgspec.json.decode(record.read_bytes(), type=Parent)
    except (OSError, msgspec.DecodeError):
        raise FullReadError("this node has no record of its previous backup") from None
    if not any(snapshot.startswith(parent.snapshot) for snapshot in trusted_snapshots):
        raise FullReadError("its previous backup was deleted, or the repository had to be repaired")
    return parent


def save(record: Path, parent: Parent) -> None:
    with suppress(OSError):  # the disk may be full
        write_private(record, msgspec.json.encode(parent))


def exclusion_batches(volume: str, entries: Iterable[tuple[str, os.stat_result]], racy: RacyWindow) -> list[list[str]]:
    """Returns the racy files among a volume's entries as VOLUME/PATH, in batches that fit on a command line.

    Raises FullReadError if there are too many, or if reading the whole volume is faster than excluding them.
    """
    batches: list[list[str]] = []
    room = entry_count = allocated_bytes = 0
    for path, info in entries:
        entry_count += 1
        allocated_bytes += info.st_blocks * BLOCK_BYTES
        if not racy.covers(Entry.from_stat(info)):
            continue
        size = restic_output.argument_bytes(f"{volume}/{path}")
        if size > room:
            batches.append([])
            room = restic_output.MAX_ARGUMENT_BYTES
        batches[-1].append(f"{volume}/{path}")
        room -= size
        if len(batches) > MAX_BATCHES:
            break
    count = sum(map(len, batches))
    is_slower = count * entry_count * BYTES_PER_COMPARISON > allocated_bytes + entry_count * BYTES_PER_ENTRY
    if is_slower or len(batches) > MAX_BATCHES:
        raise FullReadError(f"at least {count} files were written during its previous backup")
    return batches
