"""Ordinary sequences of steps that end as with upstream's controllers. Each ended differently once."""

from __future__ import annotations

import time

from skiff.testing import Cluster


def test_owners_at_another_place(cluster: Cluster) -> None:
    """A Namespace whose owner is in a namespace stays with all in it; a reference into another namespace is a mistake
    that shows at once.
    """
    (owner,) = cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "owner"}})
    cluster.advance_clock(minutes=1)  # the collector has seen it: an owner that nobody has seen is only absent
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["metadata"]["uid"]}
    cluster.apply(
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "owned", "ownerReferences": [reference]}},
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "lost", "namespace": "owned"}},
    )
    cluster.patch("secret/lost", {"metadata": {"ownerReferences": [reference]}}, namespace="owned")
    cluster.wait("secret/lost", "deleted", namespace="owned")
    cluster.delete("configmap/owner")
    cluster.advance_clock(minutes=1)
    owned_namespace = cluster.get("namespace/owned")
    assert owned_namespace is not None
    assert owned_namespace["status"]["phase"] == "Active"
    reported: set[str] = set()
    deadline = time.monotonic() + 30  # events are written in the background
    while reported != {"owned", "lost"} and time.monotonic() < deadline:
        events = cluster.list("events", namespace="")
        reported = {event["involvedObject"]["name"] for event in events if event["type"] != "Normal"}
    assert reported == {"owned", "lost"}


def test_dependents_survive_removal_of_old_owner_version(cluster: Cluster) -> None:
    """References keep the version in which they were written, and the collector hears late that it is gone."""
    new = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    old, name = new | {"name": "v1beta1", "storage": False}, "dbs.example.com"
    spec = {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Db", "plural": "dbs"}}
    head = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": name}}
    cluster.apply({**head, "spec": {**spec, "versions": [new, old]}})
    cluster.advance_clock(seconds=31)
    for secret_name in ("kept", "deleted"):
        owner = cluster.create({"apiVersion": "example.com/v1", "kind": "Db", "metadata": {"name": secret_name}})[
            "metadata"
        ]
        reference = {"apiVersion": "example.com/v1beta1", "kind": "Db", "name": secret_name, "uid": owner["uid"]}
        cluster.create(
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret_name, "ownerReferences": [reference]}}
        )
    cluster.advance_clock(seconds=1)
    cluster.delete("dbs/deleted")
    cluster.advance_clock(seconds=1)
    cluster.patch(f"crd/{name}", {"spec": {"versions": [new]}})
    cluster.advance_clock(seconds=1)
    cluster.patch("secret/kept", {"metadata": {"labels": {"operator": "new"}}})
    cluster.advance_clock(seconds=1)
    cluster.advance_clock(seconds=60)
    assert [secret_name for secret_name in ("kept", "deleted") if cluster.get(f"secret/{secret_name}")] == ["kept"]


def test_a_cluster_has_not_settled_before_garbage_is_collected(cluster: Cluster) -> None:
    """No controller but the collector watches Roles, as with an operator's kinds."""
    kind = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role"}
    for name in "abcde":
        owner = {**kind, "name": name, "uid": cluster.create({**kind, "metadata": {"name": name}})["metadata"]["uid"]}
        cluster.create({**kind, "metadata": {"name": "owned", "ownerReferences": [owner]}})
        cluster.delete(f"role/{name}")
        cluster.advance_clock(seconds=1)
        assert cluster.list("roles") == []
