"""Measures creates through a running control plane: `python -m bench creates --upstream FOLDER`.

Scheduler and controllers run, so each object also goes to those who watch them; no scheduler takes the pods. Both
planes run at the same time and are asked in turns, so that a busy moment of the machine hits both. A second between the
turns lets each side finish what its creates have left.

The disk is that of the folder for temporary files: with TMPDIR=/dev/shm an fsync takes no time.
"""

import os
import time
from base64 import b64encode
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import uvloop

from apimachinery import Obj, protobuf
from bench import beside, lean_http
from bench.applications import MAPS, PODS
from bench.plane import Plane, started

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


#: The apiserver checks equal parts only once (`apimachinery/alike.py`), and stores JSON: the later cases are harder.
CASES: dict[str, Case] = {
    "ConfigMaps": (32, 1000, MAPS, lambda name: named(name, **MAP)),
    "equal pods": (16, 1000, PODS, lambda name: named(name, spec=POD)),
    "a lone ConfigMap": (1, 1000, MAPS, lambda name: named(name, **MAP)),
    "equal pods, protobuf": (16, 400, PODS, lambda name: protobuf.encode(named(name, kind="Pod", spec=POD))),
    "equal containers": (16, 400, PODS, lambda name: named(name, spec=POD | {"hostname": name})),
    "pods that differ": (16, 400, PODS, lambda name: named(name, spec=POD | {"containers": [APP | {"args": [name]}]})),
    "Secrets of 150 KB": (4, 50, MAPS.replace("configmaps", "secrets"), lambda name: named(name, **RELEASE)),
}


def turn(plane: Plane, case: Case) -> tuple[float, float]:
    """Creates in a second, and milliseconds of CPU that the whole plane spent on each."""
    time.sleep(1.0)
    (connections, count, path, body), name, before = case, f"m{time.time_ns() // 10**8:x}", sum(plane.cpu().values())
    rate = lean_http.rate(plane.config, connections, count, lambda c, n: c.prepared("POST", path, body(f"{name}-{n}")))
    return uvloop.run(rate), (sum(plane.cpu().values()) - before) / count * 1000


def main() -> None:
    parser = beside.options(__doc__, turns=9)
    parser.add_argument("--workers", type=int, help="of our apiserver; without --upstream, it is compared with one")
    given = parser.parse_args()
    sides: dict[str, tuple[Path | None, int | None]] = {"ours": (None, given.workers)}
    if given.upstream:
        sides["upstream"] = given.upstream.resolve(), None
    elif given.workers:
        sides["one worker"] = None, 1
    with ExitStack() as stack:
        planes = []
        for upstream, workers in sides.values():
            flags = [f"--workers={workers}"] if workers else []
            planes.append(stack.enter_context(started(upstream, serving=flags, elects=True)))
            planes[-1].start_scheduler()
        time.sleep(5.0)  # services still load what they need
        heads = "".join(f"{side:>12}{'CPU ms':>8}" for side in sides)
        print(f"{'connections':24}{heads}{'   ratio     CPU' if len(sides) == 2 else ''}")
        for what, case in CASES.items():
            turns = [[turn(plane, case) for plane in planes] for _ in range(given.turns)]
            found, each = [*map(beside.medians, zip(*turns, strict=True))], [one[0][0] / one[-1][0] for one in turns]
            row = "  ".join(f"{rate:8.0f}/s{cpu:8.2f}" for rate, cpu in found)
            spread = f"  (turns: {min(each):.1f} to {max(each):.1f})" if len(sides) == 2 else ""
            print(f"{case[0]:<4}{what:22}{row}{beside.ratios(found, 0, 1)}{spread}", flush=True)
