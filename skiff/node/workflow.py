"""Runs a command as a list of phases, as kubeadm does (cmd/kubeadm/app/cmd/phases/workflow).

Every phase is idempotent, so a command that was killed at any point is completed by running it again.
"""

import asyncio
import inspect
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Generic, TypeVar

from component_base.clock import SystemClock
from component_base.file_locks import file_lock
from component_base.polling import poll_blocking
from skiff.errors import CommandError
from skiff.node.config.settings import Layout

Context = TypeVar("Context", contravariant=True)
#: Prints a line of progress.
Reporter = Callable[[str], None]
LOCK_TIMEOUT_SECONDS = 600.0
POLL_SECONDS = 0.1
#: The lock files that this process holds.
_held: set[Path] = set()


@dataclass(frozen=True)
class Phase(Generic[Context]):
    """One step of a command. `run` is a function or a coroutine function."""

    name: str
    run: Callable[[Context], object]


def run(phases: Iterable[Phase[Context]], context: Context) -> None:
    """Runs the phases in order, outside any event loop. Turns an OSError into a CommandError that names the phase."""
    for phase in phases:
        try:
            if inspect.iscoroutine(result := phase.run(context)):
                asyncio.run(result)
        except OSError as error:
            raise CommandError(f"phase {phase.name} failed: {error}; fix that and run the command again") from error


@contextmanager
def lock(layout: Layout, report: Reporter) -> Iterator[None]:
    """Waits until no other command is changing this node, and excludes others. Raises CommandError on a timeout."""
    for attempt in poll_blocking(SystemClock(), POLL_SECONDS, LOCK_TIMEOUT_SECONDS):
        with try_lock(layout.command_lock) as acquired:
            if acquired:
                yield
                return
        if attempt.is_first:
            report("waiting for another skiff command that is changing this node")
    raise CommandError(f"another skiff command still holds {layout.command_lock}; `lslocks` shows its PID")


@contextmanager
def try_lock(path: Path) -> Iterator[bool]:
    """Yields whether the lock was acquired. It is re-entrant, and the kernel releases it if the process is killed."""
    if path in _held:
        yield True
        return
    with file_lock(path, wait=False) as acquired:
        if acquired:
            _held.add(path)
        try:
            yield acquired
        finally:
            _held.discard(path)
