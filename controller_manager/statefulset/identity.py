"""The stable identity of a StatefulSet's pod: name, ordinal, hostname, PVCs and their retention."""

from msgspec import Struct, to_builtins

from apimachinery import Obj
from contracts.volumes import PersistentVolumeClaim
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Pod, ReplicaSetSpec, ReplicasStatus, WorkloadUpdateStrategy
from kubeclient.reconcile_plan import Patch
from kubeclient.rest import MERGE_PATCH
from kubeclient.views import Meta, OwnerReference


class RollingUpdateStatefulSet(Struct, frozen=True):
    partition: int = 0
    maxUnavailable: int | str = 1


class RetentionPolicy(Struct, frozen=True):
    whenDeleted: str = "Retain"
    whenScaled: str = "Retain"


class Ordinals(Struct, frozen=True):
    start: int = 0


class StatefulSetSpec(ReplicaSetSpec, frozen=True):
    serviceName: str = ""
    volumeClaimTemplates: tuple[Obj, ...] = ()
    podManagementPolicy: str = "OrderedReady"
    updateStrategy: WorkloadUpdateStrategy[RollingUpdateStatefulSet] = WorkloadUpdateStrategy()
    revisionHistoryLimit: int | None = 10
    persistentVolumeClaimRetentionPolicy: RetentionPolicy | None = None
    ordinals: Ordinals | None = None


class StatefulSetStatus(ReplicasStatus, frozen=True):
    currentReplicas: int = 0
    updatedReplicas: int = 0
    currentRevision: str = ""
    updateRevision: str = ""
    collisionCount: int | None = None


class StatefulSet(Struct, frozen=True):
    metadata: Meta
    spec: StatefulSetSpec
    status: StatefulSetStatus = StatefulSetStatus()

    @property
    def start_ordinal(self) -> int:
        return self.spec.ordinals.start if self.spec.ordinals else 0

    @property
    def partition(self) -> int:
        update = self.spec.updateStrategy.rollingUpdate
        return update.partition if update else 0

    @property
    def retention(self) -> RetentionPolicy:
        return self.spec.persistentVolumeClaimRetentionPolicy or RetentionPolicy()


REVISION_LABEL = "controller-revision-hash"
NAME_LABEL = "statefulset.kubernetes.io/pod-name"
INDEX_LABEL = "apps.kubernetes.io/pod-index"


def get_ordinal(statefulset: StatefulSet, meta: Meta) -> int | None:
    """Returns the pod's ordinal, or None if its name is not the StatefulSet's name and a number."""
    parent, _, suffix = meta.name.rpartition("-")
    if parent != statefulset.metadata.name or not (suffix.isascii() and suffix.isdigit()):
        return None
    return int(suffix)


def get_pod_revision(pod: Pod) -> str:
    return pod.metadata.labels.get(REVISION_LABEL, "")


def pvc_names(statefulset: StatefulSet, pod_ordinal: int) -> dict[str, str]:
    """Returns the PVC names for an ordinal, by volumeClaimTemplate name."""
    names = [template["metadata"]["name"] for template in statefulset.spec.volumeClaimTemplates]
    return {name: f"{name}-{statefulset.metadata.name}-{pod_ordinal}" for name in names}


def new_stateful_pod(
    statefulset: StatefulSet, owner: ControllerOwner, pod_ordinal: int, template: Obj, revision: str
) -> Obj:
    metadata = template.get("metadata") or {}
    spec = dict(template.get("spec") or {})
    name = f"{statefulset.metadata.name}-{pod_ordinal}"
    pvcs = pvc_names(statefulset, pod_ordinal)
    if pvcs:
        other_volumes = [volume for volume in spec.get("volumes") or () if volume.get("name") not in pvcs]
        pvc_volumes = [{"name": key, "persistentVolumeClaim": {"claimName": value}} for key, value in pvcs.items()]
        spec["volumes"] = [*pvc_volumes, *other_volumes]
    if statefulset.spec.serviceName:
        spec["subdomain"] = statefulset.spec.serviceName
    labels = {**(metadata.get("labels") or {}), **identity_labels(name, pod_ordinal), REVISION_LABEL: revision}
    # The generateName is not used, but upstream's pods have it, too.
    return owner.new_pod({**template, "spec": {**spec, "hostname": name}}, name=name, labels=labels)


