"""The source's record of the files that a replica has. Each transfer appends only what has changed.

The record only saves reading: without it, all files are compared by content. So appending needs no fsync.
"""

import os
import struct
import sys
import zlib
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path

import msgspec

from component_base.durability import atomic_write
from skiff.backup.capture.scan import Entries

_LENGTH = struct.Struct("!I")
_FRAME_ENTRIES = 10_000
#: The file is written anew once it has this many more entries than twice the current ones.
_SLACK_ENTRIES = 1000


class State(msgspec.Struct, frozen=True):
    replica: str
    #: A power loss of either node may change files without a trace.
    source_boot_id: str
    destination_boot_id: str
    #: When a part of the files was last compared by content, in seconds since the epoch, and how many parts were.
    scrub_time: float
    scrubs: int


class _Frame(msgspec.Struct):
    #: Packed entries by path; None for a removed one.
    entries: dict[bytes, bytes | None] = {}
    #: Only in the last frame of a transfer.
    state: State | None = None


class SentRecord:
    """Reads a record. One that is missing or damaged has no `state` and no `entries`."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.state: State | None = None
        self.entries = Entries()
        self._stored_entries = 0
        with suppress(OSError, struct.error, zlib.error, msgspec.MsgspecError), path.open("rb") as file:
            packed, frame, size = dict[str, bytes](), _Frame(), path.stat().st_size
            while header := file.read(_LENGTH.size):
                content = zlib.decompress(file.read(min(size, *_LENGTH.unpack(header))))
                frame = msgspec.msgpack.decode(content, type=_Frame)
                self._stored_entries += len(frame.entries) + 1
                for name, entry in frame.entries.items():
                    if entry is None:
                        packed.pop(os.fsdecode(name), None)
                    else:
                        packed[sys.intern(os.fsdecode(name))] = entry
            if frame.state:
                self.state, self.entries = frame.state, Entries(packed)

    def save(self, state: State, entries: Entries) -> None:
        """Replaces the record's content, once. Raises OSError."""
        old, new = self.entries.packed, entries.packed
        if self.state is None or self._stored_entries > 2 * len(new) + _SLACK_ENTRIES:
            with atomic_write(self._path, 0o600) as file:
                file.writelines(_encode(new.items(), state))
            return
        changed = ((path, entry) for path, entry in new.items() if old.get(path) != entry)
        removed = ((path, None) for path in old if path not in new)
        with open(os.open(self._path, os.O_WRONLY | os.O_APPEND), "ab") as file:
            file.writelines(_encode(chain(changed, removed), state))


def _encode(entries: Iterable[tuple[str, bytes | None]], state: State) -> Iterator[bytes]:
    remaining, is_last = iter(entries), False
    while not is_last:
        chunk = {os.fsencode(path): entry for path, entry in islice(remaining, _FRAME_ENTRIES)}
        is_last = len(chunk) < _FRAME_ENTRIES
        content = zlib.compress(msgspec.msgpack.encode(_Frame(chunk, state if is_last else None)), 1)
        yield _LENGTH.pack(len(content)) + content
