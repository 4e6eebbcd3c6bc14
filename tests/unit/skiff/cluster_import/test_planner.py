"""What `skiff import` detects, skips, changes and compares."""

import asyncio
import copy
import json
from pathlib import Path
from typing import Any

import pytest

from apimachinery import Obj, protobuf
from apimachinery.protobuf import wire
from contracts.local_path_volumes import PROVISIONER, SOURCE_PATH, node_affinity_for
from contracts.sized_volumes import DRIVER
from contracts.volume_records import LastBackup, VolumeRecord
from contracts.volumes import PROVISIONED_BY
from kinds.resources import RESOURCES
from skiff.cluster_import import objects, placement, planner, skip_rules, source_cluster, verification, volumes
from skiff.cluster_import.objects import ImportPlan
from skiff.errors import CommandError
from skiff.node.config import component_processes
from skiff.node.config.settings import ClusterSettings, Layout

Values = dict[bytes, bytes]
POD = {"containers": [{"name": "a", "image": "a"}]}
WORKLOAD = {"template": {"spec": POD}}
CONTROL_PLANE = {"labels": {"node-role.kubernetes.io/control-plane": ""}}
CALICO = {"hostNetwork": True, "serviceAccountName": "a", "containers": [{"name": "a", "image": "calico/node:v3"}]}
VOLUMES = Path("/volumes")


def stored(title: str, metadata: Obj | None = None, **fields: Any) -> Values:
    """Returns the key and value of "Kind namespace/name". The title is also its UID."""
    kind, path = title.split()
    namespace, _, name = path.rpartition("/")
    info = next(info for info in RESOURCES if info.kind == kind)
    metadata = {"name": name, "namespace": namespace, "uid": title, **(metadata or {})}
    body = {"apiVersion": info.api_version, "kind": kind, "metadata": metadata, **fields}
    return {info.key(namespace, name).encode(): json.dumps(body).encode()}


def owned_by(title: str) -> Obj:
    return {"ownerReferences": [{"kind": title.split()[0], "uid": title, "apiVersion": "v1", "name": "owner"}]}


def k3s_addon(name: str) -> Obj:
    return {"annotations": {skip_rules.K3S_OWNER_KIND: "k3s.cattle.io/v1, Kind=Addon", skip_rules.K3S_OWNER_NAME: name}}


def decode(values: Values) -> ImportPlan:
    return asyncio.run(objects.decode(values | stored("Namespace kube-system"), None))


def plan_for(values: Values) -> ImportPlan:
    plan = decode(values)
    planner.adapt(plan, ClusterSettings(node_name="server"), VOLUMES)
    left_out = sum(map(len, (*plan.skipped.values(), *plan.unreadable.values())))
    assert len(plan.objects) + left_out == len(values) + 1, "every key is accounted for"
    return plan


def detect(values: Values) -> Obj:
    plan = decode(values)
    detected = source_cluster.detect_settings(plan, source_cluster.describe(plan), values)
    return {name: setting.value for name, setting in detected.items()}


def test_settings_come_from_the_flags_and_defaults_of_k3s() -> None:
    arguments = json.dumps(["server", "--cluster-cidr", "10.8.0.0/16", "--cluster-domain=home"])
    values = stored("Node a", {**CONTROL_PLANE, "annotations": {"k3s.io/node-args": arguments}})
    assert detect(values) == {"service_cidr": "10.43.0.0/16", "pod_cidr": "10.8.0.0/16", "cluster_domain": "home"}


def test_older_releases_have_the_service_cidr_in_the_allocator() -> None:
    value = protobuf.wrap_in_envelope("v1", "RangeAllocation", wire.encode_bytes_field(2, b"10.96.0.0/12"))
    assert detect({b"/registry/ranges/serviceips": value}) == {"service_cidr": "10.96.0.0/12"}


