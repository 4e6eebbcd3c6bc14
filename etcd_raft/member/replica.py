"""One member without its event loop: the Raft core, its storage and the state machine, joined in the right order.

Both the asyncio shell (`node`) and the simulator drive this class, so what is simulated is what runs:

    ready = replica.begin()          the pending work; send ready.messages
    replica.prepare(ready.snapshot)  if there is one: reads it, blocks (another thread may run it)
    replica.persist(ready)           blocks on the disk (another thread may run it)
    replica.apply(ready)             results for those who wait; for the order, see `can_apply_before_persist`
    replica.finish(ready)            send ready.messages_after_persist before or after; they are due now

Requests travel as `batches` says; member id and request number tell the proposer which result belongs to which request.
"""

from collections.abc import Callable, Sequence

from etcd_raft.interfaces import AppliedEntry, AppliedProposal, StateMachine
from etcd_raft.member.batches import batch_of, entries_of
from etcd_raft.member.roster import MemberRoster, decode_context
from etcd_raft.member.storage import RecoveredState, Storage
from etcd_raft.raft.core import RaftConfig, RandomSource
from etcd_raft.raft.membership import MembershipError, decode_change
from etcd_raft.raft.messages import CHANGES, EntryKind, LogEntry, Ready, Role, SnapshotMeta
from etcd_raft.raft.rawnode import RawNode
from etcd_raft.wal.records import CorruptionError
from etcd_raft.wal.snapshots import SnapshotFile


