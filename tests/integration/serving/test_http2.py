"""HTTP/2 over real TLS: our server with the library h2 as its client, and with our own client."""

import asyncio
import gc
import shutil
import ssl
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from subprocess import PIPE
from typing import Any

import httpx
import pytest
from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.settings import SettingCodes

from component_base.pki import CertificateAuthority, CertificateUsage
from kubeclient import connection_pool
from kubeclient.connection_pool import ConnectionPool, StreamedResponse
from kubeclient.http2_connection import Http2ClientConnection, Http2Response
from serving import http2, http2_cycle
from serving.http_server import HttpsServer
from tests.support.waiting import until

STREAMS, PIECE = 5, b"x" * 100_000
Fields = Sequence[tuple[str, str]]


class Site:
    """A server and its application, which does what the path says."""

    def __init__(self, directory: Path, streams: int = STREAMS) -> None:
        self._authority, pair = (
            CertificateAuthority.create("test"),
            (directory / "server.crt", directory / "server.key"),
        )
        self._authority.issue("server", ips=["127.0.0.1"], usages=CertificateUsage.SERVER).write(*pair)
        self.server = HttpsServer(self, "127.0.0.1", 0, *pair, max_http2_streams=streams)
        self.state = self.server.state
        self.scopes: list[Any] = []
        self.bodies: list[bytes] = []
        self.pieces = 0
        self.go_on = asyncio.Event()

    def tls(self, *protocols: str) -> ssl.SSLContext:
        context = ssl.create_default_context(cadata=self._authority.certificate_pem.decode())
        context.set_alpn_protocols(protocols)
        return context

    def client(self) -> ConnectionPool:
        url = f"https://127.0.0.1:{self.server.port}"
        return ConnectionPool(url, self.tls(), http2_tls=lambda: self.tls("h2", "http/1.1"))

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        self.scopes.append(scope | {"extensions": None})
        path, cycle = scope["path"], scope["extensions"]["skiff.response"]
        if path == "/waits":
            await self.go_on.wait()
        if path in ("/watch", "/endless", "/breaks"):
            await send({"type": "http.response.start", "status": 200, "headers": [(b"Connection", b"keep-alive")]})
            await send({"type": "http.response.body", "body": b"first", "more_body": True})
            while path == "/endless" and not cycle.disconnected:
                await send({"type": "http.response.body", "body": PIECE, "more_body": True})
                self.pieces += 1
            while path == "/watch" and (await receive())["type"] != "http.disconnect":
                pass
            return
        body, more = b"", path != "/early"
        if path == "/gathers":
            await cycle.buffer_body(1 << 30)
        while more:
            message = await receive()
            if message["type"] == "http.disconnect":
                return
            body, more = body + message["body"], message["more_body"]
        self.bodies.append(body)
        echoed = [header for header in scope["headers"] if header[0] == b"echo"]
        cycle.respond(200, echoed, PIECE * 30 if path == "/large" else body or b"ok")


class RawClient(asyncio.Protocol):
    """The library, which checks all that it gets. It sends what the test says, and opens no window by itself."""

    def __init__(self) -> None:
        self.h2 = H2Connection(H2Configuration(validate_outbound_headers=False, normalize_outbound_headers=False))
        self.seen: dict[int, list[Any]] = defaultdict(list)

    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        self.h2.initiate_connection()
        self.flush()

    def data_received(self, data: bytes) -> None:
        for event in self.h2.receive_data(data):
            self.seen[getattr(event, "stream_id", 0)].append(event)
        self.flush()

    def flush(self) -> None:
        self.transport.write(self.h2.data_to_send())

    def ask(self, path: str, more: Fields = (), method: str = "GET") -> int:
        stream = self.h2.get_next_available_stream_id()
        fields = [(":method", method), (":scheme", "https"), (":authority", "here"), (":path", path), *more]
        self.h2.send_headers(stream, fields, end_stream=method != "POST")
        self.flush()
        return stream

    async def event(self, stream: int, event_type: Any) -> Any:
        self.flush()
        await until(lambda: any(isinstance(event, event_type) for event in self.seen[stream]))
        return next(event for event in self.seen[stream] if isinstance(event, event_type))

    async def outcome(self, stream: int) -> int:
        """The status, or the code of the reset."""
        one = await self.event(stream, events.ResponseReceived | events.StreamReset)
        return one.error_code if isinstance(one, events.StreamReset) else int(one.headers[0][1])


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    created = Site(tmp_path)
    await created.server.start()
    yield created
    await created.server.stop(0.1)
    assert created.state.batcher.in_flight == 0


