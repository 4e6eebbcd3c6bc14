"""What a plan announces and rejects, and what the steps wait for."""

from typing import Any

import pytest
from msgspec.structs import replace

from apimachinery import Obj
from contracts.maintenance import MaintenanceSpec
from skiff.maintenance.agent_service import HostFacts, JobReport
from skiff.maintenance.maintenance_job import JobState
from skiff.maintenance.plan import ControlPlane, Plan, make_plan
from skiff.maintenance.snapshot import Snapshot
from skiff.maintenance.steps import Decision, MaintenanceCheckpoint, StartJob, Step, Wait, decide
from skiff.node.host.package_files import Package
from tests.unit.skiff.backup.fakes import persistent_volume
from tests.unit.skiff.maintenance.objects import HOST_DATA, budget, controller, node, pod, set_ready

NODES = {name: node(name) for name in "abcd"}
EMPTY = Snapshot(NODES)
FACTS = HostFacts(architecture="amd64", format="deb", installed_version="2", running_version="1", free_bytes=10**9)
PACKAGE = Package("deb", "amd64", "3", "", 10**8, 10**8)
REBOOT, UPGRADE = MaintenanceSpec("Reboot", tuple(NODES)), MaintenanceSpec("Upgrade", ())
START = Wait("its reboot", (StartJob(),))


def plan(spec: MaintenanceSpec, *packages: Package, snapshot: Snapshot = EMPTY, members: str = "bcd", **a: Any) -> Plan:
    hosts = dict.fromkeys(NODES, FACTS) | {"a": replace(FACTS, **a)}
    return make_plan(spec, packages, ControlPlane(set(members), "b"), hosts, snapshot)


def decision(step: Step, snapshot: Snapshot, spec: MaintenanceSpec = REBOOT, **fields: Any) -> Decision:
    checkpoint = MaintenanceCheckpoint(uid="uid", spec=spec, step=step, since=0, **fields)
    return decide(checkpoint, snapshot, JobReport(JobState.PREPARED, is_ready=True), 60)


def test_the_control_plane_goes_first_and_upgraded_nodes_are_skipped() -> None:
    assert plan(UPGRADE).spec == MaintenanceSpec("Upgrade", tuple("cdba"), "2")
    assert plan(UPGRADE, running_version="2").spec.nodes == tuple("cdb")
    assert [str(plan(REBOOT, members=names).lines).count("the API") for names in ("b", "bc", "bcd")] == [1, 2, 0]


def test_each_node_gets_the_package_for_its_architecture() -> None:
    arm = replace(PACKAGE, architecture="arm64")
    planned = plan(UPGRADE, PACKAGE, arm, architecture="arm64")
    assert (planned.obstacles, planned.jobs["a"].package, planned.jobs["b"].package) == ([], arm, PACKAGE)


def test_obstacles() -> None:
    plans = {
        "needs the .deb for arm64": plan(UPGRADE, PACKAGE, architecture="arm64"),
        "needs the .tgz for amd64": plan(UPGRADE, PACKAGE, format="tgz"),
        "does not run from a package": plan(UPGRADE, PACKAGE, format=None),
        "has 400 MB free, but needs 500 MB": plan(UPGRADE, PACKAGE, free_bytes=4 * 10**8),
        "all of the same version": plan(UPGRADE, PACKAGE, replace(PACKAGE, architecture="arm64", version="4")),
        "1 on a, 2 on b": plan(UPGRADE, installed_version="1"),
        "node a: it would not start": plan(REBOOT, obstacle="it would not start"),
        "no response from c": plan(REBOOT, snapshot=Snapshot(NODES, control_plane_problem="no response from c")),
    }
    for text, planned in plans.items():
        [obstacle] = planned.obstacles
        assert text in obstacle


@pytest.mark.parametrize(
    ("subject", "remark"),
    [
        (pod("x", "a", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]), "a local volume"),
        (pod("x", "a", **HOST_DATA), "a local volume"),
        (pod("x", "a", **HOST_DATA | {"volumes": [{"name": "data", "emptyDir": {}}]}), "a local volume"),
        (pod("x", "a", kind=""), "no controller"),
        (pod("x", "a", nodeSelector={"kubernetes.io/hostname": "a"}), "no other node"),
        (pod("x", "a"), "is evicted, and has no other Ready replica"),
    ],
)
def test_downtime_is_named(subject: Obj, remark: str) -> None:
    pods = [pod("web-1", "a"), pod("web-2", "a"), pod("agent", "a", kind="DaemonSet"), subject]
    snapshot = Snapshot(NODES, pods, volumes=[persistent_volume("pvc-1", "shop/data", "a")])
    [line] = [line for line in plan(REBOOT, snapshot=snapshot).lines if "downtime" in line]
    assert "shop/x" in line
    assert remark in line


@pytest.mark.parametrize(
    ("spec", "desired", "is_possible"), [({}, 1, True), ({}, 2, False), (HOST_DATA, 1, False), (HOST_DATA, 0, True)]
)
def test_a_budget_that_can_never_be_met_is_rejected(spec: Obj, desired: int, is_possible: bool) -> None:
    snapshot = Snapshot(NODES, [pod("x-1", "a", **spec), pod("x-2", "a", **spec)], budgets=[budget("x", 2, desired, 0)])
    assert ("--disable-eviction" not in str(plan(REBOOT, snapshot=snapshot).obstacles)) == is_possible
    assert not plan(replace(REBOOT, disableEviction=True), snapshot=snapshot).obstacles


