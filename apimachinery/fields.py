"""Field paths and field errors: tell what is wrong in an object, and where.

The texts are part of the API: kubectl prints them and clients match on them.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Any

from msgspec import Struct


class ErrorKind(StrEnum):
    """What is wrong with a field; the value travels as `reason` of a cause in `Status.details`."""

    NOT_FOUND = "FieldValueNotFound"
    REQUIRED = "FieldValueRequired"
    DUPLICATE = "FieldValueDuplicate"
    INVALID = "FieldValueInvalid"
    NOT_SUPPORTED = "FieldValueNotSupported"
    FORBIDDEN = "FieldValueForbidden"
    TOO_LONG = "FieldValueTooLong"
    TOO_MANY = "FieldValueTooMany"
    INTERNAL = "InternalError"
    TYPE_INVALID = "FieldValueTypeInvalid"


_TITLES = {
    ErrorKind.NOT_FOUND: "Not found",
    ErrorKind.REQUIRED: "Required value",
    ErrorKind.DUPLICATE: "Duplicate value",
    ErrorKind.INVALID: "Invalid value",
    ErrorKind.NOT_SUPPORTED: "Unsupported value",
    ErrorKind.FORBIDDEN: "Forbidden",
    ErrorKind.TOO_LONG: "Too long",
    ErrorKind.TOO_MANY: "Too many",
    ErrorKind.INTERNAL: "Internal error",
    ErrorKind.TYPE_INVALID: "Invalid value",
}
_WITHOUT_VALUE = frozenset({ErrorKind.REQUIRED, ErrorKind.FORBIDDEN, ErrorKind.TOO_LONG, ErrorKind.INTERNAL})
ESCAPES = {
    "\a": "\\a",
    "\b": "\\b",
    "\f": "\\f",
    "\n": "\\n",
    "\r": "\\r",
    "\t": "\\t",
    "\v": "\\v",
    '"': '\\"',
    "\\": "\\\\",
}


class _Omitted:
    """Marks a value that the message must not show, for instance an unknown count."""


OMITTED = _Omitted()


def quote(text: str) -> str:
    """The text in double quotes, as Go's %q prints it; clients compare messages byte by byte."""
    if text.isascii() and text.isprintable() and '"' not in text and "\\" not in text:
        return f'"{text}"'
    out = []
    for char in text:
        code = ord(char)
        if char in ESCAPES:
            out.append(ESCAPES[char])
        elif char.isprintable():
            out.append(char)
        elif code < 0x80:
            out.append(f"\\x{code:02x}")
        elif code < 0x10000:
            out.append(f"\\u{code:04x}")
        else:
            out.append(f"\\U{code:08x}")
    return f'"{"".join(out)}"'


def to_json(value: Any, sort_keys: bool = False) -> str:
    """Compact JSON as Go writes it, with `<`, `>` and `&` escaped; `sort_keys` sorts maps by their keys."""
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"), default=str, sort_keys=sort_keys)
    return text.replace("<", "\\u003c").replace(">", "\\u003e").replace("&", "\\u0026")


class Path:
    """A field path such as `spec.containers[0].name`; immutable and cheap to extend."""

    __slots__ = ("_text",)

    def __init__(self, *names: str) -> None:
        self._text = ".".join(names)

    @classmethod
    def _of(cls, text: str) -> Path:
        path = cls.__new__(cls)
        path._text = text
        return path

    def child(self, *names: str) -> Path:
        tail = ".".join(names)
        return Path._of(f"{self._text}.{tail}" if self._text else tail)

    def index(self, index: int) -> Path:
        return Path._of(f"{self._text}[{index}]")

    def key(self, key: str) -> Path:
        return Path._of(f"{self._text}[{key}]")

    def items(self, values: Any) -> Iterator[tuple[Path, Any]]:
        """Yields (path, item) for each item of the list or map at this path; nothing for None."""
        if isinstance(values, dict):
            return ((self.key(key), item) for key, item in values.items())
        return ((self.index(index), item) for index, item in enumerate(values or ()))

    def each(self, obj: Mapping[str, Any], field: str) -> Iterator[tuple[Path, Any]]:
        """Yields (path, item) for each item of the list or map `obj[field]`, where `obj` is at this path."""
        return self.child(field).items(values) if (values := obj.get(field)) else iter(())

    def __str__(self) -> str:
        return self._text or "<nil>"

    def __repr__(self) -> str:
        return f"Path({self._text!r})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Path) and other._text == self._text

    def __hash__(self) -> int:
        return hash(self._text)


