"""The services Lock (v3lock) and Election (v3election): contenders write keys under one prefix, and the first one wins.

A contender's key is `<name>/<lease in hexadecimal>`, so it disappears with its lease; the order is that of the keys'
create revisions. etcd's client library uses the same keys, so its contenders take part, too.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Final

from component_base.rng import Rng
from component_base.rpc import CallContext, Code, RpcError
from component_base.tasks import spawn
from etcd_raft.front.server.backend import ServiceBackend, unary
from etcd_raft.interfaces import EtcdError
from etcd_raft.store import requests
from etcd_raft.store.auth.accounts import READ
from etcd_raft.store.mvcc.record import KeyRecord
from etcd_raft.store.mvcc.watching import Watcher
from etcd_raft.store.mvcc.wire import decode_kv
from skiff_pb.etcd import election_pb2, lock_pb2, rpc_pb2

#: The lifetime of the lease for contenders that bring none; nobody renews it.
SESSION_SECONDS: Final = 60


@dataclass(frozen=True, slots=True)
class LockContender:
    """A client that holds or waits for an etcd lock or election: its key, and the revision at which that key was
    created.
    """

    name: bytes
    key: bytes
    create_revision: int
    lease: int
    value: bytes

    @property
    def prefix(self) -> bytes:
        return self.name + b"/"


def prefix_end(prefix: bytes) -> bytes:
    return prefix[:-1] + bytes([prefix[-1] + 1])


class PrefixWaiter:
    """Lets a task wait until any key under a prefix changes. Implements `watching.Sink`."""

    def __init__(self, backend: ServiceBackend, prefix: bytes) -> None:
        self._store = backend.store
        self._changed = asyncio.Event()
        self._watcher = Watcher(self, 0, prefix, prefix_end(prefix), 0)
        self._listen()

    def _listen(self) -> None:
        self._watcher.next_revision = self._store.keyspace.revision + 1
        self._store.watches.add(self._watcher)

    def offer(self, watcher: Watcher, events: bytes, revision: int) -> bool:
        self._changed.set()
        return True

    def on_unsynced(self, watcher: Watcher) -> None:
        """Called when a snapshot replaces the state."""
        self._changed.set()

    async def wait(self) -> None:
        await self._changed.wait()
        self._changed.clear()
        if not self._watcher.is_synced:
            self._listen()

    def close(self) -> None:
        self._store.watches.remove(self._watcher)


class ContenderQueue:
    """The ordered queue of keys behind etcd's locks and elections."""

    def __init__(self, backend: ServiceBackend, rng: Rng) -> None:
        self.backend = backend
        self._rng = rng

    async def enter(self, name: bytes, lease: int, value: bytes, context: CallContext) -> LockContender:
        """Joins the queue of the etcd lock or election `name` by creating a key for `lease`, or reusing its existing
        key.

        Returns that queue entry. Raises EtcdError.
        """
        if not lease:
            lease = self._rng.getrandbits(63) or 1
            await self.backend.propose(requests.LeaseGrant(lease, SESSION_SECONDS), context)
        key = b"%b/%x" % (name, lease)
        put = rpc_pb2.PutRequest(key=key, value=value, lease=lease)
        response = await self._put_if_created_at(key, 0, put, context)
        if response.succeeded:
            return LockContender(name, key, response.header.revision, lease, value)
        own_key = response.responses[0].response_range.kvs[0]
        return LockContender(name, key, own_key.create_revision, lease, own_key.value)

    async def _put_if_created_at(
        self, key: bytes, revision: int, put: rpc_pb2.PutRequest, context: CallContext
    ) -> rpc_pb2.TxnResponse:
        """Writes the key if it was created at that revision, otherwise reads it."""
        compare = rpc_pb2.Compare(key=key, target=rpc_pb2.Compare.CREATE, create_revision=revision)
        read = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=key))
        request = rpc_pb2.TxnRequest(compare=[compare], success=[rpc_pb2.RequestOp(request_put=put)], failure=[read])
        return rpc_pb2.TxnResponse.FromString(await self.backend.propose_and_encode(request, context))

    async def proclaim(self, contender: LockContender, value: bytes, context: CallContext) -> bool:
        """Updates the contender's value; returns False if its key no longer exists."""
        put = rpc_pb2.PutRequest(key=contender.key, value=value, lease=contender.lease)
        return (await self._put_if_created_at(contender.key, contender.create_revision, put, context)).succeeded

    async def leave(self, contender: LockContender, context: CallContext) -> None:
        """Deletes the contender's key if it still exists."""
        compare = rpc_pb2.Compare(
            key=contender.key, target=rpc_pb2.Compare.CREATE, create_revision=contender.create_revision
        )
        delete = rpc_pb2.RequestOp(request_delete_range=rpc_pb2.DeleteRangeRequest(key=contender.key))
        request = rpc_pb2.TxnRequest(compare=[compare], success=[delete])
        await self.backend.propose(request, context)

    async def wait_until_first(self, contender: LockContender, context: CallContext) -> None:
        """Waits until no earlier contender is left; deletes the key if cancelled. Raises EtcdError or RpcError."""
        waiter = PrefixWaiter(self.backend, contender.prefix)
        try:
            while (first := self.first(contender.prefix)) is not None and first.create < contender.create_revision:
                await waiter.wait()
            await self.backend.node.read_index()
        except asyncio.CancelledError:
            spawn(self._abandon(contender, context), "deleting a cancelled contender's key")
            raise
        finally:
            waiter.close()
        own_key = self.backend.store.keyspace.live.get(contender.key)
        if own_key is None or own_key.create != contender.create_revision:
            raise RpcError(Code.UNKNOWN, "mutex: session is expired")

    async def _abandon(self, contender: LockContender, context: CallContext) -> None:
        with suppress(EtcdError):  # the key disappears with its lease
            await self.leave(contender, context)

    def first(self, prefix: bytes) -> KeyRecord | None:
        records = self.backend.store.keyspace.records(prefix, prefix_end(prefix))
        return min(records, key=lambda record: record.create, default=None)

    async def check_readable(self, prefix: bytes, context: CallContext) -> None:
        """Waits until this member is up to date, and checks read permission on `prefix`. Raises EtcdError."""
        await self.backend.node.read_index()
        self.backend.store.accounts.check(self.backend.caller(context), prefix, prefix_end(prefix), READ)


