"""The parts of Pods and Nodes that the scheduler uses; the watch decodes only these."""

# No `from __future__ import annotations`: msgspec would compile each annotation again at every start.

from functools import lru_cache

from msgspec import Struct, structs

from contracts.devices import PodClaim, PodClaimStatus
from kinds.podspec.node_matching import NodeSelector, NodeSelectorTerm, Taint, Toleration
from kubeclient.views import BriefMeta, ClaimSource, Condition, LabelSelector, intern_fields

Requests = dict[str, str | int | float]


class Owner(Struct, frozen=True, gc=False):
    uid: str = ""
    controller: bool = False


class Meta(BriefMeta, frozen=True):
    uid: str = ""
    resourceVersion: str = ""
    deletionTimestamp: str | None = None
    ownerReferences: tuple[Owner, ...] = ()
    generation: int = 0


class Resources(Struct, frozen=True, gc=False):
    requests: Requests = {}
    limits: Requests = {}


class ContainerPort(Struct, frozen=True, gc=False):
    hostPort: int = 0
    protocol: str = "TCP"
    hostIP: str = ""


class RestartRule(Struct, frozen=True):
    action: str = ""


class Container(Struct, frozen=True, gc=False):
    name: str = ""
    image: str = ""
    resources: Resources = Resources()
    ports: tuple[ContainerPort, ...] = ()
    restartPolicy: str = ""
    restartPolicyRules: tuple[RestartRule, ...] = ()


class PreferredNodeTerm(Struct, frozen=True):
    weight: int
    preference: NodeSelectorTerm


class NodeAffinity(Struct, frozen=True):
    requiredDuringSchedulingIgnoredDuringExecution: NodeSelector | None = None
    preferredDuringSchedulingIgnoredDuringExecution: tuple[PreferredNodeTerm, ...] = ()


class PodAffinityTerm(Struct, frozen=True):
    topologyKey: str
    #: The apiserver has added what `matchLabelKeys` and `mismatchLabelKeys` meant when the pod was created.
    labelSelector: LabelSelector | None = None
    namespaces: tuple[str, ...] = ()
    namespaceSelector: LabelSelector | None = None


class WeightedPodAffinityTerm(Struct, frozen=True):
    weight: int
    podAffinityTerm: PodAffinityTerm


class PodAffinity(Struct, frozen=True):
    requiredDuringSchedulingIgnoredDuringExecution: tuple[PodAffinityTerm, ...] = ()
    preferredDuringSchedulingIgnoredDuringExecution: tuple[WeightedPodAffinityTerm, ...] = ()


class Affinity(Struct, frozen=True):
    nodeAffinity: NodeAffinity | None = None
    podAffinity: PodAffinity | None = None
    podAntiAffinity: PodAffinity | None = None


class SpreadConstraint(Struct, frozen=True):
    maxSkew: int
    topologyKey: str
    whenUnsatisfiable: str
    labelSelector: LabelSelector | None = None
    minDomains: int | None = None
    nodeAffinityPolicy: str = "Honor"
    nodeTaintsPolicy: str = "Ignore"
    matchLabelKeys: tuple[str, ...] = ()


class EphemeralSource(Struct, frozen=True):
    """A generic ephemeral volume. Its PVC is named after the pod and the volume, and holds the size."""


class ImageSource(Struct, frozen=True):
    reference: str = ""


class Volume(Struct, frozen=True, gc=False):
    name: str = ""
    image: ImageSource | None = None
    persistentVolumeClaim: ClaimSource | None = None
    ephemeral: EphemeralSource | None = None


class PodSpec(Struct, frozen=True, gc=False):
    nodeName: str = ""
    schedulerName: str = "default-scheduler"
    priority: int | None = None
    preemptionPolicy: str = "PreemptLowerPriority"
    nodeSelector: dict[str, str] = {}
    affinity: Affinity | None = None
    tolerations: tuple[Toleration, ...] = ()
    containers: tuple[Container, ...] = ()
    initContainers: tuple[Container, ...] = ()
    resources: Resources | None = None
    overhead: Requests = {}
    schedulingGates: tuple[dict[str, str], ...] = ()
    volumes: tuple[Volume, ...] = ()
    topologySpreadConstraints: tuple[SpreadConstraint, ...] = ()
    resourceClaims: tuple[PodClaim, ...] = ()

    @property
    def long_running_containers(self) -> tuple[Container, ...]:
        """The containers that run concurrently: regular containers and sidecars."""
        return (*self.containers, *(c for c in self.initContainers if c.restartPolicy == "Always"))


