"""The version of Kubernetes that every service reports in `/version` and in its metrics."""

import re
from collections.abc import Iterator

from apimachinery import RELEASE
from component_base.metrics_text import MetricFamily, format_labels, register_collector

VERSION = {
    "major": "1",
    "minor": RELEASE.removeprefix("1."),
    "gitVersion": f"v{RELEASE}.0+skiff",
    "gitCommit": "",
    "gitTreeState": "clean",
    "buildDate": "2026-08-26T00:00:00Z",
    "goVersion": "",
    "compiler": "cpython",
    "platform": "linux/amd64",
}


@register_collector
def build_info() -> Iterator[MetricFamily]:
    """Yields the kubernetes_build_info metric, which alerts use to detect version skew."""
    names = [re.sub("([A-Z])", r"_\1", name).lower() for name in VERSION]
    yield MetricFamily(
        "kubernetes_build_info", "gauge", "The version, in labels", [(format_labels(names, VERSION.values()), 1)]
    )
