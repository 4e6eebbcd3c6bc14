"""Charges one connection to the budget for unauthenticated clients, until the server calls `authenticate`.

A guard stands between the event loop's transport and the protocol, below TLS. It reads in small pieces, so that the
rest waits in the kernel, and passes each piece on when there is CPU time for it. After authentication it steps aside.
"""

import asyncio
import logging
import socket
import struct
import time
import types
from collections import deque
from collections.abc import Awaitable, Callable, Generator
from contextlib import suppress
from typing import Any, Final, TypeVar

from component_base.listening.budget import EVICTIONS, CpuTokenBucket, Job, current_budget
from component_base.portability import TCP_NOTSENT_LOWAT

log = logging.getLogger(__name__)
Result = TypeVar("Result")

#: Per-connection limits: memory, and a fraction of one core.
MAX_CONNECTION_BYTES: Final = 8 << 20
CONNECTION_CPU_SHARE: Final = 0.2
#: The estimated memory of a request's task and objects, without its head and body.
REQUEST_BYTES: Final = 16 * 1024
_READ_BYTES: Final = 4096
#: Linux would otherwise buffer megabytes for each client that does not read; see tcp(7).
_KERNEL_UNSENT_BYTES: Final = 256 * 1024
#: A usual TLS handshake fits into this. More is charged many times, since parsed certificates are that much larger.
_FREE_INPUT_BYTES: Final = 8192
_PARSED_FACTOR: Final = 16
#: uvloop's bookkeeping for each buffered write, and the size below which writes are not counted separately.
_WRITE_BYTES, _SMALLEST_WRITE = 512, 64
#: Each second of CPU time that a connection has used moves its jobs back in the queue by so many seconds.
_PENALTY: Final = 1000.0
_MAX_PENALTY_SECONDS: Final = 30.0


def get_connection_guard(transport: asyncio.BaseTransport) -> "ConnectionGuard | None":
    """Returns the `ConnectionGuard` that limits a transport's resource use until its client authenticates.

    Returns None for unix sockets and in-memory connections.
    """
    guard: ConnectionGuard | None = transport.get_extra_info("skiff.guard")
    return guard


