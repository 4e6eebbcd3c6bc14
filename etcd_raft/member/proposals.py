"""Requests of clients and other members that wait to be written to the log, and for their results.

Only one batch is in progress at a time. Requests that arrive meanwhile form the next batch and share one append, one
sync and one round of messages. Smaller ones in parallel would need the same disks and processors. Each request has a
number, by which its result finds the caller. If the caller stops waiting, the entry may still be applied.
"""

import asyncio
import itertools
from collections.abc import Callable, Iterable

from component_base.clock import Clock
from component_base.metric_types import Counter
from component_base.rpc import Code
from etcd_raft.interfaces import AppliedProposal, EtcdError, ProposalWaiter
from etcd_raft.member import membership_checks
from etcd_raft.member.replica import Replica
from etcd_raft.member.roster import ConfChangeContext, encode_context
from etcd_raft.raft.membership import ConfChange, ConfChangeKind, MembershipError
from etcd_raft.raft.messages import EntryKind, Role

BATCH_BYTES = 8 << 20
MAX_WAITING = 20_000
#: Deferral ends at this many requests: each holds a seat in the apiserver, where thousands of nodes would queue.
MAX_DEFERRED = 8
#: How long forwarded requests may wait for a leader. Later their clients were told that they have failed.
FORWARDED_SECONDS = 1.0
FAILED = Counter("etcd_server_proposals_failed_total", "Proposals that were rejected or timed out.")


class FutureWaiter:
    """A `ProposalWaiter` for a task that awaits the result."""

    __slots__ = ("future",)

    def __init__(self) -> None:
        self.future: asyncio.Future[object] = asyncio.get_running_loop().create_future()

    def cancelled(self) -> bool:
        return self.future.done()

    def on_applied(self, result: object) -> None:
        if not self.future.done():
            self.future.set_result(result)

    def on_failed(self, error: EtcdError) -> None:
        if not self.future.done():
            self.future.set_exception(error)


