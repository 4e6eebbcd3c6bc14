"""Schemas of the built-in types in the dialects that OpenAPI 2 and 3 documents speak.

The schemas in the package `kubernetes-validate` are adapted to plain JSON Schema validators: they allow nulls and spell
references `$defs`. This module reverts that.
"""

from collections.abc import Iterable, Mapping
from typing import Any

import orjson

from apimachinery import Obj
from apimachinery.schema import definitions, field_tags

#: Descriptions that `kubernetes-validate` lacks.
_DESCRIPTIONS = {
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString": (
        "A 32-bit integer or a string, such as a port number or name (80, http), or a count or percentage (2, 25%)."
    ),
    "io.k8s.apimachinery.pkg.api.resource.Quantity": (
        "An amount: a decimal number with an optional suffix. n, u and m stand for billionths, millionths and "
        "thousandths; k, M, G, T, P and E for the powers of 1000; Ki, Mi, Gi, Ti, Pi and Ei for those of 1024; e3 or "
        "E3 for an exponent. Amounts are read back in one form, without a fraction: 0.5 as 500m, 1024Mi as 1Gi."
    ),
}
_SPECIAL: dict[str, tuple[Obj, Obj]] = {
    "io.k8s.apimachinery.pkg.util.intstr.IntOrString": (
        {"type": "string", "format": "int-or-string"},
        {"oneOf": [{"type": "integer"}, {"type": "string"}], "format": "int-or-string"},
    ),
    "io.k8s.apimachinery.pkg.api.resource.Quantity": (
        {"type": "string"},
        {"oneOf": [{"type": "string"}, {"type": "number"}]},
    ),
}
V2, V3 = 0, 1
PREFIX = {V2: "#/definitions/", V3: "#/components/schemas/"}
_DROPPED = frozenset(("$schema", "$id"))
_ZEROS: dict[str, Any] = {"string": "", "integer": 0, "boolean": False}


def load(dialect: int, exceptions: Mapping[str, Obj] | None = None) -> dict[str, Obj]:
    """Returns the OpenAPI schemas of all built-in types, keyed by name.

    `exceptions` holds field defaults that cannot be derived by rule; None uses the bundled list.
    """
    shipped = definitions.load()
    found: dict[str, Obj] = {}
    for name, schema in shipped.items():
        if special := _SPECIAL.get(name):
            about = schema.get("description") or _DESCRIPTIONS[name]
            found[name] = {"description": about, **special[dialect]}
        else:
            found[name] = _definition(schema, dialect)
    known_meanings = meanings()
    for name, known in definitions.enums().items():
        for field, values in known.items():
            _add_values(found[name]["properties"][field], values, known_meanings)
    if dialect == V3:
        for name, schema in found.items():
            _add_defaults(name, schema, found)
        if exceptions is None:
            exceptions = orjson.loads(definitions.data("openapi_defaults.json"))
        for name, fields in exceptions.items():
            for field, value in fields.items():
                _set_default(found[name]["properties"][field], value)
    return found


def meanings() -> dict[tuple[str, ...], dict[str, str]]:
    """Descriptions of enum values; the key is the sorted set of all values of the enum."""
    return {tuple(sorted(one)): one for one in orjson.loads(definitions.data("enum_meanings.json"))}


def _add_values(field: Obj, values: list[str], known: Mapping[tuple[str, ...], Mapping[str, str]]) -> None:
    """Adds the allowed values; for lists and maps to the schema of the elements, without descriptions."""
    if field["type"] != "string":
        field["items" if field["type"] == "array" else "additionalProperties"]["enum"] = values
        return
    field["enum"] = values
    descriptions = known.get(tuple(values), {})
    listed = "".join(f'\n - `"{value}"` {descriptions.get(value, "")}'.rstrip() for value in values)
    field["description"] = f"{field.get('description', '')}\n\nPossible enum values:{listed}".strip()


def _set_default(field: Obj, value: Any) -> None:
    if value is None:
        field.pop("default", None)
        return
    field["default"] = value
    if "$ref" in field:  # OpenAPI ignores everything beside a reference
        field["allOf"] = [{"$ref": field.pop("$ref")}]


def _add_defaults(name: str, schema: Obj, found: Mapping[str, Obj]) -> None:
    """Adds the defaults of version 3: fields that are not pointers in Go always have a value."""
    needed = schema.get("required", ())
    dropped = {key for key, fact in field_tags.by_name(name).items() if fact.drops_zero}
    for key, one in schema.get("properties", {}).items():
        if "allOf" in one or "$ref" in one:
            target = (one["allOf"][0] if "allOf" in one else one)["$ref"].rpartition("/")[2]
            if (key in needed or key in dropped) and found[target].get("type") == "object":
                _set_default(one, {})
        elif key in needed and key not in dropped and one.get("type") in _ZEROS:
            one.setdefault("default", _ZEROS[one["type"]])


def _definition(schema: Mapping[str, Any], dialect: int) -> Obj:
    result: Obj = convert(schema, dialect)
    if "x-kubernetes-group-version-kind" in schema:
        for name in ("apiVersion", "kind"):  # the package pins these to one value, upstream's documents do not
            if name in result.get("properties", {}):
                result["properties"][name].pop("enum", None)
    return result


def convert(schema: Any, dialect: int) -> Any:
    if not isinstance(schema, dict):
        return schema
    result: Obj = {}
    for name, value in schema.items():
        if name in _DROPPED:
            continue
        if name == "properties":
            result[name] = {key: convert(one, dialect) for key, one in value.items()}
        elif name in ("items", "additionalProperties"):
            result[name] = convert(value, dialect)
        elif name == "type" and isinstance(value, list):
            result[name] = next(one for one in value if one != "null")
        elif name == "$ref":
            result[name] = PREFIX[dialect] + value.rpartition("/")[2]
        elif name == "enum":
            result[name] = [one for one in value if one is not None]
        else:
            result[name] = value
    if dialect == V3 and "$ref" in result and len(result) > 1:
        result["allOf"] = [{"$ref": result.pop("$ref")}]
    return result


def reachable(schemas: Mapping[str, Obj], roots: Iterable[str]) -> dict[str, Obj]:
    """The schemas that `roots` refer to, directly or through others, and `roots` themselves."""
    found: dict[str, Obj] = {}
    waiting = list(roots)
    while waiting:
        name = waiting.pop()
        if name in schemas and name not in found:
            found[name] = schemas[name]
            waiting += references(schemas[name])
    return found


def references(value: Any, kind: str = "#/") -> Iterable[str]:
    """The names that the value refers to, anywhere in it; only those below `kind`, such as `#/parameters/`."""
    if isinstance(value, dict):
        for name, one in value.items():
            if name != "$ref" or not isinstance(one, str):  # JSONSchemaProps has a property with that name
                yield from references(one, kind)
            elif one.startswith(kind):
                yield one.rpartition("/")[2]
    elif isinstance(value, list):
        for one in value:
            yield from references(one, kind)


def by_kind(schemas: Mapping[str, Obj]) -> dict[tuple[str, str, str], str]:
    """Maps each (group, version, kind) to the name of its schema."""
    found = {}
    for name, schema in schemas.items():
        for one in schema.get("x-kubernetes-group-version-kind") or ():
            found[one.get("group", ""), one.get("version", ""), one.get("kind", "")] = name
    return found
