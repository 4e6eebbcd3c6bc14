"""Volume records follow the nodes' reports, and backups and transfers are created when they are due."""

from typing import Any

import msgspec
import pytest

from apimachinery import Obj, timestamps
from contracts import ingress_settings, stored_volumes
from contracts import storage_operations as api
from contracts import volume_records as records
from contracts.volume_drain import POD_FINALIZER, REQUEST_ANNOTATION
from contracts.volume_records import REPLICATE, DiskReport, Hold, Replica, VolumeRecord, generation_proof
from contracts.volumes import CLAIMS, CLASSES, VOLUMES
from controller_manager.addons.local_path.provisioner import LocalPathProvisioner
from controller_manager.addons.node_requests import NODES
from controller_manager.addons.storage_operations.backups import next_backup
from controller_manager.addons.storage_operations.controller import CLUSTER, StorageOperationsController
from kubeclient.reconcile_plan import Delete, Plan
from tests.unit.controller_manager.caches import NOW, VIEWS, Caches, condition, creates, patches, pod
from tests.unit.skiff.backup.fakes import persistent_volume

LIVE = DiskReport(isLive=True)
DEFAULT: Obj = {"schedule": "default"}
OPTED_IN = {REPLICATE: "true"}
TAINT = {"key": api.OUT_OF_SERVICE_TAINT, "value": "nodeshutdown", "effect": "NoExecute"}


class Harness(Caches):
    """The nodes a, b and c. Volume pvc-1 of PVC x/1 is on a."""

    def __init__(self, annotations: Obj | None = None, **record: Any) -> None:
        super().__init__()
        self.controller = StorageOperationsController(self.informers)
        self.controller.watch(lambda _: None)
        self.controller._operations = {
            path: self.informers.informer_for(path, VIEWS[path]) for path in (api.SCHEDULES, api.BACKUPS, api.TRANSFERS)
        }
        self.settings({})
        self.put(CLASSES, {"metadata": {"name": "standard"}})
        for name in "abc":
            self.node(name, LIVE if name == "a" else None)
        self.pv = self.volume("1", annotations or {}, **record)

    def settings(self, data: Obj) -> None:
        metadata = {"name": "skiff-settings", "namespace": "kube-system"}
        self.put(ingress_settings.CONFIG_MAPS, {"metadata": metadata, "data": data})

    def volume(self, name: str, annotations: Obj, **record: Any) -> Obj:
        body = persistent_volume(f"pvc-{name}", f"x/{name}", "a")
        body["metadata"]["annotations"] |= VolumeRecord(**record).annotations()
        body["spec"]["storageClassName"] = "standard"
        metadata = {"name": name, "namespace": "x", "annotations": annotations}
        self.put(CLAIMS, {"metadata": metadata, "spec": {"volumeName": f"pvc-{name}"}})
        return self.put(VOLUMES, body)

    def node(self, name: str, report: DiskReport | None, ready: str = "True", stored: str = "", **spec: Any) -> None:
        reports = msgspec.json.encode({"pvc-1": report} if report else {}).decode()
        annotations = {records.REPORTS_ANNOTATION: stored or reports}
        status = {"conditions": [condition("Ready", ready)]}
        self.put(NODES, {"metadata": {"name": name, "annotations": annotations}, "spec": spec, "status": status})

    def pod(self, *claims: str, node: str = "a", **metadata: Any) -> None:
        volumes = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in claims]
        body = pod("app", node=node, spec={"volumes": volumes})
        body["status"]["conditions"] = [condition("PodScheduled", str(bool(node)))]
        body["metadata"] |= metadata
        self.put("/api/v1/pods", body)

    def finish(self, key: str, after: float, phase: str, **status: Any) -> None:
        [create] = creates(self.plan(key, after))
        create.body["metadata"]["creationTimestamp"] = time = timestamps.format(NOW + after)
        self.put(create.path, create.body | {"status": {"phase": phase, "completionTime": time, **status}})

    def plan(self, key: str = "x", after: float = 0) -> Plan:
        return self.controller.reconcile(key, NOW + after)

    def created(self, key: str = "x", after: float = 0) -> list[Obj]:
        return [create.body["spec"] for create in creates(self.plan(key, after))]

    def record(self) -> VolumeRecord:
        bodies = [self.pv, *(patch.body for patch in patches(self.plan()) if patch.path.endswith("/pvc-1"))]
        return VolumeRecord.parse(bodies[-1]["metadata"]["annotations"])

    def requests(self, plan: Plan | None = None) -> dict[str, str]:
        found = [patch for patch in patches(plan or self.plan()) if patch.path.startswith(NODES)]
        return {p.path.split("/")[-2]: p.body["metadata"]["annotations"]["volume.skiff.dev/pvc-1"] for p in found}


