"""Slow measurements are made in the background."""

from __future__ import annotations

import asyncio

from component_base.measurement_cache import MeasurementCache
from tests.support.manual_clock import ManualClock


async def test_slow_measurement_returns_last_value_and_timestamp() -> None:
    clock, may_end, count = ManualClock(1000.0), asyncio.Event(), {"quick": 0, "slow": 0}

    async def measure(key: str) -> int:
        if key == "broken":
            raise ZeroDivisionError
        if key == "slow":
            await may_end.wait()
        count[key] += 1
        return count[key]

    figures = MeasurementCache(measure, clock, 10.0)
    keys = ["slow", "broken", "quick"]
    for _ in range(2):
        assert await figures.get_many(keys) == {"quick": (1000.0, 1)}
    clock.advance(20)
    may_end.set()
    assert await figures.get_many(keys) == {"quick": (1000.0, 1)}
    await asyncio.sleep(0.01)
    assert await figures.get_many(keys) == {"slow": (1020.0, 1), "quick": (1020.0, 2)}
    clock.advance(20)
    await figures.get_many(keys)
    await asyncio.sleep(0.01)
    assert await figures.get_many(keys) == {"slow": (1020.0, 1), "quick": (1040.0, 3)}, (
        "it took 20 s, and rests for 200"
    )
