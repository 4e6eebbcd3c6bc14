"""Translates a rule from nft's words into the kernel's expressions.

An expression loads a part of the packet into a register, compares a register, or decides. A rule ends at the first
comparison that fails. Only the words that our changing rules have are known here.
"""

import ipaddress
import re
import struct
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from kube_proxy.intervals import Span, joined, span
from kube_proxy.netlink import sets
from kube_proxy.netlink.sets import KINDS, PORT, PROTOCOLS, AnonymousSet, SetField, UnsupportedSyntaxError
from kube_proxy.netlink_messages import FAMILIES, nested, number, text, value, verdict

#: Registers have 16 bytes. The second and third field of a concatenation follow the first one in parts of four bytes.
_VERDICT, _FIRST, _SECOND, _LAST = 0, 1, 2, 4
_PART = 8  # NFT_REG32_00, the first part of _FIRST
_NETWORK, _TRANSPORT = 1, 2
#: Where the header of IPv4 and IPv6 has the two addresses.
_ADDRESSES = {("ip", "s"): 12, ("ip", "d"): 16, ("ip6", "s"): 8, ("ip6", "d"): 24}
_PORT_OFFSET = 2
_L4PROTO = 16
_EQUAL, _OTHER = 0, 1
_LOCAL = 2  # RTN_LOCAL


@dataclass(slots=True)
class NftRule:
    v6: bool
    #: Gives each anonymous set of a transaction its number.
    numbers: Iterator[int]
    expressions: list[bytes] = field(default_factory=list)
    sets: list[AnonymousSet] = field(default_factory=list)

    def add(self, name: str, *attributes: bytes) -> None:
        self.expressions.append(nested(1, text(1, name), nested(2, *attributes)))

    def load(self, base: int, offset: int, size: int, register: int = _FIRST) -> None:
        self.add("payload", number(1, register), number(2, base), number(3, offset), number(4, size))

    def compare(self, data: bytes, operator: int = _EQUAL) -> None:
        self.add("cmp", number(1, _FIRST), number(2, operator), value(3, data))

    def look_up(self, name: str, *more: bytes, inverted: bool = False) -> None:
        self.add("lookup", text(1, name), number(2, _FIRST), *more, number(5, int(inverted)))

    def decide(self, words: str) -> None:
        self.add("immediate", number(1, _VERDICT), verdict(2, words))

    def own(self, flags: int, key: SetField, elements: Iterator[bytes]) -> bytes:
        """Makes an anonymous set. Returns the attribute by which a lookup names it."""
        self.sets.append(AnonymousSet(next(self.numbers), flags, key, tuple(elements)))
        return number(4, self.sets[-1].identity)

    def within(self, wanted: Sequence[Span], key: SetField, inverted: bool = False) -> None:
        """Adds a match of the register's value against integer ranges."""
        pairs, operator = joined(wanted), _OTHER if inverted else _EQUAL
        if len(pairs) > 1:
            mine = self.own(sets.INTERVAL, key, sets.spans(pairs, key.size))
            self.look_up(sets.ANONYMOUS_NAME, mine, inverted=inverted)
            return
        first, last = (one.to_bytes(key.size, "big") for one in pairs[0])
        varying = pairs[0][0] ^ pairs[0][1]
        if (key is PORT and varying) or varying & (varying + 1) or pairs[0][0] & varying:  # not a prefix
            self.add("range", number(1, _FIRST), number(2, operator), value(3, first), value(4, last))
            return
        if varying:
            mask = ((1 << 8 * key.size) - 1 ^ varying).to_bytes(key.size, "big")
            size = number(3, key.size)
            self.add("bitwise", number(1, _FIRST), number(2, _FIRST), size, value(4, mask), value(5, bytes(key.size)))
        self.compare(first, operator)


def _address(rule: NftRule, found: re.Match[str]) -> None:
    family, end, inverted, wanted = found.groups()
    kind = KINDS["ipv6_addr" if family == "ip6" else "ipv4_addr"]
    rule.load(_NETWORK, _ADDRESSES[family, end], kind.size)
    if wanted.startswith("@"):
        rule.look_up(wanted[1:], inverted=bool(inverted))
    else:
        parts = wanted.strip("{ }").split(", ")
        rule.within([_addresses(one, rule.v6) for one in parts], kind, bool(inverted))


def _addresses(words: str, v6: bool) -> Span:
    first, is_span, last = words.partition("-")
    if is_span:
        return int(ipaddress.ip_address(first)), int(ipaddress.ip_address(last))
    found = span(words, v6)
    if found is None:
        raise UnsupportedSyntaxError(words)
    return found


