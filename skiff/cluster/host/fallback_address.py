"""A host that loses the cluster's address keeps it for itself: a laptop without a network, or in another one, still has
its cluster. `skiff up` gives the cluster the host's new address, under which others reach it. A worker is there for
others, so the supervisor runs that by itself.

The address goes to the loopback device, where Linux would answer ARP requests for it on all devices. In another network
it may be somebody else's, so it has the scope `host`, for which `arp_ignore` = 3 forbids answers (Linux, ip-sysctl).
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

#: Marks an address that is kept.
LABEL = "lo:kept"
#: The node IP of a cluster that is created without any network. RFC 2544 reserves it, so no real host has it.
OFFLINE_IP = "198.19.255.1"
POLL_SECONDS = 5.0
ARP_IGNORE = Path("/proc/sys/net/ipv4/conf/all/arp_ignore")


async def keep(
    addresses: Sequence[str], clock: Clock, move: Callable[[], Awaitable[object]] | None = None, interface: str = ""
) -> None:
    """Forever, or until the host does not let it. `move` is called when the host has had another address for some
    seconds. IPv6 addresses are left alone. If `interface` is set, only an address on it counts.
    """
    address, other = next((one for one in addresses if ":" not in one), ""), ""
    may_be_kept = True  # since an earlier start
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
    """Keeps this address if no device has it, and no other. Returns whether it is kept. Takes a few milliseconds.

    Raises SettingsError if the host does not let it, as some containers.
    """
    listed = _listed()
    kept = {one for one, label in listed if label == LABEL}
    wanted = "" if any(one == address and label != LABEL for one, label in listed) else address
    for one in kept - {wanted}:
        _ip("delete", one)
        log.info("%s is no longer kept for this host alone", one)
    if wanted and wanted not in kept:
        loss = f"this host has lost {wanted}, its cluster's address, and"
        try:
            _answer("0", "3")
            _ip("add", wanted, "scope", "host", "label", LABEL)
        except OSError as error:
            raise SettingsError(f"{loss} cannot keep it: {error}") from None
        log.warning("%s keeps it for itself; see `skiff doctor`", loss)
    elif kept and not wanted:
        _answer("3", "0")
    return bool(wanted)


def is_kept(address: str) -> bool:
    return (address, LABEL) in _listed()


def _answer(before: str, after: str) -> None:
    """Leaves other settings alone."""
    if ARP_IGNORE.read_text().strip() == before:
        ARP_IGNORE.write_text(after)


def _listed() -> set[tuple[str, str]]:
    """The host's IPv4 addresses with their labels, which are devices as a rule. pyroute2, by which kube_proxy holds
    others, would stay in the supervisor's memory.
    """
    done = subprocess.run(["ip", "-json", "-4", "address"], capture_output=True, check=False)
    links = json.loads(done.stdout or "[]")
    return {(one["local"], one.get("label", "")) for link in links for one in link.get("addr_info", ())}


def _ip(verb: str, address: str, *more: str) -> None:
    command = ["ip", "address", verb, f"{address}/32", "dev", "lo", *more]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode and verb == "add":
        raise OSError(done.stderr.strip())
