"""When a backup is due, and which ones go."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from skiff.node.config import backup_schedule
from skiff.node.config.backup_schedule import BackupSchedule
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.supervisor import periodic_tasks
from skiff.operations.backup_summary import BackupSummary
from skiff.repository import archive, retention
from tests.support.manual_clock import ManualClock

NOW = 1_800_000_000.0
HOUR = 3600.0


@pytest.fixture
def wanted(tmp_path: Path) -> BackupSchedule:
    return BackupSchedule(folder=str(tmp_path), node="a", every_seconds=6 * HOUR, keep=2)


def save(wanted: BackupSchedule, now: float, cluster: str = "ours", *defects: str) -> Path:
    path = backup_schedule.backup_path(wanted, now)
    archive.write_archive(path, {}, BackupSummary(cluster_id=cluster, defects=frozenset(defects)))
    return path


def test_oldest_backups_of_node_are_pruned(wanted: BackupSchedule, tmp_path: Path) -> None:
    others = [
        tmp_path / "notes.tar",
        tmp_path / "skiff-b-20200101T000000Z.tar",
        tmp_path / "skiff-a-20209901T000000Z.tar",
    ]
    for other in others:
        other.touch()
    assert backup_schedule.next_time(wanted, NOW) < NOW, "the first is due at once"
    files = [save(wanted, NOW + hours * HOUR) for hours in (0, 6, 12)]
    assert backup_schedule.next_time(wanted, NOW + 12 * HOUR) == NOW + 18 * HOUR
    for _ in range(2):
        retention.rotate_files(wanted, NOW + 12 * HOUR)
        assert sorted(tmp_path.iterdir()) == sorted([*others, *files[1:]])


@pytest.mark.parametrize("newer", [("other",), ("ours", "empty"), ("ours", "no-quorum")])
def test_worse_backups_only_displace_each_other(wanted: BackupSchedule, tmp_path: Path, newer: tuple[str, ...]) -> None:
    good = [save(wanted, NOW - 3, ""), save(wanted, NOW - 2), save(wanted, NOW - 1)]
    worse = [save(wanted, NOW + number, *newer) for number in range(5)]
    (damaged := backup_schedule.backup_path(wanted, NOW + 9)).touch()
    retention.rotate_files(wanted, NOW + HOUR)
    assert sorted(tmp_path.iterdir()) == [*good, *worse[-2:], damaged]


def test_control_plane_nodes_have_a_schedule_by_default(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path)
    default = BackupSchedule(folder=str(layout.auto_backups), node="a", every_seconds=12 * HOUR, keep=7)
    assert ClusterSettings(node_name="a").backup_schedule(layout) == default
    assert ClusterSettings(node_name="a", default_backups=False).backup_schedule(layout) is None
    assert ClusterSettings(node_name="a", role="worker").backup_schedule(layout) is None


async def test_a_backup_that_fails_is_tried_again_before_the_next_is_due(
    wanted: BackupSchedule, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock, tried = ManualClock(NOW), []

    async def run(_: Layout, *words: str) -> bool:
        tried.append((clock.now() - NOW) / HOUR)
        if len(tried) > 1:
            save(wanted, clock.now())
        return len(tried) > 1

    monkeypatch.setattr(periodic_tasks, "_run_skiff", run)
    working = asyncio.ensure_future(periodic_tasks.back_up(wanted, Layout.of(tmp_path), clock))
    for _ in range(14 * 10):
        await asyncio.sleep(0)
        clock.advance(HOUR / 10)
        await asyncio.sleep(0)
    working.cancel()
    assert tried == pytest.approx([0.0, 0.6, 6.6, 12.6])


async def test_backups_continue_after_clock_correction(
    wanted: BackupSchedule, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ahead = NOW + 365 * 24 * HOUR
    clock, tried = ManualClock(ahead), []
    save(wanted, ahead - 6 * HOUR)

    async def run(_: Layout, *words: str) -> bool:
        tried.append(save(wanted, clock.now()))
        retention.rotate_files(wanted, clock.now())
        return True

    monkeypatch.setattr(periodic_tasks, "_run_skiff", run)
    working = asyncio.ensure_future(periodic_tasks.back_up(wanted, Layout.of(tmp_path), clock))
    await asyncio.sleep(0)
    clock.set(NOW)
    for _ in range(8):
        clock.advance(HOUR)
        await asyncio.sleep(0)
    working.cancel()
    assert tried == [backup_schedule.backup_path(wanted, time) for time in (ahead, NOW + HOUR, NOW + 7 * HOUR)]
    assert all(path.exists() for path in tried), "those of the wrong time do not push out the new ones"


@pytest.mark.parametrize("delay", [0, 600])
async def test_a_backup_that_a_suspension_or_clock_step_has_skipped_runs_at_once(
    wanted: BackupSchedule, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, delay: float
) -> None:
    """Until then, `skiff status` fails because it is overdue."""
    clock = ManualClock(NOW)

    async def run(_: Layout, *words: str) -> bool:
        return save(wanted, clock.now()).exists()

    monkeypatch.setattr(periodic_tasks, "_run_skiff", run)
    working = asyncio.ensure_future(periodic_tasks.back_up(wanted, Layout.of(tmp_path), clock, delay))
    await asyncio.sleep(0)
    for days in (1, 2):
        clock.set(NOW + days * 24 * HOUR)
        clock.advance(30)
        await asyncio.sleep(0)
        assert backup_schedule.backup_path(wanted, clock.now()).exists()
    working.cancel()
