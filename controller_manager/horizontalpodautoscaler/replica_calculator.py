"""Computes the number of replicas that a metric demands. Pure.

Values are in milli-units. Pods without usable metrics must never cause a bigger change: if the others demand more
replicas, these pods count as idle; if they demand fewer, as busy.
"""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from apimachinery import timestamps
from controller_manager.horizontalpodautoscaler.views import Pod, milli
from controller_manager.views import condition, is_true

MAX_REPLICAS = (1 << 31) - 1
MAX_AMOUNT = (1 << 63) - 1


class MetricUnavailableError(Exception):
    """A metric yields no replica count. The message is upstream's and appears in conditions and Events."""


@dataclass(frozen=True, slots=True)
class PodMetric:
    """A pod's metric value, averaged over the `window` seconds before `timestamp`."""

    value: int
    at: float = 0.0
    window: float = 0.0


@dataclass(frozen=True, slots=True)
class Tolerance:
    """The relative difference between usage and target below which nothing changes."""

    down: float = 0.1
    up: float = 0.1

    def covers(self, ratio: float) -> bool:
        return 1.0 - self.down <= ratio <= 1.0 + self.up


@dataclass(frozen=True, slots=True)
class StartupDelays:
    """The HPA's CPU initialization period and initial readiness delay, in seconds from a pod's start."""

    initialization: float = 300.0
    readiness: float = 30.0


@dataclass(frozen=True, slots=True)
class MetricUsage:
    """A metric's current value: `ratio` to the target, `average` per pod, and `utilization` in percent of requests."""

    ratio: float
    average: int
    utilization: int | None = None


#: The desired replica count, and the usage that it is based on.
Proposal = tuple[int, MetricUsage]
#: Computes the usage from metric values by pod name.
Measure = Callable[[Mapping[str, int]], MetricUsage]


@dataclass(frozen=True, slots=True)
class GroupedPods:
    """The usable metric values by pod name, and the names of unready pods and of pods without metrics."""

    values: dict[str, int]
    ready: int
    unready: Collection[str]
    missing: Collection[str]


def count(
    pods: Sequence[Pod], metrics: dict[str, PodMetric], is_cpu: bool, patience: StartupDelays, now: float
) -> GroupedPods:
    """Groups pods into ready, unready and missing metrics. Raises `MetricUnavailableError` if no pod has a usable
    value.
    """
    if not pods:
        raise MetricUnavailableError("no pods returned by selector while calculating replica count")
    ready, unready, missing, ignored = 0, set(), set(), set()
    for pod in pods:
        name = pod.metadata.name
        if pod.metadata.deletionTimestamp is not None or pod.status.phase == "Failed":
            ignored.add(name)
        elif pod.status.phase == "Pending":
            unready.add(name)
        elif name not in metrics:
            missing.add(name)
        elif is_cpu and _is_starting(pod, metrics[name], patience, now):
            unready.add(name)
        else:
            ready += 1
    values = {name: one.value for name, one in metrics.items() if name not in ignored and name not in unready}
    if not values:
        raise MetricUnavailableError("did not receive metrics for targeted pods (pods might be unready)")
    return GroupedPods(values, ready, unready, missing)


def _is_starting(pod: Pod, measured: PodMetric, patience: StartupDelays, now: float) -> bool:
    """CPU usage before a pod is ready comes from starting, not from load that other pods could take over."""
    ready = condition(pod.status.conditions, "Ready")
    if ready is None or pod.status.startTime is None:
        return True
    started = timestamps.parse(pod.status.startTime)
    changed = timestamps.parse(ready.lastTransitionTime) if ready.lastTransitionTime else 0.0
    if started + patience.initialization > now:
        return ready.status == "False" or measured.at < changed + measured.window
    return ready.status == "False" and started + patience.readiness > changed


