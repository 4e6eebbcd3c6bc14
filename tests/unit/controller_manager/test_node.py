"""Ranges, silence, taints, evictions, orphaned pods."""

import json
from typing import Any

import pytest

from apimachinery.patch import strategic
from controller_manager import options
from controller_manager.catalog import CONTROLLER_DESCRIPTORS, ControllerContext
from controller_manager.node.ipam import NodeIpamController
from controller_manager.node.lifecycle import NodeLifecycleController
from controller_manager.node.object_ttl import TTL_ANNOTATION, ObjectTtlController
from controller_manager.node.pod_gc import QUARANTINE_SECONDS, UNSCHEDULED_TERMINATING_SECONDS, PodGcController
from controller_manager.node.taint_eviction import TaintEvictionController
from controller_manager.views import ConfigMap, Taint
from kinds.podspec.node_matching import Toleration, tolerates
from kinds.resources import find_kind
from kubeclient.reconcile_plan import Event, Plan
from kubeclient.rest import WatchEvent
from tests.unit.controller_manager.caches import NOW, THEN, Caches, condition, deletes, events, patches, pod
from tests.unit.controller_manager.harness import ControllerHarness
from tests.unit.kubeclient.memory_api import MemoryApi

NODES, PODS, LEASES = "/api/v1/nodes", "/api/v1/pods", "/apis/coordination.k8s.io/v1/leases"


def node(name: str = "n1", ready: str = "True", **spec: Any) -> dict[str, Any]:
    kinds = ("MemoryPressure", "DiskPressure", "PIDPressure")
    others = "Unknown" if ready == "Unknown" else "False"
    conditions = [condition("Ready", ready), *(condition(kind, others) for kind in kinds)]
    return {"metadata": {"name": name}, "spec": spec, "status": {"conditions": conditions}}


def lease(name: str, renewed: str) -> dict[str, Any]:
    return {"metadata": {"name": name, "namespace": "kube-node-lease"}, "spec": {"renewTime": renewed}}


# Ranges


def test_subnet_with_tunnel_ips_is_not_assigned() -> None:
    caches = Caches()
    controller = NodeIpamController(caches.informers, "10.244.0.0/16", {4: 24})
    record = '{"address": "192.0.2.1", "tunnelIPs": ["10.244.0.1"]}'
    settings = {"metadata": {"name": "skiff-settings"}, "data": {"peer.cp": record}}
    informer = caches.informers.informer_for("/api/v1/namespaces/kube-system/configmaps", ConfigMap, "skiff-settings")
    informer.apply(WatchEvent("ADDED", json.dumps(settings).encode()))
    caches.put(NODES, node("a"))
    assert patches(controller.reconcile("a", NOW))[0].body["spec"]["podCIDR"] == "10.244.1.0/24"


def test_node_gets_lowest_free_pod_cidr() -> None:
    caches = Caches()
    controller = NodeIpamController(caches.informers, "10.244.0.0/16", {4: 24})
    caches.put(NODES, node("a", podCIDR="10.244.0.0/24"))
    caches.put(NODES, node("b"))
    caches.put(NODES, node("c"))
    patched_specs = [patches(controller.reconcile(name, NOW))[0].body["spec"] for name in ("b", "c")]
    assert patched_specs == [
        {"podCIDR": "10.244.1.0/24", "podCIDRs": ["10.244.1.0/24"]},
        {"podCIDR": "10.244.2.0/24", "podCIDRs": ["10.244.2.0/24"]},
    ], "also before the watch shows the first"
    assert controller.reconcile("a", NOW).is_empty


def test_dual_stack_node_gets_both_pod_cidrs() -> None:
    caches = Caches()
    controller = NodeIpamController(caches.informers, "fd00::/56,10.244.0.0/16", {4: 24, 6: 64})
    caches.put(NODES, node("a", podCIDR="fd00::/64", podCIDRs=["fd00::/64", "10.244.0.0/24"]))
    caches.put(NODES, node("b"))
    patched_spec = patches(controller.reconcile("b", NOW))[0].body["spec"]
    assert patched_spec == {"podCIDR": "fd00:0:0:1::/64", "podCIDRs": ["fd00:0:0:1::/64", "10.244.1.0/24"]}


