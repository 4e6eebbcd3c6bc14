"""Health check results as SLI metrics, served by every component at `/metrics/slis` (KEP-3466)."""

from collections import Counter

from component_base.metrics_text import MetricFamily, format_labels

#: The last results, by kind of check, such as `readyz`, and its name.
_latest: dict[tuple[str, str], bool] = {}
_counts: Counter[tuple[str, str, str]] = Counter()


def record_health_check(kind: str, name: str, healthy: bool) -> None:
    """Records the result of a health check. `name` becomes a label, so it must have low cardinality."""
    _latest[kind, name] = healthy
    _counts[kind, name, "success" if healthy else "error"] += 1


def exposition() -> bytes:
    latest = MetricFamily("kubernetes_healthcheck", "gauge", "[STABLE] The result of a health check.")
    for (kind, name), healthy in sorted(_latest.items()):
        latest.add(format_labels(("name", "type"), (name, kind)), int(healthy))
    counts = MetricFamily("kubernetes_healthchecks_total", "counter", "[STABLE] The results of all health checks.")
    for (kind, name, status), count in sorted(_counts.items()):
        counts.add(format_labels(("name", "status", "type"), (name, status, kind)), count)
    return (latest.text() + counts.text()).encode()
