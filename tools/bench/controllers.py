"""Measures the work of controllers for a Deployment: `python -m tools.bench controllers --upstream FOLDER`.

For each turn ours and upstream's whole control planes start anew, one after the other, with played nodes. A Deployment
is created, rolled over (a quarter more or less pods at a time) and deleted; each step lasts until its last pod is ready
or gone. CPU is that of the whole control plane, and of the controller manager alone.
"""

import asyncio
import time
from pathlib import Path

import msgspec
import uvloop

from kubeclient.rest import MERGE_PATCH, RestClient
from simcluster.clock import ClusterClock
from simcluster.fake_nodes import FakeNodes
from tools.bench import beside
from tools.bench.applications import PODS
from tools.bench.plane import NO_HEARTBEATS, Plane, started
from tools.bench.played import AMOUNTS, followed, now

DEPLOYMENTS = "/apis/apps/v1/namespaces/bench/deployments"
SERVICES = PODS.replace("/pods", "/services")
STEPS = ("created", "rolled over", "deleted")
_CONTAINER = {"name": "c", "image": "registry.example/app:v1", "resources": {"requests": {"cpu": "100m"}}}
#: New nodes are tainted until a controller has checked them.
POD = {"containers": [_CONTAINER], "tolerations": [{"operator": "Exists"}]}

#: Seconds, CPU seconds of the control plane, of the controller manager.
Figures = tuple[float, float, float]


async def rolled_out(client: RestClient, since: str, names: set[str]) -> None:
    """Waits until changes after the revision `since` report that all their replicas are of the newest template."""
    async for event in followed(client, DEPLOYMENTS, since):
        found = msgspec.json.decode(event.object)
        counts = {found["status"].get(name) for name in ("replicas", "updatedReplicas", "availableReplicas")}
        is_seen = found["status"].get("observedGeneration") == found["metadata"]["generation"]
        if is_seen and counts == {found["spec"]["replicas"]} and not (names := names - {found["metadata"]["name"]}):
            return


async def steps(plane: Plane, nodes: int, pods: int, services: int) -> list[Figures]:
    names = {f"app{number}" for number in range(services or 1)}
    found = []
    async with RestClient(plane.config) as client:
        players = FakeNodes(client, ClusterClock(asyncio.get_running_loop()))
        await players.start()
        await players.add([f"n{number}" for number in range(nodes)], AMOUNTS, {})
        for step in STEPS:
            since, before, began = await now(client, DEPLOYMENTS), plane.cpu(), time.monotonic()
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
                elif step == "rolled over":
                    await client.patch(f"{DEPLOYMENTS}/{name}", {"spec": {"template": template}}, MERGE_PATCH)
                else:
                    await client.delete(f"{DEPLOYMENTS}/{name}", {"propagationPolicy": "Background"})
            if step != "deleted":
                await rolled_out(client, since, names)
            while step == "deleted" and (await client.get(PODS, {"limit": "1"}))["items"]:  # noqa: ASYNC110 - the last one says nothing
                await asyncio.sleep(0.05)
            took, after = time.monotonic() - began, plane.cpu()
            spent = {name: after[name] - before[name] for name in after}
            found.append((took, sum(spent.values()), spent["controller_manager"]))
    return found


def main() -> None:
    parser = beside.options(__doc__)
    parser.add_argument("--nodes", type=int, default=100)
    parser.add_argument("--pods", type=int, default=1000)
    parser.add_argument("--services", type=int, default=0, help="the pods are of so many Deployments with a Service")
    given = parser.parse_args()

    def measure(upstream: Path | None) -> list[Figures]:
        with started(upstream, NO_HEARTBEATS) as plane:
            plane.start_scheduler()
            return uvloop.run(steps(plane, given.nodes, given.pods, given.services))

    size = f"{given.pods} pods, {given.services} Services, {given.nodes} nodes"
    print(f"{size}; median of {given.turns} turns\n", flush=True)
    sides = beside.measured(given, measure)
    print(f"{'':12}{'ours':>10}{'':21}" + f"{'upstream':>10}{'':21}{'ratio':>8}{'CPU':>8}" * (len(sides) - 1))
    print(f"{'':12}" + f"{'seconds':>10}{'CPU s':>8}{'controllers':>13}" * len(sides))
    for number, step in enumerate(STEPS):
        found = [beside.medians([turn[number] for turn in side]) for side in sides]
        row = "".join(f"{took:10.1f}{cpu:8.1f}{own:13.1f}" for took, cpu, own in found)
        print(f"{step:12}{row}{beside.ratios(found, 0, 1)}")
