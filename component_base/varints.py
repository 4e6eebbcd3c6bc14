"""Numbers and fields in protobuf's wire format, for messages that are so frequent that they are made by hand."""

from functools import lru_cache

from component_base.free_memory import clear_when_idle


def varint(value: int) -> bytes:
    """Encodes a protobuf varint; negative numbers are encoded as int64."""
    if 0 <= value < 128:
        return value.to_bytes(1, "little")
    if 1 << 14 <= value < 1 << 28:  # most other numbers are revisions, which are new each time
        spread = value & 0x7F | value << 1 & 0x7F00 | value << 2 & 0x7F0000 | value << 3 & 0x7F000000 | 0x8080
        return spread.to_bytes(3, "little") if value < 1 << 21 else (spread | 0x800000).to_bytes(4, "little")
    value &= 0xFFFFFFFFFFFFFFFF
    out = bytearray()
    while value > 127:
        out.append(value & 127 | 128)
        value >>= 7
    out.append(value)
    return bytes(out)


def read_varint(buffer: bytes, position: int) -> tuple[int, int]:
    """Decodes a varint; returns its value and the position after it."""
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
clear_when_idle(small_varint.cache_clear)


def bytes_field(tag: bytes, payload: bytes) -> bytes:
    """Encodes a length-delimited protobuf field."""
    return tag + small_varint(len(payload)) + payload


def varint_field(tag: bytes, value: int) -> bytes:
    """Encodes a protobuf varint field with the given encoded tag. Returns b"" for 0, the default value."""
    return tag + varint(value) if value else b""
