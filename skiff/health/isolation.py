"""Runs jobs concurrently in child processes, with one deadline.

Threads would not do: one that is blocked on a frozen disk keeps its process from exiting.
"""

import asyncio
import math
import os
import signal
import sys
from collections import deque
from collections.abc import AsyncIterable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from multiprocessing.connection import Connection, Pipe, wait
from typing import Any, NoReturn

from component_base.clock import SystemClock
from component_base.linux import open_pidfd
from component_base.processes import is_runnable
from skiff.errors import CommandError

Job = Callable[[], Iterable[Any] | AsyncIterable[Any]]
PROGRESS_SECONDS = 5.0
EXIT_SECONDS = 0.1
#: For unattended jobs, most of which take less CPU time than a new process does.
SERIAL_SECONDS = 2.0
#: How often busy processes are checked for having begun to wait.
BUSY_POLL_SECONDS = 0.02


@dataclass
class Outcome:
    """What a job has yielded, and why it did not finish: CommandError, TimeoutError, or else RuntimeError."""

    items: list[Any] = field(default_factory=list)
    error: Exception | None = None


@dataclass
class _Worker:
    """A child process, and the index of the job that it runs."""

    connection: Connection
    pid: int
    job: int
    since: float

    def is_busy(self) -> bool:
        """Returns whether it needs a CPU, or will once its last message has been read."""
        return is_runnable(self.pid) or self.connection.poll()


def run_jobs(
    jobs: Sequence[tuple[str, Job]],
    timeout: float,
    report: Callable[[str], None] = lambda _: None,
    serial_seconds: float = 0.0,
    max_busy: float = math.inf,
) -> list[Outcome]:
    """Runs named generator functions for up to `timeout` seconds. What they yield must be picklable, and not None.

    With `serial_seconds`, one process runs them in turn, and another joins whenever no job has started for that long.
    None joins while `max_busy` of them are using or waiting for a CPU.
    After half of the time, each remaining job gets its own.
    """
    clock = SystemClock()
    deadline = clock.monotonic() + timeout
    serial_deadline = clock.monotonic() + timeout / 2
    outcomes = [Outcome() for _ in jobs]
    pending = deque(range(len(jobs)))
    workers: list[_Worker] = []

    def seconds_until_fork() -> float:
        if not pending:
            return math.inf
        last_start = max((worker.since for worker in workers), default=-math.inf)
        now = clock.monotonic()
        is_busy = len(workers) >= max_busy and sum(worker.is_busy() for worker in workers) >= max_busy
        earliest = max(last_start + serial_seconds, now + BUSY_POLL_SECONDS if is_busy else now)
        return min(earliest, serial_deadline) - now

    sys.stdout.flush()
    next_report = clock.monotonic() + PROGRESS_SECONDS
    try:
        while True:
            while seconds_until_fork() <= 0:
                index = pending.popleft()
                try:
                    workers.append(_Worker(*_fork(jobs, index, timeout), index, clock.monotonic()))
                except OSError as error:
                    outcomes[index].error = RuntimeError(f"cannot start a process: {error}")
            if not workers or (remaining := deadline - clock.monotonic()) <= 0:
                break
            connections = [worker.connection for worker in workers]
            readable = wait(connections, min(remaining, next_report - clock.monotonic(), seconds_until_fork()))
            if readable:
                next_report = clock.monotonic() + PROGRESS_SECONDS
            elif clock.monotonic() >= next_report:
                next_report += PROGRESS_SECONDS
                report(f"waiting for: {', '.join(jobs[worker.job][0] for worker in workers)}")
            for worker in [worker for worker in workers if worker.connection in readable]:
                if _receive(worker.connection, outcomes[worker.job]):
                    continue
                if pending and outcomes[worker.job].error is None:
                    worker.job, worker.since = pending.popleft(), clock.monotonic()
                    with suppress(OSError):  # the next read reports its exit
                        worker.connection.send(worker.job)
                else:
                    workers.remove(worker)
                    _kill(worker.connection, worker.pid)
    finally:
        for index in (*pending, *(worker.job for worker in workers)):
            outcomes[index].error = TimeoutError(f"no result within {timeout:g} s")
        for worker in workers:
            _kill(worker.connection, worker.pid)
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


def _fork(jobs: Sequence[tuple[str, Job]], index: int, timeout: float) -> tuple[Connection, int]:
    receiver, sender = Pipe()
    with sender:
        pid = os.fork()
        if pid == 0:
            receiver.close()  # so that it notices the exit of its parent
            _run_child(jobs, index, sender, timeout)
    return receiver, pid


def _run_child(jobs: Sequence[tuple[str, Job]], index: int, sender: Connection, timeout: float) -> NoReturn:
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
        runner = asyncio.Runner()  # one event loop, so that jobs can share connections
        while True:
            items = jobs[index][1]()
            if isinstance(items, AsyncIterable):
                runner.run(forward(items))
            else:
                for item in items:
                    sender.send(item)
            sender.send(None)
            index = sender.recv()
    except CommandError as error:
        sender.send(CommandError(str(error)))
    except Exception as error:  # noqa: BLE001 - reported as this job's outcome
        sender.send(RuntimeError(f"{type(error).__name__}: {error}"))
    finally:
        os._exit(0)
