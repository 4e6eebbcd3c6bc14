"""The CEL library for optional values: `optional.of`, `orValue` and related functions."""

from typing import Any

from apimachinery.cel.errors import CelError, no_such_overload
from apimachinery.cel.library import Library
from apimachinery.cel.values import NONE, Optional, is_zero

OPTIONALS = Library()


def _planner_implemented(_optional: Optional, _other: Any) -> Any:
    """For the checker: the planner evaluates the second operand only if it is needed."""
    raise no_such_overload()


def _unwrap(values: list[Any]) -> list[Any]:
    for value in values:
        if not isinstance(value, Optional):
            raise CelError(f"value {value} is not optional")
    return [value.value for value in values if value.present]


OPTIONALS.function("optional.of(V) -> optional<V>", "optional_of")(Optional)
OPTIONALS.function("optional.ofNonZeroValue(V) -> optional<V>", "optional_ofNonZeroValue")(
    lambda value: NONE if is_zero(value) else Optional(value)
)
OPTIONALS.function("optional.none() -> optional<V>", "optional_none")(lambda: NONE)
OPTIONALS.function("optional.unwrap(list<optional<V>>) -> list<V>", "optional_unwrap")(_unwrap)
for _signature, _overload_id, _run in (
    ("value(optional<V>) -> V", "optional_value", Optional.get),
    ("hasValue(optional<V>) -> bool", "optional_hasValue", lambda optional: optional.present),
    ("or(optional<V>, optional<V>) -> optional<V>", "optional_or_optional", _planner_implemented),
    ("orValue(optional<V>, V) -> V", "optional_orValue_value", _planner_implemented),
    ("first(list<V>) -> optional<V>", "list_first", lambda values: Optional(values[0]) if values else NONE),
    ("last(list<V>) -> optional<V>", "list_last", lambda values: Optional(values[-1]) if values else NONE),
    ("unwrapOpt(list<optional<V>>) -> list<V>", "optional_unwrapOpt", _unwrap),
):
    OPTIONALS.method(_signature, _overload_id)(_run)
