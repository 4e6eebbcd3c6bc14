"""Inclusive intervals of IP addresses or ports, as pairs of integers."""

import ipaddress
from collections.abc import Iterable

Span = tuple[int, int]


def joined(spans: Iterable[Span]) -> list[Span]:
    """Sorts intervals and merges those that overlap or touch."""
    found: list[Span] = []
    for first, last in sorted(spans):
        if found and first <= found[-1][1] + 1:
            found[-1] = (found[-1][0], max(found[-1][1], last))
        else:
            found.append((first, last))
    return found


def without(span: Span, exceptions: Iterable[Span]) -> list[Span]:
    left, (start, end) = [], span
    for first, last in joined(exceptions):
        if start < first and start <= end:
            left.append((start, min(end, first - 1)))
        start = max(start, last + 1)
    return [*left, (start, end)] if start <= end else left


def span(cidr: str, v6: bool) -> Span | None:
    """Returns a CIDR's first and last IP as integers. None for the other IP family, or an invalid CIDR that only older
    apiservers accepted.
    """
    try:
        network = ipaddress.ip_network(cidr, strict=False)
    except ValueError:
        return None
    if (network.version == 6) != v6:
        return None
    return int(network.network_address), int(network.broadcast_address)
