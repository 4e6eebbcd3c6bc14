"""What breaks off on one side of the proxy must not look complete on the other."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest

from apiserver.proxy.forward import build_request, relay_response
from apiserver.proxy.target import ProxyTarget
from serving.http_server import HttpServer


@pytest.mark.parametrize("headers", [{}, {"content-length": "10"}])
async def test_broken_response(headers: dict[str, str], caplog: pytest.LogCaptureFixture) -> None:
    async def half() -> AsyncIterator[bytes]:
        yield b"half"
        raise httpx.ReadError("the pod is gone")

    async def app(scope: Any, receive: Any, send: Any) -> None:
        await relay_response(httpx.Response(200, headers=headers, content=half()), send)

    server = HttpServer(app, "127.0.0.1", 0)
    await server.start()
    async with httpx.AsyncClient(trust_env=False) as client:
        with pytest.raises(httpx.RemoteProtocolError):
            await client.get(f"http://127.0.0.1:{server.port}/")
    await server.stop()
    assert "Traceback" not in caplog.text


async def test_an_upload() -> None:
    messages = asyncio.Queue[Any]()
    messages.put_nowait({"type": "http.request", "body": b"half", "more_body": True})
    messages.put_nowait({"type": "http.disconnect"})
    scope = {"method": "PUT", "headers": [(b"transfer-encoding", b"chunked")]}
    async with httpx.AsyncClient(trust_env=False) as client:
        request = build_request(client, ProxyTarget("pod", 80), scope, messages.get, [])
    assert isinstance(request.stream, httpx.AsyncByteStream)
    body = aiter(request.stream)
    assert await anext(body) == b"half"
    with pytest.raises(httpx.TransportError):
        await anext(body)
