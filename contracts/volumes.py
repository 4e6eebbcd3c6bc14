"""Typed views of claims, volumes and storage classes, and the rules for which volume can serve which claim.

The binder and the scheduler must use the same rules, so both call these functions.
"""

import hashlib
from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from apimachinery import Obj
from apimachinery.quantity import Quantity
from contracts import class_aliases, local_path_volumes, sized_volumes
from kinds.podspec.node_matching import NodeSelector, NodeSelectorTerm, SelectorRequirement
from kubeclient.informer import Informer
from kubeclient.views import Condition, LabelSelector, Meta

CLAIMS = "/api/v1/persistentvolumeclaims"
VOLUMES = "/api/v1/persistentvolumes"
CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
ATTACHMENTS = "/apis/storage.k8s.io/v1/volumeattachments"
CSI_NODES = "/apis/storage.k8s.io/v1/csinodes"
CSI_DRIVERS = "/apis/storage.k8s.io/v1/csidrivers"
CAPACITIES = "/apis/storage.k8s.io/v1/csistoragecapacities"
ATTRIBUTES_CLASSES = "/apis/storage.k8s.io/v1/volumeattributesclasses"

#: On the PVC of an anonymous volume that `skiff compose` has left behind. Users delete PVCs by this label.
DETACHED_LABEL = "skiff.dev/compose-detached"
BETA_CLASS = "volume.beta.kubernetes.io/storage-class"
BIND_COMPLETED = "pv.kubernetes.io/bind-completed"
BOUND_BY_CONTROLLER = "pv.kubernetes.io/bound-by-controller"
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
#: Those of `standard` and `sized` volumes.
OWN_PROVISIONERS = local_path_volumes.PROVISIONER, sized_volumes.DRIVER
PROVISIONER = "volume.kubernetes.io/storage-provisioner"
BETA_PROVISIONER = "volume.beta.kubernetes.io/storage-provisioner"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
DEFAULT_CLASS = "storageclass.kubernetes.io/is-default-class"
BETA_DEFAULT_CLASS = "storageclass.beta.kubernetes.io/is-default-class"

HOSTNAME_LABEL = "kubernetes.io/hostname"
#: The API group of each kind.
_DATA_SOURCES = {"PersistentVolumeClaim": "", "VolumeSnapshot": "snapshot.storage.k8s.io"}

ResourceList = dict[str, str | int | float]


def storage_bytes(resources: ResourceList) -> int:
    return Quantity.parse(str(resources.get("storage", "0"))).value()


class ClaimResources(Struct, frozen=True):
    requests: ResourceList = {}


class ClaimSpec(Struct, frozen=True):
    accessModes: list[str] = []
    resources: ClaimResources = ClaimResources()
    selector: LabelSelector | None = None
    storageClassName: str | None = None
    volumeName: str = ""
    volumeMode: str = "Filesystem"
    volumeAttributesClassName: str | None = None
    dataSource: Obj | None = None
    dataSourceRef: Obj | None = None


class ModifyVolumeStatus(Struct, frozen=True):
    targetVolumeAttributesClassName: str = ""


class ClaimStatus(Struct, frozen=True):
    phase: str = ""
    accessModes: list[str] = []
    capacity: ResourceList = {}
    #: A ResourceQuota counts this instead of a smaller request (KEP-1790).
    allocatedResources: ResourceList = {}
    currentVolumeAttributesClassName: str | None = None
    modifyVolumeStatus: ModifyVolumeStatus | None = None
    conditions: list[Condition] = []


class PersistentVolumeClaim(Struct, frozen=True):
    metadata: Meta
    spec: ClaimSpec = ClaimSpec()
    status: ClaimStatus = ClaimStatus()

    @property
    def path(self) -> str:
        return self.metadata.path(CLAIMS)

    @property
    def class_name(self) -> str:
        """The PVC's StorageClass name. The legacy annotation takes precedence over the field."""
        return self.metadata.annotations.get(BETA_CLASS, self.spec.storageClassName or "")

    @property
    def has_class(self) -> bool:
        return BETA_CLASS in self.metadata.annotations or self.spec.storageClassName is not None

    @property
    def attributes_classes(self) -> frozenset[str]:
        """The VolumeAttributesClasses that the PVC requests, has, or is changing to."""
        names = {self.spec.volumeAttributesClassName, self.status.currentVolumeAttributesClassName}
        if self.status.modifyVolumeStatus is not None:
            names.add(self.status.modifyVolumeStatus.targetVolumeAttributesClassName)
        return frozenset(name for name in names if name)

    @property
    def is_bound(self) -> bool:
        return BIND_COMPLETED in self.metadata.annotations

    @property
    def data_source(self) -> tuple[str, str] | None:
        """The kind and name of the PVC or VolumeSnapshot to copy. Other kinds are for volume populators (KEP-1495)."""
        source = self.spec.dataSourceRef or self.spec.dataSource or {}
        kind = source.get("kind", "")
        return (kind, source.get("name", "")) if _DATA_SOURCES.get(kind) == (source.get("apiGroup") or "") else None

    @property
    def sized_capacity(self) -> int:
        """The bytes that it gets as a `sized` volume."""
        return sized_volumes.capacity_for(storage_bytes(self.spec.resources.requests))


