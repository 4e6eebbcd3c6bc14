"""Measures what an idle control plane uses: `python -m tools.bench idle --upstream FOLDER`.

Store, apiserver, scheduler and controller manager with leader election, ours and upstream's in turn, and a node whose
Lease is renewed: right after their start, and after three busy times, whose objects are all deleted again. CPU is the
share of one core over a minute; memory is the processes' proportional share (PSS). As root it also tells what reaches
the disk in an hour at this rate, with the file system's journal, and how often it is flushed.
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
from tools.bench import beside
from tools.bench.disk import Disk, mounted
from tools.bench.plane import Plane, started
from tools.bench.soak import use

LOOK_SECONDS = 60.0
#: After the use; a third of it after the start.
REST_SECONDS = 90.0


def look(plane: Plane, disk: Disk | None) -> tuple[float, float, float, float]:
    """Per cent of a core, megabytes of memory; megabytes written and flushes an hour, 0 if nobody knows."""
    os.sync()  # what was written before
    before = sum(plane.cpu().values())
    began = time.monotonic()
    written = disk.written() if disk else (0, 0)
    time.sleep(LOOK_SECONDS)
    spent = sum(plane.cpu().values()) - before
    seconds = time.monotonic() - began
    size, flushes = (now - then for now, then in zip(disk.written() if disk else (0, 0), written, strict=True))
    return spent / seconds * 100, sum(plane.memory().values()), size / seconds * 0.0036, flushes / seconds * 3600


async def beat(plane: Plane) -> None:
    """Until the first service ends, a node's kubelet renews its Lease."""
    async with RestClient(plane.config) as client:
        ready = {"type": "Ready", "status": "True", "reason": "KubeletReady"}
        node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "status": {"conditions": [ready]}}
        uid = (await client.create("/api/v1/nodes", node))["metadata"]["uid"]
        renewing = asyncio.create_task(NodeLease(client, SystemClock(), "n", 80).run(lambda: uid))
        await asyncio.to_thread(plane.processes["scheduler"].process.wait)
        renewing.cancel()


def main() -> None:
    given = beside.options(__doc__, turns=1).parse_args()

    def measure(upstream: Path | None) -> tuple[float, ...]:
        with tempfile.TemporaryDirectory() as directory, mounted(Path(directory)) as disk:
            tempfile.tempdir = str(disk.directory) if disk else None
            with started(upstream, elects=True) as plane:
                tempfile.tempdir = None
                plane.start_scheduler()
                threading.Thread(target=lambda: uvloop.run(beat(plane)), daemon=True).start()
                time.sleep(REST_SECONDS / 3)
                fresh = look(plane, disk)
                for _ in range(3):
                    uvloop.run(use(plane.config, 300))
                time.sleep(REST_SECONDS)
                return *fresh, *look(plane, disk)

    sides = [beside.medians(turns) for turns in beside.measured(given, measure)]
    print(f"{'':22}{'CPU':>8}{'memory':>12}{'written in an hour':>22}{'flushes':>10}")
    for name, figures in zip(("ours", "upstream"), sides, strict=False):
        for when, (cpu, memory, size, flushes) in (("fresh", figures[:4]), ("after use", figures[4:])):
            print(f"{name:10}{when:12}{cpu:6.2f} %{memory:9.0f} MB{size:19.1f} MB{flushes:10.0f}")
    print("ratios" + beside.ratios(sides, *(n for n in range(8) if sides[1][n])) if len(sides) == 2 else "")
