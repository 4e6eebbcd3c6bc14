"""The types of CEL that OpenAPI documents declare for Kubernetes' own kinds: used to check the types in policies.

Types refer to each other, so each is created when one of its fields is first needed.
"""

from collections.abc import Mapping
from typing import Any

from apimachinery.cel import types
from apimachinery.cel.types import FieldType, ObjectTypes, Type
from kinds.custom.rules.decl_types import cel_field_names

Schema = Mapping[str, Any]
_SCALAR_TYPES = {"boolean": types.BOOL, "number": types.DOUBLE, "integer": types.INT, "string": types.STRING}
_STRING_FORMAT_TYPES = {
    "byte": types.BYTES,
    "duration": types.DURATION,
    "date": types.TIMESTAMP,
    "date-time": types.TIMESTAMP,
}
_INT_OR_STRING = "int-or-string"


class SchemaTypes(ObjectTypes):
    """A CEL type provider backed by OpenAPI schemas, for expressions that apply to several kinds."""

    def __init__(self) -> None:
        super().__init__()
        self._schemas: dict[str, Schema] = {}
        self._inline: dict[str, Schema] = {}

    def add(self, schemas: Mapping[str, Schema]) -> None:
        """Adds `components.schemas` of a document."""
        self._schemas.update(schemas)

    def type_for_kind(self, group: str, version: str, kind: str) -> Type | None:
        """The type of a kind, None if there is no schema for it."""
        gvk = {"group": group, "version": version, "kind": kind}
        for name, schema in self._schemas.items():
            if gvk in (schema.get("x-kubernetes-group-version-kind") or ()):
                return self._cel_type({"$ref": name}, name)
        return None

    def has_type(self, name: str) -> bool:
        return name in self._schemas or name in self._inline or super().has_type(name)

    def field(self, name: str, field_name: str) -> FieldType | None:
        if name not in self.structs:
            self.structs[name] = self._fields(name)
        return super().field(name, field_name)

    def _fields(self, name: str) -> dict[str, FieldType]:
        schema = self._inline.get(name) or self._schemas.get(name) or {}
        field_types: dict[str, FieldType] = {}
        for key, subschema in (schema.get("properties") or {}).items():
            names = cel_field_names(key)
            cel_type = self._cel_type(subschema, f"{name}.{key}") if names else None
            if cel_type is not None:
                field_types |= dict.fromkeys(names, FieldType(cel_type, key))
        return field_types

    def _cel_type(self, schema: Schema, type_name: str) -> Type | None:
        """Returns the CEL type of a schema, or None if expressions cannot use it."""
        reference = schema.get("$ref") or next((subschema.get("$ref") for subschema in schema.get("allOf") or ()), None)
        if reference:
            type_name = str(reference).rpartition("/")[2]
            schema = self._schemas.get(type_name) or {}
        if schema.get("x-kubernetes-int-or-string") or schema.get("format") == _INT_OR_STRING:
            return types.DYN
        kind = schema.get("type")
        items = schema.get("items")
        additional = schema.get("additionalProperties")
        if kind == "array":
            item = self._cel_type(items, f"{type_name}.@idx") if items else None
            return types.list_of(item) if item is not None else None
        if kind == "object":
            if isinstance(additional, Mapping):
                value = self._cel_type(additional, f"{type_name}.@elem")
                return types.map_of(types.STRING, value) if value is not None else None
            if not reference:
                self._inline[type_name] = schema
            return types.struct(type_name)
        if kind == "string":
            return _STRING_FORMAT_TYPES.get(schema.get("format") or "", types.STRING)
        if kind is None and schema.get("oneOf"):
            return types.STRING
        return _SCALAR_TYPES.get(str(kind))
