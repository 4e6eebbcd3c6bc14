"""Numbers and fields in protobuf's wire format, for messages that are so frequent that they are made by hand."""

from functools import lru_cache

from component_base.free_memory import empty_at_rest


def varint(value: int) -> bytes:
    """An unsigned varint; negative numbers are encoded as protobuf's int64."""
    if 0 <= value < 128:
        return bytes((value,))
    # Most other numbers are revisions, which are new each time.
    if 1 << 14 <= value < 1 << 21:
        return bytes((value & 127 | 128, value >> 7 & 127 | 128, value >> 14))
    if 1 << 21 <= value < 1 << 28:
        return bytes((value & 127 | 128, value >> 7 & 127 | 128, value >> 14 & 127 | 128, value >> 21))
    value &= 0xFFFFFFFFFFFFFFFF
    out = bytearray()
    while value > 127:
        out.append(value & 127 | 128)
        value >>= 7
    out.append(value)
    return bytes(out)


def read_varint(buffer: bytes, position: int) -> tuple[int, int]:
    """A varint and the position after it."""
    byte = buffer[position]
    value = byte & 127
    shift = 7
    while byte > 127:
        position += 1
        byte = buffer[position]
        value |= (byte & 127) << shift
        shift += 7
    return value, position + 1


#: For lengths and versions, which often repeat.
small_varint = lru_cache(4096)(varint)
empty_at_rest(small_varint.cache_clear)


def sized(tag: bytes, payload: bytes) -> bytes:
    return tag + small_varint(len(payload)) + payload


def number(tag: bytes, value: int) -> bytes:
    """A varint field; 0 is the default and is left out."""
    return tag + varint(value) if value else b""
