"""Reads MTUs, and configures what VXLAN and WireGuard devices have in common. Calls block."""

import socket
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from component_base import links
from component_base.links import IFA_F_NODAD, IFF_LOOPBACK, IFF_UP, RouteSocket

DEFAULT_MTU = 1500
#: From ip(7) and ipv6(7).
IP_MTU, IPV6_MTU = 14, 24


def delete(kernel: RouteSocket, device: str) -> None:
    if index := links.index_of(device):
        kernel.request("link", "del", index=index)


def configure(kernel: RouteSocket, index: int, mtu: int, addresses: Collection[str]) -> None:
    """Brings up the network interface with this index, and sets its MTU and exactly these global IP addresses."""
    (link,) = kernel.request("link", "get", index=index)
    if link.get_attr("IFLA_MTU") != mtu or not link["flags"] & IFF_UP:
        kernel.request("link", "set", index=index, mtu=mtu, state="up")
    entries = [entry for entry in links.addresses() if entry.link_index == index and entry.is_global]
    present = {entry.ip: entry.prefix_length for entry in entries}
    for address in present.keys() - addresses:
        kernel.request("addr", "del", index=index, address=address, prefixlen=present[address])
    for address in set(addresses) - present.keys():
        if ":" in address:
            kernel.request("addr", "add", index=index, address=address, prefixlen=128, flags=IFA_F_NODAD)
        else:
            kernel.request("addr", "add", index=index, address=address, prefixlen=32)


def link_mtu(kernel: RouteSocket, address: str) -> int:
    """Returns the MTU of the device that has this address."""
    for entry in links.addresses():
        if entry.ip == address:
            (link,) = kernel.request("link", "get", index=entry.link_index)
            if not link["flags"] & IFF_LOOPBACK:
                return int(link.get_attr("IFLA_MTU"))
    return DEFAULT_MTU


def path_mtu(address: str) -> int | None:
    """Returns the kernel's path MTU to an address, or None without a route. Sends no packet."""
    v6 = ":" in address
    with suppress(OSError), socket.socket(socket.AF_INET6 if v6 else socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((address, 9))
        return probe.getsockopt(socket.IPPROTO_IPV6, IPV6_MTU) if v6 else probe.getsockopt(socket.IPPROTO_IP, IP_MTU)
    return None


def enable_forwarding(v6: bool) -> None:
    """Enables kernel IP forwarding for one IP family, on a host that relays pod traffic but runs no kubelet, which
    would otherwise enable it.
    """
    switch = Path("/proc/sys/net", "ipv6/conf/all/forwarding" if v6 else "ipv4/ip_forward")
    if switch.read_text().strip() == "1":
        return
    # A forwarding host ignores router advertisements, and so loses its default route, unless this is 2.
    for accept_ra in Path("/proc/sys/net/ipv6/conf").glob("*/accept_ra") if v6 else ():
        if accept_ra.read_text().strip() == "1":
            accept_ra.write_text("2")
    switch.write_text("1")
