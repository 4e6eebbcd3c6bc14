"""Edits of manifests and charts: removed fields go, and the result is that of `kubectl apply`."""

import json
from typing import Any

import pytest

from apimachinery import Obj
from apimachinery.patch.last_applied import ANNOTATION
from kubeclient.rest import APPLY_PATCH, MERGE_PATCH
from skiff.manifests import inventory
from tests.integration.simcluster import test_manifests_directory
from tests.integration.simcluster.test_manifests_directory import CRD, Node

node = test_manifests_directory.node

DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
APP = f"{DEPLOYMENTS}/app"
PRIVILEGED = {"privileged": True}
FROM_FIELD = {"name": "A", "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.name"}}}


def resource(kind: str, api_version: str = "v1", **fields: Any) -> Obj:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": "app"}} | fields


def deployment(spec: Obj | None = None, pod: Obj | None = None, **container: Any) -> Obj:
    pod = {"containers": [{"name": "a", "image": "a"} | container]} | (pod or {})
    template = {"metadata": {"labels": {"a": "a"}}, "spec": pod}
    common = {"paused": True, "selector": {"matchLabels": {"a": "a"}}, "template": template}
    return resource("Deployment", "apps/v1", spec=common | (spec or {}))


def env(*entries: str) -> list[Obj]:
    return [dict(zip(("name", "value"), entry.split("="), strict=True)) for entry in entries]


async def apply(node: Node, obj: Obj) -> None:
    node.write("app.json", json.dumps(obj))
    assert await node.apply() == []


async def live_container(node: Node) -> Any:
    return (await node.client.get(APP))["spec"]["template"]["spec"]["containers"][0]


@pytest.mark.parametrize("origin", ["create", "server-side apply", "earlier skiff"])
async def test_fields_removed_from_the_file_leave_an_adopted_object(node: Node, origin: str) -> None:
    existing = deployment(securityContext=PRIVILEGED, env=env("A=1", "B=1", "OTHER=1"), workingDir="/other")
    existing["metadata"]["labels"] = {"own": "a", "other": "a"}
    if origin == "server-side apply":
        node.cluster.apply(existing)
    else:
        await node.client.create(DEPLOYMENTS, existing)
    first = deployment(securityContext=PRIVILEGED, env=env("A=1", "B=1"))
    first["metadata"]["labels"] = {"own": "a"}
    if origin == "earlier skiff":
        await node.client.patch(APP, first, APPLY_PATCH, {"fieldManager": "skiff-manifests"})
    else:
        await apply(node, first)
    assert (await node.client.get(APP))["metadata"]["generation"] == 1
    node.write("app.json", json.dumps(deployment(image="")))
    assert "image: Required" in (await node.apply())[0]
    await apply(node, deployment(env=[FROM_FIELD]))
    container = await live_container(node)
    assert "securityContext" not in container
    assert (container["env"], container["workingDir"]) == ([FROM_FIELD, *env("OTHER=1")], "/other")
    assert (await node.client.get(APP))["metadata"]["labels"] == {"other": "a"}


async def test_adoption_removes_only_the_fields_of_last_applied_and_only_once(node: Node) -> None:
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 7, "maxUnavailable": 0}}
    existing = deployment({"strategy": strategy}, env=env("A=1", "B=1", "OTHER=1"))
    existing["metadata"]["annotations"] = {ANNOTATION: json.dumps(deployment(env=env("A=1", "B=1")))}
    await node.client.create(DEPLOYMENTS, existing)
    await apply(node, deployment({"strategy": {"type": "RollingUpdate"}}, env=env("A=1")))
    assert (await live_container(node))["env"] == env("A=1", "OTHER=1")
    assert (await node.client.get(APP))["spec"]["strategy"] == strategy
    await node.client.patch(APP, deployment(env=env("B=2")))
    await apply(node, deployment(env=env("A=2")))
    assert env("B=2")[0] in (await live_container(node))["env"]


async def test_a_removed_field_goes_after_an_edit_but_an_autoscaler_keeps_replicas(node: Node) -> None:
    await apply(node, deployment({"replicas": 2}, workingDir="/private"))
    assert "/private" not in str(await inventory.update(node.client))
    await node.client.patch(APP, deployment(workingDir="/edited"))
    await node.client.patch(f"{APP}/scale", {"spec": {"replicas": 5}}, MERGE_PATCH, {"fieldManager": "autoscaler"})
    await apply(node, deployment())
    assert "workingDir" not in await live_container(node)
    assert (await node.client.get(APP))["spec"]["replicas"] == 5


async def test_a_custom_resource_keeps_the_metadata_of_others(node: Node) -> None:
    node.cluster.apply(CRD)
    boats = "/apis/example.com/v1/namespaces/default/boats"
    boat = resource("Boat", "example.com/v1")
    metadata = {"name": "app", "finalizers": ["a.io/own", "a.io/other"], "labels": {"own": "a", "other": "a"}}
    await node.client.create(boats, boat | {"metadata": metadata})
    await apply(node, boat | {"metadata": {"name": "app", "finalizers": ["a.io/own"], "labels": {"own": "a"}}})
    await apply(node, boat)
    metadata = (await node.client.get(f"{boats}/app"))["metadata"]
    assert (metadata["finalizers"], metadata["labels"]) == (["a.io/other"], {"other": "a"})
