"""One HTTP/2 connection to the apiserver, which all lists, watches and other GETs of a service share (decision 31).

A reader that is slow holds up only its own stream.
"""

import asyncio
from collections.abc import Callable
from math import inf
from typing import Any, Final

from component_base.http2.connection import (
    CANCEL,
    MAX_STREAM_ID,
    PREFACE,
    REFUSED_STREAM,
    Http2Connection,
)
from component_base.http2.headers import HeaderDecoder, Headers, encode_header_block
from component_base.http2.pings import KeepaliveSettings
from component_base.http2.stream import Http2Stream
from component_base.lazy_httpx import httpx
from kubeclient.connection import HIGH_WATER, KEEPALIVE, MAX_HEAD_BYTES

_ENABLE_PUSH: Final = 2


class Http2Response(Http2Stream):
    """The streamed response to one HTTP/2 request.

    Implements `StreamedResponse`; failed reads raise httpx.TransportError.
    """

    is_plain = True

    def __init__(self, connection: "Http2ClientConnection", stream_id: int, timeout: float) -> None:
        super().__init__(stream_id, 0)
        self._connection = connection
        self._received_at_start = connection.bytes_received
        self.timeout = timeout
        self.last_activity = connection.now()
        self.status = 0
        self.headers: Headers = ()
        #: The error that ended an incomplete response.
        self.failure = ""
        self.timed_out = self.is_refused = False

    async def wait_for_headers(self) -> bool:
        """Waits for the headers. Returns False if the server refused the stream, so that it is safe to retry."""
        while not self.status and not self.is_refused:
            await self._wait_for_data()
        return self.status != 0

    def header(self, name: str) -> list[str]:
        return [value for header_name, value in self.headers if header_name == name.lower()]

    async def chunk(self) -> bytes:
        while not self.messages and not self.ended:
            await self._wait_for_data()
        part = b"".join(self.messages)
        self.messages.clear()
        self.is_read_paused, self.last_activity = False, self._connection.now()
        self._connection.replenish_window(self)
        return part

    async def body(self) -> bytes:
        parts = []
        while part := await self.chunk():
            parts.append(part)
        return b"".join(parts)

    async def close(self) -> None:
        self.cancel()

    async def delay_reading(self, seconds: float) -> None:
        if not self.messages and not self.ended:
            await asyncio.sleep(seconds)

    async def _wait_for_data(self) -> None:
        if self.failure or self.ended:
            error_type = httpx.ReadTimeout if self.timed_out else httpx.RemoteProtocolError
            raise error_type(self.failure or "the response has no status")
        await self.wait()

    def cancel(self) -> None:
        connection = self._connection
        if self.id in connection.streams:
            if (
                connection.bytes_received == self._received_at_start
            ):  # behind a proxy, it may be dead although TCP works
                connection.has_received = False  # so it gets no request until something arrives
                connection.ping()
            connection.reset(self, CANCEL)
            connection.on_stream_closed()


