"""Lookups according to the Kubernetes DNS specification 1.1.0."""

from __future__ import annotations

import pytest

from cluster_dns import views
from cluster_dns.zone import Zone, ZoneOutcome
from kubeclient.views import BriefMeta, EndpointConditions, ServicePort, SlicePort

WEB = views.Service(
    BriefMeta("web", "default"),
    views.ServiceSpec(clusterIP="10.96.0.5", ports=[ServicePort(80, "http"), ServicePort(53, "dns", "UDP")]),
)
DB = views.Service(BriefMeta("db", "default"), views.ServiceSpec(clusterIP="None"))
EXTERNAL = views.Service(
    BriefMeta("out", "default"), views.ServiceSpec(type="ExternalName", externalName="example.org")
)
READY = views.SliceEndpoint(("10.244.0.7",), hostname="db-0")
PLAIN = views.SliceEndpoint(("10.244.0.8",))
POD_SLICE_LABELS = {"endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"}
UNREADY = views.SliceEndpoint(("10.244.0.9",), EndpointConditions(ready=False))


def db_slice(*endpoints: views.SliceEndpoint) -> views.EndpointSlice:
    meta = BriefMeta("db-x", "default", POD_SLICE_LABELS)
    return views.EndpointSlice(meta, endpoints=endpoints, ports=[SlicePort("pg", "TCP", 5432)])


@pytest.fixture
def zone() -> Zone:
    zone = Zone("cluster.local", "192.0.2.1")
    zone.set_namespace("default", present=True)
    zone.set_service("default/web", WEB)
    zone.set_service("default/out", EXTERNAL)
    zone.set_slice("default/db", "db-x", db_slice(READY, PLAIN, UNREADY))
    zone.set_service("default/db", DB)
    endpoints = (views.SliceEndpoint(("10.244.0.5",), hostname="web-0"), views.SliceEndpoint(("10.244.0.6",)))
    zone.set_slice(
        "default/web",
        "web-x",
        views.EndpointSlice(BriefMeta("web-x", "default", POD_SLICE_LABELS), endpoints=endpoints),
    )
    nodes = views.EndpointSlice(BriefMeta("dns-x", "default"), endpoints=(views.SliceEndpoint(("192.0.2.7",)),))
    zone.set_slice("default/web", "dns-x", nodes)
    return zone


@pytest.mark.parametrize(
    ("name", "record_type", "expected"),
    [
        ("web.default.svc.cluster.local", "A", ["10.96.0.5"]),
        ("db.default.svc.cluster.local", "A", ["10.244.0.7", "10.244.0.8"]),
        ("db-0.db.default.svc.cluster.local", "A", ["10.244.0.7"]),
        ("10-244-0-8.db.default.svc.cluster.local", "A", ["10.244.0.8"]),
        ("web-0.web.default.svc.cluster.local", "A", ["10.244.0.5"]),
        ("10-244-0-6.web.default.svc.cluster.local", "A", ["10.244.0.6"]),
        ("db-0.db.default.svc.cluster.local", "SRV", ["0 100 5432 db-0.db.default.svc.cluster.local."]),
        ("10-244-3-4.default.pod.cluster.local", "A", ["10.244.3.4"]),
        ("_http._tcp.web.default.svc.cluster.local", "SRV", ["0 100 80 web.default.svc.cluster.local."]),
        (
            "_pg._tcp.db.default.svc.cluster.local",
            "SRV",
            ["0 50 5432 db-0.db.default.svc.cluster.local.", "0 50 5432 10-244-0-8.db.default.svc.cluster.local."],
        ),
        ("_pg._tcp.db.default.svc.cluster.local", "A", ["10.244.0.7", "10.244.0.8"]),
        ("_http._tcp.web.default.svc.cluster.local", "A", ["10.96.0.5"]),
        ("out.default.svc.cluster.local", "A", ["example.org."]),
        ("5.0.96.10.in-addr.arpa", "PTR", ["web.default.svc.cluster.local."]),
        ("7.0.244.10.in-addr.arpa", "PTR", ["db-0.db.default.svc.cluster.local."]),
        ("5.0.244.10.in-addr.arpa", "PTR", ["web-0.web.default.svc.cluster.local."]),
        ("6.0.244.10.in-addr.arpa", "PTR", ["10-244-0-6.web.default.svc.cluster.local."]),
        ("dns-version.cluster.local", "TXT", ['"1.1.0"']),
        ("cluster.local", "SOA", ["ns.dns.cluster.local. hostmaster.cluster.local. 1 7200 1800 86400 5"]),
        ("cluster.local", "NS", ["ns.dns.cluster.local."]),
        ("ns.dns.cluster.local", "A", ["192.0.2.1"]),
    ],
)
def test_names_with_an_answer(zone: Zone, name: str, record_type: str, expected: list[str]) -> None:
    answer = zone.lookup(name, record_type)
    assert answer.outcome is ZoneOutcome.FOUND
    assert [record.data for record in answer.records] == expected


