"""Parts of table cells that several kinds share."""

from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery import Obj
from apimachinery.selectors import from_label_selector
from kinds.parts.quantities import canonical

#: One row of a table, in the order of its columns.
Cells = list[Any]

NONE = "<none>"
UNSET = "<unset>"
#: The first column of classes, whose name says which one is the default.
MARKED_NAME = "Name|string|name|0|ObjectMeta.name"
NAME = f"{MARKED_NAME}|metadata.name"
AGE = "Age|string||0|ObjectMeta.creationTimestamp|~metadata.creationTimestamp=<unknown>"
#: The columns of kinds without a table of their own.
DEFAULT = (NAME, "Created At|date||0|ObjectMeta.creationTimestamp|metadata.creationTimestamp=0001-01-01T00:00:00Z")
_MODES = (("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP"))


def template(path: str = "spec.template") -> tuple[str, str]:
    """The columns of a pod template's containers."""
    return (
        f"Containers|string||1|Names of the containers in the template.|{path}.spec.containers.name",
        f"Images|string||1|Images of the containers in the template.|{path}.spec.containers.image",
    )


TEMPLATE = template()


def parts(obj: Obj) -> tuple[Obj, Obj]:
    return obj.get("spec") or {}, obj.get("status") or {}


def name(obj: Obj) -> str:
    return str((obj.get("metadata") or {}).get("name") or "")


def labels(table: Mapping[str, str] | None) -> str:
    """Formats labels as `a=1,b=2`, sorted by key."""
    return ",".join(f"{key}={value}" for key, value in sorted((table or {}).items())) or NONE


def selector(wanted: Obj | None, *, empty: str = NONE) -> str:
    """A label selector in kubectl's notation; an absent one selects nothing and is shown as empty."""
    if wanted is None:
        return empty
    try:
        return str(from_label_selector(wanted)) or empty
    except ValueError:
        return "<error>"


def ready(obj: Obj, now: float) -> Cells:
    """Returns the READY cell of a workload: ready replicas / desired replicas."""
    spec, status = parts(obj)
    return [f"{status.get('readyReplicas') or 0}/{spec.get('replicas') or 0}"]


def marked_name(obj: Obj, *annotations: str) -> str:
    """Returns an object's name, followed by " (default)" if one of the annotations is "true"."""
    table = (obj.get("metadata") or {}).get("annotations") or {}
    return name(obj) + " (default)" * any(table.get(annotation) == "true" for annotation in annotations)


def first_few(listed: Sequence[str], empty: str = UNSET) -> str:
    if len(listed) <= 3:
        return ",".join(listed) or empty
    return f"{','.join(listed[:3])} + {len(listed) - 3} more..."


def quantity(value: Any) -> str:
    """Formats a quantity in canonical form; an absent value is `0`."""
    return "0" if value is None else canonical(str(value))


def access_modes(modes: Sequence[str] | None) -> str:
    return ",".join(short for mode, short in _MODES if mode in (modes or ()))


def named_reference(reference: Obj | None) -> str:
    """The target of a policy's `paramRef`."""
    if reference and reference.get("name"):
        return f"{reference.get('namespace') or '*'}/{reference['name']}"
    return selector((reference or {}).get("selector"), empty=UNSET)