class ContainerStatus(Struct, frozen=True, gc=False):
    name: str = ""
    resources: Resources | None = None
    allocatedResources: Requests = {}


class PodStatus(Struct, frozen=True, gc=False):
    phase: str = ""
    nominatedNodeName: str = ""
    startTime: str | None = None
    conditions: tuple[Condition, ...] = ()
    resourceClaimStatuses: tuple[PodClaimStatus, ...] = ()
    #: Only those of containers whose resources differ from the spec, also of init containers.
    containerStatuses: tuple[ContainerStatus, ...] = ()
    initContainerStatuses: tuple[ContainerStatus, ...] = ()
    resources: Resources | None = None
    allocatedResources: Requests = {}


class Pod(Struct, frozen=True, gc=False):
    metadata: Meta
    spec: PodSpec = PodSpec()
    status: PodStatus = PodStatus()

    def __post_init__(self) -> None:
        """Drops what is only needed while a pod is resized: there are many pods, and few of them are."""
        spec = self.spec
        status = self.status
        if statuses := [*status.containerStatuses, *status.initContainerStatuses]:
            desired = {container.name: container.resources.requests for container in spec.long_running_containers}
            resizing = [
                container
                for container in statuses
                if container.resources
                and container.name in desired
                and not container.resources.requests == container.allocatedResources == desired[container.name]
            ]
            structs.force_setattr(status, "containerStatuses", tuple(resizing))
            structs.force_setattr(status, "initContainerStatuses", ())
        if status.startTime:  # earlier states are too short-lived to be worth interning
            intern_fields(self.metadata, "labels", "ownerReferences")
            intern_fields(spec, "containers", "tolerations", "affinity", "nodeSelector")
            intern_fields(status, "conditions")

    @property
    def key(self) -> str:
        return self.metadata.key

    @property
    def path(self) -> str:
        return f"/api/v1/namespaces/{self.metadata.namespace}/pods/{self.metadata.name}"

    @property
    def is_terminal(self) -> bool:
        return self.status.phase in ("Succeeded", "Failed")


class NodeSpec(Struct, frozen=True):
    unschedulable: bool = False
    taints: tuple[Taint, ...] = ()


class Image(Struct, frozen=True):
    #: The API writes an empty list as null here.
    names: tuple[str, ...] | None = None
    sizeBytes: int = 0


@lru_cache(maxsize=4096)
def _intern_image(image: Image) -> Image:
    return image


class NodeStatus(Struct, frozen=True):
    allocatable: Requests = {}
    images: tuple[Image, ...] = ()
    declaredFeatures: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        """Nodes have the same images, which are kept once."""
        if self.images:
            structs.force_setattr(self, "images", tuple(map(_intern_image, self.images)))


class Node(Struct, frozen=True):
    metadata: Meta
    spec: NodeSpec = NodeSpec()
    status: NodeStatus = NodeStatus()


class PdbSpec(Struct, frozen=True):
    selector: LabelSelector = LabelSelector()


class PdbStatus(Struct, frozen=True):
    disruptionsAllowed: int = 0
    disruptedPods: dict[str, str | None] = {}


class PodDisruptionBudget(Struct, frozen=True):
    """The fields of a PodDisruptionBudget that preemption needs."""

    metadata: BriefMeta
    spec: PdbSpec = PdbSpec()
    status: PdbStatus = PdbStatus()

    def applies_to(self, pod: Pod) -> bool:
        """Returns whether preempting `pod`, which must be in the same namespace, counts against this
        PodDisruptionBudget.

        A pod in `status.disruptedPods` does not, since its eviction has already been counted.
        """
        meta = pod.metadata
        selector = self.spec.selector
        if selector.is_empty or not meta.labels or meta.name in self.status.disruptedPods:
            return False
        return selector.matches(meta.labels)
