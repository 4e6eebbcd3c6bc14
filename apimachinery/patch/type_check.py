"""Validates an apply configuration against its schema, with the messages of structured-merge-diff.

Checks only what field ownership needs: the positions of maps, lists and scalars, unknown fields, and unique list keys.
The decoder checks ranges and formats later.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

from apimachinery.fields import to_json
from apimachinery.patch import fieldset, structured_merge
from apimachinery.patch.fieldset import Path
from apimachinery.schema import nodes
from apimachinery.schema.nodes import Field

_MAPS = (nodes.ObjectNode, nodes.FieldsNode, nodes.MapNode)
_STRINGS = (nodes.StringNode, nodes.BytesNode)
_DUPLICATE = "duplicate entries"
_NUMBERS = (nodes.IntegerNode, nodes.NumberNode)


class SchemaViolation(NamedTuple):
    path: Path
    text: str

    def __str__(self) -> str:
        return f"{fieldset.format_path(self.path)}: {self.text}" if self.path else self.text


def schema_errors(config: Any, schema: Field, unique: bool = True) -> str:
    """Returns all schema errors, one per line, or "". Pass `unique=False` for stored objects, whose list keys may
    repeat.
    """
    try:
        errors = [
            str(violation)
            for violation in _check(config, schema, ())
            if unique or not violation.text.startswith(_DUPLICATE)
        ]
    except RecursionError:
        return "exceeded max depth"
    return "\n  ".join(["errors:", *errors]) if len(errors) > 1 else "".join(errors)


def _check(value: Any, schema: Field, path: Path) -> Iterator[SchemaViolation]:
    node = schema.node
    if value is None:
        return
    if isinstance(node, _MAPS) and not isinstance(value, dict):
        yield SchemaViolation(path, f"expected map, got {to_json(value)}")
    elif isinstance(node, nodes.ObjectNode):
        yield from _check_object(value, node, path)
    elif isinstance(node, nodes.MapNode):
        for name, item in value.items():
            yield from _check(item, node.element_field, (*path, fieldset.field_element(name)))
    elif isinstance(node, nodes.ListNode):
        yield from _check_list(value, schema, path)
    elif error := _scalar_error(value, node):
        yield SchemaViolation(path, error)


def _check_object(value: Any, node: nodes.ObjectNode, path: Path) -> Iterator[SchemaViolation]:
    for name, item in value.items():
        field = node.fields.get(name)
        if field is not None:
            if type(item) is not field.node.exact_type:
                yield from _check(item, field, (*path, fieldset.field_element(name)))
        elif not node.custom and not (name in ("apiVersion", "kind") and not path):
            yield SchemaViolation((*path, fieldset.field_element(name)), "field not declared in schema")
            return


def _check_list(value: Any, schema: Field, path: Path) -> Iterator[SchemaViolation]:
    if not isinstance(value, list):
        yield SchemaViolation(path, f"expected list, got {to_json(value)}")
        return
    is_associative = structured_merge.is_associative_list(value, schema)
    seen = set()
    for index, item in enumerate(value):
        step = f"i:{index}"
        if is_associative:
            if error := structured_merge.element_error(item, schema):
                yield SchemaViolation(path, f"element {index}: {error}")
                return
            step = structured_merge.path_element(item, schema)
            if step in seen:
                yield SchemaViolation(path, f"{_DUPLICATE} for key {fieldset.format_path((step,))}")
            seen.add(step)
        yield from _check(item, structured_merge.list_item_schema(schema), (*path, step))


def _scalar_error(value: Any, node: nodes.SchemaNode) -> str:
    if isinstance(node, _STRINGS):
        return "" if isinstance(value, str) else f"expected string, got {to_json(value)}"
    if isinstance(node, _NUMBERS):
        is_number = isinstance(value, int | float) and not isinstance(value, bool)
        return "" if is_number else f"expected numeric (int or float), got {nodes.json_type_name(value)}"
    if isinstance(node, nodes.BooleanNode):
        return "" if isinstance(value, bool) else f"expected boolean, got {to_json(value)}"
    if node.any_scalar and isinstance(value, dict | list):
        return f"expected any scalar, got {to_json(value)}"
    return ""
