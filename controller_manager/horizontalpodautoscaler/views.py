"""Typed views of the objects that the HPA controller reads."""

from msgspec import Struct

from apimachinery import Obj
from apimachinery.quantity import Quantity
from controller_manager.views import Condition, PodStatus
from kubeclient.views import LabelSelector, Meta

RawQuantity = str | int | float


def milli_value(quantity: RawQuantity) -> int:
    """Converts a quantity to integer milli-units, in which upstream also calculates."""
    return Quantity.parse(quantity).milli_value()


class CrossVersionObjectReference(Struct, frozen=True):
    kind: str = ""
    name: str = ""
    apiVersion: str = ""


class MetricIdentifier(Struct, frozen=True):
    name: str = ""
    selector: LabelSelector | None = None


class MetricTarget(Struct, frozen=True):
    type: str = ""
    value: RawQuantity | None = None
    averageValue: RawQuantity | None = None
    averageUtilization: int | None = None


class MetricSource(Struct, frozen=True):
    """An HPA metric source of any type: a resource (`name`, `container`) or a named metric (`metric`)."""

    name: str = ""
    container: str = ""
    metric: MetricIdentifier = MetricIdentifier()
    describedObject: CrossVersionObjectReference = CrossVersionObjectReference()
    target: MetricTarget = MetricTarget()


class MetricSpec(Struct, frozen=True):
    type: str = ""
    resource: MetricSource | None = None
    containerResource: MetricSource | None = None
    pods: MetricSource | None = None
    object: MetricSource | None = None
    external: MetricSource | None = None

    @property
    def source(self) -> MetricSource | None:
        return self.resource or self.containerResource or self.pods or self.object or self.external


class ScalingPolicy(Struct, frozen=True):
    type: str = "Pods"
    value: int = 0
    periodSeconds: int = 0


class ScalingRules(Struct, frozen=True):
    stabilizationWindowSeconds: int | None = None
    selectPolicy: str = "Max"
    policies: list[ScalingPolicy] = []
    tolerance: RawQuantity | None = None


class ScalingBehavior(Struct, frozen=True):
    scaleUp: ScalingRules = ScalingRules()
    scaleDown: ScalingRules = ScalingRules()


class AutoscalerSpec(Struct, frozen=True):
    scaleTargetRef: CrossVersionObjectReference = CrossVersionObjectReference()
    minReplicas: int | None = None
    maxReplicas: int = 0
    metrics: list[MetricSpec] = []
    behavior: ScalingBehavior | None = None


class AutoscalerStatus(Struct, frozen=True):
    currentReplicas: int = 0
    desiredReplicas: int = 0
    lastScaleTime: str | None = None
    currentMetrics: list[Obj] | None = None
    conditions: list[Condition] | None = None
    observedGeneration: int | None = None


class Autoscaler(Struct, frozen=True):
    metadata: Meta
    spec: AutoscalerSpec = AutoscalerSpec()
    status: AutoscalerStatus = AutoscalerStatus()


class ResourceRequirements(Struct, frozen=True):
    requests: dict[str, RawQuantity] | None = None


class Container(Struct, frozen=True):
    name: str = ""
    restartPolicy: str = ""
    resources: ResourceRequirements = ResourceRequirements()


class PodSpec(Struct, frozen=True):
    containers: list[Container] = []
    initContainers: list[Container] = []
    resources: ResourceRequirements | None = None


class Pod(Struct, frozen=True):
    metadata: Meta
    spec: PodSpec = PodSpec()
    status: PodStatus = PodStatus()