class ClaimRef(Struct, frozen=True):
    namespace: str = ""
    name: str = ""
    uid: str = ""

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"

    def refers_to(self, claim: PersistentVolumeClaim) -> bool:
        """Whether the volume is reserved for this claim. Without a uid, any claim of that name may have it."""
        return self.key == claim.metadata.key and self.uid in ("", claim.metadata.uid)


class VolumeAffinity(Struct, frozen=True):
    required: NodeSelector | None = None


class CsiVolume(Struct, frozen=True):
    """A volume of a CSI driver."""

    driver: str
    volumeHandle: str

    @property
    def unique_name(self) -> str:
        """The volume's name in the status of Nodes."""
        return f"kubernetes.io/csi/{self.driver}^{self.volumeHandle}"

    @classmethod
    def from_unique_name(cls, unique_name: str) -> "CsiVolume":
        driver, _, handle = unique_name.removeprefix("kubernetes.io/csi/").partition("^")
        return cls(driver, handle)

    def attachment_name(self, node: str) -> str:
        """Returns the name of the volume's VolumeAttachment for a node, as upstream computes it."""
        return f"csi-{hashlib.sha256(f'{self.volumeHandle}{self.driver}{node}'.encode()).hexdigest()}"


class HostPath(Struct, frozen=True):
    path: str = ""


class VolumeSpec(Struct, frozen=True):
    capacity: ResourceList = {}
    accessModes: list[str] = []
    claimRef: ClaimRef | None = None
    storageClassName: str = ""
    volumeMode: str = "Filesystem"
    volumeAttributesClassName: str | None = None
    persistentVolumeReclaimPolicy: str = "Retain"
    nodeAffinity: VolumeAffinity | None = None
    csi: CsiVolume | None = None
    hostPath: HostPath | None = None


class VolumeStatus(Struct, frozen=True):
    phase: str = ""


class PersistentVolume(Struct, frozen=True):
    metadata: Meta
    spec: VolumeSpec = VolumeSpec()
    status: VolumeStatus = VolumeStatus()

    @property
    def path(self) -> str:
        return self.metadata.path(VOLUMES)

    @property
    def class_name(self) -> str:
        return self.metadata.annotations.get(BETA_CLASS, self.spec.storageClassName)

    @property
    def is_sized(self) -> bool:
        return self.metadata.annotations.get(PROVISIONED_BY) == sized_volumes.DRIVER

    @property
    def sized_capacity(self) -> int:
        return sized_volumes.capacity_for(storage_bytes(self.spec.capacity))

    @property
    def node(self) -> str:
        """The node that has the data of a `standard` or `sized` volume; "" for any other."""
        affinity = self.spec.nodeAffinity
        if self.metadata.annotations.get(PROVISIONED_BY) not in OWN_PROVISIONERS or not (
            affinity and affinity.required
        ):
            return ""
        terms = affinity.required.nodeSelectorTerms
        values = [r.values for term in terms for r in term.matchExpressions if r.key == HOSTNAME_LABEL]
        return values[0][0] if values and values[0] else ""


class TopologyExpression(Struct, frozen=True):
    key: str
    values: list[str] = []


class TopologyTerm(Struct, frozen=True):
    matchLabelExpressions: list[TopologyExpression] = []


class StorageClass(Struct, frozen=True):
    metadata: Meta
    provisioner: str = ""
    parameters: dict[str, str] = {}
    reclaimPolicy: str = "Delete"
    mountOptions: list[str] = []
    volumeBindingMode: str = "Immediate"
    allowedTopologies: list[TopologyTerm] = []

    @property
    def topology_terms(self) -> list[NodeSelectorTerm] | None:
        """`allowedTopologies` as the terms of a node selector; None if all nodes are allowed."""
        terms = [
            NodeSelectorTerm([SelectorRequirement(e.key, "In", e.values) for e in term.matchLabelExpressions])
            for term in self.allowedTopologies
        ]
        return terms or None

    @property
    def supports_aliases(self) -> bool:
        return self.provisioner == local_path_volumes.PROVISIONER

    @property
    def waits_for_consumer(self) -> bool:
        return self.volumeBindingMode == "WaitForFirstConsumer"

    @property
    def is_default(self) -> bool:
        annotations = self.metadata.annotations
        return "true" in (annotations.get(DEFAULT_CLASS), annotations.get(BETA_DEFAULT_CLASS))


def find_class(classes: Informer[StorageClass], name: str) -> StorageClass | None:
    """Returns a StorageClass by its name or alias, like `class_aliases.resolve`. The result has the requested name."""
    if (exact := classes.get(name)) is not None:
        return exact
    for candidate in sorted(classes.values(), key=lambda item: item.metadata.name):
        if candidate.supports_aliases and name in class_aliases.aliases(candidate.metadata.annotations):
            return replace(candidate, metadata=replace(candidate.metadata, name=name))
    return None


