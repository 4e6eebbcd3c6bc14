"""Which backup of a repository is restored, and which objects of a namespace."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from skiff.backup import catalog, namespace_restore_plan
from skiff.backup.capture.scan import scan
from skiff.backup.catalog import NodeBackup
from skiff.backup.namespace_restore_plan import SavedObject
from skiff.backup.restic import RepositoryAccess, Restic
from skiff.errors import CommandError


def backup(**fields: Any) -> NodeBackup:
    defaults: dict[str, Any] = {"id": "1", "node": "a", "cluster_id": "ours", "time": 0, "volumes": {"pvc-1": "ns/db"}}
    return NodeBackup(**defaults | fields)


def test_tags_describe_a_backup_and_other_snapshots_are_ignored() -> None:
    ours = backup(defects=frozenset({"empty", "hook-failed"}), has_datastore=True, interval=60)
    assert catalog.parse([{"id": "2"}, {"id": "1", "hostname": "a", "tags": ours.tags()}]) == [ours]


@pytest.mark.parametrize("newer", [backup(cluster_id="other"), backup(defects=frozenset({"lacks-pvc-1"}))])
def test_a_doubtful_backup_is_not_chosen_by_default(newer: NodeBackup) -> None:
    assert catalog.newest([backup(), backup(id="2"), backup(node="b")], "a").id == "2"
    with pytest.raises(CommandError, match="--snapshot"):
        catalog.newest([backup(), newer], "a")


def test_an_overdue_backup_does_not_cover_a_volume() -> None:
    hourly = [backup(interval=3600)]
    assert catalog.find_recent_volume_backup("pvc-1", "a", hourly, now=4000)
    assert not catalog.find_recent_volume_backup("pvc-1", "a", hourly, now=7200)
    assert not catalog.find_recent_volume_backup("pvc-2", "a", hourly, now=0)


def test_a_stale_copy_on_another_node_does_not_cover_a_volume() -> None:
    assert not catalog.find_recent_volume_backup("pvc-1", "b", [backup()], now=0)


def test_a_datastore_is_not_chosen_if_another_node_has_a_much_newer_one() -> None:
    old = backup(has_datastore=True, interval=3600)
    catalog.check_not_outdated(old, [old, backup(node="b", has_datastore=True, time=4000)])
    with pytest.raises(CommandError, match="older than backup 2 of node b"):
        catalog.check_not_outdated(old, [old, backup(id="2", node="b", has_datastore=True, time=9000)])


def test_a_forged_snapshot_id_is_no_argument_of_restic() -> None:
    [parsed] = catalog.parse([{"id": "1", "tags": [*backup().tags(), "pvc-1.snapshot=--help"]}])
    assert parsed.volume("pvc-1").flaw == "missing"


def test_a_write_changes_the_fingerprint(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "a/file").write_text("1")
    before = scan(tmp_path, frozenset()).digest
    assert scan(tmp_path, frozenset()).digest == before
    (tmp_path / "a/file").write_text("12")
    assert scan(tmp_path, frozenset()).digest != before


def saved(resource: str, name: str, namespace: str = "ns", owner: str = "", **fields: Any) -> SavedObject:
    owners = [{"kind": owner, "controller": True}] if owner else []
    return SavedObject(
        resource, {"metadata": {"name": name, "namespace": namespace, "ownerReferences": owners}, **fields}
    )


def test_data_precede_workloads_and_finished_work_is_not_repeated() -> None:
    expected = [
        saved("namespaces", "ns", ""),
        saved(namespace_restore_plan.CRDS, "databases.example.com", ""),
        saved("persistentvolumes", "pvc-1", "", spec={"claimRef": {"namespace": "ns"}}),
        saved("persistentvolumeclaims", "data", owner="Database", spec={"volumeName": "pvc-1"}),
        saved("secrets", "password", owner="Database"),
        saved("resourcequotas", "quota"),
        saved("rolebindings.rbac.authorization.k8s.io", "tenant"),
        saved("databases.example.com", "db"),
    ]
    skipped = [
        saved("secrets", "password", "other"),
        saved("persistentvolumes", "pvc-2", ""),
        saved("pods", "db-0", owner="Database"),
        saved("jobs.batch", "migration", status={"conditions": [{"type": "Complete", "status": "True"}]}),
    ]
    assert namespace_restore_plan.select([*skipped, *reversed(expected)], "ns") == expected


def test_a_pvc_does_not_bring_back_the_volume_of_another_namespace() -> None:
    claim = saved("persistentvolumeclaims", "data", spec={"volumeName": "pvc-1"})
    foreign = saved("persistentvolumes", "pvc-1", "", spec={"claimRef": {"namespace": "other"}})
    assert namespace_restore_plan.select([claim, foreign], "ns") == [claim]


@pytest.mark.parametrize("tag", ["volumes=--help", "volumes=latest", "time=soon", "time=nan", "every="])
def test_a_snapshot_with_an_invalid_tag_is_no_backup(tag: str) -> None:
    good = backup(volumes_snapshot="0123abcd", time=1798608000.25)
    snapshot = {"id": "1", "hostname": "a", "tags": good.tags()}
    assert catalog.parse([{**snapshot, "tags": [*good.tags(), tag]}, snapshot]) == [good]


def test_a_link_is_not_restored_as_a_volume(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Restic, "_run", Mock(return_value=Mock(stdout=b"", returncode=0)))
    (tmp_path / "pvc-1").symlink_to(tmp_path)
    with pytest.raises(CommandError, match="symbolic link"):
        Restic(RepositoryAccess("repository", "password"), None, print).restore("0123abcd", ["pvc-1"], tmp_path)


def test_a_relevant_backup_is_found_among_others() -> None:
    empty = backup(volumes={}, defects=frozenset({"empty"}))
    backups = [empty, backup(), empty]
    assert catalog.find_recent_volume_backup("pvc-1", "a", backups, now=0) == backup()
    with pytest.raises(CommandError, match="worse than an older one"):
        catalog.newest(backups, "a")
