"""Mounts local disks, local directories and NFS exports into the directories of pods. Formats blank disks first."""

import asyncio
import logging
import os
from collections.abc import Sequence
from pathlib import Path

from component_base import mount_table
from component_base.async_subprocesses import ProcessResult, run_subprocess
from component_base.isolated_io import run_isolated, run_isolated_with_timeout
from component_base.locks import KeyedLocks
from component_base.tasks import run_shielded
from kubelet.volumes import worker_directories
from kubelet.volumes.mounts import MountOperations, unmount_all
from kubelet.volumes.projected_files import VolumeError

log = logging.getLogger(__name__)
PLUGIN_DIR = "kubernetes.io~local-volume"
DEFAULT_FS_TYPE = "ext4"
#: These stop mkfs from prompting, and ext4 from reserving blocks for root.
_MKFS_OPTIONS = {"ext3": ("-F", "-m0"), "ext4": ("-F", "-m0"), "xfs": ("-f",)}
#: blkid's exit code for a disk on which it finds nothing.
_BLKID_NOT_FOUND = 2
#: File systems identify themselves in these first bytes of a disk.
_SIGNATURE_BYTES = 1 << 20
#: fsck's exit code for errors that it could not repair. Smaller ones mean that all is well now.
_FSCK_ERRORS_UNCORRECTED = 4


class VolumeMounter:
    def __init__(self, root: Path, mounts: MountOperations) -> None:
        self.root = root
        self._mounts = mounts
        self._locks = KeyedLocks()

    async def is_mounted(self, target: str) -> bool:
        """Returns whether `target` is a mount point.

        Reads only the mount table, so an unresponsive filesystem cannot block the call.
        """
        return target in await asyncio.to_thread(self._mounts.mount_points, Path(target))

    def target(self, uid: str, volume: str) -> Path:
        """Returns where a `local` PersistentVolume is mounted for a pod. Backup tools such as Velero look there."""
        return self.root / "pods" / uid / "volumes" / PLUGIN_DIR / volume

    async def bind(self, uid: str, volume: str, source: str, options: Sequence[str], bidirectional: bool) -> str:
        """Bind-mounts the host directory `source` as a pod's local volume with the mount `options`, and returns the
        mount point.

        An existing mount is reused. Raises VolumeError or OSError. Upstream: pkg/volume/local/local.go.
        """
        target = self.target(uid, volume)

        def mount() -> bool:
            if str(target) in self._mounts.mount_points(target):
                return False
            target.mkdir(mode=0o750, parents=True, exist_ok=True)
            with worker_directories.pinned(self.root, source) as pinned:
                self._mounts.bind(pinned, str(target), bidirectional)
            return True

        is_new = await run_isolated(uid, mount)
        try:
            if options:  # also for an existing mount: an earlier kubelet may have been killed at this point
                await _run("mount", *_option_args(["remount", "bind", *options]), str(target))
        except VolumeError:
            if is_new:  # no container may get it without its options
                await run_isolated(uid, unmount_all, self._mounts, target)
            raise
        return str(target)

    async def format_and_mount(
        self, uid: str, volume: str, disk: str, fs_type: str, options: Sequence[str], read_only: bool
    ) -> str:
        """Mounts a block device for a pod, formatting it if blank, and returns the mount point.

        An empty `fs_type` means ext4. Raises VolumeError, or OSError if the device is unreadable.
        """
        fs_type = fs_type or DEFAULT_FS_TYPE
        if not fs_type.isalnum():
            raise VolumeError(f"{fs_type!r} is not a valid filesystem type")
        target = self.target(uid, volume)
        device_number = (await run_isolated_with_timeout(disk, os.stat, disk)).st_rdev
        async with self._locks.for_key(device_number):
            if await self.is_mounted(str(target)):
                return str(target)
            if not mount_table.is_device_mounted(device_number, await asyncio.to_thread(mount_table.read)):
                # Shielded from pod deletion: a partially formatted disk would be unusable.
                await run_shielded(self._format_or_fsck(disk, fs_type, read_only or "ro" in options))
            await asyncio.to_thread(target.mkdir, mode=0o750, parents=True, exist_ok=True)
            await _run("mount", "-t", fs_type, *_option_args(options), disk, str(target))
        return str(target)

    async def mount_nfs(self, uid: str, volume: str, source: str, options: Sequence[str]) -> str:
        """Mounts the NFS export `source` (server:path) for a pod, and returns the mount point. Raises VolumeError."""
        target = self.root / "pods" / uid / "volumes/kubernetes.io~nfs" / volume
        async with self._locks.for_key(target):  # several of the pod's volumes may have the same claim
            if not await self.is_mounted(str(target)):
                await asyncio.to_thread(target.mkdir, mode=0o750, parents=True, exist_ok=True)
                # Run mount.nfs directly: as a child of mount(8), it would survive the kill when the pod is deleted.
                await _run("mount.nfs", source, str(target), *_option_args(options))
        return str(target)

    async def _format_or_fsck(self, disk: str, fs_type: str, read_only: bool) -> None:
        """Formats a blank disk, or runs fsck on a formatted one. The disk must not be mounted."""
        if (await _run_unchecked("blkid", "-p", "-s", "TYPE", "-s", "PTTYPE", disk)).code == _BLKID_NOT_FOUND:
            if read_only:
                raise VolumeError(f"disk {disk} is blank, and cannot be formatted for a read-only mount")
            await run_isolated(disk, _read_head, disk)  # blkid also reports an unreadable disk as blank
            log.info("formatting the blank disk %s as %s", disk, fs_type)
            await _run(f"mkfs.{fs_type}", *_MKFS_OPTIONS.get(fs_type, ()), disk)
        elif not read_only and (result := await _run_unchecked("fsck", "-a", disk)).code & _FSCK_ERRORS_UNCORRECTED:
            raise VolumeError(f"disk {disk} has errors that fsck cannot correct: {_output_text(result)}")


def _read_head(disk: str) -> None:
    with open(disk, "rb") as file:
        file.read(_SIGNATURE_BYTES)


async def resize_filesystem(disk: str, mount_point: str) -> None:
    """Expands a mounted filesystem to the size of its device. Raises VolumeError."""
    fs_type = (await _run("blkid", "-p", "-s", "TYPE", "-o", "value", disk)).stdout.decode().strip()
    match fs_type:
        case "ext2" | "ext3" | "ext4":
            await _run("resize2fs", disk)
        case "xfs":
            await _run("xfs_growfs", "-d", mount_point)
        case "btrfs":
            await _run("btrfs", "filesystem", "resize", "max", mount_point)
        case _:
            raise VolumeError(f"resize of format {fs_type} is not supported for disk {disk}")


def _option_args(options: Sequence[str]) -> list[str]:
    return ["-o", ",".join(options)] if options else []


async def _run_unchecked(*command: str) -> ProcessResult:
    try:
        return await run_subprocess(command)
    except OSError as error:
        raise VolumeError(f"cannot run {command[0]}: {error.strerror}") from error


async def _run(*command: str) -> ProcessResult:
    result = await _run_unchecked(*command)
    if result.code:
        raise VolumeError(f"{' '.join(command)} failed ({result.code}): {_output_text(result)}")
    return result


def _output_text(result: ProcessResult) -> str:
    return (result.stderr or result.stdout).decode(errors="replace").strip()
