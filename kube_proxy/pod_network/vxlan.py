"""Configures the VXLAN device, which carries both IP families. Nothing is learned or flooded:

route       10.244.1.0/24 via 10.244.1.0 dev skiff-vxlan onlink
neighbour   10.244.1.0 has the peer's MAC address, which is derived from its name
FDB         that MAC address is at the peer's node IP
"""

import hashlib
import socket
from collections.abc import Mapping
from ipaddress import IPv6Address

from component_base import links
from component_base.links import RouteSocket
from contracts.pod_network import VXLAN_DEVICE, VXLAN_ID, VXLAN_PORT

NUD_PERMANENT = 0x80


def mac_address(name: str) -> str:
    """Returns the locally administered unicast MAC address of a host's device."""
    digest = hashlib.sha256(name.encode()).digest()
    return bytes((digest[0] & 0xFC | 0x02, *digest[1:6])).hex(":")


def gateway(cidr: str, name: str) -> str:
    """Returns the gateway IP for the VXLAN route to a pod CIDR on the host `name`.

    The IP only serves to select that host's ARP or NDP entry.
    """
    if ":" in cidr:
        return str(IPv6Address("fe80::") + int(mac_address(name).replace(":", ""), 16))
    return cidr.partition("/")[0]


def ensure_device(kernel: RouteSocket, name: str, address: str) -> int:
    """Creates the device of the host `name`, or replaces it after a change of its node IP. Returns its index."""
    local = "vxlan_local6" if ":" in address else "vxlan_local"
    if index := links.index_of(VXLAN_DEVICE):
        (link,) = kernel.request("link", "get", index=index)
        current = link.get_nested("IFLA_LINKINFO", "IFLA_INFO_DATA", f"IFLA_{local.upper()}")
        if current == address and link.get_attr("IFLA_ADDRESS") == mac_address(name):
            return index
        kernel.request("link", "del", index=index)
    options = {"vxlan_id": VXLAN_ID, "vxlan_port": VXLAN_PORT, "vxlan_learning": 0, local: address}
    kernel.request("link", "add", ifname=VXLAN_DEVICE, kind="vxlan", address=mac_address(name), **options)
    return links.index_of(VXLAN_DEVICE)


def reconcile_peers(kernel: RouteSocket, index: int, gateways: Mapping[str, str], endpoints: Mapping[str, str]) -> None:
    """Updates neighbour and FDB entries. `gateways` maps next hops to host names, `endpoints` names to node IPs."""
    desired = {(address, mac_address(name)) for name, address in endpoints.items()}
    present = _entries(kernel, index, socket.AF_BRIDGE)
    for command, entries in (("del", present - desired), ("add", desired - present)):
        for address, mac in entries:
            kernel.request("fdb", command, ifindex=index, lladdr=mac, dst=address)
    desired = {(address, mac_address(name)) for address, name in gateways.items()}
    present = _entries(kernel, index, socket.AF_INET) | _entries(kernel, index, socket.AF_INET6)
    for command, entries in (("del", present - desired), ("replace", desired - present)):
        for address, mac in entries:
            kernel.request("neigh", command, ifindex=index, dst=address, lladdr=mac, state=NUD_PERMANENT)


def _entries(kernel: RouteSocket, index: int, family: int) -> set[tuple[str, str]]:
    return {
        (entry.get_attr("NDA_DST"), entry.get_attr("NDA_LLADDR"))
        for entry in kernel.dump("neighbours", family=family)
        if entry["ifindex"] == index and entry["family"] == family and entry["state"] & NUD_PERMANENT
    }
