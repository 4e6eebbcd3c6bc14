"""A watch sends bookmarks when they are due, ends in time, and leaves nothing behind."""

import asyncio
import sys
from types import SimpleNamespace
from typing import Any

import orjson
import pytest

from apimachinery.errors import StatusError
from apimachinery.resources import ResourceInfo
from apiserver.request.exchange import HttpExchange
from apiserver.request.request_info import ResponseFormat
from apiserver.request.traffic_recorder import TrafficRecorder
from apiserver.storage.reflector import Reflector, resource_version_too_large
from apiserver.storage.watchers import CHUNK_BYTES, Watcher
from apiserver.verbs.render import Renderer
from apiserver.verbs.watch import BEFORE_END_SECONDS, WatchStream, changes_since, watch
from kinds import table
from kinds.resources import RESOURCES, require
from tests.support.manual_clock import ManualClock
from tests.support.waiting import until


class QuietWatcher:
    """A source without events, whose waits end `early` seconds too soon, as the loop's timers do."""

    closed = first = False

    def __init__(self, clock: ManualClock, early: float) -> None:
        self._clock = clock
        self._early = early
        self.waits = 0

    async def wait(self, seconds: float) -> bool:
        self.waits += 1
        assert self.waits < 20, "it does not come to its end"
        self._clock.advance(max(0.0, seconds - self._early))
        return False

    def drain(self) -> bytes:
        return b""


@pytest.mark.parametrize("early", [0.0, 0.0009])
@pytest.mark.parametrize(("timeout", "bookmarks"), [(1.0, 0), (3.0, 1), (30.0, 1), (100.0, 2)])
async def test_idle_watch_has_few_bookmarks_and_times_out(early: float, timeout: float, bookmarks: int) -> None:
    clock = ManualClock()
    sent: list[float] = []

    def push(data: bytes) -> bool:
        sent.append(clock.monotonic())
        return True

    core: Any = SimpleNamespace(clock=clock, reflector=SimpleNamespace(revision=7))
    exchange: Any = SimpleNamespace(is_paused=False, check_single=lambda: None, push=push)
    renderer: Any = SimpleNamespace(bookmark=lambda revision, initial, first: b"bookmark")
    cache: Any = SimpleNamespace(applied_revision=lambda revision: revision)
    began = clock.monotonic()
    watcher: Any = QuietWatcher(clock, early)
    await WatchStream(core, exchange, cache, watcher, renderer, timeout, True)._stream_events()
    assert len(sent) == bookmarks
    assert not sent or sent[-1] - began == pytest.approx(timeout - BEFORE_END_SECONDS, abs=0.01)
    assert clock.monotonic() - began == pytest.approx(timeout, abs=0.01)


async def test_a_bookmark_overtakes_no_event_of_a_slow_client() -> None:
    """If its connection broke after the bookmark, the client would go on from there and never get the event."""
    clock, feed = ManualClock(), SimpleNamespace(revision=7)
    sent: list[bytes] = []

    class Waited(Watcher):
        async def wait(self, timeout: float) -> bool:
            if not self._pending:
                clock.advance(timeout)
            return bool(self._pending)

    async def send(message: Any) -> None:
        """While it waits for the client, the next change arrives."""
        sent.extend(message["body"].split())
        if feed.revision < 9:
            feed.revision += 1
            watcher.push(b"event-%d " % feed.revision)

    watcher = Waited()
    core: Any = SimpleNamespace(clock=clock, reflector=feed)
    exchange: Any = SimpleNamespace(is_paused=True, check_single=lambda: None, push=lambda data: False, send=send)
    renderer: Any = SimpleNamespace(bookmark=lambda revision, initial, first: b"bookmark-%d " % revision)
    cache: Any = SimpleNamespace(applied_revision=lambda revision: revision)
    await WatchStream(core, exchange, cache, watcher, renderer, 30.0, True)._stream_events()
    assert sent == [b"event-8", b"event-9", b"bookmark-9"]


class SlowClient:
    """The client of a watch that is 10 MB behind, and that the server has closed at revision 9."""

    def __init__(self, seconds_per_send: float = 0.0, leaves: bool = False) -> None:
        self.events = [b"%099999d;" % number for number in range(100)]
        self.sent: list[bytes] = []
        self.clock = ManualClock()
        self._seconds_per_send = seconds_per_send
        self._leaves = leaves

    async def _send(self, message: Any) -> None:
        self.sent.append(message["body"])
        self.clock.advance(self._seconds_per_send)

    async def _receive(self) -> Any:
        if not self._leaves:
            await asyncio.Event().wait()
        return {"type": "http.disconnect"}

    async def watch(self, initial: bool = False) -> bytes:
        """Returns the response's body. The events are the initial state if `initial`, and otherwise the backlog."""
        watcher = Watcher()
        for event in () if initial else self.events:
            watcher.push(event)
        watcher.close(final_revision=9)
        core: Any = SimpleNamespace(clock=self.clock)
        exchange: Any = SimpleNamespace(started=True, is_paused=False, path="", send=self._send, receive=self._receive)
        exchange.check_single, exchange.push = lambda: None, lambda data: False
        renderer: Any = SimpleNamespace(bookmark=lambda revision, initial, first: b"bookmark-%d" % revision)
        stream = WatchStream(core, exchange, core, watcher, renderer, 30.0, True)
        await stream.run((event * 3 for event in self.events if initial), None, "")
        return b"".join(self.sent)


