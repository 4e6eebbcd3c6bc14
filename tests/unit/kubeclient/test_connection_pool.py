"""The REST client's own connections, with a server whose bytes the test decides."""

from __future__ import annotations

import asyncio
import ctypes
import gzip
import socket
import ssl
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path

import httpx
import pytest

from apimachinery.errors import StatusError
from component_base.pki import CertificateAuthority, CertificateUsage
from kubeclient import connection
from kubeclient.connection_pool import ConnectionPool, request_target
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import REQUESTS, RestClient
from skiff.ctl.failures import format_error

Script = Callable[[bytes, asyncio.StreamWriter], Awaitable[None]]
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


class Server:
    """Calls `script` with each request; counts connections."""

    def __init__(self, script: Script) -> None:
        self.script = script
        self.requests: list[bytes] = []
        self.connections = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        try:
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                length = head.lower().partition(b"content-length: ")[2].partition(b"\r\n")[0]
                self.requests.append(head + await reader.readexactly(int(length or 0)))
                await self.script(self.requests[-1], writer)
                await writer.drain()
        except (asyncio.IncompleteReadError, ConnectionError):
            pass
        finally:
            writer.close()


@asynccontextmanager
async def reached(script: Script, tls: ssl.SSLContext | None = None) -> AsyncIterator[tuple[Server, str]]:
    served = Server(script)
    listener = await asyncio.start_server(served.serve, "127.0.0.1", 0, ssl=tls)
    port = listener.sockets[0].getsockname()[1]
    try:
        yield served, f"{'http' if tls is None else 'https'}://127.0.0.1:{port}"
    finally:
        listener.close()


def saying(*parts: bytes) -> Script:
    async def script(_: bytes, writer: asyncio.StreamWriter) -> None:
        for part in parts:
            writer.write(part)
            await writer.drain()
            await asyncio.sleep(0.001)

    return script


async def send_request(
    connections: ConnectionPool, path: str = "/x", timeout: float | None = 30.0
) -> tuple[int, bytes]:
    reply = await connections.send("GET", path, {}, None, timeout)
    try:
        return reply.status, await reply.body()
    finally:
        await reply.close()


