"""Which external addresses of Services this node translates.

Users choose `externalIPs` freely, and so could take over what others serve there. Therefore

- addresses of Services and pods belong to these,
- a port on which a program of this node listens stays its own,
- another node's address is left to that node, which knows its ports.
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

    Create an instance per sync, since it caches the listening sockets. `usable` blocks for a few milliseconds.
    """

    #: The addresses that belong to Services and pods, as CIDRs.
    ranges: tuple[str, ...]
    #: Those of all other nodes.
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
        """Nobody can open a socket with an address that this node does not have."""
        listening = self._listening
        return any((protocol, one, port) in listening for one in (address, *ANY)) and has_address(address)

    @cached_property
    def _listening(self) -> set[tuple[str, str, int]]:
        return {(protocol, address, port) for protocol in ("tcp", "udp") for address, port, _ in sockets(protocol)}
