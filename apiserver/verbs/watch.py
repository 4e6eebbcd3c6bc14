"""GET with `watch`: a stream of changes, from a revision, from the present state, or beginning with the whole state."""

import asyncio
import itertools
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import partial

from apimachinery import errors, protobuf
from apimachinery.resources import ResourceInfo
from apiserver.openapi.v2_document import GzipStream
from apiserver.request.exchange import COMPRESSED, HttpExchange
from apiserver.request.query_parameters import list_options
from apiserver.request.request_info import JSON, PROTOBUF
from apiserver.storage.watch_cache import CacheEntry, Change, ResourceCache
from apiserver.storage.watchers import Watcher, WatchGroup
from apiserver.verbs.handler_context import HandlerContext, selection
from apiserver.verbs.render import Renderer, batches
from apiserver.websocket_response import WebSocketResponse, frames, is_websocket_request, lines
from component_base.tasks import spawn

BOOKMARK_SECONDS = 60.0
#: Event-loop timers have millisecond resolution and may fire early; that still counts as on time.
TIMER_SLACK = 0.002
#: Bookmarks also come shortly before the watch ends by its timeout, so that the client can go on from there.
BEFORE_END_SECONDS = 2.0
CHUNK_BYTES = 256 * 1024
STALL_SECONDS = 60.0


async def watch(core: HandlerContext, exchange: HttpExchange, info: ResourceInfo) -> None:
    shape = exchange.choose(watch=True, listed=True)
    cache, hub = core.feed.cache(info), core.feed.hub(info)
    select = partial(selection, exchange, info, cache.indexer)
    options = list_options(exchange, select, watch=True)
    revision = options.revision
    # Without a revision, the watch begins with the present state, as if sendInitialEvents were set.
    initial = not revision if options.initial is None else options.initial
    chosen = select()
    matches = chosen.matches
    namespace = exchange.target.namespace if info.namespaced else ""
    renderer = core.renderer(exchange, info)
    known = bool(shape.transform) or protobuf.knows(info.group, info.version, info.kind)
    if shape.media_type == PROTOBUF and not known:
        raise errors.not_acceptable((JSON,))
    # A negative timeout ends the watch immediately.
    timeout = max(0.0, float(options.timeout or core.min_request_timeout * (1.0 + core.rng.random())))
    media_type = protobuf.WATCH_MEDIA_TYPE if shape.media_type == PROTOBUF else shape.media_type
    packed = GzipStream() if options.initial and options.bookmarks and exchange.takes_gzip else None
    if is_websocket_request(exchange.scope):
        packed = None
        websocket = WebSocketResponse(exchange.scope, split=frames if shape.media_type == PROTOBUF else lines)
        exchange.respond_through(websocket.send, websocket.receive)
    entries: Iterable[CacheEntry] = ()
    cache.check_readable()
    # respond at once, however long that revision takes to arrive
    if not initial and (revision or 0) > core.feed.revision:
        await begin(exchange, media_type)
    try:
        changes = await changes_since(core, info, cache, revision, initial)
    except errors.StatusError as error:
        # The request itself is valid: clients expect an error about its revision among the events.
        await begin(exchange, media_type)
        await exchange.send({"type": "http.response.body", "body": renderer.error(error)})
        return
    # Nothing may be awaited from here until the watcher has joined.
    if initial:
        entries = list(cache.whole(namespace) if chosen.hint is None else cache.hinted(namespace, "", chosen.hint))
    at = cache.at(core.feed.revision)
    after = revision if revision and not initial and revision > at else 0
    is_direct = packed is None and shape.transform != "PartialObjectMetadataList"
    watcher = Watcher(core.feed.beat, exchange.sink if is_direct else None)
    view = (namespace, after, *chosen.texts, *renderer.view)

    def sees(entry: CacheEntry) -> bool:
        return (not namespace or entry.namespace == namespace) and (matches is None or matches(entry))

    make = partial(WatchGroup, sees, renderer.event, not namespace and matches is None, after, renderer.shown)
    group = hub.join(view, make, watcher, chosen.hint, namespace)
    stream = WatchStream(core, exchange, cache, watcher, renderer, timeout, options.bookmarks, after, packed)
    core.traffic.opened(watcher, exchange)
    try:
        past: Iterator[bytes] = map(b"".join, batches(group.initial(watcher, entries, changes), CHUNK_BYTES, len))
        past = itertools.chain([next(past, b"")], past)  # render the first piece before any live event
        del entries, changes  # a watch lasts for an hour, and would keep objects that are long gone
        await stream.run(past, at if initial else None, media_type)
    finally:
        core.traffic.closed(watcher)
        hub.leave(view, watcher)


