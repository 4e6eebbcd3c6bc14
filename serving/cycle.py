"""The ASGI request/response cycle.

Replaces uvicorn's `RequestResponseCycle` at a third of its cost: it sends a response's head and body in one write (one
TLS record, one system call), checks all header lines together, and creates an asyncio event only if a task waits. Our
own applications can send a complete response without ASGI messages: see `RequestCycle.respond`.
"""

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from uvicorn.protocols.http.flow_control import HIGH_WATER_LIMIT
from uvicorn.protocols.http.httptools_impl import STATUS_LINE

from component_base.listening.guard import Guard

if TYPE_CHECKING:
    from serving.protocol import Http1Protocol

log = logging.getLogger("uvicorn.error")

Message = dict[str, Any]
Header = tuple[bytes, bytes]
App = Callable[[Any, Any, Any], Awaitable[None]]
_CLOSED: Message = {"type": "http.disconnect"}
#: Status codes without a body and without Content-Length.
BODYLESS_STATUSES = frozenset((204, 304))
TEXT: Header = (b"content-type", b"text/plain; charset=utf-8")
_CR, _LF = b"\r\n"
_CLOSING = b"connection: close"


class RequestCycle(ABC):
    """One HTTP request and its response.

    `body` grows until `more_body` is False. `disconnected` is set when the client has gone.
    """

    __slots__ = (
        "_chunked", "_connection", "_expects_continue", "_gathered", "_has_news", "_head", "_is_head", "_left",
        "_waiting", "body", "cohort", "disconnected", "head_memory", "keep_alive", "more_body",
        "response_complete", "response_started", "scope", "task",
    )  # fmt: skip

    def __init__(self, connection: Any, scope: Any, keep_alive: bool, expects_continue: bool) -> None:
        """`connection` has the server's `state`, and a `flow` like uvicorn's."""
        self._connection = connection
        self.scope: Any = scope
        self.keep_alive = keep_alive
        self._expects_continue = expects_continue
        self.body: bytes | bytearray = b""
        self.more_body = True
        self.disconnected = False
        self.response_started = False
        self.response_complete = False
        self._is_head = scope["method"] == "HEAD"
        self._gathered = 0
        self._chunked = False
        self._left = 0
        #: The response head, until it is sent together with the first part of the body.
        self._head = b""
        self._has_news = False
        self._waiting: asyncio.Future[None] | None = None
        #: The number of its cohort (`serving.cohorts`); 0 if it goes alone.
        self.cohort = 0
        #: Estimated bytes of the parsed head; only known on unauthenticated connections.
        self.head_memory = 0
        #: The task in which `run` runs.
        self.task: asyncio.Task[None] | None = None

    async def run(self, app: App) -> None:
        # The scope refers to its cycle; a reference back would make a cycle for the garbage collector.
        scope, self.scope = self.scope, None
        try:
            await app(scope, self.receive, self.send)
        except BaseException as error:
            if not isinstance(error, asyncio.CancelledError):  # the server stops, or has terminated this request
                log.error("unhandled exception in the ASGI application", exc_info=error)
            self._break_off()
        else:
            if not self.response_complete and not self.disconnected:
                log.error("the ASGI application returned without completing the response")
                self._break_off()
        finally:
            state, task, self.task = self._connection.state, self.task, None
            state.room += self._gathered
            state.tasks.discard(task)
            if not self.response_started:
                state.answered(self)

    def memory(self) -> int:
        """Estimates the bytes that head and unread body hold."""
        return self.head_memory + len(self.body)

    async def run_guarded(self, guard: Guard, app: App, scope: Any, receive: Any, send: Any) -> None:
        """Calls `app` within the budget for unauthenticated clients."""
        try:
            await guard.run(partial(app, scope, receive, send), self.memory)
        finally:
            self.disconnected = self.disconnected or guard.is_evicted

    def _break_off(self) -> None:
        if self.response_started:
            self._close()
        elif not self.disconnected:
            self.keep_alive = False
            self.respond(500, [TEXT], b"Internal Server Error")

    # -- Called by the connection

    def add(self, body: bytes) -> bool:
        """Appends received body bytes. Returns True if reading should pause until `flow.resume_reading`."""
        if self.response_complete:
            return False
        self.body = self.body or bytearray()  # bytes would be copied for each of many small pieces
        self.body += body
        self.wake()
        return len(self.body) > HIGH_WATER_LIMIT

    def wake(self) -> None:
        """Wakes `receive` for more body bytes, the end of the body, or a disconnect."""
        self._has_news = True
        if self._waiting is not None and not self._waiting.done():
            self._waiting.set_result(None)

    # ASGI

    async def receive(self) -> Message:
        if self.more_body or not self._has_news:  # most bodies have come with their head
            self._invite()
            if not self.disconnected and not self.response_complete:
                self._connection.flow.resume_reading()
                if not self._has_news:
                    await self._news()
        self._has_news = False
        if self.disconnected or self.response_complete:
            return _CLOSED
        message = {"type": "http.request", "body": bytes(self.body), "more_body": self.more_body}
        self.body = b""
        return message

    def _invite(self) -> None:
        """Sends 100 Continue if the client waits for it."""
        if self._expects_continue:
            self._expects_continue = False
            if not self.disconnected:
                self._continue()

    async def _news(self) -> None:
        if self._waiting is None or self._waiting.done():
            self._waiting = asyncio.get_running_loop().create_future()
        await self._waiting

    async def gathered(self, most: int) -> None:
        """Buffers the request body until it is complete or exceeds `max_bytes`.

        Also returns if the client disconnects, or the server's shared `body_budget` is used up.
        """
        self._invite()
        while self.more_body and not self.disconnected and len(self.body) <= most:
            if (more := len(self.body) - HIGH_WATER_LIMIT - self._gathered) > 0:
                if more > self._connection.state.room:
                    return
                self._connection.state.room -= more
                self._gathered += more
                self._connection.flow.resume_reading()
            await self._news()

    async def send(self, message: Message) -> None:
        """Implements ASGI's `send`. Raises RuntimeError for messages in the wrong order, as uvicorn does."""
        if self._connection.flow.write_paused and not self.disconnected:
            await self._connection.flow.drain()
        if self.disconnected:
            return
        kind = message["type"]
        if not self.response_started:
            if kind != "http.response.start":
                raise RuntimeError(f"a response begins with http.response.start, not with {kind}")
            self._begin(message["status"], message.get("headers", ()))
        elif self.response_complete or kind != "http.response.body":
            raise RuntimeError(f"{kind} after the response's {'end' if self.response_complete else 'head'}")
        else:
            self._body(message.get("body", b""), message.get("more_body", False))

    # -- Responses

    @property
    def is_paused(self) -> bool:
        """Whether the client reads slowly: code with much to send should wait, with `send`."""
        return self._connection.flow.write_paused

    def stream(self, data: bytes) -> None:
        """Sends another chunk of a started response. It never waits, so check `is_paused` first."""
        if not self.disconnected:
            self._body(data, True)

    def _settle(self) -> None:
        """Marks the response as started."""
        self.response_started = True
        self._connection.state.answered(self)
        if self._expects_continue and self.more_body:  # the client may or may not send the body now
            self.keep_alive = False
        self._expects_continue = False

    def _count(self, body: bytes, more: bool) -> None:
        self._left -= len(body)
        if self._left < 0 or (self._left and not more):
            raise RuntimeError(f"the body is {'longer' if self._left < 0 else 'shorter'} than Content-Length")

    # -- Implemented per HTTP version

    @abstractmethod
    def respond(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        """Sends a complete response, adding the headers for its length and for closing the connection."""

    @abstractmethod
    def _begin(self, status: int, headers: Sequence[Header]) -> None: ...
    @abstractmethod
    def _body(self, body: bytes, more: bool) -> None: ...
    @abstractmethod
    def _continue(self) -> None: ...
    @abstractmethod
    def _close(self) -> None:
        """Aborts a response so that the client knows it is incomplete."""


class Http1Cycle(RequestCycle):
    """One request and its response over HTTP/1.1."""

    __slots__ = ()
    _connection: "Http1Protocol"

    def respond(self, status: int, headers: Sequence[Header], body: bytes) -> None:
        if self.disconnected:
            return
        self._settle()
        lines = [*map(b": ".join, (*self._connection.state.standing(), *headers))]
        if status not in BODYLESS_STATUSES:
            lines.append(b"content-length: %d" % len(body))
        if not self.keep_alive:
            lines.append(_CLOSING)
        head = _head(status, lines)
        response = head if self._is_head else head + body
        if self.keep_alive:
            self._connection.outbox.send(self._connection.transport, response)
        else:
            self._connection.transport.write(response)
        self._complete()

    def _continue(self) -> None:
        if not self._connection.transport.is_closing():
            self._connection.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")

    def _close(self) -> None:
        self._connection.transport.close()

    def _begin(self, status: int, headers: Sequence[Header]) -> None:
        self._settle()
        lines = [*map(b": ".join, self._connection.state.standing())]
        length: int | None = None
        says_close = False
        for name, value in headers:
            lines.append(b"%b: %b" % (name, value))
            lower = name.lower()
            if lower == b"content-length":
                length = int(value)
            elif lower == b"transfer-encoding":
                self._chunked = value.lower() == b"chunked"
            elif lower == b"connection" and b"close" in value.lower():
                self.keep_alive, says_close = False, True
        if not self.keep_alive and not says_close:
            lines.append(_CLOSING)
        if length is None and not self._chunked and not self._is_head and status not in BODYLESS_STATUSES:
            self._chunked = True
            lines.append(b"transfer-encoding: chunked")
        self._head = _head(status, lines)
        self._left = 0 if self._chunked or self._is_head else length or 0
        asyncio.get_running_loop().call_soon(self._flush_head)

    def _flush_head(self) -> None:
        """Sends the head alone, since no body followed in the same event-loop iteration."""
        head, self._head = self._head, b""
        if head and not self.disconnected:
            self._connection.transport.write(head)

    def _body(self, body: bytes, more: bool) -> None:
        head, self._head = self._head, b""
        if self._is_head:
            body = b""
        elif self._chunked:
            end = b"" if more else b"0\r\n\r\n"
            body = b"%x\r\n%b\r\n%b" % (len(body), body, end) if body else end
        else:
            self._count(body, more)
        transport = self._connection.transport
        if head:
            transport.write(head + body if body else head)
        elif body:
            transport.write(body)
        if not more:
            self._complete()

    def _complete(self) -> None:
        self.response_complete = True
        if self._waiting is not None:
            self.wake()
        if not self.keep_alive:
            if self.more_body:
                self._connection.end()
            else:
                self._connection.transport.close()
        self._connection.on_response_complete()


def _head(status: int, lines: list[bytes]) -> bytes:
    """Encodes a response head. Raises RuntimeError if a header contains a line break."""
    text = b"".join(lines)
    if _CR in text or _LF in text:
        raise RuntimeError("a header holds a line break")
    return b"%b%b\r\n\r\n" % (STATUS_LINE[status], b"\r\n".join(lines))
