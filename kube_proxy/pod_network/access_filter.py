"""Builds the nftables table that keeps outside hosts from reaching pod and cluster IPs or posing as pods. Pure.

A node forwards packets, so any neighbour could otherwise route these networks to it. Whatever is published has another
address, and reaches its pod by DNAT. The host's firewall, NetworkPolicies, HAProxy's ports and the DNS server trust
source addresses in the pod CIDR, so these are checked whoever has access.

The rules run after routing. In `prerouting`, br_netfilter also shows the frames of the host's other bridges, where
containers or VMs may use the same CIDRs, as a kind cluster does.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import IPv4Network, IPv6Network, collapse_addresses

from component_base.links import SubnetRoute
from contracts.pod_network import ACCESS_TABLE, HOST_GW, WIREGUARD, PeerRecord
from kube_proxy.pod_network.packet_filter import address_family, device_set
from kube_proxy.pod_network.plan import NetworkPlan
from kube_proxy.rules.base import MASQUERADE_MARK

DELETE_TABLE_SCRIPT = f"add table {ACCESS_TABLE}\ndelete table {ACCESS_TABLE}\n"
CHAIN = "from-outside"
#: The table always has this chain.
SOURCE_CHAIN = "pod-sources"
#: A chain's name, its hook if it has one, and its rules.
Chain = tuple[str, str, list[str]]


def table_script(
    plan: NetworkPlan,
    allowed: Sequence[str] | None,
    *,
    control_plane: Mapping[str, PeerRecord],
    cluster_cidrs: Sequence[str],
    service_cidrs: Sequence[str],
    devices: Sequence[str],
    overlaps: Sequence[SubnetRoute],
) -> str:
    """Returns the nft script that replaces the table.

    `allowed` has the CIDRs of other permitted clients, or is None if all have access. `devices` are the pod bridge and
    the tunnels. `overlaps` are the host's routes to other networks that use addresses of the pod CIDR.
    """
    inside = device_set(("lo", *devices))
    chains = _source_chains(plan, cluster_cidrs, inside, overlaps)
    if allowed is not None:
        chains += _destination_chains(plan, allowed, control_plane, cluster_cidrs, service_cidrs, inside)
    lines = [f"add table {ACCESS_TABLE}"]
    for name, hook, rules in chains:
        if rules:
            lines.append(f"add chain {ACCESS_TABLE} {name} {hook}")
            lines += [f"add rule {ACCESS_TABLE} {name} {rule}" for rule in rules]
    return DELETE_TABLE_SCRIPT + "\n".join([*lines, ""])


def _source_chains(
    plan: NetworkPlan, cluster_cidrs: Sequence[str], inside: str, overlaps: Sequence[SubnetRoute]
) -> list[Chain]:
    """Returns the chains that drop new connections from the pod CIDR on interfaces that lead to no such address."""
    untunneled = [cidr for path in plan.paths if path.hop.transport == HOST_GW for cidr in path.peer.cidrs]
    check, incoming = ["ct state { established, related } accept"], list[str]()
    for cidr in cluster_cidrs:
        ip = address_family(cidr)
        incoming.append(f"{ip} saddr {cidr} iifname != {inside} goto {SOURCE_CHAIN}")
        if pods := _cidr_set(untunneled, ip):
            check.append(f"{ip} saddr {pods} accept")
    check += [f"iif {route.link_index} {address_family(route.cidr)} saddr {route.cidr} accept" for route in overlaps]
    # br_netfilter shows the frames within other bridges here, too.
    bridged = f'meta iifkind "bridge" meta oifkind "bridge" oifname != {inside} accept'
    forward = [*(f"ct status dnat {rule}" for rule in incoming), bridged, *incoming]
    return [
        (SOURCE_CHAIN, "", [*check, "counter drop"]),
        ("sources-forward", "{ type filter hook forward priority -116 ; }", forward),
        ("sources-input", "{ type filter hook input priority -116 ; }", incoming),
    ]


def _destination_chains(
    plan: NetworkPlan,
    allowed: Sequence[str],
    control_plane: Mapping[str, PeerRecord],
    cluster_cidrs: Sequence[str],
    service_cidrs: Sequence[str],
    inside: str,
) -> list[Chain]:
    """Returns the chains that admit only the cluster and `allowed` to pod IPs and cluster IPs."""
    sources = [*allowed, *_untunneled_sources(plan, control_plane)]
    own = control_plane.get(plan.own.name)
    node_ips = plan.own.node_ips or (own.node_ips if own else ())
    check = ["ct state { established, related } accept", f"iifname {inside} accept"]
    forward, incoming, snat = list[str](), list[str](), list[str]()
    for cidr in cluster_cidrs:
        ip = address_family(cidr)
        if clients := _cidr_set(sources, ip):
            check.append(f"{ip} saddr {clients} accept")
        if services := _cidr_set(service_cidrs, ip):
            forward.append(f"ct original {ip} daddr {services} goto {CHAIN}")
            # Endpoints on the host, such as the apiserver and the DNS server.
            incoming.append(f"ct status dnat ct original {ip} daddr {services} goto {CHAIN}")
        snat += _snat_rules(plan, cidr, node_ips)
    # A hostPort on 127.0.0.1 is not published, but its DNAT comes before the kernel's check for such destinations.
    forward.append(f"ct original ip daddr 127.0.0.0/8 iifname != {inside} oifname {inside} drop")
    forward.append("ct status dnat accept")
    forward += [f"{address_family(cidr)} daddr {cidr} oifname {inside} goto {CHAIN}" for cidr in cluster_cidrs]
    return [
        (CHAIN, "", [*check, "counter drop"]),
        ("filter-forward", "{ type filter hook forward priority -115 ; }", forward),
        ("filter-input", "{ type filter hook input priority -115 ; }", incoming),
        ("nat-postrouting", "{ type nat hook postrouting priority 99 ; }", snat),
    ]


def _untunneled_sources(plan: NetworkPlan, control_plane: Mapping[str, PeerRecord]) -> Iterator[str]:
    """Yields the addresses and CIDRs from which the cluster's other hosts may send without a tunnel."""
    # Across NAT, the same addresses may belong to unrelated hosts.
    if plan.backend == WIREGUARD or plan.record.behindNAT:
        return
    for hop in plan.hops.values():
        if not hop.crosses_nat:
            yield from hop.peer.node_ips
        if hop.transport == HOST_GW:
            yield from hop.peer.cidrs
    for name, record in control_plane.items():  # those without pods have no Node
        if name != plan.own.name:
            yield from record.node_ips


