"""Decides which objects of a backup are created to restore a namespace, in which order and in which form. Pure."""

import copy
import re
import uuid
from collections.abc import Collection, Sequence
from pathlib import Path

from apimachinery import Obj
from contracts.local_path_volumes import node_affinity_for
from contracts.rollbacks import ROLLBACK_QUOTA
from contracts.volume_records import RECORD_ANNOTATION, VolumeRecord
from kubelet.volumes.local_path_store import is_local_path_volume, is_sized_volume, volume_source
from skiff.errors import CommandError
from skiff.operations import inventory
from skiff.repository.saved_objects import (
    CLAIMS,
    CRDS,
    DATA_RESOURCES,
    VOLUMES,
    SavedObject,
)
from skiff.restore.namespace import workload_state

#: Marks an object whose owner references are still to be restored.
OWNERS_PENDING = "backup.skiff.dev/owners-pending"
#: Marks a Namespace that a restore has created, and not yet given its credentials and grants. The value has the ID
#: of the backup, so that only a repetition of that restore continues. Once a run has ended, further lines have the
#: RESOURCE/NAME of those that it could not create, and the mark holds only for these.
CREATED_BY_RESTORE = "backup.skiff.dev/created-by-restore"
_TRANSIENT = {"events", "leases.coordination.k8s.io", "podcertificaterequests.certificates.k8s.io"}
#: Their controllers create them again, except for what `workload_state` selects.
_DERIVED = {
    "pods", "replicasets.apps", "controllerrevisions.apps", "jobs.batch", "endpointslices.discovery.k8s.io",
    "resourceclaims.resource.k8s.io",
}  # fmt: skip
#: What follows the restrictions, before all other resources.
_PREREQUISITES = "roles.rbac.authorization.k8s.io", "rolebindings.rbac.authorization.k8s.io", "services"
_JOB_UID_LABELS = "controller-uid", "batch.kubernetes.io/controller-uid"
#: With these, a Service gets or shares a particular IP address or DNS name.
_ADDRESS_ANNOTATION = re.compile(
    r".*/(loadBalancerIPs|allow-shared-ip)|lbipam\.cilium\.io/.*|external-dns\..*/(internal-)?hostname"
    r"|load-balancer\.skiff\.dev/(node|preferred-ips)"
)
_STALE_ANNOTATIONS = (
    "pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller", "volume.kubernetes.io/selected-node",
    "kubernetes.io/service-account.uid",
)  # fmt: skip


def select(objects: Sequence[SavedObject], namespace: str) -> list[SavedObject]:
    """Returns the namespace and its objects with their CRDs and PersistentVolumes, in the order of creation."""
    live = [saved for saved in objects if not _was_ending(saved, objects)]
    namespaced = [saved for saved in live if saved.body["metadata"].get("namespace") == namespace]
    services_with_selector = {
        saved.name for saved in namespaced if saved.resource == "services" and saved.body["spec"].get("selector")
    }
    controlled: dict[str, list[SavedObject]] = {}
    for saved in namespaced:
        for owner in saved.body["metadata"].get("ownerReferences") or ():
            if owner.get("controller"):
                controlled.setdefault(owner.get("uid", ""), []).append(saved)
    namespaced = [
        _with_dependents(saved, controlled.get(saved.body["metadata"].get("uid"), ()))
        for saved in namespaced
        if not _is_skipped(saved, services_with_selector)
    ]
    needed = {("namespaces", namespace), *((CRDS, saved.resource) for saved in namespaced)}
    claims = [saved for saved in namespaced if saved.resource == CLAIMS]
    needed |= {(VOLUMES, claim.body["spec"].get("volumeName")) for claim in claims}
    claim_uids = {claim.body["metadata"].get("uid") for claim in claims}
    required = (saved for saved in live if (saved.resource, saved.name) in needed)
    selected = [*(saved for saved in required if not _is_foreign_volume(saved, namespace, claim_uids)), *namespaced]
    return sorted(selected, key=_creation_order)


def _was_ending(saved: SavedObject, objects: Sequence[SavedObject]) -> bool:
    """A deleted PVC or PersistentVolume lasts as long as it is used, and that mistake is when people take a backup."""
    if not saved.body["metadata"].get("deletionTimestamp") or saved.resource == VOLUMES:
        return False
    pods = (pod for pod in objects if pod.resource == "pods" and pod.namespace == saved.namespace)
    return saved.resource != CLAIMS or not any(pod.uses_claim(saved.name) for pod in pods)


