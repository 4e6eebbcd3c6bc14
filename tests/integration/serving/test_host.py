"""The HTTPS host on real sockets: client certificates, upgrades, limits, reload, stop."""

import asyncio
import gc
import socket
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from apiserver import options
from component_base.flags import FlagError, FlagSet
from component_base.pki import CertificateAuthority, CertificateUsage
from serving import component_flags
from serving.http1_protocol import Http1Protocol
from serving.http_server import HttpServer, HttpsServer
from tests.support.manual_clock import ManualClock


class App:
    """Responds with the client's certificate; `/slow` never responds completely; `/echo` takes the connection over."""

    def __init__(self) -> None:
        self.ended = asyncio.Event()

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["path"] == "/echo" and (upgrade := scope["extensions"].get("skiff.upgrade")) is not None:
            reader, writer = await upgrade.hijack()
            writer.write(f"HTTP/1.1 101 Switching Protocols\r\nUpgrade: {upgrade.protocol}\r\n\r\n".encode())
            while data := await reader.read(1024):
                writer.write(data.upper())
            writer.close()
            self.ended.set()
            return
        if scope["path"] == "/slow":
            await send({"type": "http.response.start", "status": 200, "headers": []})
            await asyncio.Event().wait()
        certificate = scope["extensions"]["skiff.tls"]["client_certificate"]
        body = b"anonymous" if certificate is None else b"%d bytes" % len(certificate)
        headers = [(b"content-length", str(len(body)).encode())]
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body", "body": body})


@pytest.fixture
def root_ca(tmp_path: Path) -> CertificateAuthority:
    ca = CertificateAuthority.create("test")
    (tmp_path / "ca.crt").write_bytes(ca.certificate_pem)
    write_server_pair(ca, tmp_path)
    ca.issue("ann").write(tmp_path / "ann.crt", tmp_path / "ann.key")
    return ca


def write_server_pair(root_ca: CertificateAuthority, directory: Path, name: str = "localhost") -> None:
    pair = root_ca.issue(name, dns=("localhost",), ips=("127.0.0.1",), usages=CertificateUsage.SERVER)
    pair.write(directory / "server.crt", directory / "server.key")


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock(1_800_000_000.0)


@pytest.fixture
async def server(tmp_path: Path, root_ca: CertificateAuthority, clock: ManualClock) -> AsyncIterator[HttpsServer]:
    files = tmp_path / "server.crt", tmp_path / "server.key", [tmp_path / "ca.crt"]
    host = HttpsServer(App(), "127.0.0.1", 0, *files, clock=clock, hsts="max-age=9; preload")
    await host.start()
    yield host
    await host.stop(0.1)


def client_context(directory: Path, name: str = "") -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=str(directory / "ca.crt"))
    if name:
        context.load_cert_chain(directory / f"{name}.crt", directory / f"{name}.key")
    return context


def instances_of(kind: type) -> set[object]:
    return {obj for obj in gc.get_objects() if type(obj) is kind}


async def nothing_left_of(kind: type, known: set[object]) -> None:
    """Waits until no object of this type is in memory except `known`, which includes those of earlier tests."""
    async with asyncio.timeout(10):
        while True:
            if instances_of(kind) <= known:
                return
            await asyncio.sleep(0.01)


async def test_the_application_sees_the_verified_client_certificate(server: HttpsServer, tmp_path: Path) -> None:
    async with httpx.AsyncClient(verify=client_context(tmp_path, "ann")) as client:
        assert (await client.get(f"https://127.0.0.1:{server.port}/")).text.endswith(" bytes")
    async with httpx.AsyncClient(verify=client_context(tmp_path)) as client:
        response = await client.get(f"https://127.0.0.1:{server.port}/")
    assert response.text == "anonymous"
    assert response.headers["date"] == "Fri, 15 Jan 2027 08:00:00 GMT"
    assert response.headers["strict-transport-security"] == "max-age=9; preload"


async def test_small_response_does_not_wait_for_ack(server: HttpsServer, tmp_path: Path) -> None:
    async with httpx.AsyncClient(verify=client_context(tmp_path)) as client:
        await client.get(f"https://localhost:{server.port}/")
        (connection,) = server.state.connections
        assert isinstance(connection, Http1Protocol)
        end = connection.transport.get_extra_info("socket")
        assert end.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)  # without it, the response comes 40 ms later


async def test_untrusted_certificate_fails_handshake(server: HttpsServer, tmp_path: Path) -> None:
    CertificateAuthority.create("other").issue("eve").write(tmp_path / "eve.crt", tmp_path / "eve.key")
    async with httpx.AsyncClient(verify=client_context(tmp_path, "eve")) as client:
        with pytest.raises((ssl.SSLError, httpx.TransportError), match="UNKNOWN_CA"):
            await client.get(f"https://127.0.0.1:{server.port}/")


