"""Validates a value against its schema. The messages are upstream's: clients show and match them.

The order of checks is upstream's, too. If all alternatives fail, the errors of the one with the fewest are reported.
"""

import json
import math
import re
from collections.abc import Iterable
from itertools import chain
from typing import Any, Final

import msgspec

from apimachinery.content_cache import same
from apimachinery.fields import (
    ErrorKind,
    FieldError,
    Path,
    invalid,
    not_supported,
    quote,
    required,
    too_long,
    too_many,
    type_invalid,
)
from apimachinery.formats import fits
from kinds.custom.schema import Schema

#: Sentinel: the value has no old counterpart.
ABSENT: Final = object()
_JSON_TYPES = {bool: "boolean", str: "string", int: "integer", float: "number", list: "array", dict: "object"}
_NUMERIC_FORMATS = {"integer": "int64", "number": "float64"}
_NOWHERE = Path()
sorted_json = msgspec.json.Encoder(order="sorted").encode
_FLOAT32 = 3.4028234663852886e38


def validate(value: Any, schema: Schema, before: Any = ABSENT, below: str = "") -> list[FieldError]:
    """Returns all errors in `value`; with `old`, unchanged parts are ignored (ratcheting).

    `base_path` is the path of the field that `schema` describes, if it is not the whole object.
    """
    found = Validator(below).check(value, schema, "", before)
    return list({(one.kind, str(one)): one for one in found}.values())


