"""Exponential backoff. All delays are in seconds; callers sleep, and add jitter where they need it.

A retry loop uses `Backoff`. Code that stores a count of failures, or the last delay, uses the functions.
Upstream: k8s.io/apimachinery/pkg/util/wait/backoff.go.
"""

import math


def exponential_delay(retries: int, initial: float, maximum: float = math.inf, factor: float = 2.0) -> float:
    """Returns the delay that follows `retries` earlier delays: `initial` for 0, and never more than `maximum`."""
    try:
        return min(initial * math.pow(factor, retries), maximum)
    except OverflowError:
        return maximum


def next_delay(previous: float, initial: float, maximum: float, factor: float = 2.0) -> float:
    """Returns the delay that follows `previous`, at most `maximum`; `initial` if `previous` is 0."""
    return min(previous * factor, maximum) or initial


class Backoff:
    """A delay that grows by `factor` with each step, from `initial` up to `maximum`."""

    __slots__ = ("_factor", "_initial", "_maximum", "delay")

    def __init__(self, initial: float, maximum: float = math.inf, factor: float = 2.0) -> None:
        self._initial = initial
        self._maximum = maximum
        self._factor = factor
        #: What the next step returns.
        self.delay = initial

    def step(self) -> float:
        """Returns the current delay, and increases it for the next time."""
        current = self.delay
        self.delay = next_delay(current, self._initial, self._maximum, self._factor)
        return current

    def reset(self) -> None:
        """Goes back to the initial delay, as after a success."""
        self.delay = self._initial