def by_utilization(
    counted: GroupedPods, requests: Mapping[str, int], percent: int, current: int, tolerance: Tolerance
) -> Proposal:
    """Returns replicas and usage for a Utilization target, in percent of requests. Raises `MetricUnavailableError`."""

    def measure(values: Mapping[str, int]) -> MetricUsage:
        known = [name for name in values if name in requests]
        requested = sum(requests[name] for name in known)
        if not requested:
            raise MetricUnavailableError("no metrics returned matched known pods")
        used = sum(values[name] for name in known)
        utilization = used * 100 // requested
        return MetricUsage(utilization / percent, used // len(known), utilization)

    busy = max(100, percent)
    return _settle(counted, current, tolerance, measure, lambda name: requests.get(name, 0) * busy // 100)


def by_average(counted: GroupedPods, target: int, current: int, tolerance: Tolerance) -> Proposal:
    """Returns replicas and usage for a per-pod metric with an AverageValue target."""

    def measure(values: Mapping[str, int]) -> MetricUsage:
        average = sum(values.values()) // len(values)
        return MetricUsage(average / target, average)

    return _settle(counted, current, tolerance, measure, lambda name: target)


def _settle(
    counted: GroupedPods, current: int, tolerance: Tolerance, measure: Measure, busy: Callable[[str], int]
) -> Proposal:
    use = measure(counted.values)
    grows = use.ratio > 1.0
    if not counted.missing and not (counted.unready and grows):
        return current if tolerance.covers(use.ratio) else _ceil(use.ratio * counted.ready), use
    values = dict(counted.values)
    if use.ratio != 1.0:
        values |= {name: 0 if grows else busy(name) for name in counted.missing}
    if grows:
        values |= dict.fromkeys(counted.unready, 0)
    ratio = measure(values).ratio
    turned = (use.ratio < 1.0 < ratio) or (ratio < 1.0 < use.ratio)
    if tolerance.covers(ratio) or turned:
        return current, use
    wanted = _ceil(ratio * len(values))
    goes_wrong = (ratio < 1.0 and wanted > current) or (ratio > 1.0 and wanted < current)
    return current if goes_wrong else wanted, use


def by_value(value: int, target: int, pods: Sequence[Pod], current: int, tolerance: Tolerance) -> int:
    """Returns the replicas for an object or external metric with a Value target. Raises `MetricUnavailableError`."""
    ratio = value / target
    if not current:  # there are no pods whose share could count
        return _ceil(ratio)
    if tolerance.covers(ratio):
        return current
    if not pods:
        raise MetricUnavailableError(
            "unable to calculate ready pods: no pods returned by selector while calculating replica count"
        )
    ready = sum(pod.status.phase == "Running" and is_true(pod.status.conditions, "Ready") for pod in pods)
    return _ceil(ratio * ready)


def by_share(value: int, target: int, current: int, tolerance: Tolerance) -> Proposal:
    """Returns replicas and usage for an object or external metric with an AverageValue target."""
    ratio = value / (target * current) if current else math.inf
    average = -(-value // current) if current else MAX_AMOUNT
    return current if tolerance.covers(ratio) else _ceil(value / target), MetricUsage(ratio, average)


def request(pod: Pod, container: str, resource: str) -> int:
    """Returns the resource request of a pod, or of the named container, in milli-units. Raises `MetricUnavailableError`
    if unset.
    """
    sidecars = [one for one in pod.spec.initContainers if one.restartPolicy == "Always"]
    working = [*pod.spec.containers, *sidecars]
    whole = (pod.spec.resources.requests if pod.spec.resources else None) or {}
    if whole.keys() & {"cpu", "memory"} and not container:
        if resource in whole:
            return milli(whole[resource])
        parts = [requests[resource] for one in working if resource in (requests := one.resources.requests or {})]
        if parts:
            return sum(map(milli, parts))
        raise MetricUnavailableError(f"missing pod-level request for {resource} in Pod {pod.metadata.name}")
    found = [one for one in working if container in ("", one.name)]
    if not found and container:
        raise MetricUnavailableError(f"container {container} not found in Pod {pod.metadata.name}")
    for one in found:
        if resource not in (one.resources.requests or {}):
            raise MetricUnavailableError(
                f"missing request for {resource} in container {one.name} of Pod {pod.metadata.name}"
            )
    return sum(milli((one.resources.requests or {})[resource]) for one in found)


def _ceil(replicas: float) -> int:
    return math.ceil(min(replicas, MAX_REPLICAS))
