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
SECONDS = 0.002
#: Consecutive requests within the window before polling starts. Independent clients rarely reach this by chance.
IN_A_ROW = 16


def has_cpu_to_spare(cgroups: Path = Path("/sys/fs/cgroup"), own: Path = Path("/proc/self/cgroup")) -> bool:
    """Returns whether polling is affordable: there are several CPUs and no cgroup CPU quota."""
    places = {Path(line.split(":", 2)[2][1:]) for line in own.read_text().splitlines()} if own.exists() else ()
    above = [one for place in places for one in (place, *place.parents)]
    files = [file for one in above for file in (cgroups / one / "cpu.max", cgroups / "cpu" / one / "cpu.cfs_quota_us")]
    return len(os.sched_getaffinity(0)) > 1 and not any(one.exists() and one.read_text()[:1].isdigit() for one in files)


class Polling:
    """The busy-polling state of one server. `monotonic` must be real time, since the loop spins until it advances."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._client = 0
        self._in_a_row = 0
        self._until = 0.0
        self._is_polling = False

    def asked(self, client: object, is_alone: bool) -> None:
        """Records a request. `is_only_request` means that no other request is in flight."""
        now = self._monotonic()
        self._in_a_row = self._in_a_row + 1 if is_alone and id(client) == self._client and now < self._until else 0
        self._client, self._until = id(client), now + SECONDS
        if self._in_a_row >= IN_A_ROW and not self._is_polling:
            self._is_polling = True
            loop = asyncio.get_running_loop()
            loop.call_soon(self._look, loop)

    def _look(self, loop: asyncio.AbstractEventLoop) -> None:
        self._is_polling = self._in_a_row >= IN_A_ROW and self._monotonic() < self._until
        if self._is_polling:
            os.sched_yield()
            loop.call_soon(self._look, loop)  # a pending callback keeps the loop from sleeping
