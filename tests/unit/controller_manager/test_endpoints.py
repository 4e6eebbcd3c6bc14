"""The endpoints of a Service: which addresses are listed with which conditions, in as few changed slices as
possible.
"""

from typing import Any

import msgspec
import pytest

from controller_manager.endpointslice import slices
from controller_manager.endpointslice.controller import EndpointSliceController
from controller_manager.endpointslice.endpoints import EndpointsController
from controller_manager.endpointslice.host_endpoints import HostEndpointsController
from controller_manager.endpointslice.mirroring import EndpointSliceMirroringController
from controller_manager.views import Endpoint, EndpointSlice, ObjectReference
from skiff.node.addons import bootstrap_manifests
from tests.unit.controller_manager.caches import NOW, THEN, Caches, condition, creates, deletes, events, pod, replaces
from tests.unit.controller_manager.harness import ControllerHarness

SERVICES, PODS, SLICES = "/api/v1/services", "/api/v1/pods", "/apis/discovery.k8s.io/v1/endpointslices"
ENDPOINTS = "/api/v1/endpoints"
READY = condition("Ready")


def service(**spec: Any) -> dict[str, Any]:
    port = {"name": "http", "port": 80, "protocol": "TCP", "targetPort": "http"}
    full = {"selector": {"app": "web"}, "clusterIP": "10.96.0.5", "ipFamilies": ["IPv4"], "ports": [port], **spec}
    return {"metadata": {"name": "web", "namespace": "x", "labels": {"team": "a"}}, "spec": full}


def setting(*pods: dict[str, Any], **spec: Any) -> tuple[Caches, EndpointSliceController, EndpointsController]:
    caches = Caches()
    controllers = EndpointSliceController(caches.informers), EndpointsController(caches.informers)
    caches.put("/api/v1/nodes", {"metadata": {"name": "n1", "labels": {"topology.kubernetes.io/zone": "east"}}})
    caches.put(SERVICES, service(**spec))
    for found in pods:
        caches.put(PODS, found)
    return caches, *controllers


def test_a_slice_lists_every_pod_with_its_state() -> None:
    ending = pod("ending", ip="10.0.0.3", meta={"deletionTimestamp": THEN})
    _, controller, _ = setting(pod("a", ip="10.0.0.1"), pod("b", ip="10.0.0.2", ready=False), ending)
    (created,) = creates(controller.reconcile("x/web", NOW))
    assert created.body["ports"] == [{"name": "http", "port": 8080, "protocol": "TCP"}]
    assert created.body["metadata"]["labels"]["kubernetes.io/service-name"] == "web"
    assert created.body["metadata"]["labels"]["team"] == "a"
    states = {e["addresses"][0]: e["conditions"] for e in created.body["endpoints"]}
    assert states["10.0.0.1"] == {"ready": True, "serving": True, "terminating": False}
    assert states["10.0.0.2"] == {"ready": False, "serving": False, "terminating": False}
    assert states["10.0.0.3"] == {"ready": False, "serving": True, "terminating": True}
    first = created.body["endpoints"][0]
    assert (first["zone"], first["nodeName"], first["targetRef"]["name"]) == ("east", "n1", "a")


def test_terminated_and_addressless_pods_are_omitted() -> None:
    _, controller, _ = setting(pod("done", phase="Succeeded"), pod("new", ip=""))
    (created,) = creates(controller.reconcile("x/web", NOW))
    assert created.body["endpoints"] == [], "an empty slice says that the Service is known"


def test_pods_whose_named_port_differs_get_slices_of_their_own() -> None:
    other = pod(
        "b", ip="10.0.0.2", spec={"containers": [{"name": "c", "ports": [{"name": "http", "containerPort": 9}]}]}
    )
    _, controller, _ = setting(pod("a"), other)
    ports = {created.body["ports"][0]["port"] for created in creates(controller.reconcile("x/web", NOW))}
    assert ports == {8080, 9}


