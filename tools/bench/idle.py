"""Measures the CPU, memory (PSS) and, as root, disk writes of an idle control plane with one node Lease.

It samples for a minute after startup, and again after three bursts of activity whose objects are deleted.
"""

import asyncio
import os
import tempfile
import threading
import time
from pathlib import Path

import uvloop

from component_base.clock import SystemClock
from kubeclient.rest import RestClient
from kubelet.node.lease import NodeLease
from tools.bench import comparison
from tools.bench.control_plane import ControlPlane, started
from tools.bench.disk import Disk, mounted
from tools.bench.soak import use

SAMPLE_SECONDS = 60.0
#: After the use; a third of it after the start.
IDLE_SECONDS = 90.0


def sample(plane: ControlPlane, disk: Disk | None) -> tuple[float, float, float, float]:
    """Returns CPU in percent of a core, memory in MB, and MB written and flushes per hour (0 without `disk`)."""
    os.sync()  # what was written before
    before = sum(plane.cpu().values())
    start_time = time.monotonic()
    written = disk.written() if disk else (0, 0)
    time.sleep(SAMPLE_SECONDS)
    spent = sum(plane.cpu().values()) - before
    seconds = time.monotonic() - start_time
    size, flushes = (now - then for now, then in zip(disk.written() if disk else (0, 0), written, strict=True))
    return spent / seconds * 100, sum(plane.memory().values()), size / seconds * 0.0036, flushes / seconds * 3600


async def heartbeat(plane: ControlPlane) -> None:
    """Renews a node's Lease until the scheduler exits."""
    async with RestClient(plane.config) as client:
        ready = {"type": "Ready", "status": "True", "reason": "KubeletReady"}
        node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "status": {"conditions": [ready]}}
        uid = (await client.create("/api/v1/nodes", node))["metadata"]["uid"]
        renewing = asyncio.create_task(NodeLease(client, SystemClock(), "n", 80).run(lambda: uid))
        await asyncio.to_thread(plane.processes["scheduler"].process.wait)
        renewing.cancel()


def main() -> None:
    args = comparison.argument_parser(__doc__, rounds=1).parse_args()

    def measure(upstream: Path | None) -> tuple[float, ...]:
        with tempfile.TemporaryDirectory() as directory, mounted(Path(directory)) as disk:
            tempfile.tempdir = str(disk.directory) if disk else None
            with started(upstream, elects=True) as plane:
                tempfile.tempdir = None
                plane.start_scheduler()
                threading.Thread(target=lambda: uvloop.run(heartbeat(plane)), daemon=True).start()
                time.sleep(IDLE_SECONDS / 3)
                fresh = sample(plane, disk)
                for _ in range(3):
                    uvloop.run(use(plane.config, 300))
                time.sleep(IDLE_SECONDS)
                return *fresh, *sample(plane, disk)

    sides = [comparison.medians(rounds) for rounds in comparison.run_rounds(args, measure)]
    print(f"{'':22}{'CPU':>8}{'memory':>12}{'written in an hour':>22}{'flushes':>10}")
    for name, figures in zip(("ours", "upstream"), sides, strict=False):
        for when, (cpu, memory, size, flushes) in (("fresh", figures[:4]), ("after use", figures[4:])):
            print(f"{name:10}{when:12}{cpu:6.2f} %{memory:9.0f} MB{size:19.1f} MB{flushes:10.0f}")
    print("ratios" + comparison.ratios(sides, *(n for n in range(8) if sides[1][n])) if len(sides) == 2 else "")
