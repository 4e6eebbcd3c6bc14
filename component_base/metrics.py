"""The `/metrics` response of a process."""

from component_base.metrics_text import render_registered

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


def exposition() -> bytes:
    """Returns all registered metrics, and those of the process itself, in the Prometheus text format."""
    import component_base.prometheus  # noqa: F401 - it registers itself; some components need it only when scraped

    return render_registered().encode()