def test_nothing_is_written_twice_and_a_change_rewrites_one_slice() -> None:
    caches, controller, _ = setting(pod("a", ip="10.0.0.1"))
    (created,) = creates(controller.reconcile("x/web", NOW))
    stored = {**created.body, "metadata": {**created.body["metadata"], "name": "web-abcde"}}
    caches.put(SLICES, stored)
    assert controller.reconcile("x/web", NOW).is_empty
    caches.put(PODS, pod("b", ip="10.0.0.2"))
    plan = controller.reconcile("x/web", NOW)
    (changed,) = replaces(plan)
    assert [e["addresses"] for e in changed.body["endpoints"]] == [["10.0.0.1"], ["10.0.0.2"]]
    assert changed.body["metadata"]["resourceVersion"]
    assert not creates(plan)


def test_first_pod_reuses_placeholder_slice() -> None:
    caches, controller, _ = setting()
    (created,) = creates(controller.reconcile("x/web", NOW))
    caches.put(SLICES, {**created.body, "metadata": {**created.body["metadata"], "name": "web-abcde"}})
    caches.put(PODS, pod("a", ip="10.0.0.1"))
    plan = controller.reconcile("x/web", NOW)
    (changed,) = replaces(plan)
    assert changed.body["metadata"]["name"] == "web-abcde"
    assert changed.body["ports"] == [{"name": "http", "port": 8080, "protocol": "TCP"}]
    assert [e["addresses"] for e in changed.body["endpoints"]] == [["10.0.0.1"]]
    assert not creates(plan)
    assert not deletes(plan)


def test_a_changed_label_of_the_service_is_passed_on() -> None:
    caches, controller, _ = setting(pod("a"))
    (created,) = creates(controller.reconcile("x/web", NOW))
    caches.put(SLICES, {**created.body, "metadata": {**created.body["metadata"], "name": "web-abcde"}})
    body = service()
    body["metadata"]["labels"] = {"team": "b"}
    caches.put(SERVICES, body)
    (changed,) = replaces(controller.reconcile("x/web", NOW))
    assert changed.body["metadata"]["labels"]["team"] == "b"


def test_recreated_service_keeps_old_slices() -> None:
    caches, controller, _ = setting(pod("a"))
    (created,) = creates(controller.reconcile("x/web", NOW))
    caches.put(SLICES, {**created.body, "metadata": {**created.body["metadata"], "name": "web-abcde"}})
    again = service()
    caches.put(SERVICES, {**again, "metadata": {**again["metadata"], "uid": "another"}})
    (changed,) = replaces(controller.reconcile("x/web", NOW))
    assert [ref["uid"] for ref in changed.body["metadata"]["ownerReferences"]] == ["another"], (
        "or it would be collected"
    )


def test_a_service_that_is_only_meant_to_be_deleted_in_the_foreground_gets_slices() -> None:
    caches, controller, _ = setting(pod("a"))
    marked = service()
    marked["metadata"]["finalizers"] = ["foregroundDeletion"]
    caches.put(SERVICES, marked)
    assert creates(controller.reconcile("x/web", NOW))


@pytest.mark.parametrize(("finalizer", "is_followed"), [("example.com/balancer", True), ("foregroundDeletion", False)])
def test_terminating_service_keeps_endpoints(finalizer: str, is_followed: bool) -> None:
    caches, controller, older = setting(pod("a"))
    waiting = service()
    waiting["metadata"] |= {"deletionTimestamp": THEN, "finalizers": [finalizer]}
    caches.put(SERVICES, waiting)
    assert len(creates(controller.reconcile("x/web", NOW))) == is_followed
    assert creates(older.reconcile("x/web", NOW))