def identity_labels(name: str, pod_ordinal: int) -> dict[str, str]:
    return {NAME_LABEL: name, INDEX_LABEL: str(pod_ordinal)}


def new_pvcs(statefulset: StatefulSet, owner: ControllerOwner, pod_ordinal: int) -> list[Obj]:
    """Builds the PVCs for an ordinal. The StatefulSet owns them if its whenDeleted policy is Delete."""
    pvcs = []
    for template in statefulset.spec.volumeClaimTemplates:
        metadata = template["metadata"]
        name = f"{metadata['name']}-{statefulset.metadata.name}-{pod_ordinal}"
        labels = {**(metadata.get("labels") or {}), **statefulset.spec.selector.matchLabels}
        meta: Obj = {"name": name, "namespace": statefulset.metadata.namespace, "labels": labels}
        if metadata.get("annotations"):
            meta["annotations"] = metadata["annotations"]
        if statefulset.retention.whenDeleted == "Delete":
            meta["ownerReferences"] = [owner.controller_ref()]
        type_meta = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
        pvcs.append({**type_meta, "metadata": meta, "spec": template.get("spec") or {}})
    return pvcs


def is_stale_pvc(pvc: PersistentVolumeClaim, owner: ControllerOwner, pod_name: str) -> bool:
    """Returns whether a PVC is terminating or owned by an earlier StatefulSet or pod, so that a new pod must wait."""
    if pvc.metadata.deletionTimestamp is not None:
        return True
    references = pvc.metadata.ownerReferences
    return any(
        (r.kind, r.name) == ("Pod", pod_name) or (_refers_to_set(r, owner) and r.uid != owner.meta.uid)
        for r in references
    )


def has_other_controller(
    statefulset: StatefulSet, owner: ControllerOwner, pod: Pod, pvc: PersistentVolumeClaim
) -> bool:
    """Returns whether another controller owns the PVC although the retention policy says Delete."""
    if "Delete" not in (statefulset.retention.whenScaled, statefulset.retention.whenDeleted):
        return False
    return any(r.controller and not _refers_to_set_or_pod(r, owner, pod) for r in pvc.metadata.ownerReferences)


def update_pvc_owner(
    statefulset: StatefulSet, owner: ControllerOwner, pod: Pod, pvc: PersistentVolumeClaim, condemned: bool
) -> Patch | None:
    """Returns a patch that sets a PVC's owner by the retention policy (KEP-1847), or None if no change is due.

    The owner is the StatefulSet, a pod that is being scaled down, or nobody.
    """
    references = pvc.metadata.ownerReferences
    managed = [reference for reference in references if _refers_to_set_or_pod(reference, owner, pod)]
    if any(reference.uid not in (owner.meta.uid, pod.metadata.uid) for reference in managed):
        return None  # owned by an earlier StatefulSet or pod of the same name
    desired: list[ControllerOwner] = []
    if has_other_controller(statefulset, owner, pod, pvc):
        pass
    elif condemned and statefulset.retention.whenScaled == "Delete":
        desired = [ControllerOwner("v1", "Pod", pod.metadata)]
    elif statefulset.retention.whenDeleted == "Delete":
        desired = [owner]
    if {(r.uid, r.controller) for r in managed} == {(new_owner.meta.uid, True) for new_owner in desired}:
        return None
    others = [to_builtins(reference) for reference in references if reference not in managed]
    owners = [*others, *(new_owner.controller_ref() for new_owner in desired)]
    body = {"metadata": {"resourceVersion": pvc.metadata.resourceVersion, "ownerReferences": owners}}
    return Patch(pvc.path, body, MERGE_PATCH)


def _refers_to_set_or_pod(reference: OwnerReference, owner: ControllerOwner, pod: Pod) -> bool:
    """Returns whether a reference names the StatefulSet or the pod, regardless of its UID."""
    return _refers_to_set(reference, owner) or (reference.kind, reference.name) == ("Pod", pod.metadata.name)


def _refers_to_set(reference: OwnerReference, owner: ControllerOwner) -> bool:
    return (reference.apiVersion, reference.kind, reference.name) == (owner.api_version, owner.kind, owner.meta.name)
