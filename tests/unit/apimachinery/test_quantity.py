"""Quantities keep amounts exactly and are written in canonical form."""

from __future__ import annotations

import pytest

from apimachinery.fields import Path
from apimachinery.quantity import BINARY_SI, Quantity, canonical
from kinds.parts import quantities
from kinds.parts.resource_validation import validate_resource_quantity
from kinds.podspec.api_warnings import fractional_byte_warnings


@pytest.mark.parametrize(
    ("text", "want"),
    [
        ("0", "0"),
        ("0Ki", "0"),
        ("100m", "100m"),
        ("1000m", "1"),
        ("0.5", "500m"),
        ("1.5Gi", "1536Mi"),
        ("1024Mi", "1Gi"),
        ("1Gi", "1Gi"),
        ("129e6", "129e6"),
        ("128974848000m", "128974848"),
        ("123Mi", "123Mi"),
        ("0.1Ki", "102400m"),
        ("1000", "1k"),
        ("1000000", "1M"),
        ("100001m", "100001m"),
        ("0.0000000001", "1n"),
        ("-0.5", "-500m"),
        ("1e3", "1e3"),
        ("1000e3", "1e6"),
        ("1E", "1E"),
        ("512Ki", "512Ki"),
        ("1.", "1."),
        ("9223372036854775807", "9223372036854775807"),
        ("100Ei", "9223372036854775807"),
        ("1.01", "1010m"),
        ("+5", "+5"),
    ],
)
def test_canonical_text(text: str, want: str) -> None:
    assert canonical(text) == want


@pytest.mark.parametrize(
    "text", ["", "aoeu", "1.1.M", "1+1.0M", "0.1mi", ".5i", "1i", "-3.01e-", "1 Gi", "1e999999999", "²"]
)
def test_bad_quantities(text: str) -> None:
    with pytest.raises(ValueError, match="quantit"):
        Quantity.parse(text)


@pytest.mark.parametrize(
    ("text", "value", "milli"), [("1", 1, 1000), ("1m", 1, 1), ("1500m", 2, 1500), ("-1500m", -2, -1500), ("1n", 1, 1)]
)
def test_values_round_away_from_zero(text: str, value: int, milli: int) -> None:
    assert (Quantity.parse(text).value(), Quantity.parse(text).milli_value()) == (value, milli)


def test_large_amounts_are_exact() -> None:
    """Upstream's numbers have 64 bits, so it counts a request for 10E of memory as nothing."""
    assert (Quantity.parse("10E").value(), Quantity.parse("10E").milli_value()) == (10**19, 10**22)


#: The amount that a resource list stores, whether it is valid for a count, and whether it causes a warning for bytes.
KEPT = [
    ("999999999999999999999", "999999999999999999999", True),
    ("9223372036854776", "9223372036854776", True),
    ("9007199254740993", "9007199254740993", True),
    ("10E", "10E", True),
    ("1e21", "1e21", True),
    ("1e-1", "100e-3", False),
    ("1e-4", "1e-3", False),
    ("1e-12", "1e-3", False),
    ("1.5e0", "1500e-3", False),
    ("1.0005", "1001m", False),
    ("1u", "1m", False),
    ("0.3Ki", "307200m", False),
    ("0.5Ki", "512", True),
    ("1.00000e2", "100", True),
]


@pytest.mark.parametrize(("text", "kept", "whole"), KEPT)
def test_lists_of_resources_keep_thousandths_and_counts_are_whole(text: str, kept: str, whole: bool) -> None:
    assert quantities.canonical_quantity(text, finest=False) == kept
    assert [str(error) for error in validate_resource_quantity("pods", kept, Path("x"))] == (
        [] if whole else [f'x: Invalid value: "{kept}": must be an integer']
    )
    detail = f'x.limits[memory]: fractional byte value "{kept}" is invalid, must be an integer'
    assert [*fractional_byte_warnings({"limits": {"memory": kept}}, Path("x"), "memory")] == ([] if whole else [detail])


def test_arithmetic_and_order() -> None:
    a, b = Quantity.parse("1Gi"), Quantity.parse("512Mi")
    assert str(a + b) == "1536Mi"
    assert str(a - b) == "512Mi"
    assert a > b
    assert Quantity.parse("1000m") == Quantity.parse("1")
    assert str(Quantity.parse("0") + a) == "1Gi"
    assert str(Quantity.of(2048, BINARY_SI)) == "2Ki"
    assert str(-b * 2) == "-1Gi"
    assert not Quantity.parse("0m")


def test_quantity_must_round_trip() -> None:
    assert Quantity.parse(canonical("9" * 508 + ".1"))
    with pytest.raises(ValueError, match="quantities must match"):
        canonical("9" * 509 + ".1")
