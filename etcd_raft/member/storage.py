"""A member's data directory: creates and recovers its write-ahead log and snapshot files, and keeps them consistent.

    member/wal/    member/snap/    member/watermark

A snapshot is valid only when the log contains a marker for it, so a crash between the two leaves the older state
intact. Log segments are kept from the *older* of the two latest snapshots on: if the newer one is damaged, the older
one and the log still give the present state. All methods block, and only one thread may call them at a time.
"""

import logging
import os.path
from collections.abc import Callable, Container, Iterator, Sequence

import msgspec

from etcd_raft.interfaces import Member
from etcd_raft.member.proposal_batching import pack_entries
from etcd_raft.member.roster import ConfChangeContext, encode_context
from etcd_raft.raft.membership import ConfChange, ConfChangeKind, encode_change
from etcd_raft.raft.messages import NO_MEMBER, EntryKind, HardState, LogEntry, Ready, SnapshotMeta
from etcd_raft.wal.filesystem import FileSystem
from etcd_raft.wal.log import SEGMENT_BYTES, RecoveredWal, WriteAheadLog
from etcd_raft.wal.records import RECOVERY_HINT, CorruptionError, MemberIdentity, SnapshotMarker
from etcd_raft.wal.snapshots import SnapshotFile, SnapshotHeader, SnapshotStore, SnapshotWriter
from etcd_raft.wal.watermark import Watermark

logger = logging.getLogger(__name__)


class RecoveredState(msgspec.Struct, frozen=True):
    """The Raft state with which a member starts, read from its data directory: identity, snapshot, hard state and log
    entries.
    """

    identity: MemberIdentity
    snapshot: SnapshotFile | None
    hard_state: HardState
    entries: tuple[LogEntry, ...]
    #: Entries up to this index are stubs without data; `WriteAheadLog.reread` loads it.
    last_stub_index: int = 0

    @property
    def meta(self) -> SnapshotMeta:
        return self.snapshot.header.meta if self.snapshot is not None else SnapshotMeta()


def _was_restored(log: RecoveredWal) -> bool:
    """Returns whether the first snapshot covers only the bootstrap entries, as the one written by `restore` does.

    Its keys were never in the log, so replaying the log from index 1 cannot replace it.
    """
    if not log.markers or log.markers[0].term != 1:
        return False
    covered = [entry for entry in log.entries if entry.index <= log.markers[0].index]
    return bool(covered) and all(entry.kind == EntryKind.MEMBERSHIP for entry in covered)


