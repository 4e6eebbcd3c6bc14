"""Workloads whose pods the kubelet keeps rejecting."""

from typing import Any

import pytest

from controller_manager.daemonset.controller import DaemonSetController
from controller_manager.replicaset.controller import REPLICATION_CONTROLLERS, ReplicaSetController
from controller_manager.statefulset.controller import StatefulSetController
from kubeclient.reconcile_plan import Create
from kubelet.sync.admit import PodFailure, rejected_status
from tests.unit.controller_manager.caches import NOW, condition
from tests.unit.controller_manager.harness import PODS, ControllerHarness
from tests.unit.kubelet.pods import make_pod

LABELS = {"app": "web"}
REPLICA_SETS, STATEFUL_SETS = "/apis/apps/v1/replicasets", "/apis/apps/v1/statefulsets"
CONTROLLERS: dict[str, Any] = {
    REPLICA_SETS: ReplicaSetController,
    REPLICATION_CONTROLLERS.collection: lambda informers: ReplicaSetController(informers, REPLICATION_CONTROLLERS),
    STATEFUL_SETS: StatefulSetController,
    "/apis/apps/v1/daemonsets": DaemonSetController,
}
REJECTED = rejected_status(make_pod("a"), PodFailure("SysctlForbidden", "not allowlisted"), NOW)


def template(image: str) -> dict[str, Any]:
    return {"metadata": {"labels": LABELS}, "spec": {"containers": [{"name": "c", "image": image}]}}


class Workload(ControllerHarness):
    def __init__(self, collection: str, **spec: Any) -> None:
        super().__init__()
        self.collection = collection
        self.controller = CONTROLLERS[collection](self.caches.informers)
        #: The seconds after which each pod was created.
        self.created_at: list[float] = []
        #: How many more pods the kubelet rejects.
        self.rejections = 100
        self.put("/api/v1/nodes", {"metadata": {"name": "a"}, "status": {"conditions": [condition("Ready")]}})
        selector = LABELS if collection == REPLICATION_CONTROLLERS.collection else {"matchLabels": LABELS}
        strategy = {"type": "RollingUpdate", "rollingUpdate": {}}
        spec = {"replicas": 1, "selector": selector, "template": template("v1"), "updateStrategy": strategy, **spec}
        self.put(collection, {"metadata": {"name": "web", "namespace": "x", "generation": 1}, "spec": spec})

    def create(self, action: Create) -> None:
        if action.path.endswith("/pods"):
            self.created_at.append(self.now - NOW)
            action.body["metadata"]["uid"] = f"pod-{len(self.created_at)}"
        super().create(action)

    def run(self, seconds: float) -> None:
        """Reconciles after each change, and when the controller has requested it."""
        end = self.now + seconds
        while True:
            plan = self.step("x/web")
            for body in self.pods.values():
                if "status" not in body and self.rejections:
                    self.rejections -= 1
                    self.put(PODS, {**body, "status": REJECTED})
            self.run_pods()
            if not plan.is_empty:
                continue
            if plan.requeue_after is None or self.now + plan.requeue_after > end:
                self.now = end
                return
            self.now += plan.requeue_after

    def named(self, phase: str) -> list[str]:
        return [name for name, body in self.pods.items() if body["status"]["phase"] == phase]


@pytest.mark.parametrize("collection", CONTROLLERS)
def test_the_delay_doubles_up_to_fifteen_minutes_and_the_workload_recovers(collection: str) -> None:
    workload = Workload(collection)
    workload.run(3000)
    assert workload.created_at == [0, 0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 1023, 1923, 2823]
    workload.rejections = 0
    workload.run(900)
    assert len(workload.named("Running")) == 1


@pytest.mark.parametrize("remedy", ["template", "deletion"])
@pytest.mark.parametrize("collection", CONTROLLERS)
def test_the_user_can_end_the_delay(collection: str, remedy: str) -> None:
    workload = Workload(collection)
    workload.run(600)
    workload.rejections = 0
    workload.run(0)
    assert not workload.named("Running")
    if remedy == "template":
        workload.change(collection, "web", template=template("v2"))
    else:
        workload.drop(PODS, workload.named("Failed")[-1])
    workload.run(0)
    assert len(workload.named("Running")) == 1


@pytest.mark.parametrize("collection", [REPLICA_SETS, STATEFUL_SETS])
def test_each_delay_has_one_event(collection: str) -> None:
    workload = Workload(collection)
    workload.run(5)
    messages = [message for reason, message in workload.events if reason == "BackOff"]
    assert [message.split()[1] for message in messages] == ["1s", "2s", "4s"]
    assert f"pod {workload.named('Failed')[-1]}, which the kubelet rejected (SysctlForbidden)" in messages[-1]


@pytest.mark.parametrize("collection", [REPLICA_SETS, STATEFUL_SETS])
def test_other_replicas_do_not_wait(collection: str) -> None:
    workload = Workload(collection, podManagementPolicy="Parallel")
    workload.run(600)
    workload.rejections = 0
    workload.change(collection, "web", replicas=3)
    workload.run(0)
    first, second = workload.named("Running")
    workload.drop(PODS, first)
    workload.finish(second, "Failed", reason="Evicted", containerStatuses=[{"name": "c"}])
    workload.run(0)
    assert len(workload.named("Running")) == 2


@pytest.mark.parametrize("collection", [REPLICA_SETS, STATEFUL_SETS])
def test_a_recovered_workload_starts_over(collection: str) -> None:
    workload = Workload(collection)
    workload.rejections = 11
    workload.run(1024)
    [running] = workload.named("Running")
    workload.drop(PODS, running)
    workload.rejections = 1
    workload.run(1)
    assert len(workload.named("Running")) == 1


def test_simultaneous_rejections_count_once() -> None:
    workload = Workload(REPLICA_SETS, replicas=20)
    workload.rejections = 20
    workload.run(0)
    assert len(workload.named("Running")) == 20