@pytest.fixture
async def raw_client(site: Site) -> AsyncIterator[RawClient]:
    loop = asyncio.get_running_loop()
    transport, created = await loop.create_connection(RawClient, "127.0.0.1", site.server.port, ssl=site.tls("h2"))
    await created.event(0, events.RemoteSettingsChanged)
    yield created
    transport.abort()


@pytest.fixture
async def client(site: Site) -> AsyncIterator[ConnectionPool]:
    created = site.client()
    yield created
    await created.close()


async def get(client: ConnectionPool, path: str = "/", timeout: float | None = 20) -> StreamedResponse:
    return await client.send("GET", path, {}, None, timeout)


# -- The server


@pytest.mark.slow
async def test_both_versions_show_the_application_the_same(site: Site) -> None:
    async def pieces() -> AsyncIterator[bytes]:
        yield b"of unknown length"

    for is_second in (False, True):
        url = f"https://127.0.0.1:{site.server.port}"
        async with httpx.AsyncClient(base_url=url, verify=site.tls(), http2=is_second) as http:
            del http.headers["connection"]
            for size in (1, 22, 333, 3_000_000):  # the head is known from the third on
                for path in ("/a%20b?c=d", "/gathers"):
                    assert (await http.post(path, content=b"x" * size)).content == b"x" * size
            assert (await http.post("/", content=pieces())).text == "of unknown length"
            assert (await http.get("/", headers={"echo": "y" * 40_000})).headers["echo"] == "y" * 40_000
            bare = await http.head("/")
            assert (bare.content, bare.headers["content-length"], "date" in bare.headers) == (b"", "2", True)
    assert [scope.pop("http_version") for scope in site.scopes] == ["1.1"] * 11 + ["2"] * 11
    seen = [scope | {"headers": sorted(scope["headers"]), "client": scope["client"][0]} for scope in site.scopes]
    assert seen[:11] == seen[11:]


@pytest.mark.parametrize(
    ("method", "path", "fields", "outcome"),
    [
        ("GET", "/", [("a", "two\nlines")], ErrorCodes.PROTOCOL_ERROR),
        ("GET", "/", [("Capital", "a")], ErrorCodes.PROTOCOL_ERROR),
        ("GET", "/", [("two words", "a")], ErrorCodes.PROTOCOL_ERROR),
        ("GET", "/", [("connection", "close")], ErrorCodes.PROTOCOL_ERROR),
        ("GET", "/", [("host", "elsewhere")], ErrorCodes.PROTOCOL_ERROR),
        ("GET", "/", [(":path", "/again")], ErrorCodes.PROTOCOL_ERROR),
        ("GET", "/", [("content-length", "1")], ErrorCodes.PROTOCOL_ERROR),
        ("POST", "/", [("content-length", "one")], ErrorCodes.PROTOCOL_ERROR),
        ("GET", "", [], ErrorCodes.PROTOCOL_ERROR),
        ("GET", "/two words", [], 400),
        ("GET", "/ü", [], 400),
        ("SING", "/", [], 400),
        ("GET", "/", [(f"long{n}", "a" * 3000) for n in range(90)], 431),
        ("GET", "/", [("again", "a" * 100)] * 200, 431),
    ],
)
async def test_malformed_headers_fail_only_their_request(
    site: Site, raw_client: RawClient, method: str, path: str, fields: Fields, outcome: int
) -> None:
    assert await raw_client.outcome(raw_client.ask(path, fields, method)) == outcome
    assert (await raw_client.outcome(raw_client.ask("/")), len(site.scopes)) == (200, 1)


@pytest.mark.parametrize("body", [b"ab", b"abcd"])
async def test_a_body_of_another_length_is_never_complete(site: Site, raw_client: RawClient, body: bytes) -> None:
    stream = raw_client.ask("/", [("content-length", "3")], "POST")
    raw_client.h2.send_data(stream, body, end_stream=True)
    assert await raw_client.outcome(stream) == ErrorCodes.PROTOCOL_ERROR
    await until(lambda: not site.state.tasks)
    assert not site.bodies


