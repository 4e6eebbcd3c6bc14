"""Validates a value against its schema. The messages are upstream's: clients show and match them.

The order of checks is upstream's, too. If all alternatives fail, the errors of the closest match are reported.
"""

import json
import math
import re
from collections.abc import Iterable
from itertools import chain
from typing import Any, Final

import msgspec

from apimachinery.content_cache import json_equal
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
from apimachinery.formats import matches_format
from kinds.custom.schema import Schema

#: Sentinel: the value has no old counterpart.
ABSENT: Final = object()
_JSON_TYPES = {bool: "boolean", str: "string", int: "integer", float: "number", list: "array", dict: "object"}
_NUMERIC_FORMATS = {"integer": "int64", "number": "float64"}
_EMPTY_PATH = Path()
sorted_json = msgspec.json.Encoder(order="sorted").encode
_MAX_FLOAT32 = 3.4028234663852886e38


def validate(value: Any, schema: Schema, old: Any = ABSENT, base_path: str = "") -> list[FieldError]:
    """Validates a custom resource value against its OpenAPI schema and returns all errors.

    With `old`, errors in unchanged parts are ignored (ratcheting). `base_path` is the field path of `value`, if it is
    not the whole object.
    """
    errors = CrdSchemaValidator(base_path).check(value, schema, "", old)
    return list({(error.kind, str(error)): error for error in errors}.values())


