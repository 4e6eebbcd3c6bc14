"""Every client of a registry, webhook or plugin stops reading at its limit, also if the response is compressed."""

from __future__ import annotations

import asyncio
import gzip
import json
import re
import tracemalloc
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
import httpx
import pytest

from apiserver.aggregation.forwarding import BackendTransport, BackendUnreachableError
from apiserver.authn.oidc.tokens import OidcIssuer
from apiserver.webhooks.client import WebhookError
from apiserver.webhooks.kubeconfig_client import KubeconfigWebhook
from apiserver.webhooks.service_resolver import Address
from component_base.async_subprocesses import run_subprocess
from component_base.clock import SystemClock
from component_base.grpcio.channel import GrpcioChannel
from component_base.rpc import RpcError
from controller_manager.addons.resource_metrics.scraper import KubeletConnections
from controller_manager.horizontalpodautoscaler.metrics_client import MetricsClient
from cri_shim.images.image_documents import BlobDescriptor
from cri_shim.images.image_refs import parse_reference
from cri_shim.images.registry_client import RegistryClient
from cri_shim.images.registry_hosts import RegistryEndpoint
from cri_shim.images.registry_types import RegistryError
from kubeclient import exec_credentials
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.rest import RestClient
from kubelet.pod import GRPCAction
from kubelet.prober.probes import check_grpc
from scheduler.extenders import Extender, ExtenderError
from skiff_pb.etcd import health_pb2 as health
from tests.integration.https_server import HttpsServer, StubResponse
from tests.support.waiting import SECONDS

MIB = 1 << 20
GZIP = "Content-Encoding: gzip"
TOO_LARGE = "larger than"


@cache
def spaces() -> bytes:
    """Returns 40 MiB of valid JSON, compressed."""
    return gzip.compress(b"{}" + b" " * 40 * MIB)


def response(body: bytes, *headers: str, status: int = 200) -> bytes:
    lines = f"HTTP/1.1 {status} x", f"Content-Length: {len(body)}", "Connection: close", *headers, "", ""
    return "\r\n".join(lines).encode() + body


@asynccontextmanager
async def serving(*responses: bytes) -> AsyncIterator[str]:
    """Yields the URL of a server that sends these responses in turn, with that URL in place of `SELF`."""
    remaining = list(responses)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            await reader.readuntil(b"\r\n\r\n")
            writer.write((remaining.pop(0) if remaining else response(b"{}")).replace(b"SELF", url.encode()))
            writer.write_eof()
            await reader.read()
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        yield url


@asynccontextmanager
async def registry(*responses: bytes) -> AsyncIterator[RegistryClient]:
    async with serving(*responses) as url:
        client = RegistryClient(parse_reference("app:1"), None, [RegistryEndpoint(f"{url}/v2")])
        try:
            yield client
        finally:
            await client.close()


@contextmanager
def little_memory() -> Iterator[None]:
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[1] < 25 * MIB
    finally:
        tracemalloc.stop()


CHALLENGE = response(b"", 'WWW-Authenticate: Bearer realm="SELF/token"', status=401)


@pytest.mark.slow
@pytest.mark.parametrize("first", [(), (CHALLENGE,)], ids=["manifest", "token"])
async def test_registry_documents(first: tuple[bytes, ...]) -> None:
    async with registry(*first, response(spaces(), GZIP)) as client:
        with little_memory(), pytest.raises(RegistryError, match=TOO_LARGE):
            await client.manifest("1")


async def test_registry_redirects_are_bounded_and_layers_are_not() -> None:
    async with registry(response(spaces(), GZIP, "Location: /x", status=307), response(bytes(5 * MIB))) as client:
        with little_memory():
            async with client.blob(BlobDescriptor("sha256:1", 5 * MIB)) as chunks:
                assert sum([len(chunk) async for chunk in chunks]) == 5 * MIB


async def test_compressed_blobs_and_their_errors_are_bounded() -> None:
    blob = BlobDescriptor("sha256:1", 1)
    async with registry(response(spaces(), GZIP), response(spaces(), GZIP, status=500)) as client:
        with little_memory():
            async with client.blob(blob) as chunks:
                assert (await anext(chunks)).startswith(b"{}  ")
            with pytest.raises(RegistryError, match="500"):
                await client.blob(blob).__aenter__()


async def test_registry_documents_are_decompressed_once_and_have_few_values() -> None:
    nested = response(gzip.compress(gzip.compress(b"{}")), f"{GZIP}, gzip")
    crowded = response(json.dumps({"a": [{}] * 100_000}).encode())
    async with registry(response(gzip.compress(b"{}"), GZIP), nested, crowded) as client:
        assert (await client.manifest("1")).body == b"{}"
        for message in ("is malformed", "100000 values"):
            with pytest.raises(RegistryError, match=message):
                await client.manifest("1")


async def test_authentication_authorization_and_audit_webhooks(tmp_path: Path) -> None:
    async with serving(response(spaces(), GZIP)) as url:
        config = {
            "clusters": [{"name": "a", "cluster": {"server": url}}],
            "users": [{"name": "a", "user": {}}],
            "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
            "current-context": "a",
        }
        (tmp_path / "config").write_text(json.dumps(config))
        server = KubeconfigWebhook(str(tmp_path / "config"), SystemClock())
        with little_memory(), pytest.raises(WebhookError, match=TOO_LARGE):
            await server.post(b"{}")
        await server.close()