def _snat_rules(plan: NetworkPlan, cluster_cidr: str, node_ips: Iterable[str]) -> list[str]:
    """Returns rules that give this host's connections over direct routes the node IP, by which peers recognize them.

    The kernel would choose the device's first address, or a temporary IPv6 address.
    """
    ip = address_family(cluster_cidr)
    pods = _cidr_set((cidr for hop in plan.hops_by(HOST_GW) for cidr in hop.peer.cidrs), ip)
    node_ip = next((address for address in node_ips if address_family(address) == ip), "")
    if not pods or not node_ip:
        return []
    masqueraded = f"meta mark & {MASQUERADE_MARK} != 0 meta mark set meta mark xor {MASQUERADE_MARK}"
    local = f"{ip} saddr != {cluster_cidr} {ip} saddr != {node_ip} fib saddr type local"
    return [f"{ip} daddr {pods} {match} snat {ip} to {node_ip} fully-random" for match in (masqueraded, local)]


def _cidr_set(cidrs: Iterable[str], family: str) -> str:
    """Returns an nft set of one family's CIDRs, or "" if there are none. nft rejects elements that overlap."""
    own = [cidr for cidr in cidrs if address_family(cidr) == family]
    if family == "ip6":
        merged = ", ".join(map(str, collapse_addresses(IPv6Network(cidr, strict=False) for cidr in own)))
    else:
        merged = ", ".join(map(str, collapse_addresses(IPv4Network(cidr, strict=False) for cidr in own)))
    return f"{{ {merged} }}" if merged else ""
