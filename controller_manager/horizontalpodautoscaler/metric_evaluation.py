"""Evaluates each metric of an HPA into a proposed replica count and a status entry, or an error."""

from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from apimachinery import Obj
from apimachinery.quantity import BINARY_SI, DECIMAL_SI, Quantity
from controller_manager.horizontalpodautoscaler import replica_calculator as replicas
from controller_manager.horizontalpodautoscaler.metrics_client import MetricsClient, go_text
from controller_manager.horizontalpodautoscaler.replica_calculator import (
    MetricUnavailableError,
    StartupDelays,
    Tolerance,
)
from controller_manager.horizontalpodautoscaler.views import MetricName, MetricSpec, Pod, Source, milli

MILLI = 10**6


@dataclass(frozen=True, slots=True)
class ScaleTargetState:
    """The state of an HPA's scale target."""

    namespace: str
    selector: str
    pods: Sequence[Pod]
    wanted: int
    present: int
    tolerance: Tolerance
    patience: StartupDelays
    now: float


@dataclass(frozen=True, slots=True)
class ReplicaProposal:
    """The replica count that one metric proposes. `name` names the metric in Events and conditions."""

    replicas: int
    name: str
    status: Obj


class MetricError(Exception):
    """An HPA metric could not be evaluated.

    The message is for the HPA's final Event; `reason` and `detail` are for the metric's own Event.
    """

    def __init__(self, reason: str, problem: str, sentence: str) -> None:
        super().__init__(sentence)
        self.reason = reason
        self.problem = problem


async def measure(spec: MetricSpec, at: ScaleTargetState, sources: MetricsClient) -> ReplicaProposal:
    """Fetches one HPA metric and returns the replica count that it proposes. Raises `MetricError`."""
    source = spec.source or Source()
    try:
        match spec.type:
            case "Resource" | "ContainerResource":
                return await _of_resource(spec.type, source, at, sources)
            case "Pods":
                return await _of_pods(source, at, sources)
            case "Object":
                return await _of_object(source, at, sources)
            case "External":
                return await _of_external(source, at, sources)
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        # Metrics adapters are third-party servers, so their responses may be invalid.
        problem = f"the metrics API returned an invalid response: {error!r}"
        raise MetricError(f"FailedGet{spec.type}Metric", problem, problem) from error
    problem = f'unknown metric source type "{spec.type}"'
    raise MetricError("InvalidMetricSourceType", problem, problem)


async def _of_resource(kind: str, source: Source, at: ScaleTargetState, sources: MetricsClient) -> ReplicaProposal:
    name, target = source.name, source.target
    is_average = target.averageValue is not None
    try:
        metrics = await sources.resource(at.namespace, at.selector, name, source.container)
        counted = replicas.count(at.pods, metrics, name == "cpu", at.patience, at.now)
        if target.averageValue is not None:
            wanted, use = replicas.by_average(counted, milli(target.averageValue), at.wanted, at.tolerance)
        else:
            requests = {pod.metadata.name: replicas.request(pod, source.container, name) for pod in at.pods}
            percent = target.averageUtilization or 0
            wanted, use = replicas.by_utilization(counted, requests, percent, at.wanted, at.tolerance)
    except MetricUnavailableError as error:
        problem = f"failed to get {name} {'usage' if is_average else 'utilization'}: {error}"
        what = f"{name} resource" if kind == "Resource" else f"{source.container} container"
        raise MetricError(f"FailedGet{kind}Metric", problem, f"failed to get {what} metric value: {problem}") from error
    notation = BINARY_SI if name == "memory" else DECIMAL_SI
    current: Obj = {"averageValue": _amount(use.average, notation)}
    if use.utilization is not None:
        current["averageUtilization"] = use.utilization
    status = {"name": name, "current": current}
    if source.container:
        status["container"] = source.container
    middle = "container resource" if kind == "ContainerResource" and not is_average else "resource"
    text = f"{name} {middle}" + ("" if is_average else " utilization (percentage of request)")
    status_field = "resource" if kind == "Resource" else "containerResource"
    return ReplicaProposal(wanted, text, {"type": kind, status_field: status})


