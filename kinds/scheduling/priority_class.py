"""PriorityClasses: validation and table columns."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, forbidden
from apimachinery.kind import Kind, ValidationRules
from kinds.parts.table_cells import AGE, NAME

SYSTEM_PREFIX = "system-"
SYSTEM_CLASSES = {"system-node-critical": 2_000_001_000, "system-cluster-critical": 2_000_000_000}
HIGHEST_USER_PRIORITY = 1_000_000_000


def validate(obj: Obj) -> Errors:
    name = (obj.get("metadata") or {}).get("name") or ""
    value = obj.get("value") or 0
    if name.startswith(SYSTEM_PREFIX):
        if SYSTEM_CLASSES.get(name) != value or obj.get("globalDefault"):
            detail = f"priority class names with '{SYSTEM_PREFIX}' prefix are reserved for system use only"
            yield forbidden(Path("metadata", "name"), detail)
    elif value > HIGHEST_USER_PRIORITY:
        yield forbidden(Path("value"), f"maximum allowed value of a user defined priority is {HIGHEST_USER_PRIORITY}")


def validate_update(new: Obj, old: Obj) -> Errors:
    changed = (new.get("value") or 0) != (old.get("value") or 0)
    return [forbidden(Path("value"), "may not be changed in an update.")] if changed else []


PRIORITY_CLASS = Kind(
    "scheduling.k8s.io/v1 priorityclasses PriorityClass c all short=pc",
    rules=ValidationRules(create=validate, update=validate_update, create_on_update=False),
    columns=(
        NAME,
        "Value|integer||0|PriorityClass.value|value",
        "Global-Default|boolean||0|PriorityClass.globalDefault|globalDefault",
        AGE,
        "PreemptionPolicy|string||0|PriorityClass.preemptionPolicy|preemptionPolicy",
    ),
    generation_fields=(),
)
