"""Our text of metrics equals that of Prometheus' own library."""

from __future__ import annotations

import subprocess
import sys

from prometheus_client.parser import text_string_to_metric_families

from component_base.distribution import HistogramBuckets
from component_base.metrics_text import MetricFamily, format_labels


def test_a_distribution_counts_each_value_under_all_bounds_above_it() -> None:
    distribution = HistogramBuckets((0.005, 1, 31_104_000))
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


def test_first_scrape_has_process_metrics() -> None:
    program = "from component_base import metrics; print(metrics.exposition().decode())"
    families = text_string_to_metric_families(subprocess.check_output([sys.executable, "-c", program], text=True))
    names = {sample.name for family in families for sample in family.samples}
    assert {"process_cpu_seconds_total", "process_max_fds", "python_gc_collections_total", "python_info"} <= names
