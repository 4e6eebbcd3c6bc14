"""Distributes changes to watchers.

As in etcd, a watcher is either *synced* and gets each batch of changes when it is committed, or *unsynced* and reads
the history with `catch_up` at the pace of its stream. If a stream has no room for a batch, its watcher becomes
unsynced. A slow reader therefore needs no memory; it only fails if the history it needs is compacted. Watchers of the
same range share the encoded bytes of a batch.
"""

from collections.abc import Iterable, Iterator
from typing import Protocol

from component_base.varints import varint
from etcd_raft.store.mvcc.keyspace import Keyspace, in_range
from etcd_raft.store.mvcc.record import LENGTH_MASK, KeyRecord
from etcd_raft.store.mvcc.wire import retag_as_prev_kv


class WatchEventBatch:
    """Changes of one range over consecutive revisions, and their wire form for each kind of watcher."""

    __slots__ = ("_encoded", "_space", "first", "last", "records")

    def __init__(self, keyspace: Keyspace, records: list[KeyRecord], first: int, last: int) -> None:
        self._space = keyspace
        self.records = records
        self.first = first
        self.last = last
        self._encoded: dict[tuple[bool, bool, bool], bytes] = {}

    def events(self, prev_kv: bool, no_put: bool, no_delete: bool) -> bytes:
        """The encoded `WatchResponse.events` fields; empty if the filters leave no event."""
        kind = (prev_kv, no_put, no_delete)
        encoded = self._encoded.get(kind)
        if encoded is None:
            encoded = self._encoded[kind] = b"".join(
                [
                    self._encode_event(record, prev_kv)
                    for record in self.records
                    if not (no_put if record.version else no_delete)
                ]
            )
        return encoded

    def _encode_event(self, record: KeyRecord, prev_kv: bool) -> bytes:
        inner = record.field if record.version else b"\x08\x01" + record.field
        if prev_kv and record.version != 1 and record.mod > self._space.compacted:
            previous = self._space.get_at(record.key, record.mod - 1)
            if previous is not None:
                inner += retag_as_prev_kv(previous.field)
        return b"\x5a" + varint(len(inner)) + inner


class WatchSink(Protocol):
    """Receives the batches of watchers."""

    def offer(self, watcher: "Watcher", events: bytes, revision: int) -> bool:
        """Delivers events. Returns False if there is no room: nothing is delivered, and the watcher falls behind."""
        ...

    def on_unsynced(self, watcher: "Watcher") -> None:
        """Called when a watcher becomes unsynced and must read the history with `catch_up`."""
        ...


class Watcher:
    """Watches one range. `next_revision` is the first revision that it has not received yet."""

    __slots__ = ("end", "is_synced", "next_revision", "no_delete", "no_put", "prev_kv", "sink", "start", "watch_id")

    def __init__(
        self,
        sink: WatchSink,
        watch_id: int,
        start: bytes,
        end: bytes | None,
        next_revision: int,
        prev_kv: bool = False,
        no_put: bool = False,
        no_delete: bool = False,
    ) -> None:
        self.sink = sink
        self.watch_id = watch_id
        self.start = start
        self.end = end
        self.next_revision = next_revision
        self.prev_kv = prev_kv
        self.no_put = no_put
        self.no_delete = no_delete
        self.is_synced = False


class _Group:
    """The synced watchers of one range."""

    __slots__ = ("end", "pending", "start", "watchers")

    def __init__(self, start: bytes, end: bytes | None) -> None:
        self.start = start
        self.end = end
        self.watchers: dict[Watcher, None] = {}
        self.pending: list[KeyRecord] = []


