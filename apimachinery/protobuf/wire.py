"""The protobuf wire format: tags, varints and lengths; reads with limits and writes canonically."""

import struct
from collections.abc import Iterator

from component_base.varints import varint

VARINT, FIXED64, LENGTH, FIXED32 = 0, 1, 2, 5
_OF_VARINT, _SIZES = (LENGTH, VARINT), {FIXED64: 8, FIXED32: 4}
_DOUBLE = struct.Struct("<d")
_SIGN, _WRAP = 1 << 63, 1 << 64


class WireError(ValueError):
    """The bytes are not a protobuf message, or end too early."""


def read_varint(data: bytes, at: int, end: int) -> tuple[int, int]:
    """Reads an unsigned varint; returns its value and the offset after it."""
    value = shift = 0
    while True:
        if at >= end:
            raise WireError("unexpected EOF")
        byte = data[at]
        at += 1
        value |= (byte & 0x7F) << shift
        if byte < 0x80:
            return value & (_WRAP - 1), at
        shift += 7
        if shift > 63:
            raise WireError("proto: integer overflow")


def fields(data: bytes, at: int, end: int) -> Iterator[tuple[int, int, int, int]]:
    """Number, wire type and range (start, end) of each field; for a varint, `start` is its value and `end` is -1."""
    while at < end:
        # Most tags, lengths and numbers have one byte, and need no call.
        tag, at = (data[at], at + 1) if data[at] < 0x80 else read_varint(data, at, end)
        number, kind = tag >> 3, tag & 7
        if number == 0:
            raise WireError("proto: illegal tag 0")
        if kind in _OF_VARINT:
            size, at = (data[at], at + 1) if at < end and data[at] < 0x80 else read_varint(data, at, end)
        elif not (size := _SIZES.get(kind, 0)):
            raise WireError(f"proto: illegal wireType {kind}")
        if kind == VARINT:
            yield number, kind, size, -1
        elif size > end - at:
            raise WireError("unexpected EOF")
        else:
            yield number, kind, at, (at := at + size)


def signed(value: int) -> int:
    return value - _WRAP if value & _SIGN else value


def double(data: bytes, at: int) -> float:
    return _DOUBLE.unpack_from(data, at)[0]


def number_field(number: int, value: int) -> bytes:
    return varint(number << 3 | VARINT) + varint(value)


def length_field(number: int, payload: bytes) -> bytes:
    return varint(number << 3 | LENGTH) + varint(len(payload)) + payload


def double_field(number: int, value: float) -> bytes:
    return varint(number << 3 | FIXED64) + _DOUBLE.pack(value)
