"""Schema-aware diff and merge for server-side apply. Upstream: sigs.k8s.io/structured-merge-diff.

With `x-kubernetes-list-type: map` or `set`, list items are owned and merged separately; other lists are atomic. Maps
and structs are granular unless they are marked as atomic.
"""

from collections import deque
from collections.abc import Callable, Iterable
from operator import eq
from typing import Any

import orjson
from msgspec import Struct

from apimachinery.content_cache import content, same, trimmed
from apimachinery.fields import quote
from apimachinery.patch import fieldset
from apimachinery.patch.fieldset import Node as Fields
from apimachinery.patch.fieldset import Path
from apimachinery.schema.build import MAX_CACHED_BYTES, CachingObjectNode
from apimachinery.schema.nodes import Field, ListNode, MapNode, ObjectNode
from apimachinery.schema.nodes import SchemaNode as TypeNode


class DeducedNode(TypeNode):
    """The type of a value without a schema: maps are granular, lists are atomic."""


class ExplicitEmpty:
    """Marks a field that the client applied as null, zero or empty. Unlike omission, this removes the live value."""


class CanonicalizedValue(Struct, frozen=True, eq=False):
    """Marks a value that the object stores in another spelling than the client sent: `1` for `1000m`.

    It is not equal to any value, not even to itself, so managers that set the same field are always in conflict.
    """

    value: Any


DEDUCED = Field("", DeducedNode())
NOTHING = ExplicitEmpty()
#: Not None, since null is a possible value in some custom resources and lists.
_ABSENT = object()
_WITH_PARTS = (ObjectNode, MapNode, ListNode, DeducedNode)
_SCALARS = frozenset((str, int, bool, float))


class MissingKeyError(ValueError):
    """A list item lacks its key fields, or `fieldsV1` in a template's managedFields is not a map."""


class Comparison(Struct):
    """The differences between two states of an object."""

    modified: Fields = {}
    added: Fields = {}
    removed: Fields = {}
    #: The same differences by the names that the fields have in other versions.
    elsewhere: "dict[str, Comparison]" = {}
    #: Says whether two values are equal.
    equal: Callable[[Any, Any], bool] = eq

    def without(self, ignored: Fields) -> "Comparison":
        if not ignored:
            return self
        rest = fieldset.without_prefixes
        return Comparison(rest(self.modified, ignored), rest(self.added, ignored), rest(self.removed, ignored))


def is_map(value: Any, typed: Field) -> bool:
    """Whether the value is a map whose entries have separate owners."""
    if not isinstance(value, dict) or typed.atomic:
        return False
    if isinstance(typed.node, ObjectNode):
        return typed.granular or not typed.node.atomic
    return isinstance(typed.node, (DeducedNode, MapNode))


def is_list(value: Any, typed: Field) -> bool:
    """Whether the value is a list whose items have separate owners."""
    return isinstance(value, list) and isinstance(typed.node, ListNode) and _associative(typed)


def is_in_atomic_item(typed: Field, steps: Iterable[str | int]) -> bool:
    """Returns whether the path `steps` leads into an item of an atomically owned list."""
    whole = False
    for step in steps:
        if isinstance(step, int):
            if whole or not isinstance(typed.node, ListNode) or not _associative(typed):
                return True
            typed = item_of(typed)
        else:
            whole = whole or typed.atomic or (isinstance(typed.node, ObjectNode) and typed.node.atomic)
            typed = child_of(typed, step)
    return False


def _associative(typed: Field) -> bool:
    return typed.list_type in ("map", "set") if typed.list_type else "merge" in typed.strategies


def child_of(typed: Field, name: str) -> Field:
    node = typed.node
    if isinstance(node, ObjectNode):
        return node.fields.get(name, DEDUCED)
    return node.part if isinstance(node, MapNode) else DEDUCED


def item_of(typed: Field) -> Field:
    assert isinstance(typed.node, ListNode)
    return typed.node.part


def _part_at(typed: Field, step: str) -> Field:
    """The type behind an element of a path."""
    return item_of(typed) if isinstance(typed.node, ListNode) else child_of(typed, step[2:])


def element(item: Any, typed: Field) -> str:
    """The path element of a list item; missing keys are left out. Check the item with `element_error` first."""
    names = _key_names(typed)
    if isinstance(item, CanonicalizedValue):  # an atomic item, such as an owner reference with a null in it
        item = item.value
    if not names:
        return fieldset.value(item)
    keys = {}
    for name in names if isinstance(item, dict) else ():
        if (value := item.get(name)) is not None or (value := _default_key(typed, name)) is not None:
            keys[name] = value
    if not keys:
        raise MissingKeyError(element_error(item, typed))
    return fieldset.key(keys)


def element_error(item: Any, typed: Field) -> str:
    """Returns an error message if an item of an associative list has no usable key, otherwise ""."""
    names = _key_names(typed)
    if not names:
        if isinstance(item, dict):
            return "associative list without keys has an element that's a map type"
        if isinstance(item, list):
            return "not supported: associative list with lists as elements"
        return "associative list without keys has an element that's an explicit null" if item is None else ""
    if not isinstance(item, dict):
        return f"associative list with keys may not have {'a null element' if item is None else 'non-map elements'}"
    for name in names:
        if item.get(name) is not None or _default_key(typed, name) is not None:
            return ""
    shown = " ".join(map(quote, names))
    return (
        f"associative list with keys has an element that omits all key fields [{shown}] "
        "(and doesn't have default values for any key fields)"
    )


def _key_names(typed: Field) -> tuple[str, ...]:
    if typed.list_type == "set":
        return ()
    return typed.list_keys or ((typed.merge_key,) if typed.merge_key else ())


def _default_key(typed: Field, name: str) -> Any:
    """The value of a key that an item leaves out: zero if the server always writes the field, otherwise no value."""
    node = typed.node.element if isinstance(typed.node, ListNode) else None
    known = node.fields.get(name) if isinstance(node, ObjectNode) else None
    if known is None or not isinstance(node, ObjectNode):
        return None
    if node.custom:
        return known.default
    if name == "protocol":
        return "TCP"
    if node.go_name == "LocalObjectReference":
        return ""
    return known.node.zero() if known.always else None


def _grouped(items: list[Any] | None, typed: Field) -> dict[str, list[Any]]:
    groups: dict[str, list[Any]] = {}
    for item in items or ():
        groups.setdefault(element(item, typed), []).append(item)
    return groups


def compare(old: Any, new: Any, typed: Field, equal: Callable[[Any, Any], bool] = eq) -> Comparison:
    """The fields that were added, changed and removed between `old` and `new`."""
    found = Comparison(equal=equal)
    if not equal(old, new):
        _compare(old, new, typed, (), found)
    return found


def _compare(old: Any, new: Any, typed: Field, path: Path, found: Comparison) -> None:
    """Records the differences between two unequal values."""
    if old is _ABSENT or new is _ABSENT:
        whole, fields = (new, found.added) if old is _ABSENT else (old, found.removed)
        fieldset.graft(fields, path, _whole(whole, typed))
    elif type(old) in _SCALARS and type(new) in _SCALARS:
        fieldset.insert(found.modified, path)
    elif _have_parts(is_map, old, new, typed):
        old, new = old or {}, new or {}
        for name in new | old:
            if not found.equal(was := old.get(name, _ABSENT), becomes := new.get(name, _ABSENT)):
                _compare(was, becomes, child_of(typed, name), (*path, f"f:{name}"), found)
    elif _have_parts(is_list, old, new, typed):
        _compare_items(old, new, typed, path, found)
    else:
        _check_managers(new, typed)
        fieldset.insert(found.modified, path)
        for value, fields in ((old, found.removed), (new, found.added)):  # a free-form field may become a map
            if value and is_map(value, typed):
                fieldset.graft(fields, path, {f"f:{k}": _whole(v, child_of(typed, k)) for k, v in value.items()})


def _check_managers(value: Any, typed: Field) -> None:
    """Raises MissingKeyError if a template's managedFields has a `fieldsV1` that is not a map."""
    if typed.name == "managedFields" and isinstance(value, list):
        for entry in value:
            if not isinstance((entry or {}).get("fieldsV1"), dict | None):
                raise MissingKeyError("fieldsV1: expected map")


