"""Simulates the operators and the monitoring of a home cluster in which nothing happens."""

import asyncio
import dataclasses
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

from apimachinery import Obj
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import MERGE_PATCH, RestClient
from tools.bench.home_cluster_objects import NAMESPACE, OPERATORS, group_of, resource_paths

WATCHES_PER_OPERATOR = 12
#: The first is controller-runtime's default. The other two are for the whole cluster.
RENEW_SECONDS, STATUS_SECONDS, SCRAPE_SECONDS = 2.0, 5.0, 30.0
#: What an operator watches after its own custom resources.
BUILT_IN = (
    "/api/v1/secrets",
    "/api/v1/configmaps",
    "/api/v1/services",
    "/api/v1/pods",
    "/api/v1/namespaces",
    "/apis/apps/v1/deployments",
    "/apis/apps/v1/statefulsets",
)
LEASES = f"/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases"
RBAC = "rbac.authorization.k8s.io"


def micro_time() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S.000000Z", time.gmtime())


class Load:
    """The clients of one control plane. A request that fails, or a watch that ends, fails the benchmark."""

    def __init__(self, admin: RestClient, tasks: asyncio.TaskGroup) -> None:
        self._admin = admin
        self._group = tasks
        self.tasks: list[asyncio.Task[None]] = []
        #: How many "watches", "renewals", "patches", "scrapes" and watch "events" there have been.
        self.counts = Counter[str]()

    async def connect(self, operator: int) -> RestClient:
        """Returns a client with the token of a new ServiceAccount, which RBAC limits to the operator's resources."""
        name, accounts = f"operator-{operator}", f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts"
        metadata = {"metadata": {"name": name}}
        rule = {
            "apiGroups": ["", "apps", "coordination.k8s.io", group_of(operator)],
            "resources": ["*"],
            "verbs": ["*"],
        }
        binding = {
            "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": name},
            "subjects": [{"kind": "ServiceAccount", "namespace": NAMESPACE, "name": name}],
        }
        await self._admin.create(f"/apis/{RBAC}/v1/clusterroles", metadata | {"rules": [rule]})
        await self._admin.create(f"/apis/{RBAC}/v1/clusterrolebindings", metadata | binding)
        await self._admin.create(accounts, metadata)
        request = await self._admin.create(f"{accounts}/{name}/token", {"spec": {"expirationSeconds": 86_400}})
        credentials: Obj = {"client_certificate": None, "client_key": None, "token": request["status"]["token"]}
        return RestClient(dataclasses.replace(self._admin.config, **credentials), name)

    async def start(self, clients: Sequence[RestClient]) -> None:
        """Starts the requests of each operator, and the scrapes."""
        objects = []
        for operator, client in enumerate(clients):
            for path in [*resource_paths(operator), *BUILT_IN][:WATCHES_PER_OPERATOR]:
                version = (await client.get(path, {"limit": "1"}))["metadata"]["resourceVersion"]
                self.tasks.append(self._group.create_task(self._watch(client, path, version)))
            collection = f"/apis/{group_of(operator)}/v1/namespaces/{NAMESPACE}/kind{operator}s"
            body = {"apiVersion": f"{group_of(operator)}/v1", "kind": f"Kind{operator}", "metadata": {"name": "main"}}
            await client.create(collection, body | {"spec": {}})
            objects.append((client, f"{collection}/main/status"))
        for operator, client in enumerate(clients):
            name = f"operator-{operator}"
            spec = {"holderIdentity": name, "leaseDurationSeconds": 15}
            lease = await self._admin.create(LEASES, {"metadata": {"name": name}, "spec": spec})
            self._repeat("renewals", partial(_renew, client, lease), RENEW_SECONDS, phase=operator / len(clients))

        async def patch_status() -> None:
            client, path = objects[self.counts["patches"] % len(objects)]
            await client.patch(path, {"status": {"lastReconciled": micro_time()}}, MERGE_PATCH)

        self._repeat("patches", patch_status, STATUS_SECONDS)
        self._repeat("scrapes", partial(self._admin.get_bytes, "/metrics", accept="text/plain"), SCRAPE_SECONDS)

    async def _watch(self, client: RestClient, path: str, version: str) -> None:
        query = {"resourceVersion": version, "allowWatchBookmarks": "true", "timeoutSeconds": "86400"}
        self.counts["watches"] += 1
        async for event in client.watch(path, query):
            self.counts["events"] += event.type != "BOOKMARK"
        raise RuntimeError(f"the server has ended a watch of {path}: the load would be too light from here on")

    def _repeat(self, name: str, request: Callable[[], Awaitable[object]], seconds: float, phase: float = 0.0) -> None:
        """Sends a request at fixed times, so that a slower server gets as many. `phase` is a share of the period."""

        async def run() -> None:
            while True:
                await asyncio.sleep(seconds - (time.monotonic() - phase * seconds) % seconds)
                await request()
                self.counts[name] += 1
                await asyncio.sleep(0.01)  # a timer may fire just before its time

        self.tasks.append(self._group.create_task(run()))


async def _renew(client: RestClient, lease: Obj) -> None:
    """Replaces the Lease without reading it first, as client-go does."""
    lease["spec"]["renewTime"] = micro_time()
    lease.update(await client.replace(f"{LEASES}/{lease['metadata']['name']}", lease))


@asynccontextmanager
async def running(config: KubeConfig) -> AsyncIterator[Counter[str]]:
    """Runs the load on a control plane that has `home_cluster_objects`. Yields `Load.counts`."""
    async with AsyncExitStack() as clients, asyncio.TaskGroup() as tasks:
        load = Load(await clients.enter_async_context(RestClient(config)), tasks)
        operators = [await clients.enter_async_context(await load.connect(number)) for number in range(OPERATORS)]
        await load.start(operators)
        yield load.counts
        for task in load.tasks:
            task.cancel()
