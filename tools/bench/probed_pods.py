"""Pods of `bench kubelet`: how the API sees them, and when their liveness probes arrive.

All probes call a server in the benchmark's own process, so that it knows how late each one is.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, Self

import msgspec

from cri_shim.settings import DEFAULT_PAUSE_IMAGE
from kubeclient.rest import RestClient
from tests.e2e.cluster import is_ready
from tools.bench.applications import PODS
from tools.bench.simulated_nodes import now, watch_from

PERIOD = 10


class ProbeServer:
    """Serves every request, and remembers for each path when the last one came."""

    def __init__(self) -> None:
        #: The most seconds by which a probe came later than a period after the one before it.
        self.latest = 0.0
        self._last: dict[bytes, float] = {}

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[Self]:
        server = await asyncio.start_server(self._respond, "127.0.0.1", 0, backlog=1000)
        self.port: int = server.sockets[0].getsockname()[1]
        async with server:
            yield self

    async def _respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        came = time.monotonic()
        try:
            path = (await reader.readuntil(b"\r\n\r\n")).split(b" ", 2)[1]
        except (asyncio.IncompleteReadError, OSError):  # the kubelet gave up: the container is ending
            writer.close()
            return
        before, self._last[path] = self._last.get(path), came
        if before is not None and path != b"/":
            self.latest = max(self.latest, came - before - PERIOD)
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        writer.close()


def pod_spec(node: str, port: int, path: str = "") -> dict[str, Any]:
    """Bound to the node, so that no scheduler takes part."""
    probe = {"httpGet": {"host": "127.0.0.1", "port": port, "path": f"/{path}"}, "periodSeconds": PERIOD}
    container = {
        "name": "c",
        "image": DEFAULT_PAUSE_IMAGE,
        "imagePullPolicy": "IfNotPresent",
        "livenessProbe": {**probe, "timeoutSeconds": 5},
    }
    return {"nodeName": node, "containers": [container], "tolerations": [{"operator": "Exists"}]}


class Pods:
    """The pods of the namespace: for each name whether it is Ready."""

    def __init__(self) -> None:
        self._changed = asyncio.Event()
        self.ready: dict[str, bool] = {}
        self.restarts = 0

    async def follow(self, client: RestClient, since: str) -> None:
        async for event in watch_from(client, PODS, since):
            pod = msgspec.json.decode(event.object)
            name, containers = pod["metadata"]["name"], pod["status"].get("containerStatuses", ())
            if event.type == "DELETED":
                self.ready.pop(name, None)
            else:
                self.ready[name] = is_ready(pod)
                self.restarts = max(self.restarts, *(item["restartCount"] for item in containers), 0)
            self._changed.set()

    async def until(self, reached: Callable[[], bool], seconds: float = 600.0) -> None:
        """Raises TimeoutError."""
        async with asyncio.timeout(seconds):
            while not reached():
                self._changed.clear()
                await self._changed.wait()


@asynccontextmanager
async def watched(client: RestClient) -> AsyncIterator[Pods]:
    pods = Pods()
    async with asyncio.TaskGroup() as group:
        following = group.create_task(pods.follow(client, await now(client, PODS)))
        yield pods
        following.cancel()
