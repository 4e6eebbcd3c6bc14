"""Runs one member on an event loop: implements `ReplicatedLog` for the gRPC services, on top of `Replica`.

One task processes each Ready in order, and `WalWriter` writes the log. Proposals that arrive meanwhile, also from other
members, share the next append. Messages wait for the disk only if they must.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from component_base.clock import Clock
from component_base.metric_types import Counter, DurationHistogram
from component_base.rng import Rng
from component_base.rpc import Code
from etcd_raft.interfaces import (
    AppliedProposal,
    EtcdError,
    LeadershipCallback,
    Member,
    ProposalWaiter,
    failed_precondition,
    unavailable_error,
)
from etcd_raft.member import membership_checks
from etcd_raft.member.failure_detector import FailureDetector, Reachability
from etcd_raft.member.proposals import FutureWaiter, ProposalQueue
from etcd_raft.member.reads import LeaderLease, ReadIndexBatcher
from etcd_raft.member.replica import Replica
from etcd_raft.member.roster import ConfChangeContext, encode_context, member_id
from etcd_raft.member.snapshotting import SnapshotPolicy, Snapshotter
from etcd_raft.member.wal_writer import DISK_BUCKETS, MemberStoppedError, WalWriter
from etcd_raft.raft.log import LostEntriesError
from etcd_raft.raft.membership import ConfChange, ConfChangeKind
from etcd_raft.raft.messages import CHANGES, EntryKind, Message, MessageType, ReadState, Ready, Role

log = logging.getLogger(__name__)

SLOW_APPLY_SECONDS = 0.1
APPLY_DURATION = DurationHistogram(
    "etcd_disk_backend_commit_duration_seconds",
    "Time that applying a batch of entries took; it is in memory here.",
    buckets=DISK_BUCKETS,
)
SLOW_APPLIES = Counter("etcd_server_slow_apply_total", "Batches that took longer than 0.1 s to apply.")
LEADER_CHANGES = Counter("etcd_server_leader_changes_seen_total", "Leaders seen by this member.")
FAILED_READS = Counter("etcd_server_read_indexes_failed_total", "Linearizable reads that failed.")


class Transport(Reachability, Protocol):
    """Sends Raft messages on a best-effort basis, even if the event loop blocks right afterwards.

    Failures are reported through `RaftNode.peer_unreachable` and `snapshot_sent`.
    """

    def send(self, messages: Sequence[Message]) -> None: ...

    def set_peers(self, members: Sequence[Member]) -> None:
        """Updates the set of peers after a membership change."""
        ...

    def is_connected(self, member: int) -> bool:
        """Whether the connection to that member works at present."""
        ...

    async def promote(self, leader: int, member_id: int) -> None:
        """Forwards a learner promotion to the leader. Raises EtcdError."""
        ...


@dataclass(frozen=True, slots=True)
class NodeOptions:
    """Timeouts, limits and published attributes of a Raft node."""

    tick_seconds: float = 0.1
    #: How long a proposal or a read may wait: as in etcd, 5 s and two election time-outs.
    request_seconds: float = 7.0
    max_request_bytes: int = 1_572_864
    name: str = ""
    client_urls: tuple[str, ...] = ()
    snapshots: SnapshotPolicy = field(default_factory=SnapshotPolicy)
    #: Members to contact until the log has told this one about the cluster it joins.
    seeds: tuple[Member, ...] = ()


class RaftNode:
    """Drives one Raft member on the event loop. `run` ends with MemberStoppedError or by cancellation."""

    def __init__(self, replica: Replica, transport: Transport, clock: Clock, rng: Rng, options: NodeOptions) -> None:
        self.cluster_id = replica.cluster_id
        self.member_id = replica.member_id
        self._replica = replica
        self._raw = replica.raft
        self._transport = transport
        self._clock = clock
        self._options = options
        self._wal_writer = WalWriter(replica, clock)
        self._has_unsent_responses = False
        self._wake = asyncio.Event()
        # After a restart, earlier entries are applied again: their numbers must differ from those of new requests.
        first_number = rng.getrandbits(31) << 32
        self._proposals = ProposalQueue(replica, clock, options.request_seconds, first_number, self._wake)
        lease = LeaderLease(self._raw, options.tick_seconds)
        self._reads = ReadIndexBatcher(replica.member_id, first_number, self._raw.read_index, lease)
        self._snapshotter = Snapshotter(replica, options.snapshots, self._wal_writer, clock)
        self._tasks = asyncio.TaskGroup()
        self._callbacks: list[LeadershipCallback] = []
        self._announced: tuple[bool, int] = (False, 0)
        self._known_leader = 0
        self._leader_lost_at = -1.0
        self._failure_detector = FailureDetector(self._raw, transport)
        self._roster_version = -1
        self._failure = ""
        #: Why this member cannot continue, once that is known.
        self._fatal_error: MemberStoppedError | None = None
        #: Called if the state machine has changes that may not have reached the disk: nobody may see them from then on.
        self.disconnect_clients: Callable[[], None] = lambda: None
        self._unknown_peers: dict[int, Member] = {}
        self._published_at = float("-inf")

    # -- The main task

    async def run(self) -> None:
        self._on_membership_change()
        try:
            async with self._tasks as group:
                group.create_task(self._tick_loop(), name="raft-ticks")
                group.create_task(self._ready_loop(), name="raft-work").add_done_callback(self._fail_requests)
        except ExceptionGroup as errors:
            if errors.split(MemberStoppedError)[1] is not None:
                raise
            raise errors.exceptions[0] from errors.exceptions[0].__cause__
        finally:
            self._wal_writer.close()

    def _fail_requests(self, ready_loop: asyncio.Task[None]) -> None:
        """Fails pending and future requests at once, since `run` may wait long for a snapshot on a failing disk."""
        has_disk_error = not ready_loop.cancelled() and isinstance(ready_loop.exception(), MemberStoppedError)
        self._failure = self._failure or ("the write-ahead log failed" if has_disk_error else "server stopped")
        self._proposals.fail_all(lambda: unavailable_error(self._failure))
        self._reads.fail_all(lambda: unavailable_error(self._failure))

    async def _tick_loop(self) -> None:
        while True:
            ticks = self._ticks_per_wakeup()
            await self._clock.sleep(ticks * self._options.tick_seconds)
            # A member that is no longer alone may have promised something to others meanwhile: it counts one tick only.
            for _ in range(min(ticks, self._ticks_per_wakeup())):
                self._raw.tick()
            self._check_reachability()
            now = self._clock.monotonic()
            if (
                self.is_leader
                and self._wal_writer.is_busy
                and now - self._wal_writer.submitted_at > self._options.request_seconds / 2
            ):
                self._raw.transfer_leader(
                    self._best_transferee()
                )  # heartbeats go on, so nobody else notices a disk that hangs
            self._proposals.tick(now, self._timeout_error)
            self._reads.tick(now, self._timeout_error)
            self._publish_attributes(now)
            if self._snapshotter.tick():
                self._tasks.create_task(self._snapshotter.write(), name="snapshot")
            self._dispatch()
            if self._raw.has_ready() or self._proposals.has_unsubmitted:
                self._wake.set()

    def _ticks_per_wakeup(self) -> int:
        """A leader without other members sends no heartbeats, so it wakes only twice per election time-out. A member
        that joins meanwhile hears from it before it would start an election.
        """
        raft = self._raw
        is_sole_member = raft.role is Role.LEADER and not raft.progress.keys() - {self.member_id}
        return max(1, raft.config.election_ticks // 2) if is_sole_member else 1

    def _check_reachability(self) -> None:
        """Clients of a member that was cut off go on at another one as soon as this one rejects their requests."""
        detector = self._failure_detector
        detector.tick()
        if leader := detector.lost_leader:
            log.info("the host of leader %x is unreachable", leader)
            self.peer_unreachable(leader)
        if detector.is_partitioned:
            if self.is_leader:
                log.info("stepping down as leader: lost quorum")
            self._raw.on_quorum_lost()
            self._proposals.fail_all(_partition_error)
            self._reads.fail_all(_partition_error)

    async def _ready_loop(self) -> None:
        while True:
            if self._fatal_error is not None:
                raise self._fatal_error
            self._proposals.submit()
            ready = self._replica.begin()
            if ready is not None:
                await self._process_ready(ready)
            elif not self._campaign_if_sole_voter():
                self._wake.clear()
                await self._wake.wait()
                self._has_unsent_responses = False  # sent meanwhile

    def _campaign_if_sole_voter(self) -> bool:
        """Starts an election at once if this follower is the only voter. Returns whether that produced a Ready."""
        is_sole_voter = self._raw.configuration.voters == {self._replica.member_id}
        if self._raw.role is not Role.FOLLOWER or not is_sole_voter:
            return False
        self._raw.campaign()
        return self._raw.has_ready()

    async def _process_ready(self, ready: Ready) -> None:
        if ready.must_sync:
            self._send(ready.messages)
            await self._persist_and_apply(ready)
        else:
            self._apply(ready)
            await self._flush_responses()  # responses are more urgent than commit index updates
            self._send(ready.messages)
        self._send(ready.messages_after_persist)
        self._replica.finish(ready)
        self._confirm_reads(ready.read_states)
        self._dispatch()
        self._handle_state_changes()
        if self._raw.log.has_committed_to_apply():
            await asyncio.sleep(0)  # lets other tasks run while a long log is replayed

    async def _persist_and_apply(self, ready: Ready) -> None:
        replica = self._replica
        if self._wal_writer.can_write_inline and replica.raft.commits_alone(ready):
            await self._flush_responses()
            if self._wal_writer.can_write_inline and replica.raft.commits_alone(ready):  # recheck after yielding
                self._commit_as_sole_voter(ready)
                return
        if not replica.can_apply_before_persist(ready):
            meta = ready.snapshot
            if meta is not None:
                # Reading a large state takes seconds, so another thread does it: a silent leader would be replaced.
                await self._wal_writer.run(lambda: replica.prepare(meta))
            await self._persist(ready)
            self._apply(ready)
            if meta is not None:
                self._tasks.create_task(asyncio.to_thread(replica.replaced_state.clear), name="freeing the old state")
        elif self._wal_writer.can_write_inline:
            self._apply(ready)
            await self._persist(ready)
        else:
            writing = self._wal_writer.start_write(ready)
            self._apply(ready)
            await self._wal_writer.wait_written(writing)

    def _commit_as_sole_voter(self, ready: Ready) -> None:
        """The fast path of a sole voter with a fast disk: applies new entries while they are being written.

        The event loop is blocked meanwhile, so nobody sees the new state before it is durable.
        """
        results: list[AppliedProposal] = []

        def apply() -> None:
            start = self._clock.monotonic()
            results.extend(self._replica.apply_early(ready))
            _observe_apply_duration(self._clock.monotonic() - start)

        try:
            self._wal_writer.persist_now(ready, apply)
        except MemberStoppedError:
            self.disconnect_clients()
            raise
        self._complete_requests(results)

    def _send(self, messages: Sequence[Message]) -> None:
        if messages:
            self._transport.send(messages)

    async def _persist(self, ready: Ready) -> None:
        disk = self._wal_writer
        if disk.can_write_inline:
            await self._flush_responses()  # clients need not wait for the disk
        if disk.can_write_inline:
            disk.persist_now(ready)
        else:
            await disk.wait_written(disk.start_write(ready))

    async def _flush_responses(self) -> None:
        """Lets the loop finish this iteration, at whose end responses and watch events are sent."""
        if self._has_unsent_responses:
            self._has_unsent_responses = False
            await asyncio.sleep(0)

    def _apply(self, ready: Ready) -> None:
        if ready.committed or ready.snapshot is not None:
            start = self._clock.monotonic()
            results = self._replica.apply(ready)
            _observe_apply_duration(self._clock.monotonic() - start)
            self._complete_requests(results)

    def _complete_requests(self, results: Sequence[AppliedProposal]) -> None:
        self._proposals.complete(results)
        self._reads.on_applied(self._replica.applied_index)
        self._has_unsent_responses = True

    def _dispatch(self) -> None:
        """Sends messages that need not wait for the present Ready, and passes on confirmed reads."""
        self._send(self._raw.take_messages())
        self._confirm_reads(self._raw.take_read_states())
        self._reads.on_applied(self._replica.applied_index)

    def _confirm_reads(self, states: Sequence[ReadState]) -> None:
        if states:
            now = self._clock.monotonic()
            for state in states:
                self._reads.on_confirmed(state.index, state.context, now)
            self._has_unsent_responses = True

    def _handle_state_changes(self) -> None:
        leader = self._raw.leader
        if leader != self._known_leader:
            if self._known_leader:
                self._leader_lost_at = self._clock.monotonic()
            if leader:
                LEADER_CHANGES.add()
                log.info("member %x is leader at term %d", leader, self._raw.term)
            self._known_leader = leader
        if self._replica.roster_version != self._roster_version:
            self._on_membership_change()
        is_leading = self._replica.is_caught_up_leader
        if is_leading != self._announced[0] or (is_leading and self._announced[1] != self.term):
            self._announced = (is_leading, self.term)
            for callback in self._callbacks:
                callback(is_leading, self.term)

    def _on_membership_change(self) -> None:
        self._roster_version = self._replica.roster_version
        if self.is_removed_member(self.member_id):
            raise self._mark_removed()
        peers = {member.id: member for member in self.members()}
        if self.member_id not in peers:
            peers = {**{member.id: member for member in self._options.seeds}, **peers}
        self._unknown_peers = {id: peer for id, peer in self._unknown_peers.items() if id not in peers}
        peers.update(self._unknown_peers)
        self._transport.set_peers([member for member in peers.values() if member.id != self.member_id])

    def _mark_removed(self) -> MemberStoppedError:
        self._failure = "the member has been permanently removed from the cluster"
        return MemberStoppedError(
            "this member has been removed from the cluster; its data directory can no longer be used"
        )

    # -- Proposals

    def propose_nowait(self, data: bytes, waiter: ProposalWaiter, deferrable: bool = False) -> None:
        self._check_running()
        if len(data) > self._options.max_request_bytes:
            raise EtcdError(Code.INVALID_ARGUMENT, "etcdserver: request is too large")
        self._proposals.enqueue(data, waiter, deferrable)

    async def propose(self, data: bytes) -> object:
        waiter = FutureWaiter()
        self.propose_nowait(data, waiter)
        return await waiter.future

    def _check_running(self) -> None:
        if self._failure:
            raise unavailable_error(self._failure)

    def _timeout_error(self, since: float | None = None) -> EtcdError:
        if since is not None and self._leader_lost_at >= since:
            return unavailable_error("request timed out, possibly due to previous leader failure")
        return unavailable_error("request timed out")

    # -- Reads

    async def read_index(self) -> None:
        self._check_running()
        now = self._clock.monotonic()
        waiter = self._reads.join(now, now + self._options.request_seconds)
        self._dispatch()
        try:
            await waiter
        except EtcdError:
            FAILED_READS.add()
            raise

    # -- Called by the transport

    def deliver(self, messages: Iterable[Message]) -> None:
        if self._failure:
            return
        try:
            for message in messages:
                is_proposal = message.kind is MessageType.PROPOSE and self.is_leader
                if is_proposal and not any(entry.kind in CHANGES for entry in message.entries):
                    # Proposals that other members forward are collected with our own, so that they share an append.
                    self._proposals.forward([(entry.data, entry.kind) for entry in message.entries])
                else:
                    self._raw.step(message)
        except LostEntriesError as error:
            self._on_lost_entries(error)
        if self._wal_writer.is_busy:
            self._dispatch()  # otherwise the next round begins now and sends it, together with more
        if self._proposals.has_forwarded or self._raw.has_ready():
            self._wake.set()

    def _on_lost_entries(self, error: LostEntriesError) -> None:
        self._failure = "the member has lost a part of its log"
        self._fatal_error = MemberStoppedError(
            f"this member has lost log entries that it acknowledged: {error}; the disk lost them, or an old copy of "
            "the data directory was put back. Remove the member with `etcdctl member remove` and add it again with an "
            "empty data directory"
        )
        self._fatal_error.__cause__ = error
        self._wake.set()

    def peer_unreachable(self, member: int) -> None:
        self._raw.report_unreachable(member)

    def snapshot_sent(self, member: int, arrived: bool) -> None:
        self._raw.report_snapshot(member, arrived)
        self._wake.set()

    def snapshot_unreadable(self) -> None:
        self._raw.wants_snapshot = True

    def wants_snapshot(self, message: Message) -> bool:
        """Returns whether to accept the snapshot that a Raft SNAPSHOT message offers: its term must not be stale, and
        its index must exceed the local commit index.
        """
        assert message.snapshot is not None
        return message.term >= self.term and message.snapshot.index > self._raw.log.committed

    def add_unknown_peer(self, member: int, urls: Sequence[str]) -> None:
        """Records the URLs of a member that joined while this one was down.

        Without a way to respond to it, this member would never receive the log entries that add it.
        """
        is_known = member in self._unknown_peers or self._replica.roster.get(member) is not None
        if not is_known and urls and not self.is_removed_member(member):
            self._unknown_peers[member] = Member(member, "", tuple(urls), ())
            self._on_membership_change()

    def on_removal_reported(self) -> None:
        """Stops this member because a peer reports its removal; that log entry may never arrive here."""
        self._fatal_error = self._mark_removed()
        self._wake.set()

    # -- Membership

    async def add_member(self, peer_urls: Sequence[str], is_learner: bool = False) -> Member:
        self._check_running()
        membership_checks.check_member_addition(self.members(), is_learner, self._reachable_members())
        new_id = member_id(peer_urls, str(self.cluster_id), str(self._clock.now()))
        kind = ConfChangeKind.ADD_LEARNER if is_learner else ConfChangeKind.ADD_VOTER
        await self._proposals.change(kind, new_id, tuple(peer_urls))
        return self._replica.roster.get(new_id) or Member(new_id, "", tuple(peer_urls), (), is_learner)

    async def remove_member(self, member_id: int) -> None:
        self._check_running()
        membership_checks.check_member_removal(self.members(), member_id, self._reachable_members())
        await self._proposals.change(ConfChangeKind.REMOVE, member_id)

    def _reachable_members(self) -> set[int]:
        return {self.member_id, *(m.id for m in self.members() if self._transport.is_connected(m.id))}

    async def promote_member(self, member_id: int) -> None:
        self._check_running()
        if not self.leader_id:
            raise unavailable_error("no leader")
        if not self.is_leader:
            await self._transport.promote(self.leader_id, member_id)
            return
        membership_checks.check_learner_promotion(self._replica, member_id)
        await self._proposals.change(ConfChangeKind.ADD_VOTER, member_id)

    async def update_member(self, member_id: int, peer_urls: Sequence[str]) -> None:
        self._check_running()
        await self._proposals.change(ConfChangeKind.UPDATE, member_id, tuple(peer_urls), EntryKind.ATTRIBUTES)

    def _publish_attributes(self, now: float) -> None:
        """Publishes our name and client addresses to the cluster, once and after each change."""
        options = self._options
        local_member = self._replica.roster.get(self.member_id)
        if local_member is None or not self.leader_id or now - self._published_at < options.request_seconds:
            return
        if (local_member.name, local_member.client_urls) == (options.name, options.client_urls) or not options.name:
            return
        self._published_at = now
        context = encode_context(ConfChangeContext(0, 0, options.name, (), options.client_urls))
        self._raw.propose_change(ConfChange(ConfChangeKind.UPDATE, self.member_id, context), EntryKind.ATTRIBUTES)

    async def transfer_leader(self, to: int) -> None:
        if not self.is_leader:
            raise failed_precondition("not leader")
        if to == self.member_id:
            return
        if to not in self._raw.configuration.voters:
            raise failed_precondition("bad leader transferee")
        self._raw.transfer_leader(to)
        self._dispatch()
        deadline = self._clock.monotonic() + self._options.request_seconds
        while self.leader_id != to:
            if self._clock.monotonic() >= deadline:
                raise unavailable_error("request timed out, leader transfer took too long")
            await self._clock.sleep(self._options.tick_seconds / 2)

    async def transfer_leadership_before_stop(self) -> None:
        """Before a planned stop: transfers the leadership, so that clients notice no election."""
        if (transferee := self._best_transferee()) and not self._failure:
            try:
                async with asyncio.timeout(1.0):
                    await self.transfer_leader(transferee)
            except (EtcdError, TimeoutError):
                log.info("leadership transfer failed; the cluster will elect a leader")

    def _best_transferee(self) -> int:
        """The other voter with the most of the log; 0 if there is none, or if this member does not lead."""
        others = {m: p.match for m, p in self._raw.progress.items() if m != self.member_id and not p.is_learner}
        return max(others, key=others.__getitem__, default=0)

    # -- Status

    @property
    def leader_id(self) -> int:
        return self._raw.leader

    @property
    def term(self) -> int:
        return self._raw.term

    @property
    def is_leader(self) -> bool:
        return self._raw.role is Role.LEADER

    @property
    def is_learner(self) -> bool:
        configuration = self._raw.configuration
        # A joining member does not know its role yet; until then it behaves like a learner.
        joins = bool(self._options.seeds) and self.member_id not in configuration.voters
        return joins or self.member_id in configuration.learners

    @property
    def raft_index(self) -> int:
        return self._raw.log.committed

    @property
    def applied_index(self) -> int:
        return self._replica.applied_index

    def not_ready_reason(self) -> str:
        """Returns a human-readable reason why this member cannot serve reads yet."""
        if (snapshot := self._raw.log.pending_snapshot) is not None:
            return f"catching up: loading a snapshot up to entry {snapshot.index}"
        if self.leader_id:
            return f"catching up: member {self.leader_id:x} leads, entries up to {self.applied_index} are applied here"
        return f"waiting for a leader: {len(self.members())} members, this one is {self.member_id:x}"

    @property
    def stored_bytes(self) -> int:
        return self._replica.snapshot_bytes + self._replica.bytes_since_snapshot

    async def write_snapshot(self) -> None:
        # Run in the node's task group: if a client's task were cancelled, the event loop and the thread would write the
        # WAL concurrently.
        writing = self._tasks.create_task(self._snapshotter.write(is_awaited=True), name="snapshot")
        if error := await asyncio.shield(writing):
            raise unavailable_error(f"cannot write a snapshot: {error}")

    def is_removed_member(self, member: int) -> bool:
        return member in self._replica.roster.removed

    def members(self) -> list[Member]:
        return self._replica.roster.members()

    @property
    def peer_urls(self) -> Sequence[str]:
        local_member = self._replica.roster.get(self.member_id)
        return local_member.peer_urls if local_member is not None else ()

    @property
    def has_failed(self) -> bool:
        return bool(self._failure)

    @property
    def pending_proposals(self) -> int:
        return len(self._proposals)

    def on_leadership(self, callback: LeadershipCallback) -> None:
        self._callbacks.append(callback)


def _observe_apply_duration(seconds: float) -> None:
    APPLY_DURATION.observe(seconds)
    if seconds > SLOW_APPLY_SECONDS:
        SLOW_APPLIES.add()


def _partition_error() -> EtcdError:
    return unavailable_error("request timed out, possibly due to connection lost")
