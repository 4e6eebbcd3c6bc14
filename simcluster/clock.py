"""The cluster's clock: it runs like the system's clock, and a test can advance it."""

import asyncio
import heapq
import time
from collections import Counter

#: A sleep duration seen this often counts as periodic, such as a sync every 30 s, and not as a deadline.
PERIODIC_THRESHOLD = 3
#: Shorter sleeps, such as node health checks, are compared to a tenth of a second. Longer ones must be exactly equal,
#: so that a CronJob's next run stays a deadline.
SHORT_SECONDS = 55.0
MAX_TRACKED_DURATIONS = 1000


class ClusterClock:
    """The clock of a simulated cluster.

    It runs in real time, and a test can also advance it, which ends the sleeps that become due.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._offset = 0.0
        #: A heap of (due time, sequence number, future, whether it is a deadline).
        self._sleepers: list[tuple[float, int, asyncio.Future[None], bool]] = []
        self._sequence = 0
        self._duration_counts: Counter[float] = Counter()
        self._timer: asyncio.TimerHandle | None = None

    def now(self) -> float:
        return time.time() + self._offset

    def monotonic(self) -> float:
        return self._loop.time() + self._offset

    async def sleep(self, seconds: float) -> None:
        if seconds <= 0:
            await asyncio.sleep(0)
            return
        if len(self._duration_counts) > MAX_TRACKED_DURATIONS:
            self._duration_counts.clear()
        length = round(seconds, 1) if seconds < SHORT_SECONDS else seconds
        self._duration_counts[length] += 1
        await self._wait(seconds, self._duration_counts[length] < PERIODIC_THRESHOLD)

    async def sleep_exactly(self, seconds: float) -> None:
        """Sleeps for `seconds` of cluster time.

        Unlike with `sleep`, a test that advances the clock always pauses at this wake-up time, even if the sleep
        repeats very often.
        """
        await self._wait(seconds, True)

    async def _wait(self, seconds: float, is_deadline: bool) -> None:
        due = self.monotonic() + seconds
        wake = self._loop.create_future()
        self._sequence += 1
        heapq.heappush(self._sleepers, (due, self._sequence, wake, is_deadline))
        if self._sleepers[0][2] is wake:
            self._set_timer()
        await wake

    def shift(self, seconds: float) -> None:
        """Advances the clock. Call `fire_timers` afterwards to wake sleeping tasks."""
        assert seconds >= 0, seconds
        self._offset += seconds

    def seconds_to_next_deadline(self) -> float:
        """Returns the seconds until the next non-periodic timer, or infinity if there is none."""
        dues = (due for due, _, wake, is_deadline in self._sleepers if is_deadline and not wake.done())
        return min(dues, default=float("inf")) - self.monotonic()

    def fire_timers(self) -> None:
        """Wakes all tasks whose time has come."""
        now = self.monotonic()
        while self._sleepers and (self._sleepers[0][0] <= now or self._sleepers[0][2].done()):
            wake = heapq.heappop(self._sleepers)[2]
            if not wake.done():
                wake.set_result(None)
        self._set_timer()

    def _set_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        if self._sleepers:
            self._timer = self._loop.call_later(max(0.0, self._sleepers[0][0] - self.monotonic()), self.fire_timers)
