"""A gRPC server for `RpcService` objects on asyncio: behaves like grpcio's, at a lower cost per call.

A method that the handler lacks returns UNIMPLEMENTED. An exception other than RpcError is logged, and returns INTERNAL
without its text. The handler's task is cancelled when the peer cancels the call or its deadline passes. `http_handler`
serves all other requests, over HTTP/1.1 and HTTP/2, for health, version and metrics.
"""

import asyncio
import logging
import socket
import ssl
import zlib
from collections.abc import Callable, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any, Final, cast
from urllib.parse import quote

from component_base import rpc, unix_listeners
from component_base.http2 import headers as hpack
from component_base.http2.calls import DirectHandler, HostedMethod, ServerCall
from component_base.http2.certificates import ReloadingTlsContext
from component_base.http2.connection import (
    CANCEL,
    END_HEADERS,
    END_STREAM,
    ENHANCE_YOUR_CALM,
    HEADERS,
    NO_ERROR,
    PREFACE,
    PROTOCOL_ERROR,
    REFUSED_STREAM,
    RST_STREAM,
    Http2Connection,
    Http2ProtocolError,
    encode_frame,
)
from component_base.http2.headers import TRUNCATED, Headers
from component_base.http2.pings import KeepaliveSettings
from component_base.http2.plain import Http1ConnectionHandler, NonGrpcHttp2Stream, PlainHandler, not_found
from component_base.http2.streaming import iter_messages
from component_base.listening.connection_guard import ConnectionGuard, get_connection_guard
from component_base.listening.listener import BACKLOG, Listener
from component_base.listening.request_headers import estimate_header_memory
from component_base.listening.tls import TlsConnection
from component_base.rpc import Code, RpcError, RpcService, ServerTls
from component_base.tasks import spawn

log = logging.getLogger(__name__)

_RESPONSE: Final = hpack.encode(((":status", "200"), ("content-type", "application/grpc")))
_ACCEPT_ENCODING: Final = hpack.encode((("grpc-accept-encoding", "gzip"),))
_OK: Final = hpack.encode((("grpc-status", "0"),))
#: The frame header bytes before the stream ID, for a response's headers and trailers.
_RESPONSE_HEAD: Final = encode_frame(HEADERS, END_HEADERS, 0, _RESPONSE)[:5]
_OK_HEAD: Final = encode_frame(HEADERS, END_HEADERS | END_STREAM, 0, _OK)[:5]
_MAX_TIMEOUT_SECONDS: Final = 1e7
_MAX_STATUS_MESSAGE_LENGTH: Final = 6000
_MAX_STREAMS: Final = 20_000
_MAX_UNAUTHENTICATED_STREAMS: Final = 100
#: The typical number of long-lived streams of a client: a watch and a lease.
_TYPICAL_OPEN_STREAMS: Final = 2
_UNITS: Final = {"H": 3600.0, "M": 60.0, "S": 1.0, "m": 1e-3, "u": 1e-6, "n": 1e-9}


