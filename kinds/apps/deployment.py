"""Deployments and ReplicaSets: defaulting, validation and table columns."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, invalid
from apimachinery.kind import Kind, Rules
from kinds.parts import table_cells
from kinds.parts.table_cells import AGE, NAME, TEMPLATE
from kinds.podspec import api_warnings, defaults
from kinds.podspec.workloads import number, template, validate_long_running


def validate(obj: Obj) -> Errors:
    """Validates the selector and pod template of a Deployment or ReplicaSet; upstream uses the same
    messages for both.
    """
    spec = obj.get("spec") or {}
    return [*template(spec, "deployment"), *validate_long_running(spec, "ReplicaSet")]


def _strategy(strategy: Obj, path: Path) -> Errors:
    kind, rolling = strategy.get("type"), strategy.get("rollingUpdate") or {}
    if kind == "Recreate" or number(rolling.get("maxUnavailable")) or number(rolling.get("maxSurge")):
        return []
    place = path.child("rollingUpdate", "maxUnavailable")
    return [invalid(place, rolling.get("maxUnavailable") or 0, "may not be 0 when `maxSurge` is 0")]


DEPLOYMENT = Kind(
    "apps/v1 deployments Deployment n all short=deploy cat=all scale:status:Scale:autoscaling/v1 status:status",
    defaults=lambda obj: defaults.template(obj["spec"]),
    rules=Rules(create=validate, parts={"DeploymentStrategy": _strategy}),
    advice=api_warnings.named_template,
    columns=(
        NAME,
        "Ready|string||0|Ready pods out of desired replicas.",
        "Up-to-date|string||0|DeploymentStatus.updatedReplicas|status.updatedReplicas=0",
        "Available|string||0|DeploymentStatus.availableReplicas|status.availableReplicas=0",
        AGE,
        *TEMPLATE,
        "Selector|string||1|DeploymentSpec.selector|?spec.selector",
    ),
    row=table_cells.ready,
    first_status={},
    generation=("spec",),
    # Annotations also bump the generation, because they are copied to the ReplicaSets.
    also_counts=lambda obj: obj["metadata"].get("annotations") or None,
    kept_by_status=("labels",),
)

REPLICA_SET = Kind(
    "apps/v1 replicasets ReplicaSet n all short=rs cat=all scale:status:Scale:autoscaling/v1 status:status",
    defaults=lambda obj: defaults.template(obj["spec"]),
    rules=Rules(create=validate),
    advice=api_warnings.named_template,
    columns=(
        NAME,
        "Desired|integer||0|ReplicaSetSpec.replicas|spec.replicas",
        "Current|integer||0|ReplicaSetStatus.replicas|status.replicas",
        "Ready|integer||0|ReplicaSetStatus.readyReplicas|status.readyReplicas",
        AGE,
        *TEMPLATE,
        "Selector|string||1|ReplicaSetSpec.selector|?spec.selector=<none>",
    ),
    first_status={"replicas": 0},
    generation=("spec",),
)
