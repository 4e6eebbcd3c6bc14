"""The interfaces between the replicated log and the rest of the datastore.

Committed entries are applied to a `StateMachine`. The gRPC services use a `ReplicatedLog`: they propose bytes and get
the object that applying these bytes has returned, they wait for linearizable reads, and they read the membership. Each
failure that they see is an `EtcdError`, and the client gets it as the response.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

import msgspec

from component_base.rpc import Code, RpcError

MEMBER_NOT_FOUND: Final = "etcdserver: member not found"


class AppliedEntry(msgspec.Struct, frozen=True, gc=False):
    """One committed proposal, in log order. `data` is what `propose` was given, byte for byte.

    Proposals that waited together share an entry of the log, and so an index.
    """

    index: int
    term: int
    data: bytes
    #: False if nobody here waits for the result: another member has proposed it, or this one before a restart.
    is_awaited: bool = True


class AppliedProposal(msgspec.Struct, frozen=True, gc=False):
    """The state machine's `result` for a Raft proposal made by this member, identified by its `request` number."""

    request: int
    result: object


class StateMachine(Protocol):
    """The deterministic state that the log is applied to. Only `load` may block.

    Each entry arrives once, in order, but indexes have gaps: elections and membership changes take indexes too. After a
    restart the state machine is restored from the newest snapshot and the later entries are applied again.
    """

    @property
    def applied_index(self) -> int:
        """Index of the last entry applied or restored; 0 for a new state."""

    def apply(self, entries: Sequence[AppliedEntry]) -> list[object]:
        """Applies entries in order; returns one result for each, which the proposer gets if it waits at this member.

        It must be deterministic: the same entries give the same state on every member. A request that is rejected (a
        failed quota check, a compacted revision, …) is a result, too, not an exception: after an exception the member
        stops, since its state could differ from the others'.
        """

    def snapshot(self) -> Iterator[bytes]:
        """Yields a Raft snapshot of the state at the time of this call, in chunks.

        Each chunk takes at most about 5 ms, and `apply` may run between chunks.
        """

    def load(self, chunks: Iterable[bytes]) -> object:
        """Reads the state that `snapshot` has written, for `install`. May run on another thread; changes nothing."""

    def install(self, loaded: object) -> object:
        """Replaces the state with the result of `load`. Returns the part of the old state that is slow to free."""


@dataclass(frozen=True, slots=True)
class Member:
    """A member of the cluster. `name` and `client_urls` are empty until the member has started and published them."""

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool = False


class EtcdError(RpcError):
    """The node or the datastore rejects a request, with the code and the text that etcd's clients know.

    If the text says that a proposal timed out, it may still be applied later: the entry may be in a log already.
    """


def unavailable_error(message: str) -> EtcdError:
    """Returns an UNAVAILABLE error, which a client may retry later or on another member."""
    return EtcdError(Code.UNAVAILABLE, "etcdserver: " + message)


def failed_precondition(message: str) -> EtcdError:
    """Returns a FAILED_PRECONDITION error, which persists until the state of the cluster changes."""
    return EtcdError(Code.FAILED_PRECONDITION, "etcdserver: " + message)


#: Called with (is_leader, term) on the event loop's thread, when this member becomes leader or is no longer leader.
#:
#: For a new leader, the call comes when all entries of earlier terms are applied, so the lease table is complete.
LeadershipCallback = Callable[[bool, int], None]


class ProposalWaiter(Protocol):
    """Receives the result of a proposal, once, in the event-loop iteration in which it becomes known."""

    def cancelled(self) -> bool:
        """Whether nobody needs the result any more: a proposal that was not sent yet may then be dropped."""

    def on_applied(self, result: object) -> None: ...
    def on_failed(self, error: EtcdError) -> None: ...


class ReplicatedLog(Protocol):
    """One member of the replicated log, as the gRPC services see it."""

    async def propose(self, data: bytes) -> object:
        """Replicates and applies a request; returns the result of the local `StateMachine.apply`. Raises EtcdError.

        Works on any member. Concurrent proposals share one append and one fdatasync.
        """

    def propose_nowait(self, data: bytes, waiter: ProposalWaiter, deferrable: bool = False) -> None:
        """Like `propose`, without a task: `waiter` gets the result in a later event-loop iteration. Raises EtcdError.

        With `deferrable` it may be deferred by up to half a second, to share an fdatasync.
        """

    async def read_index(self) -> None:
        """Waits until this member has applied everything committed at the time of the call. Raises EtcdError.

        Concurrent calls share one round of heartbeats.
        """

    @property
    def cluster_id(self) -> int: ...
    @property
    def member_id(self) -> int: ...
    @property
    def leader_id(self) -> int:
        """Returns the leader's member ID, or 0 while no leader is known."""

    @property
    def term(self) -> int: ...
    @property
    def is_leader(self) -> bool: ...
    @property
    def is_learner(self) -> bool: ...
    @property
    def raft_index(self) -> int:
        """The Raft commit index: the highest log index known to be committed."""

    @property
    def applied_index(self) -> int: ...
    @property
    def stored_bytes(self) -> int:
        """The size in bytes of the newest snapshot plus the write-ahead log (WAL) after it, which a restart must
        read.
        """

    async def write_snapshot(self) -> None:
        """Replaces the log by a new snapshot, if anything was applied since the last one. Raises EtcdError."""

    def members(self) -> list[Member]:
        """The applied membership, sorted by id."""

    @property
    def has_failed(self) -> bool: ...
    @property
    def pending_proposals(self) -> int: ...

    async def add_member(self, peer_urls: Sequence[str], is_learner: bool = False) -> Member: ...
    async def remove_member(self, member_id: int) -> None: ...
    async def promote_member(self, member_id: int) -> None: ...
    async def update_member(self, member_id: int, peer_urls: Sequence[str]) -> None: ...
    async def transfer_leader(self, to: int) -> None: ...

    def on_leadership(self, callback: LeadershipCallback) -> None: ...
