"""The conditions that an object's status lists."""

from apimachinery import Obj


def find_condition(obj: Obj, condition_type: str) -> Obj:
    """The first condition of this type; empty if there is none."""
    conditions = (obj.get("status") or {}).get("conditions") or ()
    return next((entry for entry in conditions if entry.get("type") == condition_type), {})


def is_condition_true(obj: Obj, condition_type: str) -> bool:
    return find_condition(obj, condition_type).get("status") == "True"