class ProposalQueue:
    """The queue of pending Raft proposals. `wake` is set when there are new ones; `submit` passes them to the core.

    `first_number` must differ from the request numbers of earlier runs: their entries are applied again after a
    restart, and their results must not reach the wrong caller.
    """

    def __init__(
        self, replica: Replica, clock: Clock, request_seconds: float, first_number: int, wake: asyncio.Event
    ) -> None:
        self._replica = replica
        self._clock = clock
        self._request_seconds = request_seconds
        self._request = first_number
        self._wake = wake
        #: For each request, since when it waits, and its waiter; oldest first.
        self._waiting: dict[int, tuple[float, ProposalWaiter]] = {}
        self._queue: list[tuple[int, bytes]] = []
        self._forwarded: list[tuple[bytes, EntryKind]] = []
        self._forwarded_since = 0.0
        self._changes: list[tuple[int, ConfChange, EntryKind]] = []
        #: The last request sent to the leader without a result yet; 0 if there is none.
        self._last_forwarded = 0
        #: The last request that the core took in each term, as long as somebody may wait for it.
        self._sent: dict[int, int] = {}

    def __len__(self) -> int:
        """The number of callers that wait for a result."""
        return len(self._waiting)

    @property
    def has_unsubmitted(self) -> bool:
        return bool(self._queue or self._forwarded or self._changes)

    @property
    def has_forwarded(self) -> bool:
        return bool(self._forwarded)

    def enqueue(self, data: bytes, waiter: ProposalWaiter, deferrable: bool = False) -> None:
        """Queues a proposal, whose result goes to `waiter`. Raises EtcdError if too many are pending.

        With `deferrable` it is deferred until a normal proposal arrives, enough have accumulated, or the next tick.
        """
        self._queue.append((self._admit(waiter, deferrable), data))

    def forward(self, entries: Iterable[tuple[bytes, EntryKind]]) -> None:
        """Queues proposals that followers forwarded to this leader; they have no local waiter."""
        if not self._forwarded:
            self._forwarded_since = self._clock.monotonic()
        self._forwarded += entries

    async def change(
        self,
        change: ConfChangeKind,
        member: int,
        peer_urls: tuple[str, ...] = (),
        kind: EntryKind = EntryKind.MEMBERSHIP,
    ) -> None:
        """Proposes a change of the membership, or of a member's URLs. Raises EtcdError."""
        waiter = FutureWaiter()
        request = self._admit(waiter)
        context = ConfChangeContext(self._replica.member_id, request, "", peer_urls, ())
        self._changes.append((request, ConfChange(change, member, encode_context(context)), kind))
        result = await waiter.future
        if isinstance(result, MembershipError):
            raise membership_checks.to_etcd_error(result)

    def _admit(self, waiter: ProposalWaiter, deferrable: bool = False) -> int:
        if len(self._waiting) >= MAX_WAITING:
            raise EtcdError(Code.RESOURCE_EXHAUSTED, "etcdserver: too many requests")
        self._request += 1
        self._waiting[self._request] = (self._clock.monotonic(), waiter)
        if not deferrable or len(self._waiting) >= MAX_DEFERRED:
            self._wake.set()
        return self._request

    def submit(self) -> None:
        """Proposes the queued client requests to Raft as one batch.

        They stay queued if Raft cannot accept proposals now.
        """
        if (self._queue or self._forwarded) and not self._has_batch_in_flight():
            batch: list[tuple[int, bytes]] = []
            size = 0
            for request, data in self._queue:
                size += len(data)
                if size > BATCH_BYTES and batch:
                    break
                batch.append((request, data))
            alive = [item for item in batch if self._is_awaited(item[0])]
            is_accepted = self._replica.propose(alive, self._forwarded)
            if is_accepted:  # otherwise the leadership is changing, and the new leader will get them
                self._forwarded = []
            if is_accepted and alive:
                self._sent[self._replica.raft.term] = alive[-1][0]
            if is_accepted or not alive:
                del self._queue[: len(batch)]
                self._last_forwarded = 0 if self._replica.raft.role is Role.LEADER or not alive else alive[-1][0]
                if self._queue:
                    self._wake.set()
        while self._changes:
            request, change, kind = self._changes[0]
            if self._is_awaited(request) and not self._replica.raft.propose_change(change, kind):
                break
            del self._changes[0]

    def _has_batch_in_flight(self) -> bool:
        raft = self._replica.raft
        return raft.log.committed < raft.log.last_index if raft.role is Role.LEADER else bool(self._last_forwarded)

    def _is_awaited(self, request: int) -> bool:
        waiting = self._waiting.get(request)
        if waiting is None:
            return False
        if waiting[1].cancelled():
            del self._waiting[request]
            return False
        return True

    def complete(self, results: Iterable[AppliedProposal]) -> None:
        for applied in results:
            if applied.request == self._last_forwarded:
                self._last_forwarded = 0
            waiting = self._waiting.pop(applied.request, None)
            if waiting is not None:
                waiting[1].on_applied(applied.result)

    def tick(self, now: float, make_error: Callable[[float], EtcdError]) -> None:
        """Fails proposals that have timed out. The callback builds the error from a proposal's start time."""
        self._last_forwarded = 0  # the message may have been lost
        # While this member leads, they only wait for a disk, and their clients still wait for them.
        timeout = self._request_seconds if self._replica.raft.role is Role.LEADER else FORWARDED_SECONDS
        if now - self._forwarded_since > timeout:
            self._forwarded = []
        self._fail_lost_proposals(now, make_error)
        expired = itertools.takewhile(lambda item: item[1][0] + self._request_seconds <= now, self._waiting.items())
        self._fail_requests(list(expired), make_error)

    def _fail_lost_proposals(self, now: float, make_error: Callable[[float], EtcdError]) -> None:
        """Fails proposals that were lost with an earlier leader, instead of letting their clients wait for the whole
        time-out.

        Once an entry of a later term is applied here, entries of the earlier term cannot follow. Only a member that was
        asked to forward a request may still hold it, for FORWARDED_SECONDS unless it leads. Then it counts as lost.
        """
        past_terms = [term for term in self._sent if term < self._replica.applied_term]
        if not past_terms:
            return
        last = max(self._sent[term] for term in past_terms)
        unsent = {request for request, *_ in (*self._queue, *self._changes)}
        in_flight = [item for item in self._waiting.items() if item[0] <= last and item[0] not in unsent]
        if not in_flight:
            for term in past_terms:
                del self._sent[term]
        self._fail_requests([item for item in in_flight if item[1][0] + FORWARDED_SECONDS < now], make_error)

    def fail_all(self, make_error: Callable[[], EtcdError]) -> None:
        self._fail_requests(list(self._waiting.items()), lambda since: make_error())

    def _fail_requests(
        self, waiting: Iterable[tuple[int, tuple[float, ProposalWaiter]]], make_error: Callable[[float], EtcdError]
    ) -> None:
        for request, (since, waiter) in waiting:
            del self._waiting[request]
            if not waiter.cancelled():
                FAILED.add()
                waiter.on_failed(make_error(since))
