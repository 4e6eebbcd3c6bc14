"""The source's view of one volume during a block transfer: what the other node has, and what a round sends."""

import os
import stat
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from msgspec.structs import replace

from component_base.sparse_files import Range
from kubelet.volumes.tree_updates import Metadata
from skiff.backup.capture.changes import inode_key
from skiff.backup.capture.scan import ENTRY_BYTES, CaptureError, Entries, Entry, Scan, changed_entries
from skiff.operations.node_memory import memory_limit
from skiff.volumes.agent.block_stream import Encoder
from skiff.volumes.agent.blocks import DIGEST, MAX_FILE_BLOCKS, MIN_BLOCK_BYTES, parse_digests
from skiff.volumes.agent.delta_messages import (
    MAX_DIFFERING_FILES,
    MAX_DIGESTS,
    MAX_ITEMS,
    MAX_METADATA_BYTES,
    Base,
    Batch,
    DeltaRound,
    Digests,
    Item,
    Listing,
    Outcome,
    Summary,
    Written,
    listed,
)
from skiff.volumes.agent.delta_sources import Description, FileChangedError, KnownContent, StagedBlocks, TreeSource
from skiff.volumes.agent.sent_record import SentRecord, State

#: Each day, one of this many parts of the files is compared by content.
SCRUB_SECONDS, SCRUB_PARTS = 86_400, 29
#: The digests of files of this size are kept for the pause, up to a total.
MIN_KNOWN_FILE_BYTES, MAX_KNOWN_BYTES = 2 * MIN_BLOCK_BYTES, 32 << 20
#: More separate ranges of one file would not fit into a message, and at last not into memory.
MAX_FILE_RANGES = 2_000_000
#: The ctime of a path that the other node may have, in any version.
_UNKNOWN = -1
_UNKNOWN_ENTRY = Entry(0, 0, 0, 0, _UNKNOWN)
#: Stands for a directory that has vanished, since files from the same scan need it.
_SOME_DIRECTORY = Description(Metadata(stat.S_IFDIR | 0o700, 0, 0, (0, 0)), 0, MIN_BLOCK_BYTES)


