"""The notes about requests: taken only while somebody looks, and without names of objects."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.errors import StatusError
from apiserver.interfaces import User
from apiserver.request.exchange import HttpExchange
from apiserver.request.traffic_recorder import MAXIMUM_CLIENTS, RECORDING_SECONDS, TrafficRecorder
from apiserver.storage.store import EtcdMetrics
from apiserver.storage.watchers import Watcher
from tests.support.manual_clock import ManualClock


async def _nothing(*_: Any) -> Any: ...


def exchange(method: str, path: str, user: str = "bob", query: bytes = b"") -> HttpExchange:
    headers = [(b"user-agent", b"kubectl/v1.36.0 (linux/amd64)")]
    scope = {"type": "http", "method": method, "path": path, "query_string": query, "headers": headers}
    created = HttpExchange(scope, _nothing, _nothing)
    created.user, created.status = User(user), 200
    return created


PODS = "/api/v1/namespaces/bank/pods"


def test_traffic_records_omit_object_names() -> None:
    clock = ManualClock()
    traffic = TrafficRecorder(clock, EtcdMetrics(clock))
    assert traffic.report("0")["notes"] == []
    traffic.record_request(exchange("DELETE", f"{PODS}/vault"), 0.002)
    traffic.record_request(exchange("PATCH", "/apis/apps/v1/namespaces/bank/deployments/vault/scale"), 0.001)
    first, second = traffic.report("0")["notes"]
    assert first[2:] == ("bob", "kubectl", "delete", "pods", 200, 2.0)
    assert second[4:6] == ("patch", "deployments.apps/scale")
    assert traffic.report(str(first[0]))["notes"] == [second]
    assert "vault" not in str(traffic.report("0"))


def test_watch_events_are_recorded_only_while_observed() -> None:
    clock = ManualClock()
    traffic = TrafficRecorder(clock, EtcdMetrics(clock))
    watcher = Watcher()
    traffic.watch_opened(watcher, exchange("GET", PODS, "system:kube-scheduler", b"watch=1"))
    watcher.push(b"unseen")
    report = traffic.report("0")
    assert report["watches"] == [["system:kube-scheduler", "kubectl", "pods", 1]]
    assert report["notes"] == []
    watcher.push(b"seen")
    assert [note[4] for note in traffic.report("0")["notes"]] == ["event"]
    clock.advance(RECORDING_SECONDS + 1)
    watcher.push(b"nobody looks any more")
    assert not traffic.is_recording
    assert watcher.on_event is None
    traffic.watch_closed(watcher)
    assert traffic.report("0")["watches"] == []


def test_response_is_bounded_and_reports_omissions() -> None:
    clock = ManualClock()
    traffic = TrafficRecorder(clock, EtcdMetrics(clock))
    for number in range(MAXIMUM_CLIENTS + 5):
        traffic.watch_opened(Watcher(), exchange("GET", PODS, f"system:node:{number}", b"watch=1"))
    report = traffic.report("0")
    assert (len(report["watches"]), report["others"]) == (MAXIMUM_CLIENTS, 5)


@pytest.mark.parametrize("after", ["", "-1", "x", "9" * 19])
def test_a_number_that_is_none(after: str) -> None:
    with pytest.raises(StatusError, match="after must be"):
        TrafficRecorder(ManualClock(), EtcdMetrics(ManualClock())).report(after)
