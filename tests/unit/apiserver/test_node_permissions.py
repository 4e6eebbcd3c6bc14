"""The complete permissions that the node authorizer gives: whatever is not listed here must be denied."""

import pytest

from apiserver.interfaces import User
from tests.unit.apiserver.memory_objects import MemoryObjects
from tests.unit.apiserver.test_authz import NODE, allowed, build

VERBS = ("get", "list", "watch", "create", "update", "patch", "delete", "deletecollection")
SUBRESOURCES = ("", "status", "token", "eviction", "exec", "log", "proxy")
STATUS = "update/status patch/status"
NAMESPACE = "kube-node-lease"


@pytest.fixture
def objects() -> MemoryObjects:
    """Two nodes. Every object that one of them needs has that node's name."""
    objects = MemoryObjects()
    for node in ("n1", "n2"):
        on_node = {"nodeName": node}
        needs = {
            "serviceAccountName": node,
            "resourceClaims": [{"name": "gpu", "resourceClaimName": node}],
            "volumes": [
                {"name": "a", "secret": {"secretName": node}},
                {"name": "b", "configMap": {"name": node}},
                {"name": "c", "persistentVolumeClaim": {"claimName": node}},
            ],
        }
        objects.put("pods", node, NAMESPACE, spec=on_node | needs)
        objects.put("persistentvolumes", node, spec={"claimRef": {"namespace": NAMESPACE, "name": node}})
        objects.put("volumeattachments", node, group="storage.k8s.io", spec=on_node)
        objects.put("resourceslices", node, group="resource.k8s.io", spec=on_node)
        objects.put("podcertificaterequests", node, NAMESPACE, group="certificates.k8s.io", spec=on_node)
    return objects


@pytest.mark.parametrize(
    ("resource", "namespace", "on_any", "on_own", "with_node_selector"),
    [  # NodeRestriction narrows `on_any`.
        ("secrets", NAMESPACE, "", "get list watch", ""),
        ("secrets", "other", "", "", ""),
        ("secrets", "", "", "", ""),
        ("configmaps", NAMESPACE, "", "get list watch", ""),
        ("persistentvolumeclaims", NAMESPACE, "", f"get {STATUS}", ""),
        ("persistentvolumes", "", "", "get", ""),
        ("serviceaccounts", NAMESPACE, "", "get create/token", ""),
        ("nodes", "", f"create update patch {STATUS}", "get list watch", ""),
        ("pods", NAMESPACE, f"create delete create/eviction {STATUS}", "get list watch", "list watch"),
        ("resourceclaims.resource.k8s.io", NAMESPACE, "", "get", ""),
        ("resourceslices.resource.k8s.io", "", "create", "get update patch delete", "list watch deletecollection"),
        ("volumeattachments.storage.k8s.io", "", "", "get", ""),
        ("csinodes.storage.k8s.io", "", "create", "get update patch delete", ""),
        ("podcertificaterequests.certificates.k8s.io", NAMESPACE, "create", "get", "list watch"),
    ],
)
async def test_permissions(
    objects: MemoryObjects, resource: str, namespace: str, on_any: str, on_own: str, with_node_selector: str
) -> None:
    authorizer = build(objects, "Node")
    plural, _, group = resource.partition(".")

    async def granted(user: User = NODE, **target: str) -> set[str]:
        target |= {"group": group, "namespace": namespace}
        return {
            f"{verb}/{subresource}".rstrip("/")
            for verb in VERBS
            for subresource in SUBRESOURCES
            if await allowed(authorizer, user, verb, plural, subresource=subresource, **target)
        }

    assert await granted(name="n1") == {*on_any.split(), *on_own.split()}
    assert await granted(field_selector="spec.nodeName=n1") == {*on_any.split(), *with_node_selector.split()}
    for name in ("n2", "missing"):
        assert await granted(name=name) == set(on_any.split())
    for selector in ("", "spec.nodeName=n2", "spec.nodeName!=n1", "malformed"):
        assert await granted(field_selector=selector) == set(on_any.split())
    for user_name in ("n1", "system:node:"):
        assert not await granted(User(user_name, NODE.groups), name="n1")


async def test_a_node_reaches_only_its_own_health_check_through_the_proxy(objects: MemoryObjects) -> None:
    async def may(verb: str, node: str, endpoint: str) -> bool:
        path = f"/api/v1/nodes/{node}/proxy/{endpoint}"
        return await allowed(build(objects), NODE, verb, "nodes", subresource="proxy", name=node, path=path)

    assert await may("get", "n1", "healthz")
    assert not await may("create", "n1", "healthz")
    assert not await may("get", "n2", "healthz")
    assert not await may("get", "n1", "pods")
