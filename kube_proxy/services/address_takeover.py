"""Takes over pool addresses from other nodes without breaking the requests in flight.

Once this node has announced an address, it also gets the packets of connections that only the previous node's conntrack
knows, and would reset them. So for a while it passes them on unchanged. The previous node responds directly.

The rules have a table of their own, so that a kernel without nft_dup loses nothing else.
"""

import asyncio
import logging
import math
import socket
from collections.abc import Mapping

from component_base.clock import Clock
from component_base.links import RouteSocket
from contracts.load_balancers import DRAIN_SECONDS
from kube_proxy.entry import TAKEOVER_TABLE
from kube_proxy.nft import NftablesClient, NftError
from kube_proxy.rules import transaction
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.services.load_balancer_ips import LoadBalancerIPs

log = logging.getLogger(__name__)

ANNOUNCE_INTERVAL_SECONDS = 1.0
#: A packet that neither node knows travels between them until its TTL ends.
MAX_HOPS = 8
#: From linux/neighbour.h.
NUD_INCOMPLETE, NUD_FAILED = 0x01, 0x20


def forwarding_script(network: NetworkConfig, previous_nodes: Mapping[str, tuple[str, float]]) -> str:
    """Returns the transaction that replaces the table, or deletes it if there is nothing to forward.

    `previous_nodes` maps pool addresses to a node IP and the seconds after which the kernel stops forwarding to it.
    """
    delete = transaction.delete_script(network, TAKEOVER_TABLE)
    if not previous_nodes:
        return delete
    ip = network.family
    table = f"{ip} {TAKEOVER_TABLE}"
    ttl = "ip6 hoplimit" if network.v6 else "ip ttl"
    unknown = "tcp flags & syn == 0 ct state { new, invalid }"
    lines = [
        f"add table {table}",
        # After conntrack, and before any Service's rules.
        f"add chain {table} prerouting {{ type filter hook prerouting priority -120 ; }}",
        f"add set {table} addresses {{ type {network.address_type} ; flags timeout ; }}",
        f"add map {table} nodes {{ type {network.address_type} : {network.address_type} ; }}",
        f"add chain {table} pass-on",
        f"add rule {table} prerouting {ip} daddr @addresses {unknown} goto pass-on",
        f"add rule {table} pass-on {ttl} > {MAX_HOPS} {ttl} set {MAX_HOPS}",
        f"add rule {table} pass-on {ttl} > 1 dup to {ip} daddr map @nodes",
        f"add rule {table} pass-on drop",
    ]
    for address, (node_ip, seconds) in sorted(previous_nodes.items()):
        lines.append(f"add element {table} addresses {{ {address} timeout {math.ceil(seconds)}s }}")
        lines.append(f"add element {table} nodes {{ {address} : {node_ip} }}")
    return delete + "\n".join([*lines, ""])


def silent_neighbours(v6: bool) -> set[str]:
    """Returns the IPs whose ARP or NDP requests have had no reply. Unlike a probe, no firewall affects this. Blocks."""
    try:
        with RouteSocket() as kernel:
            entries = kernel.dump("neighbours", family=socket.AF_INET6 if v6 else socket.AF_INET)
            return {entry.get_attr("NDA_DST") for entry in entries if entry["state"] & (NUD_INCOMPLETE | NUD_FAILED)}
    except OSError:
        return set()


class AddressTakeover:
    """Looks after the pool addresses of one IP family during their first `DRAIN_SECONDS` on this node."""

    def __init__(self, addresses: LoadBalancerIPs, nft: NftablesClient, network: NetworkConfig, clock: Clock) -> None:
        self._addresses = addresses
        self._nft = nft
        self._network = network
        self._clock = clock
        #: The monotonic time at which the takeover of each address ends.
        self._deadlines: dict[str, float] = {}
        #: The node IP to which each address is forwarded.
        self._forwarded: dict[str, str] = {}
        self._is_active = asyncio.Event()
        self._lock = asyncio.Lock()

    async def begin(self, previous_nodes: Mapping[str, str]) -> None:
        """Starts to forward. Call it before the addresses are announced. Errors are logged.

        `previous_nodes` maps each new address to the IP of the node that had it, or to "".
        """
        async with self._lock:
            self._deadlines |= dict.fromkeys(previous_nodes, self._clock.monotonic() + DRAIN_SECONDS)
            self._is_active.set()
            if added := {address: node_ip for address, node_ip in previous_nodes.items() if node_ip}:
                await self._forward(self._forwarded | added)

    async def run(self) -> None:
        """Repeats the announcements and ends the forwarding, until cancelled.

        The first announcement may be lost, or be overridden by the previous node before that has removed the address.
        """
        while True:
            await self._is_active.wait()
            await self._clock.sleep(ANNOUNCE_INTERVAL_SECONDS)
            await asyncio.to_thread(self._addresses.announce_again, list(self._deadlines))
            # The clients of a node that is off should get their resets at once.
            lost = await asyncio.to_thread(silent_neighbours, self._network.v6) if self._forwarded else set()
            async with self._lock:
                now = self._clock.monotonic()
                self._deadlines = {address: end for address, end in self._deadlines.items() if end > now}
                remaining = {
                    address: node_ip
                    for address, node_ip in self._forwarded.items()
                    if address in self._deadlines and node_ip not in lost
                }
                if remaining != self._forwarded:
                    await self._forward(remaining)
                if not self._deadlines:
                    self._is_active.clear()

    async def _forward(self, previous_nodes: dict[str, str]) -> None:
        self._forwarded = previous_nodes
        now = self._clock.monotonic()
        timed = {address: (ip, max(1, self._deadlines[address] - now)) for address, ip in previous_nodes.items()}
        try:
            await self._nft.apply(forwarding_script(self._network, timed))
        except NftError as error:
            log.warning("connections to load balancer IPs that have moved here may be reset: %s", error)
