"""Computes a PodDisruptionBudget's status from its pods and the scale of their controllers."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from msgspec import Struct

from apimachinery import timestamps
from controller_manager.views import Condition, Pod, resolve_int_or_percent
from kubeclient.views import LabelSelector, Meta


class PdbSpec(Struct, frozen=True):
    selector: LabelSelector | None = None
    minAvailable: int | str | None = None
    maxUnavailable: int | str | None = None


class PdbStatus(Struct, frozen=True):
    currentHealthy: int = 0
    desiredHealthy: int = 0
    expectedPods: int = 0
    disruptionsAllowed: int = 0
    observedGeneration: int = 0
    #: Accepted evictions whose pods were not marked as deleted yet, with their times.
    disruptedPods: dict[str, str | None] = {}
    conditions: list[Condition] = []


class PodDisruptionBudget(Struct, frozen=True):
    metadata: Meta
    spec: PdbSpec = PdbSpec()
    status: PdbStatus = PdbStatus()

    def selects(self, labels: dict[str, str]) -> bool:
        return self.spec.selector is not None and self.spec.selector.matches(labels)


#: An accepted eviction whose pod was not deleted after this time no longer counts.
DELETION_TIMEOUT = 120.0

#: Returns the UID and desired replica count of a pod's controller. Raises ValueError if unknown.
ScaleFinder = Callable[[Pod], tuple[str, int]]


@dataclass(frozen=True, slots=True)
class PdbHealth:
    healthy: int
    desired: int
    expected: int
    disrupted: dict[str, str | None] = field(default_factory=dict)
    #: Evicted pods that still exist after the time-out.
    overdue: tuple[Pod, ...] = ()
    unmanaged: bool = False
    recheck_after: float | None = None

    @property
    def disruptions_allowed(self) -> int:
        """The number of allowed disruptions. Zero without expected pods, so new pods are protected until counted."""
        return max(self.healthy - self.desired, 0) if self.expected > 0 else 0


def compute_health(pdb: PodDisruptionBudget, pods: Sequence[Pod], get_scale: ScaleFinder, now: float) -> PdbHealth:
    """Counts a PDB's healthy, desired and disrupted pods. Raises ValueError if a needed controller scale is unknown."""
    expected, desired, unmanaged = _expected_pod_count(pdb, pods, get_scale)
    disrupted: dict[str, str | None] = {}
    overdue: list[Pod] = []
    recheck: float | None = None
    for pod in pods:
        if pod.metadata.name not in pdb.status.disruptedPods or pod.metadata.deletionTimestamp is not None:
            continue
        evicted_at = pdb.status.disruptedPods[pod.metadata.name]
        remaining = timestamps.parse_or(evicted_at, 0.0) + DELETION_TIMEOUT - now  # null is the zero time: long ago
        if remaining < 0:
            overdue.append(pod)
        else:
            disrupted[pod.metadata.name] = evicted_at
            recheck = min(remaining, recheck if recheck is not None else remaining)
    undisrupted = (pod for pod in pods if pod.metadata.deletionTimestamp is None and pod.metadata.name not in disrupted)
    healthy = sum(pod.is_ready for pod in undisrupted)
    return PdbHealth(healthy, desired, expected, disrupted, tuple(overdue), unmanaged, recheck)


def _expected_pod_count(pdb: PodDisruptionBudget, pods: Sequence[Pod], get_scale: ScaleFinder) -> tuple[int, int, bool]:
    """Returns (expectedPods, desiredHealthy, whether pods without a controller were ignored)."""
    min_available = pdb.spec.minAvailable
    max_unavailable = pdb.spec.maxUnavailable
    if max_unavailable is None and isinstance(min_available, int):
        return len(pods), min_available, False
    if max_unavailable is None and min_available is None:
        return 0, 0, False
    managed = [pod for pod in pods if pod.metadata.controller is not None]
    expected = sum(dict(get_scale(pod) for pod in managed).values())
    if max_unavailable is not None:
        desired = max(expected - resolve_int_or_percent(max_unavailable, expected, round_up=True), 0)
    else:
        desired = resolve_int_or_percent(min_available or 0, expected, round_up=True)
    return expected, desired, len(managed) < len(pods)
