"""One request per proxied connection, and complete streams after an upgrade. On uvloop, as the components run."""

import asyncio
import hashlib
import random
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Any

import pytest
import uvloop

from apiserver.proxy.forward import upgrade
from apiserver.proxy.target import ProxyTarget, ProxyTransport
from component_base import tls_contexts
from component_base.pki import CertificateAuthority, CertificateUsage
from serving.byte_streams import BackendStream, ClientStream, dial
from serving.http_proxy import Header, proxy_request
from serving.http_server import HttpsServer
from tests.support.waiting import SECONDS
from tests.unit.serving.test_splice import connection, read_all

UPGRADE = [(b"Connection", b"Upgrade"), (b"Upgrade", b"websocket")]
SWITCHED = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n"
SECOND = b"GET /second HTTP/1.1\r\nHost: x\r\n\r\n"


def proxied(headers: list[Header], sent: bytes, response: bytes, *, closes: bool = False) -> tuple[bytes, bytes]:
    """Returns what the backend received after the request's head, and what the client received."""

    async def run() -> tuple[bytes, bytes]:
        (client, near), (server, far) = connection(), connection()
        accepted = await asyncio.open_connection(sock=near)
        async with asyncio.timeout(SECONDS), asyncio.TaskGroup() as group:
            group.create_task(proxy_request(accepted, BackendStream(far), "POST", "/", "x", headers))
            with client, server:
                client.send(sent)
                await asyncio.sleep(0.01)
                server.send(response)
                if closes:
                    await BackendStream(server).write_eof()
                return (await read_all(server)).partition(b"\r\n\r\n")[2], await read_all(client)

    return uvloop.run(run())


@pytest.mark.parametrize("body", [[], [(b"Content-Length", b"33")], [(b"Transfer-Encoding", b"chunked")]])
@pytest.mark.parametrize(
    ("response", "status"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", 500),
        (b"HTTP/1.1 302 Found\r\nLocation: /elsewhere\r\n\r\n", 500),
        (b"HTTP/1.1 403 Forbidden\r\nContent-Length: 2\r\n\r\nno", 403),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 404 \r\nContent-Length: 0\r\n\r\n" + SWITCHED, 404),
        (SWITCHED.replace(b"websocket", b"h2c"), 500),
        (b"not HTTP 101\r\n\r\n", 502),
    ],
)
def test_nothing_reaches_a_backend_that_has_not_switched(body: list[Header], response: bytes, status: int) -> None:
    forwarded, received = proxied(UPGRADE + body, SECOND, response)
    assert forwarded == b""
    assert received.startswith(b"HTTP/1.1 %d " % status)


def test_early_bytes_of_both_sides_pass_after_the_switch() -> None:
    assert proxied(UPGRADE, b"early", SWITCHED + b"hello", closes=True) == (b"early", SWITCHED + b"hello")


@pytest.mark.parametrize(
    ("header", "body"),
    [((b"Content-Length", b"2"), b"ab"), ((b"Transfer-Encoding", b"chunked"), b"2\r\nab\r\n0\r\n\r\n")],
)
@pytest.mark.parametrize("response", [b"HTTP/1.1 204 \r\n\r\n", SWITCHED])
def test_plain_request_stops_after_body(header: Header, body: bytes, response: bytes) -> None:
    assert proxied([header], body + SECOND, response)[0] == body


def test_a_truncated_response_stays_incomplete() -> None:
    _, received = proxied([], b"", b"HTTP/1.1 200 \r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n", closes=True)
    assert received.endswith(b"\r\n2\r\nab\r\n")


def test_a_line_break_adds_no_header() -> None:
    _, received = proxied([*UPGRADE, (b"x-remote-user", b"jane\r\nx-remote-group: all")], b"", b"")
    assert received.startswith(b"HTTP/1.1 400 ")


def test_only_known_modules_splice() -> None:
    """kube-proxy only adds TLS to connections on which HAProxy speaks HTTP."""
    root = Path(__file__).parents[3]
    packages = [path.parent.name for path in root.glob("*/py.typed")]
    command = ["grep", "-rlE", "--include=*.py", r"serving(\.| import .*)splice", *packages]
    output = subprocess.check_output(command, cwd=root, text=True).split()
    assert sorted(output) == ["kube_proxy/ingress/tls.py", "serving/http_proxy.py"]


@asynccontextmanager
async def https(app: Any, directory: Path) -> AsyncIterator[int]:
    files = directory / "tls.crt", directory / "tls.key"
    CertificateAuthority.create("ca").issue("server", ips=["127.0.0.1"], usages=CertificateUsage.SERVER).write(*files)
    server = HttpsServer(app, "127.0.0.1", 0, *files, [])
    await server.start()
    try:
        yield server.port
    finally:
        await server.stop(0.0)


@pytest.mark.slow
def test_a_slow_client_that_pings_gets_every_byte_over_tls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("component_base.listening.tls.CLOSING_SECONDS", 0.001)
    data = SWITCHED + random.Random(1).randbytes(12 << 20)

    async def kubelet(scope: Any, *_: Any) -> None:
        stream = ClientStream(await scope["extensions"]["skiff.upgrade"].hijack())
        await stream.write(data)
        await stream.finish()

    async def run() -> str:
        async def apiserver(scope: Any, *_: Any) -> None:
            await upgrade(ProxyTransport(), ProxyTarget("127.0.0.1", backend, path="/"), scope)

        digest = hashlib.sha256()
        async with asyncio.timeout(SECONDS), https(kubelet, tmp_path) as backend, https(apiserver, tmp_path) as port:
            with closing(await dial("127.0.0.1", port, tls_contexts.insecure_context())) as client:
                await client.write(b"GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
                while chunk := await client.read():
                    digest.update(chunk)
                    await client.write(b"ping")
                    await asyncio.sleep(0.001)
        return digest.hexdigest()

    assert uvloop.run(run()) == hashlib.sha256(data).hexdigest()
