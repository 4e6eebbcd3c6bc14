"""prometheus-client's metric types, for everything outside the request path; `metric_types` has those inside it.

The library keeps the values, and `collect_registry` writes them with upstream's spelling, on which dashboards and
alerts rely. Its own output would have `le="1.0"` for `le="1"`, and `kubelet_evictions_total` for `kubelet_evictions`.
"""

from collections.abc import Iterator, Sequence

from component_base.lazy import defer_package_init
from component_base.metric_types import DEFAULT_BUCKETS
from component_base.metrics_text import MetricFamily, format_labels, register_collector

defer_package_init("prometheus_client")  # it would import a web server and an HTTP client

from prometheus_client.metrics import Counter, Gauge, Histogram  # noqa: E402
from prometheus_client.registry import REGISTRY  # noqa: E402

__all__ = ["DEFAULT_BUCKETS", "REGISTRY", "Counter", "Gauge", "Histogram", "counter_without_suffix"]

_names_without_suffix: set[str] = set()


def counter_without_suffix(name: str, help_text: str, labels: Sequence[str] = ()) -> Counter:
    """Returns a counter that is published without `_total`, as some of upstream's are."""
    _names_without_suffix.add(name)
    return Counter(name, help_text, labels)


@register_collector
def collect_registry() -> Iterator[MetricFamily]:
    """Yields the metrics of the library's registry, including its `process_…` and `python_…` metrics."""
    from prometheus_client import gc_collector, platform_collector, process_collector  # noqa: F401 - they register

    for metric in REGISTRY.collect():
        has_suffix = metric.type == "counter" and metric.name not in _names_without_suffix
        family = MetricFamily(f"{metric.name}_total" if has_suffix else metric.name, metric.type, metric.documentation)
        for sample in metric.samples:
            suffix = sample.name.removeprefix(metric.name)
            if suffix == "_created":
                continue
            labels = dict(sample.labels)
            if suffix == "_bucket":
                labels["le"] = labels["le"].removesuffix(".0")
            value = int(sample.value) if float(sample.value).is_integer() else sample.value
            family.add(format_labels(labels, labels.values()), value, suffix.removesuffix("_total"))
        yield family
