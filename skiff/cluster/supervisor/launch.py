"""Starts the supervisor as a separate process, follows its progress, and stops it."""

import asyncio
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Collection, Sequence
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL
from typing import NoReturn

from component_base.clock import Clock
from component_base.logs import one_line
from component_base.processes import children, terminate_pid
from skiff.cluster.config.plan import Process
from skiff.cluster.config.settings import ClusterSettings, Layout, SettingsError
from skiff.cluster.host import preflight, systemd
from skiff.cluster.supervisor import status

POLL_SECONDS = 0.1
BEGIN_SECONDS = 60.0
EXIT_TIMEOUT_SECONDS = 60.0
ACKNOWLEDGE_SECONDS = 10.0
FINISH = "--finish"
#: Matches a logged error, or a component's fatal startup message.
_ERROR = re.compile(r"(\S+Z (ERROR|CRITICAL) +\S+|\w+:) (?!ready on )(?P<text>.*)")
#: Flags whose files components read when they start, and not again.
_READ_ONCE = re.compile(r"--(config|audit-policy-file|[a-z-]+-config-file)=(?P<file>.+)")
LAST_BYTES, LAST_CHARACTERS = 65536, 300


def supervisor_command(layout: Layout) -> list[str]:
    return [sys.executable, "-m", "skiff.cluster.supervisor", f"--state-dir={layout.state}"]


def supervisor_pid(layout: Layout) -> int:
    """Returns the supervisor's PID, or 0 if none is running for this node."""
    try:
        pid = int(layout.supervisor_pid.read_text())
    except (OSError, ValueError):
        return 0
    return pid if _is_supervisor(pid, layout) else 0


def _is_supervisor(pid: int, layout: Layout) -> bool:
    own = supervisor_command(layout)
    return any(status.is_running(pid, [*own, *more], any_program=True) for more in ((), (FINISH,)))


def start_supervisor(layout: Layout) -> None:
    """Starts the supervisor, through systemd if the unit is installed."""
    if systemd.systemd_runs() and systemd.is_installed(layout):
        systemd.start(wait=False)
    else:
        start_detached(layout, supervisor_command(layout))


def become_supervisor(layout: Layout, clock: Clock) -> NoReturn:
    """Execs the supervisor in this process, as systemd needs.

    Kills a running supervisor first; its components are adopted.
    """
    if pid := supervisor_pid(layout):
        os.kill(pid, signal.SIGKILL)
        while _is_supervisor(pid, layout):
            asyncio.run(clock.sleep(POLL_SECONDS))
    command = [*supervisor_command(layout), FINISH]
    sys.stdout.flush()
    os.chdir("/")
    os.execv(command[0], command)


def start_detached(layout: Layout, command: Sequence[str], name: str = "supervisor") -> int:
    """Starts a process in its own session, so that it outlives the shell. Returns its PID; `name` selects its log."""
    log = layout.log_of(name)
    # Images and shells often disable Python's cache of compiled files; without it each component would compile
    # everything at each start.
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    with log.open("ab") as output:
        return subprocess.Popen(
            command, stdin=DEVNULL, stdout=output, stderr=output, start_new_session=True, cwd="/", env=environment
        ).pid


async def replace_supervisor(layout: Layout, clock: Clock, command: Sequence[str] = (), seconds: float = 0.0) -> None:
    """Replaces the supervisor by `command`, or by this version's, and waits until it has started.

    It adopts components whose command lines are unchanged and restarts the others. Raises SettingsError after `timeout`
    seconds or START_TIMEOUT_SECONDS, whichever is longer.
    """
    following = list(command) or supervisor_command(layout)
    if shutil.which(following[0]) is None:
        raise SettingsError(
            f"{following[0]} no longer exists; reinstall that version of skiff"
        )
    pid, before = supervisor_pid(layout), status.read(layout.status)
    end = clock.monotonic() + max(seconds, BEGIN_SECONDS)
    if pid:
        status.note(layout.next_supervisor, following)
        os.kill(pid, signal.SIGHUP)
    else:
        start_detached(layout, following)
    while (found := status.read(layout.status)) is None or (before is not None and found.started == before.started):
        if clock.monotonic() >= end:
            raise SettingsError("timed out waiting for the new supervisor; `skiff logs supervisor` shows why")
        await clock.sleep(POLL_SECONDS)


def changed(layout: Layout, wanted: Sequence[Process]) -> list[str]:
    """The running components whose flags have changed."""
    running = {process.name: process.argv[1:] for process in status.processes(layout.status)}
    return [each.name for each in wanted if running.get(each.name, []) != list(each.argv[1:])]


def stale(layout: Layout) -> list[status.ProcessStatus]:
    """Returns the components that are in backoff, or whose configuration file changed after they started."""

    def is_stale(process: status.ProcessStatus) -> bool:
        files = [Path(found["file"]) for found in map(_READ_ONCE.fullmatch, process.argv) if found]
        return process.state == "backoff" or any(size(one) and one.stat().st_mtime > process.since for one in files)

    return [*filter(is_stale, status.processes(layout.status))] if supervisor_pid(layout) else []


