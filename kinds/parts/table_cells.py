"""Parts of table cells that several kinds share."""

from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery import Obj
from apimachinery.selectors import from_label_selector
from kinds.parts.quantities import canonical_quantity

#: One row of a table, in the order of its columns.
Cells = list[Any]

NONE = "<none>"
UNSET = "<unset>"
#: The first column of classes, whose name says which one is the default.
MARKED_NAME = "Name|string|name|0|ObjectMeta.name"
NAME = f"{MARKED_NAME}|metadata.name"
AGE = "Age|string||0|ObjectMeta.creationTimestamp|~metadata.creationTimestamp=<unknown>"
#: The columns of kinds without a table of their own.
DEFAULT_COLUMNS = (
    NAME,
    "Created At|date||0|ObjectMeta.creationTimestamp|metadata.creationTimestamp=0001-01-01T00:00:00Z",
)
_MODES = (("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP"))


def template_columns(path: str = "spec.template") -> tuple[str, str]:
    """Returns the definitions of the Containers and Images table columns, for a workload whose pod template is at
    `path`.
    """
    return (
        f"Containers|string||1|Names of the containers in the template.|{path}.spec.containers.name",
        f"Images|string||1|Images of the containers in the template.|{path}.spec.containers.image",
    )


TEMPLATE_COLUMNS = template_columns()


def spec_and_status(obj: Obj) -> tuple[Obj, Obj]:
    return obj.get("spec") or {}, obj.get("status") or {}


def object_name(obj: Obj) -> str:
    return str((obj.get("metadata") or {}).get("name") or "")


def format_labels(entries: Mapping[str, str] | None) -> str:
    """Formats labels as `a=1,b=2`, sorted by key."""
    return ",".join(f"{key}={value}" for key, value in sorted((entries or {}).items())) or NONE


def format_selector(label_selector: Obj | None, *, empty: str = NONE) -> str:
    """A label selector in kubectl's notation; an absent one selects nothing and is shown as empty."""
    if label_selector is None:
        return empty
    try:
        return str(from_label_selector(label_selector)) or empty
    except ValueError:
        return "<error>"


def ready_replicas_row(obj: Obj, now: float) -> Cells:
    """Returns the READY cell of a workload: ready replicas / desired replicas."""
    spec, status = spec_and_status(obj)
    return [f"{status.get('readyReplicas') or 0}/{spec.get('replicas') or 0}"]


def name_with_default_marker(obj: Obj, *annotations: str) -> str:
    """Returns an object's name, followed by " (default)" if one of the annotations is "true"."""
    present = (obj.get("metadata") or {}).get("annotations") or {}
    return object_name(obj) + " (default)" * any(present.get(annotation) == "true" for annotation in annotations)


def format_truncated_list(items: Sequence[str], empty: str = UNSET) -> str:
    if len(items) <= 3:
        return ",".join(items) or empty
    return f"{','.join(items[:3])} + {len(items) - 3} more..."


def format_quantity(value: Any) -> str:
    """Formats a quantity in canonical form; an absent value is `0`."""
    return "0" if value is None else canonical_quantity(str(value))


def format_access_modes(modes: Sequence[str] | None) -> str:
    return ",".join(short for mode, short in _MODES if mode in (modes or ()))


def format_param_ref(reference: Obj | None) -> str:
    """Formats an admission policy binding's `paramRef` for a table cell, as `namespace/name` or as its label
    selector.
    """
    if reference and reference.get("name"):
        return f"{reference.get('namespace') or '*'}/{reference['name']}"
    return format_selector((reference or {}).get("selector"), empty=UNSET)
