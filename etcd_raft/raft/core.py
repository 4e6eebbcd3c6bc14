"""One member's Raft state: its role, its term, and what each kind of input does to it (thesis chapters 3, 4, 6).

`Raft` holds the state and the transitions between roles; the handlers for messages are in `voting`, `leading` and
`following`, and the table `HANDLERS` selects them. Outgoing messages are collected in two lists: those that depend on
state that is not durable yet wait until the caller has persisted it (`Ready.messages_after_persist`).

    FOLLOWER --timeout--> PRE_CANDIDATE --majority would vote--> CANDIDATE --majority votes--> LEADER
        ^------------------- higher term, a living leader, or a lost majority -------------------+
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from etcd_raft.raft import following, leading, voting
from etcd_raft.raft.log import RaftLog
from etcd_raft.raft.membership import ConfChange, apply_conf_change
from etcd_raft.raft.messages import NO_MEMBER, EntryKind, HardState, LogEntry, Message, MessageType, ReadState, Role
from etcd_raft.raft.progress import FollowerProgress
from etcd_raft.raft.reading import ReadQueue


class RandomSource(Protocol):
    """The randomness for election timeouts."""

    def randrange(self, n: int, /) -> int: ...


@dataclass(frozen=True, slots=True)
class RaftConfig:
    """The member ID, timeouts and size limits of the Raft core."""

    member_id: int
    election_ticks: int = 10
    max_append_bytes: int = 1 << 20
    max_inflight: int = 256
    #: The most bytes of unanswered appends to one follower; the last append may exceed it.
    max_inflight_bytes: int = 32 << 20
    max_apply_bytes: int = 8 << 20
    pre_vote: bool = True
    #: Members promise not to vote within an election time-out after each message from their leader. For that long the
    #: leader may answer reads alone (section 6.4.1). It holds only if all members promise.
    lease_reads: bool = False
    #: Entries that are kept although a snapshot contains them, for followers that are a little behind.
    catch_up_entries: int = 5000
    #: The most memory for applied entries, apart from those that a responding follower still needs.
    log_bytes: int = 64 << 20

    def __post_init__(self) -> None:
        assert self.member_id != NO_MEMBER
        assert self.election_ticks > 1


#: Messages about state that must be durable first. Heartbeat responses count, too, while the term is not durable.
_SEND_AFTER_PERSIST = frozenset(
    {MessageType.APPEND_RESPONSE, MessageType.VOTE, MessageType.VOTE_RESPONSE, MessageType.PRE_VOTE_RESPONSE}
)
#: Forwarded client requests have no term.
_TERMLESS = frozenset({MessageType.PROPOSE, MessageType.READ_INDEX})
#: Ticks between the members' staggered campaigns: enough for one election, so that the next member need not campaign.
_STAGGER_TICKS = 3


class Raft:
    """One member's Raft state and its transitions between follower, candidate and leader."""

    def __init__(self, config: RaftConfig, rng: RandomSource, log: RaftLog, hard_state: HardState) -> None:
        self.config = config
        self.id = config.member_id
        self.rng = rng
        self.log = log
        self.term = hard_state.term
        self.vote = hard_state.vote
        self.persisted = hard_state
        self.leader = NO_MEMBER
        self.role = Role.FOLLOWER
        self.configuration = log.snapshot.configuration
        self.progress: dict[int, FollowerProgress] = {}
        self.votes: dict[int, bool] = {}
        self.transferee = NO_MEMBER
        #: A leadership transfer was started in this term, so earlier promises not to vote may be broken.
        self.has_started_transfer = False
        #: Ticks since the last message of a leader, or since the start: promises from before the start are unknown.
        self.ticks_since_leader = 0
        self.pending_change_index = 0
        self.reads = ReadQueue()
        self.read_states: list[ReadState] = []
        self.messages: list[Message] = []
        self.messages_after_persist: list[Message] = []
        self.is_broadcast_due = False
        #: A follower needs entries that are neither in memory nor in a readable snapshot, so one must be made now.
        self.wants_snapshot = False
        self.election_elapsed = 0
        self.election_timeout = 0
        self._reset(self.term)

    # -- Changing roles

    def _reset(self, term: int) -> None:
        if term != self.term:
            assert term > self.term, "terms only grow"
            self.term = term
            self.vote = NO_MEMBER
        self.leader = NO_MEMBER
        self.votes = {}
        self.election_elapsed = 0
        self.election_timeout = self.config.election_ticks + self.rng.randrange(self.config.election_ticks)
        self.transferee = NO_MEMBER
        self.has_started_transfer = False
        self.pending_change_index = 0
        self.progress = {}
        self.reads = ReadQueue()
        self.is_broadcast_due = False
        self.wants_snapshot = False

    def become_follower(self, term: int, leader: int) -> None:
        self._reset(term)
        self.leader = leader
        self.role = Role.FOLLOWER

    def become_pre_candidate(self) -> None:
        assert self.role is not Role.LEADER, "a leader never campaigns"
        # A pre-vote changes neither term nor vote, so a failed one disturbs nobody.
        self.votes = {}
        self.leader = NO_MEMBER
        self.role = Role.PRE_CANDIDATE

    def become_candidate(self) -> None:
        assert self.role is not Role.LEADER, "a leader never campaigns"
        self._reset(self.term + 1)
        self.vote = self.id
        self.role = Role.CANDIDATE

    def become_leader(self) -> None:
        assert self.role is Role.CANDIDATE, "only a candidate with a majority becomes leader"
        self._reset(self.term)
        self.leader = self.id
        self.role = Role.LEADER
        self._rebuild_progress()
        # The log may contain unapplied membership changes: no new one may be proposed before they are applied.
        self.pending_change_index = self.log.last_index
        self.append_as_leader([(b"", EntryKind.NORMAL)])

    def _rebuild_progress(self) -> None:
        old = self.progress
        self.progress = {}
        for member in self.configuration.members():
            progress = old.get(member)
            if progress is None:
                progress = FollowerProgress(
                    self.log.last_index + 1, self.config.max_inflight, self.config.max_inflight_bytes
                )
                progress.recently_active = True
            progress.is_learner = member in self.configuration.learners
            self.progress[member] = progress
        own_progress = self.progress.get(self.id)
        if own_progress is not None:
            own_progress.match = self.log.stable

    # -- Time

    def tick(self) -> None:
        self.ticks_since_leader += 1
        if self.role is Role.LEADER:
            leading.tick(self)
            return
        self.trim_log()
        self.election_elapsed += 1
        if self.election_elapsed >= self.election_timeout and self.is_promotable():
            self.election_elapsed = 0
            self.campaign()

    def campaign(self) -> None:
        """Starts a Raft leader election without waiting for the election timeout."""
        if self.role is not Role.LEADER and self.is_promotable():
            voting.campaign(self, voting.ElectionKind.PRE_VOTE if self.config.pre_vote else voting.ElectionKind.VOTE)

    def trim_log(self) -> None:
        """Drops old entries from the in-memory Raft log, except those that active followers still need.

        Without followers, keeps a few for a future one.
        """
        active = [
            progress.match
            for member, progress in self.progress.items()
            if member != self.id and progress.recently_active
        ]
        size = self.config.log_bytes // (1024 if self.is_sole_member else 1)  # a follower may lead the others next
        self.log.trim(size, min(active, default=self.log.last_index) + 1)

    @property
    def is_sole_member(self) -> bool:
        return len(self.configuration.members()) < 2

    def on_peer_disconnected(self, member: int) -> None:
        """Called when the connection to a member has broken. If that member is the leader, its process has probably
        ended: shortens the time until an election, and keeps requests for the next leader.

        If the leader is alive, its next heartbeat restores everything, and members that hear it reject the pre-vote. If
        the leader may hold a lease, the full time is waited.
        """
        if self.config.lease_reads:
            return
        if member == self.leader and self.role is Role.FOLLOWER and self.config.pre_vote:
            self.leader = NO_MEMBER
            # All followers notice the leader's exit at once. Without staggering they would split the vote, which costs
            # a whole election timeout.
            position = sum(voter < self.id for voter in self.configuration.voters if voter != member)
            self.election_timeout = min(self.election_timeout, self.election_elapsed + 1 + _STAGGER_TICKS * position)

    def on_quorum_lost(self) -> None:
        """Called when this member reaches no majority. A leader steps down: it could commit nothing, and its next check
        of the quorum may be two election time-outs away.
        """
        if self.role is Role.LEADER:
            self.become_follower(self.term, NO_MEMBER)

    def is_promotable(self) -> bool:
        return self.id in self.configuration.voters and self.log.pending_snapshot is None

    # -- Messages

    def send(self, message: Message) -> None:
        """Queues a message; if it depends on a term or vote that is not durable yet, it waits for the disk."""
        assert message.to != self.id
        is_durable = (self.term, self.vote) == (self.persisted.term, self.persisted.vote)
        if message.kind in _SEND_AFTER_PERSIST or not is_durable:
            self.messages_after_persist.append(message)
        else:
            self.messages.append(message)

    def step(self, message: Message) -> None:
        if message.to != self.id:
            return
        if message.kind not in _TERMLESS:
            if message.term < self.term:
                self._respond_to_stale_term(message)
                return
            if message.term > self.term and not self._handle_higher_term(message):
                return
        if message.kind is MessageType.VOTE or message.kind is MessageType.PRE_VOTE:
            voting.handle_vote_request(self, message)
            return
        handler = HANDLERS[self.role].get(message.kind)
        if handler is not None:
            handler(self, message)

    def _handle_higher_term(self, message: Message) -> bool:
        """Adopts the higher term; returns False if the message must be ignored."""
        if message.kind is MessageType.VOTE or message.kind is MessageType.PRE_VOTE:
            has_active_leader = self.leader != NO_MEMBER and self.election_elapsed < self.config.election_ticks
            has_promised = self.config.lease_reads and self.ticks_since_leader < self.config.election_ticks
            if (has_active_leader or has_promised) and message.context != voting.TRANSFER:
                return False  # a disconnected or removed member must not replace a working leader (section 4.2.3)
        if message.kind is MessageType.PRE_VOTE or (
            message.kind is MessageType.PRE_VOTE_RESPONSE and not message.reject
        ):
            return True  # these messages name a term that nobody has entered yet
        self.become_follower(message.term, message.sender if message.kind in _FROM_LEADER else NO_MEMBER)
        return True

    def _respond_to_stale_term(self, message: Message) -> None:
        if message.kind in (MessageType.APPEND, MessageType.HEARTBEAT):
            # Our higher term makes the old leader step down. It might never learn of it otherwise: this member
            # may be behind and get no votes, and with PreVote and CheckQuorum no other starts an election.
            self.send(Message(MessageType.APPEND_RESPONSE, message.sender, self.id, self.term))
        elif message.kind is MessageType.PRE_VOTE:
            self.send(Message(MessageType.PRE_VOTE_RESPONSE, message.sender, self.id, self.term, reject=True))

    # -- Client requests

    def propose(self, entries: Sequence[tuple[bytes, EntryKind]]) -> bool:
        """Proposes Raft log entries: a leader appends them, and a follower forwards them to the leader.

        Returns False if no leader can accept them now.
        """
        if self.role is Role.LEADER:
            return leading.propose(self, entries)
        if self.role is not Role.FOLLOWER or self.leader == NO_MEMBER:
            return False
        forwarded = tuple(LogEntry(0, 0, data, kind) for data, kind in entries)
        self.send(Message(MessageType.PROPOSE, self.leader, self.id, entries=forwarded))
        return True

    def read_index(self, context: bytes) -> bool:
        """Requests a linearizable read; a ReadState with `context` follows. False if no leader is known."""
        if self.role is Role.LEADER:
            leading.read_index(self, self.id, context)
            return True
        if self.role is not Role.FOLLOWER or self.leader == NO_MEMBER:
            return False
        self.send(Message(MessageType.READ_INDEX, self.leader, self.id, context=context))
        return True

    def transfer_leader(self, to: int) -> None:
        if self.role is Role.LEADER:
            leading.transfer_leadership(self, to)
        elif self.leader != NO_MEMBER:
            self.send(Message(MessageType.TRANSFER_LEADER, self.leader, to, self.term))

    # -- The log

    def append_as_leader(self, entries: Sequence[tuple[bytes, EntryKind]]) -> None:
        assert self.role is Role.LEADER
        index = self.log.last_index
        term = self.term
        self.log.append([LogEntry(index + n, term, data, kind) for n, (data, kind) in enumerate(entries, 1)])

    def is_committed_in_term(self) -> bool:
        return self.log.term(self.log.committed) == self.term

    def apply_change(self, change: ConfChange) -> None:
        """Applies a committed membership change."""
        configuration = self.configuration = apply_conf_change(self.configuration, change)
        if self.role is not Role.LEADER:
            return
        if self.id not in configuration.voters:
            self.become_follower(self.term, NO_MEMBER)
            return
        self._rebuild_progress()
        if self.transferee not in configuration.voters:
            self.transferee = NO_MEMBER
        # With fewer voters, more entries may now have a majority.
        leading.commit_and_broadcast(self)
        for member in sorted(self.progress):
            if member != self.id:
                leading.send_append(self, member, even_if_empty=True)