async def test_a_backlog_is_sent_in_chunks_and_before_the_last_bookmark() -> None:
    """Each watch would otherwise hold its own copy of up to 64 MiB."""
    client = SlowClient()
    assert await client.watch() == b"".join(client.events) + b"bookmark-9"
    assert max(map(len, client.sent)) < 2 * CHUNK_BYTES


async def test_a_watch_that_times_out_within_its_backlog_has_no_bookmark() -> None:
    client = SlowClient(seconds_per_send=10.0)
    assert await client.watch() == b"".join(client.events[:9])


@pytest.mark.parametrize("initial", [False, True], ids=["backlog", "initial state"])
async def test_nothing_more_is_copied_for_a_client_that_has_left(initial: bool) -> None:
    """When many stalled clients leave at once, that work would block all other requests."""
    assert len(await SlowClient(leaves=True).watch(initial)) < 4 * CHUNK_BYTES


@pytest.mark.parametrize("initial", [False, True])
async def test_changes_can_be_waited_for_and_a_state_to_come_cannot(initial: bool) -> None:
    info, cache = RESOURCES[0], SimpleNamespace(changes_since=lambda revision: [])

    async def reached(revision: int, _: Any) -> None:
        raise resource_version_too_large(revision, 7)

    core: Any = SimpleNamespace(reflector=SimpleNamespace(revision=7, wait_for_revision=reached, cache=lambda _: cache))
    requested = changes_since(core, info, cache, 1000, initial)  # type: ignore[arg-type]
    if initial:
        with pytest.raises(StatusError, match="Too large resource version"):
            await requested
    else:
        assert await requested == []


async def test_a_read_that_has_given_up_leaves_nothing_behind(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("apiserver.storage.reflector.FRESHNESS_TIMEOUT_SECONDS", 0.001)
    feed = Reflector(SimpleNamespace(), ManualClock())  # type: ignore[arg-type]
    with pytest.raises(StatusError, match="Too large resource version"):
        await feed.wait_for_revision(1 << 60)
    assert feed._waiting == []


async def test_a_watch_whose_first_object_cannot_be_shown_leaves_nothing_behind() -> None:
    """Its client would retry every second, and each watcher that stays would collect all events."""
    unused: Any = None
    info, clock = require("v1", "configmaps"), ManualClock()
    feed = Reflector(unused, clock)
    stored = b'{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"x","namespace":"a"}}'
    feed.cache(info).load([("a/x", stored, 2, 0)], 2, 0.0)

    def event(*_: Any) -> bytes:
        raise ValueError("no form")

    renderer = SimpleNamespace(projection=None, view=(), event=event)
    core: Any = SimpleNamespace(
        reflector=feed, clock=clock, traffic=TrafficRecorder(clock, feed.metrics), renderer=lambda *_: renderer
    )
    query = b"watch=1&resourceVersion=0&timeoutSeconds=60"
    scope = {"type": "http", "method": "GET", "path": info.path(), "query_string": query, "headers": []}
    with pytest.raises(ValueError, match="no form"):
        await watch(core, HttpExchange(scope, unused, unused), info)
    assert feed.hub(info).watchers == 0


@pytest.mark.parametrize("since", [0, 1], ids=["initial state", "past changes"])
async def test_an_open_watch_keeps_nothing_that_it_has_sent(since: int) -> None:
    unused: Any = None
    info, clock = require("v1", "configmaps"), ManualClock()
    feed, event, sent = Reflector(unused, clock), bytes(100), bytearray()
    cache = feed.cache(info)
    cache.load([], 1, 0.0)
    cache.apply("a/x", b'{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"x","namespace":"a"}}', 2, 0, 0.0)
    feed.revision = 2

    def references() -> list[int]:
        """None of these can have weak references."""
        return [sys.getrefcount(item) for item in (event, *cache.list_entries(""), *(cache.changes_since(1) or ()))]

    async def send(message: Any) -> None:
        sent.extend(message.get("body", b""))

    renderer = SimpleNamespace(projection=None, view=(), event=lambda *_: event)
    core: Any = SimpleNamespace(
        reflector=feed, clock=clock, traffic=TrafficRecorder(clock, feed.metrics), renderer=lambda *_: renderer
    )
    query = b"watch=1&resourceVersion=%d&timeoutSeconds=600" % since
    scope = {"type": "http", "method": "GET", "path": info.path(), "query_string": query, "headers": []}
    before, client = references(), asyncio.Queue[Any]()
    watching = asyncio.create_task(watch(core, HttpExchange(scope, client.get, send), info))
    await until(lambda: sent == event)
    assert references() == before
    assert not watching.done()
    client.put_nowait({"type": "http.disconnect"})
    await watching


@pytest.mark.parametrize(
    "info", [resource for resource in RESOURCES if resource.is_stored], ids=lambda resource: resource.group_resource
)
def test_a_bookmark_is_a_row_in_tables_of_every_kind(info: ResourceInfo) -> None:
    renderer = Renderer(info, ResponseFormat(transform="Table"), "", ManualClock())
    event = orjson.loads(renderer.bookmark(5, initial_end=True, first=False))
    (row,) = event["object"]["rows"]
    assert len(row["cells"]) >= len(table.columns(info))
    assert row["object"]["metadata"] == {"resourceVersion": "5", "annotations": {"k8s.io/initial-events-end": "true"}}