def calico_binding() -> Values:
    subject = {"kind": "ServiceAccount", "namespace": "calico", "name": "a"}
    return stored("ClusterRoleBinding calico", subjects=[subject], roleRef={"kind": "ClusterRole", "name": "calico"})


def static_pod(node: str) -> Values:
    container = {"name": "a", "image": "a", "command": ["a", "--cluster-cidr=10.8.0.0/16"]}
    spec = {"nodeName": node, "containers": [container]}
    return stored("Pod kube-system/a", {"labels": {"tier": "control-plane"}}, spec=spec)


def test_settings_come_from_control_plane_nodes_and_their_static_pods() -> None:
    plan = decode(stored("Node a", CONTROL_PLANE, spec={"podCIDRs": ["10.8.0.0/25"]}) | static_pod("a"))
    assert source_cluster.detect_settings(plan, source_cluster.describe(plan), {}) == {
        "pod_cidr": ("10.8.0.0/16", "the control plane's --cluster-cidr"),
        "node_cidr_mask": (25, "Node a"),
    }


@pytest.mark.parametrize("server", [{}, stored("Node z", CONTROL_PLANE)])
@pytest.mark.parametrize(
    "untrusted",
    [
        stored("DaemonSet tenant/a", spec={"template": {"spec": CALICO}}, status={"currentNumberScheduled": 1}),
        stored("Pod tenant/a", spec=CALICO),
        stored("Pod calico/a", {"annotations": {"kubernetes.io/config.mirror": ""}}, spec=CALICO),
        stored("Node b") | static_pod("b"),
        stored("Node b", spec={"podCIDRs": ["10.8.0.0/30"]}),
        stored("Node b", {"annotations": {"k3s.io/node-args": '["--cluster-domain=other"]'}}),
    ],
)
def test_tenants_and_workers_determine_no_settings(server: Values, untrusted: Values) -> None:
    assert detect(untrusted | server | calico_binding()) == {}


def test_an_unconfirmed_cni_plugin_is_named_in_a_warning() -> None:
    plan = decode(stored("DaemonSet calico/a", spec={"template": {"spec": CALICO}}))
    source_cluster.detect_settings(plan, source_cluster.describe(plan), {})
    assert [names for text, names in plan.warnings.items() if "--disable" in text] == [["DaemonSet calico/a"]]


@pytest.mark.parametrize(("host_network", "pods"), [(True, 1), (True, 0), (False, 1)])
def test_only_a_cni_plugin_that_ran_disables_ours(host_network: bool, pods: int) -> None:
    values = calico_binding() | (stored("Pod calico/a", spec=CALICO | {"hostNetwork": host_network}) if pods else {})
    assert detect(values) == ({"disabled_addons": ("cni", "network-policy")} if host_network and pods else {})


def test_annotations_of_workers_determine_no_settings() -> None:
    server = stored("Node a", {"labels": {"node-role.kubernetes.io/control-plane": ""}})
    worker = stored("Node b", {"annotations": {"k3s.io/node-args": '["--cluster-domain=other"]'}})
    assert detect(server | worker) == {}


def test_each_import_has_its_own_cluster_id() -> None:
    plans = [plan_for(stored("ConfigMap a/b", owned_by("Namespace kube-system"))) for _ in range(2)]
    ids = [plan.lookup("Namespace kube-system", "metadata", "uid") for plan in plans]
    assert ids[0] != ids[1]
    assert [plan.objects["ConfigMap a/b"].owners[0]["uid"] for plan in plans] == ids


def test_the_label_of_default_roles_exempts_no_other_kind_from_the_comparison() -> None:
    plan = decode(stored("ConfigMap a/b", {"labels": {"kubernetes.io/bootstrapping": "rbac-defaults"}}))
    obj = plan.objects["ConfigMap a/b"]
    assert verification.differences(plan, obj, obj.body | {"metadata": obj.metadata | {"labels": {}}})


