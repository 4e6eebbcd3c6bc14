"""Sets of fields in the format of `fieldsV1`: a tree of path elements.

An element is `f:<name>` of a field, `k:<keys as JSON>` or `v:<value as JSON>` of a list's item, `i:<index>`. A node
without children is a member of the set; one with children is a member if it has the entry `.`.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import orjson

from apimachinery.content_cache import content_key

Node = dict[str, Any]
Path = tuple[str, ...]
SELF = "."
_ELEMENT = re.compile(r"\.|f:.*|[kv]:.+|i:-?[0-9]+", re.DOTALL)


def field_element(name: str) -> str:
    return f"f:{name}"


def key_element(keys: Mapping[str, Any]) -> str:
    return f"k:{orjson.dumps(keys, option=orjson.OPT_SORT_KEYS).decode()}"


def value_element(item: Any) -> str:
    return f"v:{orjson.dumps(item).decode()}"


def sort_fields(node: Node) -> Node:
    """Returns the field set in upstream's order, so that equal sets serialize identically."""
    text = content_key(node, orjson.OPT_SORT_KEYS)
    return orjson.loads(text) if text else node  # too deep to be stored anyway


def is_member(node: Node) -> bool:
    return not node or SELF in node


def make_field_set_node(member: bool, children: Node) -> Node | None:
    """Builds a field set node; returns None if it is not a member and has no children."""
    if not children:
        return {} if member else None
    if member:
        children[SELF] = {}
    return children


def insert(root: Node, path: Path) -> None:
    insert_subtree(root, path, {})


def insert_subtree(root: Node, path: Path, subtree: Node) -> None:
    """Inserts `subtree` at `path` into the managedFields set `root`. With an empty subtree, the path becomes a leaf."""
    node = root
    for step in path[:-1]:
        child = node.get(step)
        if child is None:
            child = node[step] = {}
        elif not child:
            child[SELF] = {}
        node = child
    last = node.get(path[-1])
    if last is None:
        node[path[-1]] = subtree
    elif last and not subtree:
        last[SELF] = {}
    elif subtree:
        node[path[-1]] = {**union(_children(last), subtree), **({SELF: {}} if is_member(last) else {})}


def union(left: Node, right: Node) -> Node:
    """Returns the union of two field sets. The root itself is never a member."""
    result = dict(left)
    for step, node in right.items():
        if step == SELF:
            continue
        other = result.get(step)
        if other is None:
            result[step] = node
        elif other is not node and other != node:
            merged = union(_children(other), _children(node))
            result[step] = make_field_set_node(is_member(other) or is_member(node), merged) or {}
    return result


def union_all(sets: Iterable[Node]) -> Node:
    """Returns the union of many field sets. Merges pairwise, which copies less than merging sequentially."""
    pending = list(sets)
    while len(pending) > 1:
        pairs = zip(pending[::2], pending[1::2], strict=False)
        pending = [*(union(*pair) for pair in pairs), *pending[len(pending) // 2 * 2 :]]
    return pending[0] if pending else {}


def _children(node: Node) -> Node:
    return {step: child for step, child in node.items() if step != SELF}


def difference(left: Node, right: Node) -> Node:
    """The members of `left` that are not in `right`; children of removed members stay."""
    result: Node = {}
    for step, node in left.items():
        if step == SELF or (other := right.get(step)) == node:
            continue
        if other is None:
            result[step] = node
        elif (
            subtree := make_field_set_node(is_member(node) and not is_member(other), difference(node, other))
        ) is not None:
            result[step] = subtree
    return result


def intersection(left: Node, right: Node) -> Node:
    result: Node = {}
    for step, node in left.items():
        if step == SELF or (other := right.get(step)) is None:
            continue
        if (
            subtree := make_field_set_node(is_member(node) and is_member(other), intersection(node, other))
        ) is not None:
            result[step] = subtree
    return result


def without_prefixes(root: Node, prefixes: Node) -> Node:
    """The set without the members of `prefixes` and all fields below them."""
    result: Node = {}
    for step, node in root.items():
        other = prefixes.get(step)
        if step == SELF or other is None:
            result[step] = node
        elif not is_member(other):
            subtree = without_prefixes(_children(node), other)
            rest = make_field_set_node(is_member(node), subtree)
            if rest is not None:
                result[step] = rest
    return result


def member_paths(root: Node, prefix: Path = ()) -> Iterator[Path]:
    """Yields the path of every field in a managedFields set, in upstream's order: a level's fields before deeper
    ones.
    """
    steps = sorted(step for step in root if step != SELF)
    yield from ((*prefix, step) for step in steps if is_member(root[step]))
    for step in steps:
        if root[step]:
            yield from member_paths(root[step], (*prefix, step))


def parse(root: Any) -> Node:
    """Validates a client's `fieldsV1` and undoes Go's escaping of `&`, `<` and `>`.

    Raises ValueError or TypeError if it is malformed.
    """
    if not isinstance(root, dict) or not all(map(_ELEMENT.fullmatch, root)):
        raise ValueError("invalid fieldsV1")
    return {_unescaped(step): parse(node) for step, node in root.items()}


def _unescaped(step: str) -> str:
    return step[:2] + orjson.dumps(orjson.loads(step[2:])).decode() if "\\u" in step and step[0] != "f" else step


def format_path(path: Path) -> str:
    """Formats a field path for conflict messages: `.spec.containers[name="a"].image`."""
    return "".join(map(_element_text, path))


def _element_text(step: str) -> str:
    kind = step[:1]
    rest = step[2:]
    if kind == "f":
        return f".{rest}"
    if kind == "k":
        keys = orjson.loads(rest)
        return f"[{','.join(f'{name}={orjson.dumps(keys[name]).decode()}' for name in sorted(keys))}]"
    return f"[={rest}]" if kind == "v" else f"[{rest}]"
