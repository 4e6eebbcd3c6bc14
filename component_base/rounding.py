"""Rounds as Go does, for results that must equal upstream's. Python's `round` turns 2.5 into 2."""

import math


def half_away_from_zero(value: float) -> int:
    """The nearest integer; halves are rounded away from zero."""
    whole = math.trunc(value)
    if abs(value - whole) < 0.5:
        return whole
    return whole + (1 if value > 0 else -1)