class ServerConnection(Http2Connection):
    """One accepted connection of the gRPC server; it also serves plain HTTP/1.1 and HTTP/2 requests."""

    def __init__(self, server: "GrpcServer") -> None:
        super().__init__(server.max_message_bytes, server.keepalive)
        self._server = server
        self._has_preface = False
        self._preface_buffer = b""
        self._http1: Http1ConnectionHandler | None = None
        self._last_headers: Headers = ()
        self._last_header_values = ("", "", "", "")
        self.peer_certificate: bytes | None = None
        #: None once the client has authenticated.
        self.guard: ConnectionGuard | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        tls = transport.get_extra_info("ssl_object")
        if tls is not None:
            self.peer_certificate = tls.getpeercert(binary_form=True)
            if self._server.is_peer_allowed is not None and not self._server.is_peer_allowed(self.peer_certificate):
                name = transport.get_extra_info("peername")
                peer = f"{name[0]}:{name[1]}" if isinstance(name, tuple) else "unix:"
                log.warning("rejected connection from %s: client certificate is not allowed", peer)
                cast(asyncio.Transport, transport).abort()
        guard = get_connection_guard(transport)
        if guard is not None and self.peer_certificate is not None:  # TLS has verified it
            guard.authenticate()
        elif guard is not None:
            self.guard = guard
            guard.track(self.buffered_bytes)
        self._server.connections.add(self)
        connection = transport.get_extra_info("socket")
        if connection is not None and not transport.is_closing() and connection.family != socket.AF_UNIX:
            # TCP keep-alive is the only way to notice that an idle HTTP/1.1 client has lost power.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        super().connection_made(transport)

    def buffered_bytes(self) -> int:
        return super().buffered_bytes() + (0 if self._http1 is None else self._http1.memory())

    def check_credentials(self, headers: Mapping[str, str]) -> None:
        """Marks the connection as authenticated if a gRPC call's headers carry valid credentials.

        This lifts the connection, memory and CPU limits that apply to unauthenticated clients.
        """
        if self.guard is not None and self._server.methods and self._server.authenticates(headers):
            self.guard.authenticate()
            self.guard = None

    def connection_lost(self, error: Exception | None) -> None:
        self._server.connections.discard(self)
        self._server.add_closed_traffic(self)
        if self._http1 is not None:
            self._http1.close()
            self._http1 = None
        super().connection_lost(error)

    def pause_writing(self) -> None:
        super().pause_writing()
        if not self.transport.is_closing():
            self.transport.pause_reading()  # backpressure on a client that does not read its responses

    def resume_writing(self) -> None:
        super().resume_writing()
        if not self.transport.is_closing():
            self.transport.resume_reading()

    def data_received(self, data: bytes) -> None:
        if self.is_closed or self.transport.is_closing():
            return
        if self._has_preface:
            super().data_received(data)
            return
        if self._http1 is not None:
            self._http1.data_received(data)
            return
        self._preface_buffer += data
        if self._preface_buffer.startswith(PREFACE):
            self._has_preface = True
            self.flush()
            rest = self._preface_buffer[len(PREFACE) :]
            self._preface_buffer = b""
            if rest:
                super().data_received(rest)
        elif not PREFACE.startswith(self._preface_buffer):
            self._write_queue.clear()
            self.pings.stop()
            self._http1 = Http1ConnectionHandler(self, self._server.http_handler, 2 * self._max_message)
            first = self._preface_buffer
            self._preface_buffer = b""
            self._http1.data_received(first)

    def flush(self) -> None:
        # Write nothing before the peer has shown that it speaks HTTP/2.
        if self._has_preface:
            super().flush()

    # -- Calls

    def on_headers(self, stream_id: int, headers: Headers, end_stream: bool) -> None:
        if self.guard is not None and (":method", "POST") in headers:  # gRPC and JSON gateway calls
            self.check_credentials(dict(headers))
        self._on_headers(stream_id, headers, end_stream)
        if self.guard is None:
            return
        self._last_headers, self._last_header_values = (
            (),
            ("", "", "", ""),
        )  # an idle connection must not keep a large head
        stream = self.streams.get(stream_id)
        if stream is None:
            self.count_reset()
        else:
            stream.head_memory += estimate_header_memory(
                sum([len(name) + len(value) for name, value in headers]), len(headers)
            )

    def _on_headers(self, stream_id: int, headers: Headers, end_stream: bool) -> None:
        call = self.streams.get(stream_id)
        if call is not None:
            self.count_overhead(1.0)
            call.ended = True
            self.on_message(call)
            return
        if stream_id <= self._last_stream_id or not stream_id & 1:
            raise Http2ProtocolError(PROTOCOL_ERROR, "invalid or reused stream ID")
        self._last_stream_id = stream_id
        max_streams = _MAX_STREAMS if self.guard is None else _MAX_UNAUTHENTICATED_STREAMS
        if len(self.streams) >= max_streams or self._server.is_stopping or headers[-1:] == (TRUNCATED,):
            code = ENHANCE_YOUR_CALM if headers[-1:] == (TRUNCATED,) else REFUSED_STREAM
            self.write(encode_frame(RST_STREAM, 0, stream_id, code.to_bytes(4, "big")))
            return
        if headers is not self._last_headers:
            # For the same headers the decoder returns the same object, so comparing identity is enough.
            self._last_headers = headers
            get = dict(headers).get
            self._last_header_values = (
                get(":path", ""),
                get("grpc-timeout", ""),
                get("content-type", ""),
                get("grpc-encoding", ""),
            )
        path, timeout, content_type, encoding = self._last_header_values
        if not content_type.startswith("application/grpc"):
            exchange = self.streams[stream_id] = NonGrpcHttp2Stream(stream_id, self.initial_window, headers)
            if end_stream:
                exchange.begin(self, self._server.http_handler)
            return
        method = self._server.methods.get(path)
        if method is None or (method.call is None and method.open is None):
            self._reject(stream_id, Code.UNIMPLEMENTED, f"unknown method {path.rpartition('/')[2]}")
            return
        if encoding not in ("", "identity", "gzip"):
            reason = f"compression {encoding!r} is not supported; use gzip"
            self._reject(stream_id, Code.UNIMPLEMENTED, reason, _ACCEPT_ENCODING)
            return
        call = self.streams[stream_id] = ServerCall(self, stream_id, method, headers)
        call.encoding = encoding
        call.ended = end_stream
        method.started += 1
        if timeout:
            call.set_timeout(_parse_grpc_timeout(timeout))
        if method.open is not None:
            call.is_direct = True
            call.on_request = method.open(call)
            if end_stream:
                self.on_message(call)
        elif method.client_streaming:
            call.task = spawn(self._serve(call, iter_messages(partial(self._next_request, call))), method.name)
        elif end_stream:
            self.on_message(call)

    def on_message(self, call: ServerCall | NonGrpcHttp2Stream) -> None:
        if call.task is not None:
            call.wake_reader()
        elif isinstance(call, NonGrpcHttp2Stream):
            if call.ended:
                call.begin(self, self._server.http_handler)
        elif call.on_request is not None:
            self._dispatch_messages(call, call.on_request)
        elif call.is_direct:
            call.messages.clear()  # An empty frame that ends the stream, or unexpected data.
        elif call.messages:
            message = call.messages.popleft()
            call.method.received += 1
            if call.method.begin is not None and self._try_direct_call(call, call.method.begin, message):
                return
            try:
                request = call.method.decode(message)
            except Exception:  # noqa: BLE001 (protobuf's own error class differs between its implementations)
                self.finish(call, Code.INTERNAL, "the request is malformed")
                return
            call.task = spawn(self._serve(call, request), call.method.name)
        elif call.ended:
            self.finish(call, Code.INTERNAL, "the request is missing")

    def on_bytes(self, exchange: NonGrpcHttp2Stream, payload: bytes) -> None:
        exchange.read_buffer += payload
        if len(exchange.read_buffer) > 2 * self._max_message:
            self.reset(exchange, ENHANCE_YOUR_CALM)

    def _try_direct_call(self, call: ServerCall, begin: DirectHandler, message: bytes) -> bool:
        """Serves the call without a task, if its method supports that; returns whether it did."""
        call.is_direct = True
        try:
            call.is_direct = begin(message, call)
        except Exception as error:  # noqa: BLE001 - the request boundary
            # Only when everything that was read is processed: the end of the request often follows in its own frame.
            self._loop.call_soon(self.fail_call, call, error)
        return call.is_direct

    def _dispatch_messages(self, call: ServerCall, on_request: Callable[[bytes], None]) -> None:
        """Passes the messages of a stream to a handler without a task."""
        try:
            while call.messages:
                call.method.received += 1
                on_request(call.messages.popleft())
        except Exception as error:  # noqa: BLE001 - the request boundary
            self.fail_call(call, error)
        if call.ended:
            self.finish(call, Code.OK, "")

    def fail_call(self, call: ServerCall, error: Exception) -> None:
        """Ends a call whose handler has raised an error."""
        if isinstance(error, RpcError):
            self.finish(call, error.code, error.message)
        else:
            log.error("%s failed", call.method.path, exc_info=error)
            self.finish(call, Code.INTERNAL, f"{call.method.name} failed; see the server log")

    def on_compressed(self, call: ServerCall, message: bytes) -> bytes | None:
        if call.encoding != "gzip":
            self.finish(call, Code.INTERNAL, "compressed message without grpc-encoding")
            return None
        # Limits the output: a few bytes may decompress to gigabytes.
        decompressor = zlib.decompressobj(wbits=31)
        try:
            decompressed = decompressor.decompress(message, self._max_message + 1)
        except zlib.error:
            self.finish(call, Code.INTERNAL, "failed to decompress message")
            return None
        if len(decompressed) > self._max_message:
            self.on_too_large(call, len(decompressed))
            return None
        return decompressed

    def on_reset(self, call: ServerCall | NonGrpcHttp2Stream, code: int) -> None:
        if isinstance(call, ServerCall):
            call.method.count_handled(Code.CANCELLED)
        self._cancel_call(call)

    def on_too_large(self, call: ServerCall, size: int) -> None:
        reason = f"grpc: received message larger than max ({size} vs. {self._max_message})"
        self.finish(call, Code.RESOURCE_EXHAUSTED, reason)

    def time_out(self, call: ServerCall) -> None:
        self.finish(call, Code.DEADLINE_EXCEEDED, "context deadline exceeded")

    def _cancel_call(self, call: ServerCall | NonGrpcHttp2Stream) -> None:
        if call.timer is not None:
            call.timer.cancel()
        if call.task is not None:
            call.task.cancel()
        call.finalize()

    async def _next_request(self, call: ServerCall) -> Any:
        """Returns None after the last request."""
        while not call.messages:
            if call.ended:
                return None
            await call.wait()
        message = call.messages.popleft()
        self.replenish_window(call)
        call.method.received += 1
        return call.method.decode(message)

    async def _serve(self, call: ServerCall, request: Any) -> None:
        method = call.method
        assert method.call is not None
        try:
            if method.server_streaming:
                await self._serve_stream(call, method.call(request, call))
                self.finish(call, Code.OK, "")
            else:
                if self.guard is None or method.client_streaming:
                    response = await method.call(request, call)
                else:
                    response = await self.guard.run(partial(method.call, request, call), request.ByteSize)
                self.respond(call, response if isinstance(response, bytes) else response.SerializeToString())
        except asyncio.CancelledError:
            self.finish(call, Code.CANCELLED, "the call was cancelled")
            raise
        except Exception as error:  # noqa: BLE001 - the request boundary
            self.fail_call(call, error)

    async def _serve_stream(self, call: ServerCall, responses: Any) -> None:
        async with aclosing(responses):
            async for response in responses:
                self.send_response(call, response if isinstance(response, bytes) else response.SerializeToString())
                if call.unsent or self.is_paused:
                    await self.drain(call)
                if call.id not in self.streams:
                    return

    # -- Responses

    def send_response(self, call: ServerCall, payload: bytes) -> None:
        """Sends one encoded message of a server-streaming gRPC call. Does nothing if the call has ended."""
        if self.streams.get(call.id) is not call:
            return
        if not call.headers_sent:
            self.write(encode_frame(HEADERS, END_HEADERS, call.id, _RESPONSE))
        call.headers_sent = True
        call.method.sent += 1
        self.send_message(call, payload)

    def respond(self, call: ServerCall, payload: bytes) -> None:
        """Sends the only response of a unary call, and ends the call."""
        if self.streams.get(call.id) is not call:
            return
        call.method.sent += 1
        call.method.handled[Code.OK] += 1
        # Whether no other response can share the system call.
        is_only_call = len(self.streams) <= _TYPICAL_OPEN_STREAMS + 1 and not any(
            [other.is_direct and other.on_request is None for other in self.streams.values() if other is not call]
        )
        stream_id = call.id.to_bytes(4, "big")
        self.write(_RESPONSE_HEAD + stream_id + _RESPONSE)
        self.send_message(call, payload, _OK_HEAD + stream_id + _OK, immediately=is_only_call)
        self._release_call(call)

    def finish(self, call: ServerCall, code: Code, message: str) -> None:
        if self.streams.get(call.id) is not call or call.trailing_frames:  # or its status waits to be sent
            return
        call.method.count_handled(code)
        if code is Code.OK and not call.headers_sent:
            self.write(encode_frame(HEADERS, END_HEADERS, call.id, _RESPONSE))
            call.headers_sent = True
        block = (b"" if call.headers_sent else _RESPONSE) + (_OK if code is Code.OK else _encode_status(code, message))
        self.send_after(call, encode_frame(HEADERS, END_HEADERS | END_STREAM, call.id, block))
        self._release_call(call)

    def _reject(self, stream_id: int, code: Code, message: str, extra_headers: bytes = b"") -> None:
        block = _RESPONSE + extra_headers + _encode_status(code, message)
        self.has_sent_data = True
        self.write(encode_frame(HEADERS, END_HEADERS | END_STREAM, stream_id, block))

    def _release_call(self, call: ServerCall) -> None:
        """Forgets a completed call when its whole response has been sent."""
        if call.timer is not None:
            call.timer.cancel()
        call.finalize()
        if call.unsent:
            spawn(self._forget_when_sent(call), "sending a response")
        else:
            del self.streams[call.id]
            if not call.ended:
                self.write(encode_frame(RST_STREAM, 0, call.id, NO_ERROR.to_bytes(4, "big")))
        if call.task is not None and call.task is not asyncio.current_task():
            call.task.cancel()

    async def _forget_when_sent(self, call: ServerCall) -> None:
        await self.drain(call)
        self.streams.pop(call.id, None)

    def cancel_calls(self) -> None:
        for call in list(self.streams.values()):
            self._cancel_call(call)
            self.reset(call, CANCEL)


