"""Removes fields that the schema does not have, and adds its defaults."""

import math
from contextlib import suppress
from typing import Any

from apimachinery.decode import decode_metadata
from apimachinery.fields import to_json
from apimachinery.schema.nodes import DecodeError, DecodeReport, LinkedPath, render
from kinds.custom.schema import META_FIELDS, Schema, copied

#: Larger integers do not fit into 64 bits, and could not be encoded.
_LONGEST = 1 << 63


def pruned(value: Any, schema: Schema | None, findings: DecodeReport | None, root: bool = False) -> Any:
    """Returns a copy without unknown fields, whose paths go to `findings`, and without non-nullable nulls.

    In a server-side apply a null means that the field must be absent, so it stays, and validation rejects it.

    At the root and in embedded resources, kind, apiVersion and metadata are known fields. Raises DecodeError for
    invalid metadata of an embedded resource; without `findings` (stored objects), invalid fields are dropped.
    """
    walk = _Walk(findings is not None and findings.partial, is_stored=findings is None)
    result = walk.value(value, schema, None, root)
    if findings is not None:
        findings.unknown += [f'unknown field "{place}"' for place in sorted(walk.unknown)] + walk.nested.unknown
    return result


class _Walk:
    def __init__(self, keeps_nulls: bool, is_stored: bool) -> None:
        self._keeps_nulls, self._is_stored = keeps_nulls, is_stored
        self.unknown: list[str] = []
        self.nested = DecodeReport()

    def value(
        self, value: Any, schema: Schema | None, place: LinkedPath, resource: bool = False, free: bool = False
    ) -> Any:
        """Returns a pruned copy. Items of a list inherit `preserve_unknown` from it."""
        kind = type(value)
        if kind is not dict and kind is not list:
            return _number(value, place) if kind is float or kind is int else value
        if schema is not None:
            free = free or schema.preserve
            resource = resource or schema.embedded
        if kind is dict:
            return self._object(value, schema, place, resource, free)
        items = schema.items if schema is not None else None
        if items is None and free:
            return self._kept(value, place)
        return [self.value(item, items, (place, index), free=free) for index, item in enumerate(value)]

    def _kept(self, value: Any, place: LinkedPath) -> Any:
        """A copy of a value without a schema."""
        kind = type(value)
        if kind is dict:
            return {name: self._kept(item, (place, name)) for name, item in value.items()}
        if kind is list:
            return [self._kept(item, (place, index)) for index, item in enumerate(value)]
        return _number(value, place) if kind is float or kind is int else value

    def _object(
        self, value: dict[str, Any], schema: Schema | None, place: LinkedPath, resource: bool, free: bool
    ) -> dict[str, Any]:
        result: dict[str, Any] = {}
        for name, item in value.items():
            if resource and name in META_FIELDS:
                try:
                    result[name] = self._meta(name, item, place)
                except DecodeError:
                    if not self._is_stored:
                        raise
                    for field, part in item.items() if name == "metadata" and isinstance(item, dict) else ():
                        with suppress(DecodeError):
                            result.setdefault(name, {}).update(self._meta(name, {field: part}, place))
                continue
            if schema is not None and (known := schema.properties.get(name, schema.additional)) is not None:
                if type(item) is str:
                    result[name] = item
                elif isinstance(known, bool):
                    result[name] = self.value(item, None, (place, name))
                # Without a type, no rule looks at null.
                elif item is not None or known.nullable or known.has_default or (self._keeps_nulls and known.types):
                    result[name] = self.value(item, known, (place, name))
            elif schema is not None and free:
                result[name] = self._kept(item, (place, name))
            elif place is not None or name not in META_FIELDS:
                self.unknown.append(render((place, name)))
        return result

    def _meta(self, name: str, item: Any, place: LinkedPath) -> Any:
        if place is None:  # the object's own metadata, which is decoded elsewhere
            return item
        if name != "metadata":
            if not isinstance(item, str):
                raise DecodeError(f"{render((place, name))}: Invalid value: {item!r}: must be a string")
            return item
        try:
            return decode_metadata(item or {}, (place, name), self.nested)
        except DecodeError as error:
            here = render((place, name))
            wrong = str(error).replace(f"{here}.", "")  # it is named once, before the value
            raise DecodeError(f"{here}: Invalid value: {to_json(item, in_order=True)}: {wrong}") from None


def _number(value: float, place: LinkedPath) -> float:
    """Numbers have 64 bits: larger integers lose precision, and infinite values are rejected.

    2.0 becomes 2, since clients decode it to an integer.
    """
    if isinstance(value, int) and not -(1 << 63) <= value < 1 << 64:
        value = float(value) if value.bit_length() < 1024 else math.inf
    if not math.isfinite(value):
        raise DecodeError(f"json: cannot unmarshal number into Go struct field {render(place)} of type float64")
    return int(value) if isinstance(value, float) and value.is_integer() and abs(value) < _LONGEST else value


def fill(value: Any, schema: Schema | None) -> None:
    """Adds defaults in place: for absent fields, and for null if null is not allowed."""
    if schema is None or not schema.fills:
        return
    if type(value) is dict:
        for name, one in schema.properties.items():
            if one.has_default and (name not in value or (value[name] is None and not one.nullable)):
                value[name] = copied(one.default)
        for name, item in value.items():
            known = schema.child(name)
            if item is None and known is not None and known.has_default and not known.nullable:
                value[name] = item = copied(known.default)
            if type(item) in (dict, list):
                fill(item, known)
    elif type(value) is list and schema.items is not None:
        items = schema.items
        for index, item in enumerate(value):
            if item is None and items.has_default and not items.nullable:
                value[index] = copied(items.default)
            if type(value[index]) in (dict, list):
                fill(value[index], items)


def prune_defaults(schema: Schema) -> None:
    """Removes fields from defaults that pruning would remove from an object, which leaves metadata as it is."""
    if schema.has_default:
        schema.default = pruned(schema.default, schema, DecodeReport())
    metadata = schema.properties.get("metadata") if schema.embedded else None
    for one in schema.below():
        if one is not metadata:
            prune_defaults(one)
