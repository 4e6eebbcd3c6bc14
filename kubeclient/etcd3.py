"""An asyncio client for etcd's v3 API, and for other servers that implement it.

    client = EtcdClient(["https://127.0.0.1:2379"], tls)
    revision = await client.compare_and_swap(key, value, expected=0)

Errors are `component_base.rpc.RpcError` with etcd's own text. If an endpoint cannot be reached, calls go to the next
one; a write is repeated only if no member can have begun it.
"""

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from typing import Any, Self, TypeVar
from weakref import WeakSet

import msgspec

from component_base.clock import Clock, SystemClock
from component_base.http2.channel import SAFE_TO_RETRY_PREFIXES, Http2Channel
from component_base.rpc import ClientTls, Code, RpcError
from component_base.varints import bytes_field, varint, varint_field
from kubeclient.etcd3_endpoints import EtcdEndpoints
from kubeclient.etcd3_watch import KeyValue, ResumableEtcdWatch, prefix_end, to_key_value
from skiff_pb.etcd import rpc_pb2

__all__ = ["EtcdClient", "KeyValue", "RangeResult", "prefix_end"]

_SERVICES = rpc_pb2.DESCRIPTOR.services_by_name
_KV = _SERVICES["KV"]
_LEASE = _SERVICES["Lease"]
_MAINTENANCE = _SERVICES["Maintenance"]
_CLUSTER = _SERVICES["Cluster"]

#: A single-member datastore may be restarting, so calls are retried for this long and at this interval. etcd's own
#: client does so for reads, for 2.5 s or more.
_RESTART_WAIT_SECONDS, _RETRY_INTERVAL_SECONDS = 5.0, 0.025

_BY_MOD_REVISION = rpc_pb2.Compare(target=rpc_pb2.Compare.MOD).SerializeToString()

#: A request that reads no key: only the response header is needed.
_HEADER_ONLY_RANGE = rpc_pb2.RangeRequest(key=b"\0", count_only=True)

T = TypeVar("T")


class RangeResult(msgspec.Struct, frozen=True):
    """The result of an etcd Range request. `count` ignores `limit`; `revision` is the datastore's revision at that
    time.
    """

    kvs: list[KeyValue]
    count: int
    more: bool
    revision: int


class Member(msgspec.Struct, frozen=True):
    """An etcd cluster member. `name` and `client_urls` are empty until its first start."""

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool


