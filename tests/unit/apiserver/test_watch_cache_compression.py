"""A large resource keeps its lasting objects compressed, and no reader can tell."""

import asyncio
from random import Random
from typing import Any

import pytest

from apiserver.request.request_info import ResponseFormat
from apiserver.storage.encoding import CompressedObject, Indexer
from apiserver.storage.listing import ListQuery, page_from_cache
from apiserver.storage.reflector import CLEANUP_SECONDS, Reflector
from apiserver.storage.watch_cache import Item, ResourceCache, WatchCacheEvent
from apiserver.verbs.render import Renderer
from kinds.resources import require
from tests.support.manual_clock import ManualClock
from tests.support.step_counter import lines_run
from tests.support.waiting import until
from tests.unit.apiserver.test_storage import value

MAPS = require("v1", "configmaps")
ITEMS: list[Item] = [(f"a/{n:03}", value(f"{n:03}", "a", app="web" * 20), n + 1, 0) for n in range(96)]


@pytest.fixture
def cache(monkeypatch: pytest.MonkeyPatch) -> ResourceCache:
    monkeypatch.setattr("apiserver.storage.watch_cache.COMPRESS_ABOVE", 90)
    created = ResourceCache("/registry/configmaps/", Indexer())
    created.load(ITEMS, 100, 0.0)
    return created


def plain_after_packing(cache: ResourceCache) -> list[str]:
    list(cache.compress_idle())
    return [entry.name for entry in cache.iter_entries("") if not isinstance(entry.payload, CompressedObject)]


def test_only_models_and_recent_changes_stay_uncompressed(cache: ResourceCache) -> None:
    for revision, (key, data, *_) in enumerate(ITEMS[-2:], 101):
        cache.apply(key, data, revision, 0, 0.0)
    assert plain_after_packing(cache) == ["000", "032", "064", "094", "095"]
    assert plain_after_packing(cache) == ["000", "032", "064", "094"]
    assert lines_run(lambda: list(cache.compress_idle())) < 20, "at rest it looks at no entry"


def test_a_resource_is_packed_only_when_it_has_grown_large(cache: ResourceCache) -> None:
    cache.load(ITEMS[:90], 100, 0.0)
    assert len(plain_after_packing(cache)) == 90
    cache.apply(*ITEMS[90][:2], 101, 0, 0.0)
    assert plain_after_packing(cache) == ["000", "032", "064", "090"]


def test_each_workload_gets_its_own_model(cache: ResourceCache) -> None:
    own = [value(f"{n:03}", "a", app=Random(n // 8).randbytes(300).hex()) for n in range(96)]
    cache.load([(f"a/{n:03}", data, 1, 0) for n, data in enumerate(own)], 1, 0.0)
    assert plain_after_packing(cache) == [f"{n:03}" for n in range(0, 96, 8)]


@pytest.mark.parametrize("transform", ["", "Table", "PartialObjectMetadataList"])
def test_lists_and_their_lengths_stay_the_same(cache: ResourceCache, transform: str) -> None:
    def listed() -> tuple[bytes, int | None]:
        cache.memo.clear()
        renderer = Renderer(MAPS, ResponseFormat(transform=transform), "Object", ManualClock())
        parts, size = renderer.list_parts(page_from_cache(cache, ListQuery(), "", 100))
        return b"".join(parts), size

    before = listed()
    assert len(plain_after_packing(cache)) == 3
    assert listed() == before


def test_objects_may_change_meanwhile_and_outlive_their_model(cache: ResourceCache) -> None:
    reported: list[WatchCacheEvent] = []
    cache.listen(reported.append)
    next(packing := cache.compress_idle())
    for revision, key in enumerate(("a/000", "a/001", "a/032"), 101):
        cache.apply(key, None, revision, 0, 0.0)
    cache.apply("a/040", value("040", "a", app="new"), 104, 0, 0.0)
    list(packing)
    assert [change.entry.peek()["metadata"]["resourceVersion"] for change in reported] == ["101", "102", "103", "104"]
    assert all(entry.peek()["metadata"]["labels"] == entry.labels for entry in cache.iter_entries(""))
    reported.clear()
    cache.load(cache.read(ITEMS), 100, 0.0)
    assert [change.entry.name for change in reported] == ["000", "001", "032", "040"]


async def test_the_feed_packs_from_time_to_time(cache: ResourceCache) -> None:
    unused: Any = None
    feed = Reflector(unused, clock := ManualClock())
    feed._caches["maps"] = cache
    tidying = asyncio.create_task(feed.run_cleanup())
    await asyncio.sleep(0)
    clock.advance(CLEANUP_SECONDS)
    await until(lambda: isinstance(cache.entries["a/095"].payload, CompressedObject))
    tidying.cancel()
