"""Stops this node's pods from spoofing source IP and MAC addresses, which NetworkPolicies and other pods trust.

One end of a pod's veth pair is on the pod bridge. The kubelet announces a pod before its containers start, while the
other end still has the addresses from CNI. The nftables table keeps them across proxy restarts. Traffic from interfaces
without an entry passes.

Pods have link-local IPv6 addresses even in an IPv4 cluster. No policy can select those, so link-local traffic between
pods is dropped, except for neighbour discovery.
"""

import asyncio
import errno
import logging
import socket
import struct
from collections.abc import Iterator, Set
from ipaddress import ip_address

from component_base.clock import Clock
from component_base.nft_monitor import watch_chain
from component_base.tasks import wait_at_most
from kube_proxy.netlink_messages import (
    FAMILIES,
    NETFILTER,
    Attributes,
    attribute,
    attributes,
    connect,
    dump,
    parts,
    text,
)
from kube_proxy.nft import ELEMENTS, Nft, NftError
from kube_proxy.rules import transaction
from kube_proxy.rules.desired_table import ElementChange, TableChange

log = logging.getLogger(__name__)

FAMILY, TABLE = "bridge", "pod-senders"
RESYNC_SECONDS = 30.0
DEVICES, MAC_ADDRESSES, ADDRESSES = "pods-devices", "pods-cards", "pods-addresses"
#: The same addresses in two sets, since nft has no keyword for the target address of a neighbour advertisement.
ADDRESSES_6, TARGETS = "pods-addresses-6", "pods-targets-6"
SETS = {
    DEVICES: "{ type ifname ; }",
    MAC_ADDRESSES: "{ type ifname . ether_addr ; }",
    ADDRESSES: "{ type ifname . ipv4_addr ; }",
}
SETS_6 = dict.fromkeys((ADDRESSES_6, TARGETS), "{ type ifname . ipv6_addr ; }")
RULES = (
    f"iifname != @{DEVICES} accept",
    f"iifname . ether saddr != @{MAC_ADDRESSES} drop",
    f"ether type ip iifname . ip saddr != @{ADDRESSES} drop",
    # ARP probes have the source address 0.0.0.0 (RFC 5227).
    f"ether type arp arp saddr ip != 0.0.0.0 iifname . arp saddr ip != @{ADDRESSES} drop",
)
RULES_6 = (
    # Duplicate address detection uses the source address :: (RFC 4862).
    f"ether type ip6 ip6 saddr != :: iifname . ip6 saddr != @{ADDRESSES_6} drop",
    f"icmpv6 type nd-neighbor-advert iifname . @th,64,128 != @{TARGETS} drop",
    "icmpv6 type { nd-router-advert, nd-redirect } drop",
)
_NEIGHBOURS = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"
BETWEEN_6 = (_NEIGHBOURS, "ip6 saddr fe80::/10 drop", "ip6 daddr fe80::/10 drop")
BETWEEN = (f"iifname @{DEVICES} ether type ip6 drop",)


def table_script(v6: bool) -> str:
    """Returns the nft script that creates the anti-spoofing table. `v6`: pods have IPv6 addresses."""
    lines = [f"add table {FAMILY} {TABLE}"]
    kinds = SETS | SETS_6 | {TARGETS: "{ typeof iifname . @th,64,128 ; }"} if v6 else SETS
    lines += [f"add set {FAMILY} {TABLE} {name} {kind}" for name, kind in kinds.items()]
    from_pods, between = (RULES + RULES_6, BETWEEN_6) if v6 else (RULES, BETWEEN)
    for name, hook, rules in (("from-pods", "prerouting", from_pods), ("between-pods", "forward", between)):
        chain = f"{FAMILY} {TABLE} {name}"
        lines += [f"add chain {chain} {{ type filter hook {hook} priority -300 ; }}", f"flush chain {chain}"]
        lines += [f"add rule {chain} {rule}" for rule in rules]
    return "\n".join([*lines, ""])


REMOVE = f"add table {FAMILY} {TABLE}\ndelete table {FAMILY} {TABLE}\n"

#: rtnetlink message types and attributes.
_GET_LINKS, _GET_ADDRESSES = 18, 22
_HARDWARE, _NAME, _OTHER_END, _MASTER, _NAMESPACE, _LINKS_OF = 1, 3, 5, 10, 37, 46
_ADDRESS, _LOCAL, _ADDRESSES_OF = 1, 2, 10
_SOL_NETLINK, _STRICT = 270, 12  # NETLINK_GET_STRICT_CHK


