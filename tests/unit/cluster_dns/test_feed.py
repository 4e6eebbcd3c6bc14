"""Watch events update the zone."""

import json
from typing import Any

import pytest

from cluster_dns.client_acl import ClientACL
from cluster_dns.event_handlers import add_event_handlers
from cluster_dns.views import EndpointSlice, Node, Service
from cluster_dns.zone import Zone, ZoneOutcome
from kubeclient.informer import InformerFactory
from kubeclient.rest import WatchEvent
from kubeclient.views import Namespace
from tests.manual_clock import ManualClock
from tests.steps import lines_run
from tests.unit.kubeclient.memory_api import MemoryApi

NAMESPACES, SERVICES, NODES = "/api/v1/namespaces", "/api/v1/services", "/api/v1/nodes"
SLICES = "/apis/discovery.k8s.io/v1/endpointslices"
VIEWS: dict[str, type[Any]] = {NAMESPACES: Namespace, SERVICES: Service, SLICES: EndpointSlice, NODES: Node}


class World:
    def __init__(self) -> None:
        self.zone = Zone("cluster.local")
        self.informers = InformerFactory(MemoryApi().client(), ManualClock())
        self.audience = ClientACL()
        add_event_handlers(self.informers, self.zone, self.audience)

    def put(self, path: str, body: dict[str, Any], event: str = "MODIFIED") -> None:
        self.informers.informer_for(path, VIEWS[path]).apply(WatchEvent(event, json.dumps(body).encode()))

    def addresses(self, name: str) -> list[str]:
        return sorted(record.data for record in self.zone.lookup(f"{name}.cluster.local.", "A").records)


@pytest.fixture
def world() -> World:
    found = World()
    found.put(NAMESPACES, {"metadata": {"name": "x"}})
    return found


def piece(service: str, *addresses: str) -> dict[str, Any]:
    meta = {"name": "piece", "namespace": "x", "labels": {"kubernetes.io/service-name": service}}
    endpoints = [{"addresses": [address], "conditions": {"ready": True}} for address in addresses]
    return {"metadata": meta, "addressType": "IPv4", "endpoints": endpoints, "ports": [{"name": "", "port": 80}]}


def test_services_come_change_and_go(world: World) -> None:
    meta = {"name": "web", "namespace": "x"}
    world.put(SERVICES, {"metadata": meta, "spec": {"clusterIP": "10.96.0.5", "ports": [{"port": 80}]}})
    assert world.addresses("web.x.svc") == ["10.96.0.5"]
    world.put(SERVICES, {"metadata": meta, "spec": {"clusterIP": "10.96.0.6", "ports": [{"port": 80}]}})
    assert world.addresses("web.x.svc") == ["10.96.0.6"]
    world.put(SERVICES, {"metadata": meta}, "DELETED")
    assert world.zone.lookup("web.x.svc.cluster.local.", "A").verdict is ZoneOutcome.NXDOMAIN


def test_a_slice_that_changes_its_service_leaves_the_old_one(world: World) -> None:
    for name in ("one", "two"):
        world.put(SERVICES, {"metadata": {"name": name, "namespace": "x"}, "spec": {"clusterIP": "None"}})
    world.put(SLICES, piece("one", "10.0.0.1", "10.0.0.2"))
    assert world.addresses("one.x.svc") == ["10.0.0.1", "10.0.0.2"]
    world.put(SLICES, piece("two", "10.0.0.1"))
    assert world.addresses("one.x.svc") == []
    assert world.addresses("two.x.svc") == ["10.0.0.1"]
    world.put(SLICES, piece("two"), "DELETED")
    assert world.addresses("two.x.svc") == []


def test_host_names_instead_of_addresses_are_no_endpoints(world: World) -> None:
    world.put(SERVICES, {"metadata": {"name": "web", "namespace": "x"}, "spec": {"clusterIP": "None"}})
    world.put(SLICES, piece("web", "10.0.0.1"))
    named = piece("web", "db.example.com")
    world.put(SLICES, {**named, "metadata": {**named["metadata"], "name": "named"}, "addressType": "FQDN"})
    assert world.addresses("web.x.svc") == ["10.0.0.1"]


def test_pods_and_nodes_may_ask_as_long_as_they_are_there(world: World) -> None:
    addresses = [{"type": "InternalIP", "address": "192.0.2.7"}, {"type": "Hostname", "address": "worker"}]
    node = {"metadata": {"name": "n"}, "spec": {"podCIDRs": ["10.244.3.0/24", "fd00:3::/64"]}}
    world.put(NODES, {**node, "status": {"addresses": addresses}})
    for source in ("192.0.2.7", "10.244.3.9", "fd00:3::9", "::ffff:10.244.3.9"):
        assert world.audience.admits(source)
    assert not world.audience.admits("192.0.2.8")
    assert not world.audience.admits("10.244.4.9")
    world.put(NODES, {"metadata": {"name": "other"}, "status": {"addresses": addresses}})
    world.put(NODES, node, "DELETED")
    assert not world.audience.admits("10.244.3.9")
    assert world.audience.admits("192.0.2.7"), "another node has this address as well"


def test_a_node_costs_the_same_among_many(world: World) -> None:
    def cost(number: int) -> int:
        node = {"metadata": {"name": f"n{number}"}, "spec": {"podCIDRs": [f"10.244.{number}.0/24"]}}
        return lines_run(lambda: world.put(NODES, node))

    costs = [cost(number) for number in range(200)]
    assert costs[-1] <= 1.2 * costs[5]
