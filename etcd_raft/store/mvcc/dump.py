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
from etcd_raft.store.mvcc.spilling import CHUNK_BYTES, RecentRecords

#: The compacted and the newest revision.
HEADER = struct.Struct("<qq")
LENGTH = struct.Struct("<I")
#: The most records per chunk; they take two to four milliseconds.
_CHUNK_RECORDS = 2500
#: Pages read from spill files count as resident memory until they are unmapped, which happens after this many chunks.
_MAPPED_CHUNKS = 32

#: A filler item that lets the caller yield when many records were scanned and none written.
_FILLER = LENGTH.pack(1) + b"\0"


def dump_keyspace(keyspace: Keyspace, title: bytes) -> Iterator[bytes]:
    """Serializes the MVCC key space as of this call into snapshot chunks. `title` is the caller's metadata, written
    first.

    History is not pruned until the iterator is exhausted or closed.
    """
    keyspace.pin()
    header = encode_item(title) + encode_item(HEADER.pack(keyspace.compacted, keyspace.revision))
    live = list(keyspace.live.values())
    return _chunks(keyspace, header, live, keyspace.history(keyspace.compacted, keyspace.revision), keyspace.compacted)


def _chunks(
    keyspace: Keyspace, header: bytes, live: list[KeyRecord], log: list[KeyRecord], compacted: int
) -> Iterator[bytes]:
    try:
        yield header
        # New writes may arrive while this runs; they are newer than the header's revision and must be skipped.
        yield from _pack_chunks((record for record in live if record.mod < compacted), keyspace.recent)
        yield from _pack_chunks(overwritten_records(keyspace, log, compacted), keyspace.recent)
        yield encode_item(b"")
        yield from _pack_chunks(log, keyspace.recent)
        yield encode_item(b"")
    finally:
        keyspace.unpin()
        if keyspace.recent is not None:
            keyspace.recent.spill_files.unmap()


def overwritten_records(keyspace: Keyspace, log: list[KeyRecord], compacted: int) -> Iterator[KeyRecord | None]:
    """The values, at the compacted revision, of the keys in the history that existed then."""
    seen: set[bytes] = set()
    for record in log:
        base = None
        if record.key not in seen:
            seen.add(record.key)
            base = keyspace.get_at(record.key, compacted) if record.mod > compacted else None
        yield base if base is not None and base.mod < compacted else None


def _pack_chunks(records: Iterable[KeyRecord | None], recent: RecentRecords | None) -> Iterator[bytes]:
    parts: list[bytes] = []
    size = scanned = chunks = 0
    for record in records:
        scanned += 1
        if record is not None:
            field = record.field
            if recent is not None:
                recent.defragment(record)
            size += len(field)
            parts += (LENGTH.pack(len(field)), field)
        if size >= CHUNK_BYTES or scanned >= _CHUNK_RECORDS:
            yield b"".join(parts) or _FILLER
            parts = []
            size = 0
            scanned = 0
            chunks = chunks + 1
            if recent is not None:
                recent.spill()
                if chunks % _MAPPED_CHUNKS == 0:
                    recent.spill_files.unmap()
    if parts:
        yield b"".join(parts)


def encode_item(payload: bytes) -> bytes:
    return LENGTH.pack(len(payload)) + payload
