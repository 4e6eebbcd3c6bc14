"""Where a round of a block transfer reads its files: in the volume, in its snapshot, or in the staged changes.

All methods raise CaptureError or OSError.
"""

import os
import stat
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from component_base import sparse_files, xattrs
from component_base.safe_paths import TreeCursor, open_regular, reopen
from kubelet.volumes.tree_updates import Metadata
from skiff.backup.capture.changes import SpaceBudget, StagedChanges, inode_key
from skiff.backup.capture.scan import BLOCK_BYTES, VANISHED, Entry, Scan
from skiff.volumes.agent.blocks import DIGEST, Block, Hasher, block_size, parse_digests


class FileChangedError(Exception):
    """A file is no longer as its scan found it."""


class Description(NamedTuple):
    metadata: Metadata
    allocated_bytes: int
    block_bytes: int


class KnownContent(NamedTuple):
    """The content that the destination has got for a file."""

    block_bytes: int
    digests: bytes


class TreeSource:
    """A tree that pods may write to meanwhile."""

    def __init__(self, root: Path, hasher: Hasher) -> None:
        self._tree, self._hasher = TreeCursor(root), hasher

    def close(self) -> None:
        self._tree.close()

    def describe(self, path: str, entry: Entry) -> Description:
        """Raises FileChangedError if the path has another inode now."""
        with self._open(path, entry) as (handle, info):
            link_target = os.readlink(b"", dir_fd=handle) if stat.S_ISLNK(info.st_mode) else b""
            attributes = xattrs.read_file(f"/proc/self/fd/{handle}", follow_symlinks=True)
        allocated = info.st_blocks * BLOCK_BYTES
        return Description(Metadata.of(info, link_target, attributes), allocated, block_size(allocated))

    def blocks(self, path: str, entry: Entry, size: int, block_bytes: int) -> Iterator[Block]:
        """Raises FileChangedError if the path has another inode now."""
        with self._open(path, entry) as (handle, _), open(reopen(handle, os.O_RDONLY), "rb", 0) as file:
            yield from self._hasher.file_blocks(file.fileno(), size, block_bytes)

    def is_unchanged(self, path: str, entry: Entry) -> bool:
        info = self._tree.lstat(path)
        return info is not None and (info.st_ino, info.st_ctime_ns) == (entry.inode, entry.ctime_ns)

    @contextmanager
    def _open(self, path: str, entry: Entry) -> Iterator[tuple[int, os.stat_result]]:
        try:
            handle = self._tree.open(path)
        except OSError as error:
            if error.errno not in VANISHED:
                raise
            raise FileChangedError from error
        try:
            info = os.fstat(handle)
            if (info.st_ino, stat.S_IFMT(info.st_mode)) != (entry.inode, stat.S_IFMT(entry.mode)):
                raise FileChangedError
            yield handle, info
        finally:
            os.close(handle)


class StagedBlocks(StagedChanges):
    """Stages only the blocks that differ from a file's `known` content, which is given by `inode_key`."""

    def __init__(
        self,
        volume: Path,
        copied: Mapping[str, Entry],
        directory: Path,
        budget: SpaceBudget,
        hasher: Hasher,
        known: Mapping[str, KnownContent],
    ) -> None:
        super().__init__(volume, copied, directory, budget)
        self._hasher, self._known = hasher, dict(known)
        #: For each file that is staged in part, the digests of all its blocks.
        self._digests: dict[str, bytes] = {}

    @property
    def whole_bytes(self) -> int:
        """The size of the largest file that the destination has, and that was copied nevertheless."""
        changed = self._captured_changes(self.captured).items()
        keys = (inode_key(e) for path, e in changed if path in self.copied and self.copied[path].inode == e.inode)
        return max((self._inodes[key].used_bytes for key in keys if key not in self._digests), default=0)

    def finish(self, current: Scan) -> None:
        self._captured_changes(current)
        self.captured = current

    def close(self) -> None:
        """Does nothing: the staged files go with the work directory."""

    def describe(self, path: str, entry: Entry) -> Description:
        key = inode_key(entry)
        staged = self._inodes[key]
        metadata = Metadata.of(staged.info, os.fsencode(staged.link_target), xattrs.portable(staged.attributes))
        allocated = staged.info.st_blocks * BLOCK_BYTES
        block_bytes = self._known[key].block_bytes if key in self._digests else block_size(allocated)
        return Description(metadata, allocated, block_bytes)

    def blocks(self, path: str, entry: Entry, size: int, block_bytes: int) -> Iterator[Block]:
        key = inode_key(entry)
        with open_regular(self._contents / key, os.O_RDONLY) as file:
            if key not in self._digests:
                yield from self._hasher.file_blocks(file, size, block_bytes)
                return
            known = parse_digests(self._known[key].digests)
            for offset, digest in DIGEST.iter_unpack(self._digests[key]):
                if known.get(offset) == digest:
                    yield offset, digest, None
                else:
                    yield offset, digest, memoryview(sparse_files.read(file, offset, min(block_bytes, size - offset)))

    def is_unchanged(self, path: str, entry: Entry) -> bool:
        return True

    def _copy(self, source: str, target: Path, entry: Entry, check_time: Callable[[], None]) -> None:
        self._digests.pop(inode_key(entry), None)
        super()._copy(source, target, entry, check_time)

    def _copy_data(self, reader: int, writer: int, entry: Entry, check_time: Callable[[], None]) -> None:
        if (content := self._known.get(inode_key(entry))) is None:
            super()._copy_data(reader, writer, entry, check_time)
            return

        def read(offset: int, length: int) -> bytes:
            check_time()
            return sparse_files.read(reader, offset, length)

        known, digests = parse_digests(content.digests), bytearray()
        ranges = sparse_files.data_ranges(reader, 0, entry.size)
        for offset, digest, block in self._hasher.blocks(read, ranges, entry.size, content.block_bytes):
            digests += DIGEST.pack(offset, digest)
            if known.get(offset) != digest:
                self._budget.take(len(block))
                sparse_files.write(writer, offset, bytes(block))
        self._digests[inode_key(entry)] = bytes(digests)
