"""Keeps the newest values in memory and spills older ones to memory-mapped files.

These files only extend memory. After a restart they are rebuilt from the snapshot and the WAL, so they are never synced
and a crash cannot damage them. Keys, revisions and indexes stay in memory.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from etcd_raft.store.mvcc.record import LENGTH, Chunk, KeyRecord

if TYPE_CHECKING:
    from etcd_raft.store.spill_files import SpillFiles

#: What stays in memory: all that a small cluster writes between two compactions.
RECENT_BYTES = 16 << 20
#: What is moved at once, in one to two milliseconds. From a megabyte on, each would get new memory (`tune_heap`).
CHUNK_BYTES = 960 << 10


class RecentRecords:
    """The records of one key space whose bytes are in memory, oldest first."""

    def __init__(self, shelf: "SpillFiles", recent_bytes: int = RECENT_BYTES, chunk_bytes: int = CHUNK_BYTES) -> None:
        self.shelf = shelf
        self._most, self._chunk_bytes = recent_bytes + chunk_bytes, chunk_bytes
        self._records: list[KeyRecord] = []
        self._size = 0

    def add(self, record: KeyRecord) -> None:
        self._records.append(record)
        self._size += record.place & LENGTH

    def shelve(self) -> None:
        """Moves the oldest values to spill files until the rest fits the memory limit."""
        while self._size > self._most:
            size = count = 0
            for record in self._records:
                size += record.place & LENGTH
                count += 1
                if size >= self._chunk_bytes:
                    break
            moved = [record for record in self._records[:count] if isinstance(record.kept, bytes)]
            del self._records[:count]
            self._size -= size
            if not moved:
                continue
            parts = [record.field for record in moved]
            chunk, start = Chunk(self.shelf.add(b"".join(parts)), len(moved), len(moved)), 0
            for record, part in zip(moved, parts, strict=True):
                record.kept, record.place = chunk, start << 32 | len(part)
                start += len(part)

    def forget(self, is_gone: Callable[[KeyRecord], bool]) -> None:
        """Drops what compaction has removed."""
        self._records = [record for record in self._records if not is_gone(record)]
        self._size = sum([record.place & LENGTH for record in self._records])

    def tidy(self, record: KeyRecord) -> None:
        """Moves a record to a new chunk if most of the others in its chunk are gone."""
        chunk = record.kept
        if isinstance(chunk, Chunk) and chunk.used * 2 < chunk.records:
            record.kept, record.place = record.field, record.place & LENGTH
            chunk.used -= 1
            self.add(record)
