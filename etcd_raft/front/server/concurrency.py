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
from etcd_raft.front.server.access import ServiceBackend, unary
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
class Contender:
    """A contender's key, and the revision that created it."""

    name: bytes
    key: bytes
    created: int
    lease: int
    value: bytes

    @property
    def prefix(self) -> bytes:
        return self.name + b"/"


def prefix_end(prefix: bytes) -> bytes:
    return prefix[:-1] + bytes([prefix[-1] + 1])


class PrefixWaiter:
    """Wakes its waiter when something in a range changes (a watching.Sink)."""

    def __init__(self, access: ServiceBackend, prefix: bytes) -> None:
        self._store = access.store
        self._rung = asyncio.Event()
        self._watcher = Watcher(self, 0, prefix, prefix_end(prefix), 0)
        self._listen()

    def _listen(self) -> None:
        self._watcher.needs = self._store.space.revision + 1
        self._store.watches.add(self._watcher)

    def offer(self, watcher: Watcher, events: bytes, revision: int) -> bool:
        self._rung.set()
        return True

    def fall_behind(self, watcher: Watcher) -> None:
        """Called when a snapshot replaces the state."""
        self._rung.set()

    async def wait(self) -> None:
        await self._rung.wait()
        self._rung.clear()
        if not self._watcher.current:
            self._listen()

    def close(self) -> None:
        self._store.watches.remove(self._watcher)


class ContenderQueue:
    """The ordered queue of keys behind etcd's locks and elections."""

    def __init__(self, access: ServiceBackend, rng: Rng) -> None:
        self.access = access
        self._rng = rng

    async def enter(self, name: bytes, lease: int, value: bytes, context: CallContext) -> Contender:
        """Creates the contender's key, or returns the one that its lease already has. Raises EtcdError."""
        if not lease:
            lease = self._rng.getrandbits(63) or 1
            await self.access.propose(requests.LeaseGrant(lease, SESSION_SECONDS), context)
        key = b"%b/%x" % (name, lease)
        put = rpc_pb2.PutRequest(key=key, value=value, lease=lease)
        response = await self._if_created(key, 0, put, context)
        if response.succeeded:
            return Contender(name, key, response.header.revision, lease, value)
        mine = response.responses[0].response_range.kvs[0]
        return Contender(name, key, mine.create_revision, lease, mine.value)

    async def _if_created(
        self, key: bytes, revision: int, put: rpc_pb2.PutRequest, context: CallContext
    ) -> rpc_pb2.TxnResponse:
        """Writes the key if it was created at that revision, otherwise reads it."""
        compare = rpc_pb2.Compare(key=key, target=rpc_pb2.Compare.CREATE, create_revision=revision)
        read = rpc_pb2.RequestOp(request_range=rpc_pb2.RangeRequest(key=key))
        request = rpc_pb2.TxnRequest(compare=[compare], success=[rpc_pb2.RequestOp(request_put=put)], failure=[read])
        return rpc_pb2.TxnResponse.FromString(await self.access.answer(request, context))

    async def proclaim(self, place: Contender, value: bytes, context: CallContext) -> bool:
        """Updates the contender's value; returns False if its key no longer exists."""
        put = rpc_pb2.PutRequest(key=place.key, value=value, lease=place.lease)
        return (await self._if_created(place.key, place.created, put, context)).succeeded

    async def leave(self, place: Contender, context: CallContext) -> None:
        """Deletes the contender's key if it still exists."""
        compare = rpc_pb2.Compare(key=place.key, target=rpc_pb2.Compare.CREATE, create_revision=place.created)
        delete = rpc_pb2.RequestOp(request_delete_range=rpc_pb2.DeleteRangeRequest(key=place.key))
        request = rpc_pb2.TxnRequest(compare=[compare], success=[delete])
        await self.access.propose(request, context)

    async def win(self, place: Contender, context: CallContext) -> None:
        """Waits until no earlier contender is left; deletes the key if cancelled. Raises EtcdError or RpcError."""
        bell = PrefixWaiter(self.access, place.prefix)
        try:
            while (first := self.first(place.prefix)) is not None and first.create < place.created:
                await bell.wait()
            await self.access.node.read_index()
        except asyncio.CancelledError:
            spawn(self._abandon(place, context), "deleting a cancelled contender's key")
            raise
        finally:
            bell.close()
        mine = self.access.store.space.live.get(place.key)
        if mine is None or mine.create != place.created:
            raise RpcError(Code.UNKNOWN, "mutex: session is expired")

    async def _abandon(self, place: Contender, context: CallContext) -> None:
        with suppress(EtcdError):  # the key disappears with its lease
            await self.leave(place, context)

    def first(self, prefix: bytes) -> KeyRecord | None:
        records = self.access.store.space.records(prefix, prefix_end(prefix))
        return min(records, key=lambda record: record.create, default=None)

    async def check_readable(self, prefix: bytes, context: CallContext) -> None:
        """Waits until this member is up to date, and checks read permission on `prefix`. Raises EtcdError."""
        await self.access.node.read_index()
        self.access.store.accounts.check(self.access.caller(context), prefix, prefix_end(prefix), READ)