class GrpcServer:
    """A gRPC server. Call `add_listener`, then `start`; `stop` gives running calls a grace period.

    Connections are refused until `start`, so that no client waits for a slow startup. Services that need the bound
    addresses can be added with `add_services` in between.
    """

    def __init__(
        self,
        services: Sequence[RpcService],
        max_message_bytes: int = rpc.MAX_MESSAGE_BYTES,
        keepalive: KeepaliveSettings | None = None,
        http_handler: PlainHandler = not_found,
        is_peer_allowed: Callable[[bytes | None], bool] | None = None,
    ) -> None:
        """`is_peer_allowed` checks the verified certificate (DER) of each TLS connection."""
        self.max_message_bytes = max_message_bytes
        self.keepalive = keepalive or KeepaliveSettings()
        self.http_handler = http_handler
        self.is_peer_allowed = is_peer_allowed
        #: Whether the headers of a call have valid credentials, or need none. It only decides about budgets.
        self.authenticates: Callable[[Mapping[str, str]], bool] = lambda headers: True
        self.is_stopping = False
        self.connections: set[ServerConnection] = set()
        self.methods: dict[str, HostedMethod] = {}
        self.add_services(services)
        self._past_traffic = (0, 0)
        self._listeners: list[tuple[socket.socket, ssl.SSLContext | None]] = []
        self._servers: list[asyncio.Server | Listener] = []

    def add_services(self, services: Sequence[RpcService]) -> None:
        for service in services:
            for method in service.descriptor.methods:
                hosted = HostedMethod(method, service.handler)
                self.methods[hosted.path] = hosted

    def add_listener(self, address: str, tls: ServerTls | None = None, display_address: str = "") -> int:
        """Binds `host:port` or `unix:///path` and returns the port. `display_address` is shown in an OSError."""
        try:
            listener, port = _bind(address)
        except OSError as error:
            reason = f"cannot listen on {display_address or address}: {error.strerror or error}"
            raise OSError(error.errno, reason) from error
        self._listeners.append((listener, None if tls is None else ReloadingTlsContext(tls).context))
        return port

    def clone_with_listeners(self, services: Sequence[RpcService]) -> "GrpcServer":
        """Returns a server for another event loop on the same ports, which stay open when this server stops."""
        clone = GrpcServer(services, self.max_message_bytes, self.keepalive, self.http_handler, self.is_peer_allowed)
        clone._listeners = [(listener.dup(), tls) for listener, tls in self._listeners]
        return clone

    def traffic(self) -> tuple[int, int]:
        """Bytes received and sent, over all connections so far."""
        received, sent = self._past_traffic
        for connection in self.connections:
            received = received + connection.bytes_received
            sent = sent + connection.bytes_sent
        return received, sent

    def add_closed_traffic(self, connection: Http2Connection) -> None:
        received, sent = self._past_traffic
        self._past_traffic = received + connection.bytes_received, sent + connection.bytes_sent

    async def start(self) -> None:
        loop = asyncio.get_running_loop()
        accept = partial(ServerConnection, self)
        for listener, tls in self._listeners:
            protocol_factory: Callable[[], asyncio.Protocol] = accept
            if tls is not None:
                protocol_factory = partial(TlsConnection, tls, lambda alpn_protocol: accept())
            if listener.family == socket.AF_UNIX:  # only its owner can connect
                self._servers.append(await loop.create_server(protocol_factory, sock=listener, backlog=BACKLOG))
            else:
                self._servers.append(Listener(listener, protocol_factory, tls is not None))

    def abort(self) -> None:
        """Closes the listeners and aborts all connections, dropping unsent responses. Call `stop` afterwards."""
        self.is_stopping = True
        for server in self._servers:
            server.close()
        for connection in list(self.connections):
            connection.abort()

    async def stop(self, grace: float = 1.0) -> None:
        self.is_stopping = True
        for server in self._servers:
            server.close()
        if not self._servers:
            for listener, _ in self._listeners:
                listener.close()
        for connection in self.connections:
            connection.go_away()
        calls = [call for connection in self.connections for call in connection.streams.values()]
        if pending := [call.wait_done() for call in calls if call.task is not None or call.is_direct]:
            await asyncio.wait(pending, timeout=grace)
        for connection in list(self.connections):
            connection.close()  # must come first: etcd's clients end their watches after a reset with CANCEL
            connection.cancel_calls()
        await asyncio.sleep(0)


