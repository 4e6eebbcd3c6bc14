"""The stable identity of a StatefulSet's pod: name, ordinal, hostname, PVCs and their retention."""

from msgspec import Struct, to_builtins

from apimachinery import Obj
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Pod, ReplicaSetSpec, ReplicasStatus, Strategy
from kubeclient.contracts.volumes import PersistentVolumeClaim
from kubeclient.plan import Patch
from kubeclient.rest import MERGE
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
    updateStrategy: Strategy[RollingUpdateStatefulSet] = Strategy()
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
    def start(self) -> int:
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


def ordinal(found: StatefulSet, meta: Meta) -> int | None:
    """Returns the pod's ordinal, or None if its name is not the StatefulSet's name and a number."""
    parent, _, number = meta.name.rpartition("-")
    if parent != found.metadata.name or not (number.isascii() and number.isdigit()):
        return None
    return int(number)


def revision_of(pod: Pod) -> str:
    return pod.metadata.labels.get(REVISION_LABEL, "")


def claim_names(found: StatefulSet, number: int) -> dict[str, str]:
    """Returns the PVC names for an ordinal, by volumeClaimTemplate name."""
    names = [template["metadata"]["name"] for template in found.spec.volumeClaimTemplates]
    return {name: f"{name}-{found.metadata.name}-{number}" for name in names}


def pod_for(statefulset: StatefulSet, owner: ControllerOwner, number: int, template: Obj, revision: str) -> Obj:
    metadata, spec = template.get("metadata") or {}, dict(template.get("spec") or {})
    name = f"{statefulset.metadata.name}-{number}"
    claims = claim_names(statefulset, number)
    if claims:
        others = [volume for volume in spec.get("volumes") or () if volume.get("name") not in claims]
        own = [{"name": key, "persistentVolumeClaim": {"claimName": value}} for key, value in claims.items()]
        spec["volumes"] = [*own, *others]
    if statefulset.spec.serviceName:
        spec["subdomain"] = statefulset.spec.serviceName
    labels = {**(metadata.get("labels") or {}), **identity_labels(name, number), REVISION_LABEL: revision}
    # The generateName is not used, but upstream's pods have it, too.
    return owner.pod({**template, "spec": {**spec, "hostname": name}}, name=name, labels=labels)


def identity_labels(name: str, number: int) -> dict[str, str]:
    return {NAME_LABEL: name, INDEX_LABEL: str(number)}


def claims_for(statefulset: StatefulSet, owner: ControllerOwner, number: int) -> list[Obj]:
    """Builds the PVCs for an ordinal. The StatefulSet owns them if its whenDeleted policy is Delete."""
    claims = []
    for template in statefulset.spec.volumeClaimTemplates:
        metadata = template["metadata"]
        name = f"{metadata['name']}-{statefulset.metadata.name}-{number}"
        labels = {**(metadata.get("labels") or {}), **statefulset.spec.selector.matchLabels}
        meta: Obj = {"name": name, "namespace": statefulset.metadata.namespace, "labels": labels}
        if metadata.get("annotations"):
            meta["annotations"] = metadata["annotations"]
        if statefulset.retention.whenDeleted == "Delete":
            meta["ownerReferences"] = [owner.reference()]
        kind = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
        claims.append({**kind, "metadata": meta, "spec": template.get("spec") or {}})
    return claims


def is_leaving(claim: PersistentVolumeClaim, owner: ControllerOwner, pod: str) -> bool:
    """Returns whether a PVC is terminating or owned by an earlier StatefulSet or pod, so that a new pod must wait."""
    if claim.metadata.deletionTimestamp is not None:
        return True
    references = claim.metadata.ownerReferences
    return any(
        (r.kind, r.name) == ("Pod", pod) or (_is_of_set(r, owner) and r.uid != owner.meta.uid) for r in references
    )


def has_other_controller(found: StatefulSet, owner: ControllerOwner, pod: Pod, claim: PersistentVolumeClaim) -> bool:
    """Returns whether another controller owns the PVC although the retention policy says Delete."""
    if "Delete" not in (found.retention.whenScaled, found.retention.whenDeleted):
        return False
    return any(r.controller and not _is_ours(r, owner, pod) for r in claim.metadata.ownerReferences)


def retain(
    statefulset: StatefulSet, owner: ControllerOwner, pod: Pod, claim: PersistentVolumeClaim, condemned: bool
) -> Patch | None:
    """Returns a patch that sets a PVC's owner by the retention policy (KEP-1847), or None if no change is due.

    The owner is the StatefulSet, a pod that is being scaled down, or nobody.
    """
    references = claim.metadata.ownerReferences
    ours = [reference for reference in references if _is_ours(reference, owner, pod)]
    if any(reference.uid not in (owner.meta.uid, pod.metadata.uid) for reference in ours):
        return None  # owned by an earlier StatefulSet or pod of the same name
    wanted: list[ControllerOwner] = []
    if has_other_controller(statefulset, owner, pod, claim):
        pass
    elif condemned and statefulset.retention.whenScaled == "Delete":
        wanted = [ControllerOwner("v1", "Pod", pod.metadata)]
    elif statefulset.retention.whenDeleted == "Delete":
        wanted = [owner]
    if {(r.uid, r.controller) for r in ours} == {(one.meta.uid, True) for one in wanted}:
        return None
    others = [to_builtins(reference) for reference in references if reference not in ours]
    owners = [*others, *(one.reference() for one in wanted)]
    body = {"metadata": {"resourceVersion": claim.metadata.resourceVersion, "ownerReferences": owners}}
    return Patch(claim.path, body, MERGE)


def _is_ours(reference: OwnerReference, owner: ControllerOwner, pod: Pod) -> bool:
    """Returns whether a reference names the StatefulSet or the pod, regardless of its UID."""
    return _is_of_set(reference, owner) or (reference.kind, reference.name) == ("Pod", pod.metadata.name)


def _is_of_set(reference: OwnerReference, owner: ControllerOwner) -> bool:
    return (reference.apiVersion, reference.kind, reference.name) == (owner.api_version, owner.kind, owner.meta.name)
