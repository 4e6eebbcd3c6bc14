"""Detects OOM kills of Docker containers, on cgroup v1 only.

Docker learns of them from containerd, which reads the container's cgroup when the kernel reports a kill. If the
container exits immediately, its cgroup may be gone by then, and the kill is never reported. So the cgroup is created
before the container starts, and an eventfd counts the kills.
"""

import contextlib
import os
from pathlib import Path

from component_base.clock import Clock

#: A threshold above all real sizes: the kernel reports it only when the cgroup is removed.
UNREACHABLE_THRESHOLD = 1 << 60
POLL_SECONDS = 0.01
MAX_WAIT_SECONDS = 1.0


class OomWatch:
    def __init__(self, cgroup: Path) -> None:
        """`cgroup` is a directory in the memory hierarchy, created if missing. Raises OSError."""
        self._cgroup = cgroup
        cgroup.mkdir(parents=True, exist_ok=True)
        self._oom_fd = _subscribe(cgroup, "memory.oom_control")
        self._removal_fd = _subscribe(cgroup, "memory.usage_in_bytes", UNREACHABLE_THRESHOLD)

    async def was_killed(self, clock: Clock) -> bool:
        """Returns whether an OOM kill happened. Call it once, after the container exits.

        A notification can also mean that the cgroup was removed, so this waits for the removal.
        """
        count = 0
        removed = False
        deadline = clock.monotonic() + MAX_WAIT_SECONDS
        while True:
            count += _read_count(self._oom_fd)
            if count != 1 or removed or clock.monotonic() > deadline:
                return count > int(removed)
            removed = _read_count(self._removal_fd) > 0
            await clock.sleep(POLL_SECONDS)

    def close(self) -> None:
        os.close(self._oom_fd)
        os.close(self._removal_fd)
        with contextlib.suppress(OSError):  # usually gone, but not if the container never started
            self._cgroup.rmdir()


def _subscribe(cgroup: Path, name: str, *args: int) -> int:
    """Returns an eventfd for a cgroup file: https://docs.kernel.org/admin-guide/cgroup-v1/memory.html#using-eventfd"""
    event_fd = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
    try:
        with (cgroup / name).open("rb") as file:
            (cgroup / "cgroup.event_control").write_text(" ".join(map(str, (event_fd, file.fileno(), *args))))
    except OSError:
        os.close(event_fd)
        raise
    return event_fd


def _read_count(event_fd: int) -> int:
    try:
        return os.eventfd_read(event_fd)
    except BlockingIOError:
        return 0
