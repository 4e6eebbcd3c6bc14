"""What the controllers do about a node that stops on purpose, and about one that returns."""

from typing import Any

import pytest

from contracts import planned_stop
from contracts.load_balancers import ANNOUNCING_NODE_ANNOTATION
from controller_manager.node.pod_gc import PodGcController
from skiff.operations.cluster import is_declared_off
from tests.unit.controller_manager.addons.test_load_balancer import NODES, SERVICES, SLICES, LoadBalancerHarness
from tests.unit.controller_manager.caches import NOW, THEN, Caches, condition, creates, deletes, patches, pod
from tests.unit.controller_manager.test_endpoints import PODS, setting
from tests.unit.controller_manager.test_node import NodeLifecycleHarness, node


def not_ready(reason: str = planned_stop.STOPPING, **spec: Any) -> dict[str, Any]:
    return node(**spec) | {"status": {"conditions": [condition("Ready", "False", reason=reason)]}}


@pytest.mark.parametrize("reason", [*sorted(planned_stop.REASONS), "KubeletNotReady"])
def test_endpoints_become_a_last_resort(reason: str) -> None:
    caches, slices, endpoints = setting(pod("a", ip="10.0.0.1"), pod("b", ip="10.0.0.2", node="n2"))
    caches.put(NODES, node("n2"))
    keys: list[str] = []
    slices.watch(keys.append)
    endpoints.watch(keys.append)
    keys.clear()
    caches.put(NODES, not_ready(reason))
    is_planned = reason in planned_stop.REASONS
    assert keys == ["x/web", "x/web"] * is_planned
    [endpoint] = [e for e in creates(slices.reconcile("x/web", NOW))[0].body["endpoints"] if e["nodeName"] == "n1"]
    assert endpoint["conditions"] == {"ready": not is_planned, "serving": True, "terminating": is_planned}
    assert ("10.0.0.1" in str(creates(endpoints.reconcile("x/web", NOW))[0].body["subsets"])) != is_planned


def test_the_only_serving_pod_stays_ready_for_webhook_calls_and_dns() -> None:
    deleted = pod("deleted", ip="10.0.0.3", meta={"deletionTimestamp": THEN})
    caches, slices, endpoints = setting(pod("a"), pod("b", ip="10.0.0.2", node="n2", ready=False), deleted)
    caches.put(NODES, node("n2"))
    caches.put(NODES, not_ready(planned_stop.STOPPED))
    listed = creates(slices.reconcile("x/web", NOW))[0].body["endpoints"]
    [ready] = [endpoint for endpoint in listed if endpoint["conditions"]["ready"]]
    assert (ready["addresses"], ready["conditions"]["terminating"]) == (["10.0.0.1"], True)
    [subset] = creates(endpoints.reconcile("x/web", NOW))[0].body["subsets"]
    assert [address["ip"] for address in subset["addresses"]] == ["10.0.0.1"]


def test_pods_are_not_evicted_until_the_node_is_lost() -> None:
    life = NodeLifecycleHarness()
    life.caches.put(NODES, node("n2"))
    life.caches.put(PODS, pod("a"))
    life.caches.put(NODES, not_ready())
    [tainted] = patches(life.plan())
    assert [taint["effect"] for taint in tainted.body["spec"]["taints"]] == ["NoSchedule"]
    life.caches.clock.advance(51)  # `skiff down` was killed before it reported the pods
    written = {patch.path: patch.body["status"]["conditions"][0]["status"] for patch in patches(life.plan())}
    assert written == {f"{NODES}/n1/status": "Unknown", "/api/v1/namespaces/x/pods/a/status": "False"}


@pytest.mark.parametrize("reason", [planned_stop.STOPPING, planned_stop.STARTING])
def test_an_early_or_stale_out_of_service_taint_starts_no_second_writer(reason: str) -> None:
    caches = Caches()
    controller = PodGcController(caches.informers, caches.api.client())
    tainted = not_ready(reason, taints=[{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}])
    caches.put(NODES, tainted)
    caches.put(PODS, pod("db", meta={"deletionTimestamp": THEN}))
    assert not deletes(controller.reconcile("n1", NOW))
    assert not is_declared_off(tainted)


class PoolHarness(LoadBalancerHarness):
    def __init__(self) -> None:
        super().__init__("192.0.2.200", nodes="abcd")
        self.service("db")
        self.reconcile_all()

    def endpoints(self, nodes: str, **conditions: bool) -> None:
        meta = {"name": "s", "namespace": "x", "labels": {"kubernetes.io/service-name": "db"}}
        listed = [{"addresses": ["10.0.0.1"], "nodeName": name, "conditions": conditions} for name in nodes]
        self.put(SLICES, {"metadata": meta, "endpoints": listed})
        self.reconcile_all()

    def set_ready(self, name: str, status: str) -> None:
        self.node(name, f"192.0.2.{'abcd'.index(name) + 1}", status)
        self.reconcile_all()

    def announcer(self) -> str:
        return str(self.objects[SERVICES, "db"]["metadata"]["annotations"].get(ANNOUNCING_NODE_ANNOTATION, ""))


@pytest.mark.parametrize("home", "abcd")
def test_an_address_returns_to_the_node_of_its_only_endpoint(home: str) -> None:
    world = PoolHarness()
    world.endpoints(home)
    assert world.announcer() == home
    world.set_ready(home, "False")
    world.endpoints(home, ready=False, serving=True, terminating=True)
    assert world.announcer() not in ("", home)
    world.set_ready(home, "True")
    world.endpoints(home)
    assert world.announcer() == home


def test_an_address_in_use_moves_only_if_it_must() -> None:
    world = PoolHarness()
    world.endpoints("a")
    world.endpoints("c")
    world.set_ready("b", "False")
    assert world.announcer() == "a"
    world.set_ready("a", "False")
    assert world.announcer() == "c"