def _have_parts(shape: Callable[[Any, Field], bool], old: Any, new: Any, typed: Field) -> bool:
    """Whether two values can be compared part by part. Null counts as empty if the other one is not empty."""
    if old is None or new is None:
        some = new if old is None else old
        return bool(some) and shape(some, typed)
    return shape(old, typed) and shape(new, typed)


def _whole(value: Any, typed: Field) -> Fields:
    """The set of a value and all fields in it, for values that are added or removed as a whole."""
    kept = typed.node.field_sets if type(typed.node) is CachingObjectNode and not typed.atomic else None
    if kept and (known := kept.get(text := content(value))):
        return dict(orjson.loads(known))
    fields: Fields = {}
    if value and is_map(value, typed):
        for name, item in value.items():
            fields[f"f:{name}"] = {} if type(item) in _SCALARS else _whole(item, child_of(typed, name))
    elif value and is_list(value, typed):
        part = item_of(typed)
        for step, items in _grouped(value, typed).items():
            fields[step] = _whole(items[0], part) if len(items) == 1 else {}
    else:
        _check_managers(value, typed)
    if fields:
        fields[fieldset.SELF] = {}
    if kept and 0 < len(text) <= MAX_CACHED_BYTES:
        kept.keep(text, trimmed(content(fields)))
    return fields


def _compare_items(old: Any, new: Any, typed: Field, path: Path, found: Comparison) -> None:
    before, after = _grouped(old, typed), _grouped(new, typed)
    item = item_of(typed)
    for step in dict.fromkeys((*after, *before)):
        was, becomes = before.get(step), after.get(step)
        if found.equal(was, becomes):
            continue
        here, one, other = (*path, step), _single(was), _single(becomes)
        if len(was or ()) > 1 and len(becomes or ()) > 1:
            fieldset.insert(found.modified, here)
            continue
        # An item that is there twice has an owner only as a whole.
        if one is not _ABSENT or other is not _ABSENT:
            _compare(one, other, item, here, found)
        if len(was or ()) > 1:
            fieldset.insert(found.removed, here)
        elif len(becomes or ()) > 1:
            fieldset.insert(found.added, here)


def _single(items: list[Any] | None) -> Any:
    return items[0] if items is not None and len(items) == 1 else _ABSENT


def to_fields(value: Any, typed: Field) -> Fields:
    """All fields that the value sets, which its client then owns."""
    return _stated(value, typed, False) or {}


def _stated(value: Any, typed: Field, is_member: bool) -> Fields | None:
    """The node of a value; None if it has none. Items and entries are members, a struct's fields only as leaves."""
    fields: Fields = {}
    if value and is_map(value, typed):
        known = typed.node.fields if isinstance(typed.node, ObjectNode) else {}
        for name, item in value.items():
            node = {} if type(item) in _SCALARS else _stated(item, child_of(typed, name), name not in known)
            if node is not None:
                fields[f"f:{name}"] = node
    elif is_list(value, typed):
        for step, items in _grouped(value, typed).items():
            fields[step] = _stated(items[0], item_of(typed), True) if len(items) == 1 else {}
    else:
        return {}
    return fieldset.node_of(is_member, fields)


def merge(old: Any, new: Any, typed: Field) -> Any:
    """`old` merged with `new`, whose values take precedence."""
    if type(new) not in _SCALARS and same(old, new):  # operators apply the same again and again
        return old
    if is_map(new, typed) and isinstance(old, dict):
        merged = dict(old)
        for name, item in new.items():
            merged[name] = merge(old.get(name), item, child_of(typed, name))
        return merged
    if is_list(new, typed) and isinstance(old, list):
        return _merge_items(old, new, typed)
    if (new is NOTHING or new is None) and old and (is_map(old, typed) or is_list(old, typed)):
        return old  # others own parts of it, too
    return new


