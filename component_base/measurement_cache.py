"""Caches slow measurements: callers get the last value with its timestamp while it is refreshed in the background."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Hashable
from typing import Generic, TypeVar

from component_base.clock import Clock
from component_base.tasks import spawn

log = logging.getLogger(__name__)
Key = TypeVar("Key", bound=Hashable)
Measurement = TypeVar("Measurement")

#: Limits concurrent measurements, which compete for disk I/O.
PARALLEL = 4
#: How long a caller waits for a key's first measurement; most finish at once.
FIRST_WAIT_SECONDS = 0.2
#: A measurement takes at most this share of the time.
SHARE = 0.1


class MeasurementCache(Generic[Key, Measurement]):
    """A per-key cache of slow measurements, refreshed in the background."""

    def __init__(self, measure: Callable[[Key], Awaitable[Measurement | None]], clock: Clock, period: float) -> None:
        """`period` is the minimum interval between two measurements of a key, in seconds."""
        self._measure, self._clock, self._period = measure, clock, period
        #: By key: (Unix time of the measurement, monotonic time of the next refresh, value).
        self._known: dict[Key, tuple[float, float, Measurement | None]] = {}
        self._running: set[Key] = set()
        self._slots = asyncio.Semaphore(PARALLEL)

    async def of(self, keys: Collection[Key]) -> dict[Key, tuple[float, Measurement]]:
        """Returns (Unix time, value) by key, and starts due refreshes. Keys without a measurement are omitted."""
        now, known = self._clock.monotonic(), self._known
        due = [key for key in keys if key not in self._running and (key not in known or known[key][1] <= now)]
        self._running.update(due)
        tasks = {key: spawn(self._renew(key), f"measuring {key}") for key in due}
        if first := [task for key, task in tasks.items() if key not in known]:
            await asyncio.wait(first, timeout=FIRST_WAIT_SECONDS)
        for key in [key for key, (_, again, _) in known.items() if now - again > 10 * self._period and key not in keys]:
            del known[key]  # not requested for a long time
        found = {key: known[key] for key in keys if key in known}
        return {key: (at, figure) for key, (at, _, figure) in found.items() if figure is not None}

    async def _renew(self, key: Key) -> None:
        figure = None
        try:
            async with self._slots:
                began = self._clock.monotonic()
                try:
                    figure = await self._measure(key)
                except Exception as error:  # noqa: BLE001 - one failed measurement must not affect the others
                    log.info("cannot measure %s: %s", key, error)
                ended = self._clock.monotonic()
            self._known[key] = self._clock.now(), ended + max(self._period, (ended - began) / SHARE), figure
        finally:
            self._running.discard(key)