def proven(node: str, generation: int) -> DiskReport:
    return DiskReport(generation, proof=generation_proof("uid-pvc-1", node, generation), isLive=True)


@pytest.mark.parametrize(
    ("node", "report", "hold"),
    [
        ("b", proven("b", 2), Hold.CONFLICT),
        ("b", proven("b", 1), Hold.CONFLICT),
        ("b", proven("b", 0), Hold.NONE),
        ("c", proven("b", 2), Hold.NONE),  # all nodes can read each other's proofs
        ("a", DiskReport(1, supersededBy=2, successor="b"), Hold.CONFLICT),
        ("a", DiskReport(2, isLive=True), Hold.CONFLICT),
    ],
)
def test_only_a_node_that_has_had_a_volume_can_contradict_its_record(node: str, report: DiskReport, hold: Hold) -> None:
    harness = Harness(generation=1)
    harness.node(node, report)
    assert harness.record().hold == hold


def test_a_transfer_by_a_fast_clock_hides_no_later_failure() -> None:
    harness = Harness(OPTED_IN)
    harness.finish("x", 86_400, "Succeeded")
    harness.finish("x", 0, "Failed", message="the disk is full")
    assert (harness.record().replicationError, harness.created(after=1)) == ("the disk is full", [])


def test_a_hold_names_the_node_that_has_caused_it() -> None:
    harness = Harness(generation=1)
    harness.node("b", DiskReport(proof=proven("b", 0).proof, supersededBy=2, successor="c"))
    assert "node b reports generation 2 on node c" in harness.record().message


def test_a_restored_volume_waits_for_every_node_that_is_not_declared_off() -> None:
    harness = Harness(OPTED_IN, hold=Hold.UNVERIFIED)
    harness.node("b", None, "Unknown", stored_volumes.UNKNOWN)
    assert "node b may have newer data" in harness.record().message
    assert (harness.record().hold, harness.created()) == (Hold.UNVERIFIED, [])
    harness.node("b", None, "Unknown", stored_volumes.UNKNOWN, taints=[TAINT])
    assert not harness.record().hold


def test_a_conflict_outlasts_its_node_and_nothing_is_deleted() -> None:
    harness = Harness(hold=Hold.CONFLICT)
    harness.node("b", DiskReport(copies=("replica.0.1",)))
    assert (harness.record().hold, harness.requests()) == (Hold.CONFLICT, {})
    harness.put(VOLUMES, harness.pv | {"status": {"phase": "Released"}})
    assert LocalPathProvisioner(harness.informers).reconcile("pvc-1", NOW).is_empty


@pytest.mark.parametrize(("own", "ready"), [(proven("a", 1), "Unknown"), (DiskReport(1), "True"), (LIVE, "True")])
def test_obsolete_copies_go_only_while_the_current_one_exists(own: DiskReport, ready: str) -> None:
    harness = Harness(generation=1)
    harness.node("b", LIVE)
    harness.node("c", DiskReport(copies=("replica.0.1", "replica.2.1")))
    harness.node("a", own, ready)
    assert not harness.requests()
    harness.node("a", proven("a", 1))
    assert harness.requests() == {"b": "retire 1 a", "c": "drop replica.0.1"}


