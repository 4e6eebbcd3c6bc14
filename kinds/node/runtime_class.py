"""RuntimeClasses: validation, warnings and table columns."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, duplicate
from apimachinery.kind import Kind, Rules
from kinds.parts import node_labels
from kinds.parts.fields import duplicate_indexes
from kinds.parts.resource_validation import requirements
from kinds.parts.table_cells import AGE, NAME
from kinds.podspec import placement

#: Tolerations that differ only in tolerationSeconds are duplicates.
_TOLERATED = ("key", "operator", "value", "effect")


def _scheduling(scheduling: Obj, path: Path) -> Errors:
    listed = scheduling.get("tolerations") or []
    again = duplicate_indexes(tuple(one.get(field) or "" for field in _TOLERATED) for one in listed)
    return [duplicate(path.child("tolerations").index(index), listed[index]) for index in sorted(again)]


PARTS = {
    **placement.PARTS,
    "Overhead": lambda overhead, path: requirements({"limits": overhead.get("podFixed") or {}}, (), path),
    "Scheduling": _scheduling,
}


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    chosen = (obj.get("scheduling") or {}).get("nodeSelector") or ()
    return [
        f"scheduling.nodeSelector: {node_labels.DEPRECATED_LABELS[label]}"
        for label in chosen
        if label in node_labels.DEPRECATED_LABELS
    ]


RUNTIME_CLASS = Kind(
    "node.k8s.io/v1 runtimeclasses RuntimeClass c all",
    rules=Rules(parts=PARTS, meta_on_update=True, core_finalizers=False),
    advice=warnings,
    columns=(NAME, "Handler|string||0|RuntimeClass.handler|handler", AGE),
    created_by_put=True,
    needs_version=True,
)
