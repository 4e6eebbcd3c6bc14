"""Keeps `skiff up` from reporting a hung process as ready."""

import asyncio
import os
import signal

from component_base.clock import Clock
from component_base.polling import poll
from component_base.suggested_commands import shell_command
from skiff.errors import CommandError
from skiff.node.config.component_processes import processes
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.supervisor import hang_detection, launch, liveness, status
from skiff.node.workflow import Reporter

#: Long enough for the supervisor to restart a hung component.
TIMEOUT_SECONDS = 120.0


async def await_responses(node: ClusterSettings, layout: Layout, clock: Clock, report: Reporter) -> None:
    """Resumes stopped processes, and waits until the running ones respond. Raises CommandError."""
    announced = set()
    async for attempt in poll(clock, 1.0, TIMEOUT_SECONDS):
        if not (silent := await _unresponsive(node, layout)):
            return
        for name, pid in silent.items():
            if attempt.is_last:
                raise CommandError(
                    f"{name} does not respond: {hang_detection.sample([pid]).describe()}; see `skiff doctor`. "
                    f"To restart it, run `{shell_command('kill', '-KILL', pid)}` and `skiff up`"
                )
            if hang_detection.is_stopped(pid):
                report(f"{name} was stopped by a signal; resuming it")
                os.kill(pid, signal.SIGCONT)
            elif name not in announced:
                report(f"{name} does not respond; waiting for it")
                announced.add(name)


async def _unresponsive(node: ClusterSettings, layout: Layout) -> dict[str, int]:
    """Returns PIDs by name. Skips components with new flags, which are about to be restarted."""
    if not (supervisor := launch.supervisor_pid(layout)):
        return {}
    running = {process.name: process for process in status.processes(layout.status) if process.state == "ready"}
    probes = {("supervisor", supervisor): liveness.supervisor_responds(layout)}
    for planned in processes(node, layout):
        process = running.get(planned.name)
        if process and status.is_running(process.pid, list(planned.argv), any_executable=True):
            probes[process.name, process.pid] = liveness.component_responds(process.pid, planned.probe)
    results = await asyncio.gather(*probes.values())
    return dict(entry for entry, responds in zip(probes, results, strict=True) if not responds)
