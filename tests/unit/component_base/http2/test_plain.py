"""Requests that are not gRPC calls, on the port of a gRPC host."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator

import pytest

from component_base.http2 import headers as hpack
from component_base.http2.connection import DATA, END_HEADERS, END_STREAM, HEADERS, PREFACE, SETTINGS, encode_frame
from component_base.http2.plain import NonGrpcRequest, NonGrpcResponse
from component_base.http2.server import GrpcServer


async def echo(request: NonGrpcRequest) -> NonGrpcResponse:
    async def thrice() -> AsyncGenerator[bytes]:
        for _ in range(3):
            yield request.body

    if request.path == "/fails":
        raise ValueError("not for strangers")
    return NonGrpcResponse(200, "text/plain", thrice() if request.path == "/thrice" else request.body)


@pytest.fixture
async def port() -> AsyncIterator[int]:
    host = GrpcServer([], max_message_bytes=50_000, http_handler=echo)
    bound = host.add_listener("127.0.0.1:0")
    await host.start()
    yield bound
    await host.stop(0)


async def said(port: int, *parts: bytes) -> bytes:
    """All data that the host sends before it closes the connection."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    for part in parts:
        writer.write(part)
        await asyncio.sleep(0)
    reply = await reader.read()
    writer.close()
    return reply


async def test_one_connection_serves_requests_one_after_the_other(port: int) -> None:
    first = b"POST / HTTP/1.1\r\nContent-Length: 2\r\n\r\nab"
    second = (
        b"POST /thrice HTTP/1.1\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n1\r\nc\r\n1\r\nd\r\n0\r\n\r\n"
    )
    reply = await said(port, first + second[:50], second[50:])
    assert reply.count(b"HTTP/1.1 200 OK") == 2
    assert b"Content-Length: 2\r\n\r\nab" in reply
    assert reply.endswith(b"Connection: close\r\n\r\n" + 3 * b"2\r\ncd\r\n" + b"0\r\n\r\n")


async def test_expect_100_continue(port: int) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(b"POST / HTTP/1.0\r\nExpect: 100-continue\r\nContent-Length: 60000\r\n\r\n")
    assert await reader.readuntil(b"\r\n\r\n") == b"HTTP/1.1 100 Continue\r\n\r\n"
    writer.write(b"x" * 60_000)
    assert (await reader.read()).endswith(b"x" * 60_000)
    writer.close()


@pytest.mark.parametrize(
    ("request_", "status"),
    [
        (b"NONSENSE\r\n\r\n", 400),
        (b"\x16\x03\x01" * 50, 400),
        (b"GET / HTTP/1.1\r\nX: " + b"x" * 20_000, 431),
        (b"POST / HTTP/1.1\r\nContent-Length: 200000\r\n\r\n" + b"x" * 150_000, 413),
        (b"GET /fails HTTP/1.0\r\n\r\n", 500),
    ],
)
async def test_unsupported_requests_are_rejected(port: int, request_: bytes, status: int) -> None:
    reply = await said(port, request_)
    assert reply.startswith(b"HTTP/1.1 %d " % status)
    assert b"strangers" not in reply


@pytest.mark.parametrize(("path", "times"), [("/", 1), ("/thrice", 3)])
async def test_the_same_over_http2_as_curl_sends_it_with_tls(port: int, path: str, times: int) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    head = hpack.encode(((":method", "POST"), (":path", path), ("content-type", "application/json")))
    writer.write(PREFACE + encode_frame(SETTINGS, 0, 0) + encode_frame(HEADERS, END_HEADERS, 1, head))
    writer.write(encode_frame(DATA, 0, 1, b"\0\0\0\0\1") + encode_frame(DATA, END_STREAM, 1, b"abc"))
    body, ended = b"", False
    while not ended:
        frame_header = await reader.readexactly(9)
        payload = await reader.readexactly(int.from_bytes(frame_header[:3], "big"))
        if frame_header[3] == HEADERS:
            assert (":status", "200") in hpack.HeaderDecoder().decode(payload)
        if frame_header[3] == DATA:
            body += payload
            ended = bool(frame_header[4] & END_STREAM)
    assert body == times * b"\0\0\0\0\1abc"
    writer.close()
