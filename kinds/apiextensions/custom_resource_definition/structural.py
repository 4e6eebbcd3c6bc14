"""Checks that the schema of a custom resource is structural: it gives each field one type, in one place."""

from typing import Any

from apimachinery import Obj
from apimachinery.fields import Errors, FieldError, Path, forbidden, invalid, one_of, required
from kinds.custom.schema import EMBEDDED, INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE, RULES
from kinds.parts.fields import duplicate_indexes

_INT_OR_STRING_OPTIONS = [{"type": "integer"}, {"type": "string"}]
_LEVELS = {
    "root": "must not be empty at the root",
    "item": "must not be empty for specified array items",
    "field": "must not be empty for specified object fields",
}
#: Field -> the value that it must have in an alternative (anyOf, not, ...).
_STRUCTURE = {
    "type": "empty",
    "additionalProperties": "undefined",
    "default": "undefined",
    "title": "empty",
    "description": "empty",
    "nullable": "false",
    PRESERVE: "false",
    EMBEDDED: "false",
    INT_OR_STRING: "false",
    LIST_KEYS: "empty",
    LIST_TYPE: "undefined",
    MAP_TYPE: "undefined",
    RULES: "empty",
}


def structural(schema: Obj, path: Path) -> list[FieldError]:
    """The reasons why the schema is not structural."""
    return sorted([*_structural(schema, "root", path), *_complete(schema, schema, path, path)], key=str)


def _structural(schema: Obj, level: str, path: Path) -> Errors:
    kind, items, more = schema.get("type") or "", schema.get("items"), schema.get("additionalProperties")
    properties = schema.get("properties") or {}
    if kind == "array" and items is None:
        yield required(path.child("items"), "must be specified")
    if isinstance(items, dict):
        yield from _structural(items, "item", path.child("items"))
    for name, one in properties.items():
        yield from _structural(one, "field", path.child("properties").key(name))
    if more is not None:
        if level == "root":
            yield forbidden(path.child("additionalProperties"), "must not be used at the root")
        if isinstance(more, dict):
            yield from _structural(more, "field", path.child("additionalProperties"))
    if schema.get(INT_OR_STRING):
        yield from [
            invalid(path.child(field), True, f"must be false if {INT_OR_STRING} is true")
            for field in (PRESERVE, EMBEDDED)
            if schema.get(field)
        ]
    alternatives = schema.get("allOf") or []
    yield from _values(
        schema,
        path,
        skip_any=schema.get("anyOf") == _INT_OR_STRING_OPTIONS,
        skip_first=bool(alternatives) and alternatives[0].get("anyOf") == _INT_OR_STRING_OPTIONS,
    )
    yield from _typed(schema, kind, level, path)
    yield from _metadata(schema, level, path)


def _typed(schema: Obj, kind: str, level: str, path: Path) -> Errors:
    embedded = schema.get(EMBEDDED)
    if embedded and kind != "object":
        yield from _must_be(schema, "object", f"{EMBEDDED} is true", path)
    elif not kind and not schema.get(INT_OR_STRING) and not schema.get(PRESERVE):
        yield required(path.child("type"), _LEVELS[level])
    if embedded and schema.get("additionalProperties") is not None:
        detail = f"must not be used if {EMBEDDED} is set"
        yield forbidden(path.child("additionalProperties"), detail)
    if level == "root" and kind and kind != "object":
        yield invalid(path.child("type"), kind, "must be object at the root")


def _metadata(schema: Obj, level: str, path: Path) -> Errors:
    """Validates the schemas of kind, apiVersion and metadata.

    At the root only name and generateName may be restricted.
    """
    properties = schema.get("properties") or {}
    place = path.child("properties")
    if level == "root" or schema.get(EMBEDDED):
        for name, wanted in (("kind", "string"), ("apiVersion", "string"), ("metadata", "object")):
            if properties.get(name) is not None and (kind := properties[name].get("type") or "") != wanted:
                yield invalid(place.key(name).child("type"), kind, f"must be {wanted}")
    if level == "root" and _restricts_more_than_names(properties.get("metadata") or {}):
        detail = "must not specify anything other than name and generateName, but metadata is implicitly specified"
        yield forbidden(place.key("metadata"), detail)
    if schema.get(EMBEDDED) and not schema.get(PRESERVE) and not properties:
        yield required(place, f"must not be empty if {EMBEDDED} is true without {PRESERVE}")


#: Fields that count as set even when they are false or empty.
_SET_WHEN_EMPTY = ("additionalProperties", LIST_KEYS, "enum", "required")


def _restricts_more_than_names(metadata: Obj) -> bool:
    names = set(metadata.get("properties") or ())
    rest = {
        field for field, value in metadata.items() if value not in (None, "") and (field in _SET_WHEN_EMPTY or value)
    }
    return bool(rest - {"type", "default", "properties"}) or not names <= {"name", "generateName"}


def _values(schema: Obj, path: Path, *, skip_any: bool = False, skip_first: bool = False) -> Errors:
    for field in ("anyOf", "allOf", "oneOf"):
        if field == "anyOf" and skip_any:
            continue
        for index, one in enumerate(schema.get(field) or ()):
            skip = field == "allOf" and index == 0 and skip_first
            yield from _nested(one, path.child(field).index(index), skip_any=skip)
    if isinstance(schema.get("not"), dict):
        yield from _nested(schema["not"], path.child("not"))
    yield from _pattern(schema.get("pattern") or "", path.child("pattern"))


def _pattern(pattern: str, path: Path) -> Errors:
    if not pattern:
        return []
    from apimachinery.cel.regex import pattern_error  # loads RE2, so import it late

    wrong = pattern_error(pattern)
    return [invalid(path, pattern, f"must be a valid regular expression, but isn't: {wrong}")] if wrong else []


