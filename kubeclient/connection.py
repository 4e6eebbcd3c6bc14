"""One HTTP/1.1 connection to the apiserver, which carries one request at a time.

The event loop reports when the peer closes the connection, so the socket need not be checked before each request. One
timer serves many requests: when it fires, it checks when the peer last sent something.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import cast

import httptools

from component_base.lazy_httpx import httpx
from component_base.portability import keepalive_options

#: Reading pauses above HIGH_WATER buffered response bytes, and resumes below LOW_WATER.
HIGH_WATER = 1 << 20
LOW_WATER = 1 << 18
#: The maximum size of all response headers; the apiserver sends less than 1 KB.
MAX_HEAD_BYTES = 256 * 1024
#: A client that only reads a watch would not notice a dead peer or a connection dropped by a router, and would use
#: stale state for minutes. So TCP keepalive probes after 6 s of silence and 2 s later, and gives up after 10 s, as it
#: does for an unacknowledged request. The client then fails over to another apiserver.
KEEPALIVE = keepalive_options(idle=6, interval=2, timeout=10)


class HttpConnection(asyncio.Protocol):
    """A keep-alive HTTP/1.1 client connection.

    For each request call `send_request`, `read_status`, and then `body`, or `chunk` until it returns empty bytes.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, on_closed: "Callable[[HttpConnection], None]", idle_seconds: float
    ) -> None:
        """The connection closes after `idle_seconds` without a request.

        `on_closed` is called when either side closes it.
        """
        self._loop = loop
        self._on_closed = on_closed
        self._idle_seconds = idle_seconds
        self._transport: asyncio.Transport | None = None
        self._parser = httptools.HttpResponseParser(self)
        self._timer: asyncio.TimerHandle | None = None
        self._waiter: asyncio.Future[None] | None = None
        #: A string becomes an httpx.RemoteProtocolError only if a response is still expected. That is rare, and
        #: creating the error imports httpx, which takes 3 MB.
        self._failure: Exception | str | None = None
        self._mark_idle(loop.time())
        self._reset_response()

    def _mark_idle(self, now: float) -> None:
        self.busy = False
        self._last_activity, self._timeout = now, self._idle_seconds

    def _reset_response(self) -> None:
        self.status = 0
        self.headers: list[tuple[bytes, bytes]] = []
        self._header_bytes = 0
        #: Bytes received since the last part of the body. The parser buffers an unfinished header without a limit.
        self._framing_bytes = 0
        self._has_headers = self._complete = False
        self._until_closed = True
        self._chunks: deque[bytes] = deque()
        self._buffered_bytes = 0
        self._paused = False

    # -- Called by its user

    def send_request(self, request: bytes, timeout: float | None) -> None:
        """Sends a complete request. `timeout` is the read timeout in seconds; None disables it."""
        assert self._transport is not None, "not connected"
        self._reset_response()
        self.busy = True
        self._last_activity, self._timeout = self._loop.time(), float("inf") if timeout is None else timeout
        self._arm_timer(self._timeout)
        self._transport.write(request)

    async def read_status(self) -> int:
        """Returns the status when all headers have arrived. Raises httpx.TransportError."""
        while not self._has_headers:
            await self._wait_for_data()
        return self.status

    async def chunk(self) -> bytes:
        """The next part of the body as it arrives; b"" at the end. Raises httpx.TransportError."""
        while not self._chunks and not self._complete:
            await self._wait_for_data()
        if not self._chunks:
            return b""
        part = self._chunks.popleft()
        self._buffered_bytes -= len(part)
        if self._paused and self._buffered_bytes < LOW_WATER:
            self._resume()
        return part

    async def body(self) -> bytes:
        """All the rest of the body. Raises httpx.TransportError."""
        parts = []
        while part := await self.chunk():
            parts.append(part)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    @property
    def reusable(self) -> bool:
        """Whether the response was fully read and the connection is still open."""
        is_open = self._transport is not None and not self._transport.is_closing()
        return is_open and self._complete and not self._chunks and self._failure is None

    def close(self) -> None:
        if self._transport is not None:
            self._transport.abort() if self.busy else self._transport.close()

    async def delay_reading(self, seconds: float) -> None:
        """Pauses reading for `seconds` if nothing is buffered, so that incoming data is read in one batch."""
        if self._chunks or self._complete or self._transport is None or self._transport.is_closing():
            return
        if not self._paused:
            self._paused = True
            self._transport.pause_reading()
        await asyncio.sleep(seconds)
        self._resume()

    async def _wait_for_data(self) -> None:
        if isinstance(self._failure, str):
            raise httpx.RemoteProtocolError(self._failure)
        if self._failure is not None:
            raise self._failure
        self._waiter = self._loop.create_future()
        try:
            await self._waiter
        finally:
            self._waiter = None

    def _resume(self) -> None:
        self._paused = False
        if self._transport is not None and not self._transport.is_closing():
            self._transport.resume_reading()

    # -- Called by the event loop

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)  # uvloop's transports are not subclasses of it
        for option in KEEPALIVE:
            transport.get_extra_info("socket").setsockopt(*option)

    def data_received(self, data: bytes) -> None:
        self._last_activity = self._loop.time()
        self._framing_bytes += len(data)
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError as error:
            self._fail(httpx.RemoteProtocolError(f"malformed HTTP response: {error}"))
            return
        if self._framing_bytes > MAX_HEAD_BYTES:
            self._fail(httpx.RemoteProtocolError(f"the response's headers are larger than {MAX_HEAD_BYTES} bytes"))
            return
        if self._buffered_bytes > HIGH_WATER and not self._paused and self._transport is not None:
            self._paused = True
            self._transport.pause_reading()
        self._wake()

    def eof_received(self) -> None:
        if self._has_headers and self._until_closed and not self._complete:
            self._finish()  # a response without a length ends at EOF

    def connection_lost(self, error: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._failure is None:
            detail = f": {error}" if error is not None else ""
            self._failure = f"the server closed the connection without a response{detail}"
        self._transport = None
        self._wake()
        self._on_closed(self)

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def _fail(self, failure: Exception) -> None:
        self._failure = self._failure or failure
        self._wake()
        if self._transport is not None:
            self._transport.abort()

    def _arm_timer(self, seconds: float) -> None:
        """Sets the timer unless an earlier one is set already."""
        if seconds == float("inf"):
            return
        due = self._loop.time() + seconds
        if self._timer is not None and not self._timer.cancelled():
            if self._timer.when() <= due:
                return
            self._timer.cancel()
        self._timer = self._loop.call_at(due, self._check_timeout)

    def _check_timeout(self) -> None:
        self._timer = None
        remaining = self._last_activity + self._timeout - self._loop.time()
        if remaining > 0.001:
            self._arm_timer(remaining)
        elif self.busy:
            self._fail(httpx.ReadTimeout(f"read timed out after {self._timeout:g} s"))
        else:
            self.close()

    # -- Called by the parser

    def on_header(self, name: bytes, value: bytes) -> None:
        self._header_bytes += len(name) + len(value)
        if self._header_bytes > MAX_HEAD_BYTES:
            raise ValueError(f"the response's headers are larger than {MAX_HEAD_BYTES} bytes")
        name = name.lower()
        if name in (b"content-length", b"transfer-encoding"):
            self._until_closed = False
        self.headers.append((name, value))

    def on_headers_complete(self) -> None:
        status = self._parser.get_status_code()
        if status >= 200:
            self.status = status
            self._has_headers = True

    def on_body(self, part: bytes) -> None:
        self._framing_bytes = 0
        self._chunks.append(part)
        self._buffered_bytes += len(part)

    def on_message_complete(self) -> None:
        if self._has_headers:
            self._finish()
        else:  # 1xx: the final response follows
            self.headers.clear()

    def _finish(self) -> None:
        self._complete = True
        if self._parser.should_keep_alive():
            self._mark_idle(self._loop.time())
            self._arm_timer(self._idle_seconds)
        else:
            self._failure = "the server closes the connection after this response"
