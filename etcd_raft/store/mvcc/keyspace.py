"""All keys with their retained history.

`live` contains the present state, as a dictionary and a sorted list. Overwritten and deleted records move to `past`, by
key, and `log` contains all changes in their order, for watches and reads of the past. Compaction first only sets a
number: earlier revisions can no longer be read, and `prune` removes the hidden records later, in small steps. It packs
those that have a lease and are still there: in a cluster these are Events, thousands in an hour, which are seldom read.
"""

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Any, Final

from sortedcontainers import SortedList

from etcd_raft.store.mvcc.record import LENGTH_MASK, KeyRecord, RecordCompressor, SpilledChunk
from etcd_raft.store.mvcc.sorting import Pause, sorted_in_steps
from etcd_raft.store.mvcc.spilling import RecentRecords
from etcd_raft.store.mvcc.wire import encode_kv, encode_tombstone, kv_size

_MOD: Final = attrgetter("mod")


def in_range(key: bytes, start: bytes, end: bytes | None) -> bool:
    """Returns whether a key is in [start, end). An `end` of None means only `start`; an empty one means no bound."""
    if end is None:
        return key == start
    return key >= start and (not end or key < end)


def range_bounds(range_end: bytes) -> bytes | None:
    """Converts a request's range_end: absent means a single key, a single zero byte means no end."""
    if not range_end:
        return None
    return b"" if range_end == b"\0" else range_end