class LockAndElectionService:
    """etcd's v3lock and v3election gRPC services."""

    def __init__(self, access: ServiceBackend, contest: ContenderQueue) -> None:
        self.access = access
        self._contest = contest

    @unary
    async def lock(self, request: lock_pb2.LockRequest, context: CallContext) -> lock_pb2.LockResponse:
        """Returns when the lock is held; it is held until `unlock` or the end of the lease."""
        place = await self._contest.enter(request.name, request.lease, b"", context)
        await self._contest.win(place, context)
        return lock_pb2.LockResponse(header=self.access.header_message(), key=place.key)

    @unary
    async def unlock(self, request: lock_pb2.UnlockRequest, context: CallContext) -> rpc_pb2.Done:
        await self.access.propose(rpc_pb2.DeleteRangeRequest(key=request.key), context)
        return rpc_pb2.Done(header=self.access.header_message())

    @unary
    async def campaign(
        self, request: election_pb2.CampaignRequest, context: CallContext
    ) -> election_pb2.CampaignResponse:
        """Returns when elected. A second call with the same lease proclaims the new value."""
        place = await self._contest.enter(request.name, request.lease, request.value, context)
        if place.value != request.value:
            await self._contest.proclaim(place, request.value, context)
        await self._contest.win(place, context)
        leader = election_pb2.LeaderKey(name=place.name, key=place.key, rev=place.created, lease=place.lease)
        return election_pb2.CampaignResponse(header=self.access.header_message(), leader=leader)

    @unary
    async def proclaim(self, request: election_pb2.ProclaimRequest, context: CallContext) -> rpc_pb2.Done:
        if not await self._contest.proclaim(_place(request), request.value, context):
            raise RpcError(Code.UNKNOWN, "election: not leader")
        return rpc_pb2.Done(header=self.access.header_message())

    @unary
    async def leader(self, request: election_pb2.LeaderRequest, context: CallContext) -> election_pb2.LeaderResponse:
        prefix = request.name + b"/"
        await self._contest.check_readable(prefix, context)
        first = self._contest.first(prefix)
        if first is None:
            raise RpcError(Code.UNKNOWN, "election: no leader")
        return self._told(first)

    async def observe(
        self, request: election_pb2.LeaderRequest, context: CallContext
    ) -> AsyncIterator[election_pb2.LeaderResponse]:
        """Yields every leader from now on, and every value that it proclaims."""
        prefix = request.name + b"/"
        await self._contest.check_readable(prefix, context)
        last_sent: KeyRecord | None = None
        with closing(PrefixWaiter(self.access, prefix)) as bell:
            while True:
                for record in self._news(prefix, last_sent):
                    last_sent = record
                    yield self._told(record)
                await bell.wait()

    def _news(self, prefix: bytes, told: KeyRecord | None) -> list[KeyRecord]:
        first, space = self._contest.first(prefix), self.access.store.space
        if first is None or (told is not None and first.mod == told.mod):
            return []
        if told is None or first.create != told.create or told.mod < space.compacted:
            return [first]
        return [record for record in space.history(told.mod + 1, space.revision) if record.key == first.key]

    @unary
    async def resign(self, request: election_pb2.ResignRequest, context: CallContext) -> rpc_pb2.Done:
        await self._contest.leave(_place(request), context)
        return rpc_pb2.Done(header=self.access.header_message())

    def _told(self, record: KeyRecord) -> election_pb2.LeaderResponse:
        return election_pb2.LeaderResponse(header=self.access.header_message(), kv=decode_kv(record.field))


def _place(request: election_pb2.ProclaimRequest | election_pb2.ResignRequest) -> Contender:
    leader = request.leader
    if not leader.key:
        raise RpcError(Code.UNKNOWN, '"leader" field must be provided')
    return Contender(leader.name, leader.key, leader.rev, leader.lease, b"")
