"""Gateways and their routes become documents for the nodes' proxies; conditions say what is wrong."""

from __future__ import annotations

import asyncio
import base64
import re
from collections.abc import Iterable
from typing import Any

import msgspec
import pytest

from component_base.durations import parse_duration
from component_base.error_isolation import ErrorIsolator
from component_base.pki import CertificateAuthority
from component_base.tasks import spawn
from contracts.routes import (
    HTTP_PORT,
    INVALID_BACKEND,
    NAMESPACE,
    OTHER_PORTS,
    WEIGHT_ANNOTATION,
    PathRewrite,
    ProxyListener,
    RouteBackend,
    RouteRule,
    RoutesDocument,
    ValueMatch,
    WeightedBackend,
)
from controller_manager.addons.gateway import addresses, statuses
from controller_manager.addons.gateway.controller import (
    APPLIED_ANNOTATION,
    DISCOVERY_SECONDS,
    ROUTE_KINDS,
    GatewayController,
)
from controller_manager.addons.gateway.kinds import API_PATH, Gateway, Route, UntypedResource
from controller_manager.addons.gateway.listeners import intersect_hostnames
from controller_manager.addons.gateway.references import BackendTlsPolicyState, ReferenceResolver
from controller_manager.addons.gateway.route_attachment import (
    ResolvedGateways,
    RouteParentState,
    build_routes_document,
    resolve_gateways,
)
from controller_manager.addons.ingress.certificates import KeyPairCache
from controller_manager.addons.ingress.controller import SERVICES
from controller_manager.views import CRDS, ConfigMap, EndpointSlice, MetadataOnlyObject, Secret, Service
from kube_proxy.ingress.routing_tables import merge_listeners
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import Plan
from kubeclient.rest import WatchEvent
from tests.support.manual_clock import ManualClock
from tests.unit.controller_manager.harness import ControllerHarness, merge
from tests.unit.kubeclient.memory_api import MemoryApi

SERVER_CA = CertificateAuthority.create("test")
NOW = 1_700_000_000.0
HTTP = {"name": "http", "port": 80, "protocol": "HTTP"}
TLS = {"name": "tls", "port": 443, "protocol": "HTTPS"}
WEB = {"kind": "Service", "name": "web", "port": 80}
ALL = {"namespaces": {"from": "All"}}


def meta(name: str, age: int = 0) -> dict[str, Any]:
    """Names without a namespace are in `x`; `age` in days."""
    namespace, _, short = name.rpartition("/")
    created = f"2026-01-{28 - age:02}T00:00:00Z"
    return {"name": short, "namespace": namespace or "x", "generation": 1, "creationTimestamp": created}


class GatewayHarness:
    """Namespace `x` has a Gateway `front`, a Service `web` and a Secret `pair`; namespace `y` has both, too."""

    def __init__(self, *listeners: dict[str, Any], **spec: Any) -> None:
        pair = SERVER_CA.issue("a.example")
        data = {"tls.crt": pair.certificate, "tls.key": pair.key}
        encoded = {name: base64.b64encode(text).decode() for name, text in data.items()}
        ports = [{"name": "http", "port": 80}, {"name": "dns", "port": 53, "protocol": "UDP"}]
        self.services = {f"{at}/web": {"metadata": meta(f"{at}/web"), "spec": {"ports": ports}} for at in "xy"}
        self.secrets = {f"{at}/pair": {"metadata": meta(f"{at}/pair"), "data": encoded} for at in "xy"}
        self.maps = {"x/ca": {"metadata": meta("x/ca"), "data": {"ca.crt": SERVER_CA.certificate_pem.decode()}}}
        self.gateways = [{"metadata": meta("front"), "spec": {"listeners": listeners or (HTTP,), **spec}}]
        self.sets: list[Any] = []
        self.grants: list[Any] = []
        self.policies: list[Any] = []
        self.routes: dict[str, list[Any]] = {}
        self.troubles = ErrorIsolator("test")
        self.is_shared = False

    def route(self, name: str, *rules: Any, kind: str = "HTTPRoute", age: int = 0, **spec: Any) -> None:
        spec = {"parentRefs": [{"name": "front", "namespace": "x"}], **spec, "rules": rules or [to("web")]}
        self.routes.setdefault(kind, []).append({"metadata": meta(name, age), "spec": spec})

    def decide(self) -> ResolvedGateways:
        def lookup(found: dict[str, Any], view: Any) -> Any:
            return lambda key: msgspec.convert(found[key], view) if key in found else None

        self.references = ReferenceResolver(
            lookup(self.services, Service),
            lookup(self.secrets, Secret),
            lookup(self.maps, ConfigMap),
            KeyPairCache().chain_and_key,
            msgspec.convert(self.grants, list[UntypedResource]),
            msgspec.convert(self.policies, list[UntypedResource]),
        )
        routes = {kind: msgspec.convert(found, list[Route]) for kind, found in self.routes.items()}
        gateways, sets = msgspec.convert(self.gateways, list[Gateway]), msgspec.convert(self.sets, list[Gateway])
        labels = {"x": {"at": "x"}, "y": {"at": "y"}}
        return resolve_gateways(
            gateways, sets, routes, self.references, labels.__getitem__, self.troubles, is_shared=self.is_shared
        )

    def served(self) -> tuple[ProxyListener, ...]:
        return build_routes_document(
            self.decide().gateways["x/front"], {port: port + 10000 for port in (53, 80, 443)}
        ).listeners

    def rules(self) -> tuple[RouteRule, ...]:
        """The rules of the only site."""
        (listener,) = self.served()
        (site,) = listener.sites
        return site.rules

    def parent(self, name: str, kind: str = "HTTPRoute") -> RouteParentState:
        (found,) = self.decide().routes[kind, name if "/" in name else f"x/{name}"]
        return found


