"""StorageVersionMigrations: the objects of a resource are written again, and its definition forgets older versions."""

from __future__ import annotations

from typing import Any

from skiff.testing import Cluster

Obj = dict[str, Any]
SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}


def versions(stored: str) -> list[Obj]:
    return [{"name": name, "served": True, "storage": name == stored, "schema": SCHEMA} for name in ("v1", "v2")]


def migration(name: str, resource: str, group: str = "") -> Obj:
    spec = {"resource": {"group": group, "resource": resource}}
    api_version = "storagemigration.k8s.io/v1"
    return {"apiVersion": api_version, "kind": "StorageVersionMigration", "metadata": {"name": name}, "spec": spec}


def conditions(obj: Obj | None) -> dict[str, tuple[str, str]]:
    return {cond["type"]: (cond["status"], cond["message"]) for cond in (obj or {})["status"].get("conditions") or ()}


def test_objects_of_an_old_version(cluster: Cluster) -> None:
    names = {"plural": "widgets", "kind": "Widget"}
    spec = {"group": "example.org", "scope": "Namespaced", "names": names, "versions": versions("v1")}
    crd = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": spec}
    cluster.apply({**crd, "metadata": {"name": "widgets.example.org"}})
    cluster.wait("crd/widgets.example.org", "Established")
    for name in ("a", "b"):
        cluster.create({"apiVersion": "example.org/v1", "kind": "Widget", "metadata": {"name": name}, "size": 1})
    cluster.patch("crd/widgets.example.org", {"spec": {"versions": versions("v2")}})
    cluster.wait_until_idle()

    def revisions() -> set[str]:
        return {item["metadata"]["resourceVersion"] for item in cluster.list("widgets")}

    before = revisions()
    cluster.apply(migration("first", "widgets", "example.org"), migration("second", "widgets", "example.org"))
    cluster.wait("storageversionmigration/first", "Succeeded")
    rewritten = revisions()
    assert not rewritten & before
    finished = cluster.wait(
        "storageversionmigration/second", lambda obj: conditions(obj).get("Running", " ")[0] == "False"
    )
    assert conditions(finished)["Succeeded"] == ("True", "Migration completed")
    assert revisions() == rewritten, "what has the present form is not written again"
    definition = cluster.get("crd/widgets.example.org")
    assert definition is not None
    assert definition["status"]["storedVersions"] == ["v2"]
    assert conditions(definition)["StorageMigrating"][0] == "False"


def test_migration_failures(cluster: Cluster) -> None:
    cluster.apply(migration("lost", "gadgets", "example.org"), migration("fixed", "componentstatuses"))
    cluster.wait("storageversionmigration/fixed", "Failed")
    cluster.wait_until_idle()
    assert set(conditions(cluster.get("storageversionmigration/lost"))) == {"Running"}
    cluster.advance_clock(seconds=70)
    assert conditions(cluster.get("storageversionmigration/lost"))["Failed"] == (
        "True",
        "resource does not exist in discovery",
    )
