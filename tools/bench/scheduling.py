"""Pods that a scheduler binds in a second: `python -m tools.bench sched --upstream DIRECTORY`.

For each round ours and upstream's whole control planes restart, one after the other. Nodes and pending pods are made
first, then the scheduler is started and its bindings are counted from the first to the last. CPU is what the scheduler
and the whole control plane spend on each pod, the scheduler's start included. Every kind of pod has ten apps; `spread`
pods prefer even zones, `affinity` pods also avoid nodes with pods of their app.
"""

import time
from pathlib import Path
from typing import Any

import uvloop

from kubeclient.rest import RestClient
from tools.bench import comparison, lean_http
from tools.bench.applications import PODS
from tools.bench.control_plane import NO_HEARTBEATS, ControlPlane, started
from tools.bench.simulated_nodes import SENDERS, make_nodes, now, watch_from

KINDS = ("plain", "spread", "affinity")


def pod(number: int, kind: str) -> dict[str, Any]:
    selector = {"matchLabels": {"app": f"a{number % 10}"}}
    resources = {"requests": {"cpu": "200m", "memory": "256Mi"}}
    container = {"name": "c", "image": "registry.example/app:v1", "resources": resources}
    spec: dict[str, Any] = {"containers": [container], "tolerations": [{"operator": "Exists"}]}
    if kind != "plain":
        zone = {"maxSkew": 5, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "ScheduleAnyway"}
        spec["topologySpreadConstraints"] = [{**zone, "labelSelector": selector}]
    if kind == "affinity":
        term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": selector}
        soft = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 10, "podAffinityTerm": term}]}
        spec["affinity"] = {"podAntiAffinity": soft}
    return {"metadata": {"name": f"p-{number}", "labels": selector["matchLabels"]}, "spec": spec}


async def fill(plane: ControlPlane, nodes: int, pods: int, kind: str) -> None:
    async with lean_http.opened(plane.config, SENDERS) as senders:
        await make_nodes(senders, nodes)
        await lean_http.send(senders, pods, lambda c, n: c.prepared("POST", PODS, pod(n, kind)))


#: Bindings in a second, and milliseconds of CPU for each: of the scheduler, of the whole plane.
Measurements = tuple[float, float, float]


async def bound(plane: ControlPlane, pods: int) -> Measurements:
    seen: set[bytes] = set()
    first = 0.0
    async with RestClient(plane.config) as client:
        start, before = await now(client, PODS), sum(plane.cpu().values())
        plane.start_scheduler()
        async for event in watch_from(client, PODS, start):
            if b'"nodeName":"' in event.object:
                seen.add(event.object.partition(b'"uid":"')[2][:36])
                first = first or time.monotonic()
                if len(seen) == pods:
                    break
        elapsed = time.monotonic() - first
    spent = plane.cpu()
    return (pods - 1) / elapsed, spent["scheduler"] / pods * 1000, (sum(spent.values()) - before) / pods * 1000


def main() -> None:
    parser = comparison.argument_parser(__doc__)
    parser.add_argument("--nodes", type=int, default=1000)
    parser.add_argument("--pods", type=int, default=3000)
    args = parser.parse_args()
    print(f"{args.pods} pods on {args.nodes} nodes, median of {args.rounds} rounds; CPU in ms for a pod\n")
    spent = f"{'scheduler':>11}{'all':>7}"
    print(f"{'':10}{'ours':>10}{spent}{'upstream':>12}{spent}{'ratio':>8}{'CPU':>8}", flush=True)
    for kind in KINDS:

        def measure(upstream: Path | None, kind: str = kind) -> Measurements:
            with started(upstream, NO_HEARTBEATS) as plane:
                uvloop.run(fill(plane, args.nodes, args.pods, kind))
                return uvloop.run(bound(plane, args.pods))

        sides = [comparison.medians(rounds) for rounds in comparison.run_rounds(args, measure)]
        row = "  ".join(f"{rate:8.0f}/s{own:11.2f}{cpu:7.2f}" for rate, own, cpu in sides)
        print(f"{kind:10}{row}{comparison.ratios(sides, 0, 2)}", flush=True)
