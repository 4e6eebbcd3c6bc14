"""A restore that leaves a volume's data on its node makes sure that they are there, and stay."""

import asyncio
import json
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from component_base.durability import write_private
from contracts.local_path_volumes import node_affinity_for
from contracts.volume_records import REPORTS_ANNOTATION, Hold, VolumeRecord, generation_proof
from kubelet.volumes.local_path_store import DELETED, REPLACED, ClaimRecord, LocalPathVolumeStore
from skiff.repository import saved_objects
from skiff.restore.namespace import namespace_restore_plan
from skiff.restore.pvc import claim_restore
from skiff.restore.pvc.claim_restore import _ClaimRestore, _Target
from skiff.restore.restore_context import RestoreOptions, SavedVolume
from skiff.volumes.agent.volumes import NodeVolumes
from tests.unit.skiff.volumes.fake_cluster import FakeCluster


@pytest.mark.parametrize("is_in_trash", [True, False])
async def test_data_leave_the_trash_without_a_pod_or_are_reported_missing(tmp_path: Path, is_in_trash: bool) -> None:
    store = LocalPathVolumeStore(tmp_path)
    if is_in_trash:
        (tmp_path / "pvc-1").mkdir()
        store.delete("pvc-1", 1)
    volume = Mock(node="a", record=VolumeRecord(), claim=ClaimRecord("shop", "data"))
    volume.name = "pvc-1"
    call = AsyncMock(side_effect=lambda method, *arguments: method(NodeVolumes(Mock(store=store)), *arguments))
    cluster = Mock(
        nodes=AsyncMock(return_value={"a": {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}}),
        volume_of=AsyncMock(return_value=volume),
        agent=lambda *_: nullcontext(Mock(call=call)),
    )
    context = Mock(problems=[], options=RestoreOptions())
    await _ClaimRestore(cluster, context).restore_all([_Target(Mock(), volume, True, Mock())])
    store.purge(lambda _: True)
    assert (store.names(), len(context.problems)) == ((["pvc-1"], 0) if is_in_trash else ([], 1))


@pytest.mark.parametrize(("uid", "problems"), [("real", 1), ("guessed", 0)])
async def test_deleted_data_on_the_successor_of_a_removed_node(
    monkeypatch: pytest.MonkeyPatch, uid: str, problems: int
) -> None:
    spec = {"nodeAffinity": node_affinity_for("removed"), "capacity": {"storage": "1Gi"}}
    saved = Mock(body={"metadata": {"name": "pvc-1", "uid": "real", "annotations": {}}, "spec": spec})
    saved.name = "pvc-1"
    monkeypatch.setattr(namespace_restore_plan, "manifest_for_restore", lambda saved: saved.body)
    reports = json.dumps({"pvc-1": {"generation": 1, "proof": generation_proof(uid, "b", 1)}})
    nodes = {"b": {"metadata": {"annotations": {REPORTS_ANNOTATION: reports}}}}
    cluster = Mock(nodes=AsyncMock(return_value=nodes), find_volume=AsyncMock(return_value=None))
    context = Mock(problems=[], options=RestoreOptions())
    await _ClaimRestore(cluster, context)._locate(Mock(source=saved, target=saved))
    assert len(context.problems) == problems


@pytest.mark.parametrize("skipped", ["shop/data", "copy/data"])
def test_a_renamed_volume_is_skipped_by_either_name(monkeypatch: pytest.MonkeyPatch, skipped: str) -> None:
    def in_namespace(namespace: str) -> Mock:
        spec = {"claimRef": {"namespace": namespace, "name": "data"}, "capacity": {"storage": "1Gi"}}
        return Mock(body={"metadata": {"name": "pvc-1"}, "spec": spec})

    volume = Mock(record=VolumeRecord(hold=Hold.EMPTY), claim=ClaimRecord("copy", "data"))
    target = _Target(SavedVolume(in_namespace("shop"), in_namespace("copy")), volume, True, None)
    context = Mock(problems=[], manifest=None, options=RestoreOptions(skip_volumes=[skipped]))
    monkeypatch.setattr(_ClaimRestore, "locate_all", AsyncMock(return_value=[target]))
    monkeypatch.setattr(claim_restore, "run", lambda _layout, _report, work: asyncio.run(work(AsyncMock())))
    claim_restore.restore_volumes(context)
    assert [problem.partition(":")[0] for problem in context.problems] == ["PVC copy/data is on hold"]


@pytest.mark.parametrize("times", [(100, 200), (200, 100)], ids=["steady clock", "clock set back"])
async def test_a_volume_that_was_deleted_twice_has_its_last_data(fake: FakeCluster, times: tuple[int, int]) -> None:
    store = fake.hosts["a"].store
    for text, time, reason in (("first", times[0], DELETED), ("last", times[1], DELETED), ("other", 300, REPLACED)):
        write_private(store.directory / "pvc-1/file", text.encode())
        store.delete("pvc-1", time, reason)
    volume = saved_objects.SavedObject("persistentvolumes", fake.volume().body)
    context = Mock(options=RestoreOptions(), cluster_volumes=[SavedVolume(volume, volume)], problems=[])
    restore = _ClaimRestore(fake, context)
    [target] = await restore.locate_all()
    assert target.present is not None
    assert (store.trash / target.present.name / "file").read_text() == "last"
    await restore.restore_all([target])
    assert (fake.contents("a")[0], context.problems) == ("last", [])
