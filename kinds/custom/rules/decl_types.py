"""The CEL types for schemas of custom resources, and the possible sizes of their values.

Field names are escaped for use in expressions (`escape_cel_field_name`): `x-y` becomes `x__dash__y`, and a reserved
word may get two underscores on both sides. Fields without a schema are not accessible.
"""

import base64
import re
from collections.abc import Callable
from typing import Any

from apimachinery.cel import types
from apimachinery.cel.parser import RESERVED
from apimachinery.cel.time_values import Duration, parse_timestamp
from apimachinery.cel.types import CelKind, FieldType, ObjectTypes, Type
from apimachinery.cel.values import KeyedList, NullableObject
from apimachinery.formats import duration_nanoseconds
from kinds.custom.schema import Schema

MAX_REQUEST_BYTES = 3 * 1024 * 1024
_SCALAR_TYPES = {"boolean": (types.BOOL, 4), "number": (types.DOUBLE, 1), "integer": (types.INT, 1)}
#: format of a string -> type, maximum length, minimum length in JSON
_FORMATS = {
    "byte": (types.BYTES, MAX_REQUEST_BYTES - 2, 2),
    "duration": (types.DURATION, 32, 3),
    "date": (types.TIMESTAMP, 12, 12),
    "date-time": (types.TIMESTAMP, 32, 21),
}
_UNESCAPABLE = re.compile(r"[^a-zA-Z0-9_./-]|^[0-9]|^$")
_TO_ESCAPE = re.compile(r"__|[-./]")
_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_ESCAPED = re.compile(r"__[a-z]+__")
_NAMES = {escaped: text for text, escaped in _ESCAPES.items()} | {f"__{word}__": word for word in RESERVED}


def escape_cel_field_name(name: str) -> str | None:
    """Escapes a field name for use in CEL; returns None if that is impossible."""
    if name in RESERVED:
        return f"__{name}__"
    if _UNESCAPABLE.search(name):
        return None
    return _TO_ESCAPE.sub(lambda match: _ESCAPES[match[0]], name)


def unescape_cel_field_name(name: str) -> str:
    """Returns the JSON field name for an escaped CEL name."""
    return _ESCAPED.sub(lambda match: _NAMES.get(match[0], match[0]), name)


def cel_field_names(name: str) -> tuple[str, ...]:
    """Returns the names by which CEL expressions can refer to a JSON field: its escaped name and, for a reserved word,
    also its plain name.
    """
    escaped = escape_cel_field_name(name)
    if escaped is None:
        return ()
    return (escaped, name) if name in RESERVED else (escaped,)


class DeclType:
    """The CEL type of a schema node, with size bounds for cost estimation.

    `max_size` is the maximum number of elements or characters (0 for scalars); `min_size` is the minimum JSON size in
    bytes.
    """

    __slots__ = ("element", "fields", "max_size", "min_size", "type")

    def __init__(self, kind: Type, max_size: int, min_size: int) -> None:
        self.type = kind
        self.max_size = max_size
        self.min_size = min_size
        self.element: DeclType | None = None
        self.fields: dict[str, tuple[str, DeclType]] | None = None

    def child(self, name: str) -> "DeclType | None":
        """Returns the CEL type of a child of this type, or None.

        `name` is a field name, or `@items`, `@keys` or `@values` for lists and maps.
        """
        if name in {"@items", "@values"}:
            return self.element
        if name == "@keys":
            return DeclType(types.STRING, 0, 2) if self.type.kind is CelKind.MAP else None
        found = (self.fields or {}).get(name)
        return found[1] if found is not None else None


def schema_decl_type(schema: Schema, *, root: bool = False) -> DeclType | None:
    """Returns the CEL type of a schema, or None if CEL cannot use it. `root` adds apiVersion, kind and metadata."""
    if len(schema.types) == 2:
        max_size = schema.max_length * 4 if schema.max_length is not None else MAX_REQUEST_BYTES - 2
        return DeclType(types.DYN, max(0, max_size), 1)
    kind = schema.types[0] if schema.types else ""
    if kind == "array":
        element = schema_decl_type(schema.items, root=schema.items.embedded) if schema.items is not None else None
        if element is None:
            return None
        max_size = (
            schema.max_items if schema.max_items is not None else (MAX_REQUEST_BYTES - 2) // (element.min_size + 1)
        )
        decl_type = DeclType(types.list_of(element.type), max(0, max_size), 2)
        decl_type.element = element
        return decl_type
    if kind == "object":
        return _object_type(schema, root=root)
    if kind == "string":
        return _string_type(schema)
    simple = _SCALAR_TYPES.get(kind)
    return DeclType(simple[0], 0, simple[1]) if simple is not None else None


def _object_type(schema: Schema, *, root: bool) -> DeclType | None:
    if isinstance(schema.additional, Schema) and not root:
        value = schema_decl_type(schema.additional, root=schema.additional.embedded)
        if value is None:
            return None
        limit = schema.max_properties
        max_size = limit if limit is not None else (MAX_REQUEST_BYTES - 2) // (value.min_size + 6)
        decl_type = DeclType(types.map_of(types.STRING, value.type), max(0, max_size), 2)
        decl_type.element = value
        return decl_type
    decl_type = DeclType(types.struct("object"), 0, 2)
    decl_type.fields = {}
    for name, subschema in {**schema.properties, **(_root_field_schemas(schema) if root else {})}.items():
        field = schema_decl_type(subschema, root=subschema.embedded)
        if field is None:
            continue
        escaped = escape_cel_field_name(name)
        if escaped is not None:
            decl_type.fields[escaped] = (name, field)
        if name in schema.required and not subschema.has_default:
            decl_type.min_size += len(name) + field.min_size + 4
    return decl_type


