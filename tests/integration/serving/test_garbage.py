"""The connections of hostile clients are freed as soon as they close.

The memory budget forgets them then. Memory that waits for a timer or for the garbage collector has no limit: servers
collect rarely, and by the number of objects, not by their size.
"""

import asyncio
import gc
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from component_base.http2.plain import TEXT, NonGrpcRequest, NonGrpcResponse
from component_base.http2.server import GrpcServer, ServerConnection
from component_base.listening.budget import current_budget
from component_base.pki import CertificateAuthority, CertificateUsage
from serving.http1_protocol import Http1Protocol
from serving.http2 import Http2Protocol
from serving.http_server import HttpsServer
from tests.hostile.attacks import HTTP2_START, Attack, Flood, attacks_on, http2_request
from tests.hostile.inventory import Endpoint
from tests.support.waiting import SECONDS, until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(SECONDS)]
#: Enough to fill the socket of a client that does not read.
RESPONSE = bytes(300_000)


async def serve_asgi(scope: Any, receive: Any, _: Any) -> None:
    if scope["path"] == "/wait":
        await asyncio.Event().wait()
    if scope["method"] == "GET":  # others get their response before their body has arrived
        await receive()
    scope["extensions"]["skiff.response"].respond(200, [], RESPONSE)


async def serve_plain(request: NonGrpcRequest) -> NonGrpcResponse:
    if request.path == "/wait":
        await asyncio.Event().wait()
    return NonGrpcResponse(200, TEXT, RESPONSE)


@pytest.fixture
async def https_port(tmp_path: Path) -> AsyncIterator[int]:
    files = tmp_path / "crt", tmp_path / "key"
    CertificateAuthority.create("test").issue("a", usages=CertificateUsage.SERVER).write(*files)
    server = HttpsServer(serve_asgi, "127.0.0.1", 0, *files, max_http2_streams=100)
    await server.start()
    yield server.port
    await server.stop(0)


@pytest.fixture
async def grpc_port() -> AsyncIterator[int]:
    server = GrpcServer([], http_handler=serve_plain)
    port = server.add_listener("127.0.0.1:0")
    await server.start()
    yield port
    await server.stop(0)


@pytest.fixture
def without_collections() -> Iterator[None]:
    gc.collect()
    gc.disable()
    yield
    gc.enable()


def connections() -> int:
    """Counts the objects of the servers' connections, reachable or not."""
    return sum(type(item) in (Http1Protocol, Http2Protocol, ServerConnection) for item in gc.get_objects())


def garbage() -> Counter[str]:
    """Counts the unreachable objects of the servers' classes, by class."""
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        gc.collect()
        classes = [type(item) for item in gc.garbage]
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
    return Counter(kind.__name__ for kind in classes if kind.__module__.startswith(("serving.", "component_base.")))


@pytest.mark.usefixtures("without_collections")
@pytest.mark.parametrize("path", ["/large", "/wait"])
@pytest.mark.parametrize("has_tls", [True, False], ids=["https", "grpc"])
async def test_closed_connections_are_freed_at_once(
    https_port: int, grpc_port: int, has_tls: bool, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("serving.http1_protocol.LINGER_SECONDS", 3600)
    monkeypatch.setattr("component_base.http2.plain._LINGER_SECONDS", 3600)
    earlier = connections()
    speaks = ("tcp", *["tls"] * has_tls, "http1", "http2")
    missing_body = Attack("missing-body", HTTP2_START + http2_request(0, path, ("content-length", "1")), "h2")
    attacks = [*attacks_on(Endpoint("test", "test", 0, speaks, target=path)), missing_body]
    budget: Any = current_budget()
    with closing(Flood(("127.0.0.1", https_port if has_tls else grpc_port), has_tls, attacks, 1)) as clients:
        await asyncio.to_thread(clients.run, 0.5)
        assert clients.sending == len(attacks)
        await until(lambda: not budget.has_waiting_jobs)

        def are_freed() -> bool:
            for connection in list(budget._held):
                connection.evict("test")
            return connections() <= earlier

        await until(are_freed, "the connections are freed", 10)
    assert not garbage()
