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

    def __init__(self, at_rest: Callable[[], bool]) -> None:
        """`on_idle` returns True if it has woken a task; the loop then does not block."""
        super().__init__()
        self.at_rest = at_rest

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is None or timeout > IDLE_THRESHOLD_SECONDS:
            events: list[tuple[selectors.SelectorKey, int]] = super().select(0)
            if events or self.at_rest():
                return events
        return super().select(timeout)


class ClusterLoop(asyncio.SelectorEventLoop):
    """An asyncio event loop with in-memory connections and idle detection, which survives a fork."""

    def __init__(self) -> None:
        super().__init__(_Selector(self._at_rest))
        self._resting: list[asyncio.Future[None]] = []
        self._in_threads = 0
        self._offered: dict[str, Factory] = {}
        self._led: dict[str, Callable[[str, int], Awaitable[int]]] = {}
        self._stood_still = 0.0
        self._left_at: float | None = None
        self._threads = ThreadPoolExecutor(4)
        self.set_default_executor(self._threads)

    def offer(self, host: str, factory: Factory) -> None:
        """Registers an in-memory server: protocols from `factory` serve connections to `host`, on any port."""
        self._offered[host] = factory

    def lead(self, prefix: str, find: Callable[[str, int], Awaitable[int]]) -> None:
        """Redirects connections to hosts that start with `prefix` to a loopback port.

        `find` gets host and port, and returns the port on loopback or raises OSError.
        """
        self._led[prefix] = find

    async def create_connection(self, protocol_factory: Any, host: Any = None, port: Any = None, **more: Any) -> Any:
        offered = self._offered.get(host)
        if offered is None:
            host, port = await self._redirected(host, port)
            return await super().create_connection(protocol_factory, host, port, **more)
        client, server = MemoryTransport(self, protocol_factory()), MemoryTransport(self, offered())
        client.peer, server.peer = server, client
        for end in (server, client):
            end.get_protocol().connection_made(end)
        return client, client.get_protocol()

    async def sock_connect(self, sock: Any, address: Any) -> None:
        if sock.family == socket.AF_INET:
            address = await self._redirected(*address)
        await super().sock_connect(sock, address)

    async def _redirected(self, host: Any, port: Any) -> tuple[Any, Any]:
        for prefix, find in self._led.items():
            if isinstance(host, str) and host.startswith(prefix):
                return "127.0.0.1", await find(host, port)
        return host, port

    async def rest(self) -> None:
        """Waits until the process is idle: every task waits for a timer or for input from outside."""
        resting: asyncio.Future[None] = self.create_future()
        self._resting.append(resting)
        await resting

    def _at_rest(self) -> bool:
        if self._in_threads or not self._resting:
            return False
        waiting, self._resting = self._resting, []
        for one in waiting:
            if not one.done():
                one.set_result(None)
        return True

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:  # type: ignore[override]
        self._in_threads += 1
        running = super().run_in_executor(executor, func, *args)
        running.add_done_callback(self._out_of_thread)
        return running

    def _out_of_thread(self, _: Any) -> None:
        self._in_threads -= 1

    def time(self) -> float:
        now = super().time() if self._left_at is None else self._left_at
        return now - self._stood_still

    def leave(self) -> None:
        """Prepares the stopped loop for forking: shuts down its threads and freezes its time."""
        self._threads.shutdown()
        self._left_at = super().time()

    def renew(self) -> None:
        """Recreates the selector and thread pool in a forked child. Call it before the loop runs again."""
        assert self._left_at is not None, "before_fork() was not called"
        self._stood_still += super().time() - self._left_at
        self._left_at = None
        self._threads = ThreadPoolExecutor(4)
        self.set_default_executor(self._threads)
        inner: Any = self  # asyncio has no public way to change a loop's selector
        inner._selector.close()  # closes only this process's reference to the shared epoll instance
        inner._selector = _Selector(self._at_rest)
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
        nowhere = _NoSocket()
        super().__init__({"socket": nowhere, "sockname": nowhere.getsockname(), "peername": nowhere.getpeername()})
        self._loop = loop
        self._protocol: Any = protocol
        self._held: list[bytes] = []
        self._held_bytes = 0
        self._is_reading = True
        self._is_due = False
        self._is_closing = self._has_ended = self._peer_is_paused = False

    # Writing

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if not self._is_closing and data:
            self.peer._arrive(bytes(data))

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Ignored: all connections have the same limits."""

    def can_write_eof(self) -> bool:
        return False

    # Reading

    def _arrive(self, data: bytes) -> None:
        if self._is_closing:
            return
        self._held.append(data)
        self._held_bytes += len(data)
        if self._held_bytes > HIGH_WATER and not self._peer_is_paused:
            self._peer_is_paused = True
            self.peer._protocol.pause_writing()
        self._look()

    def _look(self) -> None:
        if not self._is_due and self._is_reading:
            self._is_due = True
            self._loop.call_soon(self._hand_over)

    def _hand_over(self) -> None:
        self._is_due = False
        if self._has_ended or not self._is_reading:
            return
        if self._held:
            data, self._held, self._held_bytes = b"".join(self._held), [], 0
            if self._peer_is_paused:
                self._peer_is_paused = False
                self.peer._protocol.resume_writing()
            self._protocol.data_received(data)
        if self.peer._is_closing and not self._is_closing and not self._held:
            self._protocol.eof_received()
            self.close()

    def pause_reading(self) -> None:
        self._is_reading = False

    def resume_reading(self) -> None:
        self._is_reading = True
        if self._held or self.peer._is_closing:
            self._look()

    # Closing

    def is_closing(self) -> bool:
        return self._is_closing

    def close(self) -> None:
        if not self._is_closing:
            self._is_closing = True
            self._loop.call_soon(self._lose)
            self.peer._look()

    abort = close

    def _lose(self) -> None:
        self._has_ended = True
        self._protocol.connection_lost(None)

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        self._protocol = protocol
