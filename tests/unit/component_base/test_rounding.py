"""Halves are rounded away from zero."""

from __future__ import annotations

import pytest

from component_base.rounding import half_away_from_zero


@pytest.mark.parametrize(
    ("value", "want"),
    [
        (0.5, 1),
        (1.5, 2),
        (2.5, 3),
        (-2.5, -3),
        (2.4, 2),
        (-0.4, 0),
        (0.49999999999999994, 0),
        (4503599627370497.5, 4503599627370498),
    ],
)
def test_halves_round_away_from_zero(value: float, want: int) -> None:
    assert half_away_from_zero(value) == want
