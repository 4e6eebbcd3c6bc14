"""The Lease service, and the leader's background work on leases."""

import asyncio
import logging
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Final

from component_base.clock import Clock
from component_base.rng import Rng
from component_base.rpc import CallContext, Code
from component_base.tasks import spawn
from etcd_raft.front.server.backend import ServiceBackend, check_member, unary
from etcd_raft.interfaces import EtcdError, unavailable_error
from etcd_raft.store import requests
from etcd_raft.store.auth.accounts import READ
from etcd_raft.store.auth.permission_checks import check_lease
from etcd_raft.store.lease.expiry import CHECKPOINT_SECONDS, LeaseExpiryTracker
from skiff_pb.etcd import rpc_pb2

if TYPE_CHECKING:
    from etcd_raft.transport.peer_queries import PeerQueries

log = logging.getLogger(__name__)

#: The minimum and maximum interval between checks for expired leases. No lease TTL is below the maximum.
_MIN_CHECK_SECONDS: Final = 0.5
_MAX_CHECK_SECONDS: Final = 1.0
_REVOKE_BATCH: Final = 500
_CHECKPOINT_BATCH: Final = 1000
#: A new leader adds this to every lease, for the time in which no leader could renew it.
_ELECTION_SECONDS: Final = 1.0
#: The renewal timeout: the client of a partitioned member must be able to fail over before its lease expires.
_RENEWAL_SECONDS = 3.0


