"""Requests that are sent before the previous one is answered."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from serving.http_server import HttpServer

WATCH = b"GET /watch HTTP/1.1\r\nHost: a\r\n\r\n"
SHORT = b"GET /short HTTP/1.1\r\nHost: a\r\n\r\n"
Ends = tuple[asyncio.StreamReader, asyncio.StreamWriter, asyncio.Event]


@pytest.fixture
async def ends() -> AsyncIterator[Ends]:
    """A connection, and an event that is set when a watch has heard that its client is gone."""
    gone = asyncio.Event()

    async def app(scope: Any, receive: Any, send: Any) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": scope["raw_path"], "more_body": scope["path"] == "/watch"})
        if scope["path"] == "/watch":
            while (await receive())["type"] != "http.disconnect":
                pass
            gone.set()

    server = HttpServer(app, "127.0.0.1", 0)
    await server.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
    yield reader, writer, gone
    writer.close()
    await server.stop(grace=0)


@pytest.mark.parametrize("before", [b"", SHORT], ids=["first", "second"])
async def test_running_request_sees_disconnect(ends: Ends, before: bytes) -> None:
    reader, writer, gone = ends
    writer.write(before + WATCH + SHORT)
    async with asyncio.timeout(10):
        await reader.readuntil(b"/watch")
        writer.close()
        await gone.wait()


async def test_rejection_does_not_corrupt_earlier_response(ends: Ends) -> None:
    reader, writer, _ = ends
    writer.write(WATCH + SHORT)
    async with asyncio.timeout(10):
        await reader.readuntil(b"/watch\r\n")
        writer.write(b"no HTTP\r\n\r\n")
        assert await reader.read() == b""
