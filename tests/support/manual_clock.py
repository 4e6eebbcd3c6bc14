"""Virtual time for tests."""

import asyncio
import heapq


class ManualClock:
    """A clock that moves only by `advance`. Sleepers wake in the order of their deadlines."""

    def __init__(self, start: float = 0.0) -> None:
        self._elapsed = 0.0
        self._start = start
        self._sleepers: list[tuple[float, int, asyncio.Future[None]]] = []
        self._sequence = 0

    def now(self) -> float:
        return self._start + self._elapsed

    def monotonic(self) -> float:
        return self._elapsed

    async def sleep(self, seconds: float) -> None:
        if seconds <= 0:
            await asyncio.sleep(0)
            return
        wake: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._sequence += 1
        heapq.heappush(self._sleepers, (self._elapsed + seconds, self._sequence, wake))
        await wake

    def set(self, now: float) -> None:
        """Changes the wall clock only, as people and NTP do, and as it seems after a host has slept."""
        self._start = now - self._elapsed

    def advance(self, seconds: float) -> None:
        """Wakes all sleepers whose deadline is reached; they run when the caller next yields to the event loop."""
        assert seconds >= 0, seconds
        until = self._elapsed + seconds
        while self._sleepers and self._sleepers[0][0] <= until:
            deadline, _, wake = heapq.heappop(self._sleepers)
            self._elapsed = deadline
            if not wake.done():
                wake.set_result(None)
        self._elapsed = until
