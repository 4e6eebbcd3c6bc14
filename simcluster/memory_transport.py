"""An event loop with connections in memory, which continues to run in a fork of the process.

    loop.register_server("apiserver", protocol_factory)
    await loop.create_connection(client_factory, "apiserver", 80)

Tasks, timers and open connections are Python objects, so a fork has copies of them. Only the selector belongs to the
kernel; `after_fork` creates a new one. The loop's clock is frozen while it does not run: a timer that was due in a
minute is due a minute after the fork, however long the parent process had waited.
"""

import asyncio
import selectors
import socket
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

#: The writer is paused while more than this many bytes are unread.
HIGH_WATER = 1 << 20
#: Seconds. A timer that is due sooner counts as work in progress, so the loop is not idle.
IDLE_THRESHOLD_SECONDS = 0.02
Factory = Callable[[], asyncio.BaseProtocol]


class _Selector(selectors.DefaultSelector):
    """Calls `on_idle` when the loop is about to block."""

    def __init__(self, on_idle: Callable[[], bool]) -> None:
        """`on_idle` returns True if it has woken a task; the loop then does not block."""
        super().__init__()
        self.on_idle = on_idle

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is None or timeout > IDLE_THRESHOLD_SECONDS:
            events: list[tuple[selectors.SelectorKey, int]] = super().select(0)
            if events or self.on_idle():
                return events
        return super().select(timeout)


class ClusterLoop(asyncio.SelectorEventLoop):
    """An asyncio event loop with in-memory connections and idle detection, which survives a fork."""

    def __init__(self) -> None:
        super().__init__(_Selector(self._notify_idle))
        self._idle_waiters: list[asyncio.Future[None]] = []
        self._executor_jobs = 0
        self._memory_servers: dict[str, Factory] = {}
        self._redirects: dict[str, Callable[[str, int], Awaitable[int]]] = {}
        self._frozen_seconds = 0.0
        self._frozen_at: float | None = None
        self._threads = ThreadPoolExecutor(4)
        self.set_default_executor(self._threads)

    def register_server(self, host: str, factory: Factory) -> None:
        """Registers an in-memory server: protocols from `factory` serve connections to `host`, on any port."""
        self._memory_servers[host] = factory

    def redirect(self, prefix: str, find: Callable[[str, int], Awaitable[int]]) -> None:
        """Redirects connections to hosts that start with `prefix` to a loopback port.

        `find` gets host and port, and returns the port on loopback or raises OSError.
        """
        self._redirects[prefix] = find

    async def create_connection(self, protocol_factory: Any, host: Any = None, port: Any = None, **kwargs: Any) -> Any:
        server_factory = self._memory_servers.get(host)
        if server_factory is None:
            host, port = await self._resolve_redirect(host, port)
            return await super().create_connection(protocol_factory, host, port, **kwargs)
        client = MemoryTransport(self, protocol_factory())
        server = MemoryTransport(self, server_factory())
        client.peer, server.peer = server, client
        for end in (server, client):
            end.get_protocol().connection_made(end)
        return client, client.get_protocol()

    async def sock_connect(self, sock: Any, address: Any) -> None:
        if sock.family == socket.AF_INET:
            address = await self._resolve_redirect(*address)
        await super().sock_connect(sock, address)

    async def _resolve_redirect(self, host: Any, port: Any) -> tuple[Any, Any]:
        for prefix, find in self._redirects.items():
            if isinstance(host, str) and host.startswith(prefix):
                return "127.0.0.1", await find(host, port)
        return host, port

    async def wait_until_idle(self) -> None:
        """Waits until the process is idle: every task waits for a timer or for input from outside."""
        waiter: asyncio.Future[None] = self.create_future()
        self._idle_waiters.append(waiter)
        await waiter

    def _notify_idle(self) -> bool:
        if self._executor_jobs or not self._idle_waiters:
            return False
        waiting = self._idle_waiters
        self._idle_waiters = []
        for waiter in waiting:
            if not waiter.done():
                waiter.set_result(None)
        return True

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:  # type: ignore[override]
        self._executor_jobs += 1
        running = super().run_in_executor(executor, func, *args)
        running.add_done_callback(self._on_executor_done)
        return running

    def _on_executor_done(self, _: Any) -> None:
        self._executor_jobs -= 1

    def time(self) -> float:
        now = super().time() if self._frozen_at is None else self._frozen_at
        return now - self._frozen_seconds

    def before_fork(self) -> None:
        """Prepares the stopped loop for forking: shuts down its threads and freezes its time."""
        self._threads.shutdown()
        self._frozen_at = super().time()

    def after_fork(self) -> None:
        """Recreates the selector and thread pool in a forked child. Call it before the loop runs again."""
        assert self._frozen_at is not None, "before_fork() was not called"
        self._frozen_seconds += super().time() - self._frozen_at
        self._frozen_at = None
        self._threads = ThreadPoolExecutor(4)
        self.set_default_executor(self._threads)
        inner: Any = self  # asyncio has no public way to change a loop's selector
        inner._selector.close()  # closes only this process's reference to the shared epoll instance
        inner._selector = _Selector(self._notify_idle)
        inner._ssock.close()
        inner._csock.close()
        inner._internal_fds -= 1
        inner._make_self_pipe()


