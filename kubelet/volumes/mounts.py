"""Mount operations, block device links and symlink-safe subPaths for pod volumes.

A subPath is opened one component at a time, never through a symlink, and the descriptor is bind-mounted. So a container
that replaces a directory with a symlink cannot redirect the mount.
"""

import contextlib
import errno
import os
import stat
from pathlib import Path
from typing import Protocol

from component_base import mount_table
from component_base.mounting import MS_BIND, MS_PRIVATE, MS_REC, MS_SHARED, MS_SLAVE, mount
from component_base.mounting import unmount as unmount
from component_base.safe_paths import open_beneath
from kubelet.volumes.projected_files import VolumeError

VOLUME_DEVICES_DIR = "volumeDevices"
SUBPATHS = "volume-subpaths"


class MountOperations(Protocol):
    """The mount interface, implemented by this module and by a fake for unprivileged tests."""

    def bind(self, source: str, target: str, bidirectional: bool = False) -> None: ...
    def unmount(self, target: str) -> None: ...
    def mount_points(self, below: Path) -> list[str]: ...


def bind(source: str, target: str, bidirectional: bool = False) -> None:
    """Bind-mounts a tree. Unless `bidirectional`, later mounts and unmounts at `target` do not reach `source`."""
    mount(source, target, "", MS_BIND | MS_REC)
    if not bidirectional:
        mount("none", target, "", MS_SLAVE | MS_REC)
        mount("none", target, "", MS_SHARED | MS_REC)  # they still reach containers


def mount_tmpfs(target: str, size: int | None = None) -> None:
    """Mounts a tmpfs. Since Linux 6.4, it is never swapped out."""
    limit = f"size={size}" if size else ""
    try:
        mount("tmpfs", target, "tmpfs", 0, f"{limit},noswap".lstrip(","))
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        mount("tmpfs", target, "tmpfs", 0, limit)


def mount_hugetlbfs(target: str, page_size: int, size: int | None = None) -> None:
    """Mounts a hugetlbfs. Sizes are in bytes."""
    mount("nodev", target, "hugetlbfs", 0, f"pagesize={page_size}" + (f",size={size}" if size else ""))


def mount_points(below: Path) -> list[str]:
    """Returns the mount points at and below a path, deepest first.

    Resolves symlinks, as the kernel lists real paths: a missed mount would be emptied along with the pod's directory.
    """
    real = os.path.join(os.path.realpath(below.parent), below.name)
    points = mount_table.mount_points_under(real, mount_table.read(), include_self=True)
    return [f"{below}{point.removeprefix(real)}" for point in reversed(points)]


def unmount_all(mounts: MountOperations, below: Path) -> None:
    """Detaches everything at and below a path. Raises OSError if a mount remains."""
    points = mounts.mount_points(below)
    for point in points:
        if any(other.startswith(f"{point}/") for other in points):
            # Unmounting inside a bind mount of a shared tree would also unmount the original: mount_namespaces(7).
            with contextlib.suppress(FileNotFoundError):  # another mount covers it
                mount("none", point, "", MS_PRIVATE | MS_REC)
    for point in points:
        mounts.unmount(point)
    if mounts.mount_points(below):
        raise OSError(f"something is still mounted below {below}")


def open_subpath(root: Path, relative: str, create_mode: int | None) -> int:
    """Opens the subPath `relative` in the volume at `root` without following symlinks, and returns an O_PATH file
    descriptor.

    If `create_mode` is given, missing directories are created with that mode. Raises VolumeError for an unsafe path.
    """
    parts = [p for p in relative.split("/") if p not in ("", ".")]
    if ".." in parts:
        raise VolumeError(f'subPath "{relative}" must not contain ".."')
    try:
        return open_beneath(root, parts, mkdir_mode=create_mode)
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise VolumeError(f'subPath "{relative}" leads through a symbolic link') from error
        raise


