"""Services get addresses from all ServiceCIDRs that are ready, and are rejected in upstream's wording."""

from __future__ import annotations

import asyncio
import ipaddress
from types import SimpleNamespace
from typing import Any, cast

import pytest

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.resources import ResourceInfo
from apiserver.kubernetes_service import DefaultServiceCIDRController, KubernetesServiceReconciler
from apiserver.registry.cluster_ips import ClusterIPAllocator, IPAllocationError
from apiserver.registry.services import ServiceAllocators
from apiserver.storage.store import ObjectStore
from component_base.rng import seeded
from component_base.rpc import Code, RpcError
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import MemoryObjects, info

NETWORKING = "networking.k8s.io"
ADDRESSES, RANGES = info("ipaddresses", NETWORKING), info("servicecidrs", NETWORKING)
FLAG = [ipaddress.ip_network("10.96.0.0/30")]
MISMATCH = "the provided network does not match the current range"


def put_range(objects: MemoryObjects, name: str, *cidrs: str, ready: str = "", **metadata: Any) -> None:
    conditions = [{"type": "Ready", "status": ready}] if ready else []
    spec, status = {"cidrs": [*cidrs]}, {"conditions": conditions}
    objects.put("servicecidrs", name, group=NETWORKING, metadata=metadata, spec=spec, status=status)


def allocator(objects: MemoryObjects) -> ClusterIPAllocator:
    put_range(objects, "kubernetes", str(FLAG[0]), ready="True")
    return ClusterIPAllocator(objects, FLAG, seeded(1))


async def taken(addresses: ClusterIPAllocator, count: int, family: str = "IPv4") -> list[str]:
    return [await addresses.allocate_next(family, "n", f"s{number}", False) for number in range(count)]


async def test_the_range_of_the_flag_is_used_up_first() -> None:
    objects = MemoryObjects()
    addresses = allocator(objects)
    put_range(objects, "a", "10.1.0.0/30")
    put_range(objects, "tiny", "10.2.0.0/32", "fd00::/112")
    allocated = await taken(addresses, 4)
    assert [set(allocated[:2]), set(allocated[2:])] == [{"10.96.0.1", "10.96.0.2"}, {"10.1.0.1", "10.1.0.2"}]
    with pytest.raises(IPAllocationError, match="range is full"):
        await taken(addresses, 1)
    assert (await taken(addresses, 1, "IPv6"))[0].startswith("fd00::")


async def test_a_full_range_is_used_again_when_an_address_is_free() -> None:
    objects = MemoryObjects()
    addresses = allocator(objects)
    put_range(objects, "a", "10.1.0.0/24")
    await taken(addresses, 5)  # the first one is found full, and not searched any more
    await addresses.release("10.96.0.2")
    assert await taken(addresses, 1) == ["10.96.0.2"]


@pytest.mark.parametrize("state", [{"ready": "False"}, {"deletionTimestamp": "2026-01-01T00:00:00Z", "ready": "True"}])
async def test_a_range_that_is_not_ready_or_being_deleted_gives_no_new_addresses(state: dict[str, str]) -> None:
    objects = MemoryObjects()
    addresses = allocator(objects)
    put_range(objects, "a", "10.1.0.0/24")
    await addresses.allocate("10.1.0.5", "n", "s", False)
    put_range(objects, "a", "10.1.0.0/24", **state)
    with pytest.raises(IPAllocationError, match=MISMATCH):
        await addresses.allocate("10.1.0.6", "n", "t", False)
    await taken(addresses, 2)
    with pytest.raises(IPAllocationError, match="range is full"):
        await taken(addresses, 1)
    assert ipaddress.ip_network("10.1.0.0/24") in addresses.networks, "Services keep the addresses that they have"
    await addresses.release("10.1.0.5")
    assert objects.get(ADDRESSES, "", "10.1.0.5") is None


@pytest.mark.parametrize("address", ["192.0.2.1", "10.96.0.0", "10.96.0.3", "fd00::1"])
async def test_ip_outside_service_cidrs_is_rejected(address: str) -> None:
    addresses = allocator(MemoryObjects())
    with pytest.raises(IPAllocationError, match=MISMATCH):
        await addresses.allocate(address, "n", "s", False)