def to(service: str, *matches: Any, **rule: Any) -> dict[str, Any]:
    namespace, _, name = service.rpartition("/")
    ref = {"kind": "Service", "name": name, "port": 80, **({"namespace": namespace} if namespace else {})}
    return {"matches": matches, "backendRefs": [ref], **rule}


def path(value: str, kind: str = "PathPrefix", **more: Any) -> dict[str, Any]:
    return {"path": {"type": kind, "value": value}, **more}


def reason(problem: tuple[str, str] | None) -> str:
    return problem[0] if problem is not None else ""


def test_the_most_specific_match_comes_first_and_then_the_oldest_route() -> None:
    site = GatewayHarness()
    header = {"name": "A", "value": "1"}
    site.route("new", to("web", path("/a")), to("web", path("/a/b")), age=1)
    site.route("old", to("web", path("/a", headers=[header, {"name": "a", "value": "2"}])), age=2)
    site.route("other", to("web", path("/a", method="GET"), path("/c", "Exact")), to("web", path("/a")), age=3)
    assert [(rule.kind, rule.path, rule.method, rule.headers) for rule in site.rules()] == [
        ("exact", "/c", "", ()),
        ("prefix", "/a/b", "", ()),
        ("prefix", "/a", "GET", ()),
        ("prefix", "/a", "", (ValueMatch("a", "1"),)),
        ("prefix", "/a", "", ()),
        ("prefix", "/a", "", ()),
    ]


@pytest.mark.parametrize(
    ("listener", "route", "common"),
    [
        ("", [], [""]),
        ("", ["a.Example"], ["a.example"]),
        ("a.example", [], ["a.example"]),
        ("*.example", ["a.example", "b.a.example", "example", "other"], ["a.example", "b.a.example"]),
        ("a.b.example", ["*.example", "*.b.example"], ["a.b.example"]),
        ("*.example", ["*.a.example"], ["*.a.example"]),
        ("a.example", ["b.example"], []),
    ],
)
def test_listener_and_route_hostname_intersection(listener: str, route: list[str], common: list[str]) -> None:
    assert intersect_hostnames(listener, route) == common


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({}, ""),
        ({"parentRefs": [{"name": "front", "sectionName": "none"}]}, "NoMatchingParent"),
        ({"parentRefs": [{"name": "front", "port": 81}]}, "NoMatchingParent"),
        ({"hostnames": ["b.example"]}, "NoMatchingListenerHostname"),
    ],
)
def test_route_attachment_failure_reasons(spec: dict[str, Any], expected: str) -> None:
    site = GatewayHarness({**HTTP, "hostname": "a.example"})
    site.route("web", **spec)
    assert reason(site.parent("web").rejection) == expected
    site.route("y/away")
    assert reason(site.parent("y/away").rejection) == "NotAllowedByListeners"
    site.route("pipe", kind="TCPRoute")
    assert reason(site.parent("pipe", "TCPRoute").rejection) == "NotAllowedByListeners"


