"""Decides which external IPs of Services this node translates.

Users choose `externalIPs` freely, and so could hijack other traffic. Therefore this node skips
- addresses in the Service and pod CIDRs,
- ports on which a local process listens,
- the addresses of other nodes, which know their own ports.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import cached_property
from ipaddress import ip_address

from component_base.hosts import is_local_ip
from component_base.port_owners import WILDCARD_ADDRESSES, listening_sockets
from kube_proxy.intervals import cidr_span
from kube_proxy.rules.service_map import ServicePort


@dataclass(frozen=True)
class ReservedAddresses:
    """The IPs and ports that a Service's external IPs may not take over.

    Create an instance per sync, since it caches the listening sockets. `filter_port` blocks for a few milliseconds.
    """

    #: The addresses that belong to Services and pods, as CIDRs.
    cidrs: tuple[str, ...]
    #: The addresses of all other nodes.
    other_node_ips: frozenset[str]

    def filter_port(self, port: ServicePort) -> ServicePort:
        """Returns the Service port without its reserved external and load balancer IPs."""
        if not (port.external_ips or port.load_balancer_ips):
            return port
        unreserved = (ip for ip in self._outside_cidrs(port.external_ips) if ip not in self.other_node_ips)
        allowed = tuple(ip for ip in unreserved if not self._has_local_listener(port.protocol, ip, port.port))
        return replace(port, external_ips=allowed, load_balancer_ips=tuple(self._outside_cidrs(port.load_balancer_ips)))

    def _outside_cidrs(self, addresses: Iterable[str]) -> Iterable[str]:
        for address in addresses:
            number = int(ip_address(address))
            if not any(first <= number <= last for first, last in self._spans[":" in address]):
                yield address

    @cached_property
    def _spans(self) -> list[list[tuple[int, int]]]:
        return [[bounds for cidr in self.cidrs if (bounds := cidr_span(cidr, v6))] for v6 in (False, True)]

    def _has_local_listener(self, protocol: str, address: str, port: int) -> bool:
        """Returns whether a local process listens on this port, and the address belongs to this node."""
        listening = self._listening
        return any((protocol, ip, port) in listening for ip in (address, *WILDCARD_ADDRESSES)) and is_local_ip(address)

    @cached_property
    def _listening(self) -> set[tuple[str, str, int]]:
        return {
            (protocol, address, port) for protocol in ("tcp", "udp") for address, port, _ in listening_sockets(protocol)
        }