@pytest.mark.parametrize("obstacle", ["none", "newer Python", "wrong pointer"])
async def test_any_certificate_falls_back_to_strict_verification(
    root_ca: CertificateAuthority, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, obstacle: str
) -> None:
    if obstacle == "newer Python":
        monkeypatch.setattr("serving.unverified_client_certs.NEWEST_PYTHON", (3, 10))
    elif obstacle == "wrong pointer":
        other = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        monkeypatch.setattr("serving.unverified_client_certs.id", lambda context: id(other), raising=False)
    CertificateAuthority.create("other").issue("eve").write(tmp_path / "eve.crt", tmp_path / "eve.key")
    pair = tmp_path / "server.crt", tmp_path / "server.key"
    server = HttpsServer(App(), "127.0.0.1", 0, *pair, [tmp_path / "ca.crt"], any_certificate=True)
    await server.start()
    async with httpx.AsyncClient(verify=client_context(tmp_path, "eve")) as client:
        request = client.get(f"https://127.0.0.1:{server.port}/")
        if obstacle == "none":
            assert (await request).is_success
        else:
            with pytest.raises((ssl.SSLError, httpx.TransportError), match="UNKNOWN_CA"):
                await request
    await server.stop(0)


def test_clients_learn_which_authorities_are_accepted(root_ca: CertificateAuthority, tmp_path: Path) -> None:
    others = [CertificateAuthority.create(name) for name in ("first", "second")]
    for one, file in zip(others, files := [tmp_path / "1.crt", tmp_path / "2.crt"], strict=True):
        file.write_bytes(one.certificate_pem)
    pair = tmp_path / "server.crt", tmp_path / "server.key"
    accepting = HttpsServer(App(), "127.0.0.1", 0, *pair, files, any_certificate=True).ssl_context()
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    asking = client_context(tmp_path)
    asking.maximum_version = ssl.TLSVersion.TLSv1_2  # later ones encrypt the names
    for end in (
        asking.wrap_bio(back, there, server_hostname="127.0.0.1"),
        accepting.wrap_bio(there, back, server_side=True),
    ):
        with pytest.raises(ssl.SSLWantReadError):
            end.do_handshake()
    output = back.read()
    assert [ca.certificate.subject.public_bytes() in output for ca in others] == [True, True]


async def test_a_connection_is_handed_over_with_the_bytes_already_sent(server: HttpsServer, tmp_path: Path) -> None:
    earlier = instances_of(asyncio.StreamWriter)
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=client_context(tmp_path))
    writer.write(b"POST /echo HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\nearly ")
    assert b"101 Switching" in await reader.readuntil(b"\r\n\r\n")
    writer.write(b"late")
    assert await reader.readexactly(10) == b"EARLY LATE"
    writer.close()
    await writer.wait_closed()
    await nothing_left_of(asyncio.StreamWriter, earlier | {writer})


async def test_a_closed_connection_leaves_no_garbage(server: HttpsServer, tmp_path: Path) -> None:
    """Its buffers for TLS are large, and a server at rest does not look for garbage."""
    earlier = instances_of(Http1Protocol)
    gc.disable()
    try:
        for _ in range(3):
            reader, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=client_context(tmp_path))
            writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            await reader.readuntil(b"anonymous")
            writer.close()
            await writer.wait_closed()
        await nothing_left_of(Http1Protocol, earlier)
    finally:
        gc.enable()


async def test_unhandled_upgrade_gets_plain_response(server: HttpsServer, tmp_path: Path) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=client_context(tmp_path))
    writer.write(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
    response = await reader.read()
    assert response.startswith(b"HTTP/1.1 200")
    assert b"connection: close" in response
    writer.close()


async def test_a_new_certificate_is_served_within_ten_seconds(
    server: HttpsServer, root_ca: CertificateAuthority, clock: ManualClock, tmp_path: Path
) -> None:
    async def subject() -> Any:
        _, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=client_context(tmp_path))
        certificate = writer.get_extra_info("peercert")
        writer.close()
        return certificate["subject"]

    before = await subject()
    write_server_pair(root_ca, tmp_path, "renewed")
    clock.advance(10.0)
    assert before != await subject()
    (tmp_path / "server.crt").write_text("broken")
    clock.advance(10.0)
    assert "renewed" in str(await subject()), "a broken file must not stop the service"