async def test_cookies_trailers_and_a_client_that_waits_to_send(site: Site, raw_client: RawClient) -> None:
    raw_client.h2.update_settings({SettingCodes.HEADER_TABLE_SIZE: 0})
    stream = raw_client.ask("/", [("cookie", "a=1"), ("expect", "100-continue"), ("cookie", "b=2")], "POST")
    await raw_client.event(stream, events.InformationalResponseReceived)
    raw_client.h2.send_data(stream, b"abc", pad_length=7)
    raw_client.h2.send_headers(stream, [("late", "a")], end_stream=True)
    assert (await raw_client.outcome(stream), site.bodies) == (200, [b"abc"])
    headers = dict(site.scopes[0]["headers"])
    assert (headers[b"cookie"], headers.get(b"late")) == (b"a=1; b=2", None)


async def test_a_body_waits_at_the_client_until_it_is_read(site: Site, raw_client: RawClient) -> None:
    stream = raw_client.ask("/waits", method="POST")
    for _ in range(http2.STREAM_WINDOW_BYTES // 16384):
        raw_client.h2.send_data(stream, b"x" * 16384)
    assert await raw_client.outcome(raw_client.ask("/")) == 200
    assert raw_client.h2.local_flow_control_window(stream) == 0
    site.go_on.set()
    await raw_client.event(stream, events.WindowUpdated)


async def test_early_response_frees_stream(raw_client: RawClient) -> None:
    for _ in range(2 * STREAMS):
        stream = raw_client.ask("/early", method="POST")
        assert await raw_client.outcome(stream) == 200
        raw_client.h2.send_data(stream, b"the rest", end_stream=True)


@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
async def test_curl_gets_response_during_upload(site: Site) -> None:
    requested = "-sk", "--noproxy", "*", "-m20", "--data-binary", "@-", f"https://127.0.0.1:{site.server.port}/early"
    curl = await asyncio.create_subprocess_exec("curl", "--http2", *requested, stdin=PIPE, stdout=PIPE)
    assert (await curl.communicate(PIECE * 10))[0] == b"ok"
    assert curl.returncode in (0, 55)  # curl 8.14 reports a send error when its own last frame closes the stream


async def test_small_response_overtakes_large(raw_client: RawClient) -> None:
    raw_client.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 1 << 24})
    await raw_client.outcome(raw_client.ask("/large"))
    await raw_client.outcome(small := raw_client.ask("/"))
    for _ in range(2):
        raw_client.h2.increment_flow_control_window(1000)
    await raw_client.event(small, events.StreamEnded)


