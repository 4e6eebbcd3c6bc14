"""The reflector that fills all watch caches: lists everything in etcd once, then watches it.

A single watch covers all of etcd, so one revision applies to all caches, and since every revision arrives as an event,
no progress requests are needed. A consistent read fetches etcd's current revision (concurrent reads share one request)
and waits for the watch to reach it.
"""

import asyncio
import heapq
import logging
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from itertools import filterfalse

from apimachinery import errors
from apimachinery.resources import ResourceInfo
from apiserver.storage.encoding import Indexer
from apiserver.storage.store import ROOT, EtcdMetrics
from apiserver.storage.watch_cache import CacheEntry, Item, ResourceCache, drop_decoded_objects, initializing_error
from apiserver.storage.watchers import FlushTimer, WatchDispatcher
from component_base.clock import Clock
from component_base.rpc import Code, RpcError
from component_base.tasks import spawn
from kubeclient.etcd3 import EtcdClient, KeyValue, RangeResult, prefix_end

log = logging.getLogger(__name__)

#: Objects per page: 64 pods fit in the CPU cache and load in 60% of the time that pages of 250 take. Very large
#: datastores use larger pages, since etcd counts all remaining keys for each.
PAGE_SIZE, MAX_PAGES = 64, 500
#: How long a read waits for the caches to reach etcd's revision; then it fails.
FRESHNESS_TIMEOUT_SECONDS = 3.0
RETRY_SECONDS = 1.0
#: How many recent revisions a new apiserver inspects; more than a restart writes.
LOOK_BACK_REVISIONS = 32
#: How often resources without changes drop their old changes, and all of them their decoded objects.
CLEANUP_SECONDS = 30.0
#: As in upstream's client of conversion webhooks.
CONVERSION_SECONDS = 30.0
#: Makes the cache of one version of a custom resource; it calls its argument with a cache that is no longer usable.
MakeCache = Callable[[Callable[[ResourceCache], None]], ResourceCache]


def _cache_key(info: ResourceInfo) -> str:
    per_version = info.custom is not None and info.custom.convert is not None
    return f"{info.etcd_prefix}/{info.version}" if per_version else f"{info.etcd_prefix}/"


