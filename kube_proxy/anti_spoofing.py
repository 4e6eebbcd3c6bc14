"""Stops this node's pods from spoofing source IP and MAC addresses, which NetworkPolicies and other pods trust.

One end of a pod's veth pair is on the pod bridge. The kubelet announces a pod before its containers start, while the
other end still has the addresses from CNI. The nftables table keeps them across proxy restarts. Traffic from interfaces
without an entry passes.

Pods have link-local IPv6 addresses even in an IPv4 cluster. No policy can select those, so link-local traffic between
pods is dropped, except for neighbour discovery.
"""

import asyncio
import logging
import socket
import struct
from collections.abc import Iterator, Set
from ipaddress import ip_address

from component_base import links
from component_base.clock import Clock
from component_base.netlink_messages import (
    FAMILIES,
    NETFILTER,
    connect,
    dump,
    iter_attributes,
    parse_attributes,
    string_attr,
)
from component_base.nft_monitor import watch_chain
from component_base.safeguards import Safeguard
from component_base.tasks import wait_at_most
from kube_proxy.nft import GET_SET_ELEMENTS, NftablesClient, NftError
from kube_proxy.rules import transaction
from kube_proxy.rules.desired_table import ElementChange, TableChange

log = logging.getLogger(__name__)

FAMILY, TABLE = "bridge", "pod-senders"
RESYNC_SECONDS = 30.0
DEVICES, MAC_ADDRESSES, ADDRESSES = "pods-devices", "pods-cards", "pods-addresses"
#: The same addresses in two sets, since nft has no keyword for the target address of a neighbour advertisement.
ADDRESSES_6, ND_TARGETS = "pods-addresses-6", "pods-targets-6"
SETS = {
    DEVICES: "{ type ifname ; }",
    MAC_ADDRESSES: "{ type ifname . ether_addr ; }",
    ADDRESSES: "{ type ifname . ipv4_addr ; }",
}
SETS_6 = dict.fromkeys((ADDRESSES_6, ND_TARGETS), "{ type ifname . ipv6_addr ; }")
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
    f"icmpv6 type nd-neighbor-advert iifname . @th,64,128 != @{ND_TARGETS} drop",
    "icmpv6 type { nd-router-advert, nd-redirect } drop",
)
_ALLOW_NDP = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept"
FORWARD_RULES_6 = (_ALLOW_NDP, "ip6 saddr fe80::/10 drop", "ip6 daddr fe80::/10 drop")
FORWARD_RULES = (f"iifname @{DEVICES} ether type ip6 drop",)


def table_script(v6: bool) -> str:
    """Returns the nft script that creates the anti-spoofing table. `v6`: pods have IPv6 addresses."""
    lines = [f"add table {FAMILY} {TABLE}"]
    sets = SETS | SETS_6 | {ND_TARGETS: "{ typeof iifname . @th,64,128 ; }"} if v6 else SETS
    lines += [f"add set {FAMILY} {TABLE} {name} {set_type}" for name, set_type in sets.items()]
    from_pods, forward = (RULES + RULES_6, FORWARD_RULES_6) if v6 else (RULES, FORWARD_RULES)
    for name, hook, rules in (("from-pods", "prerouting", from_pods), ("between-pods", "forward", forward)):
        chain = f"{FAMILY} {TABLE} {name}"
        lines += [f"add chain {chain} {{ type filter hook {hook} priority -300 ; }}", f"flush chain {chain}"]
        lines += [f"add rule {chain} {rule}" for rule in rules]
    return "\n".join([*lines, ""])


DELETE_TABLE_SCRIPT = f"add table {FAMILY} {TABLE}\ndelete table {FAMILY} {TABLE}\n"


