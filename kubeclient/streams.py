"""One HTTP/2 connection to the apiserver, which all lists, watches and other GETs of a service share (decision 31).

A reader that is slow holds up only its own stream. This module may be compiled, since it extends classes that are.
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
from component_base.http2.headers import HeaderDecoder, Headers, encode_head
from component_base.http2.pings import Keepalive
from component_base.http2.stream import Http2Stream
from component_base.late_httpx import httpx
from kubeclient.connection import HIGH_WATER, KEEPALIVE, MAX_HEAD_BYTES

_ENABLE_PUSH: Final = 2


class StreamReply(Http2Stream):
    """A `kubeclient.connection_pool.StreamedResponse`. Reading it raises httpx.TransportError."""

    is_plain = True

    def __init__(self, connection: "SharedConnection", stream_id: int, patience: float) -> None:
        super().__init__(stream_id, 0)
        self._connection, self._received = connection, connection.bytes_received
        self.patience, self.heard_at = patience, connection.now()
        self.status = 0
        self.headers: Headers = ()
        #: The error that ended an incomplete response.
        self.failure = ""
        self.is_late = self.is_refused = False

    async def head(self) -> bool:
        """Waits for the headers. Returns False if the server refused the stream, so that it is safe to retry."""
        while not self.status and not self.is_refused:
            await self._more()
        return self.status != 0

    def header(self, name: str) -> list[str]:
        return [value for found, value in self.headers if found == name.lower()]

    async def chunk(self) -> bytes:
        while not self.messages and not self.ended:
            await self._more()
        part = b"".join(self.messages)
        self.messages.clear()
        self.is_held, self.heard_at = False, self._connection.now()
        self._connection.credit(self)
        return part

    async def body(self) -> bytes:
        parts = []
        while part := await self.chunk():
            parts.append(part)
        return b"".join(parts)

    async def close(self) -> None:
        self.give_up()

    async def rest(self, seconds: float) -> None:
        if not self.messages and not self.ended:
            await asyncio.sleep(seconds)

    async def _more(self) -> None:
        if self.failure or self.ended:
            kind = httpx.ReadTimeout if self.is_late else httpx.RemoteProtocolError
            raise kind(self.failure or "the response has no status")
        await self.wait()

    def give_up(self) -> None:
        connection = self._connection
        if self.id in connection.streams:
            if connection.bytes_received == self._received:  # behind a proxy, it may be dead although TCP works
                connection.heard = False  # so it gets no request until something arrives
                connection.ping()
            connection.reset(self, CANCEL)
            connection.tidy()


class SharedConnection(Http2Connection):
    """Closes itself after `idle_seconds` without a request, and at once if the server has not chosen HTTP/2."""

    def __init__(self, lost: Callable[[Any], None], idle_seconds: float, most_streams: int) -> None:
        """`max_streams` applies until the server's SETTINGS arrive."""
        super().__init__(0, Keepalive(), HIGH_WATER, HeaderDecoder(MAX_HEAD_BYTES, 0))
        self.settings, self.most_streams = {_ENABLE_PUSH: 0}, most_streams
        self.now: Callable[[], float] = self._loop.time
        self._lost, self._idle_seconds, self._used_at = lost, idle_seconds, self.now()
        self._next_id = 1
        self._timer: asyncio.TimerHandle | None = None
        self._due = inf
        self.is_leaving = self.is_understood = False

    @property
    def is_usable(self) -> bool:
        is_open = self.heard and not (self.is_closed or self.is_leaving or self.transport.is_closing())
        return is_open and len(self.streams) < self.most_streams and self._next_id < MAX_STREAM_ID

    def ask(self, fields: list[tuple[str, str]], patience: float | None) -> StreamReply:
        """Sends a request without a body. `timeout` is the read timeout in seconds."""
        block = encode_head([(name.encode(), value.encode("latin-1")) for name, value in fields])
        reply = self.streams[self._next_id] = StreamReply(self, self._next_id, inf if patience is None else patience)
        self._next_id += 2
        self.send_headers(reply.id, block, True)
        self._look_at(reply.heard_at + reply.patience)
        return reply

    def close(self) -> None:
        """Closes the connection.

        Aborts it if streams are open, so that readers do not wait for an unresponsive server.
        """
        if self.streams:
            self.abort()
        else:
            super().close()

    def tidy(self) -> None:
        """Called when a stream has ended."""
        self._used_at = self.now()
        if not self.streams and not self.is_closed:
            self.abort() if self.is_leaving else self._look_at(self._used_at + self._idle_seconds)

    def _look_at(self, due: float) -> None:
        """Sets the timer unless an earlier one is set already."""
        if due < self._due:
            if self._timer is not None:
                self._timer.cancel()
            self._timer, self._due = self._loop.call_at(due + 0.001, self._look), due

    def _look(self) -> None:
        self._due, now = inf, self.now()
        for reply in list(self.streams.values()):
            reply.heard_at = now if reply.messages else reply.heard_at  # its reader is slow, not the server
            if now < reply.heard_at + reply.patience:
                self._look_at(reply.heard_at + reply.patience)
            else:
                reply.failure, reply.is_late = f"read timed out after {reply.patience:g} s", True
                reply.give_up()
                reply.arrived()
        if not self.streams and not self.is_closed:
            due = self._used_at + self._idle_seconds
            self._look_at(due) if now < due else self.close()

    # -- Called by the event loop

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.write(PREFACE)
        super().connection_made(transport)
        self.pings.stop()  # TCP keepalive is used instead, which wakes neither process
        for option in KEEPALIVE:
            transport.get_extra_info("socket").setsockopt(*option)
        self.is_understood = transport.get_extra_info("ssl_object").selected_alpn_protocol() == "h2"
        self.is_leaving = not self.is_understood
        self.tidy()

    def connection_lost(self, error: Exception | None) -> None:
        said = f": {error}" if error is not None else ""
        for reply in self.streams.values():
            reply.failure = f"the server closed the connection without a response{said}"
        super().connection_lost(error)
        if self._timer is not None:
            self._timer.cancel()
        self._lost(self)

    def on_headers(self, stream_id: int, headers: Headers, ends: bool) -> None:
        reply: StreamReply | None = self.streams.get(stream_id)
        if reply is not None:
            status = dict(headers).get(":status", "")
            if not reply.status and len(status) == 3 and status.isdecimal() and int(status) >= 200:
                reply.status, reply.headers = int(status), headers
            reply.ended = ends
            self.on_message(reply)

    def on_bytes(self, reply: StreamReply, payload: bytes) -> None:
        if payload:
            reply.is_held = True
            reply.messages.append(payload)

    def on_message(self, reply: StreamReply) -> None:
        reply.heard_at = self.now()
        reply.arrived()
        if reply.ended:
            del self.streams[reply.id]
            self.tidy()

    def on_reset(self, reply: StreamReply, code: int) -> None:
        reply.failure = reply.failure or f"the server reset the stream with HTTP/2 error code {code}"
        reply.is_refused = code == REFUSED_STREAM
        reply.arrived()
        self.tidy()

    def on_goaway(self, last_stream_id: int) -> None:
        self.is_leaving = True
        for stream_id in [one for one in self.streams if one > last_stream_id]:
            self.on_reset(self.streams.pop(stream_id), REFUSED_STREAM)
        self.tidy()