def _bind(address: str) -> tuple[socket.socket, int]:
    if address.startswith("unix:"):
        path = address.removeprefix("unix:").removeprefix("//")
        return unix_listeners.bind(path), 1
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    address_infos = socket.getaddrinfo(host or None, int(port), type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    *socket_args, _, target = address_infos[0]
    listener = socket.socket(*socket_args)  # asyncio sets TCP_NODELAY only if the protocol is named
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(target)
    except OSError:
        listener.close()
        raise
    return listener, int(listener.getsockname()[1])


def _encode_status(code: Code, message: str) -> bytes:
    """Encodes the status trailers. Elides the middle of a long message: grpcio accepts only 8 KiB of headers."""
    max_length = _MAX_STATUS_MESSAGE_LENGTH
    while True:
        if len(message) > max_length:
            message = f"{message[: max_length // 2]} [...] {message[-max_length // 2 :]}"
        text = quote(message, safe=" !\"#$&'()*+,-./:;<=>?@[\\]^_`{|}~", errors="replace")
        if len(text) <= _MAX_STATUS_MESSAGE_LENGTH + 10:
            break
        max_length //= 2
    return hpack.encode((("grpc-status", str(int(code))), ("grpc-message", text)))


def _parse_grpc_timeout(timeout: str) -> float:
    try:
        return min(int(timeout[:-1]) * _UNITS[timeout[-1]], _MAX_TIMEOUT_SECONDS)
    except (ValueError, KeyError, IndexError):
        return 0.0
