"""When `skiff down` stops the pods, and what it tells the cluster. The tests play the controllers, on virtual time."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

import pytest

from apimachinery import Obj
from apimachinery.conditions import find_condition, is_condition_true
from component_base.clock import SystemClock
from contracts.load_balancers import ANNOUNCING_NODE_ANNOTATION, DRAIN_SECONDS, EXCLUDE_NODE_LABEL, READY_CONDITION
from contracts.planned_stop import STOPPED, STOPPING
from kube_proxy.services.conntrack import TcpFlow
from skiff.lifecycle import handover, node_traffic
from skiff.lifecycle.handover import API_SECONDS, LEASES, NODES, QUIET_SECONDS, WITHDRAW_SECONDS
from tests.unit.kubeclient.memory_api import MemoryApi
from tests.unit.kubelet.event_loop import without_threads

pytestmark = pytest.mark.looptime
POD = "/api/v1/namespaces/x/pods/web"
POOL_IP, POD_IP = "192.0.2.200", "10.244.0.2"


def ready(status: str = "True") -> Obj:
    return {"conditions": [{"type": "Ready", "status": status}]}


class Cluster(SystemClock):
    """Node `a`, which announces a Service's address and has one of its pods, and node `b`."""

    def __init__(self) -> None:
        without_threads()
        self.loop = asyncio.get_running_loop()
        self._started = self.loop.time()
        self.api = MemoryApi()
        self.flows: Callable[[], list[TcpFlow]] = list
        self.messages: list[str] = []
        self.stopped_at = -1.0
        #: The node's reason and the pod's readiness when the pods were stopped.
        self.state_at_stop: tuple[str, bool] | None = None
        self.set_node("a")
        self.set_node("b")
        self.announce("a")
        self.set_endpoints(a=True, b=True)
        self.api.put(f"{LEASES}/a", {"metadata": {}})
        for path in (POD, "/api/v1/pods/web"):
            self.api.put(path, {"metadata": {"name": "web", "namespace": "x", "uid": "1"}, "status": ready()})

    def monotonic(self) -> float:
        return self.loop.time() - self._started

    def set_node(self, name: str, status: str = "True", **labels: str) -> None:
        self.api.put(f"{NODES}/{name}", {"metadata": {"name": name, "labels": labels}, "status": ready(status)})

    def announce(self, node: str, policy: str = "Cluster") -> None:
        meta = {"name": "web", "namespace": "x", "annotations": {ANNOUNCING_NODE_ANNOTATION: node}}
        status = {"loadBalancer": {"ingress": [{"ip": POOL_IP}]}, "conditions": [{"type": READY_CONDITION}]}
        spec = {"externalTrafficPolicy": policy}
        self.api.put("/api/v1/services/web", {"metadata": meta, "spec": spec, "status": status})

    def set_endpoints(self, **is_ready: bool) -> None:
        labels = {node_traffic.SERVICE_NAME: "web", node_traffic.MANAGED_BY: node_traffic.SLICE_CONTROLLER}
        endpoints = [
            {"nodeName": node, "addresses": [f"10.244.{index}.2"], "conditions": {"ready": is_ready[node]}}
            for index, node in enumerate(is_ready)
        ]
        body = {"metadata": {"namespace": "x", "labels": labels}, "endpoints": endpoints}
        self.api.put("/apis/discovery.k8s.io/v1/endpointslices/web", body)

    def withdraw(self) -> None:
        self.announce("b")
        self.set_endpoints(a=False, b=True)

    @property
    def state(self) -> tuple[str, bool]:
        reason = find_condition(self.api.objects[f"{NODES}/a"], "Ready").get("reason", "")
        return reason, is_condition_true(self.api.objects[POD], "Ready")

    async def down(self, max_wait: float | None = None, grace_period: float = 0) -> None:
        async def stop_pods() -> None:
            self.stopped_at, self.state_at_stop = self.monotonic(), self.state
            await self.sleep(grace_period)

        client = self.api.client()
        await handover.Handover("a", client, client, self, self.messages.append, max_wait, self.flows).run(stop_pods)


def about(seconds: float) -> object:
    return pytest.approx(seconds, abs=handover.POLL_SECONDS)


@pytest.mark.parametrize(("address_delay", "endpoint_delay"), [(1, 7), (7, 1)])
async def test_pods_stop_after_addresses_and_endpoints_have_moved(address_delay: int, endpoint_delay: int) -> None:
    cluster = Cluster()
    cluster.loop.call_later(address_delay, cluster.announce, "b")
    cluster.loop.call_later(endpoint_delay, lambda: cluster.set_endpoints(a=False, b=True))
    await cluster.down()
    assert cluster.stopped_at == about(7 + QUIET_SECONDS)
    assert (cluster.state_at_stop, cluster.state) == ((STOPPING, True), (STOPPED, False))
    assert cluster.messages[-1] == "traffic is handed over"


