"""Adapts imported PersistentVolumes, and finds the directories whose data the user has to copy."""

from collections.abc import Iterable, Iterator
from pathlib import Path, PurePosixPath

import msgspec

from apimachinery import Obj
from component_base.suggested_commands import shell_command
from contracts.local_path_volumes import PROVISIONER, SOURCE_PATH, VOLUME_NAME, node_affinity_for
from contracts.volume_records import RECORD_ANNOTATION, VolumeRecord
from contracts.volumes import PROVISIONED_BY
from kubelet.volumes.local_path_store import ClaimRecord, is_local_path_volume, is_sized_volume
from skiff.cluster_import.objects import ImportPlan, SourceObject, lookup
from skiff.cluster_import.skip_rules import LOCAL_PATH

HOSTNAME = "kubernetes.io/hostname"
RANCHER_PROVISIONER = "rancher.io/local-path"
#: Stands for the directory at which the owner has mounted a `sized` volume of the source.
SIZED_SOURCE = "/mnt/volume"
_K3S_STORAGE = PurePosixPath("/var/lib/rancher/k3s/storage")
_VOLUMES_DIR_HINT = "for another disk, pass --volumes-dir"
#: hostPath volumes below these directories give access to the node, and hold no application data.
_SYSTEM_DIRECTORIES = (
    "/dev", "/proc", "/sys", "/run", "/tmp", "/lib", "/var/run", "/var/log", "/var/lib/kubelet", "/etc/cni",
    "/opt/cni", "/var/lib/cni", "/var/lib/calico", "/var/lib/docker/containers", "/usr/bin", "/usr/sbin", "/usr/lib",
    "/usr/libexec", "/usr/src", "/usr/local/bin", "/usr/share/ca-certificates", "/usr/share/zoneinfo",
)  # fmt: skip
_REMOVABLE_DISKS = "/run/media/"


class DataDirectory(msgspec.Struct, frozen=True):
    """A path on a node at which pods expect existing data."""

    user: str
    #: Empty if the pods may run on any node.
    nodes: list[str]
    source_path: str
    path: str

    def __str__(self) -> str:
        where = f" on {', '.join(self.nodes)}" if self.nodes else ""
        action = self.path if self.path == self.source_path else shell_command("cp -aT", self.source_path, self.path)
        return f"{self.user}{where}: {action}"


def adapt(plan: ImportPlan, renamed: dict[str, str], volumes_directory: Path) -> None:
    """Changes PersistentVolumes, PVCs and StorageClasses. `renamed` maps a node's former name to its new one."""
    replaces_provisioner = LOCAL_PATH in plan.skipped
    for volume in plan.of_kind("PersistentVolume"):
        spec = volume.spec
        if spec["persistentVolumeReclaimPolicy"] != "Retain":
            spec["persistentVolumeReclaimPolicy"] = "Retain"
            plan.changed["The reclaim policy becomes Retain"].append(str(volume))
        for requirement in _node_requirements(spec):
            if renamed.keys() & requirement["values"]:
                requirement["values"] = [renamed.get(name, name) for name in requirement["values"]]
                plan.changed["The node affinity gets the node's new name"].append(str(volume))
        _forget_copies(plan, volume)
        if is_sized_volume(volume.body):
            warning = (
                f"These are in a pool; mount each at {SIZED_SOURCE} to copy it, as docs/sized-volumes.md describes, "
                "and run `skiff up --pool-size` on its new node"
            )
            plan.warnings[warning].append(str(volume))
        is_rancher = replaces_provisioner and volume.annotations.get(PROVISIONED_BY) == RANCHER_PROVISIONER
        if is_rancher and VOLUME_NAME.fullmatch(volume.name) and len(_nodes(spec)) == 1 and _path(spec):
            if (parent := PurePosixPath(_path(spec)).parent) not in (_K3S_STORAGE, volumes_directory):
                warning = f"These volumes move from {parent} to {volumes_directory}; {_VOLUMES_DIR_HINT}"
                plan.warnings[warning].append(f"{volume} ({lookup(spec, 'capacity', 'storage')})")
            _convert_to_standard(volume, volumes_directory)
            plan.changed["local-path volumes get a path in skiff's volumes directory"].append(str(volume))
        elif "hostPath" in spec and "claimRef" in spec:
            old_type = spec["hostPath"].get("type") or ""
            spec["hostPath"]["type"] = old_type.removesuffix("OrCreate") or "Directory"
            if spec["hostPath"]["type"] != old_type:
                plan.changed["The hostPath must exist, so that no pod starts without its data"].append(str(volume))
        elif not spec.keys() & {"hostPath", "local", "csi", "nfs"}:
            plan.warnings["skiff cannot mount these volume types; use a CSI driver"].append(str(volume))
    for storage_class in plan.of_kind("StorageClass"):
        if replaces_provisioner and storage_class.body["provisioner"] == RANCHER_PROVISIONER:
            storage_class.body["provisioner"] = PROVISIONER
            for key, value in (storage_class.body.pop("parameters", None) or {}).items():
                warning = f"These parameters are dropped, and new volumes are in {volumes_directory}"
                plan.warnings[f"{warning}; {_VOLUMES_DIR_HINT}"].append(f"{storage_class}: {key}={value}")
            plan.changed["New volumes come from skiff's provisioner"].append(str(storage_class))
    for claim in plan.of_kind("PersistentVolumeClaim"):
        stale = [name for name in claim.annotations if name.endswith(("io/storage-provisioner", "io/selected-node"))]
        if stale and not claim.spec.get("volumeName"):
            for name in stale:
                del claim.annotations[name]
            plan.changed["Provisioning starts again"].append(str(claim))


