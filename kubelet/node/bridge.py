"""Repairs the pod bridge if it was deleted or set down, or lost its addresses or ports.

The CNI plugin sets the bridge up only for a new pod, so running pods would stay Ready and unreachable.
"""

import asyncio
import logging
import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_interface, ip_network
from pathlib import Path
from typing import Any

from component_base import links
from kubelet.entry import BRIDGE

log = logging.getLogger(__name__)


#: An entry of `ip -json address`.
Link = dict[str, Any]


async def repair_pod_bridge(pod_cidrs: Sequence[str], cluster_cidrs: Sequence[str], leases: Path) -> None:
    """Repairs the pods' Linux bridge if it was deleted or set down, or has lost its addresses or ports. Errors are only
    logged.

    `leases` is the directory of the host-local IPAM plugin, with one file named after each pod IP.
    """
    try:
        pod_ips = {name for name in os.listdir(leases) if not name.startswith(("lock", "last_reserved_ip"))}
    except FileNotFoundError:
        return  # no pod has used the bridge, as with another CNI plugin
    try:
        devices = await links.run_ip_async("address")
        bridge = next((link for link in devices if link["ifname"] == BRIDGE), None)
        detached = await asyncio.to_thread(_detached_ports, devices, pod_ips)
        for command in _repair_commands(bridge, detached, pod_cidrs, cluster_cidrs):
            log.warning("repairing the pods' bridge: ip %s", command)
            await links.run_ip_async(*command.split())
        if detached:
            await _announce_new_mac()
    except OSError as error:
        log.warning("cannot repair bridge %s: %s", BRIDGE, error)


def _repair_commands(
    bridge: Link | None, detached: Sequence[str], pod_cidrs: Sequence[str], cluster_cidrs: Sequence[str]
) -> Iterator[str]:
    if bridge is None:
        if not detached:
            return
        yield f"link add {BRIDGE} type bridge"
        bridge = {"flags": [], "addr_info": []}
    gateways = {ip_interface(f"{network[1]}/{network.prefixlen}") for network in map(ip_network, pod_cidrs)}
    present = {ip_interface(f"{entry['local']}/{entry['prefixlen']}") for entry in bridge["addr_info"]}
    for address in present - gateways:
        # The gateway of an earlier podCIDR makes the CNI plugin reject all new pods.
        if address.ip == address.network.network_address + 1 and any(
            address.ip in ip_network(cidr) for cidr in cluster_cidrs
        ):
            yield f"address delete {address} dev {BRIDGE}"
    for address in gateways - present:
        yield f"address replace {address} dev {BRIDGE}" + (" nodad" if address.version == 6 else "")
    if "UP" not in bridge["flags"]:
        yield f"link set {BRIDGE} up"
    for port in detached:
        yield f"link set {port} master {BRIDGE}"
        yield f"link set {port} type bridge_slave hairpin on"


async def _announce_new_mac() -> None:
    """Updates the pods' neighbour caches: with these sysctls, the kernel announces a new MAC address."""
    for sysctl in (f"ipv4/conf/{BRIDGE}/arp_notify", f"ipv6/conf/{BRIDGE}/ndisc_notify"):
        with suppress(OSError):
            await asyncio.to_thread(Path("/proc/sys/net", sysctl).write_text, "1")
    await links.run_ip_async("link", "set", BRIDGE, "address", f"02:{os.urandom(5).hex(':')}")


def _detached_ports(devices: Sequence[Link], pod_ips: set[str]) -> list[str]:
    """Returns the veth devices outside any bridge whose peer has the IP of one of our pods."""
    candidates = [link for link in devices if link["ifname"].startswith("veth") and "master" not in link]
    return [
        link["ifname"]
        for link in candidates
        if "link_netnsid" in link
        and any(entry.ip in pod_ips for entry in links.addresses(links.Peer(link["link_netnsid"], link["link_index"])))
    ]
