"""Time as an interface: everything that waits or reads a clock gets a `Clock`, so that tests run on virtual time.

This module is the only place where `time` is read.
"""

import asyncio
import time
from typing import Protocol


class Clock(Protocol):
    """A source of wall time, monotonic time and sleeps, which tests replace with virtual time."""

    def now(self) -> float:
        """Wall time in seconds since the epoch: for timestamps that others read, never for durations."""

    def monotonic(self) -> float:
        """Seconds that never go backwards: for durations and deadlines."""

    async def sleep(self, seconds: float) -> None: ...


class SystemClock:
    """The real clock of the operating system."""

    now = staticmethod(time.time)
    monotonic = staticmethod(time.monotonic)

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(max(0.0, seconds))


def boot_seconds() -> float:
    """Returns the seconds since the host's boot, including suspension. Linux only; see clock_gettime(2)."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)
