"""APIServices: requests that the apiserver forwards to another server, and APIServices that it manages itself."""

from __future__ import annotations

import base64
import socket
import threading
import time
from collections.abc import Iterator

import httpx
import pytest

from apimachinery import Obj
from tests.integration.components import ApiServer
from tests.integration.https_server import HttpsServer, Request, StubResponse
from tests.support.waiting import eventually

APISERVICES = "/apis/apiregistration.k8s.io/v1/apiservices"
GROUP, VERSION = "wardle.example.com", "v1alpha1"
ROOT = f"/apis/{GROUP}/{VERSION}"
NAME = f"{VERSION}.{GROUP}"
FLUNDERS = {"name": "flunders", "singularName": "flunder", "namespaced": True, "kind": "Flunder", "verbs": ["get"]}
V2 = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
SECONDS = 60.0


go_on = threading.Event()


def two_pieces() -> Iterator[bytes]:
    """Sends the second part only after the test has seen the first."""
    yield b'{"n":1}\n'
    go_on.wait(30)
    yield b'{"n":2}\n'


def beats() -> Iterator[bytes]:
    """Sends events until the client leaves or the test's time limit ends it."""
    end = time.monotonic() + 2 * SECONDS
    while time.monotonic() < end:
        yield b"{}\n"
        time.sleep(0.05)


def extension(request: Request) -> StubResponse:
    """A small server with one kind, which only supports legacy discovery."""
    path = request.path.partition("?")[0]
    if path == ROOT:
        return StubResponse(
            200, {"kind": "APIResourceList", "groupVersion": f"{GROUP}/{VERSION}", "resources": [FLUNDERS]}
        )
    if path == "/openapi/v3":
        return StubResponse(200, {"paths": {ROOT[1:]: {"serverRelativeURL": f"/openapi/v3{ROOT}?hash=1"}}})
    if path == f"/openapi/v3{ROOT}":
        return StubResponse(200, {"openapi": "3.0.0", "paths": {f"{ROOT}/flunders": {}}})
    if path == "/openapi/v2":
        item = {"get": {"responses": {"200": {"schema": {"$ref": "#/definitions/flunder"}}}}}
        definitions = {"flunder": {"type": "object"}, "unused": {"type": "object"}}
        return StubResponse(
            200, {"swagger": "2.0", "paths": {f"{ROOT}/flunders": item, "/x": {}}, "definitions": definitions}
        )
    if path == f"{ROOT}/stream":
        return StubResponse(pieces=two_pieces())
    if path == f"{ROOT}/beats":
        return StubResponse(pieces=beats())
    if path.startswith(f"{ROOT}/"):
        return StubResponse(
            418 if request.method == "DELETE" else 200, {"method": request.method, "path": request.path}
        )
    return StubResponse(404, {"kind": "Status", "status": "Failure", "code": 404})


def last(other: HttpsServer, path: str) -> Request:
    """Meanwhile the apiserver also requests availability, discovery and OpenAPI."""
    return next(request for request in reversed(other.requests) if request.path == path)


def available(api: httpx.Client) -> Obj:
    conditions = (api.get(f"{APISERVICES}/{NAME}").json().get("status") or {}).get("conditions") or [{}]
    first_condition: Obj = conditions[0]
    return first_condition


@pytest.fixture
def other(api: httpx.Client, namespace: str) -> Iterator[HttpsServer]:
    """Registers a server behind a Service, and waits until it counts as available."""
    with HttpsServer(extension, dns=[f"api.{namespace}.svc"]) as server:
        spec = {"type": "ExternalName", "externalName": "localhost"}
        created = api.post(f"/api/v1/namespaces/{namespace}/services", json={"metadata": {"name": "api"}, "spec": spec})
        assert created.status_code == 201, created.text
        created = api.post(APISERVICES, json=api_service(namespace, server))
        assert created.status_code == 201, created.text
        eventually(lambda: available(api).get("status") == "True")
        eventually(lambda: api.get(f"{ROOT}/x").status_code == 200)
        yield server
        api.delete(f"{APISERVICES}/{NAME}")


