"""Evaluates each metric of an HPA into a proposed replica count and a status entry, or an error."""

from collections.abc import Sequence
from dataclasses import dataclass

import msgspec

from apimachinery import Obj
from apimachinery.quantity import BINARY_SI, DECIMAL_SI, Quantity
from controller_manager.horizontalpodautoscaler import replica_calculator as replicas
from controller_manager.horizontalpodautoscaler.metrics_client import MetricsClient, selector_go_string
from controller_manager.horizontalpodautoscaler.replica_calculator import (
    MetricUnavailableError,
    PodStartupDelays,
    Tolerance,
)
from controller_manager.horizontalpodautoscaler.views import (
    MetricIdentifier,
    MetricSource,
    MetricSpec,
    Pod,
    milli_value,
)

NANOS_PER_MILLI = 10**6


@dataclass(frozen=True, slots=True)
class ScaleTargetState:
    """The pods, replica counts and settings from which an HPA computes the desired replicas of its workload."""

    namespace: str
    selector: str
    pods: Sequence[Pod]
    spec_replicas: int
    status_replicas: int
    tolerance: Tolerance
    startup_delays: PodStartupDelays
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

    def __init__(self, reason: str, detail: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason
        self.detail = detail


async def evaluate_metric(spec: MetricSpec, state: ScaleTargetState, client: MetricsClient) -> ReplicaProposal:
    """Fetches one HPA metric and returns the replica count that it proposes. Raises `MetricError`."""
    source = spec.source or MetricSource()
    try:
        match spec.type:
            case "Resource" | "ContainerResource":
                return await _evaluate_resource_metric(spec.type, source, state, client)
            case "Pods":
                return await _evaluate_pods_metric(source, state, client)
            case "Object":
                return await _evaluate_object_metric(source, state, client)
            case "External":
                return await _evaluate_external_metric(source, state, client)
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        # Metrics adapters are third-party servers, so their responses may be invalid.
        detail = f"the metrics API returned an invalid response: {error!r}"
        raise MetricError(f"FailedGet{spec.type}Metric", detail, detail) from error
    detail = f'unknown metric source type "{spec.type}"'
    raise MetricError("InvalidMetricSourceType", detail, detail)


async def _evaluate_resource_metric(
    metric_type: str, source: MetricSource, state: ScaleTargetState, client: MetricsClient
) -> ReplicaProposal:
    name = source.name
    target = source.target
    is_average = target.averageValue is not None
    try:
        metrics = await client.get_resource_metric(state.namespace, state.selector, name, source.container)
        grouped = replicas.group_pods(state.pods, metrics, name == "cpu", state.startup_delays, state.now)
        if target.averageValue is not None:
            desired, usage = replicas.replicas_for_average(
                grouped, milli_value(target.averageValue), state.spec_replicas, state.tolerance
            )
        else:
            requests = {pod.metadata.name: replicas.resource_request(pod, source.container, name) for pod in state.pods}
            percent = target.averageUtilization or 0
            desired, usage = replicas.replicas_for_utilization(
                grouped, requests, percent, state.spec_replicas, state.tolerance
            )
    except MetricUnavailableError as error:
        detail = f"failed to get {name} {'usage' if is_average else 'utilization'}: {error}"
        subject = f"{name} resource" if metric_type == "Resource" else f"{source.container} container"
        raise MetricError(
            f"FailedGet{metric_type}Metric", detail, f"failed to get {subject} metric value: {detail}"
        ) from error
    notation = BINARY_SI if name == "memory" else DECIMAL_SI
    current: Obj = {"averageValue": _format_quantity(usage.average, notation)}
    if usage.utilization is not None:
        current["averageUtilization"] = usage.utilization
    status = {"name": name, "current": current}
    if source.container:
        status["container"] = source.container
    infix = "container resource" if metric_type == "ContainerResource" and not is_average else "resource"
    description = f"{name} {infix}" + ("" if is_average else " utilization (percentage of request)")
    status_field = "resource" if metric_type == "Resource" else "containerResource"
    return ReplicaProposal(desired, description, {"type": metric_type, status_field: status})


async def _evaluate_pods_metric(
    source: MetricSource, state: ScaleTargetState, client: MetricsClient
) -> ReplicaProposal:
    try:
        metrics = await client.get_pods_metric(state.namespace, state.selector, source.metric)
        grouped = replicas.group_pods(state.pods, metrics, False, state.startup_delays, state.now)
        desired, usage = replicas.replicas_for_average(
            grouped, milli_value(source.target.averageValue or 0), state.spec_replicas, state.tolerance
        )
    except MetricUnavailableError as error:
        raise MetricError("FailedGetPodsMetric", str(error), f"failed to get pods metric value: {error}") from error
    status = {"metric": _metric_identifier(source.metric), "current": {"averageValue": _format_quantity(usage.average)}}
    return ReplicaProposal(desired, f"pods metric {source.metric.name}", {"type": "Pods", "pods": status})


async def _evaluate_object_metric(
    source: MetricSource, state: ScaleTargetState, client: MetricsClient
) -> ReplicaProposal:
    name = source.metric.name
    is_average = source.target.type == "AverageValue"
    target_value = {"Value": source.target.value, "AverageValue": source.target.averageValue}.get(source.target.type)
    if target_value is None:
        detail = "invalid object metric source: neither a value target nor an average value target was set"
        raise MetricError("FailedGetObjectMetric", detail, f"failed to get object metric value: {detail}")
    try:
        value = await client.get_object_metric(state.namespace, source.describedObject, source.metric)
        desired, current = _evaluate_single_value(value, milli_value(target_value), is_average, state)
    except MetricUnavailableError as error:
        infix = f"failed to get {name} object metric: " if is_average else ""
        message = f"failed to get object metric value: {infix}{error}"
        raise MetricError("FailedGetObjectMetric", str(error), message) from error
    described = {
        key: field_value for key, field_value in msgspec.to_builtins(source.describedObject).items() if field_value
    }
    status = {"metric": _metric_identifier(source.metric), "current": current, "describedObject": described}
    description = (
        f"external metric {name}({selector_go_string(source.metric)})"
        if is_average
        else f"{described['kind']} metric {name}"
    )
    return ReplicaProposal(desired, description, {"type": "Object", "object": status})


async def _evaluate_external_metric(
    source: MetricSource, state: ScaleTargetState, client: MetricsClient
) -> ReplicaProposal:
    name = source.metric.name
    is_average = source.target.averageValue is not None
    try:
        value = await client.get_external_metric(state.namespace, source.metric)
        target_value = milli_value(source.target.averageValue or source.target.value or 0)
        desired, current = _evaluate_single_value(value, target_value, is_average, state)
    except MetricUnavailableError as error:
        infix = f"{name} external metric" if is_average else f"external metric {name}"
        message = f"failed to get {name} external metric value: failed to get {infix}: {error}"
        raise MetricError("FailedGetExternalMetric", str(error), message) from error
    status = {"metric": _metric_identifier(source.metric), "current": current}
    description = f"external metric {name}({selector_go_string(source.metric)})"
    return ReplicaProposal(desired, description, {"type": "External", "external": status})


def _evaluate_single_value(value: int, target_value: int, is_average: bool, state: ScaleTargetState) -> tuple[int, Obj]:
    if is_average:
        desired, usage = replicas.replicas_for_per_pod_value(
            value, target_value, state.status_replicas, state.tolerance
        )
        return desired, {"averageValue": _format_quantity(usage.average)}
    return replicas.replicas_for_value(value, target_value, state.pods, state.spec_replicas, state.tolerance), {
        "value": _format_quantity(value)
    }


def _metric_identifier(metric: MetricIdentifier) -> Obj:
    """The metric's name and selector in the form of the status."""
    if metric.selector is None:
        return {"name": metric.name}
    selector = {key: value for key, value in msgspec.to_builtins(metric.selector).items() if value}
    return {"name": metric.name, "selector": selector}


def _format_quantity(milli_value: int, notation: str = DECIMAL_SI) -> str:
    return str(Quantity(milli_value * NANOS_PER_MILLI, notation))