async def test_sni_selects_certificate(root_ca: CertificateAuthority, tmp_path: Path) -> None:
    def pair(name: str) -> tuple[Path, Path]:
        files = tmp_path / f"{name}.crt", tmp_path / f"{name}.key"
        root_ca.issue(name, dns=("k8s.example.com", "any.example.com"), usages=CertificateUsage.SERVER).write(*files)
        return files

    named = options.certificates_by_name(
        [
            *options.parse_sni_cert_key("{},{}:K8s.example.com".format(*pair("own"))),
            *options.parse_sni_cert_key("{},{}".format(*pair("by itself"))),
            *options.parse_sni_cert_key("{},{}:*.example.com".format(*pair("wildcard"))),
        ]
    )
    server = HttpsServer(
        App(), "127.0.0.1", 0, tmp_path / "server.crt", tmp_path / "server.key", sni_certificates=named
    )
    await server.start()
    context = client_context(tmp_path)
    context.check_hostname = False

    async def subject(host: str) -> str:
        _, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=context, server_hostname=host)
        certificate = writer.get_extra_info("peercert")
        writer.close()
        return str(dict(certificate["subject"][-1])["commonName"])

    requested = "k8s.example.com", "any.example.com", "other.example.com", "a.b.example.com", "localhost", "127.0.0.1"
    assert [await subject(host) for host in requested] == ["own", "by itself", "wildcard", *["localhost"] * 3]
    await server.stop(0.1)
    for wrong in ("one", "one,two:", f"{tmp_path}/server.crt,{tmp_path}/none"):
        with pytest.raises(ValueError, match=r"is not of the form|does not exist"):
            options.parse_sni_cert_key(wrong)


async def test_versions_and_suites_of_tls_as_flags_allow_them(tmp_path: Path, root_ca: CertificateAuthority) -> None:
    async def spoken(*flags: str, at_most: ssl.TLSVersion = ssl.TLSVersion.TLSv1_2) -> str:
        known = FlagSet("program", "")
        component_flags.add_flags(known)
        allowed = component_flags.tls_options(known.parse_or_raise(flags))
        pair = tmp_path / "server.crt", tmp_path / "server.key"
        server = HttpsServer(App(), "127.0.0.1", 0, *pair, tls_options=allowed)
        await server.start()
        context = client_context(tmp_path)
        context.maximum_version = at_most
        try:
            _, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=context)
        except OSError:
            return "refused"
        else:
            writer.close()
            return str(writer.get_extra_info("cipher")[0])
        finally:
            await server.stop(0.1)

    assert await spoken("--tls-min-version=VersionTLS10") != "refused"
    assert await spoken("--tls-min-version=VersionTLS13") == "refused"
    assert await spoken("--tls-min-version=VersionTLS13", at_most=ssl.TLSVersion.TLSv1_3) != "refused"
    suites = "TLS_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384"
    assert "-AES256-GCM-SHA384" in await spoken(f"--tls-cipher-suites={suites}")
    assert await spoken("--tls-cipher-suites=TLS_AES_128_GCM_SHA256") == "refused"
    with pytest.raises(FlagError, match="unexpected TLS cipher suite 'TLS_NONE'"):
        await spoken("--tls-cipher-suites=TLS_NONE")


async def test_endless_request_head_is_rejected(server: HttpsServer, tmp_path: Path) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=client_context(tmp_path))
    writer.write(b"GET / HTTP/1.1\r\nHost: x\r\n")
    for number in range(1100):
        writer.write(b"X-%d: %s\r\n" % (number, b"v" * 1000))
    assert (await reader.read()).startswith(b"HTTP/1.1 431")
    writer.close()


async def test_non_http_is_rejected_without_traceback(
    server: HttpsServer, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port, ssl=client_context(tmp_path))
    writer.write(b"\x16\x03\x01 nonsense\r\n\r\n")
    assert (await reader.read()).startswith(b"HTTP/1.1 400")
    writer.close()
    assert not caplog.records


async def test_stop_aborts_remaining_connections(clock: ManualClock, caplog: pytest.LogCaptureFixture) -> None:
    host = HttpServer(App(), "127.0.0.1", 0, clock=clock)
    await host.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", host.port)
    writer.write(b"GET /slow HTTP/1.1\r\nHost: x\r\n\r\n")
    await reader.readuntil(b"\r\n\r\n")
    await host.stop(0.05)
    assert await reader.read() == b""
    writer.close()
    assert not caplog.records