def api_service(namespace: str, server: HttpsServer) -> Obj:
    return {
        "metadata": {"name": NAME},
        "spec": {
            "group": GROUP,
            "version": VERSION,
            "groupPriorityMinimum": 2000,
            "versionPriority": 200,
            "caBundle": base64.b64encode(server.authority).decode(),
            "service": {"namespace": namespace, "name": "api", "port": server.port},
        },
    }


@pytest.mark.slow
def test_requests_are_proxied_to_extension_server(server: ApiServer, api: httpx.Client, other: HttpsServer) -> None:
    fetched = api.get(f"{ROOT}/namespaces/a/flunders/f?x=%2F&y", headers={"authorization": "Bearer secret"})
    assert fetched.json() == {"method": "GET", "path": f"{ROOT}/namespaces/a/flunders/f?x=%2F&y"}
    assert fetched.headers["x-kubernetes-pf-flowschema-uid"]
    sent = last(other, f"{ROOT}/namespaces/a/flunders/f?x=%2F&y")
    assert sent.headers["x-remote-user"] == "admin"
    assert sent.headers["x-remote-group"] == "system:authenticated"  # of several headers with this name, the last one
    assert "authorization" not in sent.headers
    posted = api.post(f"{ROOT}/namespaces/a/flunders", json={"a": 1})
    assert (posted.status_code, last(other, f"{ROOT}/namespaces/a/flunders").object) == (200, {"a": 1})
    assert api.delete(f"{ROOT}/namespaces/a/flunders/f").status_code == 418
    with server.http("nobody", ()) as somebody:
        rejected = somebody.get(f"{ROOT}/namespaces/b/flunders")
        assert rejected.status_code == 403
        assert 'flunders.wardle.example.com is forbidden: User "nobody" cannot list' in rejected.json()["message"]
    assert not [request for request in other.requests if request.path == f"{ROOT}/namespaces/b/flunders"]


def test_streams_come_piece_by_piece(api: httpx.Client, other: HttpsServer) -> None:
    del other
    with api.stream("GET", f"{ROOT}/stream?watch=1") as response:
        pieces = response.iter_raw()
        assert next(pieces) == b'{"n":1}\n'
        go_on.set()
        assert next(pieces) == b'{"n":2}\n'


def test_client_disconnect_closes_backend_connection(api: httpx.Client, other: HttpsServer) -> None:
    with api.stream("GET", f"{ROOT}/beats?watch=1") as response:
        assert next(response.iter_raw()).startswith(b"{}")
        connection = last(other, f"{ROOT}/beats?watch=1").connection
        assert connection not in other.ended
    eventually(lambda: connection in other.ended)


@pytest.mark.slow
def test_connections_are_upgraded(server: ApiServer, api: httpx.Client, other: HttpsServer) -> None:
    del api
    address = ("127.0.0.1", int(server.url.rpartition(":")[2]))
    with (
        socket.create_connection(address) as plain,
        server.tls().wrap_socket(plain, server_hostname="localhost") as tls,
    ):
        tls.settimeout(20)
        head = f"GET {ROOT}/x HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n"
        tls.sendall(head.encode())
        reader = tls.makefile("rb")
        assert reader.readline() == b"HTTP/1.1 101 Switching Protocols\r\n"
        while reader.readline().strip():
            pass
        tls.sendall(b"hello\n")
        assert reader.readline() == b"hello\n"
    assert last(other, f"{ROOT}/x").headers["x-remote-user"] == "admin"