class AntiSpoofingFilter:
    def __init__(self, kernel: Nft, bridge: str, families: Set[str]) -> None:
        """`families` are the pods' IP families as nft names them: `ip`, `ip6`."""
        self._kernel = kernel
        self._bridge = bridge
        self._families = families
        self._words = table_script("ip6" in families)
        self._sets = SETS | SETS_6 if "ip6" in families else SETS
        self._lock = asyncio.Lock()
        self._trouble = ""

    async def run(self, clock: Clock) -> None:
        """Resyncs periodically until cancelled, since pods exit and other software may delete the table."""
        flushed = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            group.create_task(watch_chain(TABLE, "from-pods", flushed.set))
            while True:
                flushed.clear()
                await self.look()
                await wait_at_most(RESYNC_SECONDS, flushed, clock)

    async def look(self) -> None:
        """Adds the bridge's new devices, and removes those that are gone."""
        async with self._lock:
            try:
                if not await self._kernel.has_table(FAMILY, TABLE):
                    await self._kernel.apply(self._words)
                try:
                    script = await asyncio.to_thread(self._compare)
                except FileNotFoundError:
                    await self._kernel.apply(self._words)
                    script = await asyncio.to_thread(self._compare)
                if script:
                    await self._kernel.apply(script)
                self._trouble = ""
            except (NftError, OSError) as error:
                if str(error) != self._trouble:
                    log.error("failed to sync anti-spoofing rules; pods can spoof addresses: %s", error)
                self._trouble = str(error)

    def _compare(self) -> str:
        """Returns the nft script that updates the sets, or "" if they are current."""
        with connect(NETFILTER) as kernel:
            present = {name: set(_elements(kernel, name)) for name in self._sets}
        with connect(socket.NETLINK_ROUTE) as kernel:
            kernel.setsockopt(_SOL_NETLINK, _STRICT, 1)  # otherwise the kernel ignores the target namespace
            devices = dict(_devices(kernel, self._bridge))
            added: dict[str, set[str]] = {name: set() for name in self._sets}
            for name in devices.keys() - present[DEVICES]:
                macs, addresses = _veth_peer_addresses(kernel, devices[name])
                families = {"ip6" if ":" in one else "ip" for one in addresses if one[:4] != "fe80"}
                if self._families <= families:  # otherwise CNI is not ready
                    added[DEVICES].add(name)
                    added[MAC_ADDRESSES] |= {f"{name} . {one}" for one in macs}
                    for one in addresses:
                        for kind in (ADDRESSES_6, TARGETS) if ":" in one else (ADDRESSES,):
                            added.get(kind, set()).add(f"{name} . {one}")
        # A dump may miss a device while others are added or removed.
        ended = {name for name in present[DEVICES] - devices.keys() if not _index(name)}
        changes = []
        for name, kind in self._sets.items():
            gone = tuple(one for one in present[name] if one.partition(" ")[0] in ended)
            if gone or added[name]:
                removed = tuple(_nft_syntax(name, element) for element in gone)
                new = {_nft_syntax(name, element): "" for element in added[name]}
                changes.append(ElementChange(name, f"set {name} {kind}", removed, new))
        change = TableChange({}, {}, (), tuple(changes), (), ())
        return "".join(f"{line}\n" for line in transaction.steps(change, f"{FAMILY} {TABLE}"))


def _nft_syntax(set_name: str, element: str) -> str:
    """Quotes an element's interface name, which may be a keyword of nft. Raw payloads are written as integers."""
    interface, separator, address = element.partition(" . ")
    return f'"{interface}"{separator}{hex(int(ip_address(address))) if set_name == TARGETS else address}'


def _elements(kernel: socket.socket, name: str) -> Iterator[str]:
    """Yields a set's elements in nft syntax. Raises FileNotFoundError if the set does not exist."""
    head = struct.pack("!BBH", FAMILIES[FAMILY], 0, 0)
    for _, response in dump(kernel, ELEMENTS, head, text(1, TABLE) + text(2, name)):
        for _, element in attributes(response.get(3, b"")):
            key = parts(parts(element)[1])[1]
            device, rest = key[:16].rstrip(b"\0").decode(), key[16:]
            if name == MAC_ADDRESSES:
                yield f"{device} . {rest[:6].hex(':')}"
            else:
                yield f"{device} . {ip_address(rest)}" if rest else device


def _devices(kernel: socket.socket, bridge: str) -> Iterator[tuple[str, Attributes]]:
    master = _index(bridge)  # the bridge is created with the first pod
    wanted = attribute(_MASTER, struct.pack("=I", master))
    for _, link in dump(kernel, _GET_LINKS, bytes(16), wanted) if master else ():
        if b'"' not in link[_NAME]:  # nft cannot quote such a name, and CNI never chooses one
            yield link[_NAME].rstrip(b"\0").decode(), link


def _index(device: str) -> int:
    """Returns an interface's index, or 0 if it does not exist."""
    try:
        return socket.if_nametoindex(device)
    except OSError:
        return 0


def _veth_peer_addresses(kernel: socket.socket, device: Attributes) -> tuple[list[str], list[str]]:
    """Returns the MAC and IP addresses of the pod's end of a veth pair."""
    if _NAMESPACE not in device or _OTHER_END not in device:
        return [], []
    space, index = device[_NAMESPACE], device[_OTHER_END]
    links = dump(kernel, _GET_LINKS, bytes(16), attribute(_LINKS_OF, space))
    try:
        macs = [link[_HARDWARE].hex(":") for head, link in links if head[4:8] == index]
        found = list(dump(kernel, _GET_ADDRESSES, bytes(8), attribute(_ADDRESSES_OF, space)))
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        return [], []  # the pod has just ended, and its namespace with it
    # Only IPv4 addresses have IFA_LOCAL, which takes precedence.
    return macs, [str(ip_address(one.get(_LOCAL) or one[_ADDRESS])) for head, one in found if head[4:8] == index]
