"""Requests that are not gRPC calls, on a gRPC host's port: over HTTP/1.1, and over HTTP/2 as curl sends them with TLS.

A request is read completely before it is served; the response may be a stream. A body may be twice as large as a gRPC
message, since text takes more room. `Http1ConnectionHandler` is the HTTP/1.1 side of one connection.
"""

import asyncio
import logging
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import aclosing
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

import httptools

from component_base.http2 import headers as hpack
from component_base.http2.headers import Headers
from component_base.http2.stream import Http2Stream
from component_base.http2.streaming import iter_body_chunks
from component_base.listening.request_headers import (
    MAX_FIELDS,
    Field,
    InvalidRequestHeadError,
    estimate_header_memory,
    too_many_headers_error,
    validate_request_head,
)
from component_base.tasks import spawn

if TYPE_CHECKING:
    from component_base.http2.server import ServerConnection

log = logging.getLogger(__name__)

TEXT: Final = "text/plain; charset=utf-8"
_MAX_HEAD: Final = 16384
_MAX_PIPELINED_REQUESTS: Final = 100
_LINGER_SECONDS: Final = 2.0
_PHRASES: Final = {status.value: status.phrase for status in HTTPStatus}


@dataclass(frozen=True, slots=True)
class NonGrpcRequest:
    """A non-gRPC HTTP request received on a gRPC port."""

    method: str
    path: str
    query: str = ""
    #: Names in lower case.
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes = b""
    is_tls: bool = False
    peer_certificate: bytes | None = None

    def memory(self) -> int:
        """Estimates the bytes that the request holds."""
        fields = sum([len(name) + len(value) for name, value in self.headers.items()])
        return estimate_header_memory(len(self.path) + len(self.query) + fields, len(self.headers)) + len(self.body)


@dataclass(frozen=True, slots=True)
class NonGrpcResponse:
    """The response to a non-gRPC request; the body may be streamed."""

    status: int
    content_type: str
    body: bytes | AsyncGenerator[bytes]
    headers: tuple[tuple[str, str], ...] = ()


PlainHandler = Callable[[NonGrpcRequest], Awaitable[NonGrpcResponse]]


async def not_found(request: NonGrpcRequest) -> NonGrpcResponse:
    return NonGrpcResponse(404, TEXT, b"404 page not found\n")


def _build_request(
    connection: "ServerConnection", method: str, target: str, headers: Mapping[str, str], body: bytes
) -> NonGrpcRequest:
    path, _, query = target.partition("?")
    is_tls = connection.transport.get_extra_info("ssl_object") is not None
    return NonGrpcRequest(method, path, query, headers, body, is_tls, connection.peer_certificate)


async def _call_handler(
    connection: "ServerConnection", serve: PlainHandler, request: NonGrpcRequest
) -> NonGrpcResponse:
    try:
        if connection.guard is not None:
            size = request.memory()
            return await connection.guard.run(partial(serve, request), lambda: size)
        return await serve(request)
    except Exception:  # the request boundary
        log.exception("%s %s failed", request.method, request.path)
        return NonGrpcResponse(500, TEXT, b"internal server error; see the server log\n")


class NonGrpcHttp2Stream(Http2Stream):
    """An HTTP/2 stream that carries a non-gRPC request to a gRPC server.

    The connection tracks it alongside its gRPC calls.
    """

    __slots__ = ("_headers", "task", "timer")

    is_plain = True
    is_direct = False

    def __init__(self, stream_id: int, window: int, headers: Headers) -> None:
        super().__init__(stream_id, window)
        self._headers = headers
        self.task: asyncio.Task[None] | None = None
        self.timer: asyncio.TimerHandle | None = None

    def wait_done(self) -> asyncio.Task[None] | None:
        return self.task

    def finalize(self) -> None:
        """Does nothing: unlike a gRPC call, a non-gRPC request has no other waiters to notify when it ends."""

    def begin(self, connection: "ServerConnection", serve: PlainHandler) -> None:
        self.task = spawn(self._respond(connection, serve), "HTTP/2 request")

    async def _respond(self, connection: "ServerConnection", serve: PlainHandler) -> None:
        headers = dict(self._headers)
        method = headers.get(":method", "")
        request = _build_request(connection, method, headers.get(":path", ""), headers, bytes(self.read_buffer))
        response = await _call_handler(connection, serve, request)
        base_headers = ((":status", str(response.status)), ("content-type", response.content_type))
        extra_headers = tuple((name.lower(), value) for name, value in response.headers)
        connection.send_headers(self.id, hpack.encode(base_headers + extra_headers), False)
        async with aclosing(iter_body_chunks(response.body, method)) as parts:
            async for part in parts:
                connection.send_bytes(self, part)
                await connection.drain(self)
        connection.send_bytes(self, b"", end_stream=True)
        connection.streams.pop(self.id, None)


