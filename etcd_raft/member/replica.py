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
from etcd_raft.member.proposal_batching import pack_entries, unpack_entry
from etcd_raft.member.roster import MemberRoster, decode_context
from etcd_raft.member.storage import RaftStorage, RecoveredState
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
        storage: RaftStorage,
        recovered: RecoveredState,
        state_machine: StateMachine,
    ) -> None:
        self.storage = storage
        self.state_machine = state_machine
        self.cluster_id = recovered.identity.cluster_id
        self.member_id = recovered.identity.member_id
        self.roster = MemberRoster()
        self.roster_version = 0
        if recovered.snapshot is not None:
            self.roster = MemberRoster.decode(recovered.snapshot.header.membership)
            state_machine.install(state_machine.load(storage.chunks(recovered.snapshot)))
        self.raft = RawNode(config, rng, recovered.meta, recovered.hard_state, recovered.entries)
        self.applied_index = recovered.meta.index
        self.applied_term = recovered.meta.term
        self.snapshot_index = recovered.meta.index
        #: What a restart reads: the newest snapshot, and the log behind it.
        self.snapshot_bytes = recovered.snapshot.size if recovered.snapshot is not None else 0
        self.bytes_since_snapshot = 0
        self._prepared: tuple[SnapshotFile, object] | None = None
        #: The state before the last received snapshot. Clearing this list blocks while its memory and files are freed.
        self.replaced_state: list[object] = []
        #: From the first to the last number of the requests since the start.
        self._proposed = range(0)
        assert config.member_id == self.member_id
        if stubs := [entry for entry in recovered.entries if entry.index <= recovered.last_stub_index]:
            for entry in storage.wal.reread(stubs):
                self._apply((entry,))
            assert self.applied_index == recovered.last_stub_index, "the log has them all"
            self.raft.log.applied_to(recovered.last_stub_index)
            self.raft.log.trim(0, recovered.last_stub_index + 1)

    # -- Queries by the event loop

    @property
    def is_caught_up_leader(self) -> bool:
        """Whether this member is the leader and has applied all entries of earlier terms."""
        return self.raft.role is Role.LEADER and self.applied_term == self.raft.term

    # -- Processing a Ready

    def begin(self) -> Ready | None:
        return self.raft.ready()

    @staticmethod
    def can_apply_before_persist(ready: Ready) -> bool:
        """Returns whether `apply` may run before or concurrently with `persist`."""
        return ready.snapshot is None and all(entry.kind is not EntryKind.MEMBERSHIP for entry in ready.committed)

    def persist(self, ready: Ready, during_write: Callable[[], None] | None = None) -> None:
        """Writes a Ready to the WAL if it must be synced. `during_write` is called while the disk writes."""
        if ready.must_sync:
            self.storage.persist(ready, during_write)

    def apply(self, ready: Ready) -> list[AppliedProposal]:
        if ready.snapshot is not None:
            self._install(ready.snapshot)
        return self._apply(ready.committed)

    def apply_early(self, ready: Ready) -> list[AppliedProposal]:
        """Applies new Raft entries to the state machine while they are still being written to the WAL, and returns the
        results of local proposals.

        Only valid if `RawNode.commits_alone` holds for `ready`. No client may see the new state until the entries are
        durable.
        """
        return self._apply(ready.entries)

    def _apply(self, committed: Sequence[LogEntry]) -> list[AppliedProposal]:
        assert not committed or committed[0].index == self.applied_index + 1, "each entry is applied once, in order"
        applied: list[AppliedProposal] = []
        batch: list[AppliedEntry] = []
        requests: list[int] = []
        for entry in committed:
            self.bytes_since_snapshot += len(entry.data) + 24
            if entry.kind in CHANGES:
                self._apply_batch(batch, requests, applied)
                self._apply_change(entry.data, entry.kind, applied)
                continue
            unpacked = unpack_entry(entry)
            index = entry.index
            term = entry.term
            is_awaited = unpacked.member == self.member_id and unpacked.requests[0] in self._proposed
            requests += unpacked.requests if is_awaited else [-1] * len(unpacked.requests)
            batch += [AppliedEntry(index, term, data, is_awaited) for data in unpacked.datas]
        self._apply_batch(batch, requests, applied)
        if committed:
            self.applied_index, self.applied_term = committed[-1].index, committed[-1].term
        return applied

    def _apply_batch(self, batch: list[AppliedEntry], requests: list[int], applied: list[AppliedProposal]) -> None:
        if not batch:
            return
        results = self.state_machine.apply(batch)
        assert len(results) == len(batch), "one result for each entry"
        applied.extend(
            AppliedProposal(request, result) for request, result in zip(requests, results, strict=True) if request >= 0
        )
        batch.clear()
        requests.clear()

    def _apply_change(self, data: bytes, kind: EntryKind, applied: list[AppliedProposal]) -> None:
        change = decode_change(data)
        context = decode_context(change.context)
        result: object = None
        try:
            self.roster.check(change)
            if kind is EntryKind.MEMBERSHIP:
                self.raft.apply_change(change)
            self.roster.apply(change)
            self.roster_version += 1
        except MembershipError as error:
            result = error
        if context.proposer == self.member_id:
            applied.append(AppliedProposal(context.request, result))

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
        self.replaced_state = [self.state_machine.install(loaded)]
        self.roster = MemberRoster.decode(file.header.membership)
        self.roster_version += 1
        self.applied_index = meta.index
        self.applied_term = meta.term
        self.snapshot_index = meta.index
        self.snapshot_bytes = file.size
        self.bytes_since_snapshot = 0

    def finish(self, ready: Ready) -> None:
        self.raft.advance(ready, self.applied_index)

    # -- Our own snapshots

    def snapshot_meta(self) -> SnapshotMeta:
        return SnapshotMeta(self.applied_index, self.applied_term, self.raft.configuration)

    def on_snapshot_durable(self, meta: SnapshotMeta) -> None:
        """Compacts the in-memory Raft log. Call it after `RaftStorage.mark_snapshot` has returned."""
        self.raft.compact(meta)
        self.snapshot_index = max(self.snapshot_index, meta.index)

    def propose(self, requests: Sequence[tuple[int, bytes]], forwarded: Sequence[tuple[bytes, EntryKind]] = ()) -> bool:
        """Proposes local requests and entries `forwarded` by peers. Returns False if no leader can accept them now."""
        if requests:
            self._proposed = range(self._proposed.start if self._proposed else requests[0][0], requests[-1][0] + 1)
        entries = [*pack_entries(self.member_id, requests), *forwarded]
        return not entries or self.raft.propose(entries)
