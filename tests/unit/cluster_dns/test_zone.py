"""The meaning of names by the Kubernetes DNS specification 1.1.0."""

from __future__ import annotations

import os
from pathlib import Path

import dns.flags
import dns.message
import dns.rcode
import pytest

from cluster_dns import views, wire
from cluster_dns.forward import HostResolvers
from cluster_dns.zone import TTL_SECONDS, Zone, ZoneOutcome
from kubeclient.views import BriefMeta, EndpointConditions, ServicePort, SlicePort

WEB = views.Service(
    BriefMeta("web", "default"),
    views.ServiceSpec(clusterIP="10.96.0.5", ports=[ServicePort(80, "http"), ServicePort(53, "dns", "UDP")]),
)
DB = views.Service(BriefMeta("db", "default"), views.ServiceSpec(clusterIP="None"))
OUT = views.Service(BriefMeta("out", "default"), views.ServiceSpec(type="ExternalName", externalName="example.org"))
READY = views.SliceEndpoint(("10.244.0.7",), hostname="db-0")
PLAIN = views.SliceEndpoint(("10.244.0.8",))
OF_PODS = {"endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"}
UNREADY = views.SliceEndpoint(("10.244.0.9",), EndpointConditions(ready=False))


def piece(*endpoints: views.SliceEndpoint) -> views.EndpointSlice:
    meta = BriefMeta("db-x", "default", OF_PODS)
    return views.EndpointSlice(meta, endpoints=endpoints, ports=[SlicePort("pg", "TCP", 5432)])


@pytest.fixture
def zone() -> Zone:
    zone = Zone("cluster.local", "192.0.2.1")
    zone.set_namespace("default", present=True)
    zone.set_service("default/web", WEB)
    zone.set_service("default/out", OUT)
    zone.set_slice("default/db", "db-x", piece(READY, PLAIN, UNREADY))
    zone.set_service("default/db", DB)
    ends = (views.SliceEndpoint(("10.244.0.5",), hostname="web-0"), views.SliceEndpoint(("10.244.0.6",)))
    zone.set_slice("default/web", "web-x", views.EndpointSlice(BriefMeta("web-x", "default", OF_PODS), endpoints=ends))
    nodes = views.EndpointSlice(BriefMeta("dns-x", "default"), endpoints=(views.SliceEndpoint(("192.0.2.7",)),))
    zone.set_slice("default/web", "dns-x", nodes)
    return zone


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        ("web.default.svc.cluster.local.", "A", ["10.96.0.5"]),
        ("WEB.Default.svc.cluster.LOCAL.", "A", ["10.96.0.5"]),
        ("db.default.svc.cluster.local.", "A", ["10.244.0.7", "10.244.0.8"]),
        ("db-0.db.default.svc.cluster.local.", "A", ["10.244.0.7"]),
        ("10-244-0-8.db.default.svc.cluster.local.", "A", ["10.244.0.8"]),
        ("web-0.web.default.svc.cluster.local.", "A", ["10.244.0.5"]),
        ("10-244-0-6.web.default.svc.cluster.local.", "A", ["10.244.0.6"]),
        ("db-0.db.default.svc.cluster.local.", "SRV", ["0 100 5432 db-0.db.default.svc.cluster.local."]),
        ("10-244-3-4.default.pod.cluster.local.", "A", ["10.244.3.4"]),
        ("_http._tcp.web.default.svc.cluster.local.", "SRV", ["0 100 80 web.default.svc.cluster.local."]),
        (
            "_pg._tcp.db.default.svc.cluster.local.",
            "SRV",
            ["0 50 5432 db-0.db.default.svc.cluster.local.", "0 50 5432 10-244-0-8.db.default.svc.cluster.local."],
        ),
        ("_pg._tcp.db.default.svc.cluster.local.", "A", ["10.244.0.7", "10.244.0.8"]),
        ("_http._tcp.web.default.svc.cluster.local.", "A", ["10.96.0.5"]),
        ("out.default.svc.cluster.local.", "A", ["example.org."]),
        ("5.0.96.10.in-addr.arpa.", "PTR", ["web.default.svc.cluster.local."]),
        ("7.0.244.10.in-addr.arpa.", "PTR", ["db-0.db.default.svc.cluster.local."]),
        ("5.0.244.10.in-addr.arpa.", "PTR", ["web-0.web.default.svc.cluster.local."]),
        ("6.0.244.10.in-addr.arpa.", "PTR", ["10-244-0-6.web.default.svc.cluster.local."]),
        ("dns-version.cluster.local.", "TXT", ['"1.1.0"']),
        ("cluster.local.", "SOA", ["ns.dns.cluster.local. hostmaster.cluster.local. 1 7200 1800 86400 5"]),
        ("cluster.local.", "NS", ["ns.dns.cluster.local."]),
        ("ns.dns.cluster.local.", "A", ["192.0.2.1"]),
    ],
)
def test_names_with_an_answer(zone: Zone, name: str, kind: str, expected: list[str]) -> None:
    response = zone.lookup(name, kind)
    assert response.verdict is ZoneOutcome.FOUND
    assert [record.data for record in response.records] == expected


