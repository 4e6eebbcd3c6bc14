"""Metrics of requests, with upstream's labels; the server's own time is measured apart from that of webhooks and the
store.
"""

from __future__ import annotations

from asyncio import CancelledError
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

import pytest

from apiserver.authn import cache as authn_metrics
from apiserver.catalog import Catalog
from apiserver.flowcontrol.limiter import InFlightRequests
from apiserver.request import metrics
from apiserver.request.exchange import HttpExchange
from apiserver.request.metrics import RequestMetricSeries, metric_labels_key
from apiserver.request.request_info import RequestHead
from apiserver.storage.store import EtcdMetrics
from component_base.distribution import HistogramBuckets
from component_base.metrics_text import MetricFamily
from tests.support.manual_clock import ManualClock


def scope_of(request: str, media_type: str = "") -> dict[str, Any]:
    method, _, target = request.partition(" ")
    path, _, query = target.partition("?")
    headers = [(b"content-type", media_type.encode())] if media_type else []
    return {"type": "http", "method": method, "path": path, "query_string": query.encode(), "headers": headers}


@pytest.mark.parametrize(
    ("request_line", "media_type", "labels"),
    [
        ("GET /api/v1/pods", "", "LIST||v1|pods||cluster|apiserver"),
        ("GET /api/v1/namespaces/a/pods?fieldSelector=metadata.name%3Db", "", "LIST||v1|pods||namespace|apiserver"),
        ("GET /api/v1/namespaces/a/pods/b", "", "GET||v1|pods||resource|apiserver"),
        ("GET /api/v1/namespaces/a/pods?watch=1", "", "WATCH||v1|pods||namespace|apiserver"),
        ("POST /apis/apps/v1/namespaces/a/deployments", "", "POST|apps|v1|deployments||resource|apiserver"),
        ("DELETE /api/v1/namespaces/a/pods", "", "DELETE||v1|pods||namespace|apiserver"),
        ("PATCH /api/v1/nodes/n/status", "application/merge-patch+json", "PATCH||v1|nodes|status|resource|apiserver"),
        ("PATCH /api/v1/nodes/n", "application/apply-patch+yaml", "APPLY||v1|nodes||resource|apiserver"),
        ("GET /api/v1/namespaces/a/pods/b/log", "", "CONNECT||v1|pods|log|resource|apiserver"),
        ("GET /readyz", "", "GET||||/readyz||"),
        ("GET /whatever/else", "", "GET||||||"),
    ],
)
def test_labels_are_those_that_upstream_gives(request_line: str, media_type: str, labels: str) -> None:
    assert "|".join(metric_labels_key(RequestHead(scope_of(request_line, media_type)))) == labels


def test_waiting_for_others_does_not_count_for_service_levels() -> None:
    series = RequestMetricSeries()
    for seconds, waited in ((0.01, 0.0), (0.3, 0.0), (7.0, 6.96)):
        series.latency.observe(seconds)
        if waited:
            series.exclude_wait_time(seconds, waited)
    bounds, counts, total = series.sli_latency()
    assert (bounds[0], counts[0], sum(counts)) == (0.05, 2, 3)
    assert total == pytest.approx(0.35)
    assert series.latency.sum == pytest.approx(7.31)


def exchange_of(request: str, status: int) -> HttpExchange:
    nothing: Any = None
    exchange = HttpExchange(scope_of(request), nothing, nothing)
    exchange.status = status
    return exchange


def test_unknown_names_create_no_metrics() -> None:
    for status in (401, 403, 404):
        metrics.record(exchange_of("GET /apis/made.up/v1/things", status), 0.1)
    assert "made.up" not in "".join(family.text() for family in metrics.collect_metrics())


def test_later_requests_with_the_same_head_find_their_counter_there() -> None:
    exchange = exchange_of("GET /api/v1/componentstatuses", 200)
    metrics.record(exchange, 0.001)
    counter = exchange.request_head.series
    assert counter is not None
    metrics.record(exchange, 0.001)
    assert counter.codes == {200: 2}