@pytest.mark.parametrize(
    ("name", "record_type", "outcome"),
    [
        ("web.default.svc.cluster.local", "AAAA", ZoneOutcome.NODATA),
        ("default.svc.cluster.local", "A", ZoneOutcome.NODATA),
        ("cluster.local", "A", ZoneOutcome.NODATA),
        ("dns.cluster.local", "A", ZoneOutcome.NODATA),
        ("ns.dns.cluster.local", "AAAA", ZoneOutcome.NODATA),
        ("web.default.svc.cluster.local", "SOA", ZoneOutcome.NODATA),
        ("nothing.default.svc.cluster.local", "A", ZoneOutcome.NXDOMAIN),
        ("web.nowhere.svc.cluster.local", "A", ZoneOutcome.NXDOMAIN),
        ("x.web.default.svc.cluster.local", "A", ZoneOutcome.NXDOMAIN),
        ("_ssh._tcp.web.default.svc.cluster.local", "SRV", ZoneOutcome.NXDOMAIN),
        ("not-an-address.default.pod.cluster.local", "A", ZoneOutcome.NXDOMAIN),
        ("example.org", "A", ZoneOutcome.NOT_AUTHORITATIVE),
        ("notcluster.local", "A", ZoneOutcome.NOT_AUTHORITATIVE),
        ("9.0.244.10.in-addr.arpa", "PTR", ZoneOutcome.NOT_AUTHORITATIVE),
        ("7.2.0.192.in-addr.arpa", "PTR", ZoneOutcome.NOT_AUTHORITATIVE),
    ],
)
def test_names_without_an_answer(zone: Zone, name: str, record_type: str, outcome: ZoneOutcome) -> None:
    assert zone.lookup(name, record_type).outcome is outcome


def ptr_targets(zone: Zone, name: str) -> list[str]:
    return [record.data for record in zone.lookup(name, "PTR").records]


def test_a_pod_with_a_hostname_has_only_that_ptr_record(zone: Zone) -> None:
    zone.set_slice("default/web", "web-y", db_slice(views.SliceEndpoint(("10.244.0.7",)), PLAIN))
    assert ptr_targets(zone, "7.0.244.10.in-addr.arpa") == ["db-0.db.default.svc.cluster.local."]
    both = ["10-244-0-8.db.default.svc.cluster.local.", "10-244-0-8.web.default.svc.cluster.local."]
    assert ptr_targets(zone, "8.0.244.10.in-addr.arpa") == both


def test_srv_includes_the_addresses_of_its_targets(zone: Zone) -> None:
    additional = zone.lookup("_pg._tcp.db.default.svc.cluster.local", "SRV").additional
    assert {record.data for record in additional} == {"10.244.0.7", "10.244.0.8"}


def test_the_name_server_is_the_kube_dns_service(zone: Zone) -> None:
    spec = views.ServiceSpec(clusterIP="10.96.0.10")
    zone.set_service("kube-system/kube-dns", views.Service(BriefMeta("kube-dns", "kube-system"), spec))
    answer = zone.lookup("cluster.local", "NS")
    assert [record.data for record in answer.records] == ["kube-dns.kube-system.svc.cluster.local."]
    assert [(record.name, record.data) for record in answer.additional] == [
        ("kube-dns.kube-system.svc.cluster.local", "10.96.0.10")
    ]
    assert [record.data for record in zone.lookup("ns.dns.cluster.local", "A").records] == ["10.96.0.10"]


def test_unready_endpoints_are_published_on_request(zone: Zone) -> None:
    spec = views.ServiceSpec(clusterIP="None", publishNotReadyAddresses=True)
    zone.set_service("default/db", views.Service(DB.metadata, spec))
    assert len(zone.lookup("db.default.svc.cluster.local", "A").records) == 3


def test_all_addresses_of_a_manual_endpoint_are_returned(zone: Zone) -> None:
    zone.set_slice("default/db", "db-x", db_slice(views.SliceEndpoint(("10.9.0.1", "10.9.0.2"))))
    assert [record.data for record in zone.lookup("db.default.svc.cluster.local", "A").records] == [
        "10.9.0.1",
        "10.9.0.2",
    ]
    assert ptr_targets(zone, "2.0.9.10.in-addr.arpa") == ["10-9-0-2.db.default.svc.cluster.local."]


def test_a_deleted_service_leaves_no_ptr_record(zone: Zone) -> None:
    zone.set_service("default/web", None)
    zone.set_slice("default/web", "web-x", None)
    zone.set_slice("default/web", "dns-x", None)
    zone.set_slice("default/db", "db-x", None)
    assert zone.reverse_index == {}
    assert zone.lookup("db.default.svc.cluster.local", "A").outcome is ZoneOutcome.NXDOMAIN
