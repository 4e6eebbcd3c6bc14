"""What a namespace restore creates when there are several PVCs, Services, revisions and ports."""

from typing import Any

import pytest

from skiff.errors import CommandError
from skiff.repository.saved_objects import CLAIMS, INGRESSES, VOLUMES, SavedObject
from skiff.restore.namespace import namespace_restore_plan as plan
from tests.unit.skiff.backup.fakes import persistent_volume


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


@pytest.mark.parametrize(("bound_to", "is_selected"), [("new", True), (None, True), ("former", False)])
def test_a_pvc_does_not_get_the_volume_of_a_former_one_with_its_name(bound_to: str | None, is_selected: bool) -> None:
    volume = saved(VOLUMES, "nfs", {"claimRef": {"namespace": "ns", "name": "data", "uid": bound_to}}, namespace="")
    claim = saved(CLAIMS, "data", {"volumeName": "nfs"}, uid="new")
    assert (volume in plan.select([volume, claim], "ns")) == is_selected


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


def mounting(*claims: str) -> dict[str, Any]:
    return {"volumes": [{"emptyDir": {}}, *({"persistentVolumeClaim": {"claimName": claim}} for claim in claims)]}


def test_a_deleted_pvc_returns_only_if_a_pod_of_its_namespace_still_used_it() -> None:
    deleted = {"deletionTimestamp": "2020-01-01T00:00:00Z"}
    volume = saved(VOLUMES, "pv", namespace="", **deleted)
    claims = [saved(CLAIMS, name, {"volumeName": "pv"}, **deleted) for name in ("used", "elsewhere", "planned")]
    users = [
        saved("pods", "idle"),
        saved("pods", "app", mounting("used")),
        saved("deployments.apps", "app", {"template": {"spec": mounting("planned")}}),
    ]
    others = [saved("pods", "app", mounting("elsewhere"), namespace="other"), saved("secrets", "used", **deleted)]
    assert plan.select([*others, volume, *claims, *users], "ns") == [volume, claims[0], *users]


@pytest.mark.parametrize(("claim", "is_used"), [("shared", True), ("wal-db-1", True), ("wal-web-1", False)])
def test_a_statefulset_uses_the_pvcs_of_its_pods_and_of_its_templates(claim: str, is_used: bool) -> None:
    spec: dict[str, Any] = {"volumeClaimTemplates": [{"metadata": {"name": name}} for name in ("data", "wal")]}
    spec["template"] = {"spec": mounting("shared")}
    assert saved("statefulsets.apps", "db", spec).uses_claim(claim) == is_used
    assert not saved("databases.example.com", "db", spec).uses_claim(claim)


def test_a_pod_forgets_its_node_and_the_deletion_that_had_begun() -> None:
    spec = {"nodeName": "lost", "priority": 1, "ephemeralContainers": [], "containers": []}
    pod = saved("pods", "app", spec, finalizers=["orphan", "example.com/keep", "foregroundDeletion"])
    expected = saved("pods", "app", {"containers": []}, finalizers=["example.com/keep"])
    assert plan.manifest_for_restore(pod) == expected.body


@pytest.mark.parametrize("is_manual", [False, True])
def test_a_job_forgets_a_selector_with_its_old_uid(is_manual: bool) -> None:
    def job(labels: dict[str, str], **spec: object) -> SavedObject:
        spec |= {"manualSelector": is_manual, "template": {"metadata": {"labels": labels}}}
        return saved("jobs.batch", "migrate", spec, labels=labels)

    original = job({"app": "a", "batch.kubernetes.io/controller-uid": "1"}, selector={"matchLabels": {}})
    assert plan.manifest_for_restore(original) == (original if is_manual else job({"app": "a"})).body


@pytest.mark.parametrize(("kind", "has_data"), [("Opaque", True), ("kubernetes.io/service-account-token", False)])
def test_only_a_service_accounts_token_loses_its_data(kind: str, has_data: bool) -> None:
    secret = saved("secrets", "token")
    secret.body.update(type=kind, data={"token": "dG9rZW4="})
    assert ("data" in plan.manifest_for_restore(secret)) == has_data


def test_one_pvc_comes_with_its_own_volume_and_without_its_owner() -> None:
    namespace = saved("namespaces", "ns", namespace="")
    volumes = [SavedObject(VOLUMES, persistent_volume(f"pvc-{name}", f"ns/{name}", "a")) for name in "ab"]
    claims = [
        saved(CLAIMS, name, {"volumeName": f"pvc-{name}"}, ownerReferences=[{}]) for name in ("a", "b", "x", "nfs")
    ]
    objects = [namespace, saved("secrets", "b"), *volumes, saved(VOLUMES, "pvc-nfs", {"nfs": {}}), *claims]
    assert plan.select_claim(objects, "b") == [namespace, volumes[1], saved(CLAIMS, "b", {"volumeName": "pvc-b"})]
    for name in ("x", "nfs", "absent"):
        with pytest.raises(CommandError, match=f"no PVC ns/{name} with a `standard` volume"):
            plan.select_claim(objects, name)


@pytest.mark.parametrize(("name", "expected"), [("", "data"), ("old-data", "old-data")])
def test_a_copy_of_a_pvc_is_bound_to_a_directory_of_its_own(name: str, expected: str) -> None:
    originals = (
        SavedObject(VOLUMES, persistent_volume("pvc-1", "ns/data", "a")),
        saved(CLAIMS, "data", {"volumeName": "pvc-1"}),
    )
    volume, claim = (plan.renamed(original, "ns", "new", name) for original in originals)
    assert volume.name == claim.body["spec"]["volumeName"] != "pvc-1"
    assert (volume.namespace, volume.body["spec"]["local"]["path"]) == ("", f"/a/{volume.name}")
    assert volume.body["spec"]["claimRef"] == claim.body["metadata"] == {"namespace": "new", "name": expected}


def test_a_volume_that_both_would_write_to_is_not_copied() -> None:
    unbound = persistent_volume("pvc-1", "ns/data", "a")
    shared = saved(VOLUMES, "nfs", {"nfs": {}, "claimRef": unbound["spec"].pop("claimRef")})
    for volume in (SavedObject(VOLUMES, unbound), shared):
        with pytest.raises(CommandError, match="both copies would write"):
            plan.renamed(volume, "ns", "new")


@pytest.mark.parametrize(
    ("error", "dropped"),
    [
        ("spec.clusterIPs: failed to allocate IP 10.0.0.1: in use", {"clusterIP", "clusterIPs"}),
        ("failed to allocate requested HealthCheck NodePort 3", {"healthCheckNodePort"}),
        ("spec.healthCheckNodePort: Invalid value", {"healthCheckNodePort"}),
    ],
)
def test_a_service_loses_a_rejected_cluster_ip_or_health_check_port(error: str, dropped: set[str]) -> None:
    spec = {"clusterIP": "10.0.0.1", "clusterIPs": ["10.0.0.1"], "healthCheckNodePort": 3}
    assert spec.keys() - plan.without_rejected_ips_and_ports({"spec": spec}, error)["spec"].keys() == dropped
