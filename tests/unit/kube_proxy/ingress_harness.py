"""A node's HAProxy with servers behind it that say who they are, for tests."""

from __future__ import annotations

import asyncio
import json
import socket
import ssl
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.parse import parse_qsl, urlsplit

import httpx

from component_base.clock import SystemClock
from contracts.routes import (
    ProxyListener,
    RouteBackend,
    RouteRule,
    RoutesDocument,
    VirtualHost,
    WeightedBackend,
    encode_routes_secret,
)
from kube_proxy.ingress.haproxy import HaproxySetup
from kube_proxy.ingress.process import HaproxyProcess, worker_identity
from kube_proxy.ingress.service import ConfigMap, HttpProxy, route_secrets_informer
from kube_proxy.views import EndpointSlice
from kubeclient.informer import Informer, InformerFactory
from kubeclient.rest import WatchEvent
from tests.integration.ports import free_ports
from tests.support.waiting import SECONDS, until
from tests.unit.kubeclient.memory_api import MemoryApi

SLICES = "/apis/discovery.k8s.io/v1/endpointslices"


class Server:
    """Responds with its name and the request it got.

    The query can ask it to fail: `status` for the first `fails` requests with this `id` (0: no response), after `delay`
    seconds.
    """

    def __init__(self, name: str, context: ssl.SSLContext | None = None) -> None:
        self.seen: list[dict[str, Any]] = []
        self.connections: list[socket.socket] = []
        requested: Counter[str] = Counter()

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            wbufsize = 65536  # a response is sent whole or not at all

            def answer(self) -> None:
                headers = {key.lower(): value for key, value in self.headers.items()}
                query = dict(parse_qsl(urlsplit(self.path).query))
                text = self.rfile.read(int(headers.get("content-length", 0))).decode()
                while "transfer-encoding" in headers and (size := int(self.rfile.readline(), 16)):
                    text += self.rfile.read(size + 2).decode().removesuffix("\r\n")
                if "transfer-encoding" in headers:
                    self.rfile.readline()
                seen = {"name": name, "path": self.path, "method": self.command, "headers": headers, "body": text}
                outer.seen.append(seen)
                status = 200
                if requested[query.get("id", "")] < int(query.get("fails", 0)):
                    requested[query["id"]] += 1
                    time.sleep(float(query.get("delay", 0)))
                    status = int(query["status"])
                if not status:
                    self.close_connection = True
                    return
                body = json.dumps(seen).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(body)))
                self.send_header("X-Old", "old")
                self.send_header("Vary", "Accept")
                self.end_headers()
                self.wfile.write(body)

            do_GET = do_POST = do_PUT = do_DELETE = do_OPTIONS = answer

            def log_message(self, format: str, *args: Any) -> None:
                pass

            def setup(self) -> None:
                super().setup()
                outer.connections.append(self.connection)

        outer = self
        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.server.handle_error = lambda request, client_address: None  # type: ignore[method-assign]
        if context is not None:
            self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        self.port = self.server.server_address[1]
        Thread(target=self.server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()

    def end(self) -> None:
        """Listens no more and closes all connections, those of running requests, too."""
        self.server.shutdown()
        self.server.server_close()
        for connection in self.connections:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)


