"""A volume from a backup that is not marked consistent waits for its owner."""

from contextlib import suppress
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from msgspec.structs import replace

from contracts.storage_operations import TransferType
from contracts.volume_records import DiskReport, Hold, Repair, VolumeRecord
from controller_manager.addons.storage_operations.copies import StorageNode, with_current_hold
from kubelet.volumes import volume_copies
from kubelet.volumes.local_path_store import DELETED
from kubelet.volumes.persistent_volumes import _check_is_current
from kubelet.volumes.projected_files import VolumeError
from skiff.errors import CommandError
from skiff.operations import file_move_journal
from skiff.repository.catalog import Consistency, NodeBackup, VolumeBackup
from skiff.volumes import repair, volume_data, volume_pods
from tests.unit.skiff.backup.fakes import manifest, saved_volume
from tests.unit.skiff.volumes.fake_cluster import NAMES, FakeCluster, KilledError


async def restore(
    fake: FakeCluster, consistency: Consistency = Consistency.HOOKS, kind: TransferType = "Restore"
) -> list[str]:
    fake.repositories.find.return_value = manifest(1, *(saved_volume(name, consistency=consistency) for name in NAMES))
    return await fake.apply(fake.spec(kind, fake.node_name, snapshot="1"))


def can_mount(fake: FakeCluster, pod_uid: str = "workload") -> bool:
    volume = fake.volume()
    try:
        _check_is_current(volume.body, fake.hosts[volume.node].store, volume.node, pod_uid)
    except VolumeError:
        return False
    return True


async def test_a_node_remembers_the_last_pod_that_has_got_a_volume(fake: FakeCluster) -> None:
    store = fake.hosts[fake.volume().node].store
    assert can_mount(fake, "first")
    await restore(fake)
    assert not can_mount(fake, "refused")
    assert store.last_pod(fake.volume().name) == "first"
    await repair.release(fake, NAMES)
    assert can_mount(fake, "second")
    assert store.last_pod(fake.volume().name) == "second"


@pytest.mark.parametrize("kind", ["Restore", "Failover"])
@pytest.mark.parametrize("consistency", Consistency)
async def test_only_a_consistent_backup_needs_no_release(
    fake: FakeCluster, kind: TransferType, consistency: Consistency
) -> None:
    if kind == "Failover":
        fake.lose("a")
        fake.node_name = "b"
    is_held = consistency != Consistency.CONSISTENT
    assert ("skiff volumes release shop/pvc-1" in "".join(await restore(fake, consistency, kind))) == is_held
    assert can_mount(fake) != is_held
    for _ in range(2):
        await repair.release(fake, NAMES)
        assert can_mount(fake)


@pytest.mark.parametrize("steps", range(14, 30))
async def test_no_pod_sees_the_data_of_an_interrupted_restore(fake: FakeCluster, steps: int) -> None:
    fake.has_pods, fake.steps_left, fake.error = True, steps, KilledError()
    with suppress(KilledError):
        await restore(fake)
    await fake.take_over(cancel=False)
    assert fake.run_pods() == ([] if fake.volume().record.generation else ["a", "a"])