def restart_readers(layout: Layout, kubeconfigs: Collection[str]) -> list[str]:
    """Restarts the components that use any of these kubeconfigs, and returns their names.

    The CRI shim rereads its own on each use.
    """
    services = [p for p in status.processes(layout.status) if p.name != "cri_shim"] if supervisor_pid(layout) else []
    paths = [f"={layout.kubeconfigs / name}" for name in kubeconfigs]
    readers = [p for p in services if any(flag.endswith(path) for flag in p.argv for path in paths)]
    for process in readers:
        if status.is_running(process.pid, process.argv):
            os.kill(process.pid, signal.SIGTERM)
    return [process.name for process in readers]


def taken_ports(settings: ClusterSettings) -> str | None:
    """Returns an error message for the first required port that is in use, or None."""
    ports = settings.ports
    wanted = {"kubelet": ports.kubelet, "kube_proxy": ports.proxy_health, "cluster_dns": ports.dns}
    if settings.role == "control-plane":
        wanted |= {
            "etcd": ports.etcd_client,
            "etcd's peers": ports.etcd_peer,
            "apiserver": ports.apiserver,
            "controller_manager": ports.controller_manager,
            "scheduler": ports.scheduler,
        }
    for service, port in wanted.items():
        if port and (problem := preflight.port_owner("0.0.0.0", port)):
            return f"{problem}, but {service} needs it; stop the process using it (ss -ltnp 'sport = :{port}')"
    return None


async def follow(layout: Layout, clock: Clock, seconds: float) -> AsyncIterator[status.ProcessStatus]:
    """Yields each process whose state changes, until all are ready.

    Raises TimeoutError after `timeout` seconds without a change.
    """
    end = clock.monotonic() + seconds
    shown: dict[str, tuple[str, int]] = {}
    while clock.monotonic() < end:
        current = status.read(layout.status)
        if current is not None and current.supervisor_pid == supervisor_pid(layout):
            for process in current.processes:
                if shown.get(process.name) != (process.state, process.restarts):
                    shown[process.name] = (process.state, process.restarts)
                    end = clock.monotonic() + seconds  # nine components in a row take minutes on a small or busy host
                    yield process
            if current.all_ready:
                return
        await clock.sleep(POLL_SECONDS)
    raise TimeoutError


async def begin_shutdown(layout: Layout, clock: Clock) -> None:
    """Makes the supervisor give up the kubelet and its periodic tasks, and ends the commands that those have started.

    A supervisor of an earlier version exits on this signal, which leaves its components running, too.
    """
    for pid in _find_supervisors(layout):
        commands = _commands_of(pid)
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGUSR1)
        deadline = clock.monotonic() + ACKNOWLEDGE_SECONDS  # with a full disk, it cannot write its status
        while _is_supervisor(pid, layout) and not is_shutting_down(layout) and clock.monotonic() < deadline:
            await clock.sleep(POLL_SECONDS)
        await asyncio.gather(*(terminate_pid(child, ACKNOWLEDGE_SECONDS) for child in {*commands, *_commands_of(pid)}))


def is_shutting_down(layout: Layout) -> bool:
    current = status.read(layout.status)
    return current is not None and current.shutting_down and _is_supervisor(current.supervisor_pid, layout)


async def stop_supervisor(layout: Layout) -> None:
    """Has the supervisor stop all components, and waits until it has exited."""
    for pid in _find_supervisors(layout):
        await terminate_pid(pid, EXIT_TIMEOUT_SECONDS)


def _find_supervisors(layout: Layout) -> list[int]:
    """Searches by command line, since the PID file may be lost or not written yet."""
    own = supervisor_command(layout)[1:]
    return status.find(lambda argv: argv[1:] in (own, [*own, FINISH]))


def _commands_of(supervisor: int) -> list[int]:
    return [child for child in children(supervisor) if status.command_line(child)[1:3] == ["-m", "skiff"]]


def is_supervised(layout: Layout) -> bool:
    """Returns whether the supervisor has started this process."""
    return _is_supervisor(os.getppid(), layout)


def is_installation_gone(layout: Layout) -> bool:
    """Returns whether the running supervisor's Python no longer exists, so that it cannot restart components."""
    pid = supervisor_pid(layout)
    return _is_supervisor(pid, layout) and not all(map(os.path.exists, status.command_line(pid)[:1]))


def size(path: Path) -> int:
    return path.stat().st_size if path.exists() else 0


def last_logged_error(path: Path, since: int) -> str:
    """Returns the last error in a component's log after the first `since` bytes, "" if none.

    The log may continue after it, since programs that a component has started write there, too.
    """
    found = begin = ""
    with path.open("rb") as log:
        end = size(path)
        log.seek(max(since if since <= end else 0, end - LAST_BYTES))
        lines = log.read(LAST_BYTES).decode("utf-8", "replace").splitlines()
    for line in lines:
        if told := _ERROR.match(line):
            found = begin = told["text"]
        elif begin and line.startswith("    "):  # a traceback, whose last line says what it was
            found = f"{begin}: {line.strip(' |+-')}" if line.strip(" |+-") else found
        else:
            begin = ""
    return one_line(found)[:LAST_CHARACTERS]


def end_of_log(layout: Layout, service: str) -> str:
    """Returns the last lines of a component's log, formatted for an error message."""
    path = layout.log_of(service)
    lines = path.read_text(errors="replace").splitlines() if path.exists() else []
    return "\n    ".join([f"last lines of {path}:", *lines[-5:]])
