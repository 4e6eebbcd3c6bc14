"""Keeps a lost node IP on the loopback interface, so that a host that is offline or on another network can still
reach its cluster.

Linux would reply to ARP requests for a loopback address on all interfaces, although on another network it may belong to
another host. So the address gets scope `host`, for which `arp_ignore` = 3 suppresses replies (Linux ip-sysctl).
Linux takes the higher one of an interface's value and that of `all`, and 1 and 2 are stricter than 3. So each interface
is changed by itself, and only if it has the default.
IPv6 needs nothing of the kind: it only replies on the interface that has the address.
"""

import logging
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from component_base import host_addresses, links
from component_base.durability import write_file
from component_base.host_addresses import FALLBACK_LABEL, FALLBACK_METRIC, Owner
from component_base.processes import read_text_or_empty
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.node.host import node_ip

log = logging.getLogger(__name__)

INTERFACE_SYSCTLS = Path("/proc/sys/net/ipv4/conf")
#: The file that lists the interfaces whose `arp_ignore` skiff has changed. It exists with any IPv4 fallback address.
ARP_RECORD = "changed-arp-ignore"


def reconcile(layout: Layout, node_ips: Collection[str] = ()) -> list[str]:
    """Adds those of `node_ips` to loopback that no interface has, and removes other fallback addresses. Takes a few
    milliseconds.

    Returns the addresses that are now kept. Raises CommandError if the host forbids it, as some containers do.
    """
    addresses = host_addresses.read()
    present = {address.ip: address for address in addresses if address.owner is Owner.FALLBACK}
    lost = [ip for ip in node_ips if not node_ip.is_assigned(ip, addresses)]
    record = layout.run / ARP_RECORD
    if any(":" not in ip for ip in present) and not record.exists():
        _add_to_record(record, ["all"])  # an earlier version has added the address, and it changed `all`
    for ip in present.keys() - lost:
        with suppress(OSError):  # another process may have removed it
            links.run_ip("address", "delete", str(present[ip].subnet), "dev", "lo")
        log.info("removed fallback address %s from the loopback interface", ip)
    if not any(":" not in ip for ip in lost):
        _restore_arp_ignore(record)
    for ip in lost:
        prefix = f"this host has lost its node IP {ip} and"
        try:
            if ":" not in ip:
                _raise_arp_ignore(record)
            if ip not in present:
                _add(ip)
                log.warning("%s keeps it on the loopback interface; see `skiff doctor`", prefix)
        except OSError as error:
            raise CommandError(f"{prefix} cannot add it to the loopback interface: {error}") from None
    return lost


def _add(ip: str) -> None:
    """Adds an address that the kernel does not choose as the source for other hosts. Another process may do so, too."""
    if ":" in ip:
        options = ["metric", str(FALLBACK_METRIC), "preferred_lft", "0", "nodad", "noprefixroute"]
    else:
        options = ["scope", "host", "label", FALLBACK_LABEL]
    links.run_ip("address", "replace", ip, "dev", "lo", *options)


def _arp_ignore(interface: str) -> Path:
    return INTERFACE_SYSCTLS / interface / "arp_ignore"


def _raise_arp_ignore(record: Path) -> None:
    """Sets `arp_ignore` to 3 on the interfaces that would reply, and first adds them to `record`. Raises OSError."""
    replying = []
    if _arp_ignore("all").read_text().strip() == "0":
        names = [link.name for link in links.all_links()]
        replying = [name for name in names if read_text_or_empty(_arp_ignore(name)).strip() == "0"]
    _add_to_record(record, replying)
    for name in replying:
        with suppress(FileNotFoundError):  # the interface is gone
            _arp_ignore(name).write_text("3")


def _add_to_record(record: Path, interfaces: Collection[str]) -> None:
    with suppress(OSError):  # a full disk must not keep the node from its address
        write_file(record, "\n".join(sorted({*read_text_or_empty(record).split(), *interfaces})).encode(), 0o644)


def _restore_arp_ignore(record: Path) -> None:
    """Resets the interfaces in `record`, unless the owner has changed them since."""
    for name in read_text_or_empty(record).split():
        with suppress(OSError):  # the interface is gone
            if _arp_ignore(name).read_text().strip() == "3":
                _arp_ignore(name).write_text("0")
    with suppress(OSError):
        record.unlink()
