"""Inspects, waits for and terminates processes by PID, including processes that are not our children."""

import asyncio
import contextlib
import os
import signal
import socket
from pathlib import Path

from component_base.linux import connected, process_descriptor


def text_of(path: Path) -> str:
    """Returns a file's stripped text, or "" if it is unreadable: files in /proc and /sys come and go."""
    try:
        return path.read_text().strip()
    except OSError:
        return ""


def start_ticks(pid: int) -> str:
    """Returns the start time of a process in clock ticks since boot, or "" if it has exited.

    With the PID, this identifies a process even across exec(2), during which its command line is briefly empty.
    """
    # comm is in parentheses and may contain spaces; the state is the first field after it.
    words = text_of(Path(f"/proc/{pid}/stat")).rpartition(")")[2].split()
    return "" if not words or words[0] == "Z" else words[19]


def cpu_seconds(pid: int) -> float:
    """Returns the CPU seconds used by a process, without its children. Raises OSError if it is gone."""
    words = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(words[11]) + int(words[12])) / os.sysconf("SC_CLK_TCK")


def children(pid: int) -> list[int]:
    found: list[int] = []
    with contextlib.suppress(OSError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            found += [int(child) for child in (task / "children").read_text().split()]
    return found


def server_of(path: str) -> int:
    """Returns the PID that listens on a unix socket, or 0 if there is none or its backlog is full."""
    with contextlib.suppress(OSError), connected(path) as probe:
        return probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)  # the PID is the first field of struct ucred
    return 0


def wait_for_pid(pid: int, *, reap: bool = False) -> asyncio.Future[str]:
    """Returns a future that resolves to a description of the exit when the process exits (pidfd, Linux 5.3).

    `reap` is for children that this process did not start: a supervisor adopts those of its predecessor.
    """
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[str] = loop.create_future()
    try:
        descriptor = process_descriptor(pid)
    except ProcessLookupError:
        ended.set_result("had ended")
        return ended

    def on_end() -> None:
        loop.remove_reader(descriptor)
        os.close(descriptor)
        description = "ended"
        if reap:
            with contextlib.suppress(ChildProcessError):
                description = describe_exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        if not ended.done():
            ended.set_result(description)

    loop.add_reader(descriptor, on_end)
    return ended


async def terminate_pid(pid: int, grace_seconds: float, *, reap: bool = False) -> bool:
    """Sends SIGTERM, then SIGKILL after the grace period. Waits for the exit; returns whether SIGTERM was enough."""
    ended = wait_for_pid(pid, reap=reap)
    for number in (signal.SIGTERM, signal.SIGKILL):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(grace_seconds):
                await asyncio.shield(ended)
            return number is signal.SIGTERM
    return False


def describe_exit(code: int) -> str:
    if code >= 0:
        return f"exited with code {code}"
    try:
        return f"was killed by {signal.Signals(-code).name}"
    except ValueError:
        return f"was killed by signal {-code}"
