"""Compares apiserver throughput with upstream: creates, gets, lists and watches. Needs wrk."""

import asyncio
import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import uvloop

from kubeclient.rest import RestClient
from tools.bench import comparison, lean_http
from tools.bench.applications import MAPS, PODS, config_map, pod
from tools.bench.control_plane import ControlPlane
from tools.bench.simulated_nodes import now

WATCHERS, EVENTS = 20, 1000
TOKEN = "bench"
LOADS = (
    "create ConfigMap, 1 connection",
    "create ConfigMap, 32 connections",
    "create 2000 pods, 16 connections",
    "get pod, 1 connection",
    "get pod, 32 connections",
    "list 2000 pods, 1 connection",
    "list 2000 pods, 8 connections",
    "list by a label that none has, 4 connections",
    f"watch deliveries, {WATCHERS} watchers",
)


def loads(plane: ControlPlane) -> Iterator[float]:
    """Yields the rate of each load, in the order of LOADS."""
    plane.make_namespace("bench")
    ask = partial(wrk, plane.server.url)
    yield ask(1, MAPS, config_map("NAME"))
    yield ask(32, MAPS, config_map("NAME"))
    yield uvloop.run(lean_http.rate(plane.config, 16, 2000, lambda c, n: c.prepared("POST", PODS, pod(f"p-{n}"))))
    yield ask(1, f"{PODS}/p-7")
    yield ask(32, f"{PODS}/p-7")
    yield ask(1, f"{PODS}?resourceVersion=0")
    yield ask(8, PODS)
    yield ask(4, f"{PODS}?labelSelector=app%3Dnone")
    yield uvloop.run(deliveries(plane))


async def deliveries(plane: ControlPlane) -> float:
    """Events per second that reach all watchers together while ConfigMaps are written over 16 connections."""
    async with RestClient(plane.config) as client:
        watch = f"{MAPS}?watch=true&resourceVersion={await now(client, MAPS)}&timeoutSeconds=300"
    async with lean_http.opened(plane.config, 16) as senders, lean_http.opened(plane.config, WATCHERS) as readers:
        reading = [asyncio.ensure_future(c.count_events(c.prepared("GET", watch), EVENTS)) for c in readers]
        await asyncio.sleep(0.5)
        start_time = time.monotonic()
        await lean_http.send(senders, EVENTS, lambda c, n: c.prepared("POST", MAPS, config_map(f"f-{n}")))
        await asyncio.gather(*reading)
        return WATCHERS * EVENTS / (time.monotonic() - start_time)


def wrk(server: str, connections: int, path: str, body: dict[str, Any] | None = None) -> float:
    """Returns successful responses per second."""
    command = ["wrk", f"-t{min(2, connections)}", f"-c{connections}", "-d3s", "--timeout=30s"]
    environment = dict(os.environ, TOKEN_HEADER=f"Bearer {TOKEN}")
    if body is not None:
        command += ["-s", str(Path(__file__).with_name("create.lua"))]
        environment |= {"BODY": json.dumps(body), "PREFIX": f"w{time.monotonic_ns()}"}
    command += ["-H", f"Authorization: Bearer {TOKEN}", "-H", "Accept: application/json", server + path]
    output = subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout
    found = re.search(r"Requests/sec:\s+([0-9.]+)", output)
    if found is None or "Non-2xx" in output:
        raise RuntimeError(f"{path}: {output}")
    return float(found[1])


def main() -> None:
    parser = comparison.argument_parser(__doc__, rounds=3)
    parser.add_argument("--workers", type=int, default=1)
    args = parser.parse_args()
    if shutil.which("wrk") is None:
        parser.error("wrk makes the load: apt-get install wrk")

    def measure(upstream: Path | None) -> list[float]:
        with tempfile.TemporaryDirectory(prefix="skiff-bench-") as name:
            tokens = Path(name, "tokens.csv")
            tokens.write_text(f'{TOKEN},bench,1,"system:masters"\n')
            flags = [f"--token-auth-file={tokens}", *([] if upstream else [f"--workers={args.workers}"])]
            with ControlPlane(Path(name), upstream, *flags) as plane:
                megabytes = plane.memory()["apiserver"]
                print(f"{upstream or 'ours'}: ready after {plane.ready_seconds:.1f} s, {megabytes:.0f} MB", flush=True)
                return list(loads(plane))

    sides = [comparison.medians(rounds) for rounds in comparison.run_rounds(args, measure)]
    print(f"\n{'':46}{'ours':>9}{'upstream':>10}{'ratio':>8}")
    for name, *rates in zip(LOADS, *sides, strict=True):
        row = "".join(f"{rate:10.1f}" for rate in rates)
        print(f"{name:45}{row}{comparison.ratios([[rate] for rate in rates], 0)}")
