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
MAX_CONCURRENT = 4
#: How long a caller waits for a key's first measurement; most finish at once.
FIRST_WAIT_SECONDS = 0.2
#: A measurement takes at most this share of the time.
MAX_DUTY_CYCLE = 0.1


class MeasurementCache(Generic[Key, Measurement]):
    """A per-key cache of slow measurements, refreshed in the background."""

    def __init__(self, measure: Callable[[Key], Awaitable[Measurement | None]], clock: Clock, period: float) -> None:
        """Creates a cache that calls `measure` for each key at most once every `period` seconds."""
        self._measure = measure
        self._clock = clock
        self._period = period
        #: By key: (Unix time of the measurement, monotonic time of the next refresh, value).
        self._entries: dict[Key, tuple[float, float, Measurement | None]] = {}
        self._running: set[Key] = set()
        self._slots = asyncio.Semaphore(MAX_CONCURRENT)

    async def get_many(self, keys: Collection[Key]) -> dict[Key, tuple[float, Measurement]]:
        """Returns (Unix time, value) by key, and starts due refreshes. Keys without a measurement are omitted."""
        now = self._clock.monotonic()
        entries = self._entries
        due = [key for key in keys if key not in self._running and (key not in entries or entries[key][1] <= now)]
        self._running.update(due)
        tasks = {key: spawn(self._refresh(key), f"measuring {key}") for key in due}
        if initial_tasks := [task for key, task in tasks.items() if key not in entries]:
            await asyncio.wait(initial_tasks, timeout=FIRST_WAIT_SECONDS)
        for key in [
            key
            for key, (_, refresh_at, _) in entries.items()
            if now - refresh_at > 10 * self._period and key not in keys
        ]:
            del entries[key]  # not requested for a long time
        cached = {key: entries[key] for key in keys if key in entries}
        return {key: (measured_at, value) for key, (measured_at, _, value) in cached.items() if value is not None}

    async def _refresh(self, key: Key) -> None:
        value = None
        try:
            async with self._slots:
                started_at = self._clock.monotonic()
                try:
                    value = await self._measure(key)
                except Exception as error:  # noqa: BLE001 - one failed measurement must not affect the others
                    log.info("cannot measure %s: %s", key, error)
                finished_at = self._clock.monotonic()
            self._entries[key] = (
                self._clock.now(),
                finished_at + max(self._period, (finished_at - started_at) / MAX_DUTY_CYCLE),
                value,
            )
        finally:
            self._running.discard(key)