class Reflector:
    """Owns the watch caches of all resources and keeps them in sync with etcd."""

    def __init__(self, client: EtcdClient, clock: Clock) -> None:
        self._client = client
        self._clock = clock
        self.metrics = EtcdMetrics(clock)
        self.revision = 0
        self.ready = asyncio.Event()
        #: The timer that all watches share.
        self.flush_timer = FlushTimer()
        self._caches: dict[str, ResourceCache] = {}
        self._hubs: dict[str, WatchDispatcher] = {}
        #: By storage prefix. For custom resources with a conversion webhook, every version in use has a cache of its
        #: own.
        self._routes: dict[str, tuple[ResourceCache, ...]] = {}
        #: By storage prefix and version.
        self._cache_factories: dict[str, dict[str, MakeCache]] = {}
        #: By storage prefix: the last revision with a change there, if the reflector has seen one.
        self._last_change: dict[str, int] = {}
        self._history_start = 0
        self._loading: dict[str, asyncio.Task[None]] = {}
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._sequence = 0
        #: The callers waiting for the next read of etcd's current revision.
        self._revision_waiters: list[asyncio.Future[int]] = []
        self._fetching_revision = False

    # -- Caches

    def cache(self, info: ResourceInfo, selectable: tuple[str, ...] = ()) -> ResourceCache:
        """Returns the watch cache of a resource, creating it on first use.

        All API versions share one cache, unless the resource has a conversion webhook. Then each version has its own,
        all created together so that they hold the same history. Raises StatusError 404 for a custom resource that is no
        longer served.
        """
        key = _cache_key(info)
        cache = self._caches.get(key)
        if cache is None:
            prefix = f"{info.etcd_prefix}/"
            if info.custom is None:
                self._add(prefix, ResourceCache(prefix, Indexer(info.strategy.selectable, selectable)))
            else:
                for view, factory in self._cache_factories.get(prefix, {}).items():
                    if prefix + view not in self._caches:
                        self._add(prefix + view, factory(self._drop))
            cache = self._caches.get(key)
            if cache is None:
                raise errors.path_not_found()
        return cache

    def _add(self, key: str, cache: ResourceCache) -> None:
        self._caches[key] = cache
        self._routes[cache.prefix] = (*self._routes.get(cache.prefix, ()), cache)
        self._hubs[key] = WatchDispatcher(cache)
        if self.ready.is_set():
            self._loading[key] = spawn(self._load_one(cache), f"load {key}")

    def hub(self, info: ResourceInfo) -> WatchDispatcher:
        return self._hubs[_cache_key(info)]

    def register_custom_resource(self, info: ResourceInfo, view: str, factory: MakeCache) -> None:
        """Registers the factory that creates a custom resource's watch cache on its first request.

        `view` is the API version that the cache holds, or "" if all versions share it.
        """
        self._cache_factories.setdefault(f"{info.etcd_prefix}/", {})[view] = factory

    def unregister_custom_resource(self, info: ResourceInfo) -> None:
        """Removes a custom resource that is gone or was redefined, and ends the watches of all its versions."""
        prefix = f"{info.etcd_prefix}/"
        self._cache_factories.pop(prefix, None)
        for cache in self._routes.get(prefix, ()):
            self._drop(cache)

    def _drop(self, cache: ResourceCache) -> None:
        key = next((key for key, other in self._caches.items() if other is cache), None)
        if key is None:  # a newer CRD's cache may have taken its key
            return
        del self._caches[key]
        cache.is_synchronous = False
        self._hubs.pop(key).close()
        self._loading.pop(key, None)
        if remaining := tuple(other for other in self._routes.pop(cache.prefix) if other is not cache):
            self._routes[cache.prefix] = remaining

    async def wait_until_loaded(self, info: ResourceInfo) -> None:
        """Waits until the cache of a custom resource is filled: it is made only with the first request."""
        cache = self.cache(info)
        key = _cache_key(info)
        if cache.loaded:
            return
        await self.ready.wait()
        while True:
            if (loading := self._loading.get(key)) is not None:
                await asyncio.shield(loading)
            async with asyncio.timeout(CONVERSION_SECONDS):
                await cache.wait_for_progress()
            cache = self.cache(info)
            if cache.loaded:
                break
        await self.wait_for_revision(cache.oldest_revision)

    def is_current(self, cache: ResourceCache) -> bool:
        """Returns whether a cache is at the reflector's revision: not while loading, converting, or after being
        dropped.
        """
        receives_events = cache.is_synchronous or cache in self._routes.get(cache.prefix, ())
        return (
            receives_events
            and cache.loaded
            and (cache.is_synchronous or cache.applied_revision(self.revision) == self.revision)
        )

    def counts(self, info: ResourceInfo) -> tuple[int, int] | None:
        """Returns (number of objects, number of open watches) for a resource, or None if it has no watch cache yet."""
        key = _cache_key(info)
        cache = self._caches.get(key)
        return None if cache is None else (len(cache.entries), self._hubs[key].watchers)

    def end_watches(self) -> None:
        """Ends all watches gracefully, telling clients the revision to resume from on another apiserver or after a
        restart.
        """
        for key, hub in self._hubs.items():
            hub.close(self._caches[key].applied_revision(self.revision))

    def _route(self, key: str) -> tuple[ResourceCache, ...]:
        """The longest prefix counts: /registry/services/specs/a/b lies in /registry/services/specs/."""
        first = key.find("/", len(ROOT)) + 1
        caches = self._routes.get(key[:first])
        if caches is None and first:
            caches = self._routes.get(key[: key.find("/", first) + 1])
        return caches or ()

    # -- Following etcd

    async def run(self) -> None:
        """Lists and watches etcd forever, relisting if the watch fails or its revision was compacted."""
        while True:
            try:
                await self._load()
                self.ready.set()
                # The caches skip the first event. The watch needs one to recognise etcd after a break.
                async with aclosing(self._client.watch(b"\0", b"\0", self.revision)) as watch:
                    async for changes in watch:
                        self._apply_events(changes)
            except RpcError as error:
                compacted = error.code is Code.OUT_OF_RANGE
                log.warning("etcd watch ended, relisting: %s", error.message)
                await self._clock.sleep(0.0 if compacted else RETRY_SECONDS)

    async def run_cleanup(self) -> None:
        """Periodically trims watch history, compresses idle entries, drops decoded objects and retries decryption."""
        while True:
            await self._clock.sleep(CLEANUP_SECONDS)
            now = self._clock.monotonic()
            for cache in list(self._caches.values()):
                cache.trim_history(now)
                for _ in cache.compress_idle():
                    await asyncio.sleep(0)
            drop_decoded_objects()
            self.relist_undecryptable()

    def relist_undecryptable(self) -> None:
        """Relists the resources that have objects which could not be decrypted."""
        for key, cache in self._caches.items():
            if cache.has_undecryptable and (key not in self._loading or self._loading[key].done()):
                cache.begin_relist()
                self._loading[key] = spawn(self._load_one(cache), f"load {key}")

    @property
    def unreadable(self) -> str:
        """Returns the read error of a watch cache that has an undecryptable object, or "" if all objects can be
        decrypted.
        """
        return next((cache.read_error for cache in self._caches.values() if cache.has_undecryptable), "")

    async def _load(self) -> None:
        listed: dict[str, list[Item | CacheEntry]] = {name: [] for name in self._caches}
        initial_caches = dict(self._caches)

        async def on_page(kvs: list[KeyValue]) -> None:
            items: dict[str, list[Item]] = {}
            for kv in kvs:
                key = kv.key.decode()
                if caches := self._route(key):
                    prefix = caches[0].prefix
                    items.setdefault(prefix, []).append((key[len(prefix) :], kv.value, kv.mod_revision, kv.lease))
            for name, cache in initial_caches.items():
                if cache.prefix in items:
                    listed[name] += cache.read(items[cache.prefix])

        revision = await self._list_pages(ROOT, on_page)
        self._last_change.clear()
        self._history_start = revision if self.ready.is_set() else await self._look_back(revision)
        now = self._clock.monotonic()
        for name, cache in initial_caches.items():
            if self._caches.get(name) is cache:
                cache.load(listed.pop(name), revision, now, self._last_change.get(cache.prefix, self._history_start))
            if revision >= self.revision:  # otherwise a list could label restored objects with the later revision
                await asyncio.sleep(0)
        for cache in [other for name, other in self._caches.items() if initial_caches.get(name) is not other]:
            self._drop(cache)  # it was made meanwhile, at the earlier revision; the next request makes a new one
        if (before := self.revision) > revision:
            log.warning("etcd went back from revision %d to %d: it was restored or replaced", before, revision)
            self.revision = revision
        self._advance(revision)

    async def _look_back(self, revision: int) -> int:
        """Notes which resources have changed shortly before `revision`; returns the revision after which that is known.

        So watches from before a restart go on, and their clients need not list again, all at the same moment.
        """
        start_revision = max(1, revision - LOOK_BACK_REVISIONS)
        watch = EtcdClient.watch(self._client, b"\0", b"\0", start_revision)  # only keys count, so nothing is decrypted
        with suppress(RpcError, TimeoutError):  # etcd has compacted them
            async with asyncio.timeout(RETRY_SECONDS), aclosing(watch):
                seen = start_revision
                while seen < revision:
                    for kv in await anext(watch):
                        if (seen := kv.mod_revision) <= revision:
                            self._last_change[self._prefix(kv.key.decode("utf-8", "replace"))] = seen
                return start_revision
        return revision

    def _prefix(self, key: str) -> str:
        """A custom resource's keys begin with /registry/<group>/<plural>/, and it may have no cache yet."""
        caches = self._route(key)
        return caches[0].prefix if caches else key[: key.find("/", key.find("/", len(ROOT)) + 1) + 1]

    async def _load_one(self, cache: ResourceCache) -> None:
        """Reads a resource that was added while running, at the reflector's present revision.

        Watches can begin at the last change that the reflector has seen there, since nothing has changed after it.
        """
        items: list[Item] = []

        async def on_page(kvs: list[KeyValue]) -> None:
            items.extend((kv.key.decode()[len(cache.prefix) :], kv.value, kv.mod_revision, kv.lease) for kv in kvs)

        start_revision = max(cache.oldest_revision, self._last_change.get(cache.prefix, self._history_start))
        try:
            revision = await self._list_pages(cache.prefix, on_page, self.revision)
        except RpcError:
            cache.is_relisting = False  # or it would keep all events for a `load` that may never come
            if not cache.loaded:  # the next request makes a new one
                self._drop(cache)
            raise
        cache.load(items, revision, self._clock.monotonic(), start_revision)

    async def _list_pages(
        self, prefix: str, on_page: Callable[[list[KeyValue]], Awaitable[None]], revision: int = 0
    ) -> int:
        """Lists a prefix at one revision (0: the latest), calls `on_page` for each page, and returns the revision."""

        async def page_from(start: bytes, limit: int) -> RangeResult:
            with self.metrics.timer("list", prefix):
                return await self._client.range(start, prefix_end(prefix.encode()), limit=limit, revision=revision)

        page = await page_from(prefix.encode(), PAGE_SIZE)
        revision = revision or page.revision
        limit = max(PAGE_SIZE, page.count // MAX_PAGES)
        while page.more:  # etcd makes the next page while this one is decoded
            page, _ = await asyncio.gather(page_from(page.kvs[-1].key + b"\0", limit), on_page(page.kvs))
        await on_page(page.kvs)
        return revision

    def _apply_events(self, changes: list[KeyValue]) -> None:
        now = self._clock.monotonic()
        received = self.metrics.received
        for kv in changes:
            key = kv.key.decode("utf-8", "replace")
            caches = self._route(key)
            prefix = caches[0].prefix if caches else self._prefix(key)
            self._last_change[prefix] = kv.mod_revision
            received[prefix] = received.get(prefix, 0) + 1
            for cache in caches:
                value = None if kv.is_deleted else kv.value
                cache.apply(key[len(cache.prefix) :], value, kv.mod_revision, kv.lease, now)
        self._advance(changes[-1].mod_revision)

    def _advance(self, revision: int) -> None:
        self.revision = max(self.revision, revision)
        while self._waiting and self._waiting[0][0] <= self.revision:
            _, _, waiting = heapq.heappop(self._waiting)
            if not waiting.done():
                waiting.set_result(None)

    # -- Waiting

    async def wait_for_revision(self, revision: int, cache: ResourceCache | None = None) -> None:
        """Waits until the caches have reached `revision`. Raises StatusError 504 on timeout.

        Pass the `cache` to be read, since one with webhook conversion can lag. Raises StatusError 429 if its CRD has
        changed meanwhile and it has missed an event since.
        """
        if revision > self.revision:
            await self._wait_for_watch(revision)
        if cache is None or cache.is_synchronous:
            return
        if cache.applied_revision(revision) < revision:
            async with asyncio.timeout(CONVERSION_SECONDS):
                while cache.applied_revision(revision) < revision:
                    await cache.wait_for_progress()
        is_dropped = cache not in self._routes.get(cache.prefix, ())
        if is_dropped and self._last_change.get(cache.prefix, self._history_start) > cache.revision:
            raise initializing_error("the CustomResourceDefinition has just changed")

    async def _wait_for_watch(self, revision: int) -> None:
        self._sequence += 1
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        item = (revision, self._sequence, future)
        heapq.heappush(self._waiting, item)
        try:
            async with asyncio.timeout(FRESHNESS_TIMEOUT_SECONDS):
                await future
        except TimeoutError:
            raise resource_version_too_large(revision, self.revision) from None
        finally:
            if future.cancelled() and item in self._waiting:  # a revision that never comes would keep it for ever
                self._waiting.remove(item)
                heapq.heapify(self._waiting)

    async def wait_until_fresh(self, cache: ResourceCache | None = None) -> int:
        """Waits until the caches hold everything that was stored before this call; returns that revision."""
        # A linearizable read that begins after this call; concurrent callers share one.
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._revision_waiters.append(future)
        if not self._fetching_revision:
            self._fetching_revision = True
            spawn(self._fetch_revision(), "fetch etcd's revision")
        revision = await future
        await self.wait_for_revision(revision, cache)
        return revision

    async def _fetch_revision(self) -> None:
        try:
            while self._revision_waiters:
                waiters = self._revision_waiters
                self._revision_waiters = []
                try:
                    with self.metrics.timer("get", "revision"):
                        revision = await self._client.revision()
                except RpcError as error:
                    for future in filterfalse(asyncio.Future.cancelled, waiters):
                        future.set_exception(error)
                else:
                    for future in filterfalse(asyncio.Future.cancelled, waiters):
                        future.set_result(revision)
        finally:
            self._fetching_revision = False


def resource_version_too_large(requested: int, current: int) -> errors.StatusError:
    """Returns the "Too large resource version" error for a future revision; clients recognise it and retry."""
    cause = {"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}
    return errors.StatusError(
        504,
        "Timeout",
        f"Timeout: Too large resource version: {requested}, current: {current}",
        {"causes": [cause], "retryAfterSeconds": 1},
    )
