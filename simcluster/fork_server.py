"""The fork server: starts one cluster, waits until it is idle, and forks it for each connection.

The first line on a connection gives the client its cluster's address and keys. After that, each call and each response
is one line of JSON. The cluster exits when the connection closes, so it never outlives its test.
"""

import asyncio
import ctypes
import importlib
import json
import logging
import os
import select
import signal
import socket
import sys
import traceback
from collections.abc import Coroutine
from pathlib import Path
from typing import Any

from apimachinery import features, schema
from apimachinery.errors import StatusError
from apimachinery.schema import definitions
from apimachinery.schema.nodes import ObjectNode
from component_base import logs
from component_base.lazy_httpx import httpx
from kubeclient.objects import InvalidRequestError
from kubeclient.rest import RestClient
from simcluster.bootstrap_cache import BootstrapCache
from simcluster.clock import ClusterClock
from simcluster.control_api import ControlApi, RecentLog
from simcluster.control_plane import ADDRESS, ControlPlane, freeze_gc
from simcluster.fake_nodes import NODE_NETWORK, POD_NETWORK, FakeNodes
from simcluster.memory_transport import ClusterLoop
from simcluster.pod_ports import PodPorts

#: A test may apply large files.
MAX_LINE_BYTES = 64 * 1024 * 1024


class TemplateCluster:
    """The first cluster, which is forked for each connection."""

    def __init__(self, directory: Path, cache: BootstrapCache | None = None) -> None:
        self.loop = ClusterLoop()
        asyncio.set_event_loop(self.loop)
        self.clock = ClusterClock(self.loop)
        self.plane = ControlPlane(directory, self.clock, cache)
        self.log = RecentLog()
        self.control_api: ControlApi

    def start(self) -> None:
        """Starts the cluster and leaves the process without threads, ready to fork. Exits if stdin closes meanwhile."""
        definitions.schema_path()  # fails clearly in an unbuilt clone, where the apiserver would retry forever
        self.loop.add_reader(sys.stdin, sys.exit)
        self.loop.run_until_complete(self._start())
        self.loop.remove_reader(sys.stdin)
        self.loop.before_fork()

    async def _start(self) -> None:
        logging.getLogger().addHandler(self.log)
        await self.plane.start()
        client = self.plane.client("system:simcluster")
        fake_nodes = await start_fake_nodes(self.loop, client, self.clock, 1, self.plane.directory)
        self.control_api = ControlApi(
            client, self.clock, fake_nodes, self.plane.fault_injector, self.log, self.plane.directory
        )
        await self.control_api.refresh_discovery()
        await self.loop.wait_until_idle()

    def serve(self, listener: socket.socket) -> None:
        """Forks a cluster for each connection. Returns when stdin closes, that is when the parent process exits."""
        freeze_gc()
        is_first = True
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps exited forks
        while True:
            ready, _, _ = select.select([listener, sys.stdin], [], [])
            if sys.stdin in ready:
                return
            connection, _ = listener.accept()
            if os.fork() == 0:
                listener.close()
                self._run_fork(connection)
            connection.close()
            if is_first:
                # Does work for which the first cluster need not wait, so that later clusters find it done.
                importlib.import_module("apimachinery.schema.yaml_body")
                for node in schema.types().by_name.values():
                    if isinstance(node, ObjectNode):
                        node.fields  # noqa: B018 - it is built when it is read
                freeze_gc()
                is_first = False

    def _run_fork(self, connection: socket.socket) -> None:
        """Runs one fork until its connection ends. Never returns."""
        status = 1
        try:
            ctypes.CDLL(None).prctl(1, signal.SIGTERM)  # PR_SET_PDEATHSIG
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            self.loop.after_fork()
            self.loop.run_until_complete(self._serve_connection(connection))
            status = 0
        except ConnectionError:
            pass  # the test exited before the response
        except BaseException:  # noqa: BLE001 - the test shows it; the log would end with this process
            traceback.print_exc()
        finally:
            os._exit(status)  # a normal exit would remove files of the original process

    async def _serve_connection(self, connection: socket.socket) -> None:
        port = await self.plane.listen()
        reader, writer = await asyncio.open_connection(sock=connection, limit=MAX_LINE_BYTES)
        files = {
            name: (self.plane.directory / name).read_text()
            for name in ("ca.crt", "admin.crt", "admin.key", "server.crt", "server.key")
        }
        writer.write(_line({"server": f"https://{ADDRESS}:{port}", "version": features.version(), **files}))
        while request := await reader.readline():
            name, arguments = json.loads(request)
            writer.write(_line(await _call_result(getattr(self.control_api, name)(**arguments))))


async def start_fake_nodes(
    loop: ClusterLoop, client: RestClient, clock: ClusterClock, count: int, directory: Path
) -> FakeNodes:
    """Starts `count` simulated nodes. `directory` holds the serving certificate and key for their kubelet API."""
    fake_nodes = FakeNodes(client, clock, has_events=True)
    await fake_nodes.start()
    await fake_nodes.add([f"node-{number}" for number in range(1, count + 1)], {}, {})
    ports = PodPorts(fake_nodes, clock)
    serving: list[asyncio.Task[int]] = []

    async def kubelet_port(host: str, port: int) -> int:
        if not serving:
            from simcluster import kubelet_api  # few tests need it

            serving.append(asyncio.ensure_future(kubelet_api.FakeKubeletApi(fake_nodes, ports, clock).start(directory)))
        return await asyncio.shield(serving[0])

    loop.redirect(NODE_NETWORK.removesuffix("0.0"), kubelet_port)
    loop.redirect(POD_NETWORK.removesuffix("0.0"), ports.port_for_ip)
    return fake_nodes


async def _call_result(call: Coroutine[Any, Any, Any]) -> dict[str, Any]:
    try:
        return {"result": await call}
    except StatusError as error:
        return {"error": error.message, "reason": error.reason, "code": error.code}
    except (InvalidRequestError, TimeoutError, httpx.HTTPError) as error:
        return {"error": str(error) or type(error).__name__, "reason": "", "code": 0}


def _line(value: Any) -> bytes:
    return json.dumps(value).encode() + b"\n"


def quiet_logs() -> None:
    """Prints no logs: `RecentLog` keeps the last lines, and a failed test shows them."""
    logs.setup("simcluster")
    logging.getLogger().handlers.clear()