def _forget_copies(plan: ImportPlan, volume: SourceObject) -> None:
    """Removes what a skiff cluster has recorded about a volume. The new one has only the copy that the user makes."""
    if volume.annotations.pop(SOURCE_PATH, None):  # the report would tell the user to copy those outdated data
        plan.changed["The source path of an earlier import is removed"].append(str(volume))
    record = VolumeRecord.parse(volume.annotations)
    if volume.annotations.pop(RECORD_ANNOTATION, None) is not None:
        plan.changed["The source's replicas and backups of these volumes no longer count"].append(str(volume))
    if record.hold or record.transfer:
        plan.warnings["These were on hold or in a transfer, so another node may have newer data"].append(str(volume))
    if is_local_path_volume(volume.body) and len(nodes := _nodes(volume.spec)) == 1:
        volume.spec["nodeAffinity"] = node_affinity_for(nodes[0])  # a transfer makes it match no node
    if not volume.annotations:
        volume.metadata.pop("annotations", None)


def _convert_to_standard(volume: SourceObject, volumes_directory: Path) -> None:
    # The data cannot stay in place: k3s-uninstall.sh deletes them, and skiff's backups would not include them.
    spec = volume.spec
    volume.annotations.update({PROVISIONED_BY: PROVISIONER, SOURCE_PATH: _path(spec)})
    spec.pop("hostPath", None)
    spec["local"] = {"path": str(volumes_directory / volume.name)}
    spec["nodeAffinity"] = node_affinity_for(_nodes(spec)[0])


def _path(spec: Obj) -> str:
    return lookup(spec, "local", "path") or lookup(spec, "hostPath", "path") or ""


def _node_requirements(spec: Obj) -> Iterator[Obj]:
    for term in lookup(spec, "nodeAffinity", "required", "nodeSelectorTerms") or ():
        for requirement in (*term.get("matchExpressions", ()), *term.get("matchFields", ())):
            if requirement["key"] in (HOSTNAME, "metadata.name") and requirement["operator"] == "In":
                yield requirement


def _nodes(spec: Obj) -> list[str]:
    return sorted({name for requirement in _node_requirements(spec) for name in requirement["values"]})


def _host_data_paths(pod_spec: Obj) -> Iterator[str]:
    for path in filter(None, map(_path, pod_spec.get("volumes") or ())):
        if path.startswith(_REMOVABLE_DISKS) or not any(map(PurePosixPath(path).is_relative_to, _SYSTEM_DIRECTORIES)):
            yield path


def _has_data(volume: Obj) -> bool:
    """Returns whether a PersistentVolume's data are on one of the source's nodes."""
    return bool(_path(volume["spec"])) or is_sized_volume(volume)


def _is_claimed(volume: Obj) -> bool:
    return "claimRef" in volume["spec"] and lookup(volume, "status", "phase") not in ("Released", "Failed")


def _directory_of(volume: Obj, user: str, volumes_directory: Path) -> DataDirectory:
    spec = volume["spec"]
    source = lookup(volume, "metadata", "annotations", SOURCE_PATH) or _path(spec) or SIZED_SOURCE
    path = str(volumes_directory / volume["metadata"]["name"]) if is_local_path_volume(volume) else _path(spec)
    return DataDirectory(user, _nodes(spec), source, path)


def warn_of_unused_data(plan: ImportPlan, volumes_directory: Path) -> None:
    """Names what `data_directories` leaves out: volumes without a PVC, and hostPaths of workloads without pods."""
    warning = "These paths have no pod or PVC now, so they are not checked, but may hold data; copy them too"
    for volume in plan.of_kind("PersistentVolume"):
        if _has_data(volume.body) and not _is_claimed(volume.body):
            plan.warnings[warning].append(str(_directory_of(volume.body, str(volume), volumes_directory)))
    used = {path for pod in plan.of_kind("Pod") for path in _host_data_paths(pod.spec)}
    for obj in plan.objects.values():
        if not obj.is_custom and not (obj.owners and obj.kind in ("ReplicaSet", "Job")):
            for path in sorted(set(_host_data_paths(obj.template_spec)) - used):
                plan.warnings[warning].append(f"{obj}: {path}")


def data_directories(volumes: Iterable[Obj], pods: Iterable[Obj], volumes_directory: Path) -> list[DataDirectory]:
    """Returns the paths of claimed local and hostPath PersistentVolumes, and of the pods' own hostPath volumes."""
    found: dict[tuple[str, ...], DataDirectory] = {}
    for volume in volumes:
        if _has_data(volume) and _is_claimed(volume):
            directory = _directory_of(volume, f"PVC {ClaimRecord.from_pv(volume)}", volumes_directory)
            found[directory.path, *directory.nodes] = directory
    for pod in pods:
        node = lookup(pod, "spec", "nodeSelector", HOSTNAME)
        nodes = [node] if node else []
        for path in _host_data_paths(pod["spec"]):
            user = f"Pod {pod['metadata']['namespace']}/{pod['metadata']['name']}"
            found.setdefault((path, *nodes), DataDirectory(user, nodes, path, path))
    return list(found.values())
