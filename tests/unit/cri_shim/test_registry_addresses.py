"""Where a registry's token realm, redirects and layer URLs may lead the node.

All servers listen on loopback. A remote one is reached through an HTTP proxy, or has an address that counts as remote.
"""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from component_base.pki import CertificateAuthority, CertificateUsage
from component_base.proxyable_addresses import is_proxyable_ip
from component_base.tls_contexts import load_key_pair
from cri_shim.images.image_documents import BlobDescriptor
from cri_shim.images.image_refs import parse_reference
from cri_shim.images.registry_client import RegistryClient
from cri_shim.images.registry_hosts import RegistryEndpoint
from cri_shim.images.registry_types import RegistryCredentials, RegistryError
from tests.unit.cri_shim.test_registry import Answer, Handler, SmallServer

LAN = "127.0.0.2"
TOKEN = b'{"token": "marker"}'
WAYS = "realm", "realm for a refresh token", "redirect", "redirect of the token service", "layer URL"


class Network:
    def __init__(self) -> None:
        #: Listens on two addresses, with the same port.
        self.server = SmallServer()
        self.port = 0
        #: The responses of DNS for a name, in turn; the last one stays.
        self.dns: dict[str, list[str]] = {"nas.test": [LAN], "cdn.test": [LAN], "inner.test": ["127.0.0.1"]}

    def reached_target(self) -> bool:
        return any("/target" in path for path, _ in self.server.requests)

    async def read_blob(self, way: str, registry: str, target: str, mirror: str = "", port: int = 0) -> None:
        """Reads a blob from a registry that sends the node to `target` in one of the WAYS."""
        url = f"http://{target}:{port or self.port}/target"
        self.server.handler = referring(way, url, f"http://{mirror or registry}:{self.port}/token")
        credentials = RegistryCredentials(identity_token="refresh" if "refresh" in way else "")
        endpoint = RegistryEndpoint(f"http://{mirror or registry}:{self.port}/v2")
        client = RegistryClient(parse_reference(f"{registry}:{self.port}/app:1"), credentials, [endpoint])
        try:
            async with client.blob(
                BlobDescriptor("sha256:1", len(TOKEN), [url] if way == "layer URL" else None)
            ) as chunks:
                assert b"".join([chunk async for chunk in chunks]) == TOKEN
        finally:
            await client.close()


def referring(way: str, url: str, own_realm: str) -> Handler:
    def handle(path: str, headers: dict[str, str]) -> Answer:
        if "/target" in path or headers.get("authorization") == "Bearer marker":
            return 200, {}, TOKEN
        if way == "layer URL":
            return 404, {}, b""
        if way == "redirect" or "/token" in path:
            return 307, {"Location": url}, b""
        return 401, {"WWW-Authenticate": f'Bearer realm="{url if "realm" in way else own_realm}"'}, b""

    return handle


