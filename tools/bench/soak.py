"""Creates, reads, watches and deletes many kinds of objects, to measure what stays in memory afterwards."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable

from apimachinery.errors import StatusError
from component_base.tasks import for_each_concurrently
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import MERGE_PATCH, RestClient
from tools.bench import applications
from tools.bench.applications import MAPS, PODS, config_map, pod
from tools.bench.simulated_nodes import NODE_CAPACITY, SENDERS, until_served

NODES = "/api/v1/nodes"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
#: What a kubelet tells of a node with some images: 6 KB.
IMAGES = [{"names": [f"registry.example/app-{n}:v1", f"registry.example/app-{n}@sha256:{'0' * 64}"]} for n in range(30)]


async def use(config: KubeConfig, size: int) -> None:
    async with RestClient(config) as client:
        await work(client, size)


async def work(client: RestClient, size: int) -> None:
    """Makes, changes, reads, watches and deletes everything."""
    watches = [asyncio.ensure_future(follow(client, path)) for path in (NODES, PODS, MAPS)]
    names = [f"s-{number}" for number in range(size)]
    await each(names, lambda name: client.create(NODES, {"metadata": {"name": name}}))
    for heartbeat in range(3):  # as kubelets report
        ready = {"type": "Ready", "status": "True", "reason": "KubeletReady", "message": f"beat {heartbeat}"}
        status = {
            "status": {"conditions": [ready], "images": IMAGES, "capacity": NODE_CAPACITY, "allocatable": NODE_CAPACITY}
        }
        await each(names, lambda name: client.patch(f"{NODES}/{name}/status", status, MERGE_PATCH))  # noqa: B023
    await each(names, lambda name: client.create(PODS, pod(name)))
    await each(names, lambda name: client.create(MAPS, config_map(name)))
    kinds = [f"soak{number}" for number in range(max(1, size // 20))]
    await each(kinds, lambda kind: custom(client, kind))
    apps = [f"app{number}" for number in range(max(1, size // 20))]
    await each(apps, lambda name: applications.start(client, name))
    for path in (NODES, PODS, MAPS, "/openapi/v2", "/openapi/v3"):
        await client.get_bytes(path)
    await each(apps, lambda name: applications.end(client, name))
    for path in (PODS, MAPS, NODES):
        await each(names, lambda name: client.delete(f"{path}/{name}", {"gracePeriodSeconds": 0}))  # noqa: B023
    await each(kinds, lambda kind: client.delete(f"{CRDS}/{kind}s.soak.example.com"))
    for watch in watches:
        watch.cancel()
    await asyncio.gather(*watches, return_exceptions=True)


async def each(names: list[str], work: Callable[[str], Awaitable[object]]) -> None:
    """Tries again if a busy machine could not respond in time; the first try may have done its work after all."""

    async def with_retries(name: str) -> None:
        for tries in itertools.count():
            try:
                await work(name)
                return
            except StatusError as error:
                if tries and error.code in (404, 409):
                    return
                if error.code < 500:
                    raise

    await for_each_concurrently(names, with_retries, SENDERS)


async def custom(client: RestClient, kind: str) -> None:
    """Creates a CRD with a validation rule, and ten custom resources."""
    words = {"type": "string", "maxLength": 40, "pattern": f"^{kind}"}
    spec = {"type": "object", "properties": {"word": words}, "x-kubernetes-validations": [{"rule": "has(self.word)"}]}
    schema = {"type": "object", "properties": {"spec": spec}}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"kind": kind.capitalize(), "plural": f"{kind}s", "singular": kind}
    body = {"group": "soak.example.com", "scope": "Cluster", "names": names, "versions": [version]}
    await client.create(CRDS, {"metadata": {"name": f"{kind}s.soak.example.com"}, "spec": body})
    path = f"/apis/soak.example.com/v1/{kind}s"
    await until_served(client, path)
    for number in range(10):
        object_ = {"apiVersion": "soak.example.com/v1", "kind": kind.capitalize(), "metadata": {"name": f"o{number}"}}
        await client.create(path, {**object_, "spec": {"word": f"{kind}-{number}"}})


async def follow(client: RestClient, path: str) -> None:
    async for _ in client.watch(path):
        pass
