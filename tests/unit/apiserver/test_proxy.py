"""Logs, streams and proxied requests, against a server that simulates the kubelet on a real socket with real TLS."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, ClassVar

import httpx
import pytest

from apimachinery.errors import StatusError
from apiserver.interfaces import AccessDecision, Admission, AuthorizationAttributes, SubresourceRequest, User
from apiserver.proxy import options as proxy
from apiserver.proxy import target as proxy_target
from apiserver.proxy.connections import proxy_subresource
from apiserver.proxy.forward import forwardable_headers
from apiserver.proxy.logs import kubelet_query
from apiserver.proxy.options import ProxyHandlers
from apiserver.proxy.target import ProxyTarget, ProxyTargetResolver, ProxyTransport, choose_container
from apiserver.request.exchange import HttpExchange
from apiserver.verbs.connect import connect
from component_base.flags import FlagSet
from component_base.pki import CertificateAuthority, CertificateUsage
from component_base.rng import seeded
from component_base.server_trust import VerifyingContext
from serving.http_server import HttpServer, HttpsServer
from tests.unit.apiserver.memory_objects import MemoryObjects, info

JANE = User("jane")
UPGRADED = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n"


class Kubelet:
    """Records its requests; echoes the data of upgraded connections."""

    def __init__(self) -> None:
        self.asked: list[dict[str, Any]] = []

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        headers = {name.decode().lower(): value.decode() for name, value in scope["headers"]}
        certificate = scope["extensions"]["skiff.tls"]["client_certificate"]
        path = scope["path"] + "?" + scope["query_string"].decode()
        self.asked.append({"method": scope["method"], "path": path, "headers": headers, "certificate": certificate})
        upgrade = scope["extensions"].get("skiff.upgrade")
        if upgrade is not None:
            reader, writer = await upgrade.hijack()
            writer.write(UPGRADED)
            while data := await reader.read(1000):
                writer.write(data.upper())
                await writer.drain()
            writer.close()
            return
        status, body = (400, b'container "c" is waiting to start') if "waiting" in path else (200, b"one\ntwo\n")
        body += (await receive()).get("body", b"")
        await send({"type": "http.response.start", "status": status, "headers": [(b"content-type", b"text/plain")]})
        await send({"type": "http.response.body", "body": body[:3], "more_body": True})
        if "limitBytes=13" not in path:  # stands for a kubelet that dies
            await send({"type": "http.response.body", "body": body[3:]})


class Cluster:
    """An apiserver's front end with one request at a time, and a node whose kubelet it connects to."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.objects = MemoryObjects()
        self.kubelet = Kubelet()
        self.authority = CertificateAuthority.create("ca")

    async def start(self) -> None:
        directory = self.directory
        self.authority.issue("kubelet", (), ["n1"], ["127.0.0.1"], CertificateUsage.SERVER).write(
            directory / "k.crt", directory / "k.key"
        )
        self.authority.issue("apiserver").write(directory / "c.crt", directory / "c.key")
        (directory / "ca.crt").write_bytes(self.authority.certificate_pem)
        self.node = HttpsServer(
            self.kubelet, "127.0.0.1", 0, directory / "k.crt", directory / "k.key", [directory / "ca.crt"]
        )
        await self.node.start()
        self.front = HttpServer(self.answer, "127.0.0.1", 0)
        await self.front.start()
        self.objects.put(
            "nodes",
            "n1",
            status={
                "addresses": [{"type": "Hostname", "address": "n1"}, {"type": "InternalIP", "address": "127.0.0.1"}],
                "daemonEndpoints": {"kubeletEndpoint": {"Port": self.node.port}},
            },
        )
        self.objects.put("pods", "p", "web", spec={"nodeName": "n1", "containers": [{"name": "c"}]})
        self.proxies = self.build()

    def build(self, *arguments: str) -> ProxyHandlers:
        flags = FlagSet("apiserver", "")
        proxy.add_flags(flags)
        values = flags.parse_or_raise(
            [
                f"--kubelet-certificate-authority={self.directory / 'ca.crt'}",
                f"--kubelet-client-certificate={self.directory / 'c.crt'}",
                f"--kubelet-client-key={self.directory / 'c.key'}",
                "--kubelet-preferred-address-types=InternalIP,Hostname",
                *arguments,
            ]
        )
        return proxy.build(values, self.objects, seeded(1))

    async def answer(self, scope: Any, receive: Any, send: Any) -> None:
        """Does what the endpoints do for `/api/v1/namespaces/NS/pods/NAME/SUBRESOURCE[/REST]`."""
        parts = scope["path"].split("/")
        query = list(httpx.QueryParams(scope["query_string"].decode()).multi_items())
        verb = "create" if scope["method"] == "POST" else "get"
        call = SubresourceRequest(info(parts[5]), parts[7], parts[4], parts[6], verb, JANE, query, {})
        try:
            await self.proxies.connectors[parts[5], parts[7]](call, scope, receive, send)
        except StatusError as error:
            body = json.dumps(error.body()).encode()
            await send({"type": "http.response.start", "status": error.code, "headers": []})
            await send({"type": "http.response.body", "body": body})

    async def get(self, path: str, method: str = "GET", **more: Any) -> httpx.Response:
        async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{self.front.port}", trust_env=False) as client:
            return await client.request(method, f"/api/v1/namespaces/web/{path}", **more)

    async def upgrade(self, path: str, method: str = "POST", *headers: str) -> tuple[Any, Any]:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.front.port)
        lines = [
            f"{method} /api/v1/namespaces/web/{path} HTTP/1.1",
            "Host: x",
            "Connection: Upgrade",
            "Upgrade: SPDY/3.1",
            *headers,
        ]
        writer.write(("\r\n".join(lines) + "\r\n\r\n").encode())
        return reader, writer

    async def stop(self) -> None:
        await self.proxies.transport.close()
        await self.front.stop(0.1)
        await self.node.stop(0.1)


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Cluster]:
    cluster = Cluster(tmp_path)
    await cluster.start()
    yield cluster
    await cluster.stop()


