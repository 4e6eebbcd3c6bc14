"""Encodes and decodes netlink messages, attributes and dumps; libraries are too slow at this. See netlink(7)."""

import os
import socket
import struct
from collections.abc import Iterator, Mapping

REQUEST, _DUMP, ERROR, _DONE = 0x1, 0x300, 2, 3

#: NETLINK_NETFILTER, and its numbers for families of tables.
NETFILTER, FAMILIES = 12, {"ip": socket.AF_INET, "ip6": socket.AF_INET6, "bridge": 7}

Attributes = Mapping[int, bytes]


def connect(protocol: int) -> socket.socket:
    """Opens a netlink socket for a protocol such as NETLINK_ROUTE."""
    found = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
    found.settimeout(30)
    return found


def message(kind: int, flags: int, body: bytes) -> bytes:
    return struct.pack("=IHHII", len(body) + 16, kind, flags, 0, 0) + body


def dump(kernel: socket.socket, kind: int, head: bytes, wanted: bytes = b"") -> Iterator[tuple[bytes, Attributes]]:
    """Sends a netlink dump request and yields the fixed header and attributes of each entry.

    `header` and `attrs` form the request. Exhaust the iterator before reusing the socket. Raises OSError.
    """
    kernel.send(message(kind, REQUEST | _DUMP, head + wanted))
    for answer, _, body in read_responses(kernel):
        if answer in (ERROR, _DONE):
            return
        yield body[: len(head)], parts(body[len(head) :])


def read_responses(kernel: socket.socket) -> Iterator[tuple[int, int, bytes]]:
    """Yields type, sequence number and body of each netlink response. Raises OSError for an error; ERROR with code 0 is
    an ACK.
    """
    while True:
        data, offset = kernel.recv(1 << 16), 0
        while offset < len(data):
            size, kind, _, number = struct.unpack_from("=IHHI", data, offset)
            body = data[offset + 16 : offset + size]
            if kind in (ERROR, _DONE) and (code := -struct.unpack_from("=i", body)[0]):
                raise OSError(code, os.strerror(code))
            yield kind, number, body
            offset += (size + 3) & ~3


def attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    offset = 0
    while offset < len(data):
        size, kind = struct.unpack_from("=HH", data, offset)
        yield kind & 0x3FFF, data[offset + 4 : offset + size]
        offset += (size + 3) & ~3


def parts(data: bytes) -> dict[int, bytes]:
    """Parses netlink attributes into a dict by attribute type."""
    return dict(attributes(data))


_NESTED = 0x8000


def attribute(kind: int, data: bytes) -> bytes:
    size = len(data) + 4
    return struct.pack("=HH", size, kind) + data + bytes(-size % 4)


def text(kind: int, value: str) -> bytes:
    return attribute(kind, value.encode() + b"\0")


def nested(kind: int, *parts: bytes) -> bytes:
    return attribute(_NESTED | kind, b"".join(parts))