def test_the_replaced_node_must_be_unambiguous() -> None:
    plan = decode(stored("Node a") | stored("Node b"))
    assert source_cluster.choose_node_name(plan, "b") == "b"
    with pytest.raises(CommandError, match="--node-name"):
        source_cluster.choose_node_name(plan, "c")


def test_bundled_components_are_skipped_with_their_dependents_but_not_their_namesakes() -> None:
    skipped = (
        stored("Deployment kube-system/coredns", spec=WORKLOAD)
        | stored("ReplicaSet kube-system/a", owned_by("Deployment kube-system/coredns"), spec=WORKLOAD)
        | stored("Pod kube-system/a", owned_by("ReplicaSet kube-system/a"), spec=POD)
        | stored("DaemonSet kube-flannel/kube-flannel-ds", spec=WORKLOAD)
        | stored("APIService v1beta1.metrics.k8s.io", k3s_addon("metrics-apiservice"), spec={})
        | stored("CustomResourceDefinition a.b.io", {"deletionTimestamp": "2026-01-01T00:00:00Z"}, spec={"names": {}})
        | stored("Secret kube-system/bootstrap-token-abcdef")
        | {b"/registry/podsecuritypolicy/old": b"k8s\0", b"/registry/example.com/orphans/a": b"{}", b"/other": b""}
    )
    kept = (
        stored("Deployment home/coredns", spec=WORKLOAD)
        | stored("ConfigMap kube-system/coredns-custom")
        | stored("ServiceAccount kube-system/mine", k3s_addon("rolebindings"))
        | stored("Service home/nas", spec={"clusterIP": "None"})
        | stored("Endpoints home/nas")
    )
    assert plan_for(skipped | kept).objects.keys() == decode(kept).objects.keys()


def test_unreadable_objects_are_named() -> None:
    plan = plan_for({b"/registry/secrets/a/b": b"k8s:enc:aescbc:v1:key:x"} | stored("ConfigMap a/b", future=1))
    reasons = {keys[0]: reason for reason, keys in plan.unreadable.items()}
    assert "--encryption-provider-config" in reasons["/registry/secrets/a/b"]
    assert 'unknown field "future"' in reasons["/registry/configmaps/a/b"]


def test_running_pods_are_rescheduled_but_finished_ones_do_not_run_again() -> None:
    spec = {**POD, "nodeName": "agent"}
    plan = plan_for(
        stored("Pod a/running", spec=spec, status={"phase": "Running", "podIP": "10.42.0.5"})
        | stored("Pod a/done", spec=spec, status={"phase": "Succeeded"})
        | stored("Pod a/daemon", owned_by("DaemonSet a/b"), spec=spec)
        | stored("Pod a/data", spec={**spec, "volumes": [{"name": "a", "hostPath": {"path": "/srv"}}]})
    )
    assert plan.lookup("Pod a/running", "status") == {"phase": "Pending"}
    assert plan.lookup("Pod a/running", "spec", "nodeName") is None
    assert plan.lookup("Pod a/done", "status", "phase") == "Succeeded"
    assert "Pod a/daemon" not in plan.objects
    (directory,) = volumes.data_directories([], (pod.body for pod in plan.of_kind("Pod")), VOLUMES)
    assert str(directory) == "Pod a/data on agent: /srv"


def local_path_volume(**metadata: Any) -> Values:
    spec = {
        "capacity": {"storage": "1Gi"},
        "claimRef": {"namespace": "a", "name": "data"},
        "persistentVolumeReclaimPolicy": "Delete",
        "hostPath": {"path": "/old", "type": "DirectoryOrCreate"},
        "nodeAffinity": node_affinity_for("pi"),
    }
    annotations = {"pv.kubernetes.io/provisioned-by": "rancher.io/local-path"}
    return stored("PersistentVolume pvc-1", {"annotations": annotations, **metadata}, spec=spec)


