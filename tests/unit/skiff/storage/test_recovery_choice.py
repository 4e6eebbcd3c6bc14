"""A failover takes the newest copy that really exists, whatever the record says."""

import re
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from contracts.volume_records import DiskReport, LastBackup, Replica, VolumeRecord
from skiff.backup.catalog import NodeBackup, VolumeBackup, find_backup_by_id
from skiff.errors import CommandError
from skiff.storage import node_loss
from skiff.storage.claim_restore import _ClaimRestore
from skiff.storage.placement import Placement
from skiff.storage.volume_backups import FoundBackup


def backups(time: float) -> list[FoundBackup]:
    return [FoundBackup(NodeBackup(id="1", node="a", cluster_id="", time=time, volumes_snapshot="2"), "")]


@pytest.mark.parametrize(
    ("found", "replicated", "expected"),
    [
        (backups(200), 100, "backup"),
        (backups(200), 300, "replica"),
        (backups(50), 100, "replica"),
        ([], 100, "replica"),
        (CommandError("the repository was on the lost node"), 100, "replica"),
    ],
)
async def test_the_newest_copy(monkeypatch: pytest.MonkeyPatch, found: object, replicated: int, expected: str) -> None:
    volume = Mock(node="a", record=VolumeRecord(replica=Replica("b", 100), backup=LastBackup(200, "", 200)))
    monkeypatch.setattr(Placement, "read", AsyncMock(return_value=Mock(candidates=lambda _: ["b"], nodes={"b": {}})))
    agent = Mock(call=AsyncMock(return_value=Mock(report=DiskReport(copies=(f"replica.0.{replicated}000",)))))
    cluster = Mock(agent=lambda *_: nullcontext(agent), clock=Mock(now=lambda: 400))
    recovery = await node_loss.plan_recovery(cluster, [volume], Mock(find=AsyncMock(side_effect=[found])), "")
    assert f"from its {expected}" in recovery.description
    assert ("a newer backup" in recovery.description) == (expected == "replica" and replicated < 200)


async def test_a_restore_does_not_pass_over_a_recorded_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    volume = Mock(record=VolumeRecord(backup=LastBackup(200, "", 200)))
    target = Mock(volume=volume, saved=Mock(source=volume))
    restore = _ClaimRestore(Mock(), Mock(options=Mock(snapshot=""), backups=[]))
    monkeypatch.setattr(restore._repositories, "find", AsyncMock(side_effect=[backups(200.5), backups(50)]))
    assert (await restore._choose_backup(target)).backup.time == 200.5
    with pytest.raises(CommandError, match="a newer backup"):
        await restore._choose_backup(target)


async def test_the_advised_snapshots_select_the_good_and_the_flawed_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    def of_worker(time: int, defect: str) -> FoundBackup:
        stored = {"pv": VolumeBackup(snapshot="1", defect=defect)}
        return FoundBackup(NodeBackup(id=f"w{time}", node="w", cluster_id="c", time=time, stored=stored), "w")

    found = [of_worker(101, ""), of_worker(114, "partial")]
    listed = [NodeBackup(id=f"a{t}", node="a", cluster_id="c", time=t, has_datastore=True) for t in (50, 100, 113)]
    volume = Mock(record=VolumeRecord(), body={"metadata": {}})
    volume.name = "pv"
    target = Mock(volume=volume, saved=Mock(source=volume))
    context = Mock(options=Mock(snapshot=""), backups=listed[:2], source=listed[1])
    restore = _ClaimRestore(Mock(), context)
    monkeypatch.setattr(restore._repositories, "find", AsyncMock(return_value=found))
    with pytest.raises(CommandError, match=r"--snapshot a100`; the newest, .* on node w "):
        await restore._choose_backup(target)
    context.backups = listed
    with pytest.raises(CommandError, match="marked partial") as refusal:
        await restore._choose_backup(target)
    for snapshot, expected in zip(re.findall(r"--snapshot (\w+)", str(refusal.value)), found, strict=True):
        context.options.snapshot, context.source = snapshot, find_backup_by_id(listed, snapshot)
        assert await restore._choose_backup(target) is expected


async def test_a_snapshot_does_not_select_the_stale_copy_of_a_former_node(monkeypatch: pytest.MonkeyPatch) -> None:
    def of_worker(node: str, generation: int, time: int) -> FoundBackup:
        stored = {"pv": VolumeBackup(snapshot="1", generation=generation)}
        return FoundBackup(NodeBackup(node=node, cluster_id="c", time=time, stored=stored), node)

    stale, current = of_worker("former", 0, 100), of_worker("current", 1, 105)
    volume = Mock(body={"metadata": {"annotations": VolumeRecord(1).annotations()}})
    volume.name = "pv"
    target = Mock(volume=volume, saved=Mock(source=volume))
    restore = _ClaimRestore(Mock(), Mock(source=NodeBackup(node="a", cluster_id="c", time=100)))
    monkeypatch.setattr(restore._repositories, "find", AsyncMock(side_effect=[[stale, current], [stale]]))
    assert await restore._choose_backup(target) is current
    assert await restore._choose_backup(target) is stale, "the volume may have moved just before"