@pytest.mark.parametrize(
    ("replica", "dropped"),
    [(None, ""), (Replica("b", 4), ""), (Replica("b", 6, gaps="a device"), ""), (Replica("b", 6), "c")],
)
def test_a_replica_goes_only_for_a_newer_one(replica: Replica | None, dropped: str) -> None:
    harness = Harness(OPTED_IN, replicationSeconds=300, replica=replica)
    for name in "bc":
        harness.node(name, DiskReport(copies=("replica.0.5000",)))
    assert "".join(harness.requests()) == dropped


def test_a_pods_volumes_are_replicated_together_and_a_failure_is_shown_and_retried() -> None:
    harness = Harness(OPTED_IN, replica=Replica("b", NOW - 100))
    assert (harness.created(), harness.plan().requeue_after) == ([], 200)
    harness.volume("2", {})
    harness.pod("1", "2")
    volumes = [{"name": name, "uid": f"uid-{name}"} for name in ("pvc-1", "pvc-2")]
    assert harness.created() == [{"type": "Replicate", "source": "a", "volumes": volumes}]
    harness.finish("x", 0, "Failed", message="it is full")
    assert (harness.record().replicationError, harness.created(after=59)) == ("it is full", [])
    assert harness.created(after=60)
    harness.settings({"suspended": "true"})
    assert not harness.created(after=60)


def test_a_class_opts_in_and_one_namespace_gets_few_transfers() -> None:
    harness = Harness({REPLICATE: "false"})
    harness.put(CLASSES, {"metadata": {"name": "standard"}, "parameters": OPTED_IN})
    for name in "2345":
        harness.volume(name, {records.REPLICATION_INTERVAL: "1ms"})
    assert [spec["volumes"] for spec in harness.created()] == [
        [{"name": name, "uid": f"uid-{name}"}] for name in ("pvc-2", "pvc-3")
    ]


@pytest.mark.parametrize(("opted", "node", "moves"), [(True, "", True), (True, "a", False), (False, "", False)])
def test_a_drain_moves_a_replicated_volume_but_a_cordon_does_not(opted: bool, node: str, moves: bool) -> None:
    harness = Harness(OPTED_IN if opted else {}, replica=Replica("b", NOW))
    harness.node("a", LIVE, unschedulable=True)
    harness.pod("1", node=node)
    assert [spec["type"] for spec in harness.created()] == ["Migrate"] * moves


@pytest.mark.parametrize(("is_cordoned", "age", "moves"), [(True, 0, True), (True, 600, False), (False, 0, False)])
def test_a_denied_eviction_moves_the_volume_until_it_expires(is_cordoned: bool, age: int, moves: bool) -> None:
    harness = Harness(OPTED_IN, replica=Replica("b", NOW))
    harness.node("a", LIVE, unschedulable=is_cordoned)
    harness.pod("1", annotations={REQUEST_ANNOTATION: timestamps.format(NOW - age)})
    assert [spec["type"] for spec in harness.created()] == ["Migrate"] * moves
    assert (REQUEST_ANNOTATION in str(patches(harness.plan()))) != is_cordoned


@pytest.mark.parametrize(("age", "expected"), [(0, "Migrate"), (600, "Replicate")])
def test_a_stuck_drain_does_not_end_replication(age: int, expected: str) -> None:
    harness = Harness(OPTED_IN, replica=Replica("b", NOW - age))
    harness.node("a", LIVE, unschedulable=True)
    harness.pod("1", annotations={REQUEST_ANNOTATION: timestamps.format(NOW + 60)})
    harness.finish("x", 0, "Failed")
    assert not harness.created(after=30)
    assert [spec["type"] for spec in harness.created(after=61)] == [expected]
    harness.finish("x", 61, "Failed")
    assert [spec["type"] for spec in harness.created(after=122)] == ["Migrate"]


