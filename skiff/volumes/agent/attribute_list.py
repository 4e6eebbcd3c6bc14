"""The list of a round's extended attributes and device files, with which the receiver completes what rsync wrote."""

import os
import stat
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

import msgspec

from component_base import xattrs
from skiff.backup.capture.scan import CaptureError
from skiff.operations.protocol import MAX_MESSAGE_BYTES
from skiff.volumes.agent.file_list import ENTRY_BYTES, MAX_FILES, MAX_LIST_BYTES

#: By path: the file's type as in st_mode, and its attributes as MessagePack, which are decoded one file at a time.
_Files = Annotated[dict[bytes, tuple[int, bytes]], msgspec.Meta(max_length=MAX_FILES)]
_SPECIAL = stat.S_IFCHR, stat.S_IFBLK, stat.S_IFIFO


def encode(tree: Path, paths: Iterable[str] | None) -> bytes | None:
    """Lists these paths of a tree, or all. Returns None if that takes too much space. Raises OSError."""
    files, size = {}, 0
    for path, mode, attributes in xattrs.read(tree, paths):
        if attributes or stat.S_IFMT(mode) in _SPECIAL:
            name, encoded = os.fsencode(path), msgspec.msgpack.encode(attributes)
            files[name] = stat.S_IFMT(mode), encoded
            size += ENTRY_BYTES + len(name) + len(encoded)
            if size > MAX_LIST_BYTES:
                return None
    compressed = zlib.compress(msgspec.msgpack.encode(files), 1)
    return compressed if len(compressed) < MAX_MESSAGE_BYTES // 2 else None


def apply(tree: Path, encoded: bytes, may_have_vanished: bool) -> dict[str, str]:
    """Sets the listed attributes in a received tree. Returns what it lacks, by path. Raises CaptureError, OSError.

    The listed paths may be forged, so they are only compared.
    """
    gaps = {}
    try:
        files = msgspec.msgpack.decode(zlib.decompressobj().decompress(encoded, MAX_LIST_BYTES), type=_Files)
        for path, _ in xattrs.list_paths(tree):
            desired, listed = {}, files.get(os.fsencode(path))
            if listed and listed[0] == stat.S_IFMT((tree / path).lstat().st_mode):
                desired = msgspec.msgpack.decode(files.pop(os.fsencode(path))[1], type=dict[bytes, bytes])
            for name, error in xattrs.write(tree / path, desired).items():
                gaps[path] = xattrs.describe_error(path, name, error)
    except (zlib.error, msgspec.MsgspecError, RecursionError) as error:
        raise CaptureError("the other node has sent a malformed list of attributes") from error
    for name, (file_type, _) in files.items():
        if file_type in _SPECIAL and not may_have_vanished:
            gaps[os.fsdecode(name)] = f"the special file {'/' + os.fsdecode(name)[-200:]!r}"
    return gaps