def test_a_volume_of_another_node_is_retained_and_waits_for_its_data() -> None:
    plan = plan_for(stored("Node server") | stored("Node pi") | local_path_volume(**owned_by("Node pi")))
    (volume,) = plan.of_kind("PersistentVolume")
    assert not volume.owners
    assert volume.spec["persistentVolumeReclaimPolicy"] == "Retain"
    assert volume.spec["hostPath"]["type"] == "Directory"
    assert volume.spec["nodeAffinity"] == node_affinity_for("pi")


def test_a_k3s_volume_becomes_a_standard_volume_of_the_renamed_node() -> None:
    provisioner = stored("Deployment kube-system/local-path-provisioner", k3s_addon("local-storage"), spec=WORKLOAD)
    plan = plan_for(stored("Node pi", {"finalizers": ["wrangler.cattle.io/node"]}) | local_path_volume() | provisioner)
    (directory,) = volumes.data_directories([plan.lookup("PersistentVolume pvc-1")], [], VOLUMES)
    assert str(directory) == "PVC a/data on server: cp -aT /old /volumes/pvc-1"
    assert plan.objects["Node server"].key == "/registry/minions/server"
    assert "finalizers" not in plan.objects["Node server"].metadata


def test_the_data_of_a_sized_volume_are_named() -> None:
    spec = {"claimRef": {"namespace": "a", "name": "data"}, "nodeAffinity": node_affinity_for("server")}
    spec |= {"csi": {"driver": DRIVER, "volumeHandle": "pvc-1"}, "capacity": {"storage": "1Gi"}}
    volume = stored("PersistentVolume pvc-1", {"annotations": {PROVISIONED_BY: DRIVER}}, spec=spec)
    plan = plan_for(stored("Node server") | volume)
    (directory,) = volumes.data_directories([plan.lookup("PersistentVolume pvc-1")], [], VOLUMES)
    assert str(directory) == "PVC a/data on server: cp -aT /mnt/volume /volumes/pvc-1"
    assert any("--pool-size" in warning for warning in plan.warnings)


def test_services_lose_only_stale_finalizers_and_reserved_addresses() -> None:
    finalizers = ["service.kubernetes.io/load-balancer-cleanup", "example.com/mine"]
    plan = plan_for(stored("Service a/b", {"finalizers": finalizers}, spec={"clusterIP": "10.96.0.10"}))
    assert plan.lookup("Service a/b", "metadata", "finalizers") == ["example.com/mine"]
    assert plan.lookup("Service a/b", "spec", "clusterIP") == "10.96.0.2"
    with pytest.raises(CommandError, match="--service-cidr"):
        plan_for(stored("Service a/b", spec={"clusterIP": "10.43.0.5"}))


def test_the_comparison_allows_only_what_the_schema_demands() -> None:
    properties = {"size": {"type": "integer"}, "colour": {"type": "string", "default": "red"}}
    schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": properties}}}
    spec = {"names": {"kind": "Node"}, "versions": [{"name": "v1", "schema": {"openAPIV3Schema": schema}}]}
    body: Obj = {"apiVersion": "a.io/v1", "kind": "Node", "metadata": {"name": "a"}, "spec": {"size": 3, "old": 1}}
    plan = plan_for(
        stored("CustomResourceDefinition nodes.a.io", spec=spec)
        | {b"/registry/a.io/nodes/a": json.dumps(body).encode()}
        | stored("Secret a/b", data={"key": "YQ=="})
    )

    def differences(title: str, **changes: Any) -> list[str]:
        obj = plan.objects[title]
        return verification.differences(plan, obj, copy.deepcopy(obj.body) | changes)

    assert differences("Node.a.io a", spec={"size": 3, "colour": "red"}) == []
    assert differences("Node.a.io a", spec={"added": 1}) == [".spec.added", ".spec.size"]
    assert differences("Node.a.io a", metadata={"resourceVersion": "2"}) == [".metadata.name"]
    assert differences("Secret a/b", data={}) == [".data.key"]


