"""A manifest takes from the nodes' reports only what they can know."""

import math
from collections.abc import Sequence
from typing import Any

import pytest
from msgspec.structs import replace

from contracts.backup_manifests import ManifestNode, ManifestVolume
from contracts.storage_operations import HostPath
from skiff.repository import manifests
from skiff.repository.catalog import Consistency, NodeBackup, VolumeBackup
from tests.unit.skiff.backup.fakes import manifest, saved_volume

NODES = ManifestNode(name="w", worker=True, snapshot="2"), ManifestNode(name="a", snapshot="1", datastore=True)
DIRECTORY = ManifestVolume(name="host-1", node="a", hostPath=HostPath(node="a", path="/srv"), allocatedBytes=100)


def in_api(name: str, node: str = "a", **fields: Any) -> ManifestVolume:
    return ManifestVolume(name=name, uid=name, claim="shop/data", node=node, **fields)


def report(*names: str, time: float = 5.0, **fields: Any) -> NodeBackup:
    stored = dict.fromkeys(names, VolumeBackup(**{"snapshot": "3", "consistency": Consistency.CONSISTENT} | fields))
    return NodeBackup(node="", cluster_id="ours", time=time, volumes=dict.fromkeys(names, "shop/data"), stored=stored)


def assemble(
    before: Sequence[ManifestVolume], after: Sequence[ManifestVolume] | None = None, **parts: NodeBackup
) -> dict[str, ManifestVolume]:
    result = manifests.assemble(manifest(1, nodes=NODES), parts, before, before if after is None else after)
    return {volume.name: volume for volume in result.volumes}


def test_a_volume_that_moves_during_the_backup_is_taken_from_its_new_node() -> None:
    before, after = [in_api("pvc-1")], [in_api("pvc-0"), in_api("pvc-1", "w", generation=1)]
    assert assemble(before, after, a=report("pvc-1"), w=report("pvc-1", generation=1))["pvc-1"].node == "w"
    assert assemble(before, after, a=report("pvc-1"), w=report())["pvc-1"].node == "a"


def test_only_the_copies_from_before_the_backup_count_as_older() -> None:
    before = [in_api("pvc-1", olderCopies=("replica.1",))]
    after = [in_api(name, olderCopies=("replica.2",)) for name in ("pvc-1", "pvc-2")]
    volumes = assemble(before, after, a=report("pvc-1", "pvc-2", trashed="1.deleted.x"))
    assert [volume.olderCopies for volume in volumes.values()] == [("replica.1", "1.deleted.x"), ("1.deleted.x",)]
    assert assemble(before, a=report("pvc-1"))["pvc-1"].olderCopies == ("replica.1",)


def test_a_volume_is_missing_only_if_it_existed_throughout() -> None:
    throughout = [in_api("pvc-1"), in_api("pvc-2", "w")]
    volumes = assemble([*throughout, in_api("pvc-3")], [*throughout, in_api("pvc-4")], a=report("pvc-1", snapshot=""))
    assert {name: volume.missing for name, volume in volumes.items()} == {
        "pvc-1": "node a has no current data of it",
        "pvc-2": "node w was not backed up",
    }


def test_a_directory_without_a_pv_is_taken_from_the_control_plane_first() -> None:
    created = [in_api("pvc-0"), in_api("pvc-4")]
    volumes = assemble([], created, w=report("pvc-2", "pvc-3", "pvc-4", "../x"), a=report("pvc-1", "pvc-2"))
    assert {name: volume.node for name, volume in volumes.items()} == {"pvc-1": "a", "pvc-2": "a", "pvc-3": "w"}


def test_a_held_volume_stays_inconsistent_whatever_its_node_says() -> None:
    volumes = assemble([in_api("pvc-1", consistency="inconsistent"), in_api("pvc-2")], a=report("pvc-1", "pvc-2"))
    assert [volume.consistency for volume in volumes.values()] == ["inconsistent", "consistent"]


@pytest.mark.parametrize(("seconds", "kept"), [(2.5, 2.5), (math.nan, 0.0), (math.inf, 0.0)])
def test_only_numbers_that_json_has_are_kept(seconds: float, kept: float) -> None:
    volume = assemble([in_api("pvc-1")], a=report("pvc-1", time=seconds, pause_seconds=seconds))["pvc-1"]
    assert (volume.nodeTime, volume.pauseSeconds) == (kept, kept)


@pytest.mark.parametrize(("worker", "name", "defect"), [("w", "w", "lacks-images"), ("", "a", "empty lacks-images")])
def test_a_workers_tags_give_it_neither_another_name_nor_the_datastore(worker: str, name: str, defect: str) -> None:
    part = replace(report(), node="a", has_datastore=True, defects=frozenset({"empty", "lacks-images", "no-volumes"}))
    [node] = manifests.from_tags(part, worker, "").nodes
    assert (node.name, node.datastore, " ".join(node.defects)) == (name, not worker, defect)


def test_a_nodes_part_has_its_own_volumes_but_no_host_directory() -> None:
    backup = manifest(1, saved_volume("pvc-0", node="w"), DIRECTORY, saved_volume("pvc-1"), saved_volume("pvc-2"))
    part = manifests.node_part(backup, "a")
    assert list(part.volumes) == list(part.stored) == ["pvc-1", "pvc-2"]


@pytest.mark.parametrize(
    ("fields", "has_shrunk"),
    [
        ({"allocatedBytes": 49}, True),
        ({"allocatedBytes": 50}, False),
        ({"allocatedBytes": 0, "excluded": ("cache",)}, False),
        ({"allocatedBytes": 0, "hostPath": None}, False),
    ],
)
def test_only_a_host_directory_with_the_same_exclusions_can_have_shrunk(fields: Any, has_shrunk: bool) -> None:
    assert manifests.has_shrunk(DIRECTORY, replace(DIRECTORY, **fields)) == has_shrunk
