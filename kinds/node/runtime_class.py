"""RuntimeClasses: validation, warnings and table columns."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, duplicate
from apimachinery.kind import Kind, ValidationRules
from kinds.parts import deprecated_node_labels
from kinds.parts.fields import duplicate_indexes
from kinds.parts.resource_validation import validate_requirements
from kinds.parts.table_cells import AGE, NAME
from kinds.podspec import scheduling_validation

#: Tolerations that differ only in tolerationSeconds are duplicates.
_TOLERATION_KEY_FIELDS = ("key", "operator", "value", "effect")


def _validate_scheduling(scheduling: Obj, path: Path) -> Errors:
    tolerations = scheduling.get("tolerations") or []
    duplicates = duplicate_indexes(
        tuple(toleration.get(field) or "" for field in _TOLERATION_KEY_FIELDS) for toleration in tolerations
    )
    return [duplicate(path.child("tolerations").index(index), tolerations[index]) for index in sorted(duplicates)]


PARTS = {
    **scheduling_validation.PARTS,
    "Overhead": lambda overhead, path: validate_requirements({"limits": overhead.get("podFixed") or {}}, (), path),
    "Scheduling": _validate_scheduling,
}


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    node_selector = (obj.get("scheduling") or {}).get("nodeSelector") or ()
    return [
        f"scheduling.nodeSelector: {deprecated_node_labels.DEPRECATED_LABELS[label]}"
        for label in node_selector
        if label in deprecated_node_labels.DEPRECATED_LABELS
    ]


RUNTIME_CLASS = Kind(
    "node.k8s.io/v1 runtimeclasses RuntimeClass c all",
    rules=ValidationRules(parts=PARTS, meta_on_update=True, core_finalizers=False),
    warnings=warnings,
    columns=(NAME, "Handler|string||0|RuntimeClass.handler|handler", AGE),
    allow_create_on_update=True,
    requires_resource_version=True,
)
