"""A large cluster: `python -m tools.bench large --nodes 500 1000 2000 --pods-per-node 10`.

A whole control plane with played nodes. Each renews its Lease every 10 s, watches its own pods, and reports them as
running, with its own certificate and connections and a kubelet's rights. Some pods are there all the time. Others come
and go, Services select a tenth of them, and 30 clients read and write. Each number of nodes gets a new plane. A table
says how long requests took, how long a pod until it was bound and until a watcher saw it running, and what each service
used. The load grows with the nodes, and is made on the same machine.

`--slower 4` plays on a machine with two cores for the control plane alone: each is a quarter of a real one, the load
takes its time, too, and the table says how long all would have taken there (as root).
"""

import argparse
import asyncio
import gc
import itertools
import os
import time
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec
import uvloop

from component_base.tasks import for_each
from kubeclient.rest import MERGE_PATCH, RestClient
from simcluster.pod_behavior import Pod
from tools.bench.applications import MAPS, PODS, config_map
from tools.bench.controllers import POD, SERVICES
from tools.bench.cores import confine
from tools.bench.lean_http import LeanConnection, opened, send
from tools.bench.plane import Plane, started
from tools.bench.played import followed, make_namespace, make_nodes, now

CONNECTIONS, CENTILES = 200, (50, 99, 100)
#: The machine that `--slower` simulates has so many.
CORES = 2
LEASE_SECONDS = 10.0
#: For each of this many nodes, there is one Service, and one pod begins and one ends in a second.
NODES_FOR_A_POD = 50
#: Lasting pods are in namespaces of their own, one for each of this many nodes, as in upstream's load tests.
NODES_FOR_A_NAMESPACE = 100
CLIENTS, CLIENT_SECONDS = 30, 0.2
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
SLICES = "/apis/discovery.k8s.io/v1/endpointslices?"

_decode = msgspec.json.Decoder(Pod).decode


def lease(node: int) -> dict[str, Any]:
    moment = time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime())
    spec = {"holderIdentity": f"n{node}", "leaseDurationSeconds": 40, "renewTime": moment}
    return {"metadata": {"name": f"n{node}"}, "spec": spec}


