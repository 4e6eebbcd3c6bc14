"""Counters, gauges and durations with labels, for a service's metrics.

Counting an event costs one dictionary lookup; the text is made when metrics are read.
"""

from collections.abc import Iterator, Sequence

from component_base.distribution import Distribution
from component_base.metrics_text import Family, labelled, publish

#: Upper bounds in seconds: the defaults of upstream's metrics.
DEFAULT_BUCKETS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)


class Counter:
    """A Prometheus counter. Create it once per process: it registers itself."""

    kind = "counter"

    def __init__(self, name: str, about: str, labels: Sequence[str] = ()) -> None:
        self._name, self._about, self._labels = name, about, tuple(labels)
        self.counts: dict[tuple[str, ...], float] = {} if labels else {(): 0}
        publish(self._families)

    def add(self, *values: str, by: float = 1) -> None:
        """Increments the counter of these label values."""
        self.counts[values] = self.counts.get(values, 0) + by

    def _families(self) -> Iterator[Family]:
        samples = [(labelled(self._labels, values), count) for values, count in sorted(self.counts.copy().items())]
        yield Family(self._name, self.kind, self._about, samples)


class Gauge(Counter):
    """A value that rises and falls."""

    kind = "gauge"

    def set(self, value: float, *labels: str) -> None:
        self.counts[labels] = value


class DurationHistogram:
    """A histogram of seconds, published like a `Counter`."""

    def __init__(
        self, name: str, about: str, labels: Sequence[str] = (), buckets: Sequence[float] = DEFAULT_BUCKETS
    ) -> None:
        self._name, self._about, self._labels, self.buckets = name, about, tuple(labels), tuple(buckets)
        self.distributions: dict[tuple[str, ...], Distribution] = {} if labels else {(): Distribution(self.buckets)}
        publish(self._families)

    def observe(self, seconds: float, *values: str) -> None:
        found = self.distributions.get(values)
        if found is None:
            found = self.distributions[values] = Distribution(self.buckets)
        found.observe(seconds)

    def _families(self) -> Iterator[Family]:
        family = Family(self._name, "histogram", self._about)
        for values, distribution in sorted(self.distributions.copy().items(), key=lambda item: item[0]):
            family.add_distribution(labelled(self._labels, values), distribution)
        yield family
