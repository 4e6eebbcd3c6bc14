"""The types of CEL that OpenAPI documents declare for Kubernetes' own kinds: used to check the types in policies.

Types refer to each other, so each is created when one of its fields is first needed.
"""

from collections.abc import Mapping
from typing import Any

from apimachinery.cel import types
from apimachinery.cel.types import FieldType, ObjectTypes, Type
from kinds.custom.rules.decl_types import spellings

Schema = Mapping[str, Any]
_SIMPLE = {"boolean": types.BOOL, "number": types.DOUBLE, "integer": types.INT, "string": types.STRING}
_TEXTS = {"byte": types.BYTES, "duration": types.DURATION, "date": types.TIMESTAMP, "date-time": types.TIMESTAMP}
_EITHER = "int-or-string"


class SchemaTypes(ObjectTypes):
    """A CEL type provider backed by OpenAPI schemas, for expressions that apply to several kinds."""

    def __init__(self) -> None:
        super().__init__()
        self._schemas: dict[str, Schema] = {}
        self._inline: dict[str, Schema] = {}

    def add(self, schemas: Mapping[str, Schema]) -> None:
        """Adds `components.schemas` of a document."""
        self._schemas.update(schemas)

    def kind(self, group: str, version: str, kind: str) -> Type | None:
        """The type of a kind, None if there is no schema for it."""
        wanted = {"group": group, "version": version, "kind": kind}
        for name, schema in self._schemas.items():
            if wanted in (schema.get("x-kubernetes-group-version-kind") or ()):
                return self._type({"$ref": name}, name)
        return None

    def known(self, name: str) -> bool:
        return name in self._schemas or name in self._inline or super().known(name)

    def field(self, name: str, wanted: str) -> FieldType | None:
        if name not in self.structs:
            self.structs[name] = self._fields(name)
        return super().field(name, wanted)

    def _fields(self, name: str) -> dict[str, FieldType]:
        schema = self._inline.get(name) or self._schemas.get(name) or {}
        found: dict[str, FieldType] = {}
        for key, one in (schema.get("properties") or {}).items():
            names = spellings(key)
            what = self._type(one, f"{name}.{key}") if names else None
            if what is not None:
                found |= dict.fromkeys(names, FieldType(what, key))
        return found

    def _type(self, schema: Schema, place: str) -> Type | None:
        """Returns the CEL type of a schema, or None if expressions cannot use it."""
        reference = schema.get("$ref") or next((one.get("$ref") for one in schema.get("allOf") or ()), None)
        if reference:
            place = str(reference).rpartition("/")[2]
            schema = self._schemas.get(place) or {}
        if schema.get("x-kubernetes-int-or-string") or schema.get("format") == _EITHER:
            return types.DYN
        kind, items, more = schema.get("type"), schema.get("items"), schema.get("additionalProperties")
        if kind == "array":
            item = self._type(items, f"{place}.@idx") if items else None
            return types.list_of(item) if item is not None else None
        if kind == "object":
            if isinstance(more, Mapping):
                value = self._type(more, f"{place}.@elem")
                return types.map_of(types.STRING, value) if value is not None else None
            if not reference:
                self._inline[place] = schema
            return types.struct(place)
        if kind == "string":
            return _TEXTS.get(schema.get("format") or "", types.STRING)
        if kind is None and schema.get("oneOf"):
            return types.STRING
        return _SIMPLE.get(str(kind))