def _nested(schema: Obj, path: Path, *, skip_any: bool = False) -> Errors:
    yield from _values(schema, path, skip_any=skip_any)
    if isinstance(schema.get("items"), dict):
        yield from _nested(schema["items"], path.child("items"))
    for name, one in (schema.get("properties") or {}).items():
        yield from _nested(one, path.child("properties").key(name))
    for field, state in _STRUCTURE.items():
        value = schema.get(field)
        if value is not None and (value or state == "undefined"):
            yield forbidden(path.child(field), f"must be {state} to be structural")
    if "metadata" in (schema.get("properties") or {}):
        yield forbidden(path.child("properties").key("metadata"), "must not be specified in a nested context")


def _complete(nested: Obj, schema: Obj | None, place: Path, origin: Path, *, inside: bool = False) -> Errors:
    """Checks that fields in `allOf`, `anyOf`, `oneOf` and `not` are also defined outside of these."""
    if schema is None:
        yield required(place, f"because it is defined in {origin}")
        return
    if isinstance(nested.get("not"), dict):
        yield from _complete(nested["not"], schema, place, origin.child("not"), inside=True)
    for field in ("allOf", "anyOf", "oneOf"):
        for where, one in origin.each(nested, field):
            yield from _complete(one, schema, place, where, inside=True)
    if not inside:
        return
    if isinstance(nested.get("items"), dict):
        yield from _complete(
            nested["items"], schema.get("items"), place.child("items"), origin.child("items"), inside=True
        )
    known = schema.get("properties") or {}
    for name, one in (nested.get("properties") or {}).items():
        there, here = place.child("properties").key(name), origin.child("properties").key(name)
        yield from _complete(one, known.get(name), there, here, inside=True)


def _must_be(schema: Obj, kind: str, reason: str, path: Path) -> Errors:
    actual, place = schema.get("type") or "", path.child("type")
    if actual == kind:
        return []
    detail = f"must be {kind} if {reason}"
    return [invalid(place, actual, detail) if actual else required(place, detail)]


def map_type(schema: Obj, path: Path) -> Errors:
    kind = schema.get(MAP_TYPE)
    if kind is None:
        return
    yield from _must_be(schema, "object", f"{MAP_TYPE} is specified", path)
    yield from one_of(path.child(MAP_TYPE), kind, ("atomic", "granular"))


def list_type(schema: Obj, path: Path) -> Errors:
    kind, keys, items = schema.get(LIST_TYPE), schema.get(LIST_KEYS) or [], schema.get("items")
    if kind is not None:
        wrong = [*_must_be(schema, "array", f"{LIST_TYPE} is specified", path)]
        yield from wrong
        if not wrong and kind == "set" and isinstance(items, dict):
            yield from _set_items(items, path.child("items"))
        yield from one_of(path.child(LIST_TYPE), kind, ("atomic", "set", "map"))
    if keys and kind != "map":
        detail = f"must be map if {LIST_KEYS} is non-empty"
        place = path.child(LIST_TYPE)
        yield required(place, detail) if kind is None else invalid(place, kind, detail)
    if kind == "map":
        yield from _map_items(keys, items, path)
    if kind in {"set", "map"} and isinstance(items, dict):
        if items.get("nullable"):
            detail = f"cannot be nullable when {LIST_TYPE} is {kind}"
            yield forbidden(path.child("items", "nullable"), detail)
        if kind == "map":
            yield from _map_keys(items, keys, path.child("items", "properties"))


def _set_items(items: Obj, path: Path) -> Errors:
    detail = f"must be atomic as item of a list with {LIST_TYPE}=set"
    kind = items.get("type")
    if kind == "array" and items.get(LIST_TYPE) not in {None, "atomic"}:
        return [invalid(path.child(LIST_TYPE), items[LIST_TYPE], detail)]
    if kind == "object" and items.get(MAP_TYPE) != "atomic":
        # Upstream shows the wrong field's value here.
        return [invalid(path.child(MAP_TYPE), items.get(LIST_TYPE), detail)]
    return []


def _map_items(keys: list[str], items: Any, path: Path) -> Errors:
    if not keys:
        yield required(path.child(LIST_KEYS), f"must not be empty if {LIST_TYPE} is map")
    if items is None:
        yield required(path.child("items"), f"must have a schema if {LIST_TYPE} is map")
        return
    if not isinstance(items, dict):
        yield invalid(path.child("items"), items, f"must only have a single schema if {LIST_TYPE} is map")
        return
    kind = items.get("type") or ""
    if kind != "object":
        yield invalid(path.child("items", "type"), kind, f"must be object if parent array's {LIST_TYPE} is map")
        return
    properties = items.get("properties") or {}
    again = duplicate_indexes(keys)
    for index, key in enumerate(keys):
        if key not in properties:
            yield invalid(path.child(LIST_KEYS), keys, "entries must all be names of item properties")
        elif properties[key].get("type") in {"array", "object"}:
            detail = f"must be a scalar type if parent array's {LIST_TYPE} is map"
            yield invalid(path.child("items", "properties").key(key).child("type"), kind, detail)
        if index in again:
            yield invalid(path.child(LIST_KEYS), keys, "must not contain duplicate entries")


def _map_keys(items: Obj, keys: list[str], path: Path) -> Errors:
    for key in keys:
        one = (items.get("properties") or {}).get(key)
        if one is None:
            continue
        if key not in (items.get("required") or ()) and one.get("default") is None:
            detail = f"this property is in {LIST_KEYS}, so it must have a default or be a required property"
            yield required(path.key(key).child("default"), detail)
        if one.get("nullable"):
            detail = f"this property is in {LIST_KEYS}, so it cannot be nullable"
            yield forbidden(path.key(key).child("nullable"), detail)
