"""The records of the key space, and the results of requests."""

import mmap
import zlib

import msgspec

from etcd_raft.store.mvcc.wire import FIELD_2, encode_kv, plain_value

#: The bits of `KeyRecord.extent` that hold the length.
LENGTH = 0xFFFFFFFF
#: Shorter records are not compressed.
_LEAST_PACKED = 400
#: zlib's window and memory, for records of a few kilobytes; a raw stream.
_WINDOW, _MEMORY = -12, 5


class CompressedValue(msgspec.Struct, frozen=True, gc=False):
    """An encoded KeyValue, compressed with a preset zlib dictionary."""

    like: bytes
    data: bytes

    def unpack(self) -> bytes:
        return zlib.decompressobj(_WINDOW, self.like).decompress(self.data)


class Chunk(msgspec.Struct, gc=False):
    """The KeyValues of many records, outside of Python's heap. It is freed with the last record that refers to it."""

    data: bytes | mmap.mmap
    records: int
    #: How many of them are still part of the key space.
    used: int


class KeyRecord(msgspec.Struct, gc=False, eq=False):
    """A key as written by one revision; `version` 0 marks a deletion.

    A plain request is stored as received until somebody reads it, so a member without readers never encodes it. A
    record that is compressed or spilled stays so when it is read.
    """

    key: bytes
    #: The encoded KeyValue, or the request that wrote it.
    kept: bytes | CompressedValue | Chunk
    #: `offset in the chunk << 32 | length` of the KeyValue: one int, since each int is an object.
    place: int
    create: int
    mod: int
    version: int
    lease: int

    @property
    def field(self) -> bytes:
        """The encoded KeyValue, as field 2 of the surrounding message."""
        kept = self.kept
        if isinstance(kept, Chunk):
            start = self.place >> 32
            return kept.data[start : start + (self.place & LENGTH)]
        if isinstance(kept, CompressedValue):
            return kept.unpack()
        if kept[0] != FIELD_2:
            kept = encode_kv(self.key, plain_value(kept), self.create, self.mod, self.version, self.lease)
            self.kept = kept
        return kept

    def __eq__(self, other: object) -> bool:
        return isinstance(other, KeyRecord) and self.field == other.field


class RecordCompressor:
    """Compresses records that resemble each other: a cluster's Events to a fifth. That takes 15 µs, reading one 5."""

    def __init__(self) -> None:
        self._like = b""

    def pack(self, record: KeyRecord) -> None:
        """Compresses a record in place if that halves it. The first record only serves as the dictionary."""
        if record.place < _LEAST_PACKED or not isinstance(record.kept, bytes):
            return
        field = record.field
        if not self._like:
            self._like = field
            self._begun = zlib.compressobj(1, zlib.DEFLATED, _WINDOW, _MEMORY, zdict=field)
            return
        stream = self._begun.copy()
        data = stream.compress(field) + stream.flush()
        if len(data) < len(field) // 2:
            record.kept = CompressedValue(self._like, data)


class Reply(msgspec.Struct, frozen=True, gc=False):
    """A response without its header, and the revision for that header."""

    revision: int
    body: bytes