def test_pod_cidrs_do_not_overlap_after_mask_change() -> None:
    caches = Caches()
    controller = NodeIpamController(caches.informers, "10.244.0.0/16", {4: 25})
    for name, cidr in (
        ("large", "10.244.0.0/24"),
        ("small", "10.244.1.0/26"),
        ("here", "10.244.1.128/25"),
        ("new", ""),
    ):
        caches.put(NODES, node(name, podCIDR=cidr))
    assert patches(controller.reconcile("new", NOW))[0].body["spec"]["podCIDR"] == "10.244.2.0/25"


def test_pod_cidrs_exclude_service_cidr() -> None:
    caches = Caches()
    flags = ["--allocate-node-cidrs", "--cluster-cidr=10.0.0.0/16,fd00::/56"]
    values = options.flags().parse_or_raise([*flags, "--service-cluster-ip-range=10.0.0.0/22,fd00::/108"])
    parts = ControllerContext(values, caches.api.client(), caches.informers, caches.clock, None)  # type: ignore[arg-type]
    controller = CONTROLLER_DESCRIPTORS["node-ipam-controller"].build(parts)
    assert isinstance(controller, NodeIpamController)
    caches.put(NODES, node("a"))
    assert patches(controller.reconcile("a", NOW))[0].body["spec"]["podCIDRs"] == ["10.0.4.0/24", "fd00:0:0:1::/64"]


def test_node_deletion_frees_pod_cidr() -> None:
    caches = Caches()
    controller = NodeIpamController(caches.informers, "10.244.0.0/23", {4: 24})
    first = caches.put(NODES, node("a", podCIDR="10.244.0.0/24"))
    caches.put(NODES, node("b", podCIDR="10.244.1.0/24"))
    caches.put(NODES, node("c"))
    full = controller.reconcile("c", NOW)
    assert events(full)[0][0] == "CIDRNotAvailable"
    assert full.requeue_after
    caches.drop(NODES, first)
    controller.reconcile("a", NOW)
    assert patches(controller.reconcile("c", NOW))[0].body["spec"]["podCIDR"] == "10.244.0.0/24"


def test_indivisible_cluster_cidr_is_rejected() -> None:
    with pytest.raises(ValueError, match="cannot be split"):
        NodeIpamController(Caches().informers, "10.244.0.0/24", {4: 16})


# Life


class NodeLifecycleHarness:
    def __init__(self) -> None:
        self.caches = Caches()
        self.controller = NodeLifecycleController(self.caches.informers, self.caches.clock, grace=50.0)
        self.enqueued: list[str] = []
        self.controller.watch(self.enqueued.append)
        self.node = self.caches.put(NODES, node())
        self.caches.put(LEASES, lease("n1", "1"))

    def plan(self) -> Plan:
        return self.controller.reconcile("n1", self.caches.clock.now())


def test_heartbeating_node_is_unchanged() -> None:
    life = NodeLifecycleHarness()
    assert events(life.plan()) == [("RegisteredNode", "Node n1 event: Registered Node n1 in Controller")]
    for renewal in range(5):
        life.caches.clock.advance(40)
        life.caches.put(LEASES, lease("n1", f"{renewal + 2}"))
        assert life.plan().is_empty


async def test_a_node_whose_lease_the_watch_shows_late_is_not_lost() -> None:
    life, api = NodeLifecycleHarness(), MemoryApi()
    life.controller._client = api.client()
    life.plan()
    api.objects["/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1"] = lease("n1", "2")
    life.caches.clock.advance(60)
    await life.controller.prepare("n1")
    assert life.plan().is_empty
    life.caches.clock.advance(60)
    await life.controller.prepare("n1")
    assert not life.plan().is_empty


async def test_after_a_pause_of_the_controller_nodes_get_the_time_to_report_again() -> None:
    """Whoever paused it, such as `docker pause`, has often paused the nodes as well."""
    life = NodeLifecycleHarness()
    life.controller._client = MemoryApi().client()
    life.plan()
    life.caches.clock.advance(600)
    await life.controller.prepare("n1")
    assert 49 < (life.plan().requeue_after or 0) < 51
    life.caches.clock.advance(51)
    await life.controller.prepare("n1")
    assert patches(life.plan()), "it is lost"


async def test_a_long_wait_behind_other_nodes_is_no_pause() -> None:
    life = NodeLifecycleHarness()
    life.controller._client = MemoryApi().client()
    life.plan()
    life.caches.clock.advance(50)
    for number in range(60):
        await life.controller.prepare(f"other{number}")
        life.caches.clock.advance(1)
    await life.controller.prepare("n1")
    assert patches(life.plan()), "it is lost"


