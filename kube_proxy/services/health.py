"""Health endpoints for load balancers: whether the proxy is healthy, and whether a Service has local endpoints."""

import asyncio
import json
import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from apimachinery.timestamps import format_micro
from component_base import metrics, sli_metrics
from component_base.clock import Clock
from kube_proxy.rules.service_map import ServicePort
from serving.http_server import App, HttpServer, asgi_app_from_handler

log = logging.getLogger(__name__)


def create_healthz_app(
    is_healthy: Callable[[], bool],
    is_node_terminating: Callable[[], bool],
    clock: Clock,
    first_syncs: Sequence[asyncio.Event] = (),
) -> App:
    """Returns the app for kube-proxy's `/healthz` and `/livez`. Only `/healthz` also fails while the node is being
    deleted (KEP-3836).

    `/readyz`, which upstream lacks, also fails until all of `first_syncs` are set.
    """
    updated = clock.now()

    def handle(path: str, _client: str) -> tuple[int, bytes, str]:
        nonlocal updated
        if path == "/readyz":
            is_ready = is_healthy() and all(event.is_set() for event in first_syncs)
            return (200, b"ok", "text/plain") if is_ready else (503, b"not ready", "text/plain")
        if path not in ("/healthz", "/livez"):
            return 404, b"404 page not found\n", "text/plain"
        now, healthy, eligible = clock.now(), is_healthy(), not is_node_terminating()
        updated = now if healthy else updated
        times = {"lastUpdated": format_micro(updated), "currentTime": format_micro(now)}
        body = json.dumps({**times, "nodeEligible": eligible, "healthy": healthy}).encode()
        return (200 if healthy and (eligible or path == "/livez") else 503), body, "application/json"

    return asgi_app_from_handler(handle)


def create_metrics_app() -> App:
    def handle(path: str, _client: str) -> tuple[int, bytes, str]:
        if path == "/metrics":
            return 200, metrics.exposition(), metrics.CONTENT_TYPE
        if path == "/metrics/slis":
            return 200, sli_metrics.exposition(), metrics.CONTENT_TYPE
        if path == "/proxyMode":
            return 200, b"nftables", "text/plain"
        if path == "/healthz":
            sli_metrics.record_health_check("healthz", "ping", True)
            return 200, b"ok", "text/plain"
        return 404, b"404 page not found\n", "text/plain"

    return asgi_app_from_handler(handle)


class ServiceHealthServer:
    """Serves the healthCheckNodePort of each Service that has one."""

    def __init__(self, is_healthy: Callable[[], bool], address: str = "0.0.0.0") -> None:
        self._is_healthy = is_healthy
        self._address = address
        self._servers: dict[int, HttpServer] = {}
        self._lock = asyncio.Lock()
        self._failed_ports: set[int] = set()
        #: By IP family: port -> namespace, name, addresses of local endpoints that are ready.
        self._local_endpoints: dict[bool, dict[int, tuple[str, str, set[str]]]] = {}

    async def update(self, services: Iterable[ServicePort], v6: bool = False) -> None:
        """Starts and stops health check listeners to match `services`, the full list for one IP family."""
        by_port: dict[int, tuple[str, str, set[str]]] = {}
        for service in services:
            if port := service.health_check_node_port:
                ready_ips = by_port.setdefault(port, (service.namespace, service.name, set()))[2]
                ready_ips.update(e.ip for e in service.endpoints if e.is_local and e.ready)
        self._local_endpoints[v6] = by_port
        async with self._lock:  # both IP families update the listeners
            desired = self._local_endpoints.get(False, {}) | self._local_endpoints.get(True, {})
            for port in self._servers.keys() - desired.keys():
                await self._servers.pop(port).stop(0)
            for port in desired.keys() - self._servers.keys():
                server = HttpServer(asgi_app_from_handler(partial(self._handle, port)), self._address, port)
                try:
                    await server.start()
                except OSError as error:
                    if port not in self._failed_ports:
                        log.warning("cannot serve healthCheckNodePort of %s/%s: %s", *desired[port][:2], error.strerror)
                    self._failed_ports.add(port)
                    continue
                self._failed_ports.discard(port)
                self._servers[port] = server

    def _handle(self, port: int, _path: str, _client: str) -> tuple[int, bytes, str, tuple[bytes, bytes]]:
        entries = [by_port[port] for by_port in self._local_endpoints.values() if port in by_port]
        namespace, name, local = max(entries, key=lambda entry: len(entry[2]), default=("", "", ()))
        healthy = self._is_healthy()
        service = {"namespace": namespace, "name": name}
        body = {"service": service, "localEndpoints": len(local), "serviceProxyHealthy": healthy}
        weight = b"x-load-balancing-endpoint-weight", str(len(local)).encode()
        return (200 if local and healthy else 503), json.dumps(body).encode(), "application/json", weight

    async def stop(self) -> None:
        await asyncio.gather(*(server.stop(0) for server in self._servers.values()))
