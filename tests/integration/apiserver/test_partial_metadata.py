"""Metadata alone as protobuf, as Go's metadata clients request it: objects, lists, watches, custom kinds."""

from __future__ import annotations

import httpx
import pytest

from apimachinery import Obj
from apimachinery.protobuf import MEDIA_TYPE, unwrap_envelope, wire
from apimachinery.protobuf.messages import decode
from apimachinery.schema.build import object_meta
from apimachinery.schema.nodes import ObjectNode
from kubeclient.rest import MERGE_PATCH
from tests.integration.apiserver.crd_helpers import collection, crontab, definition, establish, version


def accept(kind: str) -> dict[str, str]:
    return {"accept": f"{MEDIA_TYPE};as={kind};g=meta.k8s.io;v=v1"}


def metadata_of(message: bytes) -> Obj:
    node = object_meta()
    assert isinstance(node, ObjectNode)
    [(number, _, start, end)] = list(wire.iter_wire_fields(message, 0, len(message)))
    assert number == 1
    decoded: Obj = decode(node, message[start:end])
    return decoded


def names_of(body: bytes) -> list[str]:
    api_version, kind, message = unwrap_envelope(body)
    assert (api_version, kind) == ("meta.k8s.io/v1", "PartialObjectMetadataList")
    fields = list(wire.iter_wire_fields(message, 0, len(message)))
    assert fields[0][0] == 1  # the list's own metadata
    return [metadata_of(message[start:end])["name"] for number, _, start, end in fields if number == 2]


def test_objects_and_lists(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    for name in ("a", "b"):
        assert api.post(path, json={"metadata": {"name": name, "labels": {"x": "y"}}, "data": {"k": "v"}}).is_success
    one = api.get(f"{path}/a", headers=accept("PartialObjectMetadata"))
    assert (one.status_code, one.headers["content-type"]) == (200, MEDIA_TYPE)
    api_version, kind, message = unwrap_envelope(one.content)
    assert (api_version, kind) == ("meta.k8s.io/v1", "PartialObjectMetadata")
    assert metadata_of(message)["labels"] == {"x": "y"}
    assert names_of(api.get(path, headers=accept("PartialObjectMetadataList")).content) == ["a", "b"]
    protobuf = accept("PartialObjectMetadata")["accept"]
    both = {"accept": f"{protobuf},{protobuf.replace(MEDIA_TYPE, 'application/json')}"}
    assert api.get(f"{path}/a", headers=both).json()["kind"] == "PartialObjectMetadata"
    assert api.get(path, headers={"accept": f"{MEDIA_TYPE};as=Table;g=meta.k8s.io;v=v1"}).status_code == 406


def test_items_name_no_kind_for_a_client_that_would_rather_have_protobuf(api: httpx.Client) -> None:
    """Go's client compares them with what it has got one by one or from a watch, where its decoder drops the kind."""
    protobuf = accept("PartialObjectMetadataList")["accept"]
    json = protobuf.replace(MEDIA_TYPE, "application/json")
    for accepted, fields in ((f"{protobuf},{json}", {"metadata"}), (json, {"kind", "apiVersion", "metadata"})):
        assert api.get("/api/v1/namespaces", headers={"accept": accepted}).json()["items"][0].keys() == fields


@pytest.mark.slow
def test_watches(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    assert api.post(path, json={"metadata": {"name": "a"}, "data": {"k": "v"}}).is_success
    query = {"watch": "1", "timeoutSeconds": "1"}
    body = api.get(path, params=query, headers=accept("PartialObjectMetadata")).content
    event = body[4 : 4 + int.from_bytes(body[:4], "big")]
    (_, _, start, end), (_, _, at, to) = list(wire.iter_wire_fields(event, 0, len(event)))
    assert event[start:end] == b"ADDED"
    [(_, _, inner, last)] = list(wire.iter_wire_fields(event, at, to))
    _, kind, message = unwrap_envelope(event[inner:last])
    assert (kind, metadata_of(message)["name"]) == ("PartialObjectMetadata", "a")


@pytest.mark.slow
def test_partial_metadata_of_custom_resources(api: httpx.Client, namespace: str) -> None:
    group = establish(api, definition(version()))
    path = collection(group, namespace)
    assert api.post(path, json=crontab(group, "a")).is_success
    assert names_of(api.get(path, headers=accept("PartialObjectMetadataList")).content) == ["a"]
    assert api.get(path, headers={"accept": MEDIA_TYPE}).status_code == 406
    query = {"watch": "1", "timeoutSeconds": "1"}
    assert b"ADDED" in api.get(path, params=query, headers=accept("PartialObjectMetadata")).content


@pytest.mark.parametrize("media", [MEDIA_TYPE, "application/json"])
@pytest.mark.parametrize("method", ["GET", "DELETE"])
def test_a_list_is_not_given_as_one_object(api: httpx.Client, namespace: str, media: str, method: str) -> None:
    headers = {"accept": f"{media};as=PartialObjectMetadata;g=meta.k8s.io;v=v1"}
    response = api.request(method, f"/api/v1/namespaces/{namespace}/endpoints", headers=headers)
    assert response.status_code == 406
    assert "deprecated" in response.headers["warning"]


AS_LIST = accept("PartialObjectMetadataList")


def test_write_accepting_only_list_is_applied_but_not_acceptable(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    body = {"metadata": {"name": "a", "finalizers": ["example.com/kept"]}}
    assert api.post(path, json=body, headers=AS_LIST).status_code == 406
    assert api.post(path, json=body, headers=AS_LIST).status_code == 409
    assert api.put(f"{path}/a", json=body, headers=AS_LIST).status_code == 406
    assert api.patch(f"{path}/a", json={}, headers=AS_LIST | {"content-type": MERGE_PATCH}).status_code == 406
    assert api.post(f"{path}/a/token", json={"spec": {}}, headers=AS_LIST).status_code == 406
    assert api.delete(f"{path}/a", headers=AS_LIST).status_code == 406
    assert "deletionTimestamp" in api.get(f"{path}/a").json()["metadata"]


def test_a_scale_is_not_given_as_a_list_but_a_status_is_sent_as_it_is(api: httpx.Client, namespace: str) -> None:
    path = f"/apis/apps/v1/namespaces/{namespace}/replicasets"
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
    spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template}
    assert api.post(path, json={"metadata": {"name": "a"}, "spec": spec}).status_code == 201
    assert api.get(f"{path}/a/scale", headers=AS_LIST).status_code == 406
    assert api.patch(f"{path}/a/scale", json={}, headers=AS_LIST | {"content-type": MERGE_PATCH}).status_code == 406
    assert api.delete(f"{path}/a", headers=AS_LIST).status_code == 200


def test_watch_accepting_only_lists_closes_at_first_event(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/secrets"
    for name in ("live", "initial"):
        with api.stream("GET", path, params={"watch": "1"}, headers=AS_LIST) as response:
            assert api.post(path, json={"metadata": {"name": name}}).status_code == 201
            assert (response.status_code, next(response.iter_bytes(), b"")) == (200, b"")