class CrdSchemaValidator:
    """Validates values against the OpenAPI constraints of a CRD schema."""

    def __init__(self, base_path: str = "") -> None:
        self._base = Path(base_path) if base_path else None

    def _path(self, name: str) -> Path:
        relative = name.removeprefix(".")
        if self._base is None:
            return Path(relative) if relative else _EMPTY_PATH
        return self._base.child(relative) if relative else self._base

    def _composite_error(self, text: str) -> FieldError:
        """Returns an allOf, anyOf, oneOf or not error; these have no field path of their own."""
        return FieldError(ErrorKind.INVALID, str(self._base or _EMPTY_PATH), "", text)

    def check(self, value: Any, schema: Schema, path: str, old: Any) -> list[FieldError]:
        errors: list[FieldError] = []
        kind = type(value)
        if kind is schema.plain_type or (old is not ABSENT and json_equal(value, old)):
            return errors
        if value is None:
            if schema.types and not schema.nullable:
                errors.append(self._type_error(path, ",".join(schema.types), "null"))
            if schema.enum:
                errors.append(self._enum_error(path, value, schema.enum))
        else:
            if (schema.types or schema.format) and _JSON_TYPES[kind] not in schema.types:
                self._check_type(value, schema, path, errors)
            if schema.all_of or schema.any_of or schema.one_of or schema.negated is not None:
                self._check_composites(value, schema, path, errors)
            if kind is dict:
                self._check_object(value, schema, path, old, errors)
            elif kind is list:
                self._check_list(value, schema, path, old, errors)
            elif kind is str:
                self._check_string(value, schema, path, errors)
            elif kind is not bool:
                self._check_number(value, schema, path, errors)
            if schema.enum and not any(json_equal(value, allowed) for allowed in schema.enum):
                errors.append(self._enum_error(path, value, schema.enum))
        return [] if errors and is_unchanged(value, old, schema) else errors

    # -- Types

    def _type_error(self, path: str, expected: str, actual: str) -> FieldError:
        return type_invalid(self._path(path), actual, f"{path} in body must be of type {expected}: {quote(actual)}")

    def _check_type(self, value: Any, schema: Schema, path: str, errors: list[FieldError]) -> None:
        """Reports a JSON type that the schema does not list, unless it is compatible."""
        actual = _JSON_TYPES[type(value)]
        types = schema.types
        expected = schema.format
        is_whole = actual == "number" and value.is_integer()
        if (is_whole and "integer" in types) or (actual == "integer" and "number" in types):
            return
        is_text = actual in ("string", "array")
        actual_format = _NUMERIC_FORMATS.get(actual, "")
        if expected and not is_text and actual_format != expected:
            errors.append(self._type_error(path, expected, actual_format))
        elif not (expected and is_text) or "number" in types or "integer" in types:
            errors.append(self._type_error(path, ",".join(types), actual))

    def _enum_error(self, path: str, value: Any, allowed: Iterable[Any]) -> FieldError:
        supported = [
            option if isinstance(option, str) else json.dumps(option, separators=(",", ":")) for option in allowed
        ]
        return not_supported(self._path(path), value, supported)

    # -- Values

    def _check_string(self, value: str, schema: Schema, path: str, errors: list[FieldError]) -> None:
        field_path = self._path(path)
        if schema.max_length is not None and len(value) > schema.max_length:
            errors.append(too_long(field_path, "", int(schema.max_length)))
        elif schema.min_length is not None and len(value) < schema.min_length:
            text = f"{path} in body should be at least {int(schema.min_length)} chars long"
            errors.append(invalid(field_path, value, text))
        elif schema.pattern and (failed_pattern := _pattern_mismatch(schema.pattern, value)):
            errors.append(invalid(field_path, value, f"{path} in body should match '{failed_pattern}'"))
        if schema.format and not matches_format(schema.format, value):
            text = f"{path} in body must be of type {schema.format}: {quote(value)}"
            errors.append(type_invalid(field_path, value, text))

    def _check_number(self, value: float, schema: Schema, path: str, errors: list[FieldError]) -> None:
        field_path = self._path(path)
        if text := _range_error(value, schema, path):
            errors.append(invalid(_EMPTY_PATH, "", text))
        factor = schema.multiple_of
        maximum = schema.maximum
        minimum = schema.minimum
        if factor is not None and not _is_multiple(value, factor):
            errors.append(invalid(field_path, value, f"{path} in body should be a multiple of {_number_text(factor)}"))
        if minimum is not None and (value <= minimum if schema.exclusive_minimum else value < minimum):
            relation = "greater than" if schema.exclusive_minimum else "greater than or equal to"
            errors.append(invalid(field_path, value, f"{path} in body should be {relation} {_number_text(minimum)}"))
        if maximum is not None and (value >= maximum if schema.exclusive_maximum else value > maximum):
            relation = "less than" if schema.exclusive_maximum else "less than or equal to"
            errors.append(invalid(field_path, value, f"{path} in body should be {relation} {_number_text(maximum)}"))

    def _check_list(self, value: list[Any], schema: Schema, path: str, old: Any, errors: list[FieldError]) -> None:
        if schema.items is not None:
            old_items = correlate_items(value, old, schema)
            for index, item in enumerate(value):
                errors += self.check(item, schema.items, f"{path}[{index}]", old_items[index])
        field_path = self._path(path)
        size = len(value)
        if schema.min_items is not None and size < schema.min_items:
            text = f"{path} in body should have at least {int(schema.min_items)} items"
            errors.append(invalid(field_path, size, text))
        if schema.max_items is not None and size > schema.max_items:
            errors.append(too_many(field_path, size, int(schema.max_items)))

    def _check_object(
        self, value: dict[str, Any], schema: Schema, path: str, old: Any, errors: list[FieldError]
    ) -> None:
        size = len(value)
        if schema.min_properties is not None and size < schema.min_properties:
            text = f"{path} in body should have at least {int(schema.min_properties)} properties"
            errors.append(invalid(self._path(path), size, text))
        if schema.max_properties is not None and size > schema.max_properties:
            errors.append(too_many(self._path(path), size, int(schema.max_properties)))
        old_fields = old if isinstance(old, dict) else {}
        if schema.additional is not None and schema.additional is not True:
            for name, item in value.items():
                if name in schema.properties:
                    continue
                if schema.additional is False:
                    errors.append(invalid(self._path(path), name, f"{path}.{name} in body is a forbidden property"))
                else:
                    errors += self.check(item, schema.additional, f"{path}.{name}", old_fields.get(name, ABSENT))
        for name, subschema in schema.properties.items():
            if name in value and type(value[name]) is not subschema.plain_type:
                inner = f"{path}.{name}" if path else name
                errors += self.check(value[name], subschema, inner, old_fields.get(name, ABSENT))
        for name in schema.required:
            if name not in value:
                errors.append(required(self._path(f"{path}.{name}")))

    # -- Alternatives

    def _check_composites(self, value: Any, schema: Schema, path: str, errors: list[FieldError]) -> None:
        """Checks allOf, anyOf, oneOf and not without ratcheting: an unchanged field would match every alternative."""
        if schema.any_of:
            self._check_alternatives(value, schema.any_of, path, errors, any_of=True)
        if schema.one_of:
            self._check_alternatives(value, schema.one_of, path, errors, any_of=False)
        if schema.all_of:
            results = [self.check(value, subschema, path, ABSENT) for subschema in schema.all_of]
            errors += chain(*results)
            if any(results):
                tail = ". None validated" if all(results) else ""
                errors.append(self._composite_error(f"{quote(path)} must validate all the schemas (allOf){tail}"))
        if schema.negated is not None and not self.check(value, schema.negated, path, ABSENT):
            errors.append(self._composite_error(f"{quote(path)} must not validate the schema (not)"))

    def _check_alternatives(
        self, value: Any, options: tuple[Schema, ...], path: str, errors: list[FieldError], *, any_of: bool
    ) -> None:
        """Checks oneOf, or with `any_of` anyOf."""
        results = [self.check(value, subschema, path, ABSENT) for subschema in options]
        passed = [result for result in results if not result]
        if len(passed) == 1 or (passed and any_of):
            return
        tail = f"Found {len(passed)} valid alternatives" if passed else "Found none valid"
        expected = "at least one schema (anyOf)" if any_of else f"one and only one schema (oneOf). {tail}"
        errors.append(self._composite_error(f"{quote(path)} must validate {expected}"))
        if not passed:
            scores = [_match_score(value, option) for option in options]
            errors += results[scores.index(max(scores))]


