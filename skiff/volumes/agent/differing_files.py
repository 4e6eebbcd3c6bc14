"""Keeps a replica's version of the files that differ from their source although no change was seen.

Nothing says which node has the damaged one, so the update must not destroy what may be the only good one.
"""

import hashlib
import os
import re
from collections.abc import Iterable
from contextlib import closing, suppress
from pathlib import Path

from component_base import sparse_files
from component_base.durability import atomic_write, make_directories, rename
from component_base.safe_paths import TreeCursor, open_regular
from kubelet.volumes.volume_copies import VolumeCopies
from skiff.backup.capture.scan import BLOCK_BYTES
from skiff.volumes.agent.delta_messages import MAX_DIFFERING_FILES


def keep(copies: VolumeCopies, replica: Path, paths: Iterable[bytes], max_bytes: int) -> int:
    """Copies files to `copies.differed`, which keeps the first version of each. Returns how many of them it has.

    Leaves out those that are unreadable or do not fit. The paths come from another node. Needs the transfer lock.
    """
    names = {_flat_name(path): os.fsdecode(path) for path in paths}
    present = {path.name for path in copies.differed.glob("*")}
    with closing(TreeCursor(replica)) as tree:
        for name, path in names.items():
            if name in present or len(present) >= MAX_DIFFERING_FILES:
                continue
            with suppress(OSError), open_regular(tree.locate(path), os.O_RDONLY) as source:
                if (size := os.fstat(source).st_blocks * BLOCK_BYTES) <= max_bytes:
                    max_bytes -= size
                    _copy(source, copies, name)
                    present.add(name)
    return len(present.intersection(names))


def _copy(source: int, copies: VolumeCopies, name: str) -> None:
    """A hard link would not do: if the transfer fails, a failover could let pods write to it."""
    size = os.fstat(source).st_size
    with atomic_write(copies.work / name, 0o600) as file:
        file.truncate(size)
        sparse_files.copy(source, file.fileno(), 0, size)
    make_directories(copies.differed, 0o700)
    rename(copies.work / name, copies.differed / name)


def _flat_name(path: bytes) -> str:
    readable = re.sub(rb"[^\w.-]", b"_", path[-150:]).decode()
    return f"{hashlib.sha256(path).hexdigest()[:12]}-{readable}"
