"""Our text of metrics equals that of Prometheus' own library."""

from __future__ import annotations

import pytest
from prometheus_client import generate_latest
from prometheus_client.parser import text_string_to_metric_families

from component_base import metrics
from component_base.distribution import Distribution
from component_base.metrics_text import MetricFamily, format_labels


def test_a_distribution_counts_each_value_under_all_bounds_above_it() -> None:
    distribution = Distribution((0.005, 1, 31_104_000))
    for value in (0.001, 0.005, 0.5, 40_000_000):
        distribution.observe(value)
    family = MetricFamily("took_seconds", "histogram", "How long it took")
    family.add_distribution(format_labels(("name",), ("a",)), distribution)
    (read,) = text_string_to_metric_families(family.text())
    assert read.type == "histogram"
    buckets = {sample.labels["le"]: sample.value for sample in read.samples if sample.name.endswith("_bucket")}
    assert buckets == {"0.005": 2, "1": 3, "3.1104e+07": 3, "+Inf": 4}
    (count,) = [sample for sample in read.samples if sample.name.endswith("_count")]
    assert (count.labels, count.value) == ({"name": "a"}, 4)


def test_label_values_are_escaped() -> None:
    name = 'a"} 1\nfalse{b="\\'
    family = MetricFamily("asked_total", "counter", "What was asked for")
    family.add(format_labels(("name", "code"), (name, "404")), 3)
    (read,) = text_string_to_metric_families(family.text())
    (sample,) = read.samples
    assert (sample.labels, sample.value) == ({"name": name, "code": "404"}, 3)


def test_a_metric_without_labels_has_no_braces() -> None:
    family = MetricFamily("now", "gauge", "The present")
    family.add("", 7)
    assert family.text().splitlines()[-1] == "now 7"


def samples(text: str) -> dict[tuple[str, str], float]:
    families = text_string_to_metric_families(text)
    return {(one.name, str(one.labels)): one.value for family in families for one in family.samples}


def test_process_metrics_match_prometheus_client() -> None:
    ours, theirs = samples(metrics.exposition().decode()), samples(generate_latest().decode())
    assert theirs.keys() <= ours.keys()
    for name in ("process_start_time_seconds", "process_max_fds"):
        assert ours[name, "{}"] == pytest.approx(theirs[name, "{}"], abs=2)