async def test_losing_concurrent_create_keeps_winners_ip() -> None:
    addresses = allocator(MemoryObjects())
    await addresses.allocate("10.96.0.1", "n", "s", False)
    with pytest.raises(IPAllocationError, match="already allocated"):
        await addresses.allocate("10.96.0.1", "n", "s", False)


async def test_a_deleted_range_is_gone_and_the_flag_counts_until_its_object_exists() -> None:
    objects = MemoryObjects()
    addresses = allocator(objects)
    put_range(objects, "a", "10.1.0.0/24")
    for name in ("a", "kubernetes"):
        await objects.delete(RANGES, "", name)
    assert list(addresses.networks) == FLAG
    assert (await taken(addresses, 1))[0] in {"10.96.0.1", "10.96.0.2"}


async def test_a_service_for_which_no_address_is_left() -> None:
    objects = MemoryObjects()
    await taken(allocator(objects), 2)
    side = ServiceAllocators(objects, cast(ObjectStore, None), FLAG, range(30000, 30010), seeded(1))
    new = {"metadata": {"name": "s", "namespace": "n"}, "spec": {"type": "ClusterIP", "ports": [{"port": 1}]}}
    with pytest.raises(StatusError, match='failed to allocate a serviceIP for Service "s": range is full') as caught:
        await side.prepare(new, None, False)
    assert caught.value.code == 500


async def test_the_range_of_the_flag_gets_its_second_family_and_is_created_again() -> None:
    clock = ManualClock()
    objects = MemoryObjects(clock)
    put_range(objects, "kubernetes", str(FLAG[0]))
    ranges = [*FLAG, ipaddress.ip_network("fd00::/112")]
    chosen = SimpleNamespace(
        address="127.0.0.1",
        service_cidrs=ranges,
        values={"endpoint-reconciler-type": "none", "etcd-follow-members": False},
    )
    reconciler = KubernetesServiceReconciler(cast(Any, objects), cast(Any, None), cast(Any, chosen), objects.clock)
    await reconciler.publish(6443)

    def stored() -> tuple[list[str], str]:
        service_cidr = objects.get(RANGES, "", "kubernetes")
        assert service_cidr is not None
        return service_cidr["spec"]["cidrs"], service_cidr["status"]["conditions"][0]["status"]

    assert stored() == ([str(cidr) for cidr in ranges], "True")
    task = asyncio.ensure_future(reconciler.run(6443))
    for _ in range(5):
        await asyncio.sleep(0)
    await objects.delete(RANGES, "", "kubernetes")
    for _ in range(5):
        await asyncio.sleep(0)
    assert stored() == ([str(cidr) for cidr in ranges], "True")

    services = info("services")
    await objects.delete(services, "default", "kubernetes")
    clock.advance(5)
    for _ in range(5):
        await asyncio.sleep(0)
    assert objects.get(services, "default", "kubernetes") is not None
    task.cancel()


class Addresses:
    """The part of the datastore that lists the apiservers."""

    def __init__(self) -> None:
        self.keys: list[bytes] = []

    async def lease_grant(self, seconds: int) -> int:
        return seconds

    async def put(self, key: bytes, value: bytes, lease: int) -> None:
        self.keys.append(key)

    async def range(self, *_: object, **__: object) -> SimpleNamespace:
        return SimpleNamespace(kvs=[SimpleNamespace(key=key) for key in self.keys])


async def test_apiserver_registers_despite_service_create_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    objects, addresses = MemoryObjects(ManualClock()), Addresses()
    usual = objects.ensure

    async def ensure(kind: ResourceInfo, obj: Obj) -> None:
        if kind.plural == "services":
            raise StatusError(422, "Invalid", "provided IP is already allocated")
        await usual(kind, obj)

    values = {"endpoint-reconciler-type": "lease", "etcd-follow-members": False}
    chosen = SimpleNamespace(address="192.0.2.1", service_cidrs=FLAG, values=values)
    reconciler = KubernetesServiceReconciler(cast(Any, objects), cast(Any, addresses), cast(Any, chosen), objects.clock)
    monkeypatch.setattr(objects, "ensure", ensure)
    with pytest.raises(StatusError):
        await reconciler.publish(1)
    assert len(addresses.keys) == 1