@pytest.mark.parametrize(
    ("distribution", "hints"),
    [
        ("", None),
        ("PreferClose", {"forZones": [{"name": "east"}]}),
        ("PreferSameZone", {"forZones": [{"name": "east"}]}),
        ("PreferSameNode", {"forZones": [{"name": "east"}], "forNodes": [{"name": "n1"}]}),
    ],
)
def test_the_wanted_distribution_of_traffic_becomes_hints(distribution: str, hints: Any) -> None:
    waiting = pod("b", ip="10.0.0.2", ready=False)
    _, controller, _ = setting(pod("a", ip="10.0.0.1"), waiting, trafficDistribution=distribution)
    (created,) = creates(controller.reconcile("x/web", NOW))
    assert [e.get("hints") for e in created.body["endpoints"]] == [hints, None]


def test_a_pod_without_the_named_port_still_has_an_address() -> None:
    """The members of a StatefulSet find each other by DNS, whatever ports they declare."""
    _, controller, older = setting(pod("a", spec={"containers": [{"name": "c"}]}), clusterIP="None")
    (created,) = creates(controller.reconcile("x/web", NOW))
    assert [(e["addresses"], created.body["ports"]) for e in created.body["endpoints"]] == [(["10.0.0.1"], [])]
    assert creates(older.reconcile("x/web", NOW))[0].body["subsets"] == []


def test_pods_of_a_node_that_is_not_there_are_no_endpoints_until_it_comes() -> None:
    caches, controller, _ = setting(pod("a", node="late"))
    requested: list[str] = []
    controller.watch(requested.append)
    plan = controller.reconcile("x/web", NOW)
    assert creates(plan)[0].body["endpoints"] == []
    ((reason, message),) = events(plan)
    assert (reason, message.rpartition(": ")[2]) == ("FailedToUpdateEndpointSlices", "Node late Not Found")
    requested.clear()
    caches.put("/api/v1/nodes", {"metadata": {"name": "late"}})
    assert requested == ["x/web"]
    assert len(creates(controller.reconcile("x/web", NOW))[0].body["endpoints"]) == 1


class Zones(ControllerHarness):
    """A Service with `topology-mode: Auto`, and nodes in three zones."""

    def __init__(self, **cpus: str) -> None:
        super().__init__()
        self.controller = EndpointSliceController(self.caches.informers)
        self.asked: list[str] = []
        self.controller.watch(self.asked.append)
        for zone, cpu in cpus.items():
            self.node(zone, cpu)
        body = service()
        body["metadata"]["annotations"] = {"service.kubernetes.io/topology-mode": "Auto"}
        self.put(SERVICES, body)

    def node(self, zone: str, cpu: str) -> None:
        meta = {"name": f"in-{zone}", "labels": {"topology.kubernetes.io/zone": zone}}
        self.put("/api/v1/nodes", {"metadata": meta, "status": {"allocatable": {"cpu": cpu}, "conditions": [READY]}})

    def pods_in(self, *zones: str) -> None:
        for number, zone in enumerate(zones):
            self.put(PODS, pod(f"p{number}", ip=f"10.0.0.{number}", node=f"in-{zone}"))

    def hints(self) -> list[str]:
        """The zones that the endpoints are for, "-" for all, after everything is written."""
        self.settle("x/web", run=False)
        all_endpoints = [e for endpoint_slice in self.all(SLICES).values() for e in endpoint_slice["endpoints"]]
        return [
            ",".join(zone["name"] for zone in (e.get("hints") or {"forZones": [{"name": "-"}]})["forZones"])
            for e in all_endpoints
        ]


def test_each_zone_gets_endpoints_for_its_share_of_the_cpus() -> None:
    world = Zones(a="4", b="4")
    world.pods_in("a", "a", "a", "b")
    assert sorted(world.hints()) == ["a", "a", "b", "b"]
    assert world.events == [("TopologyAwareHintsEnabled", "Topology Aware Hints has been enabled, addressType: IPv4")]
    world.events.clear()
    world.asked.clear()
    world.node("c", "8")
    assert world.asked == ["x/web"], "the new zone has none"
    assert sorted(world.hints()) == ["a", "b", "c", "c"]
    world.put(SERVICES, service())
    assert world.hints() == ["-"] * 4
    assert world.events == [("TopologyAwareHintsDisabled", "Topology Aware Hints has been disabled, addressType: IPv4")]


