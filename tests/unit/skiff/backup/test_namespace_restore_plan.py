"""What a namespace restore creates when there are several PVCs, Services, revisions and ports."""

from typing import Any

from skiff.backup import namespace_restore_plan as plan
from skiff.backup.namespace_restore_plan import CLAIMS, INGRESSES, VOLUMES, SavedObject


def saved(resource: str, name: str, spec: object = None, **metadata: Any) -> SavedObject:
    return SavedObject(resource, {"metadata": {"name": name, "namespace": "ns", **metadata}, "spec": spec or {}})


def test_every_pvc_gets_its_volume_and_only_manual_endpoints_return() -> None:
    expected = [
        *(saved(VOLUMES, name, namespace="") for name in "ab"),
        *(saved(CLAIMS, name, {"volumeName": name}) for name in "ab"),
        saved("configmaps", "settings"),
        saved("services", "manual"),
        saved("services", "web", {"selector": {"app": "web"}}),
        saved("endpoints", "manual"),
    ]
    skipped = [
        saved("endpoints", "web"),
        saved("events", "started"),
        saved("configmaps", "kube-root-ca.crt"),
        saved("secrets", "deleted", deletionTimestamp="2020-01-01T00:00:00Z"),
        saved(CLAIMS, "ephemeral", ownerReferences=[{"kind": "Other"}, {"kind": "Pod", "controller": True}]),
    ]
    assert plan.select([*expected, *skipped], "ns") == expected


def test_a_protected_ingress_precedes_open_ones() -> None:
    protected = saved(INGRESSES, "admin", annotations={"a": "b", "nginx.ingress.kubernetes.io/auth-type": "basic"})
    public = saved(INGRESSES, "shop", annotations={"a": "b"})
    assert plan.select([public, protected], "ns") == [protected, public]


def test_a_workload_with_outdated_pods_keeps_them_and_follows_the_others() -> None:
    owners = [{"kind": "Other", "uid": "web"}, {"kind": "StatefulSet", "uid": "db", "controller": True}]
    revisions = [saved("controllerrevisions.apps", name, ownerReferences=owners) for name in "12"]
    revisions[1].body["revision"] = 2
    pods = [saved("pods", name, ownerReferences=owners, labels={"controller-revision-hash": name}) for name in "12"]
    workloads = [saved("statefulsets.apps", name, uid=name) for name in ("db", "web")]
    selected = plan.select([*workloads, *pods, *revisions], "ns")
    assert [(each.name, each.dependents) for each in selected] == [("web", ()), ("db", (*revisions, pods[0]))]


def test_a_volume_forgets_the_identity_of_its_old_pvc() -> None:
    volume = saved(VOLUMES, "a", {"claimRef": {"name": "data", "uid": "1", "resourceVersion": "2"}}, uid="3")
    volume.body["status"] = {"phase": "Bound"}
    assert plan.manifest_for_restore(volume) == saved(VOLUMES, "a", {"claimRef": {"name": "data"}}).body


def test_a_service_loses_only_what_was_rejected() -> None:
    spec = {"clusterIPs": ["10.0.0.1", "fd00::1"], "ports": [{"nodePort": port} for port in (1, 2, 2)]}
    changes: dict[str, dict[str, Any]] = {
        "spec.ports[1].nodePort: in use": {"ports": [{"nodePort": 1}, {}, {}]},
        "spec.clusterIPs: failed to allocate IP fd00::1: in use": {"clusterIPs": ["10.0.0.1"]},
    }
    for error, change in changes.items():
        assert plan.without_rejected_ips_and_ports({"spec": spec}, error) == {"spec": {**spec, **change}}


def test_no_new_snapshot_is_taken_under_the_name_of_an_old_one() -> None:
    resource = "volumesnapshots.snapshot.storage.k8s.io"
    taken = saved(resource, "taken", {"source": {"persistentVolumeClaimName": "data"}})
    imported = saved(resource, "imported", {"source": {"volumeSnapshotContentName": "content"}})
    assert plan.select([taken, imported], "ns") == [imported]
