"""Decisions about APIServices: availability, order, automatic ones, and joined documents. No server."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, MutableMapping
from functools import partial
from typing import Any
from unittest.mock import AsyncMock

import httpx
import pytest
from msgspec.structs import replace

from apimachinery import Obj, errors
from apiserver.aggregation import backends as registration
from apiserver.aggregation.availability import (
    PASSED,
    AvailabilityController,
    available_condition,
    check_service_endpoints,
)
from apiserver.aggregation.backends import AggregatedServer, APIServiceIndex, server_for_api_service
from apiserver.aggregation.discovery_and_openapi import STALE, RemoteDiscovery, RemoteOpenApi, merge_v2_documents
from apiserver.aggregation.forwarding import AggregatorProxy, BackendTransport, escape_header_key, identity_headers
from apiserver.catalog import Catalog
from apiserver.discovery.serve import resource_list_to_aggregated
from apiserver.interfaces import User
from apiserver.openapi.v2_document import hash_definition
from apiserver.proxy.target import ProxyTransport
from apiserver.registry.metadata import with_changed_condition
from apiserver.request.exchange import HttpExchange
from apiserver.webhooks.service_resolver import Address
from kinds.apiregistration.api_service import LOCAL_AVAILABLE_CONDITION
from serving.client_certificates import RequestHeaderConfig
from tests.support.manual_clock import ManualClock
from tests.unit.apiserver.memory_objects import MemoryObjects
from tests.unit.apiserver.test_crd_updates import run_ready_tasks

GROUP = "apiregistration.k8s.io"


def api_service(group: str = "g.example", version: str = "v1", priority: int = 100, **spec: Any) -> Obj:
    base = {"group": group, "version": version, "groupPriorityMinimum": 2000, "versionPriority": priority}
    service = {"namespace": "n", "name": "s", "port": 443}
    return {"metadata": {"name": f"{version}.{group}"}, "spec": {**base, "service": service, **spec}}


BACKEND = server_for_api_service(api_service())
SERVICE = {"spec": {"type": "ClusterIP", "ports": [{"port": 443, "name": "web"}]}}
SLICE = {"ports": [{"name": "web", "port": 8443}], "endpoints": [{"addresses": ["10.0.0.1"]}]}
UNREADY = {**SLICE, "endpoints": [{"addresses": ["10.0.0.1"], "conditions": {"ready": False}}]}


UNUSED: Any = None


@pytest.mark.parametrize("make", [partial(BackendTransport, UNUSED), ProxyTransport])
def test_a_certificate_that_is_missing_is_named_at_the_start(make: Callable[..., object]) -> None:
    with pytest.raises(FileNotFoundError, match=r"/missing\.crt"):
        make("/missing.crt", "/missing.key")


@pytest.mark.parametrize(
    ("service", "slices", "reason", "message"),
    [
        (None, [], "ServiceNotFound", 'service/s in "n" is not present'),
        (
            {"spec": {"ports": [{"port": 80}]}},
            [SLICE],
            "ServicePortError",
            'service/s in "n" is not listening on port 443',
        ),
        (SERVICE, [], "EndpointsNotFound", 'cannot find endpointslices for service/s in "n"'),
        (
            SERVICE,
            [UNREADY, {**SLICE, "ports": [{"name": "other", "port": 1}]}],
            "MissingEndpoints",
            'endpointslices for service/s in "n" have no addresses with port name "web"',
        ),
    ],
)
def test_unavailability_reasons(service: Obj | None, slices: list[Obj], reason: str, message: str) -> None:
    assert check_service_endpoints(BACKEND, service, slices) == available_condition("False", reason, message)


def test_available_servers() -> None:
    assert check_service_endpoints(BACKEND, SERVICE, [UNREADY, SLICE]) is None
    assert check_service_endpoints(BACKEND, {"spec": {"type": "ExternalName"}}, []) is None


def test_condition_has_transition_time() -> None:
    first = with_changed_condition(api_service(), available_condition("False", "A", "a"), 0.0)
    assert first is not None
    second = with_changed_condition(first, available_condition("False", "B", "b"), 60.0)
    assert second is not None
    (condition,) = second["status"]["conditions"]
    assert (condition["reason"], condition["lastTransitionTime"]) == ("B", "1970-01-01T00:00:00Z")
    third = with_changed_condition(second, PASSED, 60.0)
    assert third is not None
    assert third["status"]["conditions"][0]["lastTransitionTime"] == "1970-01-01T00:01:00Z"
    assert with_changed_condition(third, PASSED, 90.0) is None


def stored(objects: MemoryObjects, obj: Obj) -> None:
    objects.put("apiservices", obj["metadata"]["name"], "", GROUP, spec=obj["spec"], status=obj.get("status", {}))


def test_request_routing() -> None:
    objects = MemoryObjects()
    backends = APIServiceIndex(objects)
    path = "/apis/g.example/v1"
    assert backends.for_path(path, "", "", "") is None
    stored(objects, api_service())
    stored(objects, api_service("", "v1"))
    assert backends.for_path(path, "", "", "") is not None
    assert backends.for_path(f"{path}/namespaces/a/b", "g.example", "v1", "b") is not None
    assert backends.for_path("/apis/g.example", "", "", "") is None
    assert backends.for_path("/apis/g.example/v2", "", "", "") is None
    assert backends.for_path("/api/v1/pods", "", "v1", "pods") is not None
    assert backends.for_path("/api/v1/namespaces", "", "v1", "namespaces") is None
    stored(objects, {"metadata": {"name": "v1.g.example"}, "spec": {**api_service()["spec"], "service": None}})
    assert backends.for_path(path, "", "", "") is None


def test_groups_and_versions_come_by_priority() -> None:
    objects = MemoryObjects()
    backends = APIServiceIndex(objects)
    for obj in registration.desired_api_services(Catalog()).values():
        stored(objects, obj)
    own = Catalog().groups()
    assert backends.sort_groups(own) == own
    stored(objects, api_service("a.example", "v1beta1", 10, groupPriorityMinimum=17450))
    stored(objects, api_service("a.example", "v1", 5, groupPriorityMinimum=100))
    names = [group for group, _ in backends.sort_groups(own)]
    assert names.index("autoscaling") < names.index("a.example") < names.index("batch")
    assert dict(backends.sort_groups(own))["a.example"] == ["v1beta1", "v1"]


def test_automanaged_apiservices() -> None:
    expected = registration.desired_api_services(Catalog())
    apps = expected["v1.apps"]
    assert apps["metadata"]["labels"] == {registration.AUTOMANAGED_LABEL: "onstart"}
    changed = {**apps, "spec": {**apps["spec"], "versionPriority": 1}}
    assert registration.reconcile_api_service(changed, apps, starting=False) is None
    assert registration.reconcile_api_service(changed, apps, starting=True) == apps
    theirs = {**changed, "metadata": {"name": "v1.apps"}}
    assert registration.reconcile_api_service(theirs, apps, starting=True) is None
    custom = {"metadata": {"name": "v1.gone", "labels": {registration.AUTOMANAGED_LABEL: "true"}}, "spec": {}}
    assert registration.is_obsolete_api_service(custom, set(expected), starting=False)
    assert not registration.is_obsolete_api_service(apps, set(expected), starting=True)
    assert not registration.is_obsolete_api_service(
        {"metadata": {"name": "x"}, "spec": {}}, set(expected), starting=True
    )


async def test_late_seen_apiservice_without_resources_is_deleted() -> None:
    """Their definition was deleted right after it was made."""
    objects = MemoryObjects()
    keeping = registration.AutoRegisterController(objects, Catalog([]), objects.clock)
    running = asyncio.ensure_future(keeping.run())
    await keeping.complete.wait()
    late = {"labels": {registration.AUTOMANAGED_LABEL: registration.ALWAYS}}
    objects.put("apiservices", "v1.g.example", "", GROUP, metadata=late, spec={"group": "g.example", "version": "v1"})
    await run_ready_tasks()
    running.cancel()
    assert objects.list(registration.APISERVICES) == []


def test_users_in_headers() -> None:
    user = User("u", ("g", "h"), "7", {"scopes/x y": ("a",)})
    assert identity_headers(user) == [
        (b"X-Remote-User", b"u"),
        (b"X-Remote-Uid", b"7"),
        (b"X-Remote-Group", b"g"),
        (b"X-Remote-Group", b"h"),
        (b"X-Remote-Extra-scopes%2Fx%20y", b"a"),
    ]
    assert escape_header_key("plain-1.a") == "plain-1.a"


def test_legacy_discovery_as_an_entry_of_the_aggregated_form() -> None:
    listed = [
        {"name": "a", "singularName": "b", "namespaced": False, "kind": "A", "verbs": ["get"], "shortNames": ["x"]},
        {"name": "a/status", "kind": "A", "verbs": ["patch"]},
        {"name": "a/scale", "group": "autoscaling", "version": "v1", "kind": "Scale", "verbs": ["get"]},
    ]
    (resource,) = resource_list_to_aggregated("g", "v1", {"resources": listed})["resources"]
    assert (resource["resource"], resource["scope"], resource["shortNames"]) == ("a", "Cluster", ["x"])
    kinds = {
        subresource["subresource"]: subresource["responseKind"]["group"] for subresource in resource["subresources"]
    }
    assert kinds == {"status": "g", "scale": "autoscaling"}


def test_documents_are_joined() -> None:
    def reference(name: str) -> Obj:
        return {"$ref": f"#/definitions/{name}"}

    own = {"Meta": hash_definition({"type": "object"}), "Spec": hash_definition({"type": "string"})}
    kinds = {"type": "object", "x-kubernetes-group-version-kind": [{"kind": "Meta"}]}
    definitions = {
        "Thing": {"properties": {"meta": reference("Meta"), "spec": reference("Spec")}},
        "Meta": kinds,
        "Spec": {"type": "object", "properties": {"self": reference("Spec")}},
        "Unused": {},
    }
    other = {"paths": {"/apis/g/v1/things": reference("Thing"), "/apis/g/v12": {}}, "definitions": definitions}
    merged = merge_v2_documents(own, [("/apis/g/v1", other)])
    assert set(merged.paths) == {"/apis/g/v1/things"}
    assert set(merged.definitions) == {"Thing", "Spec_v2"}
    assert merged.definitions["Thing"]["properties"] == {"meta": reference("Meta"), "spec": reference("Spec_v2")}
    assert merged.definitions["Spec_v2"]["properties"]["self"] == reference("Spec_v2")


def test_parameters_that_operations_share_come_with_them() -> None:
    shared = {
        "limit-1": {"name": "limit", "in": "query"},
        "body-2": {"name": "body", "in": "body", "schema": {"$ref": "#/definitions/Options"}},
        "unused-3": {"name": "unused"},
    }
    operation = {"parameters": [{"$ref": "#/parameters/limit-1"}, {"$ref": "#/parameters/body-2"}]}
    other = {"paths": {"/apis/g/v1/things": operation}, "parameters": shared, "definitions": {"Options": {}}}
    merged = merge_v2_documents({}, [("/apis/g/v1", other)])
    assert set(merged.parameters) == {"limit-1", "body-2"}
    assert set(merged.definitions) == {"Options"}


class RecordingTransport(BackendTransport):
    """A server that returns 200 to every request and remembers the headers."""

    def __init__(self, answer: bytes = b"{}") -> None:
        self.answer = answer
        self.sent: list[httpx.Headers] = []

    def resolve(self, backend: AggregatedServer) -> Address:
        return Address("10.0.0.1", 443)

    async def client(self, backend: AggregatedServer) -> httpx.AsyncClient:
        def answer(request: httpx.Request) -> httpx.Response:
            self.sent.append(request.headers)
            return httpx.Response(200, stream=httpx.ByteStream(self.answer))

        return httpx.AsyncClient(transport=httpx.MockTransport(answer))


class HangsForOne(RecordingTransport):
    async def get(self, backend: AggregatedServer, *_: Any, **__: Any) -> httpx.Response:
        if backend.group == "hangs.example":
            await asyncio.Event().wait()
        return httpx.Response(200, json={})


async def test_a_server_that_hangs_does_not_delay_the_check_of_another() -> None:
    objects = MemoryObjects()
    objects.put("services", "s", "n", spec={"type": "ExternalName"})
    running = asyncio.ensure_future(
        AvailabilityController(objects, APIServiceIndex(objects), HangsForOne(), objects.clock).run()
    )
    for group in ("hangs.example", "g.example"):
        stored(objects, api_service(group))
        await run_ready_tasks()
    running.cancel()
    assert [service["spec"]["group"] for service in objects.list(registration.APISERVICES) if service["status"]] == [
        "g.example"
    ]


async def test_local_apiservice_status_is_retried(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("apiserver.aggregation.availability.FIRST_RETRY_SECONDS", 0.0)
    objects, down = MemoryObjects(), available_condition("False", "ServiceNotFound", "")
    stored(objects, {**api_service(service=None), "status": {"conditions": [down]}})
    running = asyncio.ensure_future(
        AvailabilityController(objects, APIServiceIndex(objects), RecordingTransport(), objects.clock).run()
    )
    with monkeypatch.context() as outage:
        outage.setattr(objects, "update_raw", AsyncMock(side_effect=errors.internal("the store does not answer")))
        await run_ready_tasks()
    await run_ready_tasks()
    running.cancel()
    (found,) = objects.list(registration.APISERVICES)
    assert found["status"]["conditions"][0].items() >= LOCAL_AVAILABLE_CONDITION.items()


async def test_a_server_that_hangs_does_not_delay_the_discovery_of_another() -> None:
    objects = MemoryObjects()
    discovery = RemoteDiscovery(APIServiceIndex(objects), HangsForOne(), objects.clock)
    running = asyncio.ensure_future(discovery.run())
    for group in ("hangs.example", "g.example"):
        stored(objects, {**api_service(group), "status": {"conditions": [PASSED]}})
        await run_ready_tasks()
    running.cancel()
    assert (discovery.version("g.example", "v1") or {})["freshness"] == "Current"


async def test_failed_discovery_is_retried_soon() -> None:
    objects, transport, clock = MemoryObjects(), RecordingTransport(b"starting"), ManualClock()
    stored(objects, {**api_service(), "status": {"conditions": [PASSED]}})
    discovery = RemoteDiscovery(APIServiceIndex(objects), transport, clock)
    running = asyncio.ensure_future(discovery.run())
    await run_ready_tasks()
    assert (discovery.version("g.example", "v1") or {})["freshness"] == STALE
    transport.answer = b"{}"
    clock.advance(1)
    await run_ready_tasks()
    running.cancel()
    assert (discovery.version("g.example", "v1") or {})["freshness"] == "Current"


async def test_invalid_discovery_is_not_fatal() -> None:
    objects = MemoryObjects()
    discovery = RemoteDiscovery(
        APIServiceIndex(objects), RecordingTransport(b'{"resources":[{"kind":"X"}]}'), objects.clock
    )
    await discovery._refresh(replace(BACKEND, available=True))
    assert discovery._documents[BACKEND.group, BACKEND.version]["freshness"] == STALE


async def test_the_schemas_of_a_server_are_read_again_when_its_pods_are_replaced() -> None:
    """It stays available during a rolling update, so its APIService does not change."""
    objects, transport = MemoryObjects(), RecordingTransport(b'{"release":1}')
    stored(objects, api_service())
    documents = RemoteOpenApi(APIServiceIndex(objects), transport)
    assert await documents.v3("g.example", "v1") == b'{"release":1}'
    transport.answer = b'{"release":2}'
    for service, release in (("another", 1), ("s", 2)):
        metadata = {"labels": {"kubernetes.io/service-name": service}}
        objects.put("endpointslices", f"{service}-x", "n", "discovery.k8s.io", metadata=metadata)
        assert await documents.v3("g.example", "v1") == b'{"release":%d}' % release


async def test_two_ports_of_a_service_have_their_own_schemas() -> None:
    documents = RemoteOpenApi(APIServiceIndex(MemoryObjects()), transport := RecordingTransport())
    for port in (443, 8443):
        transport.answer = b'{"port":%d}' % port
        assert await documents._fetch(replace(BACKEND, port=port), "/openapi/v2") == transport.answer


async def test_front_proxy_headers_cannot_be_spoofed() -> None:
    transport, gone = RecordingTransport(), asyncio.Event()
    believed = RequestHeaderConfig(("x-user",), ("x-uid",), ("x-group",), ("x-more-",))
    claims = {"X-User": "root", "X-Uid": "0", "X-Group": "system:masters", "X-More-Scopes": "all", "X-Remote-User": "r"}
    sent = [(b"x-kept", b"1"), *((name.lower().encode(), value.encode()) for name, value in claims.items())]

    async def receive() -> Obj:
        await gone.wait()
        return {"type": "http.disconnect"}

    async def send(message: MutableMapping[str, Any]) -> None:
        """The response is not used."""

    exchange = HttpExchange({"method": "GET", "path": "/apis/g.example/v1/x", "headers": sent}, receive, send)
    exchange.user = User("alice", ("readers",))
    await AggregatorProxy(transport, believed)(replace(BACKEND, available=True), exchange)
    (headers,) = transport.sent
    assert headers["x-kept"] == "1"
    assert headers.get_list("x-remote-user") == ["alice"]
    assert not [name for name in claims if name.lower() in headers and name != "X-Remote-User"]


@pytest.mark.parametrize(("reject_redirects", "status"), [(True, 502), (False, 302)])
async def test_a_redirect_of_an_aggregated_server_is_rejected(reject_redirects: bool, status: int) -> None:
    class Redirects(RecordingTransport):
        async def client(self, backend: Any) -> httpx.AsyncClient:
            response = httpx.Response(302, headers={"location": "https://example.com/"}, stream=httpx.ByteStream(b""))
            return httpx.AsyncClient(transport=httpx.MockTransport(lambda _: response))

    incoming: asyncio.Queue[MutableMapping[str, Any]] = asyncio.Queue()
    sent: asyncio.Queue[MutableMapping[str, Any]] = asyncio.Queue()
    exchange = HttpExchange({"method": "GET", "path": "/apis/g.example/v1/x", "headers": []}, incoming.get, sent.put)
    exchange.user = User("alice", ())
    forwarder = AggregatorProxy(Redirects(), RequestHeaderConfig((), (), (), ()), reject_redirects)
    await forwarder(replace(BACKEND, available=True), exchange)
    head = sent.get_nowait()
    assert head["status"] == status
    assert (b"location" in dict(head["headers"])) != reject_redirects