def test_a_pending_import_runs_only_the_api(tmp_path: Path) -> None:
    node = ClusterSettings(node_name="a", node_ip="192.0.2.1", import_pending=True)
    assert [process.name for process in component_processes.processes(node, Layout.of(tmp_path))] == [
        "etcd",
        "apiserver",
    ]


def test_namespaces_that_lose_the_default_pod_security_level_are_named() -> None:
    values = stored("Namespace a") | stored(
        "Namespace b", {"labels": {"pod-security.kubernetes.io/enforce": "baseline"}}
    )
    assert not any("Pod Security" in text for text in plan_for(values).warnings)
    values |= stored("ConfigMap kube-system/skiff-settings", data={"profile": "hardened"})
    assert [names for text, names in plan_for(values).warnings.items() if "Pod Security" in text] == [["Namespace a"]]


def requiring(key: str, *values: str) -> Obj:
    term = {"matchExpressions": [{"key": key, "operator": "In", "values": values}]}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    return {"template": {"spec": POD | {"affinity": {"nodeAffinity": required}}}}


def test_labels_are_kept_or_the_workloads_that_need_them_are_named() -> None:
    kept = {"kubernetes.io/role": "worker", "node.kubernetes.io/zigbee": "true"}
    kept |= dict.fromkeys(source_cluster.CONTROL_PLANE_ROLES, "true")
    labels = kept | {volumes.HOSTNAME: "old", "node.kubernetes.io/instance-type": "k3s"}
    stopped = {"taints": [{"key": "node.kubernetes.io/unreachable", "effect": "NoSchedule"}]}
    plan = plan_for(
        stored("Node old", {"labels": labels}, spec=stopped)
        | stored("DaemonSet a/kept", spec={"template": {"spec": POD | {"nodeSelector": kept}}})
        | stored("DaemonSet a/nowhere", spec=requiring("gpu", "true"))
        | stored("Deployment a/host", spec=requiring(volumes.HOSTNAME, "old"))
        | stored("StatefulSet a/name", spec={"template": {"spec": POD | {"nodeName": "old"}}})
        | stored("CronJob a/type", spec={"jobTemplate": {"spec": requiring("node.kubernetes.io/instance-type", "k3s")}})
    )
    assert plan.objects["Node server"].labels.items() >= kept.items()
    assert sorted(plan.warnings[placement.NO_NODE]) == [
        "CronJob a/type: on node old, label node.kubernetes.io/instance-type is dropped",
        "Deployment a/host: on node old, label kubernetes.io/hostname becomes 'server'",
        "StatefulSet a/name: on node old, the name becomes server",
    ]


def test_workloads_of_other_nodes_and_lost_taints_are_named() -> None:
    taint = {"key": source_cluster.CONTROL_PLANE_ROLES[0], "effect": "NoSchedule"}
    plan = plan_for(
        stored("Node server", CONTROL_PLANE, spec={"taints": [taint]})
        | stored("Node worker", {"labels": {"disk": "ssd"}})
        | stored("Deployment a/db", spec=requiring("disk", "ssd"))
        | stored("DaemonSet a/agent", spec=WORKLOAD)
    )
    assert plan.warnings[placement.OTHER_NODES] == ["Deployment a/db: worker"]
    assert plan.warnings[placement.MORE_NODES] == ["DaemonSet a/agent: server"]


def test_each_setting_is_imported_or_named() -> None:
    arguments = ["server", "--disable-network-policy", "--default-local-storage-path", "/mnt", "--new-flag=password"]
    values = (
        stored("Node a", {**CONTROL_PLANE, "annotations": {"k3s.io/node-args": json.dumps(arguments), "rack": "1"}})
        | stored("Deployment kube-system/local-path-provisioner", k3s_addon("local-storage"), spec=WORKLOAD)
        | stored("StorageClass big", provisioner=volumes.RANCHER_PROVISIONER, parameters={"nodePath": "/mnt/big"})
        | stored("ConfigMap kube-system/coredns-custom", data={"a.override": "log", "b.override": "template ANY"})
    )
    assert detect(values)["disabled_addons"] == ("network-policy",)
    warnings = str(plan_for(values).warnings)
    for text in (
        "storage-path (use --volumes-dir)",
        "--new-flag",
        "annotation rack",
        "nodePath=/mnt/big",
        "b.override",
    ):
        assert text in warnings
    assert "password" not in warnings


