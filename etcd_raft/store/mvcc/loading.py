"""Loads the key space from a snapshot. Values are not copied: whole chunks go to memory-mapped spill files."""

import struct
from collections.abc import Iterable, Iterator
from typing import Final

from component_base.varints import read_varint
from etcd_raft.store.mvcc.dump import HEADER, LENGTH
from etcd_raft.store.mvcc.keyspace import Keyspace
from etcd_raft.store.mvcc.record import KeyRecord, SpilledChunk
from etcd_raft.store.mvcc.sorting import Pause
from etcd_raft.store.mvcc.spilling import RecentRecords
from etcd_raft.store.mvcc.wire import FIELD_2, key_of_plain, kv_size

#: Format 3 has put requests as they were received, followed by create revision, mod revision and version of the key.
_NUMBERS: Final = struct.Struct("<qqq")

#: A buffer with an item, its start and its end.
Item = tuple[bytes, int, int]


def iter_snapshot_items(chunks: Iterable[bytes]) -> Iterator[Item]:
    """Splits snapshot data into its length-prefixed items, and yields each as (buffer, start, end).

    Items may span chunk boundaries.
    """
    buffer = b""
    for chunk in chunks:
        buffer = buffer + chunk if buffer else chunk
        position = 0
        size = len(buffer)
        while position + 4 <= size:
            end = position + 4 + LENGTH.unpack_from(buffer, position)[0]
            if end > size:
                break
            yield buffer, position + 4, end
            position = end
        buffer = buffer[position:]
    if buffer:
        raise ValueError(f"the snapshot ends in the middle of an item: {len(buffer)} bytes are left")


def load_keyspace(stream: Iterator[Item], recent: RecentRecords | None = None, pause: Pause = tuple) -> Keyspace:
    """Rebuilds the MVCC key space from a snapshot.

    `stream` comes from `iter_snapshot_items`, with its first item, the metadata, already consumed.
    """
    buffer, start, _ = next(stream)
    compacted, revision = HEADER.unpack_from(buffer, start)
    keyspace = Keyspace(recent)
    keyspace.restore(compacted, _read_records(stream, recent), _read_records(stream, recent), pause)
    if keyspace.revision != revision:
        raise ValueError(f"the snapshot's history ends at revision {keyspace.revision}, not at {revision}")
    return keyspace


def _read_records(stream: Iterator[Item], recent: RecentRecords | None) -> Iterator[KeyRecord]:
    """Reads one of the two parts."""
    spilled = b""
    chunk = SpilledChunk(b"", 0, 0)
    for buffer, start, end in stream:
        if end - start < 2:  # the end of a part, or a pause
            if start == end:
                return
        elif buffer[start] == FIELD_2:
            if buffer is not spilled:
                spilled = buffer
                chunk = SpilledChunk(buffer if recent is None else recent.spill_files.add(buffer), 0, 0)
            chunk.records += 1
            chunk.used += 1
            yield _decode_record(buffer, start, end, chunk)
        else:
            request = buffer[start : end - _NUMBERS.size]
            create, mod, version = _NUMBERS.unpack_from(buffer, end - _NUMBERS.size)
            size = kv_size(request, create, mod, version)
            record = KeyRecord(key_of_plain(request), request, size, create, mod, version, 0)
            if recent is not None:
                recent.add(record)
                recent.spill()
            yield record


def _decode_record(buffer: bytes, start: int, end: int, chunk: SpilledChunk) -> KeyRecord:
    """Reads an encoded KeyValue but for its value."""
    key = b""
    create = 0
    mod = 0
    version = 0
    lease = 0
    _, position = read_varint(buffer, start + 1)
    while position < end:
        tag = buffer[position]
        number, position = read_varint(buffer, position + 1)
        if tag == 0x0A:
            key = buffer[position : position + number]
            position += number
        elif tag == 0x10:
            create = number
        elif tag == 0x18:
            mod = number
        elif tag == 0x20:
            version = number
        elif tag == 0x2A:
            position += number
        elif tag == 0x30:
            lease = number - (1 << 64) if number >> 63 else number
        else:
            raise ValueError(f"a record has an unknown field {tag}")
    return KeyRecord(key, chunk, start << 32 | end - start, mod if create == mod else create, mod, version, lease)
