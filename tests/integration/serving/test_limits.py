"""Limits of the HTTP servers as clients see them: for all clients, and for those that have not authenticated."""

import asyncio
import socket
import ssl
import threading
import time
from collections.abc import AsyncIterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

from component_base.http2 import connection as http2
from component_base.http2.connection import encode_frame
from component_base.http2.plain import NonGrpcRequest, NonGrpcResponse
from component_base.http2.server import GrpcServer
from component_base.pki import CertificateAuthority, CertificateUsage
from component_base.rpc import RpcService
from serving import http1_protocol
from serving.http_server import HttpServer, HttpsServer
from serving.lazy_app import App, LazyApp
from skiff_pb.etcd import rpc_pb2
from tests.hostile.attacks import HTTP2_START, client_tls, http1_request, http2_request
from tests.support.waiting import SECONDS, until

pytestmark = pytest.mark.timeout(SECONDS)
TOKEN = b"Authorization: valid\r\n"
CA = CertificateAuthority.create("test")
MB = 1_000_000
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Rig:
    """A server that responds to `/N` with N bytes, computes for `/busy`, and never responds to `/wait`.

    For `/read`, it first reads the request's body.
    """

    def __init__(self, files: tuple[Path, Path]) -> None:
        self.server = HttpsServer(
            self.app, "127.0.0.1", 0, *files, [files[0].with_name("ca")], any_certificate=True, max_http2_streams=100
        )
        self.certificate: tuple[Path, Path] | None = None
        self.stack = ExitStack()
        self.started = self.running = 0

    async def app(self, scope: Any, receive: Any, _: Any) -> None:
        self.started += 1
        self.running += 1
        try:
            if (b"authorization", b"valid") in scope["headers"]:
                http1_protocol.mark_authenticated(scope)
            word, end = scope["path"][1:], time.thread_time() + 0.004
            if word == "wait":
                await asyncio.Event().wait()
            while word == "read" and (await receive()).get("more_body"):
                pass
            while word == "busy" and time.thread_time() < end:
                pass
            scope["extensions"]["skiff.response"].respond(200, [], bytes(int(word) if word.isdecimal() else 0))
        finally:
            self.running -= 1

    async def send(self, data: bytes, source: str = "127.0.0.1") -> Connection:
        tls = client_tls("h2" if data.startswith(HTTP2_START) else "http/1.1")
        if self.certificate is not None:
            tls.load_cert_chain(*self.certificate)
        reader, writer = await asyncio.open_connection("127.0.0.1", self.server.port, ssl=tls, local_addr=(source, 0))
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 256 * 1024)
        self.keep_open(writer)
        writer.write(data)
        return reader, writer

    def keep_open(self, writer: asyncio.StreamWriter) -> None:
        """Keeps a writer until the test ends: newer Pythons close the connection when it is freed."""
        self.stack.callback(lambda: writer.transport.abort())

    async def settle(self) -> None:
        """Lets the event loop run, and shows that another client is served."""
        reader, _ = await self.send(http1_request("/0"), "127.0.0.9")
        await body_size(reader)
        self.started -= 1
        for _ in range(500):
            await asyncio.sleep(0)


