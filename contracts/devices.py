"""Typed views of ResourceClaims and of the devices that drivers offer (dynamic resource allocation, KEP-4381), and the
rules that scheduler and controllers share.
"""

import json
from collections.abc import Iterable, Sequence

from msgspec import Struct

from apimachinery import Obj
from kinds.podspec.node_matching import NodeSelector, Toleration
from kubeclient.views import Condition, Meta

CLAIMS = "/apis/resource.k8s.io/v1/resourceclaims"
TEMPLATES = "/apis/resource.k8s.io/v1/resourceclaimtemplates"
DEVICE_CLASSES = "/apis/resource.k8s.io/v1/deviceclasses"
SLICES = "/apis/resource.k8s.io/v1/resourceslices"
TAINT_RULES = "/apis/resource.k8s.io/v1/devicetaintrules"
#: Driver, pool and name.
DeviceId = tuple[str, str, str]

#: Keeps a claim while devices are allocated to it.
FINALIZER = "resource.kubernetes.io/delete-protection"
#: On a claim that was created for a pod: which of the pod's claims it is.
POD_CLAIM_ANNOTATION = "resource.kubernetes.io/pod-claim-name"
#: On a claim that the scheduler made for a pod's extended resources.
EXTENDED_RESOURCE_ANNOTATION = "resource.kubernetes.io/extended-resource-claim"
#: The prefix of a DeviceClass's implicit extended resource, which exists in addition to `extendedResourceName`.
CLASS_RESOURCE_PREFIX = "deviceclass.resource.kubernetes.io/"
#: So many consumers may share a claim.
MAX_CONSUMERS = 256


class PodClaim(Struct, frozen=True, omit_defaults=True):
    """An entry of a pod's `resourceClaims`."""

    name: str = ""
    resourceClaimName: str | None = None
    resourceClaimTemplateName: str | None = None


class PodClaimStatus(Struct, frozen=True):
    name: str = ""
    resourceClaimName: str | None = None


class ClaimNotCreatedError(Exception):
    """The ResourceClaim for a pod's claim template has not been generated yet."""


def claim_name(pod_claim: PodClaim, statuses: Iterable[PodClaimStatus]) -> str | None:
    """The ResourceClaim's name; None if the pod needs none for this entry. Raises ClaimNotCreatedError."""
    if pod_claim.resourceClaimName is not None:
        return pod_claim.resourceClaimName
    for status in statuses:
        if status.name == pod_claim.name:
            return status.resourceClaimName
    raise ClaimNotCreatedError("ResourceClaim not created yet")


class CelSelector(Struct, frozen=True):
    expression: str = ""


class DeviceSelector(Struct, frozen=True):
    cel: CelSelector = CelSelector()


class CapacityRequirements(Struct, frozen=True):
    #: How much of each capacity of a device, as quantities.
    requests: dict[str, str] = {}


class DeviceSubRequest(Struct, frozen=True):
    """A ResourceClaim's request for devices of one DeviceClass: either the `exactly` field or a named `firstAvailable`
    alternative.
    """

    name: str = ""
    deviceClassName: str = ""
    selectors: list[DeviceSelector] = []
    allocationMode: str = "ExactCount"
    count: int = 1
    adminAccess: bool = False
    tolerations: list[Toleration] = []
    capacity: CapacityRequirements = CapacityRequirements()


class DeviceRequest(Struct, frozen=True):
    name: str = ""
    exactly: DeviceSubRequest | None = None
    firstAvailable: list[DeviceSubRequest] = []

    @property
    def choices(self) -> Sequence[tuple[str, DeviceSubRequest]]:
        """The alternatives that can satisfy the request, best first, each with its name in the allocation result."""
        if self.exactly is not None:
            return [(self.name, self.exactly)]
        return [(f"{self.name}/{choice.name}", choice) for choice in self.firstAvailable]


class DeviceConstraint(Struct, frozen=True):
    requests: list[str] = []
    matchAttribute: str | None = None
    distinctAttribute: str | None = None


class DeviceClaim(Struct, frozen=True):
    #: The API writes an empty list as null here.
    requests: list[DeviceRequest] | None = None
    constraints: list[DeviceConstraint] = []
    config: list[Obj] = []


class ClaimSpec(Struct, frozen=True):
    devices: DeviceClaim = DeviceClaim()


class DeviceResult(Struct, frozen=True):
    driver: str = ""
    pool: str = ""
    device: str = ""
    adminAccess: bool = False
    tolerations: list[Toleration] = []
    #: Set if others may have a share of the device, too.
    shareID: str = ""
    consumedCapacity: dict[str, str] = {}
    bindingConditions: list[str] = []
    bindingFailureConditions: list[str] = []

    @property
    def id(self) -> DeviceId:
        return self.driver, self.pool, self.device


class AllocatedDevices(Struct, frozen=True):
    results: list[DeviceResult] = []


class Allocation(Struct, frozen=True):
    devices: AllocatedDevices = AllocatedDevices()
    nodeSelector: NodeSelector | None = None


class ResourceClaimConsumer(Struct, frozen=True, omit_defaults=True):
    resource: str = ""
    name: str = ""
    uid: str = ""
    apiGroup: str = ""


class DeviceStatus(Struct, frozen=True):
    """The status that a DRA driver reports for a device allocated to a ResourceClaim."""

    driver: str = ""
    pool: str = ""
    device: str = ""
    #: The API writes an empty list as null here.
    conditions: list[Condition] | None = None


