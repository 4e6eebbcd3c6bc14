"""Writes the key space as a stream of chunks while it is still being changed; `loading` reads it back.

A chunk contains items, each with its length in front. The order of items is: the caller's title, a header, the records
at the compacted revision, an empty item, the history from there on (one item per record), and another empty item, after
which only padding follows. A record is its encoded KeyValue. Records are immutable, so at the start only lists of
references must be copied.
"""

import struct
from collections.abc import Iterable, Iterator

from etcd_raft.store.mvcc.keyspace import Keyspace
from etcd_raft.store.mvcc.record import KeyRecord
from etcd_raft.store.mvcc.shelving import CHUNK_BYTES, RecentRecords

#: The compacted and the newest revision.
HEADER = struct.Struct("<qq")
LENGTH = struct.Struct("<I")
#: The most records per chunk; they take two to four milliseconds.
_CHUNK_RECORDS = 2500
#: Pages read from spill files count as resident memory until they are unmapped, which happens after this many chunks.
_MAPPED_CHUNKS = 32

#: A filler item that lets the caller yield when many records were scanned and none written.
_PAUSE = LENGTH.pack(1) + b"\0"


def dump(space: Keyspace, title: bytes) -> Iterator[bytes]:
    """The state at the time of this call, after the caller's `title`.

    The key space keeps its history until the iterator is exhausted or closed.
    """
    space.pin()
    header = item(title) + item(HEADER.pack(space.compacted, space.revision))
    live = list(space.live.values())
    return _chunks(space, header, live, space.history(space.compacted, space.revision), space.compacted)


def _chunks(
    space: Keyspace, header: bytes, live: list[KeyRecord], log: list[KeyRecord], compacted: int
) -> Iterator[bytes]:
    try:
        yield header
        # New writes may arrive while this runs; they are newer than the header's revision and must be skipped.
        yield from _packed((record for record in live if record.mod < compacted), space.recent)
        yield from _packed(overwritten(space, log, compacted), space.recent)
        yield item(b"")
        yield from _packed(log, space.recent)
        yield item(b"")
    finally:
        space.unpin()
        if space.recent is not None:
            space.recent.shelf.unmap()


def overwritten(space: Keyspace, log: list[KeyRecord], compacted: int) -> Iterator[KeyRecord | None]:
    """The values, at the compacted revision, of the keys in the history that existed then."""
    seen: set[bytes] = set()
    for record in log:
        base = None
        if record.key not in seen:
            seen.add(record.key)
            base = space.at(record.key, compacted) if record.mod > compacted else None
        yield base if base is not None and base.mod < compacted else None


def _packed(records: Iterable[KeyRecord | None], recent: RecentRecords | None) -> Iterator[bytes]:
    parts: list[bytes] = []
    size = looked_at = chunks = 0
    for record in records:
        looked_at += 1
        if record is not None:
            field = record.field
            if recent is not None:
                recent.tidy(record)
            size += len(field)
            parts += (LENGTH.pack(len(field)), field)
        if size >= CHUNK_BYTES or looked_at >= _CHUNK_RECORDS:
            yield b"".join(parts) or _PAUSE
            parts, size, looked_at, chunks = [], 0, 0, chunks + 1
            if recent is not None:
                recent.shelve()
                if chunks % _MAPPED_CHUNKS == 0:
                    recent.shelf.unmap()
    if parts:
        yield b"".join(parts)


def item(payload: bytes) -> bytes:
    return LENGTH.pack(len(payload)) + payload
