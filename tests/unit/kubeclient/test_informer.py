import asyncio
import json
import sys
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import patch

import httpx
import msgspec
import pytest

from apimachinery.errors import StatusError, service_unavailable
from component_base.rng import seeded
from kubeclient.events import EventRecorder
from kubeclient.informer import FIRST_DELAY, Informer
from kubeclient.rest import WatchEvent
from tests.support.manual_clock import ManualClock
from tests.support.waiting import until
from tests.unit.kubeclient.memory_api import MemoryApi

PODS = "/api/v1/namespaces/x/pods"


class Meta(msgspec.Struct, frozen=True):
    name: str
    namespace: str = ""
    labels: dict[str, str] = {}


class Pod(msgspec.Struct, frozen=True):
    metadata: Meta
    node: str = ""


def body(name: str, node: str = "") -> dict[str, object]:
    return {"metadata": {"name": name, "namespace": "x"}, "node": node}


@pytest.fixture
def api() -> MemoryApi:
    return MemoryApi()


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
async def informer(api: MemoryApi, clock: ManualClock) -> AsyncIterator[Informer[Pod]]:
    pod_informer = Informer(api.client(), PODS, Pod, clock, rng=seeded(1))
    pod_informer.add_index("node", lambda pod: [pod.node])
    task = asyncio.ensure_future(pod_informer.run())
    yield pod_informer
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_cache_holds_listed_and_watched_objects(api: MemoryApi, informer: Informer[Pod]) -> None:
    api.put(f"{PODS}/a", body("a", "n1"))
    await informer.synced.wait()
    api.put(f"{PODS}/b", body("b", "n1"))
    await until(lambda: len(informer) == 2)
    assert {pod.metadata.name for pod in informer.by_index("node", "n1")} == {"a", "b"}
    api.put(f"{PODS}/b", body("b", "n2"))
    await until(lambda: (b := informer.get("x/b")) is not None and b.node == "n2")
    assert [pod.metadata.name for pod in informer.by_index("node", "n1")] == ["a"]
    api.remove(f"{PODS}/a")
    await until(lambda: informer.get("x/a") is None)
    assert informer.revision == api.revision


async def test_handlers_see_each_step(api: MemoryApi, informer: Informer[Pod]) -> None:
    steps: list[tuple[str | None, str | None]] = []
    informer.add_handler(lambda old, new: steps.append((old.node if old else None, new.node if new else None)))
    await informer.synced.wait()
    api.put(f"{PODS}/a", body("a", "n1"))
    api.put(f"{PODS}/a", body("a", "n2"))
    api.remove(f"{PODS}/a")
    await until(lambda: len(steps) == 3)
    assert steps == [(None, "n1"), ("n1", "n2"), ("n2", None)]


async def test_closed_watch_resumes(api: MemoryApi, informer: Informer[Pod]) -> None:
    await informer.synced.wait()
    api.put(f"{PODS}/a", body("a"))
    await until(lambda: len(informer) == 1)
    api.drop()
    api.put(f"{PODS}/b", body("b"))
    await until(lambda: len(informer) == 2)
    assert api.log.count(f"GET {PODS}") == 3, "one list and two watches"


async def test_relist_after_expiry_emits_deletions(api: MemoryApi, informer: Informer[Pod]) -> None:
    api.put(f"{PODS}/a", body("a"))
    await informer.synced.wait()
    gone: list[str] = []
    informer.add_handler(lambda old, new: gone.append(old.metadata.name) if old and new is None else None)
    await until(lambda: len(api.log) == 2)
    api.drop()
    api.remove(f"{PODS}/a")
    api.history.clear()
    api.oldest = api.revision
    await until(lambda: gone == ["a"])