async def test_a_kubelet_gets_no_requests_for_a_node_that_had_its_address(cluster: Cluster) -> None:
    status = {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}]}
    cluster.objects.put("nodes", "lost", status=status)
    cluster.objects.put("pods", "q", "web", spec={"nodeName": "lost", "containers": [{"name": "c"}]})
    cluster.proxies = cluster.build("--kubelet-verify-node-name", f"--kubelet-port={cluster.node.port}")
    assert (await cluster.get("pods/p/log")).status_code == 200
    assert (await cluster.get("pods/q/log")).status_code == 500
    for pod, code in (("p", b"101"), ("q", b"500")):
        reader, writer = await cluster.upgrade(f"pods/{pod}/exec?command=ls&stdout=1")
        assert (await reader.readline()).split()[1] == code
        writer.close()
    assert len(cluster.kubelet.asked) == 2


class TestLogs:
    async def test_stream_from_the_kubelet(self, cluster: Cluster) -> None:
        response = await cluster.get("pods/p/log?follow=true&tailLines=5", headers={"authorization": "Bearer secret"})
        assert (response.status_code, response.text, response.headers["content-type"]) == (
            200,
            "one\ntwo\n",
            "text/plain",
        )
        (requested,) = cluster.kubelet.asked
        assert requested["path"] == "/containerLogs/web/p/c?follow=true&tailLines=5"
        assert "authorization" not in requested["headers"]
        assert requested["certificate"]

    async def test_kubelet_error_becomes_status(self, cluster: Cluster) -> None:
        cluster.objects.put("pods", "waiting", "web", spec={"nodeName": "n1", "containers": [{"name": "c"}]})
        response = await cluster.get("pods/waiting/log")
        body = response.json()
        assert (response.status_code, body["reason"]) == (400, "BadRequest")
        assert body["message"] == 'container "c" is waiting to start'

    async def test_a_pod_without_a_node_has_none_yet(self, cluster: Cluster) -> None:
        cluster.objects.put("pods", "new", "web", spec={"containers": [{"name": "c"}]})
        response = await cluster.get("pods/new/log")
        assert (response.status_code, response.text) == (204, "")

    async def test_an_absent_pod(self, cluster: Cluster) -> None:
        response = await cluster.get("pods/ghost/log")
        assert (response.status_code, response.json()["message"]) == (404, 'pods "ghost" not found')

    async def test_kubelet_with_other_ca_is_untrusted(self, cluster: Cluster) -> None:
        other = CertificateAuthority.create("other")
        (cluster.directory / "other.crt").write_bytes(other.certificate_pem)
        cluster.proxies = cluster.build(f"--kubelet-certificate-authority={cluster.directory / 'other.crt'}")
        response = await cluster.get("pods/p/log")
        assert response.status_code == 500
        assert response.json()["message"].endswith(
            ": tls: failed to verify certificate: x509: certificate signed by unknown authority"
        )
        response = await cluster.get("pods/p/log?insecureSkipTLSVerifyBackend=true")
        assert response.status_code == 200

    @pytest.mark.parametrize("hangs", [False, True])
    async def test_a_kubelet_that_is_down_or_hangs(
        self, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, hangs: bool
    ) -> None:
        port, where = cluster.node.port, f"127.0.0.1:{cluster.node.port}"
        await cluster.node.stop(0.1)
        if hangs:
            monkeypatch.setattr(proxy_target, "DIAL_TIMEOUT_SECONDS", 0.1)
            open_streams: list[object] = []  # Python closes the connection of streams that nobody has
            await asyncio.start_server(lambda *streams: open_streams.append(streams), "127.0.0.1", port)
        response = await cluster.get("pods/p/log")
        why = "net/http: TLS handshake timeout" if hangs else f"dial tcp {where}: connect: connection refused"
        assert response.json()["message"] == f'Get "https://{where}/containerLogs/web/p/c": {why}'
        assert "reason" not in response.json()
        response = await cluster.get("pods/p/exec?command=x", headers={"connection": "Upgrade", "upgrade": "SPDY/3.1"})
        why = "i/o timeout" if hangs else "connect: connection refused"
        assert response.json()["message"] == f"error dialing backend: dial tcp {where}: {why}"

    @pytest.mark.parametrize(
        ("query", "code", "text"),
        [
            ([("tailLines", "-1")], 422, "tailLines: Invalid value: -1: must be greater than or equal to 0"),
            ([("limitBytes", "0")], 422, "limitBytes: Invalid value: 0: must be greater than 0"),
            ([("tailLines", "many")], 400, 'parsing "many": invalid syntax'),
            ([("sinceSeconds", "1"), ("sinceTime", "2024-01-01T00:00:00Z")], 422, "at most one of"),
        ],
    )
    def test_options_that_are_wrong(self, query: list[tuple[str, str]], code: int, text: str) -> None:
        with pytest.raises(StatusError) as caught:
            kubelet_query("p", query)
        assert caught.value.code == code
        assert text in caught.value.message

    def test_boolean_option_is_true_unless_explicitly_false(self) -> None:
        query = [("follow", ""), ("previous", "False"), ("timestamps", "yes")]
        assert kubelet_query("p", query) == [("follow", "true"), ("timestamps", "true")]