async def test_one_connection_serves_many_requests() -> None:
    async with reached(saying(OK)) as (server, url):
        client = ConnectionPool(url + "/prefix/", None)
        for _ in range(3):
            assert await send_request(client, "/x?y=1") == (200, b"ok")
        reply = await client.send("POST", "/x", {"A": "b"}, b"{}", 30.0)
        await reply.close()
        await client.close()
    assert server.connections == 1
    assert server.requests[0].startswith(b"GET /prefix/x?y=1 HTTP/1.1\r\nHost: 127.0.0.1:")
    assert server.requests[3].endswith(b"A: b\r\nContent-Length: 2\r\n\r\n{}")


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (
            [b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chun", b"ked\r\n\r\n2\r\nab\r\n1", b"\r\nc\r\n0\r\n\r\n"],
            (200, b"abc"),
        ),
        ([b"HTTP/1.1 100 Continue\r\n\r\n", OK], (200, b"ok")),
        ([b"HTTP/1.1 204 No Content\r\n\r\n"], (204, b"")),
        ([b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n"], (404, b"")),
    ],
)
async def test_responses_parse_in_any_framing(answer: list[bytes], expected: tuple[int, bytes]) -> None:
    async with reached(saying(*answer)) as (server, url):
        client = ConnectionPool(url, None)
        assert await send_request(client) == expected
        assert await send_request(client) == expected
        await client.close()
    assert server.connections == 1


async def test_response_without_length_is_read_until_close() -> None:
    async def script(_: bytes, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\n\r\nall of it")
        writer.close()

    async with reached(script) as (server, url):
        client = ConnectionPool(url, None)
        assert await send_request(client) == (200, b"all of it")
        assert await send_request(client) == (200, b"all of it")
    assert server.connections == 2


async def test_a_connection_that_the_server_closed_is_not_used_again() -> None:
    async def script(_: bytes, writer: asyncio.StreamWriter) -> None:
        writer.write(OK)
        writer.close()

    async with reached(script) as (server, url):
        client = ConnectionPool(url, None)
        for _ in range(3):
            assert await send_request(client) == (200, b"ok")
            await asyncio.sleep(0.01)
    assert server.connections == 3


async def test_a_connection_that_is_being_closed_is_not_used_again() -> None:
    """With TLS, closing one that was idle for too long lasts until the server has responded."""
    async with reached(saying(OK)) as (server, url):
        client = ConnectionPool(url, None)
        await send_request(client)
        client._idle[0].close()
        assert await send_request(client) == (200, b"ok")
        await client.close()
    assert server.connections == 2


async def test_a_half_closed_connection_is_given_up_at_once() -> None:
    """The server says nothing more, although it would still read: it is about to stop."""

    async def script(request: bytes, writer: asyncio.StreamWriter) -> None:
        if b"/answered" in request:
            writer.write(OK)
        writer.write_eof()

    async with reached(script) as (server, url):
        client = ConnectionPool(url, None)
        for _ in range(2):
            assert await send_request(client, "/answered") == (200, b"ok")
            await asyncio.sleep(0.01)
        assert server.connections == 2, "the first one is not used again"
        with pytest.raises(httpx.RemoteProtocolError, match="closed the connection without a response"):
            await asyncio.wait_for(send_request(client, timeout=None), 10.0)


@pytest.mark.slow
@pytest.mark.root  # some kernels let only root attach a filter to a TCP socket
async def test_a_watch_notices_that_its_peer_has_lost_power(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nobody closes the connection then, and the client has nothing to send that would not be acknowledged."""
    sooner = {socket.TCP_KEEPIDLE: 1, socket.TCP_KEEPINTVL: 1, socket.TCP_USER_TIMEOUT: 1000}
    options = [(level, name, sooner.get(name, value)) for level, name, value in connection.KEEPALIVE]
    monkeypatch.setattr(connection, "KEEPALIVE", options)

    async def script(_: bytes, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n" + b'{"type":"ADDED","object":{}}\n')
        await asyncio.sleep(0.1)
        unplug(writer.get_extra_info("socket"))

    async with reached(script) as (_, url):
        client = RestClient(KubeConfig(url))
        watch = client.watch("/api/v1/pods")
        assert (await anext(watch)).type == "ADDED"
        with pytest.raises(httpx.TransportError):
            await asyncio.wait_for(anext(watch), 30.0)
        await client.close()


def unplug(connected: socket.socket) -> None:
    """The kernel drops all that arrives for this socket, and so acknowledges nothing: socket(7), SO_ATTACH_FILTER."""
    nothing = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # one instruction: accept 0 bytes
    connected.setsockopt(socket.SOL_SOCKET, 26, struct.pack("HP", 1, ctypes.addressof(nothing)))


async def test_connection_close_header_is_honored() -> None:
    response = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok"
    async with reached(saying(response)) as (server, url):
        client = ConnectionPool(url, None)
        assert [await send_request(client), await send_request(client)] == [(200, b"ok")] * 2
        await client.close()
    assert server.connections == 2


@pytest.mark.parametrize(
    ("answer", "error"),
    [
        (b"", httpx.RemoteProtocolError),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 20\r\n\r\nhalf", httpx.RemoteProtocolError),
        (b"SSH-2.0-OpenSSH_9.2\r\n", httpx.RemoteProtocolError),
        (b"HTTP/1.1 200 OK\r\nA: " + b"a" * 300_000 + b"\r\n\r\n", httpx.RemoteProtocolError),
    ],
)
async def test_incomplete_response_is_an_error(answer: bytes, error: type[Exception]) -> None:
    async def script(_: bytes, writer: asyncio.StreamWriter) -> None:
        writer.write(answer)
        writer.close()

    async with reached(script) as (_, url):
        with pytest.raises(error):
            await send_request(ConnectionPool(url, None))


async def test_a_silent_server_fails_the_request_and_only_that() -> None:
    async def script(request: bytes, writer: asyncio.StreamWriter) -> None:
        if b"/slow" in request:
            await asyncio.sleep(0.4)
        writer.write(OK)

    async with reached(script) as (_, url):
        client = ConnectionPool(url, None)
        assert await send_request(client) == (200, b"ok")
        with pytest.raises(httpx.ReadTimeout, match=r"read timed out after 0\.05 s"):
            await send_request(client, "/slow", timeout=0.05)
        assert await send_request(client) == (200, b"ok")
        assert await send_request(client, "/slow", timeout=None) == (200, b"ok")
        await client.close()


async def test_a_slow_reader_makes_the_server_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "HIGH_WATER", 1 << 16)
    monkeypatch.setattr(connection, "LOW_WATER", 1 << 14)
    size = 64 << 20
    sent = 0

    async def script(_: bytes, writer: asyncio.StreamWriter) -> None:
        nonlocal sent
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size)
        while sent < size:
            writer.write(b"x" * (1 << 18))
            await writer.drain()
            sent += 1 << 18

    async with reached(script) as (_, url):
        client = ConnectionPool(url, None)
        reply = await client.send("GET", "/", {}, None, 30.0)
        await asyncio.sleep(0.2)
        assert sent < size / 2, "the client took everything though nobody reads"
        assert len(await reply.body()) == size
        await reply.close()
        await client.close()


async def test_a_reader_without_hurry_takes_much_at_once() -> None:
    events = 30

    async def script(_: bytes, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        for _event in range(events):
            writer.write(b"3\r\nab\n\r\n")
            await writer.drain()
            await asyncio.sleep(0.002)
        writer.write(b"0\r\n\r\n")

    async with reached(script) as (_, url):
        client = ConnectionPool(url, None)
        reply = await client.send("GET", "/", {}, None, 30.0)
        taken, rests = b"", 0
        while part := await reply.chunk():
            taken += part
            before = asyncio.get_running_loop().time()
            await reply.delay_reading(0.05)
            rests += asyncio.get_running_loop().time() - before > 0.01
        assert taken == b"ab\n" * events
        assert rests < events, "it rested after each event"
        await reply.close()
        assert await send_request(client) == (200, b"ab\n" * events), "the connection is as good as before"
        await client.close()


async def test_abandoned_watch_frees_connection() -> None:
    ended = asyncio.Event()

    async def script(_: bytes, writer: asyncio.StreamWriter) -> None:
        writer.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n")
        try:
            while True:  # A server notices only at its next event that the client has gone.
                await writer.drain()
                await asyncio.sleep(0.01)
                writer.write(b"2\r\ncd\r\n")
        finally:
            ended.set()

    async with reached(script) as (server, url):
        client = ConnectionPool(url, None)
        reply = await client.send("GET", "/", {}, None, None)
        assert await reply.chunk() == b"ab"
        waiting = asyncio.ensure_future(reply.chunk())
        await asyncio.sleep(0)
        waiting.cancel()
        await reply.close()
        async with asyncio.timeout(5):
            await ended.wait()
    assert server.connections == 1


async def test_server_certificate_is_verified(tmp_path: Path) -> None:
    ca, other = CertificateAuthority.create("ours"), CertificateAuthority.create("theirs")
    pair = tmp_path / "server.crt", tmp_path / "server.key"
    ca.issue("server", dns=["api.example"], usages=CertificateUsage.SERVER).write(*pair)
    for created in (ca, other):
        created.key_pair().write(tmp_path / f"{created is ca}.crt", tmp_path / "ca.key")
    accepting = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    accepting.load_cert_chain(*pair)
    trusting = ssl.create_default_context(cafile=str(tmp_path / "True.crt"))
    mistaken = ssl.create_default_context(cafile=str(tmp_path / "False.crt"))
    async with reached(saying(OK), accepting) as (_, url):
        named = ConnectionPool(url, trusting, "api.example")
        assert await send_request(named) == (200, b"ok")
        await named.close()
        for refused in (ConnectionPool(url, trusting), ConnectionPool(url, mistaken, "api.example")):
            with pytest.raises(httpx.ConnectError, match="certificate verify failed"):
                await send_request(refused)


async def test_a_renewed_certificate_is_used_from_the_next_request_on(tmp_path: Path) -> None:
    ca, pair = CertificateAuthority.create("ours"), (tmp_path / "server.crt", tmp_path / "server.key")
    ca.issue("server", ips=["127.0.0.1"], usages=CertificateUsage.SERVER).write(*pair)
    ca.key_pair().write(tmp_path / "ca.crt", tmp_path / "ca.key")
    accepting = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(tmp_path / "ca.crt"))
    accepting.load_cert_chain(*pair)
    accepting.verify_mode = ssl.CERT_REQUIRED
    callers: list[str] = []

    async def script(request: bytes, writer: asyncio.StreamWriter) -> None:
        subject = writer.get_extra_info("peercert")["subject"]
        callers.append(dict(part for parts in subject for part in parts)["commonName"])
        if b"watch=true" in request:
            writer.write(b"HTTP/1.1 200 OK\r\n\r\n" + b'{"type":"ADDED","object":{}}\n')
        else:
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")

    async with reached(script, accepting) as (_, url):
        old, new = (ca.issue(name) for name in ("old", "new"))
        config = KubeConfig(url, ca.key_pair().certificate, old.certificate, old.key)
        client = RestClient(config)
        await client.get("/api/v1/nodes")
        watch = client.watch("/api/v1/pods")
        assert (await anext(watch)).type == "ADDED"
        await client.set_config(replace(config, client_certificate=new.certificate, client_key=new.key))
        with pytest.raises(httpx.TransportError):
            await asyncio.wait_for(anext(watch), 10.0)
        await client.get("/api/v1/nodes")
        await client.close()
    assert callers == ["old", "old", "new"]


async def test_a_proxy_leads_to_the_server(tmp_path: Path) -> None:
    ca, pair = CertificateAuthority.create("ours"), (tmp_path / "server.crt", tmp_path / "server.key")
    ca.issue("server", dns=["api.example"], usages=CertificateUsage.SERVER).write(*pair)
    accepting = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    accepting.load_cert_chain(*pair)
    requested: list[bytes] = []

    async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while chunk := await reader.read(65536):
            writer.write(chunk)
        writer.close()

    async def lead(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requested.append((await reader.readuntil(b"\r\n\r\n")).split(b"\r\n")[0])
        there = await asyncio.open_connection("127.0.0.1", int(url.rpartition(":")[2]))
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await asyncio.gather(carry(reader, there[1]), carry(there[0], writer))

    list_body = b'{"items":[]}'
    async with (
        reached(saying(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(list_body), list_body), accepting) as (
            _,
            url,
        ),
        await asyncio.start_server(lead, "127.0.0.1", 0) as proxy,
    ):
        proxy_url = f"http://127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        config = KubeConfig("https://api.example:6443", ca.key_pair().certificate)
        client = RestClient(replace(config, proxy=proxy_url))
        assert await client.get("/api/v1/pods") == {"items": []}
        await client.close()
    assert requested == [b"CONNECT api.example:6443 HTTP/1.1"]


@pytest.mark.slow
async def test_a_proxy_carries_as_many_watches_as_there_are_kinds() -> None:
    async with reached(saying(b"HTTP/1.1 200 OK\r\n\r\n" + b'{"type":"ADDED","object":{}}\n')) as (served, proxy):
        client = RestClient(KubeConfig("http://api.example", proxy=proxy))
        watches = [client.watch(f"/apis/example.com/v1/kinds{number}") for number in range(110)]
        async with asyncio.timeout(20):
            assert {event.type for event in await asyncio.gather(*map(anext, watches))} == {"ADDED"}
        assert served.connections == 110
        for watch in watches:
            await watch.aclose()  # type: ignore[attr-defined]
        await client.close()


async def test_proxied_watch_continues_after_first_event() -> None:
    """Kubernetes 1.37 sends each event as a gzip member of its own to clients that accept gzip."""
    objects = [b'{"metadata":{"name":"a"}}', b'{"metadata":{"name":"b"}}']

    async def apiserver(request: bytes, writer: asyncio.StreamWriter) -> None:
        compressed = b"gzip" in request
        encoding = b"Content-Encoding: gzip\r\n" if compressed else b""
        writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n" + encoding + b"\r\n")
        for item in objects:
            event = b'{"type":"ADDED","object":' + item + b"}\n"
            writer.write(gzip.compress(event) if compressed else event)
        writer.close()

    async with reached(apiserver) as (_, proxy):
        client = RestClient(KubeConfig("http://kubernetes.test", proxy=proxy))
        assert [event.object async for event in client.watch("/api/v1/pods")] == objects
        await client.close()


async def test_no_listener_is_connect_error() -> None:
    async with reached(saying(OK)) as (_, url):
        pass
    with pytest.raises(httpx.ConnectError):
        await send_request(ConnectionPool(url, None))


async def test_a_host_that_accepts_no_connection_is_not_waited_for() -> None:
    with socket.socket() as full, ExitStack() as waiting:
        full.bind(("127.0.0.1", 0))
        full.listen(0)
        for _ in range(3):  # more than fit into its queue: the kernel does not answer any further ones
            one = waiting.enter_context(socket.socket())
            one.setblocking(False)
            one.connect_ex(full.getsockname())
        client = ConnectionPool(f"http://127.0.0.1:{full.getsockname()[1]}", None, connect_seconds=lambda: 0.05)
        with pytest.raises(httpx.ConnectTimeout, match="timed out"):
            await asyncio.wait_for(send_request(client), 10.0)


async def test_error_includes_request() -> None:
    async with reached(saying(OK)) as (_, url):
        pass
    client = RestClient(KubeConfig(url))
    with pytest.raises(httpx.ConnectError) as failed:
        await client.get("/api/v1/pods")
    assert str(failed.value.request.url) == f"{url}/api/v1/pods"
    assert format_error(failed.value) == [
        f"The connection to the server {url[7:]} was refused - did you specify the right host or port?"
    ]


async def test_a_header_cannot_smuggle_a_second_one() -> None:
    with pytest.raises(ValueError, match="line break"):
        await ConnectionPool("http://127.0.0.1:9", None).send("GET", "/", {"A": "b\r\nC: d"}, None, 1.0)


def test_paths_and_queries_are_encoded_once() -> None:
    assert request_target("/api/v1/nodes/a:b", []) == "/api/v1/nodes/a:b"
    assert request_target("/a b/ü/%2F", []) == "/a%20b/%C3%BC/%2F"
    assert request_target("/x\r\nHost: y", []) == "/x%0D%0AHost:%20y"
    assert (
        request_target("/x", [("labelSelector", "a in (b,c)"), ("watch", "true")])
        == "/x?labelSelector=a+in+%28b%2Cc%29&watch=true"
    )
    assert request_target("/x?a=1", [("b", "2")]) == "/x?a=1&b=2"


async def test_requests_are_counted_by_status() -> None:
    async with reached(saying(b"HTTP/1.1 404 x\r\nContent-Length: 0\r\n\r\n")) as (_, url):
        client = RestClient(KubeConfig(url))
        with pytest.raises(StatusError):
            await client.get("/x")
        await client.close()
    client = RestClient(KubeConfig(url))
    with pytest.raises(httpx.ConnectError):
        await client.get("/x")
    host = url.removeprefix("http://")
    assert {labels: n for labels, n in REQUESTS.counts.items() if labels[2] == host} == {
        ("404", "GET", host): 1,
        ("<error>", "GET", host): 1,
    }
