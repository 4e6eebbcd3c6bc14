"""The cluster's clock: when sleeping tasks wake, and which waits are appointments."""

from __future__ import annotations

import asyncio
import gc

from component_base.tasks import spawn
from simcluster.clock import PERIODIC_THRESHOLD, ClusterClock


async def run_ready_tasks() -> None:
    for _ in range(5):
        await asyncio.sleep(0)


async def test_clock_jump_wakes_sleepers() -> None:
    clock = ClusterClock(asyncio.get_running_loop())
    before, sleeper = clock.now(), spawn(clock.sleep(3600), "sleeper")
    await run_ready_tasks()
    clock.shift(3600)
    await run_ready_tasks()
    assert not sleeper.done()
    assert clock.now() - before >= 3600
    clock.fire_timers()
    await run_ready_tasks()
    assert sleeper.done()


async def test_periodic_polls_are_not_deadlines() -> None:
    clock = ClusterClock(asyncio.get_running_loop())
    for _ in range(PERIODIC_THRESHOLD):
        spawn(clock.sleep(5.0), "look")
        await run_ready_tasks()
        clock.shift(5.0)
        clock.fire_timers()
        await run_ready_tasks()
    looking = spawn(clock.sleep(5.0), "look")
    await run_ready_tasks()
    assert clock.seconds_to_next_deadline() == float("inf")
    meeting = spawn(clock.sleep_exactly(5.0), "meeting")
    await run_ready_tasks()
    assert 4.0 < clock.seconds_to_next_deadline() <= 5.0
    for task in (looking, meeting):
        task.cancel()


async def test_cancelled_sleep_removes_deadline() -> None:
    clock = ClusterClock(asyncio.get_running_loop())
    task = spawn(clock.sleep_exactly(7.0), "meeting")
    await run_ready_tasks()
    task.cancel()
    await run_ready_tasks()
    assert clock.seconds_to_next_deadline() == float("inf")


async def test_expired_deadlines_leave_no_state() -> None:
    def waits() -> int:
        return sum(type(obj) is asyncio.Future for obj in gc.get_objects())

    clock, before = ClusterClock(asyncio.get_running_loop()), waits()
    for _ in range(20):
        spawn(clock.sleep_exactly(5.0), "meeting")
        await run_ready_tasks()
        clock.shift(5.0)
        clock.fire_timers()
        await run_ready_tasks()
    assert waits() - before < 5
