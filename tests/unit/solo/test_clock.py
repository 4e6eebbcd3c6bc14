"""The cluster's clock: when sleeping tasks wake, and which waits are appointments."""

from __future__ import annotations

import asyncio
import gc

from component_base.tasks import spawn
from solo.clock import PERIODIC_THRESHOLD, ClusterClock


async def turns() -> None:
    for _ in range(5):
        await asyncio.sleep(0)


async def test_who_sleeps_wakes_when_the_clock_is_rung_after_a_jump() -> None:
    clock = ClusterClock(asyncio.get_running_loop())
    before, sleeper = clock.now(), spawn(clock.sleep(3600), "sleeper")
    await turns()
    clock.shift(3600)
    await turns()
    assert not sleeper.done()
    assert clock.now() - before >= 3600
    clock.ring()
    await turns()
    assert sleeper.done()


async def test_regular_looks_are_no_appointments() -> None:
    clock = ClusterClock(asyncio.get_running_loop())
    for _ in range(PERIODIC_THRESHOLD):
        spawn(clock.sleep(5.0), "look")
        await turns()
        clock.shift(5.0)
        clock.ring()
        await turns()
    looking = spawn(clock.sleep(5.0), "look")
    await turns()
    assert clock.seconds_to_next_deadline() == float("inf")
    meeting = spawn(clock.sleep_exactly(5.0), "meeting")
    await turns()
    assert 4.0 < clock.seconds_to_next_deadline() <= 5.0
    for task in (looking, meeting):
        task.cancel()


async def test_who_gave_up_has_no_appointment() -> None:
    clock = ClusterClock(asyncio.get_running_loop())
    task = spawn(clock.sleep_exactly(7.0), "meeting")
    await turns()
    task.cancel()
    await turns()
    assert clock.seconds_to_next_deadline() == float("inf")


async def test_appointments_that_are_over_leave_nothing() -> None:
    def waits() -> int:
        return sum(type(one) is asyncio.Future for one in gc.get_objects())

    clock, before = ClusterClock(asyncio.get_running_loop()), waits()
    for _ in range(20):
        spawn(clock.sleep_exactly(5.0), "meeting")
        await turns()
        clock.shift(5.0)
        clock.ring()
        await turns()
    assert waits() - before < 5