def cluster_loop() -> ClusterLoop:
    """Returns the running event loop, which must be a `ClusterLoop`."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, ClusterLoop)
    return loop


class _NoSocket:
    """Stands in for a socket, since protocols set options on it."""

    family = 0

    def setsockopt(self, *_: Any) -> None:
        pass

    def getsockname(self) -> tuple[str, int]:
        return ("127.0.0.1", 0)

    getpeername = getsockname


class MemoryTransport(asyncio.Transport):
    """One end of an in-memory connection. Writes of one event-loop iteration arrive together in a later iteration."""

    peer: "MemoryTransport"

    def __init__(self, loop: asyncio.AbstractEventLoop, protocol: asyncio.BaseProtocol) -> None:
        fake_socket = _NoSocket()
        super().__init__(
            {"socket": fake_socket, "sockname": fake_socket.getsockname(), "peername": fake_socket.getpeername()}
        )
        self._loop = loop
        self._protocol: Any = protocol
        self._buffer: list[bytes] = []
        self._buffered_bytes = 0
        self._is_reading = True
        self._delivery_scheduled = False
        self._is_closing = self._is_closed = self._peer_is_paused = False

    # Writing

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if not self._is_closing and data:
            self.peer._receive(bytes(data))

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Ignored: all connections have the same limits."""

    def can_write_eof(self) -> bool:
        return False

    # Reading

    def _receive(self, data: bytes) -> None:
        if self._is_closing:
            return
        self._buffer.append(data)
        self._buffered_bytes += len(data)
        if self._buffered_bytes > HIGH_WATER and not self._peer_is_paused:
            self._peer_is_paused = True
            self.peer._protocol.pause_writing()
        self._schedule_delivery()

    def _schedule_delivery(self) -> None:
        if not self._delivery_scheduled and self._is_reading:
            self._delivery_scheduled = True
            self._loop.call_soon(self._deliver)

    def _deliver(self) -> None:
        self._delivery_scheduled = False
        if self._is_closed or not self._is_reading:
            return
        if self._buffer:
            data = b"".join(self._buffer)
            self._buffer = []
            self._buffered_bytes = 0
            if self._peer_is_paused:
                self._peer_is_paused = False
                self.peer._protocol.resume_writing()
            self._protocol.data_received(data)
        if self.peer._is_closing and not self._is_closing and not self._buffer:
            self._protocol.eof_received()
            self.close()

    def pause_reading(self) -> None:
        self._is_reading = False

    def resume_reading(self) -> None:
        self._is_reading = True
        if self._buffer or self.peer._is_closing:
            self._schedule_delivery()

    # Closing

    def is_closing(self) -> bool:
        return self._is_closing

    def close(self) -> None:
        if not self._is_closing:
            self._is_closing = True
            self._loop.call_soon(self._call_connection_lost)
            self.peer._schedule_delivery()

    abort = close

    def _call_connection_lost(self) -> None:
        self._is_closed = True
        self._protocol.connection_lost(None)

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol
