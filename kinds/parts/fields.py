"""Fields of objects: compares them like the API, sets missing ones, or copies them from the stored object."""

from collections.abc import Hashable, Iterable, Iterator
from typing import Any

from apimachinery import Obj
from apimachinery.fields import to_json


def same(left: Any, right: Any) -> bool:
    """Deep comparison in which an absent list equals an empty one, at any depth.

    An empty struct does not equal an absent one, since `emptyDir: {}` has a meaning.
    """
    if left == right:
        return True
    if isinstance(left, dict) and isinstance(right, dict):
        return all(same(left.get(key), right.get(key)) for key in left.keys() | right.keys())
    if isinstance(left, list) and isinstance(right, list):
        return len(left) == len(right) and all(same(a, b) for a, b in zip(left, right, strict=True))
    return left in (None, []) and right in (None, [])


def take(target: Obj, source: Obj, field: str) -> None:
    """Copies a field from `source` to `target`, or removes it from `target` if `source` lacks it."""
    if source.get(field) is None:
        target.pop(field, None)
    else:
        target[field] = source[field]


def mirror_first(holder: Obj, single: str, several: str, key: str = "") -> None:
    """Keeps an old single field equal to the first item of the newer list; the old field takes precedence.

    `key` is the field of a list item that contains the value, "" if the item itself is the value.
    """
    value, listed = holder.get(single) or "", holder.get(several) or ()
    first = (listed[0].get(key) if key else listed[0]) if listed else ""
    if value and value != first:
        holder[several] = [{key: value} if key else value]
    elif first and not value:
        holder[single] = first


def duplicate_indexes(items: Iterable[Hashable]) -> set[int]:
    """Returns the indexes of items that duplicate an earlier item."""
    first: dict[Hashable, int] = {}
    return {index for index, item in enumerate(items) if first.setdefault(item, index) != index}


def differences(old: Any, new: Any) -> str:
    """Returns a diff of two values: `-` and `+` lines with the path of each changed field."""
    before, after = (dict(_leaves("spec", one)) for one in (old, new))
    changed = [path for path in {**before, **after} if before.get(path) != after.get(path)]
    sides = (("-", before), ("+", after))
    return "".join(f"{sign} \t{path}: {to_json(s[path])}\n" for path in changed for sign, s in sides if path in s)


def _leaves(path: str, value: Any) -> Iterator[tuple[str, Any]]:
    """Yields the leaf values with their paths."""
    if isinstance(value, dict) and value:
        for name, one in value.items():
            yield from _leaves(f"{path}.{name}", one)
    elif isinstance(value, list):
        for index, one in enumerate(value):
            yield from _leaves(f"{path}[{index}]", one)
    elif value is not None:
        yield path, value
