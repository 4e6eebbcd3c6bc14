"""Validates the default values in CRD schemas."""

from typing import Any

from apimachinery import Obj
from apimachinery.fields import Errors, Path, invalid
from apimachinery.schema.nodes import DecodeError, DecodeReport
from kinds.custom import lists
from kinds.custom.prune import pruned
from kinds.custom.rules import evaluate
from kinds.custom.schema import EMBEDDED, META_FIELDS, Schema
from kinds.custom.validate import validate


def check(raw: Obj, path: Path) -> Errors:
    """Validates the defaults of an otherwise valid CRD schema. A default for the whole object must have a kind."""
    return _check({**raw, EMBEDDED: True}, path)


def _check(raw: Obj, path: Path, inside: tuple[str | int, ...] = ()) -> Errors:
    """Validates defaults recursively, except below `additionalProperties`.

    `meta_path` is the path from the enclosing resource if the schema is part of its kind, apiVersion or metadata.
    """
    inside = () if raw.get(EMBEDDED) else inside
    if raw.get("default") is not None:
        yield from _default(raw["default"], Schema(raw), path.child("default"), inside)
    if isinstance(raw.get("items"), dict):
        yield from _check(raw["items"], path.child("items"), inside and (*inside, 0))
    for name, one in (raw.get("properties") or {}).items():
        known = inside or (raw.get(EMBEDDED) and name in META_FIELDS)
        yield from _check(one, path.child("properties").key(name), (*inside, name) if known else ())


def _default(value: Any, schema: Schema, path: Path, inside: tuple[str | int, ...]) -> Errors:
    if inside:
        resource = value
        for step in reversed(inside):
            resource = [resource] if isinstance(step, int) else {step: resource}
        resource = {"apiVersion": "v1", "kind": "Any", **resource}
        if wrong := [*lists.check_embedded(resource, Schema({EMBEDDED: True}), Path())]:
            yield invalid(path, value, f"must result in valid metadata: {', '.join(map(str, wrong))}")
            return
        schema.preserve = True  # metadata has more fields than its schema
    unknown = DecodeReport()
    if not isinstance(value, str | list):  # here unknown formats count, too
        schema.format = schema.said_format
    try:
        pruned(value, schema, unknown)
    except DecodeError as error:
        yield invalid(path, value, f"must result in valid metadata: {error}")
        return
    if unknown.unknown:
        yield invalid(path, value, "must not have unknown fields")
    wrong = [*lists.check_embedded(value, schema, path)] or validate(value, schema, below=str(path))
    yield from wrong or evaluate.walk_default(schema, path)
