"""What `skiff status` says about the cluster's volumes, replicas and backups."""

from typing import Any

import pytest

from apimachinery import Obj, timestamps
from contracts import storage_operations as api
from contracts.volume_records import REPORTS_ANNOTATION, Hold, Replica, VolumeRecord
from kubeclient.views import Meta
from skiff.health import cluster_backups, cluster_storage
from tests.unit.skiff.backup.fakes import persistent_volume, shop_pod

NOW = 100_000


def volume(**record: Any) -> Obj:
    body = persistent_volume("pvc-1", "shop/data", "a")
    body["metadata"]["annotations"] |= VolumeRecord(**record).annotations()
    return body


def node(ready: str = "True", **spec: bool) -> Obj:
    status = {"conditions": [{"type": "Ready", "status": ready}]}
    return {"metadata": {"annotations": {REPORTS_ANNOTATION: "{}"}}, "spec": spec, "status": status}


@pytest.mark.parametrize(
    ("record", "nodes", "command"),
    [
        ({}, {"a": node()}, ""),
        ({}, {}, "failover a"),
        ({}, {"a": node("Unknown")}, "failover a"),
        ({}, {"a": node(unschedulable=True)}, "migrate shop/data"),
        ({"hold": Hold.CONFLICT}, {"a": node()}, "use shop/data"),
        ({"generation": 1, "switchTime": NOW - 30}, {"a": node()}, ""),
        ({"generation": 1, "switchTime": NOW - 300}, {"a": node()}, "copies shop/data"),
    ],
)
def test_an_unusable_volume_is_named_with_its_command(record: Obj, nodes: Obj, command: str) -> None:
    findings = cluster_storage.evaluate_volumes([volume(**record)], nodes, [shop_pod("data")], NOW)
    assert [f"skiff volumes {command}" in finding.hint for finding in findings] == [True] * bool(command)


@pytest.mark.parametrize(
    ("holder", "age", "error", "ok"),
    [("b", 900, "", True), ("b", 901, "", False), ("b", 1, "full", False), ("c", 1, "", False)],
)
def test_replicas(holder: str, age: int, error: str, ok: bool) -> None:
    replicated = volume(replicationSeconds=300, replicationError=error, replica=Replica(holder, NOW - age))
    nodes = {"a": node(), "b": node()}
    nodes["b"]["metadata"]["annotations"][REPORTS_ANNOTATION] = '{"pvc-1": {"copies": ["replica.0.1000"]}}'
    [finding] = cluster_storage.evaluate_replicas([replicated], nodes, NOW)
    assert finding.ok == ok


@pytest.mark.parametrize(("age", "reports", "ok"), [(200, "{}", False), (30, "{}", True), (200, "unknown", True)])
def test_a_replica_that_its_node_has_lost_is_not_current(age: int, reports: str, ok: bool) -> None:
    replicated = volume(replicationSeconds=300, replica=Replica("b", NOW - age))
    nodes = {"a": node(), "b": node()}
    nodes["b"]["metadata"]["annotations"][REPORTS_ANNOTATION] = reports
    [finding] = cluster_storage.evaluate_replicas([replicated], nodes, NOW)
    assert finding.ok == ok


def test_a_nodes_failure_shows_until_its_retry_succeeds_and_the_next_backup_is_overdue() -> None:
    def backup(time: int, nodes: tuple[str, ...], *problems: str) -> api.ClusterBackup:
        status = api.OperationStatus(api.Phase.INCOMPLETE, nodes=(api.NodeStatus("a", problems=problems),))
        metadata = Meta(creationTimestamp=timestamps.format(time))
        return api.ClusterBackup(metadata=metadata, spec=api.BackupSpec(nodes), status=status)

    schedule = api.ClusterBackupSchedule(
        Meta(name="default"), api.ScheduleSpec(repository="/nas", intervalSeconds=3600, keep=1)
    )
    backups = backup(NOW, (), "no NAS"), backup(NOW + 1, ("a",))
    for count, age, ok in ((0, 0, False), (1, 0, False), (2, 0, True), (2, 9000, False)):
        [finding] = cluster_backups.evaluate(schedule, backups[:count], {"a": node()}, NOW + age)
        assert finding.ok == ok


def test_an_incomplete_replica_is_a_problem() -> None:
    replicated = volume(replicationSeconds=300, replica=Replica("b", NOW, gaps="a device"))
    [finding] = cluster_storage.evaluate_replicas([replicated], {"a": node(), "b": node()}, NOW)
    assert (finding.ok, finding.reason, finding.errors) == (False, "ReplicaIncomplete", ("it lacks 'a device'",))


def run(age: int, spec: api.BackupSpec, **status: Any) -> api.ClusterBackup:
    result = api.OperationStatus(**{"phase": api.Phase.SUCCEEDED, "backup": "1", **status})
    return api.ClusterBackup(metadata=Meta(creationTimestamp=timestamps.format(NOW - age)), spec=spec, status=result)


SCHEDULED, MANUAL = api.BackupSpec(schedule="nas", scheduled=True), api.BackupSpec(schedule="nas")
VERIFY = api.BackupSpec(schedule="nas", verify=True)
FAILED_VERIFICATION = run(9, VERIFY, phase=api.Phase.INCOMPLETE, problems=("bad pack",))


@pytest.mark.parametrize(
    ("cron", "runs", "subject"),
    [
        ("", [run(9000, SCHEDULED), run(0, MANUAL)], "cluster backups"),
        ("", [run(9000, SCHEDULED), run(0, api.BackupSpec(scheduled=True))], "cluster backups"),
        ("", [run(9000, SCHEDULED), run(-90_000, SCHEDULED)], "cluster backups"),
        ("", [run(9000, SCHEDULED), run(0, SCHEDULED, repository="/former")], "cluster backups"),
        ("@daily", [run(9000, SCHEDULED)], ""),
        ("daily", [run(0, SCHEDULED)], "backup schedule"),
        ("", [FAILED_VERIFICATION, run(0, SCHEDULED)], "backup verification"),
        ("", [FAILED_VERIFICATION, run(0, VERIFY)], ""),
    ],
)
def test_a_named_schedule_is_judged_by_its_own_runs(cron: str, runs: list[api.ClusterBackup], subject: str) -> None:
    spec = api.ScheduleSpec(repository="/nas", intervalSeconds=3600, cron=cron, keep=1)
    findings = cluster_backups.evaluate(api.ClusterBackupSchedule(Meta(name="nas"), spec), runs, ["a"], NOW)
    assert [f.subject for f in findings if not (f.ok or f.is_note)] == [f"{subject} (nas)"] * bool(subject)