class RaftStorage:
    """The WAL and snapshot files in a member's data directory."""

    def __init__(
        self, filesystem: FileSystem, directory: str, segment_bytes: int = SEGMENT_BYTES, wal_directory: str = ""
    ) -> None:
        self._fs = filesystem
        self._segment_bytes = segment_bytes
        self._wal_directory = wal_directory or os.path.join(directory, "member", "wal")
        self._snap_directory = os.path.join(directory, "member", "snap")
        self.watermark = Watermark(filesystem, os.path.join(directory, "member", "watermark"))
        #: Set by `create` and `open`.
        self.wal: WriteAheadLog
        self.snapshots: SnapshotStore
        self._identity = MemberIdentity(0, 0)
        #: Index and term of the valid snapshots.
        self._marked: set[tuple[int, int]] = set()

    def exists(self) -> bool:
        return WriteAheadLog.exists(self._fs, self._wal_directory)

    def has_snapshots(self) -> bool:
        """Returns whether the data directory contains snapshot files, even if its WAL is missing."""
        try:
            return any(name.endswith(".snap") for name in self._fs.list(self._snap_directory))
        except FileNotFoundError:
            return False

    def create(self, identity: MemberIdentity, bootstrap: Sequence[Member] = ()) -> RecoveredState:
        """Creates a new member. The log of a new cluster begins by adding its members, the same on all of them."""
        self._identity = identity
        self.snapshots = SnapshotStore(self._fs, self._snap_directory)
        self.wal = WriteAheadLog.create(self._fs, self._wal_directory, identity, self._segment_bytes, self.watermark)
        return self._write_initial_members(bootstrap)

    def _write_initial_members(self, bootstrap: Sequence[Member]) -> RecoveredState:
        entries = []
        for index, member in enumerate(sorted(bootstrap, key=lambda m: m.id), 1):
            context = encode_context(ConfChangeContext(0, 0, member.name, member.peer_urls, member.client_urls))
            change = encode_change(ConfChange(ConfChangeKind.ADD_VOTER, member.id, context))
            entries.append(LogEntry(index, 1, change, EntryKind.MEMBERSHIP))
        hard_state = HardState(term=1 if entries else 0, commit=len(entries))
        if entries:
            self.wal.append(hard_state, entries)
        return RecoveredState(self._identity, None, hard_state, tuple(entries))

    def open(self, bootstrap: Sequence[Member] = ()) -> RecoveredState:
        """Recovers a member's Raft state from its WAL and snapshots. Raises CorruptionError if acknowledged data is
        missing.

        `bootstrap` lists the initial members, and is used only if a crash interrupted `create` before it wrote them.
        """
        self.snapshots = SnapshotStore(self._fs, self._snap_directory)
        files = self.snapshots.files()
        newest = files[0][0] if files else 0
        self.wal, replayed = WriteAheadLog.open(
            self._fs, self._wal_directory, self._segment_bytes, newest, self.watermark
        )
        self._identity = replayed.identity
        if replayed.torn_bytes:
            logger.warning(
                "cut a torn, never acknowledged tail of %d bytes off the write-ahead log", replayed.torn_bytes
            )
        if bootstrap and not replayed.entries and not replayed.markers and replayed.hard_state == HardState():
            return self._write_initial_members(bootstrap)
        last_marked = max((m.index for m in replayed.markers), default=0)
        # Markers of older snapshots may be in segments that were not read.
        self._marked = {(m.index, m.term) for m in replayed.markers} | {
            file[:2] for file in files if file[0] < last_marked
        }
        self.snapshots.drop_unmarked(self._marked)
        snapshot, problems = self.snapshots.newest_valid()
        for problem in problems:
            logger.warning("skipping a damaged snapshot: %s", problem)
        base = snapshot.header.meta.index if snapshot is not None else 0
        if base < newest:  # the newest file was damaged or not marked yet, so entries before it are needed
            self.wal.close()
            self.wal, replayed = WriteAheadLog.open(
                self._fs, self._wal_directory, self._segment_bytes, base, self.watermark
            )
        if snapshot is not None and snapshot.header.identity != replayed.identity:
            raise CorruptionError(f"{snapshot.path}: the snapshot belongs to another member")
        if snapshot is None and _was_restored(replayed):
            reason = problems[-1] if problems else f"{self._snap_directory}: the file is missing"
            raise CorruptionError(f"the snapshot with the restored data is corrupt: {reason}; {RECOVERY_HINT}")
        entries = tuple(entry for entry in replayed.entries if entry.index > base)
        last_index = entries[-1].index if entries else base
        if (entries and entries[0].index != base + 1) or max(last_marked, replayed.hard_state.commit) > last_index:
            reason = (
                problems[0] if problems else f"entries up to {max(last_marked, replayed.hard_state.commit)} are missing"
            )
            raise CorruptionError(
                f"{self._wal_directory}: the log does not continue snapshot {base}: {reason}; {RECOVERY_HINT}"
            )
        return RecoveredState(replayed.identity, snapshot, replayed.hard_state, entries, replayed.last_stub_index)

    def force_commit(self, recovered: RecoveredState, changes: Sequence[ConfChange], request: bytes) -> RecoveredState:
        """Marks the whole log as committed and appends membership changes and a request, for --force-new-cluster."""
        base = recovered.entries[-1].index if recovered.entries else recovered.meta.index
        term = recovered.hard_state.term
        added = tuple(
            LogEntry(base + n, term, encode_change(change), EntryKind.MEMBERSHIP) for n, change in enumerate(changes, 1)
        )
        added += (LogEntry(base + len(added) + 1, term, *pack_entries(NO_MEMBER, [(0, request)])[0]),)
        hard_state = HardState(term, recovered.hard_state.vote, base + len(added))
        self.wal.append(hard_state, added)
        return RecoveredState(
            recovered.identity, recovered.snapshot, hard_state, (*recovered.entries, *added), recovered.last_stub_index
        )

    def persist(self, ready: Ready, during_write: Callable[[], None] | None = None) -> None:
        """Appends a Ready's entries, hard state and snapshot marker to the WAL, and syncs it.

        The file of a received snapshot is already durable. `during_write` is called while the disk writes.
        """
        marker = SnapshotMarker(ready.snapshot.index, ready.snapshot.term) if ready.snapshot is not None else None
        self.wal.append(ready.hard_state, ready.entries, marker, during_write)
        if marker is not None:
            self._purge_older(marker)

    # -- Snapshots

    def create_snapshot(self, meta: SnapshotMeta, roster: bytes, origin: str = "own") -> SnapshotWriter:
        """Returns a writer for a new snapshot file. Any thread may use it, since it touches only that file."""
        return self.snapshots.create(SnapshotHeader(self._identity, meta, roster), origin)

    def find_snapshot(self, meta: SnapshotMeta) -> SnapshotFile | None:
        for index, term, path in self.snapshots.files():
            if (index, term) == (meta.index, meta.term):
                return self.snapshots.open(path)
        return None

    def chunks(self, snapshot: SnapshotFile) -> Iterator[bytes]:
        return self.snapshots.chunks(snapshot)

    def mark_snapshot(self, meta: SnapshotMeta, in_transfer: Container[int] = ()) -> None:
        """Records in the WAL that a locally written Raft snapshot is durable, and deletes obsolete WAL segments."""
        marker = SnapshotMarker(meta.index, meta.term)
        self.wal.append(None, (), marker)
        self._purge_older(marker, in_transfer)

    def _purge_older(self, marker: SnapshotMarker, in_transfer: Container[int] = ()) -> None:
        self._marked.add((marker.index, marker.term))
        if oldest := self.snapshots.purge(self._marked, in_transfer):
            self.wal.release(oldest)

    def close(self) -> None:
        if hasattr(self, "wal"):
            self.wal.close()