SPEC, STATUS, TEMPLATE = Path("spec"), Path("status"), Path("spec", "template")


class FieldError(Struct, frozen=True):
    """One error about one field; `str()` is the text that users read."""

    kind: ErrorKind
    path: str
    value: Any = OMITTED
    detail: str = ""
    #: Validation ratcheting: the stored value predates the rule, so the write succeeds with a warning.
    tolerated: bool = False

    def body(self) -> str:
        """The text without the field's name, as in `Status.details.causes[].message`."""
        text = _TITLES[self.kind]
        if self.kind not in _WITHOUT_VALUE and self.value is not OMITTED:
            text += f": {quote(self.value) if isinstance(self.value, str) else to_json(self.value)}"
        if self.detail:
            text += f": {self.detail}"
        return text

    def cause(self) -> dict[str, str]:
        cause = {"reason": self.kind.value, "message": self.body()}
        if self.path:
            cause["field"] = self.path
        return cause

    def __str__(self) -> str:
        return f"{self.path}: {self.body()}"


#: The return type of validators: a list or a generator.
Errors = Iterable[FieldError]
#: The same for warnings, which begin with the path of a field.
Warnings = Iterable[str]


def aggregate(errors: Iterable[object]) -> str:
    """Joins several errors into one text, without duplicates."""
    texts = list(dict.fromkeys(str(error) for error in errors))
    return texts[0] if len(texts) == 1 else f"[{', '.join(texts)}]"


def required(path: Path, detail: str = "") -> FieldError:
    return FieldError(ErrorKind.REQUIRED, str(path), "", detail)


def invalid(path: Path, value: Any, detail: str = "") -> FieldError:
    return FieldError(ErrorKind.INVALID, str(path), value, detail)


def type_invalid(path: Path, value: Any, detail: str = "") -> FieldError:
    return FieldError(ErrorKind.TYPE_INVALID, str(path), value, detail)


def not_supported(path: Path, value: Any, supported: Sequence[str] = ()) -> FieldError:
    """Returns an "Unsupported value" error that lists `supported` in the given order."""
    detail = f"supported values: {', '.join(quote(str(item)) for item in supported)}" if supported else ""
    return FieldError(ErrorKind.NOT_SUPPORTED, str(path), value, detail)


def validate_one_of(path: Path, value: Any, supported: Sequence[str]) -> Errors:
    return [] if value in supported else [not_supported(path, value, supported)]


def duplicate(path: Path, value: Any, detail: str = "") -> FieldError:
    return FieldError(ErrorKind.DUPLICATE, str(path), value, detail)


def validate_unique(path: Path, value: Any, seen: set[Any]) -> Errors:
    """Yields a "Duplicate value" error if the value is in `seen`, then adds it to `seen`."""
    if value in seen:
        yield duplicate(path, value)
    seen.add(value)


def not_found(path: Path, value: Any, detail: str = "") -> FieldError:
    return FieldError(ErrorKind.NOT_FOUND, str(path), value, detail)


def forbidden(path: Path, detail: str = "") -> FieldError:
    return FieldError(ErrorKind.FORBIDDEN, str(path), "", detail)


def too_long(path: Path, value: Any, limit: int) -> FieldError:
    """Returns a "Too long" error for a limit in bytes; the message omits the value."""
    text = f"may not be more than {limit} byte{'' if limit == 1 else 's'}" if limit >= 0 else "value is too long"
    return FieldError(ErrorKind.TOO_LONG, str(path), OMITTED, text)


def too_many(path: Path, actual: int, limit: int) -> FieldError:
    """Returns a "Too many" error; a negative `actual` means that the count is unknown."""
    detail = f"must have at most {limit} item{'' if limit == 1 else 's'}" if limit >= 0 else "has too many items"
    return FieldError(ErrorKind.TOO_MANY, str(path), actual if actual >= 0 else OMITTED, detail)


def internal(path: Path, detail: object) -> FieldError:
    return FieldError(ErrorKind.INTERNAL, str(path), OMITTED, str(detail))