@pytest.mark.slow
def test_a_declined_upgrade_does_not_leave_the_front_proxys_connection_to_the_client(
    server: ApiServer, api: httpx.Client, other: HttpsServer
) -> None:
    del api
    address = ("127.0.0.1", int(server.url.rpartition(":")[2]))
    with (
        socket.create_connection(address, 20) as plain,
        server.tls().wrap_socket(plain, server_hostname="localhost") as tls,
    ):
        first = f"GET {ROOT} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: unsupported\r\n\r\n"
        tls.sendall(f"{first}GET /second HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())
        response = tls.makefile("rb").read()
    assert "/second" not in [request.path for request in other.requests]
    assert b"invalid upgrade response: status code 200" in response


@pytest.mark.slow
def test_discovery_and_openapi_name_it(api: httpx.Client, other: HttpsServer) -> None:
    del other
    groups = [api_group["name"] for api_group in api.get("/apis").json()["groups"]]
    assert groups.index("apps") < groups.index(GROUP)
    assert api.get(f"/apis/{GROUP}").json()["preferredVersion"]["version"] == VERSION
    assert api.get(ROOT).json()["resources"] == [FLUNDERS]
    assert ROOT in api.get("/").json()["paths"]

    def entry() -> Obj | None:
        items = api.get("/apis", headers={"accept": V2}).json()["items"]
        version = next(api_group["versions"][0] for api_group in items if api_group["metadata"]["name"] == GROUP)
        return version if version["freshness"] == "Current" else None

    resource = eventually(entry)["resources"][0]
    assert (resource["resource"], resource["scope"]) == ("flunders", "Namespaced")
    assert resource["responseKind"] == {"group": GROUP, "version": VERSION, "kind": "Flunder"}
    assert api.get("/openapi/v3").json()["paths"][ROOT[1:]] == {"serverRelativeURL": f"/openapi/v3{ROOT}?hash=1"}
    assert api.get(f"/openapi/v3{ROOT}").json()["paths"] == {f"{ROOT}/flunders": {}}
    whole = api.get("/openapi/v2").json()
    assert f"{ROOT}/flunders" in whole["paths"]
    assert "/x" not in whole["paths"]
    assert "flunder" in whole["definitions"]
    assert "unused" not in whole["definitions"]


@pytest.mark.slow
def test_a_server_that_cannot_be_reached(api: httpx.Client, namespace: str, other: HttpsServer) -> None:
    api.delete(f"/api/v1/namespaces/{namespace}/services/api")
    condition = eventually(lambda: found if (found := available(api))["status"] == "False" else None)
    assert (condition["reason"], condition["message"]) == (
        "ServiceNotFound",
        f'service/api in "{namespace}" is not present',
    )
    rejected = eventually(lambda: fetched if (fetched := api.get(f"{ROOT}/x")).status_code != 200 else None)
    assert (rejected.status_code, rejected.text) == (503, "service unavailable\n")
    assert GROUP in [api_group["name"] for api_group in api.get("/apis").json()["groups"]]
    api.delete(f"{APISERVICES}/{NAME}")
    eventually(lambda: api.get(f"{ROOT}/x").status_code == 404)
    assert GROUP not in [api_group["name"] for api_group in api.get("/apis").json()["groups"]]


def test_an_apiservice_that_loses_its_service_is_local(api: httpx.Client, other: HttpsServer) -> None:
    del other
    change = {"spec": {"service": None, "caBundle": None}}
    merge = {"content-type": "application/merge-patch+json"}
    assert api.patch(f"{APISERVICES}/{NAME}", json=change, headers=merge).status_code == 200
    eventually(lambda: available(api).get("reason") == "Local")
    assert api.get(f"{ROOT}/x").status_code == 404


def test_local_apiservices_are_registered(api: httpx.Client) -> None:
    def all_there() -> Obj | None:
        api_services = {item["metadata"]["name"]: item for item in api.get(APISERVICES).json()["items"]}
        return api_services if {"v1.", "v1.apps", "v2.autoscaling"} <= api_services.keys() else None

    api_services = eventually(all_there)
    assert api_services["v1.apps"]["metadata"]["labels"] == {"kube-aggregator.kubernetes.io/automanaged": "onstart"}
    assert api_services["v1.apps"]["spec"] == {
        "group": "apps",
        "version": "v1",
        "groupPriorityMinimum": 17800,
        "versionPriority": 15,
    }
    assert api_services["v1."]["status"]["conditions"][0]["reason"] == "Local"
    table = "application/json;as=Table;g=meta.k8s.io;v=v1"
    row = api.get(f"{APISERVICES}/v1.apps", headers={"accept": table}).json()["rows"][0]["cells"]
    assert row[:3] == ["v1.apps", "Local", "True"]
    api.delete(f"{APISERVICES}/v1.apps")
    eventually(lambda: api.get(f"{APISERVICES}/v1.apps").status_code == 200)
