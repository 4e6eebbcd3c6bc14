"""Publishes a rootless node's load balancer ports, node ports and hostPorts on the host's 127.0.0.1.

RootlessKit's port driver listens and copies the data. This module tells it which ports to open.
"""

import asyncio
import socket
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path

import httpx
from msgspec import Struct
from msgspec.structs import replace

from component_base.clock import SystemClock
from component_base.task_groups import background_tasks
from component_base.tasks import wait_at_most
from kubeclient.informer import Informer
from kubeclient.rest import RestClient
from kubeclient.views import Meta, ServiceSpec
from skiff.rootless.directory import PublishedPort

LOCALHOST = "127.0.0.1"
#: Added to a port that only root may bind: 80 becomes 8080, and 443 becomes 8443.
PRIVILEGED_OFFSET = 8000
#: Each takes a file descriptor of RootlessKit, which also needs some for the apiserver's connections.
MAX_PORTS = 500
RETRY_SECONDS = 10.0


class Service(Struct):
    metadata: Meta
    spec: ServiceSpec


class ContainerPort(Struct):
    containerPort: int
    hostPort: int = 0
    protocol: str = "TCP"


class Container(Struct):
    ports: list[ContainerPort] = []


class PodSpec(Struct):
    containers: list[Container]


class PodStatus(Struct):
    podIP: str = ""


class Pod(Struct):
    metadata: Meta
    spec: PodSpec
    status: PodStatus


def requested_ports(services: Iterable[Service], pods: Iterable[Pod]) -> list[PublishedPort]:
    """Returns the TCP and UDP ports at which an ordinary node would serve these Services and running pods."""
    ports = [
        *(port for each in services for port in _of_service(each)),
        *(port for pod in pods for port in _of_pod(pod)),
    ]
    return [port for port in ports if port.requested and port.target_ip and port.protocol in ("tcp", "udp")]


def _of_service(service: Service) -> Iterator[PublishedPort]:
    owner = f"service/{service.metadata.name}", service.metadata.namespace
    for port in service.spec.ports:
        for number in (port.port if service.spec.type == "LoadBalancer" else 0, port.nodePort):
            yield PublishedPort(*owner, port.protocol.lower(), number, service.spec.clusterIP, port.port)


def _of_pod(pod: Pod) -> Iterator[PublishedPort]:
    owner = f"pod/{pod.metadata.name}", pod.metadata.namespace
    for container in pod.spec.containers:
        for port in container.ports:
            yield PublishedPort(*owner, port.protocol.lower(), port.hostPort, pod.status.podIP, port.containerPort)


class PortDriver:
    """A client of RootlessKit's port API. Methods raise OSError."""

    def __init__(self, api_socket: Path) -> None:
        transport = httpx.HTTPTransport(uds=str(api_socket), verify=False)  # no TLS, so no CA bundle to load
        self._client = httpx.Client(transport=transport, base_url="http://rootlesskit/v1", timeout=60)

    def close(self) -> None:
        self._client.close()

    def add(self, protocol: str, preferred: int, target_ip: str, target_port: int) -> tuple[int, int]:
        """Publishes a port, and returns its ID and number. That is a free one if `preferred` is 0 or unavailable."""
        target = {"proto": f"{protocol}4", "parentIP": LOCALHOST, "childIP": target_ip, "childPort": target_port}

        def publish(number: int) -> tuple[int, int]:
            return self._request("POST", "/ports", {**target, "parentPort": number}).json()["id"], number

        if preferred:
            for number in (preferred, preferred + PRIVILEGED_OFFSET) if preferred < 1024 else (preferred,):
                with suppress(OSError):
                    return publish(number)
        with socket.socket(type=socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM) as probe:
            probe.bind((LOCALHOST, 0))
            free = probe.getsockname()[1]
        return publish(free)

    def remove(self, port_id: int) -> None:
        self._request("DELETE", f"/ports/{port_id}")

    def _request(self, method: str, path: str, body: object = None) -> httpx.Response:
        try:
            response = self._client.request(method, path, json=body)
        except httpx.TransportError as error:
            raise OSError(f"rootlesskit does not respond: {error}") from error
        if response.is_error:
            raise OSError(response.text.strip())
        return response


class PortPublisher:
    """Keeps the published ports in line with the cluster's Services and pods."""

    def __init__(
        self, driver: PortDriver, save: Callable[[list[PublishedPort]], None], report: Callable[[str], None]
    ) -> None:
        """`save` gets all published ports after each change."""
        self._driver = driver
        self._save = save
        self._report = report
        #: The driver's ID and the host's port, by request.
        self._published: dict[PublishedPort, tuple[int, int]] = {}
        self._failed: set[PublishedPort] = set()

    async def run(self, client: RestClient) -> None:
        """Watches the cluster until cancelled."""
        clock = SystemClock()
        changed = asyncio.Event()
        services = Informer(client, "/api/v1/services", Service, clock)
        pods = Informer(client, "/api/v1/pods", Pod, clock, {"fieldSelector": "status.phase=Running"})
        async with background_tasks() as start:
            for informer in (services, pods):
                informer.add_handler(lambda old, new: changed.set())
                start(informer.run())
            while True:
                await wait_at_most(RETRY_SECONDS if self._failed else None, changed, clock)
                changed.clear()
                await asyncio.to_thread(self.sync, requested_ports(services.values(), pods.values()))

    def sync(self, requests: list[PublishedPort]) -> None:
        """Closes the ports that are not in `requests`, and opens the others. Reports each failure once."""
        before = dict(self._published)
        failed = set()
        obsolete = before.keys() - set(requests)
        for port in (*obsolete, *requests):
            try:
                if port in obsolete:
                    self._driver.remove(self._published.pop(port)[0])
                elif port not in self._published:
                    self._publish(port)
            except OSError as error:
                failed.add(port)
                if port not in self._failed:
                    self._report(f"warning: cannot update port {port.requested} of {port.owner} on localhost: {error}")
        self._failed = failed
        if self._published != before:
            self._save([replace(port, host_port=number) for port, (_, number) in self._published.items()])

    def _publish(self, port: PublishedPort) -> None:
        if len(self._published) >= MAX_PORTS:
            raise OSError(f"the limit of {MAX_PORTS} ports is reached")
        self._published[port] = self._driver.add(port.protocol, port.requested, port.target_ip, port.target_port)
        address = f"{LOCALHOST}:{self._published[port][1]}"
        self._report(f"{address} -> {port.owner} in {port.namespace}, port {port.requested}/{port.protocol}")
