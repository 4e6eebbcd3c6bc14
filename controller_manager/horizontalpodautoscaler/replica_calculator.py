"""Computes the number of replicas that a metric demands. Pure.

Values are in milli-units. Pods without usable metrics must never cause a bigger change: if the others demand more
replicas, these pods count as idle; if they demand fewer, as busy.
"""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from apimachinery import timestamps
from controller_manager.horizontalpodautoscaler.views import Pod, milli_value
from controller_manager.views import find_condition, is_condition_true

MAX_REPLICAS = (1 << 31) - 1
MAX_AMOUNT = (1 << 63) - 1


class MetricUnavailableError(Exception):
    """A metric yields no replica count. The message is upstream's and appears in conditions and Events."""


@dataclass(frozen=True, slots=True)
class PodMetric:
    """A pod's metric value, averaged over the `window` seconds before `timestamp`."""

    value: int
    timestamp: float = 0.0
    window: float = 0.0


@dataclass(frozen=True, slots=True)
class Tolerance:
    """The relative deviation of a metric from its target within which an HPA does not scale down or up."""

    down: float = 0.1
    up: float = 0.1

    def is_within(self, ratio: float) -> bool:
        return 1.0 - self.down <= ratio <= 1.0 + self.up


@dataclass(frozen=True, slots=True)
class PodStartupDelays:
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
ReplicasAndUsage = tuple[int, MetricUsage]
#: Computes the usage from metric values by pod name.
UsageFunc = Callable[[Mapping[str, int]], MetricUsage]


@dataclass(frozen=True, slots=True)
class GroupedPods:
    """The usable metric values by pod name, and the names of unready pods and of pods without metrics."""

    values: dict[str, int]
    ready: int
    unready: Collection[str]
    missing: Collection[str]


def group_pods(
    pods: Sequence[Pod], metrics: dict[str, PodMetric], is_cpu: bool, delays: PodStartupDelays, now: float
) -> GroupedPods:
    """Groups pods into ready, unready and missing metrics. Raises `MetricUnavailableError` if no pod has a usable
    value.
    """
    if not pods:
        raise MetricUnavailableError("no pods returned by selector while calculating replica count")
    ready = 0
    unready = set()
    missing = set()
    ignored = set()
    for pod in pods:
        name = pod.metadata.name
        if pod.metadata.deletionTimestamp is not None or pod.status.phase == "Failed":
            ignored.add(name)
        elif pod.status.phase == "Pending":
            unready.add(name)
        elif name not in metrics:
            missing.add(name)
        elif is_cpu and _is_starting(pod, metrics[name], delays, now):
            unready.add(name)
        else:
            ready += 1
    values = {name: metric.value for name, metric in metrics.items() if name not in ignored and name not in unready}
    if not values:
        raise MetricUnavailableError("did not receive metrics for targeted pods (pods might be unready)")
    return GroupedPods(values, ready, unready, missing)


def _is_starting(pod: Pod, metric: PodMetric, delays: PodStartupDelays, now: float) -> bool:
    """CPU usage before a pod is ready comes from starting, not from load that other pods could take over."""
    ready = find_condition(pod.status.conditions, "Ready")
    if ready is None or pod.status.startTime is None:
        return True
    started = timestamps.parse(pod.status.startTime)
    changed = timestamps.parse(ready.lastTransitionTime) if ready.lastTransitionTime else 0.0
    if started + delays.initialization > now:
        return ready.status == "False" or metric.timestamp < changed + metric.window
    return ready.status == "False" and started + delays.readiness > changed


