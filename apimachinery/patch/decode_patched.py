"""Checks the types of a patched object again, since a patch can write any value to any place."""

from collections.abc import Callable
from typing import Any

from apimachinery import errors, fields
from apimachinery.decode import DecodedObject, HasGroupVersionKind, decode_typed
from apimachinery.fields import Path
from apimachinery.schema.nodes import DecodeError, TypeMismatchError

#: Go's kind names: the expected one by the first two characters of the Go type, the actual one by Python type.
_EXPECTED_KINDS = {"ma": "map", "[]": "slice"}
_ACTUAL_KINDS = {str: "string", bool: "bool", int: "int64", float: "float64", list: "slice", dict: "map"}


def decode_patched_object(
    info: HasGroupVersionKind,
    patched: Any,
    bad_value: Callable[[], object],
    before: Any = None,
    strategic: bool = False,
    source: bytes = b"",
) -> DecodedObject:
    """Decodes a patched object against its schema and drops unknown fields.

    Raises StatusError 422 that quotes `bad_value()`. Parts shared with the object `before` the patch are not checked
    again. Upstream converts the result of a `strategic` patch without JSON, so its messages differ.
    """
    try:
        return decode_typed(info, patched, known=before or {}, source=source)
    except DecodeError as error:
        cause, message = error.__cause__, str(error)
        if strategic and isinstance(cause, TypeMismatchError) and cause.go_type[:2] in _EXPECTED_KINDS:
            message = (
                f"cannot restore {_EXPECTED_KINDS[cause.go_type[:2]]} from {_ACTUAL_KINDS[type(cause.value)]}: "
                f"{message}"
            )
        raise invalid_patch_error(bad_value(), message) from None


def invalid_patch_error(bad_value: object, cause: object) -> errors.StatusError:
    """Returns the 422 error for a patch whose result is not a valid object of the kind."""
    text = bad_value if isinstance(bad_value, str) else fields.to_json(bad_value)
    return errors.invalid("", "", "", [fields.invalid(Path("patch"), text, str(cause))])