def running(uid: str) -> dict[str, Any]:
    """The status of a pod, for the one with this uid only."""
    moment = "2026-01-01T00:00:00Z"
    conditions = [{"type": kind, "status": "True"} for kind in ("Initialized", "Ready", "ContainersReady")]
    state = {"ready": True, "restartCount": 0, "state": {"running": {"startedAt": moment}}}
    container = {"name": "c", "image": "registry.example/app:v1", "imageID": "sha256:1", **state}
    address = {"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}], "startTime": moment}
    status = {"phase": "Running", "conditions": conditions, "containerStatuses": [container], **address}
    return {"metadata": {"uid": uid}, "status": status}


class Load:
    """`times` has the seconds that requests and the steps of pods took, by their name in the table."""

    def __init__(self, client: RestClient, group: asyncio.TaskGroup) -> None:
        self.times: dict[str, list[float]] = defaultdict(list)
        self._client = client
        self._group = group
        #: Connections that wait for a request: of each node that has begun, and under None those of all other clients.
        #: Not an `asyncio.Queue`: who puts one back could take it again, and send the first who waits to the end.
        self._free: dict[int | None, tuple[deque[LeanConnection], asyncio.Semaphore]] = {}
        self._leases: dict[int, bytes] = {}
        self._born: dict[str, float] = {}
        self._steps: set[tuple[str, str]] = set()
        self.running = 0

    def use(self, connections: list[LeanConnection], node: int | None = None) -> None:
        self._free[node] = deque(connections), asyncio.Semaphore(len(connections))

    async def ask(self, verb: str, method: str, path: str, body: Any = None, node: int | None = None) -> bytes:
        """The answer; empty if others were faster. The time counts waits for a free connection and after a 429, too."""
        (free, turn), began = self._free.get(node, self._free[None]), time.monotonic()
        await turn.acquire()
        connection = free.popleft()
        answer = None
        request = connection.prepared(method, path, body, MERGE_PATCH if method == "PATCH" else "application/json")
        while answer is None:
            try:
                answer = await connection.exchange(request)
            except RuntimeError as error:
                if str(error).startswith("429"):
                    await asyncio.sleep(1.0)
                elif str(error).startswith(("404", "409")):
                    answer = b""
                else:
                    raise
        free.append(connection)
        turn.release()
        self.times[verb].append(time.monotonic() - began)
        return answer

    async def every(self, seconds: float, work: Callable[[int], Awaitable[None]]) -> None:
        """Begins the work at its time, even if earlier work is not done."""
        began = time.monotonic()
        for number in itertools.count():
            await asyncio.sleep(max(0.0, began + number * seconds - time.monotonic()))
            self._group.create_task(work(number))  # type: ignore[arg-type]

    async def renew(self, node: int) -> None:
        """A kubelet sends the last answer back, with a new time."""
        last = msgspec.json.decode(self._leases.pop(node, b"") or b"{}")
        method = "PUT" if last else "PATCH"
        body = last | {"spec": lease(node)["spec"]}
        self._leases[node] = await self.ask("renew a Lease", method, f"{LEASES}/n{node}", body, node)

    async def kubelet(self, node: int, connection: LeanConnection) -> None:
        told: set[str] = set()
        async for event in connection.watch(f"/api/v1/pods?fieldSelector=spec.nodeName%3Dn{node}"):
            pod = _decode(event.object)
            path = f"/api/v1/namespaces/{pod.metadata.namespace}/pods/{pod.metadata.name}"
            uid = pod.metadata.uid
            if event.type == "DELETED":
                told.discard(uid)
            elif pod.metadata.deletionTimestamp is not None:
                if pod.metadata.deletionGracePeriodSeconds:  # 0 is the echo of its own request
                    await self.ask("delete a pod", "DELETE", path, {"gracePeriodSeconds": 0}, node)
            elif uid not in told:
                told.add(uid)
                await self.ask("patch a status", "PATCH", f"{path}/status", running(uid), node)
                self.running += 1

    async def turn_over(self, number: int, lifetime: int) -> None:
        """One pod begins, and the one that began `lifetime` pods ago ends."""
        self._born[f"p-{number}"] = time.monotonic()
        labels = {"app": f"a{number % lifetime}"}
        await self.ask(
            "create a pod", "POST", PODS, {"metadata": {"name": f"p-{number}", "labels": labels}, "spec": POD}
        )
        if number >= lifetime:
            await self.ask("delete a pod", "DELETE", f"{PODS}/p-{number - lifetime}")

    def reached(self, pod: str, step: str) -> None:
        if (pod, step) not in self._steps:
            self._steps.add((pod, step))
            self.times[f"a pod until {step}"].append(time.monotonic() - self._born[pod])

    async def observe(self, since: str) -> None:
        async for event in followed(self._client, PODS, since):
            pod = _decode(event.object)
            if pod.spec.nodeName:
                self.reached(pod.metadata.name, "bound")
            if pod.status.phase == "Running":
                self.reached(pod.metadata.name, "running")

    async def proxy(self, connection: LeanConnection) -> None:
        async for event in connection.watch(SLICES):
            for endpoint in msgspec.json.decode(event.object).get("endpoints") or ():
                self.reached(endpoint["targetRef"]["name"], "proxied")

    async def read_and_write(self, number: int) -> None:
        """What the busy clients do, one after the other."""
        name = f"c-{number}"
        await self.ask("create a ConfigMap", "POST", MAPS, config_map(name))
        await self.ask("get", "GET", f"{MAPS}/{name}")
        await self.ask("list pods of a Service", "GET", f"{PODS}?labelSelector=app%3Da{number % 10}")


async def lasting(load: Load, client: RestClient, nodes: int, each: int) -> None:
    """Pods that are there all the time, `each` on every node. Returns when all are running."""
    for number in range(-(-nodes // NODES_FOR_A_NAMESPACE) if each else 0):
        await make_namespace(client, f"lasting-{number}")

    async def create(number: int) -> None:
        node = number % nodes
        path = f"/api/v1/namespaces/lasting-{node // NODES_FOR_A_NAMESPACE}/pods"
        pod = {"metadata": {"name": f"p-{number}"}, "spec": {**POD, "nodeName": f"n{node}"}}
        await load.ask("create a pod", "POST", path, pod)
        if number and number % 10_000 == 0:
            print(f"({number} of {nodes * each} lasting pods, {load.running} running)", flush=True)

    await for_each(range(nodes * each), create, CONNECTIONS // 4)
    for _ in itertools.takewhile(lambda _: load.running < nodes * each, itertools.count()):
        await asyncio.sleep(0.1)


async def measure(plane: Plane, nodes: int, given: argparse.Namespace) -> list[str]:
    """The lines of the table. All that the load does by the clock takes it `slower` times as long."""
    pods = max(1, nodes // NODES_FOR_A_POD)
    slower = given.slower
    async with (
        RestClient(plane.config) as client,
        AsyncExitStack() as stack,
        asyncio.TaskGroup() as group,
    ):
        load = Load(client, group)
        for number in range(pods):
            spec = {"selector": {"app": f"a{number}"}, "ports": [{"port": 80}]}
            await client.create(SERVICES, {"metadata": {"name": f"a{number}"}, "spec": spec})
        async with opened(plane.config, CONNECTIONS // 4) as makers:
            await make_nodes(makers, nodes)
            await send(makers, nodes, lambda c, n: c.prepared("POST", LEASES, lease(n)))
        # From the start, or the controllers give the nodes up while they fill, and all their pods change.
        load.use(await stack.enter_async_context(opened(plane.config, CONNECTIONS)))
        group.create_task(load.every(slower * LEASE_SECONDS / nodes, lambda n: load.renew(n % nodes)))
        for node in range(nodes):  # one after the other: a handshake takes both sides some milliseconds of CPU
            own = plane.server.certificates.authority.issue(f"system:node:n{node}", ["system:nodes"])
            config = replace(plane.config, client_certificate=own.certificate, client_key=own.key)
            watching, asking = await stack.enter_async_context(opened(config, 2))
            load.use([asking], node)
            group.create_task(load.renew(node))  # a server closes connections that begin with silence
            group.create_task(load.kubelet(node, watching))
            for one in await stack.enter_async_context(opened(plane.config, 1)) if given.proxies else ():
                group.create_task(one.drain(SLICES) if node else load.proxy(one))
        await lasting(load, client, nodes, given.pods_per_node)
        if slower > 1:
            confine(plane, CORES, 1 / slower)
        if not given.quiet:
            group.create_task(load.observe(await now(client, PODS)))
            group.create_task(load.every(slower / pods, lambda number: load.turn_over(number, 10 * pods)))
            group.create_task(load.every(slower * CLIENT_SECONDS / CLIENTS, load.read_and_write))
        await asyncio.sleep(2 * LEASE_SECONDS * slower)  # until pods end as often as they begin
        load.times.clear()
        before, began = plane.cpu(), time.monotonic()
        await asyncio.sleep(given.seconds * slower)
        took, after, memory = time.monotonic() - began, plane.cpu(), plane.memory()
        times = {what: sorted(found) for what, found in sorted(load.times.items())}
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
    took = took / slower
    ms = 1000 / slower
    found = [
        f"{what:24}{len(t) / took:8.0f}/s" + "".join(f"{t[(len(t) * n - 1) // 100] * ms:9.0f} ms" for n in CENTILES)
        for what, t in times.items()
    ]
    found += [f"{name:24}{(after[name] - before[name]) / took * 100:8.0f} %{memory[name]:10.0f} MB" for name in after]
    return found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="*", default=[500, 1000, 2000])
    parser.add_argument("--seconds", type=float, default=30.0, help="how long to measure each")
    parser.add_argument("--pods-per-node", type=int, default=0, help="pods that are there all the time")
    parser.add_argument("--slower", type=float, default=1.0, help="so many times, on a machine without the load")
    parser.add_argument("--proxies", action="store_true", help="each node also watches all EndpointSlices")
    parser.add_argument("--quiet", action="store_true", help="nothing changes but the nodes' Leases")
    parser.add_argument("--upstream", type=Path, help="folder of upstream's programs, to measure these beside ours")
    given = parser.parse_args()
    # With 5000 nodes, each collection here would stop all of them for a second, and count as the server's time.
    gc.disable()
    for nodes, upstream in itertools.product(given.nodes, (None, given.upstream) if given.upstream else (None,)):
        # Or nodes that renew their Leases late are given up, with all their pods.
        timeout = f"--node-monitor-grace-period={50 * given.slower}s"
        workers = [] if upstream else [f"--max-workers={CORES if given.slower > 1 else 0}"]  # as under `skiff up`
        os.environ["SKIFF_TEST_SESSIONS"] = "" if upstream else "own"  # a share for each thread that computes
        with started(upstream, timeout, serving=workers) as plane:
            plane.start_scheduler()
            who = f"{nodes} nodes, {'upstream' if upstream else 'ours'}"
            print(f"\n{who:27}rate      median        99 %     longest;  CPU and memory of services", flush=True)
            print(*uvloop.run(measure(plane, nodes, given)), sep="\n", flush=True)
        gc.collect()