class TestStreams:
    async def test_a_truncated_log_is_an_error(self, cluster: Cluster) -> None:
        with pytest.raises(httpx.RemoteProtocolError):
            await cluster.get("pods/p/log?limitBytes=13")

    async def test_exec_is_spliced(self, cluster: Cluster) -> None:
        path = "pods/p/exec?command=sh&command=-c&command=echo+hi&stdin=true&stdout=true&tty=false&container=c"
        reader, writer = await cluster.upgrade(
            path, "POST", "Authorization: Bearer secret", "X-Stream-Protocol-Version: v4.channel.k8s.io"
        )
        assert await reader.readuntil(b"\r\n\r\n") == UPGRADED
        writer.write(b"ping")
        assert await reader.readexactly(4) == b"PING"
        writer.close()
        (requested,) = cluster.kubelet.asked
        assert requested["method"] == "POST"
        assert requested["path"] == "/exec/web/p/c?input=1&output=1&command=sh&command=-c&command=echo+hi"
        assert requested["headers"]["x-stream-protocol-version"] == "v4.channel.k8s.io"
        assert requested["headers"]["upgrade"] == "SPDY/3.1"
        assert "authorization" not in requested["headers"]

    async def test_large_bidirectional_stream(self, cluster: Cluster) -> None:
        reader, writer = await cluster.upgrade("pods/p/attach?stdin=true")
        await reader.readuntil(b"\r\n\r\n")
        sent = b"abcdefgh" * 100_000

        async def write() -> None:
            writer.write(sent)
            await writer.drain()

        async with asyncio.TaskGroup() as group:
            group.create_task(write())
            assert await reader.readexactly(len(sent)) == sent.upper()
        writer.close()

    async def test_port_forward(self, cluster: Cluster) -> None:
        reader, writer = await cluster.upgrade("pods/p/portforward?ports=80&ports=81")
        await reader.readuntil(b"\r\n\r\n")
        assert cluster.kubelet.asked[0]["path"] == "/portForward/web/p?port=80%2C81"
        writer.close()

    async def test_stream_closes_with_kubelet(self, cluster: Cluster) -> None:
        reader, writer = await cluster.upgrade("pods/p/exec?command=x")
        await reader.readuntil(b"\r\n\r\n")
        await cluster.node.stop(0.0)
        assert await reader.read() == b""
        writer.close()

    async def test_without_an_upgrade(self, cluster: Cluster) -> None:
        response = await cluster.get("pods/p/exec?command=x", "POST")
        assert (response.status_code, response.json()["message"]) == (400, "Upgrade request required")

    async def test_a_pod_without_a_node(self, cluster: Cluster) -> None:
        cluster.objects.put("pods", "new", "web", spec={"containers": [{"name": "c"}]})
        response = await cluster.get("pods/new/exec?command=x", "POST")
        assert response.json()["message"] == "pod new does not have a host assigned"


