"""Finds the host's other networks that use addresses of the pod CIDR, such as a LAN, a VPN or a bridge of VMs."""

from collections.abc import Sequence
from ipaddress import ip_network

from component_base import host_addresses, links
from component_base.links import SubnetRoute
from kube_proxy.entry import ROUTE_PROTOCOL

#: A route with a shorter prefix stands in for the default route, as those of some VPNs do.
MIN_PREFIX_LENGTH = 8


def overlapping_routes(cluster_cidrs: Sequence[str], node_ips: Sequence[str]) -> list[SubnetRoute]:
    """Returns the routes of other programs that overlap a cluster CIDR, sorted. Raises OSError.

    Any neighbour can advertise an IPv6 prefix, so those of a LAN only count if they have one of `node_ips`.
    """
    clusters = [ip_network(cidr, strict=False) for cidr in cluster_cidrs]
    trusted_subnets = {
        (str(address.subnet), address.interface)
        for address in host_addresses.read()
        if address.ip in node_ips or address.is_tunnel or not address.is_reachable
    }
    found = set()
    for route in links.subnet_routes():
        if route.protocol == ROUTE_PROTOCOL:
            continue
        network = ip_network(route.cidr, strict=False)
        if network.prefixlen < MIN_PREFIX_LENGTH or not any(map(network.overlaps, clusters)):
            continue
        may_be_advertised = network.version == 6 and route.protocol in (links.RTPROT_KERNEL, links.RTPROT_RA)
        if may_be_advertised and (route.cidr, links.name_of(route.link_index)) not in trusted_subnets:
            continue
        found.add(route)
    return sorted(found)