def test_gateway_class_lists_every_served_route_kind() -> None:
    gateway_class = msgspec.convert({"metadata": {"name": "skiff"}, "spec": {}}, UntypedResource)
    features = [feature["name"] for feature in statuses.gateway_class_status(gateway_class, NOW)["supportedFeatures"]]
    assert set(ROUTE_KINDS.values()) <= set(features)
    assert features == sorted(features)  # the API requires this order


def test_other_namespaces_must_allow_references() -> None:
    site = GatewayHarness()
    site.route("web", to("y/web"))
    assert reason(site.parent("web").unresolved) == "RefNotPermitted"
    assert site.rules()[0].shares[0].backend == INVALID_BACKEND
    origin = {"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "namespace": "x"}
    spec = {"from": [origin], "to": [{"group": "", "kind": "Service", "name": "else"}]}
    site.grants = [{"metadata": meta("y/grant"), "spec": spec}]
    assert reason(site.parent("web").unresolved) == "RefNotPermitted"
    del spec["to"][0]["name"]
    assert site.parent("web").unresolved is None
    assert site.rules()[0].shares[0].backend == RouteBackend("y", "web", "http")


@pytest.mark.parametrize(
    ("ref", "expected"),
    [({**WEB, "name": "none"}, "BackendNotFound"), ({**WEB, "port": 81}, "BackendNotFound"),
     ({**WEB, "group": "g", "kind": "Bucket"}, "InvalidKind")],
)  # fmt: skip
def test_unresolved_backend_fails_only_its_requests(ref: dict[str, Any], expected: str) -> None:
    site = GatewayHarness()
    site.route("web", {"backendRefs": [ref, {**WEB, "weight": 3}, {**WEB, "weight": 0}]})
    assert reason(site.parent("web").unresolved) == expected
    assert [(share.backend.service, share.weight) for share in site.rules()[0].shares] == [("", 1), ("web", 3)]


def test_filters_and_timeouts() -> None:
    site = GatewayHarness()
    rewrite = {"hostname": "b", "path": {"type": "ReplacePrefixMatch", "replacePrefixMatch": "/new"}}
    filters = [
        {"type": "URLRewrite", "urlRewrite": rewrite},
        {"type": "RequestMirror", "requestMirror": {"backendRef": WEB, "percent": 5}},
        {"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": "A", "value": "1"}]}},
    ]
    site.route("web", to("web", filters=filters, timeouts={"request": "1m30s", "backendRequest": "500ms"}))
    (rule,) = site.rules()
    assert rule.filters is not None
    assert rule.filters.request is not None
    assert (rule.filters.host, rule.filters.path) == ("b", PathRewrite("prefix", "/new"))
    assert (rule.filters.mirrors[0].share, rule.filters.request.set) == (5000, (("A", "1"),))
    assert (rule.request_timeout, rule.backend_timeout, parse_duration("0s")) == (90.0, 0.5, 0.0)


def test_methods_of_grpc_are_paths() -> None:
    site = GatewayHarness()
    methods = [{"service": "a.B", "method": "C"}, {"service": "a.B"}, {"method": "C"}]
    site.route("rpc", to("web", *({"method": method} for method in methods)), kind="GRPCRoute")
    actual = [(rule.kind, rule.path, rule.shares[0].backend.protocol) for rule in site.rules()]
    assert actual == [("exact", "/a.B/C", "h2c"), ("prefix", "/a.B", "h2c"), ("regex", "/[^/]+/C", "h2c")]


def test_a_service_of_grpc_counts_before_a_method_alone_if_gateways_share_a_host() -> None:
    old, new = GatewayHarness(), GatewayHarness()
    old.route("rpc", to("web", {}, {"method": {"method": "C"}}, {"method": {"service": "a.B"}}), kind="GRPCRoute")
    new.route("rpc", to("web", {"method": {"service": "b"}}), kind="GRPCRoute")
    (site,) = merge_listeners(RoutesDocument(gateway_state.served()) for gateway_state in (old, new))[10080][""].sites
    assert [rule.path for rule in site.rules] == ["/a.B", "/b", "/[^/]+/C", ""]


