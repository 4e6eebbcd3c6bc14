"""Services and what is allocated for them are repaired, and reported with upstream's messages."""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any, cast

import pytest

from apimachinery import Obj, names
from apiserver.registry.cluster_ips import ip_address
from apiserver.registry.services import ServiceAllocators
from apiserver.repair import allocation_checks
from apiserver.repair.controller import ServiceAllocationRepairer
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import START, MemoryObjects, info

ADDRESSES, EVENTS = info("ipaddresses", "networking.k8s.io"), info("events")
NETWORKS = [ipaddress.ip_network("10.96.0.0/16")]
IP = "10.96.0.7"


def put_service(objects: MemoryObjects, name: str = "web", *addresses: str, **spec: Any) -> None:
    objects.put("services", name, "n", spec={"type": "ClusterIP", "clusterIPs": [*addresses], **spec})


def put_address(objects: MemoryObjects, name: str = IP, service: str = "web", **spec: Any) -> None:
    created = ip_address(name, "n", service)
    created["spec"] |= spec
    objects.put("ipaddresses", name, group="networking.k8s.io", **created)


def owners(objects: MemoryObjects) -> dict[str, str]:
    return {item["metadata"]["name"]: item["spec"]["parentRef"]["name"] for item in objects.list(ADDRESSES)}


def recorded_events(objects: MemoryObjects) -> list[tuple[str, str]]:
    return [(event["reason"], event["message"]) for event in objects.list(EVENTS)]


@asynccontextmanager
async def running(objects: MemoryObjects, clock: ManualClock) -> AsyncIterator[None]:
    services = SimpleNamespace(addresses=SimpleNamespace(networks=NETWORKS))
    task = asyncio.ensure_future(
        ServiceAllocationRepairer(objects, cast(ServiceAllocators, services), clock, "vm").run()
    )
    await after(clock, 1)
    yield
    task.cancel()


async def after(clock: ManualClock, seconds: float) -> None:
    for step in (0.0, seconds):
        clock.advance(step)
        for _ in range(50):
            await asyncio.sleep(0)


async def test_consistent_state_causes_no_io() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_service(objects, "web", IP)
    put_address(objects)
    async with running(objects, clock):
        await after(clock, 100)
        assert (objects.writes, recorded_events(objects)) == (0, [])


async def test_deleted_ip_address_is_recreated() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_service(objects, "web", IP)
    put_address(objects)
    async with running(objects, clock):
        await objects.delete(ADDRESSES, "", IP)
        await after(clock, 1)
        assert owners(objects) == {IP: "web"}
        assert recorded_events(objects) == [
            ("ClusterIPNotAllocated", f"Cluster IP [IPv4]: {IP} is not allocated; repairing")
        ]


@pytest.mark.parametrize(
    ("parent", "reason", "note"),
    [
        (
            {"group": "gateway.networking.k8s.io", "resource": "gateways", "name": "g"},
            "ClusterIPNotAllocated",
            f"the ClusterIP [IPv4]: {IP} for Service n/web has a wrong reference; repairing",
        ),
        (
            {"resource": "services", "namespace": "n", "name": "gone"},
            "ClusterIPNotAllocated",
            f"the ClusterIP [IPv4]: {IP} for Service n/web has a wrong reference; repairing",
        ),
    ],
)
async def test_an_address_that_refers_to_something_else_is_replaced(parent: Obj, reason: str, note: str) -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_service(objects, "web", IP)
    put_address(objects, parentRef=parent)
    async with running(objects, clock):
        await after(clock, 1)
        assert owners(objects) == {IP: "web"}
        assert (reason, note) in recorded_events(objects)


async def test_duplicate_cluster_ip_is_reported() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_service(objects, "web", IP)
    put_service(objects, "db", IP)
    put_address(objects)
    async with running(objects, clock):
        await after(clock, 1)
        assert owners(objects) == {IP: "web"}
        note = f"Cluster IP [IPv4]:{IP} was assigned to multiple services; please recreate service"
        assert recorded_events(objects) == [("ClusterIPAlreadyAllocated", note)]
        (event,) = objects.list(EVENTS)
        assert event["involvedObject"]["name"] == "db"