class ConnectionGuard(asyncio.BufferedProtocol, asyncio.Transport):
    """Limits the memory and CPU time that one TCP connection can use until its client authenticates.

    It sits between the event loop's transport and `protocol`. `address` is the client's IP address.
    """

    def __init__(self, protocol: asyncio.BaseProtocol, address: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._budget = current_budget()
        #: None once the connection is lost, or the protocol gets its data without the guard.
        self._protocol: Any = protocol
        self.address, self.accepted_at = address, self._loop.time()
        self.is_authenticated = self.is_evicted = False
        #: Set by servers that verify client certificates after the handshake; see `check_certificate`.
        self.has_valid_certificate: Callable[[], bool] | None = None

        self._buffer = bytearray()
        self._is_paused_by_protocol = False
        self._is_reading = True

        self._cpu = CpuTokenBucket(CONNECTION_CPU_SHARE, self.accepted_at)
        self._cpu_seconds = 0.0
        #: Work that waits for CPU time. Only the first job is in the budget's queue, or waits for `_timer`.
        self._jobs: deque[Job] = deque()
        self._timer: asyncio.Handle | None = None

        self._untracked_input = 0
        self._buffered: Callable[[], int] | None = None
        self._requests: dict[asyncio.Task[Any], Callable[[], int]] = {}
        self._has_run_request = False
        self._buffered_writes = self._largest_write = self._held = 0

    # -- For servers

    def track(self, buffered: Callable[[], int]) -> None:
        """Registers a function that estimates the connection's buffered bytes, for the memory limit on unauthenticated
        clients.

        Until one is registered, all received bytes count against the limit.
        """
        if not self.is_authenticated:
            self._buffered = buffered

    def authenticate(self) -> None:
        """Marks the connection as authenticated, which lifts its resource limits.

        Its CPU time is refunded to the shared budget, so that many legitimate clients connecting at once are not
        throttled.
        """
        if self.is_authenticated or self.is_evicted:
            return
        self.is_authenticated = True
        self._leave_budget()
        self._budget.flooding.discard(self.address)
        self._budget.charge(-self._cpu_seconds, self._loop.time())
        self._set_option(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, 0)
        self.write = self._transport.write  # type: ignore[method-assign]
        self._loop.call_soon(self._detach)  # the caller may be in the middle of parsing

    def check_certificate(self) -> bool:
        """Authenticates the connection if it has a valid client certificate and no request yet; returns whether it is
        authenticated.

        This protects a client that opens a large connection pool before its first request from eviction.
        """
        is_valid = self.has_valid_certificate
        self.has_valid_certificate = None
        if is_valid is not None and not self._has_run_request and is_valid():
            self.authenticate()
        return self.is_authenticated

    async def run(self, handle: Callable[[], Awaitable[Result]], size: Callable[[], int]) -> Result:
        """Runs a request handler and returns its result, within the resource limits for unauthenticated clients.

        Its CPU time and `size()` bytes of memory are charged even after the client disconnects. Evicting the connection
        cancels the calling task.
        """
        if self.is_authenticated:
            return await handle()
        if self.is_evicted:
            raise asyncio.CancelledError
        task = asyncio.current_task()
        assert task is not None
        self._requests[task] = size
        try:
            # The first request usually authenticates the connection, which frees all that it holds.
            if self._has_run_request:
                await self.wait_for_cpu()
            self._has_run_request = True
            return await self._run_metered(handle().__await__())
        finally:
            del self._requests[task]
            self._update_memory_usage()

    async def wait_for_cpu(self) -> None:
        """Waits until the CPU budget for unauthenticated clients lets this connection continue.

        Call it from a handler passed to `run`.
        """
        if self.is_authenticated or self._may_run_now():
            return
        granted = asyncio.Event()
        self._defer(granted.set)
        self._update_memory_usage()
        await granted.wait()

    def _detach(self) -> None:
        while self._jobs:
            self._jobs.popleft()()
        if self._protocol is None or self._transport.is_closing():
            return
        # uvloop chooses between buffered and plain reads when reading starts.
        self._transport.pause_reading()
        self._is_reading = False
        self._transport.set_protocol(self._protocol)
        self._protocol, self._buffer = None, bytearray()
        self._adjust_reading()

    # -- Memory

    def held_bytes(self) -> int:
        held = sum(REQUEST_BYTES + size() for size in self._requests.values())
        held += _PARSED_FACTOR * max(0, self._untracked_input - _FREE_INPUT_BYTES)
        if self._protocol is None:
            return held
        if self._buffered is not None:
            held += self._buffered()
        if unsent := self._transport.get_write_buffer_size():
            # A partly sent buffer stays in memory as a whole.
            held += max(unsent, self._largest_write)
            held += _WRITE_BYTES * min(self._buffered_writes, unsent // _SMALLEST_WRITE)
        return held

    def _update_memory_usage(self) -> None:
        if self.is_authenticated or self.is_evicted:
            return
        if self._protocol is None and not self._requests:
            self._leave_budget()
            self._jobs.clear()
            return
        self._held = self.held_bytes()
        if self._held > MAX_CONNECTION_BYTES:
            self.evict("connection_memory")
            return
        self._budget.update_usage(self, self._held)
        self._adjust_reading()

    def evict(self, budget: str) -> None:
        log.debug("closing an unauthenticated connection from %s: the %s budget is used up", self.address, budget)
        EVICTIONS.add(budget)
        self.is_evicted = True
        self._leave_budget()
        self._jobs.clear()
        if self._protocol is not None:
            self._set_option(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # frees the kernel's buffers
            self._transport.abort()
        for task in self._requests:
            task.cancel()

    def _leave_budget(self) -> None:
        self._budget.release(self)
        self._buffered = self.has_valid_certificate = None
        self._held = 0
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _set_option(self, level: int, name: int, value: int | bytes) -> None:
        with suppress(OSError, ValueError):  # the socket is closed
            if self._protocol is not None and (connection := self._transport.get_extra_info("socket")) is not None:
                connection.setsockopt(level, name, value)

    # -- CPU time

    def _charge(self, started: float) -> None:
        """Ends a piece of work that began at this `time.thread_time`."""
        if self.is_authenticated:
            return
        self._update_memory_usage()
        seconds = time.thread_time() - started
        now = self._loop.time()
        self._cpu_seconds += seconds
        self._cpu.charge(seconds, now)
        self._budget.charge(seconds, now)

    @types.coroutine
    def _run_metered(self, steps: Generator[Any, Any, Result]) -> Generator[Any, Any, Result]:
        """Awaits a coroutine, and charges each of its steps."""
        thrown: BaseException | None = None
        while True:
            started = 0.0 if self.is_authenticated else time.thread_time()
            try:
                awaited = steps.send(None) if thrown is None else steps.throw(thrown)
            except StopIteration as stop:
                result: Result = stop.value
                return result
            finally:
                thrown = None
                self._charge(started)
            try:
                yield awaited
            except GeneratorExit:
                steps.close()
                raise
            except BaseException as error:  # noqa: BLE001 - passed on to the coroutine, as `await` does
                thrown = error

    def _may_run_now(self) -> bool:
        now = self._loop.time()
        return not self._jobs and not self._cpu.delay(now) and self._budget.admit_job(now)

    def _defer(self, job: Job) -> None:
        self._jobs.append(job)
        if len(self._jobs) == 1:
            self._enqueue()
        self._adjust_reading()

    def _enqueue(self) -> None:
        if self.is_authenticated or self.is_evicted or not self._jobs:
            return
        now = self._loop.time()
        if delay := self._cpu.delay(now):
            self._timer = self._loop.call_later(delay + 0.001, self._enqueue)
        else:
            self._budget.enqueue(self, self._run_job, now + min(_PENALTY * self._cpu_seconds, _MAX_PENALTY_SECONDS))

    def _run_job(self) -> None:
        self._jobs.popleft()()
        if self._jobs:  # not in this iteration: a request that was just woken has not been charged yet
            self._timer = self._loop.call_soon(self._enqueue)
        self._adjust_reading()

    # -- As the protocol of the event loop's transport

    def connection_made(self, transport: Any) -> None:
        started = time.thread_time()
        self._transport: asyncio.Transport = transport
        self._set_option(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, _KERNEL_UNSENT_BYTES)
        self._protocol.connection_made(self)
        self._charge(started)

    def get_buffer(self, sizehint: int) -> bytearray:
        self._buffer = bytearray(_READ_BYTES)
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        data, self._buffer = bytes(self._buffer[:nbytes]), bytearray()
        # After a full buffer, uvloop would read again within the same iteration.
        if nbytes < _READ_BYTES and self._may_run_now():
            self._deliver(data)
        else:
            self._defer(lambda: self._deliver(data))

    def _deliver(self, data: bytes) -> None:
        if self._protocol is None or self._transport.is_closing():
            return
        started = time.thread_time()
        if self._buffered is None:
            self._untracked_input += len(data)
        try:
            self._protocol.data_received(data)
        except Exception:  # as the event loop does: the failure ends only this connection
            log.exception("cannot process data from %s", self.address)
            self._transport.abort()
        self._charge(started)

    def _adjust_reading(self) -> None:
        # Request bodies wait in the kernel while a slow authenticator, such as a webhook, decides.
        is_ahead = self._held > 0.75 * MAX_CONNECTION_BYTES and bool(self._requests)
        should_read = not (self._is_paused_by_protocol or self._jobs or is_ahead)
        if should_read == self._is_reading or self._transport.is_closing():
            return
        self._is_reading = should_read
        if should_read:
            self._transport.resume_reading()
        else:
            self._transport.pause_reading()

    def eof_received(self) -> bool | None:
        stays_open: bool | None = self._protocol.eof_received()
        return stays_open

    def connection_lost(self, error: Exception | None) -> None:
        protocol = self._protocol
        self._protocol = None
        self._update_memory_usage()
        protocol.connection_lost(error)

    def pause_writing(self) -> None:
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        self._protocol.resume_writing()

    # -- As the transport of the protocol

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._transport.is_closing():
            return
        if not self._transport.get_write_buffer_size():
            self._buffered_writes = self._largest_write = 0
        self._transport.write(data)
        if self._transport.get_write_buffer_size():
            self._buffered_writes += 1
            self._largest_write = max(self._largest_write, len(data))
            self._update_memory_usage()

    def pause_reading(self) -> None:
        self._is_paused_by_protocol = True
        self._adjust_reading()

    def resume_reading(self) -> None:
        self._is_paused_by_protocol = False
        self._adjust_reading()

    def is_reading(self) -> bool:
        return not self._is_paused_by_protocol and not self.is_closing()

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        if self._protocol is None:
            self._transport.set_protocol(protocol)
        else:
            self._protocol = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol or self._transport.get_protocol()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self if name == "skiff.guard" else self._transport.get_extra_info(name, default)

    def get_write_buffer_size(self) -> int:
        return self._transport.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._transport.set_write_buffer_limits(high, low)

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        if not self.is_closing():
            self._transport.write_eof()

    def is_closing(self) -> bool:
        return self._transport.is_closing()

    def close(self) -> None:
        self._transport.close()

    def abort(self) -> None:
        self._transport.abort()
