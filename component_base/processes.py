"""Processes that this one may not have started: waits for their end, and ends them."""

import asyncio
import contextlib
import os
import signal
import socket
from pathlib import Path

from component_base.linux import connected, process_descriptor


def text_of(path: Path) -> str:
    """Stripped; empty if it cannot be read: files of /proc and /sys come and go."""
    try:
        return path.read_text().strip()
    except OSError:
        return ""


def birth(pid: int) -> str:
    """When the process began, in ticks since the host's start; "" if it has ended.

    Together with the id this names one process, whatever program it changes to. Its command line would not do: it is
    empty for a moment while the program changes.
    """
    # The name stands in brackets and may have spaces; the state is the first word after it.
    words = text_of(Path(f"/proc/{pid}/stat")).rpartition(")")[2].split()
    return "" if not words or words[0] == "Z" else words[19]


def cpu_seconds(pid: int) -> float:
    """How long the process has computed, without its children. Raises OSError if it is gone."""
    words = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(words[11]) + int(words[12])) / os.sysconf("SC_CLK_TCK")


def children(pid: int) -> list[int]:
    found: list[int] = []
    with contextlib.suppress(OSError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            found += [int(child) for child in (task / "children").read_text().split()]
    return found


def server_of(path: str) -> int:
    """The id of the process that listens on a unix socket; 0 if none does, or if too many connections wait for it."""
    with contextlib.suppress(OSError), connected(path) as probe:
        return probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)  # the id is the first number of the answer
    return 0


def wait_for_foreign(pid: int, *, reap: bool = False) -> asyncio.Future[str]:
    """A future that is done when the process has ended (pidfd, Linux 5.3); its result says how.

    `reap` is for children that this process has not started: a supervisor adopts those of the one before.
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
        said = "ended"
        if reap:
            with contextlib.suppress(ChildProcessError):
                said = describe_exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        if not ended.done():
            ended.set_result(said)

    loop.add_reader(descriptor, on_end)
    return ended


async def end_foreign(pid: int, patience_seconds: float, *, reap: bool = False) -> bool:
    """Sends SIGTERM, and after `patience_seconds` SIGKILL. Waits for the end; returns whether SIGTERM was enough."""
    ended = wait_for_foreign(pid, reap=reap)
    for number in (signal.SIGTERM, signal.SIGKILL):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(patience_seconds):
                await asyncio.shield(ended)
            return number is signal.SIGTERM
    return False


def describe_exit(code: int) -> str:
    if code >= 0:
        return f"exited with code {code}"
    try:
        return f"was ended by {signal.Signals(-code).name}"
    except ValueError:
        return f"was ended by signal {-code}"
