"""The connections, memory and CPU time that all unauthenticated clients of one event loop share.

When connections or memory run out, the source address that holds the most loses a connection. When CPU time runs out,
work is delayed, and source addresses are served round-robin. So a flood mostly harms its own sender.
"""

import asyncio
import heapq
import itertools
from collections.abc import Callable
from typing import Final, Protocol
from weakref import WeakKeyDictionary

from component_base.metric_types import Counter

#: Each takes up to 70 KB for its socket, TLS and parser, which `MAX_BYTES` does not include.
MAX_CONNECTIONS: Final = 256
MAX_BYTES: Final = 12 << 20
#: A fraction of one core. It must stay well below the load at which the apiserver starts another worker.
CPU_SHARE: Final = 0.4
#: CPU seconds that can be saved up and used at full speed.
CPU_BURST: Final = 0.5
#: After so many jobs or CPU seconds, the rest of an event-loop iteration belongs to authenticated clients.
_JOBS_PER_ITERATION: Final = 8
_SECONDS_PER_ITERATION: Final = 0.003

EVICTIONS = Counter(
    "skiff_unauthenticated_connections_evicted_total",
    "Connections that were closed before authentication, by the budget that ran out",
    ("budget",),
)
Job = Callable[[], None]


class UnauthenticatedConnection(Protocol):
    """An unauthenticated connection. `accepted_at` is in the event loop's time."""

    address: str
    accepted_at: float

    def held_bytes(self) -> int:
        """Returns the estimated memory, in bytes, that this connection currently uses."""

    def check_certificate(self) -> bool:
        """Authenticates the connection if it has a valid client certificate and no request yet.

        Returns True if authenticated.
        """

    def evict(self, budget: str) -> None:
        """Closes this unauthenticated connection to free resources: cancels its requests and releases its share of the
        budget.
        """


class CpuTokenBucket:
    """A token bucket of CPU seconds. Work is charged after it has run, so the balance can be negative."""

    __slots__ = ("_at", "_balance", "_share")

    def __init__(self, share: float, now: float) -> None:
        self._share = share
        self._balance = CPU_BURST
        self._at = now

    def charge(self, seconds: float, now: float) -> None:
        """Deducts `seconds` of CPU time from the token bucket; a negative number is a refund."""
        self._balance = min(CPU_BURST, self._balance + (now - self._at) * self._share) - seconds
        self._at = now

    def delay(self, now: float) -> float:
        """Returns the seconds until the CPU token bucket is no longer overdrawn; 0 if work may run now."""
        self.charge(0.0, now)
        return max(0.0, -self._balance / self._share)


