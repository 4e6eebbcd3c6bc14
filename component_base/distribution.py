"""A histogram for events that occur thousands of times a second: the buckets are added up when metrics are read.

Prometheus' own type takes a lock and walks through its buckets for each value.
"""

from bisect import bisect_left
from collections.abc import Sequence


class HistogramBuckets:
    """Histogram buckets. `counts` has one count for each upper bound, and one for values above all bounds."""

    __slots__ = ("bounds", "counts", "sum")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        self.sum = 0.0

    def observe(self, value: float) -> None:
        self.counts[0 if value <= self.bounds[0] else bisect_left(self.bounds, value)] += 1  # most are in the first
        self.sum += value

    def add(self, other: "HistogramBuckets") -> None:
        """Adds the values of another histogram with the same bounds."""
        self.counts = [count + other_count for count, other_count in zip(self.counts, other.counts, strict=True)]
        self.sum += other.sum
