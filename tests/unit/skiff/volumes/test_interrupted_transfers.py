"""A coordinator dies at each of its writes and calls. The API is a dictionary, and the agents run in this process."""

import asyncio
import itertools
from contextlib import suppress
from pathlib import Path

import pytest

from apimachinery.errors import StatusError
from contracts.storage_operations import TRANSFERS, TransferSpec, TransferVolume
from contracts.volume_records import Hold, VolumeRecord
from contracts.volumes import VOLUMES
from skiff.errors import CommandError
from skiff.volumes import transfer
from tests.unit.skiff.volumes.fake_cluster import MIGRATION, FakeCluster, KilledError


@pytest.mark.slow
@pytest.mark.parametrize("error", [KilledError(), StatusError(403, "Forbidden", "denied"), asyncio.CancelledError()])
async def test_no_write_is_lost_wherever_a_migration_is_interrupted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    for step in itertools.count(1):
        cluster = FakeCluster(tmp_path / str(step), monkeypatch)
        cluster.steps_left, cluster.error = step, error
        with suppress(type(error), CommandError):
            await transfer.start(cluster, MIGRATION)
        await cluster.take_over(cancel=isinstance(error, StatusError))
        node = {"Succeeded": "b", "Failed": "a"}[cluster.objects[f"{TRANSFERS}/t"]["status"]["phase"]]
        assert cluster.run_pods() == [node, node], step
        assert not any(volume.record.transfer for volume in await cluster.volumes())
        assert [entry.reason for entry in cluster.hosts["a"].store.trashed()] == ["migrated"] * 2 * (node == "b")
        if cluster.steps_left > 0:
            assert (node, step > 20) == ("b", True)
            return


async def test_the_old_node_starts_no_pod_by_an_earlier_record(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = FakeCluster(tmp_path, monkeypatch)
    earlier = dict(cluster.objects)
    await transfer.start(cluster, MIGRATION)
    cluster.objects = earlier
    assert cluster.run_pods() == []
    await transfer.start(cluster, TransferSpec("Select", (TransferVolume("pvc-1", "live", uid="pvc-1"),), "b"))
    assert cluster.run_pods() == ["b"]


@pytest.mark.parametrize("record", [VolumeRecord(generation=1), VolumeRecord(hold=Hold.UNVERIFIED)])
async def test_a_volume_that_is_not_current_is_neither_used_nor_migrated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, record: VolumeRecord
) -> None:
    cluster = FakeCluster(tmp_path, monkeypatch)
    cluster.objects[f"{VOLUMES}/pvc-1"]["metadata"]["annotations"] |= record.annotations()
    with pytest.raises(CommandError, match=r"on hold|not current"):
        await transfer.start(cluster, cluster.spec("Migrate", "b"))
    assert cluster.run_pods() == ["a"]
