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
from kinds.parts.field_predicates import active_rule_lines, compile_predicate, is_go_pointer_field
from kinds.parts.quantities import round_quantities

Defaulter = Callable[[Any], None]

_LINE = re.compile(r"  (\S+)(?: if\(([^)]*)\))? (.*)")


@cache
def _load_defaults() -> dict[str, list[tuple[str, str, Any]]]:
    """Type -> field, condition and value: JSON, or a text without quotes."""
    by_type: dict[str, list[tuple[str, str, Any]]] = {}
    names: list[str] = []
    for line in active_rule_lines(Path(__file__).with_suffix(".txt").read_text()):
        if (match := _LINE.fullmatch(line)) is None:
            names = line.split()
            continue
        fields, test, value = match.groups()
        with suppress(ValueError):
            value = json.loads(value)
        for name, field in product(names, fields.split(",")):
            by_type.setdefault(name, []).append((field, test or "", value))
    return by_type


def defaulter_for(node: SchemaNode | None, ancestors: tuple[SchemaNode, ...] = ()) -> Defaulter | None:
    """Returns a function that defaults a value of the type in place; None if the type has no defaults."""
    if isinstance(node, MapNode) and isinstance(node.element, QuantityNode):
        return round_quantities
    if isinstance(node, ListNode | MapNode):
        inner = defaulter_for(node.element, ancestors)
        return None if inner is None else lambda value: _apply_to_items(inner, value)
    if not isinstance(node, ObjectNode) or node in ancestors or node.go_name == "PodSpec":
        return None
    tags = field_tags.by_name(node.name)
    defaults = [
        (name.split("."), test and compile_predicate(node, test), value, is_go_pointer_field(node, name.split(".")))
        for name, test, value in _load_defaults().get(node.name.removeprefix("io.k8s.api."), ())
    ]
    nested = [
        (name, fill, isinstance(field.node, ObjectNode) and name in tags and not tags[name].pointer)
        for name, field in node.fields.items()
        if (fill := defaulter_for(field.node, (*ancestors, node)))
    ]

    def set_defaults(value: Obj) -> None:
        for (*parents, last), test, default, pointer in defaults:
            if test and not test(value):
                continue
            parent = value
            for name in parents:
                parent = parent.setdefault(name, {})
            if (current := parent.get(last)) is None or not (current or pointer):
                parent[last] = copy.copy(default)
        for name, fill, always_created in nested:
            if (inner := value.setdefault(name, {}) if always_created else value.get(name)) is not None:
                fill(inner)

    return set_defaults if defaults or nested else None


def _apply_to_items(fill: Defaulter, value: Any) -> None:
    for item in value.values() if isinstance(value, dict) else value:
        fill(item)
