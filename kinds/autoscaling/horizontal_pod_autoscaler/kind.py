"""HorizontalPodAutoscalers and Scales: defaulting, validation and table columns."""

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, Path, forbidden, invalid, required
from apimachinery.kind import Kind, Rules
from kinds.autoscaling.horizontal_pod_autoscaler import conversion
from kinds.parts.field_rules import NEW, TypeValidator
from kinds.parts.table_cells import AGE, NAME, NONE, Cells, parts, quantity


def horizontal_pod_autoscaler_v1(obj: Obj) -> None:
    spec = obj["spec"]
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    if spec.get("targetCPUUtilizationPercentage") is None and conversion.METRICS not in annotations:
        spec["targetCPUUtilizationPercentage"] = conversion.DEFAULT_CPU
    given = conversion.behavior_in(annotations)
    # In v1, scaling rules without policies are rejected, not defaulted.
    if given and all(rules.get("policies") for rules in given.values()) and _completed(given) != given:
        conversion.set_behavior_annotation(annotations, _completed(given))


def horizontal_pod_autoscaler(obj: Obj) -> None:
    spec = obj["spec"]
    if not spec.get("metrics"):
        spec["metrics"] = [conversion.cpu_metric(conversion.DEFAULT_CPU)]
    if spec.get("behavior") is not None:
        spec["behavior"] = _completed(spec["behavior"])


def _completed(behavior: Obj) -> Obj:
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


def _metric(metric: Obj, path: Path) -> Errors:
    """Validates that exactly the source that matches the metric's type is set."""
    expected = SOURCES.get(metric.get("type") or "")
    given = [field for field in SOURCES.values() if metric.get(field) is not None]
    if expected and expected not in given:
        yield required(path.child(expected), "must populate information for the given metric source")
    if len(given) > 1:
        detail = "must populate the given metric source only"
        yield from [forbidden(path.child(field), detail) for field in given if field != expected]


_PARTS = {"MetricSpec": _metric}
_SPEC_RULES = TypeValidator("autoscaling.v2.HorizontalPodAutoscalerSpec", _PARTS)


def validate(obj: Obj, old: Obj) -> Errors:
    spec = obj.get("spec") or {}
    target, before = spec.get("scaleTargetRef") or {}, (old.get("spec") or {}).get("scaleTargetRef") or {}
    known = before and all(target.get(field) == before.get(field) for field in ("apiVersion", "kind"))
    if "/" not in (target.get("apiVersion") or "") and target.get("kind") != "ReplicationController" and not known:
        place = SPEC.child("scaleTargetRef", "apiVersion")
        yield invalid(place, target.get("apiVersion") or "", "apiVersion must specify API group")
    if not spec.keys() & {"metrics", "behavior"}:  # v1: validate both in their stored v2 form
        spec = conversion.to_v2(obj).get("spec") or {}
        found = _SPEC_RULES(spec, SPEC, conversion.to_v2(old).get("spec", NEW))
        yield from [one for one in found if one.path.startswith(("spec.metrics", "spec.behavior"))]
    kinds = {metric.get("type") for metric in spec.get("metrics") or ()}
    if spec.get("minReplicas") == 0 and not kinds & {"Object", "External"}:
        detail = "must specify at least one Object or External metric to support scaling to zero replicas"
        yield forbidden(SPEC.child("metrics"), detail)


def row(obj: Obj, now: float) -> Cells:
    spec = obj.get("spec") or {}
    target = spec.get("scaleTargetRef") or {}
    return [f"{target.get('kind') or ''}/{target.get('name') or ''}", _metrics_cell(obj)]


def _metrics_cell(obj: Obj) -> str:
    spec, status = parts(obj)
    if "targetCPUUtilizationPercentage" in spec:  # the form of autoscaling/v1
        current = status.get("currentCPUUtilizationPercentage")
        shown = "<unknown>" if current is None else f"{current}%"
        return f"cpu: {shown}/{spec['targetCPUUtilizationPercentage']}%"
    wanted, known = spec.get("metrics") or (), status.get("currentMetrics") or ()
    if not wanted:
        return NONE
    shown_all = [_metric_cell(one, known[index] if index < len(known) else {}) for index, one in enumerate(wanted)]
    text = ", ".join(shown_all[:2])
    return f"{text} + {len(shown_all) - 2} more..." if len(shown_all) > 2 else text


def _metric_cell(wanted: Obj, known: Obj) -> str:
    kind = wanted.get("type") or ""
    if kind not in SOURCES:
        return "<unknown type>"
    source, seen = wanted.get(SOURCES[kind]) or {}, known.get(SOURCES[kind])
    target, current = source.get("target") or {}, (seen or {}).get("current") or {}
    of_resource, averages = kind.endswith("Resource"), target.get("averageValue") is not None
    name = f"{source.get('name') or ''}: " if of_resource else ""
    if of_resource and not averages:
        percent, goal = current.get("averageUtilization"), target.get("averageUtilization")
        shown = "<unknown>" if percent is None else f"{percent}%"
        return f"{name}{shown}/{'<auto>' if goal is None else f'{goal}%'}"
    field = "averageValue" if averages or kind == "Pods" else "value"
    is_share = averages and kind in {"Object", "External"}
    shown = quantity(current[field]) if field in current else "<unknown>" if seen is None or is_share else "<nil>"
    return f"{name}{shown}/{quantity(target.get(field))}" + " (avg)" * is_share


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
    defaults=horizontal_pod_autoscaler,
    rules=Rules(parts=_PARTS, create=lambda obj: validate(obj, {}), update=validate, create_on_update=False),
    columns=(
        NAME,
        "Reference|string||0|HorizontalPodAutoscalerSpec.scaleTargetRef",
        "Targets|string||0|HorizontalPodAutoscalerSpec.metrics",
        "MinPods|string||0|HorizontalPodAutoscalerSpec.minReplicas|'spec.minReplicas=<unset>",
        "MaxPods|string||0|HorizontalPodAutoscalerSpec.maxReplicas|spec.maxReplicas=0",
        "Replicas|string||0|HorizontalPodAutoscalerStatus.currentReplicas|status.currentReplicas=0",
        AGE,
    ),
    row=row,
    first_status={"desiredReplicas": 0, "currentMetrics": None},
    older_defaults={"v1": horizontal_pod_autoscaler_v1},
    older_first_status={"v1": {"currentReplicas": 0, "desiredReplicas": 0}},
    generation=("spec",),
    also_counts=conversion.in_annotations,
    status_update=conversion.keep_spec,
    conversions={"autoscaling/v1": conversion.to_v1, "autoscaling/v2": conversion.to_v2},
)