async def test_repeatedly_rejected_client_gets_goaway(raw_client: RawClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("component_base.http2.connection._RESETS_PER_SECOND", 1)
    for _ in range(STREAMS):
        raw_client.ask("/", method="SING")
    assert (await raw_client.event(0, events.ConnectionTerminated)).error_code == ErrorCodes.ENHANCE_YOUR_CALM


async def test_requests_that_were_given_up_count_while_they_run(site: Site, raw_client: RawClient) -> None:
    for _ in range(4 * STREAMS):
        raw_client.h2.reset_stream(raw_client.ask("/waits"))
    assert await raw_client.outcome(raw_client.ask("/")) == ErrorCodes.REFUSED_STREAM
    site.go_on.set()
    await until(lambda: len(site.scopes) == 4 * STREAMS and not site.state.tasks)
    assert await raw_client.outcome(raw_client.ask("/")) == 200


async def test_unread_response_is_dropped(raw_client: RawClient, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http2_cycle, "KEEP_ALIVE_SECONDS", 0.05)
    await raw_client.event(raw_client.ask("/large"), events.StreamReset)


async def test_only_idle_connections_are_closed(
    site: Site, client: ConnectionPool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http2, "HEAD_SECONDS", 0.5)
    monkeypatch.setattr(http2, "KEEP_ALIVE_SECONDS", 0.05)
    watch = await get(client, "/watch")
    await asyncio.sleep(0.7)
    assert site.state.connections
    await watch.close()
    await until(lambda: not site.state.connections)


# -- Both ends


async def test_watches_fill_one_connection_after_the_other(site: Site, client: ConnectionPool) -> None:
    watches = await asyncio.gather(*(get(client, "/watch") for _ in range(6 * STREAMS)))
    assert {await watch.chunk() for watch in watches} == {b"first"}
    assert (len(site.state.connections), len(site.scopes)) == (6, 6 * STREAMS)
    for watch in watches:
        await watch.close()
    await until(lambda: not site.state.tasks)


async def test_stalled_reader_blocks_only_its_stream(site: Site, client: ConnectionPool) -> None:
    stalled = await get(client, "/endless")
    for _ in range(3):
        assert await (await get(client, "/large")).body() == PIECE * 30
    assert site.pieces < 15
    while site.pieces < 100:
        await stalled.chunk()
    assert len(site.state.connections) == 1


async def test_broken_response_looks_incomplete(site: Site, client: ConnectionPool) -> None:
    watch, broken = await get(client, "/watch"), await get(client, "/breaks")
    with pytest.raises(httpx.RemoteProtocolError, match="reset the stream"):
        await broken.body()
    await site.server.stop(0)
    assert await watch.chunk() == b"first"
    with pytest.raises(httpx.RemoteProtocolError, match="closed"):
        await watch.chunk()


async def test_shutdown_flushes_responses(site: Site, client: ConnectionPool) -> None:
    reply = await get(client, "/large")
    stopping = asyncio.ensure_future(site.server.stop(20))
    await asyncio.sleep(0.1)
    assert await reply.body() == PIECE * 30
    await stopping


async def test_a_client_that_is_sent_away_keeps_its_watches(site: Site, client: ConnectionPool) -> None:
    site.state.goaway_chance = 0.5
    await get(client, "/watch")
    for _ in range(9):
        assert await (await get(client)).body() == b"ok"
    assert len({scope["client"] for scope in site.scopes}) == 5
    await until(lambda: len(site.state.connections) == len(site.state.tasks) == 1)


@pytest.mark.parametrize("read_seconds", [0.05, None], ids=["timed out", "cancelled"])
async def test_a_silent_connection_is_not_tried_again(
    site: Site, client: ConnectionPool, read_seconds: float | None
) -> None:
    await (await get(client, "/watch")).chunk()
    next(iter(site.state.connections)).data_received = lambda data: None
    with pytest.raises(httpx.ReadTimeout if read_seconds else TimeoutError):
        async with asyncio.timeout(20 if read_seconds else 0.05):
            await get(client, "/", read_seconds)
    assert await (await get(client)).body() == b"ok"


async def test_stream_error_keeps_connection(site: Site, client: ConnectionPool) -> None:
    await (await get(client, "/watch")).chunk()
    with pytest.raises(ValueError, match="line break"):
        await client.send("GET", "/", {"a": "two\nlines"}, None, 20)
    assert await (await get(client, "/?" + "a" * 300_000)).body() == b"ok"
    with pytest.raises(httpx.ReadTimeout):
        await get(client, "/waits", 0.05)
    await until(lambda: client._http2_connections[0].is_usable)
    await get(client)
    assert site.scopes[0]["client"] == site.scopes[-1]["client"]


async def test_falls_back_to_http1(tmp_path: Path) -> None:
    site = Site(tmp_path, streams=0)
    await site.server.start()
    client = site.client()
    assert [await response.body() for response in await asyncio.gather(get(client), get(client))] == [b"ok", b"ok"]
    await client.close()
    await site.server.stop()


@pytest.mark.parametrize("turns", range(0, 24, 2))
async def test_a_client_is_closed_while_it_connects(site: Site, client: ConnectionPool, turns: int) -> None:
    asking = asyncio.gather(*(get(client, "/waits") for _ in range(3)), return_exceptions=True)
    for _ in range(turns + 1):
        await asyncio.sleep(0)
    await client.close()
    assert all(isinstance(error, httpx.TransportError) for error in await asking)
    await until(lambda: not site.state.connections)


async def test_idle_connection_closes_without_garbage(client: ConnectionPool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection_pool, "IDLE_SECONDS", 0.05)
    kinds = (
        http2.Http2Protocol,
        http2.RequestStream,
        http2_cycle.Http2RequestCycle,
        Http2ClientConnection,
        Http2Response,
    )
    gc.collect()
    gc.disable()
    try:
        before = sum(type(obj) in kinds for obj in gc.get_objects())
        await (await get(client)).body()
        await (await get(client, "/watch")).close()
        await until(lambda: sum(type(obj) in kinds for obj in gc.get_objects()) <= before)
    finally:
        gc.enable()