class LeaseService:
    """etcd's Lease service. Followers use `peers` to query the leader, whose clock decides expiry."""

    def __init__(
        self, backend: ServiceBackend, leases: LeaseExpiryTracker, rng: Rng, peers: "PeerQueries | None" = None
    ) -> None:
        self.backend = backend
        self._peers = peers
        self._clock = leases
        self._rng = rng

    @unary
    async def lease_grant(self, request: rpc_pb2.LeaseGrantRequest, context: CallContext) -> bytes:
        lease_id = request.ID
        while not lease_id:
            lease_id = self._rng.getrandbits(63)
        await self.backend.enforce_quota(0)
        ttl = max(request.TTL, self.backend.limits.min_lease_seconds)
        return await self.backend.propose_and_encode(requests.LeaseGrant(lease_id, ttl), context)

    @unary
    async def lease_revoke(self, request: rpc_pb2.LeaseId, context: CallContext) -> bytes:
        return await self.backend.propose_and_encode(requests.LeaseRevoke(request.ID), context)

    async def lease_keep_alive(
        self, incoming: AsyncIterator[rpc_pb2.LeaseId], context: CallContext
    ) -> AsyncIterator[rpc_pb2.LeaseKeepAliveResponse]:
        """Renews leases. An unknown lease gets TTL 0, which tells the client that it has expired."""
        await check_member(self.backend, incoming, context)
        async for request in incoming:
            # Taken before the renewal, so that the header never has a revision at which the lease had expired.
            header = self.backend.header_message()
            try:
                caller, lease = self.backend.require_user(context), self.backend.store.leases.leases.get(request.ID)
                if lease is not None:
                    # Renewing a lease keeps its keys, so the user must have the right to write them.
                    check_lease(self.backend.store.accounts, caller, lease)
                async with asyncio.timeout(_RENEWAL_SECONDS):
                    ttl = await self._renew(request.ID)
            except TimeoutError:
                raise unavailable_error("request timed out") from None
            except EtcdError as error:
                if error.code != Code.NOT_FOUND:
                    raise
                ttl = 0
            yield rpc_pb2.LeaseKeepAliveResponse(header=header, ID=request.ID, TTL=ttl)

    async def _renew(self, lease_id: int) -> int:
        node = self.backend.node
        table = self.backend.store.leases
        if not node.is_leader:
            await self.backend.propose(requests.LeaseRenew(lease_id))
            return table.find(lease_id).ttl
        # A leader that was replaced and does not know it yet must not renew leases.
        await node.read_index()
        lease = table.find(lease_id)
        if self._clock.remaining(lease) <= 0:
            # The revocation may be in the log already, and its keys must be gone before the client hears of the end.
            await self.backend.propose(requests.LeaseRevoke(lease_id, node.term, lease.renewals))
            lease = table.find(lease_id)  # only if it was renewed by way of the log, or another member leads now
        if lease.remaining or not node.is_leader:
            await self.backend.propose(requests.LeaseRenew(lease_id))
        else:
            self._clock.on_started(lease)
        return lease.ttl

    @unary
    async def lease_time_to_live(
        self, request: rpc_pb2.LeaseTimeToLiveRequest, context: CallContext
    ) -> rpc_pb2.LeaseTimeToLiveResponse:
        self.backend.require_user(context)
        await self.backend.node.read_index()
        lease = self.backend.store.leases.leases.get(request.ID)
        if lease is None:
            return rpc_pb2.LeaseTimeToLiveResponse(header=self.backend.header_message(), ID=request.ID, TTL=-1)
        if request.keys:
            check_lease(self.backend.store.accounts, self.backend.caller(context), lease, READ)
        remaining = self._clock.remaining(lease)
        if self._peers is not None and not self.backend.node.is_leader:
            remaining = await self._peers.fetch_lease_ttl(lease.id)
        return rpc_pb2.LeaseTimeToLiveResponse(
            header=self.backend.header_message(),
            ID=lease.id,
            TTL=max(0, int(remaining)),
            grantedTTL=lease.ttl,
            keys=sorted(lease.keys) if request.keys else (),
        )

    @unary
    async def lease_leases(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.LeaseLeasesResponse:
        await self.backend.node.read_index()
        caller = self.backend.require_user(context)
        ordered = sorted(self.backend.store.leases.leases.values(), key=self._clock.remaining)
        for lease in ordered:
            check_lease(self.backend.store.accounts, caller, lease, READ)
        return rpc_pb2.LeaseLeasesResponse(
            header=self.backend.header_message(), leases=[rpc_pb2.LeaseId(ID=lease.id) for lease in ordered]
        )


class Lessor:
    """While this member leads: revokes expired leases, and records the remaining time of long ones."""

    def __init__(self, backend: ServiceBackend, leases: LeaseExpiryTracker, clock: Clock) -> None:
        self._backend = backend
        self._leases = leases
        self._clock = clock
        self._task: asyncio.Task[None] | None = None
        backend.node.on_leadership(self._on_leadership)

    def _on_leadership(self, is_leader: bool, term: int) -> None:
        if self._task is not None:
            self._task.cancel()
            self._task = None
        if is_leader:
            self._leases.restart(_ELECTION_SECONDS)
            self._task = spawn(self._run_as_leader(term), "lease expiry")

    async def _run_as_leader(self, term: int) -> None:
        checkpointed = self._clock.monotonic()
        while True:
            await self._clock.sleep(min(max(_MIN_CHECK_SECONDS, self._leases.next_due()), _MAX_CHECK_SECONDS))
            try:
                for lease_id in self._leases.expired(_REVOKE_BATCH):
                    lease = self._backend.store.leases.leases.get(lease_id)
                    if lease is None or self._leases.remaining(lease) > 0:
                        continue  # revoked or renewed while earlier ones were processed
                    try:
                        await self._backend.propose(requests.LeaseRevoke(lease_id, term, lease.renewals))
                    except EtcdError as error:
                        if error.code != Code.NOT_FOUND:
                            raise
                if self._clock.monotonic() - checkpointed >= CHECKPOINT_SECONDS:
                    checkpointed = self._clock.monotonic()
                    # Request them only once: the first leases are due again while the last ones go through the log.
                    checkpoints = self._leases.checkpoints()
                    for start in range(0, len(checkpoints), _CHECKPOINT_BATCH):
                        batch = checkpoints[start : start + _CHECKPOINT_BATCH]
                        await self._backend.propose(requests.LeaseCheckpoint(term, batch))
            except EtcdError as error:
                log.warning("failed to revoke or checkpoint leases: %s", error.message)
