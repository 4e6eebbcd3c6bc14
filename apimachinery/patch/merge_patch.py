"""JSON merge patch (RFC 7386)."""

from typing import Any

from apimachinery.errors import bad_request
from apimachinery.schema.json_body import BodySyntaxError, find_duplicate_fields, parse
from apimachinery.schema.nodes import json_type_name

BAD_PATCH = "Invalid JSON Patch"


def not_an_object_message(patch: Any) -> str:
    return f"json: cannot unmarshal {json_type_name(patch)} into Go value of type map[string]interface {{}}"


def parse_patch(data: bytes, prefix: str = "error decoding patch: ") -> tuple[Any, list[str]]:
    """The JSON value of a patch's body, and its duplicate fields. Raises StatusError 400, beginning with `prefix`."""
    try:
        patch = parse(data)
        return patch, find_duplicate_fields(data, patch)
    except BodySyntaxError as error:
        raise bad_request(f"{prefix}{error}") from None


def decode(data: bytes) -> tuple[dict[str, Any], list[str]]:
    """Parses a JSON merge patch; returns it and messages about duplicate fields.

    Raises StatusError 400 if it is not an object.
    """
    patch, repeated = parse_patch(data)
    if patch is None:
        raise bad_request(BAD_PATCH)
    if not isinstance(patch, dict):
        raise bad_request(f"error decoding patch: {not_an_object_message(patch)}")
    return patch, repeated


def apply(doc: Any, patch: Any) -> Any:
    """Applies a JSON merge patch (RFC 7386) and returns the result, which shares unchanged parts with `doc`."""
    if not isinstance(patch, dict):
        return patch
    merged = dict(doc) if isinstance(doc, dict) else {}
    for key, value in patch.items():
        if value is None:
            merged.pop(key, None)
        elif isinstance(value, dict):
            merged[key] = apply(merged.get(key), value)
        else:
            merged[key] = without_nulls(value) if isinstance(value, list) else value
    return merged


def without_nulls(value: Any) -> Any:
    """Returns a value from a JSON merge patch with the null members of its objects removed, also inside lists."""
    if isinstance(value, list):
        return [without_nulls(item) for item in value]
    return apply(None, value) if isinstance(value, dict) else value
