"""Runs the real ufw, firewalld, nft and iptables as the firewall of a test host.

Each host's ufw and firewalld have a mount namespace with copies of their configuration, and a D-Bus of their own.
"""

import shutil
import subprocess
from pathlib import Path

from tests.e2e.cluster import eventually, need
from tests.networks.topology import Topology
from tests.support.hosts.host import Host

NFTABLES = """table inet filter {
    chain input { type filter hook input priority 0; policy drop; iif lo accept; ct state established,related accept; }
    chain forward { type filter hook forward priority 0; policy drop; }
}"""
#: Accepting policies with a final REJECT, as in some clouds' images.
IPTABLES = """iptables -A INPUT -i lo -j ACCEPT
iptables -A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
iptables -A INPUT -j REJECT --reject-with icmp-host-prohibited
iptables -A FORWARD -j REJECT --reject-with icmp-host-prohibited"""
_NETNS_ID = "$(stat -Lc %i /proc/self/ns/net)"


def write_wrappers(directory: Path) -> None:
    """Writes `ufw` and `firewall-cmd` for PATH. They enter the mount namespace of the host on which they are called."""
    for name in ("ufw", "firewall-cmd"):
        script = (
            f'#!/bin/sh -e\npid=$(cat {directory}/{_NETNS_ID})\nexec nsenter -m -t $pid {shutil.which(name)} "$@"\n'
        )
        if shutil.which(name):
            (directory / name).write_text(script)
            (directory / name).chmod(0o755)


def enable(name: str, net: Topology, host: Host, wrappers: Path) -> None:
    """Turns a firewall on, with defaults that deny incoming and forwarded traffic."""
    if name == "nftables":
        host.nft(NFTABLES)
    elif name == "iptables":
        host.sh(IPTABLES)
    elif name == "ufw":
        _isolate(name, net, host, wrappers, "exec sleep infinity")
        host.sh("ufw logging off; ufw --force enable")
    else:
        daemons = "mkdir /run/dbus; dbus-daemon --system --fork; exec firewalld --nofork --nopid"
        _isolate(name, net, host, wrappers, daemons)
        eventually(lambda: host.sh("firewall-cmd --state"), "firewalld runs", 60, pause=1)


def _isolate(name: str, net: Topology, host: Host, wrappers: Path, command: str) -> None:
    need(shutil.which(name) is not None, f"{name} is not installed; `make setup` does not install firewalls")
    script = f"""mount -t tmpfs none /run; mount -t tmpfs none /var/log
        cp -a /etc/{name} /run/config; mount --bind /run/config /etc/{name}; echo ready; {command}"""
    # The PID namespace ends all daemons together with this process.
    unshare = ["unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", script]
    process = net.enter_context(
        subprocess.Popen(["ip", "netns", "exec", host.namespace, *unshare], stdout=subprocess.PIPE)
    )
    net.callback(process.kill)
    assert process.stdout is not None
    assert process.stdout.readline() == b"ready\n"
    host.sh(f"echo {process.pid} > {wrappers}/{_NETNS_ID}")