async def test_oidc_issuers() -> None:
    async with serving(response(spaces(), GZIP)) as url:
        issuer = OidcIssuer(issuer=url, discovery_url="", ca="", clock=SystemClock())
        with little_memory(), pytest.raises(Exception, match=TOO_LARGE):
            await issuer.get(url)
        await issuer.close()


async def test_documents_of_aggregated_apis() -> None:
    with HttpsServer(lambda request: StubResponse(200, spaces(), {"content-encoding": "gzip"})) as server:
        services: Any = SimpleNamespace(resolve=lambda *service: Address("127.0.0.1", server.port))
        backend: Any = SimpleNamespace(
            namespace="a", service="a", port=443, server_name="a", ca_bundle=b"", verify=False
        )
        user: Any = SimpleNamespace(name="a", uid="", groups=(), extra={})
        transport = BackendTransport(services, "", "")
        with pytest.raises(BackendUnreachableError, match=TOO_LARGE):
            await transport.get(backend, "/apis", user, SECONDS)
        await transport.close()


async def test_scheduler_extenders() -> None:
    async with serving(response(b"{}" + b" " * 17 * MIB)) as url:
        tls = {f"{name}{form}": "" for name in ("ca", "cert", "key") for form in ("File", "Data")}
        config = {"urlPrefix": url, "filterVerb": "filter", "managedResources": [], "httpTimeout": "60s"}
        extender = Extender({**config, "enableHTTPS": False, "tlsConfig": {**tls, "insecure": False, "serverName": ""}})
        with pytest.raises(ExtenderError, match=TOO_LARGE):
            await extender.send("filterVerb", {}, dict)


async def test_metrics_of_kubelets_and_adapters() -> None:
    with HttpsServer(lambda request: StubResponse(200, b"{}" + b" " * 17 * MIB)) as server:
        config = KubeConfig(server.url, server.authority)
        with pytest.raises(Exception, match=TOO_LARGE):
            await KubeletConnections(config, SystemClock()).get(server.url, "/metrics/resource")
        kinds: Any = None
        async with RestClient(config) as client:
            with pytest.raises(Exception, match=TOO_LARGE):
                await MetricsClient(client, kinds)._list_metrics("/apis/metrics", {}, "custom")


@pytest.mark.parametrize("start", [b"", b"Transfer-Encoding: chunked\r\n\r\n0\r\n"], ids=["header", "trailer"])
async def test_endless_header(start: bytes) -> None:
    sent = b"HTTP/1.1 200 OK\r\n" + start + b"Long: " + b"x" * MIB
    async with serving(sent) as url, RestClient(KubeConfig(url)) as client:
        with pytest.raises(httpx.RemoteProtocolError, match=TOO_LARGE):
            await client.get("/")


async def test_grpc_plugins_and_probes() -> None:
    async def check(request: bytes, context: Any) -> bytes:
        size = int(health.HealthCheckRequest.FromString(request).service)
        return health.HealthCheckRequest(service="x" * size).SerializeToString()

    server, service = grpc.aio.server(), health.DESCRIPTOR.services_by_name["Health"]
    handlers: dict[str, Any] = {"Check": grpc.unary_unary_rpc_method_handler(check)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service.full_name, handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    channel = GrpcioChannel(f"127.0.0.1:{port}")
    try:
        assert TOO_LARGE in (await check_grpc(GRPCAction(port=port, service=str(MIB)), "127.0.0.1", SECONDS)).output
        with pytest.raises(RpcError, match=TOO_LARGE):
            await channel.unary(service, "Check", health.HealthCheckRequest(service=str(17 * MIB)))
    finally:
        await channel.close()
        await server.stop(0)


@pytest.mark.parametrize("rest", ["", ">&2; exec sleep 600"], ids=["exits", "stays"])
async def test_cni_plugins_and_credential_providers(rest: str) -> None:
    with pytest.raises(OSError, match=TOO_LARGE):
        await run_subprocess(["sh", "-c", f"head -c {17 * MIB} /dev/zero {rest}"], timeout=SECONDS)


def test_exec_plugins_of_a_kubeconfig() -> None:
    plugin = {"apiVersion": f"{exec_credentials.GROUP}/v1", "command": "head", "args": ["-c", 2 * MIB, "/dev/zero"]}
    with pytest.raises(KubeConfigError, match=TOO_LARGE):
        exec_credentials.run_exec_plugin(plugin, {})


def test_components_create_no_httpx_client_without_a_limit() -> None:
    """Use `size_limits.limited_client`. The apiserver's proxy streams bodies, or calls `read_response`."""
    components = "apiserver", "controller_manager", "scheduler", "kubelet", "cri_shim", "kube_proxy", "cluster_dns"
    unlimited = re.compile(r"httpx\.(AsyncClient|Client|get|post|request|stream)\(")
    results = [
        str(path) for name in components for path in Path(name).rglob("*.py") if unlimited.search(path.read_text())
    ]
    assert results == ["apiserver/proxy/target.py"]
