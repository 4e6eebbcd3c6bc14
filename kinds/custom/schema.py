"""Compiled schemas of custom resources: structure and value constraints in one tree of nodes."""

from collections.abc import Iterator
from typing import Any

from apimachinery import Obj, features
from apimachinery.formats import known_format

PRESERVE, EMBEDDED = "x-kubernetes-preserve-unknown-fields", "x-kubernetes-embedded-resource"
INT_OR_STRING = "x-kubernetes-int-or-string"
LIST_TYPE, LIST_KEYS, MAP_TYPE = "x-kubernetes-list-type", "x-kubernetes-list-map-keys", "x-kubernetes-map-type"
VALIDATIONS = "x-kubernetes-validations"
#: Fields that every object has, without a schema.
META_FIELDS = frozenset(("apiVersion", "kind", "metadata"))
_PLAIN = {"string": str, "boolean": bool}
NO_PROPERTIES: "dict[str, Schema]" = {}


class Schema:
    """A node of a compiled CRD schema. `additional` is additionalProperties: None, a bool or a schema."""

    __slots__ = (
        "additional",
        "all_of",
        "any_of",
        "compiled",
        "declared_format",
        "default",
        "embedded",
        "enum",
        "exclusive_maximum",
        "exclusive_minimum",
        "format",
        "has_default",
        "has_lists",
        "has_nested_defaults",
        "has_resources",
        "has_rules",
        "items",
        "list_keys",
        "list_type",
        "map_type",
        "max_items",
        "max_length",
        "max_properties",
        "maximum",
        "min_items",
        "min_length",
        "min_properties",
        "minimum",
        "multiple_of",
        "negated",
        "nullable",
        "one_of",
        "pattern",
        "plain_type",
        "preserve",
        "properties",
        "required",
        "rules",
        "types",
    )  # fmt: skip

    def __init__(self, raw: Obj) -> None:
        kind = raw.get("type") or ""
        #: An int-or-string has both types; an empty tuple means any type.
        self.types: tuple[str, ...] = ("integer", "string") if raw.get(INT_OR_STRING) else (kind,) if kind else ()
        self.nullable = bool(raw.get("nullable"))
        self.has_default = raw.get("default") is not None
        self.default: Any = raw.get("default")
        self.preserve = bool(raw.get(PRESERVE))
        self.embedded = bool(raw.get(EMBEDDED))
        self.list_type: str = raw.get(LIST_TYPE) or ""
        self.list_keys: tuple[str, ...] = tuple(raw.get(LIST_KEYS) or ())
        self.map_type: str = raw.get(MAP_TYPE) or ""
        self.rules: tuple[Obj, ...] = tuple(raw.get(VALIDATIONS) or ())
        #: For `rules/evaluate.py`, which keeps the compiled rules here as long as the schema lives.
        self.compiled: Any = None
        self._read_constraints(raw)
        self.properties = {
            name: Schema(subschema) for name, subschema in (raw.get("properties") or {}).items()
        } or NO_PROPERTIES
        items = raw.get("items")
        additional = raw.get("additionalProperties")
        self.items: Schema | None = Schema(items) if isinstance(items, dict) else None
        self.additional: Schema | bool | None = Schema(additional) if isinstance(additional, dict) else additional
        self.all_of = tuple(Schema(subschema) for subschema in raw.get("allOf") or ())
        self.any_of = tuple(Schema(subschema) for subschema in raw.get("anyOf") or ())
        self.one_of = tuple(Schema(subschema) for subschema in raw.get("oneOf") or ())
        self.negated: Schema | None = Schema(raw["not"]) if isinstance(raw.get("not"), dict) else None
        children = list(self.children())
        #: Whether this node or one below it has rules, keyed lists or sets, or embedded resources; otherwise checks can
        #: stop here.
        self.has_rules: bool = bool(self.rules) or any(subschema.has_rules for subschema in children)
        self.has_lists: bool = self.list_type in ("map", "set") or any(subschema.has_lists for subschema in children)
        self.has_resources: bool = self.embedded or any(subschema.has_resources for subschema in children)
        #: Whether a node below it has a default.
        self.has_nested_defaults: bool = any(
            subschema.has_default or subschema.has_nested_defaults for subschema in children
        )
        #: Fast path for unconstrained fields: the Python type of which every value is valid, or None.
        self.plain_type = _PLAIN.get(kind) if raw.keys() <= {"type", "description", "default"} else None

    def _read_constraints(self, raw: Obj) -> None:
        #: The format as written in the schema, even if the server does not know it.
        self.declared_format: str = raw.get("format") or ""
        self.format = known_format(self.declared_format, self.types)
        if self.types in (("integer",), ("number",)) and features.is_before("1.36"):
            self.format = ""  # numeric ranges were not enforced (kubernetes/kubernetes#136582)
        self.enum: list[Any] = raw.get("enum") or []
        self.maximum: float | None = raw.get("maximum")
        self.minimum: float | None = raw.get("minimum")
        self.exclusive_maximum = bool(raw.get("exclusiveMaximum"))
        self.exclusive_minimum = bool(raw.get("exclusiveMinimum"))
        self.multiple_of: float | None = raw.get("multipleOf")
        self.max_length: int | None = raw.get("maxLength")
        self.min_length: int | None = raw.get("minLength")
        self.pattern: str = raw.get("pattern") or ""
        self.max_items: int | None = raw.get("maxItems")
        self.min_items: int | None = raw.get("minItems")
        self.max_properties: int | None = raw.get("maxProperties")
        self.min_properties: int | None = raw.get("minProperties")
        self.required: tuple[str, ...] = tuple(raw.get("required") or ())

    def children(self) -> "Iterator[Schema]":
        """Yields the schemas of properties and items, but not of allOf, anyOf, oneOf and not."""
        yield from self.properties.values()
        if self.items is not None:
            yield self.items
        if isinstance(self.additional, Schema):
            yield self.additional

    def child(self, name: str) -> "Schema | None":
        """Returns the schema of the property `name`, falling back to additionalProperties; None if neither exists."""
        return self.properties.get(name, self.additional if isinstance(self.additional, Schema) else None)


def deep_copy_json(value: Any) -> Any:
    """A deep copy of a JSON value."""
    if type(value) is dict:
        return {name: deep_copy_json(item) for name, item in value.items()}
    if type(value) is list:
        return [deep_copy_json(item) for item in value]
    return value
