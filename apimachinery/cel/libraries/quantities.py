"""Resource quantities and semantic versions."""

import operator
import re
from collections.abc import Callable
from dataclasses import dataclass
from fractions import Fraction
from functools import partial
from typing import Any, ClassVar

from apimachinery.cel import types
from apimachinery.cel.errors import CelError
from apimachinery.cel.libraries.scaled_amount import ScaledAmount, parse_amount
from apimachinery.cel.libraries.standard import can_parse, compare, first_arg_cost
from apimachinery.cel.library import Library
from apimachinery.cel.types import Type
from apimachinery.cel.values import Opaque
from apimachinery.integers import UINT64_LIMIT

QUANTITY_TYPE, SEMVER_TYPE = types.struct("kubernetes.Quantity"), types.struct("kubernetes.Semver")
QUANTITIES = Library({"Quantity": QUANTITY_TYPE, "Semver": SEMVER_TYPE})


@dataclass(frozen=True, slots=True)
class Quantity(Opaque):
    """A resource quantity as a CEL value; equality compares values, not notations."""

    cel_type: ClassVar[Type] = QUANTITY_TYPE
    amount: ScaledAmount

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Quantity) and self.amount.compare(other.amount) == 0

    def __hash__(self) -> int:
        return hash(self.amount.value * Fraction(10) ** self.amount.scale)

    def is_integer(self) -> bool:
        return self.amount.integer() is not None

    def as_integer(self) -> int:
        if (value := self.amount.integer()) is None:
            raise CelError("cannot convert value to integer")
        return value


def parse_quantity(text: str) -> Quantity:
    try:
        return Quantity(parse_amount(text))
    except ValueError as error:
        raise CelError(str(error)) from None


def _register_quantity_functions() -> None:
    lib = QUANTITIES
    lib.function("quantity(string) -> Quantity", "string_to_quantity", first_arg_cost)(parse_quantity)
    lib.function("isQuantity(string) -> bool", "is_quantity_string", first_arg_cost)(
        lambda text: can_parse(parse_quantity, text)
    )
    # Upstream declares this one as a function by mistake, so expressions must call it like one.
    lib.function("sign(Quantity) -> int", "quantity_sign")(lambda quantity: compare(quantity.amount.value, 0))
    _register_comparisons("Quantity", lambda left, right: left.amount.compare(right.amount))
    lib.method("asApproximateFloat(Quantity) -> double", "quantity_get_float")(lambda quantity: float(quantity.amount))
    lib.method("asInteger(Quantity) -> int", "quantity_get_int")(Quantity.as_integer)
    lib.method("isInteger(Quantity) -> bool", "quantity_is_integer")(Quantity.is_integer)
    for name, run in (("add", ScaledAmount.plus), ("sub", ScaledAmount.minus)):
        lib.method(f"{name}(Quantity, Quantity) -> Quantity", f"quantity_{name}")(partial(_sum, run))
        lib.method(f"{name}(Quantity, int) -> Quantity", f"quantity_{name}_int")(partial(_sum, run))


def _sum(
    operation: Callable[[ScaledAmount, ScaledAmount], ScaledAmount], left: Quantity, operand: Quantity | int
) -> Quantity:
    right = operand.amount if isinstance(operand, Quantity) else ScaledAmount(operand, 0, is_int64=True)
    return Quantity(operation(left.amount, right))


def _register_comparisons(kind: str, order: Callable[[Any, Any], int]) -> None:
    for name, result, overload_id, run in (
        ("isGreaterThan", "bool", "is_greater_than", lambda left, right: order(left, right) > 0),
        ("isLessThan", "bool", "is_less_than", lambda left, right: order(left, right) < 0),
        ("compareTo", "int", "compare_to", order),
    ):
        QUANTITIES.method(f"{name}({kind}, {kind}) -> {result}", f"{kind.lower()}_{overload_id}")(run)