class Keyspace:
    """The MVCC key space. Revisions begin at 1 (empty); `compacted` is the oldest revision that can be read."""

    def __init__(self, recent: RecentRecords | None = None) -> None:
        """Without `recent`, everything stays in memory."""
        self.recent = recent
        self.revision = 1
        self.compacted = 0
        #: The bytes of all KeyValues, also of earlier revisions.
        self.size = 0
        self.live: dict[bytes, KeyRecord] = {}
        self.sorted_keys: Any = SortedList()
        self.past: dict[bytes, list[KeyRecord]] = {}
        self.log: list[KeyRecord] = []
        self._pruned = 1
        self._compressor = RecordCompressor()
        self._pins = 0
        #: For metrics: operations since this member started.
        self.puts = self.deletes = self.ranges = 0

    # -- Writing. Within a transaction, reads already see its changes before `commit`.

    def put(
        self, key: bytes, value: bytes, lease: int, revision: int, request: bytes = b""
    ) -> tuple[KeyRecord, KeyRecord | None]:
        """Writes at a revision that is not committed yet; returns the new record and the one it replaces.

        `request` is a plain request (`wire.plain_key`), which is stored instead of key and value.
        """
        old = self.live.get(key)
        if old is None:
            self.sorted_keys.add(key)
            create = revision
            version = 1
        else:
            self._retire(old)
            create = old.create
            version = old.version + 1
            key = old.key
        payload = request or encode_kv(key, value, create, revision, version, lease)
        size = kv_size(request, create, revision, version) if request else len(payload)
        record = self.live[key] = KeyRecord(key, payload, size, create, revision, version, lease)
        self.puts += 1
        self.size += size
        if self.recent is not None:
            self.recent.add(record)
        return record, old

    def delete(self, record: KeyRecord, revision: int) -> KeyRecord:
        key = record.key
        self.deletes += 1
        del self.live[key]
        self.sorted_keys.remove(key)
        self._retire(record)
        payload = encode_tombstone(key, revision)
        tombstone = KeyRecord(key, payload, len(payload), 0, revision, 0, 0)
        self._retire(tombstone)
        self.size += len(payload)
        return tombstone

    def commit(self, changes: Sequence[KeyRecord]) -> None:
        """Commits `changes`, the records written since the last commit, as the key space's next revision."""
        self.revision += 1
        assert changes[0].mod == self.revision, "changes belong to the next revision"
        self.log += changes

    def _retire(self, record: KeyRecord) -> None:
        retired = self.past.get(record.key)
        if retired is None:
            self.past[record.key] = [record]
        else:
            retired.append(record)

    # -- Reading

    def get_at(self, key: bytes, revision: int) -> KeyRecord | None:
        """The key's record at that revision."""
        record = self.live.get(key)
        if record is not None and record.mod <= revision:
            return record
        for record in reversed(self.past.get(key, ())):
            if record.mod <= revision:
                return record if record.version else None
        return None

    def span(self, start: bytes, end: bytes | None) -> tuple[int, int]:
        """The positions in `sorted_keys` of the present keys in a range."""
        first = self.sorted_keys.bisect_left(start)
        if end is None:
            return first, first + (start in self.live)
        return first, max(first, self.sorted_keys.bisect_left(end) if end else len(self.sorted_keys))

    def records(self, start: bytes, end: bytes | None, limit: int = 0) -> list[KeyRecord]:
        """The present records of a range, sorted by key."""
        if end is None:
            record = self.live.get(start)
            return [record] if record is not None else []
        first, last = self.span(start, end)
        if limit:
            last = min(last, first + limit)
        live = self.live
        return [live[key] for key in self.sorted_keys.islice(first, last)]

    def changes_since(self, revision: int) -> list[KeyRecord]:
        """Everything committed after that revision, in order."""
        first = len(self.log)
        while first and self.log[first - 1].mod > revision:
            first -= 1
        return self.log[first:]

    def history(self, first: int, last: int) -> list[KeyRecord]:
        """The changes of the revisions first…last, without compacted ones."""
        assert first >= self.compacted, "the caller has checked for compaction"
        return self.log[self._position(first) : self._position(last + 1)]

    def _position(self, revision: int) -> int:
        return bisect_left(self.log, revision, key=_MOD)

    # -- Compaction

    def compact(self, revision: int) -> None:
        assert self.compacted < revision <= self.revision, "the caller has checked the revision"
        self.compacted = revision

    def bump_revision(self, revision: int) -> None:
        """Bumps the revision and compacts all history, so that clients which have seen skipped revisions notice."""
        self.compacted = self.revision
        while self.must_prune:
            self.prune(self.revision)
        self.log.clear()
        self.compacted = self._pruned = self.revision = max(revision, self.revision)

    @property
    def must_prune(self) -> bool:
        return self._pruned < self.compacted and not self._pins

    def prune(self, revisions: int) -> None:
        """Removes records hidden by compaction, for so many revisions of the history.

        For each key, the newest record at or below the compacted revision stays, unless it is a deletion. The compacted
        revision's own changes stay in the log: a watch may start there.
        """
        if not self.must_prune:
            return
        last = min(self.compacted, self._pruned + revisions)
        for change in self.log[self._position(self._pruned + 1) : self._position(last + 1)]:
            self._prune_key(change)
            if change.lease and self.live.get(change.key) is change:
                self._compressor.compress(change)
        self._pruned = last
        if last == self.compacted:
            self._compressor = RecordCompressor()
            if self.recent is not None:
                self.recent.forget(lambda record: record.mod <= last and self.live.get(record.key) is not record)
        del self.log[: self._position(min(last + 1, self.compacted))]

    def _prune_key(self, change: KeyRecord) -> None:
        retired = self.past.get(change.key)
        if retired is None:
            return
        drop = 0
        while drop < len(retired) and (
            retired[drop].mod < change.mod or (retired[drop].mod == change.mod and not change.version)
        ):
            self.size -= retired[drop].extent & LENGTH_MASK
            payload = retired[drop].payload
            if isinstance(payload, SpilledChunk):
                payload.used -= 1
            drop += 1
        if drop == len(retired):
            del self.past[change.key]
        else:
            del retired[:drop]

    def pin(self) -> None:
        """Keeps the history unchanged until `unpin`, for code that reads it in slices."""
        self._pins += 1

    def unpin(self) -> None:
        self._pins -= 1

    # -- Restoring

    def restore(
        self, compacted: int, base: Iterable[KeyRecord], history: Iterable[KeyRecord], pause: Pause = tuple
    ) -> None:
        """Fills an empty key space with the records at the revision `compacted` that are older than it, and all changes
        from there on. Raises ValueError if a revision is missing.
        """
        live = self.live
        for record in base:
            live[record.key] = record
            self.size += record.extent & LENGTH_MASK
        self.compacted = compacted
        self._pruned = self.revision = max(1, compacted - 1)
        for record in history:
            if record.mod != self.revision:
                # Without changes there: etcd had only deletions at the compacted revision, or a restore has raised it.
                self.revision = max(self.revision, min(compacted, record.mod - 1)) + 1
                if record.mod != self.revision:
                    raise ValueError(f"revision {self.revision} is missing in the history")
            self.log.append(record)
            old = live.pop(record.key, None)
            if old is not None:
                self._retire(old)
            if record.version:
                live[record.key] = record
            elif old is not None:
                self._retire(record)
            else:  # deleted at the compacted revision: only the log has it
                continue
            self.size += record.extent & LENGTH_MASK
        self.revision = max(self.revision, compacted)
        self.sorted_keys = SortedList(sorted_in_steps(list(live), pause=pause))
