"""One suite for all listeners of a running cluster: anonymous clients get little memory, and others are still served.

By default, all attacks on a listener run together with two clients each. `make hostile` runs them one by one with N
clients each, and prints the figures. With MIXED=1, N clients of all kinds come together.
"""

import http.client
import json
import os
import re
import resource
import socket
import ssl
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from urllib.parse import urlsplit

import dns.exception
import dns.message
import dns.query
import pytest

from component_base import processes
from kubeclient.kubeconfig import KubeConfig
from skiff.node.supervisor import control_plane_discovery as discovery
from tests.e2e.cluster import Cluster, eventually
from tests.hostile import attacks
from tests.hostile.attacks import Address, Attack, client_tls, http1_request
from tests.hostile.inventory import ANY_PORT, ENDPOINTS, HEALTH_CHECK_NODE_PORT, Endpoint
from tests.support.waiting import TIMEOUT_FACTOR

CLIENTS = int(os.environ.get("HOSTILE_N") or 0)
ONE_BY_ONE = bool(CLIENTS) and not os.environ.get("HOSTILE_MIXED")
MAX_GROWTH_MB = 50
TIMEOUT = 30.0 * TIMEOUT_FACTOR
NODE_PORTS = range(30000, 32768)
SKIFFCTL = sys.executable, "-m", "skiff.ctl"
SERVICE = f"""
apiVersion: v1
kind: Service
metadata: {{name: listeners, namespace: default}}
spec:
  type: LoadBalancer
  loadBalancerClass: example.org/none
  externalTrafficPolicy: Local
  healthCheckNodePort: {HEALTH_CHECK_NODE_PORT}
  ports: [{{port: 8078}}]
"""