class UnauthenticatedBudget:
    """The resource budget of all unauthenticated clients on one event loop. Get it with `current_budget`."""

    def __init__(self, now: float) -> None:
        self._cpu = CpuTokenBucket(CPU_SHARE, now)
        #: The last known memory of each client, oldest client first.
        self._held: dict[UnauthenticatedConnection, int] = {}
        self._total = 0
        #: Addresses that lost a connection for having too many, and have not authenticated one since.
        self.flooding: set[str] = set()
        #: A heap of waiting jobs for each source address. The first address is served next.
        self._queues: dict[str, list[tuple[float, int, UnauthenticatedConnection, Job]]] = {}
        self._sequence = itertools.count()
        self._is_scheduled = False
        self._iteration_jobs = 0
        self._iteration_seconds = 0.0

    # -- Connections and memory

    @property
    def is_full(self) -> bool:
        return len(self._held) >= MAX_CONNECTIONS

    def next_to_evict(self) -> UnauthenticatedConnection:
        """Returns the connection to evict: the oldest from the source address with the most unauthenticated
        connections.
        """
        return max(self._by_address(), key=len)[0]

    def _by_address(self) -> list[list[UnauthenticatedConnection]]:
        groups: dict[str, list[UnauthenticatedConnection]] = {}
        for client in self._held:
            groups.setdefault(client.address, []).append(client)
        return list(groups.values())

    def update_usage(self, client: UnauthenticatedConnection, size: int) -> None:
        """Records that an unauthenticated connection uses `size` bytes of memory.

        Then evicts connections, possibly this one, until the shared connection and memory limits are met.
        """
        self._total += size - self._held.get(client, 0)
        self._held[client] = size
        if len(self._held) > MAX_CONNECTIONS:
            oldest = self.next_to_evict()
            if not oldest.check_certificate():
                self.flooding = (self.flooding & {other.address for other in self._held}) | {oldest.address}
                oldest.evict("connections")
        if self._total <= MAX_BYTES:
            return
        # Write buffers shrink without notice.
        held = self._held = {other: other.held_bytes() for other in self._held}
        self._total = sum(held.values())
        while self._total > MAX_BYTES:
            group = max(self._by_address(), key=lambda clients: sum(held[other] for other in clients))
            max(group, key=held.__getitem__).evict("memory")

    def release(self, client: UnauthenticatedConnection) -> None:
        """Removes a connection from the accounting for unauthenticated clients, and drops its work that is queued for
        CPU time.
        """
        self._total -= self._held.pop(client, 0)
        if queue := [entry for entry in self._queues.get(client.address, ()) if entry[2] is not client]:
            heapq.heapify(queue)
            self._queues[client.address] = queue
        else:
            self._queues.pop(client.address, None)

    # -- CPU time

    def charge(self, seconds: float, now: float) -> None:
        """Records CPU time that was used; a negative number is a refund."""
        self._cpu.charge(seconds, now)
        self._iteration_seconds += max(0.0, seconds)

    @property
    def has_waiting_jobs(self) -> bool:
        return bool(self._queues)

    def admit_job(self, now: float) -> bool:
        """Returns whether the CPU budget lets work for an unauthenticated client run now; if so, counts it as
        started.
        """
        self._schedule(0.0)
        if self._queues or not self._has_time(now):
            return False
        self._iteration_jobs += 1
        return True

    def enqueue(self, client: UnauthenticatedConnection, job: Job, rank: float) -> None:
        """Queues an unauthenticated client's `job` until CPU time is available.

        Among the jobs of one source address, the lowest `rank` runs first.
        """
        heapq.heappush(self._queues.setdefault(client.address, []), (rank, next(self._sequence), client, job))
        self._schedule(0.0)

    def _has_time(self, now: float) -> bool:
        fits = self._iteration_jobs < _JOBS_PER_ITERATION and self._iteration_seconds < _SECONDS_PER_ITERATION
        return fits and not self._cpu.delay(now)

    def _schedule(self, delay: float) -> None:
        if self._is_scheduled:
            return
        self._is_scheduled = True
        if delay:
            # uvloop rounds to milliseconds, and would spin during a shorter delay.
            asyncio.get_running_loop().call_later(delay + 0.001, self._run_jobs)
        else:
            asyncio.get_running_loop().call_soon(self._run_jobs)

    def _run_jobs(self) -> None:
        now = asyncio.get_running_loop().time()
        self._iteration_jobs = 0
        self._iteration_seconds = 0.0
        try:
            while self._queues and self._has_time(now):
                address = next(iter(self._queues))
                queue = self._queues.pop(address)
                job = heapq.heappop(queue)[-1]
                if queue:
                    self._queues[address] = queue
                self._iteration_jobs += 1
                job()
        finally:
            self._is_scheduled = False
            if self._queues or self._iteration_jobs:
                self._schedule(self._cpu.delay(now))


_budgets: WeakKeyDictionary[asyncio.AbstractEventLoop, UnauthenticatedBudget] = WeakKeyDictionary()


def current_budget() -> UnauthenticatedBudget:
    """Returns the connection, memory and CPU budget that unauthenticated clients share on the running event loop."""
    loop = asyncio.get_running_loop()
    if loop not in _budgets:
        _budgets[loop] = UnauthenticatedBudget(loop.time())
    return _budgets[loop]
