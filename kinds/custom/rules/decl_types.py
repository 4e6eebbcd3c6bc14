"""The CEL types for schemas of custom resources, and the possible sizes of their values.

Field names are escaped for use in expressions (`escape`): `x-y` becomes `x__dash__y`, and a reserved word may get two
underscores on both sides. Fields without a schema are not accessible.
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
from apimachinery.formats import nanoseconds
from kinds.custom.schema import Schema

MAX_REQUEST = 3 * 1024 * 1024
_SIMPLE = {"boolean": (types.BOOL, 4), "number": (types.DOUBLE, 1), "integer": (types.INT, 1)}
#: format of a string -> type, maximum length, minimum length in JSON
_FORMATS = {
    "byte": (types.BYTES, MAX_REQUEST - 2, 2),
    "duration": (types.DURATION, 32, 3),
    "date": (types.TIMESTAMP, 12, 12),
    "date-time": (types.TIMESTAMP, 32, 21),
}
_UNESCAPABLE = re.compile(r"[^a-zA-Z0-9_./-]|^[0-9]|^$")
_TO_ESCAPE = re.compile(r"__|[-./]")
_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_ESCAPED = re.compile(r"__[a-z]+__")
_NAMES = {escaped: text for text, escaped in _ESCAPES.items()} | {f"__{word}__": word for word in RESERVED}


def escape(name: str) -> str | None:
    """Escapes a field name for use in CEL; returns None if that is impossible."""
    if name in RESERVED:
        return f"__{name}__"
    if _UNESCAPABLE.search(name):
        return None
    return _TO_ESCAPE.sub(lambda match: _ESCAPES[match[0]], name)


def unescape(name: str) -> str:
    """Returns the JSON field name for an escaped CEL name."""
    return _ESCAPED.sub(lambda match: _NAMES.get(match[0], match[0]), name)


def spellings(name: str) -> tuple[str, ...]:
    """All names that expressions may use for a field: reserved words also work unescaped."""
    spelled = escape(name)
    if spelled is None:
        return ()
    return (spelled, name) if name in RESERVED else (spelled,)


class DeclType:
    """The CEL type of a schema node, with size bounds for cost estimation.

    `max_size` is the maximum number of elements or characters (0 for scalars); `min_size` is the minimum JSON size in
    bytes.
    """

    __slots__ = ("element", "fields", "least", "most", "type")

    def __init__(self, kind: Type, most: int, least: int) -> None:
        self.type = kind
        self.most = most
        self.least = least
        self.element: DeclType | None = None
        self.fields: dict[str, tuple[str, DeclType]] | None = None

    def at(self, name: str) -> "DeclType | None":
        """The node to which one step of a path leads."""
        if name in {"@items", "@values"}:
            return self.element
        if name == "@keys":
            return DeclType(types.STRING, 0, 2) if self.type.kind is CelKind.MAP else None
        found = (self.fields or {}).get(name)
        return found[1] if found is not None else None


def declare(schema: Schema, *, root: bool = False) -> DeclType | None:
    """Returns the CEL type of a schema, or None if CEL cannot use it. `root` adds apiVersion, kind and metadata."""
    if len(schema.types) == 2:
        most = schema.max_length * 4 if schema.max_length is not None else MAX_REQUEST - 2
        return DeclType(types.DYN, max(0, most), 1)
    kind = schema.types[0] if schema.types else ""
    if kind == "array":
        element = declare(schema.items, root=schema.items.embedded) if schema.items is not None else None
        if element is None:
            return None
        most = schema.max_items if schema.max_items is not None else (MAX_REQUEST - 2) // (element.least + 1)
        found = DeclType(types.list_of(element.type), max(0, most), 2)
        found.element = element
        return found
    if kind == "object":
        return _object(schema, root=root)
    if kind == "string":
        return _string(schema)
    simple = _SIMPLE.get(kind)
    return DeclType(simple[0], 0, simple[1]) if simple is not None else None


def _object(schema: Schema, *, root: bool) -> DeclType | None:
    if isinstance(schema.additional, Schema) and not root:
        value = declare(schema.additional, root=schema.additional.embedded)
        if value is None:
            return None
        limit = schema.max_properties
        most = limit if limit is not None else (MAX_REQUEST - 2) // (value.least + 6)
        found = DeclType(types.map_of(types.STRING, value.type), max(0, most), 2)
        found.element = value
        return found
    found = DeclType(types.struct("object"), 0, 2)
    found.fields = {}
    for name, one in {**schema.properties, **(_every(schema) if root else {})}.items():
        field = declare(one, root=one.embedded)
        if field is None:
            continue
        spelled = escape(name)
        if spelled is not None:
            found.fields[spelled] = (name, field)
        if name in schema.required and not one.has_default:
            found.least += len(name) + field.least + 4
    return found


def _string(schema: Schema) -> DeclType:
    special = _FORMATS.get(schema.format)
    limit = schema.max_length
    if special is not None:
        kind, most, least = special
        if schema.format == "byte" and limit is not None:
            most = max(0, limit)
        return DeclType(kind, most, least)
    if limit is not None:
        return DeclType(types.STRING, max(0, limit) * 4, 2)
    if schema.enum:
        return DeclType(types.STRING, max(len(str(one).encode()) for one in schema.enum), 2)
    return DeclType(types.STRING, MAX_REQUEST - 2, 2)


def _every(schema: Schema) -> dict[str, Schema]:
    """The fields that every object has. Names are short, so that rules about them cost little."""
    metadata, text = schema.properties.get("metadata"), {"type": "string"}
    names = {}
    for name, most in (("name", 253), ("generateName", 252)):
        known = metadata.properties.get(name) if metadata is not None else None
        own = known.max_length if known is not None and known.max_length is not None else most
        names[name] = text | {"maxLength": min(own, most)}
    found = {
        "kind": Schema(text),
        "apiVersion": Schema(text),
        "metadata": Schema({"type": "object", "properties": names}),
    }
    if metadata is not None and found.keys() <= schema.properties.keys() and names.keys() <= metadata.properties.keys():
        found["metadata"].properties = metadata.properties | found["metadata"].properties
    return found


def name_types(declared: DeclType, name: str, provider: ObjectTypes) -> Type:
    """Names object types by their position, registers them with the provider, and returns the type."""
    if declared.fields is not None:
        declared.type = types.struct(name)
        fields: dict[str, FieldType] = {}
        for spelled, (key, field) in declared.fields.items():
            found = FieldType(name_types(field, f"{name}.{spelled}", provider), key)
            fields |= dict.fromkeys(spellings(key), found)
        provider.structs[name] = fields
    elif declared.element is not None:
        if declared.type.kind is CelKind.MAP:
            declared.type = types.map_of(types.STRING, name_types(declared.element, f"{name}.@elem", provider))
        else:
            declared.type = types.list_of(name_types(declared.element, f"{name}.@idx", provider))
    return declared.type


Convert = Callable[[Any], Any]


def converter(schema: Schema) -> Convert | None:
    """The function that converts a JSON value to its declared type; None if no conversion is needed, as in most
    cases.
    """
    kind = schema.types[0] if len(schema.types) == 1 else ""
    if kind == "number":
        return lambda value: float(value) if type(value) is int else value
    if kind == "string":
        return _STRINGS.get(schema.format)
    if kind == "array" and schema.items is not None:
        return _list_converter(schema, converter(schema.items))
    fields = {name: found for name, one in schema.properties.items() if (found := converter(one)) is not None}
    rest = converter(schema.additional) if isinstance(schema.additional, Schema) else None
    hides_nulls = any(one.nullable for one in schema.properties.values())
    if not fields and rest is None and not hides_nulls:
        return None

    def convert(value: Any) -> Any:
        if not isinstance(value, dict):
            return value
        # To rules, a field that is null is absent; in a map, the key is there.
        found = NullableObject(value) if hides_nulls else dict(value)
        for name, one in found.items():
            change = fields.get(name, rest)
            if change is not None and one is not None:
                found[name] = change(one)
        return found

    return convert


def _list_converter(schema: Schema, inner: Convert | None) -> Convert | None:
    keyed = schema.list_type in {"set", "map"}
    if inner is None and not keyed:
        return None

    def convert(value: Any) -> Any:
        if not isinstance(value, list):
            return value
        items = value if inner is None else [None if one is None else inner(one) for one in value]
        return KeyedList(items, schema.list_keys) if keyed else items

    return convert


def _read(parse: Convert) -> Convert:
    """Wraps a parser so that unparsable values are returned unchanged."""

    def convert(value: Any) -> Any:
        try:
            found = parse(value) if isinstance(value, str) else None
        except ValueError:
            found = None
        return value if found is None else found

    return convert


_STRINGS: dict[str, Convert] = {
    "byte": _read(base64.b64decode),
    "date": _read(lambda text: parse_timestamp(f"{text}T00:00:00Z")),
    "date-time": _read(parse_timestamp),
    "duration": _read(lambda text: Duration(nanoseconds(text))),
}