def text_of(families: Iterable[MetricFamily]) -> str:
    return "".join(family.text() for family in families)


def test_write_body_metrics_by_resource() -> None:
    for request, size in (("POST /api/v1/namespaces/a/secrets?dryRun=All", 10), ("POST /api/v1/secrets", 200_000)):
        exchange = exchange_of(request, 201)
        exchange.body_size = size
        metrics.record(exchange, 0.001)
    text = text_of(metrics.collect_metrics())
    labels = 'group="",resource="secrets",verb="create"'
    assert f'apiserver_request_body_size_bytes_bucket{{{labels},le="50000"}} 1\n' in text
    assert f"apiserver_request_body_size_bytes_sum{{{labels}}} 200010.0\n" in text


async def test_datastore_call_metrics_by_resource() -> None:
    clock = ManualClock()
    times = EtcdMetrics(clock)
    with times.timer("create", "/registry/services/specs/a/b"):
        clock.advance(0.3)
    with suppress(ValueError), times.timer("get", "/registry/a.example.com/things/a/b"):
        raise ValueError
    with suppress(CancelledError), times.timer("list", "/registry/pods/"):
        raise CancelledError
    times.received["/registry/pods/"] = 3
    text = text_of(times.collector(Catalog().stored)())
    assert 'etcd_request_duration_seconds_sum{operation="create",group="",resource="services"} 0.3\n' in text
    assert 'etcd_request_errors_total{operation="get",group="",resource="a.example.com/things"} 1\n' in text
    # A client has disconnected, which tells nothing about the datastore.
    assert 'etcd_requests_total{operation="list"' not in text
    assert 'apiserver_storage_events_received_total{group="",resource="pods"} 3\n' in text


async def test_credentials_are_counted_whether_they_are_remembered_or_not(monkeypatch: pytest.MonkeyPatch) -> None:
    # Other tests authenticate without a request: what is counted for the whole process does not add up there.
    monkeypatch.setattr(authn_metrics._users, "counts", {})
    monkeypatch.setattr(
        authn_metrics,
        "_durations",
        {result: HistogramBuckets(authn_metrics.BUCKETS) for result in ("success", "error")},
    )
    authn_metrics._durations["success"].observe(0.5)
    for name in ("admin", "admin", "a@example.com", "somebody"):
        authn_metrics.count_authenticated(name)
    text = text_of([*authn_metrics.collect_metrics(), *authn_metrics._users._collect()])
    assert {
        name: _sample(text, name)
        for name in (
            'authenticated_user_requests{username="admin"}',
            'authenticated_user_requests{username="email_id"}',
            'authentication_attempts{result="success"}',
            'authentication_duration_seconds_bucket{result="success",le="0.001"}',
        )
    } == {
        'authenticated_user_requests{username="admin"}': 2,
        'authenticated_user_requests{username="email_id"}': 1,
        'authentication_attempts{result="success"}': 4,
        'authentication_duration_seconds_bucket{result="success",le="0.001"}': 3,
    }


def _sample(text: str, name: str) -> float:
    return next((float(line.rpartition(" ")[2]) for line in text.splitlines() if line.startswith(f"{name} ")), 0.0)


def test_peak_inflight_requests_are_reported() -> None:
    in_flight = InFlightRequests()
    for _ in range(3):
        in_flight.enter(False, 10.0)
    in_flight.enter(True, 10.2)
    for _ in range(3):
        in_flight.leave(False)
    assert in_flight.recent_peak(10.9) == [3, 1]
    assert in_flight.recent_peak(11.5) == [3, 1]
    assert in_flight.recent_peak(20.0) == [0, 1]  # the write continues
    in_flight.leave(True)
    assert in_flight.recent_peak(30.0) == [0, 0]
