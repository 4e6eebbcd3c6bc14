"""Busy-polls the event loop while a single client sends requests back to back.

Such a client, the apiserver and the datastore each wait most of the time, so their CPUs halt between steps. Waking a
CPU is slow, especially in a virtual machine, and its caches are cold. So a server that expects the next request soon
polls its sockets instead of sleeping, like Linux haltpoll and Go's scheduler, and yields the CPU on each poll. Many
clients, slow clients and slow disks never trigger polling.
"""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path

#: How long to poll after a request.
POLL_WINDOW_SECONDS = 0.002
#: Consecutive requests within the window before polling starts. Independent clients rarely reach this by chance.
MIN_CONSECUTIVE_REQUESTS = 16


def has_cpu_to_spare(cgroups: Path = Path("/sys/fs/cgroup"), proc_cgroup: Path = Path("/proc/self/cgroup")) -> bool:
    """Returns whether polling is affordable: there are several CPUs and no cgroup CPU quota."""
    own_cgroups = (
        {Path(line.split(":", 2)[2][1:]) for line in proc_cgroup.read_text().splitlines()}
        if proc_cgroup.exists()
        else ()
    )
    ancestors = [cgroup for path in own_cgroups for cgroup in (path, *path.parents)]
    quota_files = [
        file
        for cgroup in ancestors
        for file in (cgroups / cgroup / "cpu.max", cgroups / "cpu" / cgroup / "cpu.cfs_quota_us")
    ]
    return len(os.sched_getaffinity(0)) > 1 and not any(
        file.exists() and file.read_text()[:1].isdigit() for file in quota_files
    )


class BusyPoller:
    """The busy-polling state of one server. `monotonic` must be real time, since the loop spins until it advances."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._client = 0
        self._consecutive = 0
        self._poll_until = 0.0
        self._is_polling = False

    def on_request(self, client: object, is_only_request: bool) -> None:
        """Records a request. `is_only_request` means that no other request is in flight."""
        now = self._monotonic()
        self._consecutive = (
            self._consecutive + 1 if is_only_request and id(client) == self._client and now < self._poll_until else 0
        )
        self._client = id(client)
        self._poll_until = now + POLL_WINDOW_SECONDS
        if self._consecutive >= MIN_CONSECUTIVE_REQUESTS and not self._is_polling:
            self._is_polling = True
            loop = asyncio.get_running_loop()
            loop.call_soon(self._poll, loop)

    def _poll(self, loop: asyncio.AbstractEventLoop) -> None:
        self._is_polling = self._consecutive >= MIN_CONSECUTIVE_REQUESTS and self._monotonic() < self._poll_until
        if self._is_polling:
            os.sched_yield()
            loop.call_soon(self._poll, loop)  # a pending callback keeps the loop from sleeping
