"""What hours of use leave in the memory of a whole control plane, in seconds: its clock is advanced.

`make bench NAME=idle` measures the same in processes, as the operating system sees it.
"""

from __future__ import annotations

import subprocess
import sys

import pytest

#: Store, apiserver, controllers and scheduler run in one process. It prints how many blocks of memory Python uses after
#: each round, at the end of two quiet hours.
PROGRAM = """
import asyncio
import gc
import os
import sys
import tempfile
from pathlib import Path

from apiserver.storage import watch_cache
from tools.bench import soak
from tools.bench.simulated_nodes import make_namespace
from component_base.free_memory import clear_caches
from kubeclient import events
from serving import request_head_cache
from simcluster import clock as clocks
from simcluster.clock import ClusterClock
from simcluster.control_plane import ControlPlane
from simcluster.memory_transport import ForkableEventLoop

# What has a limit is full from the first round on.
events.MAX_CACHE_ENTRIES = request_head_cache.MAX_CACHED_HEADS = clocks.MAX_TRACKED_DURATIONS = 1
watch_cache.WINDOW_MINIMUM = 0


async def main(directory):
    loop = asyncio.get_running_loop()
    clock = ClusterClock(loop)
    plane = ControlPlane(directory, clock)
    await plane.start()
    client = plane.client("system:simcluster")
    await make_namespace(client, "bench")
    for size in map(int, sys.argv[1:]):
        await soak.work(client, size)
        for _ in range(12):
            clock.shift(600)
            clock.fire_timers()
            await loop.wait_until_idle()
        clear_caches()
        # asyncio keeps cancelled timers for a while, several hundred of them at times.
        loop._scheduled = sorted(one for one in loop._scheduled if not one.cancelled())
        gc.collect()
        print(sys.getallocatedblocks(), flush=True)


with tempfile.TemporaryDirectory() as directory:
    loop = ForkableEventLoop()
    asyncio.set_event_loop(loop)
    loop.run_until_complete(main(Path(directory)))
    os._exit(0)  # without waiting for tasks that run for ever
"""
#: The count goes up and down by some 500 blocks, and settles in six rounds. A block for each object must stand out.
SIZE, ROUNDS = 40, 14


@pytest.mark.timeout(300)  # 30 s of CPU time
@pytest.mark.long
def test_deleted_objects_free_memory() -> None:
    command = [sys.executable, "-c", PROGRAM, *[str(SIZE)] * ROUNDS]
    result = subprocess.run(command, capture_output=True, text=True, check=True)
    blocks = list(map(int, result.stdout.split()))
    warm = blocks[5:]
    created = 4 * SIZE * len(warm[1:])  # nodes, pods, ConfigMaps, and what belongs to two applications
    assert warm[-1] - warm[0] < created, f"something is left of each object: {blocks}"
