"""The protobuf wire format: tags, varints and lengths; reads with limits and writes canonically."""

import struct
from collections.abc import Iterator

from component_base.varints import varint

VARINT, FIXED64, LENGTH, FIXED32 = 0, 1, 2, 5
_STARTS_WITH_VARINT, _FIXED_SIZES = (LENGTH, VARINT), {FIXED64: 8, FIXED32: 4}
_DOUBLE = struct.Struct("<d")
_SIGN, _WRAP = 1 << 63, 1 << 64


class WireError(ValueError):
    """The bytes are not a protobuf message, or end too early."""


def read_varint(data: bytes, offset: int, end: int) -> tuple[int, int]:
    """Reads an unsigned varint; returns its value and the offset after it."""
    value = shift = 0
    while True:
        if offset >= end:
            raise WireError("unexpected EOF")
        byte = data[offset]
        offset += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value & (_WRAP - 1), offset
        shift += 7
        if shift > 63:
            raise WireError("proto: integer overflow")


def iter_wire_fields(data: bytes, offset: int, end: int) -> Iterator[tuple[int, int, int, int]]:
    """Yields (field number, wire type, start, end) for each field of the protobuf message in `data[offset:end]`.

    Start and end delimit the payload. For a varint, start is its value and end is -1.
    """
    while offset < end:
        # Most tags, lengths and numbers have one byte, and need no call.
        tag, offset = (data[offset], offset + 1) if data[offset] < 0x80 else read_varint(data, offset, end)
        number = tag >> 3
        wire_type = tag & 7
        if number == 0:
            raise WireError("proto: illegal tag 0")
        if wire_type in _STARTS_WITH_VARINT:
            size, offset = (
                (data[offset], offset + 1) if offset < end and data[offset] < 0x80 else read_varint(data, offset, end)
            )
        elif not (size := _FIXED_SIZES.get(wire_type, 0)):
            raise WireError(f"proto: illegal wireType {wire_type}")
        if wire_type == VARINT:
            yield number, wire_type, size, -1
        elif size > end - offset:
            raise WireError("unexpected EOF")
        else:
            yield number, wire_type, offset, (offset := offset + size)


def to_signed(value: int) -> int:
    return value - _WRAP if value & _SIGN else value


def read_double(data: bytes, offset: int) -> float:
    return _DOUBLE.unpack_from(data, offset)[0]


def encode_varint_field(number: int, value: int) -> bytes:
    return varint(number << 3 | VARINT) + varint(value)


def encode_bytes_field(number: int, payload: bytes) -> bytes:
    return varint(number << 3 | LENGTH) + varint(len(payload)) + payload


def encode_bytes_header(number: int, length: int) -> bytes:
    """Returns what precedes a payload of `length` bytes in `encode_bytes_field`."""
    return varint(number << 3 | LENGTH) + varint(length)


def encode_double_field(number: int, value: float) -> bytes:
    return varint(number << 3 | FIXED64) + _DOUBLE.pack(value)
