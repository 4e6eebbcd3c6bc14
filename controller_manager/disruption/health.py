"""Computes a PodDisruptionBudget's status from its pods and the scale of their controllers."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from msgspec import Struct

from apimachinery import timestamps
from controller_manager.views import Condition, Pod, scaled
from kubeclient.views import LabelSelector, Meta


class BudgetSpec(Struct, frozen=True):
    selector: LabelSelector | None = None
    minAvailable: int | str | None = None
    maxUnavailable: int | str | None = None


class BudgetStatus(Struct, frozen=True):
    currentHealthy: int = 0
    desiredHealthy: int = 0
    expectedPods: int = 0
    disruptionsAllowed: int = 0
    observedGeneration: int = 0
    #: Accepted evictions whose pods were not marked as deleted yet, with their times.
    disruptedPods: dict[str, str | None] = {}
    conditions: list[Condition] = []


class Budget(Struct, frozen=True):
    metadata: Meta
    spec: BudgetSpec = BudgetSpec()
    status: BudgetStatus = BudgetStatus()

    def covers(self, labels: dict[str, str]) -> bool:
        return self.spec.selector is not None and self.spec.selector.matches(labels)


#: An accepted eviction whose pod was not deleted after this time no longer counts.
DELETION_TIMEOUT = 120.0

#: Returns the UID and desired replica count of a pod's controller. Raises ValueError if unknown.
Scale = Callable[[Pod], tuple[str, int]]


@dataclass(frozen=True, slots=True)
class BudgetHealth:
    healthy: int
    desired: int
    expected: int
    disrupted: dict[str, str | None] = field(default_factory=dict)
    #: Evicted pods that still exist after the time-out.
    overdue: tuple[Pod, ...] = ()
    unmanaged: bool = False
    recheck: float | None = None

    @property
    def allowed(self) -> int:
        """The number of allowed disruptions. Zero without expected pods, so new pods are protected until counted."""
        return max(self.healthy - self.desired, 0) if self.expected > 0 else 0


def assess(budget: Budget, pods: Sequence[Pod], scale: Scale, now: float) -> BudgetHealth:
    """Counts a PDB's healthy, desired and disrupted pods. Raises ValueError if a needed controller scale is unknown."""
    expected, desired, unmanaged = _wanted(budget, pods, scale)
    disrupted: dict[str, str | None] = {}
    overdue: list[Pod] = []
    recheck: float | None = None
    for pod in pods:
        if pod.metadata.name not in budget.status.disruptedPods or pod.metadata.deletionTimestamp is not None:
            continue
        when = budget.status.disruptedPods[pod.metadata.name]
        left = timestamps.parse_or(when, 0.0) + DELETION_TIMEOUT - now  # null is the zero time: long ago
        if left < 0:
            overdue.append(pod)
        else:
            disrupted[pod.metadata.name] = when
            recheck = min(left, recheck if recheck is not None else left)
    staying = (pod for pod in pods if pod.metadata.deletionTimestamp is None and pod.metadata.name not in disrupted)
    healthy = sum(pod.is_ready for pod in staying)
    return BudgetHealth(healthy, desired, expected, disrupted, tuple(overdue), unmanaged, recheck)


def _wanted(budget: Budget, pods: Sequence[Pod], scale: Scale) -> tuple[int, int, bool]:
    """Returns (expectedPods, desiredHealthy, whether pods without a controller were ignored)."""
    least, most = budget.spec.minAvailable, budget.spec.maxUnavailable
    if most is None and isinstance(least, int):
        return len(pods), least, False
    if most is None and least is None:
        return 0, 0, False
    managed = [pod for pod in pods if pod.metadata.controller is not None]
    expected = sum(dict(scale(pod) for pod in managed).values())
    if most is not None:
        desired = max(expected - scaled(most, expected, round_up=True), 0)
    else:
        desired = scaled(least or 0, expected, round_up=True)
    return expected, desired, len(managed) < len(pods)