def test_a_volume_of_skiff_loses_what_describes_its_former_copies() -> None:
    record = VolumeRecord(generation=2, transfer="a/b/1", stopped=True, backup=LastBackup(1, "consistent", 1))
    annotations = {PROVISIONED_BY: PROVISIONER, SOURCE_PATH: "/before-the-first-import", **record.annotations()}
    spec = {"claimRef": {"namespace": "a", "name": "data"}, "local": {"path": "/current"}, "capacity": {"storage": "1"}}
    affinity = node_affinity_for("pi")
    affinity["required"]["nodeSelectorTerms"][0]["matchExpressions"].append({"key": "stopped", "operator": "Exists"})
    volume = stored("PersistentVolume pvc-1", {"annotations": annotations}, spec=spec | {"nodeAffinity": affinity})
    plan = plan_for(stored("Node pi") | volume)
    (imported,) = plan.of_kind("PersistentVolume")
    assert VolumeRecord.parse(imported.annotations) == VolumeRecord()
    assert imported.spec["nodeAffinity"] == node_affinity_for("server")
    assert volumes.data_directories([imported.body], [], VOLUMES)[0].source_path == "/current"
    assert "may have newer data" in str(plan.warnings)


@pytest.mark.parametrize("kind", ["VolumeTransfer", "ClusterBackup"])
def test_storage_operations_of_the_source_do_not_count_or_continue(kind: str) -> None:
    plural, group = f"{kind.lower()}s", "storage.skiff.dev"
    crd = stored(f"CustomResourceDefinition {plural}.{group}", spec={"names": {}, "versions": [{"name": "v1"}]})
    body = {"apiVersion": f"{group}/v1", "kind": kind, "metadata": {"name": "a"}}
    plan = plan_for(crd | {f"/registry/{group}/{plural}/a".encode(): json.dumps(body).encode()})
    assert list(plan.skipped.values()) == [[f"{kind}.{group} a"]]


def test_volumes_follow_a_hostname_label_that_differs_from_the_node_name() -> None:
    plan = plan_for(stored("Node server", {"labels": {volumes.HOSTNAME: "pi"}}) | local_path_volume())
    assert plan.lookup("PersistentVolume pvc-1", "spec", "nodeAffinity") == node_affinity_for("server")


def test_data_that_no_pod_uses_now_are_named() -> None:
    def mounting(path: str) -> Obj:
        return POD | {"volumes": [{"name": "a", "hostPath": {"path": path}}]}

    released = {"claimRef": {"namespace": "a", "name": "gone"}, "local": {"path": "/kept"}}
    plan = plan_for(
        stored("Deployment a/stopped", spec={"replicas": 0, "template": {"spec": mounting("/usr/share/app")}})
        | stored("CronJob a/nightly", spec={"jobTemplate": {"spec": {"template": {"spec": mounting("/run/media/a")}}}})
        | stored("DaemonSet a/agent", spec={"template": {"spec": mounting("/proc")}})
        | stored("Deployment a/running", spec={"template": {"spec": mounting("/srv")}})
        | stored("Pod a/running", spec=mounting("/srv"))
        | stored("PersistentVolume old", spec=released, status={"phase": "Released"})
        | local_path_volume()
    )
    assert [sorted(names) for text, names in plan.warnings.items() if "may hold data" in text] == [
        ["CronJob a/nightly: /run/media/a", "Deployment a/stopped: /usr/share/app", "PersistentVolume old: /kept"]
    ]
