"""Header fields that never end, and those that follow a body."""

import asyncio
from typing import Any

import pytest

from serving.http1_protocol import MAX_HEAD_BYTES
from serving.http_server import HttpServer

CHUNKED = b"POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n"


async def names_of_headers(scope: Any, receive: Any, _: Any) -> None:
    while (await receive()).get("more_body"):
        pass
    scope["extensions"]["skiff.response"].respond(200, [], b" ".join(name for name, _ in scope["headers"]))


async def response_to(request: bytes) -> bytes:
    server = HttpServer(names_of_headers, "127.0.0.1", 0)
    await server.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    try:
        writer.write(request)
        async with asyncio.timeout(10):
            return await reader.read()
    finally:
        writer.close()
        await server.stop(grace=0)


@pytest.mark.parametrize("start", [b"GET / HTTP/1.1\r\nHost: a\r\n", CHUNKED], ids=["header", "trailer"])
async def test_endless_header_is_rejected(start: bytes) -> None:
    assert (await response_to(start + b"X: " + b"x" * 2 * MAX_HEAD_BYTES)).startswith(b"HTTP/1.1 431")


async def test_trailers_are_no_headers() -> None:
    """A proxy before the server has checked the headers only."""
    assert (await response_to(CHUNKED + b"X-Late: 1\r\n\r\n")).endswith(b"\r\n\r\nhost connection transfer-encoding")
