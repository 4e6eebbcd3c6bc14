"""Each HTTP client of skiff reads the proxy variables as Go does. All servers and proxies are on loopback."""

import asyncio
import os
import socket
from unittest.mock import AsyncMock, Mock

import pytest
from websockets.asyncio.server import serve as serve_websockets

from cri_shim.images.image_refs import parse_reference
from cri_shim.images.registry_client import RegistryClient
from cri_shim.images.registry_hosts import RegistryEndpoint
from cri_shim.images.registry_types import RegistryError
from kubeclient.httpx_transport import proxy_round_tripper
from kubeclient.websocket import V5, connect_websocket
from skiff.alerts import receivers
from skiff.alerts.messages import Message
from skiff.ctl import manifest_loader
from skiff.repository.relay import backends
from tests.registries.reverse_proxy import Response, serve
from tests.support.socks_proxy import socks_proxy

# Apprise imports deprecated modules, and the servers' threads run while a notification forks.
pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore::DeprecationWarning")]
HOST = "app.corp.test"


@pytest.fixture(autouse=True)
def lookups(monkeypatch):
    """Clears the variables, resolves HOST to loopback, and returns the names that were looked up."""
    for name in [name for name in os.environ if name.upper().endswith("_PROXY")]:
        monkeypatch.delenv(name)
    names, getaddrinfo = [], socket.getaddrinfo

    def look_up(host, *arguments, **options):
        names.append(host.decode() if isinstance(host, bytes) else host)
        return getaddrinfo("127.0.0.1", *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    return names


@pytest.fixture
def server():
    with serve("", lambda request: Response(200, b"{}"), "127.0.0.1", None) as front:
        front.url = f"http://{front.address.replace('127.0.0.1', HOST)}"
        yield front


async def pull(url):
    client = RegistryClient(parse_reference("app:1"), None, [RegistryEndpoint(f"{url}/v2", dial_timeout=0.5)])
    try:
        await client.manifest("1")
    finally:
        await client.close()


def read_backups(url):
    with backends._rest_client(url, os.environ) as client:
        client.get("config").raise_for_status()


def notify(url):
    message = Message("Test", "title", "body")
    receiver = receivers.Receiver("id", "receiver", url.replace("http", "json"))
    assert receivers.send({receiver: [message]}) == {receiver: ([message], "")}


CLIENTS = {
    "pull": lambda url: asyncio.run(pull(url)),
    "manifest": lambda url: list(manifest_loader._read_sources(url, False)),
    "backups": read_backups,
    "heartbeat": receivers._ping,
    "notification": notify,
}


@pytest.mark.parametrize("scheme", ["socks5", "socks5h"])
@pytest.mark.parametrize("client", CLIENTS)
def test_a_socks_proxy_gets_the_login_and_resolves_the_name(client, scheme, server, lookups, monkeypatch):
    with socks_proxy() as proxy:
        monkeypatch.setenv("HTTP_PROXY", f"{scheme}://ada:s%40fe@{proxy.address}")
        CLIENTS[client](server.url)
    assert (proxy.hosts, proxy.logins, len(server.requests)) == ([HOST], {("ada", "s@fe")}, 1)
    assert HOST not in lookups


@pytest.mark.parametrize(
    ("entry", "is_direct"), [("*.corp.test", True), (".corp.test:PORT", True), (".app.corp.test", False)]
)
@pytest.mark.parametrize("client", CLIENTS)
def test_no_proxy(client, entry, is_direct, server, monkeypatch):
    with serve("", lambda request: Response(200, b"{}"), "127.0.0.1", None) as proxy:
        monkeypatch.setenv("HTTP_PROXY", proxy.address)
        monkeypatch.setenv("NO_PROXY", entry.replace("PORT", server.address.partition(":")[2]))
        CLIENTS[client](server.url)
    assert (len(server.requests), len(proxy.requests)) == ((1, 0) if is_direct else (0, 1))


async def test_skiffctl_sends_requests_and_streams_through_a_socks_proxy(server, lookups):
    async def greet(connection):
        await connection.send(b"hello")

    with socks_proxy() as proxy:
        config = Mock(server=server.url, proxy=f"socks5://{proxy.address}", tls_server_name="")
        transport = proxy_round_tripper(config, None)
        assert (await transport.send("GET", "/version", {}, None, 10)).status == 200
        await transport.close()
        async with serve_websockets(greet, "127.0.0.1", 0) as streams:
            config.server = f"http://{HOST}:{streams.sockets[0].getsockname()[1]}"
            client = Mock(refresh_credentials=AsyncMock(return_value=config), auth_headers=dict, read_timeout=30)
            async with connect_websocket(client, "/exec", V5) as stream:
                assert await stream.recv() == b"hello"
    assert proxy.hosts == [HOST, HOST]
    assert HOST not in lookups


@pytest.mark.parametrize("proxy", ["socks4://ada:hidden@127.0.0.1:1", "socks5://ada:hidden@127.0.0.1:port", "http://"])
async def test_an_invalid_proxy_is_one_clear_error(proxy, server, monkeypatch):
    monkeypatch.setenv("HTTP_PROXY", proxy)
    with pytest.raises(RegistryError, match="the proxy must be like") as failure:
        await pull(server.url)
    assert "hidden" not in str(failure.value)


@pytest.mark.parametrize(("greeting", "message"), [(b"HTTP/1.1 400 Bad Request", "not SOCKS5"), (b"", "no response")])
async def test_a_proxy_that_does_not_speak_socks_fails_the_pull(greeting, message, server, monkeypatch):
    connections = []

    def accept(reader, writer):
        writer.write(greeting)
        connections.append(writer)

    monkeypatch.setattr("cri_shim.images.registry_session.READ_TIMEOUT_SECONDS", 0.2)
    listener = await asyncio.start_server(accept, "127.0.0.1", 0)
    monkeypatch.setenv("HTTP_PROXY", f"socks5://127.0.0.1:{listener.sockets[0].getsockname()[1]}")
    with pytest.raises(RegistryError, match=message):
        await pull(server.url)
    for each in (*connections, listener):
        each.close()


def test_a_redirect_does_not_take_the_proxys_login_to_an_exempt_server(server, monkeypatch):
    monkeypatch.setenv("HTTP_PROXY", "http://ada:hidden@127.0.0.1:1")
    monkeypatch.setenv("NO_PROXY", "*.corp.test")
    with serve("", lambda request: Response(307, headers=[("Location", server.url)]), "127.0.0.1", None) as first:
        notify(f"http://{first.address}")
    assert ["proxy-authorization" in request.headers for request in server.requests] == [False]