class EtcdClient:
    """An etcd v3 client with failover. Calls and watches share a connection per endpoint, so one client per process is
    enough.

    `endpoints` are URLs or `host:port`; `tls` applies to all. `timeout` is in seconds per attempt.
    """

    def __init__(
        self, endpoints: Sequence[str], tls: ClientTls | None = None, clock: Clock | None = None, timeout: float = 10.0
    ) -> None:
        assert endpoints, "at least one endpoint"
        clock = clock or SystemClock()
        self._timeout = timeout
        self._clock = clock
        self._endpoints = EtcdEndpoints(endpoints, tls, clock, self._on_failover)
        self._watches: WeakSet[ResumableEtcdWatch] = WeakSet()

    async def close(self) -> None:
        await self._endpoints.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    # -- Keys

    async def get(self, key: bytes) -> KeyValue | None:
        response = await self._call(_KV, "Range", rpc_pb2.RangeRequest(key=key), idempotent=True)
        return to_key_value(response.kvs[0]) if response.kvs else None

    async def range(self, key: bytes, range_end: bytes = b"", **options: Any) -> RangeResult:
        r"""Keys in [key, range_end), in order. The next page begins at the last key + b"\0", with this `revision`.

        `options` are those of etcd's RangeRequest: limit, revision, keys_only, count_only and others.
        """
        request = rpc_pb2.RangeRequest(key=key, range_end=range_end, **options)
        response = await self._call(_KV, "Range", request, idempotent=True)
        return RangeResult(
            [to_key_value(kv) for kv in response.kvs], response.count, response.more, response.header.revision
        )

    async def put(self, key: bytes, value: bytes, lease: int = 0) -> int:
        """Writes a key and returns the new revision."""
        response = await self._call(_KV, "Put", rpc_pb2.PutRequest(key=key, value=value, lease=lease))
        return int(response.header.revision)

    async def compare_and_swap(self, key: bytes, value: bytes | None, expected: int, lease: int = 0) -> int:
        """Atomically writes an etcd key if its mod revision equals `expected`, where 0 means that the key must not
        exist. A `value` of None deletes the key.

        Returns the revision of the write, or 0 if the comparison failed.
        """
        # A TxnRequest by hand, since every write of a cluster is one: protobuf's objects take three times as long.
        compare = _BY_MOD_REVISION + bytes_field(b"\x1a", key) + b"\x30" + varint(expected)
        if value is None:
            operation = bytes_field(b"\x1a", bytes_field(b"\x0a", key))
        else:
            operation = bytes_field(
                b"\x12", bytes_field(b"\x0a", key) + bytes_field(b"\x12", value) + varint_field(b"\x18", lease)
            )
        response = await self._call(_KV, "Txn", bytes_field(b"\x0a", compare) + bytes_field(b"\x12", operation))
        return response.header.revision if response.succeeded else 0

    async def revision(self) -> int:
        """Returns etcd's current revision, using a linearizable read."""
        return int((await self._call(_KV, "Range", _HEADER_ONLY_RANGE, idempotent=True)).header.revision)

    async def compact(self, revision: int, physical: bool = False) -> None:
        await self._call(_KV, "Compact", rpc_pb2.CompactionRequest(revision=revision, physical=physical))

    # -- Watches

    def watch(
        self, key: bytes, range_end: bytes = b"", start_revision: int = 0
    ) -> AsyncGenerator[list[KeyValue], None]:
        """Yields changes in order from `start_revision` (0: from now), those of one revision together.

        Reconnects without missing events. Raises RpcError: OUT_OF_RANGE if the datastore was compacted or rolled back,
        so the caller must relist; another code if the server rejects the watch. Close the iterator or cancel its reader
        to stop.
        """
        watch = ResumableEtcdWatch(self._endpoints, self._clock, key, range_end, start_revision)
        self._watches.add(watch)
        return watch.changes(self.revision)

    def _on_failover(self) -> None:
        for watch in self._watches:
            watch.on_failover()

    # -- Leases

    async def lease_grant(self, ttl: int) -> int:
        """Creates a lease with a TTL in seconds and returns its ID."""
        return int((await self._call(_LEASE, "LeaseGrant", rpc_pb2.LeaseGrantRequest(TTL=ttl))).ID)

    async def lease_keepalive(self, lease_id: int) -> int:
        """Renews the lease once; returns the new TTL, or 0 if the lease has expired."""

        async def renew(channel: Http2Channel) -> int:
            async def requests() -> AsyncIterator[rpc_pb2.LeaseId]:
                yield rpc_pb2.LeaseId(ID=lease_id)

            responses = channel.stream(_LEASE, "LeaseKeepAlive", requests(), timeout=self._timeout)
            ttl = 0
            async for response in responses:
                ttl = response.TTL
            return ttl

        return await self._call_with_retries(renew, idempotent=True)

    async def lease_revoke(self, lease_id: int) -> None:
        await self._call(_LEASE, "LeaseRevoke", rpc_pb2.LeaseId(ID=lease_id))

    # -- Maintenance

    async def status(self) -> rpc_pb2.StatusResponse:
        """Returns the status of the etcd member that this client is currently connected to."""
        return await self._call(_MAINTENANCE, "Status", rpc_pb2.Empty(), idempotent=True)

    async def move_leader(self, member_id: int) -> None:
        """Makes another voting member the leader. The client must be connected to the current one."""
        await self._call(_MAINTENANCE, "MoveLeader", rpc_pb2.MoveLeaderRequest(targetID=member_id))

    async def disarm_nospace_alarm(self) -> None:
        """Disarms etcd's NOSPACE alarm. The next write over the quota raises it again."""
        request = rpc_pb2.AlarmRequest(action=rpc_pb2.AlarmRequest.GET, alarm=rpc_pb2.NOSPACE)
        for alarm in (await self._call(_MAINTENANCE, "Alarm", request, idempotent=True)).alarms:
            deactivate = rpc_pb2.AlarmRequest(
                action=rpc_pb2.AlarmRequest.DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm
            )
            await self._call(_MAINTENANCE, "Alarm", deactivate, idempotent=True)

    async def snapshot(self, timeout: float) -> AsyncGenerator[bytes, None]:
        """Streams a backup from the current etcd member in chunks, in the format of `etcdctl snapshot save`.

        `timeout` limits the whole transfer, in seconds.
        """
        channel = await self._endpoints.active_channel()
        responses = channel.stream(_MAINTENANCE, "Snapshot", rpc_pb2.Empty(), timeout=timeout)
        async with contextlib.aclosing(responses):
            async for response in responses:
                yield response.blob

    # Members

    async def members(self) -> list[Member]:
        response = await self._call(
            _CLUSTER, "MemberList", rpc_pb2.MemberListRequest(linearizable=True), idempotent=True
        )
        return [_to_member(member) for member in response.members]

    async def add_learner(self, peer_urls: Sequence[str]) -> Member:
        """Adds an etcd member as a Raft learner and returns it.

        A learner replicates all data, but does not vote until it is promoted.
        """
        request = rpc_pb2.MemberAddRequest(peerURLs=peer_urls, isLearner=True)
        return _to_member((await self._call(_CLUSTER, "MemberAdd", request)).member)

    async def promote(self, member_id: int) -> None:
        """Gives the learner a vote. Raises RpcError FAILED_PRECONDITION until it has caught up."""
        await self._call(_CLUSTER, "MemberPromote", rpc_pb2.MemberId(ID=member_id))

    async def update_member(self, member_id: int, peer_urls: Sequence[str]) -> None:
        """Changes the peer URLs of the etcd member `member_id`."""
        await self._call(_CLUSTER, "MemberUpdate", rpc_pb2.MemberUpdateRequest(ID=member_id, peerURLs=peer_urls))

    async def remove_member(self, member_id: int) -> None:
        await self._call(_CLUSTER, "MemberRemove", rpc_pb2.MemberId(ID=member_id))

    async def sync_endpoints(self) -> None:
        """Adds all voting members as failover endpoints. Use it only if the client can reach every member."""
        await self._endpoints.set_members(
            [member.client_urls for member in await self.members() if not member.is_learner]
        )

    # -- Endpoints

    async def _call(self, service: Any, name: str, request: Any, idempotent: bool = False) -> Any:
        endpoints = self._endpoints
        channel = endpoints.active if endpoints.failover_task is None else await endpoints.active_channel()
        try:
            return await channel.unary(service, name, request, timeout=self._timeout)
        except RpcError as error:
            if not self._fail_over(error, channel, idempotent):
                raise
        return await self._call_with_retries(
            lambda channel: channel.unary(service, name, request, timeout=self._timeout), idempotent
        )

    async def _call_with_retries(self, call: Callable[[Http2Channel], Awaitable[T]], idempotent: bool) -> T:
        """Tries once per endpoint, or retries a single endpoint for `_RESTART_WAIT_SECONDS`."""
        attempts_left = len(self._endpoints.channels)
        deadline = self._clock.monotonic() + _RESTART_WAIT_SECONDS if attempts_left == 1 else 0.0
        while True:
            channel = await self._endpoints.active_channel()
            try:
                return await call(channel)
            except RpcError as error:
                attempts_left -= 1
                is_exhausted = attempts_left <= 0 and self._clock.monotonic() >= deadline
                if not self._fail_over(error, channel, idempotent) or is_exhausted:
                    raise
            if deadline:
                await self._clock.sleep(_RETRY_INTERVAL_SECONDS)

    def _fail_over(self, error: RpcError, channel: Http2Channel, idempotent: bool) -> bool:
        """Starts a failover if the member is unavailable. Returns whether the call may be retried."""
        if error.code not in (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED):
            return False
        timed_out = error.code is Code.DEADLINE_EXCEEDED
        self._endpoints.start_failover(channel, timed_out)
        if self._endpoints.is_isolated:
            return False
        return not timed_out and (idempotent or error.message.startswith(SAFE_TO_RETRY_PREFIXES))


def _to_member(message: Any) -> Member:
    return Member(message.ID, message.name, tuple(message.peerURLs), tuple(message.clientURLs), message.isLearner)
