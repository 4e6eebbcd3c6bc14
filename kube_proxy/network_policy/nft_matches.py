"""Writes the matches of one ingress or egress rule: which peers, and which ports."""

import ipaddress
from collections.abc import Callable, Iterable, Sequence

from kube_proxy.intervals import Span, cidr_span, merge_intervals, subtract_intervals
from kube_proxy.network_policy.views import IPBlock, Port

PROTOCOLS = ("TCP", "UDP", "SCTP")


def port_matches(policy_ports: Sequence[Port], family: str, named_port_set: Callable[[str, str], str]) -> list[str]:
    """Returns nftables match expressions for a NetworkPolicy rule's ports: one per protocol and one per named port, or
    [""] to match all traffic.

    `named_port_set` maps a port name and protocol to the nftables set that holds the pod IPs and port numbers.
    """
    if not policy_ports:
        return [""]
    matches: list[str] = []
    for protocol in PROTOCOLS:
        of_protocol = [port for port in policy_ports if port.protocol == protocol]
        match = f"meta l4proto {protocol.lower()}"
        if any(port.port is None for port in of_protocol):
            matches.append(match)
            continue
        spans = merge_intervals(
            (port.port, port.endPort or port.port) for port in of_protocol if isinstance(port.port, int)
        )
        if spans:
            numbers = ", ".join(str(a) if a == b else f"{a}-{b}" for a, b in spans)
            matches.append(f"{match} th dport {{ {numbers} }}")
        for name in sorted({port.port for port in of_protocol if isinstance(port.port, str)}):
            matches.append(f"{match} {family} daddr . th dport @{named_port_set(name, protocol)}")
    return matches


def ip_block_matches(ip_blocks: Iterable[IPBlock], field: str, v6: bool) -> list[str]:
    """Returns a list with one nftables match expression for a NetworkPolicy rule's ipBlocks of one IP family, minus
    their `except` ranges.

    The list is empty if no address remains. `field` is the packet field to compare, such as `ip saddr`.
    """
    spans: list[Span] = []
    for block in ip_blocks:
        cidr_range = cidr_span(block.cidr, v6)
        if cidr_range is not None:
            spans += subtract_intervals(
                cidr_range, [excluded for cidr in block.exceptions if (excluded := cidr_span(cidr, v6)) is not None]
            )
    spans = merge_intervals(spans)
    address_class = ipaddress.IPv6Address if v6 else ipaddress.IPv4Address
    if spans == [(0, 2 ** (128 if v6 else 32) - 1)]:
        return [""]
    ranges = [str(address_class(a)) if a == b else f"{address_class(a)}-{address_class(b)}" for a, b in spans]
    return [f"{field} {{ {', '.join(ranges)} }}"] if ranges else []