@pytest.mark.parametrize(("phase", "is_released"), [("Running", False), ("Switching", False), ("Failed", True)])
def test_a_pod_is_released_if_its_coordinator_has_not_done_so(phase: str, is_released: bool) -> None:
    harness = Harness(OPTED_IN, replica=Replica("b", NOW))
    harness.node("a", LIVE, unschedulable=True)
    harness.pod("1", annotations={REQUEST_ANNOTATION: timestamps.format(NOW)}, finalizers=[POD_FINALIZER])
    harness.finish("x", 0, phase)
    assert (POD_FINALIZER in str(patches(harness.plan()))) == is_released


@pytest.mark.parametrize(
    ("max_age", "ready", "taints", "fails_over"),
    [
        ("2m", "Unknown", [TAINT], True),
        ("2m", "Unknown", [], False),
        ("2m", "True", [TAINT], False),
        ("1m", "Unknown", [TAINT], False),
        ("0s", "Unknown", [TAINT], False),
        ("soon", "Unknown", [TAINT], False),
    ],
)
def test_automatic_failover(max_age: str, ready: str, taints: list[Obj], fails_over: bool) -> None:
    harness = Harness(OPTED_IN | {records.FAILOVER_MAX_AGE: max_age}, replica=Replica("b", NOW - 100))
    harness.node("a", LIVE, ready, taints=taints)
    assert [spec["type"] for spec in harness.created()] == ["Failover"] * fails_over


def test_only_skiffs_own_taint_is_removed_from_a_returned_node() -> None:
    harness, own = Harness(), TAINT | {"value": api.FAILOVER_TAINT_VALUE}
    for name, ready, taint in (("a", "True", own), ("b", "Unknown", own), ("c", "True", TAINT)):
        harness.node(name, None, ready, taints=[taint])
    assert [patch.path for patch in patches(harness.plan(CLUSTER))] == [f"{NODES}/a"]


def test_new_nodes_are_backed_up_at_once_and_failed_ones_again() -> None:
    harness = Harness()
    spec = {"repository": "/nas", "intervalSeconds": 1000, "keep": 1}
    harness.put(api.SCHEDULES, {"metadata": {"name": api.SCHEDULE_NAME}, "spec": spec})
    harness.finish(CLUSTER, 0, "Incomplete", nodes=[{"name": "a", "snapshot": "1"}, {"name": "b"}])
    assert harness.created(CLUSTER) == [DEFAULT | {"nodes": ["c"]}]
    harness.finish(CLUSTER, 1, "Succeeded", nodes=[{"name": "c", "snapshot": "2"}])
    assert [harness.created(CLUSTER, after) for after in (100, 101, 1000)] == [
        [],
        [DEFAULT | {"nodes": ["b"]}],
        [DEFAULT],
    ]
    harness.settings({"suspended": "true"})
    assert not harness.created(CLUSTER, 1000)


def test_a_lock_without_its_transfer_is_released_after_a_while() -> None:
    harness = Harness(transfer="gone/uid-gone/1", stopped=True)
    assert harness.plan().is_empty
    [patch] = patches(harness.plan(after=60))
    assert VolumeRecord.parse(patch.body["metadata"]["annotations"]) == VolumeRecord()


def test_a_queued_replication_does_not_delay_a_failover() -> None:
    harness = Harness(OPTED_IN | {records.FAILOVER_MAX_AGE: "1h"}, replica=Replica("b", NOW - 400))
    harness.finish("x", 0, "Pending")
    assert not harness.created(after=10)
    harness.node("a", LIVE, "Unknown", taints=[TAINT])
    assert [spec["type"] for spec in harness.created()] == ["Failover"]


