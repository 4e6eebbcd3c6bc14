"""The CEL list and set libraries: sorting, sums, search, slices and set comparisons."""

import functools
import operator
from collections.abc import Callable
from typing import Any

from apimachinery.cel.errors import CelError, CostExceededError
from apimachinery.cel.libraries.standard import MAX_LIST_LENGTH, compare, to_int, to_uint
from apimachinery.cel.libraries.strings import traversal_cost
from apimachinery.cel.library import Library
from apimachinery.cel.time_values import Duration, Timestamp, duration
from apimachinery.cel.values import UInt, contains, equal

LISTS = Library()
#: cel-go's list extension, which new expressions may use since Kubernetes 1.35.
LIST_EXTENSIONS = Library()
SETS = Library()
_COMPARABLE = ("int", "uint", "double", "bool", "duration", "timestamp", "string", "bytes")
_CLASSES = (int, UInt, float, bool, str, bytes, Duration, Timestamp)
_LIST_COST = 10


def _is_sorted(values: list[Any]) -> bool:
    return all(compare(values[index], values[index + 1]) <= 0 for index in range(len(values) - 1))


def _min_or_max(name: str, preferred: int, values: list[Any]) -> Any:
    if not values:
        raise CelError(f"{name} called on empty list")
    result = values[0]
    for value in values[1:]:
        if compare(result, value) == preferred:
            result = value
    return result


#: Element type -> (addition, zero value).
_SUMS: dict[type, tuple[Callable[[Any, Any], Any], Any]] = {
    int: (lambda left, right: to_int(left + right), 0),
    UInt: (lambda left, right: to_uint(int(left) + int(right)), UInt(0)),
    float: (operator.add, 0.0),
    Duration: (lambda left, right: duration(left.nanoseconds + right.nanoseconds), Duration(0)),
}


def _sum(kind: type, values: list[Any]) -> Any:
    """If the type of the elements is unknown, the first one decides."""
    add, zero = _SUMS.get(type(values[0]) if values else kind, _SUMS[kind])
    return functools.reduce(add, values, zero)


def _sort_cost(args: tuple[Any, ...], _result: Any) -> int:
    """Upstream's cost of comparing each element with each other one, twice; texts are read for it."""
    values = args[-1]
    factor = 2.1 if values and isinstance(values[0], str | bytes) else 2.0
    return int(len(values) * len(values) * factor) + 1 + _LIST_COST


def _sort_by(values: list[Any], keys: list[Any] | None = None) -> list[Any]:
    keys = values if keys is None else keys
    if not values:
        return values
    if not isinstance(keys[0], _CLASSES):
        raise CelError("list elements must be comparable")
    if any(type(key) is not type(keys[0]) for key in keys):
        raise CelError("list elements must have the same type")
    rank = functools.cmp_to_key(compare)
    order = sorted(range(len(values)), key=lambda index: rank(keys[index]))
    return [values[index] for index in order]


def _register_by_type() -> None:
    for kind in _COMPARABLE:
        LISTS.method(f"isSorted(list<{kind}>) -> bool", f"list_{kind}_is_sorted_bool", traversal_cost)(_is_sorted)
        for name, sign in (("max", -1), ("min", 1)):
            run = functools.partial(_min_or_max, name, sign)
            LISTS.method(f"{name}(list<{kind}>) -> {kind}", f"list_{kind}_{name}_{kind}", traversal_cost)(run)
        LIST_EXTENSIONS.method(f"sort(list<{kind}>) -> list<{kind}>", f"list_{kind}_sort", _sort_cost)(_sort_by)
        LIST_EXTENSIONS.method(
            f"@sortByAssociatedKeys(list<T>, list<{kind}>) -> list<T>", f"list_{kind}_sortByAssociatedKeys", _sort_cost
        )(_sort_by)
    for kind, python_type in (("int", int), ("uint", UInt), ("double", float), ("duration", Duration)):
        LISTS.method(f"sum(list<{kind}>) -> {kind}", f"list_{kind}_sum_{kind}", traversal_cost)(
            functools.partial(_sum, python_type)
        )


