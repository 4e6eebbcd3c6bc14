"""The list of a volume's files, from which the receiver of a transfer assembles and verifies its copy."""

import os
import stat
import zlib
from collections.abc import Collection
from typing import Annotated

import msgspec

from skiff.backup.capture.scan import CaptureError, Scan


class ListedFile(msgspec.Struct, array_like=True, gc=False):
    path: bytes
    mode: int
    size: int
    #: In seconds, since filesystems differ in their precision.
    mtime: int
    #: Whether this round sends it.
    is_changed: bool

    def matches(self, info: os.stat_result, compare_time: bool) -> bool:
        if info.st_mode != self.mode or stat.S_ISDIR(self.mode):
            return info.st_mode == self.mode
        return info.st_size == self.size and not (compare_time and info.st_mtime_ns // 10**9 != self.mtime)


class Round(msgspec.Struct, frozen=True):
    """What one round of a transfer sends of a volume."""

    #: From `encode`. None if the volume has too many files to list, so that rsync compares the whole tree.
    files: bytes | None
    has_changes: bool
    #: The space that the receiver needs.
    size: Annotated[int, msgspec.Meta(ge=0)]
    #: Whether nothing writes to what is sent.
    is_final: bool


#: Earlier versions accept no more.
MAX_LIST_BYTES, ENTRY_BYTES = 200 << 20, 300
MAX_FILES = MAX_LIST_BYTES // ENTRY_BYTES


def encode(current: Scan, changed: Collection[str]) -> bytes:
    files = [
        ListedFile(os.fsencode(path), entry.mode, entry.size, entry.mtime, path in changed)
        for path, entry in current.entries.items()
    ]
    return zlib.compress(msgspec.msgpack.encode(files), 1)


def decode(encoded: bytes) -> list[ListedFile]:
    """Raises CaptureError. The paths may be forged, so they must only be compared."""
    try:
        content = zlib.decompressobj().decompress(encoded, MAX_LIST_BYTES)
        return msgspec.msgpack.decode(content, type=Annotated[list[ListedFile], msgspec.Meta(max_length=MAX_FILES)])
    except (zlib.error, msgspec.MsgspecError, RecursionError) as error:
        raise CaptureError("the other node has sent a malformed list of files") from error
