"""Collects the changes to a tree on the destination, and turns them into a redo log. It never writes to the tree."""

import errno
import heapq
import os
import stat
from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path

from msgspec.structs import replace

from component_base import sparse_files, xattrs
from component_base.safe_paths import TreeCursor, open_regular
from component_base.sparse_files import PAGE_BYTES, Range
from kubelet.volumes.tree_updates import Metadata, Patch, Plan
from skiff.backup.capture.scan import BLOCK_BYTES, CaptureError, walk
from skiff.operations import file_move_journal
from skiff.volumes.agent.blocks import DIGEST, Hasher
from skiff.volumes.agent.delta_messages import MAX_DIGESTS, Batch, Digests, Item, Listed, Written, listed

#: The memory for each changed path besides its name and attributes, and for each range.
_PATH_MEMORY_BYTES, _RANGE_MEMORY_BYTES = 700, 130


@dataclass(slots=True)
class _File:
    """Anything but a directory. Its content is in the data directory, except the ranges that it keeps of its basis."""

    metadata: Metadata
    #: A regular file in the tree, or "".
    basis: str
    kept: list[Range]
    #: Whether it has an entry in the data directory.
    has_data: bool = False

    @property
    def changed(self) -> list[Range]:
        return sparse_files.subtract([(0, self.metadata.size)], self.kept)


