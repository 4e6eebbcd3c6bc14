"""Keeps the newest values in memory and spills older ones to memory-mapped files.

These files only extend memory. After a restart they are rebuilt from the snapshot and the WAL, so they are never synced
and a crash cannot damage them. Keys, revisions and indexes stay in memory.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from etcd_raft.store.mvcc.record import LENGTH_MASK, KeyRecord, SpilledChunk

if TYPE_CHECKING:
    from etcd_raft.store.spill_files import SpillFiles

#: What stays in memory: all that a small cluster writes between two compactions.
RECENT_BYTES = 16 << 20
#: What is moved at once, in one to two milliseconds. From a megabyte on, each would get new memory (`tune_heap`).
CHUNK_BYTES = 960 << 10


class RecentRecords:
    """The records of one key space whose bytes are in memory, oldest first."""

    def __init__(
        self, spill_files: "SpillFiles", recent_bytes: int = RECENT_BYTES, chunk_bytes: int = CHUNK_BYTES
    ) -> None:
        self.spill_files = spill_files
        self._max_bytes = recent_bytes + chunk_bytes
        self._chunk_bytes = chunk_bytes
        self._records: list[KeyRecord] = []
        self._size = 0

    def add(self, record: KeyRecord) -> None:
        self._records.append(record)
        self._size += record.extent & LENGTH_MASK

    def spill(self) -> None:
        """Moves the oldest values to spill files until the rest fits the memory limit."""
        while self._size > self._max_bytes:
            size = count = 0
            for record in self._records:
                size += record.extent & LENGTH_MASK
                count += 1
                if size >= self._chunk_bytes:
                    break
            moved = [record for record in self._records[:count] if isinstance(record.payload, bytes)]
            del self._records[:count]
            self._size -= size
            if not moved:
                continue
            parts = [record.field for record in moved]
            chunk = SpilledChunk(self.spill_files.add(b"".join(parts)), len(moved), len(moved))
            start = 0
            for record, part in zip(moved, parts, strict=True):
                record.payload, record.extent = chunk, start << 32 | len(part)
                start += len(part)

    def forget(self, is_gone: Callable[[KeyRecord], bool]) -> None:
        """Stops tracking the in-memory records that compaction has removed, which are those for which `is_gone` returns
        True.
        """
        self._records = [record for record in self._records if not is_gone(record)]
        self._size = sum([record.extent & LENGTH_MASK for record in self._records])

    def defragment(self, record: KeyRecord) -> None:
        """Moves a record to a new chunk if most of the others in its chunk are gone."""
        chunk = record.payload
        if isinstance(chunk, SpilledChunk) and chunk.used * 2 < chunk.records:
            record.payload, record.extent = record.field, record.extent & LENGTH_MASK
            chunk.used -= 1
            self.add(record)
