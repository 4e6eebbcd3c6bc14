"""A failover takes the newest copy that really exists, whatever the record says."""

import re
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from contracts.backup_manifests import Manifest
from contracts.volume_records import DiskReport, LastBackup, Replica
from skiff.errors import CommandError
from skiff.repository.records import Record
from skiff.repository.repository import Backups, Repository
from skiff.repository.restic import RepositoryAccess
from skiff.volumes import node_loss
from skiff.volumes.agent.volumes import Inventory
from tests.unit.skiff.backup.fakes import manifest, saved_volume
from tests.unit.skiff.volumes.fake_cluster import NAMES, FakeCluster


def backup(sequence: int, time: float, consistency: str = "consistent") -> Manifest:
    volumes = [saved_volume(name, consistency=consistency) for name in NAMES]
    return manifest(sequence, *volumes, time=time, repository="/nas")


def repository(monkeypatch: pytest.MonkeyPatch, found: list[Manifest] | CommandError, known: Manifest) -> Backups:
    def snapshots() -> list[object]:
        if isinstance(found, CommandError):
            raise found
        return [{"id": m.id, "tags": Record(cluster_id="ours", sequence=m.sequence, manifest=m).tags()} for m in found]

    monkeypatch.setattr(Repository, "restic", lambda *_: Mock(snapshots=snapshots, unreadable_snapshots=[]))
    return Backups([RepositoryAccess("/nas", "secret")], print, [known])


@pytest.mark.parametrize(
    ("found", "replicated", "expected"),
    [
        ([backup(2, 200)], 100, "backup"),
        ([backup(2, 200)], 300, "the replica"),
        ([backup(2, 200, "inconsistent")], 100, "the replica"),
        ([backup(1, 50)], 100, "the replica"),
        ([], 100, "the replica"),
        (CommandError("the repository was on the lost node"), 100, "the replica"),
    ],
)
async def test_the_newest_copy(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch, found: list[Manifest], replicated: int, expected: str
) -> None:
    fake.set_record("pvc-1", replica=Replica("b", 100), backup=LastBackup(200, "", 200, sequence=2))
    agent = Mock(call=AsyncMock(return_value=Inventory(DiskReport(copies=(f"replica.0.{replicated}000",)), "/", ())))
    monkeypatch.setattr(fake, "agent", lambda *_: nullcontext(agent))
    recovery = await node_loss.plan_recovery(fake, [fake.volume()], repository(monkeypatch, found, backup(2, 200)), "")
    assert f"from {expected}" in recovery.description
    assert ("newer: backup" in recovery.description) == (expected != "backup" and replicated < 200)


@pytest.mark.parametrize(("concurrent_from", "expected"), [(1, 0), (2, 1)])
async def test_a_slow_backup_does_not_pass_for_newer_than_one_that_overtook_it(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch, concurrent_from: int, expected: int
) -> None:
    fast = manifest(1, saved_volume("pvc-1", nodeTime=200))
    slow = manifest(2, saved_volume("pvc-1", nodeTime=100), concurrentFrom=concurrent_from)
    recovery = await node_loss.plan_recovery(fake, [fake.volume()], repository(monkeypatch, [fast, slow], slow), "")
    assert recovery.spec.volumes[0].snapshot == (fast, slow)[expected].id


async def test_a_recorded_backup_is_not_passed_over(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(CommandError, match="has vanished"):
        await node_loss.plan_recovery(
            fake, [fake.volume()], repository(monkeypatch, [backup(1, 50)], backup(2, 200)), ""
        )


async def test_the_advised_flags_select_the_flawed_and_the_good_backup(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = [backup(2, 114, "inconsistent"), backup(1, 101)]
    backups = repository(monkeypatch, found, found[0])
    with pytest.raises(CommandError, match="worse than an older one") as refusal:
        await node_loss.plan_recovery(fake, [fake.volume()], backups, "")
    for copy, expected in zip(re.findall(r"--use shop/pvc-1=(\w+)", str(refusal.value)), found, strict=True):
        recovery = await node_loss.plan_recovery(fake, [fake.volume()], backups, "", requested=copy)
        assert recovery.spec.volumes[0].snapshot == expected.id
