"""The interface through which a caller runs one member: inputs, `ready()`, the caller's work, `advance()`.

step / tick / propose / read_index / …    at any time
ready() -> Ready | None                   what has to be done now; None if nothing
… the caller does it, in the order of Ready's fields …
advance(ready)                            it is done
"""

from collections.abc import Sequence

from etcd_raft.raft import leading
from etcd_raft.raft.core import Raft, RaftConfig, RandomSource
from etcd_raft.raft.log import RaftLog
from etcd_raft.raft.membership import ConfChange, encode_change
from etcd_raft.raft.messages import (
    CHANGES,
    EntryKind,
    HardState,
    LogEntry,
    Message,
    ReadState,
    Ready,
    Role,
    SnapshotMeta,
)
from etcd_raft.raft.progress import ProgressState


class RawNode(Raft):
    """The Ready/advance interface to the Raft core, like RawNode in etcd's Raft library.

    `snapshot`, `hard_state` and `entries` are the recovered state; all are empty for a new member.
    """

    def __init__(
        self,
        config: RaftConfig,
        rng: RandomSource,
        snapshot: SnapshotMeta | None = None,
        hard_state: HardState | None = None,
        entries: Sequence[LogEntry] = (),
    ) -> None:
        hard_state = hard_state or HardState()
        super().__init__(config, rng, RaftLog(snapshot or SnapshotMeta(), entries, hard_state.commit), hard_state)
        self._outstanding: Ready | None = None

    # -- Inputs

    def propose_change(self, change: ConfChange, kind: EntryKind = EntryKind.MEMBERSHIP) -> bool:
        return self.propose([(encode_change(change), kind)])

    def report_unreachable(self, member: int) -> None:
        leading.report_unreachable(self, member)
        self.on_peer_disconnected(member)

    def report_snapshot(self, member: int, arrived: bool) -> None:
        leading.report_snapshot(self, member, arrived)

    def compact(self, snapshot: SnapshotMeta) -> None:
        """Compacts the log after a local snapshot has become durable.

        Entries that a follower needs are kept while it receives an older snapshot, and for one compaction after that.
        """
        needed_indexes = [
            max(progress.match, progress.pending_snapshot)
            for progress in self.progress.values()
            if progress.pending_snapshot
        ]
        self.log.compact(snapshot, self.config.catch_up_entries, min(needed_indexes, default=snapshot.index) + 1)
        for progress in self.progress.values():
            if progress.state is not ProgressState.SNAPSHOT:
                progress.pending_snapshot = 0
        self.wants_snapshot = False

    # -- Outputs

    def take_messages(self) -> tuple[Message, ...]:
        """Removes and returns the outgoing Raft messages that need not wait for the current disk write, so that a slow
        disk does not silence a leader.
        """
        leading.broadcast_if_due(self)
        messages = tuple(self.messages)
        self.messages.clear()
        return messages

    def take_read_states(self) -> tuple[ReadState, ...]:
        """Removes and returns the confirmed ReadIndex results, so that linearizable reads need not wait for the current
        disk write.
        """
        states = tuple(self.read_states)
        self.read_states.clear()
        return states

    def has_ready(self) -> bool:
        log = self.log
        return bool(
            self.messages
            or self.is_broadcast_due
            or self.messages_after_persist
            or self.read_states
            or log.stable < log.last_index
            or log.pending_snapshot is not None
            or (self.term, self.vote) != (self.persisted.term, self.persisted.vote)
            or log.has_committed_to_apply()
        )

    def ready(self) -> Ready | None:
        assert self._outstanding is None, "advance() first"
        if not self.has_ready():
            return None
        log = self.log
        entries = log.unstable()
        committed = log.next_committed(self.config.max_apply_bytes)
        # Before a new configuration is used, its commit index must be durable, so that it cannot be forgotten.
        alters_membership = any(entry.kind is EntryKind.MEMBERSHIP for entry in committed)
        has_new_vote = (self.term, self.vote) != (self.persisted.term, self.persisted.vote)
        must_sync = bool(entries) or has_new_vote or alters_membership or log.pending_snapshot is not None
        ready = Ready(
            messages=self.take_messages(),
            snapshot=log.pending_snapshot,
            # A commit index alone is not worth a write: after a restart the leader sends it again.
            hard_state=HardState(self.term, self.vote, log.committed) if must_sync else None,
            entries=entries,
            must_sync=must_sync,
            messages_after_persist=tuple(self.messages_after_persist),
            committed=committed,
            read_states=self.take_read_states(),
        )
        self.messages_after_persist.clear()
        if committed:
            log.applying = committed[-1].index
        self._outstanding = ready
        return ready

    def commits_alone(self, ready: Ready) -> bool:
        """Whether the entries of `ready` are committed once they are durable here, since this leader is the only voter,
        and are the next ones to apply. They may then be applied before `advance`.
        """
        entries = ready.entries
        return (
            self.role is Role.LEADER
            and self.configuration.voters == {self.id}
            and bool(entries)
            and not ready.committed
            and ready.snapshot is None
            and entries[0].index == self.log.applying + 1
            and all([entry.term == self.term and entry.kind not in CHANGES for entry in entries])
        )

    def advance(self, ready: Ready, applied: int = 0) -> None:
        """Reports that a Ready has been processed. `applied` is the last applied index, if beyond `ready.committed`."""
        assert self._outstanding is ready, "advance() takes the Ready that ready() returned"
        self._outstanding = None
        log = self.log
        if ready.hard_state is not None:
            self.persisted = ready.hard_state
        if ready.snapshot is not None:
            if log.pending_snapshot is ready.snapshot:
                log.pending_snapshot = None
            log.applied = max(log.applied, ready.snapshot.index)
            self.configuration = ready.snapshot.configuration  # only now: older changes were still being applied
        if ready.committed:
            log.applied = max(log.applied, ready.committed[-1].index)
        if ready.entries:
            log.stable_to(ready.entries[-1].index, ready.entries[-1].term)
        if self.role is Role.LEADER:
            leading.on_entries_persisted(self)
        log.applied_to(applied)
        if log.held_bytes > self.config.max_apply_bytes and self.is_sole_member:  # after a restart, it is long
            self.trim_log()
