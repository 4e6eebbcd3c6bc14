"""Compares the Ingress proxy with nginx. Needs root, wrk and nginx.

The client runs in its own network namespace. CPU time counts only the proxy.
"""

import asyncio
import os
import re
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from component_base.clock import SystemClock
from component_base.pki import CertificateAuthority, CertificateUsage
from component_base.processes import child_pids, cpu_seconds
from contracts.routes import (
    HeaderChanges,
    ProxyListener,
    RouteBackend,
    RouteFilters,
    RouteRule,
    RoutesDocument,
    SiteCertificate,
    VirtualHost,
    WeightedBackend,
    encode_routes_secret,
)
from kube_proxy.ingress.haproxy import HaproxySetup
from kube_proxy.ingress.process import HaproxyProcess, worker_identity
from kube_proxy.ingress.service import HttpProxy, route_secrets_informer
from kube_proxy.views import EndpointSlice
from kubeclient.informer import Informer, InformerFactory
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient, WatchEvent
from tests.support.hosts.host import network_host
from tools.bench.comparison import medians

ROUNDS, SECONDS, CONNECTIONS = 5, 2, 32
NODE, CLIENT = "192.0.2.1", "192.0.2.2"
APPLICATION, ECHO = 9100, 9101
HOST = "h0.example.com"
APPLICATION_CONFIG = f"""\
defaults
    mode http
    timeout client 1m
    timeout connect 1s
    timeout server 1m
frontend application
    bind 127.0.0.1:{APPLICATION}
    http-request return status 200 content-type text/plain string "hello"
"""
_NGINX = """\
worker_processes {threads}; daemon off; pid {directory}/pid; error_log {directory}/error.log;
events {{ worker_connections 4096; }}
http {{
    access_log off; client_body_temp_path {directory}/a; proxy_temp_path {directory}/b; fastcgi_temp_path {directory}/c;
    uwsgi_temp_path {directory}/d; scgi_temp_path {directory}/e;
    upstream application {{ server 127.0.0.1:{application}; keepalive 64; }}
    server {{
        listen 8080; listen 8081 ssl; ssl_protocols TLSv1.2 TLSv1.3; ssl_ecdh_curve X25519:prime256v1;
        ssl_session_cache off; ssl_session_tickets off;
        ssl_certificate {directory}/pem; ssl_certificate_key {directory}/pem;
        proxy_http_version 1.1; proxy_set_header Host $host; proxy_set_header X-Real-IP $remote_addr;
        proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme;
        proxy_set_header X-Forwarded-Host $host; proxy_set_header X-Forwarded-Port $server_port;
        location / {{ proxy_pass http://application; proxy_set_header Connection ""; }}
        location /echo {{ proxy_pass http://127.0.0.1:{echo}; proxy_set_header Upgrade $http_upgrade;
                          proxy_set_header Connection upgrade; }}
    }}
    server {{ listen 8082; access_log {directory}/log; location / {{ proxy_pass http://127.0.0.1:{application}; }} }}
}}
"""


def routes(count: int, port: int, pem: str, tls_port: int = 0) -> RoutesDocument:
    def to(service: str, path: str = "", filters: RouteFilters | None = None) -> RouteRule:
        return RouteRule(path, shares=(WeightedBackend(RouteBackend("bench", service, "http")),), filters=filters)

    changed = RouteFilters(request=HeaderChanges(set=(("x-set", "new"),)))
    plain = [VirtualHost(f"h{number}.example.com", (to("echo", "/echo"), to("application"))) for number in range(count)]
    sites = (*plain, VirtualHost("changed.example.com", (to("application", filters=changed),)))
    return RoutesDocument(
        (ProxyListener(port, sites=sites, certificates=(SiteCertificate(pem),), tls_port=tls_port or port + 1),)
    )


def http_proxy(directory: Path, threads: int) -> tuple[HttpProxy, HaproxyProcess, InformerFactory, Informer[Any]]:
    """A node's proxy without an apiserver, and where it reads its endpoints and its routes."""
    client = RestClient(KubeConfig("http://none"))
    clock = SystemClock()
    informers = InformerFactory(client, clock)
    secrets = route_secrets_informer(client, clock)
    process = HaproxyProcess(directory)
    place = HaproxySetup(str(directory), threads, *worker_identity())
    return HttpProxy(secrets, informers, process, place, clock), process, informers, secrets


async def start(directory: Path, document: RoutesDocument) -> int:
    """Starts the proxy and returns its PID."""
    proxy, process, informers, secrets = http_proxy(directory, os.cpu_count() or 1)
    for name, port in (("application", APPLICATION), ("echo", ECHO)):
        put_slice(informers, name, ["127.0.0.1"], port)
    put(secrets, {"metadata": {"name": "x", "namespace": "n"}, "data": encode_routes_secret(document)})
    await proxy.sync()
    return process.pid


def put_slice(informers: InformerFactory, name: str, addresses: list[str], port: int = 8080) -> None:
    piece = {
        "metadata": {"name": name, "namespace": "bench", "labels": {"kubernetes.io/service-name": name}},
        "endpoints": [{"addresses": [item], "nodeName": "another"} for item in addresses],
        "ports": [{"name": "http", "port": port, "protocol": "TCP"}],
    }
    put(informers.informer_for("/apis/discovery.k8s.io/v1/endpointslices", EndpointSlice), piece)


def put(informer: Informer[Any], body: object) -> None:
    informer.apply(WatchEvent("MODIFIED", msgspec.json.encode(body)))


def spent(pid: int) -> float:
    """Seconds of CPU of a process's children."""
    return sum(map(cpu_seconds, child_pids(pid)))


