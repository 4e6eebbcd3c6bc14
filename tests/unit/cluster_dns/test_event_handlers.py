"""Watch events update the zone and the client ACL."""

import json
from typing import Any

import pytest

from cluster_dns.client_acl import ClientACL
from cluster_dns.event_handlers import add_event_handlers
from cluster_dns.views import EndpointSlice, Node, PodAddress, Service
from cluster_dns.zone import Zone, ZoneOutcome
from kubeclient.informer import InformerFactory
from kubeclient.rest import WatchEvent
from kubeclient.views import BriefMeta, Namespace
from tests.support.manual_clock import ManualClock
from tests.support.step_counter import lines_run
from tests.unit.kubeclient.memory_api import MemoryApi

NAMESPACES, SERVICES, NODES = "/api/v1/namespaces", "/api/v1/services", "/api/v1/nodes"
SLICES = "/apis/discovery.k8s.io/v1/endpointslices"
VIEWS: dict[str, type[Any]] = {NAMESPACES: Namespace, SERVICES: Service, SLICES: EndpointSlice, NODES: Node}


class Cluster:
    def __init__(self) -> None:
        self.zone = Zone("cluster.local")
        self.informers = InformerFactory(MemoryApi().client(), ManualClock())
        self.acl = ClientACL()
        add_event_handlers(self.informers, self.zone, self.acl)

    def put(self, path: str, body: dict[str, Any], event: str = "MODIFIED") -> None:
        self.informers.informer_for(path, VIEWS[path]).apply(WatchEvent(event, json.dumps(body).encode()))

    def addresses(self, name: str) -> list[str]:
        return sorted(record.data for record in self.zone.lookup(f"{name}.cluster.local", "A").records)


@pytest.fixture
def cluster() -> Cluster:
    cluster = Cluster()
    cluster.put(NAMESPACES, {"metadata": {"name": "x"}})
    return cluster


def endpoint_slice(service: str, *addresses: str) -> dict[str, Any]:
    meta = {"name": "slice", "namespace": "x", "labels": {"kubernetes.io/service-name": service}}
    endpoints = [{"addresses": [address], "conditions": {"ready": True}} for address in addresses]
    return {"metadata": meta, "addressType": "IPv4", "endpoints": endpoints, "ports": [{"name": "", "port": 80}]}


def test_services_are_added_updated_and_deleted(cluster: Cluster) -> None:
    meta = {"name": "web", "namespace": "x"}
    cluster.put(SERVICES, {"metadata": meta, "spec": {"clusterIP": "10.96.0.5", "ports": [{"port": 80}]}})
    assert cluster.addresses("web.x.svc") == ["10.96.0.5"]
    cluster.put(SERVICES, {"metadata": meta, "spec": {"clusterIP": "10.96.0.6", "ports": [{"port": 80}]}})
    assert cluster.addresses("web.x.svc") == ["10.96.0.6"]
    cluster.put(SERVICES, {"metadata": meta}, "DELETED")
    assert cluster.zone.lookup("web.x.svc.cluster.local", "A").outcome is ZoneOutcome.NXDOMAIN


def test_a_slice_that_changes_its_service_leaves_the_old_one(cluster: Cluster) -> None:
    for name in ("one", "two"):
        cluster.put(SERVICES, {"metadata": {"name": name, "namespace": "x"}, "spec": {"clusterIP": "None"}})
    cluster.put(SLICES, endpoint_slice("one", "10.0.0.1", "10.0.0.2"))
    assert cluster.addresses("one.x.svc") == ["10.0.0.1", "10.0.0.2"]
    cluster.put(SLICES, endpoint_slice("two", "10.0.0.1"))
    assert cluster.addresses("one.x.svc") == []
    assert cluster.addresses("two.x.svc") == ["10.0.0.1"]
    cluster.put(SLICES, endpoint_slice("two"), "DELETED")
    assert cluster.addresses("two.x.svc") == []


def test_fqdn_slices_are_ignored(cluster: Cluster) -> None:
    cluster.put(SERVICES, {"metadata": {"name": "web", "namespace": "x"}, "spec": {"clusterIP": "None"}})
    cluster.put(SLICES, endpoint_slice("web", "10.0.0.1"))
    named = endpoint_slice("web", "db.example.com")
    cluster.put(SLICES, {**named, "metadata": {**named["metadata"], "name": "named"}, "addressType": "FQDN"})
    assert cluster.addresses("web.x.svc") == ["10.0.0.1"]


def test_a_node_and_its_pods_are_allowed_until_it_is_deleted(cluster: Cluster) -> None:
    addresses = [{"type": "InternalIP", "address": "192.0.2.7"}, {"type": "Hostname", "address": "worker"}]
    node = {"metadata": {"name": "n"}, "spec": {"podCIDRs": ["10.244.3.0/24", "fd00:3::/64"]}}
    cluster.put(NODES, {**node, "status": {"addresses": addresses}})
    for source in ("192.0.2.7", "10.244.3.9", "fd00:3::9", "::ffff:10.244.3.9"):
        assert cluster.acl.allows(source)
    assert not cluster.acl.allows("192.0.2.8")
    assert not cluster.acl.allows("10.244.4.9")
    cluster.put(NODES, {"metadata": {"name": "other"}, "status": {"addresses": addresses}})
    cluster.put(NODES, node, "DELETED")
    assert not cluster.acl.allows("10.244.3.9")
    assert cluster.acl.allows("192.0.2.7"), "another node has this address as well"


def test_the_cost_of_a_node_update_is_independent_of_cluster_size(cluster: Cluster) -> None:
    def cost(number: int) -> int:
        node = {"metadata": {"name": f"n{number}"}, "spec": {"podCIDRs": [f"10.244.{number}.0/24"]}}
        return lines_run(lambda: cluster.put(NODES, node))

    costs = [cost(number) for number in range(200)]
    assert costs[-1] <= 1.2 * costs[5]


def test_node_names_resolve_to_internal_ips(cluster: Cluster) -> None:
    def lookup(name: str, record_type: str) -> list[str]:
        return [record.data for record in cluster.zone.lookup(name, record_type).records]

    addresses = [("Hostname", "example.org"), ("ExternalIP", "198.51.100.7")]
    addresses += [("InternalIP", ip) for ip in ("invalid", "192.0.2.7", "192.0.2.8", "fd00::7")]
    status = {"addresses": [{"type": address_type, "address": address} for address_type, address in addresses]}
    for name in ("n1", "localhost", "web.x.svc.cluster.local"):
        cluster.put(NODES, {"metadata": {"name": name}, "status": status})
    assert lookup("n1", "A") + lookup("n1", "AAAA") == ["192.0.2.7", "fd00::7"]
    assert lookup("7.2.0.192.in-addr.arpa", "PTR") == ["n1."]
    assert lookup("example.org", "A") == lookup("localhost", "A") == cluster.addresses("web.x.svc") == []
    cluster.put(NODES, {"metadata": {"name": "n1"}}, "DELETED")
    assert lookup("n1", "A") == lookup("7.2.0.192.in-addr.arpa", "PTR") == []


def test_pod_outside_the_pod_cidr_may_query_while_it_exists() -> None:
    acl, pod = ClientACL(), PodAddress(BriefMeta(name="web"), ("198.51.100.7",))
    acl.on_pod(None, pod)
    assert acl.allows("198.51.100.7")
    assert not acl.allows("198.51.100.8")
    acl.on_pod(pod, None)
    assert not acl.allows("198.51.100.7")
