"""Memory that Python has freed returns to the system; otherwise glibc would keep it between blocks still in use."""

from __future__ import annotations

import subprocess
import sys
from contextlib import suppress
from unittest.mock import AsyncMock, Mock

import pytest

from component_base import free_memory

PROGRAM = """
import asyncio
import gc
from pathlib import Path
from component_base import free_memory
from component_base.clock import SystemClock
from component_base.tasks import run_service

free_memory.CHECK_INTERVAL_SECONDS = 0.001


def resident():
    return int(Path("/proc/self/statm").read_text().split()[1]) * 4096


async def returned(before, seconds_worked):
    looks = iter(seconds_worked)
    giving = asyncio.ensure_future(free_memory.release_memory_periodically(SystemClock(), lambda: next(looks)))
    await asyncio.wait([giving])  # it ends with the last number
    return before - resident()


async def between_blocks():
    blocks = [bytes([1]) * 3000 for _ in range(40_000)]
    kept = blocks[::40]
    del blocks
    return await returned(resident(), [5.0])


async def ten_minutes_later():
    blocks = [bytes([1]) * 3000 for _ in range(40_000)]
    kept = blocks[::40]

    def looks():
        for minute in range(12):
            if minute == 10:
                blocks.clear()
            yield 5.0

    return await returned(resident(), looks())


async def garbage():
    gc.collect()
    gc.disable()
    for _ in range(40_000):
        circle = [bytes([1]) * 3000]
        circle.append(circle)
    return await returned(resident(), [5.0, 5.5, 5.5])


async def cached():
    cache = bytearray(b"1" * 50_000_000)
    before = resident()
    free_memory.clear_when_idle(cache.clear)
    return await returned(before, [5.0, 5.5, 5.5])


def work():
    blocks = [bytes([1]) * 3000 for _ in range(15_000)]


async def of_threads():
    large = bytes([1]) * 30_000_000  # from now on, glibc keeps up to 60 MB at the end of each heap
    del large
    before = resident()
    await asyncio.to_thread(work)
    return 45_000_000 + await returned(before, [5.0])


async def main(stop):
    print(await {}())

run_service(main)
"""


def returned(case: str) -> int:
    """The number of bytes that returned."""
    program = PROGRAM.replace("{}", case)
    return int(subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout)


@pytest.mark.slow
def test_fragmented_memory_is_released() -> None:
    assert returned("between_blocks") > 60_000_000, "of 120 MB nearly all was freed"


@pytest.mark.slow
def test_memory_is_released_after_second_compaction() -> None:
    assert returned("ten_minutes_later") > 60_000_000, "of 120 MB nearly all was freed"


def test_garbage_is_found_once_the_process_is_at_rest() -> None:
    assert returned("garbage") > 100_000_000, "of 120 MB"


@pytest.mark.slow
def test_caches_are_emptied_once_the_process_is_at_rest() -> None:
    assert returned("cached") > 40_000_000, "of 50 MB"


@pytest.mark.slow
def test_thread_memory_is_released() -> None:
    assert returned("of_threads") > 35_000_000, "of 45 MB"


@pytest.mark.parametrize(
    ("cpu_seconds_by_minute", "minutes"),
    [
        ([2.0] * 12, [5, 10]),
        ([0.125] * 25, [10, 20]),
        ([0.03125] * 70, [32, 64]),
        ([0.0] * 70, []),
        ([30.0] * 12, []),
        ([30.0, 30.0, 2.0, 2.0], [3]),
        ([2.0, 0.1, 0.1], [2]),
    ],
)
async def test_caches_and_garbage_go_unless_the_load_is_heavy(cpu_seconds_by_minute, minutes, monkeypatch):
    clock = Mock(sleep=AsyncMock(side_effect=cpu_seconds_by_minute))
    cleared, collected = [], []
    monkeypatch.setattr(free_memory, "clear_caches", lambda: cleared.append(clock.sleep.await_count))
    monkeypatch.setattr(free_memory, "gc", Mock(collect=lambda: collected.append(clock.sleep.await_count)))
    with suppress(StopAsyncIteration):
        await free_memory.release_memory_periodically(
            clock, lambda: sum(cpu_seconds_by_minute[: clock.sleep.await_count])
        )
    assert cleared == collected == minutes


async def test_a_slow_collection_does_not_cause_the_next(monkeypatch):
    clock = Mock(sleep=AsyncMock(side_effect=[None] * 60))
    collector = Mock()
    monkeypatch.setattr(free_memory, "gc", collector)
    with suppress(StopAsyncIteration):
        await free_memory.release_memory_periodically(clock, lambda: 5.0 + 2.0 * collector.collect.call_count)
    assert collector.collect.call_count == 1
