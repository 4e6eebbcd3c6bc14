"""Keeps a lost node IP on the loopback interface, so that a laptop that is offline or on another network can still
reach its cluster.

`skiff up` moves the cluster to the host's new address. Where other nodes depend on that, the supervisor runs it
automatically; see `periodic_tasks.follow_address`.

Linux would reply to ARP requests for a loopback address on all interfaces, although on another network it may belong to
another host. So the address gets scope `host`, for which `arp_ignore` = 3 suppresses replies (Linux ip-sysctl).
"""

import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path

from component_base import links
from component_base.clock import Clock
from component_base.hosts import default_route_ip, is_local_ip
from skiff.errors import CommandError
from skiff.node.host import interfaces

log = logging.getLogger(__name__)

#: The label of a fallback address.
LABEL = "lo:kept"
#: The node IP of a cluster that is created without any network. RFC 2544 reserves it, so no real host has it.
OFFLINE_IP = "198.19.255.1"
POLL_SECONDS = 5.0
ARP_IGNORE = Path("/proc/sys/net/ipv4/conf/all/arp_ignore")


async def maintain(
    addresses: Sequence[str],
    clock: Clock,
    on_new_address: Callable[[], Awaitable[object]] | None = None,
    interface: str = "",
) -> None:
    """Keeps the node IP on the loopback interface whenever the host has lost that address. Runs until cancelled, or
    until the host forbids the change.

    Calls `on_new_address` once the host has had a different address for two polls. Ignores IPv6 addresses. If
    `interface` is set, only an address on it counts.
    """
    address = next((ip for ip in addresses if ":" not in ip), "")
    new_address = ""
    may_be_fallback = True  # left over from an earlier run
    while address:
        if may_be_fallback or not is_local_ip(address):
            try:
                may_be_fallback = reconcile(address)
            except CommandError as error:
                log.warning("%s", error)
                return
            previous = new_address
            new_address = _replacement(interface) if may_be_fallback else ""
            if new_address and new_address == previous and on_new_address is not None:
                await on_new_address()
        await clock.sleep(POLL_SECONDS)


def _replacement(interface: str) -> str:
    return interfaces.interface_address(interface) if interface else default_route_ip()


def reconcile(address: str = "") -> bool:
    """Adds `address` to loopback if no interface has it, and removes other fallback addresses. Takes a few
    milliseconds.

    Returns whether the fallback is in use. Raises CommandError if the host forbids it, as some containers do.
    """
    assigned = _list_addresses()
    fallbacks = {ip for ip, label in assigned if label == LABEL}
    desired = "" if any(ip == address and label != LABEL for ip, label in assigned) else address
    for ip in fallbacks - {desired}:
        with suppress(OSError):  # another process may have removed it
            links.run_ip("address", "delete", f"{ip}/32", "dev", "lo")
        log.info("removed fallback address %s from the loopback interface", ip)
    if desired and desired not in fallbacks:
        prefix = f"this host has lost its node IP {desired} and"
        try:
            _swap_arp_ignore("0", "3")
            links.run_ip("address", "add", f"{desired}/32", "dev", "lo", "scope", "host", "label", LABEL)
        except OSError as error:
            raise CommandError(f"{prefix} cannot add it to the loopback interface: {error}") from None
        log.warning("%s keeps it on the loopback interface; see `skiff doctor`", prefix)
    elif fallbacks and not desired:
        _swap_arp_ignore("3", "0")
    return bool(desired)


def is_fallback(address: str) -> bool:
    return (address, LABEL) in _list_addresses()


def _swap_arp_ignore(expected: str, value: str) -> None:
    """Sets `arp_ignore` to `value` only if it is `expected`, to preserve custom settings."""
    if ARP_IGNORE.read_text().strip() == expected:
        ARP_IGNORE.write_text(value)


def _list_addresses() -> set[tuple[str, str]]:
    """Returns the host's IPv4 addresses with their labels, usually interface names."""
    return {(address.ip, address.label) for address in links.addresses() if ":" not in address.ip}
