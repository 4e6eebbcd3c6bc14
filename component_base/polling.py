"""Keeps the event loop awake while one client asks again as soon as it has its answer.

Such a client, the apiserver and the store each wait most of the time, so their processors halt between any two steps.
To wake one takes long, above all in a virtual machine, and its caches are cold then. So a service that expects the next
request in a moment polls its sockets instead of sleeping, as Linux' haltpoll and Go's scheduler do. It offers the
processor to others at each look. Many clients, slow clients and slow disks never lead to polling.
"""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path

#: A request is expected for so long after the one before it.
SECONDS = 0.002
#: So many requests in a row must have come in time. Independent clients hardly ever do that by chance.
IN_A_ROW = 16


def has_cpu_to_spare(cgroups: Path = Path("/sys/fs/cgroup"), own: Path = Path("/proc/self/cgroup")) -> bool:
    """Not with one processor, nor under a quota (of a container, of systemd): polling would take the work's time."""
    places = {Path(line.split(":", 2)[2][1:]) for line in own.read_text().splitlines()} if own.exists() else ()
    above = [one for place in places for one in (place, *place.parents)]
    files = [file for one in above for file in (cgroups / one / "cpu.max", cgroups / "cpu" / one / "cpu.cfs_quota_us")]
    return len(os.sched_getaffinity(0)) > 1 and not any(one.exists() and one.read_text()[:1].isdigit() for one in files)


class Polling:
    """One for a server. `monotonic` must be real time: the loop is busy until it has passed."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._client = 0
        self._in_a_row = 0
        self._until = 0.0
        self._is_polling = False

    def asked(self, client: object, is_alone: bool) -> None:
        """Notes a request. `is_alone`: no other one waits for its answer."""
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
            loop.call_soon(self._look, loop)  # with a callback to run, the loop only looks at its sockets
