"""When a service polls its sockets instead of sleeping, and when it stops."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import pytest

from component_base.busy_polling import MIN_CONSECUTIVE_REQUESTS, POLL_WINDOW_SECONDS, BusyPoller, has_cpu_to_spare
from tests.manual_clock import ManualClock

ONE, OTHER = object(), object()


class Service:
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.clock, self._looks = ManualClock(), list[None]()
        self._polling = BusyPoller(self.clock.monotonic)
        monkeypatch.setattr(os, "sched_yield", lambda: self._looks.append(None))

    def hears(
        self, count: int, *clients: object, every: float = POLL_WINDOW_SECONDS / 2, is_alone: bool = True
    ) -> None:
        for number in range(count):
            self.clock.advance(every)
            self._polling.on_request(clients[number % len(clients)], is_alone)

    async def looks(self) -> int:
        """How often it polls in ten turns of the event loop."""
        self._looks.clear()
        for _ in range(10):
            await asyncio.sleep(0)
        return len(self._looks)


@pytest.fixture
def service(monkeypatch: pytest.MonkeyPatch) -> Service:
    return Service(monkeypatch)


async def test_busy_polls_for_fast_client_until_it_is_late(service: Service) -> None:
    service.hears(MIN_CONSECUTIVE_REQUESTS, ONE)
    assert await service.looks() == 0
    service.hears(5, ONE)
    assert await service.looks() == 10, "once in a turn, however many requests came"
    service.clock.advance(POLL_WINDOW_SECONDS)
    assert await service.looks() == 0
    service.hears(MIN_CONSECUTIVE_REQUESTS, ONE)
    assert await service.looks() == 0, "the client has to earn it again"


async def test_polling_stops_for_second_client(service: Service) -> None:
    service.hears(2 * MIN_CONSECUTIVE_REQUESTS, ONE)
    service.hears(1, OTHER)
    assert await service.looks() == 0


async def test_slow_clients_several_clients_and_overlapping_requests_never_lead_to_it(service: Service) -> None:
    service.hears(100, ONE, every=1.5 * POLL_WINDOW_SECONDS)
    assert await service.looks() == 0
    service.hears(100, ONE, OTHER)
    assert await service.looks() == 0
    service.hears(100, ONE, is_alone=False)
    assert await service.looks() == 0


@pytest.mark.parametrize(
    ("cpus", "file", "quota", "has"),
    [
        (2, "other.slice/cpu.max", "50000 100000", True),
        (2, "system.slice/skiff.service/cpu.max", "max 100000", True),
        (2, "cpu/cpu.cfs_quota_us", "-1", True),
        (8, "cpu.max", "50000 100000", False),
        (8, "system.slice/cpu.max", "50000 100000", False),
        (8, "cpu/system.slice/skiff.service/cpu.cfs_quota_us", "50000", False),
        (1, "cpu.max", "max 100000", False),
    ],
)
def test_polling_needs_unmetered_cpu(
    cpus: int, file: str, quota: str, has: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(cpus)))
    (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
    (tmp_path / file).write_text(quota)
    (tmp_path / "own").write_text("0::/system.slice/skiff.service\n")
    assert has_cpu_to_spare(tmp_path, tmp_path / "own") is has