def _string_type(schema: Schema) -> DeclType:
    special = _FORMATS.get(schema.format)
    limit = schema.max_length
    if special is not None:
        kind, max_size, min_size = special
        if schema.format == "byte" and limit is not None:
            max_size = max(0, limit)
        return DeclType(kind, max_size, min_size)
    if limit is not None:
        return DeclType(types.STRING, max(0, limit) * 4, 2)
    if schema.enum:
        return DeclType(types.STRING, max(len(str(value).encode()) for value in schema.enum), 2)
    return DeclType(types.STRING, MAX_REQUEST_BYTES - 2, 2)


def _root_field_schemas(schema: Schema) -> dict[str, Schema]:
    """The fields that every object has. Names are short, so that rules about them cost little."""
    metadata = schema.properties.get("metadata")
    text = {"type": "string"}
    names = {}
    for name, max_size in (("name", 253), ("generateName", 252)):
        declared = metadata.properties.get(name) if metadata is not None else None
        max_length = declared.max_length if declared is not None and declared.max_length is not None else max_size
        names[name] = text | {"maxLength": min(max_length, max_size)}
    schemas = {
        "kind": Schema(text),
        "apiVersion": Schema(text),
        "metadata": Schema({"type": "object", "properties": names}),
    }
    if (
        metadata is not None
        and schemas.keys() <= schema.properties.keys()
        and names.keys() <= metadata.properties.keys()
    ):
        schemas["metadata"].properties = metadata.properties | schemas["metadata"].properties
    return schemas


def register_types(declared: DeclType, name: str, provider: ObjectTypes) -> Type:
    """Registers the object types within `declared` with a CEL type provider, each named by its path below `name`.

    Returns the CEL type of `declared`.
    """
    if declared.fields is not None:
        declared.type = types.struct(name)
        fields: dict[str, FieldType] = {}
        for escaped, (key, field) in declared.fields.items():
            field_type = FieldType(register_types(field, f"{name}.{escaped}", provider), key)
            fields |= dict.fromkeys(cel_field_names(key), field_type)
        provider.structs[name] = fields
    elif declared.element is not None:
        if declared.type.kind is CelKind.MAP:
            declared.type = types.map_of(types.STRING, register_types(declared.element, f"{name}.@elem", provider))
        else:
            declared.type = types.list_of(register_types(declared.element, f"{name}.@idx", provider))
    return declared.type


Convert = Callable[[Any], Any]


def value_converter(schema: Schema) -> Convert | None:
    """Returns a function that converts JSON values of a CRD schema to their CEL type, such as integers to doubles; None
    if no conversion is needed.
    """
    kind = schema.types[0] if len(schema.types) == 1 else ""
    if kind == "number":
        return lambda value: float(value) if type(value) is int else value
    if kind == "string":
        return _FORMAT_CONVERTERS.get(schema.format)
    if kind == "array" and schema.items is not None:
        return _list_converter(schema, value_converter(schema.items))
    fields = {
        name: convert_field
        for name, subschema in schema.properties.items()
        if (convert_field := value_converter(subschema)) is not None
    }
    convert_additional = value_converter(schema.additional) if isinstance(schema.additional, Schema) else None
    hides_nulls = any(subschema.nullable for subschema in schema.properties.values())
    if not fields and convert_additional is None and not hides_nulls:
        return None

    def convert(value: Any) -> Any:
        if not isinstance(value, dict):
            return value
        # To rules, a field that is null is absent; in a map, the key is there.
        result = NullableObject(value) if hides_nulls else dict(value)
        for name, item in result.items():
            convert_item = fields.get(name, convert_additional)
            if convert_item is not None and item is not None:
                result[name] = convert_item(item)
        return result

    return convert


def _list_converter(schema: Schema, inner: Convert | None) -> Convert | None:
    keyed = schema.list_type in {"set", "map"}
    if inner is None and not keyed:
        return None

    def convert(value: Any) -> Any:
        if not isinstance(value, list):
            return value
        items = value if inner is None else [None if item is None else inner(item) for item in value]
        return KeyedList(items, schema.list_keys) if keyed else items

    return convert


def _lenient_converter(parse: Convert) -> Convert:
    """Wraps a parser so that unparsable values are returned unchanged."""

    def convert(value: Any) -> Any:
        try:
            parsed = parse(value) if isinstance(value, str) else None
        except ValueError:
            parsed = None
        return value if parsed is None else parsed

    return convert


_FORMAT_CONVERTERS: dict[str, Convert] = {
    "byte": _lenient_converter(base64.b64decode),
    "date": _lenient_converter(lambda text: parse_timestamp(f"{text}T00:00:00Z")),
    "date-time": _lenient_converter(parse_timestamp),
    "duration": _lenient_converter(lambda text: Duration(duration_nanoseconds(text))),
}
