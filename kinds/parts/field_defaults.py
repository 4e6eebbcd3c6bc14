"""Declarative defaulting: applies `field_defaults.txt`, which has one default per line, some conditional.

A pointer field is unset if it is null, any other field also if it is empty. Non-pointer structs are created if they
contain a default. Resource quantities are rounded, too. PodSpec defaults are in `kinds/podspec/defaults.py`, since
kubelets use them without schemas.
"""

import copy
import json
import re
from collections.abc import Callable
from contextlib import suppress
from functools import cache
from itertools import product
from pathlib import Path
from typing import Any

from apimachinery import Obj
from apimachinery.schema import ListNode, MapNode, ObjectNode, SchemaNode, field_tags
from apimachinery.schema.nodes import QuantityNode
from kinds.parts.field_predicates import condition, is_pointer
from kinds.parts.quantities import round_amounts

Fill = Callable[[Any], None]

_LINE = re.compile(r"  (\S+)(?: if\(([^)]*)\))? (.*)")


@cache
def _lines() -> dict[str, list[tuple[str, str, Any]]]:
    """Type -> field, condition and value: JSON, or a text without quotes."""
    found: dict[str, list[tuple[str, str, Any]]] = {}
    names: list[str] = []
    for line in Path(__file__).with_suffix(".txt").read_text().splitlines():
        if (match := _LINE.fullmatch(line)) is None:
            names = line.split()
            continue
        fields, test, value = match.groups()
        with suppress(ValueError):
            value = json.loads(value)
        for name, field in product(names, fields.split(",")):
            found.setdefault(name, []).append((field, test or "", value))
    return found


def of_type(node: SchemaNode | None, around: tuple[SchemaNode, ...] = ()) -> Fill | None:
    """Returns a function that defaults a value of the type in place; None if the type has no defaults."""
    if isinstance(node, MapNode) and isinstance(node.element, QuantityNode):
        return round_amounts
    if isinstance(node, ListNode | MapNode):
        inner = of_type(node.element, around)
        return None if inner is None else lambda value: _each(inner, value)
    if not isinstance(node, ObjectNode) or node in around or node.go_name == "PodSpec":
        return None
    known = field_tags.by_name(node.name)
    missing = [
        (name.split("."), test and condition(node, test), value, is_pointer(node, name.split(".")))
        for name, test, value in _lines().get(node.name.removeprefix("io.k8s.api."), ())
    ]
    below = [
        (name, fill, isinstance(field.node, ObjectNode) and name in known and not known[name].pointer)
        for name, field in node.fields.items()
        if (fill := of_type(field.node, (*around, node)))
    ]

    def fill_in(value: Obj) -> None:
        for (*above, last), test, default, pointer in missing:
            if test and not test(value):
                continue
            holder = value
            for name in above:
                holder = holder.setdefault(name, {})
            if (now := holder.get(last)) is None or not (now or pointer):
                holder[last] = copy.copy(default)
        for name, fill, is_made in below:
            if (inner := value.setdefault(name, {}) if is_made else value.get(name)) is not None:
                fill(inner)

    return fill_in if missing or below else None


def _each(fill: Fill, value: Any) -> None:
    for one in value.values() if isinstance(value, dict) else value:
        fill(one)