class ProxyHarness:
    """A node's proxy, and a client of it."""

    def __init__(self, directory: Path) -> None:
        clock, client = SystemClock(), MemoryApi().client()
        self.directory = directory
        self.http, self.https = free_ports(2)
        self.informers = InformerFactory(client, clock)
        self.secrets = route_secrets_informer(client, clock)
        self.process = HaproxyProcess(directory)
        place = HaproxySetup(str(directory), 1, *worker_identity())
        self.settings = Informer(client, "/api/v1/configmaps", ConfigMap, clock)
        self.log_file = directory / "log" / "access.log"
        self.proxy = HttpProxy(self.secrets, self.informers, self.process, place, clock, self.settings, self.log_file)
        self.servers: dict[str, Server] = {}
        self.revision = 0
        self.client = httpx.AsyncClient(trust_env=False, verify=False, timeout=SECONDS)

    def apply(self, informer: Any, body: dict[str, Any], event: str = "MODIFIED") -> None:
        self.revision += 1
        body["metadata"]["resourceVersion"] = str(self.revision)
        informer.apply(WatchEvent(event, json.dumps(body).encode()))

    def serve(self, service: str, *names: str) -> None:
        """Endpoints of a Service, each a server of this name."""
        for number, name in enumerate(names):
            if name not in self.servers:
                self.servers[name] = Server(name)
            self.endpoint(service, self.servers[name].port, number)

    def endpoint(
        self, service: str, port: int, number: int = 0, address: str = "127.0.0.1", namespace: str = "x"
    ) -> None:
        labels = {"kubernetes.io/service-name": service}
        piece = {
            "metadata": {"name": f"{service}-{number}", "namespace": namespace, "labels": labels},
            "addressType": "IPv6" if ":" in address else "IPv4",
            "endpoints": [{"addresses": [address], "conditions": {"ready": True}}],
            "ports": [{"name": "", "port": port, "protocol": "TCP"}],
        }
        self.apply(self.informers.informer_for(SLICES, EndpointSlice), piece)

    def publish(self, *sites: VirtualHost, name: str = "x.web", event: str = "MODIFIED", **fields: Any) -> None:
        """On the ports for http and https."""
        listener = ProxyListener(self.http, sites=sites, tls_port=self.https, **fields)
        self.listen(listener, name=name, event=event)

    def listen(self, *listeners: ProxyListener, name: str = "x.web", event: str = "MODIFIED") -> None:
        data = encode_routes_secret(RoutesDocument(listeners))
        self.apply(self.secrets, {"metadata": {"name": name, "namespace": "n"}, "data": data}, event)

    def runs(self) -> int:
        """The process id; 0 if there is none."""
        return self.process.pid

    async def get(
        self, host: str, path: str = "/", method: str = "GET", content: str = "", **headers: str
    ) -> httpx.Response:
        """Tries again while the process is starting, or closes a connection that was kept open, as browsers do."""
        async with asyncio.timeout(SECONDS):
            while True:
                try:
                    url = f"http://127.0.0.1:{self.http}{path}"
                    return await self.client.request(method, url, headers={"host": host, **headers}, content=content)
                except httpx.TransportError:
                    await asyncio.sleep(0.01)

    async def stream(self, host: str, method: str, size: int) -> int:
        """The status for a body whose length is not declared, over HTTP/2; 0 if there is none."""

        async def body() -> AsyncIterator[bytes]:
            yield b"x" * size

        async with httpx.AsyncClient(trust_env=False, verify=False, http2=True) as client:
            try:
                url, content = f"https://127.0.0.1:{self.https}", body() if size else None
                return (await client.request(method, url, headers={"host": host}, content=content)).status_code
            except httpx.TransportError:
                return 0

    async def until(self, host: str, name: str) -> None:
        """Waits until this server responds: open connections end with one more response from the old worker."""
        await until(lambda: self.who(host), name, accept=lambda server: server == name)

    async def who(self, host: str, path: str = "/") -> str:
        response = await self.get(host, path)
        return str(response.json()["name"]) if response.status_code == 200 else str(response.status_code)


def to(service: str | RouteBackend, path: str = "", kind: str = "prefix", **fields: Any) -> RouteRule:
    backend = RouteBackend("x", service) if isinstance(service, str) else service
    return RouteRule(path, kind, shares=(WeightedBackend(backend),), **fields)


WEB = VirtualHost("", (to("web"),))


def log_line(route: str, status: int = 200, milliseconds: int = 3, path: str = "/") -> bytes:
    """Returns a line of HAProxy's access log."""
    start = f'192.0.2.7 - - [03/Jan/2027:17:03:42 +0000] "GET {path} HTTP/1.1" {status} 512'
    return f'{start} "-" "curl/8.14.1" "shop.example.com" {route} {milliseconds} --\n'.encode()
