"""When further workers are started."""

import asyncio
import errno
import os
import subprocess

import pytest

from apiserver import workers
from component_base import processes
from component_base.tasks import FIRST_DELAY, spawn
from tests.manual_clock import ManualClock
from tests.waiting import until

OWN = os.getpid()


class Host:
    """Workers on so many cores. The process id of a further one is its negative index."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, cores: int) -> None:
        self.clock, self.used = ManualClock(), {OWN: 60.0}
        self.started, self.settled, self.chances = list[int](), [0], list[float]()

        async def run(others: workers.Others, index: int) -> None:
            self.started.append(index)
            others._used[-index] = self.used[-index] = 0.0
            await self.clock.sleep(1e9)

        monkeypatch.setattr(workers.Others, "_run", run)
        monkeypatch.setattr(processes, "cpu_seconds", self.used.__getitem__)
        monkeypatch.setattr(workers, "listening", lambda _: self.settled)
        monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(cores))
        self.keeping = spawn(workers.Others("x", 0, 1, cores, self.clock, self.chances.append).keep(), "keep")

    async def look(self, *busy: int, part: float = 1.0, times: int = 1) -> list[int]:
        """The started workers, after these processes have computed for this part of the time."""
        for _ in range(times):
            await asyncio.sleep(0)
            for pid in busy:
                self.used[pid] += part * workers.LOOK_SECONDS
            self.clock.advance(workers.LOOK_SECONDS)
            for _ in range(5):
                await asyncio.sleep(0)
        return [*self.started]


async def test_reading_the_store_is_no_load(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise each worker that begins would be the reason for one more, up to the last core."""
    host = Host(monkeypatch, 9)
    assert await host.look() == []  # what it computed before the first look was its own start
    assert await host.look(OWN) == [1]
    assert await host.look(OWN, -1, times=2) == [1]
    host.settled.append(1)
    assert await host.look(OWN, -1) == [1]
    assert await host.look(OWN, -1) == [1, 2]
    host.keeping.cancel()


async def test_the_last_core_is_only_for_a_lasting_load(monkeypatch: pytest.MonkeyPatch) -> None:
    host = Host(monkeypatch, 2)
    for _ in range(2):
        assert await host.look(OWN, part=0.6, times=20) == []
        assert await host.look(OWN, times=workers.BUSY_LOOKS - 1) == []
    assert await host.look(OWN) == [1]
    host.keeping.cancel()


async def test_clients_of_the_only_worker_are_not_sent_away(monkeypatch: pytest.MonkeyPatch) -> None:
    host = Host(monkeypatch, 9)
    await host.look(OWN, times=3)
    assert host.chances == [0, 0, workers.LEAVING_CHANCE]
    host.keeping.cancel()


@pytest.mark.odd_objects
async def test_a_worker_that_cannot_be_started_is_tried_again(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, tries = ManualClock(), list[int]()

    def start(self: workers.Others, worker: workers.Worker) -> subprocess.Popen[bytes]:
        tries.append(worker.index)
        if len(tries) == 1:
            raise OSError(errno.ENOMEM, "no memory")
        return subprocess.Popen(["sleep", "60"])

    monkeypatch.setattr(workers.Others, "_start", start)
    keeping = spawn(workers.Others("x", 0, 2, 2, clock, print).keep(), "keep")
    await until(lambda: tries)
    clock.advance(FIRST_DELAY)
    await until(lambda: len(tries) == 2)
    keeping.cancel()
    await asyncio.wait([keeping])