def test_a_node_that_missed_its_backup_gets_it_when_it_returns() -> None:
    harness = Harness()
    metadata = {"name": api.SCHEDULE_NAME, "creationTimestamp": timestamps.format(0)}
    harness.put(api.SCHEDULES, {"metadata": metadata, "spec": {"repository": "/", "intervalSeconds": 9000, "keep": 1}})
    harness.finish(CLUSTER, -100, "Incomplete", nodes=[{"name": name, "snapshot": name.strip("b")} for name in "abc"])
    assert harness.created(CLUSTER) == [DEFAULT | {"nodes": ["b"]}]


def test_a_transfer_names_the_generation_that_it_was_planned_for() -> None:
    [spec] = Harness(OPTED_IN, generation=3).created()
    assert spec["volumes"] == [{"name": "pvc-1", "uid": "uid-pvc-1", "generation": 3}]


def test_only_the_known_copies_of_a_deleted_volume_are_dropped() -> None:
    harness = Harness(generation=1, replica=Replica("b", 1798771234.567))
    harness.node("c", DiskReport(copies=("replica.0.5",)))
    harness.put(NODES, {"metadata": {"name": "a", "annotations": {"volume.skiff.dev/pvc-1": "gone"}}})
    harness.pv["spec"]["persistentVolumeReclaimPolicy"] = "Delete"
    harness.put(VOLUMES, harness.pv | {"status": {"phase": "Released"}})
    plan = LocalPathProvisioner(harness.informers).reconcile("pvc-1", NOW)
    assert harness.requests(plan) == {"b": "drop replica.1.1798771234567", "c": "drop replica.0.5"}


def test_no_copy_goes_during_a_transfer_and_none_of_the_current_generation() -> None:
    harness = Harness(transfer="t/uid-t/1")
    harness.node("b", DiskReport(copies=("replica.0.1",)))
    assert not harness.requests()
    harness = Harness()
    harness.node("b", LIVE)
    assert not harness.requests()


def test_another_taint_does_not_declare_a_node_off() -> None:
    harness = Harness(OPTED_IN | {records.FAILOVER_MAX_AGE: "1h"}, replica=Replica("b", NOW))
    unreachable = {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}
    harness.node("a", LIVE, "Unknown", taints=[unreachable])
    assert not harness.created()
    harness.node("a", LIVE, "Unknown", taints=[unreachable, TAINT])
    assert harness.created()


def test_a_restored_copy_does_not_overwrite_a_newer_replica() -> None:
    harness = Harness(OPTED_IN, replica=Replica("b", 1))
    harness.node("a", DiskReport(isLive=True, lostPeriod=(2, 9)))
    harness.node("b", DiskReport(copies=("replica.0.1000", "replica.0.5000")))
    assert (harness.record().hold, harness.created()) == (Hold.CONFLICT, [])


SAVED: Obj = {"backup": "1", "nodes": [{"name": name, "snapshot": "1"} for name in "abc"]}


def scheduled(**spec: Any) -> Harness:
    harness = Harness()
    harness.put(api.SCHEDULES, {"metadata": {"name": "default"}, "spec": {"repository": "/nas", "keep": 1, **spec}})
    return harness


def test_each_schedule_has_its_own_times_and_a_manual_backup_shifts_none() -> None:
    harness = scheduled(intervalSeconds=1000)
    harness.finish(CLUSTER, 0, "Succeeded", **SAVED)
    harness.put(api.SCHEDULES, {"metadata": {"name": "far"}, "spec": {"repository": "/far", "keep": 1}})
    assert harness.created(CLUSTER, 1) == [{"schedule": "far"}]
    harness.finish(CLUSTER, 1, "Running")
    metadata = {"name": "manual", "creationTimestamp": timestamps.format(NOW + 900)}
    harness.put(api.BACKUPS, {"metadata": metadata, "spec": {}, "status": {"phase": "Succeeded", **SAVED}})
    assert [harness.created(CLUSTER, after) for after in (999, 1000)] == [[], [DEFAULT]]


