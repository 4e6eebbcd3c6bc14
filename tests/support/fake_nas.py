"""A FUSE filesystem that stops responding on request, as a NAS that is switched off."""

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