async def test_stop_waits_for_a_request_whose_task_has_not_run_yet() -> None:
    async def app(scope: Any, receive: Any, send: Any) -> None:
        for _ in range(20):
            await asyncio.sleep(0)
        await send({"type": "http.response.start", "status": 204, "headers": []})
        await send({"type": "http.response.body"})

    host = HttpServer(app, "127.0.0.1", 0)
    await host.start()
    clients, request = [], b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"
    for _ in range(10):
        reader, writer = await asyncio.open_connection("127.0.0.1", host.port)
        writer.write(request)
        await reader.readuntil(b"\r\n\r\n")
        clients.append((reader, writer))
    *most, last = (connection for connection in host.state.connections if isinstance(connection, Http1Protocol))
    for connection in most:
        connection.data_received(request)
    await asyncio.sleep(0)
    last.data_received(request)
    await host.stop()
    for reader, writer in clients:
        assert (await reader.read()).startswith(b"HTTP/1.1 204")
        writer.close()


async def test_a_port_in_use_is_named(clock: ManualClock) -> None:
    first = HttpServer(App(), "127.0.0.1", 0, clock=clock)
    await first.start()
    with pytest.raises(OSError, match=rf"127.0.0.1:{first.port}: Address already in use"):
        await HttpServer(App(), "127.0.0.1", first.port, clock=clock).start()
    await first.stop(0)


async def said_to(server: HttpServer, request: bytes) -> bytes:
    """All data until the server closes the connection or sends nothing for a moment."""
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    writer.write(request)
    response = b""
    try:
        while piece := await asyncio.wait_for(reader.read(65536), 5.0):
            response += piece
        return response + b"<end>"
    finally:
        writer.close()


CHUNKED = b"Host: a\r\nTransfer-Encoding: chunked\r\n"


