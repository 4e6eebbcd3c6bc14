"""Waits for a condition by trying it at an interval. All times are in seconds.

    async for _ in poll(clock, 0.5, timeout=30):
        if await is_ready():
            return
    raise TimeoutError("it is not ready")

The loop's body is the attempt, and leaves the loop when it succeeds. The loop ends by itself once the time is up.
A delay that grows comes from `component_base.backoff`. Upstream: k8s.io/apimachinery/pkg/util/wait/poll.go.
"""

import math
import time
from collections.abc import AsyncIterable, AsyncIterator, Iterable, Iterator
from functools import cached_property

from component_base.clock import Clock


class Attempt:
    """One pass through the body of a polling loop."""

    def __init__(self, clock: Clock, deadline: float, is_first: bool) -> None:
        self._clock = clock
        self._deadline = deadline
        self.is_first = is_first

    @cached_property
    def is_last(self) -> bool:
        """Whether the time is up. The clock is read only once, so the loop goes on if its body has seen False."""
        return self._deadline != math.inf and self._clock.monotonic() >= self._deadline


def poll(
    clock: Clock, interval: float, timeout: float = math.inf, *, final_attempt: bool = True
) -> AsyncIterable[Attempt]:
    """Yields an attempt at once, and another `interval` after the end of each, until `timeout` has passed.

    The time runs from this call, so several loops over the result, one after the other, share a deadline. It never
    interrupts an attempt. The last attempt is the first one that ends after the deadline, so there is at least one.
    With `final_attempt=False`, every attempt is followed by a sleep, and none begins after the deadline.
    """
    return _Attempts(clock, interval, timeout, final_attempt)


def poll_blocking(
    clock: Clock, interval: float, timeout: float = math.inf, *, final_attempt: bool = True
) -> Iterable[Attempt]:
    """Like `poll`, for code without an event loop. It reads `clock`, but sleeps in real time."""
    return _Attempts(clock, interval, timeout, final_attempt)


class _Attempts:
    """Not an asynchronous generator, for which asyncio would start a task whenever a loop is left early."""

    def __init__(self, clock: Clock, interval: float, timeout: float, final_attempt: bool) -> None:
        self._clock = clock
        self._interval = interval
        self._deadline = math.inf if timeout == math.inf else clock.monotonic() + timeout
        self._final_attempt = final_attempt
        self._current: Attempt | None = None

    def __iter__(self) -> Iterator[Attempt]:
        self._current = None
        while attempt := self._begin():
            yield attempt
            if self._has_ended():
                return
            time.sleep(self._interval)

    def __aiter__(self) -> AsyncIterator[Attempt]:
        self._current = None
        return self

    async def __anext__(self) -> Attempt:
        if self._has_ended():
            raise StopAsyncIteration
        if self._current is not None:
            await self._clock.sleep(self._interval)
        if (attempt := self._begin()) is None:
            raise StopAsyncIteration
        return attempt

    def _has_ended(self) -> bool:
        return self._final_attempt and self._current is not None and self._current.is_last

    def _begin(self) -> Attempt | None:
        if not self._final_attempt and self._clock.monotonic() >= self._deadline:
            return None
        self._current = Attempt(self._clock, self._deadline, is_first=self._current is None)
        return self._current
