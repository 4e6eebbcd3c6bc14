"""Inclusive intervals of IP addresses or ports, as pairs of integers."""

import ipaddress
from collections.abc import Iterable

Span = tuple[int, int]


def merge_intervals(spans: Iterable[Span]) -> list[Span]:
    """Sorts intervals and merges those that overlap or touch."""
    merged: list[Span] = []
    for first, last in sorted(spans):
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = (merged[-1][0], max(merged[-1][1], last))
        else:
            merged.append((first, last))
    return merged


def subtract_intervals(span: Span, exceptions: Iterable[Span]) -> list[Span]:
    remaining = []
    (start, end) = span
    for first, last in merge_intervals(exceptions):
        if start < first and start <= end:
            remaining.append((start, min(end, first - 1)))
        start = max(start, last + 1)
    return [*remaining, (start, end)] if start <= end else remaining


def cidr_span(cidr: str, v6: bool) -> Span | None:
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
