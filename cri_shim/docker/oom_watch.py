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
NEVER = 1 << 60
STEP_SECONDS = 0.01
MAX_WAIT_SECONDS = 1.0


class OomWatch:
    def __init__(self, cgroup: Path) -> None:
        """`cgroup` is a directory in the memory hierarchy, created if missing. Raises OSError."""
        self._cgroup = cgroup
        cgroup.mkdir(parents=True, exist_ok=True)
        self._kills = _subscribe(cgroup, "memory.oom_control")
        self._removal = _subscribe(cgroup, "memory.usage_in_bytes", NEVER)

    async def killed(self, clock: Clock) -> bool:
        """Returns whether an OOM kill happened. Call it once, after the container exits.

        A notification can also mean that the cgroup was removed, so this waits for the removal.
        """
        count, removed, end = 0, False, clock.monotonic() + MAX_WAIT_SECONDS
        while True:
            count += _take(self._kills)
            if count != 1 or removed or clock.monotonic() > end:
                return count > int(removed)
            removed = _take(self._removal) > 0
            await clock.sleep(STEP_SECONDS)

    def close(self) -> None:
        os.close(self._kills)
        os.close(self._removal)
        with contextlib.suppress(OSError):  # usually gone, but not if the container never started
            self._cgroup.rmdir()


def _subscribe(cgroup: Path, name: str, *more: int) -> int:
    """Returns an eventfd for a cgroup file: https://docs.kernel.org/admin-guide/cgroup-v1/memory.html#using-eventfd"""
    notified = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
    try:
        with (cgroup / name).open("rb") as file:
            (cgroup / "cgroup.event_control").write_text(" ".join(map(str, (notified, file.fileno(), *more))))
    except OSError:
        os.close(notified)
        raise
    return notified


def _take(notified: int) -> int:
    try:
        return os.eventfd_read(notified)
    except BlockingIOError:
        return 0
