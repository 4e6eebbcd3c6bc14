"""Decides who may send queries: the cluster's pods and nodes.

The server listens on the node's own address, which other hosts of the network can reach, too; upstream's runs in a pod,
which they cannot reach. Queries from others get no answer, not even a refusal: the source of a datagram is easily
forged, and the answer would go to the forged address.
"""

import logging
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from cluster_dns.views import Node
from component_base.hosts import source_ip_for

MAX_LOGGED_CLIENTS = 20

log = logging.getLogger(__name__)
Network = IPv4Network | IPv6Network


class ClientACL:
    """The source IPs that may query the DNS server.

    `cluster_cidrs` are pod CIDRs outside the nodes' podCIDRs. The Node watch adds the rest.
    """

    def __init__(self, cluster_cidrs: Iterable[str] = ()) -> None:
        #: How many nodes (or flags) have each range; a single address is a range of one.
        self._ranges = Counter(ip_network(cidr) for cidr in cluster_cidrs)
        self._sizes = Counter((known.version, known.prefixlen) for known in self._ranges)
        self._strangers: set[str] = set()

    def on_node(self, old: Node | None, new: Node | None) -> None:
        before, after = node_networks(old), node_networks(new)
        for known, change in (*((one, 1) for one in after - before), *((one, -1) for one in before - after)):
            self._ranges[known] += change
            self._sizes[known.version, known.prefixlen] += change
            if not self._ranges[known]:
                del self._ranges[known]
        self._sizes = +self._sizes

    def admits(self, source: str) -> bool:
        """Returns whether a source IP may send queries, and logs the first denied clients. The cost does not depend on
        the number of nodes.
        """
        address = ip_address(source.partition("%")[0])
        if address.version == 6 and address.ipv4_mapped is not None:
            address = address.ipv4_mapped
        if address.is_loopback:
            return True
        for version, length in self._sizes:
            if version == address.version and ip_network((address, length), strict=False) in self._ranges:
                return True
        if source_ip_for(str(address)) == str(address):  # of this host, as Docker's bridge: no other one can use it
            return True
        if source not in self._strangers and len(self._strangers) < MAX_LOGGED_CLIENTS:
            self._strangers.add(source)
            why = "which is neither a pod nor a node; --cluster-cidr names ranges of further pods"
            log.warning("no answer for %s, %s", source, why)
        return False


def node_networks(node: Node | None) -> frozenset[Network]:
    """Returns the node's IPs and pod CIDRs as networks."""
    if node is None:
        return frozenset()
    found: set[Network] = set()
    for address in node.status.addresses:  # these are unchecked, and may be host names
        with suppress(ValueError):
            found.add(ip_network(ip_address(address.address)))
    for cidr in node.spec.podCIDRs:
        with suppress(ValueError):
            found.add(ip_network(cidr))
    return frozenset(found)
