"""What the leader knows about one follower's log, and how fast it may send (thesis section 10.2.1).

PROBE      one append at a time, until the follower's log is known to match somewhere
REPLICATE  pipelined appends, as many as fit into the in-flight window
SNAPSHOT   nothing, until the snapshot has arrived or failed
"""

from collections import deque
from enum import Enum


class ProgressState(Enum):
    PROBE = "probe"
    REPLICATE = "replicate"
    SNAPSHOT = "snapshot"


class FollowerProgress:
    """The leader's replication progress and flow control for one follower."""

    def __init__(self, next_index: int, max_inflight: int, max_inflight_bytes: int = 1 << 30) -> None:
        self.match = 0
        self.next = next_index
        self.state = ProgressState.PROBE
        #: The index of the snapshot that it gets or has just got: compaction keeps the entries behind it. 0: none.
        self.pending_snapshot = 0
        self.probe_sent = False
        self.recently_active = False
        self.is_learner = False
        self.max_inflight = max_inflight
        self.max_inflight_bytes = max_inflight_bytes
        #: For each unanswered append: its last index and its size.
        self.inflight: deque[tuple[int, int]] = deque()
        self.inflight_bytes = 0

    def _reset(self, state: ProgressState) -> None:
        self.state = state
        self.probe_sent = False
        self.inflight.clear()
        self.inflight_bytes = 0

    def become_probe(self) -> None:
        # A snapshot that was being sent may have arrived: continue after it instead of sending it again.
        pending = self.pending_snapshot if self.state is ProgressState.SNAPSHOT else 0
        self._reset(ProgressState.PROBE)
        self.next = max(self.match, pending) + 1

    def become_replicate(self) -> None:
        self._reset(ProgressState.REPLICATE)
        self.next = self.match + 1

    def become_snapshot(self, index: int) -> None:
        self._reset(ProgressState.SNAPSHOT)
        self.pending_snapshot = index
        self.next = index + 1

    def is_paused(self) -> bool:
        if self.state is ProgressState.PROBE:
            return self.probe_sent
        if self.state is ProgressState.REPLICATE:
            return self.is_full()
        return True

    def is_full(self) -> bool:
        return len(self.inflight) >= self.max_inflight or self.inflight_bytes >= self.max_inflight_bytes

    def on_append_sent(self, last_index: int | None, size: int = 0) -> None:
        """Records that the Raft leader sent this follower `size` bytes of log entries, ending at `last_index`; None for
        an empty append.
        """
        if self.state is ProgressState.REPLICATE:
            if last_index is not None:
                self.next = last_index + 1
                self.inflight.append((last_index, size))
                self.inflight_bytes += size
        elif self.state is ProgressState.PROBE:
            self.probe_sent = True

    def on_acknowledged(self, index: int) -> bool:
        """Records that the follower has replicated the Raft log up to `index`.

        Returns whether this advanced its match index.
        """
        if index <= self.match:
            return False
        self.match = index
        self.next = max(self.next, index + 1)
        self.probe_sent = False
        return True

    def free_inflight(self, index: int) -> None:
        while self.inflight and self.inflight[0][0] <= index:
            self.free_oldest()

    def free_oldest(self) -> None:
        self.inflight_bytes -= self.inflight.popleft()[1]

    def on_rejected(self, index: int, hint: int) -> bool:
        """Records that the follower rejected the Raft entries after `index`, so that replication resumes from `hint`.

        Returns False if the rejection is stale.
        """
        if self.state is ProgressState.REPLICATE:
            if index <= self.match:
                return False
            self.next = self.match + 1
            return True
        if self.next - 1 != index:
            return False
        self.next = max(min(index, hint + 1), self.match + 1, 1)
        self.probe_sent = False
        return True