def replicas_for_utilization(
    grouped: GroupedPods, requests: Mapping[str, int], percent: int, current: int, tolerance: Tolerance
) -> ReplicasAndUsage:
    """Returns replicas and usage for a Utilization target, in percent of requests. Raises `MetricUnavailableError`."""

    def compute_usage(values: Mapping[str, int]) -> MetricUsage:
        known = [name for name in values if name in requests]
        requested = sum(requests[name] for name in known)
        if not requested:
            raise MetricUnavailableError("no metrics returned matched known pods")
        used = sum(values[name] for name in known)
        utilization = used * 100 // requested
        return MetricUsage(utilization / percent, used // len(known), utilization)

    fallback_percent = max(100, percent)
    return _calculate_replicas(
        grouped, current, tolerance, compute_usage, lambda name: requests.get(name, 0) * fallback_percent // 100
    )


def replicas_for_average(grouped: GroupedPods, target: int, current: int, tolerance: Tolerance) -> ReplicasAndUsage:
    """Returns replicas and usage for a per-pod metric with an AverageValue target."""

    def compute_usage(values: Mapping[str, int]) -> MetricUsage:
        average = sum(values.values()) // len(values)
        return MetricUsage(average / target, average)

    return _calculate_replicas(grouped, current, tolerance, compute_usage, lambda name: target)


def _calculate_replicas(
    grouped: GroupedPods,
    current: int,
    tolerance: Tolerance,
    compute_usage: UsageFunc,
    fallback_value: Callable[[str], int],
) -> ReplicasAndUsage:
    usage = compute_usage(grouped.values)
    scales_up = usage.ratio > 1.0
    if not grouped.missing and not (grouped.unready and scales_up):
        return current if tolerance.is_within(usage.ratio) else _ceil(usage.ratio * grouped.ready), usage
    values = dict(grouped.values)
    if usage.ratio != 1.0:
        values |= {name: 0 if scales_up else fallback_value(name) for name in grouped.missing}
    if scales_up:
        values |= dict.fromkeys(grouped.unready, 0)
    ratio = compute_usage(values).ratio
    direction_changed = (usage.ratio < 1.0 < ratio) or (ratio < 1.0 < usage.ratio)
    if tolerance.is_within(ratio) or direction_changed:
        return current, usage
    desired = _ceil(ratio * len(values))
    wrong_direction = (ratio < 1.0 and desired > current) or (ratio > 1.0 and desired < current)
    return current if wrong_direction else desired, usage


def replicas_for_value(value: int, target: int, pods: Sequence[Pod], current: int, tolerance: Tolerance) -> int:
    """Returns the replicas for an object or external metric with a Value target. Raises `MetricUnavailableError`."""
    ratio = value / target
    if not current:  # there are no pods whose share could count
        return _ceil(ratio)
    if tolerance.is_within(ratio):
        return current
    if not pods:
        raise MetricUnavailableError(
            "unable to calculate ready pods: no pods returned by selector while calculating replica count"
        )
    ready = sum(pod.status.phase == "Running" and is_condition_true(pod.status.conditions, "Ready") for pod in pods)
    return _ceil(ratio * ready)


def replicas_for_per_pod_value(value: int, target: int, current: int, tolerance: Tolerance) -> ReplicasAndUsage:
    """Returns replicas and usage for an object or external metric with an AverageValue target."""
    ratio = value / (target * current) if current else math.inf
    average = -(-value // current) if current else MAX_AMOUNT
    return current if tolerance.is_within(ratio) else _ceil(value / target), MetricUsage(ratio, average)


def resource_request(pod: Pod, container: str, resource: str) -> int:
    """Returns the resource request of a pod, or of the named container, in milli-units. Raises `MetricUnavailableError`
    if unset.
    """
    sidecars = [c for c in pod.spec.initContainers if c.restartPolicy == "Always"]
    containers = [*pod.spec.containers, *sidecars]
    pod_level = (pod.spec.resources.requests if pod.spec.resources else None) or {}
    if pod_level.keys() & {"cpu", "memory"} and not container:
        if resource in pod_level:
            return milli_value(pod_level[resource])
        quantities = [requests[resource] for c in containers if resource in (requests := c.resources.requests or {})]
        if quantities:
            return sum(map(milli_value, quantities))
        raise MetricUnavailableError(f"missing pod-level request for {resource} in Pod {pod.metadata.name}")
    selected = [c for c in containers if container in ("", c.name)]
    if not selected and container:
        raise MetricUnavailableError(f"container {container} not found in Pod {pod.metadata.name}")
    for c in selected:
        if resource not in (c.resources.requests or {}):
            raise MetricUnavailableError(
                f"missing request for {resource} in container {c.name} of Pod {pod.metadata.name}"
            )
    return sum(milli_value((c.resources.requests or {})[resource]) for c in selected)


def _ceil(replicas: float) -> int:
    return math.ceil(min(replicas, MAX_REPLICAS))