@pytest.mark.parametrize(
    ("name", "kind", "verdict"),
    [
        ("web.default.svc.cluster.local.", "AAAA", ZoneOutcome.NODATA),
        ("default.svc.cluster.local.", "A", ZoneOutcome.NODATA),
        ("cluster.local.", "A", ZoneOutcome.NODATA),
        ("dns.cluster.local.", "A", ZoneOutcome.NODATA),
        ("ns.dns.cluster.local.", "AAAA", ZoneOutcome.NODATA),
        ("web.default.svc.cluster.local.", "SOA", ZoneOutcome.NODATA),
        ("nothing.default.svc.cluster.local.", "A", ZoneOutcome.NXDOMAIN),
        ("web.nowhere.svc.cluster.local.", "A", ZoneOutcome.NXDOMAIN),
        ("x.web.default.svc.cluster.local.", "A", ZoneOutcome.NXDOMAIN),
        ("_ssh._tcp.web.default.svc.cluster.local.", "SRV", ZoneOutcome.NXDOMAIN),
        ("not-an-address.default.pod.cluster.local.", "A", ZoneOutcome.NXDOMAIN),
        ("example.org.", "A", ZoneOutcome.NOT_OURS),
        ("notcluster.local.", "A", ZoneOutcome.NOT_OURS),
        ("9.0.244.10.in-addr.arpa.", "PTR", ZoneOutcome.NOT_OURS),
        ("7.2.0.192.in-addr.arpa.", "PTR", ZoneOutcome.NOT_OURS),
    ],
)
def test_names_without_an_answer(zone: Zone, name: str, kind: str, verdict: ZoneOutcome) -> None:
    assert zone.lookup(name, kind).verdict is verdict


def pointers(zone: Zone, name: str) -> list[str]:
    return [record.data for record in zone.lookup(name, "PTR").records]


def test_the_address_of_a_pod_with_a_host_name_leads_only_to_that(zone: Zone) -> None:
    zone.set_slice("default/web", "web-y", piece(views.SliceEndpoint(("10.244.0.7",)), PLAIN))
    assert pointers(zone, "7.0.244.10.in-addr.arpa.") == ["db-0.db.default.svc.cluster.local."]
    both = ["10-244-0-8.db.default.svc.cluster.local.", "10-244-0-8.web.default.svc.cluster.local."]
    assert pointers(zone, "8.0.244.10.in-addr.arpa.") == both


def test_srv_brings_the_addresses_of_its_targets(zone: Zone) -> None:
    extra = zone.lookup("_pg._tcp.db.default.svc.cluster.local", "SRV").extra
    assert {record.data for record in extra} == {"10.244.0.7", "10.244.0.8"}


def test_the_name_server_is_the_service_of_the_clusters_dns(zone: Zone) -> None:
    spec = views.ServiceSpec(clusterIP="10.96.0.10")
    zone.set_service("kube-system/kube-dns", views.Service(BriefMeta("kube-dns", "kube-system"), spec))
    response = zone.lookup("cluster.local.", "NS")
    assert [record.data for record in response.records] == ["kube-dns.kube-system.svc.cluster.local."]
    assert [(record.name, record.data) for record in response.extra] == [
        ("kube-dns.kube-system.svc.cluster.local", "10.96.0.10")
    ]
    assert [record.data for record in zone.lookup("ns.dns.cluster.local.", "A").records] == ["10.96.0.10"]


