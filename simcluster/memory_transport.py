"""An event loop with connections in memory, which continues to run in a fork of the process.

    loop.register_server("apiserver", protocol_factory)
    await loop.create_connection(client_factory, "apiserver", 80)

Tasks, timers and open connections are Python objects, so a fork has copies of them. Only the selector belongs to the
kernel; `after_fork` creates a new one. The loop's clock is frozen while it does not run: a timer that was due in a
minute is due a minute after the fork, however long the parent process had waited.
"""

import asyncio
import os
import selectors
import socket
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from component_base.portability import ForkSafeSelector

#: The writer is paused while more than this many bytes are unread.
HIGH_WATER = 1 << 20
#: Seconds. A timer that is due sooner counts as work in progress, so the loop is not idle.
IDLE_THRESHOLD_SECONDS = 0.02
Factory = Callable[[], asyncio.BaseProtocol]


class _Selector(ForkSafeSelector):  # type: ignore[valid-type,misc]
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


class ForkableEventLoop(asyncio.SelectorEventLoop):
    """An asyncio event loop with in-memory connections and idle detection, which survives a fork."""

    def __init__(self) -> None:
        super().__init__(_Selector(self._notify_idle))
        self._idle_waiters: list[asyncio.Future[None]] = []
        self._executor_jobs = 0
        self._memory_servers: dict[str, Factory] = {}
        self._redirects: dict[str, Callable[[str, int], Awaitable[int]]] = {}
        self._frozen_seconds = 0.0
        self._frozen_at: float | None = None
        #: A fork has no threads, so each executor (None: the default) is replaced by one that `before_fork` ends.
        self._thread_pools: dict[Any, ThreadPoolExecutor] = {}
        self._loopback_servers: dict[str, asyncio.Future[int]] = {}

    def register_server(self, host: str, factory: Factory) -> None:
        """Registers an in-memory server: protocols from `factory` serve connections to `host`, on any port."""
        self._memory_servers[host] = factory

    def redirect(self, prefix: str, find: Callable[[str, int], Awaitable[int]]) -> None:
        """Redirects connections to hosts that start with `prefix` to a loopback port.

        `find` gets host and port, and returns the port on loopback or raises OSError.
        """
        self._redirects[prefix] = find

    async def loopback_port(self, name: str, start: Callable[[], Awaitable[int]]) -> int:
        """Returns the port of a server that `start` starts on first use, and again in each fork."""
        if name not in self._loopback_servers:
            self._loopback_servers[name] = asyncio.ensure_future(start())
        return await asyncio.shield(self._loopback_servers[name])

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
        if executor not in self._thread_pools:
            self._thread_pools[executor] = ThreadPoolExecutor(getattr(executor, "_max_workers", 4))
        running = super().run_in_executor(self._thread_pools[executor], func, *args)
        running.add_done_callback(self._on_executor_done)
        return running

    def _on_executor_done(self, _: Any) -> None:
        self._executor_jobs -= 1

    def time(self) -> float:
        now = super().time() if self._frozen_at is None else self._frozen_at
        return now - self._frozen_seconds

    def before_fork(self) -> None:
        """Prepares the stopped loop for forking: shuts down its threads and freezes its time."""
        while self._executor_jobs:  # they may need the loop
            self.run_until_complete(asyncio.sleep(0.001))
        while self._thread_pools:
            self._thread_pools.popitem()[1].shutdown()
        self._frozen_at = super().time()

    def resume(self) -> None:
        """Lets the loop's time run again after `before_fork`."""
        assert self._frozen_at is not None, "before_fork() was not called"
        self._frozen_seconds += super().time() - self._frozen_at
        self._frozen_at = None

    def after_fork(self, disconnect: bool = False, keep: socket.socket | None = None) -> None:
        """Recreates the selector in a forked child. Call it before the loop runs again.

        With `disconnect`, the child gives up all inherited sockets except `keep`, without affecting the parent:
        connections look closed by their peers, and listeners never accept again.
        """
        self.resume()
        self._loopback_servers.clear()
        inner: Any = self  # asyncio has no public way to change a loop's selector
        registrations = dict(inner._selector.get_map())
        inner._selector.close()  # closes only this process's reference to the shared epoll instance
        inner._selector = _Selector(self._notify_idle)
        inner._ssock.close()
        inner._csock.close()
        for descriptor in _disconnect_sockets(keep) if disconnect else ():
            if key := registrations.get(descriptor):
                inner._selector.register(key.fileobj, key.events, key.data)
        inner._internal_fds -= 1
        inner._make_self_pipe()


def _disconnect_sockets(keep: socket.socket | None) -> list[int]:
    """Replaces this process's sockets by closed TCP connections. Returns the descriptors that were connected."""
    connected = []
    for descriptor, _, peer in open_sockets():
        if keep is None or descriptor != keep.fileno():
            with socket.socket() as listener, socket.socket() as replacement:
                listener.bind(("127.0.0.1", 0))
                listener.listen(1)
                replacement.connect(listener.getsockname())
                replacement.shutdown(socket.SHUT_RDWR)
                os.dup2(replacement.fileno(), descriptor, inheritable=False)
            if peer is not None:
                connected.append(descriptor)
    return connected


def open_sockets() -> list[tuple[int, Any, Any]]:
    """Returns (descriptor, local address, peer address or None) for each socket of this process."""
    sockets = []
    for name in os.listdir("/dev/fd"):
        with suppress(OSError):  # not a socket
            borrowed = socket.socket(fileno=int(name))
            try:
                peer = None
                with suppress(OSError):  # not connected
                    peer = borrowed.getpeername()
                sockets.append((int(name), borrowed.getsockname(), peer))
            finally:
                borrowed.detach()
    return sockets


def cluster_loop() -> ForkableEventLoop:
    """Returns the running event loop, which must be a `ForkableEventLoop`."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, ForkableEventLoop)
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
