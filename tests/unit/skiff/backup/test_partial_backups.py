"""Backups that have only a part of a volume or of the cluster, and what reads them."""

import os
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from apimachinery import Obj
from contracts.storage_operations import HostPath
from contracts.volumes import CLAIMS
from skiff.backup import exclusions, saved_files
from skiff.compose import backup_advice
from skiff.errors import CommandError
from skiff.repository import catalog
from skiff.repository.catalog import NodeBackup, VolumeBackup
from skiff.repository.saved_objects import SavedObject
from skiff.restore.rollback import data_plan
from tests.unit.skiff.backup.fakes import FakeNode, manifest, persistent_volume, saved_volume, shop_pod


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    return FakeNode(tmp_path, monkeypatch)


def test_tags_have_exclusions_and_host_directories_but_not_for_earlier_versions() -> None:
    stored = {
        "pvc-1": VolumeBackup(snapshot="2", excluded=("a:b, ü", "c/d")),
        f"host-{'0' * 32}": VolumeBackup(snapshot="3", allocated_bytes=1 << 40),
    }
    volumes = dict(zip(stored, ("shop/data", "a:/srv/a,b"), strict=True))
    tags = NodeBackup(node="a", cluster_id="ours", time=0, volumes=volumes, stored=stored).tags()
    assert not any(tag.startswith("pvc-") or "," in tag for tag in tags)
    [parsed] = catalog.parse([{"id": "1", "tags": tags}])
    assert {name: parsed.volume(name) for name in parsed.volumes} == stored
    for path in ("../pvc-2", "/marker", ""):
        [forged] = catalog.parse([{"id": "1", "tags": [*tags, f"pvc-1.excluded={path}"]}])
        assert not forged.volume("pvc-1").snapshot


def test_an_exclusion_that_cannot_stay_fails_only_the_volumes_of_its_pod(node: FakeNode) -> None:
    metadata = {"namespace": "shop", "name": "data", "uid": "1", "annotations": {exclusions.EXCLUDE_PATHS: "cache"}}
    node.api.add(CLAIMS, {"metadata": metadata})
    node.volumes[0]["spec"]["claimRef"]["uid"] = "1"
    node.pods = [shop_pod("data", "log")]
    (cache := node.file("pvc-1").with_name("cache")).touch()
    node.back_up()
    cache.unlink()
    cache.mkdir()
    node.write("new")
    assert "cache/ cannot stay" in node.skiff("restore volumes --overwrite-volumes", 3)
    assert node.read() == ["new", "new", "saved"]


def test_a_snapshot_without_its_volume_does_not_pass_for_an_empty_one() -> None:
    def verify(listing: bytes) -> None:
        restic = Mock(write_output=lambda _, descriptor: os.write(descriptor, b"{}\n" + listing))
        saved_files.SavedFiles(restic, "pvc-1", VolumeBackup(snapshot="2")).verify()

    verify(b'{"path": "/pvc-1", "type": "dir"}')
    for listing in (b"", b'{"path": "/pvc-1", "type": "symlink"}'):
        with pytest.raises(CommandError, match="lacks the directory"):
            verify(listing)


def test_the_captured_paths_are_limited_by_their_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skiff.operations.node_memory.MAX_MEMORY_BYTES", 1000)
    restic = Mock(write_output=lambda _, descriptor: os.write(descriptor, b"x\0" * 100))
    with pytest.raises(CommandError, match="too many files"):
        saved_files.SavedFiles(restic, "pvc-1", VolumeBackup(snapshot="2", changes="3")).verify()


def plan_rollback(**fields: Any) -> data_plan.DataPlan:
    defaults: Obj = dict.fromkeys(("stored", "saved", "live", "live_volumes", "skipped", "confirmed"), ())
    return data_plan.Planner(**defaults | fields).plan()


def test_a_rollback_saves_the_retained_volume_of_a_deleted_pvc() -> None:
    volume = persistent_volume("pvc-1", "shop/data", "a")
    claim = {"metadata": {"namespace": "shop", "name": "data"}, "spec": {"volumeName": "pvc-1"}}
    bodies = {
        "namespaces": {"metadata": {"name": "shop"}},
        "persistentvolumes": volume,
        "persistentvolumeclaims": claim,
    }
    saved = [SavedObject(resource, body) for resource, body in bodies.items()]
    released = volume | {"status": {"phase": "Released"}}
    plan = plan_rollback(manifest=manifest(1, saved_volume()), saved=saved, live_volumes=[released])
    assert (len(plan.volumes), plan.to_save) == (1, {"pvc-1": ()})


def test_an_undo_restores_a_directory_that_only_the_older_version_mounts() -> None:
    entry = saved_volume("host-1", hostPath=HostPath(node="a", path="/srv/old"))
    plan = plan_rollback(manifest=manifest(1, entry, namespace="shop"), confirmed=["a:/srv/old"])
    assert (plan.directories, plan.obstacles) == ([entry], [])


def test_compose_suggests_no_system_directory(tmp_path: Path) -> None:
    advice = backup_advice.advice({"/etc/profile", str(tmp_path)}, "a", [])
    assert advice.endswith(f"FILE --include-path={tmp_path}")
