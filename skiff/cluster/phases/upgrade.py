"""Upgrades this node's components to the running version of skiff, one at a time, and rolls back if one fails.

The new supervisor takes over first without restarting anything: every component is pinned to the command line in
`layout.held_back`. They are then unpinned one by one.
"""

import os
import signal
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress

from component_base.clock import Clock
from skiff.cluster.config.plan import Process
from skiff.cluster.config.settings import Layout, SettingsError
from skiff.cluster.supervisor import launch, status
from skiff.cluster.supervisor.status import ProcessStatus

#: Component -> command line.
Commands = Mapping[str, Sequence[str]]
#: How long a component may take to become ready, and how often it may crash meanwhile.
READY_SECONDS = 120.0
MAX_CRASHES = 3
#: How long it has to stay ready.
PROOF_SECONDS = 1.0
POLL_SECONDS = 0.1
#: The supervisor's start timeout during a rollback. Generous, since giving up would leave the node between two
#: versions.
BACK_SECONDS = 600.0
#: Upgraded last, so that another component's failure never rolls it back: an older CRI shim may not recognize pods that
#: a newer one created.
LAST = "cri_shim"


class RolledBackError(Exception):
    """The upgrade failed and was rolled back. The argument is the previous version's Python interpreter."""


class Upgrade:
    """A rolling upgrade of one node. `planned` lists the new version's components in start order."""

    def __init__(self, planned: Sequence[Process], layout: Layout, clock: Clock, say: Callable[[str], None]) -> None:
        self._planned = {each.name: each.argv for each in sorted(planned, key=lambda each: each.name == LAST)}
        self._layout, self._clock, self._say = layout, clock, say
        self._before: Commands = {p.name: tuple(p.argv) for p in status.processes(layout.status)}
        # After an interrupted upgrade the supervisor is already new, so infer the old version from the remaining
        # components.
        ours = [self._before.get(each.name, each.argv)[0] for each in planned if each.argv[0] == sys.executable]
        earlier = next((python for python in ours if python != sys.executable), sys.executable)
        self._supervisor = [earlier, *status.command_line(launch.supervisor_pid(layout))[1:]]

    async def run(self, after: Callable[[str], Awaitable[None]]) -> None:
        """Runs the upgrade. `on_upgraded` is called with each upgraded component's name, and may raise SettingsError.

        Raises RolledBackError, or SettingsError if a rollback is impossible.
        """
        waiting = dict(self._before)
        try:
            await self._supervise(waiting)
            for name, command in self._planned.items():
                # Restart skiff's components even if the command line is unchanged: the code was updated in place, or an
                # earlier upgrade was interrupted. containerd comes from the distribution and keeps running.
                if command != self._before.get(name) or command[0] == sys.executable:
                    waiting.pop(name, None)
                    await self._release(name, waiting)
                    await after(name)
                    self._say(f"{name} is upgraded")
        except SettingsError as error:
            # An in-place update cannot be rolled back.
            if all(self._before.get(name, command)[0] == command[0] for name, command in self._planned.items()):
                raise SettingsError(
                    f"{error}\nThis version has overwritten the earlier one. Reinstall that, and run `skiff upgrade`"
                ) from error
            self._say(f"{error}\n          rolling back")
            await self._go_back(waiting)
            raise RolledBackError(self._supervisor[0]) from error
        status.note(self._layout.held_back, {})

    async def _supervise(self, waiting: Commands, command: Sequence[str] = (), seconds: float = 0.0) -> None:
        status.note(self._layout.held_back, waiting)
        await launch.replace_supervisor(self._layout, self._clock, command, seconds)

    async def _release(self, name: str, waiting: Commands) -> None:
        """Restarts one component with the new version. Raises SettingsError if it does not become ready."""
        earlier, ended = self._find(name), 0
        if earlier is not None and tuple(earlier.argv) == tuple(self._planned[name]):
            ended = earlier.pid
            if status.is_running(earlier.pid, earlier.argv):
                os.kill(earlier.pid, signal.SIGTERM)  # the supervisor restarts it with the new code
        else:
            await self._supervise(waiting)
        await self._become_ready(name, self._planned[name], ended)

    async def _become_ready(self, name: str, command: Sequence[str], ended: int = 0) -> None:
        """Waits until the component stays ready. `old_pid` is a terminated process with the same command line."""
        earlier = self._find(name)
        crashes = earlier.restarts if earlier is not None and ended else 0
        end, since = self._clock.monotonic() + READY_SECONDS, None
        while self._clock.monotonic() < end:
            found = self._find(name)
            is_new = found is not None and found.pid != ended and tuple(found.argv) == tuple(command)
            if found is None or not is_new or found.state != "ready":
                since = None
            elif since is None:
                since = self._clock.monotonic()
            elif self._clock.monotonic() - since >= PROOF_SECONDS:
                return
            if found is not None and found.restarts - crashes > MAX_CRASHES:
                break
            await self._clock.sleep(POLL_SECONDS)
        raise SettingsError(f"{name} did not become ready; {launch.end_of_log(self._layout, name)}")

    def _find(self, name: str) -> ProcessStatus | None:
        return next((p for p in status.processes(self._layout.status) if p.name == name), None)

    async def _go_back(self, waiting: dict[str, Sequence[str]]) -> None:
        """Rolls the components back in reverse order. Continues if one does not become ready."""
        for name in reversed(self._planned):
            if name in self._before and name not in waiting:
                waiting[name] = self._before[name]
                await self._supervise(waiting, seconds=BACK_SECONDS)
                with suppress(SettingsError):
                    await self._become_ready(name, waiting[name])
        unknown = [self._find(name) for name in self._planned if name not in self._before]
        await self._supervise({}, self._supervisor, BACK_SECONDS)
        for process in unknown:
            if process is not None and status.is_running(process.pid, process.argv):
                os.kill(process.pid, signal.SIGTERM)
