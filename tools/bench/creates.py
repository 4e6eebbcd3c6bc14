"""Measures create throughput with the scheduler and controllers watching.

Both control planes run throughout and are loaded alternately. With only --workers, the comparison is with one worker
and with independent control planes, and counts only apiserver CPU. TMPDIR selects the disk.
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
from tools.bench import comparison, lean_http
from tools.bench.applications import MAPS, PODS
from tools.bench.control_plane import ControlPlane, started

APP = {
    "name": "app",
    "image": "registry.example/app:v1",
    "ports": [{"containerPort": 8080, "name": "http"}],
    "env": [{"name": f"SETTING_{n}", "value": "x" * 60} for n in range(24)],
    "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
    "readinessProbe": {"httpGet": {"path": "/healthz", "port": "http"}, "periodSeconds": 5},
    "volumeMounts": [{"name": "settings", "mountPath": "/etc/app"}],
}
#: A pod of typical size.
POD = {"schedulerName": "nobody", "containers": [APP], "volumes": [{"name": "settings", "configMap": {"name": "app"}}]}
MAP, RELEASE = {"data": {"key": "x" * 200}}, {"data": {"release": b64encode(os.urandom(150_000)).decode()}}
#: Connections, objects in a round, their path, and the body for a name.
Case = tuple[int, int, str, Callable[[str], Obj | bytes]]


def named(name: str, **more: object) -> Obj:
    return {"metadata": {"name": name}, **more}


#: The apiserver checks equal parts only once (`apimachinery/content_cache.py`), and stores JSON: the later cases are
#: harder.
CASES: dict[str, Case] = {
    "ConfigMaps": (32, 1000, MAPS, lambda name: named(name, **MAP)),
    "equal pods": (16, 1000, PODS, lambda name: named(name, spec=POD)),
    "sequential ConfigMaps": (1, 1000, MAPS, lambda name: named(name, **MAP)),
    "equal pods, protobuf": (16, 400, PODS, lambda name: protobuf.encode(named(name, kind="Pod", spec=POD))),
    "equal containers": (16, 400, PODS, lambda name: named(name, spec=POD | {"hostname": name})),
    "pods that differ": (16, 400, PODS, lambda name: named(name, spec=POD | {"containers": [APP | {"args": [name]}]})),
    "Secrets of 150 KB": (4, 50, MAPS.replace("configmaps", "secrets"), lambda name: named(name, **RELEASE)),
}


async def run_round(planes: list[ControlPlane], case: Case, counted: tuple[str, ...]) -> tuple[float, float]:
    """Creates in a second, and milliseconds of CPU for each in the `counted` components. Handshakes do not count."""
    (connections, count, path, body), name = case, f"m{time.time_ns() // 10**8:x}"

    def used() -> float:
        return sum(seconds for plane in planes for service, seconds in plane.cpu().items() if service in counted)

    await asyncio.sleep(1.0)
    async with AsyncExitStack() as stack:
        shares = (lean_http.opened(item.config, (connections + n) // len(planes)) for n, item in enumerate(planes))
        senders = [item for share in shares for item in await stack.enter_async_context(share)]
        ready = [senders[0].prepared("POST", path, body(f"{name}-{number}")) for number in range(count)]
        before, start_time = used(), time.monotonic()
        await lean_http.send(senders, count, lambda _, number: ready[number])
        return count / (time.monotonic() - start_time), (used() - before) / count * 1000


def main() -> None:
    parser = comparison.argument_parser(__doc__, rounds=9)
    parser.add_argument("--workers", type=int, help="of our apiserver; without --upstream, it is compared with one")
    args = parser.parse_args()
    with ExitStack() as stack:

        def plane(upstream: Path | None = None, workers: int = 0) -> ControlPlane:
            item = stack.enter_context(started(upstream, serving=[f"--workers={workers}"] * bool(workers), elects=True))
            item.start_scheduler()
            return item

        sides = {"ours": [plane(workers=args.workers)]}
        counted = tuple(sides["ours"][0].processes)
        if args.upstream:
            sides["upstream"] = [plane(args.upstream.resolve())]
        elif args.workers:  # planes that share nothing show what no design of workers could save
            sides |= {"apart": [plane() for _ in range(args.workers)], "one worker": [plane()]}
            counted = ("apiserver",)
        time.sleep(5.0)  # components still load what they need
        print(f"{'connections':23}", *(f"{side:>11}  CPU ms" for side in sides), "  ratio     CPU " * (len(sides) - 1))
        for label, case in CASES.items():
            rounds = [
                [uvloop.run(run_round(item, case, counted)) for item in sides.values()] for _ in range(args.rounds)
            ]
            found, each = (
                [*map(comparison.medians, zip(*rounds, strict=True))],
                [item[0][0] / item[-1][0] for item in rounds],
            )
            row = "  ".join(f"{rate:8.0f}/s{cpu:8.2f}" for rate, cpu in found)
            row += "".join(comparison.ratios([side, found[-1]], 0, 1) for side in found[:-1])
            spread = f"  (rounds: {min(each):.1f} to {max(each):.1f})" if len(sides) > 1 else ""
            print(f"{case[0]:<4}{label:22}{row}{spread}", flush=True)
