"""Sends a change of a table to the kernel, which makes all of it or nothing."""

import itertools
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress

from kube_proxy.netlink import sets
from kube_proxy.netlink.rules import translate
from kube_proxy.netlink.sets import UnsupportedSyntaxError
from kube_proxy.netlink_messages import ERROR, FAMILIES, NETFILTER, connect, nested, read_responses, text
from kube_proxy.nft import NftError
from kube_proxy.rules.desired_table import TableChange

_SUBSYSTEM = 10  # NFNL_SUBSYS_NFTABLES
_BEGIN, _END = 0x10, 0x11
_NEW_CHAIN, _DELETE_CHAIN, _NEW_RULE, _DELETE_RULES, _NEW_SET, _DELETE_SET, _NEW_ELEMENTS, _DELETE_ELEMENTS = (
    _SUBSYSTEM << 8 | kind for kind in (3, 5, 6, 8, 9, 11, 12, 14)
)
_REQUEST, _ACK, _CREATE, _APPEND = 0x1, 0x4, 0x400, 0x800
_SEND_BUFFER = 32  # SO_SNDBUFFORCE: root may exceed the system's limit
#: Up to this size, a transaction fits into every system's socket buffers.
_USUAL_BYTES = 1 << 16

#: The type and body of a message.
Message = tuple[int, bytes]


def messages(table: str, change: TableChange, v6: bool) -> Iterator[Message]:
    """Yields the netlink messages for a table change, in the order of `kube_proxy.rules.transaction`. Raises
    `UnsupportedSyntaxError`.
    """
    numbers = itertools.count(1)
    for name, words in change.new_sets.items():
        yield _NEW_SET, sets.new_set(table, name, words, next(numbers))
    for name, rules in change.chains.items():
        if rules and rules[0].startswith("{"):
            raise UnsupportedSyntaxError(rules[0])
        yield _NEW_CHAIN, text(1, table) + text(3, name)
    for name in change.refilled:
        yield _DELETE_RULES, text(1, table) + text(2, name)
    for name, rules in change.chains.items():
        for words in rules:
            yield from _rule(table, name, words, v6, numbers)
    for one in change.elements:
        for body in sets.elements(table, one.name, one.declaration, dict.fromkeys(one.removed, "")):
            yield _DELETE_ELEMENTS, body
        for body in sets.elements(table, one.name, one.declaration, one.added):
            yield _NEW_ELEMENTS, body
    for name in change.old_chains:
        yield _DELETE_RULES, text(1, table) + text(2, name)
    for name in change.old_chains:
        yield _DELETE_CHAIN, text(1, table) + text(3, name)
    for name in change.old_sets:
        yield _DELETE_SET, text(1, table) + text(2, name)


def _rule(table: str, chain: str, words: str, v6: bool, numbers: Iterator[int]) -> Iterator[Message]:
    rule = translate(words, v6, numbers)
    for own in rule.sets:
        yield _NEW_SET, own.declaration(table)
        for body in own.content(table):
            yield _NEW_ELEMENTS, body
    yield _NEW_RULE, text(1, table) + text(2, chain) + nested(4, *rule.expressions)


class NftablesSocket:
    """A netlink socket for nftables transactions, in the network namespace of the thread that first uses it.

    It stays open, since closing would block until the kernel has freed what the last change removed.
    """

    def __init__(self) -> None:
        self._socket: socket.socket | None = None

    def change(self, family: str, table: str, change: TableChange) -> bool:
        """Applies a table change atomically; blocks for about a millisecond.

        Returns False and changes nothing if nft(8) is needed. Raises NftError if the kernel rejects the change.
        """
        head = struct.pack("!BBH", FAMILIES[family], 0, 0)
        try:
            found = [(kind, head + body) for kind, body in messages(table, change, family == "ip6")]
        except UnsupportedSyntaxError:
            return False
        frame = struct.pack("!BBH", socket.AF_UNSPEC, 0, _SUBSYSTEM)
        packet = b"".join(
            struct.pack("=IHHII", len(body) + 16, kind, _flags(kind, number == len(found)), number, 0) + body
            for number, (kind, body) in enumerate([(_BEGIN, frame), *found, (_END, frame)])
        )
        try:
            self._send(packet, len(found))
        except OSError as error:
            self.close()  # with the answers to other messages
            raise NftError(f"{table} cannot be changed: {error.strerror or error}") from error
        return True

    def _send(self, packet: bytes, last: int) -> None:
        if self._socket is None:
            self._socket = connect(NETFILTER)
            self._socket.bind((0, 0))
        if len(packet) > _USUAL_BYTES:
            with suppress(PermissionError):  # in a container without the host's rights; then the system's limit holds
                self._socket.setsockopt(socket.SOL_SOCKET, _SEND_BUFFER, 2 * len(packet))
        self._socket.send(packet)
        for kind, number, _ in read_responses(self._socket):
            if kind == ERROR and number == last:
                return

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None


def _flags(kind: int, is_last: bool) -> int:
    """Only the last message asks for a confirmation. The kernel reports errors without being asked, and before it."""
    if kind in (_NEW_CHAIN, _NEW_RULE, _NEW_SET, _NEW_ELEMENTS):
        return _REQUEST | _CREATE | (_APPEND if kind == _NEW_RULE else 0) | (_ACK if is_last else 0)
    return _REQUEST | (_ACK if is_last else 0)
