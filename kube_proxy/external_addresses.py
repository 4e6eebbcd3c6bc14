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

from component_base.hosts import has_address
from component_base.listeners import ANY, sockets
from kube_proxy.intervals import span
from kube_proxy.rules.service_map import ServicePort


@dataclass(frozen=True)
class ReservedAddresses:
    """The IPs and ports that a Service's external IPs may not take over.

    Create an instance per sync, since it caches the listening sockets. `filter_port` blocks for a few milliseconds.
    """

    #: The addresses that belong to Services and pods, as CIDRs.
    ranges: tuple[str, ...]
    #: The addresses of all other nodes.
    elsewhere: frozenset[str]

    def usable(self, port: ServicePort) -> ServicePort:
        """Returns the Service port without its reserved external and load balancer IPs."""
        if not (port.external_ips or port.load_balancer_ips):
            return port
        free = (one for one in self._free(port.external_ips) if one not in self.elsewhere)
        chosen = tuple(one for one in free if not self._is_used(port.protocol, one, port.port))
        return replace(port, external_ips=chosen, load_balancer_ips=tuple(self._free(port.load_balancer_ips)))

    def _free(self, addresses: Iterable[str]) -> Iterable[str]:
        for address in addresses:
            number = int(ip_address(address))
            if not any(first <= number <= last for first, last in self._spans[":" in address]):
                yield address

    @cached_property
    def _spans(self) -> list[list[tuple[int, int]]]:
        return [[found for one in self.ranges if (found := span(one, v6))] for v6 in (False, True)]

    def _is_used(self, protocol: str, address: str, port: int) -> bool:
        """Returns whether a local process listens on this port, and the address belongs to this node."""
        listening = self._listening
        return any((protocol, one, port) in listening for one in (address, *ANY)) and has_address(address)

    @cached_property
    def _listening(self) -> set[tuple[str, str, int]]:
        return {(protocol, address, port) for protocol in ("tcp", "udp") for address, port, _ in sockets(protocol)}
