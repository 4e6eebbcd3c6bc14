"""What a node may know of all pods to enforce NetworkPolicies, and nothing more."""

from __future__ import annotations

from typing import Any

import httpx
import orjson
import pytest

from tests.integration.components import caught_up

PATH = "/apis/networking.skiff.dev/v1/podaddresses"
SECRET = "correct horse"


def pod(name: str) -> dict[str, Any]:
    ports = [{"containerPort": 8080, "name": "http"}, {"containerPort": 9}]
    container = {"name": "c", "image": "i", "env": [{"name": "TOKEN", "value": SECRET}], "ports": ports}
    metadata = {"name": name, "labels": {"app": "web"}, "annotations": {"note": SECRET}}
    return {"metadata": metadata, "spec": {"containers": [container], "nodeName": "n1"}}


def test_labels_addresses_and_named_ports(api: httpx.Client, namespace: str) -> None:
    pods = f"/api/v1/namespaces/{namespace}/pods"
    assert api.post(pods, json=pod("a")).status_code == 201
    status = {"status": {"phase": "Running", "podIP": "10.244.0.2", "podIPs": [{"ip": "10.244.0.2"}]}}
    merge = {"content-type": "application/merge-patch+json"}
    assert api.patch(f"{pods}/a/status", json=status, headers=merge).status_code == 200
    caught_up(api)
    path = PATH.replace("podaddresses", f"namespaces/{namespace}/podaddresses")
    response = api.get(path)
    assert SECRET not in response.text
    (found,) = response.json()["items"]
    assert found["metadata"].pop("resourceVersion")
    assert found["metadata"].pop("uid")
    assert found == {
        "metadata": {"name": "a", "namespace": namespace, "labels": {"app": "web"}},
        "nodeName": "n1",
        "addresses": ["10.244.0.2"],
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP"}],
    }
    since = response.json()["metadata"]["resourceVersion"]
    ended = {"status": {"phase": "Succeeded"}}
    assert api.patch(f"{pods}/a/status", json=ended, headers=merge).status_code == 200
    with api.stream("GET", path, params={"watch": "true", "resourceVersion": since, "timeoutSeconds": "30"}) as stream:
        event = orjson.loads(next(stream.iter_lines()))
    assert (event["type"], event["object"]["addresses"]) == ("MODIFIED", [])


@pytest.mark.parametrize("kind", ["PartialObjectMetadataList", "PartialObjectMetadata", "Table"])
@pytest.mark.parametrize("watch", ["false", "true"])
def test_no_other_form_shows_more_of_the_pods(api: httpx.Client, namespace: str, kind: str, watch: str) -> None:
    assert api.post(f"/api/v1/namespaces/{namespace}/pods", json=pod("a")).status_code == 201
    caught_up(api)
    accept = {"accept": f"application/json;as={kind};g=meta.k8s.io;v=v1"}
    query = {"watch": watch, "timeoutSeconds": "1", "includeObject": "Object"}
    response = api.get(PATH, headers=accept, params=query)
    assert response.status_code == 406
    assert SECRET not in response.text


def test_pod_addresses_are_hidden_from_users(api: httpx.Client) -> None:
    assert "networking.skiff.dev" not in api.get("/apis").text
    assert api.get(f"{PATH}/a").status_code == 404
    assert api.post(PATH, json={}).status_code == 405