class Http1ConnectionHandler:
    """Parses and serves, one at a time, the HTTP/1.1 requests on one connection to a gRPC server's port."""

    def __init__(self, connection: "ServerConnection", serve: PlainHandler, max_body: int) -> None:
        self._connection = connection
        self._serve = serve
        self._max_body = max_body
        self._parser: httptools.HttpRequestParser | None = httptools.HttpRequestParser(self)
        self._target = b""
        self._headers: dict[str, str] = {}
        self._fields: list[Field] = []
        self._body = bytearray()
        #: Estimated memory of the requests in the queue.
        self._queued_bytes = 0
        #: Bytes since the last part of a body or end of a head: trailers have the same limit as heads.
        self._head_bytes = 0
        self._is_in_head = True
        self._is_rejected = False
        self._linger_timer: asyncio.TimerHandle | None = None
        self._requests: asyncio.Queue[tuple[NonGrpcRequest, bool]] = asyncio.Queue()
        self._task: asyncio.Task[None] | None = spawn(self._serve_requests(), "HTTP/1 requests")

    def data_received(self, data: bytes) -> None:
        if self._is_rejected or self._parser is None:
            return
        self._head_bytes += len(data)
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade:
            self._reject(400, b"protocol upgrade is not supported\n")
        except httptools.HttpParserError as error:
            # In a variable, the cause would form a reference cycle with its traceback.
            if isinstance(error.__context__, InvalidRequestHeadError):
                self._reject(error.__context__.status, f"{error.__context__}\n".encode())
            else:
                self._reject(400, b"malformed HTTP request\n")
        if self._head_bytes > _MAX_HEAD:
            self._reject(431, b"the head of the request is too large\n")

    def memory(self) -> int:
        """Estimates the bytes that incomplete and queued requests hold."""
        head = self._head_bytes + len(self._target) + sum([len(name) + len(value) for name, value in self._fields])
        return estimate_header_memory(head, len(self._fields)) + len(self._body) + self._queued_bytes

    def close(self) -> None:
        """Cancels the running HTTP/1.1 request and breaks reference cycles, so that the connection's memory is freed at
        once.
        """
        if self._task is not None:
            self._task.cancel()
        if self._linger_timer is not None:
            self._linger_timer.cancel()
        self._parser = self._task = self._linger_timer = None

    # -- Called by the parser

    def on_url(self, url: bytes) -> None:
        self._target += url

    def on_header(self, name: bytes, value: bytes) -> None:
        if self._is_in_head:  # trailers come here, too
            self._fields.append((name.lower(), value))
            if len(self._fields) > MAX_FIELDS:
                raise too_many_headers_error()

    def on_headers_complete(self) -> None:
        self._is_in_head = False
        self._head_bytes = 0
        validate_request_head(self._target, self._fields)
        self._headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in self._fields}
        if self._parser is not None and self._parser.get_method() == b"POST":  # a call in JSON
            self._connection.check_credentials(self._headers)
        if self._headers.get("expect", "").lower() == "100-continue":
            self._connection.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")

    def on_body(self, body: bytes) -> None:
        self._head_bytes = 0
        self._body += body
        if len(self._body) > self._max_body:
            raise InvalidRequestHeadError(413, "the request is too large")

    def on_message_complete(self) -> None:
        self._is_in_head = True
        assert self._parser is not None, "only the parser calls this"
        if self._requests.qsize() >= _MAX_PIPELINED_REQUESTS or self._queued_bytes > self._max_body:
            raise InvalidRequestHeadError(503, "too many pipelined requests")
        method = self._parser.get_method().decode("latin-1")
        target = self._target.decode("latin-1")
        request = _build_request(self._connection, method, target, self._headers, bytes(self._body))
        self._target, self._fields, self._headers, self._body = b"", [], {}, bytearray()
        self._queued_bytes += request.memory()
        self._requests.put_nowait((request, self._parser.should_keep_alive()))

    # -- Responses

    def _reject(self, status: int, reason: bytes) -> None:
        """Rejects a request that has not been read completely."""
        if self._is_rejected or self._connection.is_closed:
            return
        self._is_rejected = True
        if self._task is not None:
            self._task.cancel()
        self._write_head(NonGrpcResponse(status, TEXT, reason), f"Content-Length: {len(reason)}", False)
        transport = self._connection.transport
        transport.write(reason)
        if transport.can_write_eof():
            # Closing a socket with unread bytes resets the connection, and the client might lose the response.
            transport.write_eof()
            self._linger_timer = asyncio.get_running_loop().call_later(_LINGER_SECONDS, self._connection.close)
        else:
            self._connection.close()

    async def _serve_requests(self) -> None:
        while await self._serve_next_request():
            await self._connection.wait_writable()
        self._connection.close()

    async def _serve_next_request(self) -> bool:
        """Responds to the next request; returns whether the connection stays open."""
        request, keep_alive = await self._requests.get()
        self._queued_bytes -= request.memory()
        response = await _call_handler(self._connection, self._serve, request)
        if isinstance(response.body, bytes):
            self._write_head(response, f"Content-Length: {len(response.body)}", keep_alive)
            if request.method != "HEAD":
                self._connection.transport.write(response.body)
            return keep_alive
        self._write_head(response, "Transfer-Encoding: chunked", keep_alive)
        async with aclosing(iter_body_chunks(response.body, request.method)) as parts:
            async for part in parts:
                self._connection.transport.write(b"%x\r\n%b\r\n" % (len(part), part))
                await self._connection.wait_writable()
        self._connection.transport.write(b"0\r\n\r\n")
        return keep_alive

    def _write_head(self, response: NonGrpcResponse, length: str, keep_alive: bool) -> None:
        lines = [f"HTTP/1.1 {response.status} {_PHRASES.get(response.status, '')}"]
        lines += [f"{name}: {value}" for name, value in response.headers]
        lines += [f"Content-Type: {response.content_type}", length]
        if not keep_alive:
            lines.append("Connection: close")
        self._connection.transport.write("\r\n".join([*lines, "\r\n"]).encode("latin-1"))