class WatchTable:
    """All watchers of one member. `publish` is called after each batch of commits."""

    def __init__(self, keyspace: Keyspace) -> None:
        self._space = keyspace
        self._groups: dict[tuple[bytes, bytes | None], _Group] = {}
        self._keys: dict[bytes, _Group] = {}
        self._prefixes: dict[int, dict[bytes, _Group]] = {}
        self._ranges: list[_Group] = []
        self._published = keyspace.revision

    def reset(self, keyspace: Keyspace) -> None:
        """A snapshot has replaced the state: all watchers continue in the new history, from the revision they need."""
        for group in list(self._groups.values()):
            for watcher in list(group.watchers):
                watcher.next_revision = max(watcher.next_revision, self._published + 1)
                self._leave(group, watcher)
                watcher.sink.on_unsynced(watcher)
        self._space = keyspace
        self._published = keyspace.revision

    # -- Watchers

    @property
    def synced_count(self) -> int:
        return sum(len(group.watchers) for group in self._groups.values())

    def add(self, watcher: Watcher) -> None:
        """Registers a watcher as synced if it needs no past changes; otherwise it must catch up first."""
        if watcher.next_revision > self._space.revision:
            self._join(watcher)

    def remove(self, watcher: Watcher) -> None:
        if watcher.is_synced:
            self._leave(self._groups[watcher.start, watcher.end], watcher)

    def is_compacted(self, watcher: Watcher) -> bool:
        """Whether the revision that it needs next was compacted, which can only happen to a watcher that is behind."""
        return not watcher.is_synced and watcher.next_revision < self._space.compacted

    def catch_up(self, watcher: Watcher, revisions: int, size: int) -> WatchEventBatch | None:
        """Returns the next batch of past changes for a lagging watcher, covering at most `revisions` revisions and
        about `size` bytes.

        Returns None if those revisions do not affect the watched keys. The watcher becomes synced when it reaches the
        current revision.
        """
        assert not self.is_compacted(watcher), "the caller has checked for compaction"
        first = watcher.next_revision
        last = min(self._space.revision, watcher.next_revision + revisions - 1)
        records: list[KeyRecord] = []
        for record in self._space.history(first, last):
            if record.mod > last:
                break
            if in_range(record.key, watcher.start, watcher.end):
                records.append(record)
                size -= record.extent & LENGTH_MASK
                if size <= 0:
                    last = record.mod
        watcher.next_revision = max(watcher.next_revision, last + 1)
        self.add(watcher)
        return WatchEventBatch(self._space, records, first, last) if records else None

    # -- Publishing

    def publish(self) -> None:
        """Offers all changes since the last call to the synced watchers.

        Do not prune the key space before this call: a compaction may already cover changes that were not offered yet.
        """
        keyspace = self._space
        first = self._published + 1
        if keyspace.revision < first:
            return
        self._published = keyspace.revision
        if not self._groups:
            return
        touched: dict[_Group, None] = {}
        for record in keyspace.changes_since(first - 1):
            for group in self._matching(record.key):
                group.pending.append(record)
                touched[group] = None
        for group in touched:
            records = group.pending
            group.pending = []
            self._offer(group, WatchEventBatch(keyspace, records, first, keyspace.revision))

    def _offer(self, group: _Group, batch: WatchEventBatch) -> None:
        for watcher in list(group.watchers):
            if watcher.next_revision > batch.first:
                # The watcher may start at a later revision, within this batch or after it.
                later = [record for record in batch.records if record.mod >= watcher.next_revision]
                if not later:
                    continue
                offered = WatchEventBatch(self._space, later, watcher.next_revision, batch.last)
            else:
                offered = batch
            events = offered.events(watcher.prev_kv, watcher.no_put, watcher.no_delete)
            if events and not watcher.sink.offer(watcher, events, batch.last):
                watcher.next_revision = max(watcher.next_revision, batch.first)
                self._leave(group, watcher)
                watcher.sink.on_unsynced(watcher)

    def _matching(self, key: bytes) -> Iterator[_Group]:
        group = self._keys.get(key)
        if group is not None:
            yield group
        for length, groups in self._prefixes.items():
            group = groups.get(key[:length])
            if group is not None:
                yield group
        for group in self._ranges:
            if in_range(key, group.start, group.end):
                yield group

    # -- Groups

    def _join(self, watcher: Watcher) -> None:
        key = (watcher.start, watcher.end)
        group = self._groups.get(key)
        if group is None:
            group = self._groups[key] = _Group(*key)
            if watcher.end is None:
                self._keys[watcher.start] = group
            elif _is_prefix(watcher.start, watcher.end):
                self._prefixes.setdefault(len(watcher.start), {})[watcher.start] = group
            else:
                self._ranges.append(group)
        group.watchers[watcher] = None
        watcher.is_synced = True

    def _leave(self, group: _Group, watcher: Watcher) -> None:
        del group.watchers[watcher]
        watcher.is_synced = False
        if group.watchers:
            return
        del self._groups[group.start, group.end]
        if group.end is None:
            del self._keys[group.start]
        elif _is_prefix(group.start, group.end):
            same_length = self._prefixes[len(group.start)]
            del same_length[group.start]
            if not same_length:
                del self._prefixes[len(group.start)]
        else:
            self._ranges.remove(group)


def all_synced(watchers: Iterable[Watcher], revision: int) -> bool:
    """Returns whether a watch progress notification for `revision` is valid for all `watchers`: none lags behind, and
    none starts at a later revision.
    """
    return all(watcher.is_synced and watcher.next_revision <= revision + 1 for watcher in watchers)


def _is_prefix(start: bytes, end: bytes) -> bool:
    """Whether [start, end) contains exactly the keys that begin with `start`."""
    stripped = start.rstrip(b"\xff")
    return bool(stripped) and end == stripped[:-1] + bytes([stripped[-1] + 1])
