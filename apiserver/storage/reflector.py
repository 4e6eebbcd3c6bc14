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
from apiserver.storage.watch_cache import CacheEntry, Item, ResourceCache, forget_decoded, initializing
from apiserver.storage.watchers import FlushTimer, WatchHub
from component_base.clock import Clock
from component_base.rpc import Code, RpcError
from component_base.tasks import spawn
from kubeclient.etcd3 import EtcdClient, KeyValue, RangeResult, prefix_end

log = logging.getLogger(__name__)

#: Objects per page: 64 pods fit in the CPU cache and load in 60% of the time that pages of 250 take. Very large
#: datastores use larger pages, since etcd counts all remaining keys for each.
PAGE, MAX_PAGES = 64, 500
#: How long a read waits for the caches to reach etcd's revision; then it fails.
FRESHNESS_TIMEOUT_SECONDS = 3.0
RETRY_SECONDS = 1.0
#: How many recent revisions a new apiserver inspects; more than a restart writes.
LOOK_BACK = 32
#: How often resources without changes drop their old changes, and all of them their decoded objects.
CLEANUP_SECONDS = 30.0
#: As in upstream's client of conversion webhooks.
CONVERSION_SECONDS = 30.0
#: Makes the cache of one version of a custom resource; it calls its argument with a cache that is no longer usable.
MakeCache = Callable[[Callable[[ResourceCache], None]], ResourceCache]


def _key(info: ResourceInfo) -> str:
    own = info.custom is not None and info.custom.convert is not None
    return f"{info.etcd_prefix}/{info.version}" if own else f"{info.etcd_prefix}/"