@pytest.mark.parametrize(
    ("spec", "due"),
    [
        ({"cron": "30 3 * * *"}, 3.5 * 3600),
        ({"cron": "30 3 * * *", "timeZone": "Asia/Tokyo"}, 18.5 * 3600),
        ({"cron": "* * * * *"}, 300),
        ({"cron": "invalid"}, 86_400),
        ({"cron": "30 3 * * *", "timeZone": "../invalid"}, 86_400),
    ],
)
def test_a_cron_expression(spec: Obj, due: float) -> None:
    harness, midnight = scheduled(**spec), -NOW % 86_400
    harness.finish(CLUSTER, midnight, "Succeeded", **SAVED)
    assert [harness.created(CLUSTER, midnight + due + late) for late in (-1, 0, 1e6)] == [[], [DEFAULT], [DEFAULT]]


@pytest.mark.parametrize(("phase", "due"), [("Succeeded", 5001), ("Failed", 501)])
def test_verifications_follow_the_first_backup_and_repeat(phase: str, due: int) -> None:
    harness = scheduled(verifyIntervalSeconds=5000)
    harness.finish(CLUSTER, 0, "Succeeded", **SAVED)
    harness.finish(CLUSTER, 1, phase)
    assert [harness.created(CLUSTER, after) for after in (due - 1, due)] == [[], [DEFAULT | {"verify": True}]]


def test_backups_continue_while_the_clock_passes_the_same_days_again() -> None:
    harness = scheduled(intervalSeconds=1000)
    for after in range(0, 8000, 1000):
        harness.finish(CLUSTER, after, "Succeeded", **SAVED)
    actions = [action for [[action]] in harness.plan(CLUSTER, 500).independent]
    deleted = {action.path for action in actions if isinstance(action, Delete)}
    runs = [run for run in harness.controller._list(api.BACKUPS) if run.path not in deleted]
    [schedule] = harness.controller._operations[api.SCHEDULES].values()
    assert next_backup(schedule, runs, {}, NOW + 2000) == (NOW + 2000, api.BackupSpec())


def test_a_late_node_is_not_retried_and_delays_no_backup() -> None:
    harness = scheduled(intervalSeconds=1000)
    harness.finish(CLUSTER, 0, "Running", backup="1", nodes=SAVED["nodes"][:2], lateNodes=["c"])
    assert [harness.created(CLUSTER, after) for after in (999, 1000)] == [[], [DEFAULT]]


def test_a_backup_from_the_future_delays_none() -> None:
    harness = scheduled(intervalSeconds=1000)
    harness.finish(CLUSTER, 1e7, "Succeeded", **SAVED)
    assert harness.created(CLUSTER) == [DEFAULT]


def test_an_upgrade_starts_no_backup_that_is_not_due() -> None:
    """Its own restarts would break that. Earlier versions counted every run for the schedule, also a manual one."""
    harness = scheduled(intervalSeconds=1000)
    metadata = {"name": "manual", "creationTimestamp": timestamps.format(NOW)}
    status = {"phase": "Succeeded", "nodes": SAVED["nodes"]}
    harness.put(api.BACKUPS, {"metadata": metadata, "spec": {}, "status": status})
    assert [harness.created(CLUSTER, after) for after in (999, 1000)] == [[], [DEFAULT]]


RESTORED = records.Branch(afterBackup=2, backup="bbbb1")


def test_the_record_follows_a_restore_on_the_volumes_own_node() -> None:
    harness = Harness(OPTED_IN, replica=Replica("b", NOW))
    harness.node("b", DiskReport(isLive=True, branch=RESTORED))
    assert harness.record().branch is None
    harness.node("a", DiskReport(isLive=True, branch=RESTORED))
    assert (harness.record().branch, harness.record().replica) == (RESTORED, None)


