"""Inspects, waits for and terminates processes by PID, including processes that are not our children."""

import asyncio
import contextlib
import os
import resource
import signal
import socket
from pathlib import Path

from component_base.linux import connect_unix, open_pidfd


def read_text_or_empty(path: Path) -> str:
    """Returns a file's stripped text, or "" if it is unreadable: files in /proc and /sys come and go."""
    try:
        return path.read_text().strip()
    except OSError:
        return ""


def limit_as_helper(max_memory_bytes: int) -> None:
    """Gives this process a low priority and a memory limit, so that it cannot harm the component that started it."""
    os.nice(5)
    with contextlib.suppress(OSError, ValueError):  # the limit is already lower, or this is not Linux
        resource.setrlimit(resource.RLIMIT_DATA, (max_memory_bytes, max_memory_bytes))
    with contextlib.suppress(OSError):  # do not inherit the component's protection from the OOM killer
        Path("/proc/self/oom_score_adj").write_text("1000")


def boot_id() -> str:
    """Returns the random ID that the kernel has chosen at its start, or "" if it is unreadable."""
    return read_text_or_empty(Path("/proc/sys/kernel/random/boot_id"))


def start_ticks(pid: int) -> str:
    """Returns the start time of a process in clock ticks since boot, or "" if it has exited.

    With the PID, this identifies a process even across exec(2), during which its command line is briefly empty.
    """
    fields = _stat_fields(pid)
    return "" if not fields or fields[0] == "Z" else fields[19]


def is_runnable(pid: int) -> bool:
    """Returns whether the main thread of a process is using or waiting for a CPU."""
    return _stat_fields(pid)[:1] == ["R"]


def _stat_fields(pid: int) -> list[str]:
    """Returns the fields of proc_pid_stat(5) from the state on, or none if the process is gone."""
    # comm is in parentheses and may contain spaces.
    return read_text_or_empty(Path(f"/proc/{pid}/stat")).rpartition(")")[2].split()


def cpu_seconds(pid: int) -> float:
    """Returns the CPU seconds used by a process, without its children. Raises OSError if it is gone."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def anonymous_bytes(pid: int) -> int:
    """Returns the memory of a process that no file backs, whether resident or swapped out; 0 if it is gone."""
    fields = [line.split() for line in read_text_or_empty(Path(f"/proc/{pid}/status")).splitlines()]
    return sum(int(field[1]) << 10 for field in fields if field[0] in ("RssAnon:", "VmSwap:"))


def environment_of(pid: int) -> dict[str, str]:
    """Returns the environment variables with which a process was started. Raises OSError if it is gone."""
    entries = os.fsdecode(Path(f"/proc/{pid}/environ").read_bytes()).split("\0")
    return dict(entry.partition("=")[::2] for entry in entries if entry)


def child_pids(pid: int) -> list[int]:
    pids: list[int] = []
    with contextlib.suppress(OSError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            pids += [int(child) for child in (task / "children").read_text().split()]
    return pids


def unix_listener_pid(path: str) -> int:
    """Returns the PID that listens on a unix socket, or 0 if there is none or its backlog is full."""
    with contextlib.suppress(OSError), connect_unix(path) as probe:
        return probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED)  # the PID is the first field of struct ucred
    return 0


def wait_for_pid(pid: int, *, reap: bool = False) -> asyncio.Future[int | None]:
    """Returns a future that resolves to the return code, or None if unknown, at the exit (pidfd, Linux 5.3).

    `reap` is for children that this process did not start: a supervisor adopts those of its predecessor.
    """
    loop = asyncio.get_running_loop()
    exited: asyncio.Future[int | None] = loop.create_future()
    try:
        descriptor = open_pidfd(pid)
    except ProcessLookupError:
        exited.set_result(None)
        return exited

    def on_exit() -> None:
        loop.remove_reader(descriptor)
        os.close(descriptor)
        code = None
        if reap:
            with contextlib.suppress(ChildProcessError):
                code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        if not exited.done():
            exited.set_result(code)

    loop.add_reader(descriptor, on_exit)
    return exited


async def terminate_pid(pid: int, grace_seconds: float, *, reap: bool = False) -> bool:
    """Sends SIGTERM, then SIGKILL after the grace period. Waits for the exit; returns whether SIGTERM was enough."""
    exited = wait_for_pid(pid, reap=reap)
    for signum in (signal.SIGTERM, signal.SIGKILL):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signum)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(grace_seconds):
                await asyncio.shield(exited)
            return signum is signal.SIGTERM
    return False


def describe_exit(code: int) -> str:
    if code >= 0:
        return f"exited with code {code}"
    try:
        return f"was killed by {signal.Signals(-code).name}"
    except ValueError:
        return f"was killed by signal {-code}"
