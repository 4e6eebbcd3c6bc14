"""After random file operations, a replica and a backup equal the volume at the pause. REPLICA_SEEDS runs more."""

import asyncio
import os
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from component_base import fanotify
from skiff.backup.capture import changes, pause, scan, tracker
from skiff.backup.capture.changes import FILES, SpaceBudget, StagedChanges
from skiff.volumes import copying
from skiff.volumes.agent import outgoing_delta
from skiff.volumes.agent.delta_sender import DeltaSender
from tests.support.file_operations import RandomApplication, overwrite
from tests.support.local_transfers import SETTLE_SECONDS, LocalTransfers
from tests.support.loop_disks import LoopDisk
from tests.support.storage_agents import copy_tree, describe_tree

pytestmark = pytest.mark.root
SEEDS = range(int(os.environ.get("REPLICA_SEEDS", "4")))
#: Files change after their scan, and after they were announced.
RACING_CALLS = DeltaSender.plan_delta, DeltaSender.send_blocks


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalTransfers]:
    with closing(LoopDisk(tmp_path / "disk", os.environ.get("REPLICA_FILESYSTEM", "ext4"))) as disk:
        site = LocalTransfers(disk.path, monkeypatch)
        (site.live / "kept").touch()
        yield site


def write_around_pauses(site: LocalTransfers, application: RandomApplication) -> list[object]:
    """Returns a list that gets the volume's state at each pause."""
    states: list[object] = []

    def before() -> None:
        application.run(12)
        time.sleep(2 * SETTLE_SECONDS)  # or else recent timestamps would cover for other faults

    def after() -> None:
        states.append(describe_tree(site.live))
        application.run(5)

    site.pods.before, site.pods.after = before, after
    return states


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
async def test_a_replica(site: LocalTransfers, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outgoing_delta, "MAX_ITEMS", (4, 1000)[seed % 2])
    monkeypatch.setattr(copying, "MIN_ROUND_SECONDS", 0)
    monkeypatch.setattr(copying, "MAX_LIVE_ROUNDS", 2 if seed % 4 in (0, 3) else 1)
    with closing(RandomApplication(site.live, seed)) as application:
        states = write_around_pauses(site, application)
        site.before_call = lambda method: application.run(seed % 3 if method in RACING_CALLS else 0)
        for cycle in range(5):
            application.run(10 if cycle else 60)
            await asyncio.sleep(2 * SETTLE_SECONDS)
            with site.transfer() as copy:  # an interrupted one
                await (copy.copy_live() if cycle == seed % 5 else asyncio.sleep(0))
            earlier = describe_tree(site.replica) if cycle else None
            with site.transfer() as copy:
                await copy.copy_live()
                overwrite(site.live / "kept", cycle, b"x")
                await copy.finish_running()
                assert not earlier or describe_tree(site.replica) == earlier
                await copy.seal({"pvc-1": 0})
            assert describe_tree(site.replica) == states[-1]
            assert (site.pods.pauses, copy.outcomes["pvc-1"].difference) == (cycle + 1, "")


def begin_backup(
    site: LocalTransfers, name: str = "copy", excluded: tuple[str, ...] = ()
) -> tuple[Path, StagedChanges]:
    """Makes the live copy, with cp in the place of restic."""
    time.sleep(2 * SETTLE_SECONDS)
    before, copy = scan.scan(site.live, site.pods.mapped_inodes(), excluded=excluded), site.live.with_name(name)
    copy_tree(site.live, copy)
    copied = {path: entry for path, entry in before.entries.items() if not before.window.covers(entry)}
    return copy, StagedChanges(site.live, copied, copy.with_suffix(".staged"), SpaceBudget(copy), excluded)


def restore(copy: Path, staged: StagedChanges) -> object:
    assert not changes.merge(copy, staged.directory, {}, {})
    return describe_tree(staged.directory / FILES)


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_a_backup(site: LocalTransfers, seed: int) -> None:
    with closing(RandomApplication(site.live, seed)) as application:
        states = write_around_pauses(site, application)
        application.run(60)
        for cycle in range(5):
            copy, staged = begin_backup(site, str(cycle))
            application.run(5)
            pause.capture([staged], site.pods.find)
            assert restore(copy, staged) == states[-1]
            assert site.pods.pauses == cycle + 1, "no change was found only afterwards"


@pytest.mark.parametrize("fault", ["", "too many files change", "cannot be watched", "without a notification"])
def test_a_pause_scans_only_if_notifications_fail(
    site: LocalTransfers, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    monkeypatch.setattr(tracker, "scan", scans := Mock(wraps=scan.scan))
    if fault == "too many files change":
        monkeypatch.setattr(fanotify, "MAX_CHANGES", 0)
    elif fault == "cannot be watched":
        monkeypatch.setattr(fanotify, "LOCAL_FILESYSTEMS", ())
    elif fault:
        monkeypatch.setattr(fanotify.FilesystemWatch, "_parse", Mock())
    copy, staged = begin_backup(site)

    def write_late() -> None:
        overwrite(site.live / "kept", 0, b"late")
        scans.reset_mock()

    site.pods.before = write_late
    pause.capture([staged], site.pods.find, on_fallback := Mock())
    assert restore(copy, staged) == describe_tree(site.live)
    assert scans.called == on_fallback.called == bool(fault)
    assert fault in str(on_fallback.call_args)


def test_an_excluded_directory_is_not_entered_after_a_notification(site: LocalTransfers) -> None:
    (site.live / "cache").mkdir()
    _, staged = begin_backup(site, excluded=("cache", "new/cache"))

    def create_directories() -> None:
        for path in ("cache/a", "new/cache/b"):
            (site.live / path).mkdir(parents=True)

    site.pods.before = create_directories
    pause.capture([staged], site.pods.find)
    assert set(staged.captured.entries) == {"", "kept", "cache", "new", "new/cache"}


@pytest.mark.parametrize("min_watched", [0, 5000])
def test_files_in_an_excluded_directory_are_no_change(
    site: LocalTransfers, monkeypatch: pytest.MonkeyPatch, min_watched: int
) -> None:
    monkeypatch.setattr(pause, "MIN_WATCHED_ENTRIES", min_watched)
    (site.live / "cache").mkdir()
    _, staged = begin_backup(site, excluded=("cache",))
    before, update = scan.scan(site.live, frozenset(), excluded=("cache",)), staged.update

    def write_and_update(current: scan.Scan, check_time: Callable[[], None]) -> bool:
        time.sleep(SETTLE_SECONDS)
        (site.live / "cache" / os.urandom(4).hex()).touch()
        return update(current, check_time)

    monkeypatch.setattr(staged, "update", write_and_update)
    pause.capture([staged], site.pods.find)
    assert (before.is_unchanged_until(staged.captured), site.pods.pauses) == (True, 1)
