"""Encodes and decodes netlink messages, attributes and dumps; libraries are too slow at this. See netlink(7)."""

import os
import socket
import struct
from collections.abc import Iterator, Mapping

REQUEST, _DUMP, ERROR, _DONE = 0x1, 0x300, 2, 3

#: NETLINK_NETFILTER, and its numbers for families of tables.
NETFILTER, FAMILIES = 12, {"ip": socket.AF_INET, "ip6": socket.AF_INET6, "bridge": 7, "inet": 1}

Attributes = Mapping[int, bytes]


def connect(protocol: int) -> socket.socket:
    """Opens a netlink socket for a protocol such as NETLINK_ROUTE."""
    sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
    sock.settimeout(30)
    return sock


def encode_message(message_type: int, flags: int, body: bytes) -> bytes:
    return struct.pack("=IHHII", len(body) + 16, message_type, flags, 0, 0) + body


def dump(
    sock: socket.socket, message_type: int, header: bytes, attrs: bytes = b""
) -> Iterator[tuple[bytes, Attributes]]:
    """Sends a netlink dump request and yields the fixed header and attributes of each entry.

    `header` and `attrs` form the request. Exhaust the iterator before reusing the socket. Raises OSError.
    """
    sock.send(encode_message(message_type, REQUEST | _DUMP, header + attrs))
    for response_type, _, body in read_responses(sock):
        if response_type in (ERROR, _DONE):
            return
        yield body[: len(header)], parse_attributes(body[len(header) :])


def read_responses(sock: socket.socket) -> Iterator[tuple[int, int, bytes]]:
    """Yields type, sequence number and body of each netlink response. Raises OSError for an error; ERROR with code 0 is
    an ACK.
    """
    while True:
        data = sock.recv(1 << 16)
        offset = 0
        while offset < len(data):
            size, message_type, _, sequence = struct.unpack_from("=IHHI", data, offset)
            body = data[offset + 16 : offset + size]
            if message_type in (ERROR, _DONE) and (code := -struct.unpack_from("=i", body)[0]):
                raise OSError(code, os.strerror(code))
            yield message_type, sequence, body
            offset += (size + 3) & ~3


def iter_attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    offset = 0
    while offset < len(data):
        size, kind = struct.unpack_from("=HH", data, offset)
        yield kind & 0x3FFF, data[offset + 4 : offset + size]
        offset += (size + 3) & ~3


def parse_attributes(data: bytes) -> dict[int, bytes]:
    """Parses netlink attributes into a dict by attribute type."""
    return dict(iter_attributes(data))


_NESTED = 0x8000


def attribute(kind: int, data: bytes) -> bytes:
    size = len(data) + 4
    return struct.pack("=HH", size, kind) + data + bytes(-size % 4)


def string_attr(kind: int, value: str) -> bytes:
    return attribute(kind, value.encode() + b"\0")


def nested_attribute(kind: int, *parts: bytes) -> bytes:
    return attribute(_NESTED | kind, b"".join(parts))