class Reflector:
    """Owns the watch caches of all resources and keeps them in sync with etcd."""

    def __init__(self, client: EtcdClient, clock: Clock) -> None:
        self._client = client
        self._clock = clock
        self.times = EtcdMetrics(clock)
        self.revision = 0
        self.ready = asyncio.Event()
        #: The timer that all watches share.
        self.beat = FlushTimer()
        self._caches: dict[str, ResourceCache] = {}
        self._hubs: dict[str, WatchHub] = {}
        #: By storage prefix. For custom resources with a conversion webhook, every version in use has a cache of its
        #: own.
        self._routes: dict[str, tuple[ResourceCache, ...]] = {}
        #: By storage prefix and version.
        self._custom: dict[str, dict[str, MakeCache]] = {}
        #: By storage prefix: the last revision with a change there, if the reflector has seen one.
        self._changed: dict[str, int] = {}
        self._began = 0
        self._loading: dict[str, asyncio.Task[None]] = {}
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        self._sequence = 0
        #: The callers waiting for the next read of etcd's current revision.
        self._askers: list[asyncio.Future[int]] = []
        self._asking = False

    # -- Caches

    def cache(self, info: ResourceInfo, selectable: tuple[str, ...] = ()) -> ResourceCache:
        """The cache for the resource's storage prefix, which its versions share; made at the first call.

        If a webhook converts, each version has its own cache. All are made at the same time, so that a watch finds the
        same history in each. Raises StatusError 404 for a custom resource that is no longer served.
        """
        key = _key(info)
        found = self._caches.get(key)
        if found is None:
            prefix = f"{info.etcd_prefix}/"
            if info.custom is None:
                self._add(prefix, ResourceCache(prefix, Indexer(info.strategy.selectable, selectable)))
            else:
                for view, make in self._custom.get(prefix, {}).items():
                    if prefix + view not in self._caches:
                        self._add(prefix + view, make(self._drop))
            found = self._caches.get(key)
            if found is None:
                raise errors.path_not_found()
        return found

    def _add(self, key: str, cache: ResourceCache) -> None:
        self._caches[key] = cache
        self._routes[cache.prefix] = (*self._routes.get(cache.prefix, ()), cache)
        self._hubs[key] = WatchHub(cache)
        if self.ready.is_set():
            self._loading[key] = spawn(self._load_one(cache), f"load {key}")

    def hub(self, info: ResourceInfo) -> WatchHub:
        return self._hubs[_key(info)]

    def serve(self, info: ResourceInfo, view: str, make: MakeCache) -> None:
        """Registers a custom resource; `view` is "" if all versions share a cache, otherwise the version.

        The cache is made with the first request.
        """
        self._custom.setdefault(f"{info.etcd_prefix}/", {})[view] = make

    def forget(self, info: ResourceInfo) -> None:
        """Removes a custom resource that is gone or was redefined, and ends the watches of all its versions."""
        prefix = f"{info.etcd_prefix}/"
        self._custom.pop(prefix, None)
        for cache in self._routes.get(prefix, ()):
            self._drop(cache)

    def _drop(self, cache: ResourceCache) -> None:
        key = next((key for key, one in self._caches.items() if one is cache), None)
        if key is None:  # a newer CRD's cache may have taken its key
            return
        del self._caches[key]
        cache.is_in_step = False
        self._hubs.pop(key).close()
        self._loading.pop(key, None)
        if left := tuple(one for one in self._routes.pop(cache.prefix) if one is not cache):
            self._routes[cache.prefix] = left

    async def prepared(self, info: ResourceInfo) -> None:
        """Waits until the cache of a custom resource is filled: it is made only with the first request."""
        cache, key = self.cache(info), _key(info)
        if cache.loaded:
            return
        await self.ready.wait()
        while True:
            if (loading := self._loading.get(key)) is not None:
                await asyncio.shield(loading)
            async with asyncio.timeout(CONVERSION_SECONDS):
                await cache.progress()
            cache = self.cache(info)
            if cache.loaded:
                break
        await self.reached(cache.floor)

    def has_all(self, cache: ResourceCache) -> bool:
        """Returns whether a cache is at the reflector's revision: not while loading, converting, or after being
        dropped.
        """
        is_fed = cache.is_in_step or cache in self._routes.get(cache.prefix, ())
        return is_fed and cache.loaded and (cache.is_in_step or cache.at(self.revision) == self.revision)

    def counts(self, info: ResourceInfo) -> tuple[int, int] | None:
        """The numbers of a resource's objects and of its watches; None if it has no cache yet."""
        key = _key(info)
        cache = self._caches.get(key)
        return None if cache is None else (len(cache.entries), self._hubs[key].watchers)

    def end_watches(self) -> None:
        """Ends all watches gracefully, telling clients the revision to resume from on another apiserver or after a
        restart.
        """
        for key, hub in self._hubs.items():
            hub.close(self._caches[key].at(self.revision))

    def _route(self, key: str) -> tuple[ResourceCache, ...]:
        """The longest prefix counts: /registry/services/specs/a/b lies in /registry/services/specs/."""
        first = key.find("/", len(ROOT)) + 1
        found = self._routes.get(key[:first])
        if found is None and first:
            found = self._routes.get(key[: key.find("/", first) + 1])
        return found or ()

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
                        self._take(changes)
            except RpcError as error:
                compacted = error.code is Code.OUT_OF_RANGE
                log.warning("etcd watch ended, relisting: %s", error.message)
                await self._clock.sleep(0.0 if compacted else RETRY_SECONDS)

    async def tidy(self) -> None:
        """Periodically trims watch history, compresses idle entries, drops decoded objects and retries decryption."""
        while True:
            await self._clock.sleep(CLEANUP_SECONDS)
            now = self._clock.monotonic()
            for cache in list(self._caches.values()):
                cache.forget(now)
                for _ in cache.pack():
                    await asyncio.sleep(0)
            forget_decoded()
            self.read_again()

    def read_again(self) -> None:
        """Relists the resources that have objects which could not be decrypted."""
        for key, cache in self._caches.items():
            if cache.is_locked and (key not in self._loading or self._loading[key].done()):
                cache.begin_relist()
                self._loading[key] = spawn(self._load_one(cache), f"load {key}")

    @property
    def unreadable(self) -> str:
        """Why some object cannot be decrypted; "" if all can."""
        return next((cache.problem for cache in self._caches.values() if cache.is_locked), "")

    async def _load(self) -> None:
        found: dict[str, list[Item | CacheEntry]] = {name: [] for name in self._caches}
        known = dict(self._caches)

        async def take(kvs: list[KeyValue]) -> None:
            items: dict[str, list[Item]] = {}
            for kv in kvs:
                key = kv.key.decode()
                if caches := self._route(key):
                    prefix = caches[0].prefix
                    items.setdefault(prefix, []).append((key[len(prefix) :], kv.value, kv.mod_revision, kv.lease))
            for name, cache in known.items():
                if cache.prefix in items:
                    found[name] += cache.read(items[cache.prefix])

        revision = await self._read(ROOT, take)
        self._changed.clear()
        self._began = revision if self.ready.is_set() else await self._look_back(revision)
        now = self._clock.monotonic()
        for name, cache in known.items():
            if self._caches.get(name) is cache:
                cache.load(found.pop(name), revision, now, self._changed.get(cache.prefix, self._began))
            if revision >= self.revision:  # otherwise a list could label restored objects with the later revision
                await asyncio.sleep(0)
        for cache in [one for name, one in self._caches.items() if known.get(name) is not one]:
            self._drop(cache)  # it was made meanwhile, at the earlier revision; the next request makes a new one
        if (before := self.revision) > revision:
            log.warning("etcd went back from revision %d to %d: it was restored or replaced", before, revision)
            self.revision = revision
        self._advance(revision)

    async def _look_back(self, revision: int) -> int:
        """Notes which resources have changed shortly before `revision`; returns the revision after which that is known.

        So watches from before a restart go on, and their clients need not list again, all at the same moment.
        """
        began = max(1, revision - LOOK_BACK)
        watch = EtcdClient.watch(self._client, b"\0", b"\0", began)  # only keys count, so nothing is decrypted
        with suppress(RpcError, TimeoutError):  # etcd has compacted them
            async with asyncio.timeout(RETRY_SECONDS), aclosing(watch):
                seen = began
                while seen < revision:
                    for kv in await anext(watch):
                        if (seen := kv.mod_revision) <= revision:
                            self._changed[self._prefix(kv.key.decode("utf-8", "replace"))] = seen
                return began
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

        async def take(kvs: list[KeyValue]) -> None:
            items.extend((kv.key.decode()[len(cache.prefix) :], kv.value, kv.mod_revision, kv.lease) for kv in kvs)

        began = max(cache.floor, self._changed.get(cache.prefix, self._began))
        try:
            revision = await self._read(cache.prefix, take, self.revision)
        except RpcError:
            cache.is_read_again = False  # or it would keep all events for a `load` that may never come
            if not cache.loaded:  # the next request makes a new one
                self._drop(cache)
            raise
        cache.load(items, revision, self._clock.monotonic(), began)

    async def _read(self, prefix: str, take: Callable[[list[KeyValue]], Awaitable[None]], revision: int = 0) -> int:
        """Lists a prefix at one revision (0: the latest), calls `on_page` for each page, and returns the revision."""

        async def page_from(start: bytes, limit: int) -> RangeResult:
            with self.times.of("list", prefix):
                return await self._client.range(start, prefix_end(prefix.encode()), limit=limit, revision=revision)

        page = await page_from(prefix.encode(), PAGE)
        revision, limit = revision or page.revision, max(PAGE, page.count // MAX_PAGES)
        while page.more:  # etcd makes the next page while this one is decoded
            page, _ = await asyncio.gather(page_from(page.kvs[-1].key + b"\0", limit), take(page.kvs))
        await take(page.kvs)
        return revision

    def _take(self, changes: list[KeyValue]) -> None:
        now, received = self._clock.monotonic(), self.times.received
        for kv in changes:
            key = kv.key.decode("utf-8", "replace")
            caches = self._route(key)
            prefix = caches[0].prefix if caches else self._prefix(key)
            self._changed[prefix] = kv.mod_revision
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

    async def reached(self, revision: int, cache: ResourceCache | None = None) -> None:
        """Waits until the caches have reached `revision`. Raises StatusError 504 on timeout.

        Pass the `cache` to be read, since one with webhook conversion can lag. Raises StatusError 429 if its CRD has
        changed meanwhile and it has missed an event since.
        """
        if revision > self.revision:
            await self._brought(revision)
        if cache is None or cache.is_in_step:
            return
        if cache.at(revision) < revision:
            async with asyncio.timeout(CONVERSION_SECONDS):
                while cache.at(revision) < revision:
                    await cache.progress()
        is_dropped = cache not in self._routes.get(cache.prefix, ())
        if is_dropped and self._changed.get(cache.prefix, self._began) > cache.revision:
            raise initializing("the CustomResourceDefinition has just changed")

    async def _brought(self, revision: int) -> None:
        self._sequence += 1
        waiting: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        item = (revision, self._sequence, waiting)
        heapq.heappush(self._waiting, item)
        try:
            async with asyncio.timeout(FRESHNESS_TIMEOUT_SECONDS):
                await waiting
        except TimeoutError:
            raise too_large(revision, self.revision) from None
        finally:
            if waiting.cancelled() and item in self._waiting:  # a revision that never comes would keep it for ever
                self._waiting.remove(item)
                heapq.heapify(self._waiting)

    async def fresh(self, cache: ResourceCache | None = None) -> int:
        """Waits until the caches hold everything that was stored before this call; returns that revision."""
        # A linearizable read that begins after this call; concurrent callers share one.
        future: asyncio.Future[int] = asyncio.get_running_loop().create_future()
        self._askers.append(future)
        if not self._asking:
            self._asking = True
            spawn(self._ask(), "fetch etcd's revision")
        revision = await future
        await self.reached(revision, cache)
        return revision

    async def _ask(self) -> None:
        try:
            while self._askers:
                askers, self._askers = self._askers, []
                try:
                    with self.times.of("get", "revision"):
                        revision = await self._client.revision()
                except RpcError as error:
                    for future in filterfalse(asyncio.Future.cancelled, askers):
                        future.set_exception(error)
                else:
                    for future in filterfalse(asyncio.Future.cancelled, askers):
                        future.set_result(revision)
        finally:
            self._asking = False


def too_large(requested: int, current: int) -> errors.StatusError:
    """Returns the "Too large resource version" error for a future revision; clients recognise it and retry."""
    cause = {"reason": "ResourceVersionTooLarge", "message": "Too large resource version"}
    return errors.StatusError(
        504,
        "Timeout",
        f"Timeout: Too large resource version: {requested}, current: {current}",
        {"causes": [cause], "retryAfterSeconds": 1},
    )