def test_alternatives_for_a_method_of_grpc_all_belong_to_its_service() -> None:
    site, method = GatewayHarness(), {"type": "RegularExpression", "service": "a|b", "method": "Get|Put"}
    site.route("rpc", to("web", {"method": method}), kind="GRPCRoute")
    found = [path for path in ("/a/Put", "/b/Get", "/c/Put", "/a") if re.fullmatch(site.rules()[0].path, path)]
    assert found == ["/a/Put", "/b/Get"]


def test_status_addresses_conform_to_crd() -> None:
    many = ["lb.example", "100::1", *(f"192.0.2.{number}" for number in range(20))]
    reported = statuses.gateway_status(GatewayHarness().decide().gateways["x/front"], many, None, NOW)["addresses"]
    assert len(reported) == 16
    assert reported[0] == {"type": "Hostname", "value": "lb.example"}
    assert reported[-1] == {"type": "IPAddress", "value": "100::1"}


def test_the_order_that_another_controller_gave_a_status_stays() -> None:
    site = GatewayHarness()
    site.route("web")
    route, parents = msgspec.convert(site.routes["HTTPRoute"][0], Route), [site.parent("web")]
    both = [*statuses.route_parent_statuses(route, parents, NOW), {"controllerName": "example.com/other"}]
    assert (
        statuses.route_parent_statuses(msgspec.structs.replace(route, status={"parents": both}), parents, NOW) == both
    )


def test_the_ancestors_of_other_controllers_count_for_the_limit() -> None:
    body = {"metadata": meta("p"), "spec": {}, "status": {"ancestors": [{"controllerName": "example.com/other"}]}}
    state = BackendTlsPolicyState(msgspec.convert(body, UntypedResource), None)
    assert len(statuses.policy_ancestor_statuses(state, [f"x/{number}" for number in range(20)], NOW)) == 16


def test_listener_sets_get_their_routes_and_statuses_the_oldest_first() -> None:
    site, parent = (
        GatewayHarness(allowedListeners={"namespaces": {"from": "Same"}}),
        {"name": "front", "namespace": "x"},
    )
    for age, (name, protocol) in enumerate((("new", "TCP"), ("old", "HTTP"), ("y/far", "TCP"))):
        listener = {"name": "a", "port": 81, "protocol": protocol, "hostname": "a.example" * (protocol == "HTTP")}
        site.sets.append({"metadata": meta(name, age), "spec": {"parentRef": parent, "listeners": [listener]}})
    site.route("web", parentRefs=[{"kind": "ListenerSet", "name": "old"}])
    decision = site.decide()
    reported = {key: statuses.listener_set_status(*pair, NOW) for key, pair in decision.listener_sets.items()}
    reasons = {key: one["conditions"][0]["reason"] for key, one in reported.items()}
    assert reasons == {"x/old": "Accepted", "x/new": "ListenersNotValid", "y/far": "NotAllowed"}
    assert reported["x/old"]["listeners"][0]["attachedRoutes"] == 1
    assert statuses.gateway_status(decision.gateways["x/front"], [], None, NOW)["attachedListenerSets"] == 1


def conditions(states: Iterable[Any], name: str) -> dict[str, tuple[str, str]]:
    listener_status = statuses.listener_statuses(
        [listener for listener in states if listener.spec.name == name], {}, 1, NOW
    )
    return {cond["type"]: (cond["status"], cond["reason"]) for cond in listener_status[0]["conditions"]}


def test_the_gateway_has_a_port_before_a_listener_set_and_equals_both_lose() -> None:
    site = GatewayHarness(HTTP, {**TLS, "name": "a"}, {**TLS, "name": "b", "protocol": "TCP"}, allowedListeners=ALL)
    listeners = [{**HTTP, "name": "taken"}, {**HTTP, "name": "own", "hostname": "a.example"}]
    site.sets = [{"metadata": meta("y/more"), "spec": {"parentRef": {"name": "front", "namespace": "x"},
                                                       "listeners": listeners}}]  # fmt: skip
    listener_states = site.decide().gateways["x/front"].listeners
    assert conditions(listener_states, "http")["Programmed"] == ("True", "Programmed")
    assert conditions(listener_states, "own")["Accepted"] == ("True", "Accepted")
    assert conditions(listener_states, "taken")["Conflicted"] == ("True", "HostnameConflict")
    for name in "ab":
        assert conditions(listener_states, name)["Accepted"] == ("False", "ProtocolConflict")