def _named_port(rule: NftRule, found: re.Match[str]) -> None:
    size = 16 if found[1] == "ip6" else 4
    rule.load(_NETWORK, _ADDRESSES[found[1], "d"], size)
    rule.load(_TRANSPORT, _PORT_OFFSET, PORT.size, _PART + size // 4)
    rule.look_up(found[2])


def _protocol(rule: NftRule, found: re.Match[str]) -> None:
    rule.add("meta", number(1, _FIRST), number(2, _L4PROTO))
    rule.compare(bytes([PROTOCOLS[found[1]]]))


def _ports(rule: NftRule, found: re.Match[str]) -> None:
    wanted = [one.partition("-") for one in found[1].split(", ")]
    rule.load(_TRANSPORT, _PORT_OFFSET, PORT.size)
    rule.within([(int(first), int(last or first)) for first, _, last in wanted], PORT)


def _from_this_node(rule: NftRule, _found: re.Match[str]) -> None:
    rule.add("fib", number(1, _FIRST), number(2, 3), number(3, 1))  # the type of the source address
    rule.compare(struct.pack("=I", _LOCAL))


def _number(rule: NftRule, register: int, family: str | None, modulus: str) -> None:
    """Random, or by a hash of the source address if there is a family."""
    if family is None:
        rule.add("numgen", number(1, register), number(2, int(modulus)), number(3, 1), number(4, 0))
        return
    size = 16 if family == "ip6" else 4
    rule.load(_NETWORK, _ADDRESSES[family, "s"], size, _LAST)
    rule.add("hash", *(number(kind, one) for kind, one in enumerate((_LAST, register, size, int(modulus), 1, 0, 0), 1)))


def _at_random(rule: NftRule, found: re.Match[str]) -> None:
    _number(rule, _FIRST, found[2], found[1] or found[3])
    targets = dict(one.split(" : ", 1) for one in found[4].split(", "))
    mine = rule.own(sets.MAP, sets.INTEGER, sets.verdicts(targets))
    rule.look_up(sets.ANONYMOUS_NAME, number(3, _VERDICT), mine)


def _translate(rule: NftRule, found: re.Match[str]) -> None:
    address, _, port = found[1].rpartition(":")
    for register, data in ((_FIRST, sets.address(address.strip("[]"))), (_SECOND, sets.port(port))):
        rule.add("immediate", number(1, register), value(2, data))
    family = FAMILIES["ip6" if rule.v6 else "ip"]
    rule.add("nat", number(1, 1), number(2, family), number(3, _FIRST), number(5, _SECOND))


def _translate_by_map(rule: NftRule, found: re.Match[str]) -> None:
    family, by_address, modulus, hashed, hash_modulus, where = found.groups()
    parts = 4 if family == "ip6" else 1  # of an address
    if by_address:
        rule.load(_NETWORK, _ADDRESSES[family, "d"], 4 * parts)
    port = _PART + (parts if by_address else 0)
    rule.load(_TRANSPORT, _PORT_OFFSET, PORT.size, port)
    _number(rule, port + 1, hashed, modulus or hash_modulus)
    rule.add("lookup", text(1, where), number(2, _FIRST), number(3, _FIRST))
    rule.add("nat", number(1, 1), number(2, FAMILIES[family]), number(3, _FIRST), number(5, _PART + parts))


def _remember(rule: NftRule, found: re.Match[str]) -> None:
    rule.load(_NETWORK, _ADDRESSES[found[2], "s"], 16 if rule.v6 else 4)
    rule.add("dynset", text(1, found[1]), number(3, 1), number(4, _FIRST))


_NUMBER = r"(?:numgen random mod (\d+)|jhash (ip6?) saddr mod (\d+) seed 0x1)"
_WORDS: list[tuple[re.Pattern[str], Callable[[NftRule, re.Match[str]], None]]] = [
    (re.compile(pattern), build)
    for pattern, build in (
        (r"(ip6?) daddr \. th dport @(\S+) ", _named_port),
        (r"(ip6?) ([sd])addr (!= )?(@\S+|\{[^}]+\}|[0-9a-f:./]+)(?: |$)", _address),
        (r"meta l4proto (tcp|udp|sctp) ", _protocol),
        (r"th dport \{ ([^}]+) \} ", _ports),
        (r"(?:jump|goto) \S+$|accept$|drop$", lambda rule, found: rule.decide(found[0])),
        (r"fib saddr type local ", _from_this_node),
        (rf"{_NUMBER} vmap \{{ ([^}}]+) \}}$", _at_random),
        (r"dnat to (\S+)$", _translate),
        (rf"dnat (ip6?) to (ip6? daddr \. )?(?:tcp|udp|sctp) dport \. {_NUMBER} map @(\S+)$", _translate_by_map),
        (r"update @(\S+) \{ (ip6?) saddr \}$", _remember),
    )
]


def translate(words: str, v6: bool, numbers: Iterator[int]) -> NftRule:
    """Compiles a rule in nft syntax to kernel expressions. Raises `UnsupportedSyntaxError` for syntax that only nft(8)
    supports.
    """
    rule, rest = NftRule(v6, numbers), words
    while rest:
        for pattern, build in _WORDS:
            if found := pattern.match(rest):
                build(rule, found)
                rest = rest[found.end() :]
                break
        else:
            raise UnsupportedSyntaxError(words)
    return rule
