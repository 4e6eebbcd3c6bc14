"""What the supervisor does besides: it looks for masters that have moved, keeps the address of a host that has no
network, and runs commands now and then to renew certificates, make backups and complete a start after a boot.

Each command runs in a process of its own, so that its modules do not stay in the supervisor's memory.
"""

import asyncio
import logging
import sys
from collections.abc import Coroutine
from functools import partial

from component_base.clock import Clock
from component_base.privileges import set_oom_score_adj
from component_base.tasks import clock_changed, first_of
from skiff.cluster.config import schedule
from skiff.cluster.config.settings import ClusterSettings, Layout
from skiff.cluster.host import fallback_address
from skiff.cluster.supervisor.control_plane_discovery import Lookout

log = logging.getLogger(__name__)

DAY_SECONDS = 86_400.0
#: The longest sleep before the wall clock is read again: it may have been set, and the host may have slept.
LOOK_SECONDS = 3_600.0
RETRY_SECONDS = 30.0


def all_of(wanted: ClusterSettings, layout: Layout, clock: Clock, finish: bool) -> list[Coroutine[None, None, None]]:
    """The supervisor's errands; with `finish`, also the last steps of `skiff up`, which follow a supervisor's start."""
    is_worker = wanted.role == "worker"
    found = [
        renew_each_day(layout, clock),
        Lookout(wanted, layout, clock).run(),
        fallback_address.keep(wanted.node_ips, clock, partial(finish_start, layout, clock) if is_worker else None),
    ]
    if finish:
        found.append(finish_start(layout, clock))
    if wanted.backups is not None:
        found.append(back_up(wanted.backups, layout, clock))
    return found


async def renew_each_day(layout: Layout, clock: Clock) -> None:
    """Counts the days by the wall clock, since certificates expire by it."""
    looked = clock.now()
    while True:
        await first_of(clock.sleep(LOOK_SECONDS), clock_changed(clock))
        if abs(clock.now() - looked) >= DAY_SECONDS:
            looked = clock.now()
            await _run(layout, "certs", "renew", "--due")


async def finish_start(layout: Layout, clock: Clock) -> None:
    """Repeats `skiff up` until it succeeds, since other masters may start later than this one."""
    while not await _run(layout, "up", "--no-kubeconfig", "--no-wait"):
        await clock.sleep(RETRY_SECONDS)


async def back_up(wanted: schedule.Backups, layout: Layout, clock: Clock) -> None:
    """Makes backups for ever. After a failure it tries again after a tenth of the time between two backups."""
    tried = float("-inf")
    while True:
        now, since = clock.now(), clock.monotonic() - tried
        left = max(schedule.next_time(wanted, now) - now, wanted.every_seconds / 10 - since)
        if left <= 0:
            tried = clock.monotonic()
            await _run(layout, "backup", "--scheduled")
        else:
            await clock.sleep(min(LOOK_SECONDS, left))


async def _run(layout: Layout, *words: str) -> bool:
    """Whether the command succeeded. What it prints is in the supervisor's log."""
    command = (sys.executable, "-m", "skiff", *words, f"--state-dir={layout.state}")
    try:
        child = await asyncio.create_subprocess_exec(*command, stdin=asyncio.subprocess.DEVNULL)
        set_oom_score_adj(child.pid, 0)  # a backup must not inherit the supervisor's protection
        code = await child.wait()
    except OSError as error:  # too little memory or too many processes
        log.warning("`skiff %s` could not run: %s", " ".join(words), error)
        return False
    if code:
        log.warning("`skiff %s` failed; it is tried again", " ".join(words))
    return code == 0