async def begin(exchange: HttpExchange, media_type: str, is_packed: bool = False) -> None:
    """Sends the watch response's headers, unless they were already sent."""
    if not exchange.started:
        await exchange.begin(200, exchange.head(media_type, COMPRESSED if is_packed else ()))
        await exchange.send({"type": "http.response.body", "body": b"", "more_body": True})


async def changes_since(
    core: HandlerContext, info: ResourceInfo, cache: ResourceCache, revision: int | None, initial: bool
) -> list[Change]:
    """Waits until the cache has reached `revision`, and returns the changes since then.

    Raises StatusError 410 if they are no longer kept, and 504 if an initial state is requested at a revision that does
    not come in time. Without an initial state, a watch may begin at such a revision, and waits for later changes.
    """
    if revision is None:
        await core.feed.fresh(cache)
    elif revision:
        try:
            await core.feed.reached(revision, cache)
        except errors.StatusError:
            if initial:
                raise
    if core.feed.cache(info) is not cache:  # the CRD has changed, so this cache gets no more events
        raise errors.expired(f"the CRD of {info.group_resource} has just changed: list again")
    if initial or not revision:
        return []
    changes = cache.since(revision)
    if changes is None:
        raise errors.expired(f"too old resource version: {revision} ({cache.floor})")
    return changes


@dataclass(slots=True)
class WatchStream:
    """Streams a watch's events and bookmarks until the client disconnects, it times out, or it is closed."""

    core: HandlerContext
    exchange: HttpExchange
    cache: ResourceCache
    watcher: Watcher
    renderer: Renderer
    seconds: float
    bookmarks: bool
    after: int = 0
    packed: GzipStream | None = None
    end: float = field(init=False)

    def __post_init__(self) -> None:
        self.end = self.core.clock.monotonic() + self.seconds

    async def run(self, past: Iterator[bytes], initial_at: int | None, media_type: str) -> None:
        exchange = self.exchange
        await begin(exchange, media_type, self.packed is not None)
        listening = spawn(self._listen(), f"watch {exchange.path}")
        try:
            for piece in past:
                if piece:
                    await self._send(piece)
                del piece
            if initial_at is not None and self.bookmarks:
                await self._send(self._bookmark(initial_at, initial_end=True))
            await self._follow()
        except errors.StatusError:
            pass  # as in upstream, a watch ends silently if an event cannot be encoded as requested
        finally:
            listening.cancel()
        await exchange.send({"type": "http.response.body", "body": b"" if self.packed is None else self.packed.end()})

    def _bookmark(self, revision: int, initial_end: bool = False) -> bytes:
        first, self.watcher.first = self.watcher.first, False
        return self.renderer.bookmark(revision, initial_end, first)

    async def _send(self, data: bytes) -> None:
        """Raises TimeoutError when the client does not read: the connection ends, and what waits for it is freed."""
        self.exchange.check_single()
        if self.packed is not None and data:
            data = self.packed.add(data)
        if self.exchange.push(data):
            return
        async with asyncio.timeout(STALL_SECONDS):
            await self.exchange.send({"type": "http.response.body", "body": data, "more_body": True})

    async def _listen(self) -> None:
        """Ends the watch when the client leaves."""
        while (await self.exchange.receive())["type"] != "http.disconnect":
            pass
        self.watcher.close()

    async def _follow(self) -> None:
        watcher, clock = self.watcher, self.core.clock
        marked = clock.monotonic()
        final = self.end - marked <= BEFORE_END_SECONDS  # as in upstream, no final bookmark for so short a watch
        while True:
            now = clock.monotonic()
            until = min(self.end, marked + BOOKMARK_SECONDS) if self.bookmarks else self.end
            if self.bookmarks and not final:
                until = min(until, max(self.end - BEFORE_END_SECONDS, now))
            woken = await watcher.wait(max(0.0, until - now))
            if self.exchange.is_paused:  # wait before taking the events: until then, all watchers share their memory
                await self._send(b"")
            if data := watcher.take():
                await self._send(data)
                watcher.rest()
                woken, data = True, b""  # free the buffer: the next event may be an hour away
            if watcher.closed:
                if self.bookmarks and watcher.complete > self.after:  # events may have come while others were sent
                    await self._send(watcher.take() + self._bookmark(watcher.complete))
                return
            now = clock.monotonic() + TIMER_SLACK
            if now >= self.end:
                return
            if not woken and self.bookmarks and now >= until:  # while data were sent, more may have come
                final = final or now >= self.end - BEFORE_END_SECONDS
                marked = now
                at = self.cache.at(self.core.feed.revision)
                if at >= self.after:
                    await self._send(self._bookmark(at))