@pytest.mark.parametrize(
    ("refs", "expected"),
    [([{"name": "pair"}], ("True", "ResolvedRefs")), ([], ("False", "InvalidCertificateRef")),
     ([{"name": "none"}], ("False", "InvalidCertificateRef")),
     ([{"name": "pair", "namespace": "y"}], ("False", "RefNotPermitted"))],
)  # fmt: skip
def test_a_listener_needs_a_certificate(refs: list[Any], expected: tuple[str, str]) -> None:
    site = GatewayHarness({**TLS, "tls": {"certificateRefs": refs}}, HTTP)
    state = site.decide().gateways["x/front"]
    assert conditions(state.listeners, "tls")["ResolvedRefs"] == expected
    reported = statuses.gateway_status(state, ["192.0.2.1"], None, NOW)
    reasons = {cond["type"]: cond["reason"] for cond in reported["conditions"]}
    assert reasons["Accepted"] == ("Accepted" if expected[0] == "True" else "ListenersNotValid")
    assert reasons["Programmed"] == "Programmed"


def test_oldest_backend_tls_policy_wins() -> None:
    site = GatewayHarness()
    site.route("web")
    for age, host in enumerate(("new", "old")):
        target = {"group": "", "kind": "Service", "name": "web"}
        check = {"hostname": host, "caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": "ca"}]}
        site.policies.append({"metadata": meta(host, age), "spec": {"targetRefs": [target], "validation": check}})
    tls = site.rules()[0].shares[0].backend.tls
    assert tls is not None
    assert (tls.host, tls.authorities) == ("old", SERVER_CA.certificate_pem.decode())
    reported = [
        statuses.policy_ancestor_statuses(policy, site.references.ancestors(policy.policy), NOW)
        for policy in site.references.policy_states
    ]
    assert [ancestors[0]["conditions"][0]["reason"] for ancestors in reported] == ["Accepted", "Conflicted"]
    assert reported[0][0]["ancestorRef"]["name"] == "front"
    site.maps.clear()
    assert site.rules()[0].shares[0].backend == INVALID_BACKEND


def test_a_policy_has_all_its_targets_before_a_younger_one() -> None:
    site = GatewayHarness()
    for age, names in enumerate((["b"], ["a", "b"])):
        targets = [{"group": "", "kind": "Service", "name": name} for name in names]
        spec = {"targetRefs": targets, "validation": {"hostname": "a.example"}}
        site.policies.append({"metadata": meta(f"p{age}", age), "spec": spec})
    site.decide()
    assert [reason(policy.rejection) for policy in site.references.policy_states] == ["", "Conflicted"]


@pytest.mark.odd_objects
def test_malformed_object_does_not_affect_others() -> None:
    site = GatewayHarness()
    site.route("odd", to("web", filters=[{"type": "URLRewrite"}]))
    site.route("web")
    assert len(site.rules()) == 1
    assert site.troubles.retry_delay


def fronts(site: GatewayHarness, present: dict[str, Service], *, is_shared: bool) -> dict[str, dict[int, int]]:
    desired = addresses.desired_services(site.decide().gateways.values(), present, is_shared)
    return {service.name: service.ports for mine in desired.values() for service in mine}


def test_gateways_share_the_nodes_addresses_or_have_their_own() -> None:
    listeners = [HTTP, {**HTTP, "name": "more", "port": 8080}]
    site = GatewayHarness(*listeners)
    site.gateways.append({"metadata": meta("y/other"), "spec": {"listeners": listeners}})
    first = OTHER_PORTS[0]
    assert fronts(site, {}, is_shared=True) == {"ingress": {80: HTTP_PORT}, "gateway-port-8080": {8080: first}}
    apart = fronts(site, {}, is_shared=False)
    one, other = map(addresses.gateway_resource_name, ("x/front", "y/other"))
    assert apart == {one: {80: first, 8080: first + 1}, other: {80: first + 2, 8080: first + 3}}
    body = {"metadata": {"name": other}, "spec": {"ports": [{"port": 80, "targetPort": first + 2}]}}
    site.gateways.reverse()  # what a Service has, it keeps
    retained = fronts(site, {other: msgspec.convert(body, Service)}, is_shared=False)
    assert retained == {one: {80: first + 1, 8080: first + 3}, other: {80: first + 2, 8080: first}}


