"""Deployments and ReplicaSets: defaulting, validation and table columns."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, invalid
from apimachinery.kind import Kind, ValidationRules
from kinds.parts import table_cells
from kinds.parts.table_cells import AGE, NAME, TEMPLATE_COLUMNS
from kinds.podspec import api_warnings, defaults
from kinds.podspec.workloads import int_or_percent_value, validate_long_running, validate_selector_and_template


def validate(obj: Obj) -> Errors:
    """Validates the selector and pod template of a Deployment or ReplicaSet; upstream uses the same
    messages for both.
    """
    spec = obj.get("spec") or {}
    return [*validate_selector_and_template(spec, "deployment"), *validate_long_running(spec, "ReplicaSet")]


def _validate_strategy(strategy: Obj, path: Path) -> Errors:
    strategy_type = strategy.get("type")
    rolling = strategy.get("rollingUpdate") or {}
    if (
        strategy_type == "Recreate"
        or int_or_percent_value(rolling.get("maxUnavailable"))
        or int_or_percent_value(rolling.get("maxSurge"))
    ):
        return []
    field_path = path.child("rollingUpdate", "maxUnavailable")
    return [invalid(field_path, rolling.get("maxUnavailable") or 0, "may not be 0 when `maxSurge` is 0")]


DEPLOYMENT = Kind(
    "apps/v1 deployments Deployment n all short=deploy cat=all scale:status:Scale:autoscaling/v1 status:status",
    defaults=lambda obj: defaults.set_template_defaults(obj["spec"]),
    rules=ValidationRules(create=validate, parts={"DeploymentStrategy": _validate_strategy}),
    warnings=api_warnings.workload_warnings,
    columns=(
        NAME,
        "Ready|string||0|Ready pods out of desired replicas.",
        "Up-to-date|string||0|DeploymentStatus.updatedReplicas|status.updatedReplicas=0",
        "Available|string||0|DeploymentStatus.availableReplicas|status.availableReplicas=0",
        AGE,
        *TEMPLATE_COLUMNS,
        "Selector|string||1|DeploymentSpec.selector|?spec.selector",
    ),
    row=table_cells.ready_replicas_row,
    initial_status={},
    generation_fields=("spec",),
    # Annotations also bump the generation, because they are copied to the ReplicaSets.
    generation_extra=lambda obj: obj["metadata"].get("annotations") or None,
    preserved_on_status_update=("labels",),
)

REPLICA_SET = Kind(
    "apps/v1 replicasets ReplicaSet n all short=rs cat=all scale:status:Scale:autoscaling/v1 status:status",
    defaults=lambda obj: defaults.set_template_defaults(obj["spec"]),
    rules=ValidationRules(create=validate),
    warnings=api_warnings.workload_warnings,
    columns=(
        NAME,
        "Desired|integer||0|ReplicaSetSpec.replicas|spec.replicas",
        "Current|integer||0|ReplicaSetStatus.replicas|status.replicas",
        "Ready|integer||0|ReplicaSetStatus.readyReplicas|status.readyReplicas",
        AGE,
        *TEMPLATE_COLUMNS,
        "Selector|string||1|ReplicaSetSpec.selector|?spec.selector=<none>",
    ),
    initial_status={"replicas": 0},
    generation_fields=("spec",),
)
