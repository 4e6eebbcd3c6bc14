"""Random Ingresses, Gateways and HTTPRoutes of two namespaces, from their translation to a real HAProxy's responses.

1. Whatever namespace b adds, a request that a's objects alone deny reaches no backend of a.
2. On a host that a owns and has not shared, b changes no response.
3. Only authentication servers get `auth-url` requests, never an application.
4. b's server gets those of a only for a host that a shares with b by name. Then 1 and 2 do not apply.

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
from functools import partial
from itertools import product
from random import Random
from typing import Any

import msgspec
import pytest
from msgspec.structs import replace

from component_base.error_isolation import ErrorIsolator
from contracts import routes
from contracts.hostname_ownership import SHARE_HOSTS, overlapping_patterns, trusted_namespaces
from controller_manager.addons.gateway.kinds import Gateway, Route
from controller_manager.addons.gateway.references import ReferenceResolver
from controller_manager.addons.gateway.route_attachment import build_routes_document, resolve_gateways
from controller_manager.addons.ingress.host_owners import PublishedRoutes
from controller_manager.addons.ingress.routing import IngressReferenceLookups
from controller_manager.addons.ingress.translation import translate_ingresses
from controller_manager.addons.ingress.views import Ingress
from controller_manager.views import Secret, Service
from tests.integration.ports import free_ports
from tests.support.waiting import SECONDS
from tests.unit.kube_proxy.ingress.test_nginx_annotations import BCRYPT
from tests.unit.kube_proxy.ingress_harness import Server
from tests.unit.kube_proxy.tenants import Tenants, listener, nginx

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it"),
]
SEEDS = range(*map(int, os.environ.get("INGRESS_SEEDS", "0:75").split(":")))
#: Configurations in one HAProxy. Each has one port for a alone, and one for both namespaces.
BATCH = 25
HOSTS = "", "", "", "h", "x.wild", "*.wild", "alias"
PATHS = "/", "/admin", "/admin", "/admin/", "/Admin", "/admin/.*", "/admin.p", "/a", "/auth", "/oauth2"
URLS = list(
    product(("h", "x.wild", "y.wild", "alias", "any"), ("/", "/admin", "/admin/x", "/ADMIN", "/admin.php", "/auth"))
)
#: Source address and headers: on the deny-list, on the allow-list, and with a password.
CLIENTS = (
    ("127.0.0.2", ""),
    ("127.0.0.3", "x-new: always\r\n"),
    ("127.0.0.4", "authorization: Basic YW5uOnNlY3JldA==\r\n"),
)
UNENFORCEABLE = (
    nginx(configuration_snippet="deny all;"),
    nginx(server_snippet="deny all;"),
    {"traefik.ingress.kubernetes.io/router.middlewares": "login@file"},
    {"konghq.com/plugins": "login"},
)
DENIALS = "401", "403", "503"
Manifest = dict[str, Any]


def random_annotations(random: Random, namespace: str, name: str) -> dict[str, str]:
    server = random.choice(("$host", "$host", "$host", "h", "x.wild", "h:9091", f"sso.{namespace}.svc"))
    path = random.choice(("oauth2/auth", "oauth2/auth", "oauth2/auth", "auth/check"))
    auth = nginx(auth_url=f"http://{server}/{path}?id={namespace}&status=401&fails={random.choice((0, 10**9))}")
    checks = (
        nginx(auth_type="basic", auth_secret="users"),
        auth,
        nginx(allowlist_source_range="127.0.0.3/32"),
        nginx(denylist_source_range="127.0.0.2/32"),
        nginx(limit_rps="99999"),  # changes the routing, but no response depends on time
        random.choice(UNENFORCEABLE),
    )
    annotations = nginx(upstream_vhost=name) if random.random() < 0.5 else {}  # the others can use the path map
    for probability, more in (
        (0.55, random.choice(checks)),
        (0.1, random.choice(checks)),
        (0.2, auth),
        (0.2, nginx(use_regex="true")),
        (0.05, nginx(rewrite_target="/new")),
        (0.2, nginx(server_alias=random.choice(("alias", "x.wild", "*.wild")))),
        (0.07, nginx(canary="true", canary_by_header="x-new")),
    ):
        annotations |= more if random.random() < probability else {}
    return annotations


def random_objects(seed: int) -> list[Manifest]:
    """Returns objects, oldest first. A seed uses only a few hosts and paths, so that they collide."""
    random = Random(seed)
    hosts, paths = random.sample(HOSTS, random.randint(1, 4)), ["/", *random.sample(PATHS, 3)]
    plan = [("a", "Ingress")] * random.randint(3, 7) + [("b", "Ingress")] * random.randint(2, 5)
    for namespace in "ab":
        plan += [(namespace, "login")] * random.randint(0, 4)
        if random.random() < 0.5:
            plan += [(namespace, "Gateway"), *[(namespace, "HTTPRoute")] * random.randint(0, 3)]
    random.shuffle(plan)
    sharing = random.choice((0, 0, 0.5))
    objects = []
    for number, (namespace, role) in enumerate(plan):
        name, host, path = f"i{number}", random.choice(hosts), "/oauth2" if role == "login" else random.choice(paths)
        annotations = random_annotations(random, namespace, name) if role == "Ingress" else {}
        if random.random() < sharing:
            annotations[SHARE_HOSTS] = random.choice(("a,b", "*"))
        kind = "Ingress" if role == "login" else role
        metadata = {
            "name": "gateway" if kind == "Gateway" else name,
            "namespace": namespace,
            "creationTimestamp": f"{2000 + number}-01-01T00:00:00Z",
            "annotations": annotations,
        }
        objects.append({"kind": kind, "metadata": metadata, "spec": random_spec(random, kind, namespace, host, path)})
    return objects


def random_spec(random: Random, kind: str, namespace: str, host: str, path: str) -> Manifest:
    service = "sso" if path == "/oauth2" else namespace
    if kind == "Gateway":
        entry = listener(random.choice(("", host)), random.choice(("Same", "All")))
        return {"gatewayClassName": "skiff", "listeners": [entry]}
    if kind == "HTTPRoute":
        match = {"path": {"type": random.choice(("Exact", "PathPrefix", "RegularExpression")), "value": path}}
        # By attaching to b's Gateway, a would publish a route that it does not have alone.
        parent = {"kind": "Gateway", "name": "gateway", "namespace": random.choice(("a", namespace))}
        rule = {"matches": [match], "backendRefs": [{"kind": "Service", "name": service, "port": 80}]}
        return {"parentRefs": [parent], "hostnames": host.split(), "rules": [rule]}
    backend, default = ({"service": {"name": name, "port": {"number": 80}}} for name in (service, namespace))
    path_type = random.choice(("Exact", "Prefix", "ImplementationSpecific", "ImplementationSpecific"))
    return {
        "ingressClassName": random.choice(("nginx", "nginx", "traefik", "skiff")),
        "rules": [{"host": host, "http": {"paths": [{"path": path, "pathType": path_type, "backend": backend}]}}],
        **({"defaultBackend": default} if random.random() < 0.15 else {}),
    }


def stored(key: str, view: Any, **body: Any) -> Any:
    metadata = dict(zip(("namespace", "name"), key.split("/"), strict=True))
    return msgspec.json.decode(json.dumps({"metadata": metadata, **body}), type=view)


get_service = partial(stored, view=Service, spec={"ports": [{"port": 80}]})
get_secret = partial(stored, view=Secret, data={"auth": base64.b64encode(f"ann:{BCRYPT}".encode()).decode()})


def of_kind(objects: list[Manifest], kind: str, view: Any) -> list[Any]:
    return [msgspec.json.decode(json.dumps(obj), type=view) for obj in objects if obj["kind"] == kind]


def ingress_documents(objects: list[Manifest], published: PublishedRoutes) -> dict[str, routes.RoutesDocument]:
    lookups = IngressReferenceLookups(get_service, get_secret, lambda data: "", published=published)
    routings = translate_ingresses(of_kind(objects, "Ingress", Ingress), lookups)
    assert "SyncFailed" not in {reason for routing in routings.values() for reason, _ in routing.warnings}
    return {key: routing.document for key, routing in routings.items()}


def gateway_documents(objects: list[Manifest], published: PublishedRoutes) -> dict[str, routes.RoutesDocument]:
    errors = ErrorIsolator("gateways")
    references = ReferenceResolver(get_service, get_secret, lambda key: None, lambda data: "", [], [], errors)
    gateways, by_kind = of_kind(objects, "Gateway", Gateway), {"HTTPRoute": of_kind(objects, "HTTPRoute", Route)}
    resolved = resolve_gateways(
        gateways, [], by_kind, references, lambda name: {}, errors, is_shared=True, published=published
    )
    assert errors.retry_delay is None
    return {key: build_routes_document(state, {80: routes.HTTP_PORT}) for key, state in resolved.gateways.items()}


def translate(seed: int, namespaces: str) -> list[routes.RoutesDocument]:
    """Runs both controllers until they agree. The seed decides which one claims its hosts first."""
    objects = [obj for obj in random_objects(seed) if obj["metadata"]["namespace"] in namespaces]
    first, second = (ingress_documents, gateway_documents) if seed % 2 else (gateway_documents, ingress_documents)
    state = PublishedRoutes()
    for _ in range(5):
        own = first(objects, state)
        previous, state = state, PublishedRoutes(own, second(objects, PublishedRoutes(state.other, own)))
        if state == previous:
            return [*state.own.values(), *state.other.values()]
    raise AssertionError(f"seed {seed}: the controllers keep writing")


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
    trusted = trusted_namespaces(claim for document in translate(seed, "ab") for claim in document.claims or ())

    def users_of(host: str) -> set[str]:
        return next((trusted[pattern] for pattern in overlapping_patterns(host) if pattern in trusted), set())

    servers = tenants.harness.servers
    earlier = {name: len(server.seen) for name, server in servers.items()}
    changes = []
    for client in CLIENTS:
        responses = dict(zip(URLS, get_all(port, URLS, *client), strict=True))
        urls = [url for url in URLS if responses[url].startswith("a") or users_of(url[0]) == {"a"}]
        for (host, path), alone in zip(urls, get_all(alone_port, urls, *client), strict=True):
            together = responses[host, path]
            text = f"{host}{path} from {client[0]} gets {together} instead of {alone}"
            if alone in DENIALS and together.startswith("a"):
                changes.append(f"check lifted: {text}")
            elif users_of(host) == {"a"} and together != alone:
                changes.append(f"response changed: {text}")
    seen = {name: server.seen[earlier[name] :] for name, server in servers.items()}
    for entry in seen["a"] + seen["b"]:
        if "id=" in entry["path"]:
            yield f"an application authenticates {entry['headers']['x-original-url']}"
    delegated = [entry["headers"] for entry in seen["b-sso"] if "id=a" in entry["path"]]
    if not delegated:
        yield from changes
    elif not shared_login_hosts(seed):
        yield f"b authenticates {delegated[0]['x-original-url']}"


def shared_login_hosts(seed: int) -> set[str]:
    """Returns the hosts that a shares with b by name, and on which b has an authentication server."""
    hosts: dict[str, set[str]] = {"a": set(), "b": set()}
    for obj in (obj for obj in random_objects(seed) if obj["kind"] == "Ingress"):
        namespace, annotations = obj["metadata"]["namespace"], obj["metadata"]["annotations"]
        if annotations.get(SHARE_HOSTS) == "a,b" if namespace == "a" else "/oauth2" in str(obj["spec"]):
            hosts[namespace] |= {obj["spec"]["rules"][0]["host"], annotations.get(*nginx(server_alias=""), "")}
    return hosts["a"] & hosts["b"] - {""}


@pytest.mark.parametrize("seeds", [SEEDS[start : start + BATCH] for start in range(0, len(SEEDS), BATCH)], ids=str)
async def test_another_namespace_lifts_no_check_and_changes_no_owned_host(tenants: Tenants, seeds: range) -> None:
    for namespace in "ab":
        tenants.secret(f"{namespace}/unused", {})  # creates the namespace, whose server `sync` starts
    await tenants.sync()
    outside, free = tenants.harness, iter(free_ports(2 * len(seeds)))
    for namespace in "ab":
        server = outside.servers[f"{namespace}-sso"] = Server(f"{namespace}-sso")
        outside.endpoint("sso", server.port, namespace=namespace)
    ports = {seed: (next(free), next(free)) for seed in seeds}
    for seed in seeds:
        for port, namespaces in zip(ports[seed], ("a", "ab"), strict=True):
            for number, document in enumerate(translate(seed, namespaces)):
                listeners = tuple(replace(entry, port=port, tls_port=0) for entry in document.listeners)
                # With its own address, a port has its own owners of hosts.
                data = routes.encode_routes_secret(replace(document, listeners=listeners, has_own_address=True))
                metadata = {"name": f"{port}-{number:02}", "namespace": "n"}
                outside.apply(outside.secrets, {"metadata": metadata, "data": data})
    outside.publish()
    await outside.proxy.sync()
    await outside.until("started", "404")
    found = {seed: min(violations(tenants, seed, *ports[seed]), default="") for seed in seeds}
    report = [f"seed {seed}: {text}\n{json.dumps(random_objects(seed))}" for seed, text in found.items() if text]
    assert not report, "\n".join(report)
    assert (outside.servers["a"].seen and outside.servers["a-sso"].seen) or len(seeds) < BATCH
