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
from component_base.polling import poll
from skiff.errors import CommandError
from skiff.node.config.component_processes import RUNTIME_RECORD, ComponentProcess
from skiff.node.config.settings import Layout
from skiff.node.supervisor import launch, status
from skiff.node.supervisor.status import ProcessStatus

#: Component -> command line.
CommandLines = Mapping[str, Sequence[str]]
#: How long a component may take to become ready, and how often it may crash meanwhile.
READY_TIMEOUT_SECONDS = 120.0
MAX_CRASHES = 3
#: How long it has to stay ready.
MIN_READY_SECONDS = 1.0
POLL_SECONDS = 0.1
#: The supervisor's start timeout during a rollback. Generous, since giving up would leave the node between two
#: versions.
ROLLBACK_TIMEOUT_SECONDS = 600.0
#: Upgraded last, so that another component's failure never rolls it back: an older CRI shim may not recognize pods that
#: a newer one created.
UPGRADED_LAST = "cri_shim"


class UpgradeRolledBackError(Exception):
    """The upgrade failed and was rolled back. The argument is the previous version's Python interpreter."""


class NodeUpgrade:
    """A rolling upgrade of one node. `planned` lists the new version's components in start order."""

    def __init__(
        self, planned: Sequence[ComponentProcess], layout: Layout, clock: Clock, report: Callable[[str], None]
    ) -> None:
        self._planned = {
            process.name: process.argv for process in sorted(planned, key=lambda process: process.name == UPGRADED_LAST)
        }
        self._layout = layout
        self._clock = clock
        self._report = report
        self._previous: CommandLines = {p.name: tuple(p.argv) for p in status.processes(layout.status)}
        # After an interrupted upgrade the supervisor is already new, so infer the old version from the remaining
        # components.
        interpreters = [
            self._previous.get(process.name, process.argv)[0]
            for process in planned
            if process.argv[0] == sys.executable
        ]
        previous = next((python for python in interpreters if python != sys.executable), sys.executable)
        self._supervisor = [previous, *status.command_line(launch.supervisor_pid(layout))[1:]]

    async def run(self, on_upgraded: Callable[[str], Awaitable[None]]) -> None:
        """Runs the upgrade. `on_upgraded` is called with each upgraded component's name, and may raise CommandError.

        Raises UpgradeRolledBackError, or CommandError if a rollback is impossible.
        """
        pinned = dict(self._previous)
        try:
            await self._replace_supervisor(pinned)
            for name, command in self._planned.items():
                # Restart skiff's components even if the command line is unchanged: the code was updated in place, or an
                # earlier upgrade was interrupted. containerd keeps running meanwhile.
                if command != self._previous.get(name) or command[0] == sys.executable:
                    pinned.pop(name, None)
                    await self._upgrade_component(name, pinned)
                    await on_upgraded(name)
                    self._report(f"{name} is upgraded")
        except CommandError as error:
            # An in-place update cannot be rolled back.
            if all(self._previous.get(name, command)[0] == command[0] for name, command in self._planned.items()):
                raise CommandError(
                    f"{error}\nThis version has overwritten the earlier one. Reinstall that, and run `skiff upgrade`"
                ) from error
            self._report(f"{error}\n          rolling back")
            await self._roll_back(pinned)
            raise UpgradeRolledBackError(self._supervisor[0]) from error
        status.write_json(self._layout.held_back, {})
        await self._restart_containerd()

    async def _restart_containerd(self) -> None:
        """Restarts containerd if other binaries were selected for it. Its containers keep running.

        This comes after all steps that can be rolled back, since no older containerd may follow a newer one.
        """
        running = self._find("containerd")
        record = self._layout.programs / RUNTIME_RECORD
        if running is not None and record.exists() and record.stat().st_mtime > running.since:
            await self._upgrade_component("containerd", {})
            self._report("containerd is restarted")

    async def _replace_supervisor(
        self, pinned: CommandLines, command: Sequence[str] = (), timeout: float = 0.0
    ) -> None:
        status.write_json(self._layout.held_back, pinned)
        await launch.replace_supervisor(self._layout, self._clock, command, timeout)

    async def _upgrade_component(self, name: str, pinned: CommandLines) -> None:
        """Restarts one component with the new version. Raises CommandError if it does not become ready."""
        previous = self._find(name)
        old_pid = 0
        if previous is not None and tuple(previous.argv) == tuple(self._planned[name]):
            old_pid = previous.pid
            if status.is_running(previous.pid, previous.argv):
                os.kill(previous.pid, signal.SIGTERM)  # the supervisor restarts it with the new code
        else:
            await self._replace_supervisor(pinned)
        await self._wait_until_ready(name, self._planned[name], old_pid)

    async def _wait_until_ready(self, name: str, command: Sequence[str], old_pid: int = 0) -> None:
        """Waits until the component stays ready. `old_pid` is a terminated process with the same command line."""
        previous = self._find(name)
        crashes = previous.restarts if previous is not None and old_pid else 0
        ready_since = None
        async for _ in poll(self._clock, POLL_SECONDS, READY_TIMEOUT_SECONDS, final_attempt=False):
            current = self._find(name)
            is_new = current is not None and current.pid != old_pid and tuple(current.argv) == tuple(command)
            if current is None or not is_new or current.state != "ready":
                ready_since = None
            elif ready_since is None:
                ready_since = self._clock.monotonic()
            elif self._clock.monotonic() - ready_since >= MIN_READY_SECONDS:
                return
            if current is not None and current.restarts - crashes > MAX_CRASHES:
                break
        raise CommandError(f"{name} did not become ready; {launch.log_tail(self._layout, name)}")

    def _find(self, name: str) -> ProcessStatus | None:
        return next((p for p in status.processes(self._layout.status) if p.name == name), None)

    async def _roll_back(self, pinned: dict[str, Sequence[str]]) -> None:
        """Rolls the components back in reverse order. Continues if one does not become ready."""
        for name in reversed(self._planned):
            if name in self._previous and name not in pinned:
                pinned[name] = self._previous[name]
                await self._replace_supervisor(pinned, timeout=ROLLBACK_TIMEOUT_SECONDS)
                with suppress(CommandError):
                    await self._wait_until_ready(name, pinned[name])
        added = [self._find(name) for name in self._planned if name not in self._previous]
        await self._replace_supervisor({}, self._supervisor, ROLLBACK_TIMEOUT_SECONDS)
        for process in added:
            if process is not None and status.is_running(process.pid, process.argv):
                os.kill(process.pid, signal.SIGTERM)
