import asyncio

import pytest

from component_base.metrics_text import render_registered
from kubeclient.workqueue import WorkQueue
from tests.support.manual_clock import ManualClock


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def queue(clock: ManualClock) -> WorkQueue[str]:
    return WorkQueue("things", clock)


async def settle() -> None:
    for _ in range(5):
        await asyncio.sleep(0)


async def test_keys_are_deduplicated(queue: WorkQueue[str]) -> None:
    for _ in range(3):
        queue.add("a")
    queue.add("b")
    assert [await queue.get(), await queue.get()] == ["a", "b"]
    assert len(queue) == 0


async def test_a_key_in_work_comes_again_only_when_done(queue: WorkQueue[str]) -> None:
    queue.add("a")
    assert await queue.get() == "a"
    queue.add("a")
    assert len(queue) == 0, "nobody else may have it now"
    queue.done("a")
    assert await queue.get() == "a"
    queue.done("a")
    assert len(queue) == 0


async def test_the_shortest_of_several_waits_counts(queue: WorkQueue[str], clock: ManualClock) -> None:
    queue.add_after("a", 60)
    queue.add_after("a", 5)
    queue.add_after("a", 30)
    await settle()
    clock.advance(5)
    await settle()
    assert await queue.get() == "a"
    queue.done("a")
    clock.advance(60)
    await settle()
    assert len(queue) == 0, "the longer waits are void"


async def test_failures_wait_longer_each_time_until_forgotten(queue: WorkQueue[str], clock: ManualClock) -> None:
    waits = []
    for turn in range(5):
        if turn == 4:
            queue.forget("a")
        queue.add_rate_limited("a")
        before = clock.monotonic()
        while not len(queue):
            await settle()
            clock.advance(0.0005)
            await settle()
        waits.append(round(clock.monotonic() - before, 3))
        queue.done(await queue.get())
    assert waits == pytest.approx([0.005, 0.01, 0.02, 0.04, 0.005], abs=0.002)


async def test_a_queue_that_is_shut_down_takes_no_keys(queue: WorkQueue[str]) -> None:
    queue.shut_down()
    queue.add("late")
    assert len(queue) == 0


async def test_depth_and_latency_metrics(clock: ManualClock) -> None:
    def shown(sample: str) -> list[float]:
        return [
            float(line.split()[-1])
            for line in render_registered().splitlines()
            if line.startswith(f"workqueue_{sample}")
        ]

    queue = WorkQueue[str]("measured", clock)
    for key in ("a", "b"):
        queue.add(key)
    assert shown('depth{name="measured"}') == shown('adds_total{name="measured"}') == [2]
    clock.advance(3)
    key = await queue.get()
    clock.advance(5)
    queue.add_rate_limited(key)
    queue.done(key)
    assert shown('depth{name="measured"}') == shown('retries_total{name="measured"}') == [1]
    assert shown('queue_duration_seconds_sum{name="measured"}') == [3]
    assert shown('work_duration_seconds_sum{name="measured"}') == [5]