def _with_dependents(owner: SavedObject, controlled: Sequence[SavedObject]) -> SavedObject:
    revisions = [saved.body for saved in controlled if saved.resource == "controllerrevisions.apps"]
    dependents = [
        saved
        for resource in workload_state.DEPENDENTS.get(owner.resource, ())
        for saved in sorted(controlled, key=lambda saved: saved.body["metadata"].get("creationTimestamp", ""))
        if saved.resource == resource and not workload_state.is_finished(resource, saved.body)
        if resource != "pods" or workload_state.is_outdated(saved.body, revisions)
    ]
    return SavedObject(owner.resource, owner.body, tuple(dependents))


def _creation_order(saved: SavedObject) -> tuple[int, ...]:
    first = _PREREQUISITES if saved.needs_restrictions else DATA_RESOURCES
    rank = first.index(saved.resource) if saved.resource in first else len(first)
    # Such pods must become ready, for which they may need the other workloads.
    has_pods = any(dependent.resource == "pods" for dependent in saved.dependents)
    # A workload with a wider selector would adopt the dependents of this one.
    labels = saved.body["spec"].get("selector", {}).get("matchLabels", ()) if saved.dependents else ()
    return saved.needs_restrictions, saved.is_open_ingress, rank, has_pods, -len(labels)


def _is_foreign_volume(saved: SavedObject, namespace: str, claim_uids: Collection[str]) -> bool:
    """Returns whether this is the PersistentVolume of another namespace, or of a PVC that is not restored.

    A pending PVC can name any volume, also one that a former owner of the namespace's name has left behind.
    """
    claim = saved.body["spec"].get("claimRef") if saved.resource == VOLUMES else None
    if claim is None:
        return False
    if claim.get("uid") and claim["uid"] not in claim_uids:
        return True
    return claim.get("namespace") != namespace


def _is_skipped(saved: SavedObject, services_with_selector: set[str]) -> bool:
    metadata = saved.body["metadata"]
    controllers = [owner["kind"] for owner in metadata.get("ownerReferences") or () if owner.get("controller")]
    if saved.resource in _TRANSIENT or (saved.resource in _DERIVED and controllers):
        return True
    match saved.resource:
        case "endpoints":
            return saved.name in services_with_selector
        case "configmaps":
            return saved.name == "kube-root-ca.crt"
        case "persistentvolumeclaims":
            return saved.is_ephemeral_claim
        case "resourcequotas":
            return saved.name == ROLLBACK_QUOTA
        case "volumesnapshots.snapshot.storage.k8s.io":  # it would take a new snapshot, and pass it off as the old one
            return "persistentVolumeClaimName" in saved.body["spec"].get("source", {})
    return workload_state.is_finished(saved.resource, saved.body)


def manifest_for_restore(saved: SavedObject) -> Obj:
    """Returns the object without status and server-assigned fields.

    Owner references are added once the new UIDs are known.
    """
    body = saved.copy().body
    body.pop("status", None)
    preserved_fields = "name", "namespace", "labels", "annotations", "finalizers", "managedFields"
    metadata = body["metadata"] = {
        field: value for field, value in body["metadata"].items() if field in preserved_fields
    }
    if "finalizers" in metadata:  # a deletion has added these
        metadata["finalizers"] = [
            name for name in metadata["finalizers"] if name not in ("orphan", "foregroundDeletion")
        ]
    _drop(metadata.get("annotations"), _STALE_ANNOTATIONS)
    spec = body.get("spec") or {}
    match saved.resource:
        case "persistentvolumes":
            _drop(spec.get("claimRef"), ("uid", "resourceVersion"))
            if RECORD_ANNOTATION in (annotations := metadata.get("annotations") or {}):
                record = VolumeRecord.parse(annotations)
                annotations |= VolumeRecord(record.generation, history=record.history).annotations()
                spec["nodeAffinity"] = node_affinity_for(inventory.volume_node_name(body))
        case "pods":
            _drop(spec, ("nodeName", "priority", "ephemeralContainers"))
        case "jobs.batch" if not spec.get("manualSelector"):
            spec.pop("selector", None)
            _drop(metadata.get("labels"), _JOB_UID_LABELS)
            _drop(spec["template"]["metadata"].get("labels"), _JOB_UID_LABELS)
        case "secrets" if body.get("type") == "kubernetes.io/service-account-token":
            body.pop("data", None)  # the token names the ServiceAccount's old UID
    return body


