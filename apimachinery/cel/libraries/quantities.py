"""Resource quantities and semantic versions."""

import math
import operator
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, ClassVar

from apimachinery.cel import types
from apimachinery.cel.errors import CelError
from apimachinery.cel.libraries.standard import can_parse, compare, first_arg_cost
from apimachinery.cel.library import Library
from apimachinery.cel.types import Type
from apimachinery.cel.values import Opaque
from apimachinery.fields import quote
from apimachinery.integers import fits_int64
from apimachinery.quantity import Quantity as Amount
from apimachinery.quantity import scale_of

QUANTITY_TYPE, SEMVER_TYPE = types.struct("kubernetes.Quantity"), types.struct("kubernetes.Semver")
QUANTITIES = Library({"Quantity": QUANTITY_TYPE, "Semver": SEMVER_TYPE})


@dataclass(frozen=True, slots=True)
class Quantity(Opaque):
    """A resource quantity as a CEL value; equality compares values, not notations."""

    cel_type: ClassVar[Type] = QUANTITY_TYPE
    amount: Amount
    #: See `scale_of`. Upstream never treats a quantity with a fractional scale as an integer, not even `1000m`.
    scale: float = field(default=0, compare=False)

    def is_integer(self) -> bool:
        return self.scale >= 0 and fits_int64(self.amount.value())

    def as_integer(self) -> int:
        if not self.is_integer():
            raise CelError("cannot convert value to integer")
        return self.amount.value()


def parse_quantity(text: str) -> Quantity:
    try:
        return Quantity(Amount.parse(text), scale_of(text))
    except ValueError as error:
        raise CelError(str(error)) from None


def _register_quantity_functions() -> None:
    lib = QUANTITIES
    lib.function("quantity(string) -> Quantity", "string_to_quantity", first_arg_cost)(parse_quantity)
    lib.function("isQuantity(string) -> bool", "is_quantity_string", first_arg_cost)(
        lambda text: can_parse(parse_quantity, text)
    )
    # Upstream declares this one as a function by mistake, so expressions must call it like one.
    lib.function("sign(Quantity) -> int", "quantity_sign")(lambda quantity: quantity.amount.sign)
    _register_comparisons("Quantity", lambda left, right: compare(left.amount, right.amount))
    lib.method("asApproximateFloat(Quantity) -> double", "quantity_get_float")(lambda quantity: float(quantity.amount))
    lib.method("asInteger(Quantity) -> int", "quantity_get_int")(Quantity.as_integer)
    lib.method("isInteger(Quantity) -> bool", "quantity_is_integer")(Quantity.is_integer)
    for name, run in (("add", operator.add), ("sub", operator.sub)):
        lib.method(f"{name}(Quantity, Quantity) -> Quantity", f"quantity_{name}")(partial(_sum, run))
        lib.method(f"{name}(Quantity, int) -> Quantity", f"quantity_{name}_int")(partial(_sum, run))


def _sum(operation: Callable[[Amount, Amount], Amount], left: Quantity, operand: Quantity | int) -> Quantity:
    """Adds or subtracts quantities. The result has the finer scale of the two; a zero's scale is ignored."""
    right = operand if isinstance(operand, Quantity) else Quantity(Amount.of(operand))
    scales = (each.scale for each in (left, right) if each.amount or each.scale == -math.inf)
    return Quantity(operation(left.amount, right.amount), min(scales, default=left.scale))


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
        """Sort key: a release comes after its pre-releases, and numbers before words."""
        words = tuple((0, int(part), "") if part.isdigit() else (1, 0, part) for part in self.pre)
        return self.major, self.minor, self.patch, not self.pre, words


#: The longest number of a version: Kubernetes keeps them in 64 bits.
_MAX_DIGITS = 19
_PARTS = ("major", "minor", "patch")
_NUMBER, _WORD = "(?:0|[1-9][0-9]*)", "[0-9A-Za-z-]+"
#: https://semver.org: a number in a pre-release has no leading zeros, either.
_VERSION = re.compile(
    rf"({_NUMBER})\.({_NUMBER})\.({_NUMBER})"
    rf"(?:-((?!0[0-9]+(?:[.+]|$)){_WORD}(?:\.(?!0[0-9]+(?:[.+]|$)){_WORD})*))?(?:\+{_WORD}(?:\.{_WORD})*)?"
)


def parse_semver(text: str) -> Semver:
    """Parses a semantic version (semver.org). Raises CelError."""
    match = _VERSION.fullmatch(text)
    if match is None or max(map(len, match.groups()[:3])) > _MAX_DIGITS:
        raise CelError(f"{quote(text)} is not a semantic version such as 1.2.3-alpha.1+build")
    return Semver(int(match[1]), int(match[2]), int(match[3]), tuple(match[4].split(".")) if match[4] else ())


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