_register_by_type()


def _result_size_cost(_args: tuple[Any, ...], result: Any) -> int:
    return 1 + _LIST_COST + len(result)


def _flatten_cost(args: tuple[Any, ...], _result: Any) -> int:
    return 1 + _LIST_COST + len(args[0]) * (args[1] if len(args) > 1 else 1)


@LIST_EXTENSIONS.method("slice(list<T>, int, int) -> list<T>", "list_slice", _result_size_cost)
def _slice(values: list[Any], start: int, end: int) -> list[Any]:
    prefix = f"cannot slice({start}, {end})"
    if start < 0 or end < 0:
        raise CelError(f"{prefix}, negative indexes not supported")
    if start > end:
        raise CelError(f"{prefix}, start index must be less than or equal to end index")
    if len(values) < end:
        raise CelError(f"{prefix}, list is length {len(values)}")
    return values[start:end]


@LIST_EXTENSIONS.method("flatten(list<list<T>>) -> list<T>", "list_flatten", _flatten_cost)
@LIST_EXTENSIONS.method("flatten(list<dyn>, int) -> list<dyn>", "list_flatten_int", _flatten_cost)
def _flatten(values: list[Any], level: int = 1) -> list[Any]:
    if level < 0:
        raise CelError("level must be non-negative")
    result: list[Any] = []
    for value in values:
        if isinstance(value, list) and level:
            result += _flatten(value, level - 1)
        else:
            result.append(value)
        if len(result) > MAX_LIST_LENGTH:
            raise CostExceededError
    return result


@LIST_EXTENSIONS.function("lists.range(int) -> list<int>", "lists_range", _result_size_cost)
def _range(count: int) -> list[int]:
    if count > MAX_LIST_LENGTH:
        raise CostExceededError
    return list(range(count))


LIST_EXTENSIONS.method("reverse(list<T>) -> list<T>", "list_reverse", _result_size_cost)(lambda values: values[::-1])
LISTS.method("indexOf(list<A>, A) -> int", "list_a_index_of_int", traversal_cost)(
    lambda values, target: next((index for index, value in enumerate(values) if equal(value, target)), -1)
)
LISTS.method("lastIndexOf(list<A>, A) -> int", "list_a_last_index_of_int", traversal_cost)(
    lambda values, target: max((index for index, value in enumerate(values) if equal(value, target)), default=-1)
)


@LIST_EXTENSIONS.method("distinct(list<T>) -> list<T>", "list_distinct", _sort_cost)
def _distinct(values: list[Any]) -> list[Any]:
    if len(values) > 1000:
        # The cost would exceed the limit anyway, so do not compute it.
        raise CostExceededError
    result: list[Any] = []
    for value in values:
        if not any(equal(value, existing) for existing in result):
            result.append(value)
    return result


def _product_cost(factor: int) -> Any:
    return lambda args, _result: 1 + len(args[0]) * len(args[1]) * factor


def _check_product_size(left: list[Any], right: list[Any]) -> None:
    if len(left) * len(right) > MAX_LIST_LENGTH:
        raise CostExceededError


@SETS.function("sets.contains(list<T>, list<T>) -> bool", "list_sets_contains_list", _product_cost(1))
def _contains(values: list[Any], part: list[Any]) -> bool:
    _check_product_size(values, part)
    return all(contains(each, values) for each in part)


@SETS.function("sets.equivalent(list<T>, list<T>) -> bool", "list_sets_equivalent_list", _product_cost(2))
def _equivalent(left: list[Any], right: list[Any]) -> bool:
    return _contains(left, right) and _contains(right, left)


@SETS.function("sets.intersects(list<T>, list<T>) -> bool", "list_sets_intersects_list", _product_cost(1))
def _intersects(left: list[Any], right: list[Any]) -> bool:
    _check_product_size(left, right)
    return any(contains(each, right) for each in left)