@pytest.mark.parametrize(("loss_ended", "is_kept"), [(NOW - 50, False), (NOW + 50, True)])
def test_only_a_replica_from_before_a_loss_outlasts_a_restore(loss_ended: float, is_kept: bool) -> None:
    harness = Harness(OPTED_IN, replica=Replica("b", NOW))
    harness.node("a", DiskReport(isLive=True, branch=RESTORED, lostPeriod=(loss_ended - 10, loss_ended)))
    assert (harness.record().replica is not None) == is_kept


def test_the_report_of_an_earlier_generation_changes_no_branch() -> None:
    harness = Harness(generation=1, branch=records.TRUNK)
    harness.node("a", DiskReport(isLive=True, branch=RESTORED))
    assert harness.record().branch == records.TRUNK


@pytest.mark.parametrize(
    ("record", "is_due"),
    [
        ({}, True),
        ({"branch": records.TRUNK}, False),
        ({"hold": Hold.CONFLICT}, False),
        pytest.param({"backup": records.LastBackup(NOW, "consistent", sequence=3)}, True, id="overlapping backup"),
        pytest.param({"generation": 1}, True, id="moved"),
        pytest.param({"generation": 1, "backup": records.LastBackup(NOW, "", sequence=3)}, False, id="moved later"),
    ],
)
def test_a_restored_volume_gets_one_extra_backup(record: Obj, is_due: bool) -> None:
    harness = scheduled(intervalSeconds=86_400)
    harness.finish(CLUSTER, 0, "Succeeded", **SAVED)
    harness.volume("1", {}, **{"branch": RESTORED, "switchTime": NOW + 100} | record)
    extra = [DEFAULT | {"nodes": ["a"]}] if is_due else []
    assert [harness.created(CLUSTER, after) for after in (699, 700)] == [[], extra]
    if is_due:
        harness.finish(CLUSTER, 700, "Succeeded", **SAVED)
        assert harness.created(CLUSTER, 5000) == []


def test_a_rollback_gets_one_extra_backup_also_without_volumes() -> None:
    harness = scheduled(intervalSeconds=86_400)
    harness.finish(CLUSTER, 0, "Succeeded", **SAVED)
    harness.node("a", LIVE, ready="False")
    metadata = {"name": "default", "annotations": {"storage.skiff.dev/last-rollback": timestamps.format(NOW + 100)}}
    spec = {"repository": "/nas", "keep": 1, "intervalSeconds": 86_400}
    harness.put(api.SCHEDULES, {"metadata": metadata, "spec": spec})
    assert [harness.created(CLUSTER, after) for after in (699, 700)] == [[], [DEFAULT | {"nodes": ["b"]}]]
    harness.finish(CLUSTER, 700, "Succeeded", **SAVED)
    assert harness.created(CLUSTER, 5000) == []


def test_a_missed_volume_is_retried_a_few_times() -> None:
    harness, time = scheduled(intervalSeconds=86_400), 0.0
    missed = SAVED | {"volumes": [{"name": "pvc-1", "node": "a", "copy": "1"}, {"name": "pvc-2", "node": "b"}]}
    harness.finish(CLUSTER, 0, "Incomplete", **missed)
    for delay, result in zip((60, 600, 3600), (missed, {}, missed), strict=True):
        time += delay
        assert [harness.created(CLUSTER, after) for after in (time - 1, time)] == [[], [DEFAULT | {"nodes": ["b"]}]]
        harness.finish(CLUSTER, time, "Incomplete", **result)
    assert [harness.created(CLUSTER, after) for after in (86_399, 86_400)] == [[], [DEFAULT]]


def test_the_retries_of_a_volume_end_with_its_backup() -> None:
    harness = scheduled(intervalSeconds=86_400)
    harness.finish(CLUSTER, 0, "Incomplete", **SAVED, volumes=[{"name": "pvc-1", "node": "b"}])
    harness.finish(CLUSTER, 60, "Succeeded", **SAVED, volumes=[{"name": "pvc-1", "node": "c", "copy": "2"}])
    assert harness.created(CLUSTER, 86_399) == []
