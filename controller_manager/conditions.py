"""Sets status conditions by type and converts them to JSON. lastTransitionTime changes only with the status."""

from collections.abc import Sequence
from typing import Any

import msgspec

from apimachinery import timestamps
from controller_manager.views import Condition, condition
from kubeclient.plan import Action, merge_status

_COMPARED_FIELDS = ("status", "reason", "message", "observedGeneration")


def to_json(conditions: Sequence[Condition]) -> list[dict[str, Any]]:
    return [{k: v for k, v in msgspec.to_builtins(c).items() if v not in (None, "")} for c in conditions]


def status_change(found: Any, collection: str, new: Any) -> list[Action]:
    """Returns a patch that sets the object's status to `new`, omitting empty fields; no patch if it is up to date."""
    if new == found.status:
        return []
    body = {key: value for key, value in msgspec.to_builtins(new).items() if value is not None}
    body["conditions"] = to_json(new.conditions) or None
    return [merge_status(found.metadata.path(collection), body, found.metadata.resourceVersion)]


def set_condition(conditions: Sequence[Condition], new: Condition, now: float) -> list[Condition]:
    """Returns the conditions with `new` added, or replacing the condition of the same type if that differs."""
    old = condition(conditions, new.type)
    if old is not None and all(getattr(old, part) == getattr(new, part) for part in _COMPARED_FIELDS):
        return list(conditions)
    since = old.lastTransitionTime if old is not None and old.status == new.status else timestamps.format(now)
    new = msgspec.structs.replace(new, lastTransitionTime=since)
    return [new if one is old else one for one in conditions] + ([new] if old is None else [])


def without(conditions: Sequence[Condition], kind: str) -> list[Condition]:
    return [c for c in conditions if c.type != kind]
