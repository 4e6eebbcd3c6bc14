"""Counters by labels, as Prometheus reads them."""

from component_base import metrics_text, prometheus
from component_base.metric_types import Counter, DurationHistogram, Gauge


def text_of(name: str) -> list[str]:
    return [line for line in metrics_text.render_registered().splitlines() if line.startswith(name)]


def test_a_counter_begins_at_zero_or_with_its_first_labels() -> None:
    plain = Counter("test_plain", "About")
    by_kind = Counter("test_kinds_total", "About", ("kind", "result"))
    assert text_of("test_plain") == ["test_plain 0"]
    assert text_of("test_kinds") == []
    plain.add(by=2)
    by_kind.add("a", 'say "no"')
    by_kind.add("a", 'say "no"')
    assert text_of("test_plain") == ["test_plain 2"]
    assert text_of("test_kinds") == ['test_kinds_total{kind="a",result="say \\"no\\""} 2']


def test_a_gauge_rises_and_falls() -> None:
    plain, by_kind = Gauge("test_now", "About"), Gauge("test_now_kinds", "About", ("kind",))
    plain.set(5)
    plain.add(by=-2)
    by_kind.add("a")
    assert text_of("test_now") == ["test_now 3", 'test_now_kinds{kind="a"} 1']


def test_durations_are_cumulated() -> None:
    took = DurationHistogram("test_seconds", "About", ("kind",), (1, 5))
    for seconds in (0.5, 3, 9):
        took.observe(seconds, "a")
    assert text_of("test_seconds") == [
        'test_seconds_bucket{kind="a",le="1"} 1',
        'test_seconds_bucket{kind="a",le="5"} 2',
        'test_seconds_bucket{kind="a",le="+Inf"} 3',
        'test_seconds_sum{kind="a"} 12.5',
        'test_seconds_count{kind="a"} 3',
    ]


def test_metrics_of_prometheus_client_are_spelled_as_upstream_does() -> None:
    prometheus.Counter("test_library_total", "About", ("kind",)).labels("a").inc()
    prometheus.counter_without_suffix("test_library_evictions", "About").inc(2)
    prometheus.Histogram("test_library_seconds", "About", buckets=(0.5, 10)).observe(1.5)
    assert text_of("# TYPE test_library_ev") == ["# TYPE test_library_evictions counter"]
    assert text_of("test_library") == [
        'test_library_total{kind="a"} 1',
        "test_library_evictions 2",
        'test_library_seconds_bucket{le="0.5"} 0',
        'test_library_seconds_bucket{le="10"} 1',
        'test_library_seconds_bucket{le="+Inf"} 1',
        "test_library_seconds_count 1",
        "test_library_seconds_sum 1.5",
    ]
