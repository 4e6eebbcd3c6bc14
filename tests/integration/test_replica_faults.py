"""The destination loses power, or its disk fills up, at each system call that writes during an update.

It must then promote both volumes of a group by itself, as of one moment.
"""

import asyncio
import os
import shutil
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from component_base.durability import sync_filesystem
from contracts.volume_records import VolumeRecord
from skiff.errors import CommandError
from skiff.operations.protocol import METHODS
from skiff.volumes import node_loss
from skiff.volumes.agent.volumes import NodeVolumes, Session
from tests.support.file_operations import ACL, overwrite
from tests.support.local_transfers import SETTLE_SECONDS, LocalTransfers
from tests.support.loop_disks import LoopDisk
from tests.support.storage_agents import copy_tree, describe_tree

pytestmark = [pytest.mark.slow, pytest.mark.root, pytest.mark.timeout(1800)]
VOLUMES = "pvc-1", "pvc-2"
STEPS = (
    "pwrite",
    "ftruncate",
    "posix_fallocate",
    "link",
    "unlink",
    "mkdir",
    "rmdir",
    "replace",
    "fsync",
    "utime",
    "setxattr",
)


def create(first: Path, second: Path) -> None:
    for directory in ("renamed", "replaced/inner"):
        (first / directory).mkdir(parents=True)
    for path in (first / "database", first / "renamed/file", second / "log"):
        path.write_bytes(os.urandom(300_000))


def change(first: Path, second: Path) -> None:
    for offset, data in ((0, b"start"), (65536, bytes(32768)), (200_000, b"middle")):
        overwrite(first / "database", offset, data)
    os.truncate(first / "database", 280_000)
    os.setxattr(first / "database", "system.posix_acl_access", ACL)
    (first / "renamed").rename(first / "moved")
    os.link(first / "database", first / "moved/link")
    shutil.rmtree(first / "replaced")
    (first / "replaced").write_text("a file")
    overwrite(second / "log", 300_000, os.urandom(40_000))


async def update_with_fault(site: LocalTransfers, step: int, fault: Callable[[], None]) -> tuple[bool, bool]:
    """Returns whether the update had that many steps on the destination, and whether it has succeeded."""
    steps, is_destination, has_succeeded = 0, False, False

    def before_call(method: Callable[..., object]) -> None:
        nonlocal is_destination
        is_destination = "Receiver" in METHODS[method].wire_name

    def call(function: Callable[..., object], *arguments: Any, **keywords: Any) -> object:
        nonlocal steps
        steps += is_destination
        if is_destination and steps == step:
            fault()
        return function(*arguments, **keywords)

    site.before_call = before_call
    with pytest.MonkeyPatch.context() as patch, suppress(OSError, CommandError):
        for name in STEPS:
            patch.setattr(os, name, partial(call, getattr(os, name)))
        has_succeeded = not any((await site.replicate()).gaps.values())
    if steps < step:
        fault()
    return steps >= step, has_succeeded


def fail_over(site: LocalTransfers, disk: LoopDisk, by_agent: bool) -> list[object]:
    """Promotes the replicas that a failover would choose, and returns their contents."""
    with ExitStack() as cleanup:
        agent = NodeVolumes(Session(site.destination.layout, Mock(), cleanup))
        volumes = [Mock(record=VolumeRecord()) for _ in VOLUMES]
        for volume, name in zip(volumes, VOLUMES, strict=True):
            volume.name = name
        chosen = node_loss.choose_replicas(volumes, {name: agent.inspect(name) for name in VOLUMES})
        for name in VOLUMES:
            record = VolumeRecord(1, origin=str(chosen[name]))
            promote = partial(site.destination.copies(name).promote, record, "", 0)
            try:
                if by_agent:
                    agent.lock(name)
                promote()
            except OSError:  # without a single free block, not even the new generation can be recorded
                assert not site.destination.copies(name).live.exists()
                (disk.path / "filler").unlink()
                sync_filesystem(disk.path)
                promote()
    return [describe_tree(site.destination.copies(name).live) for name in VOLUMES]


@pytest.mark.parametrize("stride", [23, pytest.param(1, marks=pytest.mark.long)])
@pytest.mark.parametrize("fault", ["power loss", "power loss after a journal commit", "full disk"])
async def test_a_failover_after_a_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: str, stride: int
) -> None:
    with closing(LoopDisk(tmp_path / "b", megabytes=32)) as disk:
        site = LocalTransfers(tmp_path, monkeypatch, VOLUMES)
        lives = [site.source.copies(name).live for name in VOLUMES]
        create(*lives)
        await site.replicate_idle()
        old = list(map(describe_tree, lives))
        saved = {
            site.source.store.copies: tmp_path / "records",
            site.destination.store.directory: tmp_path / "replicas",
        }
        for original, copy in saved.items():
            copy_tree(original, copy)
        change(*lives)
        await asyncio.sleep(2 * SETTLE_SECONDS)
        new, results = list(map(describe_tree, lives)), ""
        inject = disk.fill if fault == "full disk" else partial(disk.lose_power, "journal" in fault)
        for step in count(1, stride):
            was_reached, has_succeeded = await update_with_fault(site, step, inject)
            if fault != "full disk":
                disk.reboot()
            needs_replay = any(site.destination.copies(name).journal.committed() for name in VOLUMES)
            assert not (needs_replay and fault == "full disk"), "the reserve suffices"
            promoted = fail_over(site, disk, by_agent=step % 2 == 0)
            assert promoted in ([new] if has_succeeded or needs_replay else [old, new]), f"step {step}"
            results += "r" if needs_replay else "n" if promoted == new else "o"
            if not was_reached:
                break
            (disk.path / "filler").unlink(missing_ok=True)
            for original, copy in saved.items():
                shutil.rmtree(original)
                copy_tree(copy, original)
            sync_filesystem(disk.path)
    print(f"{len(results)} steps (old, replayed, new): {results}")
    assert set(results) >= set("on" if fault == "full disk" else "orn")