class Validator:
    """Validates values against the OpenAPI constraints of a CRD schema."""

    def __init__(self, below: str = "") -> None:
        self._base = Path(below) if below else None

    def _path(self, name: str) -> Path:
        relative = name.removeprefix(".")
        if self._base is None:
            return Path(relative) if relative else _NOWHERE
        return self._base.child(relative) if relative else self._base

    def _composite(self, text: str) -> FieldError:
        """Returns an allOf, anyOf, oneOf or not error; these have no field path of their own."""
        return FieldError(ErrorKind.INVALID, str(self._base or _NOWHERE), "", text)

    def check(self, value: Any, schema: Schema, path: str, before: Any) -> list[FieldError]:
        found: list[FieldError] = []
        kind = type(value)
        if kind is schema.plain or (before is not ABSENT and same(value, before)):
            return found
        if value is None:
            if schema.types and not schema.nullable:
                found.append(self._type_error(path, ",".join(schema.types), "null"))
            if schema.enum:
                found.append(self._enum_error(path, value, schema.enum))
        else:
            if (schema.types or schema.format) and _JSON_TYPES[kind] not in schema.types:
                self._type(value, schema, path, found)
            if schema.all_of or schema.any_of or schema.one_of or schema.negated is not None:
                self._alternatives(value, schema, path, found)
            if kind is dict:
                self._object(value, schema, path, before, found)
            elif kind is list:
                self._list(value, schema, path, before, found)
            elif kind is str:
                self._string(value, schema, path, found)
            elif kind is not bool:
                self._number(value, schema, path, found)
            if schema.enum and not any(same(value, one) for one in schema.enum):
                found.append(self._enum_error(path, value, schema.enum))
        return [] if found and is_unchanged(value, before, schema) else found

    # -- Types

    def _type_error(self, path: str, wanted: str, actual: str) -> FieldError:
        return type_invalid(self._path(path), actual, f"{path} in body must be of type {wanted}: {quote(actual)}")

    def _type(self, value: Any, schema: Schema, path: str, found: list[FieldError]) -> None:
        """Reports a JSON type that the schema does not list, unless it is compatible."""
        actual, types, wanted = _JSON_TYPES[type(value)], schema.types, schema.format
        is_whole = actual == "number" and value.is_integer()
        if (is_whole and "integer" in types) or (actual == "integer" and "number" in types):
            return
        is_text, own = actual in ("string", "array"), _NUMERIC_FORMATS.get(actual, "")
        if wanted and not is_text and own != wanted:
            found.append(self._type_error(path, wanted, own))
        elif not (wanted and is_text) or "number" in types or "integer" in types:
            found.append(self._type_error(path, ",".join(types), actual))

    def _enum_error(self, path: str, value: Any, allowed: Iterable[Any]) -> FieldError:
        words = [one if isinstance(one, str) else json.dumps(one, separators=(",", ":")) for one in allowed]
        return not_supported(self._path(path), value, words)

    # -- Values

    def _string(self, value: str, schema: Schema, path: str, found: list[FieldError]) -> None:
        place = self._path(path)
        if schema.max_length is not None and len(value) > schema.max_length:
            found.append(too_long(place, "", int(schema.max_length)))
        elif schema.min_length is not None and len(value) < schema.min_length:
            text = f"{path} in body should be at least {int(schema.min_length)} chars long"
            found.append(invalid(place, value, text))
        elif schema.pattern and (wrong := _mismatch(schema.pattern, value)):
            found.append(invalid(place, value, f"{path} in body should match '{wrong}'"))
        if schema.format and not fits(schema.format, value):
            text = f"{path} in body must be of type {schema.format}: {quote(value)}"
            found.append(type_invalid(place, value, text))

    def _number(self, value: float, schema: Schema, path: str, found: list[FieldError]) -> None:
        place = self._path(path)
        if text := _out_of_range(value, schema, path):
            found.append(invalid(_NOWHERE, "", text))
        factor, most, least = schema.multiple_of, schema.maximum, schema.minimum
        if factor is not None and not _is_multiple(value, factor):
            found.append(invalid(place, value, f"{path} in body should be a multiple of {_number_text(factor)}"))
        if least is not None and (value <= least if schema.exclusive_minimum else value < least):
            words = "greater than" if schema.exclusive_minimum else "greater than or equal to"
            found.append(invalid(place, value, f"{path} in body should be {words} {_number_text(least)}"))
        if most is not None and (value >= most if schema.exclusive_maximum else value > most):
            words = "less than" if schema.exclusive_maximum else "less than or equal to"
            found.append(invalid(place, value, f"{path} in body should be {words} {_number_text(most)}"))

    def _list(self, value: list[Any], schema: Schema, path: str, before: Any, found: list[FieldError]) -> None:
        if schema.items is not None:
            former = correlated(value, before, schema)
            for index, item in enumerate(value):
                found += self.check(item, schema.items, f"{path}[{index}]", former[index])
        place, size = self._path(path), len(value)
        if schema.min_items is not None and size < schema.min_items:
            text = f"{path} in body should have at least {int(schema.min_items)} items"
            found.append(invalid(place, size, text))
        if schema.max_items is not None and size > schema.max_items:
            found.append(too_many(place, size, int(schema.max_items)))

    def _object(self, value: dict[str, Any], schema: Schema, path: str, before: Any, found: list[FieldError]) -> None:
        size = len(value)
        if schema.min_properties is not None and size < schema.min_properties:
            text = f"{path} in body should have at least {int(schema.min_properties)} properties"
            found.append(invalid(self._path(path), size, text))
        if schema.max_properties is not None and size > schema.max_properties:
            found.append(too_many(self._path(path), size, int(schema.max_properties)))
        former = before if isinstance(before, dict) else {}
        if schema.additional is not None and schema.additional is not True:
            for name, item in value.items():
                if name in schema.properties:
                    continue
                if schema.additional is False:
                    found.append(invalid(self._path(path), name, f"{path}.{name} in body is a forbidden property"))
                else:
                    found += self.check(item, schema.additional, f"{path}.{name}", former.get(name, ABSENT))
        for name, one in schema.properties.items():
            if name in value and type(value[name]) is not one.plain:
                inner = f"{path}.{name}" if path else name
                found += self.check(value[name], one, inner, former.get(name, ABSENT))
        for name in schema.required:
            if name not in value:
                found.append(required(self._path(f"{path}.{name}")))

    # -- Alternatives

    def _alternatives(self, value: Any, schema: Schema, path: str, found: list[FieldError]) -> None:
        """Checks allOf, anyOf, oneOf and not without ratcheting: an unchanged field would match every alternative."""
        if schema.any_of:
            self._one(value, schema.any_of, path, found, several=True)
        if schema.one_of:
            self._one(value, schema.one_of, path, found, several=False)
        if schema.all_of:
            verdicts = [self.check(value, one, path, ABSENT) for one in schema.all_of]
            found += chain(*verdicts)
            if any(verdicts):
                tail = ". None validated" if all(verdicts) else ""
                found.append(self._composite(f"{quote(path)} must validate all the schemas (allOf){tail}"))
        if schema.negated is not None and not self.check(value, schema.negated, path, ABSENT):
            found.append(self._composite(f"{quote(path)} must not validate the schema (not)"))

    def _one(
        self, value: Any, options: tuple[Schema, ...], path: str, found: list[FieldError], *, several: bool
    ) -> None:
        """Checks oneOf, or with `any_of` anyOf."""
        verdicts = [self.check(value, one, path, ABSENT) for one in options]
        good = [one for one in verdicts if not one]
        if len(good) == 1 or (good and several):
            return
        tail = f"Found {len(good)} valid alternatives" if good else "Found none valid"
        wanted = "at least one schema (anyOf)" if several else f"one and only one schema (oneOf). {tail}"
        found.append(self._composite(f"{quote(path)} must validate {wanted}"))
        if not good:
            fewest = min(verdicts, key=len)
            found += fewest