@pytest.mark.parametrize("subresource", ["exec", "attach", "portforward"])
async def test_reading_alone_runs_no_commands(subresource: str) -> None:
    permissions, reached = {"get"}, []

    async def authorize(asked: AuthorizationAttributes) -> tuple[AccessDecision, str]:
        assert (asked.resource, asked.subresource, asked.namespace, asked.name) == ("pods", subresource, "web", "p")
        return (AccessDecision.ALLOW if asked.verb in permissions else AccessDecision.NO_OPINION), ""

    async def connector(*_: Any) -> None:
        reached.append(subresource)

    core: Any = SimpleNamespace(
        connectors={("pods", subresource): connector},
        authorizer=SimpleNamespace(authorize=authorize),
        writer=SimpleNamespace(admission=Admission()),
    )
    scope = {"method": "GET", "path": f"/api/v1/namespaces/web/pods/p/{subresource}", "headers": []}
    unused: Any = None
    with pytest.raises(StatusError) as refused:
        await connect(core, HttpExchange(scope, unused, unused), info("pods"))
    assert (refused.value.code, reached) == (403, [])
    permissions.add("create")
    await connect(core, HttpExchange(scope, unused, unused), info("pods"))
    assert reached == [subresource]


def test_a_token_in_a_websocket_protocol_stays_here() -> None:
    headers = [(b"Sec-WebSocket-Protocol", b"v5.channel.k8s.io, base64url.bearer.authorization.k8s.io.c2VjcmV0")]
    assert forwardable_headers(headers) == [(b"Sec-WebSocket-Protocol", b"v5.channel.k8s.io")]


class TestContainers:
    POD: ClassVar[dict[str, Any]] = {
        "metadata": {"name": "p"},
        "spec": {"initContainers": [{"name": "i"}], "containers": [{"name": "a"}, {"name": "b"}]},
    }

    def refusal(self, wanted: str) -> str:
        with pytest.raises(StatusError) as caught:
            choose_container(self.POD, wanted)
        assert caught.value.code == 400
        return caught.value.message

    def test_several_need_a_choice(self) -> None:
        assert self.refusal("") == "a container name must be specified for pod p, choose one of: [i a b]"

    def test_the_choice_must_exist(self) -> None:
        assert self.refusal("x") == "container x is not valid for pod p"
        assert choose_container(self.POD, "i") == "i"


