"""Reads without log entries (thesis section 6.4): a read waits until a majority confirms that the leader still leads.

Each read stores the commit index at its arrival. Heartbeats carry the context of the newest read; when a majority
returns it, that read and all older ones are confirmed.
"""

from collections import OrderedDict
from dataclasses import dataclass, field


@dataclass(slots=True)
class PendingRead:
    """A ReadIndex request that waits for a quorum to confirm the leader."""

    requester: int
    context: bytes
    index: int
    confirmed_by: dict[int, bool] = field(default_factory=dict)


class ReadQueue:
    """The leader's pending ReadIndex requests, oldest first."""

    __slots__ = ("_pending", "waiting_for_commit")

    def __init__(self) -> None:
        self._pending: OrderedDict[bytes, PendingRead] = OrderedDict()
        #: Reads that arrived before the leader has committed an entry of its own term.
        self.waiting_for_commit: list[tuple[int, bytes]] = []

    def add(self, requester: int, context: bytes, index: int) -> None:
        if context not in self._pending:
            self._pending[context] = PendingRead(requester, context, index)

    def newest_context(self) -> bytes:
        return next(reversed(self._pending)) if self._pending else b""

    def confirm(self, member: int, context: bytes) -> dict[int, bool]:
        """Records a member's acknowledgement of the ReadIndex request `context`.

        Returns all its acknowledgements by member ID; empty if it is not pending.
        """
        read = self._pending.get(context)
        if read is None:
            return {}
        read.confirmed_by[member] = True
        return read.confirmed_by

    def release(self, context: bytes) -> list[PendingRead]:
        """Removes and returns the confirmed read and all reads before it."""
        released = []
        while self._pending:
            read = self._pending.popitem(last=False)[1]
            released.append(read)
            if read.context == context:
                break
        return released