def is_unchanged(new: Any, old: Any, schema: Schema | None) -> bool:
    """Returns whether a value is unchanged for ratcheting; the order of items in a map list is ignored."""
    if same(new, old):
        return True
    if schema is None or not schema.has_lists or type(new) is not type(old):
        return False
    if type(new) is dict:
        return new.keys() == old.keys() and all(is_unchanged(new[key], old[key], schema.child(key)) for key in new)
    if type(new) is not list or len(new) != len(old):
        return False
    pairs = zip(new, correlated(new, old, schema), strict=True)
    return all(is_unchanged(item, former, schema.items) for item, former in pairs)


def correlated(new: list[Any], old: Any, schema: Schema) -> list[Any]:
    """Returns the old counterpart of each list item, or ABSENT; only items of map lists can be correlated."""
    if schema.list_type != "map" or not schema.list_keys or not isinstance(old, list):
        return [ABSENT] * len(new)
    former = {_key(item, schema): item for item in reversed(old) if isinstance(item, dict)}  # the first one counts
    return [former.get(_key(item, schema), ABSENT) if isinstance(item, dict) else ABSENT for item in new]


def _key(item: dict[str, Any], schema: Schema) -> bytes:
    return sorted_json([item.get(name) for name in schema.list_keys])


def _out_of_range(value: float, schema: Schema, path: str) -> str:
    """The error if a number is out of its type's range."""
    kind = schema.types[0] if len(schema.types) == 1 else ""
    if kind == "integer":
        limit = 1 << 31 if schema.format == "int32" else 1 << 63
        if -limit <= value < limit and float(value).is_integer():
            return ""
    elif kind != "number" or schema.format != "float" or abs(value) <= _FLOAT32:
        return ""
    form = f"with format {schema.format}" if schema.format else "(default format)"
    return f"Checked value must be of type {kind} {form} in {path}"


def _is_multiple(value: float, factor: float) -> bool:
    if factor <= 0:
        return False
    if isinstance(value, int) and float(factor).is_integer():
        return value % int(factor) == 0
    ratio = 1 / factor * value if factor < 1 else value / factor
    return math.isfinite(ratio) and abs(ratio - round(ratio)) < 1e-9 * max(1.0, abs(ratio))


def _number_text(value: float) -> str:
    """Formats a float64 like Go."""
    if float(value).is_integer() and abs(value) < 1e21:
        return str(int(value))
    return re.sub(r"e([+-])(\d)$", r"e\g<1>0\2", repr(float(value)))


def _mismatch(pattern: str, text: str) -> str:
    """Returns "" if the text matches, otherwise the pattern for the error message."""
    from apimachinery.cel import regex
    from apimachinery.cel.errors import CelError

    try:
        return "" if regex.search(text, pattern) else pattern
    except CelError as error:
        return f"{pattern}, but pattern is invalid: {error}"
