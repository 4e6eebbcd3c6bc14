"""Computes the patch that `apply` sends: differences between file and server, and fields that the file no longer has.

It compares three objects: `original` (applied last), `modified` (the file) and `current` (on the server). The patch
only deletes fields that `original` had, so fields added by the server stay. Lists merge by key if their type supports
it. Custom types get a JSON merge patch, which replaces lists as a whole.
"""

import json
from typing import Any

from apimachinery import Obj
from apimachinery.content_cache import same
from apimachinery.patch.strategic import field_of
from apimachinery.schema.nodes import Field, ListNode, SchemaNode

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
#: The characters that kubectl's JSON encoder escapes. The annotation must be equal to the byte, or the two tools would
#: always revert each other's.
_ESCAPES = str.maketrans({char: f"\\u{ord(char):04x}" for char in "<>&\u2028\u2029"})


def with_last_applied(obj: Obj) -> Obj:
    """Returns the object with its last-applied-configuration annotation set to its own content."""
    metadata = obj.get("metadata") or {}
    annotations = {k: v for k, v in (metadata.get("annotations") or {}).items() if k != LAST_APPLIED}
    plain = {**obj, "metadata": {**metadata, "annotations": annotations}}
    text = json.dumps(plain, separators=(",", ":"), sort_keys=True, ensure_ascii=False).translate(_ESCAPES) + "\n"
    return {**plain, "metadata": {**metadata, "annotations": {**annotations, LAST_APPLIED: text}}}


def last_applied(current: Obj) -> Obj | None:
    text = ((current.get("metadata") or {}).get("annotations") or {}).get(LAST_APPLIED)
    value = json.loads(text or "null")
    return value if isinstance(value, dict) else None


def strategic_patch(original: Obj, modified: Obj, current: Obj, node: SchemaNode) -> Obj:
    """Computes a three-way strategic merge patch, empty if nothing changes. With a bare `SchemaNode`, as for custom
    resources, it is a JSON merge patch (RFC 7386).
    """
    patch: Obj = {}
    for key, value in modified.items():
        field = field_of(node, key)
        have, before = current.get(key), original.get(key)
        if value is None:  # null clears the field; in a merge patch, kubectl sends it only once
            if have is not None and (type(node) is not SchemaNode or original.get(key, have) is not None):
                patch[key] = None
        elif isinstance(value, dict) and isinstance(have, dict) and "replace" not in field.strategies:
            if below := _below(before if isinstance(before, dict) else {}, value, have, field.node, field):
                patch[key] = below
        elif isinstance(value, list) and isinstance(have, list) and "merge" in field.strategies:
            patch |= _list(key, before if isinstance(before, list) else [], value, have, field)
        elif not same(have, value) and not (have is None and not value and field.drops_zero):
            patch[key] = value
    for key in original:
        if key not in modified and key in current:
            patch[key] = None
    return patch


def _below(before: Obj, value: Obj, have: Obj, node: SchemaNode, field: Field) -> Obj:
    patch = strategic_patch(before, value, have, node)
    if "retainKeys" in field.strategies and value and (patch or have.keys() - value.keys()):
        patch["$retainKeys"] = sorted(value)
    return patch


def _list(key: str, before: list[Any], value: list[Any], have: list[Any], field: Field) -> Obj:
    """The entries for one list: changed elements, deletions and the order."""
    merge_key = field.merge_key
    if not merge_key:
        added = [one for one in value if one not in have]
        gone = [one for one in before if one not in value and one in have]
        patch: Obj = {key: added} if added else {}
        if gone:
            patch[f"$deleteFromPrimitiveList/{key}"] = gone
        if patch or value != [one for one in have if one in value]:
            patch[f"$setElementOrder/{key}"] = value
        return patch
    if not all(isinstance(one, dict) and merge_key in one for one in (*value, *before, *have)):
        return {key: value} if value != have else {}
    known, earlier, wanted = (_by_key(one, merge_key) for one in (have, before, value))
    element = field.node.element if isinstance(field.node, ListNode) else SchemaNode()
    changes: list[Obj] = []
    for place, one in wanted.items():
        if place not in known:
            changes.append(one)
        elif change := _below(earlier.get(place, {}), one, known[place], element, field):
            changes.append({merge_key: one[merge_key], **change})
    names = {one[merge_key] for one in value}
    changes += [
        {"$patch": "delete", merge_key: name} for name, _ in earlier if name not in names and (name, 0) in known
    ]
    order = [one[merge_key] for one in have if one[merge_key] in names]
    if not changes and order == [one[merge_key] for one in value]:
        return {}
    if any(number for _, number in earlier | wanted):  # a patch cannot address elements with duplicate keys
        theirs = [one for place, one in known.items() if place not in earlier and place not in wanted]
        return {key: [{"$patch": "replace"}, *value, *theirs]}
    return {f"$setElementOrder/{key}": [{merge_key: one[merge_key]} for one in value], key: changes}


def _by_key(elements: list[Obj], merge_key: str) -> dict[tuple[Any, int], Obj]:
    """Indexes elements by (merge key, occurrence), since keys can repeat: port 53 may be listed for UDP and TCP."""
    keys = [one[merge_key] for one in elements]
    return {(key, keys[:place].count(key)): elements[place] for place, key in enumerate(keys)}