class TestRelays:
    @pytest.fixture
    def locator(self) -> ProxyTargetResolver:
        objects = MemoryObjects()
        ports = [{"containerPort": 8080}]
        objects.put(
            "pods",
            "p",
            "web",
            spec={"containers": [{"name": "c", "ports": ports}]},
            status={"podIP": "10.1.0.5", "podIPs": [{"ip": "10.1.0.5"}]},
        )
        objects.put("pods", "evil", "web", spec={"containers": []}, status={"podIP": "169.254.169.254"})
        objects.put("services", "s", "web", spec={"ports": [{"name": "http", "port": 80}]})
        address = {"ip": "10.1.0.5", "targetRef": {"kind": "Pod", "name": "p", "namespace": "web"}}
        foreign = {"ip": "192.0.2.7"}
        subset = {"addresses": [foreign, address], "ports": [{"name": "http", "port": 8080}]}
        objects.put("endpoints", "s", "web", subsets=[subset])
        objects.put("services", "bare", "web", spec={"ports": [{"name": "http", "port": 80}]})
        objects.put("services", "evil", "web", spec={"ports": [{"name": "http", "port": 80}]})
        own = {"ip": "169.254.169.254", "targetRef": {"kind": "Pod", "name": "evil", "namespace": "web"}}
        objects.put("endpoints", "evil", "web", subsets=[{"addresses": [own], "ports": [{"name": "http", "port": 80}]}])
        nodes = {"fair": "10.0.0.9", "mapped": "::ffff:127.0.0.1", "named": "localhost"}
        for name, ip in nodes.items():
            objects.put("nodes", name, status={"addresses": [{"type": "InternalIP", "address": ip}]})
        return ProxyTargetResolver(objects, ("InternalIP", "ExternalIP", "Hostname"), 10250, seeded(1))

    async def test_pods(self, locator: ProxyTargetResolver) -> None:
        target = await locator.pod_port("web", "p")
        assert (target.scheme, target.authority) == ("http", "10.1.0.5:8080")
        target = await locator.pod_port("web", "https:p:9443")
        assert (target.scheme, target.authority, target.is_kubelet) == ("https", "10.1.0.5:9443", False)

    @pytest.mark.parametrize(
        ("identifier", "code", "message"),
        [
            ("bare", 404, 'services "bare" not found'),
            ("bare:80", 404, 'services "bare" not found'),
            ("bare:81", 503, 'no service port 81 found for service "bare"'),
            ("none", 404, 'services "none" not found'),
            ("none:80", 404, 'services "none" not found'),
            ("s:other", 503, 'no endpoints available for service "s:other"'),
        ],
    )
    async def test_service_resolution_errors(
        self, locator: ProxyTargetResolver, identifier: str, code: int, message: str
    ) -> None:
        with pytest.raises(StatusError) as caught:
            await locator.service_port("web", identifier)
        assert (caught.value.code, caught.value.message) == (code, message)

    @pytest.mark.parametrize("port", ["0", "65536", "+80", "8\u00b2", pytest.param("9" * 5000, id="long")])
    async def test_a_port_that_is_none_is_a_bad_request(self, locator: ProxyTargetResolver, port: str) -> None:
        with pytest.raises(StatusError, match="invalid port"):
            await locator.pod_port("web", f"p:{port}")

    async def test_not_to_addresses_that_trust_us(self, locator: ProxyTargetResolver) -> None:
        with pytest.raises(StatusError, match="address not allowed"):
            await locator.pod_port("web", "evil:80")
        with pytest.raises(StatusError, match="no endpoints available"):
            await locator.service_port("web", "evil:http")
        for name in ("mapped", "named"):
            with pytest.raises(StatusError, match="address not allowed"):
                await locator.node(f"{name}:6443")
        assert (await locator.node("fair:80")).authority == "10.0.0.9:80"

    async def test_services_only_to_real_pods(self, locator: ProxyTargetResolver) -> None:
        for name in ("s:http", "s:80", "http:s:http"):
            assert (await locator.service_port("web", name)).authority == "10.1.0.5:8080"
        with pytest.raises(StatusError, match='no service port 81 found for service "s"') as caught:
            await locator.service_port("web", "s:81")
        assert caught.value.code == 503

    async def test_a_request_is_passed_on(self, cluster: Cluster) -> None:
        reached: list[dict[str, Any]] = []

        async def pod(scope: Any, receive: Any, send: Any) -> None:
            body = (await receive()).get("body", b"")
            reached.append({"raw": scope["raw_path"], "query": scope["query_string"], "body": body})
            await send({"type": "http.response.start", "status": 418, "headers": [(b"x-pod", b"yes")]})
            await send({"type": "http.response.body", "body": b"short and stout"})

        async with application(cluster, pod):
            response = await cluster.get("pods/p/proxy/a%20b/c%0Ad?x=1", "POST", content=b"tea")
        assert (response.status_code, response.headers["x-pod"], response.text) == (418, "yes", "short and stout")
        assert reached == [{"raw": b"/a%20b/c%0Ad", "query": b"x=1", "body": b"tea"}]

    async def test_each_user_has_the_cookies_of_his_own_browser(self, cluster: Cluster) -> None:
        seen: list[bytes] = []

        async def pod(scope: Any, receive: Any, send: Any) -> None:
            seen.append(dict(scope["headers"]).get(b"cookie", b""))
            await send({"type": "http.response.start", "status": 200, "headers": [(b"set-cookie", b"login=jane")]})
            await send({"type": "http.response.body", "body": b""})

        async with application(cluster, pod):
            response = await cluster.get("pods/p/proxy/", headers={"cookie": "theme=dark"})
            await cluster.get("pods/p/proxy/")
        assert (seen, response.headers["set-cookie"]) == ([b"theme=dark", b""], "login=jane")

    async def test_backend_sees_only_data_sent_by_user(self, cluster: Cluster) -> None:
        seen: set[bytes] = set()

        async def pod(scope: Any, receive: Any, send: Any) -> None:
            seen.update(name for name, _ in scope["headers"])
            await send({"type": "http.response.start", "status": 200, "headers": []})
            await send({"type": "http.response.body", "body": b""})

        async with application(cluster, pod):
            reader, writer = await asyncio.open_connection("127.0.0.1", cluster.front.port)
            writer.write(b"GET /api/v1/namespaces/web/pods/p/proxy/ HTTP/1.1\r\nHost: x\r\nX-Own: 1\r\n\r\n")
            await reader.readuntil(b"\r\n\r\n")
            writer.close()
        assert seen == {b"host", b"x-own", b"x-forwarded-for", b"x-forwarded-uri"}

    async def test_a_pod_that_does_not_listen(self, cluster: Cluster) -> None:
        async with application(cluster, None):
            pass
        response = await cluster.get("pods/p/proxy/")
        assert response.json()["reason"] == "ServiceUnavailable"
        output = r"error trying to reach service: dial tcp 127\.0\.0\.1:\d+: connect: connection refused"
        assert re.fullmatch(output, response.json()["message"])

    async def test_links_and_redirects_of_a_page_stay_behind_the_proxy(self, cluster: Cluster) -> None:
        async def pod(scope: Any, receive: Any, send: Any) -> None:
            moved = scope["path"] == "/old"
            headers = [(b"location", b"/new")] if moved else [(b"content-type", b"text/html; charset=utf-8")]
            await send({"type": "http.response.start", "status": 302 if moved else 200, "headers": headers})
            await send({"type": "http.response.body", "body": b'<a href="/rewriteme">test</a>'})

        prefix = "/api/v1/namespaces/web/pods/p/proxy"
        async with application(cluster, pod):
            assert (await cluster.get("pods/p/proxy/")).text == f'<a href="{prefix}/rewriteme">test</a>'
            assert (await cluster.get("pods/p/proxy/old")).headers["location"] == f"{prefix}/new"

    async def test_without_a_slash_a_reader_is_sent_to_where_relative_links_work(self, cluster: Cluster) -> None:
        async def pod(scope: Any, receive: Any, send: Any) -> None:
            await send({"type": "http.response.start", "status": 200, "headers": []})
            await send({"type": "http.response.body", "body": scope["path"].encode()})

        async with application(cluster, pod):
            response = await cluster.get("pods/p/proxy?a=b")
            assert (response.status_code, response.headers["location"]) == (
                301,
                "/api/v1/namespaces/web/pods/p/proxy/?a=b",
            )
            assert (await cluster.get("pods/p/proxy", "POST")).text == "/", "what writes is passed on as it is"


@asynccontextmanager
async def application(cluster: Cluster, pod: Any) -> AsyncIterator[None]:
    """What listens behind every pod's proxy: on loopback, which is rejected as a pod's address."""
    server = HttpServer(pod, "127.0.0.1", 0)
    await server.start()

    target = ProxyTarget("127.0.0.1", server.port, "http")

    async def find(call: SubresourceRequest) -> Any:
        return target

    cluster.proxies.connectors["pods", "proxy"] = partial(proxy_subresource, cluster.proxies.transport, find)
    yield
    await server.stop(0.1)


def test_contexts_check_kubelets_by_default(tmp_path: Path) -> None:
    ca = CertificateAuthority.create("ca")
    (tmp_path / "ca.crt").write_bytes(ca.certificate_pem)
    transport = ProxyTransport(ca_file=str(tmp_path / "ca.crt"))
    context = transport._context(is_kubelet=True, verify=True)
    assert isinstance(context, VerifyingContext)
    assert context.trusted_cas == [ca.certificate]