@pytest.mark.parametrize(
    ("request_", "status"),
    [
        (b"GET / HTTP/1.1\r\n\r\n", b"400"),
        (b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", b"400"),
        (b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 4\r\nContent-Length: 5\r\n\r\nabcde", b"400"),
        (b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: -4\r\n\r\nabcde", b"400"),
        (b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: xchunked\r\n\r\n0\r\n\r\n", b"400"),
        (b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding : chunked\r\n\r\n0\r\n\r\n", b"400"),
        (b"POST /slow HTTP/1.1\r\n" + CHUNKED + b"\r\nZZ\r\nabc\r\n", b"400"),
        (b"POST /slow HTTP/1.1\r\n" + CHUNKED + b"\r\nFFFFFFFFFFFFFFFFFF\r\nabc\r\n", b"400"),
        (b"GET / HTTP/1.1\r\nHost: a\r\nX: a\x00b\r\n\r\n", b"400"),
        (b"GET / HTTP/1.1\r\nHost: a\r\nX: a\r\n b\r\n\r\n", b"400"),
        (b"GET / HTTP/1.1\nHost: a\n\n", b"400"),
        (b"GET / HTTP/1.2\r\nHost: a\r\n\r\n", b"400"),
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"400"),
        (bytes(range(256)), b"400"),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", b"400"),
        (b"GET /" + b"a" * (1 << 20) + b" HTTP/1.1\r\nHost: a\r\n\r\n", b"431"),
        (b"GET / HTTP/1.1\r\nHost: a\r\n" + b"X: %b\r\n" % (b"x" * 1000) * 1100 + b"\r\n", b"431"),
        (b"POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n", b"200"),
        (b"GET / HTTP/1.0\r\n\r\n", b"200"),
    ],
    ids=range(19),
)
async def test_malformed_request_closes_connection(request_: bytes, status: bytes) -> None:
    """After such a request, the server cannot know where the next one begins."""
    server = HttpServer(App(), "127.0.0.1", 0)
    await server.start()
    try:
        response = await said_to(server, request_)
        assert response.startswith(b"HTTP/1.1 " + status), response
        assert response.endswith(b"<end>")
    finally:
        await server.stop(grace=0)


@pytest.mark.parametrize(
    "request_",
    [
        b"GET / HTTP/1.1\r\nHost: a\r\n" + b"X: %b\r\n" % (b"x" * 1000) * 1100,
        b"POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 99999999\r\n\r\nabc",
    ],
    ids=["head", "body"],
)
async def test_client_can_read_response_during_upload(request_: bytes) -> None:
    """If the server closed at once, the connection would be reset before the client has read the response."""
    server = HttpServer(App(), "127.0.0.1", 0)
    await server.start()
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
        writer.write(request_)
        assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 ")
        writer.write(b"y" * 200_000)
        await writer.drain()
        writer.write_eof()
        await reader.read()
        writer.close()
    finally:
        await server.stop(grace=0)


async def test_body_draining_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("serving.http1_protocol.LINGER_SECONDS", 0.05)
    server = HttpServer(App(), "127.0.0.1", 0)
    await server.start()
    try:
        endless = b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 99999999999\r\n\r\nabc"
        assert (await said_to(server, endless)).endswith(b"anonymous<end>")
    finally:
        await server.stop(grace=0)


async def test_tiny_chunks_do_not_block_others() -> None:
    async def app(scope: Any, receive: Any, _: Any) -> None:
        response = scope["extensions"]["skiff.response"]
        await response.buffer_body(3_000_000)
        response.respond(200, [], b"%d" % len((await receive())["body"]))

    server = HttpServer(app, "127.0.0.1", 0)
    await server.start()
    body = b"%x\r\n%b\r\n" % (2_500_000, b"x" * 2_500_000) + b"1\r\ny\r\n" * 100_000 + b"0\r\n\r\n"
    try:
        response = await said_to(server, b"POST / HTTP/1.1\r\nConnection: close\r\n" + CHUNKED + b"\r\n" + body)
        assert response.endswith(b"\r\n\r\n2600000<end>")
    finally:
        await server.stop(0.1)


async def test_pipelined_responses_are_ordered() -> None:
    server = HttpServer(App(), "127.0.0.1", 0)
    await server.start()
    try:
        last = b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"
        response = await said_to(server, b"GET / HTTP/1.1\r\nHost: a\r\n\r\n" * 20 + last)
        assert response.count(b"HTTP/1.1 200 OK") == 21
    finally:
        await server.stop(grace=0)


class Echo:
    """Responds with the request's content, and keeps the notes that came with each request."""

    def __init__(self) -> None:
        self.notes: list[dict[str, Any]] = []

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        body, more = b"", True
        while more:
            message = await receive()
            body, more = body + message["body"], message["more_body"]
        self.notes.append(scope["extensions"]["skiff.notes"])
        output = b"%b %b:%b;" % (scope["method"].encode(), scope["raw_path"], body)
        scope["extensions"]["skiff.response"].respond(200, [(b"x", scope["headers"][1][1])], output)


async def test_only_heads_that_come_again_are_kept() -> None:
    """Between two renewals of its Lease, a kubelet sends heads that never come again. A cluster has 5000 of them."""
    app = Echo()
    server = HttpServer(app, "127.0.0.1", 0)
    await server.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    try:
        for number in range(100):
            for path in (b"/lease", b"/pod-%d" % number):
                writer.write(b"GET %b HTTP/1.1\r\nHost: a\r\nX: 1\r\n\r\n" % path)
                await reader.readuntil(b":;")
        assert len({id(notes) for notes in app.notes[::2]}) == 2, "the others do not push it out"
    finally:
        writer.close()
        await server.stop(grace=0)


async def test_a_head_that_comes_again_means_the_same() -> None:
    """The result must not depend on how a request arrives: whole, in pieces, or together with the next one."""
    app = Echo()
    server = HttpServer(app, "127.0.0.1", 0)
    await server.start()
    post, get = (
        b"POST /a?b=c HTTP/1.1\r\nHost: a\r\nX: 1\r\nContent-Length: 3\r\n\r\n",
        b"GET /d HTTP/1.1\r\nHost: a\r\n",
    )
    chunked = b"POST /e HTTP/1.1\r\nHost: a\r\nX: 2\r\nTransfer-Encoding: chunked\r\n\r\n"
    writes: list[tuple[bytes, list[bytes]]] = [
        (post + b"nil", [b"POST /a:nil;"]),
        (post + b"one", [b"POST /a:one;"]),
        (post + b"two", [b"POST /a:two;"]),
        (post + b"tri" + post + b"for", [b"POST /a:tri;", b"POST /a:for;"]),
        (post, []),
        (b"fiv", [b"POST /a:fiv;"]),
        (get + b"X: 3\r\n\r\n" + post + b"six", [b"GET /d:;", b"POST /a:six;"]),
        *[(get + b"X: 3\r\n\r\n", [b"GET /d:;"])] * 3,
        *[(chunked + b"2\r\nab\r\n0\r\n\r\n", [b"POST /e:ab;"])] * 2,
        (chunked + b"2\r\ncd\r\n0\r\n\r\n", [b"POST /e:cd;"]),
        (post + b"sev", [b"POST /a:sev;"]),
    ]
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
        for request, responses in writes:
            writer.write(request)
            await writer.drain()
            for expected in responses:
                head = await reader.readuntil(b"\r\n\r\n")
                assert b"content-length: %d\r\n" % len(expected) in head
                assert await reader.readexactly(len(expected)) == expected
        writer.close()
    finally:
        await server.stop(grace=0)
    assert app.notes[2] is app.notes[1] is app.notes[-1]
    assert app.notes[-2] is not app.notes[-3]