@pytest.mark.parametrize(("breaks_early", "requests"), [(False, 1), (True, 3)])
async def test_a_watch_that_begins_with_the_present_objects_saves_the_list(
    api: MemoryApi, clock: ManualClock, breaks_early: bool, requests: int
) -> None:
    client = api.client()
    client.use_watch_list = True
    informer = Informer(client, PODS, Pod, clock, rng=seeded(1))
    api.put(f"{PODS}/a", body("a"))
    api.put(f"{PODS}/b", body("b"))
    api.breaks_early = breaks_early
    task = asyncio.ensure_future(informer.run())
    await informer.synced.wait()
    assert len(informer) == 2
    api.put(f"{PODS}/c", body("c"))
    await until(lambda: len(informer) == 3)
    assert len(api.log) == requests, "after a watch that breaks too early come a list and a watch"
    task.cancel()


async def test_a_list_follows_if_the_apiserver_has_no_streaming_lists(api: MemoryApi, clock: ManualClock) -> None:
    informer = Informer(api.client(), PODS, Pod, clock, rng=seeded(1))
    informer.use_watch_list = True
    api.put(f"{PODS}/a", body("a"))
    api.refuse = [StatusError(422, "Invalid", "sendInitialEvents is forbidden for watch")]
    task = asyncio.ensure_future(informer.run())
    await until(informer.synced.is_set)
    assert (len(informer), api.refuse) == (1, [])
    task.cancel()


async def test_failed_list_is_retried(api: MemoryApi, informer: Informer[Pod], clock: ManualClock) -> None:
    await until(lambda: len(api.log) == 2)
    api.refuse = [service_unavailable("starting"), service_unavailable("starting")]
    api.drop()
    api.put(f"{PODS}/a", body("a"))
    for _ in range(20):
        await asyncio.sleep(0)
        clock.advance(1)
    await until(lambda: len(informer) == 1)


@pytest.mark.parametrize("served", ["apps/v1", "autoscaling/v2", None])
async def test_a_kind_that_is_switched_off_has_no_objects(
    api: MemoryApi, clock: ManualClock, monkeypatch: pytest.MonkeyPatch, served: str | None
) -> None:
    """Otherwise all controllers would wait for it. A 404 alone proves nothing: a proxy may have sent it."""
    real = api._serve

    def serve(request: httpx.Request, body: dict[str, Any]) -> httpx.Response:
        if request.url.path == "/apis" and served:
            return httpx.Response(200, json={"groups": [{"versions": [{"groupVersion": served}]}]})
        if request.url.path == "/apis/autoscaling/v2":
            return httpx.Response(200, json={"resources": [{"name": "horizontalpodautoscalers"}]})
        return httpx.Response(404) if request.url.path.startswith("/apis") else real(request, body)

    monkeypatch.setattr(api, "_serve", serve)
    informer = Informer(api.client(), "/apis/autoscaling/v2/horizontalpodautoscalers", Pod, clock, rng=seeded(1))
    task = asyncio.ensure_future(informer.run())
    for _ in range(200):
        await asyncio.sleep(0)
        clock.advance(1)
    assert informer.synced.is_set() == (served == "apps/v1")
    task.cancel()


async def test_server_recovery_cancels_backoff(api: MemoryApi, clock: ManualClock) -> None:
    client = api.client()
    informer = Informer(client, PODS, Pod, clock, rng=seeded(1))
    task = asyncio.ensure_future(informer.run())
    api.is_there = False
    for _ in range(300):  # the next pause lasts half a minute at least
        await asyncio.sleep(0)
        clock.advance(1)
    api.is_there = True
    api.put(f"{PODS}/a", body("a"))
    tried = len(api.log)
    await client.get(f"{PODS}/a")
    clock.advance(FIRST_DELAY)
    await until(lambda: len(informer) == 1)
    assert api.log[tried + 1] == f"GET {PODS}"
    task.cancel()


async def test_after_a_failure_no_older_state_is_taken(
    api: MemoryApi, informer: Informer[Pod], clock: ManualClock
) -> None:
    await informer.synced.wait()
    gone: list[str] = []
    informer.add_handler(lambda old, new: gone.append(old.metadata.name) if old and new is None else None)
    api.put(f"{PODS}/a", body("a"))
    await until(lambda: len(informer) == 1)
    api.stale = {}
    api.refuse = [service_unavailable("starting")]
    api.drop()
    await until(lambda: not api.refuse)
    for _ in range(20):
        await asyncio.sleep(0)
        clock.advance(1)
    api.put(f"{PODS}/b", body("b"))
    await until(lambda: len(informer) == 2)
    assert gone == []


@pytest.mark.parametrize(("seconds", "revision", "sees"), [(5, 2, "ab"), (5, 1, "c"), (200, 2, "bc")])
async def test_short_outage_resumes_without_relist(
    api: MemoryApi, informer: Informer[Pod], clock: ManualClock, seconds: int, revision: int, sees: str
) -> None:
    """Only a list can tell that `c` has taken the place of `a`, as in a store that was restored."""
    api.put(f"{PODS}/a", body("a"))
    await until(lambda: len(informer) == 1)
    api.is_there = False
    api.drop()
    api.objects, api.history, api.revision = {f"{PODS}/c": body("c")}, [], revision
    if revision == 2:
        api.put(f"{PODS}/b", body("b"))
    for second in range(seconds + 100):
        api.is_there = second >= seconds
        for _ in range(10):
            await asyncio.sleep(0)
        clock.advance(1)
    assert "".join(sorted(pod.metadata.name for pod in informer.values())) == sees
    assert informer.revision == api.revision, "controllers tell by it whether the copy shows what they wrote"


async def test_final_state_is_delivered_before_deletion(api: MemoryApi, clock: ManualClock) -> None:
    informer = Informer(api.client(), PODS, Pod, clock, deliver_final_state=True)
    steps: list[tuple[str | None, str | None]] = []
    informer.add_handler(lambda old, new: steps.append((old.node if old else None, new.node if new else None)))
    task = asyncio.ensure_future(informer.run())
    api.put(f"{PODS}/a", body("a", "n1"))
    await until(lambda: len(steps) == 1)
    api.objects[f"{PODS}/a"]["node"] = "last"
    api.remove(f"{PODS}/a")
    await until(lambda: len(steps) == 3)
    assert steps == [(None, "n1"), ("n1", "last"), ("last", None)]
    task.cancel()


@pytest.mark.odd_objects
async def test_an_object_of_another_shape_is_left_out(
    api: MemoryApi, informer: Informer[Pod], caplog: pytest.LogCaptureFixture
) -> None:
    api.put(f"{PODS}/bad", {"metadata": {"name": "bad", "namespace": "x"}, "node": 5})
    api.put(f"{PODS}/good", body("good"))
    await until(lambda: len(informer) == 1)
    assert [pod.metadata.name for pod in informer.values()] == ["good"]
    assert "x/bad failed" in caplog.text


@pytest.mark.odd_objects
async def test_an_object_that_a_handler_cannot_take_stops_no_other(
    api: MemoryApi, clock: ManualClock, caplog: pytest.LogCaptureFixture
) -> None:
    recorder = EventRecorder(api.client(), "test", "", clock)
    informer = Informer(api.client(), "/api/v1/pods", Pod, clock, rng=seeded(1), recorder=recorder)
    steps: list[tuple[str, str | None, str | None]] = []
    seen: list[str] = []

    def take(old: Pod | None, new: Pod | None) -> None:
        changed = new or old
        assert changed is not None
        if "odd" in changed.node:
            raise OverflowError("too odd")
        steps.append((changed.metadata.name, old.node if old else None, new.node if new else None))

    def node_index(pod: Pod) -> list[str]:
        if pod.node == "odd":
            raise KeyError("odd")
        return [pod.node]

    informer.add_index("broken", node_index)
    informer.add_index("node", lambda pod: [pod.node])
    informer.add_handler(take)
    informer.add_handler(lambda old, new: seen.append(new.node if new else "gone"))

    def change(kind: str, name: str, node: str) -> None:
        informer.apply(WatchEvent(kind, json.dumps(body(name, node)).encode()))

    writing = asyncio.ensure_future(recorder.run())
    for name, node in (("a", "n1"), ("a", "odd"), ("a", "odd 2"), ("b", "odd"), ("c", "n1")):
        change("ADDED", name, node)
    assert (steps, seen) == ([("a", None, "n1"), ("c", None, "n1")], ["n1", "odd", "odd 2", "odd", "n1"])
    assert [pod.metadata.name for pod in informer.by_index("node", "odd")] == ["b"]
    assert [pod.metadata.name for pod in informer.by_index("broken", "n1")] == ["c"]
    del steps[:]
    change("MODIFIED", "a", "n2")
    change("DELETED", "b", "n2")
    assert steps == [("a", "n1", "n2")], "the old state is the last one that was taken"
    await until(lambda: "POST /api/v1/namespaces/x/events" in api.log)
    assert caplog.text.count("x/a failed") == 1
    writing.cancel()


