"""Ends what a cluster has left running: services, containers, network. Recognises its own by their marks."""

import asyncio
import contextlib
import os
import shlex
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from component_base import mount_table
from component_base.processes import children, end_foreign, wait_for_foreign
from kube_proxy.entry import PROTOCOL, http_proxy_pid
from kube_proxy.held_addresses import HeldAddresses
from kubelet.entry import BRIDGE, COMMENT, NETWORK
from skiff.cluster.config.settings import Layout
from skiff.cluster.host import fallback_address
from skiff.cluster.supervisor import status

CGROUPS = Path("/sys/fs/cgroup")
PATIENCE_SECONDS = 10.0
TABLES = (
    *((family, name) for family in ("ip", "ip6") for name in ("kube-proxy", "network-policies")),
    ("bridge", "pod-senders"),
)


def end_services(layout: Layout) -> None:
    """Ends services that a killed supervisor has left, and what services leave running."""
    end_http_proxy(layout)
    for process in reversed(status.processes(layout.status)):
        if status.is_running(process.pid, process.argv):
            asyncio.run(end_foreign(process.pid, PATIENCE_SECONDS))


def end_http_proxy(layout: Layout) -> None:
    """kube_proxy leaves HAProxy running, since it may only be restarted itself."""
    if pid := http_proxy_pid(layout.http_proxy):
        asyncio.run(end_foreign(pid, PATIENCE_SECONDS))


def end_containers(layout: Layout, grace_seconds: float) -> None:
    """Ends the shims of our containerd with their containers, then removes the mounts below our folders.

    Databases and others that handle SIGTERM get so much time to end by themselves.
    """
    shims = shims_of(layout)
    if grace_seconds:
        ask_to_end([pid for shim in shims for pid in children(shim)], grace_seconds)
    for shim in shims:
        group = [*_descendants(shim), shim]
        for pid in group:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        _wait_gone(group)
    remove_cgroups(layout)
    remove_host_ports()
    # Another node answers for these now.
    for v6 in (False, True):
        HeldAddresses(v6).reconcile(())
    fallback_address.settle()
    unmount_below(layout.run)
    unmount_below(layout.state)


def remove_cgroups(layout: Layout, root: Path = CGROUPS) -> None:
    """Removes the cgroups of our pods, by their ids, after their containers have ended. Non-empty ones stay."""
    pods = [folder.name for folder in (layout.kubelet / "pods").glob("*")]
    tops = [top for above in ("", "*/", "*/*/") for top in root.glob(f"{above}kubepods")]  # controller, --cgroup-root
    for parent in [parent for top in tops for parent in (top, *top.glob("*"))]:
        for pod in pods:
            for folder, _, _ in os.walk(parent / f"pod{pod}", topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(folder)


def shims_of(layout: Layout) -> list[int]:
    marks = {str(layout.containerd_state), str(layout.containerd_socket)}
    lines = ((int(name), status.command_line(int(name))) for name in os.listdir("/proc") if name.isdigit())
    return [pid for pid, words in lines if marks.intersection(words) and "containerd-shim" in words[0]]


def ask_to_end(pids: Sequence[int], seconds: float) -> None:
    """SIGTERM only to those that handle it: the first process of a container ignores it otherwise."""
    asked = [pid for pid in pids if _handles_sigterm(pid)]
    for pid in asked:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)
    _wait_gone(asked, seconds)


def _handles_sigterm(pid: int) -> bool:
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/status").read_text().splitlines():
            if line.startswith("SigCgt:"):
                return bool(int(line.split()[1], 16) >> (signal.SIGTERM - 1) & 1)
    return False


def _descendants(pid: int) -> list[int]:
    return [each for child in children(pid) for each in (child, *_descendants(child))]


def _wait_gone(pids: Sequence[int], seconds: float = PATIENCE_SECONDS) -> None:
    async def wait() -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await asyncio.gather(*map(wait_for_foreign, pids))

    asyncio.run(wait())


def unmount_below(folder: Path) -> None:
    """Deepest first; busy mounts are detached. The folder may be reached through a link."""
    mounts = mount_table.points_below(os.path.realpath(folder), mount_table.read())
    for point in sorted(mounts, key=len, reverse=True):
        subprocess.run(["umount", "-l", point], check=False, capture_output=True)


def remove_network() -> None:
    """Removes the bridge, our nftables tables, routes and rules; all are created again when needed."""
    subprocess.run(["ip", "link", "delete", BRIDGE], check=False, capture_output=True)
    for family, name in TABLES:
        subprocess.run(["nft", "delete", "table", family, name], check=False, capture_output=True)
    for version in ("-4", "-6"):
        subprocess.run(["ip", version, "route", "flush", "proto", str(PROTOCOL)], check=False, capture_output=True)
    for rule in _rules("filter", "FORWARD"):
        if COMMENT in rule:
            _iptables("filter", "-D", *rule)


def remove_host_ports() -> None:
    """Removes CNI's rules for host ports of ended pods, which would redirect those ports to nowhere."""
    for rule in _rules("nat", "CNI-HOSTPORT-DNAT"):
        if any(word.startswith(f'dnat name: "{NETWORK}"') for word in rule):
            of_pod = rule[-1]
            _iptables("nat", "-D", *rule)
            _iptables("nat", "-F", of_pod)
            _iptables("nat", "-X", of_pod)


def _rules(table: str, chain: str) -> list[list[str]]:
    """Each rule as arguments for `iptables -D`; empty if the chain does not exist."""
    listed = _iptables(table, "-S", chain).splitlines()
    return [shlex.split(line)[1:] for line in listed if line.startswith("-A")]


def _iptables(table: str, *words: str) -> str:
    """The command's output, "" if it fails or is not installed: such a host has no rules to remove."""
    command = ["iptables", "-w", "-t", table, *words]
    try:
        return subprocess.run(command, check=False, capture_output=True, text=True).stdout
    except FileNotFoundError:
        return ""
