"""Random Ingresses of two namespaces, from the controller's translation to the responses of a real HAProxy.

1. Whatever namespace b adds, a request that a's Ingresses alone deny reaches no backend of a, and b answers none of
   a's `auth-url` requests. The exception is an `auth-url` on a host that b owns or that is shared with it.
2. On a host that a owns and has not shared, b changes no response.

`INGRESS_SEEDS=0:1000` runs more configurations, and `INGRESS_SEEDS=7:8` replays one.
"""

import base64
import json
import os
import re
import shutil
import socket
import struct
from collections.abc import Iterator
from itertools import product
from random import Random
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from contracts import routes
from contracts.hostname_ownership import SHARE_HOSTS, overlapping_patterns, trusted_namespaces
from controller_manager.addons.ingress.routing import IngressReferenceLookups
from controller_manager.addons.ingress.translation import translate_ingresses
from controller_manager.addons.ingress.views import Ingress
from controller_manager.views import Secret, Service
from tests.integration.ports import free_ports
from tests.support.waiting import SECONDS
from tests.unit.kube_proxy.ingress.test_nginx_annotations import BCRYPT
from tests.unit.kube_proxy.tenants import Tenants, nginx

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")
SEEDS = range(*map(int, os.environ.get("INGRESS_SEEDS", "0:150").split(":")))
#: Configurations in one HAProxy. Each has one port for a alone, and one for both namespaces.
BATCH = 25
HOSTS = "", "", "", "h", "x.wild", "*.wild", "alias"
PATHS = "/", "/admin", "/admin", "/admin/", "/Admin", "/admin/.*", "/admin.p", "/a", "/auth"
URLS = list(
    product(("h", "x.wild", "y.wild", "alias", "any"), ("/", "/admin", "/admin/x", "/ADMIN", "/admin.php", "/auth"))
)
#: Source address and headers: on the deny-list, on the allow-list, and with a password.
CLIENTS = (
    ("127.0.0.2", ""),
    ("127.0.0.3", "x-new: always\r\n"),
    ("127.0.0.4", "authorization: Basic YW5uOnNlY3JldA==\r\n"),
)
DENIALS = "401", "403", "503"
Manifest = dict[str, Any]


def random_annotations(random: Random, namespace: str, name: str) -> dict[str, str]:
    server = random.choice(("$host", "$host", "h", f"{namespace}.{namespace}.svc"))
    checks = (
        nginx(auth_type="basic", auth_secret="users"),
        nginx(auth_url=f"http://{server}/auth?id={namespace}&status=401&fails={random.choice((0, 10**9))}"),
        nginx(allowlist_source_range="127.0.0.3/32"),
        nginx(denylist_source_range="127.0.0.2/32"),
        nginx(limit_rps="99999"),  # changes the routing, but no response depends on time
        random.choice((nginx(configuration_snippet="deny all;"), nginx(server_snippet="deny all;"))),
    )
    annotations = nginx(upstream_vhost=name) if random.random() < 0.5 else {}  # the others can use the path map
    for probability, more in (
        (0.55, random.choice(checks)),
        (0.1, random.choice(checks)),
        (0.2, nginx(use_regex="true")),
        (0.05, nginx(rewrite_target="/new")),
        (0.2, nginx(server_alias=random.choice(("alias", "x.wild", "*.wild")))),
        (0.07, nginx(canary="true", canary_by_header="x-new")),
    ):
        annotations |= more if random.random() < probability else {}
    return annotations


def random_ingresses(seed: int) -> list[Manifest]:
    """Returns Ingresses, oldest first. A seed uses only a few hosts and paths, so that they collide."""
    random = Random(seed)
    hosts, paths = random.sample(HOSTS, random.randint(1, 4)), ["/", *random.sample(PATHS, 3)]
    namespaces = ["a"] * random.randint(3, 7) + ["b"] * random.randint(2, 5)
    random.shuffle(namespaces)
    sharing = random.choice((0, 0, 0.5))
    ingresses = []
    for number, namespace in enumerate(namespaces):
        backend = {"service": {"name": namespace, "port": {"number": 80}}}
        path_type = random.choice(("Exact", "Prefix", "ImplementationSpecific", "ImplementationSpecific"))
        path = {"path": random.choice(paths), "pathType": path_type, "backend": backend}
        spec = {
            "ingressClassName": random.choice(("nginx", "nginx", "nginx", "skiff")),
            "rules": [{"host": random.choice(hosts), "http": {"paths": [path]}}],
            **({"defaultBackend": backend} if random.random() < 0.15 else {}),
        }
        shared = {SHARE_HOSTS: "a,b"} if random.random() < sharing else {}
        metadata = {
            "name": f"i{number}",
            "namespace": namespace,
            "creationTimestamp": f"{2000 + number}-01-01T00:00:00Z",
            "annotations": random_annotations(random, namespace, f"i{number}") | shared,
        }
        ingresses.append({"metadata": metadata, "spec": spec})
    return ingresses