def with_markers(value: Any, stated: Any, typed: Field) -> Any:
    """Marks where the decoded `value` differs from `applied`, the value that the client sent.

    Inserts EXPLICIT_EMPTY where decoding dropped a value, and `CanonicalizedValue` where it canonicalized a value.
    Without such differences, returns `value` itself.
    """
    if value == stated:
        return value
    if is_map(stated, typed):
        kept, marked = value or {}, {}
        for name, item in stated.items():
            here = kept.get(name)
            left_out = not item and name not in kept
            found = NOTHING if left_out else with_markers(here, item, child_of(typed, name))
            if found is not here:
                marked[name] = found
        return {**kept, **marked} if marked else value
    if is_list(stated, typed):
        part, keys = item_of(typed), _key_names(typed)
        items = [
            with_markers(one, {k: v for k, v in sent.items() if k not in keys} if is_map(sent, part) else sent, part)
            for one, sent in zip(value, stated, strict=True)
        ]
        return items if any(new is not one for new, one in zip(items, value, strict=True)) else value
    return CanonicalizedValue(value)


def without_markers(value: Any) -> Any:
    """Converts the result of `with_markers` and `merge` to the form that objects are stored in."""
    if isinstance(value, dict):
        return {
            name: one if type(one) is str else without_markers(one) for name, one in value.items() if one is not NOTHING
        }
    if isinstance(value, list):
        return [without_markers(item) for item in value]
    return value.value if isinstance(value, CanonicalizedValue) else value


def _merge_items(old: list[Any], new: list[Any], typed: Field) -> list[Any]:
    """Common items are in the order of `new`; items that only `old` has keep their places between them.

    If `old` contains an item twice, the new one replaces both.
    """
    before, after = [element(item, typed) for item in old], [element(item, typed) for item in new]
    held: dict[str, Any] = {}
    for step, value in zip(before, old, strict=True):
        held[step] = None if step in held else value
    wanted = set(after)
    shared = deque(step for step in after if step in held)
    item = item_of(typed)
    result: list[Any] = []
    done: set[str] = set()
    left = right = 0
    while left < len(before) or right < len(after):
        here = before[left] if left < len(before) else None
        if here is not None and here not in wanted:
            result.append(old[left])
            left += 1
        elif right == len(after) or (here not in (None, after[right]) and shared and shared[0] != here):
            left += 1  # it was placed already, or will be
        else:
            taken = after[right]
            result.append(merge(held.get(taken), new[right], item))
            if shared and shared[0] == taken:
                shared.popleft()
            if here == taken or here in done:
                left += 1
            done.add(taken)
            right += 1
    return result


def with_named_fields(fields: Fields, typed: Field) -> Fields:
    """Adds every struct field that has members below it as a member itself."""
    result: Fields = {}
    for step, node in fields.items():
        if step == fieldset.SELF:
            result[step] = node
            continue
        child = with_named_fields(node, _part_at(typed, step))
        named = isinstance(typed.node, ObjectNode) and step[:1] == "f" and step[2:] in typed.node.fields
        if child and named:
            child[fieldset.SELF] = {}
        result[step] = child
    return result


def reconcile_with_schema(fields: Fields, typed: Field) -> Fields:
    """Adapts a field set to a changed schema: owning part of a now atomic value means owning all of it."""
    result = fields
    if isinstance(typed.node, DeducedNode):  # every part of it has owners of its own
        return result
    for step, node in fields.items():
        if node and isinstance((part := _part_at(typed, step)).node, _WITH_PARTS):
            now = reconcile_with_schema(node, part) if is_map({}, part) or is_list([], part) else {}
            if now is not node:
                result = {**result, step: now}
    return result


def remove(value: Any, fields: Fields, typed: Field) -> Any:
    """The value without the fields of the set; containers that become empty stay."""
    if is_map(value, typed):
        kept = {}
        for name, item in value.items():
            node = fields.get(fieldset.field(name))
            if node is None:
                kept[name] = item
            elif not fieldset.is_member(node):
                kept[name] = remove(item, node, child_of(typed, name))
        return kept
    if is_list(value, typed):
        items = []
        part = item_of(typed)
        for item in value:
            node = fields.get(element(item, typed))
            if node is None:
                items.append(item)
            elif not fieldset.is_member(node):
                items.append(remove(item, node, part))
        return items
    return value
