"""Repairs blobs and unpacked layers in containerd's root directory.

containerd trusts whatever its database lists, and cannot delete a layer that a container or another image uses. So the
damaged files are replaced where they are. Containers see the repaired files from their next start on.
"""

import filecmp
import hashlib
import os
import shutil
import stat
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO

from component_base.rpc import Code, RpcError
from component_base.tasks import to_thread_shielded
from skiff_pb.containerd import containerd_pb2 as pb


def _option(mounts: Sequence[pb.Mount], name: str) -> str:
    return dict(option.partition("=")[::2] for option in mounts[0].options).get(name, "")


def snapshot_upper_directory(mounts: Sequence[pb.Mount]) -> Path:
    """Returns the writable directory of an active snapshot."""
    return Path(_option(mounts, "upperdir") or mounts[0].source)


def parent_directory(mounts: Sequence[pb.Mount]) -> Path | None:
    """Returns the directory of an active snapshot's parent; None unless the snapshotter is overlayfs."""
    lower = _option(mounts, "lowerdir").partition(":")[0]
    return Path(lower) if lower else None


def repair_layer(layer: Path, fresh: Path) -> int:
    """Repairs the unpacked image layer in `layer` by moving in each missing or differing file from the intact copy in
    `fresh`.

    Returns the number of repaired files. Never follows symlinks, which an image could point at host files. Does
    blocking I/O.
    """
    repaired = 0
    pending = [(layer, fresh)]
    while pending:
        target_directory, source_directory = pending.pop()
        for name in os.listdir(source_directory):
            target = target_directory / name
            source = source_directory / name
            file_type = stat.S_IFMT(source.lstat().st_mode)
            same_type = os.path.lexists(target) and stat.S_IFMT(target.lstat().st_mode) == file_type
            if same_type and file_type == stat.S_IFDIR:
                pending.append((target, source))
            elif not same_type or not _same_content(target, source, file_type):
                source.replace(target)
                repaired += 1
    return repaired


def _same_content(first: Path, second: Path, file_type: int) -> bool:
    if file_type == stat.S_IFLNK:
        return first.readlink() == second.readlink()
    return file_type != stat.S_IFREG or filecmp.cmp(first, second, shallow=False)


def is_blob_intact(blob: Path) -> bool:
    """Returns whether the file blobs/ALGORITHM/HEX has the digest that its path names. Blocks."""
    try:
        with blob.open("rb") as file:
            return hashlib.file_digest(file, blob.parent.name).hexdigest() == blob.name
    except OSError:
        return False


async def replace_blob(blob: Path, chunks: AsyncIterator[bytes], size: int) -> None:
    """Rewrites a damaged blob. Raises RpcError if the new content does not have its digest and size."""
    hasher = hashlib.new(blob.parent.name)
    with TemporaryFile(dir=blob.parent) as received:
        async for chunk in chunks:
            hasher.update(chunk)
            received.write(chunk)
            if received.tell() > size:
                break
        if hasher.hexdigest() != blob.name:
            raise RpcError(Code.FAILED_PRECONDITION, f"unexpected digest {hasher.hexdigest()}, expected {blob.name}")
        await to_thread_shielded(_overwrite, blob, received)


def _overwrite(blob: Path, content: IO[bytes]) -> None:
    content.seek(0)
    with blob.open("wb") as file:
        shutil.copyfileobj(content, file)
