"""The three forms of exponential backoff give the same delays."""

import pytest

from component_base.backoff import Backoff, exponential_delay, next_delay


@pytest.mark.parametrize(("factor", "expected"), [(2, [2, 4, 8, 9, 9]), (1.5, [2, 3, 4.5, 6.75, 9])])
def test_delays_grow_up_to_the_maximum(factor: float, expected: list[float]) -> None:
    backoff = Backoff(2, 9, factor)
    assert [backoff.step() for _ in expected] == expected
    backoff.reset()
    assert [backoff.step() for _ in expected] == expected
    assert [exponential_delay(retries, 2, 9, factor) for retries in range(5)] == expected
    assert [next_delay(previous, 2, 9, factor) for previous in (0, *expected[:-1])] == expected


def test_many_failures_do_not_overflow() -> None:
    assert exponential_delay(10**6, 0.005, 1000) == 1000