@pytest.fixture
async def rig(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> AsyncIterator[Rig]:
    files = tmp_path / "crt", tmp_path / "key"
    CA.key_pair().write(tmp_path / "ca", tmp_path / "ca.key")
    CA.issue("a", usages=CertificateUsage.SERVER).write(*files)
    created = Rig(files)
    await created.server.start()
    with created.stack:
        yield created
    await created.server.stop(0)
    assert not [record for record in caplog.get_records("call") if record.levelname == "ERROR"]


async def body_size(reader: asyncio.StreamReader) -> int:
    head = await reader.readuntil(b"\r\n\r\n")
    return len(await reader.readexactly(int(head.partition(b"content-length: ")[2].split()[0])))


async def until_closed(reader: asyncio.StreamReader) -> None:
    with suppress(ConnectionError):
        await reader.read()


# -- All clients


@pytest.mark.slow
@pytest.mark.parametrize("credentials", [b"", TOKEN], ids=["anonymous", "authenticated"])
async def test_pipelining_stops_while_responses_are_unread(rig: Rig, credentials: bytes) -> None:
    sizes = [MB] * 20 + list(range(600))
    reader, _ = await rig.send(b"".join(http1_request(f"/{size}", credentials) for size in sizes))
    await rig.settle()
    assert rig.started < 20
    assert max(len(connection.pipeline) for connection in rig.server.state.connections) < 100
    assert [await body_size(reader) for _ in sizes] == sizes


async def test_empty_lines_after_a_request_are_not_learned_as_its_body(rig: Rig) -> None:
    first, second = http1_request("/1"), http1_request("/22")
    reader, writer = await rig.send(b"")
    for _ in range(3):
        writer.write(first + b"\n" * len(second))
        assert await body_size(reader) == 1
    writer.write(first + second)
    assert await body_size(reader) == 1
    writer.write(http1_request("/3"))
    assert await body_size(reader) == 22


HEADS = {
    "two-hosts": (http1_request("/", b"Host: other\r\n"), 400),
    "gzip-before-chunked": (http1_request("/", b"Transfer-Encoding: gzip, chunked\r\n"), 400),
    "two-codings": (http1_request("/", b"Transfer-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n"), 400),
    "fields": (http1_request("/", b"a: b\r\n" * 1000), 431),
    "list-elements": (http1_request("/", b"Accept: " + b"a," * 11_000 + b"\r\n"), 431),
    "token": (http1_request("/", b"Authorization: " + b"a" * 140_000 + b"\r\n"), 431),
    "parameters": (http1_request("/?" + "a&" * 11_000), 414),
    "escapes": (http1_request("/?" + "%20" * 110_000), 414),
    "path": (http1_request("/a" * 40_000), 414),
    "many-groups": (http1_request("/", b"Impersonate-Group: a\r\n" * 900), 200),
    "long-script": (http1_request("/?command=" + "echo%20hello%0A" * 20_000), 200),
}


@pytest.mark.parametrize("name", HEADS)
async def test_request_heads(rig: Rig, name: str) -> None:
    reader, _ = await rig.send(HEADS[name][0])
    assert int((await reader.readline()).split()[1]) == HEADS[name][1]


async def test_http2_heads_have_the_same_limits(rig: Rig) -> None:
    rejected = http2_request(0, "/", *[("a", "bcdef")] * 1000) + http2_request(1, "/", ("host", "a"), ("host", "test"))
    reader, _ = await rig.send(HTTP2_START + rejected + http2_request(2, "/100"))
    await reader.readuntil(bytes(100))
    assert rig.started == 1


PING = encode_frame(http2.PING, 0, 0, bytes(8))
FLOODS = {
    "ping": PING * 3000,
    "settings": encode_frame(http2.SETTINGS, 0, 0) * 3000,
    "priority": encode_frame(http2.PRIORITY, 0, 1, bytes(5)) * 3000,
    "unknown": encode_frame(0x77, 0, 0) * 3000,
    "empty-data": encode_frame(http2.DATA, 0, 1) * 3000,
    "window-update": encode_frame(http2.WINDOW_UPDATE, 0, 0, (1).to_bytes(4, "big")) * 30_000,
    "empty-continuation": encode_frame(http2.HEADERS, 0, 1) + encode_frame(http2.CONTINUATION, 0, 1) * 3000,
}


@pytest.mark.parametrize("name", FLOODS)
async def test_control_frame_flood_closes_connection(rig: Rig, name: str) -> None:
    reader, _ = await rig.send(HTTP2_START + FLOODS[name])
    assert b"too many control frames" in await reader.read()


async def test_control_frame_flood_closes_grpc_connection(rig: Rig) -> None:
    host = GrpcServer([])
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(HTTP2_START + FLOODS["ping"])
    await until_closed(reader)
    writer.close()
    await host.stop(0)


async def test_pings_between_requests_are_no_flood(rig: Rig) -> None:
    await rig.send(HTTP2_START + b"".join(PING * 50 + http2_request(number, "/0") for number in range(60)))
    await until(lambda: rig.started == 60)


async def test_tls_12_has_no_cbc_and_stores_no_sessions(rig: Rig) -> None:
    tls = client_tls()
    tls.maximum_version = ssl.TLSVersion.TLSv1_2
    tls.options |= ssl.OP_NO_TICKET
    _, writer = await asyncio.open_connection("127.0.0.1", rig.server.port, ssl=tls)
    session_id = writer.get_extra_info("ssl_object").session.id
    writer.close()
    tls.set_ciphers("ALL:!AESGCM:!CHACHA20")
    with pytest.raises(ssl.SSLError):
        await asyncio.open_connection("127.0.0.1", rig.server.port, ssl=tls)
    assert not session_id


# -- Before authentication


async def test_unsent_bytes_of_one_connection_are_limited(rig: Rig) -> None:
    await rig.send(HTTP2_START + b"".join(http2_request(number, f"/{MB}") for number in range(40)))
    await until(lambda: rig.started == 40 or (rig.started and not rig.server.state.connections))
    assert rig.started < 12


async def test_unsent_bytes_of_all_connections_are_limited_at_the_cost_of_the_largest_sender(rig: Rig) -> None:
    other, _ = await rig.send(http1_request(f"/{5 * MB}"), "127.0.0.3")
    for _ in range(12):
        await rig.send(HTTP2_START + http2_request(0, f"/{2 * MB}"))
    await until(lambda: rig.started == 13)
    await rig.settle()
    assert len(rig.server.state.connections) < 8
    assert await body_size(other) == 5 * MB


@pytest.mark.slow
async def test_authenticated_slow_readers_are_never_evicted(rig: Rig) -> None:
    reader, _ = await rig.send(http1_request(f"/{30 * MB}", TOKEN))
    for _ in range(8):
        await rig.send(HTTP2_START + http2_request(0, f"/{2 * MB}"))
    await until(lambda: rig.started == 9)
    assert await body_size(reader) == 30 * MB


@pytest.mark.slow
async def test_bodies_still_count_after_the_application_has_received_them(rig: Rig) -> None:
    unfinished = http1_request("/read", b"Content-Length: %d\r\n" % (5 * MB), "POST") + bytes(4 * MB)
    for _ in range(5):
        await rig.send(unfinished)
    await until(lambda: rig.started == 5 and rig.running <= 3)


async def test_requests_that_waited_for_a_lazy_application_do_not_all_run_at_once(rig: Rig) -> None:
    may_finish = threading.Event()
    arrived = most_at_once = 0

    def build() -> App:
        may_finish.wait(SECONDS)
        return app

    async def app(*arguments: Any) -> None:
        nonlocal arrived, most_at_once
        arrived += 1
        most_at_once = max(most_at_once, arrived)
        await asyncio.sleep(0)
        arrived -= 1
        await rig.app(*arguments)

    server = HttpServer(LazyApp(build), "127.0.0.1", 0)
    await server.start()
    for _ in range(50):
        _, writer = await asyncio.open_connection("127.0.0.1", server.port)
        rig.keep_open(writer)
        writer.write(http1_request("/0"))
    await until(lambda: len(server.state.tasks) == 50)
    may_finish.set()
    await until(lambda: rig.started == 50)
    await server.stop(0)
    assert most_at_once < 25


@pytest.mark.slow
async def test_requests_count_after_their_clients_have_left(rig: Rig) -> None:
    for count in range(1, 13):
        _, writer = await rig.send(HTTP2_START + b"".join(http2_request(number, "/wait") for number in range(100)))
        await until(lambda: rig.started == 100 * count or writer.is_closing())  # noqa: B023 - called at once
        rig.started = 100 * count
        writer.transport.abort()
    await rig.settle()
    assert rig.running < 800


async def test_the_address_with_most_connections_loses_its_oldest(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("component_base.listening.budget.MAX_CONNECTIONS", 4)
    monkeypatch.setattr("component_base.listening.listener.GRACE_SECONDS", 0.0)
    other, *crowd = [await rig.send(b"", source) for source in ["127.0.0.3"] + ["127.0.0.2"] * 5]
    for reader, _ in crowd[:2]:
        await until_closed(reader)
    for reader, writer in (other, *crowd[2:]):
        writer.write(http1_request("/1"))
        assert await body_size(reader) == 1


@pytest.mark.slow
async def test_legitimate_clients_queue_at_connection_limit(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("component_base.listening.budget.MAX_CONNECTIONS", 2)
    monkeypatch.setattr("component_base.listening.listener.GRACE_SECONDS", SECONDS)
    crowd = await asyncio.gather(*(rig.send(http1_request("/1", TOKEN)) for _ in range(20)))
    assert [await body_size(reader) for reader, _ in crowd] == [1] * 20


@pytest.mark.parametrize("is_trusted", [True, False])
async def test_unused_connections_stay_open_if_their_certificate_is_valid(
    rig: Rig, is_trusted: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("component_base.listening.budget.MAX_CONNECTIONS", 3)
    monkeypatch.setattr("component_base.listening.listener.GRACE_SECONDS", 0.0)
    rig.certificate = tmp_path / "client.crt", tmp_path / "client.key"
    (CA if is_trusted else CertificateAuthority.create("test")).issue("client").write(*rig.certificate)
    (reader, writer), *_ = [await rig.send(b"") for _ in range(6)]
    if is_trusted:
        writer.write(http1_request("/1"))
        assert await body_size(reader) == 1
    else:
        await until_closed(reader)


async def test_expensive_requests_do_not_run_ahead_of_other_clients(rig: Rig) -> None:
    await rig.send(HTTP2_START + b"".join(http2_request(number, "/busy") for number in range(100)))
    await until(lambda: rig.started)
    reader, _ = await rig.send(http1_request("/1"))
    assert await body_size(reader) == 1
    assert rig.started < 90


@pytest.mark.parametrize("credentials", [b"", TOKEN], ids=["anonymous", "authenticated"])
async def test_a_grpc_port_sends_huge_responses_only_after_authentication(credentials: bytes) -> None:
    async def huge(request: NonGrpcRequest) -> NonGrpcResponse:
        return NonGrpcResponse(200, "text/plain", bytes(20 * MB))

    host = GrpcServer([RpcService(rpc_pb2.DESCRIPTOR.services_by_name["KV"], object())], http_handler=huge)
    host.authenticates = lambda headers: headers.get("authorization") == "valid"
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(http1_request("/", credentials + b"Connection: close\r\n", "POST"))
    received = b""
    with suppress(ConnectionError):
        received = await reader.read()
    writer.close()
    await host.stop(0)
    assert (len(received) > 20 * MB) == bool(credentials)
