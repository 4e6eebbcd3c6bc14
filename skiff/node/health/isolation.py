"""Runs jobs concurrently in child processes, with one deadline.

Threads would not do: one that is blocked on a frozen disk keeps its process from exiting.
"""

import asyncio
import math
import os
import signal
import sys
from collections.abc import AsyncIterable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from multiprocessing.connection import Connection, Pipe, wait
from typing import Any, NoReturn

from component_base.clock import SystemClock
from component_base.linux import open_pidfd
from skiff.errors import CommandError

Job = Callable[[], Iterable[Any] | AsyncIterable[Any]]
PROGRESS_SECONDS = 5.0
EXIT_SECONDS = 0.1


@dataclass
class Outcome:
    """What a job has yielded, and why it did not finish: CommandError, TimeoutError, or else RuntimeError."""

    items: list[Any] = field(default_factory=list)
    error: Exception | None = None


def run_jobs(
    jobs: Sequence[tuple[str, Job]], timeout: float, report: Callable[[str], None] = lambda _: None
) -> list[Outcome]:
    """Runs named generator functions for up to `timeout` seconds. What they yield must be picklable, and not None."""
    clock = SystemClock()
    deadline = clock.monotonic() + timeout
    outcomes = [Outcome() for _ in jobs]
    running: dict[Any, tuple[str, int, Outcome]] = {}
    sys.stdout.flush()
    try:
        for (name, job), outcome in zip(jobs, outcomes, strict=True):
            try:
                receiver, pid = _fork(job, timeout)
                running[receiver] = name, pid, outcome
            except OSError as error:
                outcome.error = RuntimeError(f"cannot start a process: {error}")
        while running and (remaining := deadline - clock.monotonic()) > 0:
            readable = wait(list(running), min(remaining, PROGRESS_SECONDS))
            if not readable:
                report(f"waiting for: {', '.join(name for name, _, _ in running.values())}")
            for receiver in [receiver for receiver in running if receiver in readable]:
                _, pid, outcome = running[receiver]
                if not _receive(receiver, outcome):
                    del running[receiver]
                    _kill(receiver, pid)
    finally:
        for receiver, (_, pid, outcome) in running.items():
            outcome.error = TimeoutError(f"no result within {timeout:g} s")
            _kill(receiver, pid)
    return outcomes


def _kill(receiver: Connection, pid: int) -> None:
    receiver.close()
    os.kill(pid, signal.SIGKILL)
    with suppress(OSError), os.fdopen(open_pidfd(pid), "rb", buffering=0) as exited:
        wait([exited.fileno()], EXIT_SECONDS)  # in a container, nobody else may reap it
    os.waitpid(pid, os.WNOHANG)  # a blocked child exits when its disk returns


def _receive(receiver: Connection, outcome: Outcome) -> bool:
    """Reads one message, and returns whether more will follow."""
    try:
        message = receiver.recv()
    except (EOFError, OSError):
        message = RuntimeError("its process exited early")
    if message is None or isinstance(message, Exception):
        outcome.error = message
        return False
    outcome.items.append(message)
    return True


def _fork(job: Job, timeout: float) -> tuple[Connection, int]:
    receiver, sender = Pipe(duplex=False)
    with sender:
        pid = os.fork()
        if pid == 0:
            _run_child(job, sender, timeout)
    return receiver, pid


def _run_child(job: Job, sender: Connection, timeout: float) -> NoReturn:
    async def forward(items: AsyncIterable[Any]) -> None:
        async for item in items:
            sender.send(item)

    try:
        # Whoever reads the command's output waits until no process has it open.
        null = os.open(os.devnull, os.O_RDWR)
        for descriptor in range(3):
            os.dup2(null, descriptor)
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.alarm(math.ceil(timeout + PROGRESS_SECONDS))  # in case the parent is killed
        items = job()
        if isinstance(items, AsyncIterable):
            asyncio.run(forward(items))
        else:
            for item in items:
                sender.send(item)
        sender.send(None)
    except CommandError as error:
        sender.send(CommandError(str(error)))
    except Exception as error:  # noqa: BLE001 - reported as this job's outcome
        sender.send(RuntimeError(f"{type(error).__name__}: {error}"))
    finally:
        os._exit(0)
