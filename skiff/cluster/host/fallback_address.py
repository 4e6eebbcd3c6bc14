"""Keeps a lost node IP on the loopback interface, so that a laptop that is offline or on another network can still
reach its cluster.

`skiff up` moves the cluster to the host's new address. A worker must be reachable, so there the supervisor runs it
automatically.

Linux would reply to ARP requests for a loopback address on all interfaces, although on another network it may belong to
another host. So the address gets scope `host`, for which `arp_ignore` = 3 suppresses replies (Linux ip-sysctl).
"""

import json
import logging
import subprocess
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from component_base.clock import Clock
from component_base.hosts import has_address, outward_address
from skiff.cluster.config.settings import SettingsError
from skiff.cluster.host import interfaces

log = logging.getLogger(__name__)

#: The label of a fallback address.
LABEL = "lo:kept"
#: The node IP of a cluster that is created without any network. RFC 2544 reserves it, so no real host has it.
OFFLINE_IP = "198.19.255.1"
POLL_SECONDS = 5.0
ARP_IGNORE = Path("/proc/sys/net/ipv4/conf/all/arp_ignore")


async def keep(
    addresses: Sequence[str], clock: Clock, move: Callable[[], Awaitable[object]] | None = None, interface: str = ""
) -> None:
    """Maintains the fallback address until cancelled, or until the host forbids it.

    Calls `on_new_address` once the host has had a different address for two polls. Ignores IPv6 addresses. If `interface` is set, only an address on it counts.
    """
    address, other = next((one for one in addresses if ":" not in one), ""), ""
    may_be_kept = True  # left over from an earlier run
    while address:
        if may_be_kept or not has_address(address):
            try:
                may_be_kept = settle(address)
            except SettingsError as error:
                log.warning("%s", error)
                return
            before, other = other, _replacement(interface) if may_be_kept else ""
            if other and other == before and move is not None:
                await move()
        await clock.sleep(POLL_SECONDS)


def _replacement(interface: str) -> str:
    return interfaces.address_of(interface) if interface else outward_address()


def settle(address: str = "") -> bool:
    """Adds `address` to loopback if no interface has it, and removes other fallback addresses. Takes a few
    milliseconds.

    Returns whether the fallback is in use. Raises SettingsError if the host forbids it, as some containers do.
    """
    listed = _listed()
    kept = {one for one, label in listed if label == LABEL}
    wanted = "" if any(one == address and label != LABEL for one, label in listed) else address
    for one in kept - {wanted}:
        _ip("delete", one)
        log.info("removed fallback address %s from the loopback interface", one)
    if wanted and wanted not in kept:
        loss = f"this host has lost its node IP {wanted} and"
        try:
            _answer("0", "3")
            _ip("add", wanted, "scope", "host", "label", LABEL)
        except OSError as error:
            raise SettingsError(f"{loss} cannot add it to the loopback interface: {error}") from None
        log.warning("%s keeps it on the loopback interface; see `skiff doctor`", loss)
    elif kept and not wanted:
        _answer("3", "0")
    return bool(wanted)


def is_kept(address: str) -> bool:
    return (address, LABEL) in _listed()


def _answer(before: str, after: str) -> None:
    """Sets `arp_ignore` to `value` only if it is `expected`, to preserve custom settings."""
    if ARP_IGNORE.read_text().strip() == before:
        ARP_IGNORE.write_text(after)


def _listed() -> set[tuple[str, str]]:
    """Returns the host's IPv4 addresses with their labels, usually interface names.

    Runs `ip`, since importing pyroute2 would increase the supervisor's memory use.
    """
    done = subprocess.run(["ip", "-json", "-4", "address"], capture_output=True, check=False)
    links = json.loads(done.stdout or "[]")
    return {(one["local"], one.get("label", "")) for link in links for one in link.get("addr_info", ())}


def _ip(verb: str, address: str, *more: str) -> None:
    command = ["ip", "address", verb, f"{address}/32", "dev", "lo", *more]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode and verb == "add":
        raise OSError(done.stderr.strip())