def _match_score(value: Any, schema: Schema) -> int:
    """Returns the number of checks that upstream counts for a value, by which it ranks failed alternatives.

    The alternatives of a structural schema have no types, so the score mostly grows with the fields they describe.
    """
    if value is None:
        return 1
    score = 4 + sum(_match_score(value, part) for part in schema.all_of)
    for options in (schema.any_of, schema.one_of):
        score += max((_match_score(value, option) for option in options), default=0)
    if type(value) is str:
        return score + (4 if schema.format else 1)
    if type(value) is dict:
        described = schema.properties.keys() & value.keys()
        return score + 1 + sum(_match_score(value[name], schema.properties[name]) for name in described)
    if type(value) is list and schema.items is not None:
        score += sum(_match_score(item, schema.items) for item in value)
    return score if type(value) is bool else score + 2


def is_unchanged(new: Any, old: Any, schema: Schema | None) -> bool:
    """Returns whether a value is unchanged for ratcheting; the order of items in a map list is ignored."""
    if json_equal(new, old):
        return True
    if schema is None or not schema.has_lists or type(new) is not type(old):
        return False
    if type(new) is dict:
        return new.keys() == old.keys() and all(is_unchanged(new[key], old[key], schema.child(key)) for key in new)
    if type(new) is not list or len(new) != len(old):
        return False
    pairs = zip(new, correlate_items(new, old, schema), strict=True)
    return all(is_unchanged(item, former, schema.items) for item, former in pairs)


def correlate_items(new: list[Any], old: Any, schema: Schema) -> list[Any]:
    """Returns the old counterpart of each list item, or ABSENT; only items of map lists can be correlated."""
    if schema.list_type != "map" or not schema.list_keys or not isinstance(old, list):
        return [ABSENT] * len(new)
    old_by_key = {_key(item, schema): item for item in reversed(old) if isinstance(item, dict)}  # the first one counts
    return [old_by_key.get(_key(item, schema), ABSENT) if isinstance(item, dict) else ABSENT for item in new]


def _key(item: dict[str, Any], schema: Schema) -> bytes:
    return sorted_json([item.get(name) for name in schema.list_keys])


def _range_error(value: float, schema: Schema, path: str) -> str:
    """The error if a number is out of its type's range."""
    kind = schema.types[0] if len(schema.types) == 1 else ""
    if kind == "integer":
        limit = 1 << 31 if schema.format == "int32" else 1 << 63
        if -limit <= value < limit and float(value).is_integer():
            return ""
    elif kind != "number" or schema.format != "float" or abs(value) <= _MAX_FLOAT32:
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


def _pattern_mismatch(pattern: str, text: str) -> str:
    """Returns "" if the text matches, otherwise the pattern for the error message."""
    from apimachinery.cel import regex
    from apimachinery.cel.errors import CelError

    try:
        return "" if regex.search(text, pattern) else pattern
    except CelError as error:
        return f"{pattern}, but pattern is invalid: {error}"