def test_a_service_is_not_warned_about_the_hints_of_a_deleted_one() -> None:
    world = Zones(a="4", b="4")
    world.pods_in("a", "b")
    assert world.hints() == ["a", "b"]
    world.drop(SERVICES, "web")
    world.step("x/web")
    world.events.clear()
    world.put(SERVICES, service())
    assert (world.hints(), world.events) == (["-", "-"], [])


@pytest.mark.parametrize(
    ("cpus", "pods", "why"),
    [
        ({"a": "4"}, ["a", "a"], "Insufficient Node information"),
        ({"a": "4", "b": "0"}, ["a", "b"], "Insufficient Node information"),
        ({"a": "4", "b": "4"}, ["a"], "Insufficient number of endpoints (1 endpoints, 2 zones)"),
        ({"a": "1", "b": "3"}, ["a", "b"], "Unable to allocate minimum required endpoints"),
    ],
)
def test_why_there_are_no_hints_for_zones(cpus: dict[str, str], pods: list[str], why: str) -> None:
    world = Zones(**cpus)
    world.pods_in(*pods)
    plan = world.step("x/web")
    assert all(not endpoint.get("hints") for endpoint in creates(plan)[0].body["endpoints"])
    ((reason, message),) = world.events
    assert (reason, message[: len(why)]) == ("TopologyAwareHintsDisabled", why)


def endpoint(number: int) -> Endpoint:
    return Endpoint([f"10.0.{number // 250}.{number % 250}"], targetRef=ObjectReference(uid=str(number)))


def test_slices_hold_hundred_endpoints_without_rebalancing() -> None:
    group = ("IPv4", ())
    layout = slices.distribute_endpoints({group: [endpoint(n) for n in range(250)]}, [])
    assert [len(endpoints) for _, endpoints in layout.created] == [100, 100, 50]
    existing = [
        msgspec.convert(
            {"metadata": {"name": f"s{n}", "uid": f"s{n}"}, "endpoints": msgspec.to_builtins(endpoints), "ports": []},
            EndpointSlice,
        )
        for n, (_, endpoints) in enumerate(layout.created)
    ]
    fewer = [endpoint(n) for n in range(250) if n != 7]
    layout = slices.distribute_endpoints({group: fewer}, existing)
    assert [found.metadata.name for found, _ in layout.changed] == ["s0"]
    more = [*fewer, endpoint(300)]
    layout = slices.distribute_endpoints({group: more}, existing)
    assert [found.metadata.name for found, _ in layout.changed] == ["s0"], "the slice that changes anyway takes it"
    assert not layout.created


def test_endpoints_split_by_readiness_and_omit_terminating_pods() -> None:
    ending = pod("ending", ip="10.0.0.3", meta={"deletionTimestamp": THEN})
    caches, _, controller = setting(pod("a", ip="10.0.0.1"), pod("b", ip="10.0.0.2", ready=False), ending)
    (created,) = creates(controller.reconcile("x/web", NOW))
    (subset,) = created.body["subsets"]
    assert [a["ip"] for a in subset["addresses"]] == ["10.0.0.1"]
    assert [a["ip"] for a in subset["notReadyAddresses"]] == ["10.0.0.2"]
    assert subset["ports"] == [{"name": "http", "port": 8080, "protocol": "TCP"}]
    caches.put(ENDPOINTS, created.body)
    assert controller.reconcile("x/web", NOW).is_empty
    caches.drop(SERVICES, service())
    assert deletes(controller.reconcile("x/web", NOW)) == ["web"]