class AntiSpoofingFilter:
    def __init__(self, nft: NftablesClient, bridge: str, families: Set[str]) -> None:
        """`families` are the pods' IP families as nft names them: `ip`, `ip6`."""
        self._nft = nft
        self._bridge = bridge
        self._families = families
        self._script = table_script("ip6" in families)
        self._sets = SETS | SETS_6 if "ip6" in families else SETS
        self._lock = asyncio.Lock()
        self._last_error = ""

    async def run(self, clock: Clock) -> None:
        """Keeps the anti-spoofing nftables table in sync until cancelled, since pods exit and other software may delete
        the table.
        """
        flushed = asyncio.Event()
        async with asyncio.TaskGroup() as group:
            group.create_task(watch_chain(TABLE, "from-pods", flushed.set))
            while True:
                flushed.clear()
                await self.sync()
                await wait_at_most(RESYNC_SECONDS, flushed, clock)

    async def sync(self) -> None:
        """Updates the anti-spoofing nftables table to match the pod interfaces that are currently on the pod bridge."""
        async with self._lock:
            try:
                with Safeguard.ANTI_SPOOFING.applying():
                    await self._write_table()
                self._last_error = ""
            except (NftError, OSError) as error:
                if str(error) != self._last_error:
                    log.error("failed to sync anti-spoofing rules; pods can spoof addresses: %s", error)
                self._last_error = str(error)

    async def _write_table(self) -> None:
        if not await self._nft.has_table(FAMILY, TABLE):
            await self._nft.apply(self._script)
        try:
            script = await asyncio.to_thread(self._sync_sets)
        except FileNotFoundError:
            await self._nft.apply(self._script)
            script = await asyncio.to_thread(self._sync_sets)
        if script:
            await self._nft.apply(script)

    def _sync_sets(self) -> str:
        """Returns the nft script that updates the sets, or "" if they are current."""
        with connect(NETFILTER) as sock:
            current = {name: set(_list_set_elements(sock, name)) for name in self._sets}
        # nft cannot quote a name with a quotation mark, and CNI never chooses one.
        devices = {name: peer for name, peer in links.bridge_ports(self._bridge).items() if '"' not in name}
        added: dict[str, set[str]] = {name: set() for name in self._sets}
        for name in devices.keys() - current[DEVICES]:
            mac = links.mac_address(devices[name])
            addresses = [address.ip for address in links.addresses(devices[name])]
            families = {"ip6" if ":" in address else "ip" for address in addresses if address[:4] != "fe80"}
            if mac and self._families <= families:  # otherwise CNI is not ready, or the pod has exited
                added[DEVICES].add(name)
                added[MAC_ADDRESSES].add(f"{name} . {mac}")
                for address in addresses:
                    for kind in (ADDRESSES_6, ND_TARGETS) if ":" in address else (ADDRESSES,):
                        added.get(kind, set()).add(f"{name} . {address}")
        # A dump may miss a device while others are added or removed.
        removed_devices = {name for name in current[DEVICES] - devices.keys() if not links.index_of(name)}
        changes = []
        for name in self._sets:
            stale = tuple(element for element in current[name] if element.partition(" ")[0] in removed_devices)
            if stale or added[name]:
                removed = tuple(_nft_syntax(name, element) for element in stale)
                new = {_nft_syntax(name, element): "" for element in added[name]}
                changes.append(ElementChange(name, removed, new))
        change = TableChange({}, {}, (), tuple(changes), (), ())
        return "".join(f"{line}\n" for line in transaction.change_commands(change, f"{FAMILY} {TABLE}"))


def _nft_syntax(set_name: str, element: str) -> str:
    """Quotes an element's interface name, which may be a keyword of nft. Raw payloads are written as integers."""
    interface, separator, address = element.partition(" . ")
    return f'"{interface}"{separator}{hex(int(ip_address(address))) if set_name == ND_TARGETS else address}'


def _list_set_elements(sock: socket.socket, name: str) -> Iterator[str]:
    """Yields a set's elements in nft syntax. Raises FileNotFoundError if the set does not exist."""
    header = struct.pack("!BBH", FAMILIES[FAMILY], 0, 0)
    for _, response in dump(sock, GET_SET_ELEMENTS, header, string_attr(1, TABLE) + string_attr(2, name)):
        for _, element in iter_attributes(response.get(3, b"")):
            key = parse_attributes(parse_attributes(element)[1])[1]
            device = key[:16].rstrip(b"\0").decode()
            rest = key[16:]
            if name == MAC_ADDRESSES:
                yield f"{device} . {rest[:6].hex(':')}"
            else:
                yield f"{device} . {ip_address(rest)}" if rest else device