async def _of_pods(source: Source, at: ScaleTargetState, sources: MetricsClient) -> ReplicaProposal:
    try:
        metrics = await sources.pods(at.namespace, at.selector, source.metric)
        counted = replicas.count(at.pods, metrics, False, at.patience, at.now)
        wanted, use = replicas.by_average(counted, milli(source.target.averageValue or 0), at.wanted, at.tolerance)
    except MetricUnavailableError as error:
        raise MetricError("FailedGetPodsMetric", str(error), f"failed to get pods metric value: {error}") from error
    status = {"metric": _named(source.metric), "current": {"averageValue": _amount(use.average)}}
    return ReplicaProposal(wanted, f"pods metric {source.metric.name}", {"type": "Pods", "pods": status})


async def _of_object(source: Source, at: ScaleTargetState, sources: MetricsClient) -> ReplicaProposal:
    name, is_average = source.metric.name, source.target.type == "AverageValue"
    goal = {"Value": source.target.value, "AverageValue": source.target.averageValue}.get(source.target.type)
    if goal is None:
        problem = "invalid object metric source: neither a value target nor an average value target was set"
        raise MetricError("FailedGetObjectMetric", problem, f"failed to get object metric value: {problem}")
    try:
        value = await sources.object(at.namespace, source.describedObject, source.metric)
        wanted, current = _of_one_value(value, milli(goal), is_average, at)
    except MetricUnavailableError as error:
        middle = f"failed to get {name} object metric: " if is_average else ""
        sentence = f"failed to get object metric value: {middle}{error}"
        raise MetricError("FailedGetObjectMetric", str(error), sentence) from error
    described = {key: text for key, text in msgspec.to_builtins(source.describedObject).items() if text}
    status = {"metric": _named(source.metric), "current": current, "describedObject": described}
    text = f"external metric {name}({go_text(source.metric)})" if is_average else f"{described['kind']} metric {name}"
    return ReplicaProposal(wanted, text, {"type": "Object", "object": status})


async def _of_external(source: Source, at: ScaleTargetState, sources: MetricsClient) -> ReplicaProposal:
    name, is_average = source.metric.name, source.target.averageValue is not None
    try:
        value = await sources.external(at.namespace, source.metric)
        goal = milli(source.target.averageValue or source.target.value or 0)
        wanted, current = _of_one_value(value, goal, is_average, at)
    except MetricUnavailableError as error:
        middle = f"{name} external metric" if is_average else f"external metric {name}"
        sentence = f"failed to get {name} external metric value: failed to get {middle}: {error}"
        raise MetricError("FailedGetExternalMetric", str(error), sentence) from error
    status = {"metric": _named(source.metric), "current": current}
    text = f"external metric {name}({go_text(source.metric)})"
    return ReplicaProposal(wanted, text, {"type": "External", "external": status})


def _of_one_value(value: int, goal: int, is_average: bool, at: ScaleTargetState) -> tuple[int, Obj]:
    if is_average:
        wanted, use = replicas.by_share(value, goal, at.present, at.tolerance)
        return wanted, {"averageValue": _amount(use.average)}
    return replicas.by_value(value, goal, at.pods, at.wanted, at.tolerance), {"value": _amount(value)}


def _named(metric: MetricName) -> Obj:
    """The metric's name and selector in the form of the status."""
    if metric.selector is None:
        return {"name": metric.name}
    selector = {key: value for key, value in msgspec.to_builtins(metric.selector).items() if value}
    return {"name": metric.name, "selector": selector}


def _amount(thousandths: int, notation: str = DECIMAL_SI) -> str:
    return str(Quantity(thousandths * MILLI, notation))