def select_claim(objects: Sequence[SavedObject], name: str) -> list[SavedObject]:
    """Reduces the result of `select` to the namespace, one PVC and its volume. Raises CommandError."""
    claim = next((saved for saved in objects if (saved.resource, saved.name) == (CLAIMS, name)), None)
    wanted = VOLUMES, claim.body["spec"].get("volumeName") if claim else None
    volume = next((saved for saved in objects if (saved.resource, saved.name) == wanted), None)
    if claim is None or volume is None or not is_local_path_volume(volume.body):
        raise CommandError(
            f"this backup has no PVC {objects[0].name}/{name} with a `standard` volume; "
            "pass an older --backup from `skiff backup list --repository ...`"
        )
    claim.body["metadata"].pop("ownerReferences", None)
    return [objects[0], volume, claim]


def renamed(saved: SavedObject, old: str, new: str, claim: str = "") -> SavedObject:
    """Returns an object of namespace `old` for namespace `new`. A PVC is also renamed to `claim`, if that is given.

    A volume gets another name, which is the same when the restore is repeated. Raises CommandError.
    """

    def volume_name(name: str) -> str:
        return f"pvc-{uuid.uuid5(uuid.NAMESPACE_URL, f'{name}/{new}/{claim}')}"

    body = saved.copy().body
    metadata, spec = body["metadata"], body.get("spec") or {}
    if metadata.get("namespace"):
        metadata["namespace"] = new
    match saved.resource:
        case "namespaces":
            metadata["name"] = metadata.setdefault("labels", {})["kubernetes.io/metadata.name"] = new
        case "persistentvolumes":
            if not is_local_path_volume(body) or not spec.get("claimRef"):
                raise CommandError(f"--as: both copies would write to {saved}, which is not a bound `standard` volume")
            metadata["name"] = volume_name(saved.name)
            spec["claimRef"] |= {"namespace": new, "name": claim or spec["claimRef"]["name"]}
            directory = Path(spec.get("local", {}).get("path", "")).parent
            spec |= volume_source(directory / metadata["name"], is_sized_volume(body))
        case "persistentvolumeclaims" if spec.get("volumeName"):
            metadata["name"], spec["volumeName"] = claim or saved.name, volume_name(spec["volumeName"])
        case "services":
            if spec.get("clusterIP") != "None":
                _drop(spec, ("clusterIP", "clusterIPs"))
            _drop(spec, ("externalIPs", "loadBalancerIP", "healthCheckNodePort"))
            annotations = metadata.get("annotations") or {}
            _drop(annotations, [key for key in annotations if _ADDRESS_ANNOTATION.fullmatch(key)])
            for port in spec.get("ports") or ():
                port.pop("nodePort", None)
        case "rolebindings.rbac.authorization.k8s.io":
            for subject in body.get("subjects") or ():
                subject |= {"namespace": new} if subject.get("namespace") == old else {}
                subject["name"] = re.sub(rf"^(system:serviceaccounts?):{old}(?=:|$)", rf"\1:{new}", subject["name"])
    return SavedObject(saved.resource, body, tuple(renamed(dependent, old, new) for dependent in saved.dependents))


def without_rejected_ips_and_ports(service: Obj, error: str) -> Obj:
    """Returns a Service without the cluster IPs or node ports that a validation error names."""
    body = copy.deepcopy(service)
    spec = body["spec"]
    ports = spec.get("ports") or []
    if any(f"allocate IP {address}: " in error for address in spec.get("clusterIPs", [])[1:]):
        del spec["clusterIPs"][1:]
    elif "clusterIP" in error:
        _drop(spec, ("clusterIP", "clusterIPs"))
    if "HealthCheck NodePort" in error or "spec.healthCheckNodePort" in error:
        spec.pop("healthCheckNodePort", None)
    rejected = [port.get("nodePort") for index, port in enumerate(ports) if f"spec.ports[{index}].nodePort" in error]
    for port in ports:
        if port.get("nodePort") in rejected:  # TCP and UDP may share one
            port.pop("nodePort", None)
    return body


def _drop(mapping: Obj | None, keys: Sequence[str]) -> None:
    for key in keys:
        (mapping or {}).pop(key, None)
