"""Checks the filesystems that a host's administrator mounts for `local` and hostPath PersistentVolumes.

Without its filesystem, a mount point is an ordinary directory. Upstream's kubelet lets pods write there, and the next
mount hides what they have written.
"""

import os
from pathlib import Path

from apimachinery import Obj
from component_base import mount_table
from component_base.isolated_io import run_isolated_with_timeout
from component_base.processes import read_text_or_empty
from kubelet.volumes import worker_directories
from kubelet.volumes.disks import VolumeMounter
from kubelet.volumes.local_path_store import is_local_path_volume
from kubelet.volumes.projected_files import VolumeError

FSTAB = Path("/etc/fstab")


async def check_persistent_volume(volume: Obj, uid: str, disks: VolumeMounter) -> None:
    """Checks the path of a PersistentVolume and its filesystems, unless this pod has its own mount of it already.

    `standard` volumes are exempt: the supervisor checks their disk, and knows when its loss has been accepted.
    """
    source = volume["spec"].get("hostPath") or volume["spec"].get("local")
    target = disks.target(uid, volume["metadata"]["name"])
    if source and not is_local_path_volume(volume) and not await disks.is_mounted(str(target)):
        await run_isolated_with_timeout(source["path"], worker_directories.resolve, disks.root, source["path"])
        await run_isolated_with_timeout(source["path"], check_mounted, source["path"])


def check_mounted(path: str) -> None:
    """Raises VolumeError if /etc/fstab lists a filesystem at or above a path that is not mounted. Blocks."""
    os.path.exists(f"{path}/.")  # triggers an automount
    given, real = Path(path), Path(os.path.realpath(path))
    listed = mount_table.fstab_mount_points(read_text_or_empty(FSTAB))
    # Unrelated mount points are not resolved, since an unresponsive one would block.
    required = [
        point for point in listed if point != "/" and (given.is_relative_to(point) or real.is_relative_to(point))
    ]
    if not required:
        return
    table = mount_table.read()
    # A btrfs subvolume that is mounted at its own path looks like a self bind.
    mounted = {*mount_table.storage_mount_points(table), *mount_table.self_bind_mount_points(table)}
    if missing := [point for point in required if os.path.realpath(point) not in mounted]:
        raise VolumeError(
            f"{min(missing)} is in {FSTAB} but is not mounted on this node; mount it, or remove that line"
        )


def is_remounted(source: str, target: str) -> bool:
    """Returns whether the bind mount at `target` is broken while its `source` works again. Blocks.

    That happens when a FUSE daemon has died, or NFS handles are stale, and the administrator has mounted it anew.
    The bare mount point does not count, and is recognized by its type of filesystem.
    """
    if os.path.exists(target) or not os.path.isdir(source):
        return False
    table = mount_table.read()
    return len({mount_table.filesystem_type(os.path.realpath(path), table) for path in (source, target)}) == 1
