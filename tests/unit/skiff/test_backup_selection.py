"""Which backup of a repository is restored, and which objects of a namespace."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from skiff.cluster.backup import catalog, namespace_plan
from skiff.cluster.backup.catalog import NodeBackup
from skiff.cluster.backup.namespace_plan import Saved
from skiff.cluster.backup.node_backup import fingerprint
from skiff.cluster.config.settings import SettingsError


def backup(**fields: Any) -> NodeBackup:
    defaults: dict[str, Any] = {"id": "1", "node": "a", "cluster_id": "ours", "time": 0, "volumes": {"pvc-1": "ns/db"}}
    return NodeBackup(**defaults | fields)


def test_tags_describe_a_backup_and_other_snapshots_are_ignored() -> None:
    ours = backup(defects=frozenset({"empty", "hook-failed"}), has_datastore=True, interval=60)
    assert catalog.parse([{"id": "2"}, {"id": "1", "hostname": "a", "tags": ours.tags()}]) == [ours]


@pytest.mark.parametrize("newer", [backup(cluster_id="other"), backup(defects=frozenset({"lacks-pvc-1"}))])
def test_a_doubtful_backup_is_not_chosen_by_default(newer: NodeBackup) -> None:
    assert catalog.newest([backup(), backup(id="2"), backup(node="b")], "a").id == "2"
    with pytest.raises(SettingsError, match="--snapshot"):
        catalog.newest([backup(), newer], "a")


def test_an_overdue_backup_does_not_cover_a_volume() -> None:
    hourly = [backup(interval=3600)]
    assert catalog.current_backup_of("pvc-1", hourly, now=4000)
    assert not catalog.current_backup_of("pvc-1", hourly, now=7200)
    assert not catalog.current_backup_of("pvc-2", hourly, now=0)


def test_a_write_changes_the_fingerprint(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "a/file").write_text("1")
    before = fingerprint(tmp_path)
    assert fingerprint(tmp_path) == before
    (tmp_path / "a/file").write_text("12")
    assert fingerprint(tmp_path) != before


def saved(resource: str, name: str, namespace: str = "ns", owner: str = "", **fields: Any) -> Saved:
    owners = [{"kind": owner, "controller": True}] if owner else []
    return Saved(resource, {"metadata": {"name": name, "namespace": namespace, "ownerReferences": owners}, **fields})


def test_data_precede_workloads_and_finished_work_is_not_repeated() -> None:
    expected = [
        saved("namespaces", "ns", ""),
        saved(namespace_plan.CRDS, "databases.example.com", ""),
        saved("persistentvolumes", "pvc-1", ""),
        saved("persistentvolumeclaims", "data", owner="Database", spec={"volumeName": "pvc-1"}),
        saved("secrets", "password", owner="Database"),
        saved("databases.example.com", "db"),
        saved("resourcequotas", "quota"),
    ]
    skipped = [
        saved("secrets", "password", "other"),
        saved("persistentvolumes", "pvc-2", ""),
        saved("pods", "db-0", owner="Database"),
        saved("jobs.batch", "migration", status={"conditions": [{"type": "Complete", "status": "True"}]}),
    ]
    assert namespace_plan.select([*skipped, *reversed(expected)], "ns") == expected
