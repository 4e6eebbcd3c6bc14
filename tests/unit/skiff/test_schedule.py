"""When a backup is due, and which ones go."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from skiff.cluster import errands, schedule
from skiff.cluster.schedule import Backups
from skiff.cluster.settings import Layout
from tests.manual_clock import ManualClock

NOW = 1_800_000_000.0
HOUR = 3600.0


@pytest.fixture
def wanted(tmp_path: Path) -> Backups:
    return Backups(folder=str(tmp_path), node="a", every_seconds=6 * HOUR, keep=2)


def save(wanted: Backups, now: float) -> Path:
    path = schedule.file_for(wanted, now)
    path.touch()
    return path


def test_the_oldest_of_this_node_go(wanted: Backups, tmp_path: Path) -> None:
    others = [
        tmp_path / "notes.tar",
        tmp_path / "skiff-b-20200101T000000Z.tar",
        tmp_path / "skiff-a-20209901T000000Z.tar",
    ]
    for other in others:
        other.touch()
    assert schedule.next_time(wanted) < NOW, "the first is due at once"
    files = [save(wanted, NOW + hours * HOUR) for hours in (0, 6, 12)]
    assert schedule.next_time(wanted) == NOW + 18 * HOUR
    for _ in range(2):
        schedule.drop_oldest(wanted)
        assert sorted(tmp_path.iterdir()) == sorted([*others, *files[1:]])


async def test_a_backup_that_fails_is_tried_again_before_the_next_is_due(
    wanted: Backups, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock, tried = ManualClock(NOW), []

    async def run(_: Layout, *words: str) -> bool:
        tried.append((clock.now() - NOW) / HOUR)
        if len(tried) > 1:
            save(wanted, clock.now())
        return len(tried) > 1

    monkeypatch.setattr(errands, "_run", run)
    working = asyncio.ensure_future(errands.back_up(wanted, Layout.of(tmp_path), clock))
    for _ in range(14 * 10):
        await asyncio.sleep(0)
        clock.advance(HOUR / 10)
        await asyncio.sleep(0)
    working.cancel()
    assert tried == pytest.approx([0.0, 0.6, 6.6, 12.6])
