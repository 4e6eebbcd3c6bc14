"""The notes about requests: taken only while somebody looks, and without names of objects."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.errors import StatusError
from apiserver.interfaces import User
from apiserver.request.exchange import HttpExchange
from apiserver.request.traffic import MAXIMUM_CLIENTS, RECORDING_SECONDS, TrafficRecorder
from apiserver.storage.store import EtcdMetrics
from apiserver.storage.watchers import Watcher
from tests.manual_clock import ManualClock


async def _nothing(*_: Any) -> Any: ...


def exchange(method: str, path: str, user: str = "bob", query: bytes = b"") -> HttpExchange:
    headers = [(b"user-agent", b"kubectl/v1.36.0 (linux/amd64)")]
    scope = {"type": "http", "method": method, "path": path, "query_string": query, "headers": headers}
    made = HttpExchange(scope, _nothing, _nothing)
    made.user, made.status = User(user), 200
    return made


PODS = "/api/v1/namespaces/bank/pods"


def test_notes_say_who_did_what_without_names() -> None:
    clock = ManualClock()
    traffic = TrafficRecorder(clock, EtcdMetrics(clock))
    assert traffic.report("0")["notes"] == []
    traffic.asked(exchange("DELETE", f"{PODS}/vault"), 0.002)
    traffic.asked(exchange("PATCH", "/apis/apps/v1/namespaces/bank/deployments/vault/scale"), 0.001)
    first, second = traffic.report("0")["notes"]
    assert first[2:] == ("bob", "kubectl", "delete", "pods", 200, 2.0)
    assert second[4:6] == ("patch", "deployments.apps/scale")
    assert traffic.report(str(first[0]))["notes"] == [second]
    assert "vault" not in str(traffic.report("0"))


def test_events_of_watches_are_noted_only_while_somebody_looks() -> None:
    clock = ManualClock()
    traffic = TrafficRecorder(clock, EtcdMetrics(clock))
    watcher = Watcher()
    traffic.opened(watcher, exchange("GET", PODS, "system:kube-scheduler", b"watch=1"))
    watcher.push(b"unseen")
    report = traffic.report("0")
    assert report["watches"] == [["system:kube-scheduler", "kubectl", "pods", 1]]
    assert report["notes"] == []
    watcher.push(b"seen")
    assert [note[4] for note in traffic.report("0")["notes"]] == ["event"]
    clock.advance(RECORDING_SECONDS + 1)
    watcher.push(b"nobody looks any more")
    assert not traffic.is_on
    assert watcher.on_event is None
    traffic.closed(watcher)
    assert traffic.report("0")["watches"] == []


def test_an_answer_is_bounded_and_says_what_is_left_out() -> None:
    clock = ManualClock()
    traffic = TrafficRecorder(clock, EtcdMetrics(clock))
    for number in range(MAXIMUM_CLIENTS + 5):
        traffic.opened(Watcher(), exchange("GET", PODS, f"system:node:{number}", b"watch=1"))
    report = traffic.report("0")
    assert (len(report["watches"]), report["others"]) == (MAXIMUM_CLIENTS, 5)


@pytest.mark.parametrize("after", ["", "-1", "x", "9" * 19])
def test_a_number_that_is_none(after: str) -> None:
    with pytest.raises(StatusError, match="after must be"):
        TrafficRecorder(ManualClock(), EtcdMetrics(ManualClock())).report(after)
