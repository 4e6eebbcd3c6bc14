"""An rpc and a single call of it, as the server sees them."""

import asyncio
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from google.protobuf.descriptor import MethodDescriptor

from component_base import rpc
from component_base.distribution import HistogramBuckets
from component_base.http2.headers import Headers
from component_base.http2.stream import Http2Stream
from component_base.rpc import Code

if TYPE_CHECKING:
    from component_base.http2.server import ServerConnection


DirectHandler = Callable[[bytes, rpc.DirectCall], bool]


class HostedMethod:
    """A gRPC method with its handler and its counters: calls started, messages in each direction, and calls by status
    code.
    """

    def __init__(self, method: MethodDescriptor, handler: object) -> None:
        self.name = method.name
        self.path = rpc.method_path(method)
        self.call: Callable[..., Any] | None = getattr(handler, rpc.handler_name(method.name), None)
        #: Handles a call without a task, or returns False to leave it to `call`; see `rpc`.
        self.begin: DirectHandler | None = getattr(handler, f"begin_{rpc.handler_name(method.name)}", None)
        #: Handles the requests of a stream one by one, without a task.
        self.open: Callable[[rpc.DirectStream], Callable[[bytes], None]] | None = getattr(
            handler, f"open_{rpc.handler_name(method.name)}", None
        )
        self.decode: Callable[[bytes], Any] = rpc.request_class(method).FromString
        self.client_streaming = bool(method.client_streaming)
        self.server_streaming = bool(method.server_streaming)
        self.started = self.received = self.sent = 0
        self.handled: dict[Code, int] = {Code.OK: 0}
        #: Call durations in seconds; None unless the metric is enabled.
        self.durations: HistogramBuckets | None = None

    def count_handled(self, code: Code) -> None:
        self.handled[code] = self.handled.get(code, 0) + 1


class ServerCall(Http2Stream):
    """The server side of one gRPC call on an HTTP/2 stream.

    Handlers can complete it through the `rpc.DirectCall` interface.
    """

    __slots__ = (
        "_connection",
        "_headers",
        "_started_at",
        "done",
        "encoding",
        "headers_sent",
        "is_direct",
        "method",
        "on_request",
        "task",
        "timer",
    )  # fmt: skip

    def __init__(self, connection: "ServerConnection", stream_id: int, method: HostedMethod, headers: Headers) -> None:
        super().__init__(stream_id, connection.initial_window)
        self._connection = connection
        self._headers = headers
        self.method = method
        self._started_at = 0.0 if method.durations is None else asyncio.get_running_loop().time()
        self.encoding = ""
        self.headers_sent = False
        self.is_direct = False
        self.on_request: Callable[[bytes], None] | None = None
        self.task: asyncio.Task[None] | None = None
        #: Set by code that waits for the end of a call without a task.
        self.done: asyncio.Future[None] | None = None
        self.timer: asyncio.TimerHandle | None = None

    def set_timeout(self, timeout: float) -> None:
        self.timer = asyncio.get_running_loop().call_later(timeout, self._connection.time_out, self)

    # rpc.CallContext

    @property
    def metadata(self) -> Mapping[str, str]:
        return dict(self._headers)

    @property
    def peer_certificate(self) -> bytes | None:
        return self._connection.peer_certificate

    def cancelled(self) -> bool:
        return self.id not in self._connection.streams

    def wait_done(self) -> asyncio.Future[None]:
        """Returns a future that is done when the call has ended."""
        if self.task is not None:
            return self.task
        self.done = asyncio.get_running_loop().create_future()
        return self.done

    def finalize(self) -> None:
        """Cleans up after the call has ended, in whatever way."""
        if self.method.durations is not None and self._started_at:
            self.method.durations.observe(asyncio.get_running_loop().time() - self._started_at)
            self._started_at = 0.0  # Runs twice if a response is cancelled while it is being sent.
        if self.done is not None and not self.done.done():
            self.done.set_result(None)

    # rpc.DirectCall

    def respond(self, response: bytes) -> None:
        self._connection.respond(self, response)

    def fail(self, error: Exception) -> None:
        self._connection.fail_call(self, error)

    # rpc.DirectStream

    def send(self, response: bytes) -> None:
        self._connection.send_response(self, response)

    # rpc.Pushing

    def push(self, response: bytes) -> bool:
        if not (self.headers_sent and self._connection.can_send_now(self, len(response))):
            return False
        self._connection.send_response(self, response)
        return True
