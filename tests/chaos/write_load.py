"""Clients that write while something fails: one through each apiserver, and kubectl, which knows one address."""

from __future__ import annotations

import itertools
import os
import signal
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.chaos import load_balanced_kubectl
from tests.integration.high_availability.clients import ENOUGH, acknowledged, client, stored
from tests.support.hosts.host import Host
from tests.support.waiting import eventually
from tools.lab.cluster import Lab

#: Enough for kubectl, which takes longer.
FEW = 4
Event = Callable[[], object]


class Writing:
    """The clients run on the host that kubectl talks to."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.acknowledged: set[str] = set()
        self._runs = 0

    def begin(self, where: str) -> None:
        """Prints the head of a table."""
        print(f"\n| {where} | its clients wait | others | kubectl | acknowledged writes lost |")
        print("|---|---|---|---|---|", flush=True)

    def measure(
        self,
        what: str,
        struck: Host | None,
        event: Event,
        after: Sequence[Host] | None = None,
        *,
        loses_quorum: bool = False,
    ) -> None:
        """Prints a line of the table. `struck` is the node that the event concerns, if it is one. `after` are the
        control plane nodes that still respond; by default all.

        A client whose control plane node is lost goes on at another one.
        Raises AssertionError if an acknowledged write is lost, unless the event `loses_quorum`: a minority may lag.
        """
        control_planes = self.lab.control_planes
        self._runs += 1
        clients = self.lab.api_host
        running = {host.name: client(host, clients, f"run{self._runs}") for host in control_planes}
        running["kubectl"] = load_balanced_kubectl.start_kubectl(self.lab, f"run{self._runs}-kubectl")
        logs = {name: log for name, (_, log) in running.items()}
        enough = {name: FEW if name == "kubectl" else ENOUGH for name in logs}
        try:
            eventually(lambda: all(_after(log, 0) >= enough[name] for name, log in logs.items()), "writes before")
            began = time.monotonic()
            event()
            ended = time.monotonic()
            eventually(
                lambda: all(_after(log, ended) >= enough[name] for name, log in logs.items()),
                f"writes after {what}",
                180,
            )
        finally:
            kubectl, _ = running.pop("kubectl")
            os.killpg(kubectl.pid, signal.SIGKILL)
            kubectl.wait()
            for process, _ in running.values():
                process.kill()
                process.wait()
        self.acknowledged |= {name for log in logs.values() for name, _ in acknowledged(log)}
        waits = {name: _longest(log, began) for name, log in logs.items()}
        own = f"{waits.pop(struck.name):.1f} s" if struck else "–"
        kubectl_waits = waits.pop("kubectl")
        others = f"{max(waits.values()):.1f} s" if waits else "–"
        lost = max(len(self.acknowledged - _names_served_by(host)) for host in (after or control_planes))
        print(f"| {what} | {own} | {others} | {kubectl_waits:.1f} s | {lost} |", flush=True)
        assert loses_quorum or not lost, f"{lost} acknowledged writes were lost when {what}"

    def settle(self) -> None:
        """Returns when all services of all control plane nodes are ready."""
        for host in self.lab.control_planes:
            eventually(lambda host=host: host.skiff("status", check=False).returncode == 0, f"{host.name}", 180)  # type: ignore[misc]


def _names_served_by(host: Host) -> set[str]:
    """The names that this control plane node returns, once its apiserver runs again."""
    for _ in range(60):
        try:
            return stored(host)
        except AssertionError:
            time.sleep(1)
    return stored(host)


def _after(log: Path, moment: float) -> int:
    return sum(seconds > moment for _, seconds in acknowledged(log))


def _longest(log: Path, began: float) -> float:
    """The longest wait that ended after the event."""
    times = [seconds for _, seconds in acknowledged(log)]
    return max(later - earlier for earlier, later in itertools.pairwise(times) if later > began)
