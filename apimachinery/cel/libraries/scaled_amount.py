"""The representation of quantities in CEL.

Upstream stores most quantities as an int64 with a power of ten, and all others as decimals of any length. `isInteger`
and `asInteger` look at this form: "1k" is an integer, but "1000m" and "1.0" are not, and "100Ti" is too long for the
int64 form.
"""

from __future__ import annotations

import re
from typing import NamedTuple

from apimachinery.integers import MAX_INT64, fits_int64
from apimachinery.quantity import Quantity

_SHAPE = re.compile(r"([+-]?)0*([0-9]*)(?:\.([0-9]*))?(.*)")
_BINARY = {"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40, "Pi": 50, "Ei": 60}
_DECIMAL = {"n": -9, "u": -6, "m": -3, "": 0, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_DIGITS, _BINARY_DIGITS, _NANO = 18, 15, -9


class ScaledAmount(NamedTuple):
    """A resource quantity as CEL represents it: `value` times ten to the power of `scale`."""

    value: int
    scale: int
    is_int64: bool

    def plus(self, other: ScaledAmount) -> ScaledAmount:
        """Returns the sum of two quantities.

        It has `is_int64` set if both operands do and the result fits into an int64.
        """
        both = self.is_int64 and other.is_int64
        if both and (self.value == 0 or other.value == 0):
            return self if other.value == 0 else other
        scale = min(self.scale, other.scale)
        left, right = self._value_at(scale), other._value_at(scale)
        return ScaledAmount(
            left + right, scale, both and fits_int64(left) and fits_int64(right) and fits_int64(left + right)
        )

    def minus(self, other: ScaledAmount) -> ScaledAmount:
        return self.plus(other._replace(value=-other.value))

    def compare(self, other: ScaledAmount) -> int:
        """Returns -1, 0 or 1 if this is less than, equal to or greater than the other."""
        scale = min(self.scale, other.scale)
        left, right = self._value_at(scale), other._value_at(scale)
        return (left > right) - (left < right)

    def integer(self) -> int | None:
        """Returns the quantity as an int64, or None if it overflows or is not stored as an integer (such as
        "1000m").
        """
        if not self.is_int64 or self.scale < 0:
            return None
        value = self._value_at(0)
        return value if fits_int64(value) else None

    def __float__(self) -> float:
        return float(str(self.value)) * float(f"1e{self.scale}")  # by text, so that an overflow gives infinity

    def _value_at(self, scale: int) -> int:
        """Returns the value at a scale that is not greater than its own."""
        return int(self.value * 10 ** (self.scale - scale))


def parse_amount(text: str) -> ScaledAmount:
    """Parses a quantity. Raises ValueError with upstream's message."""
    nano = Quantity.parse(text).nano_value()
    compact = _parse_int64_form(text)
    if compact is not None:
        return compact
    if text.endswith("i") and abs(nano) == MAX_INT64 * 10**9:  # the largest value that binary suffixes can produce
        return ScaledAmount(MAX_INT64 if nano > 0 else -MAX_INT64, 0, False)
    return ScaledAmount(nano, _NANO, False)


def _parse_int64_form(text: str) -> ScaledAmount | None:
    """Returns None if the text has too many digits, or is finer than a billionth."""
    match = _SHAPE.fullmatch(text)
    if match is None:
        return None
    sign, whole, fraction, suffix = match[1], match[2] or "0", match[3] or "", match[4]
    scale, factor, spare_digits = 0, 1, _DIGITS - len(whole) - len(fraction)
    if suffix in _BINARY:
        exponent = _BINARY[suffix]
        factor, spare_digits = 1 << exponent, _BINARY_DIGITS - len(whole) - exponent * 3 // 10 - 1
        if fraction:
            return None
    else:
        scale = (_DECIMAL[suffix] if suffix in _DECIMAL else int(suffix[1:])) - len(fraction)
    value = int(whole + fraction) * factor
    if spare_digits < 0 or scale < _NANO or not fits_int64(value):
        return None
    return ScaledAmount(-value if sign == "-" else value, scale, True)
