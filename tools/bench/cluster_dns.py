"""Cluster DNS compared with CoreDNS, both watching the same apiserver. Needs dnsperf. All traffic stays on loopback.

Our server runs as in a cluster, with its client ACL, flood protection and metrics. Results are medians of alternating
rounds. --unbound adds the design that decision 43 rejected: a caching resolver in front of our server.
"""

import argparse
import asyncio
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import dns.asyncquery
import dns.exception
import dns.message

from component_base.processes import cpu_seconds
from tests.integration.components import launch, wait_for_port
from tests.integration.ports import free_port
from tests.support.fake_resolver import FakeResolver
from tools.bench.control_plane import ControlPlane

SERVICES = [f"{name}.bench.svc.cluster.local" for name in ("web", "api", "db")]
SEARCH_DOMAINS = ("bench.svc.cluster.local", "svc.cluster.local", "cluster.local")
#: Far more than either server caches.
UNIQUE_NAMES = 500_000
#: kubeadm's Corefile in CoreDNS's favour: cluster names are cached, too, and `prometheus` and `loadbalance` are off.
COREFILE = """.:{port} {{
    bind 127.0.0.1
    errors
    kubernetes cluster.local in-addr.arpa ip6.arpa {{
        kubeconfig {kubeconfig}
        pods insecure
        fallthrough in-addr.arpa ip6.arpa
        ttl 30
    }}
    forward . 127.0.0.1:{upstream_port}
    cache 30
}}
"""
UNBOUND_CONF = """server:
    interface: 127.0.0.1@{port}
    username: ""
    chroot: ""
    pidfile: ""
    directory: "."
    use-syslog: no
    module-config: iterator
    do-not-query-localhost: no
forward-zone:
    name: .
    forward-addr: 127.0.0.1@{upstream_port}
"""


@dataclass(frozen=True)
class Server:
    name: str
    port: int
    pids: tuple[int, ...]

    def cpu_seconds(self) -> float:
        return sum(map(cpu_seconds, self.pids))

    async def resolves(self, name: str, source: str = "127.0.0.1") -> bool:
        """Returns whether a query gets an address within a second."""
        with suppress(dns.exception.Timeout):
            query = dns.message.make_query(name, "A")
            return bool((await dns.asyncquery.udp(query, "127.0.0.1", 1, self.port, source)).answer)
        return False

    async def wait_for(self, name: str) -> float:
        """Returns the seconds until a name resolves."""
        start = time.monotonic()
        async with asyncio.timeout(60):
            while not await self.resolves(name):  # noqa: ASYNC110 - DNS has no notifications
                await asyncio.sleep(0.01)
        return time.monotonic() - start


def create_service(plane: ControlPlane, fqdn: str) -> None:
    service = {"metadata": {"name": fqdn.partition(".")[0]}, "spec": {"ports": [{"port": 80}]}}
    with plane.server.http() as client:
        client.post("/api/v1/namespaces/bench/services", json=service).raise_for_status()


def start_servers(
    plane: ControlPlane, directory: Path, upstream_port: int, options: argparse.Namespace
) -> list[Server]:
    def start(name: str, port: int, argv: list[str], backend: tuple[int, ...] = ()) -> Server:
        running = plane.enter_context(launch(name, argv, directory))
        wait_for_port(port, running)
        return Server(name, port, (running.process.pid, *backend))

    custom = {"metadata": {"name": "coredns-custom"}, "data": {"a.override": f"forward . 127.0.0.1:{upstream_port}"}}
    with plane.server.http() as client:
        client.post("/api/v1/namespaces/kube-system/configmaps", json=custom).raise_for_status()
    port, kubeconfig = free_port(), plane.kubeconfig()
    flags = [f"--kubeconfig={kubeconfig}", "--bind-address=127.0.0.1", f"--port={port}", "--resolv-conf=/dev/null"]
    flags.append(f"--metrics-bind-address=127.0.0.1:{free_port()}")
    servers = [ours := start("skiff", port, [sys.executable, "-m", "cluster_dns", *flags])]
    if options.coredns:
        port = free_port()
        text = COREFILE.format(port=port, kubeconfig=kubeconfig, upstream_port=upstream_port)
        (directory / "Corefile").write_text(text)
        servers.append(start("CoreDNS", port, [str(options.coredns.resolve())]))
    if options.unbound:
        port = free_port()
        (directory / "unbound.conf").write_text(UNBOUND_CONF.format(port=port, upstream_port=ours.port))
        servers.append(start("unbound", port, [str(options.unbound.resolve()), "-d", "-c", "unbound.conf"], ours.pids))
    return servers


async def dnsperf(server: Server, queries: Path, seconds: float, *flags: str) -> str:
    argv = ["dnsperf", "-s", "127.0.0.1", "-p", str(server.port), "-d", str(queries), "-l", str(seconds), *flags]
    return await asyncio.to_thread(lambda: subprocess.run(argv, check=True, capture_output=True, text=True).stdout)


