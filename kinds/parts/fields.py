"""Fields of objects: compares them like the API, sets missing ones, or copies them from the stored object."""

from collections.abc import Hashable, Iterable, Iterator
from typing import Any

from apimachinery import Obj
from apimachinery.fields import to_json


def semantic_equal(left: Any, right: Any) -> bool:
    """Returns whether two JSON values are deeply equal, treating an absent list like an empty one.

    An empty struct differs from an absent one, since `emptyDir: {}` has a meaning.
    """
    if left == right:
        return True
    if isinstance(left, dict) and isinstance(right, dict):
        return all(semantic_equal(left.get(key), right.get(key)) for key in left.keys() | right.keys())
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(semantic_equal(a, b) for a, b in zip(left, right, strict=True))
    return left in (None, []) and right in (None, [])


def copy_field(target: Obj, source: Obj, field: str) -> None:
    """Copies a field from `source` to `target`, or removes it from `target` if `source` lacks it."""
    if source.get(field) is None:
        target.pop(field, None)
    else:
        target[field] = source[field]


def sync_singular_and_plural(obj: Obj, singular: str, plural: str, key: str = "") -> None:
    """Syncs a legacy singular field with the first item of its plural successor, such as podCIDR and podCIDRs. The
    singular field wins.

    `key` names the field of a list item that holds the value, or is "" if the item is the value.
    """
    value = obj.get(singular) or ""
    items = obj.get(plural) or ()
    first = (items[0].get(key) if key else items[0]) if items else ""
    if value and value != first:
        obj[plural] = [{key: value} if key else value]
    elif first and not value:
        obj[singular] = first


def duplicate_indexes(items: Iterable[Hashable]) -> set[int]:
    """Returns the indexes of items that duplicate an earlier item."""
    first: dict[Hashable, int] = {}
    return {index for index, item in enumerate(items) if first.setdefault(item, index) != index}


def format_diff(old: Any, new: Any) -> str:
    """Returns a diff of two values: `-` and `+` lines with the path of each changed field."""
    before, after = (dict(_leaves("spec", item)) for item in (old, new))
    changed = [path for path in {**before, **after} if before.get(path) != after.get(path)]
    sides = (("-", before), ("+", after))
    return "".join(f"{sign} \t{path}: {to_json(s[path])}\n" for path in changed for sign, s in sides if path in s)


def _leaves(path: str, value: Any) -> Iterator[tuple[str, Any]]:
    """Yields the leaf values with their paths."""
    if isinstance(value, dict) and value:
        for name, item in value.items():
            yield from _leaves(f"{path}.{name}", item)
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from _leaves(f"{path}[{index}]", item)
    elif value is not None:
        yield path, value
