"""Estimates how much memory MessagePack takes once it is decoded, without decoding it. Pure.

A value of one byte can become an object of a hundred, and msgspec has no limit for a whole document.
Source: "Formats" in the MessagePack specification.
"""

#: For each value: its object, and its place in a list, dict or set.
VALUE_BYTES = 128
#: One emoji makes Python store each character of a string in four bytes.
CHARACTER_BYTES = 4
#: By the first byte of a value: how many bytes its length takes.
_STRINGS = {0xD9: 1, 0xDA: 2, 0xDB: 4}
_BINARIES = {0xC4: 1, 0xC5: 2, 0xC6: 4}
_ARRAYS = {0xDC: 2, 0xDD: 4}
_MAPS = {0xDE: 2, 0xDF: 4}
_LENGTHS = _STRINGS | _BINARIES | _ARRAYS | _MAPS
#: By the first byte of a number, nil or boolean: how many bytes follow.
_SCALARS = {
    **dict.fromkeys((*range(0x80), 0xC0, 0xC2, 0xC3, *range(0xE0, 0x100)), 0),
    **{0xCA: 4, 0xCB: 8, 0xCC: 1, 0xCD: 2, 0xCE: 4, 0xCF: 8, 0xD0: 1, 0xD1: 2, 0xD2: 4, 0xD3: 8},
}


def fits(encoded: bytes | memoryview, max_bytes: int, max_values: int | None = None) -> bool:
    """Returns whether a document takes at most `max_bytes` of memory. It stops reading as soon as the answer is no.

    Raises ValueError if it is truncated, or has an extension type, which no message uses.
    """
    if max_values is None:
        max_values = max_bytes // VALUE_BYTES
    position, content_bytes, values, unread = 0, 0, 1, 1
    while unread:
        if position >= len(encoded):
            raise ValueError("it is truncated")
        first = encoded[position]
        position += 1
        unread -= 1
        if first in _SCALARS:
            position += _SCALARS[first]
            continue
        if first in _LENGTHS:
            length = int.from_bytes(encoded[position : position + _LENGTHS[first]])
            position += _LENGTHS[first]
        elif first < 0xC0:  # a fixmap, fixarray or fixstr
            length = first & (0x0F if first < 0xA0 else 0x1F)
        else:
            raise ValueError("it has an unknown type")
        if first < 0x90 or first in _MAPS:
            values += 2 * length
            unread += 2 * length
        elif first < 0xA0 or first in _ARRAYS:
            values += length
            unread += length
        else:
            position += length
            content_bytes += length if first in _BINARIES else CHARACTER_BYTES * length
        if values > max_values or content_bytes + values * VALUE_BYTES > max_bytes:
            return False
    return True
