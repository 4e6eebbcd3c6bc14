"""`python -m skiff.rootless.fixture_server GATES`: runs a temporary rootless node for `skiff.testing`.

Its stdin is a socket with the same calls as a simulated cluster's control API, apart from those for simulation.
"""

import asyncio
import itertools
import os
import socket
import sys
from contextlib import suppress
from dataclasses import replace
from functools import partial

from apimachinery import Obj, features
from apimachinery.errors import StatusError
from diagnostics.client import Reader
from diagnostics.streams import streaming_reader
from kubeclient.exec_credentials import ExecAuthClient
from kubeclient.kubeconfig import KubeConfig
from simcluster.object_client import InvalidRequestError, ObjectClient, serve_calls
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.rootless import checkpoints, lifecycle
from skiff.rootless.directory import NodeDirectory
from skiff.rootless.port_probe import accepts_connections

PUBLISH_SECONDS = 30.0
#: For how long kube-proxy may lag behind a pod that has become ready.
ROUTING_SECONDS = 10.0
#: Limits for the logs in a failed test's report.
REPORTED_PODS = 10
LOG_LIMITS = {"tailLines": "30", "limitBytes": "16384"}


class FixtureApi(ObjectClient):
    """The methods that `skiff.testing.containers` calls by name."""

    _client: ExecAuthClient

    def __init__(self, client: ExecAuthClient, node: NodeDirectory) -> None:
        super().__init__(client, "skiff-testing")
        self._node = node
        self._numbers = itertools.count()
        self._checkpoints: dict[int, checkpoints.Checkpoint] = {}
        #: The state to which a rollback has failed to return.
        self._unfinished: checkpoints.Checkpoint | None = None

    def _new_reader(self) -> Reader:
        return streaming_reader(self._client)

    _new_why_reader = _new_reader

    async def wait_until_schedulable(self) -> None:
        """Waits until the node has lost its not-ready taint, which each rollback would otherwise restore."""
        async with asyncio.timeout(checkpoints.TIMEOUT_SECONDS):
            while (await self._client.get(f"/api/v1/nodes/{lifecycle.NODE_NAME}"))["spec"].get("taints"):
                await self._poll_delay()

    async def checkpoint(self) -> int:
        """Records all objects, and returns a number for `roll_back`. Fails if an earlier test's objects remain."""
        await self._finish_rollback()
        number = next(self._numbers)
        self._checkpoints[number] = await checkpoints.read_checkpoint(self._client)
        return number

    async def roll_back(self, checkpoint: int) -> None:
        """Returns to a checkpoint. Later ones are discarded, since they would bring its objects back."""
        self._unfinished = self._checkpoints.get(checkpoint, self._unfinished)
        self._checkpoints = {number: objects for number, objects in self._checkpoints.items() if number < checkpoint}
        await self._finish_rollback()

    async def _finish_rollback(self) -> None:
        if self._unfinished is not None:
            await checkpoints.roll_back(self._client, self._unfinished)
            self._unfinished = None
            await self.refresh_discovery()

    async def service_url(self, name: str, namespace: str) -> str:
        """Waits until a Service is published and leads to a server, and returns its first URL."""
        port = await self._host_port(name, namespace)
        with suppress(TimeoutError):  # a test may want the URL of a Service without ready pods
            async with asyncio.timeout(ROUTING_SECONDS):
                while not await accepts_connections("127.0.0.1", port):
                    await self._poll_delay()
        return f"http://127.0.0.1:{port}"

    async def _host_port(self, name: str, namespace: str) -> int:
        with suppress(TimeoutError):
            async with asyncio.timeout(PUBLISH_SECONDS):
                while True:
                    service = await self.get(f"service/{name}", namespace)
                    for port in self._node.read().ports:
                        if service and (port.target_ip, port.protocol) == (service["spec"].get("clusterIP"), "tcp"):
                            return port.host_port
                    await self._poll_delay()
        raise InvalidRequestError(f"there is no NodePort or LoadBalancer Service {namespace}/{name} with a TCP port")

    async def diagnostics(self) -> str:
        """Returns the containers' last output, those of unready pods first, and recent Events."""
        pods = await self.list_objects("pods", "", "")
        pods.sort(key=lambda pod: all(status["ready"] for status in _container_statuses(pod)))
        lines = []
        for pod in pods[:REPORTED_PODS]:
            namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
            for status in _container_statuses(pod):
                with suppress(StatusError):  # it has not started
                    path = f"/api/v1/namespaces/{namespace}/pods/{name}/log"
                    if log := await self._client.get_bytes(path, {"container": status["name"], **LOG_LIMITS}, "*/*"):
                        lines.append(f"Log of pod {namespace}/{name}, container {status['name']}:")
                        lines += [f"  {line}" for line in log.decode(errors="replace").splitlines()]
        return "\n".join([*lines, "Events:", *(await self._recent_events() or ["  none"])])


def _container_statuses(pod: Obj) -> list[Obj]:
    return [*pod["status"].get("initContainerStatuses", ()), *pod["status"].get("containerStatuses", ())]


async def _serve(node: NodeDirectory) -> None:
    config = KubeConfig.load(node.kubeconfig)
    files = {"ca.crt": config.ca, "admin.crt": config.client_certificate, "admin.key": config.client_key}
    greeting = {name: (content or b"").decode() for name, content in files.items()}
    greeting |= {"server": config.server, "version": features.version(), "directory": str(node.path)}
    # These credentials work even after a test has deleted the administrators' role binding.
    super_admin = KubeConfig.load(Layout.of(node.state).super_admin_kubeconfig)
    client = ExecAuthClient(replace(super_admin, server=config.server, others=None), "skiff-testing")
    async with client:
        api = FixtureApi(client, node)
        await api.wait_until_schedulable()
        await serve_calls(socket.socket(fileno=os.dup(0)), greeting, partial(getattr, api))


def main() -> None:
    flags = [f"--extra-config=apiserver.feature-gates={sys.argv[1]}"] if sys.argv[1] else []
    try:
        with lifecycle.running(None, lambda line: None, flags) as node:
            asyncio.run(_serve(node.directory))
    except CommandError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
