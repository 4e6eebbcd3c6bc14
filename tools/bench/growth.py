"""Measures list latency, memory per pod, event loop lag, GC pauses and startup time as the pod count grows."""

import argparse
import asyncio
import statistics
import tempfile
import time
from pathlib import Path

import uvloop

from kubeclient.etcd3 import EtcdClient
from tools.bench import lean_http
from tools.bench.applications import PODS, pod
from tools.bench.control_plane import ControlPlane

LISTS = 20
MODEL = "p-7"
STEPS = (1_000, 10_000, 50_000)
HEAD = (
    f"{'pods':>8}{'list ms':>10}{'ms per MB':>10}{'B over size':>12}{'lag p99 ms':>12}{'max ms':>9}"
    f"{'GC max ms':>12}{'ready s':>9}{'CPU s':>7}{'lists/s':>9}"
)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, default=10_000, help="how far to grow; 50000 takes some minutes")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="skiff-bench-") as directory, ControlPlane(Path(directory), None) as plane:
        empty = plane.memory()["apiserver"]
        print(f"ready after {plane.ready_seconds:.1f} s, {empty:.0f} MB (PSS)\n\n{HEAD}", flush=True)
        plane.make_namespace("bench")
        with plane.server.http() as client:
            client.post(PODS, json=pod(MODEL)).raise_for_status()
        have = 1
        for pods in (n for n in STEPS if n <= args.pods):
            uvloop.run(fill(plane, have, pods))
            have = pods
            print(growth(plane, have, empty), flush=True)


async def fill(plane: ControlPlane, first: int, last: int) -> None:
    """Writes pods directly into the datastore, as copies of one that the apiserver has created."""
    async with EtcdClient([plane.store.url]) as client:
        model = await client.get(f"/registry/pods/bench/{MODEL}".encode())
        assert model is not None, f"no pod {MODEL}"
        numbers = iter(range(first, last))

        async def work() -> None:
            for number in numbers:
                value = model.value.replace(f'"name":"{MODEL}"'.encode(), b'"name":"g-%d"' % number)
                await client.put(b"/registry/pods/bench/g-%d" % number, value)

        await asyncio.gather(*(work() for _ in range(32)))


def growth(plane: ControlPlane, pods: int, empty: float) -> str:
    """A line of the table. Restarts the apiserver, so that its memory contains nothing but the pods."""
    plane.server.stop()
    plane.start_apiserver()
    ready, ready_cpu = plane.ready_seconds, plane.cpu()["apiserver"]
    with plane.server.http() as client:
        client.get(PODS, params={"limit": "1"})
    listings, size = uvloop.run(list_times(plane))
    time.sleep(1.0)
    weight = plane.memory()["apiserver"] - empty
    before = read_metrics(plane)
    lists = uvloop.run(many_lists(plane))
    after = read_metrics(plane)
    listing, per_pod = statistics.median(listings), (weight * 1e6 - size) / pods
    pause = max(value for name, value in after.items() if name.startswith("skiff_gc_pause_longest_seconds"))
    lag, latest = quantile(before, after, 0.99), quantile(before, after, 1.0)
    return (
        f"{pods:8d}{listing * 1000:10.1f}{listing / size * 1e9:10.2f}{per_pod:12.0f}{lag * 1000:12.0f}"
        f"{latest * 1000:9.0f}{pause * 1000:12.1f}{ready:9.1f}{ready_cpu:7.1f}{lists:9.1f}"
    )


def read_metrics(plane: ControlPlane) -> dict[str, float]:
    """The metrics of the apiserver."""
    with plane.server.http() as client:
        lines = client.get("/metrics").text.splitlines()
    return {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in lines if line[:1] != "#"}


async def list_times(plane: ControlPlane) -> tuple[list[float], int]:
    async with lean_http.opened(plane.config, 1) as (connection,):
        request = connection.prepared("GET", f"{PODS}?resourceVersion=0")
        times, size = [], 0
        for _ in range(8):
            start_time = time.monotonic()
            size = await connection.length(request)
            times.append(time.monotonic() - start_time)
        return times[1:], size


async def many_lists(plane: ControlPlane) -> float:
    """Clients list without pause while the apiserver measures its event loop. Returns lists per second."""
    done = 0
    async with lean_http.opened(plane.config, LISTS) as connections:
        start_time = time.monotonic()

        async def item(connection: lean_http.LeanConnection) -> None:
            nonlocal done
            while time.monotonic() < start_time + 10.0:
                await connection.length(connection.prepared("GET", PODS))
                done += 1

        await asyncio.gather(*map(item, connections))
        return done / (time.monotonic() - start_time)


def quantile(before: dict[str, float], after: dict[str, float], share: float) -> float:
    """The upper bound of the bucket that contains the quantile."""
    counts: dict[float, float] = {}
    for name, value in after.items():
        if name.startswith("skiff_event_loop_lag_seconds_bucket"):
            bound = float(name.partition('le="')[2].partition('"')[0])
            counts[bound] = counts.get(bound, 0.0) + value - before.get(name, 0.0)
    total = counts[float("inf")]
    return min((bound for bound, count in counts.items() if count >= share * total), default=0.0)
