"""CEL's printf-style `string.format(list)`."""

import math
import re
from collections.abc import Mapping
from itertools import count
from typing import Any

from apimachinery.cel.errors import CelError
from apimachinery.cel.time_values import Duration, Timestamp
from apimachinery.cel.types import Type
from apimachinery.cel.values import UInt, type_name
from apimachinery.fields import quote

_CLAUSE = re.compile(r"%(?:\.(\d*))?(.)?", re.DOTALL)
_MAX_PRECISION = 1000
_ERROR_PREFIX = "error during formatting: "


def format_string(text: str, args: list[Any]) -> str:
    """Substitutes `args` into a format string. Raises CelError for an invalid clause or a mismatched argument."""
    indexes = count()

    def fill(clause: re.Match[str]) -> str:
        if clause[0] == "%%":
            return "%"
        if clause[0] == "%":
            raise CelError("unexpected end of string")
        if (index := next(indexes)) >= len(args):
            raise CelError(f"index {index} out of range")
        return _format_clause(clause[2] or "", clause[1], args[index])

    return _CLAUSE.sub(fill, text)


def _format_clause(verb: str, digits: str | None, value: Any) -> str:
    if not verb:
        raise CelError("could not parse formatting clause: error while parsing precision: "
                       "could not find end of precision specifier")  # fmt: skip
    if verb in {"f", "e"}:
        precision = int(digits[:9]) if digits else 6
        return _format_double(verb, min(precision, _MAX_PRECISION), value)
    if verb == "s":
        return _format_value(value)
    if verb in {"d", "o"}:
        if not _is_integer(value):
            raise _clause_error("decimal" if verb == "d" else "octal", "integers", value)
        return format(int(value), verb)
    if verb == "b":
        if not isinstance(value, int):
            raise CelError(
                f"{_ERROR_PREFIX}only integers and bools can be formatted as binary, was given {type_name(value)}"
            )
        return format(int(value), "b")
    if verb in {"x", "X"}:
        return _format_hex(value) if verb == "x" else _format_hex(value).upper()
    raise CelError(f'could not parse formatting clause: unrecognized formatting clause "{verb}"')


def _clause_error(clause: str, allowed_types: str, value: Any) -> CelError:
    return CelError(f"{_ERROR_PREFIX}{clause} clause can only be used on {allowed_types}, was given {type_name(value)}")


def _is_integer(value: Any) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def _format_hex(value: Any) -> str:
    if isinstance(value, str):
        return value.encode().hex()
    if isinstance(value, bytes):
        return value.hex()
    if not _is_integer(value):
        message = "only integers, byte buffers, and strings can be formatted as hex"
        raise CelError(f"{_ERROR_PREFIX}{message}, was given {type_name(value)}")
    return format(int(value), "x")


def _format_double(verb: str, precision: int, value: Any) -> str:
    if value in ("NaN", "Infinity", "-Infinity"):
        value = float(value)
    if not isinstance(value, float):
        name = "fixed-point" if verb == "f" else "scientific"
        raise _clause_error(name, "doubles", value)
    if value != value:
        return "NaN"
    if math.isinf(value):
        return "∞" if value > 0 else "-∞"
    if verb == "f":
        return f"{value:,.{precision}f}"
    mantissa, _, power = f"{value:.{precision}e}".partition("e")
    digits = str(abs(int(power))).rjust(2, "0").translate(_SUPERSCRIPT)
    return f"{mantissa}×10{'⁻' if power.startswith('-') else ''}{digits}"


_SUPERSCRIPT = str.maketrans("0123456789", "⁰¹²³⁴⁵⁶⁷⁸⁹")


def _format_value(value: Any) -> str:
    from apimachinery.cel.libraries.standard import to_string

    if value is None:
        return "null"
    if isinstance(value, list):
        return f"[{', '.join(map(_format_nested, value))}]"
    if isinstance(value, Mapping):
        pairs = []
        for key, each in value.items():
            if not isinstance(key, str | bool | int | UInt):
                raise CelError(f"{_ERROR_PREFIX}no formatting function for map key of type {type_name(key)}")
            pairs.append((_format_nested(key), _format_nested(each)))
        return f"{{{', '.join(f'{key}:{each}' for key, each in sorted(pairs))}}}"
    if isinstance(value, Type):
        return value.name
    if isinstance(value, str | bytes | bool | int | float | Timestamp | Duration):
        return to_string(value)
    allowed_types = "strings, bools, bytes, ints, doubles, maps, lists, types, durations, and timestamps"
    raise _clause_error("string", allowed_types, value)


def _format_nested(value: Any) -> str:
    """Formats a value within a list or a map."""
    if isinstance(value, str):
        return quote(value)
    if isinstance(value, bytes):
        return f"b{quote(value.decode(errors='replace'))}"
    if isinstance(value, Timestamp):
        return f'timestamp("{value}")'
    if isinstance(value, Duration):
        return f'duration("{value}")'
    if isinstance(value, float):
        if value != value or math.isinf(value):
            return '"NaN"' if value != value else f'"{"+" if value > 0 else "-"}Inf"'
        return f"{value:.6f}"
    return _format_value(value)