@pytest.mark.odd_objects
async def test_failed_event_is_redelivered(api: MemoryApi, clock: ManualClock) -> None:
    informer = Informer(api.client(), PODS, Pod, clock, rng=seeded(1))
    steps: list[tuple[str | None, str | None]] = []
    broken = True

    def take(old: Pod | None, new: Pod | None) -> None:
        if broken:
            raise ValueError("not now")
        steps.append((old.node if old else None, new.node if new else None))

    informer.add_handler(take)
    for kind in ("ADDED", "MODIFIED"):
        informer.apply(WatchEvent(kind, json.dumps(body("a", kind)).encode()))
    for _ in range(5):
        await asyncio.sleep(0)
        clock.advance(60)
    broken = False
    for _ in range(20):
        await asyncio.sleep(0)
        clock.advance(60)
    assert steps == [(None, "MODIFIED")]


@pytest.mark.odd_objects
async def test_condition_error_propagates_to_waiter(informer: Informer[Pod], api: MemoryApi) -> None:
    await informer.synced.wait()
    responses = iter([False])
    waits = asyncio.ensure_future(informer.wait_for(lambda: {False: False}[next(responses, True)]))
    await asyncio.sleep(0)
    api.put(f"{PODS}/a", body("a"))
    with pytest.raises(KeyError):
        await waits
    assert len(informer) == 1


@pytest.mark.parametrize("is_cut", [False, True])
async def test_immediately_closed_watches_back_off(
    api: MemoryApi, informer: Informer[Pod], clock: ManualClock, monkeypatch: pytest.MonkeyPatch, is_cut: bool
) -> None:
    """A tunnel or a load balancer without a server behind it accepts connections, and closes them."""

    def end(*_: object, **__: object) -> httpx.Response:
        if is_cut:
            raise httpx.RemoteProtocolError("the server closed the connection without a response")
        return httpx.Response(200)

    await informer.synced.wait()
    with monkeypatch.context() as patch:
        patch.setattr(api, "_watch", end)
        api.drop()
        for _ in range(200):
            await asyncio.sleep(0)
    assert len(api.log) <= 3
    api.put(f"{PODS}/a", body("a"))
    clock.advance(2 * FIRST_DELAY)
    await until(lambda: len(informer) == 1)


async def test_busy_server_causes_no_relist(api: MemoryApi, clock: ManualClock) -> None:
    client = api.client()
    await client.create(PODS, body("a"))
    with (
        patch.object(client, "watch", side_effect=StatusError(429, "TooManyRequests", "later")) as watch,
        patch.object(client, "get_bytes", wraps=client.get_bytes) as lists,
    ):
        task = asyncio.ensure_future(Informer(client, PODS, Pod, clock).run())
        await until(lambda: watch.call_count == 1)
        clock.advance(2 * FIRST_DELAY)
        await until(lambda: watch.call_count == 2)
        task.cancel()
    assert [call.args[1].get("limit") for call in lists.mock_calls] == [None, "1"]


async def test_a_raw_field_does_not_keep_the_whole_list(api: MemoryApi, clock: ManualClock) -> None:
    class Templated(msgspec.Struct):
        metadata: Meta
        node: msgspec.Raw

    response = json.dumps({"metadata": {"resourceVersion": "1"}, "items": [body("a"), body("b")]}).encode()
    informer = Informer(client := api.client(), PODS, Templated, clock)
    with patch.object(client, "get_bytes", return_value=response):
        before = sys.getrefcount(response)
        await informer._relist(False)
        after = sys.getrefcount(response)
    assert (len(informer), after) == (2, before)
