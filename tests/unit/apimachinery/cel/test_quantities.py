"""Quantities in expressions."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.cel.environment import Budget, Environment
from apimachinery.cel.errors import CelError


def result(text: str) -> Any:
    return Environment({}).compile(text).run({}, Budget())


# fmt: off
#: Text, asInteger (None if the quantity is no integer), asApproximateFloat.
QUANTITIES = [
    ("0", 0, 0.0), ("0.0", None, 0.0), ("0.00", None, 0.0), ("00", 0, 0.0), ("-0", 0, 0.0), ("+0", 0, 0.0),
    ("1", 1, 1.0), ("1.0", None, 1.0), ("1.", 1, 1.0), (".5", None, 0.5), ("01", 1, 1.0), ("001.50", None, 1.5),
    ("1000m", None, 1.0), ("1500m", None, 1.5), ("1m", None, 0.001), ("1u", None, 1e-06), ("1n", None, 1e-09),
    ("0.1n", None, 1e-09), ("1k", 1000, 1000.0), ("1.5k", 1500, 1500.0), ("1.0005k", None, 1000.5),
    ("1M", 1000000, 1000000.0), ("1G", 1000000000, 1000000000.0), ("1T", 1000000000000, 1000000000000.0),
    ("1P", 1000000000000000, 1000000000000000.0), ("1E", 1000000000000000000, 1e+18),
    ("9E", 9000000000000000000, 9e+18), ("10E", None, 1e+19), ("100E", None, 1e+20), ("1Ki", 1024, 1024.0),
    ("1.5Ki", None, 1536.0), ("1Mi", 1048576, 1048576.0), ("1Gi", 1073741824, 1073741824.0),
    ("1Ti", 1099511627776, 1099511627776.0), ("10Ti", 10995116277760, 10995116277760.0),
    ("100Ti", None, 109951162777600.0), ("999Ti", None, 1098412116148224.1), ("1Pi", None, 1125899906842624.0),
    ("1Ei", None, 1.152921504606847e+18), ("7Ei", None, 8.070450532247929e+18), ("8Ei", None, 9.223372036854776e+18),
    ("9Ei", None, 9.223372036854776e+18), ("0Ei", None, 0.0), ("0Ki", 0, 0.0), ("-1Ki", -1024, -1024.0),
    ("-100Ti", None, -109951162777600.0), ("1e3", 1000, 1000.0), ("1E3", 1000, 1000.0), ("1e-3", None, 0.001),
    ("1e0", 1, 1.0), ("1e18", 1000000000000000000, 1e+18), ("1e19", None, 1e+19), ("1.5e1", 15, 15.0),
    ("15e-1", None, 1.5), ("123456789012345678", 123456789012345678, 1.2345678901234568e+17),
    ("1234567890123456789", None, 1.234567890123457e+18), ("9223372036854775807", None, 9.223372036854776e+18),
    ("9223372036854775808", None, 9.223372036854776e+18), ("99999999999999999999", None, 1e+20),
    ("999999999999999999", 999999999999999999, 1e+18), ("1000000000000000000", None, 1.0000000000000001e+18),
    ("0.000000001", None, 1e-09), ("0.0000000001", None, 1e-09), ("1.000000001", None, 1.000000001),
    ("1.0000000001", None, 1.000000001), ("-1", -1, -1.0), ("-1.5", None, -1.5), ("-1000m", None, -1.0),
    ("+5", 5, 5.0), ("0.3", None, 0.30000000000000004), ("0.1", None, 0.1), ("0.7", None, 0.7000000000000001),
    ("3.3", None, 3.3000000000000003), ("100", 100, 100.0), ("1e2", 100, 100.0), ("2.50", None, 2.5),
    ("1024", 1024, 1024.0), ("1.0Ki", None, 1024.0), ("1.000k", 1000, 1000.0), ("0.5Ki", None, 512.0),
    ("0.5Gi", None, 536870912.0), ("1e-9", None, 1e-09), ("1e-10", None, 1e-09), ("3e-1", None, 0.30000000000000004),
    ("12345678901234567.8", None, 1.2345678901234568e+16), ("123456789012345678.9", None, 1.2345678901234568e+17),
    ("9999999999999999999999999999999999999G", None, 1.0000000000000001e+46), ("50000000G", 50000000000000000, 5e+16),
    ("1.1", None, 1.1), ("2.2", None, 2.2), ("5m", None, 0.005), ("64Mi", 67108864, 67108864.0), ("Mi", 0, 0.0),
    ("1e+3", 1000, 1000.0), ("0m", None, 0.0), ("1.5000k", None, 1500.0), ("99Ti", 99 << 40, float(99 << 40)),
]
NONE = [
    "1e", "1K", "1ki", "x", "1Mi5", "1.2.3", "1e3k", "1,5", "--1", "1e+", "1i", "1Mb", "1E5Ki", "0x1", "1_0", "١", "",
    " 1", "1 ",
]
# fmt: on


def test_which_quantities_are_integers() -> None:
    for text, integer, approximation in QUANTITIES:
        quantity = f"quantity('{text}')"
        assert result(f"{quantity}.isInteger()") is (integer is not None), text
        assert integer is None or result(f"{quantity}.asInteger()") == integer, text
        assert result(f"{quantity}.asApproximateFloat()") == approximation, text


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
