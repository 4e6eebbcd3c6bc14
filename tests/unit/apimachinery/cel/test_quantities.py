"""Quantities in expressions."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.cel.environment import Budget, Environment
from apimachinery.cel.errors import CelError


def result(text: str) -> Any:
    return Environment({}).compile(text).run({}, Budget())


# fmt: off
#: Text, and what `asInteger` makes of it, or None. As upstream, the way in which it is written counts.
QUANTITIES = [
    ("0", 0), ("00", 0), ("-0", 0), ("1", 1), ("1.0", None), ("1.", 1), (".5", None), ("1000m", None), ("1500m", None),
    ("1n", None), ("1.5k", 1500), ("1E", 10**18), ("10E", None), ("1.5Ki", None), ("100Ti", None), ("-1Ki", -1024),
    ("1e3", 1000), ("1e-3", None), ("9223372036854775807", None), ("9223372036854775808", None), ("Mi", 0),
    ("0m", None), ("1.5000k", None), ("99Ti", 99 << 40), ("999999999999999999", 10**18 - 1),
]
NONE = [
    "1e", "1K", "1ki", "x", "1Mi5", "1.2.3", "1e3k", "1,5", "--1", "1e+", "1i", "1Mb", "1E5Ki", "0x1", "1_0", "١", "",
    " 1", "1 ",
]
# fmt: on


def test_which_quantities_are_integers() -> None:
    for text, integer in QUANTITIES:
        quantity = f"quantity('{text}')"
        assert result(f"{quantity}.isInteger()") is (integer is not None), text
        assert integer is None or result(f"{quantity}.asInteger()") == integer, text


def test_invalid_quantities() -> None:
    assert [text for text in NONE if result(f"isQuantity('{text}')")] == []
    with pytest.raises(CelError):
        result("quantity('1K')")


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("quantity('1000m') == quantity('1')", True),
        ("quantity('1Ki').compareTo(quantity('1k'))", 1),
        ("quantity('0.1').isLessThan(quantity('100m'))", False),
        ("quantity('-1').isGreaterThan(quantity('1n'))", False),
        ("sign(quantity('-1'))", -1),
        ("quantity('1.5').add(quantity('1.5')) == quantity('3')", True),
        ("quantity('1.5').add(quantity('1.5')).isInteger()", False),
        ("quantity('1.5').sub(quantity('1.5')).add(1).asInteger()", 1),
        ("quantity('1').add(quantity('0m')).asInteger()", 1),
        ("quantity('1').add(quantity('0Pi')).isInteger()", False),
        ("quantity('0').add(9223372036854775807).asInteger()", (1 << 63) - 1),
        ("quantity('1.5').asApproximateFloat()", 1.5),
        ("quantity('1k').add(quantity('20')).asInteger()", 1020),
        ("quantity('9223372036854775807').add(1).isInteger()", False),
        ("quantity('50k').add(20).sub(quantity('100k')).sub(-50000) == quantity('20')", True),
        ("quantity('1Ki').sub(24).asInteger()", 1000),
    ],
)
def test_arithmetic(expression: str, expected: Any) -> None:
    assert result(expression) == expected