class OutgoingDelta:
    """All methods raise CaptureError or OSError."""

    _state: State
    _scan: Scan
    _source: TreeSource | StagedBlocks

    def __init__(self, record: Path, replica: str) -> None:
        self._record, self._replica = SentRecord(record), replica
        is_current = self._record.state is not None and self._record.state.replica == replica
        #: What the replica should have had at the start.
        self._expected = self._record.entries if is_current else Entries()
        #: Every path that the other node has. An entry that equals a scan's need not be sent.
        self.present = Entries(dict(self._expected.packed))
        self.known: dict[str, KnownContent] = {}
        self.outcome = Outcome()
        #: The files whose content differed from the replica's although they had not changed.
        self.differing: list[bytes] = []
        self._differences, self._first_difference = 0, ""
        self._base_bytes = self._listed_bytes = self._known_bytes = 0
        self._is_final = False
        self._batches: Iterator[Batch] = iter(())
        self._batch = Batch()

    # -- What the other node has

    def accept_base(self, base: Base, boot_id: str, now: float) -> bool:
        """Returns whether the base is as recorded. Otherwise, `add_listing` must get all of it."""
        self._base_bytes = base.allocated_bytes
        self._state = State(self._replica, boot_id, base.boot_id, now, 0)
        if _summarize(self.present) != base.summary:
            self.present.packed.clear()
        return bool(self.present)

    def add_listing(self, listing: Listing) -> None:
        for file in listing.files:
            path = sys.intern(os.fsdecode(file[0]))
            self._listed_bytes += ENTRY_BYTES + sys.getsizeof(path)
            if self._listed_bytes > 2 * memory_limit():
                raise CaptureError("the other node's copy has too many files")
            entry = self._expected.get(path)
            expected = entry and listed(path, entry.mode, entry.size, entry.mtime)
            if file == expected:
                self.present.packed[path] = self._expected.packed[path]
                continue
            self.present[path] = (entry or _UNKNOWN_ENTRY)._replace(ctime_ns=_UNKNOWN)
            if self._expected and (not expected or expected[1] != file[1]):
                self._note_difference(path)

    def choose_compared(self) -> None:
        """Selects the unchanged files whose content is compared nevertheless."""
        for path in self._expected:
            if path not in self.present and self._expected[path].ctime_ns != _UNKNOWN:
                self._note_difference(path)
        old, new = self._record.state, self._state
        if old is None or not self._expected:
            reason = self._replica and "its node has no record of this replica"
        elif (old.source_boot_id, old.destination_boot_id) != (new.source_boot_id, new.destination_boot_id):
            reason = f"its {'node' if old.source_boot_id != new.source_boot_id else 'replica node'} has rebooted"
            for path in self.present:
                self._distrust(path)
        elif 0 <= new.scrub_time - old.scrub_time < SCRUB_SECONDS:
            reason, self._state = "", old
        else:
            reason, self._state = "", replace(new, scrubs=old.scrubs + 1)
            for path, entry in self.present.items():
                if entry.inode % SCRUB_PARTS == old.scrubs % SCRUB_PARTS:
                    self._distrust(path)
        self.outcome.fallback = reason and f"all its files were read on both nodes, since {reason}"

    def use_device(self, device: int) -> None:
        """Adapts the entries to a scan's device, which may be another with each boot and each mount of an image."""
        if (old := self.present.get("", _UNKNOWN_ENTRY).device) != device:
            for path, entry in self.present.items():
                if entry.device == old:
                    self.present[path] = entry._replace(device=device)

    def save(self, replica: str) -> None:
        if self._record.entries:  # or else each entry would count as changed
            self.use_device(self._record.entries[""].device)
        self._record.save(replace(self._state, replica=replica), self.present)

    def _distrust(self, path: str) -> None:
        self.present[path] = self.present.get(path, _UNKNOWN_ENTRY)._replace(ctime_ns=_UNKNOWN)

    def _note_difference(self, path: str) -> None:
        self._first_difference = self._first_difference or repr("/" + path[-200:])
        more = f" and {self._differences} more" if self._differences else ""
        self.outcome.difference = self._first_difference + more
        self._differences += 1

    # -- Rounds

    def is_unchanged(self, current: Scan) -> bool:
        return not current.has_racy_files and current.entries == self.present

    def plan(self, current: Scan, source: TreeSource | StagedBlocks, is_final: bool) -> DeltaRound:
        self._scan, self._source, self._is_final = current, source, is_final
        changed = Entries() if self.is_unchanged(current) else changed_entries(current, self.present)
        removed = [path for path in self.present if path not in current.entries.packed]
        self._batches = self._make_batches(changed, removed)
        size = sum(entry.size for entry in changed.values())
        old_size = sum(self.present[path].size for path in (*changed, *removed) if path in self.present)
        # Holes, renamed files and compression make either estimate too large. The other node also checks as it writes.
        growth = max(0, min(size - old_size, current.allocated_bytes - self._base_bytes))
        self._base_bytes = current.allocated_bytes
        summary = _summarize(current.entries) if is_final else None
        return DeltaRound(bool(changed), min(size, current.allocated_bytes), growth, summary)

    def next_batch(self, incomplete: set[int]) -> Batch | None:
        """Takes the indexes of the last batch's items that must be sent again, and returns the next batch."""
        for index, item in enumerate(self._batch.items):
            for path in item.paths if index in incomplete else ():
                self._distrust(os.fsdecode(path))
        with closing(self._source):
            batch = next(self._batches, None)
        self._batch = batch or Batch()
        return batch

    def _make_batches(self, changed: Entries, removed: list[str]) -> Iterator[Batch]:
        #: The old path of each inode that has lost one.
        moved = {}
        for path in (*changed, *removed):
            if (old := self.present.get(path)) and old.inode != changed.get(path, _UNKNOWN_ENTRY).inode:
                moved[old.inode] = path
                self._forget_content(old)
        batch, metadata_bytes, blocks = Batch(), 0, 0
        for paths in _group_links(changed):
            entry = changed[paths[0]]
            if (description := self._describe(paths, entry)) is None:
                continue
            metadata, allocated, block_bytes = description
            # Sparse and compressed files have more blocks than their allocated bytes would fill.
            count = min(metadata.size, 8 * allocated) // block_bytes + 1
            if len(batch.items) >= MAX_ITEMS or metadata_bytes > MAX_METADATA_BYTES or blocks + count > MAX_FILE_BLOCKS:
                yield batch
                batch, metadata_bytes, blocks = Batch(), 0, 0
            unmoved = (path for path in paths if self.present.get(path, _UNKNOWN_ENTRY).inode == entry.inode)
            basis = os.fsencode(next(unmoved, moved.get(entry.inode, paths[0])))
            file_id = str(entry.inode) if entry.device == changed[""].device else inode_key(entry)
            batch.items.append(item := Item(file_id, list(map(os.fsencode, paths)), metadata, basis, block_bytes))
            texts = *item.paths, basis, metadata.link_target, *metadata.attributes, *metadata.attributes.values()
            metadata_bytes += sum(map(len, texts))
            blocks += count
        for path in removed:
            if len(batch.removed) >= MAX_ITEMS or metadata_bytes > MAX_METADATA_BYTES:
                yield batch
                batch, metadata_bytes = Batch(), 0
            batch.removed.append(os.fsencode(path))
            metadata_bytes += len(batch.removed[-1])
            del self.present[path]
        yield batch

    def _describe(self, paths: list[str], entry: Entry) -> Description | None:
        try:
            return self._source.describe(paths[0], entry)
        except FileChangedError:
            self._give_up(paths, entry)
            return _SOME_DIRECTORY if stat.S_ISDIR(entry.mode) else None

    def _give_up(self, paths: list[str], entry: Entry) -> None:
        if self._is_final:
            raise CaptureError(f"something other than its pods has changed /{paths[0]}")
        self._forget_content(entry)
        for path in paths:
            self.present[path] = _UNKNOWN_ENTRY._replace(device=entry.device)

    def _forget_content(self, entry: Entry) -> None:
        if content := self.known.pop(inode_key(entry), None):
            self._known_bytes -= len(content.digests) + ENTRY_BYTES

    def send(self, digests: Digests, stream: Encoder) -> Written:
        """Sends the blocks of the current batch that differ from the other node's."""
        if len(digests.files) != len(self._batch.items):
            raise CaptureError("the other node has sent the wrong number of digests")
        written = Written()
        with closing(self._source):
            for item, theirs in zip(self._batch.items, digests.files, strict=True):
                paths = [sys.intern(os.fsdecode(path)) for path in item.paths]
                entry = self._scan.entries[paths[0]]
                try:
                    ranges = self._send_file(item, entry, theirs, stream) if stat.S_ISREG(entry.mode) else []
                except FileChangedError:
                    self._give_up(paths, entry)
                    continue
                if ranges:
                    written.ranges[item.id] = ranges
                self._mark_sent(item, paths, entry, bool(ranges))
        return written

    def _mark_sent(self, item: Item, paths: list[str], entry: Entry, has_differed: bool) -> None:
        is_stable = self._source.is_unchanged(paths[0], entry) and not self._scan.window.covers(entry)
        is_stable &= item.metadata is not _SOME_DIRECTORY.metadata
        expected = self._expected.get(paths[0]) if is_stable and has_differed else None
        was_there = self.present.get(paths[0], _UNKNOWN_ENTRY).inode == entry.inode
        if was_there and expected and expected._replace(device=entry.device) == entry:
            self._note_difference(paths[0])
            if len(self.differing) < MAX_DIFFERING_FILES:
                self.differing.append(item.paths[0])
        for path in paths:
            self.present.packed[path] = self._scan.entries.packed[path]
            if not is_stable:
                self._distrust(path)

    def _send_file(self, item: Item, entry: Entry, digests: bytes, stream: Encoder) -> list[Range]:
        path, size = os.fsdecode(item.paths[0]), item.metadata.size
        theirs, ours, ranges = parse_digests(digests), bytearray(), list[Range]()

        def send_block(offset: int, content: memoryview | None) -> None:
            end = min(offset + item.block_bytes, size)
            stream.add(item.id, offset, end - offset, content)
            ranges.append((ranges.pop()[0] if ranges and ranges[-1][1] == offset else offset, end))
            if len(ranges) > MAX_FILE_RANGES:
                raise CaptureError(f"/{path} has too many holes to be copied")

        for offset, digest, content in self._source.blocks(path, entry, size, item.block_bytes):
            if len(ours) < MAX_DIGESTS * DIGEST.size:  # otherwise they are not kept
                ours += DIGEST.pack(offset, digest)
            if theirs.pop(offset, None) != digest:
                if content is None:
                    raise CaptureError(f"the other node no longer has what it was sent of /{path}; try again")
                send_block(offset, content)
        for offset in theirs:
            if offset < size:
                send_block(offset, None)
        self._forget_content(entry)
        # Files that are only compared must not displace the busy ones.
        has_changed = self._expected.get(path, _UNKNOWN_ENTRY).ctime_ns != entry.ctime_ns
        is_busy = self._scan.window.covers(entry) or (has_changed and path in self._expected)
        fits = self._known_bytes + len(ours) < (MAX_KNOWN_BYTES if is_busy else MAX_KNOWN_BYTES // 2)
        if size >= MIN_KNOWN_FILE_BYTES and fits and len(ours) < MAX_DIGESTS * DIGEST.size:
            self.known[inode_key(entry)] = KnownContent(item.block_bytes, bytes(ours))
            self._known_bytes += len(ours) + ENTRY_BYTES
        return ranges


def _summarize(entries: Entries) -> Summary:
    return Summary.of(listed(path, entry.mode, entry.size, entry.mtime) for path, entry in entries.items())


def _group_links(changed: Entries) -> Iterator[list[str]]:
    """Yields the paths of each inode. Directories come first, since a file's links may lie in any of them."""
    first: dict[int, str] = {}
    others: dict[str, list[str]] = {}
    for path, entry in changed.items():
        if stat.S_ISDIR(entry.mode):
            yield [path]
        elif (name := first.setdefault(entry.device << 64 | entry.inode, path)) != path:
            others.setdefault(name, []).append(path)
    for path in first.values():
        yield [path, *others.get(path, ())]