@dataclass(frozen=True, slots=True)
class Semver(Opaque):
    """A semantic version; build metadata does not count in comparisons."""

    cel_type: ClassVar[Type] = SEMVER_TYPE
    major: int
    minor: int
    patch: int
    pre: tuple[str, ...]

    def key(self) -> tuple[object, ...]:
        """Returns the sort key of SemVer precedence: pre-releases before their release, numeric identifiers before
        others.
        """
        words = tuple((0, int(part), "") if part.isdigit() else (1, 0, part) for part in self.pre)
        return self.major, self.minor, self.patch, not self.pre, words


_PARTS = ("major", "minor", "patch")
_IDENTIFIERS = re.compile(r"[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*")


def parse_semver(text: str) -> Semver:
    """Parses a semantic version (semver.org). Raises CelError with upstream's message."""
    if not text:
        raise CelError("Version string empty")
    parts = text.split(".", 2)
    if len(parts) != 3:
        raise CelError("No Major.Minor.Patch elements found")
    rest, _, build = parts[2].partition("+")
    patch, dash, pre = rest.partition("-")
    major, minor, last = (
        _parse_version_number(part, label) for part, label in zip((*parts[:2], patch), _PARTS, strict=True)
    )
    for identifiers, present, label in ((pre, dash, "PreRelease"), (build, "+" in parts[2], "Build meta data")):
        if present and not _IDENTIFIERS.fullmatch(identifiers):
            raise CelError(
                f"{label} is empty"
                if not identifiers
                else f'Invalid character(s) found in {label.lower()} "{identifiers}"'
            )
    words = tuple(pre.split(".")) if dash else ()
    for word in words:
        if word.isdigit() and len(word) > 1 and word[0] == "0":
            raise CelError(f'Numeric PreRelease version must not contain leading zeroes "{word}"')
    return Semver(major, minor, last, words)


def _parse_version_number(text: str, label: str) -> int:
    if not text:
        raise CelError('strconv.ParseUint: parsing "": invalid syntax')
    if not (text.isascii() and text.isdigit()) or len(text) > 20:
        raise CelError(f'Invalid character(s) found in {label} number "{text}"')
    if len(text) > 1 and text[0] == "0":
        raise CelError(f'{label.capitalize()} number must not contain leading zeroes "{text}"')
    value = int(text)
    if value >= UINT64_LIMIT:
        raise CelError(f'strconv.ParseUint: parsing "{text}": value out of range')
    return value


def normalize_semver(text: str) -> str:
    """Normalizes a version: strips a leading v and leading zeros, and adds missing minor and patch numbers."""
    parts = text.removeprefix("v").split(".", 2)
    for index, part in enumerate(parts):
        if len(part) > 1:
            part = part.lstrip("0")
            parts[index] = part if part[:1].isdigit() else f"0{part}"
    if len(parts) < 3:
        if "+" in parts[-1] or "-" in parts[-1]:
            raise CelError("short version cannot contain PreRelease/Build meta data")
        parts += ["0"] * (3 - len(parts))
    return ".".join(parts)


def _semver(text: str, tolerant: bool = False) -> Semver:
    return parse_semver(normalize_semver(text) if tolerant else text)


def _register_semver_functions() -> None:
    lib = QUANTITIES
    for params, overload_id in (("string", "string"), ("string, bool", "string_bool")):
        lib.function(f"semver({params}) -> Semver", f"{overload_id}_to_semver", first_arg_cost)(_semver)
        lib.function(f"isSemver({params}) -> bool", f"is_semver_{overload_id}", first_arg_cost)(
            lambda *args: can_parse(_semver, *args)
        )
    for part in _PARTS:
        lib.method(f"{part}(Semver) -> int", f"semver_{part}")(operator.attrgetter(part))
    _register_comparisons("Semver", lambda left, right: compare(left.key(), right.key()))


_register_quantity_functions()
_register_semver_functions()
