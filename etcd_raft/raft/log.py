"""The log of one member, in memory: which entries are durable, committed, and passed on to be applied.

    first ............ applied .. applying ..... committed ........ last
                                              (stable is anywhere up to last)

Entries below `first` are in the newest snapshot, or only on disk until there is one (`trim`). `stable` is the last
index that is durable here; later entries must still go through a `Ready`. `committed` never decreases, and only entries
after it may be replaced.
"""

from collections.abc import Sequence

from etcd_raft.raft.messages import LogEntry, SnapshotMeta

#: The most memory for entries that a snapshot contains, regardless of how many should be kept.
MAX_CATCH_UP_BYTES = 32 << 20

#: The approximate memory of an entry in addition to its data.
ENTRY_OVERHEAD = 24


class LostEntriesError(Exception):
    """The log lacks entries that this member has acknowledged: its disk has lost them, or it is an old copy."""


class RaftLog:
    """The in-memory Raft log, with its stable, committed and applied indexes."""

    def __init__(self, snapshot: SnapshotMeta, entries: Sequence[LogEntry], committed: int) -> None:
        self.snapshot = snapshot
        self.pending_snapshot: SnapshotMeta | None = None
        self.first = snapshot.index + 1
        self._base_term = snapshot.term
        self._entries: list[LogEntry] = list(entries)
        #: The approximate memory of all entries.
        self.held_bytes = _size(entries)
        assert not entries or entries[0].index == self.first, "a log has no gap behind its snapshot"
        self.last_index = self.stable = snapshot.index + len(entries)
        self.committed = max(committed, snapshot.index)
        assert self.committed <= self.last_index, f"commit {committed} lies beyond the log's end {self.last_index}"
        self.applied = self.applying = snapshot.index

    @property
    def last_term(self) -> int:
        return self._entries[-1].term if self._entries else self._base_term

    def term(self, index: int) -> int | None:
        """The term of the entry at `index`; None if it was compacted or does not exist yet."""
        offset = index - self.first
        if 0 <= offset < len(self._entries):
            return self._entries[offset].term
        return self._base_term if offset == -1 else None

    def matches(self, index: int, term: int) -> bool:
        return self.term(index) == term

    def is_up_to_date(self, index: int, term: int) -> bool:
        """Whether a candidate whose last entry is (index, term) may lead this member (thesis section 3.6.1)."""
        return term > self.last_term or (term == self.last_term and index >= self.last_index)

    def slice(self, low: int, high: int, max_bytes: int) -> tuple[LogEntry, ...]:
        """Entries in [low, high) that fit into `max_bytes`, but at least one if there is any."""
        assert self.first <= low <= high <= self.last_index + 1, (self.first, low, high, self.last_index)
        entries = self._entries[low - self.first : high - self.first]
        total = 0
        for position, entry in enumerate(entries):
            total += len(entry.data) + ENTRY_OVERHEAD
            if total > max_bytes and position:
                return tuple(entries[:position])
        return tuple(entries)

    def append(self, entries: Sequence[LogEntry]) -> None:
        """Appends entries to the Raft log, first discarding existing entries at the same or higher indexes."""
        if not entries:
            return
        start = entries[0].index
        assert self.committed < start <= self.last_index + 1, (self.committed, start, self.last_index)
        if start <= self.last_index:
            self.held_bytes -= _size(self._entries[start - self.first :])
            del self._entries[start - self.first :]
            self.stable = min(self.stable, start - 1)
        self._entries.extend(entries)
        self.last_index = entries[-1].index
        self.held_bytes += _size(entries)

    def append_after(self, index: int, term: int, entries: Sequence[LogEntry]) -> int | None:
        """Appends a leader's entries after the Raft log entry (index, term), as for an AppendEntries RPC.

        Returns the last index at which this log now matches the leader's, or None if this log has no entry (index,
        term).
        """
        if not self.matches(index, term):
            return None
        matched = index + len(entries)
        for position, entry in enumerate(entries):
            if not self.matches(entry.index, entry.term):
                assert entry.index > self.committed, f"entry {entry.index} conflicts below commit {self.committed}"
                self.append(entries[position:])
                break
        return matched

    def conflict_hint(self, index: int, term: int) -> tuple[int, int | None]:
        """Finds where replication should resume after a Raft log conflict.

        Returns the highest index <= `index` whose term is <= `term`, and that entry's term, which is None if it was
        compacted.
        """
        index = min(index, self.last_index)
        while True:
            local_term = self.term(index)
            if local_term is None or local_term <= term:
                return index, local_term
            index -= 1

    def commit_to(self, index: int) -> None:
        if index <= self.committed:
            return
        if index > self.last_index:
            raise LostEntriesError(f"its log ends at entry {self.last_index}, but it has acknowledged entry {index}")
        self.committed = index

    def unstable(self) -> tuple[LogEntry, ...]:
        return tuple(self._entries[self.stable + 1 - self.first :]) if self.stable < self.last_index else ()

    def stable_to(self, index: int, term: int) -> None:
        """Marks entries up to (index, term) as durable, unless that entry was replaced meanwhile."""
        if index > self.stable and self.matches(index, term):
            self.stable = index

    def has_committed_to_apply(self) -> bool:
        return self.pending_snapshot is None and min(self.committed, self.stable) > self.applying

    def next_committed(self, max_bytes: int) -> tuple[LogEntry, ...]:
        if not self.has_committed_to_apply():
            return ()
        return self.slice(self.applying + 1, min(self.committed, self.stable) + 1, max_bytes)

    def applied_to(self, index: int) -> None:
        """Marks entries up to `index` as applied, although `next_committed` has not returned them."""
        if index > self.applying:
            assert index <= min(self.committed, self.stable), (index, self.committed, self.stable)
            self.applied = self.applying = index

    def unapplied(self) -> list[LogEntry]:
        """Committed entries that were not applied yet."""
        low = max(self.applied + 1, self.first)
        return self._entries[low - self.first : self.committed + 1 - self.first]

    def compact(self, snapshot: SnapshotMeta, keep: int, needed: int) -> None:
        """Discards the Raft log entries that a durable snapshot covers, except the last `keep` and those from index
        `needed` on, which lagging followers may need.
        """
        assert snapshot.index <= self.applied, "only what is applied can be in a snapshot"
        if snapshot.index <= self.snapshot.index:
            return
        self.snapshot = snapshot
        self._drop_before(
            min(needed, self._first_within(snapshot.index - keep + 1, snapshot.index, MAX_CATCH_UP_BYTES))
        )

    def trim(self, size: int, needed: int) -> None:
        """Drops applied entries below `needed`, oldest first, until the rest takes at most `size` bytes.

        They may be newer than the newest snapshot: `has_gap` tells.
        """
        if self.held_bytes <= size:
            return
        cut = self.first
        excess = self.held_bytes - size
        while excess > 0 and cut < needed and cut <= self.applied:
            excess -= _size(self._entries[cut - self.first : cut - self.first + 1])
            cut += 1
        self._drop_before(cut)

    @property
    def has_gap(self) -> bool:
        """Whether entries behind the snapshot are missing in memory, so that a new follower needs a newer one."""
        return self.snapshot.index + 1 < self.first

    def _drop_before(self, first: int) -> None:
        if first > self.first:
            base = self.term(first - 1)
            assert base is not None
            self._base_term = base
            self.held_bytes -= _size(self._entries[: first - self.first])
            del self._entries[: first - self.first]
            self.first = first

    def _first_within(self, low: int, last: int, size: int) -> int:
        """The first index, not below `low`, from which the entries up to `last` take at most `size` bytes."""
        for index in range(last, max(low, self.first) - 1, -1):
            size -= len(self._entries[index - self.first].data)
            if size < 0:
                return index + 1
        return low

    def restore(self, snapshot: SnapshotMeta) -> None:
        """Discards the whole Raft log and restarts it after a snapshot received from the leader."""
        assert snapshot.index > self.committed
        self.snapshot = self.pending_snapshot = snapshot
        self._entries.clear()
        self.held_bytes = 0
        self.first = snapshot.index + 1
        self._base_term = snapshot.term
        self.last_index = self.stable = self.committed = self.applying = snapshot.index


def _size(entries: Sequence[LogEntry]) -> int:
    return sum([len(entry.data) + ENTRY_OVERHEAD for entry in entries])
