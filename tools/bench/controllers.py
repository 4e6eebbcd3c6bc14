"""Measures the creation, rolling update and deletion of a Deployment on simulated nodes.

Each round starts a new control plane. A step ends when its last pod is ready or deleted.
"""

import asyncio
import time
from pathlib import Path

import msgspec
import uvloop

from kubeclient.rest import MERGE_PATCH, RestClient
from simcluster.clock import ClusterClock
from simcluster.fake_nodes import FakeNodes
from tools.bench import comparison
from tools.bench.applications import PODS
from tools.bench.control_plane import NO_HEARTBEATS, ControlPlane, started
from tools.bench.simulated_nodes import NODE_CAPACITY, now, watch_from

DEPLOYMENTS = "/apis/apps/v1/namespaces/bench/deployments"
SERVICES = PODS.replace("/pods", "/services")
STEPS = ("created", "updated", "deleted")
_CONTAINER = {"name": "c", "image": "registry.example/app:v1", "resources": {"requests": {"cpu": "100m"}}}
#: New nodes are tainted until a controller has checked them.
POD = {"containers": [_CONTAINER], "tolerations": [{"operator": "Exists"}]}

#: Seconds, CPU seconds of the control plane, of the controller manager.
Measurements = tuple[float, float, float]


async def rolled_out(client: RestClient, since: str, names: set[str]) -> None:
    """Waits until changes after the revision `since` report that all their replicas are of the newest template."""
    async for event in watch_from(client, DEPLOYMENTS, since):
        decoded = msgspec.json.decode(event.object)
        counts = {decoded["status"].get(name) for name in ("replicas", "updatedReplicas", "availableReplicas")}
        is_seen = decoded["status"].get("observedGeneration") == decoded["metadata"]["generation"]
        if is_seen and counts == {decoded["spec"]["replicas"]} and not (names := names - {decoded["metadata"]["name"]}):
            return


async def steps(plane: ControlPlane, nodes: int, pods: int, services: int) -> list[Measurements]:
    names = {f"app{number}" for number in range(services or 1)}
    collected = []
    async with RestClient(plane.config) as client:
        fake_nodes = FakeNodes(client, ClusterClock(asyncio.get_running_loop()))
        await fake_nodes.start()
        await fake_nodes.add([f"n{number}" for number in range(nodes)], NODE_CAPACITY, {})
        for step in STEPS:
            since, before, start_time = await now(client, DEPLOYMENTS), plane.cpu(), time.monotonic()
            for name in names:
                labels = {"app": name}
                named = {"metadata": {"name": name}}
                template = {"metadata": {"labels": labels, "annotations": {"step": step}}, "spec": POD}
                spec = {"replicas": pods // len(names), "selector": {"matchLabels": labels}, "template": template}
                if step == "created" and services:
                    service = {"selector": labels, "clusterIP": "None", "ports": [{"port": 80}]}
                    await client.create(SERVICES, {**named, "spec": service})
                if step == "created":
                    await client.create(DEPLOYMENTS, {**named, "spec": spec})
                elif step == "updated":
                    await client.patch(f"{DEPLOYMENTS}/{name}", {"spec": {"template": template}}, MERGE_PATCH)
                else:
                    await client.delete(f"{DEPLOYMENTS}/{name}", {"propagationPolicy": "Background"})
            if step != "deleted":
                await rolled_out(client, since, names)
            while step == "deleted" and (await client.get(PODS, {"limit": "1"}))["items"]:  # noqa: ASYNC110 - the last one says nothing
                await asyncio.sleep(0.05)
            elapsed, after = time.monotonic() - start_time, plane.cpu()
            spent = {name: after[name] - before[name] for name in after}
            collected.append((elapsed, sum(spent.values()), spent["controller_manager"]))
    return collected


def main() -> None:
    parser = comparison.argument_parser(__doc__)
    parser.add_argument("--nodes", type=int, default=100)
    parser.add_argument("--pods", type=int, default=1000)
    parser.add_argument("--services", type=int, default=0, help="the pods are of so many Deployments with a Service")
    args = parser.parse_args()

    def measure(upstream: Path | None) -> list[Measurements]:
        with started(upstream, NO_HEARTBEATS) as plane:
            plane.start_scheduler()
            return uvloop.run(steps(plane, args.nodes, args.pods, args.services))

    size = f"{args.pods} pods, {args.services} Services, {args.nodes} nodes"
    print(f"{size}; median of {args.rounds} rounds\n", flush=True)
    sides = comparison.run_rounds(args, measure)
    print(f"{'':12}{'ours':>10}{'':21}" + f"{'upstream':>10}{'':21}{'ratio':>8}{'CPU':>8}" * (len(sides) - 1))
    print(f"{'':12}" + f"{'seconds':>10}{'CPU s':>8}{'controllers':>13}" * len(sides))
    for number, step in enumerate(STEPS):
        side_medians = [comparison.medians([round_[number] for round_ in side]) for side in sides]
        row = "".join(f"{elapsed:10.1f}{cpu:8.1f}{own:13.1f}" for elapsed, cpu, own in side_medians)
        print(f"{step:12}{row}{comparison.ratios(side_medians, 0, 1)}")
