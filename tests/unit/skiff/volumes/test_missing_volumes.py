"""From a node's disk to `skiff volumes status` and `skiff status`: a volume is missing only if its node has lost it."""

import asyncio
import shutil
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from click.testing import CliRunner

from apimachinery import Obj, timestamps
from contracts import stored_volumes
from contracts.volume_records import Hold
from kubelet.volumes.local_path_store import ClaimRecord, LocalPathVolumeStore
from kubelet.volumes.local_provisioner import LocalProvisioner
from skiff.commands import volume_transfers
from skiff.health import cluster_storage
from skiff.operations.cluster import Volume
from tests.unit.skiff.health.test_cluster_storage import NOW, node, volume

RESTORE = "`skiff restore pvc shop/data`"


def node_with(store: LocalPathVolumeStore, ready: str = "True") -> Obj:
    unused: Any = Mock()
    kubelet = LocalProvisioner(store, "a", unused, unused, unused, unused, Mock(report=AsyncMock(return_value="")))
    return node(ready) | {"metadata": {"annotations": asyncio.run(kubelet._list_volumes())}}


def state(nodes: Obj, age: int = 3600, **record: Any) -> str:
    """Returns the state of the PVC shop/data on node a. Checks that both commands advise a restore if it is missing."""
    body = volume(**record)
    body["metadata"]["creationTimestamp"] = timestamps.format(NOW - age)
    cluster = Mock(nodes=AsyncMock(return_value=nodes), volumes=AsyncMock(return_value=[Volume(body)]))
    cluster.pods = cluster.items = cluster.find = AsyncMock(return_value=[])
    cluster.clock.now.return_value = NOW
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(volume_transfers, "_run", lambda _, work: asyncio.run(work(cluster)))
        output = CliRunner().invoke(volume_transfers.status, catch_exceptions=False).output
    shown = output.splitlines()[1].split()[1]
    findings = cluster_storage.evaluate_volumes([body], nodes, [], NOW)
    assert (RESTORE in output) == any(RESTORE in finding.hint for finding in findings) == (shown == "Missing")
    return shown


@pytest.fixture
def store(tmp_path: Path) -> LocalPathVolumeStore:
    store = LocalPathVolumeStore(tmp_path / "volumes")
    (store.directory / "pvc-11").mkdir(parents=True)
    return store


@pytest.mark.parametrize("is_used", [True, False])
@pytest.mark.parametrize("lost", ["pvc-1", "."])
def test_a_lost_directory(store: LocalPathVolumeStore, lost: str, is_used: bool) -> None:
    (store.directory / "pvc-1").mkdir()
    if is_used:
        store.record_claim("pvc-1", ClaimRecord("shop", "data"))
    assert state({"a": node_with(store)}) == "Bound"
    assert ("pvc-1" in stored_volumes.decode(node_with(store)["metadata"]["annotations"])) == is_used
    shutil.rmtree(store.directory / lost)
    assert state({"a": node_with(store)}) == "Missing"


def test_an_image_is_lost_only_if_its_pool_is_mounted(store: LocalPathVolumeStore) -> None:
    image = store.images / "pvc-1.0.img"
    (store.directory / "pvc-1").symlink_to(image.relative_to(store.directory))
    store.record_claim("pvc-1", ClaimRecord("shop", "data"))
    assert state({"a": node_with(store)}) == "Bound"
    store.images.mkdir(parents=True)
    assert state({"a": node_with(store)}) == "Missing"
    image.touch()
    assert state({"a": node_with(store)}) == "Bound"


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"age": 30}, "Bound"),
        ({"generation": 1, "switchTime": NOW - 30}, "Bound"),
        ({"transfer": "restore/uid/1"}, "Transferring"),
        ({"hold": Hold.EMPTY}, "Empty"),
    ],
)
def test_a_volume_that_is_on_its_way_is_not_missing(store: LocalPathVolumeStore, changes: Obj, expected: str) -> None:
    assert state({"a": node_with(store)}, **changes) == expected


@pytest.mark.parametrize("listed", [None, "", "pvc-2=0123456789abcdef", stored_volumes.UNKNOWN])
def test_the_list_of_an_earlier_version_or_a_restored_datastore_proves_nothing(listed: str | None) -> None:
    annotations = {} if listed is None else {stored_volumes.ANNOTATION: listed}
    assert state({"a": node() | {"metadata": {"annotations": annotations}}}) == "Bound"


def test_a_truncated_list_proves_nothing(store: LocalPathVolumeStore, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored_volumes, "MAX_VOLUMES", 1)
    (store.directory / "pvc-1").mkdir()
    store.record_claim("pvc-11", ClaimRecord("shop", "other"))
    assert list(stored_volumes.decode(node_with(store)["metadata"]["annotations"])) == ["pvc-11"]
    assert state({"a": node_with(store)}) == "Bound"


def test_only_the_volumes_own_running_node_can_report_it(store: LocalPathVolumeStore) -> None:
    assert state({"a": node_with(store, "Unknown")}) == "Stranded"
    assert state({"a": node(), "b": node_with(store)}) == "Bound"


@pytest.mark.parametrize(("stopped", "expected"), [(False, "Stranded"), (True, "Transferring")])
def test_a_replication_does_not_hide_the_loss_of_its_node(store, stopped, expected):
    assert state({"a": node_with(store, "Unknown")}, transfer="replicate/uid/1", stopped=stopped) == expected