def read_file(root: Path, relative: str, limit: int) -> bytes | None:
    """Reads a file from a container-writable volume; None if it does not exist.

    Raises VolumeError for symlinks, pipes and files over `limit` bytes.
    """
    try:
        fd = open_subpath(root, relative, None)
    except FileNotFoundError:
        return None
    try:
        if not stat.S_ISREG(os.fstat(fd).st_mode):
            raise VolumeError(f'"{relative}" is not a file')
        with open(f"/proc/self/fd/{fd}", "rb") as file:
            content = file.read(limit + 1)
    finally:
        os.close(fd)
    if len(content) > limit:
        raise VolumeError(f'"{relative}" has more than {limit} bytes')
    return content


def bind_subpath(
    root: Path, relative: str, target: Path, bidirectional: bool = False, follows_links: bool = True
) -> None:
    """Bind-mounts root/relative at `target`, and creates both if needed. Idempotent."""
    mode = stat.S_IMODE(os.stat(root).st_mode) if root.is_dir() else 0o755
    if follows_links:
        # Atomic volumes consist of symlinks: follows those that stay inside the volume before the safe walk.
        resolved = os.path.realpath(root / relative)
        base = os.path.realpath(root)
        if resolved != base and not resolved.startswith(base + os.sep):
            raise VolumeError(f'subPath "{relative}" is outside of its volume')
        if os.path.exists(resolved):
            relative = os.path.relpath(resolved, base)
    descriptor = open_subpath(root, relative, mode)
    try:
        ensure_bound(f"/proc/self/fd/{descriptor}", target, bidirectional)
    finally:
        os.close(descriptor)


def ensure_bound(source: str, target: Path, bidirectional: bool) -> None:
    """Bind-mounts a file or directory at `target`, which it creates, in place of whatever else is mounted there."""
    source_stat = os.stat(source)
    if not os.path.exists(target) and mount_points(target):  # its filesystem has died, and `source` is a new mount
        unmount(str(target))
    if target.exists():
        if os.path.samestat(target.stat(), source_stat):
            return
        if str(target) in mount_points(target):
            unmount(str(target))
        # It may have been made for a file, and now there is a directory: a ConfigMap may have lost the key.
        if target.is_dir():
            target.rmdir()
        else:
            target.unlink()
    target.parent.mkdir(parents=True, exist_ok=True)
    if stat.S_ISDIR(source_stat.st_mode):
        target.mkdir(exist_ok=True)
    else:
        target.touch()
    bind(source, str(target), bidirectional)


def link_block_device(root: Path, uid: str, plugin: str, volume: str, device: str) -> None:
    """Creates symlinks to a block device where tools expect it: in the pod's and the volume plugin's directories.

    `plugin` is a name such as `kubernetes.io/local-volume`. Upstream uses a mount, but a symlink needs no recovery
    after a crash. Raises OSError.
    """
    name = plugin.partition(":")[0].replace("/", "~")
    for link in (root / "pods" / uid / VOLUME_DEVICES_DIR / name / volume, _global_map_path(root, name, volume) / uid):
        if not link.is_symlink() or os.readlink(link) != device:
            link.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
            link.unlink(missing_ok=True)
            link.symlink_to(device)


def unlink_block_devices(root: Path, uid: str) -> None:
    """Removes the symlinks to a pod's block devices from the volume plugins' directories.

    Call it before the pod's directory is deleted, since the links are found through it.
    """
    for link in (root / "pods" / uid / VOLUME_DEVICES_DIR).glob("*/*"):
        directory = _global_map_path(root, link.parent.name, link.name)
        (directory / uid).unlink(missing_ok=True)
        with contextlib.suppress(OSError):  # other pods use the volume, or a device of this plugin
            directory.rmdir()
            directory.parent.rmdir()


def _global_map_path(root: Path, plugin: str, volume: str) -> Path:
    if plugin == "kubernetes.io~csi":
        return root / "plugins/kubernetes.io/csi" / VOLUME_DEVICES_DIR / volume / "dev"
    return root / "plugins" / plugin / VOLUME_DEVICES_DIR / volume
