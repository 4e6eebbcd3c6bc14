"""One HTTP/1.1 connection to the apiserver, which carries one request at a time.

The event loop reports when the peer closes the connection, so the socket need not be checked before each request. One
timer serves many requests: when it fires, it checks when the peer last sent something.
"""

import asyncio
import socket
from collections import deque
from collections.abc import Callable
from typing import cast

import httptools

from component_base.late_httpx import httpx

#: Bytes of an answer that may wait for their reader: beyond HIGH_WATER the peer pauses, until LOW_WATER.
HIGH_WATER = 1 << 20
LOW_WATER = 1 << 18
#: The most bytes of all headers of an answer; the apiserver sends less than 1 KB.
MAX_HEAD_BYTES = 256 * 1024
#: A client that only reads a watch never notices that its peer lost power or that a router forgot the connection, and
#: would work on old state for minutes. So the kernel asks the peer after 6 s of silence, again 2 s later, and gives up
#: after 10 s; likewise when a request is not acknowledged for 10 s. Then the client goes on at another apiserver.
KEEPALIVE = (
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 6),
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 2),
    (socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 10_000),
)


class HttpConnection(asyncio.Protocol):
    """A keep-alive HTTP/1.1 client connection. For each request call `ask`, `head`, and then `body`, or `chunk` until
    it returns b"".
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, lost: "Callable[[HttpConnection], None]", idle_seconds: float
    ) -> None:
        """Closes itself after `idle_seconds` without a request. Calls `lost` when it is closed, by either side."""
        self._loop = loop
        self._lost = lost
        self._idle_seconds = idle_seconds
        self._transport: asyncio.Transport | None = None
        self._parser = httptools.HttpResponseParser(self)
        self._timer: asyncio.TimerHandle | None = None
        self._waiter: asyncio.Future[None] | None = None
        #: A text becomes an httpx.RemoteProtocolError if somebody still expects an answer. Most connections end without
        #: that, and making the error would import httpx, which takes 3 MB.
        self._failure: Exception | str | None = None
        self._rest(loop.time())
        self._clear()

    def _rest(self, now: float) -> None:
        self.busy = False
        self._heard, self._patience = now, self._idle_seconds

    def _clear(self) -> None:
        self.status = 0
        self.headers: list[tuple[bytes, bytes]] = []
        self._size = 0
        #: Bytes received since the last part of the body. The parser buffers an unfinished header without a limit.
        self._framing = 0
        self._read_head = self._complete = False
        self._until_closed = True
        self._chunks: deque[bytes] = deque()
        self._held = 0
        self._paused = False

    # -- Called by its user

    def ask(self, request: bytes, patience: float | None) -> None:
        """Sends a whole request. Reading the answer fails after `patience` seconds of silence (None: never)."""
        assert self._transport is not None, "not connected"
        self._clear()
        self.busy = True
        self._heard, self._patience = self._loop.time(), float("inf") if patience is None else patience
        self._look_in(self._patience)
        self._transport.write(request)

    async def head(self) -> int:
        """Returns the status when all headers have arrived. Raises httpx.TransportError."""
        while not self._read_head:
            await self._more()
        return self.status

    async def chunk(self) -> bytes:
        """The next part of the body as it arrives; b"" at the end. Raises httpx.TransportError."""
        while not self._chunks and not self._complete:
            await self._more()
        if not self._chunks:
            return b""
        part = self._chunks.popleft()
        self._held -= len(part)
        if self._paused and self._held < LOW_WATER:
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
        """Whether another request may follow: the answer was read to its end, and the peer keeps the connection."""
        here = self._transport is not None and not self._transport.is_closing()
        return here and self._complete and not self._chunks and self._failure is None

    def close(self) -> None:
        if self._transport is not None:
            self._transport.abort() if self.busy else self._transport.close()

    async def rest(self, seconds: float) -> None:
        """Pauses reading for `seconds` if nothing is buffered, so that incoming data is read in one batch."""
        if self._chunks or self._complete or self._transport is None or self._transport.is_closing():
            return
        if not self._paused:
            self._paused = True
            self._transport.pause_reading()
        await asyncio.sleep(seconds)
        self._resume()

    async def _more(self) -> None:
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
        self._heard = self._loop.time()
        self._framing += len(data)
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserError as error:
            self._fail(httpx.RemoteProtocolError(f"this is no HTTP answer: {error}"))
            return
        if self._framing > MAX_HEAD_BYTES:
            self._fail(httpx.RemoteProtocolError(f"the response's headers are larger than {MAX_HEAD_BYTES} bytes"))
            return
        if self._held > HIGH_WATER and not self._paused and self._transport is not None:
            self._paused = True
            self._transport.pause_reading()
        self._wake()

    def eof_received(self) -> None:
        if self._read_head and self._until_closed and not self._complete:
            self._finish()  # an answer without a length ends when its connection closes

    def connection_lost(self, error: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._failure is None:
            said = f": {error}" if error is not None else ""
            self._failure = f"the server closed the connection without an answer{said}"
        self._transport = None
        self._wake()
        self._lost(self)

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def _fail(self, failure: Exception) -> None:
        self._failure = self._failure or failure
        self._wake()
        if self._transport is not None:
            self._transport.abort()

    def _look_in(self, seconds: float) -> None:
        """Sets the timer unless an earlier one is set already."""
        if seconds == float("inf"):
            return
        due = self._loop.time() + seconds
        if self._timer is not None and not self._timer.cancelled():
            if self._timer.when() <= due:
                return
            self._timer.cancel()
        self._timer = self._loop.call_at(due, self._look)

    def _look(self) -> None:
        self._timer = None
        left = self._heard + self._patience - self._loop.time()
        if left > 0.001:
            self._look_in(left)
        elif self.busy:
            self._fail(httpx.ReadTimeout(f"the server said nothing for {self._patience:g} s"))
        else:
            self.close()

    # -- Called by the parser

    def on_header(self, name: bytes, value: bytes) -> None:
        self._size += len(name) + len(value)
        if self._size > MAX_HEAD_BYTES:
            raise ValueError(f"the headers of an answer are larger than {MAX_HEAD_BYTES} bytes")
        name = name.lower()
        if name in (b"content-length", b"transfer-encoding"):
            self._until_closed = False
        self.headers.append((name, value))

    def on_headers_complete(self) -> None:
        status = self._parser.get_status_code()
        if status >= 200:
            self.status, self._read_head = status, True

    def on_body(self, part: bytes) -> None:
        self._framing = 0
        self._chunks.append(part)
        self._held += len(part)

    def on_message_complete(self) -> None:
        if self._read_head:
            self._finish()
        else:  # 100 Continue and the like; the real answer follows
            self.headers.clear()

    def _finish(self) -> None:
        self._complete = True
        if self._parser.should_keep_alive():
            self._rest(self._loop.time())
            self._look_in(self._idle_seconds)
        else:
            self._failure = "the server closes the connection after this answer"
