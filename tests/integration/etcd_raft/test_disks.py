"""Disks that really fail: the kernel returns EIO under a file system that was healthy a moment before.

The disk is a loop device over memory that can be sealed: after that, the kernel rejects every write to it, as with a
dying disk. Its contents can still be read, and are copied to a new disk.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import subprocess
from pathlib import Path

import pytest

from tests.integration.etcd_raft.processes import MemberProcess, Writers, contents
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0, reason="mounts a file system"),
    pytest.mark.skipif(not hasattr(os, "memfd_create"), reason="conda-forge's Python makes no files in memory"),
    pytest.mark.timeout(300),
]

DISK_BYTES = 96 << 20
F_ADD_SEALS, F_SEAL_WRITE = 1033, 8


class LoopDisk:
    """An ext4 file system on a loop device, mounted at `directory`."""

    def __init__(self, directory: Path, content: LoopDisk | None = None) -> None:
        self.directory = directory
        self._memory = os.memfd_create("disk", os.MFD_ALLOW_SEALING)
        os.truncate(self._memory, DISK_BYTES)
        path = f"/proc/{os.getpid()}/fd/{self._memory}"
        if content is None:
            subprocess.run(["mkfs.ext4", "-q", path], check=True)
        else:
            self._copy(content._memory)
            repaired = subprocess.run(["e2fsck", "-fy", path], capture_output=True, check=False)
            assert repaired.returncode in (0, 1), repaired.stdout
        result = subprocess.run(["losetup", "--find", "--show", path], capture_output=True, text=True, check=False)
        if result.returncode:
            os.close(self._memory)
            pytest.skip(f"this host has no loop devices: {result.stderr.strip()}")
        self._device = result.stdout.strip()
        subprocess.run(["mount", self._device, str(directory)], check=True)

    def _copy(self, source: int) -> None:
        """Skips blocks of zeros."""
        for start in range(0, DISK_BYTES, 1 << 20):
            block = os.pread(source, 1 << 20, start)
            if block.count(0) < len(block):
                os.pwrite(self._memory, block, start)

    def fail(self) -> None:
        """After this, no write reaches the disk."""
        fcntl.fcntl(self._memory, F_ADD_SEALS, F_SEAL_WRITE)

    def replaced(self) -> LoopDisk:
        """Replaces the disk by a new one with everything that had reached the old one."""
        self._unmount()
        new = LoopDisk(self.directory, content=self)
        os.close(self._memory)
        return new

    def _unmount(self) -> None:
        subprocess.run(["umount", str(self.directory)], check=True)
        subprocess.run(["losetup", "--detach", self._device], check=True)

    def close(self) -> None:
        self._unmount()
        os.close(self._memory)


async def test_eio_exits_without_data_loss(tmp_path: Path) -> None:
    directory = tmp_path / "disk"
    directory.mkdir()
    disk = LoopDisk(directory)
    member = MemberProcess.make("one", tmp_path, None, f"--data-dir={directory / 'data'}")
    try:
        member.start()
        await member.ready()
        writers, stop = Writers(member), asyncio.Event()
        writing = asyncio.ensure_future(writers.write(4, stop))
        await until(lambda: len(writers.acknowledged) > 200, "writes are acknowledged")
        disk.fail()
        code = await asyncio.to_thread(member.ended)
        stop.set()
        await writing
        assert code == 1
        assert "cannot write the log, and what reached the disk is unknown now: Input/output error" in member.log
        disk = disk.replaced()
        member.start()
        await member.ready()
        stored = await contents(member)
        assert {key: stored.get(key) for key in writers.acknowledged} == writers.acknowledged
    finally:
        member.end()
        disk.close()