def test_each_port_is_listed_with_all_pods_that_have_it() -> None:
    more = {"containers": [{"name": "c", "ports": [{"name": name, "containerPort": 8080} for name in ("http", "x")]}]}
    ports = [{"name": name, "port": 80, "protocol": "TCP", "targetPort": name} for name in ("http", "x")]
    _, _, controller = setting(pod("a", ip="10.0.0.1"), pod("b", ip="10.0.0.2", spec=more), ports=ports)
    (created,) = creates(controller.reconcile("x/web", NOW))
    listed = {subset["ports"][0]["name"]: [a["ip"] for a in subset["addresses"]] for subset in created.body["subsets"]}
    assert listed == {"http": ["10.0.0.1", "10.0.0.2"], "x": ["10.0.0.2"]}


def test_of_too_many_endpoints_the_ready_ones_stay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("controller_manager.endpointslice.endpoints.MAX_ADDRESSES", 1)
    _, _, controller = setting(pod("a", ip="10.0.0.1", ready=False), pod("b", ip="10.0.0.2"))
    (created,) = creates(controller.reconcile("x/web", NOW))
    assert [(subset.get("notReadyAddresses"), subset["addresses"][0]["ip"]) for subset in created.body["subsets"]] == [
        (None, "10.0.0.2")
    ]
    assert created.body["metadata"]["annotations"]["endpoints.kubernetes.io/over-capacity"] == "truncated"


def test_a_service_that_publishes_unready_addresses_lists_them_as_ready() -> None:
    _, slice_controller, controller = setting(pod("a", ready=False), publishNotReadyAddresses=True)
    (created,) = creates(controller.reconcile("x/web", NOW))
    assert [a["ip"] for a in created.body["subsets"][0]["addresses"]] == ["10.0.0.1"]
    (created,) = creates(slice_controller.reconcile("x/web", NOW))
    assert created.body["endpoints"][0]["conditions"]["ready"] is True


@pytest.mark.parametrize("spec", [{"selector": None}, {"type": "ExternalName", "externalName": "example.com"}])
def test_services_without_selector_or_pods_are_skipped(spec: dict[str, Any]) -> None:
    _, slice_controller, controller = setting(pod("a"), **spec)
    assert slice_controller.reconcile("x/web", NOW).is_empty
    assert controller.reconcile("x/web", NOW).is_empty


# The nodes' DNS servers


DNS_SERVICE = bootstrap_manifests.load_section("dns", dns_ip="10.96.0.10", dns=10053, dns_metrics=9153)[0][1]


def dns_node(name: str, address: str, ready: str = "True") -> dict[str, Any]:
    status = {
        "addresses": [{"type": "Hostname", "address": name}, {"type": "InternalIP", "address": address}],
        "conditions": [{"type": "Ready", "status": ready}],
    }
    return {"metadata": {"name": name}, "status": status}


def dns_setting() -> tuple[Caches, HostEndpointsController]:
    caches = Caches()
    controller = HostEndpointsController(caches.informers)
    caches.put(SERVICES, DNS_SERVICE)
    caches.put("/api/v1/nodes", dns_node("n1", "10.0.0.1"))
    return caches, controller


def test_manual_endpoints_are_deleted_with_service() -> None:
    caches = Caches()
    controller = EndpointsController(caches.informers)
    controller.watch(lambda _: None)
    created = caches.put("/api/v1/endpoints", {"metadata": {"name": "manual", "namespace": "x"}})
    assert controller.reconcile("x/manual", NOW).is_empty, "perhaps the Service comes later"
    service = caches.put("/api/v1/services", {"metadata": {"name": "manual", "namespace": "x"}, "spec": {}})
    assert controller.reconcile("x/manual", NOW).is_empty
    caches.drop("/api/v1/services", service)
    assert deletes(controller.reconcile("x/manual", NOW)) == ["manual"]
    caches.drop("/api/v1/endpoints", created)
    assert controller.reconcile("x/manual", NOW).is_empty
    caches.put("/api/v1/endpoints", created)
    assert controller.reconcile("x/manual", NOW).is_empty


def test_node_with_another_kubelet_serves_no_dns() -> None:
    caches, controller = dns_setting()
    node = dns_node("n1", "10.0.0.1")
    for version, count in (("v1.36.0+skiff", 1), ("v1.34.3", 0)):
        node["status"]["nodeInfo"] = {"kubeletVersion": version}
        caches.put("/api/v1/nodes", node)
        assert len(creates(controller.reconcile("n1/kube-dns", NOW))) == count