async def test_the_second_of_them_has_the_address_when_the_first_is_gone(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise it would be given to a third one."""
    monkeypatch.setattr(ServiceAllocationRepairer, "repair_ports", lambda self: asyncio.sleep(0))
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_service(objects, "web", IP)
    put_service(objects, "db", IP)
    put_address(objects)
    async with running(objects, clock):
        await objects.delete(info("services"), "n", "web")
        await objects.delete(ADDRESSES, "", IP)
        await after(clock, 1)
        await after(clock, 180)
        assert owners(objects) == {IP: "db"}


async def test_ip_outside_service_cidrs_is_reported() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_service(objects, "web", "10.1.0.1")
    async with running(objects, clock):
        put_service(objects, "web", "10.1.0.1")
        await after(clock, 1)
        note = "Cluster IP [IPv4]: 10.1.0.1 is not within any configured Service CIDR; please recreate service"
        assert recorded_events(objects) == [("ClusterIPOutOfRange", note)]
        (event,) = objects.list(EVENTS)
        assert event["series"]["count"] == 2


async def test_an_address_whose_service_never_came_is_free_after_a_minute() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_address(objects)
    async with running(objects, clock):
        await after(clock, 58)
        assert owners(objects) == {IP: "web"}
        await after(clock, 3)
        note = f"IPAddress: {IP} for Service n/web appears to have leaked: cleaning up"
        assert (owners(objects), recorded_events(objects)) == ({}, [("IPAddressNotAllocated", note)])


async def test_an_address_that_a_deleted_service_has_left_is_free_again() -> None:
    """The server that deleted the Service has ended before it could free the address."""
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_service(objects, "web", IP)
    put_address(objects)
    async with running(objects, clock):
        await after(clock, 100)
        await objects.delete(info("services"), "n", "web")
        await after(clock, 1)
        assert owners(objects) == {}


async def test_ipv6_addresses_are_reported() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_address(objects, "fd00::7")
    async with running(objects, clock):
        await after(clock, 61)
        assert [names.dns1123_subdomain(event["metadata"]["name"]) for event in objects.list(EVENTS)] == [[]]


async def test_unparsable_ip_does_not_block_other_repairs() -> None:
    """Upstream has accepted leading zeros."""
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_service(objects, "a", "010.96.0.8")
    put_address(objects, "10.96.0.8", "a")
    put_service(objects, "web", IP)
    async with running(objects, clock):
        await after(clock, 1)
        assert owners(objects)[IP] == "web"


async def test_a_second_address_of_a_service_that_has_another_one() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    put_service(objects, "web", IP)
    put_address(objects)
    async with running(objects, clock):
        put_address(objects, "10.96.0.8")
        await after(clock, 1)
        # A rejected Service of the same name takes an address for a moment.
        assert (len(owners(objects)), recorded_events(objects)) == (2, [])
        await after(clock, 5)
        note = "IPAddress: 10.96.0.8 for Service n/web has a wrong reference; cleaning up"
        assert (owners(objects), recorded_events(objects)) == ({IP: "web"}, [("IPAddressWrongReference", note)])


async def test_addresses_of_other_managers_are_left_alone() -> None:
    clock = ManualClock(START)
    objects = MemoryObjects(clock)
    objects.put("ipaddresses", "10.0.0.1", group="networking.k8s.io", spec={"parentRef": {"resource": "gateways"}})
    async with running(objects, clock):
        await after(clock, 100)
        assert (objects.writes, recorded_events(objects)) == (0, [])


def service(name: str, *listed: tuple[int, str], health: int = 0) -> Obj:
    spec = {"type": "LoadBalancer", "ports": [{"nodePort": port, "protocol": protocol} for port, protocol in listed]}
    return {"metadata": {"name": name}, "spec": spec | ({"healthCheckNodePort": health} if health else {})}


@pytest.mark.parametrize(
    ("services", "written", "reasons", "taken"),
    [
        ([service("a", (30000, "TCP"), (30000, "UDP"))], {30000}, [], {30000}),
        ([service("a", (30000, "TCP"), health=30001)], {30000, 30001}, [], {30000, 30001}),
        ([service("a", (30000, "TCP"))], set(), ["PortNotAllocated"], {30000}),
        ([service("a", (30000, "TCP"))], None, [], {30000}),
        ([service("a", (30000, "TCP")), service("b", (30000, "UDP"))], {30000}, ["PortAlreadyAllocated"], {30000}),
        ([service("a", (30000, "TCP"), (30000, "TCP"))], {30000}, ["PortAlreadyAllocated"], {30000}),
        ([service("a", (20000, "TCP"))], set(), ["PortOutOfRange"], set()),
    ],
)
def test_node_ports_are_those_of_the_services(
    services: list[Obj], written: set[int] | None, reasons: list[str], taken: set[int]
) -> None:
    result = allocation_checks.check_node_ports(written, services, range(30000, 32768), {})
    assert ([finding.reason for finding in result.findings], set(result.allocated)) == (reasons, taken)


def test_a_port_without_a_service_is_free_at_the_third_pass() -> None:
    """Another server may have taken it for a Service that it is storing."""
    written, seen = {30000}, []
    leaks: dict[int, int] = {}
    for _ in range(3):
        result = allocation_checks.check_node_ports(written, [], range(30000, 32768), leaks)
        written, leaks = set(result.allocated), dict(result.leaks)
        seen.append(written)
    assert seen == [{30000}, {30000}, set()]
