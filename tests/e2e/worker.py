"""A second node for the cluster of these tests: a network namespace and a state directory of its own, one cable
between.

cluster's namespace        skiff-e2e-lan          worker's namespace
eth0 ───────────────── end ── bridge ── port ───────────── eth0
"""

from __future__ import annotations

import re
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from tests.e2e.cluster import SKIFF, WITH_IPV6, Cluster

WORKER_IP = "10.89.77.2"
#: Like a cloud, the switch drops packets from pod addresses.
SOURCE_CHECK = """table bridge cloud {
    chain frames { type filter hook forward priority 0; ip saddr 10.244.0.0/16 drop; ip6 saddr fd00:10:244::/56 drop; }
}"""


@dataclass
class Worker:
    cluster: Cluster
    directory: Path
    name: str = "worker"
    address: str = WORKER_IP
    node: Cluster = field(init=False)

    def __post_init__(self) -> None:
        self.node = Cluster(self.directory, f"{self.cluster.namespace}-{self.name}")

    @property
    def lan(self) -> str:
        return f"{self.cluster.namespace}-lan"

    def connect(self) -> None:
        own, lan = self.node.namespace, self.lan
        for command in (
            f"ip netns add {lan}",
            f"ip netns add {own}",
            f"ip -n {lan} link add bridge type bridge",
            f"ip -n {lan} link set bridge up",
            f"ip -n {self.cluster.namespace} link set end netns {lan}",
            f"ip -n {lan} link set end master bridge up",
            f"ip -n {own} link set lo up",
            f"ip -n {lan} link add port type veth peer name eth0 netns {own}",
            f"ip -n {lan} link set port master bridge up",
            f"ip -n {own} address add {self.address}/24 dev eth0",
            f"ip -n {own} link set eth0 up",
            f"ip -n {own} route add default dev eth0",
            *([f"ip -n {own} address add fd89:77::2/64 dev eth0 nodad"] * WITH_IPV6),
        ):
            subprocess.run(command.split(), check=True, capture_output=True)
        subprocess.run(["ip", "netns", "exec", lan, "nft", "-f", "-"], input=SOURCE_CHECK, text=True, check=True)

    def disconnect(self) -> None:
        """Moves the end of the cable back to the cluster's namespace, so that the cluster continues without the
        worker.
        """
        for command in (
            f"ip -n {self.lan} link set end nomaster",
            f"ip -n {self.lan} link set end netns {self.cluster.namespace}",
            f"ip -n {self.cluster.namespace} link set end up",
            f"ip netns delete {self.node.namespace}",
            f"ip netns delete {self.lan}",
        ):
            subprocess.run(command.split(), check=False, capture_output=True)

    def join(self, *flags: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.node.skiff("join", *flags, check=check)

    def join_flags(self) -> list[str]:
        """The flags that `skiff token create` prints."""
        line = self.cluster.skiff("token", "create", "--ttl=10m").stdout
        found = re.fullmatch(r"skiff join (--server \S+) (--token \S+) (--ca-hash \S+)\n", line)
        assert found is not None, line
        return [word for part in found.groups() for word in part.split()]

    def lose_power(self) -> None:
        self.node.lose_power()

    def remove(self) -> None:
        self.node.run(
            SKIFF, "down", "--purge", "--yes", "--grace-period=0", f"--state-dir={self.directory}", check=False
        )