def wrk(url: str, host: str, *more: str) -> tuple[int, float, float]:
    """Requests, and the median and the 99th percentile of their milliseconds."""
    command = ["wrk", "-t1", f"-c{CONNECTIONS}", f"-d{SECONDS}s", "--latency", "-H", f"Host: {host}", *more, url]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    found = re.search(r"50%\s+([\d.]+)(\w+).*99%\s+([\d.]+)(\w+)\s+(\d+) requests in", output, re.DOTALL)
    if "Non-2xx" in output or found is None:
        raise SystemExit(f"{url} does not answer as it should: {output!r}")
    middle, slowest = (float(found[at]) * {"us": 0.001, "ms": 1, "s": 1000}[found[at + 1]] for at in (1, 3))
    return int(found[5]), middle, slowest


async def websocket_load(port: int) -> tuple[int, float, float]:
    """Echoes messages over 32 WebSockets. Returns the count, and median and p99 latency in ms."""
    times: list[float] = []
    end = time.monotonic() + SECONDS

    async def talk() -> None:
        reader, writer = await asyncio.open_connection(NODE, port)
        head = f"GET /echo HTTP/1.1\r\nHost: {HOST}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        key = "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        writer.write((head + key).encode())
        await reader.readuntil(b"\r\n\r\n")
        while (sent := time.monotonic()) < end:
            writer.write(b"x" * 100)
            await reader.readexactly(100)
            times.append((time.monotonic() - sent) * 1000)
        writer.close()

    await asyncio.gather(*(talk() for _ in range(CONNECTIONS)))
    return len(times), statistics.median(times), statistics.quantiles(times, n=100)[-1]


async def echo() -> None:
    async def response(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        accepted = b"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
        writer.write(b"HTTP/1.1 101 Switching Protocols\r\n" + accepted + b"\r\n\r\n")
        while output := await reader.read(4096):
            writer.write(output)
        writer.close()

    async with await asyncio.start_server(response, "127.0.0.1", ECHO) as server:
        await server.serve_forever()


def main() -> None:
    if missing := [name for name in ("wrk", "nginx") if shutil.which(name) is None]:
        print(f"\nno requests from outside without {' and '.join(missing)}: apt-get install them")
        return
    with ExitStack() as cleanup:
        compare(cleanup)


def compare(cleanup: ExitStack) -> None:
    node, client = (cleanup.enter_context(closing(network_host(name))) for name in ("bench-node", "bench-client"))
    node.run("ip", "link", "add", "out", "type", "veth", "peer", "name", "out", "netns", client.namespace)
    for place, address in ((node, NODE), (client, CLIENT)):
        place.run("ip", "address", "add", f"{address}/24", "dev", "out")
        for device in ("out", "lo"):
            place.run("ip", "link", "set", device, "up")
    directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="bench-outside-")))
    pair = CertificateAuthority.create("bench").issue(HOST, dns=[HOST], usages=CertificateUsage.SERVER)
    pem = (pair.certificate + pair.key).decode()
    threads = min(4, os.cpu_count() or 1)
    nginx = _NGINX.format(directory=directory, threads=threads, application=APPLICATION, echo=ECHO)
    for name, text in (("pem", pem), ("application", APPLICATION_CONFIG), ("nginx", nginx)):
        (directory / name).write_text(text)
    results: dict[str, tuple[int, int, str]] = {}
    for command in (
        ["haproxy", "-f", str(directory / "application")],
        [sys.executable, "-c", "import asyncio; from tools.bench.ingress import echo; asyncio.run(echo())"],
        ["nginx", "-c", str(directory / "nginx")],
    ):
        process = node.do(partial(subprocess.Popen, command, stderr=subprocess.DEVNULL))
        cleanup.callback(process.wait)
        cleanup.callback(process.terminate)
        results["nginx"] = process.pid, 8080, HOST
        results["nginx as Debian configures it"] = process.pid, 8082, "any.example.com"
    for port, count in ((10280, 1), (10290, 1000)):
        pid = node.do(partial(asyncio.run, start(directory / str(port), routes(count, port, pem))))
        cleanup.callback(os.kill, pid, signal.SIGTERM)
        results[f"{count} hosts"] = pid, port, HOST
        results[f"{count} hosts, a changed header"] = pid, port, "changed.example.com"
    time.sleep(1)
    rows: dict[str, dict[str, list[tuple[float, ...]]]] = {}
    for _ in range(ROUNDS):
        for name, (pid, port, host) in results.items():
            loads = {"requests on open connections": partial(wrk, f"http://{NODE}:{port}/", host)}
            if host == HOST:
                url = f"https://{NODE}:{port + 1}/"
                loads["requests on open TLS connections"] = partial(wrk, url, host)
                loads["requests on new TLS connections"] = partial(wrk, url, host, "-H", "Connection: close")
                loads["WebSocket messages"] = partial(asyncio.run, websocket_load(port))
            for label, load in loads.items():
                before = spent(pid)
                count, *times = client.do(load)
                used = (spent(pid) - before) / count * 1e6
                rows.setdefault(label, {}).setdefault(name, []).append((count / SECONDS, *times, used))
    for label, by_name in rows.items():
        print(f"\n{label.ljust(36)}{'a second':>10}{'median':>12}{'p99':>12}{'CPU':>12}")
        for name, figures in by_name.items():
            rate, middle, slowest, used = medians(figures)
            print(f"{name.ljust(36)}{rate:>10,.0f}{middle:>9.1f} ms{slowest:>9.1f} ms{used:>9.0f} µs")
