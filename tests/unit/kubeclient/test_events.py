import asyncio

import pytest

from apimachinery import names
from kubeclient.event_series import EventSeriesRecorder
from kubeclient.events import BURST, COMBINED_PREFIX, SIMILAR_LIMIT, EventCorrelator, EventRecorder
from tests.support.manual_clock import ManualClock
from tests.unit.kubeclient.memory_api import MemoryApi

POD = {"apiVersion": "v1", "kind": "Pod", "namespace": "x", "name": "web", "uid": "u1"}


def test_the_same_event_again_is_counted() -> None:
    correlator = EventCorrelator("kubelet", "n1")
    first, second = (correlator.correlate(POD, "Normal", "Pulled", "image", at) for at in (100.0, 160.0))
    assert first is not None
    assert second is not None
    assert (first[0]["count"], second[0]["count"]) == (1, 2)
    assert second[0]["firstTimestamp"] == "1970-01-01T00:01:40Z"
    assert second[0]["lastTimestamp"] == "1970-01-01T00:02:40Z"
    assert first[0]["metadata"]["name"] == second[0]["metadata"]["name"]


def test_idle_event_cache_is_compact() -> None:
    correlator = EventCorrelator("kubelet", "n1")
    other = {**POD, "name": "db"}
    first = correlator.correlate(POD, "Normal", "Pulled", "image", 100.0)
    for at in (200.0, 400.0):
        assert correlator.correlate(other, "Normal", "Pulled", "image", at) is not None
        assert correlator.prune(at)
        assert correlator._observed, "there has been an event"
        correlator.prune(at + 60)
        assert not correlator._observed
    correlator.prune(520.0)
    second = correlator.correlate(POD, "Normal", "Pulled", "image", 600.0)
    assert first is not None
    assert second is not None
    assert (second[0]["metadata"], second[0]["count"]) == (first[0]["metadata"], 2)


def test_events_about_objects_with_long_names_have_valid_names() -> None:
    correlated = EventCorrelator("kubelet", "n1").correlate(
        {**POD, "name": "a" * 250}, "Normal", "Pulled", "image", 100.0
    )
    assert correlated is not None
    assert names.dns1123_subdomain(correlated[0]["metadata"]["name"]) == []


def test_spam_filter_throttles_and_recovers() -> None:
    correlator = EventCorrelator("kubelet", "n1")
    passed = [correlator.correlate(POD, "Normal", "R", "m", 100.0) for _ in range(BURST + 5)]
    assert sum(found is not None for found in passed) == BURST
    assert correlator.correlate(POD, "Normal", "R", "m", 100.0 + 300) is not None
    other = {**POD, "name": "db"}
    assert correlator.correlate(other, "Normal", "R", "m", 100.0) is not None
    assert correlator.correlate(POD, "Warning", "Failed", "m", 100.0) is not None, "warnings are counted apart"


def test_clock_rollback_does_not_throttle() -> None:
    correlator = EventCorrelator("kubelet", "n1")
    assert correlator.correlate(POD, "Normal", "R", "m", 100_000.0) is not None
    assert correlator.correlate(POD, "Normal", "R", "m", 100.0) is not None


def test_similar_events_are_aggregated() -> None:
    correlator = EventCorrelator("scheduler", "")
    results = [correlator.correlate(POD, "Warning", "Failed", f"reason {n}", 100.0) for n in range(SIMILAR_LIMIT + 2)]
    bodies = [body for body, _ in filter(None, results)]
    assert [body["message"].startswith(COMBINED_PREFIX) for body in bodies] == [False] * (SIMILAR_LIMIT - 1) + [
        True
    ] * 3
    assert [body["count"] for body in bodies[-3:]] == [1, 2, 3]
    assert len({body["metadata"]["name"] for body in bodies[-3:]}) == 1


def test_irrelevant_cache_entries_are_dropped() -> None:
    correlator = EventCorrelator("scheduler", "")
    for at in (100.0, 800.0):
        correlator.correlate({**POD, "name": f"gone-{at}", "uid": f"{at}"}, "Normal", "R", "m", at)
        assert correlator.prune(at), "more is to be forgotten later"
    assert (len(correlator._similar), len(correlator._buckets.buckets)) == (1, 1), "ten minutes are over for the first"
    again = correlator.correlate({**POD, "name": "gone-100.0", "uid": "100.0"}, "Normal", "R", "m", 900.0)
    assert again is not None
    assert again[0]["count"] == 2, "the Event is still there"
    assert not correlator.prune(9000.0)


async def test_events_about_different_objects_are_written_side_by_side() -> None:
    api = MemoryApi()
    recorder = EventRecorder(api.client(), "kubelet", "n1", ManualClock(1000.0))
    for reason in ("Pulled", "Started"):
        for name in ("a", "b", "c"):
            recorder.event({**POD, "name": name, "uid": name}, "Normal", reason, "")
    api.hangs = True
    task = asyncio.ensure_future(recorder.run())
    for _ in range(50):
        await asyncio.sleep(0)
    assert len(api.log) == 3, "the second event about an object waits for the first"
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_the_recorder_writes_once_and_then_patches() -> None:
    api = MemoryApi()
    recorder = EventRecorder(api.client(), "kubelet", "n1", ManualClock(1000.0))
    task = asyncio.ensure_future(recorder.run())
    for _ in range(3):
        recorder.event(POD, "Normal", "Started", "it runs")
    for _ in range(50):
        await asyncio.sleep(0)
    (stored,) = api.objects.values()
    assert stored["count"] == 3
    assert [line.split()[0] for line in api.log] == ["POST", "PATCH", "PATCH"]
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_event_is_counted_after_lost_response() -> None:
    api = MemoryApi()
    name = f"web.{int(1000.0 * 1e9):x}"
    api.put(f"/api/v1/namespaces/x/events/{name}", {"metadata": {"name": name}, "count": 1})
    recorder = EventRecorder(api.client(), "kubelet", "n1", ManualClock(1000.0))
    task = asyncio.ensure_future(recorder.run())
    for _ in range(3):
        recorder.event(POD, "Normal", "Started", "it runs")
    for _ in range(50):
        await asyncio.sleep(0)
    (stored,) = api.objects.values()
    assert stored["count"] == 3
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_lost_first_series_response_is_no_error(caplog: pytest.LogCaptureFixture) -> None:
    api = MemoryApi()
    name = f"web.{int(1000.0 * 1e9):x}"
    api.put(f"/api/v1/namespaces/x/events/{name}", {"metadata": {"name": name}})
    recorder = EventSeriesRecorder(api.client(), "scheduler", ManualClock(1000.0))
    task = asyncio.ensure_future(recorder.run())
    recorder.event(POD, "Normal", "Scheduled", "it has a node")
    for _ in range(50):
        await asyncio.sleep(0)
    assert not caplog.records
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
