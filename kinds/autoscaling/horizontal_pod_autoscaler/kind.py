"""HorizontalPodAutoscalers and Scales: defaulting, validation and table columns."""

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, Path, forbidden, invalid, required
from apimachinery.kind import Kind, ValidationRules
from kinds.autoscaling.horizontal_pod_autoscaler import conversion
from kinds.parts.field_rules import NEW, TypeValidator
from kinds.parts.table_cells import AGE, NAME, NONE, Cells, format_quantity, spec_and_status


def set_v1_defaults(obj: Obj) -> None:
    spec = obj["spec"]
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    if spec.get("targetCPUUtilizationPercentage") is None and conversion.METRICS_ANNOTATION not in annotations:
        spec["targetCPUUtilizationPercentage"] = conversion.DEFAULT_CPU_UTILIZATION
    behavior = conversion.behavior_from_annotations(annotations)
    # In v1, scaling rules without policies are rejected, not defaulted.
    if (
        behavior
        and all(rules.get("policies") for rules in behavior.values())
        and _with_behavior_defaults(behavior) != behavior
    ):
        conversion.set_behavior_annotation(annotations, _with_behavior_defaults(behavior))


def set_defaults(obj: Obj) -> None:
    spec = obj["spec"]
    if not spec.get("metrics"):
        spec["metrics"] = [conversion.cpu_metric(conversion.DEFAULT_CPU_UTILIZATION)]
    if spec.get("behavior") is not None:
        spec["behavior"] = _with_behavior_defaults(spec["behavior"])


def _with_behavior_defaults(behavior: Obj) -> Obj:
    percent = {"type": "Percent", "value": 100, "periodSeconds": 15}
    pods = {"type": "Pods", "value": 4, "periodSeconds": 15}
    up = {"stabilizationWindowSeconds": 0, "selectPolicy": "Max", "policies": [pods, dict(percent)]}
    down = {"selectPolicy": "Max", "policies": [percent]}
    return behavior | {
        field: rules | {name: value for name, value in (behavior.get(field) or {}).items() if value is not None}
        for field, rules in (("scaleUp", up), ("scaleDown", down))
    }


#: metric type -> the field that describes it
SOURCES = {
    "Object": "object",
    "External": "external",
    "Pods": "pods",
    "Resource": "resource",
    "ContainerResource": "containerResource",
}


def _validate_metric(metric: Obj, path: Path) -> Errors:
    """Validates that exactly the source that matches the metric's type is set."""
    expected = SOURCES.get(metric.get("type") or "")
    present = [field for field in SOURCES.values() if metric.get(field) is not None]
    if expected and expected not in present:
        yield required(path.child(expected), "must populate information for the given metric source")
    if len(present) > 1:
        detail = "must populate the given metric source only"
        yield from [forbidden(path.child(field), detail) for field in present if field != expected]


_PARTS = {"MetricSpec": _validate_metric}
_SPEC_RULES = TypeValidator("autoscaling.v2.HorizontalPodAutoscalerSpec", _PARTS)


def validate(obj: Obj, old: Obj) -> Errors:
    spec = obj.get("spec") or {}
    target = spec.get("scaleTargetRef") or {}
    old_target = (old.get("spec") or {}).get("scaleTargetRef") or {}
    unchanged = old_target and all(target.get(field) == old_target.get(field) for field in ("apiVersion", "kind"))
    if "/" not in (target.get("apiVersion") or "") and target.get("kind") != "ReplicationController" and not unchanged:
        field_path = SPEC.child("scaleTargetRef", "apiVersion")
        yield invalid(field_path, target.get("apiVersion") or "", "apiVersion must specify API group")
    if not spec.keys() & {"metrics", "behavior"}:  # v1: validate both in their stored v2 form
        spec = conversion.to_v2(obj).get("spec") or {}
        errors = _SPEC_RULES(spec, SPEC, conversion.to_v2(old).get("spec", NEW))
        yield from [error for error in errors if error.path.startswith(("spec.metrics", "spec.behavior"))]
    kinds = {metric.get("type") for metric in spec.get("metrics") or ()}
    if spec.get("minReplicas") == 0 and not kinds & {"Object", "External"}:
        detail = "must specify at least one Object or External metric to support scaling to zero replicas"
        yield forbidden(SPEC.child("metrics"), detail)