class LockAndElectionService:
    """etcd's v3lock and v3election gRPC services."""

    def __init__(self, backend: ServiceBackend, queue: ContenderQueue) -> None:
        self.backend = backend
        self._queue = queue

    @unary
    async def lock(self, request: lock_pb2.LockRequest, context: CallContext) -> lock_pb2.LockResponse:
        """Returns when the lock is held; it is held until `unlock` or the end of the lease."""
        contender = await self._queue.enter(request.name, request.lease, b"", context)
        await self._queue.wait_until_first(contender, context)
        return lock_pb2.LockResponse(header=self.backend.header_message(), key=contender.key)

    @unary
    async def unlock(self, request: lock_pb2.UnlockRequest, context: CallContext) -> rpc_pb2.Done:
        await self.backend.propose(rpc_pb2.DeleteRangeRequest(key=request.key), context)
        return rpc_pb2.Done(header=self.backend.header_message())

    @unary
    async def campaign(
        self, request: election_pb2.CampaignRequest, context: CallContext
    ) -> election_pb2.CampaignResponse:
        """Implements etcd's Election.Campaign: waits until the caller is the leader.

        A second call with the same lease updates the caller's value.
        """
        contender = await self._queue.enter(request.name, request.lease, request.value, context)
        if contender.value != request.value:
            await self._queue.proclaim(contender, request.value, context)
        await self._queue.wait_until_first(contender, context)
        leader = election_pb2.LeaderKey(
            name=contender.name, key=contender.key, rev=contender.create_revision, lease=contender.lease
        )
        return election_pb2.CampaignResponse(header=self.backend.header_message(), leader=leader)

    @unary
    async def proclaim(self, request: election_pb2.ProclaimRequest, context: CallContext) -> rpc_pb2.Done:
        if not await self._queue.proclaim(_contender_from(request), request.value, context):
            raise RpcError(Code.UNKNOWN, "election: not leader")
        return rpc_pb2.Done(header=self.backend.header_message())

    @unary
    async def leader(self, request: election_pb2.LeaderRequest, context: CallContext) -> election_pb2.LeaderResponse:
        prefix = request.name + b"/"
        await self._queue.check_readable(prefix, context)
        first = self._queue.first(prefix)
        if first is None:
            raise RpcError(Code.UNKNOWN, "election: no leader")
        return self._leader_response(first)

    async def observe(
        self, request: election_pb2.LeaderRequest, context: CallContext
    ) -> AsyncIterator[election_pb2.LeaderResponse]:
        """Yields every leader from now on, and every value that it proclaims."""
        prefix = request.name + b"/"
        await self._queue.check_readable(prefix, context)
        last_sent: KeyRecord | None = None
        with closing(PrefixWaiter(self.backend, prefix)) as waiter:
            while True:
                for record in self._leader_updates(prefix, last_sent):
                    last_sent = record
                    yield self._leader_response(record)
                await waiter.wait()

    def _leader_updates(self, prefix: bytes, last_sent: KeyRecord | None) -> list[KeyRecord]:
        first = self._queue.first(prefix)
        keyspace = self.backend.store.keyspace
        if first is None or (last_sent is not None and first.mod == last_sent.mod):
            return []
        if last_sent is None or first.create != last_sent.create or last_sent.mod < keyspace.compacted:
            return [first]
        return [record for record in keyspace.history(last_sent.mod + 1, keyspace.revision) if record.key == first.key]

    @unary
    async def resign(self, request: election_pb2.ResignRequest, context: CallContext) -> rpc_pb2.Done:
        await self._queue.leave(_contender_from(request), context)
        return rpc_pb2.Done(header=self.backend.header_message())

    def _leader_response(self, record: KeyRecord) -> election_pb2.LeaderResponse:
        return election_pb2.LeaderResponse(header=self.backend.header_message(), kv=decode_kv(record.field))


def _contender_from(request: election_pb2.ProclaimRequest | election_pb2.ResignRequest) -> LockContender:
    leader = request.leader
    if not leader.key:
        raise RpcError(Code.UNKNOWN, '"leader" field must be provided')
    return LockContender(leader.name, leader.key, leader.rev, leader.lease, b"")
