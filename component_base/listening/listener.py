"""Accepts TCP connections, and gives each a guard. Use it instead of `create_server` and `asyncio.start_server`."""

import asyncio
import logging
import select
import socket
import struct
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from component_base.listening.budget import current_budget
from component_base.listening.connection_guard import ConnectionGuard, get_connection_guard
from component_base.tasks import spawn

log = logging.getLogger(__name__)

#: The length of the accept queue.
BACKLOG = 1024
#: A TLS client has so long to authenticate before a new connection can take its place, unless its address floods.
GRACE_SECONDS = 3.0
#: Without TLS, so many are accepted at once during a flood: the kernel's queue is not fair, but the budget is.
_FLOOD_BATCH = 16
StreamHandler = Callable[[asyncio.StreamReader, asyncio.StreamWriter, ConnectionGuard], Awaitable[None]]


def listen(address: str, port: int) -> socket.socket:
    """Returns a bound TCP socket. Raises OSError with a sentence that names the address."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)  # asyncio sets TCP_NODELAY only for these
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((address, port))
    except OSError as error:
        listener.close()
        raise OSError(error.errno, f"cannot listen on {address}:{port}: {error.strerror}") from error
    return listener


class Listener:
    """A TCP listener that accepts one connection per event-loop iteration, so that TLS handshakes do not starve
    requests.

    When all nodes connect at once, the oldest connections in the backlog have already timed out. asyncio's server would
    handshake with each of them, and never reach a client that is still waiting.
    """

    def __init__(
        self,
        bound: socket.socket,
        protocol_factory: Callable[[], asyncio.BaseProtocol],
        has_tls: bool = False,
        accept_delay: Callable[[], float] = lambda: 0.0,
    ) -> None:
        """Starts to accept on `bound`, and owns it from now on. Raises OSError.

        `accept_delay` returns for how many seconds a new connection is left to other processes on the same socket.
        """
        self._loop = asyncio.get_running_loop()
        self._socket = bound
        self._protocol_factory = protocol_factory
        self._has_tls = has_tls
        self._accept_delay = accept_delay
        bound.setblocking(False)  # another process may take a connection first
        bound.listen(BACKLOG)
        self.port: int = bound.getsockname()[1]
        self._task = spawn(self._accept_forever(), f"accept on port {self.port}")
        self._task.add_done_callback(lambda _: self.close())

    def close(self) -> None:
        """Closes the port at once. Accepted connections stay open."""
        self._task.cancel()
        if self._socket.fileno() >= 0:
            self._loop.remove_reader(self._socket)
            self._socket.close()

    async def serve_forever(self) -> None:
        """Serves connections until the calling task is cancelled, which closes the listening socket."""
        await self._task

    async def _accept_forever(self) -> None:
        readable = asyncio.Event()
        undelayed = 0
        while True:
            self._loop.add_reader(self._socket, readable.set)
            await readable.wait()
            if (undelayed := undelayed - 1) < 0 and (seconds := self._accept_delay()):
                await self._pause(seconds)
                # The others may hang or be full. So one delay counts for an eighth of the queue (tcpi_unacked).
                tcp_info = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 28)
                undelayed = struct.unpack("24xI", tcp_info)[0] // 8
            if self._has_tls:
                await self._wait_for_capacity()
            readable.clear()
            try:
                for _ in range(_FLOOD_BATCH if not self._has_tls and current_budget().has_waiting_jobs else 1):
                    self._accept()
            except (BlockingIOError, ConnectionError):
                continue
            except OSError as error:  # such as too many open files
                log.warning("cannot accept connections, retrying in 1s: %s", error)
                await self._pause(1.0)

    async def _pause(self, seconds: float) -> None:
        self._loop.remove_reader(self._socket)
        await asyncio.sleep(seconds)

    async def _wait_for_capacity(self) -> None:
        """Keeps a crowd of real clients from evicting each other in the middle of their handshakes."""
        budget = current_budget()
        if budget.is_full and (oldest := budget.next_to_evict()).address not in budget.flooding:
            deadline = oldest.accepted_at + GRACE_SECONDS
            while budget.is_full and not oldest.check_certificate() and self._loop.time() < deadline:
                await self._pause(0.005)

    def _accept(self) -> None:
        for _ in range(BACKLOG):
            connection, peer = self._socket.accept()
            connection.setblocking(False)
            hangup_poll = select.poll()
            hangup_poll.register(connection, getattr(select, "POLLRDHUP", select.POLLHUP))
            if not self._has_tls or not hangup_poll.poll(
                0
            ):  # without TLS, it may have sent all and wait for the response
                spawn(self._connect(connection, peer[0].removeprefix("::ffff:")), "begin a connection")
                return
            connection.close()

    async def _connect(self, connection: socket.socket, address: str) -> None:
        with suppress(OSError):
            await self._loop.connect_accepted_socket(
                lambda: ConnectionGuard(self._protocol_factory(), address), connection
            )


def start_stream_server(handle: StreamHandler, address: str, port: int, limit: int = 1 << 16) -> Listener:
    """Starts a TCP server like `asyncio.start_server`, with resource limits for unauthenticated clients.

    `handle` also receives the `ConnectionGuard`, and calls its `authenticate` to lift the limits. `limit` is the
    StreamReader's buffer limit. Raises OSError.
    """

    def on_connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        guard = get_connection_guard(writer.transport)
        assert guard is not None
        task = spawn(guard.run(partial(handle, reader, writer, guard), lambda: 0), "serve a connection")
        task.add_done_callback(lambda _: writer.close())

    return Listener(
        listen(address, port), lambda: asyncio.StreamReaderProtocol(asyncio.StreamReader(limit), on_connect)
    )