async def test_one_repair_pod_has_the_volume_at_a_time(fake: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    await restore(fake)
    pods = [{"metadata": {"name": name, "uid": f"{name}-1"}} for name in ("app", "fix")]
    monkeypatch.setattr(volume_pods, "list_active", AsyncMock(return_value=pods))
    with pytest.raises(CommandError, match="create it first"):
        await repair.allow_pod(fake, "pvc-1", "missing")
    for _ in range(2):
        await repair.allow_pod(fake, "pvc-1", "fix")
    assert [uid for uid in ("app-1", "fix-1", "fix-2", "") if can_mount(fake, uid)] == ["fix-1"]
    with pytest.raises(CommandError, match="repair pod still has"):
        await repair.allow_pod(fake, "pvc-1", "app")
    with pytest.raises(CommandError, match="repair pod still has"):
        await repair.release(fake, NAMES[::-1])
    assert fake.volume("pvc-2").record.needs_repair
    fake.set_record("pvc-1", hold=Hold.UNVERIFIED)
    assert not can_mount(fake, "fix-1")
    with pytest.raises(CommandError, match="another reason"):
        await repair.release(fake, NAMES)


async def test_the_hold_follows_the_data_and_spares_the_replica(fake: FakeCluster) -> None:
    await fake.apply(fake.spec("Replicate", "b"))
    [replica] = fake.hosts["b"].copies("pvc-1").replicas()
    await restore(fake)
    for spec in (fake.spec("Replicate", "b"), fake.spec("Replicate", "c"), fake.spec("Migrate", "b")):
        with pytest.raises(CommandError, match="is on hold"):
            await fake.apply(spec)
    await fake.apply(fake.spec("Migrate", "c"))
    assert not can_mount(fake)
    await fake.apply(fake.spec("Select", "c", copy="live"))
    assert fake.volume().record.needs_repair
    assert await fake.apply(fake.spec("Select", "b", copy=str(replica))) == []
    assert fake.run_pods() == ["b", "b"]


@pytest.mark.parametrize(("reason", "is_held"), [("migrated", True), ("diverged", False)])
async def test_held_data_stay_held_in_the_trash(fake: FakeCluster, reason: str, is_held: bool) -> None:
    await restore(fake)
    await fake.apply(fake.spec("Migrate", "c"))
    [entry] = (e for e in fake.hosts["a"].store.trashed() if (e.volume, e.reason) == ("pvc-1", reason))
    await fake.apply(replace(fake.spec("Select", "a"), volumes=(fake.volume().request(copy=entry.path.name),)))
    assert can_mount(fake) != is_held


async def test_earlier_data_do_not_expire(fake: FakeCluster) -> None:
    store = fake.hosts["a"].store
    store.trash_path("pvc-1", DELETED, 1).mkdir(parents=True)
    await restore(fake)
    assert [volume_copies.is_kept(store, entry) for entry in store.trashed()] == [True, True, True]
    await repair.release(fake, NAMES)
    assert [volume_copies.is_kept(store, entry) for entry in store.trashed()] == [False, True, True]


async def test_a_restore_without_the_api_holds_from_its_first_moment(fake: FakeCluster) -> None:
    copies = fake.hosts["a"].copies("pvc-1")
    backup = NodeBackup(node="a", cluster_id="", time=1, stored={"pvc-1": VolumeBackup(snapshot="2")})
    for _ in range(2):  # a release does not apply to the next restore
        with volume_data.staging_directory(copies.live.parent, fake.layout) as staging:
            volume_data.download(Mock(), backup.volume("pvc-1"), "pvc-1", staging)
            for move in volume_data.plan_moves(backup, "pvc-1", staging):
                file_move_journal.move(*move)
                assert not (copies.is_live() and can_mount(fake))
        with pytest.raises(CommandError, match="not marked consistent"):
            await fake.apply(fake.spec("Replicate", "b"))
        await repair.release(fake, ["pvc-1"])
        assert can_mount(fake)


def test_the_controller_records_only_a_current_mark_of_the_current_node() -> None:
    def sync(record: VolumeRecord, **reports: DiskReport) -> VolumeRecord:
        volume = Mock(node="a")
        nodes = {n: StorageNode(Mock(), {volume.metadata.name: report}, True, None) for n, report in reports.items()}
        return with_current_hold(volume, record, nodes)

    marked = DiskReport(isLive=True, repairId="1")
    assert sync(VolumeRecord(), a=marked).needs_repair
    assert not sync(VolumeRecord(), b=marked).hold
    assert not sync(VolumeRecord(releasedId="1"), a=marked).hold
    assert not sync(VolumeRecord(generation=1), a=marked).hold
    held = VolumeRecord().held_for(Repair("1", "fix", "uid"))
    assert sync(held, a=marked) == sync(held, a=DiskReport()) == sync(replace(held, hold=Hold.UNVERIFIED)) == held
    assert sync(held, a=DiskReport(generation=1)).copy_hold == Hold.CONFLICT
    assert msgspec.to_builtins(held)["hold"] == "Conflict", "earlier versions must know the value"