def test_each_node_serves_dns_for_own_pods() -> None:
    caches, controller = dns_setting()
    (created,) = creates(controller.reconcile("n1/kube-dns", NOW))
    assert created.body["metadata"]["name"] == "kube-dns-n1"
    (endpoint,) = created.body["endpoints"]
    assert (endpoint["addresses"], endpoint["hints"]) == (["10.0.0.1"], {"forNodes": [{"name": "n1"}]})
    assert [port["port"] for port in created.body["ports"]] == [10053, 10053, 9153]
    stored = caches.put(SLICES, created.body)
    assert controller.reconcile("n1/kube-dns", NOW).is_empty
    caches.put("/api/v1/nodes", dns_node("n1", "10.0.0.1", "Unknown"))
    (changed,) = replaces(controller.reconcile("n1/kube-dns", NOW))
    assert changed.body["endpoints"][0]["conditions"] == {"ready": False, "serving": True, "terminating": True}
    caches.drop("/api/v1/nodes", dns_node("n1", "10.0.0.1"))
    assert deletes(controller.reconcile("n1/kube-dns", NOW)) == [stored["metadata"]["name"]]


def test_a_service_of_both_ip_families_leads_to_both_addresses_of_a_node() -> None:
    caches, controller = dns_setting()
    node = dns_node("n1", "10.0.0.1")
    node["status"]["addresses"].append({"type": "InternalIP", "address": "fd00::1"})
    caches.put("/api/v1/nodes", node)
    both = {**DNS_SERVICE, "spec": {**DNS_SERVICE["spec"], "ipFamilies": ["IPv6", "IPv4"]}}
    caches.put(SERVICES, both)
    created = [action.body for action in creates(controller.reconcile("n1/kube-dns", NOW))]
    assert [
        (endpoint_slice["addressType"], endpoint_slice["endpoints"][0]["addresses"]) for endpoint_slice in created
    ] == [
        ("IPv6", ["fd00::1"]),
        ("IPv4", ["10.0.0.1"]),
    ]
    stored = [caches.put(SLICES, endpoint_slice)["metadata"]["name"] for endpoint_slice in created]
    assert controller.reconcile("n1/kube-dns", NOW).is_empty
    caches.put(SERVICES, DNS_SERVICE)
    assert deletes(controller.reconcile("n1/kube-dns", NOW)) == stored, "their families cannot change"


def test_the_nodes_servers_have_endpoints_of_the_older_form_too() -> None:
    """Prometheus' operator discovers by them, and they are not mirrored into slices again."""
    caches, controller = dns_setting()
    caches.put("/api/v1/nodes", dns_node("n2", "10.0.0.2", "Unknown"))
    endpoints, mirroring = EndpointsController(caches.informers), EndpointSliceMirroringController(caches.informers)
    keys: list[str] = []
    endpoints.watch(keys.append)
    for name in ("n1", "n2"):
        (piece,) = creates(controller.reconcile(f"{name}/kube-dns", NOW))
        caches.put(SLICES, piece.body)
    assert keys[-1] == "kube-system/kube-dns"
    (created,) = creates(endpoints.reconcile("kube-system/kube-dns", NOW))
    (subset,) = created.body["subsets"]
    assert subset["addresses"] == [{"ip": "10.0.0.1", "nodeName": "n1"}]
    assert subset["notReadyAddresses"] == [{"ip": "10.0.0.2", "nodeName": "n2"}]
    assert {port["name"]: port["port"] for port in subset["ports"]} == {"dns": 10053, "dns-tcp": 10053, "metrics": 9153}
    caches.put(ENDPOINTS, created.body)
    assert endpoints.reconcile("kube-system/kube-dns", NOW).is_empty
    assert mirroring.reconcile("kube-system/kube-dns", NOW).is_empty