@pytest.fixture
async def network(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Network]:
    created, getaddrinfo = Network(), socket.getaddrinfo

    def look_up(host: str | bytes, *arguments: Any, **options: Any) -> Any:
        name = host.decode() if isinstance(host, bytes) else host
        if addresses := created.dns.get(name):
            name = addresses.pop(0) if len(addresses) > 1 else addresses[0]
        elif name.endswith(".test"):
            raise socket.gaierror(socket.EAI_NONAME, "unknown name")
        return getaddrinfo(name, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    monkeypatch.setattr(
        "cri_shim.images.registry_transport.is_proxyable_ip", lambda ip: ip == LAN or is_proxyable_ip(ip)
    )
    for name in ("HTTP_PROXY", "http_proxy", "NO_PROXY", "no_proxy"):
        monkeypatch.delenv(name, raising=False)
    async with await asyncio.start_server(created.server.serve, "127.0.0.1", 0) as listener:
        created.port = listener.sockets[0].getsockname()[1]
        async with await asyncio.start_server(created.server.serve, LAN, created.port):
            yield created


@pytest.fixture
def proxy(network: Network, monkeypatch: pytest.MonkeyPatch) -> None:
    """The server also plays a proxy on loopback, and whatever is behind that."""
    monkeypatch.setenv("HTTP_PROXY", f"http://127.0.0.1:{network.port}")


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(
    "target", ["127.0.0.1", "localhost", "inner.test", "[::ffff:127.0.0.1]", "0.0.0.0", "2130706433"]
)
async def test_a_remote_registry_cannot_refer_to_loopback(network: Network, way: str, target: str) -> None:
    with pytest.raises(RegistryError, match="which is a loopback address"):
        await network.read_blob(way, "nas.test", target)
    assert not network.reached_target()


@pytest.mark.usefixtures("proxy")
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(
    "target",
    ["127.0.0.1", "[::1]", "a.localhost.", "inner.test", "169.254.0.1", "[fe80::1]", "[64:ff9b::169.254.0.1]"],
)
async def test_a_proxy_on_loopback_does_not_make_a_registry_local(network: Network, way: str, target: str) -> None:
    with pytest.raises(RegistryError, match=r"which is a (loopback|link-local) address"):
        await network.read_blob(way, "unresolvable.test", target)
    assert not network.reached_target()


@pytest.mark.parametrize("way", WAYS)
async def test_a_name_that_changes_its_address_is_caught_at_the_connection(network: Network, way: str) -> None:
    network.dns["changing.test"] = [LAN, "127.0.0.1"]
    with pytest.raises(RegistryError, match="which is a loopback address"):
        await network.read_blob(way, "nas.test", "changing.test")
    assert not network.reached_target()


@pytest.mark.parametrize("way", ["realm", "redirect"])
async def test_a_registry_cannot_move_its_own_name_to_loopback(network: Network, way: str) -> None:
    network.dns["changing.test"] = [LAN, "127.0.0.1"]
    with pytest.raises(RegistryError, match="which is a loopback address"):
        await network.read_blob(way, "changing.test", "changing.test")
    assert not network.reached_target()


@pytest.mark.usefixtures("proxy")
async def test_a_registry_on_loopback_cannot_refer_to_a_link_local_address(network: Network) -> None:
    with pytest.raises(RegistryError, match="which is a link-local address"):
        await network.read_blob("realm", "localhost", "169.254.0.1")


async def test_a_mirror_on_loopback_does_not_make_a_manifest_local(network: Network) -> None:
    with pytest.raises(RegistryError, match="which is a loopback address"):
        await network.read_blob("layer URL", "nas.test", "127.0.0.1", mirror="127.0.0.1")
    await network.read_blob("realm", "nas.test", "localhost", mirror="127.0.0.1")


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(
    ("registry", "target"), [("127.0.0.1", "localhost"), ("127.0.0.1", "cdn.test"), ("nas.test", "cdn.test")]
)
async def test_registries_on_loopback_and_the_lan_work(network: Network, way: str, registry: str, target: str) -> None:
    await network.read_blob(way, registry, target)
    assert network.reached_target()


async def test_a_registry_on_loopback_can_have_its_token_service_on_another_port(network: Network) -> None:
    tokens = SmallServer()
    tokens.handler = lambda path, headers: (200, {}, TOKEN)
    async with await asyncio.start_server(tokens.serve, "127.0.0.1", 0) as listener:
        await network.read_blob("realm", "localhost", "127.0.0.1", port=listener.sockets[0].getsockname()[1])
    assert len(tokens.requests) == 1


async def test_a_registry_whose_name_means_this_host_works(network: Network) -> None:
    """Debian gives the host's own name a loopback address."""
    await network.read_blob("realm", "inner.test", "inner.test")


@pytest.mark.usefixtures("proxy")
@pytest.mark.parametrize("way", WAYS)
async def test_names_that_only_the_proxy_knows_work(network: Network, way: str) -> None:
    await network.read_blob(way, "unresolvable.test", "storage.test")
    assert network.reached_target()


@pytest.mark.parametrize(
    ("credentials", "options", "is_allowed"),
    [
        (RegistryCredentials("me", "secret"), {}, False),
        (RegistryCredentials(identity_token="refresh"), {}, False),
        (RegistryCredentials(), {"headers": {"Authorization": "Basic configured"}}, False),
        (RegistryCredentials(), {}, True),
        (RegistryCredentials("me", "secret"), {"skip_verify": True}, True),
    ],
)
async def test_a_registry_with_tls_cannot_send_credentials_to_a_token_service_without_it(
    network: Network, tmp_path: Path, credentials: RegistryCredentials, options: dict[str, Any], is_allowed: bool
) -> None:
    ca = CertificateAuthority.create("test")
    pair = ca.issue("nas.test", dns=["nas.test"], usages=CertificateUsage.SERVER)
    (tmp_path / "ca.crt").write_bytes(ca.certificate_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(context, pair.certificate + pair.key)
    network.server.handler = referring("realm", f"http://nas.test:{network.port}/target", "")
    async with await asyncio.start_server(network.server.serve, LAN, 0, ssl=context) as listener:
        host = f"nas.test:{listener.sockets[0].getsockname()[1]}"
        endpoint = RegistryEndpoint(f"https://{host}/v2", ca_files=[str(tmp_path / "ca.crt")], **options)
        client = RegistryClient(parse_reference(f"{host}/app:1"), credentials, [endpoint])
        with nullcontext() if is_allowed else pytest.raises(RegistryError, match="with plain HTTP"):
            async with client.blob(BlobDescriptor("sha256:1", len(TOKEN))) as chunks:
                assert b"".join([chunk async for chunk in chunks]) == TOKEN
        await client.close()
    assert network.reached_target() == is_allowed
