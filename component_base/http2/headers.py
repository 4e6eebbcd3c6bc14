"""HPACK (RFC 7541): decodes every valid block; encodes without the dynamic table.

A client sends the same block with each call of a method, so decoded blocks are kept until the dynamic table changes.
The library's own decoder copies the rest of a block for every header in it: one of 2 MB would take minutes.
"""

from collections import deque
from typing import Final

from hpack.exceptions import HPACKError
from hpack.hpack import encode_integer
from hpack.table import HeaderTable

from component_base.http2 import huffman
from component_base.listening.request_headers import MAX_FIELDS

Headers = tuple[tuple[str, str], ...]

_STATIC: Final = tuple(
    (bytes(name).decode("latin-1"), bytes(value).decode("latin-1")) for name, value in HeaderTable.STATIC_TABLE
)
_STATIC_SIZE: Final = len(_STATIC)
_INDEXES: Final = {field: index for index, field in enumerate(HeaderTable.STATIC_TABLE, 1)}
#: Fields that only HTTP/1.1 has (RFC 9113, 8.2.2).
CONNECTION_HEADERS: Final = frozenset(
    (b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade")
)
_BYTES: Final = [bytes([number]) for number in range(256)]
_ENTRY_OVERHEAD: Final = 32
_TABLE_BYTES: Final = 4096
_CACHED_BLOCKS: Final = 128
MAX_HEADER_BYTES: Final = 64 * 1024
#: Headers beyond this are not even read to their end.
_HARD_LIMIT_BYTES: Final = 4 * 1024 * 1024
_HARD_LIMIT_FIELDS: Final = 10 * MAX_FIELDS
#: The largest block that is cached, and the most fields in it.
_CACHED_BYTES, _CACHED_FIELDS = 2048, 32
_TRUNCATED_VALUE_LENGTH: Final = 1024
#: A sentinel appended to an oversized header list, whose values are truncated.
TRUNCATED: Final = ("", "")


class HpackDecodingError(Exception):
    """An HPACK decoding error. The connection must close, since its header table is out of sync with the peer's."""


class HeaderDecoder:
    """An HPACK (RFC 7541) decoder for the header blocks received on one HTTP/2 connection."""

    def __init__(self, max_bytes: int = MAX_HEADER_BYTES, cached_blocks: int = _CACHED_BLOCKS) -> None:
        self._max_bytes = max_bytes
        self._cached_blocks = cached_blocks
        self._dynamic_table: deque[tuple[str, str]] = deque()
        self._size = 0
        self._limit = _TABLE_BYTES
        self._cache: dict[bytes, Headers] = {}

    def decode(self, block: bytes) -> Headers:
        cached = self._cache.get(block)
        if cached is not None:
            return cached
        self._changes = 0
        try:
            headers = self._decode(block)
        except (IndexError, ValueError, HPACKError) as error:
            raise HpackDecodingError(f"malformed header block: {error}") from None
        is_small = len(block) <= _CACHED_BYTES and len(headers) <= _CACHED_FIELDS
        if self._cached_blocks and is_small and not self._changes and headers[-1:] != (TRUNCATED,):
            if len(self._cache) >= self._cached_blocks:
                self._cache.clear()
            self._cache[block] = headers
        return headers

    def memory(self) -> int:
        """Returns the estimated memory, in bytes, of the cache of decoded HPACK header blocks."""
        return len(self._cache) * 4 * _CACHED_BYTES

    def _decode(self, block: bytes) -> Headers:
        headers: list[tuple[str, str]] = []
        position = 0
        end = len(block)
        total = 0
        while position < end:
            if len(headers) + self._changes > _HARD_LIMIT_FIELDS:
                raise ValueError("too many headers")
            first = block[position]
            if first & 0x80:
                index, position = _decode_integer(block, position, 7)
                header = self._table_entry(index)
            elif first & 0x40:
                header, position = self._decode_literal(block, position, 6)
                self._dynamic_table.appendleft(header)
                self._size += len(header[0]) + len(header[1]) + _ENTRY_OVERHEAD
                self._evict()
            elif first & 0x20:
                limit, position = _decode_integer(block, position, 5)
                if limit > _TABLE_BYTES:
                    raise ValueError("table size beyond the setting")
                self._limit = limit
                self._evict()
                continue
            else:
                header, position = self._decode_literal(block, position, 4)
            total += len(header[0]) + len(header[1]) + _ENTRY_OVERHEAD
            if total > _HARD_LIMIT_BYTES:
                raise ValueError("headers are too large")
            headers.append(header)
        # Oversized headers fail only their own call: the others still need the resulting dynamic table.
        max_bytes = min(self._max_bytes, 4 * _TABLE_BYTES + 10 * end)  # only repeated fields expand further
        if total > max_bytes or len(headers) > MAX_FIELDS:
            return (*((name, value[:_TRUNCATED_VALUE_LENGTH]) for name, value in headers[:100]), TRUNCATED)
        return tuple(headers)

    def _decode_literal(self, block: bytes, position: int, bits: int) -> tuple[tuple[str, str], int]:
        index, position = _decode_integer(block, position, bits)
        if index:
            name = self._table_entry(index)[0]
        else:
            name, position = _decode_string(block, position)
        value, position = _decode_string(block, position)
        return (name, value), position

    def _table_entry(self, index: int) -> tuple[str, str]:
        if not index:
            raise ValueError("index 0")
        if index <= _STATIC_SIZE:
            return _STATIC[index - 1]
        return self._dynamic_table[index - _STATIC_SIZE - 1]

    def _evict(self) -> None:
        self._changes += 1
        self._cache.clear()
        while self._size > self._limit:
            name, value = self._dynamic_table.pop()
            self._size -= len(name) + len(value) + _ENTRY_OVERHEAD


def _decode_integer(block: bytes, position: int, bits: int) -> tuple[int, int]:
    limit = (1 << bits) - 1
    value = block[position] & limit
    position += 1
    if value < limit:
        return value, position
    shift = 0
    while True:
        byte = block[position]
        position += 1
        value += (byte & 127) << shift
        if byte < 128:
            return value, position
        shift += 7
        if shift > 28:
            raise ValueError("an integer is too long")


def _decode_string(block: bytes, position: int) -> tuple[str, int]:
    is_huffman = block[position] & 0x80
    length, position = _decode_integer(block, position, 7)
    end = position + length
    if end > len(block):
        raise ValueError("a string goes beyond the block")
    raw = block[position:end]
    return (huffman.decode(raw) if is_huffman else raw).decode("latin-1"), end


def encode(headers: Headers) -> bytes:
    """Encodes headers as literals. The block is valid on every connection, so it can be made once and reused."""
    return b"".join([_encode_field(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers])


def _encode_field(name: bytes, value: bytes) -> bytes:
    if (index := _INDEXES.get((name, value))) is not None:
        return _BYTES[index | 0x80]
    return b"".join((b"\0", _encode_length(len(name)), name, _encode_length(len(value)), value))


def encode_header_block(fields: list[tuple[bytes, bytes]]) -> bytes:
    """Encodes a header block, omitting HTTP/1.1-only fields. Raises ValueError for a line break in a value."""
    parts = [b"\x20"]  # table size update to 0: some peers allow no dynamic table
    for name, value in fields:
        if 10 in value or 13 in value:
            raise ValueError(f"the header {name!r} contains a line break")
        if (lower := name.lower()) not in CONNECTION_HEADERS:
            parts.append(_encode_field(lower, value))
    return b"".join(parts)


def _encode_length(value: int) -> bytes:
    return _BYTES[value] if value < 127 else bytes(encode_integer(value, 7))