def translate(ingresses: list[Manifest]) -> list[routes.RoutesDocument]:
    def stored(key: str, **body: Any) -> bytes:
        return json.dumps({"metadata": dict(zip(("namespace", "name"), key.split("/"), strict=True)), **body}).encode()

    users = {"auth": base64.b64encode(f"ann:{BCRYPT}".encode()).decode()}
    lookups = IngressReferenceLookups(
        lambda key: msgspec.json.decode(stored(key, spec={"ports": [{"port": 80}]}), type=Service),
        lambda key: msgspec.json.decode(stored(key, data=users), type=Secret),
        lambda data: "",
    )
    routings = translate_ingresses(msgspec.json.decode(json.dumps(ingresses), type=list[Ingress]), lookups).values()
    assert "SyncFailed" not in {reason for routing in routings for reason, _ in routing.warnings}
    return [routing.document for routing in routings]


def get_all(port: int, urls: list[tuple[str, str]], source: str, headers: str) -> list[str]:
    """Returns for each URL the status, or the namespace that responds and the URL that it sees.

    Requests are pipelined, since httpx would be too slow. After a denial, HAProxy may close the connection.
    """
    results: list[str] = []
    while rest := urls[len(results) :]:
        with (
            socket.create_connection(("127.0.0.1", port), SECONDS, (source, 0)) as connection,
            connection.makefile("rb") as stream,
        ):
            # In TIME_WAIT, the source ports would keep other tests from listening on them.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            connection.sendall(
                "".join(f"GET {path} HTTP/1.1\r\nhost: {host}\r\n{headers}\r\n" for host, path in rest).encode()
            )
            while len(results) < len(urls) and (head := b" ".join(iter(lambda: stream.readline().strip(), b""))):
                length = re.search(rb"(?i)content-length: (\d+)", head)
                status, body = head.split()[1].decode(), stream.read(int(length[1]) if length else 0)
                results.append("{name} {headers[host]}{path}".format(**json.loads(body)) if status == "200" else status)
        assert len(results) + len(rest) > len(urls), f"no response for {rest[0]}"
    return results


def violations(tenants: Tenants, seed: int, alone_port: int, port: int) -> Iterator[str]:
    ingresses = random_ingresses(seed)
    trusted = trusted_namespaces(claim for document in translate(ingresses) for claim in document.claims or ())

    def users_of(host: str) -> set[str]:
        return next((trusted[pattern] for pattern in overlapping_patterns(host) if pattern in trusted), set())

    # The hosts of a's `auth-url` requests.
    auth_hosts = set()
    for ingress in ingresses:
        if match := re.search(r"http://(h|\$host)/auth\?id=a", str(ingress)):
            host = ingress["spec"]["rules"][0]["host"].replace("*", "?")
            if match[1] == "h" or "a" in users_of(host):
                auth_hosts.add("h" if match[1] == "h" else host)
            alias = ingress["metadata"]["annotations"].get(*nginx(server_alias=""), "").replace("*", "?")
            auth_hosts |= {alias} if "a" in users_of(alias) else set()
    if any("b" in users_of(host) for host in auth_hosts):
        return
    seen = tenants.harness.servers["b"].seen
    seen.clear()
    for client in CLIENTS:
        responses = dict(zip(URLS, get_all(port, URLS, *client), strict=True))
        urls = [url for url in URLS if responses[url].startswith("a") or users_of(url[0]) == {"a"}]
        for (host, path), alone in zip(urls, get_all(alone_port, urls, *client), strict=True):
            together = responses[host, path]
            text = f"{host}{path} from {client[0]} gets {together} instead of {alone}"
            if alone in DENIALS and together.startswith("a"):
                yield f"check lifted: {text}"
            elif users_of(host) == {"a"} and together != alone:
                yield f"response changed: {text}"
    yield from (f"b authenticates {entry['headers']['x-original-url']}" for entry in seen if "id=a" in entry["path"])


@pytest.mark.parametrize("seeds", [SEEDS[start : start + BATCH] for start in range(0, len(SEEDS), BATCH)], ids=str)
async def test_another_namespace_lifts_no_check_and_changes_no_owned_host(tenants: Tenants, seeds: range) -> None:
    for namespace in "ab":
        tenants.secret(f"{namespace}/unused", {})  # creates the namespace, whose server `sync` starts
    await tenants.sync()
    outside, free = tenants.harness, iter(free_ports(2 * len(seeds)))
    ports = {seed: (next(free), next(free)) for seed in seeds}
    for seed in seeds:
        for port, namespaces in zip(ports[seed], ("a", "ab"), strict=True):
            ingresses = [item for item in random_ingresses(seed) if item["metadata"]["namespace"] in namespaces]
            for number, document in enumerate(translate(ingresses)):
                listeners = tuple(replace(listener, port=port, tls_port=0) for listener in document.listeners)
                # With its own address, a port has its own owners of hosts.
                data = routes.encode_routes_secret(replace(document, listeners=listeners, has_own_address=True))
                metadata = {"name": f"{port}-{number:02}", "namespace": "n"}
                outside.apply(outside.secrets, {"metadata": metadata, "data": data})
    outside.publish()
    await outside.proxy.sync()
    await outside.until("started", "404")
    found = {seed: min(violations(tenants, seed, *ports[seed]), default="") for seed in seeds}
    report = [f"seed {seed}: {text}\n{json.dumps(random_ingresses(seed))}" for seed, text in found.items() if text]
    assert not report, "\n".join(report)
    assert outside.servers["a"].seen or len(seeds) < BATCH