class Replica:
    """Joins a member's Raft core, storage and state machine, without an event loop."""

    def __init__(
        self,
        config: RaftConfig,
        rng: RandomSource,
        storage: Storage,
        restart: RecoveredState,
        state_machine: StateMachine,
    ) -> None:
        self.storage = storage
        self.state_machine = state_machine
        self.cluster_id = restart.identity.cluster_id
        self.member_id = restart.identity.member_id
        self.roster = MemberRoster()
        self.roster_version = 0
        if restart.snapshot is not None:
            self.roster = MemberRoster.decode(restart.snapshot.header.membership)
            state_machine.become(state_machine.load(storage.chunks(restart.snapshot)))
        self.raw = RawNode(config, rng, restart.meta, restart.hard_state, restart.entries)
        self.applied_index = restart.meta.index
        self.applied_term = restart.meta.term
        self.snapshot_index = restart.meta.index
        #: What a restart reads: the newest snapshot, and the log behind it.
        self.snapshot_bytes = restart.snapshot.size if restart.snapshot is not None else 0
        self.bytes_since_snapshot = 0
        self._prepared: tuple[SnapshotFile, object] | None = None
        #: The state before the last received snapshot. Clearing this list blocks while its memory and files are freed.
        self.replaced: list[object] = []
        #: From the first to the last number of the requests since the start.
        self._proposed = range(0)
        assert config.member_id == self.member_id
        if bare := [entry for entry in restart.entries if entry.index <= restart.bare]:
            for entry in storage.wal.reread(bare):
                self._apply((entry,))
            assert self.applied_index == restart.bare, "the log has them all"
            self.raw.log.applied_to(restart.bare)
            self.raw.log.trim(0, restart.bare + 1)

    # -- Queries by the event loop

    @property
    def leads_with_all_applied(self) -> bool:
        """Whether this member is the leader and has applied all entries of earlier terms."""
        return self.raw.role is Role.LEADER and self.applied_term == self.raw.term

    # -- Processing a Ready

    def begin(self) -> Ready | None:
        return self.raw.ready()

    @staticmethod
    def applies_first(ready: Ready) -> bool:
        """Returns whether `apply` may run before or concurrently with `persist`."""
        return ready.snapshot is None and all(entry.kind is not EntryKind.MEMBERSHIP for entry in ready.committed)

    def persist(self, ready: Ready, meanwhile: Callable[[], None] | None = None) -> None:
        """Writes a Ready to the WAL if it must be synced. `during_write` is called while the disk writes."""
        if ready.must_sync:
            self.storage.persist(ready, meanwhile)

    def apply(self, ready: Ready) -> list[AppliedProposal]:
        if ready.snapshot is not None:
            self._install(ready.snapshot)
        return self._apply(ready.committed)

    def apply_early(self, ready: Ready) -> list[AppliedProposal]:
        """For a Ready that `RawNode.commits_alone`: applies its new entries while `persist` writes them.

        Nobody may see the state before they are durable.
        """
        return self._apply(ready.entries)

    def _apply(self, committed: Sequence[LogEntry]) -> list[AppliedProposal]:
        assert not committed or committed[0].index == self.applied_index + 1, "each entry is applied once, in order"
        answers: list[AppliedProposal] = []
        batch: list[AppliedEntry] = []
        requests: list[int] = []
        for entry in committed:
            self.bytes_since_snapshot += len(entry.data) + 24
            if entry.kind in CHANGES:
                self._apply_batch(batch, requests, answers)
                self._apply_change(entry.data, entry.kind, answers)
                continue
            found, index, term = batch_of(entry), entry.index, entry.term
            is_awaited = found.member == self.member_id and found.requests[0] in self._proposed
            requests += found.requests if is_awaited else [-1] * len(found.requests)
            batch += [AppliedEntry(index, term, data, is_awaited) for data in found.datas]
        self._apply_batch(batch, requests, answers)
        if committed:
            self.applied_index, self.applied_term = committed[-1].index, committed[-1].term
        return answers

    def _apply_batch(self, batch: list[AppliedEntry], requests: list[int], answers: list[AppliedProposal]) -> None:
        if not batch:
            return
        results = self.state_machine.apply(batch)
        assert len(results) == len(batch), "one result for each entry"
        answers.extend(
            AppliedProposal(request, result) for request, result in zip(requests, results, strict=True) if request >= 0
        )
        batch.clear()
        requests.clear()

    def _apply_change(self, data: bytes, kind: EntryKind, answers: list[AppliedProposal]) -> None:
        change = decode_change(data)
        words = decode_context(change.context)
        result: object = None
        try:
            self.roster.check(change)
            if kind is EntryKind.MEMBERSHIP:
                self.raw.apply_change(change)
            self.roster.apply(change)
            self.roster_version += 1
        except MembershipError as problem:
            result = problem
        if words.proposer == self.member_id:
            answers.append(AppliedProposal(words.request, result))

    def prepare(self, meta: SnapshotMeta) -> None:
        """Reads the state from a received snapshot, for the `apply` that follows. Blocks; may run on another thread."""
        file = self.storage.find_snapshot(meta)
        if file is None:
            raise CorruptionError(f"the snapshot of entry {meta.index} has vanished before it was installed")
        self._prepared = (file, self.state_machine.load(self.storage.chunks(file)))

    def _install(self, meta: SnapshotMeta) -> None:
        assert self._prepared is not None, "prepare() first"
        file, loaded = self._prepared
        self._prepared = None
        self.replaced = [self.state_machine.become(loaded)]
        self.roster = MemberRoster.decode(file.header.membership)
        self.roster_version += 1
        self.applied_index, self.applied_term = meta.index, meta.term
        self.snapshot_index, self.snapshot_bytes = meta.index, file.size
        self.bytes_since_snapshot = 0

    def finish(self, ready: Ready) -> None:
        self.raw.advance(ready, self.applied_index)

    # -- Our own snapshots

    def snapshot_meta(self) -> SnapshotMeta:
        return SnapshotMeta(self.applied_index, self.applied_term, self.raw.configuration)

    def snapshot_is_durable(self, meta: SnapshotMeta) -> None:
        """Compacts the in-memory Raft log. Call it after `Storage.mark_snapshot` has returned."""
        self.raw.compact(meta)
        self.snapshot_index = max(self.snapshot_index, meta.index)

    def propose(self, requests: Sequence[tuple[int, bytes]], forwarded: Sequence[tuple[bytes, EntryKind]] = ()) -> bool:
        """Proposes local requests and entries `forwarded` by peers. Returns False if no leader can accept them now."""
        if requests:
            self._proposed = range(self._proposed.start if self._proposed else requests[0][0], requests[-1][0] + 1)
        entries = [*entries_of(self.member_id, requests), *forwarded]
        return not entries or self.raw.propose(entries)
