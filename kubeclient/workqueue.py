"""A queue of keys for controllers, with client-go's promises (client-go util/workqueue).

A key is in the queue only once, and two workers never get it at the same time. If it is added while a worker has it, it
returns to the queue after `done`. Each retry of a key waits longer than the last, until `forget`.
"""

import asyncio
import heapq
from collections import deque
from collections.abc import Hashable
from typing import Generic, TypeVar

from component_base.backoff import exponential_delay
from component_base.clock import Clock
from component_base.prometheus import Counter, Gauge, Histogram
from component_base.tasks import spawn

K = TypeVar("K", bound=Hashable)

BASE_DELAY = 0.005
MAX_DELAY = 1000.0

_BUCKETS = tuple(10.0**power for power in range(-8, 2))
ADDS = Counter("workqueue_adds_total", "Keys that were added to a queue.", ("name",))
RETRIES = Counter("workqueue_retries_total", "Keys that were added again after a failure.", ("name",))
DEPTH = Gauge("workqueue_depth", "Keys that wait in a queue.", ("name",))
QUEUE_SECONDS = Histogram(
    "workqueue_queue_duration_seconds", "How long keys wait in a queue.", ("name",), buckets=_BUCKETS
)
WORK_SECONDS = Histogram(
    "workqueue_work_duration_seconds", "How long the work on a key takes.", ("name",), buckets=_BUCKETS
)


class WorkQueue(Generic[K]):
    def __init__(self, name: str, clock: Clock, max_delay: float = MAX_DELAY) -> None:
        """`name` is that of its metrics."""
        self._name = name
        self._clock = clock
        self._max_delay = max_delay
        self._queue: deque[K] = deque()
        self._dirty: dict[K, float] = {}  # keys to process, with the time they were added
        self._processing: dict[K, float] = {}
        self._failures: dict[K, int] = {}
        self._delayed: list[tuple[float, int, K]] = []
        self._due: dict[K, float] = {}  # the earliest time for a key in _delayed; other entries are stale
        self._sequence = 0
        self._ready = asyncio.Event()
        self._timer: asyncio.Task[None] | None = None
        self._timer_due = float("inf")
        self._closed = False

    def __len__(self) -> int:
        return len(self._queue)

    def add(self, key: K) -> None:
        if self._closed or key in self._dirty:
            return
        self._dirty[key] = self._clock.monotonic()
        ADDS.labels(self._name).inc()
        if key not in self._processing:
            self._append(key)

    def add_after(self, key: K, delay: float) -> None:
        """Enqueues a key after a delay. If it is added several times, the earliest time wins."""
        if delay <= 0:
            self.add(key)
            return
        due = self._clock.monotonic() + delay
        if self._closed or self._due.get(key, float("inf")) <= due:
            return
        self._due[key] = due
        self._sequence += 1
        heapq.heappush(self._delayed, (due, self._sequence, key))
        if due < self._timer_due:
            if self._timer is not None:
                self._timer.cancel()
            self._timer = spawn(self._run_timer(), "workqueue timer")
            self._timer_due = due

    def add_rate_limited(self, key: K) -> None:
        failures = self._failures.get(key, 0)
        self._failures[key] = failures + 1
        RETRIES.labels(self._name).inc()
        self.add_after(key, exponential_delay(failures, BASE_DELAY, self._max_delay))

    def forget(self, key: K) -> None:
        """Resets a work queue key's retry backoff, so that its next failure counts as the first."""
        self._failures.pop(key, None)

    async def wait_not_empty(self) -> None:
        while not self._queue:
            self._ready.clear()
            await self._ready.wait()

    async def get(self) -> K:
        """Waits for a key and removes the oldest one from the work queue.

        Call `done` with the returned key after processing it.
        """
        await self.wait_not_empty()
        key = self._queue.popleft()
        now = self._processing[key] = self._clock.monotonic()
        QUEUE_SECONDS.labels(self._name).observe(now - self._dirty.pop(key))
        DEPTH.labels(self._name).set(len(self._queue))
        return key

    def done(self, key: K) -> None:
        WORK_SECONDS.labels(self._name).observe(self._clock.monotonic() - self._processing.pop(key))
        if key in self._dirty:
            self._append(key)

    def _append(self, key: K) -> None:
        self._queue.append(key)
        DEPTH.labels(self._name).set(len(self._queue))
        self._ready.set()

    def shut_down(self) -> None:
        """Shuts down the work queue so that it accepts no more keys. Call it after its workers have stopped."""
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()

    async def _run_timer(self) -> None:
        while self._delayed:
            due, _, key = self._delayed[0]
            if self._due.get(key) != due:
                heapq.heappop(self._delayed)
            elif (wait := due - self._clock.monotonic()) > 0:
                self._timer_due = due
                await self._clock.sleep(wait)
            else:
                del self._due[key]  # which makes the entry stale
                self.add(key)
        self._timer_due = float("inf")
        self._timer = None
