"""FUSE filesystems of home servers: a NAS that stops responding on request, and a pool of disks."""

import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from component_base import mounting
from tests.support.waiting import eventually


@contextmanager
def fake_nas(files: Path, mount_point: Path) -> Iterator[Callable[[bool], None]]:
    """Serves `files` at `mount_point` without caching. Yields a function that pauses (True) or resumes the server."""
    for directory in (files, mount_point):
        directory.mkdir(parents=True, exist_ok=True)
    with subprocess.Popen(["bindfs", "-f", "-o", "attr_timeout=0,entry_timeout=0", files, mount_point]) as server:
        try:
            eventually(mount_point.is_mount)
            yield lambda paused: server.send_signal(signal.SIGSTOP if paused else signal.SIGCONT)
        finally:
            server.kill()
            mounting.unmount(str(mount_point))


@contextmanager
def mergerfs(disks: Path, mount_point: Path) -> Iterator[None]:
    """Pools two new directories in `disks` at `mount_point`, with the page cache that SQLite needs for mmap(2)."""
    for directory in (disks / "1", disks / "2", mount_point):
        directory.mkdir(parents=True, exist_ok=True)
    options = "allow_other,use_ino,cache.files=partial,dropcacheonclose=true,category.create=mfs,minfreespace=1M"
    with subprocess.Popen(["mergerfs", "-f", "-o", options, f"{disks}/1:{disks}/2", mount_point]) as server:
        try:
            eventually(mount_point.is_mount)
            yield
        finally:
            server.kill()
            mounting.unmount(str(mount_point))