@pytest.mark.parametrize(("allowed", "is_ignored", "starts"), [(1, False, False), (2, False, True), (0, True, True)])
def test_pods_that_stop_in_place_count_against_their_budget(allowed: int, is_ignored: bool, starts: bool) -> None:
    snapshot = Snapshot(NODES, [pod("x-1", "a"), pod("x-2", "a")], budgets=[budget("x", 5, 3, allowed)])
    spec = replace(REBOOT, disableEviction=is_ignored)
    assert (decision(Step.START, snapshot, spec, stale_containers=frozenset({"x-1", "x-2"})) == START) == starts


def test_no_node_restarts_after_another_one_was_lost() -> None:
    assert decision(Step.START, EMPTY) == START
    assert decision(Step.START, Snapshot(NODES | {"d": set_ready(node("d"), False)})) == Wait("node d to be Ready")
    assert decision(Step.START, Snapshot(NODES, control_plane_problem="x")) == Wait("the control plane (x)")


@pytest.mark.parametrize(("before", "replicas", "finished"), [(2, 2, 0), (2, 1, 1), (1, 2, 1)])
def test_a_workload_need_only_be_as_healthy_as_before(before: int, replicas: int, finished: int) -> None:
    snapshot = Snapshot(NODES, [pod("x-1", "a")], [controller("x", replicas)])
    result = decision(Step.VERIFY, snapshot, ready_before={"deleted": 1, "x": before}, healthy_since=0)
    assert isinstance(result, MaintenanceCheckpoint)
    assert (result.finished_nodes, result.healthy_since) == (finished, None)


def test_the_last_replica_is_not_evicted_if_a_replacement_fits_nowhere() -> None:
    pending = pod("x-3", "") | {"status": {"conditions": [{"type": "PodScheduled", "status": "False"}]}}
    snapshot = Snapshot(NODES, [pod("x-2", "a"), pending], [controller("x", 2)])
    result = decision(Step.DRAIN, snapshot, ready_before={"x": 2}, evictions=frozenset({"x-1", "x-2"}))
    assert isinstance(result, MaintenanceCheckpoint)
    assert result.step == Step.START


@pytest.mark.parametrize("second_node", "ab")
def test_the_replacement_from_an_operator_is_awaited_before_it_exists(second_node: str) -> None:
    pods = [pod("x-1", "a", kind="Database"), pod("x-2", second_node, kind="Database")]
    draining = decision(
        Step.CORDON,
        Snapshot(NODES | {"a": node("a", unschedulable=True)}, pods),
        ready_before={EMPTY.workload_id(pods[0]): 2},
    )
    assert isinstance(draining, MaintenanceCheckpoint)
    result = decide(draining, Snapshot(NODES, pods[1:]), JobReport(JobState.PREPARED, is_ready=True), 60)
    assert result == Wait("the workload of pod shop/x-2 to be Ready again")


@pytest.mark.parametrize(
    ("spec", "policy", "is_rejected"), [({}, None, True), ({}, "AlwaysAllow", False), (HOST_DATA, None, False)]
)
def test_the_budget_of_a_crashing_pod_is_checked_too(spec: Obj, policy: str | None, is_rejected: bool) -> None:
    strict = budget("x", 1, 1, 0)
    strict["spec"]["unhealthyPodEvictionPolicy"] = policy
    snapshot = Snapshot(NODES, [set_ready(pod("x-1", "a", **spec), False)], budgets=[strict])
    assert ("can never be met" in str(plan(REBOOT, snapshot=snapshot).obstacles)) == is_rejected


def test_another_tenants_pod_does_not_count_for_a_workload() -> None:
    impostor = pod("x-2", "b")
    impostor["metadata"]["namespace"] = "other"
    snapshot = Snapshot(NODES, [pod("x-1", "a"), impostor], [controller("x", 2)])
    assert decision(Step.VERIFY, snapshot, ready_before={"x": 2}) == Wait("StatefulSet shop/x to be Ready again")


@pytest.mark.parametrize(
    ("kind", "reason", "is_lost"),
    [("", "DeletionByTaintManager", True), ("StatefulSet", "DeletionByTaintManager", False), ("", "", False)],
)
def test_a_slow_reboot_that_costs_a_pod_is_a_failure(kind: str, reason: str, is_lost: bool) -> None:
    deleted = pod("x-1", "a", kind=kind)
    deleted["metadata"]["deletionTimestamp"] = "2027-01-01T00:00:00Z"
    deleted["status"]["conditions"] = [{"type": "DisruptionTarget", "status": "True", "reason": reason}]
    checkpoint = MaintenanceCheckpoint(uid="1", spec=REBOOT, step=Step.RESTART, since=0)
    result = decide(checkpoint, Snapshot(NODES, [deleted]), None, 400)
    assert (isinstance(result, MaintenanceCheckpoint) and "shop/x-1" in result.failure) == is_lost
