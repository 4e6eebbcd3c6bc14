"""HorizontalPodAutoscalers: v1 only has a CPU target; annotations contain everything else as JSON.

The annotations are part of the API: old clients preserve them, so an object can be converted to v1 and back without
losses.
"""

from collections.abc import Callable, Iterator
from typing import Any, cast

import orjson

from apimachinery import Obj
from apimachinery.schema import ObjectNode, types
from apimachinery.schema.nodes import DecodeReport, TypeMismatchError
from kinds.parts.fields import take

_PREFIX = "autoscaling.alpha.kubernetes.io/"
METRICS, _CURRENT = f"{_PREFIX}metrics", f"{_PREFIX}current-metrics"
_CONDITIONS, _BEHAVIOR = f"{_PREFIX}conditions", f"{_PREFIX}behavior"
_ROUND_TRIP = frozenset({METRICS, _CURRENT, _CONDITIONS, _BEHAVIOR})
#: The fields of a condition in upstream's order, which is visible in the annotation's JSON.
_CONDITION = ("type", "status", "lastTransitionTime", "reason", "message")
DEFAULT_CPU = 80
_RESOURCE = "name=name ~AverageUtilization=~.averageUtilization ~AverageValue=~.averageValue container=container"
#: source of a metric -> the names of its fields in the annotations and in v2; `~` is `target` or `current`
_FIELDS = {
    "resource": _RESOURCE,
    "containerResource": _RESOURCE,
    "pods": "metricName=metric.name ~AverageValue=~.averageValue selector=metric.selector",
    "object": "target=describedObject metricName=metric.name ~Value=~.value selector=metric.selector "
    "averageValue=~.averageValue",
    "external": "metricName=metric.name metricSelector=metric.selector ~Value=~.value ~AverageValue=~.averageValue",
}
#: what the annotations contain for these fields if they are absent
_ABSENT: dict[tuple[str, str], Any] = {
    ("object", "target"): {},
    ("object", "targetValue"): "0",
    ("object", "currentValue"): "0",
    ("external", "currentValue"): "0",
    ("pods", "targetAverageValue"): "0",
    **dict.fromkeys(((one, "currentAverageValue") for one in ("resource", "containerResource", "pods")), "0"),
}


def in_annotations(obj: Obj) -> list[str | None]:
    """Returns the annotations in which autoscaling/v1 carries the metrics and behavior of the spec."""
    notes = (obj.get("metadata") or {}).get("annotations") or {}
    return [notes.get(METRICS), notes.get(_BEHAVIOR)]


def keep_spec(obj: Obj, old: Obj, now: str) -> None:
    """Restores the annotations that carry spec fields, which a status update must not change."""
    if in_annotations(obj) != in_annotations(old):
        for key in (METRICS, _BEHAVIOR):
            take(obj["metadata"].setdefault("annotations", {}), old["metadata"].get("annotations") or {}, key)


def to_v1(obj: Obj) -> Obj:
    """Converts an HPA from `autoscaling/v2` to `autoscaling/v1`."""
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    metrics, current = spec.get("metrics") or [], status.get("currentMetrics") or []
    notes: dict[str, Any] = {}
    others = [_each(one, _old, "target") for one in metrics if not _is_cpu_target(one)]
    if others:
        notes[METRICS] = others
    if current:
        notes[_CURRENT] = [_each(one, _old, "current") for one in current]
    if spec.get("behavior"):
        notes[_BEHAVIOR] = _spelled(spec["behavior"], str.upper)
    if status.get("conditions"):
        notes[_CONDITIONS] = [
            {name: one[name] for name in _CONDITION if one.get(name) is not None} for one in status["conditions"]
        ]
    old_spec = {name: value for name, value in spec.items() if name not in ("metrics", "behavior")}
    if first := next(filter(_is_cpu_target, metrics), None):
        old_spec["targetCPUUtilizationPercentage"] = first["resource"]["target"]["averageUtilization"]
    old_status = {"currentReplicas": 0, "desiredReplicas": 0}  # v1 always has both, v2 only the second
    old_status |= {name: value for name, value in status.items() if name not in ("currentMetrics", "conditions")}
    for one in current:
        resource = one.get("resource") or {}
        if resource.get("name") == "cpu" and "averageUtilization" in (resource.get("current") or {}):
            old_status["currentCPUUtilizationPercentage"] = resource["current"]["averageUtilization"]
    return _assembled(obj, old_spec, old_status, {key: orjson.dumps(value).decode() for key, value in notes.items()})