def test_unavailable_port_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(addresses, "OTHER_PORTS", range(10282, 10283))
    site = GatewayHarness(HTTP, {**HTTP, "name": "more", "port": 8080})
    (state,) = site.decide().gateways.values()
    (front,) = addresses.desired_services([state], {}, False)["x/front"]
    assert [port["port"] for port in front.to_manifest()["spec"]["ports"]] == [80]
    assert reason(addresses.assigned_addresses(state, [front], {})[1]) == "NoResources"


def test_udp_is_routed_directly_to_backend() -> None:
    site = GatewayHarness({"name": "dns", "port": 53, "protocol": "UDP"})
    site.route("dns", {"backendRefs": [{**WEB, "port": 53}]}, kind="UDPRoute")
    assert site.served() == ()
    ((front,),) = addresses.desired_services(site.decide().gateways.values(), {}, False).values()
    endpoints, ports = [{"addresses": ["10.0.0.1"]}], [{"name": "dns", "port": 5353, "protocol": "UDP"}]
    piece = msgspec.convert({"metadata": meta("web-1"), "endpoints": endpoints, "ports": ports}, EndpointSlice)
    (created,) = addresses.udp_slices(front, {"x/web": [piece]}.__getitem__)
    assert (created["endpoints"], created["ports"]) == (
        endpoints,
        [{"name": "udp-53", "port": 5353, "protocol": "UDP"}],
    )


def test_weights_decide_how_often_an_endpoint_for_udp_counts() -> None:
    """Packets for an application without endpoints are lost."""
    pods = {"a": 1, "b": 2, "gone": 0}
    pieces = {
        f"x/{name}": [
            msgspec.convert(
                {
                    "metadata": meta(name),
                    "endpoints": [{"addresses": [f"10.0.{len(name)}.{number}"]} for number in range(count)],
                    "ports": [{"name": "dns", "port": 53, "protocol": "UDP"}],
                },
                EndpointSlice,
            )
        ]
        for name, count in pods.items()
    }

    def parts(**weights: int) -> list[tuple[int, str]]:
        shares = [WeightedBackend(RouteBackend("x", name, "dns"), weight) for name, weight in weights.items()]
        slices = addresses.udp_slices(addresses.GatewayService("f", udp={53: shares}), pieces.__getitem__)
        return [
            (len(endpoint_slice["endpoints"]), endpoint_slice["metadata"]["annotations"][WEIGHT_ANNOTATION])
            for endpoint_slice in slices
        ]

    assert parts(a=7) == [(1, "1")]
    assert parts(b=7) == [(2, "1")]
    assert parts(a=70, b=30) == [(1, "14"), (2, "3")]
    assert parts(a=1, b=1, gone=2) == [(1, "2"), (2, "1"), (1, "4")]
    assert parts(gone=1) == [(0, "1")]


def test_a_gateway_cannot_take_a_port_from_others_with_the_same_address() -> None:
    site = GatewayHarness(HTTP, {"name": "tcp", "port": 81, "protocol": "TCP"})
    pipes = [{"name": str(port), "port": port, "protocol": "TCP"} for port in (80, 81, 82)]
    site.gateways.append({"metadata": meta("other"), "spec": {"listeners": pipes}})
    for site.is_shared in (False, True):
        gateway_states = site.decide().gateways
        assert all(listener.rejection is None for listener in gateway_states["x/front"].listeners)
        rejected_ports = [
            listener.spec.port
            for listener in gateway_states["x/other"].listeners
            if reason(listener.rejection) == "PortUnavailable"
        ]
        assert rejected_ports == [80, 81] * site.is_shared


