"""Counts, latencies and sizes of requests under upstream's metric names.

Requests with the same head share their counter, so that most need no lookup.
"""

from collections.abc import Iterator, Sequence
from contextvars import ContextVar

from apiserver.interfaces import ANONYMOUS
from apiserver.request.exchange import HttpExchange
from apiserver.request.request_info import RequestHead
from apiserver.storage.store import LATENCY_BUCKETS
from component_base.distribution import HistogramBuckets
from component_base.metrics_text import MetricFamily, format_labels, register_collector

#: Upstream's histogram for service levels has no buckets below 50 ms, so it starts at this index.
_FIRST_SLI_BUCKET = 2
RESPONSE_SIZE_BUCKETS = (1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9)
BODY_SIZE_BUCKETS = tuple(range(50_000, 3_150_000, 100_000))
_VERBS = {"get": "GET", "list": "LIST", "watch": "WATCH", "create": "POST", "update": "PUT", "patch": "PATCH"}
_VERBS |= {"delete": "DELETE", "deletecollection": "DELETE", "post": "POST", "put": "PUT", "head": "GET"}
#: Upstream's verbs in the metric for the size of request bodies.
_WRITES = {"POST": "create", "PUT": "update", "PATCH": "patch", "APPLY": "patch", "DELETE": "delete"}
_CONNECTIONS = frozenset(("log", "exec", "attach", "portforward", "proxy"))
_APPLY = "application/apply-patch+yaml"
#: Paths outside the API that have a label value of their own, as in upstream.
_PATHS = {path: path for path in ("/healthz", "/livez", "/readyz", "/metrics", "/api", "/apis")}
_PATHS |= {"/openapi/v3": "openapi/v3"}
#: Clients choose the names in paths, so the number of label values must be bounded.
MAX_KEYS = 5000

LABELS = ("verb", "group", "version", "resource", "subresource", "scope", "component")
Key = tuple[str, str, str, str, str, str, str]

#: Seconds of this request that do not count as the apiserver's own: waiting for webhooks and in queues.
WAITED: ContextVar[float] = ContextVar("waited", default=0.0)


def record_wait_time(seconds: float) -> None:
    """Excludes time spent in webhooks or queues from the current request's SLI latency."""
    WAITED.set(WAITED.get() + seconds)


class RequestMetricSeries:
    """The metrics of all requests that share their labels, apart from the status code."""

    __slots__ = ("codes", "excluding_waits", "including_waits", "is_read", "latency", "sizes")

    def __init__(self, verb: str = "") -> None:
        self.codes: dict[int, int] = {}
        self.latency = HistogramBuckets(LATENCY_BUCKETS)
        self.is_read = verb in ("GET", "LIST")
        #: Sizes of the responses to reads, or of the bodies of writes.
        self.sizes = (
            HistogramBuckets(RESPONSE_SIZE_BUCKETS)
            if self.is_read
            else HistogramBuckets(BODY_SIZE_BUCKETS)
            if verb in _WRITES
            else None
        )
        self.including_waits: HistogramBuckets | None = None
        #: Only for requests that waited for others: their total duration, and the duration without waiting.
        self.excluding_waits: HistogramBuckets | None = None

    def exclude_wait_time(self, seconds: float, waited: float) -> None:
        if self.including_waits is None or self.excluding_waits is None:
            self.including_waits, self.excluding_waits = (
                HistogramBuckets(LATENCY_BUCKETS),
                HistogramBuckets(LATENCY_BUCKETS),
            )
        self.including_waits.observe(seconds)
        self.excluding_waits.observe(max(0.0, seconds - waited))

    def sli_latency(self) -> tuple[Sequence[float], Sequence[int], float]:
        """Returns bucket bounds, counts and sum of the SLI latency, which excludes webhook and queue time."""
        counts = list(self.latency.counts)
        total = self.latency.sum
        if self.including_waits is not None and self.excluding_waits is not None:
            counts = [
                a - b + c
                for a, b, c in zip(counts, self.including_waits.counts, self.excluding_waits.counts, strict=True)
            ]
            total += self.excluding_waits.sum - self.including_waits.sum
        return (
            LATENCY_BUCKETS[_FIRST_SLI_BUCKET:],
            [sum(counts[: _FIRST_SLI_BUCKET + 1]), *counts[_FIRST_SLI_BUCKET + 1 :]],
            total,
        )


#: By labels and by the dry-run option.
_series: dict[tuple[Key, str], RequestMetricSeries] = {}
_terminations: dict[tuple[Key, int], int] = {}
#: Group, version, resource and subresource of deprecated APIs that clients have used.
deprecated: set[tuple[str, str, str, str]] = set()


