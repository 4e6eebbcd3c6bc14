"""Connects this machine to the lab's LAN, as its gateway."""

import shutil
import subprocess
from pathlib import Path

from tests.support.hosts.network import Lan

#: This machine's end of the veth pair, and the last octet of its address.
VETH_NAME, GATEWAY_OCTET = "skiff-lab", 254


def ip(args: str, check: bool = True) -> None:
    subprocess.run(["ip", *args.split()], check=check, capture_output=True)


def add_uplink(lan: Lan) -> None:
    ip(f"link add {VETH_NAME} type veth peer name uplink netns {lan.switch.namespace}")
    lan.switch.ip("link set uplink master lan up")
    ip(f"address add {lan.net}.{GATEWAY_OCTET}/24 dev {VETH_NAME}")
    ip(f"link set {VETH_NAME} up")
    # NAT through this machine, so that the hosts can pull images.
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    rule = f'ip saddr {lan.net}.0/24 oifname != "{VETH_NAME}" masquerade'
    chain = f"chain out {{ type nat hook postrouting priority srcnat; {rule}; }}"
    subprocess.run(["nft", f"table ip {VETH_NAME} {{ {chain}; }}"], check=True, capture_output=True)
    _change_forward_rules("-I")


def remove_uplink() -> None:
    """Reverts what `add_uplink` has changed on this machine, except net.ipv4.ip_forward, which others may need."""
    ip(f"link delete {VETH_NAME}", check=False)
    subprocess.run(["nft", "delete", "table", "ip", VETH_NAME], check=False, capture_output=True)
    _change_forward_rules("-D")


def _change_forward_rules(action: str) -> None:
    """Inserts (-I) or deletes (-D) rules that accept the lab's traffic, which Docker's firewall, for one, would
    drop.
    """
    for direction in ("-i", "-o") if shutil.which("iptables") else ():
        rule = ["iptables", "-w", action, "FORWARD", direction, VETH_NAME, "-j", "ACCEPT"]
        subprocess.run(rule, check=False, capture_output=True)
