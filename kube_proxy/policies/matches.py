"""Writes the matches of one ingress or egress rule: which peers, and which ports."""

import ipaddress
from collections.abc import Callable, Iterable, Sequence

from kube_proxy.intervals import Span, joined, span, without
from kube_proxy.policies.views import IPBlock, Port

PROTOCOLS = ("TCP", "UDP", "SCTP")


def ports(wanted: Sequence[Port], family: str, named: Callable[[str, str], str]) -> list[str]:
    """One match per protocol, and one per named port; [""] for all traffic.

    `named_port_set` returns the set with the pods' addresses and numbers for a port's name and protocol.
    """
    if not wanted:
        return [""]
    found: list[str] = []
    for protocol in PROTOCOLS:
        own, match = [port for port in wanted if port.protocol == protocol], f"meta l4proto {protocol.lower()}"
        if any(port.port is None for port in own):
            found.append(match)
            continue
        spans = joined((port.port, port.endPort or port.port) for port in own if isinstance(port.port, int))
        if spans:
            numbers = ", ".join(str(a) if a == b else f"{a}-{b}" for a, b in spans)
            found.append(f"{match} th dport {{ {numbers} }}")
        for name in sorted({port.port for port in own if isinstance(port.port, str)}):
            found.append(f"{match} {family} daddr . th dport @{named(name, protocol)}")
    return found


def blocks(wanted: Iterable[IPBlock], field: str, v6: bool) -> list[str]:
    """One match for all blocks of this address family, without their exceptions; [] if none of them contains an
    address.

    `field` is the address that is compared, such as `ip saddr`.
    """
    spans: list[Span] = []
    for block in wanted:
        whole = span(block.cidr, v6)
        if whole is not None:
            spans += without(whole, [found for one in block.exceptions if (found := span(one, v6)) is not None])
    spans = joined(spans)
    make = ipaddress.IPv6Address if v6 else ipaddress.IPv4Address
    if spans == [(0, 2 ** (128 if v6 else 32) - 1)]:
        return [""]
    texts = [str(make(a)) if a == b else f"{make(a)}-{make(b)}" for a, b in spans]
    return [f"{field} {{ {', '.join(texts)} }}"] if texts else []
