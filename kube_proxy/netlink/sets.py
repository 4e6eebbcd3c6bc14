"""Encodes nftables sets, maps and their elements for netlink."""

import re
import socket
import struct
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache

from kube_proxy.netlink_messages import attribute, nested, number, text, value, verdict

ANONYMOUS, CONSTANT, INTERVAL, MAP, TIMEOUT, DYNAMIC = 0x1, 0x2, 0x4, 0x8, 0x10, 0x20
_VERDICT = 0xFFFFFF00  # NFT_DATA_VERDICT
_INTERVAL_END = 0x1
#: nft(8) limits sets that packets fill to as many elements.
_DYNAMIC_SIZE = 65535
#: Tells `nft list` that the numbers are in the host's byte order.
_HOST_ORDER = attribute(13, struct.pack("=BBI", 0, 4, 1))
#: A list of elements is one attribute, and those have at most 64 KiB.
_ELEMENTS = 300
#: The name under which an anonymous set is sent; the kernel puts a number in the place of %d.
ANONYMOUS_NAME = "__set%d"
PROTOCOLS = {"tcp": socket.IPPROTO_TCP, "udp": socket.IPPROTO_UDP, "sctp": socket.IPPROTO_SCTP}

Encode = Callable[[str], bytes]


class UnsupportedSyntaxError(ValueError):
    """We cannot encode this expression; nft(8) can."""


def address(words: str) -> bytes:
    family = socket.AF_INET6 if ":" in words else socket.AF_INET
    return socket.inet_pton(family, words)  # ipaddress takes ten times as long


def port(words: str) -> bytes:
    return struct.pack("!H", int(words))


def _number(words: str) -> bytes:
    return struct.pack("=I", int(words))  # in the byte order of the host, as the kernel's generator writes it


@dataclass(frozen=True, slots=True)
class SetField:
    """A field of a key or value. `code` is nft's own number for it, by which it lists elements; `size` is in bytes."""

    code: int
    size: int
    encode: Encode


INTEGER, PORT = SetField(4, 4, _number), SetField(13, 2, port)
KINDS = {
    "ipv4_addr": SetField(7, 4, address),
    "ipv6_addr": SetField(8, 16, address),
    "inet_proto": SetField(12, 1, lambda words: bytes([PROTOCOLS[words]])),
    "inet_service": PORT,
    "ifname": SetField(41, 16, lambda words: words.encode().ljust(16, b"\0")),
    "ether_addr": SetField(9, 6, lambda words: bytes.fromhex(words.replace(":", ""))),
}


def _kind(words: str) -> SetField:
    """For a field as `type` or `typeof` declares it."""
    if words.endswith(" daddr"):
        return KINDS["ipv6_addr" if words.startswith("ip6") else "ipv4_addr"]
    return INTEGER if words.startswith("numgen") else KINDS.get(words, PORT)


@dataclass(frozen=True, slots=True)
class SetDeclaration:
    """The key and value types of an nftables set or map. `values` is None for sets and () for verdict maps."""

    keys: tuple[SetField, ...]
    values: tuple[SetField, ...] | None
    timeout_seconds: int = 0


@lru_cache(maxsize=1024)
def parse_declaration(words: str) -> SetDeclaration:
    """Reads `set NAME { type … ; }` and its like."""
    body = words.partition("{")[2]
    keys, _, values = body.partition(";")[0].strip().partition(" ")[2].partition(" : ")
    timeout = re.search(r"timeout (\d+)s", body)
    return SetDeclaration(
        tuple(_kind(one.strip()) for one in keys.split(" . ")),
        None if not values else () if values == "verdict" else tuple(_kind(one.strip()) for one in values.split(" . ")),
        int(timeout[1]) if timeout else 0,
    )


def new_set(table: str, name: str, words: str, identity: int) -> bytes:
    """Encodes the message that creates a set or map. Raises `UnsupportedSyntaxError` for map types that only nft(8)
    supports.
    """
    found = parse_declaration(words)
    if " typeof " in words or found.values:
        raise UnsupportedSyntaxError(words)
    flags = MAP if found.values is not None else 0
    more = b""
    if found.timeout_seconds:
        flags |= TIMEOUT | DYNAMIC
        more = nested(9, number(1, _DYNAMIC_SIZE)) + attribute(11, struct.pack("!Q", found.timeout_seconds * 1000))
    return _set(table, name, identity, flags, found.keys) + more


def _set(table: str, name: str, identity: int, flags: int, keys: Sequence[SetField]) -> bytes:
    code = 0
    for key in keys:
        code = code << 6 | key.code
    size = keys[0].size if len(keys) == 1 else sum((key.size + 3) & ~3 for key in keys)
    kinds = number(4, code) + number(5, size) + (number(6, _VERDICT) if flags & MAP else b"")
    order = _HOST_ORDER if keys[0] is INTEGER else b""
    return text(1, table) + text(2, name) + number(3, flags) + kinds + number(10, identity) + order


def _joined(kinds: Sequence[SetField], words: str) -> bytes:
    """Each field of several begins at a multiple of four bytes."""
    parts = [kind.encode(part) for kind, part in zip(kinds, words.split(" . "), strict=True)]
    return parts[0] if len(parts) == 1 else b"".join(part + bytes(-len(part) % 4) for part in parts)


def elements(table: str, name: str, words: str, wanted: Mapping[str, str]) -> Iterator[bytes]:
    """The bodies of the messages that add elements to a set with this declaration, or delete them."""
    found, pairs = parse_declaration(words), list(wanted.items())
    for start in range(0, len(pairs), _ELEMENTS):
        listed = []
        for key, content in pairs[start : start + _ELEMENTS]:
            data = value(1, _joined(found.keys, key))
            if content:
                data += value(2, _joined(found.values, content)) if found.values else verdict(2, content)
            listed.append(nested(1, data))
        yield text(1, table) + text(2, name) + nested(3, *listed)


@dataclass(frozen=True, slots=True)
class AnonymousSet:
    """A set that belongs to one rule."""

    identity: int
    flags: int
    key: SetField
    #: Encoded.
    elements: tuple[bytes, ...]

    def declaration(self, table: str) -> bytes:
        return _set(table, ANONYMOUS_NAME, self.identity, self.flags | ANONYMOUS | CONSTANT, [self.key])

    def content(self, table: str) -> Iterator[bytes]:
        for start in range(0, len(self.elements), _ELEMENTS):
            listed = nested(3, *self.elements[start : start + _ELEMENTS])
            yield text(1, table) + text(2, ANONYMOUS_NAME) + listed + number(4, self.identity)


def spans(pairs: Iterable[tuple[int, int]], size: int) -> Iterator[bytes]:
    """Elements of an interval set, from spans without overlaps. The end of each is the first key behind it."""
    for first, last in pairs:
        yield nested(1, value(1, first.to_bytes(size, "big")))
        if last + 1 < 1 << 8 * size:
            yield nested(1, value(1, (last + 1).to_bytes(size, "big")), number(3, _INTERVAL_END))


def verdicts(by_number: Mapping[str, str]) -> Iterator[bytes]:
    for key, content in by_number.items():
        yield nested(1, value(1, _number(key)), verdict(2, content))
