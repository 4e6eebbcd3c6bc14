"""An etcd watch that resumes on another member when its stream breaks.

A new stream must replay the last event seen; otherwise the datastore was rolled back. The reader gets every event once
and in order. Its own task reads the stream, so HTTP/2 flow control applies backpressure.
"""

import logging
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import Any

import msgspec

from component_base.clock import Clock
from component_base.http2.channel import RequestStream
from component_base.rpc import Code, RpcError
from kubeclient.etcd3_endpoints import EtcdEndpoints
from skiff_pb.etcd import rpc_pb2

log = logging.getLogger(__name__)

_WATCH = rpc_pb2.DESCRIPTOR.services_by_name["Watch"]
_COMPACTED = "etcdserver: mvcc: required revision has been compacted"
#: Tells a member to end the stream when it has no leader; otherwise the watch would be silent without notice.
_REQUIRE_LEADER = {"hasleader": "true"}
#: Errors that a new stream would get as well.
_NON_RETRYABLE_CODES = (
    *(Code.UNAUTHENTICATED, Code.PERMISSION_DENIED, Code.UNIMPLEMENTED, Code.INVALID_ARGUMENT),
    *(Code.OUT_OF_RANGE, Code.ABORTED),
)
_DELETE = rpc_pb2.Event.DELETE
_RETRY_SECONDS = (0.0, 0.1, 0.2, 0.5, 1.0)


class KeyValue(msgspec.Struct, frozen=True, gc=False):
    """An etcd key and its value at one revision, copied into plain fields so that the protobuf message can be freed."""

    key: bytes
    value: bytes
    mod_revision: int
    lease: int = 0
    #: Only in watches: `mod_revision` is that of the deletion, and there is no value.
    is_deleted: bool = False


def to_key_value(message: Any, is_deleted: bool = False) -> KeyValue:
    return KeyValue(message.key, message.value, message.mod_revision, message.lease, is_deleted)


def prefix_end(prefix: bytes) -> bytes:
    """Returns the `range_end` for an etcd range request that selects all keys beginning with `prefix`."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes([stripped[-1] + 1]) if stripped else b"\0"


def _events_after(last: KeyValue, events: list[KeyValue]) -> list[KeyValue]:
    if last not in events:
        raise RpcError(Code.OUT_OF_RANGE, f"the store no longer has revision {last.mod_revision} as it was")
    return events[events.index(last) + 1 :]


class ResumableEtcdWatch:
    """A resumable etcd watch of [key, range_end) from `start_revision`; 0 starts when the server creates the watch."""

    def __init__(
        self, endpoints: EtcdEndpoints, clock: Clock, key: bytes, range_end: bytes, start_revision: int
    ) -> None:
        self._endpoints = endpoints
        self._clock = clock
        self._key = key
        self._range_end = range_end
        self._resume_revision = start_revision
        self._channel = endpoints.active
        self._stream: RequestStream | None = None

    async def changes(self, current_revision: Callable[[], Awaitable[int]]) -> AsyncGenerator[list[KeyValue], None]:
        """Yields batches of changes to the watched etcd keys in order, reconnecting without missing events.

        `current_revision` does a linearizable read of the datastore's revision. See `EtcdClient.watch` for errors.
        """
        failures = 0
        seen_revision = self._resume_revision - 1
        last: KeyValue | None = None
        while self._endpoints.channels:
            self._stream, self._channel = None, await self._endpoints.active_channel()
            events: list[KeyValue] = []
            expected_replay = last
            try:
                async with aclosing(
                    self._channel.stream(_WATCH, "Watch", self._send_create_request, None, _REQUIRE_LEADER)
                ) as stream:
                    async for response in stream:
                        # A member may only lag behind. If all do, the watch would wait and then skip changes.
                        if (
                            response.created
                            and response.header.revision < seen_revision
                            and await current_revision() < seen_revision
                        ):
                            raise RpcError(Code.OUT_OF_RANGE, f"the store no longer has revision {seen_revision}")
                        failures, seen_revision = 0, max(seen_revision, response.header.revision)
                        for event in response.events:
                            events.append(to_key_value(event.kv, event.type == _DELETE))
                        if not events:
                            self._handle_control_response(response)
                        elif not response.fragment:
                            if expected_replay is not None:
                                events = _events_after(expected_replay, events)
                                expected_replay = None
                            if events:
                                last, self._resume_revision = events[-1], events[-1].mod_revision
                                yield events
                                events = []
                raise RpcError(Code.UNAVAILABLE, "the server ended the watch stream")
            except RpcError as error:
                if error.code in _NON_RETRYABLE_CODES:
                    raise
                log.info("watch stream to etcd ended, connecting again: %s", error.message)
                self._endpoints.start_failover(self._channel)
            await self._clock.sleep(_RETRY_SECONDS[min(failures, len(_RETRY_SECONDS) - 1)])
            failures += 1
        raise RpcError(Code.CANCELLED, "the client is closed")

    def on_failover(self) -> None:
        """Cancels the stream after a failover: the old member may hang and never close it."""
        if self._channel is not self._endpoints.active:
            self._channel.stop_connecting()
            if self._stream is not None:
                self._stream.cancel()

    def _send_create_request(self, stream: RequestStream) -> None:
        self._stream = stream
        request = rpc_pb2.WatchRequest()
        create = request.create_request
        create.key = self._key
        create.range_end = self._range_end
        create.start_revision = self._resume_revision
        create.fragment = True
        stream.send(request.SerializeToString())
        self.on_failover()  # the client may have failed over while connecting

    def _handle_control_response(self, response: rpc_pb2.WatchResponse) -> None:
        """Takes a response without events. Raises RpcError if the datastore has ended the watch."""
        if response.compact_revision:
            raise RpcError(Code.OUT_OF_RANGE, _COMPACTED)
        if response.canceled:
            raise RpcError(Code.ABORTED, response.cancel_reason or "etcdserver: the watch was canceled")
        self._resume_revision = self._resume_revision or response.header.revision + 1
