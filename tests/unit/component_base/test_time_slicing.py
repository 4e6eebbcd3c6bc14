"""Long work is split into slices: one slice runs in each turn of the loop, and every task gets its turn."""

from __future__ import annotations

import asyncio

from component_base.time_slicing import next_time_slice


async def worker(name: str, slices: int, said: list[str]) -> None:
    for _ in range(slices):
        await next_time_slice()
        said.append(name)


async def test_one_slice_per_event_loop_iteration() -> None:
    output: list[str] = []
    workers = [asyncio.ensure_future(worker(name, 20, output)) for name in "abcde"]
    most, before = 0, 0
    while not all(worker.done() for worker in workers):
        await asyncio.sleep(0)
        most, before = max(most, len(output) - before), len(output)
    assert most == 1
    assert output[:10] == list("abcde") * 2
    assert len(output) == 100


async def test_cancelled_waiter_does_not_block() -> None:
    output: list[str] = []
    first, second, third = (asyncio.ensure_future(worker(name, 3, output)) for name in "abc")
    await asyncio.sleep(0)
    second.cancel()
    first.cancel()
    await third
    assert output == ["c"] * 3
    await worker("d", 2, output)
    assert output == ["c"] * 3 + ["d"] * 2
