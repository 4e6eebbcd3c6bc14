"""What a transfer checks before it switches, and in which order it works."""

import asyncio
from collections.abc import Callable
from contextlib import nullcontext, suppress
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest
from msgspec.structs import replace

from apimachinery import Obj
from contracts.storage_operations import TRANSFERS, TransferType, VolumeTransfer, manifest
from contracts.volume_records import REPORTS_ANNOTATION, DiskReport, Hold, generation_proof
from skiff.errors import CommandError
from skiff.operations.claimed_operation import LostOperationError
from skiff.operations.cluster import NODES
from skiff.volumes import copying, node_loss, volume_locks, volume_pods
from skiff.volumes.agent import receiver, volumes
from skiff.volumes.copying import GroupCopy
from tests.unit.skiff.volumes.fake_cluster import NAMES, FakeCluster, KilledError


async def test_the_last_copy_has_what_pods_write_while_they_stop(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def stop(*_: object) -> None:
        assert fake.run_pods() == [], "a new pod could start"
        for name in NAMES:
            (fake.hosts["a"].copies(name).live / "file").write_text("last write")

    monkeypatch.setattr(volume_pods, "stop", stop)
    assert await fake.apply(fake.spec("Migrate", "b")) == []
    assert fake.contents("b") == ["last write"] * 2


@pytest.mark.parametrize("kind", ["Migrate", "Restore"])
@pytest.mark.parametrize("obstacle", ["mount", "check_stoppable", "stop"])
async def test_a_volume_in_use_is_not_switched(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch, kind: TransferType, obstacle: str
) -> None:
    if obstacle == "mount":
        monkeypatch.setattr(volumes, "UNMOUNT_SECONDS", -1)
        monkeypatch.setattr(volumes.Session, "is_mounted", lambda _, name: name == "pvc-2")
    else:
        monkeypatch.setattr(volume_pods, obstacle, AsyncMock(side_effect=CommandError("a pod still has it")))
    with pytest.raises(CommandError, match="a pod still has"):
        await fake.apply(fake.spec(kind, snapshot="1"))
    assert fake.run_pods() == ["a", "a"]
    assert fake.objects[f"{TRANSFERS}/t"]["status"]["phase"] == "Failed"


@pytest.mark.parametrize(
    ("damage", "error"),
    [
        (lambda fake: fake.set_record("pvc-2", hold=Hold.CONFLICT), "is on hold"),
        (lambda fake: fake.set_record("pvc-2", generation=1), "is not current here"),
        (lambda fake: (fake.hosts["b"].copies("pvc-2").directory / "replica.1.1").mkdir(parents=True), "a later gen"),
        (lambda fake: fake.lose("a"), "is not Ready"),
    ],
)
async def test_doubtful_data_do_not_replace_a_replica(
    fake: FakeCluster, damage: Callable[[FakeCluster], None], error: str
) -> None:
    await fake.apply(fake.spec("Replicate", "b"))
    damage(fake)
    with pytest.raises(CommandError, match=error):
        await fake.apply(fake.spec("Replicate", "b"))


async def test_a_hold_that_begins_during_a_migration_ends_it(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    hold = AsyncMock(side_effect=lambda: fake.set_record("pvc-2", hold=Hold.CONFLICT))
    monkeypatch.setattr(GroupCopy, "update_images", hold)
    with pytest.raises(CommandError, match="is on hold"):
        await fake.apply(fake.spec("Migrate"))


async def test_a_group_is_not_split_and_no_missing_copy_is_chosen(fake: FakeCluster) -> None:
    await fake.apply(fake.spec("Replicate"))
    with pytest.raises(CommandError, match="must move together with PVC shop/pvc-2"):
        await fake.apply(replace(fake.spec("Migrate"), volumes=(fake.volume().request(),)))
    with pytest.raises(CommandError, match="has no copy"):
        await fake.apply(fake.spec("Select", "b", copy="live"))


async def test_a_node_that_renews_its_lease_is_not_failed_over(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await fake.apply(fake.spec("Replicate"))
    fake.lose("a")
    monkeypatch.setattr(node_loss, "DETECTION_SECONDS", 180)
    lease = {"renewTime": "2020-01-01T00:00:00Z", "leaseDurationSeconds": 1e10}
    fake.objects[f"{node_loss.LEASES}/a"] = {"spec": lease}
    times = iter(f"2020-01-01T00:00:0{second}Z" for second in range(1, 10))

    async def sleep(_: object, seconds: float) -> None:
        lease["renewTime"] = next(times)
        await asyncio.sleep(0 if seconds == 1 else seconds)

    monkeypatch.setattr(type(fake.clock), "sleep", sleep)
    with pytest.raises(CommandError, match="still renews its Lease"):
        await fake.apply(fake.spec("Failover"))
    with pytest.raises(CommandError, match="still renews its Lease"):
        await node_loss.declare_off(fake, "a")


async def test_a_node_that_returns_during_a_restore_keeps_its_volume(fake: FakeCluster) -> None:
    node, backup = fake.objects[f"{NODES}/a"], fake.repositories.find.return_value
    ready = dict(node["status"])
    fake.lose("a")

    def find_backup(_: str) -> object:
        node["status"] = ready
        return backup

    fake.repositories.find.side_effect = find_backup
    fake.node_name = "b"
    with pytest.raises(CommandError, match="has come up"):
        await fake.apply(fake.spec("Restore", "b", snapshot="1"))


@pytest.mark.parametrize(
    ("uid", "phase", "is_busy"), [("id", "Running", True), ("id", "Failed", False), ("new", "Running", False)]
)
async def test_one_transfer_has_a_volume_at_a_time(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch, uid: str, phase: str, is_busy: bool
) -> None:
    monkeypatch.setattr(volume_locks, "WAIT_SECONDS", -1)
    other = manifest(VolumeTransfer, fake.spec("Migrate"), name="other", uid=uid)
    fake.objects[f"{TRANSFERS}/other"] = other | {"status": {"phase": phase}}
    fake.set_record("pvc-2", transfer="other/id/1", stopped=True)
    with pytest.raises(CommandError, match="is busy") if is_busy else nullcontext():
        await fake.apply(fake.spec("Migrate"))
    assert fake.run_pods() == (["a"] if is_busy else ["b", "b"])


@pytest.mark.parametrize("change", [{"stopped": False}, {"transfer": "t/u/2"}])
async def test_a_volume_that_was_unlocked_is_not_switched(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch, change: Obj
) -> None:
    monkeypatch.setattr(volume_pods, "stop", AsyncMock(side_effect=lambda *_: fake.set_record("pvc-2", **change)))
    with suppress(LostOperationError):
        assert "was not switched" in "".join(await fake.apply(fake.spec("Migrate")))
    assert (fake.volume("pvc-2").node, fake.hosts["a"].copies("pvc-2").is_live()) == ("a", True)


async def test_the_data_that_a_choice_leaves_behind_do_not_expire(fake: FakeCluster) -> None:
    await fake.apply(fake.spec("Replicate"))
    [replica] = fake.hosts["b"].copies("pvc-1").replicas()
    await fake.apply(fake.spec("Select", "b", copy=str(replica)))
    assert [entry.reason for entry in fake.hosts["a"].store.trashed()] == ["diverged"] * 2


async def test_the_old_copy_stays_if_the_new_one_cannot_be_promoted(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kubelet.volumes.volume_copies.VolumeCopies.promote", lambda *_: None)
    [problem] = await fake.apply(fake.spec("Migrate"))
    status = fake.objects[f"{TRANSFERS}/t"]["status"]
    assert (status["phase"], status["message"], fake.contents("a")) == ("Incomplete", problem, ["", ""])


async def test_a_replica_gets_its_name_only_when_it_is_consistent_and_durable(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    for target, step in ((receiver, "sync_filesystem"), (GroupCopy, "finish_running")):
        with monkeypatch.context() as patch:
            patch.setattr(target, step, Mock(side_effect=OSError("failed")))
            with pytest.raises(CommandError, match="failed"):
                await fake.apply(fake.spec("Replicate", "b"))
        assert (fake.hosts["b"].copies("pvc-1").replicas(), fake.volume().record.replica) == ([], None)


@pytest.mark.parametrize("kind", ["Migrate", "Restore"])
async def test_disruption_budgets_apply_by_default(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch, kind: TransferType
) -> None:
    calls = AsyncMock()
    for function in ("check_stoppable", "stop"):
        monkeypatch.setattr(volume_pods, function, calls)
    await fake.apply(fake.spec(kind, snapshot="1"))
    assert {call.args[2] for call in calls.call_args_list} == {True}


@pytest.mark.parametrize("is_empty", [False, True])
async def test_pods_stop_if_any_of_their_volumes_is_replaced(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch, is_empty: bool
) -> None:
    monkeypatch.setattr(volume_pods, "stop", stop := AsyncMock())
    fake.set_record("pvc-1", hold=Hold.EMPTY if is_empty else Hold.NONE)
    first = fake.volume().request(snapshot="1") if is_empty else fake.volume().request(copy="live")
    await fake.apply(replace(fake.spec("Restore"), volumes=(first, fake.volume("pvc-2").request(snapshot="1"))))
    stop.assert_awaited_once()


async def test_an_interrupted_restore_does_not_begin_again(fake: FakeCluster) -> None:
    fake.steps_left, fake.error = 1, KilledError()
    with pytest.raises(KilledError):
        await fake.apply(fake.spec("Restore", snapshot="1"))
    await fake.take_over(cancel=False)
    assert "it was interrupted" in fake.objects[f"{TRANSFERS}/t"]["status"]["message"]


async def test_a_failover_needs_both_nodes_to_be_done_with_the_volume(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await fake.apply(fake.spec("Replicate"))
    with pytest.raises(CommandError, match="still renews its Lease"):
        await fake.apply(fake.spec("Failover"))
    fake.lose("a")
    monkeypatch.setattr(volumes, "UNMOUNT_SECONDS", -1)
    monkeypatch.setattr(volumes.Session, "is_mounted", lambda _, name: name == "pvc-2")
    with pytest.raises(CommandError, match="a pod still has"):
        await fake.apply(fake.spec("Failover"))


async def test_a_restore_is_complete_and_leaves_the_newer_replica(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await fake.apply(fake.spec("Replicate", "b"))
    monkeypatch.setattr(copying, "send_round", AsyncMock(return_value="a device"))
    with pytest.raises(CommandError, match="node b cannot store a device"):
        await fake.apply(fake.spec("Restore", "b", snapshot="1"))
    fake.node_name = "b"
    assert await fake.apply(fake.spec("Restore", "b", snapshot="1")) == []
    assert fake.hosts["b"].copies("pvc-1").replicas()


async def test_a_new_generation_is_above_those_of_all_nodes(fake: FakeCluster) -> None:
    reports = {"pvc-1": DiskReport(5, proof=generation_proof("pvc-1", "c", 5))}
    fake.objects[f"{NODES}/c"]["metadata"]["annotations"][REPORTS_ANNOTATION] = msgspec.json.encode(reports).decode()
    await fake.apply(fake.spec("Migrate", "b"))
    assert fake.volume().record.generation == 6


async def test_a_request_that_was_saved_while_it_switched_does_not_switch_later(fake: FakeCluster) -> None:
    await fake.apply(fake.spec("Replicate", "b"))
    assert fake.run_pods() == ["a", "a"]
    saved = fake.objects[f"{TRANSFERS}/t"]
    saved["spec"]["type"], saved["status"]["phase"] = "Migrate", "Switching"
    for result in saved["status"]["volumes"]:
        result["generation"] = 1
    await fake.take_over(cancel=False)
    assert fake.run_pods() == ["a", "a"]


async def test_a_coordinator_leaves_the_volumes_to_its_successor(fake: FakeCluster) -> None:
    fake.set_record("pvc-1", transfer="t/u/2", stopped=True)
    with pytest.raises(LostOperationError):
        await fake.apply(fake.spec("Migrate"))
    assert fake.volume().record.stopped


async def test_a_failover_deletes_the_lost_nodes_pods_without_contacting_it(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    await fake.apply(fake.spec("Replicate"))
    fake.lose("a")
    del fake.hosts["a"]
    monkeypatch.setattr(volume_pods, "delete_misplaced", delete := AsyncMock())
    assert await fake.apply(fake.spec("Failover")) == []
    assert delete.call_args.args[2] == "a"


@pytest.mark.parametrize("reason", ["declared off", "overdue", "requested"])
async def test_a_replica_leaves_its_absent_node_only_for_a_reason(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch, reason: str
) -> None:
    await fake.apply(fake.spec("Replicate", "b"))
    fake.lose("b", is_declared_off=False)
    with pytest.raises(CommandError, match="not Ready"):
        await fake.apply(fake.spec("Replicate"))
    fake.lose("b", is_declared_off=reason == "declared off")
    if reason == "overdue":
        monkeypatch.setattr("skiff.volumes.preparation.REPLICA_NODE_GRACE_SECONDS", -1)
    await fake.apply(fake.spec("Replicate", "c" if reason == "requested" else ""))
    assert (replica := fake.volume().record.replica)
    assert replica.node == "c"


async def test_a_destination_that_is_lost_during_the_copy_stops_no_pod(
    fake: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(GroupCopy, "update_images", AsyncMock(side_effect=lambda: fake.lose("b")))
    monkeypatch.setattr(volume_pods, "stop", stop := AsyncMock())
    with pytest.raises(CommandError, match="node b"):
        await fake.apply(fake.spec("Migrate", "b"))
    assert (stop.called, fake.run_pods()) == (False, ["a", "a"])
