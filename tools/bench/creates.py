"""Measures creates through a running control plane: `python -m tools.bench creates --upstream FOLDER`.

Scheduler and controllers run, so each object also goes to those who watch them; no scheduler takes the pods. Both
planes run at the same time and are asked in turns, so that a busy moment of the machine hits both. A second between the
turns lets each side finish what its creates have left.

With `--workers` alone, they are compared with one worker, and so are as many whole planes that share the connections
and nothing else. CPU is then that of the apiservers only.

The disk is that of the folder for temporary files: with TMPDIR=/dev/shm an fsync takes no time.
"""

import asyncio
import os
import time
from base64 import b64encode
from collections.abc import Callable
from contextlib import AsyncExitStack, ExitStack
from pathlib import Path

import uvloop

from apimachinery import Obj, protobuf
from tools.bench import beside, lean_http
from tools.bench.applications import MAPS, PODS
from tools.bench.plane import Plane, started

APP = {
    "name": "app",
    "image": "registry.example/app:v1",
    "ports": [{"containerPort": 8080, "name": "http"}],
    "env": [{"name": f"SETTING_{n}", "value": "x" * 60} for n in range(24)],
    "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
    "readinessProbe": {"httpGet": {"path": "/healthz", "port": "http"}, "periodSeconds": 5},
    "volumeMounts": [{"name": "settings", "mountPath": "/etc/app"}],
}
#: Many have as much: 4 KB as they are stored.
POD = {"schedulerName": "nobody", "containers": [APP], "volumes": [{"name": "settings", "configMap": {"name": "app"}}]}
MAP, RELEASE = {"data": {"key": "x" * 200}}, {"data": {"release": b64encode(os.urandom(150_000)).decode()}}
#: Connections, objects in a turn, their path, and the body for a name.
Case = tuple[int, int, str, Callable[[str], Obj | bytes]]


def named(name: str, **more: object) -> Obj:
    return {"metadata": {"name": name}, **more}


#: The apiserver checks equal parts only once (`apimachinery/content_cache.py`), and stores JSON: the later cases are
#: harder.
CASES: dict[str, Case] = {
    "ConfigMaps": (32, 1000, MAPS, lambda name: named(name, **MAP)),
    "equal pods": (16, 1000, PODS, lambda name: named(name, spec=POD)),
    "a lone ConfigMap": (1, 1000, MAPS, lambda name: named(name, **MAP)),
    "equal pods, protobuf": (16, 400, PODS, lambda name: protobuf.encode(named(name, kind="Pod", spec=POD))),
    "equal containers": (16, 400, PODS, lambda name: named(name, spec=POD | {"hostname": name})),
    "pods that differ": (16, 400, PODS, lambda name: named(name, spec=POD | {"containers": [APP | {"args": [name]}]})),
    "Secrets of 150 KB": (4, 50, MAPS.replace("configmaps", "secrets"), lambda name: named(name, **RELEASE)),
}


async def turn(planes: list[Plane], case: Case, counted: tuple[str, ...]) -> tuple[float, float]:
    """Creates in a second, and milliseconds of CPU for each in the `counted` services. Handshakes do not count."""
    (connections, count, path, body), name = case, f"m{time.time_ns() // 10**8:x}"

    def used() -> float:
        return sum(seconds for plane in planes for service, seconds in plane.cpu().items() if service in counted)

    await asyncio.sleep(1.0)
    async with AsyncExitStack() as stack:
        shares = (lean_http.opened(one.config, (connections + n) // len(planes)) for n, one in enumerate(planes))
        senders = [one for share in shares for one in await stack.enter_async_context(share)]
        ready = [senders[0].prepared("POST", path, body(f"{name}-{number}")) for number in range(count)]
        before, began = used(), time.monotonic()
        await lean_http.send(senders, count, lambda _, number: ready[number])
        return count / (time.monotonic() - began), (used() - before) / count * 1000


def main() -> None:
    parser = beside.options(__doc__, turns=9)
    parser.add_argument("--workers", type=int, help="of our apiserver; without --upstream, it is compared with one")
    given = parser.parse_args()
    with ExitStack() as stack:

        def plane(upstream: Path | None = None, workers: int = 0) -> Plane:
            one = stack.enter_context(started(upstream, serving=[f"--workers={workers}"] * bool(workers), elects=True))
            one.start_scheduler()
            return one

        sides = {"ours": [plane(workers=given.workers)]}
        counted = tuple(sides["ours"][0].processes)
        if given.upstream:
            sides["upstream"] = [plane(given.upstream.resolve())]
        elif given.workers:  # planes that share nothing show what no design of workers could save
            sides |= {"apart": [plane() for _ in range(given.workers)], "one worker": [plane()]}
            counted = ("apiserver",)
        time.sleep(5.0)  # services still load what they need
        print(f"{'connections':23}", *(f"{side:>11}  CPU ms" for side in sides), "  ratio     CPU " * (len(sides) - 1))
        for what, case in CASES.items():
            turns = [[uvloop.run(turn(one, case, counted)) for one in sides.values()] for _ in range(given.turns)]
            found, each = [*map(beside.medians, zip(*turns, strict=True))], [one[0][0] / one[-1][0] for one in turns]
            row = "  ".join(f"{rate:8.0f}/s{cpu:8.2f}" for rate, cpu in found)
            row += "".join(beside.ratios([side, found[-1]], 0, 1) for side in found[:-1])
            spread = f"  (turns: {min(each):.1f} to {max(each):.1f})" if len(sides) > 1 else ""
            print(f"{case[0]:<4}{what:22}{row}{spread}", flush=True)
