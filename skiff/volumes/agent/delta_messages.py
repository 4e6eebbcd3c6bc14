"""What the two ends of a block transfer tell each other. The coordinator passes the large parts on as bytes."""

import hashlib
import os
import stat
import zlib
from collections.abc import Iterable
from typing import Annotated, TypeVar

import msgspec

from component_base.safe_paths import is_normal_path
from kubelet.volumes.tree_updates import Metadata
from skiff.backup.capture.scan import MAX_PATH_BYTES, CaptureError
from skiff.operations.protocol import MAX_MESSAGE_BYTES
from skiff.volumes.agent.block_stream import FILE_ID
from skiff.volumes.agent.blocks import MAX_BLOCK_BYTES, MIN_BLOCK_BYTES

T = TypeVar("T")
#: The limits of a batch. One file may exceed the bytes of names and attributes.
MAX_ITEMS, MAX_METADATA_BYTES, MAX_DIGESTS = 20_000, 8 << 20, 1 << 20
Size = Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)]
FileId = Annotated[str, msgspec.Meta(pattern=FILE_ID.pattern)]
#: The node of a replica keeps its version of at most this many files that differed without a change.
MAX_DIFFERING_FILES = 1000
DifferingPaths = Annotated[list[bytes], msgspec.Meta(max_length=MAX_DIFFERING_FILES)]
_TYPES = stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK, stat.S_IFIFO, stat.S_IFCHR, stat.S_IFBLK
#: A path with its mode, the size of a regular file, and its mtime in seconds.
Listed = tuple[bytes, int, int, int]


class Item(msgspec.Struct, array_like=True, gc=False):
    """An inode that may have changed."""

    id: FileId
    #: All its hard links.
    paths: Annotated[list[bytes], msgspec.Meta(min_length=1)]
    metadata: Metadata
    #: Where the other node probably has an earlier version. Its content is compared in any case.
    basis: bytes
    block_bytes: Annotated[int, msgspec.Meta(ge=MIN_BLOCK_BYTES, le=MAX_BLOCK_BYTES)]

    @property
    def is_directory(self) -> bool:
        return stat.S_ISDIR(self.metadata.mode)

    def __post_init__(self) -> None:
        m = self.metadata
        limits = (m.mode, 1 << 16), (m.uid, 2**32 - 1), (m.gid, 2**32 - 1), (m.size, 1 << 63), (m.device, 1 << 32)
        if not all(0 <= value < limit for value, limit in (*limits, (m.mtime[1], 10**9), (abs(m.mtime[0]), 1 << 63))):
            raise ValueError("a number is out of range")
        is_root_valid = stat.S_ISDIR(m.mode) or all(self.paths)
        if stat.S_IFMT(m.mode) not in _TYPES or b"\0" in m.link_target or not is_root_valid:
            raise ValueError("invalid type of file")
        _check_paths({*self.paths, self.basis})


class Batch(msgspec.Struct):
    #: Parents come first.
    items: Annotated[list[Item], msgspec.Meta(max_length=MAX_ITEMS)] = []
    #: Also each path below a removed directory.
    removed: Annotated[list[bytes], msgspec.Meta(max_length=MAX_ITEMS)] = []

    def __post_init__(self) -> None:
        _check_paths(self.removed)
        if not all(self.removed):
            raise ValueError("the root cannot be removed")


class Digests(msgspec.Struct):
    #: For each item of a batch, those of the content that the destination has; see `blocks.DIGEST`.
    files: Annotated[list[bytes], msgspec.Meta(max_length=MAX_ITEMS)]


class Written(msgspec.Struct):
    #: By ID, the ranges that the stream had.
    ranges: Annotated[dict[FileId, list[tuple[Size, Size]]], msgspec.Meta(max_length=MAX_ITEMS)] = {}


class Listing(msgspec.Struct):
    files: Annotated[list[Listed], msgspec.Meta(max_length=MAX_ITEMS)]

    def __post_init__(self) -> None:
        _check_paths(file[0] for file in self.files)


class Summary(msgspec.Struct, frozen=True):
    """Checksums of a tree's `Listed` entries, in any order."""

    #: A checksum of the paths, modes and sizes.
    shape: int
    #: Separate, since some filesystems cannot store all times.
    times: int

    @classmethod
    def of(cls, files: Iterable[Listed]) -> "Summary":
        shape = times = 0
        for path, mode, size, mtime in files:
            checksum = int.from_bytes(hashlib.blake2s(b"%d %d %b" % (mode, size, path), digest_size=8).digest())
            shape += checksum
            times += checksum * mtime
        return cls(shape % (1 << 63), times % (1 << 63))


class Base(msgspec.Struct, frozen=True):
    """What the destination has at the start."""

    summary: Summary
    boot_id: Annotated[str, msgspec.Meta(max_length=64)]
    #: Including the data of an interrupted transfer.
    allocated_bytes: Size


class DeltaRound(msgspec.Struct, frozen=True):
    has_changes: bool
    #: The bytes of the files that are compared, and the least that the destination needs for them.
    size: Size
    growth: Size
    #: For the last round: what the copy must be afterwards.
    summary: Summary | None


class Outcome(msgspec.Struct):
    """What the source reports about a volume's transfer."""

    pause_seconds: Annotated[float, msgspec.Meta(ge=0, le=86_400)] = 0.0
    #: Why it cost more than its changes, or "".
    fallback: str = ""
    #: The files that the replica had wrong although they had not changed, or "".
    difference: str = ""


def listed(path: str, mode: int, size: int, mtime: int) -> Listed:
    return os.fsencode(path), mode, size if stat.S_ISREG(mode) else 0, mtime


def encode(message: msgspec.Struct) -> bytes:
    return zlib.compress(msgspec.msgpack.encode(message), 0 if isinstance(message, Digests) else 1)


def decode(encoded: bytes, kind: type[T]) -> T:
    """Raises CaptureError."""
    try:
        return msgspec.msgpack.decode(zlib.decompressobj().decompress(encoded, MAX_MESSAGE_BYTES // 2), type=kind)
    except (zlib.error, msgspec.MsgspecError, ValueError, RecursionError) as error:
        raise CaptureError(f"the other node has sent a malformed message: {error}") from error


def _check_paths(paths: Iterable[bytes]) -> None:
    if not all(len(path) <= MAX_PATH_BYTES and is_normal_path(os.fsdecode(path)) for path in paths):
        raise ValueError("invalid path")
