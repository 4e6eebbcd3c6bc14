"""The Watch service: many watches on one stream, each of which gets the changes of its range in order.

A stream keeps unsent events per watch, so changes that arrive while it is writing are sent in one response. Their size
is limited: beyond the limit, a watch falls behind and later reads the missing events from the history. Responses are
cut to about the size of the largest request, since most gRPC clients reject a message of more than 4 MB.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Iterator
from typing import Any

from component_base.clock import Clock
from component_base.rpc import CallContext, PushContext
from component_base.tasks import spawn
from component_base.varints import read_varint, varint_field
from etcd_raft.front.server.backend import MESSAGE_OVERHEAD, ServiceBackend, check_member
from etcd_raft.interfaces import EtcdError, unavailable_error
from etcd_raft.store.auth.accounts import READ
from etcd_raft.store.mvcc.keyspace import range_bounds
from etcd_raft.store.mvcc.watching import Watcher, all_synced
from skiff_pb.etcd import rpc_pb2

_INVALID_ID = -1
#: Bytes that may wait for one stream; beyond them its watches fall behind.
_PENDING_BYTES = 8 * 1024 * 1024
#: Revisions of the history that a watch reads in one step: about a millisecond.
_CATCH_UP_REVISIONS = 2000
_CATCH_UP_BYTES = 1024 * 1024
_NO_LEADER_SECONDS = 3.0


class WatchService:
    """etcd's Watch gRPC service."""

    def __init__(self, backend: ServiceBackend, clock: Clock) -> None:
        self.backend = backend
        self._clock = clock

    async def watch(
        self, requests: AsyncIterator[rpc_pb2.WatchRequest], context: CallContext
    ) -> AsyncIterator[bytes | rpc_pb2.WatchResponse]:
        await check_member(self.backend, requests, context)
        stream = _WatchStream(self.backend, context)
        tasks = [
            spawn(stream.receive(requests), "watch requests"),
            spawn(self._progress_notify_loop(stream), "watch progress"),
        ]
        if context.metadata.get("hasleader") == "true":
            tasks.append(spawn(self._require_leader(stream), "watch leader"))
        try:
            async for response in stream.responses():
                yield response
        finally:
            for task in tasks:
                task.cancel()
            stream.close()

    async def _progress_notify_loop(self, stream: "_WatchStream") -> None:
        while True:
            await self._clock.sleep(self.backend.limits.watch_progress_seconds)
            stream.notify_idle_watches()

    async def _require_leader(self, stream: "_WatchStream") -> None:
        """Ends a stream when its member has had no leader for a while, if the client has requested that."""
        leaderless_seconds = 0.0
        while leaderless_seconds < _NO_LEADER_SECONDS:
            now = self._clock.monotonic()
            await self._clock.sleep(round(now) + 1 - now)  # all streams look at the same moments, in one wake-up
            leaderless_seconds = 0.0 if self.backend.node.leader_id else leaderless_seconds + 1.0
        stream.fail(unavailable_error("no leader"))


class _Pending:
    """Unsent data of one watch: encoded events, and the revision they reach."""

    __slots__ = ("parts", "revision")

    def __init__(self) -> None:
        self.parts: list[bytes] = []
        self.revision = 0


