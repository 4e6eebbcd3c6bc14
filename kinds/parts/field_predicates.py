"""Compiles the `if(...)` predicates of `field_rules.txt` and `field_defaults.txt`, such as `a&!b&c=x,y&d.e>1`."""

import re
from collections.abc import Callable
from typing import Any

from apimachinery import Obj
from apimachinery.schema import ObjectNode, SchemaNode, field_tags

Test = Callable[[Obj], bool]
_TERM = re.compile(r"(!?)([\w.]+)(?:([=>])([\w,./*-]+))?")


def reader(path: str) -> Callable[[Obj], Any]:
    """Returns a getter for a dotted field path; it gives None if a parent is absent."""
    first, _, rest = path.partition(".")
    if not rest:
        return lambda holder: holder.get(path)
    inner = reader(rest)
    return lambda holder: inner(holder.get(first) or {})


def is_pointer(node: SchemaNode, names: list[str]) -> bool:
    """Whether the field distinguishes an empty value from none."""
    for name in names[:-1]:
        node = node.fields[name].node if isinstance(node, ObjectNode) else node
    fact = field_tags.by_name(node.name).get(names[-1]) if isinstance(node, ObjectNode) else None
    return fact is not None and fact.pointer


def is_set(node: SchemaNode, name: str) -> Test:
    read = reader(name)
    if is_pointer(node, name.split(".")):
        return lambda holder: read(holder) is not None
    return lambda holder: bool(read(holder))


def condition(node: SchemaNode, text: str) -> Test:
    first, _, rest = text.partition("&")
    no, *term = _TERM.findall(first)[0]
    test, wanted, others = _test(node, *term), not no, condition(node, rest) if rest else None
    return lambda holder: test(holder) == wanted and (others is None or others(holder))


def _test(node: SchemaNode, name: str, sign: str, other: str) -> Test:
    read = reader(name)
    if sign == "=":
        known = {{"true": True, "false": False}.get(one, one) for one in other.split(",")}

        def is_one(holder: Obj) -> bool:
            value = "" if (value := read(holder)) is None else value
            return not known.isdisjoint(value) if isinstance(value, list) else value in known

        return is_one
    if sign == ">":
        return lambda holder: (read(holder) or 0) > (int(other) if other.isdigit() else holder.get(other) or 0)
    return is_set(node, name)