def to_v2(obj: Obj) -> Obj:
    """Converts an HPA from `autoscaling/v1` to `autoscaling/v2`."""
    spec = dict(obj.get("spec") or {})
    status = {"desiredReplicas": 0, "currentMetrics": None} | (obj.get("status") or {})
    if status.get("currentReplicas") == 0:
        del status["currentReplicas"]
    notes = (obj.get("metadata") or {}).get("annotations") or {}
    target = spec.pop("targetCPUUtilizationPercentage", None)
    metrics = [cpu_metric(target)] if target is not None else []
    others = _decode_annotation(
        notes, METRICS, "Spec.metrics", lambda listed: [_each(one, _new, "target") for one in listed]
    )
    spec["metrics"] = [*(others or ()), *metrics] or [cpu_metric(DEFAULT_CPU)]
    if behavior := behavior_in(notes):
        spec["behavior"] = behavior
    utilization = status.pop("currentCPUUtilizationPercentage", None)
    if utilization is not None:
        resource = {"name": "cpu", "current": {"averageUtilization": utilization}}
        status["currentMetrics"] = [{"type": "Resource", "resource": resource}]
    current = _decode_annotation(
        notes, _CURRENT, "Status.currentMetrics", lambda seen: [_each(m, _new, "current") for m in seen]
    )
    if current is not None:
        status["currentMetrics"] = current
    conditions = _decode_annotation(notes, _CONDITIONS, "Status.conditions", list)
    if conditions is not None:
        status["conditions"] = conditions
    return _assembled(obj, spec, status, {})


def _assembled(obj: Obj, spec: Obj, status: Obj, notes: dict[str, str]) -> Obj:
    result = dict(obj)
    if "spec" in obj:
        result["spec"] = spec
    result["status"] = status
    metadata = dict(obj.get("metadata") or {})
    kept = {key: value for key, value in (metadata.get("annotations") or {}).items() if key not in _ROUND_TRIP}
    metadata["annotations"] = kept | notes
    if not metadata["annotations"]:
        del metadata["annotations"]
    return result | {"metadata": metadata}


def _decode_annotation(notes: Obj, key: str, field: str, renamed: Callable[[Any], Any]) -> Any:
    """An annotation, decoded as this field of v2; an invalid one, which users can write, counts as absent."""
    part, name = field.split(".")
    owner = cast(ObjectNode, types().by_name[f"io.k8s.api.autoscaling.v2.HorizontalPodAutoscaler{part}"])
    try:
        return owner.fields[name].node.decode(
            renamed(orjson.loads(notes[key])), None, DecodeReport(partial=part == "Status")
        )
    except (KeyError, ValueError, TypeError, AttributeError, TypeMismatchError):
        return None


def behavior_in(notes: Obj) -> Obj:
    return _decode_annotation(notes, _BEHAVIOR, "Spec.behavior", lambda value: _spelled(value, str.lower)) or {}


def set_behavior_annotation(notes: Obj, behavior: Obj) -> None:
    notes[_BEHAVIOR] = orjson.dumps(_spelled(behavior, str.upper)).decode()


def cpu_metric(utilization: int) -> Obj:
    target = {"type": "Utilization", "averageUtilization": utilization}
    return {"type": "Resource", "resource": {"name": "cpu", "target": target}}


def _is_cpu_target(metric: Obj) -> bool:
    resource = metric.get("resource") or {}
    return (
        metric.get("type") == "Resource"
        and resource.get("name") == "cpu"
        and (resource.get("target") or {}).get("averageUtilization") is not None
    )


def _each(metric: Obj, change: Callable[[str, Obj, str], Obj], side: str) -> Obj:
    return {
        name: change(name, value, side) if name in _FIELDS and isinstance(value, dict) else value
        for name, value in metric.items()
    }


def _fields(kind: str, side: str) -> Iterator[tuple[str, list[str], Any]]:
    """Yields (v1 field name, v2 field path, value if absent) for a metric source."""
    for field in _FIELDS[kind].replace("~", side).split():
        old, _, new = field.partition("=")
        yield old, new.split("."), _ABSENT.get((kind, old))


def _old(kind: str, source: Obj, side: str) -> Obj:
    result = {}
    for old, (*parts, last), absent in _fields(kind, side):
        value = ((source.get(parts[0]) or {}) if parts else source).get(last)
        value = absent if value is None else value
        if value is not None:
            result[old] = value
    return result


def _new(kind: str, source: Obj, side: str) -> Obj:
    result: Obj = {}
    for old, (*parts, last), absent in _fields(kind, side):
        holder, value = result.setdefault(parts[0], {}) if parts else result, source.get(old)
        value = absent if value is None else value
        if value is not None:
            holder[last] = value
    if side == "target":
        target = result[side]
        if kind == "object" and "averageValue" in target and target["value"] == "0":
            del target["value"]
        by_value = "value" in target and not (kind == "object" and "averageValue" in target)
        named = "Utilization" if "averageUtilization" in target else "Value" if by_value else "AverageValue"
        result[side] = {"type": named, **target}
    return result


def _spelled(value: Any, first: Callable[[str], str]) -> Any:
    """Changes the case of each key's first letter: the behavior annotation uses upstream's Go field names."""
    if isinstance(value, dict):
        return {first(name[:1]) + name[1:]: _spelled(item, first) for name, item in value.items() if item is not None}
    return [_spelled(item, first) for item in value] if isinstance(value, list) else value