class _WatchStream:
    """A `Sink`: the store calls `offer`, and `responses` sends."""

    def __init__(self, backend: ServiceBackend, context: CallContext) -> None:
        self._backend = backend
        self._context = context
        self._watchers: dict[int, Watcher] = {}
        self._fragments: set[int] = set()
        self._progress: dict[int, bool] = {}
        self._next_id = 0
        self._control: deque[rpc_pb2.WatchResponse] = deque()
        self._pending: dict[Watcher, _Pending] = {}
        self._pending_bytes = 0
        self._unsynced: dict[Watcher, None] = {}
        self._progress_requested = False
        self._wake = asyncio.Event()
        self._failure: EtcdError | None = None
        self._push = context.push if isinstance(context, PushContext) else None
        #: Whether `responses` has sent everything, and waits for `_wake`.
        self._is_waiting = False

    # -- Called by the store

    def offer(self, watcher: Watcher, events: bytes, revision: int) -> bool:
        is_idle = self._is_waiting and not self._wake.is_set()  # so these events overtake nothing
        if is_idle and self._push is not None and self._push(self._response_prefix(watcher, revision) + events):
            return True
        self._wake.set()
        if self._pending_bytes + len(events) > _PENDING_BYTES and self._pending_bytes:
            return False
        self._buffer_events(watcher, events, revision)
        return True

    def on_unsynced(self, watcher: Watcher) -> None:
        self._unsynced[watcher] = None
        self._wake.set()

    def _buffer_events(self, watcher: Watcher, events: bytes, revision: int) -> None:
        pending = self._pending.get(watcher)
        if pending is None:
            pending = self._pending[watcher] = _Pending()
        pending.parts.append(events)
        pending.revision = revision
        self._pending_bytes += len(events)

    # -- From the client

    async def receive(self, requests: AsyncIterator[rpc_pb2.WatchRequest]) -> None:
        async for request in requests:
            kind = request.WhichOneof("request_union")
            if kind == "create_request":
                self._create(request.create_request)
            elif kind == "cancel_request" and (watcher := self._watchers.get(request.cancel_request.watch_id)):
                self._remove_watcher(watcher)
                self._queue_control_response(watcher.watch_id, canceled=True)
            elif kind == "progress_request":
                self._progress_requested = True
            self._wake.set()

    def _create(self, request: rpc_pb2.WatchCreateRequest) -> None:
        start = request.key or b"\0"
        end = range_bounds(request.range_end)
        watch_id = request.watch_id
        if request.start_revision < 0:
            self._reject_create("etcdserver: mvcc: required revision has been compacted")
            return
        if end and start >= end:
            self._reject_create("mvcc: watcher range is empty")
            return
        if watch_id and watch_id in self._watchers:
            self._reject_create("mvcc: duplicate watch ID provided on the WatchStream")
            return
        store = self._backend.store
        try:
            store.accounts.check(self._backend.caller(self._context), start, request.range_end, READ)
        except EtcdError as error:
            self._reject_create(error.go_message)
            return
        if not watch_id:
            while self._next_id in self._watchers:
                self._next_id += 1
            watch_id = self._next_id
            self._next_id += 1
        filters = rpc_pb2.WatchCreateRequest
        watcher = self._watchers[watch_id] = Watcher(
            self,
            watch_id,
            start,
            end,
            request.start_revision or store.keyspace.revision + 1,
            request.prev_kv,
            filters.NOPUT in request.filters,
            filters.NODELETE in request.filters,
        )
        if request.progress_notify:
            self._progress[watch_id] = True
        if request.fragment:
            self._fragments.add(watch_id)
        self._queue_control_response(watch_id, created=True)
        store.watches.add(watcher)
        if not watcher.is_synced:
            self._unsynced[watcher] = None

    def _reject_create(self, reason: str) -> None:
        self._queue_control_response(_INVALID_ID, created=True, canceled=True, cancel_reason=reason)

    def _remove_watcher(self, watcher: Watcher) -> None:
        self._backend.store.watches.remove(watcher)
        del self._watchers[watcher.watch_id]
        self._fragments.discard(watcher.watch_id)
        self._progress.pop(watcher.watch_id, None)
        self._unsynced.pop(watcher, None)
        pending = self._pending.pop(watcher, None)
        if pending is not None:
            self._pending_bytes -= sum(map(len, pending.parts))

    def _queue_control_response(self, watch_id: int, **fields: Any) -> None:
        response = rpc_pb2.WatchResponse(header=self._backend.header_message(), watch_id=watch_id, **fields)
        if response.compact_revision:
            response.header.ClearField("revision")  # as in etcd: the watch has not reached any revision
        self._control.append(response)

    def notify_idle_watches(self) -> None:
        """Sends a progress notice to each watch that wants them and has had no events since the last one."""
        for watch_id, is_idle in self._progress.items():
            watcher = self._watchers[watch_id]
            revision = self._backend.store.keyspace.revision
            if is_idle and watcher not in self._pending and all_synced((watcher,), revision):
                self._queue_control_response(watch_id)
                self._wake.set()
            self._progress[watch_id] = True

    def fail(self, failure: EtcdError) -> None:
        self._failure = failure
        self._wake.set()

    def close(self) -> None:
        for watcher in list(self._watchers.values()):
            self._remove_watcher(watcher)

    # -- To the client

    async def responses(self) -> AsyncIterator[bytes | rpc_pb2.WatchResponse]:
        while self._failure is None:
            self._wake.clear()
            while self._control:
                yield self._control.popleft()
            if self._pending:
                watcher = next(iter(self._pending))
                pending = self._pending.pop(watcher)
                for response in self._encode(watcher, pending):
                    yield response
            elif self._unsynced:
                self._catch_up(next(iter(self._unsynced)))
                await asyncio.sleep(0)
            elif not self._send_requested_progress():
                self._is_waiting = True
                await self._wake.wait()
                self._is_waiting = False
        raise self._failure

    def _send_requested_progress(self) -> bool:
        """A requested progress notice holds for all watches of the stream, so none of them may be behind."""
        if not self._progress_requested:
            return False
        self._progress_requested = False
        if self._watchers and all_synced(self._watchers.values(), self._backend.store.keyspace.revision):
            self._queue_control_response(_INVALID_ID)
        return True

    def _catch_up(self, watcher: Watcher) -> None:
        table = self._backend.store.watches
        del self._unsynced[watcher]
        if table.is_compacted(watcher):
            compacted = self._backend.store.keyspace.compacted
            self._remove_watcher(watcher)
            self._queue_control_response(watcher.watch_id, canceled=True, compact_revision=compacted)
            return
        batch = table.catch_up(watcher, _CATCH_UP_REVISIONS, _CATCH_UP_BYTES)
        if batch is not None:
            events = batch.events(watcher.prev_kv, watcher.no_put, watcher.no_delete)
            if events:
                self._buffer_events(watcher, events, batch.last)
        if not watcher.is_synced:
            self._unsynced[watcher] = None

    def _response_prefix(self, watcher: Watcher, revision: int) -> bytes:
        """The beginning of a response with events. Its watch then needs no notice of progress."""
        if watcher.watch_id in self._progress:
            self._progress[watcher.watch_id] = False
        return self._backend.header(revision) + varint_field(b"\x10", watcher.watch_id)

    def _encode(self, watcher: Watcher, pending: _Pending) -> Iterator[bytes]:
        events = pending.parts[0] if len(pending.parts) == 1 else b"".join(pending.parts)
        self._pending_bytes -= len(events)
        limit = self._backend.limits.max_request_bytes + MESSAGE_OVERHEAD
        is_fragment = watcher.watch_id in self._fragments
        begin = 0
        while len(events) - begin > limit and (cut := _find_split(events, begin, limit, is_fragment)):
            end, revision = cut
            head = (
                self._response_prefix(watcher, pending.revision) + b"\x38\x01"
                if is_fragment
                else self._response_prefix(watcher, revision)
            )
            yield head + events[begin:end]
            begin = end
        yield self._response_prefix(watcher, pending.revision) + events[begin:]


def _find_split(events: bytes, begin: int, limit: int, is_fragment: bool) -> tuple[int, int] | None:
    """The end and the last revision of a response that starts at `begin`; None if it has to take all that is left.

    It takes what fits, but at least one revision. Only a fragment may end within a revision, after at least one event.
    """
    split = None
    end = begin
    last_revision = 0
    while end < len(events):
        size, position = read_varint(events, end + 1)
        revision = rpc_pb2.Event.FromString(events[position : position + size]).kv.mod_revision
        if last_revision and (is_fragment or revision != last_revision):
            split = end, last_revision
        end = position + size
        last_revision = revision
        if split and end - begin > limit:
            break
    return split
