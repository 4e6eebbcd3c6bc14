"""The types that expressions of mutations can construct: objects without a schema (`Object.spec{...}`) and JSON
patches.
"""

import base64
from collections.abc import Mapping
from typing import Any

from apimachinery.cel import types
from apimachinery.cel.errors import CelError
from apimachinery.cel.libraries.standard import first_arg_cost
from apimachinery.cel.library import Library
from apimachinery.cel.time_values import Duration, Timestamp
from apimachinery.cel.types import FieldType, ObjectTypes
from apimachinery.cel.values import Optional, TypedObject, type_name

OBJECT, JSON_PATCH = types.struct("Object"), types.struct("JSONPatch")
_PATCH_FIELDS = types.fields(**{"op": types.STRING, "from": types.STRING, "path": types.STRING, "value": types.DYN})
PATCHES = Library()


@PATCHES.function("jsonpatch.escapeKey(string) -> string", "string_jsonpatch_escapeKey_string", first_arg_cost)
def _escape_key(text: str) -> str:
    return text.replace("~", "~0").replace("/", "~1")


class PatchTypes(ObjectTypes):
    """The CEL type provider for mutations: `JSONPatch`, and `Object` and its nested types with arbitrary fields."""

    def has_type(self, name: str) -> bool:
        return _is_object(name) or name == JSON_PATCH.name or super().has_type(name)

    def field(self, name: str, field_name: str) -> FieldType | None:
        if _is_object(name):
            return FieldType(types.DYN, field_name)
        if name == JSON_PATCH.name:
            return _PATCH_FIELDS.get(field_name)
        return super().field(name, field_name)


def _is_object(name: str) -> bool:
    return name == OBJECT.name or name.startswith(f"{OBJECT.name}.")


def check_type_names(value: Any, path: str) -> None:
    """Raises CelError if an object's type does not match the field that contains it."""
    if isinstance(value, TypedObject):
        if value.name != path:
            message = f'unexpected type name "{value.name}", expected "{path}"'
            raise CelError(f"type mismatch: {message}, which matches field name path from root Object type")
        for name, item in value.items():
            check_type_names(item, f"{path}.{name}")
    elif isinstance(value, list):
        for item in value:
            check_type_names(item, path)
    elif isinstance(value, Mapping):
        for item in value.values():
            check_type_names(item, path)


def to_json(value: Any) -> Any:
    """Converts an expression's result to JSON. Raises CelError for values that JSON lacks."""
    if value is None or isinstance(value, bool | str | float):
        return value
    if isinstance(value, int):
        return int(value)
    if isinstance(value, list):
        return [to_json(item) for item in value]
    if isinstance(value, Mapping):
        if not all(isinstance(key, str) for key in value):
            raise CelError("map keys must be strings")
        return {key: to_json(item) for key, item in value.items()}
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, Timestamp | Duration):
        return str(value)
    if isinstance(value, Optional) and value.present:
        return to_json(value.value)
    message = "JSONPath valueExpression evaluated to a type that could not marshal to JSON"
    raise CelError(f"{message}: {type_name(value)}")
