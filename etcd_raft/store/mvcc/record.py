"""The records of the key space, and the results of requests."""

import mmap
import zlib

import msgspec

from etcd_raft.store.mvcc.wire import FIELD_2, encode_kv, plain_value

#: The bits of `KeyRecord.extent` that hold the length.
LENGTH_MASK = 0xFFFFFFFF
#: Shorter records are not compressed.
_MIN_COMPRESS_BYTES = 400
#: zlib's window and memory, for records of a few kilobytes; a raw stream.
_WINDOW, _MEMORY = -12, 5


class CompressedValue(msgspec.Struct, frozen=True, gc=False):
    """An encoded KeyValue, compressed with a preset zlib dictionary."""

    dictionary: bytes
    data: bytes

    def decompress(self) -> bytes:
        return zlib.decompressobj(_WINDOW, self.dictionary).decompress(self.data)


class SpilledChunk(msgspec.Struct, gc=False):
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
    payload: bytes | CompressedValue | SpilledChunk
    #: `offset in the chunk << 32 | length` of the KeyValue: one int, since each int is an object.
    extent: int
    create: int
    mod: int
    version: int
    lease: int

    @property
    def field(self) -> bytes:
        """The encoded KeyValue, as field 2 of the surrounding message."""
        payload = self.payload
        if isinstance(payload, SpilledChunk):
            start = self.extent >> 32
            return payload.data[start : start + (self.extent & LENGTH_MASK)]
        if isinstance(payload, CompressedValue):
            return payload.decompress()
        if payload[0] != FIELD_2:
            payload = encode_kv(self.key, plain_value(payload), self.create, self.mod, self.version, self.lease)
            self.payload = payload
        return payload

    def __eq__(self, other: object) -> bool:
        return isinstance(other, KeyRecord) and self.field == other.field


class RecordCompressor:
    """Compresses similar key-value records with a shared zlib dictionary.

    Kubernetes Events shrink to about a fifth. Compressing a record takes about 15 µs, and reading it 5 µs.
    """

    def __init__(self) -> None:
        self._dictionary = b""

    def compress(self, record: KeyRecord) -> None:
        """Compresses a record in place if that halves it. The first record only serves as the dictionary."""
        if record.extent < _MIN_COMPRESS_BYTES or not isinstance(record.payload, bytes):
            return
        field = record.field
        if not self._dictionary:
            self._dictionary = field
            self._primed_compressor = zlib.compressobj(1, zlib.DEFLATED, _WINDOW, _MEMORY, zdict=field)
            return
        stream = self._primed_compressor.copy()
        data = stream.compress(field) + stream.flush()
        if len(data) < len(field) // 2:
            record.payload = CompressedValue(self._dictionary, data)


class ApplyResult(msgspec.Struct, frozen=True, gc=False):
    """The result of applying an etcd request: the encoded response body, and the store revision to put in the response
    header.
    """

    revision: int
    body: bytes
