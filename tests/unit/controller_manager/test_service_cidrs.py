"""A deleted ServiceCIDR stays while Services would lose their range."""

from __future__ import annotations

import asyncio
from typing import Any

from controller_manager.service_cidrs import FINALIZER, IP_ADDRESSES, SERVICE_CIDRS, ServiceCidrController
from kubeclient.reconcile_plan import Plan
from tests.unit.controller_manager.caches import NOW, THEN, Caches, patches, status_of
from tests.unit.kubeclient.memory_api import MemoryApi

HELD = {"finalizers": [FINALIZER]}
LEAVING = {**HELD, "deletionTimestamp": THEN}
READY = {"type": "Ready", "status": "True", "reason": "", "message": "Kubernetes Service CIDR is ready"}


class ServiceCidrHarness:
    """The addresses are read from a server in memory, the ServiceCIDRs are put into the cache by hand."""

    def __init__(self, *addresses: str) -> None:
        self.caches = Caches()
        self.api = MemoryApi()
        for address in addresses:
            self.api.put(f"{IP_ADDRESSES}/{address}", {"metadata": {"name": address}}, new=True)
        client = self.api.client()
        client.use_watch_list = True
        self.controller = ServiceCidrController(self.caches.informers, client, self.caches.clock)
        self.keys: list[str] = []
        self.controller.watch(self.keys.append)

    def put(self, name: str, *cidrs: str, **metadata: Any) -> dict[str, Any]:
        body = {"metadata": {"name": name, **metadata}, "spec": {"cidrs": [*cidrs]}}
        return self.caches.put(SERVICE_CIDRS, body)

    async def plan(self, name: str, now: float = NOW) -> Plan:
        await self.controller.prepare(name)
        return self.controller.reconcile(name, now)


def removes_finalizer(plan: Plan) -> bool:
    return [action.body["metadata"].get("$deleteFromPrimitiveList/finalizers") for action in patches(plan)] == [
        [FINALIZER]
    ]


async def test_new_service_cidr_gets_finalizer_and_ready() -> None:
    ranges = ServiceCidrHarness()
    body = ranges.put("a", "10.1.0.0/24")
    plan = await ranges.plan("a")
    first, _ = patches(plan)
    assert first.body["metadata"]["finalizers"] == [FINALIZER]
    (condition,) = (status_of(plan) or {})["conditions"]
    assert condition == {**READY, "lastTransitionTime": "2027-01-15T08:00:00Z"}
    ranges.caches.put(SERVICE_CIDRS, {**body, "metadata": {"name": "a", **HELD}, "status": {"conditions": [condition]}})
    assert (await ranges.plan("a")).is_empty
    assert ranges.api.log == [], "addresses are only read for a deletion"


async def test_service_cidr_stays_while_in_use() -> None:
    ranges = ServiceCidrHarness("10.1.0.7", "10.2.0.7")
    ranges.put("a", "10.1.0.0/24", **LEAVING)
    plan = await ranges.plan("a")
    (condition,) = (status_of(plan) or {})["conditions"]
    assert (condition["status"], condition["reason"]) == ("False", "Terminating")
    message = "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR"
    assert condition["message"] == message
    ranges.keys.clear()
    ranges.api.remove(f"{IP_ADDRESSES}/10.1.0.7")
    for _ in range(50):
        await asyncio.sleep(0)
    assert ranges.keys == ["a"]
    assert removes_finalizer(await ranges.plan("a"))


async def test_service_cidr_deletion_waits_for_apiservers() -> None:
    ranges = ServiceCidrHarness()
    ranges.put("a", "10.1.0.0/24", **LEAVING)
    began = NOW - 60
    plan = await ranges.plan("a", began + 4)
    assert (plan.is_empty, plan.requeue_after) == (True, 6.0)
    assert removes_finalizer(await ranges.plan("a", began + 10))


async def test_covered_service_cidr_can_be_deleted() -> None:
    ranges = ServiceCidrHarness("10.1.0.7")
    ranges.put("a", "10.1.0.0/24", **LEAVING)
    ranges.put("b", "10.1.0.0/24", **LEAVING)
    assert not removes_finalizer(await ranges.plan("a")), "both would go"
    ranges.keys.clear()
    ranges.put("c", "10.1.0.0/28")
    assert set(ranges.keys) == {"a", "b", "c"}
    assert removes_finalizer(await ranges.plan("a"))


async def test_addresses_are_followed_only_during_a_deletion() -> None:
    ranges = ServiceCidrHarness()
    body = ranges.put("a", "10.1.0.0/24", **LEAVING)
    await ranges.plan("a")
    (task,) = [candidate for candidate in asyncio.all_tasks() if candidate.get_name() == "watch Service IPAddresses"]
    ranges.caches.drop(SERVICE_CIDRS, body)
    await ranges.plan("a")
    await asyncio.wait([task])
    assert task.cancelled()