def test_unready_endpoints_are_published_on_request(zone: Zone) -> None:
    spec = views.ServiceSpec(clusterIP="None", publishNotReadyAddresses=True)
    zone.set_service("default/db", views.Service(DB.metadata, spec))
    assert len(zone.lookup("db.default.svc.cluster.local", "A").records) == 3


def test_all_addresses_of_an_endpoint_that_somebody_wrote_by_hand_are_told(zone: Zone) -> None:
    zone.set_slice("default/db", "db-x", piece(views.SliceEndpoint(("10.9.0.1", "10.9.0.2"))))
    assert [one.data for one in zone.lookup("db.default.svc.cluster.local", "A").records] == ["10.9.0.1", "10.9.0.2"]
    assert pointers(zone, "2.0.9.10.in-addr.arpa.") == ["10-9-0-2.db.default.svc.cluster.local."]


def test_a_deleted_service_leaves_no_pointer_behind(zone: Zone) -> None:
    zone.set_service("default/web", None)
    zone.set_slice("default/web", "web-x", None)
    zone.set_slice("default/web", "dns-x", None)
    zone.set_slice("default/db", "db-x", None)
    assert zone.pointers == {}
    assert zone.lookup("db.default.svc.cluster.local", "A").verdict is ZoneOutcome.NXDOMAIN


def test_answers_rotate_so_that_load_spreads(zone: Zone) -> None:
    query = dns.message.make_query("db.default.svc.cluster.local", "A")
    firsts = set()
    for rotation in (0, 1):
        response = wire.respond(query, zone, rotation)
        assert response is not None
        firsts.add(response.answer[0][0].to_text())
    assert firsts == {"10.244.0.7", "10.244.0.8"}


def test_a_negative_answer_is_authoritative_and_cacheable(zone: Zone) -> None:
    response = wire.respond(dns.message.make_query("no.default.svc.cluster.local", "A"), zone, 0)
    assert response is not None
    assert response.rcode() == dns.rcode.NXDOMAIN
    assert response.flags & dns.flags.AA
    assert response.authority[0].ttl == TTL_SECONDS


def test_an_answer_too_long_for_a_datagram_is_truncated(zone: Zone) -> None:
    many = tuple(views.SliceEndpoint((f"10.244.{n // 250}.{n % 250 + 1}",)) for n in range(600))
    zone.set_slice("default/db", "db-x", piece(*many))
    query = dns.message.make_query("db.default.svc.cluster.local", "A", use_edns=False)
    response = wire.respond(query, zone, 0)
    assert response is not None
    datagram = wire.to_datagram(response, query)
    assert 480 < len(datagram) <= 512, "many clients never ask over TCP, and use what they get"
    assert dns.message.from_wire(datagram).flags & dns.flags.TC


@pytest.mark.parametrize("data", [b"", b"\0" * 3, b"\xff" * 40, bytes(12) + b"\xc0\x0c" * 9])
def test_malformed_questions_are_refused_without_an_accident(data: bytes, zone: Zone) -> None:
    try:
        query = wire.parse(data)
    except wire.MalformedQueryError:
        return
    assert wire.respond(query, zone, 0) is not None


def test_own_addresses_are_never_forwarded_to(tmp_path: Path) -> None:
    file = tmp_path / "resolv.conf"
    file.write_text("search x\nnameserver 10.96.0.10\nnameserver 192.0.2.1\nnameserver fe80::1%eth0\nnameserver\n")
    resolvers = HostResolvers(file, own=["10.96.0.10"])
    assert resolvers() == ["192.0.2.1"]
    file.unlink()
    assert resolvers() == ["192.0.2.1"], "somebody may be writing it anew"
    file.write_text("nameserver 198.51.100.1\n")
    assert resolvers() == ["198.51.100.1"], "as in another network"
    for text, found in (("", []), ("nameserver 192.0.2.1\n", ["192.0.2.1"])):  # emptied and written at once
        file.write_text(text)
        os.utime(file, ns=(0, 0))
        assert resolvers() == found