class CsiDriverSpec(Struct, frozen=True):
    attachRequired: bool | None = None
    #: Whether the driver's provisioner tells, in CSIStorageCapacities, how much it can provide.
    storageCapacity: bool | None = None
    #: No pod with its volumes may go to nodes that lack the driver.
    preventPodSchedulingIfMissing: bool | None = None
    #: Seconds after which a kubelet asks the driver again how many volumes its node can have.
    nodeAllocatableUpdatePeriodSeconds: int | None = None


class CsiDriver(Struct, frozen=True):
    metadata: Meta
    spec: CsiDriverSpec = CsiDriverSpec()


class StorageCapacity(Struct, frozen=True):
    """A CSIStorageCapacity: what a driver can provide to some nodes, for one class."""

    metadata: Meta
    storageClassName: str = ""
    nodeTopology: LabelSelector | None = None
    capacity: str | int | float | None = None
    maximumVolumeSize: str | int | float | None = None

    @property
    def free(self) -> int:
        """The available capacity in bytes."""
        return storage_bytes({"storage": self.capacity or 0})

    @property
    def largest_volume(self) -> int:
        """The maximum volume size in bytes, or -1 if unknown."""
        limit = self.maximumVolumeSize if self.maximumVolumeSize is not None else self.capacity
        return storage_bytes({"storage": limit}) if limit is not None else -1


class AttachmentSource(Struct, frozen=True):
    persistentVolumeName: str = ""


class AttachmentSpec(Struct, frozen=True):
    nodeName: str = ""
    source: AttachmentSource = AttachmentSource()


class AttachmentError(Struct, frozen=True):
    message: str = ""


class AttachmentStatus(Struct, frozen=True):
    attached: bool = False
    attachError: AttachmentError | None = None


class VolumeAttachment(Struct, frozen=True):
    """A VolumeAttachment."""

    metadata: Meta
    spec: AttachmentSpec = AttachmentSpec()
    status: AttachmentStatus = AttachmentStatus()


class Allocatable(Struct, frozen=True):
    count: int | None = None


class CsiNodeDriver(Struct, frozen=True):
    name: str
    allocatable: Allocatable | None = None


class CsiNodeSpec(Struct, frozen=True):
    #: The API writes an empty list as null here.
    drivers: list[CsiNodeDriver] | None = None


class CsiNode(Struct, frozen=True):
    metadata: Meta
    spec: CsiNodeSpec = CsiNodeSpec()

    @property
    def limits(self) -> dict[str, int]:
        """By driver: how many of its volumes the node can have attached."""
        counts = {driver.name: driver.allocatable.count for driver in self.spec.drivers or () if driver.allocatable}
        return {name: count for name, count in counts.items() if count is not None}


class AttributesClass(Struct, frozen=True):
    """A VolumeAttributesClass."""

    metadata: Meta


def mismatch_reason(volume: PersistentVolume, claim: PersistentVolumeClaim, *, is_reserved: bool = False) -> str:
    """Returns upstream's message for why the PV cannot satisfy the PVC, or an empty string if it can.

    `is_reserved` means that the PV is pre-bound to this PVC, so their classes may differ.
    """
    if volume.metadata.deletionTimestamp is not None:
        return f'the volume is marked for deletion "{volume.metadata.name}"'
    if storage_bytes(volume.spec.capacity) < storage_bytes(claim.spec.resources.requests):
        return "requested PV is too small"
    if volume.class_name != claim.class_name and not is_reserved:
        return "storageClassName does not match"
    if (volume.spec.volumeAttributesClassName or "") != (claim.spec.volumeAttributesClassName or ""):
        return "volumeAttributesClassName does not match"
    if volume.spec.volumeMode != claim.spec.volumeMode:
        return "incompatible volumeMode"
    if not set(claim.spec.accessModes) <= set(volume.spec.accessModes):
        return "incompatible accessMode"
    return ""


def can_bind(volume: PersistentVolume, claim: PersistentVolumeClaim) -> bool:
    """Whether the volume fits the claim, and is free or reserved for it."""
    if (reference := volume.spec.claimRef) is not None:
        return reference.refers_to(claim) and not mismatch_reason(volume, claim, is_reserved=True)
    is_selected = claim.spec.selector is None or claim.spec.selector.matches(volume.metadata.labels)
    return is_selected and volume.status.phase == "Available" and not mismatch_reason(volume, claim)


def binding_sort_key(volume: PersistentVolume, fewest_modes: bool = False) -> tuple[int, int, str]:
    """Returns the sort key for choosing a PV for a PVC: smallest size, then fewest access modes, then name.

    With `fewest_modes`, access modes come before size, as in upstream's PV binder but not its scheduler.
    """
    size = storage_bytes(volume.spec.capacity)
    modes = len(volume.spec.accessModes)
    return (modes, size, volume.metadata.name) if fewest_modes else (size, modes, volume.metadata.name)


def default_storage_class(classes: Iterable[StorageClass]) -> StorageClass | None:
    """Returns the default StorageClass, or None.

    If several are marked as default, the newest wins, then the first by name (KEP-3333).
    """
    defaults = sorted((c for c in classes if c.is_default), key=lambda c: c.metadata.name)
    return max(defaults, key=lambda c: c.metadata.creationTimestamp or "", default=None)
