"""New connections in bad times, on the loop of services and on that of test clusters."""

import asyncio
import resource
import socket
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import uvloop

from component_base import tls_contexts
from component_base.pki import CertificateAuthority, CertificateUsage
from serving.http_server import HttpServer, HttpsServer, asgi_app_from_handler
from tests.support.waiting import until

pytestmark = pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
APP = asgi_app_from_handler(lambda *_: (200, b"ok", "text/plain"))
REQUEST = b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"


async def status(*address: Any, **more: Any) -> bytes:
    reader, writer = await asyncio.open_connection(*address, **more)
    writer.write(REQUEST)
    response = await reader.read()
    writer.close()
    return response[9:12]


def test_clients_that_have_given_up_cost_no_handshake(run: Callable[..., None], tmp_path: Path) -> None:
    files, greeted = (tmp_path / "crt", tmp_path / "key"), list[str | None]()
    CertificateAuthority.create("test").issue("a", usages=CertificateUsage.SERVER).write(*files)

    class Counting(HttpsServer):
        def _on_handshake(self, connection: ssl.SSLObject, server_name: str | None, context: ssl.SSLContext) -> None:
            greeted.append(server_name)

    async def scenario() -> None:
        server, tls = Counting(APP, "127.0.0.1", 0, *files), tls_contexts.insecure_context()
        await server.start()
        for _ in range(20):  # the server gets no turn meanwhile
            with pytest.raises(TimeoutError):
                tls.wrap_socket(socket.create_connection(("127.0.0.1", server.port), 0.02), server_hostname="gone")
        assert await status("127.0.0.1", server.port, ssl=tls, server_hostname="waits") == b"200"
        await server.stop()

    run(scenario())
    assert greeted == ["waits"]


def test_a_client_waits_while_the_server_can_open_no_file(
    run: Callable[..., None], caplog: pytest.LogCaptureFixture
) -> None:
    async def scenario() -> None:
        server, limits = HttpServer(APP, "127.0.0.1", 0), resource.getrlimit(resource.RLIMIT_NOFILE)
        await server.start()
        client = socket.create_connection(("127.0.0.1", server.port))
        resource.setrlimit(resource.RLIMIT_NOFILE, (1, limits[1]))
        try:
            await until(lambda: "Too many open files" in caplog.text)
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        assert await status(sock=client) == b"200"
        await server.stop()
        with pytest.raises(ConnectionRefusedError):
            await status("127.0.0.1", server.port)

    run(scenario())
