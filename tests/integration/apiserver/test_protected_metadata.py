"""Annotations and labels that cause actions cannot be changed through a subresource."""

import httpx
import pytest

from apimachinery import Obj
from controller_manager.entry import EXTRA_PERMISSIONS
from kubeclient.rest import APPLY_PATCH, MERGE_PATCH
from tests.integration.components import ApiServer, caught_up

HOOK_KEYS = [f"backup.skiff.dev/{name}" for name in ("pre-hook", "post-hook", "container", "timeout")]
RBAC = "/apis/rbac.authorization.k8s.io/v1"


def create_pod(api: httpx.Client, namespace: str, annotations: Obj) -> str:
    body = {
        "metadata": {"name": "p", "annotations": annotations},
        "spec": {"containers": [{"name": "c", "image": "i"}]},
    }
    api.post(f"/api/v1/namespaces/{namespace}/pods", json=body).raise_for_status()
    return f"/api/v1/namespaces/{namespace}/pods/p"


def patch(client: httpx.Client, path: str, **metadata: Obj) -> httpx.Response:
    return client.patch(path, json={"metadata": metadata}, headers={"Content-Type": MERGE_PATCH})


def is_denied(response: httpx.Response) -> bool:
    return response.status_code == 403 and "may not be changed through" in response.text


@pytest.mark.parametrize("key", HOOK_KEYS)
def test_the_scheduler_cannot_set_a_hook(server: ApiServer, api: httpx.Client, namespace: str, key: str) -> None:
    path = create_pod(api, namespace, {})
    metadata = {"name": "p", "annotations": {key: "marker"}}
    binding = {"metadata": metadata, "target": {"name": "n"}}
    applied = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata}
    with server.http("system:kube-scheduler", ()) as scheduler:
        responses = [
            patch(scheduler, f"{path}/status", annotations={key: "marker"}),
            scheduler.put(f"{path}/status", json=api.get(path).json() | {"metadata": metadata}),
            scheduler.patch(f"{path}/status?fieldManager=a", json=applied, headers={"Content-Type": APPLY_PATCH}),
            scheduler.post(f"{path}/binding", json=binding),
            scheduler.post(f"/api/v1/namespaces/{namespace}/bindings", json=binding),
        ]
    assert list(map(is_denied, responses)) == [True] * 5
    for subresource in ("resize", "ephemeralcontainers"):
        patch(api, f"{path}/{subresource}", annotations={key: "marker"})
    assert not api.get(path).json()["metadata"].get("annotations")


def test_an_existing_hook_stays_and_blocks_nothing_else(api: httpx.Client, namespace: str) -> None:
    key = HOOK_KEYS[0]
    path = create_pod(api, namespace, {key: "marker"})
    assert is_denied(patch(api, f"{path}/status", annotations={key: None}))
    assert is_denied(patch(api, f"{path}/status", annotations={key: "other"}))
    assert patch(api, f"{path}/status", annotations={"example.com/a": "b"}).is_success
    binding = {"metadata": {"name": "p", "annotations": {key: "marker", "c": "d"}}, "target": {"name": "n"}}
    assert api.post(f"{path}/binding", json=binding).is_success
    assert patch(api, path, annotations={key: "other"}).is_success


@pytest.mark.parametrize("key", ["skiff.dev/acme-solver", "pod-security.kubernetes.io/marker"])
def test_namespace_labels_are_protected_until_the_deletion(api: httpx.Client, namespace: str, key: str) -> None:
    path = f"/api/v1/namespaces/{namespace}"
    body = {"metadata": {"name": namespace, "labels": {key: "marker"}}}
    assert is_denied(api.put(f"{path}/status", json=body))
    assert is_denied(api.put(f"{path}/finalize", json=body))
    api.delete(path)
    assert api.put(f"{path}/finalize", json=body).is_success


@pytest.mark.parametrize(
    ("user", "allowed"),
    [
        ("monitor", []),
        ("node-folder-provisioner", ["volume"]),
        ("volume-snapshot-controller", ["snapshot"]),
        ("load-balancer-controller", ["port"]),
    ],
)
def test_only_its_controller_sends_a_request_to_a_kubelet(
    server: ApiServer, api: httpx.Client, user: str, allowed: list[str]
) -> None:
    permissions = EXTRA_PERMISSIONS.get(user, [("patch", "", "nodes/status")])
    rules = [{"verbs": [verb], "apiGroups": [group], "resources": names.split()} for verb, group, names in permissions]
    binding = {"roleRef": {"kind": "ClusterRole", "name": user}, "subjects": [{"kind": "User", "name": user}]}
    objects: Obj = {
        f"{RBAC}/clusterroles": {"rules": rules},
        f"{RBAC}/clusterrolebindings": binding,
        "/api/v1/nodes": {},
    }
    for collection, body in objects.items():
        api.post(collection, json={"metadata": {"name": user}, **body}).raise_for_status()
    caught_up(api)
    path, prefixes = f"/api/v1/nodes/{user}/status", ["volume", "snapshot", "port", "networking"]
    keys = {prefix: f"{prefix}.skiff.dev/a" for prefix in prefixes} | {"snapshot": "volume.skiff.dev/snapshot-1"}
    for name, groups, expected in ((user, (), allowed), (f"system:node:{user}", ("system:nodes",), prefixes)):
        with server.http(name, groups) as client:
            responses = {key: patch(client, path, annotations={keys[key]: name}) for key in prefixes}
        assert [key for key, response in responses.items() if response.is_success] == expected
    for collection in objects:
        api.delete(f"{collection}/{user}")
