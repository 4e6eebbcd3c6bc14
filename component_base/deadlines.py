"""Timeouts for many concurrent requests, with a single timer.

A timer for each request would cost more than much of the request's work, and few requests time out. Requests with the
same timeout expire in the order in which they began, so one timer for the oldest is enough.
"""

import asyncio
from collections.abc import Callable, Hashable
from typing import Generic, TypeVar

T = TypeVar("T", bound=Hashable)


class TimeoutTracker(Generic[T]):
    """Tracks the timeouts of many concurrent operations with a single timer.

    Calls `on_expired` with each item for which `end` is not called within `timeout` seconds of `begin`.
    """

    def __init__(self, timeout: float, on_expired: Callable[[T], None]) -> None:
        self._timeout = timeout
        self._on_expired = on_expired
        #: The start time of each item, oldest first.
        self._started_at: dict[T, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        #: The running loop, kept because looking it up is a system call.
        self._loop: asyncio.AbstractEventLoop | None = None

    def begin(self, item: T) -> None:
        loop = self._loop
        if loop is None:
            loop = self._loop = asyncio.get_running_loop()
        self._started_at[item] = loop.time()
        if self._timer is None:
            self._timer = loop.call_later(self._timeout, self._expire_overdue)

    def end(self, item: T) -> None:
        """Cancels an item's timeout. Does nothing if it has already expired or ended."""
        self._started_at.pop(item, None)

    def _expire_overdue(self) -> None:
        loop = asyncio.get_running_loop()
        self._timer = None
        while self._started_at:
            oldest, started_at = next(iter(self._started_at.items()))
            remaining = started_at + self._timeout - loop.time()
            if remaining > 0:
                self._timer = loop.call_later(remaining, self._expire_overdue)
                return
            del self._started_at[oldest]
            self._on_expired(oldest)
