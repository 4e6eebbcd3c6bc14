"""Mounts local disks, local directories and NFS exports into the directories of pods. Formats blank disks first."""

import asyncio
import logging
import os
from collections.abc import Sequence
from pathlib import Path

from component_base import mount_table
from component_base.isolated_io import isolated, probe
from component_base.locks import Locks
from component_base.subprocesses import ProcessResult, run_program
from component_base.tasks import run_shielded
from kubelet.volumes.mounts import Mounts, unmount_all
from kubelet.volumes.payload import VolumeError

log = logging.getLogger(__name__)
FOLDER = "kubernetes.io~local-volume"
DEFAULT = "ext4"
#: These stop mkfs from prompting, and ext4 from reserving blocks for root.
_OPTIONS = {"ext3": ("-F", "-m0"), "ext4": ("-F", "-m0"), "xfs": ("-f",)}
#: blkid's exit code for a disk on which it finds nothing.
_BLANK = 2
#: File systems identify themselves in these first bytes of a disk.
_HEAD = 1 << 20
#: fsck's exit code for errors that it could not repair. Smaller ones mean that all is well now.
_BROKEN = 4


class VolumeMounter:
    def __init__(self, root: Path, mounts: Mounts) -> None:
        self._root, self._mounts = root, mounts
        self._locks = Locks()

    async def is_mounted(self, target: str) -> bool:
        """Reads only the mount table, so it also returns if the filesystem is unresponsive."""
        return target in await asyncio.to_thread(self._mounts.mount_points, Path(target))

    def target(self, uid: str, volume: str) -> Path:
        """Returns where a `local` PersistentVolume is mounted for a pod. Backup tools such as Velero look there."""
        return self._root / "pods" / uid / "volumes" / FOLDER / volume

    async def bind(self, uid: str, volume: str, source: str, options: Sequence[str], bidirectional: bool) -> str:
        """Bind-mounts a directory unless that is done, applies `options`, and returns the mount point.

        Raises VolumeError or OSError. Upstream: pkg/volume/local/local.go.
        """
        target = self.target(uid, volume)

        def mount() -> bool:
            if str(target) in self._mounts.mount_points(target):
                return False
            target.mkdir(mode=0o750, parents=True, exist_ok=True)
            self._mounts.bind(source, str(target), bidirectional)
            return True

        is_new = await isolated(uid, mount)
        try:
            if options:  # also for an existing mount: an earlier kubelet may have been killed at this point
                await _run("mount", *_option_args(["remount", "bind", *options]), str(target))
        except VolumeError:
            if is_new:  # no container may get it without its options
                await isolated(uid, unmount_all, self._mounts, target)
            raise
        return str(target)

    async def bring(self, uid: str, volume: str, disk: str, kind: str, options: Sequence[str], read_only: bool) -> str:
        """Mounts a block device for a pod, formatting it if blank, and returns the mount point.

        An empty `fs_type` means ext4. Raises VolumeError, or OSError if the device is unreadable.
        """
        kind = kind or DEFAULT
        if not kind.isalnum():
            raise VolumeError(f"{kind!r} is not a valid filesystem type")
        target = self.target(uid, volume)
        number = (await probe(disk, os.stat, disk)).st_rdev
        async with self._locks.of(number):
            if await self.is_mounted(str(target)):
                return str(target)
            if not mount_table.has_disk(number, await asyncio.to_thread(mount_table.read)):
                # Shielded from pod deletion: a partially formatted disk would be unusable.
                await run_shielded(self._check(disk, kind, read_only or "ro" in options))
            await asyncio.to_thread(target.mkdir, mode=0o750, parents=True, exist_ok=True)
            await _run("mount", "-t", kind, *_option_args(options), disk, str(target))
        return str(target)

    async def share(self, uid: str, volume: str, source: str, options: Sequence[str]) -> str:
        """Mounts the NFS export `source` (server:path) for a pod, and returns the mount point. Raises VolumeError."""
        target = self._root / "pods" / uid / "volumes/kubernetes.io~nfs" / volume
        async with self._locks.of(target):  # several of the pod's volumes may have the same claim
            if not await self.is_mounted(str(target)):
                await asyncio.to_thread(target.mkdir, mode=0o750, parents=True, exist_ok=True)
                # Run mount.nfs directly: as a child of mount(8), it would survive the kill when the pod is deleted.
                await _run("mount.nfs", source, str(target), *_option_args(options))
        return str(target)

    async def _check(self, disk: str, kind: str, read_only: bool) -> None:
        """Formats a blank disk, or runs fsck on a formatted one. The disk must not be mounted."""
        if (await _start("blkid", "-p", "-s", "TYPE", "-s", "PTTYPE", disk)).code == _BLANK:
            if read_only:
                raise VolumeError(f"disk {disk} is blank, and cannot be formatted for a read-only mount")
            await isolated(disk, _read_head, disk)  # blkid also reports an unreadable disk as blank
            log.info("formatting the blank disk %s as %s", disk, kind)
            await _run(f"mkfs.{kind}", *_OPTIONS.get(kind, ()), disk)
        elif not read_only and (ended := await _start("fsck", "-a", disk)).code & _BROKEN:
            raise VolumeError(f"disk {disk} has errors that fsck cannot correct: {_output_text(ended)}")


def _read_head(disk: str) -> None:
    with open(disk, "rb") as file:
        file.read(_HEAD)


async def resize_filesystem(disk: str, mounted: str) -> None:
    """Expands a mounted filesystem to the size of its device. Raises VolumeError."""
    kind = (await _run("blkid", "-p", "-s", "TYPE", "-o", "value", disk)).output.decode().strip()
    match kind:
        case "ext2" | "ext3" | "ext4":
            await _run("resize2fs", disk)
        case "xfs":
            await _run("xfs_growfs", "-d", mounted)
        case "btrfs":
            await _run("btrfs", "filesystem", "resize", "max", mounted)
        case _:
            raise VolumeError(f"resize of format {kind} is not supported for disk {disk}")


def _option_args(options: Sequence[str]) -> list[str]:
    return ["-o", ",".join(options)] if options else []


async def _start(*command: str) -> ProcessResult:
    try:
        return await run_program(command)
    except OSError as error:
        raise VolumeError(f"cannot run {command[0]}: {error.strerror}") from error


async def _run(*command: str) -> ProcessResult:
    ended = await _start(*command)
    if ended.code:
        raise VolumeError(f"{' '.join(command)} failed ({ended.code}): {_output_text(ended)}")
    return ended


def _output_text(ended: ProcessResult) -> str:
    return (ended.errors or ended.output).decode(errors="replace").strip()