@pytest.mark.parametrize(
    ("closes_at", "max_wait", "expected"), [(9, None, 9), (999, None, 2 + DRAIN_SECONDS), (999, 4, 4), (999, 0, 0)]
)
async def test_an_open_connection_is_awaited(closes_at: int, max_wait: int | None, expected: float) -> None:
    cluster = Cluster()
    cluster.loop.call_later(1.9, cluster.withdraw)
    cluster.flows = lambda: [TcpFlow(("192.0.2.9", 1), POOL_IP, "10.244.1.2", True, cluster.monotonic() < closes_at)]
    await cluster.down(max_wait)
    assert cluster.stopped_at == about(expected)


@pytest.mark.parametrize(("has_replica", "expected"), [(True, 8 + QUIET_SECONDS), (False, QUIET_SECONDS)])
async def test_a_slow_proxy_is_awaited_unless_it_has_no_other_endpoint(has_replica: bool, expected: float) -> None:
    cluster = Cluster()
    cluster.announce("b")
    cluster.set_endpoints(a=False, b=has_replica)
    cluster.flows = lambda: [TcpFlow(("10.244.1.1", min(8, int(cluster.monotonic()))), POD_IP, POD_IP, False, True)]
    await cluster.down()
    assert cluster.stopped_at == about(expected)


@pytest.mark.parametrize(("policy", "labels"), [("Local", {}), ("Cluster", {EXCLUDE_NODE_LABEL: ""})])
async def test_an_address_that_cannot_move_is_not_awaited(policy: str, labels: dict[str, str]) -> None:
    cluster = Cluster()
    cluster.set_node("b", **labels)
    cluster.announce("a", policy)
    cluster.set_endpoints(a=False)
    await cluster.down()
    assert cluster.stopped_at == about(QUIET_SECONDS)


async def test_an_earlier_controller_gets_unready_pods_and_no_success_is_claimed() -> None:
    cluster = Cluster()
    cluster.announce("b")
    await cluster.down()
    assert (cluster.stopped_at, cluster.state_at_stop) == (about(WITHDRAW_SECONDS + QUIET_SECONDS), (STOPPING, False))
    assert cluster.messages[-1].startswith(f"warning: the controller manager has not withdrawn {POD_IP}")


async def test_the_last_node_changes_nothing_but_its_lease() -> None:
    cluster = Cluster()
    cluster.set_node("b", "False")
    await cluster.down(grace_period=299)
    await cluster.sleep(60)
    assert (cluster.stopped_at, cluster.state, cluster.messages) == (about(0), ("", True), [])
    assert cluster.api.log.count(f"PATCH {LEASES}/a") == 300 / handover.RENEW_SECONDS


async def test_nodes_that_stop_together_do_not_wait_for_each_other() -> None:
    cluster = Cluster()
    cluster.loop.call_later(1, cluster.set_node, "b", "False")
    await cluster.down()
    assert (cluster.stopped_at, cluster.state) == (about(1), (STOPPED, False))


@pytest.mark.parametrize("lost_at", [0, 3])
async def test_pods_stop_without_quorum_and_the_lease_is_renewed_when_it_returns(lost_at: int) -> None:
    cluster = Cluster()
    cluster.loop.call_later(lost_at, setattr, cluster.api, "hangs", True)
    cluster.loop.call_later(30, cluster.api.put, f"{LEASES}/a", {"metadata": {}})
    cluster.loop.call_later(30, setattr, cluster.api, "hangs", False)
    await cluster.down(grace_period=60)
    assert cluster.stopped_at == about(lost_at + API_SECONDS)
    assert "the API does not respond" in cluster.messages[-1]
    assert cluster.api.objects[f"{LEASES}/a"]["spec"]["renewTime"]


async def test_an_interrupted_stop_is_completed_and_a_complete_one_is_not_repeated() -> None:
    cluster = Cluster()
    with suppress(TimeoutError):
        await asyncio.wait_for(cluster.down(), 1)
    assert (cluster.state_at_stop, cluster.state) == (None, (STOPPING, True))
    cluster.withdraw()
    await cluster.down()
    assert cluster.state == (STOPPED, False)
    cluster.messages.clear()
    await cluster.down()
    assert (cluster.state_at_stop, cluster.messages) == ((STOPPED, False), [])
