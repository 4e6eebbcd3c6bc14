"""Linearizable reads waiting at this member: many callers share one round in which a majority confirms the leader.

A caller can only use a round that starts after its call. So at most one round is running, and all calls that arrive
meanwhile share the next one. If a round gets no response, it is repeated under a new number. It may only be slow, so
any response counts, for all who called before its round began.

With `--lease-reads` a round that confirmed this member as leader is also a lease: until it ends, reads need no round.
"""

import asyncio
import bisect
import heapq
import struct
from collections.abc import Callable

from etcd_raft.interfaces import EtcdError
from etcd_raft.raft.core import Raft
from etcd_raft.raft.messages import Role

_CONTEXT = struct.Struct("<QQ")
RETRY_SECONDS = 0.5

Waiter = asyncio.Future[None]
#: The number of the first round that can serve it, its deadline, and its waiter.
_Caller = tuple[int, float, Waiter]


class LeaderLease:
    """The Raft leader lease: the time, by the local clock, in which no other member can become leader (Raft thesis,
    section 6.4.1).

    A follower that acknowledges a heartbeat round promises not to vote for one election timeout. The lease is shorter
    than that, because followers count in ticks, the first of which may come immediately, and clock speeds may differ by
    up to 20%.
    """

    _CLOCK_DRIFT_FACTOR = 0.8

    def __init__(self, raft: Raft, tick_seconds: float) -> None:
        self._raft = raft
        self._seconds = self._CLOCK_DRIFT_FACTOR * (raft.config.election_ticks - 1) * tick_seconds
        self._round_start = (0, 0.0)
        self._term = 0
        self._expires_at = 0.0

    def on_round_started(self, now: float) -> None:
        self._round_start = (self._raft.term if self._raft.role is Role.LEADER else 0, now)

    def on_round_confirmed(self) -> None:
        self._term, started_at = self._round_start
        self._expires_at = started_at + self._seconds

    @property
    def index(self) -> int:
        """The index that a read under the lease must wait for."""
        return self._raft.log.committed

    def is_valid(self, now: float) -> bool:
        raft = self._raft
        is_still_leader = raft.role is Role.LEADER and raft.term == self._term and not raft.has_started_transfer
        return raft.config.lease_reads and is_still_leader and now < self._expires_at


class ReadIndexBatcher:
    """Batches linearizable reads into ReadIndex rounds.

    `request_read_index` starts a round and returns whether there is a leader.
    """

    def __init__(
        self, member_id: int, first_number: int, request_read_index: Callable[[bytes], bool], lease: LeaderLease
    ) -> None:
        self._lease = lease
        self._member_id = member_id
        self._number = first_number
        self._request_read_index = request_read_index
        #: Callers without a confirmed round, oldest first.
        self._waiting: list[_Caller] = []
        self._context = b""
        self._round_started_at = 0.0
        self._unapplied: list[tuple[int, int, list[_Caller]]] = []

    def join(self, now: float, deadline: float) -> Waiter:
        waiter: Waiter = asyncio.get_running_loop().create_future()
        caller = (self._number + 1, deadline, waiter)
        if self._lease.is_valid(now):
            self._number += 1
            heapq.heappush(self._unapplied, (self._lease.index, self._number, [caller]))
            return waiter
        self._waiting.append(caller)
        if len(self._waiting) == 1:
            self._start_round(now)
        return waiter

    def _start_round(self, now: float) -> None:
        self._number += 1
        context = _CONTEXT.pack(self._member_id, self._number)
        self._round_started_at = now
        self._lease.on_round_started(now)
        self._context = context if self._request_read_index(context) else b""

    def on_confirmed(self, index: int, context: bytes, now: float) -> None:
        """Records that a quorum confirmed the leader for the Raft ReadIndex round identified by `context`.

        That round's reads proceed once `index` is applied.
        """
        number = _CONTEXT.unpack(context)[1]
        served = bisect.bisect_right(self._waiting, number, key=lambda caller: caller[0])
        if served and number <= self._number:  # a higher number is from before a restart
            heapq.heappush(self._unapplied, (index, number, self._waiting[:served]))
            del self._waiting[:served]
        if context == self._context:
            self._lease.on_round_confirmed()
            if self._waiting:
                self._start_round(now)

    def on_applied(self, index: int) -> None:
        while self._unapplied and self._unapplied[0][0] <= index:
            for _, _, waiter in heapq.heappop(self._unapplied)[2]:
                if not waiter.done():
                    waiter.set_result(None)

    def tick(self, now: float, make_error: Callable[[], EtcdError]) -> None:
        """Fails reads that have timed out, and retries the ReadIndex round for the others."""
        for group in (self._waiting, *(group for _, _, group in self._unapplied)):
            for _, deadline, waiter in group:
                if deadline <= now and not waiter.done():
                    waiter.set_exception(make_error())
        self._waiting = [caller for caller in self._waiting if not caller[2].done()]
        if self._waiting and (not self._context or now - self._round_started_at >= RETRY_SECONDS):
            self._start_round(now)

    def fail_all(self, make_error: Callable[[], EtcdError]) -> None:
        self.tick(float("inf"), make_error)