def table_row(obj: Obj, now: float) -> Cells:
    spec = obj.get("spec") or {}
    target = spec.get("scaleTargetRef") or {}
    return [f"{target.get('kind') or ''}/{target.get('name') or ''}", _metrics_cell(obj)]


def _metrics_cell(obj: Obj) -> str:
    spec, status = spec_and_status(obj)
    if "targetCPUUtilizationPercentage" in spec:  # the form of autoscaling/v1
        current = status.get("currentCPUUtilizationPercentage")
        current_text = "<unknown>" if current is None else f"{current}%"
        return f"cpu: {current_text}/{spec['targetCPUUtilizationPercentage']}%"
    metrics = spec.get("metrics") or ()
    statuses = status.get("currentMetrics") or ()
    if not metrics:
        return NONE
    cells = [
        _metric_cell(metric, statuses[index] if index < len(statuses) else {}) for index, metric in enumerate(metrics)
    ]
    text = ", ".join(cells[:2])
    return f"{text} + {len(cells) - 2} more..." if len(cells) > 2 else text


def _metric_cell(metric: Obj, metric_status: Obj) -> str:
    kind = metric.get("type") or ""
    if kind not in SOURCES:
        return "<unknown type>"
    source = metric.get(SOURCES[kind]) or {}
    source_status = metric_status.get(SOURCES[kind])
    target = source.get("target") or {}
    current = (source_status or {}).get("current") or {}
    is_resource = kind.endswith("Resource")
    averages = target.get("averageValue") is not None
    name = f"{source.get('name') or ''}: " if is_resource else ""
    if is_resource and not averages:
        percent = current.get("averageUtilization")
        goal = target.get("averageUtilization")
        current_text = "<unknown>" if percent is None else f"{percent}%"
        return f"{name}{current_text}/{'<auto>' if goal is None else f'{goal}%'}"
    field = "averageValue" if averages or kind == "Pods" else "value"
    is_per_pod_average = averages and kind in {"Object", "External"}
    current_text = (
        format_quantity(current[field])
        if field in current
        else "<unknown>"
        if source_status is None or is_per_pod_average
        else "<nil>"
    )
    return f"{name}{current_text}/{format_quantity(target.get(field))}" + " (avg)" * is_per_pod_average


SCALE = Kind(
    "autoscaling/v1 scales Scale n none",
    columns=(
        "Name|string||0|ObjectMeta.name|metadata.name",
        "Desired|integer||0|ScaleSpec.replicas|spec.replicas",
        "Available|integer||0|ScaleStatus.replicas|status.replicas",
        AGE,
    ),
)

HORIZONTAL_POD_AUTOSCALER = Kind(
    "autoscaling/v2 horizontalpodautoscalers HorizontalPodAutoscaler n all short=hpa cat=all "
    "status:status stored=autoscaling/v2\n"
    "autoscaling/v1 horizontalpodautoscalers HorizontalPodAutoscaler n all short=hpa cat=all "
    "status:status stored=autoscaling/v2",
    defaults=set_defaults,
    rules=ValidationRules(parts=_PARTS, create=lambda obj: validate(obj, {}), update=validate, create_on_update=False),
    columns=(
        NAME,
        "Reference|string||0|HorizontalPodAutoscalerSpec.scaleTargetRef",
        "Targets|string||0|HorizontalPodAutoscalerSpec.metrics",
        "MinPods|string||0|HorizontalPodAutoscalerSpec.minReplicas|'spec.minReplicas=<unset>",
        "MaxPods|string||0|HorizontalPodAutoscalerSpec.maxReplicas|spec.maxReplicas=0",
        "Replicas|string||0|HorizontalPodAutoscalerStatus.currentReplicas|status.currentReplicas=0",
        AGE,
    ),
    row=table_row,
    initial_status={"desiredReplicas": 0, "currentMetrics": None},
    defaults_by_version={"v1": set_v1_defaults},
    initial_status_by_version={"v1": {"currentReplicas": 0, "desiredReplicas": 0}},
    generation_fields=("spec",),
    generation_extra=conversion.spec_annotations,
    prepare_for_status_update=conversion.restore_spec_annotations,
    conversions={"autoscaling/v1": conversion.to_v1, "autoscaling/v2": conversion.to_v2},
)
