"""The input and output values of the Raft core: entries, messages between members, and `Ready`.

All are immutable. `Ready` lists the caller's tasks, in the order in which they must be processed.
"""

from enum import Enum, IntEnum

import msgspec

from etcd_raft.raft.membership import MembershipConfig

#: A member id that no member has: no known leader, or no vote.
NO_MEMBER = 0


class EntryKind(IntEnum):
    #: Bytes for the state machine; a new leader begins its term with an entry without data.
    NORMAL = 0
    #: A `membership.Change`, which alters who votes.
    MEMBERSHIP = 1
    #: A `membership.Change` that only alters names and addresses, so several may be in progress at once.
    ATTRIBUTES = 2
    #: Several requests in one entry; the core does not look inside.
    BATCH = 3


#: The kinds that carry a `membership.Change`; the others carry requests.
CHANGES = (EntryKind.MEMBERSHIP, EntryKind.ATTRIBUTES)


class LogEntry(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """One entry of the Raft log."""

    index: int
    term: int
    data: bytes = b""
    kind: EntryKind = EntryKind.NORMAL


class HardState(msgspec.Struct, frozen=True, gc=False):
    """The Raft state that must be persisted besides the log: current term and vote (Raft thesis, figure 3.1).

    `commit` only speeds up a restart.
    """

    term: int = 0
    vote: int = NO_MEMBER
    commit: int = 0


class SnapshotMeta(msgspec.Struct, frozen=True, gc=False):
    """Identifies a snapshot: the last entry that it contains, and the configuration after that entry."""

    index: int = 0
    term: int = 0
    configuration: MembershipConfig = MembershipConfig()


class MessageType(IntEnum):
    """The type of a message. Requests carry the sender's term; forwarded client requests carry term 0."""

    PROPOSE = 0
    APPEND = 1
    APPEND_RESPONSE = 2
    HEARTBEAT = 3
    HEARTBEAT_RESPONSE = 4
    SNAPSHOT = 5
    VOTE = 6
    VOTE_RESPONSE = 7
    PRE_VOTE = 8
    PRE_VOTE_RESPONSE = 9
    READ_INDEX = 10
    READ_INDEX_RESPONSE = 11
    TRANSFER_LEADER = 12
    TIMEOUT_NOW = 13


class Message(msgspec.Struct, frozen=True, gc=False, omit_defaults=True):
    """A Raft message between two members."""

    kind: MessageType
    to: int
    sender: int = NO_MEMBER
    term: int = 0
    #: APPEND: term of the entry before `entries`. VOTE: term of the last entry. Rejections: term at `reject_hint`.
    log_term: int = 0
    #: APPEND: index of the entry before `entries`. Responses: the index that matches (or was rejected).
    index: int = 0
    entries: tuple[LogEntry, ...] = ()
    commit: int = 0
    reject: bool = False
    reject_hint: int = 0
    context: bytes = b""
    snapshot: SnapshotMeta | None = None
    #: APPEND: carries only the commit index, and gets a response only on a mismatch. If it is lost, the next heartbeat
    #: replaces it.
    is_notice: bool = False


class ReadState(msgspec.Struct, frozen=True, gc=False):
    """The result of a Raft ReadIndex request: the read identified by `context` is linearizable once the state machine
    has applied `index`.
    """

    index: int
    context: bytes


class Ready(msgspec.Struct, frozen=True):
    """A batch of work from the Raft core. The caller does it in field order, then calls `advance(ready)`.

    Steps, ticks and proposals are allowed between `ready()` and `advance()`; a second `ready()` is not.
    """

    #: 1. Send at once: these depend only on durable state.
    messages: tuple[Message, ...]

    #: 2. A snapshot received from the leader: make it durable, then restore the state machine from it.
    snapshot: SnapshotMeta | None

    #: 3. Append to the WAL, together with ...
    hard_state: HardState | None

    #: ... these entries; they replace all entries in the WAL at the same or higher indexes.
    entries: tuple[LogEntry, ...]

    #: 4. Sync the WAL (fdatasync) before step 5.
    must_sync: bool

    #: 5. Send: these tell other members that the data above are durable here.
    messages_after_persist: tuple[Message, ...]

    #: Apply in order. They are durable already, so this may run in parallel with steps 3 to 5, unless they change the
    #: membership: then `must_sync` is set and the WAL comes first.
    committed: tuple[LogEntry, ...]

    #: Reads to serve after these entries are applied.
    read_states: tuple[ReadState, ...]


class Role(Enum):
    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"
