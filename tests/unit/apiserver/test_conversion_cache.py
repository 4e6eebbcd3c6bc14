"""The cache of a version that a webhook converts: order, waiting, failing."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import orjson
import pytest

from apiserver.storage.conversion_cache import BATCH_SIZE, ConvertedCache
from apiserver.storage.encoding import Indexer
from apiserver.storage.watch_cache import ResourceCache, WatchCacheEvent


def value(name: str, version: str = "v1") -> bytes:
    return orjson.dumps({"kind": "Thing", "apiVersion": f"example.com/{version}", "metadata": {"name": name}})


class Webhook:
    """A converter that responds when the test allows it, and can fail."""

    def __init__(self) -> None:
        self.free = asyncio.Event()
        self.calls: list[int] = []
        self.failure: Exception | None = None

    async def convert(self, values: Sequence[bytes]) -> list[bytes]:
        self.calls.append(len(values))
        await self.free.wait()
        if self.failure is not None:
            raise self.failure
        return [value.replace(b"/v1", b"/v2") for value in values]


class Given:
    def __init__(self) -> None:
        self.webhook = Webhook()
        self.given_up = 0
        self.cache = ConvertedCache("/registry/example.com/things/", Indexer(), self.webhook.convert, self.drop)
        self.heard: list[tuple[str, str]] = []
        self.cache.listen(self.hear)

    def drop(self, cache: ResourceCache) -> None:
        self.given_up += 1

    def hear(self, change: WatchCacheEvent) -> None:
        self.heard.append((change.type, change.entry.name))


async def settle(cache: ConvertedCache, revision: int) -> None:
    while cache.applied_revision(revision) < revision:
        await cache.wait_for_progress()


async def test_unconverted_objects_are_not_visible() -> None:
    source = Given()
    cache = source.cache
    cache.load([("a", value("a"), 3, 0)], 5, 0.0)
    cache.apply("b", value("b"), 6, 0, 0.0)
    assert (cache.loaded, cache.applied_revision(6)) == (False, 0)
    source.webhook.free.set()
    await settle(cache, 6)
    assert [entry.data for entry in cache.entries.values()] == [
        b'{"kind":"Thing","apiVersion":"example.com/v2","metadata":{"resourceVersion":"3","name":"a"}}',
        b'{"kind":"Thing","apiVersion":"example.com/v2","metadata":{"resourceVersion":"6","name":"b"}}',
    ]
    source.webhook.free.clear()
    cache.apply("c", value("c"), 9, 0, 0.0)
    assert (cache.applied_revision(9), cache.applied_revision(20), cache.applied_revision(4)) == (8, 8, 4)


async def test_events_are_converted_together_and_applied_in_order() -> None:
    source = Given()
    cache = source.cache
    cache.load([], 1, 0.0)
    await asyncio.sleep(0)
    for number in range(BATCH_SIZE + 10):
        cache.apply("a", value("a"), 2 + number, 0, 0.0)
    cache.apply("a", None, 300, 0, 0.0)
    source.webhook.free.set()
    await settle(cache, 300)
    assert source.webhook.calls == [BATCH_SIZE, 10]
    assert (source.heard[0], source.heard[-1], len(source.heard)) == (("ADDED", "a"), ("DELETED", "a"), BATCH_SIZE + 11)


async def test_waiters_receive_conversion_error() -> None:
    source = Given()
    closed: list[bool] = []
    source.cache.reset_callbacks.append(lambda: closed.append(True))
    source.cache.load([("a", value("a"), 3, 0)], 5, 0.0)
    source.webhook.failure = ValueError("no way")
    waiting = asyncio.ensure_future(settle(source.cache, 5))
    source.webhook.free.set()
    with pytest.raises(ValueError, match="no way"):
        await waiting
    assert (source.given_up, closed) == (1, [True])
    with pytest.raises(ValueError, match="no way"):
        await source.cache.wait_for_progress()


async def test_a_change_during_the_first_read_does_not_undo_a_later_one() -> None:
    """An object is created while the datastore is read, and deleted while the webhook converts what was read."""
    source = Given()
    cache = source.cache
    cache.apply("b", value("b"), 6, 0, 0.0)
    cache.load([("a", value("a"), 3, 0)], 5, 0.0)
    cache.apply("b", None, 7, 0, 0.0)
    source.webhook.free.set()
    await settle(cache, 7)
    assert list(cache.entries) == ["a"]
    assert [(change.type, change.revision) for change in cache.changes] == [("ADDED", 6), ("DELETED", 7)]
