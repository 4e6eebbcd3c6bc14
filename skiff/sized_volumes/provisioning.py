"""Creates the volumes of new PVCs: empty, or from a snapshot or another volume. Blocks, and raises OSError."""

import os
from contextlib import ExitStack
from pathlib import Path

from component_base.safe_paths import walk_tree
from kubelet.volumes.local_path_store import pod_mount_points
from kubelet.volumes.volume_copies import VolumeCopies
from skiff.sized_volumes.pool import Draft, Pool


def create_volume(pool: Pool, kubelet_root: Path, name: str, capacity: int, snapshot: str, source: str) -> int:
    """Creates a volume unless it exists, and returns its capacity. It appears only when it is complete."""
    if os.path.lexists(VolumeCopies(pool.store, name).live):
        return pool.expand(name, capacity)
    with ExitStack() as stack:
        image = None
        if snapshot:
            if (found := pool.find_snapshot(snapshot)) is None:
                raise OSError(f"{snapshot} is not in the pool")
            image = found.path
        elif source and pool.image(source):
            [image], _ = stack.enter_context(pool.frozen_images([source], may_purge=True))
        draft = stack.enter_context(pool.draft(capacity, image))
        if source and image is None:
            _copy_unused(pool.store.directory / source, draft, kubelet_root)
        pool.install(draft, name)
    return capacity


def _copy_unused(source: Path, draft: Draft, kubelet_root: Path) -> None:
    """Copies a directory, which has no snapshots, and fails if that may have changed meanwhile."""
    in_use = OSError("its source is a `standard` volume that is in use; stop the pods of that PVC")
    before = _digest(source)
    if pod_mount_points(source.name, kubelet_root):
        raise in_use
    draft.copy_from(source)
    if pod_mount_points(source.name, kubelet_root) or _digest(source) != before:
        raise in_use


def _digest(directory: Path) -> int:
    entries = (os.stat(name, dir_fd=parent, follow_symlinks=False) for parent, name in walk_tree(directory))
    return sum(hash((info.st_ino, info.st_ctime_ns)) for info in entries)