def speaking(protocol: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize(
        "endpoint", [listener for listener in ENDPOINTS if protocol in listener.speaks], ids=str
    )


def _resolve_over_udp(query: dns.message.Message, host: str, port: int) -> dns.message.Message:
    """Tries twice, as glibc does: the kernel drops datagrams that come faster than the server can read them."""
    try:
        return dns.query.udp(query, host, 5.0, port)
    except dns.exception.Timeout:
        print("\na normal DNS query had to be repeated", end="")
        return dns.query.udp(query, host, TIMEOUT, port)


class Node:
    """The processes and sockets of the cluster. The calling thread has to be in its network namespace."""

    def __init__(self, cluster: Cluster, tools: dict[str, int], secret: str) -> None:
        self.cluster, self._secret = cluster, secret
        supervisor = json.loads((cluster.directory / "run" / "status.json").read_text())["supervisor_pid"]
        self.pids = {**cluster.pids(), **tools, "supervisor": supervisor}
        self.pids.pop("containerd", None)  # not skiff's code
        self.addresses: dict[Endpoint, Address] = {}
        self.unknown: list[str] = []
        self.baseline_mb: dict[str, float] = {}

    def sockets(self, kinds: str) -> Iterator[tuple[str, list[str]]]:
        """Yields the component and the columns of ss(8) for each listening socket."""
        for line in self.cluster.run("ss", f"-Hlnp{kinds}").stdout.splitlines():
            yield from ((name, line.split()) for name, pid in self.pids.items() if f"pid={pid}," in line)

    def discover(self) -> None:
        """Matches the listening sockets with the inventory. Raises AssertionError if an endpoint has none."""
        self.addresses, self.unknown = {}, []
        for component, columns in self.sockets("tu"):
            host, _, port = columns[4].rpartition(":")
            address = "127.0.0.1" if host in ("*", "0.0.0.0", "[::]") else host.strip("[]"), int(port)
            own = [
                listener
                for listener in ENDPOINTS
                if (listener.component, listener.transport) == (component, columns[0])
            ]
            found = [listener for listener in own if listener.port == address[1]]
            if len({listener.speaks for listener in found}) > 1:  # plain on loopback, and TLS on the node's address
                found = [listener for listener in found if ("tls" in listener.speaks) == (host != "127.0.0.1")]
            found = (
                found
                or [listener for listener in own if listener.port == ANY_PORT and listener not in self.addresses][:1]
            )
            self.addresses |= dict.fromkeys(found, address)
            if not found and not (component == "kube_proxy" and address[1] in NODE_PORTS):  # of other Services
                self.unknown.append(f"{component} {columns[0]} {columns[4]}")
        missing = [str(listener) for listener in ENDPOINTS if listener not in self.addresses]
        assert not missing, f"nothing listens for {missing}"

    def memory_mb(self, component: str, field: str) -> float:
        """Returns VmRSS or VmHWM, and resets the latter. Under `make hostile`, additional apiserver workers count."""
        pid, total = self.pids[component], 0
        for process_id in (pid, *(processes.child_pids(pid) if CLIENTS and component == "apiserver" else ())):
            total += int(re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{process_id}/status").read_text())[0])
            Path(f"/proc/{process_id}/clear_refs").write_text("5")
        return total / 1024

    def tls(self, endpoint: Endpoint) -> ssl.SSLContext:
        """Returns a context with the normal client's certificate."""
        context = client_tls()
        if endpoint.certificate == "admin":
            context = KubeConfig.load(self.cluster.kubeconfig).ssl_context()
            context.sslsocket_class = ssl.SSLSocket  # does not verify servers: they have several CAs
        elif endpoint.certificate:
            stem = self.cluster.directory / "pki" / endpoint.certificate
            context.load_cert_chain(f"{stem}.crt", f"{stem}.key")
        return context

    def connect(self, endpoint: Endpoint, tls: ssl.SSLContext) -> socket.socket:
        connection = socket.create_connection(self.addresses[endpoint], TIMEOUT)
        return tls.wrap_socket(connection) if "tls" in endpoint.speaks else connection

    def normal_request(self, endpoint: Endpoint) -> float:
        """Makes a request on a new connection, checks the response, and returns the seconds that it took."""
        (host, port), started = self.addresses[endpoint], time.monotonic()
        if "dns" in endpoint.speaks:
            query = dns.message.make_query("cluster.local", "SOA")
            if endpoint.transport == "tcp":
                assert dns.query.tcp(query, host, TIMEOUT, port).answer
            else:
                assert _resolve_over_udp(query, host, port).answer
        elif endpoint.transport == "udp":
            self._discover_control_plane(host, port)
        else:
            with closing(http.client.HTTPConnection("localhost")) as client:
                client.sock = self.connect(endpoint, self.tls(endpoint))
                client.request("GET", endpoint.path.format(secret=self._secret))
                response = client.getresponse()
                body = response.read()
                assert response.status == endpoint.status, body
        return time.monotonic() - started

    def _discover_control_plane(self, host: str, port: int) -> None:
        """Repeats the question, as nodes do."""
        question = discovery.encode_query(discovery.hash_ca(self.cluster.directory / "pki" / "ca.crt"))
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.settimeout(0.5)
            eventually(lambda: client.sendto(question, (host, port)) and client.recv(512), "a reply", 30)


@pytest.fixture(scope="module")
def node(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    state = f"XDG_STATE_HOME={tmp_path_factory.mktemp('lessons')}"
    with ExitStack() as stack:
        tools = {}
        for name, words in (("lessons", ("learn", "page", "--yes")), ("skiffctl", ("proxy", "--port=8079"))):
            tools[name] = stack.enter_context(cluster.popen("env", state, *SKIFFCTL, *words, stdout=subprocess.PIPE))
            stack.callback(tools[name].terminate)
        cluster.run(*SKIFFCTL, "apply", "-f", "-", input=SERVICE)
        stack.callback(cluster.run, *SKIFFCTL, "delete", "service", "listeners", "-n", "default", "--wait=false")
        url = next(line.strip() for line in tools["lessons"].stdout or () if "http://" in line)
        stack.enter_context(cluster.entered())

        def discovered() -> Node:
            target_node = Node(
                cluster, {name: one.pid for name, one in tools.items()}, urlsplit(url).path.removesuffix("/ui/")
            )
            target_node.discover()
            return target_node

        yield eventually(discovered, "all listeners are open")


def test_every_listening_socket_is_in_the_inventory(node: Node) -> None:
    assert not node.unknown, "add them to tests/hostile/inventory.py"


def test_other_users_cannot_reach_unix_sockets(node: Node) -> None:
    names = [(component, columns[4]) for component, columns in node.sockets("x") if columns[4] != "*"]
    assert names
    for component, name in names:
        assert not name.startswith("@"), f"{component}: abstract sockets have no permissions"
        if not name.startswith("/proc/self/"):  # the sandboxes' sockets have no name that leads to them from here
            assert not Path(name).stat().st_mode & 0o002, f"{component}: {name}"


@speaking("tls")
def test_tls_12_has_no_cbc_suites(node: Node, endpoint: Endpoint) -> None:
    context = node.tls(endpoint)
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    node.connect(endpoint, context).close()
    context.set_ciphers("ALL:!AESGCM:!CHACHA20")
    with pytest.raises(ssl.SSLError):
        node.connect(endpoint, context).close()


@speaking("http1")
def test_ambiguous_and_excessive_heads_are_rejected(node: Node, endpoint: Endpoint) -> None:
    statuses = []
    for fields in (b"Host: other\r\n", b"Transfer-Encoding: gzip, chunked\r\n", b"a: b\r\n" * 1100):
        with node.connect(endpoint, client_tls()) as connection:
            connection.sendall(http1_request(endpoint.target, fields) + (b"0\r\n\r\n" if b"gzip" in fields else b""))
            statuses.append(connection.recv(100).split()[1])
    assert statuses == [b"400", b"400", b"431"]


def _attack(node: Node, endpoint: Endpoint, chosen: Sequence[Attack]) -> tuple[int, list[float]]:
    """Returns the number of connections or datagrams, and how long each normal request took meanwhile."""
    address, count = node.addresses[endpoint], max(2, CLIENTS // len(chosen))

    def flood() -> int:
        if endpoint.transport == "udp":
            return attacks.datagrams(address, chosen, count)
        with closing(attacks.Flood(address, "tls" in endpoint.speaks, chosen, count)) as clients:
            clients.run(2.0 if CLIENTS else 0.3)
            waits.append(node.normal_request(endpoint))
        return clients.sending

    waits: list[float] = []
    with ThreadPoolExecutor(1) as pool:
        flooding = pool.submit(flood)
        while not (waits and flooding.done()):
            waits.append(node.normal_request(endpoint))
            wait([flooding], timeout=0.2)
    return flooding.result(), waits


@pytest.mark.timeout(300 + CLIENTS)
@pytest.mark.parametrize("endpoint", ENDPOINTS, ids=str)
def test_anonymous_clients_get_little_memory_and_others_are_served(node: Node, endpoint: Endpoint) -> None:
    component, all_attacks = endpoint.component, attacks.attacks_on(endpoint)
    # Code that the first normal request loads, such as the dashboard's, is part of the baseline.
    for listener in ENDPOINTS:
        if listener.component == component:
            node.normal_request(listener)
    # One baseline for all listeners of a component, so that what earlier attacks left behind counts, too.
    baseline = node.baseline_mb.setdefault(component, node.memory_mb(component, "VmRSS"))
    log = node.cluster.directory / "log" / f"{component}.log"
    logged = log.stat().st_size if log.exists() else 0
    growth = {}
    for chosen in [[attack] for attack in all_attacks] if ONE_BY_ONE else [all_attacks]:
        name = chosen[0].name if ONE_BY_ONE else "all"
        cpu, started = processes.cpu_seconds(node.pids[component]), time.monotonic()
        sent, waits = _attack(node, endpoint, chosen)
        assert sent, "no hostile client got through"
        growth[name] = node.memory_mb(component, "VmHWM") - baseline
        load = (processes.cpu_seconds(node.pids[component]) - cpu) / (time.monotonic() - started)
        print(
            f"\n{endpoint!s:28} {name:24} x{sent:<6} peak {growth[name]:+4.0f} MB  CPU {load:4.0%}  "
            f"normal client: median {statistics.median(waits):.3f} s, slowest {max(waits):.3f} s",
            end="",
        )
    assert max(growth.values()) <= MAX_GROWTH_MB, growth
    with suppress(FileNotFoundError):  # the command-line tools have no log
        assert "Traceback" not in log.read_bytes()[logged:].decode(errors="replace")
