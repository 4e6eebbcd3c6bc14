"""Checks the types of a patched object again, since a patch can write any value to any place."""

from collections.abc import Callable
from typing import Any

from apimachinery import errors, fields
from apimachinery.decode import Decoded, HasGroupVersionKind, typed
from apimachinery.fields import Path
from apimachinery.schema.nodes import DecodeError, TypeMismatchError

#: Go's kind names: the expected one by the first two characters of the Go type, the actual one by Python type.
_NEEDED = {"ma": "map", "[]": "slice"}
_GIVEN = {str: "string", bool: "bool", int: "int64", float: "float64", list: "slice", dict: "map"}


def retyped(
    info: HasGroupVersionKind, patched: Any, shown: Callable[[], object], before: Any = None, strategic: bool = False
) -> Decoded:
    """Decodes a patched object against its schema and drops unknown fields.

    Raises StatusError 422 that quotes `bad_value()`. Parts shared with the object `before` the patch are not checked
    again. Upstream converts the result of a `strategic` patch without JSON, so its messages differ.
    """
    try:
        return typed(info, patched, known=before or {})
    except DecodeError as error:
        cause, message = error.__cause__, str(error)
        if strategic and isinstance(cause, TypeMismatchError) and cause.go_type[:2] in _NEEDED:
            message = f"cannot restore {_NEEDED[cause.go_type[:2]]} from {_GIVEN[type(cause.value)]}: {message}"
        raise invalid_patch_error(shown(), message) from None


def invalid_patch_error(shown: object, cause: object) -> errors.StatusError:
    """Returns the 422 error for a patch whose result is not a valid object of the kind."""
    text = shown if isinstance(shown, str) else fields.to_json(shown)
    return errors.invalid("", "", "", [fields.invalid(Path("patch"), text, str(cause))])