class Http2ClientConnection(Http2Connection):
    """An HTTP/2 client connection to the apiserver.

    It closes after `idle_seconds` without a request, or immediately if the server does not negotiate HTTP/2.
    """

    def __init__(self, on_closed: Callable[[Any], None], idle_seconds: float, max_streams: int) -> None:
        """`max_streams` applies until the server's SETTINGS arrive."""
        super().__init__(0, KeepaliveSettings(), HIGH_WATER, HeaderDecoder(MAX_HEAD_BYTES, 0))
        self.settings = {_ENABLE_PUSH: 0}
        self.max_streams = max_streams
        self.now: Callable[[], float] = self._loop.time
        self._on_closed, self._idle_seconds, self._used_at = on_closed, idle_seconds, self.now()
        self._next_id = 1
        self._timer: asyncio.TimerHandle | None = None
        self._due = inf
        self.is_draining = self.negotiated_http2 = False

    @property
    def is_usable(self) -> bool:
        is_open = self.has_received and not (self.is_closed or self.is_draining or self.transport.is_closing())
        return is_open and len(self.streams) < self.max_streams and self._next_id < MAX_STREAM_ID

    def send_request(self, fields: list[tuple[str, str]], timeout: float | None) -> Http2Response:
        """Sends a request without a body. `timeout` is the read timeout in seconds."""
        block = encode_header_block([(name.encode(), value.encode("latin-1")) for name, value in fields])
        response = self.streams[self._next_id] = Http2Response(self, self._next_id, inf if timeout is None else timeout)
        self._next_id += 2
        self.send_headers(response.id, block, True)
        self._arm_timer(response.last_activity + response.timeout)
        return response

    def close(self) -> None:
        """Closes the connection.

        Aborts it if streams are open, so that readers do not wait for an unresponsive server.
        """
        if self.streams:
            self.abort()
        else:
            super().close()

    def on_stream_closed(self) -> None:
        """Called when a stream has ended."""
        self._used_at = self.now()
        if not self.streams and not self.is_closed:
            self.abort() if self.is_draining else self._arm_timer(self._used_at + self._idle_seconds)

    def _arm_timer(self, due: float) -> None:
        """Sets the timer unless an earlier one is set already."""
        if due < self._due:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = self._loop.call_at(due + 0.001, self._check_timeouts)
            self._due = due

    def _check_timeouts(self) -> None:
        self._due, now = inf, self.now()
        for response in list(self.streams.values()):
            response.last_activity = (
                now if response.messages else response.last_activity
            )  # its reader is slow, not the server
            if now < response.last_activity + response.timeout:
                self._arm_timer(response.last_activity + response.timeout)
            else:
                response.failure = f"read timed out after {response.timeout:g} s"
                response.timed_out = True
                response.cancel()
                response.wake_reader()
        if not self.streams and not self.is_closed:
            due = self._used_at + self._idle_seconds
            self._arm_timer(due) if now < due else self.close()

    # -- Called by the event loop

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.write(PREFACE)
        super().connection_made(transport)
        self.pings.stop()  # TCP keepalive is used instead, which wakes neither process
        for option in KEEPALIVE:
            transport.get_extra_info("socket").setsockopt(*option)
        self.negotiated_http2 = transport.get_extra_info("ssl_object").selected_alpn_protocol() == "h2"
        self.is_draining = not self.negotiated_http2
        self.on_stream_closed()

    def connection_lost(self, error: Exception | None) -> None:
        detail = f": {error}" if error is not None else ""
        for response in self.streams.values():
            response.failure = f"the server closed the connection without a response{detail}"
        super().connection_lost(error)
        if self._timer is not None:
            self._timer.cancel()
        self._on_closed(self)

    def on_headers(self, stream_id: int, headers: Headers, end_stream: bool) -> None:
        response: Http2Response | None = self.streams.get(stream_id)
        if response is not None:
            status = dict(headers).get(":status", "")
            if not response.status and len(status) == 3 and status.isdecimal() and int(status) >= 200:
                response.status = int(status)
                response.headers = headers
            response.ended = end_stream
            self.on_message(response)

    def on_bytes(self, response: Http2Response, payload: bytes) -> None:
        if payload:
            response.is_read_paused = True
            response.messages.append(payload)

    def on_message(self, response: Http2Response) -> None:
        response.last_activity = self.now()
        response.wake_reader()
        if response.ended:
            del self.streams[response.id]
            self.on_stream_closed()

    def on_reset(self, response: Http2Response, code: int) -> None:
        response.failure = response.failure or f"the server reset the stream with HTTP/2 error code {code}"
        response.is_refused = code == REFUSED_STREAM
        response.wake_reader()
        self.on_stream_closed()

    def on_goaway(self, last_stream_id: int) -> None:
        self.is_draining = True
        for stream_id in [open_id for open_id in self.streams if open_id > last_stream_id]:
            self.on_reset(self.streams.pop(stream_id), REFUSED_STREAM)
        self.on_stream_closed()