class ClaimStatus(Struct, frozen=True):
    allocation: Allocation | None = None
    reservedFor: list[ResourceClaimConsumer] = []
    devices: list[DeviceStatus] = []


class ResourceClaim(Struct, frozen=True):
    metadata: Meta
    spec: ClaimSpec = ClaimSpec()
    status: ClaimStatus = ClaimStatus()

    @property
    def path(self) -> str:
        return self.metadata.path(CLAIMS)

    def has_other_consumers(self, uid: str) -> bool:
        return any(consumer.uid != uid for consumer in self.status.reservedFor)

    def is_reserved_for(self, uid: str) -> bool:
        return any(consumer.uid == uid for consumer in self.status.reservedFor)

    @property
    def is_usable(self) -> bool:
        """Whether all conditions hold that the devices need before a pod is bound (KEP-5007).

        Raises ValueError if a device will not become usable.
        """
        if self.status.allocation is None:
            return False
        conditions_by_device = {
            (device.driver, device.pool, device.device): device.conditions or () for device in self.status.devices
        }
        usable = True
        for result in self.status.allocation.devices.results:
            true_conditions = {
                condition.type: condition
                for condition in conditions_by_device.get(result.id, ())
                if condition.status == "True"
            }
            if failed := [true_conditions[name] for name in result.bindingFailureConditions if name in true_conditions]:
                detail = (
                    f"claim={self.metadata.name}, reason={failed[0].reason}, message={json.dumps(failed[0].message)}"
                )
                raise ValueError(f"device binding failed: {detail}")
            usable = usable and all(name in true_conditions for name in result.bindingConditions)
        return usable

    @property
    def can_be_reserved(self) -> bool:
        return len(self.status.reservedFor) < MAX_CONSUMERS


class ClaimTemplateSpec(Struct, frozen=True):
    """The spec of a ResourceClaimTemplate: the metadata and spec of the ResourceClaims generated from it."""

    metadata: Obj = {}
    spec: Obj = {}


class ClaimTemplate(Struct, frozen=True):
    metadata: Meta
    spec: ClaimTemplateSpec = ClaimTemplateSpec()


class DeviceClassSpec(Struct, frozen=True):
    selectors: list[DeviceSelector] = []
    config: list[Obj] = []
    extendedResourceName: str | None = None


class DeviceClass(Struct, frozen=True):
    metadata: Meta
    spec: DeviceClassSpec = DeviceClassSpec()


class DeviceTaint(Struct, frozen=True):
    key: str = ""
    value: str = ""
    effect: str = ""
    timeAdded: str | None = None

    def is_tolerated(self, toleration: Toleration) -> bool:
        if toleration.effect not in ("", self.effect) or toleration.key not in ("", self.key):
            return False
        return toleration.operator == "Exists" or toleration.value == self.value


class DeviceTaintSelector(Struct, frozen=True):
    driver: str | None = None
    pool: str | None = None
    device: str | None = None


class DeviceTaintRuleSpec(Struct, frozen=True):
    taint: DeviceTaint = DeviceTaint()
    deviceSelector: DeviceTaintSelector | None = None

    def selects(self, device: DeviceId) -> bool:
        selector = self.deviceSelector
        if selector is None:
            return False
        return all(
            expected in (None, actual)
            for expected, actual in zip((selector.driver, selector.pool, selector.device), device, strict=True)
        )


class DeviceTaintRule(Struct, frozen=True):
    """One taint for all devices that its selector names."""

    metadata: Meta
    spec: DeviceTaintRuleSpec = DeviceTaintRuleSpec()
    status: Obj = {}


class DeviceCounterConsumption(Struct, frozen=True):
    """The amounts that a device consumes from a shared counter set, by counter name."""

    counterSet: str = ""
    counters: dict[str, Obj] = {}


class CounterSet(Struct, frozen=True):
    name: str = ""
    counters: dict[str, Obj] = {}


class Device(Struct, frozen=True):
    name: str
    #: By name: one of `string`, `int`, `bool` and `version`.
    attributes: dict[str, Obj] = {}
    capacity: dict[str, Obj] = {}
    taints: list[DeviceTaint] = []
    nodeName: str = ""
    nodeSelector: NodeSelector | None = None
    allNodes: bool = False
    consumesCounters: list[DeviceCounterConsumption] = []
    #: Several claims may have shares of its capacity.
    allowMultipleAllocations: bool = False
    bindsToNode: bool = False
    bindingConditions: list[str] = []
    bindingFailureConditions: list[str] = []

    def attribute(self, driver: str, name: str) -> tuple[str, object] | None:
        """Returns the type and value of an attribute by its qualified name. Devices may omit their driver's domain."""
        domain, _, short_name = name.rpartition("/")
        value = self.attributes.get(name) or (self.attributes.get(short_name) if domain == driver else None)
        return next(iter(value.items())) if value else None


class ResourcePool(Struct, frozen=True):
    name: str = ""
    generation: int = 0
    resourceSliceCount: int = 1


class SliceSpec(Struct, frozen=True):
    driver: str = ""
    pool: ResourcePool = ResourcePool()
    nodeName: str = ""
    nodeSelector: NodeSelector | None = None
    allNodes: bool = False
    perDeviceNodeSelection: bool = False
    devices: list[Device] = []
    sharedCounters: list[CounterSet] = []


class ResourceSlice(Struct, frozen=True):
    metadata: Meta
    spec: SliceSpec = SliceSpec()
