"""Writes metrics directly in the Prometheus text format.

Names and bucket bounds are spelled as upstream spells them, which prometheus-client's writer cannot do.
`metrics.exposition` collects everything passed to `register_collector`.
"""

from collections.abc import Callable, Iterable, Sequence

from component_base.distribution import HistogramBuckets


class MetricFamily:
    """One metric with all its samples."""

    __slots__ = ("_lines", "_name", "_stamp")

    def __init__(
        self,
        name: str,
        kind: str,
        help_text: str,
        samples: Iterable[tuple[str, float]] = (),
        timestamp: float | None = None,
    ) -> None:
        """`kind` is counter, gauge or histogram. `timestamp` is the Unix time of the samples, if not now."""
        self._name = name
        self._stamp = "" if timestamp is None else f" {int(timestamp * 1000)}"
        self._lines = [f"# HELP {name} {help_text}\n# TYPE {name} {kind}\n"]
        for labels, value in samples:
            self.add(labels, value)

    def add(self, labels: str, value: float, suffix: str = "") -> None:
        braced = f"{{{labels}}}" if labels else ""
        self._lines.append(f"{self._name}{suffix}{braced} {value}{self._stamp}\n")

    def add_distribution(self, labels: str, distribution: HistogramBuckets) -> None:
        self.add_histogram(labels, distribution.bounds, distribution.counts, distribution.sum)

    def add_histogram(self, labels: str, bounds: Sequence[float], counts: Sequence[int], total: float) -> None:
        name = self._name
        cumulative = 0
        comma = "," if labels else ""
        # Bounds are spelled as Go does, since queries name them (`le="1"`).
        for bound, count in zip((*(f"{bound:g}" for bound in bounds), "+Inf"), counts, strict=True):
            cumulative += count
            self._lines.append(f'{name}_bucket{{{labels}{comma}le="{bound}"}} {cumulative}\n')
        braced = f"{{{labels}}}" if labels else ""
        self._lines.append(f"{name}_sum{braced} {total}\n{name}_count{braced} {cumulative}\n")

    def text(self) -> str:
        return "".join(self._lines)


def format_labels(names: Iterable[str], values: Iterable[str]) -> str:
    """Formats Prometheus labels as `name="value",…`, without braces."""
    escaped = [value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") for value in values]
    return ",".join([f'{name}="{value}"' for name, value in zip(names, escaped, strict=True)])


Collector = Callable[[], Iterable[MetricFamily]]
_collectors: list[Collector] = []


def register_collector(source: Collector) -> Collector:
    """Registers a function that yields Prometheus metrics for `/metrics`, and returns it.

    It is called from another thread, so it must copy any collection that may change meanwhile.
    """
    _collectors.append(source)
    return source


def render_registered() -> str:
    return "".join([family.text() for source in _collectors for family in source()])
