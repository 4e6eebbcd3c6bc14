"""Creates Nodes without kubelets and namespaces, and resumes watches."""

import asyncio
import re
from collections.abc import AsyncIterator
from typing import Any

from kubeclient.request_errors import SuppressRequestErrors
from kubeclient.rest import RestClient, WatchEvent
from tools.bench.lean_http import LeanConnection, send

SENDERS = 16
_revision = re.compile(rb'"resourceVersion":"(\d+)"').search
NODE_CAPACITY = {"cpu": "32", "memory": "128Gi", "pods": "110", "ephemeral-storage": "100Gi"}


def node(number: int) -> dict[str, Any]:
    name = f"n{number}"
    labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": f"z{number % 3}"}
    condition = {"type": "Ready", "status": "True", "reason": "KubeletReady", "message": "simulated"}
    status = {"capacity": NODE_CAPACITY, "allocatable": NODE_CAPACITY, "conditions": [condition]}
    return {"metadata": {"name": name, "labels": labels}, "status": status}


async def make_nodes(senders: list[LeanConnection], count: int) -> None:
    await send(senders, count, lambda c, n: c.prepared("POST", "/api/v1/nodes", node(n)))
    await send(senders, count, lambda c, n: c.prepared("PUT", f"/api/v1/nodes/n{n}/status", node(n)))


async def make_namespace(client: RestClient, name: str) -> None:
    """Also waits for the account that pods need, which a controller creates. Raises TimeoutError."""
    await client.create("/api/v1/namespaces", {"metadata": {"name": name}})
    await until_served(client, f"/api/v1/namespaces/{name}/serviceaccounts/default")


async def until_served(client: RestClient, path: str) -> Any:
    async with asyncio.timeout(120):
        while True:
            with SuppressRequestErrors():
                return await client.get(path)
            await asyncio.sleep(0.1)


async def now(client: RestClient, path: str) -> str:
    """The revision of a collection."""
    return (await client.get(path, {"limit": "1"}))["metadata"]["resourceVersion"]


async def watch_from(client: RestClient, path: str, since: str) -> AsyncIterator[WatchEvent]:
    """Yields all events after the revision `since`, reconnecting as needed. Raises RuntimeError if it has expired."""
    while True:
        async for event in client.watch(path, {"resourceVersion": since, "timeoutSeconds": "3600"}):
            if event.type == "ERROR":
                raise RuntimeError(f"the watch of {path} is broken: {event.object[:200]!r}")
            event_revision = _revision(event.object)
            assert event_revision is not None, "an object without a revision"
            since = event_revision[1].decode()
            yield event
