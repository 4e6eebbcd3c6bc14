"""Typed views of the objects that the HPA controller reads."""

from msgspec import Struct

from apimachinery import Obj
from apimachinery.quantity import Quantity
from controller_manager.views import Condition, PodStatus
from kubeclient.views import LabelSelector, Meta

Amount = str | int | float


def milli(amount: Amount) -> int:
    """Converts a quantity to integer milli-units, in which upstream also calculates."""
    return Quantity.parse(amount).milli_value()


class Reference(Struct, frozen=True):
    kind: str = ""
    name: str = ""
    apiVersion: str = ""


class MetricName(Struct, frozen=True):
    name: str = ""
    selector: LabelSelector | None = None


class MetricTarget(Struct, frozen=True):
    type: str = ""
    value: Amount | None = None
    averageValue: Amount | None = None
    averageUtilization: int | None = None


class Source(Struct, frozen=True):
    """An HPA metric source of any type: a resource (`name`, `container`) or a named metric (`metric`)."""

    name: str = ""
    container: str = ""
    metric: MetricName = MetricName()
    describedObject: Reference = Reference()
    target: MetricTarget = MetricTarget()


class MetricSpec(Struct, frozen=True):
    type: str = ""
    resource: Source | None = None
    containerResource: Source | None = None
    pods: Source | None = None
    object: Source | None = None
    external: Source | None = None

    @property
    def source(self) -> Source | None:
        return self.resource or self.containerResource or self.pods or self.object or self.external


class ScalingPolicy(Struct, frozen=True):
    type: str = "Pods"
    value: int = 0
    periodSeconds: int = 0


class Rules(Struct, frozen=True):
    stabilizationWindowSeconds: int | None = None
    selectPolicy: str = "Max"
    policies: list[ScalingPolicy] = []
    tolerance: Amount | None = None


class Behavior(Struct, frozen=True):
    scaleUp: Rules = Rules()
    scaleDown: Rules = Rules()


class AutoscalerSpec(Struct, frozen=True):
    scaleTargetRef: Reference = Reference()
    minReplicas: int | None = None
    maxReplicas: int = 0
    metrics: list[MetricSpec] = []
    behavior: Behavior | None = None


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


class Requirements(Struct, frozen=True):
    requests: dict[str, Amount] | None = None


class Container(Struct, frozen=True):
    name: str = ""
    restartPolicy: str = ""
    resources: Requirements = Requirements()


class PodSpec(Struct, frozen=True):
    containers: list[Container] = []
    initContainers: list[Container] = []
    resources: Requirements | None = None


class Pod(Struct, frozen=True):
    metadata: Meta
    spec: PodSpec = PodSpec()
    status: PodStatus = PodStatus()