async def test_failed_apiserver_address_write_is_retried() -> None:
    class Restless(Addresses):
        fails = True

        async def lease_keepalive(self, lease: int) -> int:
            return lease

        async def put(self, key: bytes, value: bytes, lease: int) -> None:
            if self.fails:
                raise RpcError(Code.UNAVAILABLE, "leader changed")
            await super().put(key, value, lease)

    objects, addresses = MemoryObjects(ManualClock()), Restless()
    values = {"endpoint-reconciler-type": "lease", "etcd-follow-members": False}
    chosen = SimpleNamespace(address="192.0.2.1", service_cidrs=FLAG, values=values)
    reconciler = KubernetesServiceReconciler(cast(Any, objects), cast(Any, addresses), cast(Any, chosen), objects.clock)
    with pytest.raises(RpcError):
        await reconciler.publish(1)
    addresses.fails = False
    await reconciler.publish(1)
    assert objects.get(info("endpoints"), "default", "kubernetes") is not None


async def test_an_apiserver_of_the_other_ip_family_replaces_the_endpoints() -> None:
    objects, slices, uids = MemoryObjects(ManualClock()), info("endpointslices", "discovery.k8s.io"), set()
    for address in ("192.0.2.1", "2001:db8::1"):
        values = {"endpoint-reconciler-type": "lease", "etcd-follow-members": False}
        chosen = SimpleNamespace(address=address, service_cidrs=FLAG, values=values)
        await KubernetesServiceReconciler(
            cast(Any, objects), cast(Any, Addresses()), cast(Any, chosen), objects.clock
        ).publish(1)
        endpoint_slice = objects.get(slices, "default", "kubernetes")
        assert endpoint_slice is not None
        assert endpoint_slice["endpoints"][0]["addresses"] == [address]
        assert endpoint_slice["addressType"] == ("IPv6" if ":" in address else "IPv4")
        uids.add(endpoint_slice["metadata"]["uid"])
    assert len(uids) == 2, "the type of a slice's addresses cannot change"


@pytest.mark.parametrize(
    ("cidrs", "ready", "told"),
    [
        (["10.1.0.0/16"], "True", "it has [10.1.0.0/16], but --service-cluster-ip-range is [10.96.0.0/30]"),
        (["10.96.0.0/30"], "False", "still in use"),
        (["10.96.0.0/30"], "True", ""),
    ],
)
async def test_a_default_range_that_contradicts_the_flag_is_reported_once(
    cidrs: list[str], ready: str, told: str, caplog: pytest.LogCaptureFixture
) -> None:
    objects = MemoryObjects()
    condition = {"type": "Ready", "status": ready, "reason": "Terminating", "message": "still in use"}
    status = {"conditions": [condition]}
    objects.put("servicecidrs", "kubernetes", group=NETWORKING, spec={"cidrs": cidrs}, status=status)
    reconciler = DefaultServiceCIDRController(objects, ["10.96.0.0/30"], objects.clock)
    for _ in range(2):
        await reconciler.ensure()
    assert [record.getMessage() for record in caplog.records] == (
        [f"the ServiceCIDR kubernetes: {told}"] if told else []
    )


async def test_lost_ip_response_does_not_leak_node_ports(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Nor does the deletion fail, which has happened."""
    side = ServiceAllocators(MemoryObjects(), cast(ObjectStore, None), FLAG, range(30000, 30010), seeded(1))
    freed: list[int] = []

    async def give_back_address(address: str) -> None:
        raise StatusError(500, "InternalError", "the store does not answer")

    async def give_back_ports(ports: list[int]) -> None:
        freed.extend(ports)
        raise RpcError(Code.UNAVAILABLE, "the connection was lost")

    monkeypatch.setattr(side.addresses, "release", give_back_address)
    monkeypatch.setattr(side.ports, "release", give_back_ports)
    old = {"spec": {"type": "NodePort", "clusterIP": "10.96.0.2", "ports": [{"port": 1, "nodePort": 30001}]}}
    settle = await side.prepare(None, old, False)
    await settle(True)
    assert freed == [30001]
