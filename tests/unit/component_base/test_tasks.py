"""Work on other threads, also when its caller is cancelled, and the privileges of a service process."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import threading

import pytest

from component_base.tasks import for_each_concurrently, restart_on_failure, to_thread_shielded, wait_for_clock_jump
from tests.support.manual_clock import ManualClock


async def test_cancellation_waits_for_thread() -> None:
    begun, may_end, ended = threading.Event(), threading.Event(), []

    def work() -> None:
        begun.set()
        may_end.wait(30)
        ended.append("thread")

    async def caller() -> None:
        try:
            await to_thread_shielded(work)
        finally:
            ended.append("caller")

    task = asyncio.ensure_future(caller())
    await asyncio.to_thread(begun.wait, 30)
    task.cancel()
    for _ in range(5):
        await asyncio.sleep(0)
    may_end.set()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert ended == ["thread", "caller"]


async def test_results_and_errors_come_back() -> None:
    assert await to_thread_shielded(int, "7") == 7
    with pytest.raises(ValueError, match="invalid literal"):
        await to_thread_shielded(int, "x")


@pytest.mark.odd_objects
async def test_a_part_of_a_service_that_fails_begins_again() -> None:
    clock, lives = ManualClock(), []

    async def work() -> None:
        lives.append(clock.monotonic())
        raise KeyError("odd")

    task = asyncio.ensure_future(restart_on_failure(work, "part", clock))
    for _ in range(8):
        await asyncio.sleep(0)
        clock.advance(1)
    task.cancel()
    assert lives == [0, 1, 3, 7]


def test_a_service_may_open_as_many_files_as_the_host_lets_it() -> None:
    program = """
import resource
from component_base.tasks import run_service

most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
resource.setrlimit(resource.RLIMIT_NOFILE, (64, most))

async def main(stop):
    print(resource.getrlimit(resource.RLIMIT_NOFILE)[0] == most > 64)

run_service(main)
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout == "True\n"


@pytest.mark.parametrize("seconds", [8 * 3600, -3600])
async def test_a_clock_that_was_set_is_noticed(seconds: float) -> None:
    """A host that has slept sees the same: its monotonic clock stood still."""
    clock = ManualClock()
    noticing = asyncio.ensure_future(wait_for_clock_jump(clock))
    for _ in range(100):
        await asyncio.sleep(0)
        clock.advance(60)
    assert not noticing.done()
    clock.set(clock.now() + seconds)
    clock.advance(60)
    await asyncio.wait_for(noticing, 10)


async def test_failure_finishes_started_items_and_starts_no_more() -> None:
    done: list[int] = []

    async def work(number: int) -> None:
        for _ in range(20 if number == 0 else 1):
            await asyncio.sleep(0)
        if number == 3:
            raise OSError("refused")
        done.append(number)

    with pytest.raises(OSError, match="refused"):
        await for_each_concurrently(range(10), work, 2)
    assert done == [1, 2, 0], "a slow one keeps no other waiting"