def test_node_removal_is_reported_once() -> None:
    life = NodeLifecycleHarness()
    life.plan()
    life.caches.drop(NODES, life.node)
    assert events(life.plan()) == [("RemovingNode", "Node n1 event: Removing Node n1 from Controller")]
    assert life.plan().is_empty


def test_recreated_node_ignores_old_heartbeat() -> None:
    life = NodeLifecycleHarness()
    life.caches.drop(NODES, life.node)
    life.plan()
    life.caches.drop(LEASES, life.caches.put(LEASES, lease("n1", "2")))
    life.caches.clock.advance(3600)
    life.caches.put(NODES, {"metadata": {"name": "n1"}})
    plan = life.plan()
    assert not patches(plan)
    assert 59 < (plan.requeue_after or 0) < 61, "it has all the time of a new node"


@pytest.mark.parametrize("conditions", [[], [condition("NetworkUnavailable", "False")]])
def test_node_without_ready_condition_has_no_taints(conditions: list[dict[str, Any]]) -> None:
    life, admitted = NodeLifecycleHarness(), {"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}
    life.caches.put(NODES, node("ready"))
    life.caches.put(NODES, {**node(taints=[admitted]), "status": {"conditions": conditions}})
    assert [patch.body["spec"] for patch in patches(life.plan())] == [{"taints": None}]


def test_a_silent_node_becomes_unknown_tainted_and_its_pods_unready() -> None:
    life = NodeLifecycleHarness()
    life.caches.put(PODS, pod("web"))
    assert 49 < (life.plan().requeue_after or 0) < 51
    life.caches.clock.advance(51)
    plan = life.plan()
    status, unready = patches(plan)
    assert status.path == "/api/v1/nodes/n1/status"
    assert {c["type"]: c["status"] for c in status.body["status"]["conditions"]}["Ready"] == "Unknown"
    assert unready.path == "/api/v1/namespaces/x/pods/web/status"
    ((marked, (reported,)),) = plan.independent
    assert marked == [unready], "what is refused for one pod stops no other"
    assert isinstance(reported, Event)
    assert (reported.reference["name"], reported.reason, reported.message) == (
        "web",
        "NodeNotReady",
        "Node is not ready",
    )
    life.caches.put(NODES, {**life.node, **status.body})
    assert effects(patches(life.plan())[0]) == {"NoSchedule"}


@pytest.mark.parametrize(("kind", "is_lost"), [("KernelDeadlock", True), ("DiskPressure", True), ("Ready", False)])
def test_only_heartbeats_of_ready_are_signs_of_life(kind: str, is_lost: bool) -> None:
    """A node problem detector goes on reporting when the kubelet next to it has died."""
    life = NodeLifecycleHarness()
    for second in range(2):
        life.plan()
        life.caches.clock.advance(30)
        body = node()
        others = [cond for cond in body["status"]["conditions"] if cond["type"] != kind]
        beat = {**condition(kind, str(kind == "Ready")), "lastHeartbeatTime": f"2026-01-01T00:00:0{second}Z"}
        life.caches.put(NODES, {**body, "status": {"conditions": [*others, beat]}})
    assert [reason for reason, _ in events(life.plan())] == ["NodeNotReady"] * is_lost


def test_the_conditions_of_a_silent_node_keep_their_order() -> None:
    life, kinds = NodeLifecycleHarness(), ["NetworkUnavailable", "MemoryPressure", "Ready"]
    body = {**node(), "status": {"conditions": [condition(kind, str(kind == "Ready")) for kind in kinds]}}
    life.caches.put(NODES, body)
    life.plan()
    life.caches.clock.advance(51)
    (patch,), info = patches(life.plan()), find_kind("", "v1", "Node")
    assert info is not None
    after = strategic.apply(body, patch.body, info)
    assert [cond["type"] for cond in after["status"]["conditions"]] == [*kinds, "DiskPressure", "PIDPressure"]


def test_a_taint_that_is_added_while_a_node_falls_silent_stays() -> None:
    world = ControllerHarness()
    world.controller = NodeLifecycleController(world.caches.informers, world.caches.clock, grace=50.0)
    world.put(NODES, node())
    world.step("n1")
    world.caches.clock.advance(51)
    plan = world.controller.reconcile("n1", NOW)
    world.change(NODES, "n1", taints=[{"key": "mine", "effect": "NoSchedule"}])
    world.carry_out(plan)
    world.settle("n1")
    assert {taint["key"] for taint in world.objects[NODES, "n1"]["spec"]["taints"]} == {"mine", UNREACHABLE.key}


def test_not_ready_node_reports_own_pod_readiness() -> None:
    life = NodeLifecycleHarness()
    life.plan()
    life.caches.put(PODS, pod("web"))
    life.caches.put(NODES, node(ready="False"))
    for _ in range(2):
        assert not life.plan().independent
        life.caches.clock.advance(51)


def test_the_older_labels_of_a_node_follow_the_present_ones() -> None:
    life = NodeLifecycleHarness()
    life.plan()
    labels = {"kubernetes.io/os": "linux", "kubernetes.io/arch": "arm64", "beta.kubernetes.io/arch": "amd64"}
    life.caches.put(NODES, {**node(), "metadata": {"name": "n1", "labels": labels}})
    (patch,) = patches(life.plan())
    older = {"beta.kubernetes.io/os": "linux", "beta.kubernetes.io/arch": "arm64"}
    assert patch.body == {"metadata": {"labels": older}}


def effects(taints: Any) -> set[str]:
    return {t["effect"] for t in taints.body["spec"]["taints"] or () if t["key"] == "node.kubernetes.io/unreachable"}


def test_pods_leave_unreachable_nodes_one_after_the_other_and_never_all() -> None:
    life = NodeLifecycleHarness()
    for name in ("n2", "n3", "n4", "n5"):
        life.caches.put(NODES, node(name))

    def silenced(name: str) -> set[str]:
        """The node's taints after the cache shows that it is silent."""
        tainted = {"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule", "timeAdded": THEN}
        life.caches.put(NODES, node(name, ready="Unknown", taints=[tainted]))
        return evicting(name)

    def evicting(name: str) -> set[str]:
        taints = [p for p in patches(life.controller.reconcile(name, NOW)) if "spec" in p.body]
        return effects(taints[0]) if taints else {"NoSchedule"}

    assert silenced("n1") == {"NoSchedule", "NoExecute"}
    assert silenced("n2") == {"NoSchedule"}
    assert 9 < (life.controller.reconcile("n2", NOW).requeue_after or 0) <= 10
    life.caches.clock.advance(10)
    assert evicting("n2") == {"NoSchedule", "NoExecute"}
    life.enqueued.clear()
    assert silenced("n3") == {"NoSchedule"}, "three of five in a small zone: nobody else has to go"
    assert set(life.enqueued) == {"n1", "n2", "n3"}
    life.caches.clock.advance(1000)
    assert evicting("n3") == {"NoSchedule"}
    for name in ("n4", "n5"):
        silenced(name)
    gone = {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute", "timeAdded": THEN}
    life.caches.put(NODES, node("n1", ready="Unknown", taints=[gone]))
    *_, taints = patches(life.controller.reconcile("n1", NOW))
    assert effects(taints) == {"NoSchedule"}, "no node is left to go to"


def test_heartbeat_requeues_unreachable_node() -> None:
    life = NodeLifecycleHarness()
    life.caches.clock.advance(51)
    life.caches.put(NODES, node(ready="Unknown"))
    life.plan()
    life.enqueued.clear()
    life.caches.put(LEASES, lease("n1", "2"))
    assert life.enqueued == ["n1"]
    life.caches.put(
        NODES, node(ready="True", taints=[{"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}])
    )
    (taints,) = patches(life.plan())
    assert taints.body["spec"]["taints"] is None


def test_conditions_and_cordons_become_taints_and_foreign_taints_stay() -> None:
    life = NodeLifecycleHarness()
    body = node(unschedulable=True, taints=[{"key": "mine", "effect": "NoSchedule"}])
    body["status"]["conditions"][1]["status"] = "True"
    life.caches.put(NODES, body)
    (patch,) = patches(life.plan())
    times = {t["key"]: "timeAdded" in t for t in patch.body["spec"]["taints"]}
    assert times == {
        "mine": False,
        "node.kubernetes.io/memory-pressure": True,
        "node.kubernetes.io/unschedulable": True,
    }


# Evictions

UNREACHABLE = Taint("node.kubernetes.io/unreachable", "NoExecute", timeAdded=THEN)


@pytest.mark.parametrize(
    ("toleration", "expected"),
    [
        (Toleration("node.kubernetes.io/unreachable", "Exists"), True),
        (Toleration("", "Exists"), True),
        (Toleration("node.kubernetes.io/unreachable", "Equal", "x"), False),
        (Toleration("node.kubernetes.io/unreachable", "Exists", effect="NoSchedule"), False),
        (Toleration("other", "Exists"), False),
    ],
)
def test_toleration_matching(toleration: Toleration, expected: bool) -> None:
    assert tolerates(toleration, UNREACHABLE) is expected


def test_toleration_seconds() -> None:
    world = ControllerHarness()
    world.controller = TaintEvictionController(world.caches.informers)
    world.put(NODES, node())
    tolerations: dict[str, dict[str, Any]] = {"bare": {"key": "other"}, "short": {"tolerationSeconds": 5}, "firm": {}}
    for name, toleration in tolerations.items():
        world.put(PODS, pod(name, spec={"tolerations": [{"operator": "Exists", **toleration}]}))
        world.step(f"x/{name}")
    long_ago = {"key": "mine", "effect": "NoExecute", "timeAdded": THEN}
    world.put(NODES, node(taints=[long_ago]))
    world.step("x/bare")
    assert world.events == [("TaintManagerEviction", "Marking for deletion Pod x/bare")]
    assert world.step("x/short").requeue_after == 5, "since they are seen together, not since the taint was added"
    world.put(NODES, node(taints=[long_ago, {"key": "second", "effect": "NoExecute"}]))
    world.now += 4
    assert world.step("x/short").requeue_after == 1, "the first appointment counts"
    world.now += 1
    for name in ("short", "firm"):
        world.step(f"x/{name}")
    assert set(world.pods) == {"firm"}


def test_taint_removal_cancels_eviction() -> None:
    world = ControllerHarness()
    world.controller = TaintEvictionController(world.caches.informers)
    world.put(NODES, node(taints=[{"key": "mine", "effect": "NoExecute"}]))
    world.put(PODS, pod("web", spec={"tolerations": [{"operator": "Exists", "tolerationSeconds": 300}]}))
    world.step("x/web")
    world.put(NODES, node())
    world.step("x/web")
    assert world.events == [("TaintManagerEviction", "Cancelling deletion of Pod x/web")]
    assert world.step("x/web").is_empty


def test_replacement_pod_found_by_relist_is_evicted() -> None:
    world, requested = ControllerHarness(), list[str]()
    world.controller = TaintEvictionController(world.caches.informers)
    world.put(NODES, node(taints=[{"key": "mine", "effect": "NoExecute"}]))
    world.put(PODS, pod("web"))
    world.controller.watch(requested.append)
    requested.clear()
    world.put(PODS, pod("web", meta={"uid": "another"}))
    assert requested == ["x/web"]


# Pods without a node


def test_pods_of_a_node_that_is_gone_are_removed_after_a_while() -> None:
    caches = Caches()
    controller = PodGcController(caches.informers, caches.api.client())
    body = pod("web", node="gone")
    body["status"] = {**body.get("status", {}), "conditions": [condition("Ready", "True")]}
    body["metadata"]["generation"] = 3
    caches.put(PODS, body)
    assert controller.reconcile("gone", NOW).requeue_after == QUARANTINE_SECONDS
    plan = controller.reconcile("gone", NOW + QUARANTINE_SECONDS)
    assert deletes(plan) == ["web"]
    status = patches(plan)[0].body["status"]
    assert (status["phase"], status["observedGeneration"]) == ("Failed", 3)
    assert [cond["type"] for cond in status["$setElementOrder/conditions"]] == ["Ready", "DisruptionTarget"]
    assert status["conditions"][0]["observedGeneration"] == 3


async def test_pods_stay_if_only_the_watch_of_nodes_does_not_show_their_node() -> None:
    caches = Caches()
    controller = PodGcController(caches.informers, caches.api.client())
    caches.put(PODS, pod("web", node="n1"))
    caches.api.put(f"{NODES}/n1", node("n1"))
    for now, wait in ((NOW, QUARANTINE_SECONDS), (NOW + QUARANTINE_SECONDS, QUARANTINE_SECONDS)):
        await controller.prepare("n1")
        assert controller.reconcile("n1", now).requeue_after == wait
    caches.api.remove(f"{NODES}/n1")
    await controller.prepare("n1")
    assert deletes(controller.reconcile("n1", NOW + 2 * QUARANTINE_SECONDS)) == ["web"]


async def test_node_may_return_during_live_lookup(monkeypatch: pytest.MonkeyPatch) -> None:
    caches = Caches()
    client = caches.api.client()
    controller = PodGcController(caches.informers, client)
    controller.watch(lambda key: None)
    caches.put(PODS, pod("web", node="n1"))
    controller.reconcile("n1", NOW)

    async def find(path: str) -> Any:
        return caches.put(NODES, node("n1"))

    monkeypatch.setattr(client, "find", find)
    await controller.prepare("n1")
    assert controller.reconcile("n1", NOW + QUARANTINE_SECONDS).is_empty


def test_a_later_pod_for_a_node_that_is_gone_has_its_forty_seconds_too() -> None:
    caches, requested = Caches(), list[str]()
    controller = PodGcController(caches.informers, caches.api.client())
    controller.watch(requested.append)
    first = caches.put(PODS, pod("web", node="n1"))
    controller.reconcile("n1", NOW)
    requested.clear()
    caches.drop(PODS, first)
    for key in requested:
        controller.reconcile(key, NOW + QUARANTINE_SECONDS)
    caches.put(PODS, pod("later", node="n1"))
    assert controller.reconcile("n1", NOW + 100_000).requeue_after == QUARANTINE_SECONDS


def test_failed_pod_deletion_does_not_block_others() -> None:
    world = ControllerHarness()
    world.controller = PodGcController(world.caches.informers, world.caches.api.client())
    world.refused = "a"
    for name in "abc":
        world.put(PODS, pod(name, node="gone"))
    world.step("gone")
    world.now += QUARANTINE_SECONDS
    world.step("gone")
    assert set(world.pods) == {"a"}


def test_unscheduled_pods_are_not_collected() -> None:
    caches = Caches()
    controller = PodGcController(caches.informers, caches.api.client())
    caches.put(PODS, pod("idle", node="", meta={"deletionTimestamp": THEN}))
    assert controller.reconcile("", NOW - 50).requeue_after == UNSCHEDULED_TERMINATING_SECONDS - 10
    assert deletes(controller.reconcile("", NOW)) == ["idle"]


def test_second_node_removal_restarts_quarantine() -> None:
    caches = Caches()
    controller = PodGcController(caches.informers, caches.api.client())
    controller.watch(lambda key: None)
    caches.put(PODS, pod("web", node="n1"))
    controller.reconcile("n1", NOW)
    assert deletes(controller.reconcile("n1", NOW + QUARANTINE_SECONDS)) == ["web"]
    back = caches.put(NODES, node("n1"))
    caches.drop(NODES, back)
    assert controller.reconcile("n1", NOW + 100_000).requeue_after == QUARANTINE_SECONDS


@pytest.mark.parametrize(
    ("ready", "taint", "ending", "phase"),
    [
        ("Unknown", "node.kubernetes.io/out-of-service", True, None),
        ("Unknown", "node.kubernetes.io/out-of-service", False, "Running"),
        ("True", "node.kubernetes.io/out-of-service", True, "Running"),
        ("Unknown", "node.kubernetes.io/unreachable", True, "Running"),
    ],
)
def test_terminating_pods_on_out_of_service_node(ready: str, taint: str, ending: bool, phase: str | None) -> None:
    world, keys = ControllerHarness(), set[str]()
    world.controller = PodGcController(world.caches.informers, world.caches.api.client())
    world.controller.watch(keys.add)
    world.put(PODS, pod("db", meta={"deletionTimestamp": THEN} if ending else {}))
    world.put(NODES, node(ready=ready, taints=[{"key": taint, "effect": "NoExecute"}]))
    for key in set(keys):
        world.step(key)
    assert (world.pods["db"]["status"]["phase"] if world.pods else None) == phase


@pytest.mark.parametrize(("keys", "deleted"), [([], []), (["unreachable", "out-of-service"], ["a", "b"])])
def test_force_deletion_needs_out_of_service_among_the_taints(keys: list[str], deleted: list[str]) -> None:
    caches = Caches()
    controller = PodGcController(caches.informers, caches.api.client())
    taints = [{"key": f"node.kubernetes.io/{key}", "effect": "NoExecute"} for key in keys]
    caches.put(NODES, node("n1", ready="Unknown", taints=taints))
    for name in "ab":
        caches.put(PODS, pod(name, node="n1", meta={"deletionTimestamp": THEN}))
    assert sorted(deletes(controller.reconcile("n1", NOW))) == deleted


def test_a_pod_that_never_had_a_node_fails_when_only_finalizers_keep_it() -> None:
    world, keys = ControllerHarness(), set[str]()
    world.controller = PodGcController(world.caches.informers, world.caches.api.client())
    world.controller.watch(keys.add)
    meta = {"deletionTimestamp": THEN, "finalizers": ["batch.kubernetes.io/job-tracking"]}
    world.put(PODS, pod("work", node="", phase="Pending", meta=meta))
    assert keys == {""}
    world.step("")
    assert world.pods["work"]["status"]["phase"] == "Failed"
    assert world.step("").is_empty


def test_terminated_pod_gc_deletes_oldest_first() -> None:
    caches = Caches()
    controller = PodGcController(caches.informers, caches.api.client(), terminated_threshold=1)
    caches.put(PODS, pod("old", phase="Succeeded", meta={"creationTimestamp": "2026-01-01T00:00:00Z"}))
    caches.put(PODS, pod("new", phase="Failed"))
    caches.put(PODS, pod("runs"))
    assert deletes(controller.reconcile("", NOW)) == ["old"]


@pytest.mark.parametrize(("threshold", "deleted"), [(0, []), (4, []), (2, ["evicted"]), (1, ["evicted", "old"])])
def test_pod_gc_deletes_only_terminated_pods_beyond_the_threshold(threshold: int, deleted: list[str]) -> None:
    caches = Caches()
    controller = PodGcController(caches.informers, caches.api.client(), threshold)
    caches.put(PODS, pod("new", phase="Succeeded"))
    caches.put(PODS, pod("old", phase="Succeeded", meta={"creationTimestamp": "2026-01-01T00:00:00Z"}))
    caches.put(PODS, pod("evicted") | {"status": {"phase": "Failed", "reason": "Evicted"}})
    caches.put(PODS, pod("unscheduled", node="", phase="Pending"))
    plan = controller.reconcile("", NOW)
    assert (deletes(plan), patches(plan)) == (deleted, [])


def test_pod_gc_notices_each_way_of_losing_a_node() -> None:
    caches, keys = Caches(), list[str]()
    PodGcController(caches.informers, caches.api.client()).watch(keys.append)
    caches.put(PODS, pod("web", node="never-existed"))
    caches.drop(NODES, caches.put(NODES, node("deleted")))
    taint = {"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}
    caches.put(NODES, node("broken", ready="Unknown", taints=[taint]))
    assert keys == ["never-existed", "deleted", "broken"]


# How long kubelets may cache objects


def test_large_cluster_raises_node_cache_ttl() -> None:
    caches = Caches()
    controller = ObjectTtlController(caches.informers)
    expected: list[str] = []
    controller.watch(expected.append)

    def seconds() -> str:
        (patch,) = patches(controller.reconcile("n0", NOW))
        ttl_value: str = patch.body["metadata"]["annotations"][TTL_ANNOTATION]
        return ttl_value

    nodes = [caches.put(NODES, node(f"n{number}")) for number in range(100)]
    assert seconds() == "0"
    expected.clear()
    nodes.append(caches.put(NODES, node("n100")))
    assert seconds() == "15"
    assert len(set(expected)) == 101, "all are told"
    for gone in nodes[:89:-1]:
        caches.drop(NODES, gone)
    assert seconds() == "15", "a few nodes less change nothing"
    caches.drop(NODES, nodes[89])
    assert seconds() == "0"


def test_node_with_correct_ttl_is_unchanged() -> None:
    caches = Caches()
    controller = ObjectTtlController(caches.informers)
    caches.put(NODES, {"metadata": {"name": "n1", "annotations": {TTL_ANNOTATION: "0"}}})
    assert controller.reconcile("n1", NOW).is_empty


@pytest.mark.parametrize(("effect", "evicted"), [("NoSchedule", []), ("PreferNoSchedule", []), ("NoExecute", ["web"])])
def test_only_a_new_no_execute_taint_evicts_running_pods(effect: str, evicted: list[str]) -> None:
    caches, keys = Caches(), list[str]()
    controller = TaintEvictionController(caches.informers)
    controller.watch(keys.append)
    caches.put(NODES, node())
    caches.put(PODS, pod("web"))
    keys.clear()
    caches.put(NODES, node(taints=[{"key": "maintenance", "effect": effect}]))
    assert [name for key in keys for name in deletes(controller.reconcile(key, NOW))] == evicted