class PendingUpdate:
    """Takes batches by `compare` and `accept`. All methods raise CaptureError or OSError.

    `data` has a file for each ID, into which the stream is written. Those of an interrupted transfer are used again.
    `scratch` is a directory on the same filesystem.
    """

    def __init__(self, tree: Path, data: Path, scratch: Path, hasher: Hasher) -> None:
        self.tree, self.data, self._scratch, self._hasher = tree, data, scratch, hasher
        #: As in `Plan`.
        self.paths: dict[str, Metadata | str | None] = {}
        #: By path, what this node cannot store.
        self.gaps: dict[str, str] = {}
        self.memory_bytes = self.allocated_bytes = self.max_links = 0
        #: An estimate, from the data and one page for each path.
        self.written_bytes = 0
        self._files: dict[str, _File] = {}
        #: The special files that could not be created.
        self._lacking: dict[str, Metadata] = {}
        #: By inode, how many names the tree has for a file with several. Another copy may have the others.
        self._names: Counter[int] = Counter()
        self._max_name_bytes = os.pathconf(tree, "PC_NAME_MAX")

    def list_tree(self) -> Iterator[Listed]:
        """Yields the tree's entries as they will be after the update."""
        self.allocated_bytes, self._names = 0, Counter()
        for path, info in walk(self.tree):
            self.allocated_bytes += info.st_blocks * BLOCK_BYTES
            if info.st_nlink > 1 and not stat.S_ISDIR(info.st_mode):
                self._names[info.st_ino] += 1
            if path not in self.paths:
                yield listed(path, info.st_mode, info.st_size, info.st_mtime_ns // 10**9)
        for path, desired in (self.paths | self._lacking).items():
            if metadata := self._files[desired].metadata if isinstance(desired, str) else desired:
                yield listed(path, metadata.mode, metadata.size, metadata.mtime[0])

    # -- Batches

    def compare(self, batch: Batch) -> Digests:
        """Returns the digests of what this node has for each item."""
        digests, remaining = [], MAX_DIGESTS
        self.data.mkdir(0o700, exist_ok=True)
        with closing(TreeCursor(self.tree)) as tree:
            for item in batch.items:
                is_regular = stat.S_ISREG(item.metadata.mode)
                digests.append(self._digest(tree, item, self._begin_file(tree, item), remaining) if is_regular else b"")
                remaining -= len(digests[-1]) // DIGEST.size
        return Digests(digests)

    def _begin_file(self, tree: TreeCursor, item: Item) -> _File:
        file = self._files.get(item.id)
        if file is None or not stat.S_ISREG(file.metadata.mode):
            file = self._files[item.id] = _File(item.metadata, "", [])
            basis = os.fsdecode(item.basis)
            if (info := tree.lstat(basis)) and stat.S_ISREG(info.st_mode):
                file.basis, file.kept = basis, [(0, info.st_size)]
            with suppress(FileNotFoundError):
                leftover = os.lstat(f"{self.data}/{item.id}")
                file.has_data = not file.basis and stat.S_ISREG(leftover.st_mode) and leftover.st_nlink == 1
                if not file.has_data:
                    file_move_journal.remove(self.data / item.id)
        file.metadata = item.metadata
        self._cut(item.id, file, item.metadata.size)
        return file

    def _cut(self, file_id: str, file: _File, size: int) -> None:
        """Makes all from an offset on a hole."""
        file.kept = [(start, min(end, size)) for start, end in file.kept if start < min(end, size)]
        if file.has_data:
            with open_regular(f"{self.data}/{file_id}", os.O_WRONLY) as data:
                os.ftruncate(data, size)

    def _digest(self, tree: TreeCursor, item: Item, file: _File, limit: int) -> bytes:
        try:
            return self._read_digests(tree, item, file, limit) if file.kept or file.has_data else b""
        except OSError as error:
            if error.errno != errno.EIO:  # a bad sector, or a wrong checksum on btrfs and ZFS
                raise
        self._cut(item.id, file, 0)  # so it is sent again, into a new inode
        return b""

    def _read_digests(self, tree: TreeCursor, item: Item, file: _File, limit: int) -> bytes:
        with ExitStack() as stack:
            parts: dict[int, list[Range]] = {}
            if file.kept:
                parts[stack.enter_context(open_regular(tree.locate(file.basis), os.O_RDONLY))] = file.kept
            if file.has_data:
                parts[stack.enter_context(open_regular(self.data / item.id, os.O_RDONLY))] = file.changed
            extents = sorted((start, end, part) for part, used in parts.items() for start, end in used)
            # Not a list, since every other page may be a hole.
            ranges = heapq.merge(*(sparse_files.data_ranges(part, 0, file.metadata.size) for part in parts))
            packed = bytearray()
            for offset, digest, _ in self._hasher.blocks(
                _reader(extents), ranges, file.metadata.size, item.block_bytes
            ):
                if len(packed) >= limit * DIGEST.size:
                    self._cut(item.id, file, offset)  # which is what the lack of digests means
                    break
                packed += DIGEST.pack(offset, digest)
        return bytes(packed)

    def accept(self, batch: Batch, written: Written) -> set[int]:
        """Adds a batch whose stream is written. Returns the indexes of the items that lack something."""
        incomplete = set()
        with closing(TreeCursor(self.tree)) as tree:
            for index, item in enumerate(batch.items):
                paths = list(map(os.fsdecode, item.paths))
                for path in paths:
                    self._forget(path)
                if stat.S_ISREG(item.metadata.mode) and (ranges := written.ranges.get(item.id)):
                    file = self._files[item.id]
                    file.kept, file.has_data = sparse_files.subtract(file.kept, ranges), True
                    self.memory_bytes += len(ranges) * _RANGE_MEMORY_BYTES
                if not self._is_present(tree, item, paths):
                    self._add(item, paths)
                elif stat.S_ISREG(item.metadata.mode):
                    del self._files[item.id]
                if paths[0] in self.gaps:
                    incomplete.add(index)
        for path in map(os.fsdecode, batch.removed):
            self._forget(path)
            self._set(path, None)
        return incomplete

    def _forget(self, path: str) -> None:
        self.paths.pop(path, None)
        self.gaps.pop(path, None)
        self._lacking.pop(path, None)

    def _set(self, path: str, desired: Metadata | str | None) -> None:
        if max(map(len, os.fsencode(path).split(b"/"))) > self._max_name_bytes:
            raise OSError(errno.ENAMETOOLONG, os.strerror(errno.ENAMETOOLONG), path)
        self.paths[path] = desired
        self.memory_bytes += _PATH_MEMORY_BYTES + len(path)

    def _is_present(self, tree: TreeCursor, item: Item, paths: list[str]) -> bool:
        """Returns whether the tree has exactly this inode, with these names and no others."""
        if stat.S_ISREG(item.metadata.mode):
            file = self._files[item.id]
            if file.has_data or file.changed or file.basis not in paths:
                return False
        first, *others = map(tree.lstat, paths)
        if first is None or not all(other and other.st_ino == first.st_ino for other in others):
            return False
        if not stat.S_ISDIR(first.st_mode) and self._names.get(first.st_ino, first.st_nlink) != len(paths):
            return False
        present = Metadata.read(tree.locate(paths[0]))
        attributes = xattrs.without_labels(present.attributes, item.metadata.attributes)
        return replace(present, attributes=attributes) == item.metadata

    def _add(self, item: Item, paths: list[str]) -> None:
        """Gives a new inode the item's metadata. So all that this node cannot store is known before the commit."""
        metadata, is_directory = item.metadata, stat.S_ISDIR(item.metadata.mode)
        inode = f"{self._scratch}/probe" if is_directory else f"{self.data}/{item.id}"
        if is_directory:
            os.makedirs(inode, exist_ok=True)
        elif stat.S_ISREG(metadata.mode):
            if not (file := self._files[item.id]).has_data:
                os.close(os.open(inode, os.O_CREAT | os.O_EXCL, 0o600))
                file.has_data = True
            if os.lstat(inode).st_size != metadata.size:
                self._cut(item.id, file, metadata.size)
        elif not self._create_special(item, paths):
            return
        if errors := metadata.write(inode):
            self.gaps[paths[0]] = xattrs.describe_error(paths[0], *next(iter(errors.items())))
            stored = {name: value for name, value in metadata.attributes.items() if name not in errors}
            metadata = replace(metadata, attributes=stored)
        if not is_directory:
            self._files[item.id].metadata = metadata
        for path in paths:
            self._set(path, metadata if is_directory else item.id)
        self.max_links = max(self.max_links, len(paths))
        self.memory_bytes += len(metadata.link_target) + sum(
            len(k) + len(v) + 100 for k, v in metadata.attributes.items()
        )

    def _create_special(self, item: Item, paths: list[str]) -> bool:
        inode, metadata = self.data / item.id, item.metadata
        file_move_journal.remove(inode)
        self._files[item.id] = _File(metadata, "", [], has_data=True)
        if stat.S_ISLNK(metadata.mode):
            os.symlink(metadata.link_target, inode)
            return True
        try:
            os.mknod(inode, stat.S_IFMT(metadata.mode), metadata.device)
        except OSError as error:
            if error.errno not in (errno.EPERM, errno.EACCES, errno.ENOTSUP):
                raise
            for path in paths:
                self._set(path, None)
                self._lacking[path] = metadata
                self.gaps[path] = f"the special file {'/' + path[-200:]!r}"
            return False
        return True

    # -- The redo log

    def count_new_directories(self) -> int:
        """Returns how many inodes the next plan takes when it is applied. All other files exist by then."""
        with closing(TreeCursor(self.tree)) as tree:
            found = (tree.lstat(path) for path, desired in self.paths.items() if isinstance(desired, Metadata))
            return sum(not (info and stat.S_ISDIR(info.st_mode)) for info in found)

    def take_plan(self, kept: Path, check_space: Callable[[int], None]) -> tuple[Plan, int]:
        """Returns the plan, and the most space that applying it takes. Creates the hard links in `kept`."""
        plan, patched_bytes = Plan(), 0
        kept.mkdir(0o700, parents=True)
        with closing(TreeCursor(self.tree)) as tree:
            released = Counter(info.st_ino for path in self.paths if (info := tree.lstat(path)))
            for inode in released:
                self._names.pop(inode, None)
            self._add_parents(tree)
            for file_id in dict.fromkeys(desired for desired in self.paths.values() if isinstance(desired, str)):
                file, size = self._files[file_id], os.lstat(f"{self.data}/{file_id}").st_blocks * BLOCK_BYTES
                self.written_bytes += size
                if not file.kept:
                    continue
                basis = os.lstat(tree.locate(file.basis))
                # Any other link is another copy's, the trash's, a path's that stays, or one in `kept`.
                is_exclusive = released[basis.st_ino] == basis.st_nlink
                if is_exclusive and size < _length(file.kept):
                    os.link(tree.locate(file.basis), kept / file_id, follow_symlinks=False)
                    plan.patches[file_id] = Patch(file.metadata, file.changed)
                    patched_bytes += size + PAGE_BYTES * len(file.kept)
                    self.written_bytes += size
                else:
                    self._complete(tree.locate(file.basis), file_id, check_space)
        plan.paths = {os.fsencode(path): desired for path, desired in self.paths.items()}
        directories = sum(isinstance(desired, Metadata) for desired in self.paths.values())
        metadata_bytes = self.memory_bytes + 2 * PAGE_BYTES * directories
        self.written_bytes += PAGE_BYTES * len(self.paths)
        self.paths, self._files, self.memory_bytes = {}, {}, 0
        return plan, patched_bytes + metadata_bytes

    def _add_parents(self, tree: TreeCursor) -> None:
        """Checks that each new entry lies in a directory, and has those get their times back."""
        needed = {path.rpartition("/")[0] for path, desired in self.paths.items() if desired is not None}
        for parent in sorted({path.rpartition("/")[0] for path in self.paths} - self.paths.keys()):
            if (info := tree.lstat(parent)) and stat.S_ISDIR(info.st_mode):
                self.paths[parent] = Metadata.read(tree.locate(parent))
                needed.add(parent)
        for path in needed:
            is_valid = path in self.paths
            while is_valid and path:
                is_valid = path not in self.paths or isinstance(self.paths[path], Metadata)
                path = path.rpartition("/")[0]
            if not is_valid:
                raise CaptureError("the other node has sent a file without its directory")

    def _complete(self, basis: str, file_id: str, check_space: Callable[[int], None]) -> None:
        """Copies the unchanged ranges of a file to its changed ones, so that it becomes a new file."""
        file = self._files[file_id]
        with open_regular(basis, os.O_RDONLY) as source, open_regular(self.data / file_id, os.O_RDWR) as target:
            size = min(_length(file.kept), _length(sparse_files.data_ranges(source, 0, file.metadata.size)))
            check_space(size)
            self.written_bytes += size
            for start, end in file.kept:
                sparse_files.copy(source, target, start, end)
        file.metadata.write_completely(f"{self.data}/{file_id}")


def _length(ranges: Iterable[Range]) -> int:
    return sum(end - start for start, end in ranges)


def _reader(extents: list[tuple[int, int, int]]) -> Callable[[int, int], bytes]:
    """Returns a function that reads from the file which consists of these sorted extents and holes."""
    ends = [end for _, end, _ in extents]

    def read(offset: int, length: int) -> bytes:
        parts, stop = [], offset + length
        for index in range(bisect_right(ends, offset), len(extents)):
            start, end, file = extents[index]
            start, end = max(start, offset), min(end, stop)
            if start >= stop:
                break
            if start > offset:
                parts.append(bytes(start - offset))
            parts.append(sparse_files.read(file, start, end - start))
            offset = end
        return b"".join(parts).ljust(length, b"\0")

    return read
