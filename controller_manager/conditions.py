"""Sets status conditions by type and converts them to JSON. lastTransitionTime changes only with the status."""

from collections.abc import Sequence
from typing import Any

import msgspec

from apimachinery import timestamps
from controller_manager.views import Condition, find_condition
from kubeclient.reconcile_plan import Action, merge_status

_COMPARED_FIELDS = ("status", "reason", "message", "observedGeneration")


def to_json(conditions: Sequence[Condition]) -> list[dict[str, Any]]:
    return [{k: v for k, v in msgspec.to_builtins(c).items() if v not in (None, "")} for c in conditions]


def plan_status_update(obj: Any, collection: str, new: Any) -> list[Action]:
    """Returns a list with the patch action that sets an object's status to `new`, without empty fields; empty if it is
    up to date.
    """
    if new == obj.status:
        return []
    body = {key: value for key, value in msgspec.to_builtins(new).items() if value is not None}
    body["conditions"] = to_json(new.conditions) or None
    return [merge_status(obj.metadata.path(collection), body, obj.metadata.resourceVersion)]


def set_condition(conditions: Sequence[Condition], new: Condition, now: float) -> list[Condition]:
    """Returns the conditions with `new` added, or replacing the condition of the same type if that differs."""
    old = find_condition(conditions, new.type)
    if old is not None and all(getattr(old, field) == getattr(new, field) for field in _COMPARED_FIELDS):
        return list(conditions)
    transition_time = old.lastTransitionTime if old is not None and old.status == new.status else timestamps.format(now)
    new = msgspec.structs.replace(new, lastTransitionTime=transition_time)
    return [new if existing is old else existing for existing in conditions] + ([new] if old is None else [])


def remove_condition(conditions: Sequence[Condition], condition_type: str) -> list[Condition]:
    return [c for c in conditions if c.type != condition_type]
