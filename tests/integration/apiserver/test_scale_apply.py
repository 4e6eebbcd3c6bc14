"""Server-side apply of the number of replicas through the subresource `scale`."""

from __future__ import annotations

import httpx


def test_scale_is_applied_and_owned(api: httpx.Client, namespace: str) -> None:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec = {"replicas": 1, "selector": {"matchLabels": {"a": "b"}}, "template": template}
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    assert (
        api.post(path, json={"metadata": {"name": "d"}, "spec": spec}, params={"fieldManager": "maker"}).status_code
        == 201
    )

    def apply(manager: str, wanted: dict[str, object], **more: str) -> httpx.Response:
        body = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"name": "d"}, "spec": wanted}
        headers = {"content-type": "application/apply-patch+yaml"}
        return api.patch(f"{path}/d/scale", json=body, headers=headers, params={"fieldManager": manager, **more})

    rejected = apply("scaler", {"replicas": 3})
    assert rejected.status_code == 409, rejected.text
    assert rejected.json()["message"] == (
        'Apply failed with 1 conflict: conflict with "maker" using autoscaling/v1: .spec.replicas'
    )
    taken = apply("scaler", {"replicas": 3}, force="true")
    assert (taken.status_code, taken.json()["kind"], taken.json()["spec"]) == (200, "Scale", {"replicas": 3})
    held = api.get(f"{path}/d").json()
    assert held["spec"]["replicas"] == 3
    entries = {entry["manager"]: entry for entry in held["metadata"]["managedFields"]}
    scaler = entries["scaler"]
    assert (scaler["operation"], scaler["apiVersion"], scaler["subresource"]) == ("Apply", "apps/v1", "scale")
    assert scaler["fieldsV1"] == {"f:spec": {"f:replicas": {}}}
    assert "f:replicas" not in entries["maker"]["fieldsV1"]["f:spec"]
    assert apply("scaler", {"replicas": 4}).json()["spec"] == {"replicas": 4}
    other = apply("other", {"replicas": 5})
    assert 'conflict with "scaler" with subresource "scale": .spec.replicas' in other.json()["message"]
    assert apply("scaler", {"size": 1}).status_code == 400
    assert apply("scaler", {"replicas": -1}).status_code == 422
    assert len(entries) == 2
    # Both managers own the field, since they apply the same value.
    assert apply("maker", {"replicas": 4}).status_code == 200
    assert apply("scaler", {}).json()["spec"] == {"replicas": 4}  # one manager gives the field up; the other keeps it


def test_scaling_unowned_replicas_causes_no_conflict(api: httpx.Client, namespace: str) -> None:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments/d"

    def apply(**more: int) -> httpx.Response:
        spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template, **more}
        body = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "d"}, "spec": spec}
        headers = {"content-type": "application/apply-patch+yaml"}
        return api.patch(path, json=body, headers=headers, params={"fieldManager": "me"})

    assert apply().status_code == 201
    merge = {"content-type": "application/merge-patch+json"}
    assert api.patch(f"{path}/scale", json={"spec": {"replicas": 5}}, headers=merge).json()["spec"] == {"replicas": 5}
    assert apply(replicas=3).json()["spec"]["replicas"] == 3
