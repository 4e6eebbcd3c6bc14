"""Timeouts for many concurrent requests, with a single timer.

A timer for each request would cost more than much of the request's work, and few requests time out. Requests with the
same timeout expire in the order in which they began, so one timer for the oldest is enough.
"""

import asyncio
from collections.abc import Callable, Hashable
from typing import Generic, TypeVar

T = TypeVar("T", bound=Hashable)


class Deadlines(Generic[T]):
    """Calls `on_expired` with each item that has not ended `timeout` seconds after it began."""

    def __init__(self, seconds: float, late: Callable[[T], None]) -> None:
        self._seconds = seconds
        self._late = late
        #: The start time of each item, oldest first.
        self._running: dict[T, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        #: The running loop, kept because looking it up is a system call.
        self._loop: asyncio.AbstractEventLoop | None = None

    def begin(self, one: T) -> None:
        loop = self._loop
        if loop is None:
            loop = self._loop = asyncio.get_running_loop()
        self._running[one] = loop.time()
        if self._timer is None:
            self._timer = loop.call_later(self._seconds, self._look)

    def end(self, one: T) -> None:
        """Cancels an item's timeout. Does nothing if it has already expired or ended."""
        self._running.pop(one, None)

    def _look(self) -> None:
        loop = asyncio.get_running_loop()
        self._timer = None
        while self._running:
            oldest, began = next(iter(self._running.items()))
            left = began + self._seconds - loop.time()
            if left > 0:
                self._timer = loop.call_later(left, self._look)
                return
            del self._running[oldest]
            self._late(oldest)
