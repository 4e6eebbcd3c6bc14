"""Measures a control plane that holds many pods: `python -m tools.bench pods --upstream DIRECTORY`.

15,000 pods of 4 KB are created over 16 connections, 30 for each of 500 nodes without kubelets. Then they are listed,
all and by node, and the apiserver is restarted. Memory is that of all four components.
"""

import statistics
import time
from contextlib import suppress
from pathlib import Path

import uvloop

from tests.integration.components import START_SECONDS
from tools.bench import comparison, lean_http
from tools.bench.applications import PODS
from tools.bench.control_plane import NO_HEARTBEATS, ControlPlane, started
from tools.bench.creates import POD
from tools.bench.simulated_nodes import make_nodes

NODES, COUNT = 500, 15_000
ROWS = (
    *("memory before, MB", "created in a second", "memory after, MB"),
    *("list of all, ms", "pods of one node, ms", "restarted until all are listed, ms"),
)


async def create(plane: ControlPlane) -> float:
    async with lean_http.opened(plane.config, 16) as connections:
        await make_nodes(connections, NODES)

    def request(connection: lean_http.LeanConnection, number: int) -> bytes:
        pod = {"metadata": {"name": f"p-{number}"}, "spec": {**POD, "nodeName": f"n{number % NODES}"}}
        return connection.prepared("POST", PODS, pod)

    return await lean_http.rate(plane.config, 16, COUNT, request)


async def listed(plane: ControlPlane, queries: list[str], count: int) -> float:
    """The median in milliseconds. Each list must be long enough for `count` pods."""
    times = []
    async with lean_http.opened(plane.config, 1) as (connection,):
        for query in queries:
            start_time = time.monotonic()
            length = await connection.length(connection.prepared("GET", f"/api/v1/pods{query}"))
            times.append((time.monotonic() - start_time) * 1000)
            assert length > count * 4000
    return statistics.median(times)


def measure(upstream: Path | None) -> list[float]:
    with started(upstream, NO_HEARTBEATS, elects=True) as plane:
        plane.start_scheduler()
        time.sleep(5.0)  # components still load what they need
        results = [sum(plane.memory().values()), uvloop.run(create(plane))]
        time.sleep(5.0)  # those who watch catch up
        results.append(sum(plane.memory().values()))
        results.append(uvloop.run(listed(plane, [""] * 3, COUNT)))
        of_nodes = [f"?fieldSelector=spec.nodeName%3Dn{node}" for node in range(NODES)]
        results.append(uvloop.run(listed(plane, of_nodes, COUNT // NODES)))
        plane.server.stop()
        start_time = time.monotonic()
        plane.start_again("apiserver")
        while time.monotonic() < start_time + START_SECONDS:
            with suppress(OSError, RuntimeError):  # it does not listen yet, or is not ready
                uvloop.run(listed(plane, [""], COUNT))
                return [*results, (time.monotonic() - start_time) * 1000]
            time.sleep(0.05)
        raise TimeoutError("the apiserver has not come back")


def main() -> None:
    sides = [
        comparison.medians(side)
        for side in comparison.run_rounds(comparison.argument_parser(__doc__, rounds=1).parse_args(), measure)
    ]
    print(f"{'':36}{'ours':>10}{'upstream':>10}{'ratio':>8}")
    for number, name in enumerate(ROWS):
        print(f"{name:36}{''.join(f'{side[number]:10.1f}' for side in sides)}{comparison.ratios(sides, number)}")
