"""Service CIDR membership tests, used to allocate cluster IPs and to protect ServiceCIDRs that are in use."""

import ipaddress
from collections.abc import Iterable, Iterator

Network = ipaddress.IPv4Network | ipaddress.IPv6Network
Address = ipaddress.IPv4Address | ipaddress.IPv6Address


def parse_cidrs(cidrs: Iterable[str]) -> Iterator[Network]:
    """Parses CIDRs and skips invalid ones, which only another datastore client can have written."""
    for text in cidrs:
        try:
            yield ipaddress.ip_network(text, strict=False)
        except ValueError:
            continue


def is_allocatable_service_ip(network: Network, address: Address) -> bool:
    """Returns whether an IP can be allocated to a Service from `network`.

    The network address and the IPv4 broadcast address cannot.
    """
    if address not in network or address == network.network_address:
        return False
    return network.version == 6 or address != network.broadcast_address


def cidr_contains(outer: Network, inner: Network) -> bool:
    return outer.version == inner.version and inner.network_address in outer and outer.prefixlen <= inner.prefixlen