@pytest.mark.parametrize(("protocol", "mode"), [("HTTPS", "Terminate"), ("TLS", "Passthrough")])
def test_a_gateway_changes_no_tls_of_others_with_the_same_address(protocol: str, mode: str) -> None:
    """Ingresses have all hosts that no listener names."""
    tls = {"mode": mode, "certificateRefs": [{"name": "pair"}]}
    listener = {**TLS, "protocol": protocol, "tls": tls}
    site = GatewayHarness(listener, {**listener, "name": "named", "hostname": "a.example"})
    refs = [{"group": "", "kind": "ConfigMap", "name": "ca"}]
    site.gateways[0]["spec"]["tls"] = {"frontend": {"default": {"validation": {"caCertificateRefs": refs}}}}
    plain = {**TLS, "hostname": "a.example", "tls": {"certificateRefs": [{"name": "pair"}]}}
    site.gateways.append({"metadata": meta("other"), "spec": {"listeners": [plain]}})
    for site.is_shared in (False, True):
        rejections = [
            reason(listener.rejection) for state in site.decide().gateways.values() for listener in state.listeners
        ]
        assert rejections == (["PortUnavailable", "", "PortUnavailable"] if site.is_shared else ["", "", ""])


async def test_nothing_is_withdrawn_before_gateways_and_their_classes_are_known() -> None:
    api, clock = MemoryApi(), ManualClock()
    informers = InformerFactory(api.client(), clock)
    controller = GatewayController(informers, api.client(), clock, is_shared=True)
    noted = {
        "name": "gateway-1",
        "namespace": NAMESPACE,
        "annotations": {APPLIED_ANNOTATION: "x"},
        "resourceVersion": "1",
    }
    informers.informer_for("/api/v1/secrets", Secret).apply(
        WatchEvent("ADDED", msgspec.json.encode({"metadata": noted}))
    )
    api.put(f"{API_PATH}/gateways/front", {"metadata": meta("front"), "spec": {"gatewayClassName": "skiff"}})
    theirs = {"metadata": {"name": "skiff"}, "spec": {"controllerName": "example.com/other"}}
    api.put(f"{API_PATH}/gatewayclasses/skiff", theirs)
    following = spawn(controller.run_discovery(), "follow")
    planned = []
    for served in (["gateways"], ["gateways", "gatewayclasses"]):
        api.put(API_PATH, {"metadata": {}, "resources": [{"name": name} for name in served]})
        clock.advance(DISCOVERY_SECONDS)
        for _ in range(200):
            await asyncio.sleep(0)
        planned.append(len(controller.reconcile("gateways", NOW).independent))
    following.cancel()
    assert planned == [0, 1]


async def test_kinds_that_are_defined_while_discovery_is_read_are_followed_at_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    api, clock = MemoryApi(), ManualClock()
    informers, client = InformerFactory(api.client(), clock), api.client()
    controller = GatewayController(informers, client, clock, is_shared=True)
    controller.watch(lambda key: None)
    name, served = "gatewayclasses.gateway.networking.k8s.io", list[Any]()

    async def discovery(path: str) -> Any:
        response = {"resources": list(served)}
        if not served:
            served.append({"name": "gatewayclasses"})
            event = WatchEvent("ADDED", msgspec.json.encode({"metadata": {"name": name}}))
            informers.informer_for(CRDS, MetadataOnlyObject, name).apply(event)
        return response

    monkeypatch.setattr(client, "get", discovery)
    following = spawn(controller.run_discovery(), "follow")
    for _ in range(200):
        await asyncio.sleep(0)
    for task in (following, *controller.watch_tasks.values()):
        task.cancel()
    assert set(controller.watch_tasks) == {"gatewayclasses"}


def test_labels_and_annotations_that_a_gateway_no_longer_gives_leave_its_service() -> None:
    world = ControllerHarness()
    controller = GatewayController(world.caches.informers, world.caches.api.client(), ManualClock(), is_shared=False)
    name = addresses.gateway_resource_name("x/front")

    def shown(**infrastructure: Any) -> Any:
        site = GatewayHarness(infrastructure=infrastructure, addresses=[{"value": "192.0.2.1"}])
        ((front,),) = addresses.desired_services(site.decide().gateways.values(), {}, False).values()
        world.carry_out(Plan(independent=list(controller._sync_generated([(SERVICES, front.to_manifest())]))))
        return world.objects["/api/v1/services", name]["metadata"]

    shown(labels={"a": "1", "b": "1"}, annotations={"a": "1", "b": "1"})
    theirs = {"metadata": {"labels": {"c": "1"}, "annotations": {"c": "1"}}}
    world.put("/api/v1/services", merge(world.objects["/api/v1/services", name], theirs))
    rendered = shown(labels={"a": "1"}, annotations={"b": "1"})
    assert [rendered[part].keys() & set("abc") for part in ("labels", "annotations")] == [{"a", "c"}, {"b", "c"}]
