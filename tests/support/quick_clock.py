"""A clock that jumps forward whenever a task waits for it."""

from __future__ import annotations

from tests.support.manual_clock import ManualClock


class QuickClock(ManualClock):
    async def sleep(self, seconds: float) -> None:
        self.advance(max(0.0, seconds))