def test_schedulers_are_where_apiservers_are_also_on_hosts_that_are_no_nodes() -> None:
    caches, controller = dns_setting()
    keys: list[str] = []
    controller.watch(keys.append)
    ports = [{"name": "https-metrics", "port": 10259, "targetPort": 10259}]
    meta = {"name": "kube-scheduler", "namespace": "kube-system"}
    caches.put(SERVICES, {"metadata": meta, "spec": {"clusterIP": "None", "ports": ports}})
    apiservers = {"metadata": {"name": "kubernetes", "namespace": "default"}, "addressType": "IPv4"}
    caches.put(SLICES, {**apiservers, "endpoints": [{"addresses": ["10.0.0.9"]}]})
    assert "10.0.0.9/kube-scheduler" in keys
    assert controller.reconcile("n1/kube-scheduler", NOW).is_empty
    (created,) = creates(controller.reconcile("10.0.0.9/kube-scheduler", NOW))
    (endpoint,) = created.body["endpoints"]
    assert (endpoint["addresses"], endpoint.keys() & {"nodeName", "hints"}) == (["10.0.0.9"], set())
    caches.put(SLICES, created.body)
    assert controller.reconcile("10.0.0.9/kube-scheduler", NOW).is_empty
    keys.clear()
    caches.put(SLICES, {**apiservers, "endpoints": []})
    assert "10.0.0.9/kube-scheduler" in keys
    assert len(deletes(controller.reconcile("10.0.0.9/kube-scheduler", NOW))) == 1


def test_a_kube_dns_with_pods_of_its_own_is_left_to_them() -> None:
    caches, controller = dns_setting()
    (created,) = creates(controller.reconcile("n1/kube-dns", NOW))
    caches.put(SLICES, created.body)
    service = DNS_SERVICE
    caches.put(SERVICES, {**service, "spec": {**service["spec"], "selector": {"k8s-app": "kube-dns"}}})
    assert deletes(controller.reconcile("n1/kube-dns", NOW)) == ["kube-dns-n1"]


def test_finalizers_and_owners_that_others_have_added_outlast_a_change_of_the_pods() -> None:
    caches, controller, older = setting(pod("a"))
    owners = [{"apiVersion": "v1", "kind": "ConfigMap", "name": "keeper", "uid": "uid-keeper"}]
    for collection, each, more in ((ENDPOINTS, older, {"ownerReferences": owners}), (SLICES, controller, {})):
        (created,) = creates(each.reconcile("x/web", NOW))
        meta = {**created.body["metadata"], "name": "web", "finalizers": ["example.com/mine"], **more}
        caches.put(collection, {**created.body, "metadata": meta})
    caches.put(PODS, pod("b", ip="10.0.0.2"))
    written = [
        action.body["metadata"] for each in (older, controller) for action in replaces(each.reconcile("x/web", NOW))
    ]
    assert [list(meta.get("finalizers", ())) for meta in written] == [["example.com/mine"]] * 2
    assert list(written[0]["ownerReferences"]) == owners


def test_a_slice_keeps_the_annotations_and_owners_that_others_have_added() -> None:
    caches, controller, _ = setting(pod("a"))
    (created,) = creates(controller.reconcile("x/web", NOW))
    keeper = {"apiVersion": "v1", "kind": "ConfigMap", "name": "keeper", "uid": "uid-keeper"}
    owners = [keeper, *created.body["metadata"]["ownerReferences"]]
    meta = {
        **created.body["metadata"],
        "name": "web-1",
        "annotations": {"example.com/a": "b"},
        "ownerReferences": owners,
    }
    caches.put(SLICES, {**created.body, "metadata": meta})
    assert controller.reconcile("x/web", NOW).is_empty
    caches.put(PODS, pod("b", ip="10.0.0.2"))
    (written,) = replaces(controller.reconcile("x/web", NOW))
    assert written.body["metadata"]["annotations"]["example.com/a"] == "b"
    assert written.body["metadata"]["ownerReferences"] == owners