def record(exchange: HttpExchange, seconds: float) -> None:
    series = exchange.request_head.series
    status = exchange.status
    if series is None:
        # Find or create the series, unless the client may have invented the resource name.
        dry_run = exchange.request_head.query.get("dryRun", "")
        key = (metric_labels_key(exchange.request_head), dry_run if dry_run in ("", "All") else "invalid")
        series = _series.get(key)
        if (
            series is None
            and status not in (401, 403, 404)
            and _may_add_labels(exchange, status)
            and len(_series) < MAX_KEYS
        ):
            series = _series[key] = RequestMetricSeries(key[0][0])
        if series is None:
            return
        exchange.request_head.series = series
    series.codes[status] = series.codes.get(status, 0) + 1
    series.latency.observe(seconds)
    if wait_seconds := WAITED.get():
        series.exclude_wait_time(seconds, wait_seconds)
    if series.sizes is not None:
        series.sizes.observe(exchange.response_size if series.is_read else exchange.body_size)


def _may_add_labels(exchange: HttpExchange, status: int) -> bool:
    """Returns False if an anonymous client may have invented the resource: label values are kept for ever."""
    return exchange.user is not ANONYMOUS or not exchange.target.resource or 0 < status < 400


def metric_labels_key(head: RequestHead) -> Key:
    target = head.target
    verb = _VERBS.get(target.verb, "other")
    if not target.resource:
        return (verb, "", "", "", _PATHS.get(target.path.rstrip("/"), ""), "", "")
    if target.subresource in _CONNECTIONS:
        verb = "CONNECT"
    elif verb == "PATCH" and head.media_type == _APPLY:
        verb = "APPLY"
    if verb == "POST" or (target.name and target.verb not in ("list", "watch")):
        scope = "resource"
    else:
        scope = "namespace" if target.namespace else "cluster"
    return (verb, target.group, target.version, target.resource, target.subresource, scope, "apiserver")


def record_termination(exchange: HttpExchange, code: int) -> None:
    """Counts a request that the server ended to protect itself: too many requests, or one that took too long."""
    key = (metric_labels_key(exchange.request_head), code)
    if key in _terminations or (_may_add_labels(exchange, code) and len(_terminations) < MAX_KEYS):
        _terminations[key] = _terminations.get(key, 0) + 1


@register_collector
def collect_metrics() -> Iterator[MetricFamily]:
    total = MetricFamily("apiserver_request_total", "counter", "Requests by verb, resource and response code")
    duration = MetricFamily("apiserver_request_duration_seconds", "histogram", "Response latency in seconds")
    sli = MetricFamily("apiserver_request_sli_duration_seconds", "histogram", "Latency excluding webhooks and queues")
    sizes = MetricFamily("apiserver_response_sizes", "histogram", "Response sizes of reads in bytes")
    bodies: dict[tuple[str, str, str], HistogramBuckets] = {}
    for (key, dry_run), series in list(_series.items()):
        labels = format_labels(LABELS, key)
        all_labels = f'{labels},dry_run="{dry_run}"'
        for status, count in list(series.codes.items()):
            total.add(f'{all_labels},code="{status}"', count)
        duration.add_distribution(all_labels, series.latency)
        if series.sizes is not None and not series.is_read and key[3]:
            bodies.setdefault((key[1], key[3], _WRITES[key[0]]), HistogramBuckets(BODY_SIZE_BUCKETS)).add(series.sizes)
        if dry_run:
            continue
        sli.add_histogram(labels, *series.sli_latency())
        if series.sizes is not None and series.is_read:
            sizes.add_distribution(labels, series.sizes)
    yield from (total, duration, sli, sizes)
    body_sizes = MetricFamily("apiserver_request_body_size_bytes", "histogram", "Bytes of the bodies of writes")
    for label_values, distribution in bodies.items():
        body_sizes.add_distribution(format_labels(("group", "resource", "verb"), label_values), distribution)
    yield body_sizes
    terminations = MetricFamily("apiserver_request_terminations_total", "counter", "Requests ended in self-defence")
    for (key, status), count in list(_terminations.items()):
        terminations.add(f'{format_labels(LABELS, key)},code="{status}"', count)
    yield terminations
    deprecated_apis = MetricFamily(
        "apiserver_requested_deprecated_apis", "gauge", "Deprecated APIs that have been requested"
    )
    for names in list(deprecated):
        deprecated_apis.add(
            format_labels(("group", "version", "resource", "subresource", "removed_release"), (*names, "")), 1
        )
    yield deprecated_apis
