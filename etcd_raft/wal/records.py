"""The bytes of the write-ahead log: records inside frames.

Each append writes one *frame* and makes it durable with one fdatasync, before the next frame is written. If an
unreadable frame is the last one, its write was interrupted and never acknowledged, so it can be removed. If a readable
frame follows it, it was durable once and has been damaged since: the log is corrupt and must not be used.

    frame   magic u32 | length u32 | sequence u64 | crc u32 (of sequence and payload) | payload | zeros up to 8 bytes
    record  type u8, then
            ENTRY       index u64 | term u64 | kind u8 | length u32 | data
            HARD_STATE  term u64 | vote u64 | commit u64
            SNAPSHOT    index u64 | term u64
            IDENTITY    cluster u64 | member u64 | version u32

All integers are little-endian. Sequences grow by one from frame to frame, across segments.
"""

import struct
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from etcd_raft.raft.messages import EntryKind, HardState, LogEntry

MAGIC = 0x5A57414C
MAGIC_BYTES = MAGIC.to_bytes(4, "little")
ALIGNMENT = 8
MAX_FRAME = 1 << 30
VERSION = 1
#: Begins the message with which a member exits after a CorruptionError.
DAMAGED = "the data directory is damaged"
#: What to do about a CorruptionError.
RECOVERY_HINT = "remove the member and add it again with an empty data directory, or restore a backup"

_HEADER = struct.Struct("<IIQI")
_SEQUENCE = struct.Struct("<Q")
_ENTRY = struct.Struct("<BQQBI")
_HARD_STATE = struct.Struct("<BQQQ")
_SNAPSHOT = struct.Struct("<BQQ")
_IDENTITY = struct.Struct("<BQQI")
_KINDS = {int(kind): kind for kind in EntryKind}


class RecordType(IntEnum):
    ENTRY = 1
    HARD_STATE = 2
    SNAPSHOT = 3
    IDENTITY = 4


class CorruptionError(Exception):
    """The data on disk are not what was written; the text names the file and the position."""


@dataclass(frozen=True, slots=True)
class SnapshotMarker:
    """A WAL record stating that the snapshot up to this entry is durable."""

    index: int
    term: int


class MemberIdentity(NamedTuple):
    """The cluster and the member to which the log belongs."""

    cluster_id: int
    member_id: int


Record = LogEntry | HardState | SnapshotMarker | MemberIdentity


class Frame(NamedTuple):
    """The checksummed records of one WAL append."""

    sequence: int
    payload: bytes
    #: The offset after the frame, where the next one starts.
    end: int


def encode_entries(entries: Sequence[LogEntry]) -> bytes:
    pack = _ENTRY.pack
    parts = []
    for entry in entries:
        data = entry.data
        parts.append(pack(1, entry.index, entry.term, entry.kind, len(data)))
        parts.append(data)
    return b"".join(parts)


def encode_hard_state(state: HardState) -> bytes:
    return _HARD_STATE.pack(RecordType.HARD_STATE, state.term, state.vote, state.commit)


def encode_marker(marker: SnapshotMarker) -> bytes:
    return _SNAPSHOT.pack(RecordType.SNAPSHOT, marker.index, marker.term)


def encode_identity(identity: MemberIdentity) -> bytes:
    return _IDENTITY.pack(RecordType.IDENTITY, identity.cluster_id, identity.member_id, VERSION)


def encode_frame(sequence: int, payload: bytes) -> bytes:
    assert 0 < len(payload) <= MAX_FRAME
    crc = zlib.crc32(payload, zlib.crc32(_SEQUENCE.pack(sequence)))
    padding = -(_HEADER.size + len(payload)) % ALIGNMENT
    return b"".join((_HEADER.pack(MAGIC, len(payload), sequence, crc), payload, bytes(padding)))


def decode_frame(data: bytes, offset: int) -> Frame | None:
    """The intact frame at `offset`, None if there is none."""
    if offset + _HEADER.size > len(data):
        return None
    magic, length, sequence, crc = _HEADER.unpack_from(data, offset)
    start = offset + _HEADER.size
    if magic != MAGIC or not 0 < length <= MAX_FRAME or start + length > len(data):
        return None
    payload = data[start : start + length]
    if zlib.crc32(payload, zlib.crc32(_SEQUENCE.pack(sequence))) != crc:
        return None
    end = start + length
    return Frame(sequence, payload, end + -end % ALIGNMENT)


def find_frame_after(data: bytes, sequence: int) -> int | None:
    """Returns the offset of an intact WAL frame after the damaged frame at the start of `data`, or None.

    Finding one proves that the damage is corruption of durable data, rather than an interrupted last write.
    """
    position = data.find(MAGIC_BYTES, 1)
    while position != -1:
        if position % ALIGNMENT == 0:
            frame = decode_frame(data, position)
            if frame is not None and frame.sequence >= sequence:
                return position
        position = data.find(MAGIC_BYTES, position + 1)
    return None


def decode_records(payload: bytes) -> Iterator[Record]:
    """The records of an intact frame. Raises ValueError if the checksum is right but the content is not."""
    offset = 0
    size = len(payload)
    try:
        while offset < size:
            kind = payload[offset]
            if kind == RecordType.ENTRY:
                _, index, term, entry_kind, length = _ENTRY.unpack_from(payload, offset)
                offset += _ENTRY.size
                if offset + length > size:
                    raise ValueError("an entry is truncated")
                yield LogEntry(index, term, payload[offset : offset + length], _KINDS[entry_kind])
                offset += length
            elif kind == RecordType.HARD_STATE:
                yield HardState(*_HARD_STATE.unpack_from(payload, offset)[1:])
                offset += _HARD_STATE.size
            elif kind == RecordType.SNAPSHOT:
                yield SnapshotMarker(*_SNAPSHOT.unpack_from(payload, offset)[1:])
                offset += _SNAPSHOT.size
            elif kind == RecordType.IDENTITY:
                _, cluster, member, version = _IDENTITY.unpack_from(payload, offset)
                if version != VERSION:
                    raise ValueError(f"the log's format is version {version}, this program reads version {VERSION}")
                yield MemberIdentity(cluster, member)
                offset += _IDENTITY.size
            else:
                raise ValueError(f"unknown record type {kind}")
    except (struct.error, KeyError) as error:
        raise ValueError(f"a record is malformed: {error}") from None