Handler = Callable[[Raft, Message], object]

_FROM_LEADER: dict[MessageType, Handler] = {
    MessageType.APPEND: following.handle_append,
    MessageType.HEARTBEAT: following.handle_heartbeat,
    MessageType.SNAPSHOT: following.handle_snapshot,
}
HANDLERS: dict[Role, dict[MessageType, Handler]] = {
    Role.FOLLOWER: {
        MessageType.PROPOSE: following.forward_proposal,
        **_FROM_LEADER,
        MessageType.TRANSFER_LEADER: following.forward_transfer,
        MessageType.TIMEOUT_NOW: following.handle_timeout_now,
        # No READ_INDEX: the response cannot be routed back through a third member, so the requester retries.
        MessageType.READ_INDEX_RESPONSE: following.handle_read_response,
    },
    Role.PRE_CANDIDATE: {**_FROM_LEADER, MessageType.PRE_VOTE_RESPONSE: voting.handle_vote_response},
    Role.CANDIDATE: {**_FROM_LEADER, MessageType.VOTE_RESPONSE: voting.handle_vote_response},
    Role.LEADER: {
        MessageType.PROPOSE: lambda raft, message: leading.propose(
            raft, [(entry.data, entry.kind) for entry in message.entries]
        ),
        MessageType.APPEND_RESPONSE: leading.handle_append_response,
        MessageType.HEARTBEAT_RESPONSE: leading.handle_heartbeat_response,
        MessageType.READ_INDEX: lambda raft, message: leading.read_index(raft, message.sender, message.context),
        MessageType.TRANSFER_LEADER: lambda raft, message: leading.transfer_leadership(raft, message.sender),
    },
}