async def throughput(server: Server, queries: Path, rcode: str, seconds: float) -> tuple[float, float]:
    """Returns queries per second, and microseconds of the server's CPU per query. Exits on a wrong response code."""
    cpu_before = server.cpu_seconds()
    report = await dnsperf(server, queries, seconds, "-q", "50", "-t", "1")
    responses = re.search(rf"Response codes:\s+{rcode} (\d+) \(100.00%\)$", report, re.MULTILINE)
    rate = re.search(r"Queries per second:\s+([\d.]+)", report)
    if responses is None or rate is None:
        sys.exit(f"{server.name} did not always respond with {rcode}:\n{report[-1000:]}")
    return float(rate[1]), (server.cpu_seconds() - cpu_before) * 1e6 / int(responses[1])


async def count_forwarded(server: Server, upstream: FakeResolver, concurrently: bool) -> int:
    name = f"{server.port}-{int(concurrently)}.example.org"
    queries = [server.resolves(name) for _ in range(100)]
    if not all(await asyncio.gather(*queries) if concurrently else [await query for query in queries]):
        sys.exit(f"{server.name} did not resolve {name}")
    return upstream.count(name)


async def count_responses_in_flood(server: Server, queries: Path) -> int:
    """Returns how many of a second client's 100 queries succeed while the first sends without waiting."""

    async def query_after(delay: float) -> bool:
        await asyncio.sleep(delay)
        return await server.resolves(SERVICES[0], source="127.0.0.2")

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(dnsperf(server, queries, 3, "-q", "60000", "-t", "0.3"))
        return sum(await asyncio.gather(*(query_after(0.5 + number / 50) for number in range(100))))


def print_row(title: str, values: list[float], with_ratio: bool = False) -> None:
    ratio = f"{values[0] / values[1]:10.2f}" if with_ratio and len(values) > 1 else ""
    print(f"{title:58}" + "".join(f"{value:10,.0f}" for value in values) + ratio, flush=True)


async def measure(plane: ControlPlane, directory: Path, options: argparse.Namespace) -> None:
    missing = [f"host{number}.example.org.{SEARCH_DOMAINS[number % 3]}" for number in range(UNIQUE_NAMES)]
    workloads = (
        ("three Service names", SERVICES, "NOERROR"),
        ("three cached external names", [f"{name}.example.org" for name in "abc"], "NOERROR"),
        ("all different names below the search domains", missing, "NXDOMAIN"),
    )
    queries = directory / "queries"
    async with FakeResolver().listen() as upstream:
        upstream.delay = 0.02
        servers = start_servers(plane, directory, upstream.port, options)
        for server in servers:
            await server.wait_for(SERVICES[-1])
            await server.wait_for("ready.example.org")
        print(" " * 58 + "".join(f"{server.name:>10}" for server in servers) + "     ratio" * (len(servers) > 1))
        for title, names, rcode in workloads:
            queries.write_text("".join(f"{name} A\n" for name in names))
            results: dict[Server, list[tuple[float, float]]] = {server: [] for server in servers}
            for server in servers * options.rounds:
                results[server].append(await throughput(server, queries, rcode, options.seconds))
            for column, label in enumerate((f"{title}, per second", "  CPU per query, µs")):
                medians = [statistics.median(result[column] for result in results[server]) for server in servers]
                print_row(label, medians, with_ratio=True)
        for concurrently, label in ((False, "one by one"), (True, "at once")):
            counts = [float(await count_forwarded(server, upstream, concurrently)) for server in servers]
            print_row(f"100 equal external queries {label}: forwarded", counts)
        name = "new.bench.svc.cluster.local"
        await asyncio.gather(*(server.resolves(name) for server in servers))
        create_service(plane, name)
        waits = await asyncio.gather(*(server.wait_for(name) for server in servers))
        print_row("a new Service resolves after an NXDOMAIN, ms", [1000 * seconds for seconds in waits])
        counts = [await count_responses_in_flood(server, queries) for server in servers]
        print_row("100 queries during another client's flood: responses", counts)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--coredns", type=Path, default=shutil.which("coredns"), help="the CoreDNS binary")
    parser.add_argument("--unbound", type=Path, help="the unbound binary")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2, help="the duration of each dnsperf run")
    options = parser.parse_args()
    if shutil.which("dnsperf") is None:
        parser.error("dnsperf is not installed; run `apt install dnsperf`")
    for binary in filter(None, (options.coredns, options.unbound)):
        if not binary.is_file():
            parser.error(f"{binary} is not a file")
    with tempfile.TemporaryDirectory(prefix="skiff-bench-") as directory, ControlPlane(Path(directory), None) as plane:
        plane.make_namespace("bench")
        for name in SERVICES:
            create_service(plane, name)
        asyncio.run(measure(plane, Path(directory), options))
