"""A request reaches only objects within the scope that its path names, which is what was authorized."""

import httpx
import pytest

from tests.support.waiting import eventually

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
GROUP = "/apis/scope.example.com/v1"


def test_a_cluster_scoped_custom_resource_is_not_served_in_a_namespace(api: httpx.Client) -> None:
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    names = {"plural": "zones", "kind": "Zone"}
    spec = {"group": "scope.example.com", "scope": "Cluster", "names": names, "versions": [version]}
    api.post(CRDS, json={"metadata": {"name": "zones.scope.example.com"}, "spec": spec}).raise_for_status()
    zone = {"apiVersion": "scope.example.com/v1", "kind": "Zone", "metadata": {"name": "a"}}
    eventually(lambda: api.post(f"{GROUP}/zones", json=zone).is_success, seconds=60)
    for method in ("GET", "DELETE"):
        for path in ("zones", "zones/a"):
            assert api.request(method, f"{GROUP}/namespaces/default/{path}").status_code == 404
    assert api.get(f"{GROUP}/zones/a").is_success
    api.delete(f"{CRDS}/zones.scope.example.com").raise_for_status()
    eventually(lambda: api.get(f"{CRDS}/zones.scope.example.com").status_code == 404, seconds=60)


@pytest.mark.parametrize("name", [".", "..", "a/b"])
def test_a_name_is_one_segment_of_a_storage_key(api: httpx.Client, name: str) -> None:
    response = api.post("/apis/rbac.authorization.k8s.io/v1/clusterroles", json={"metadata": {"name": name}})
    assert response.status_code == 422
