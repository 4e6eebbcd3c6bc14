"""Records the last attempt of each backup schedule, so that `skiff status` shows a failure at once.

An attempt is recorded before it begins, and holds a lock. One that is unfinished without that lock was killed.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Literal

import msgspec

from component_base.clock import SystemClock
from component_base.durability import make_directories, write_private
from component_base.file_locks import file_lock
from skiff.node.config.settings import Layout

Schedule = Literal["files", "configuration"]
INTERRUPTED = "it was interrupted by a signal, a lack of memory or a shutdown"


class Attempt(msgspec.Struct, kw_only=True):
    #: When this was recorded, in seconds since the epoch; 0 if there was no attempt.
    time: float = 0.0
    #: While an attempt runs, those of the one before.
    problems: list[str] = []
    #: Flaws that their owners have accepted.
    warnings: list[str] = []
    #: Whether it did nothing because the cluster is suspended.
    was_suspended: bool = False
    is_running: bool = False


@contextmanager
def record(layout: Layout, schedule: Schedule) -> Iterator[Attempt]:
    """Records the block as an attempt. The block may add problems; an exception becomes one, and is raised again."""
    attempt = Attempt()
    with file_lock(_lock_path(layout, schedule)):
        _write(layout, schedule, msgspec.structs.replace(_read(layout, schedule, is_locked=False), is_running=True))
        try:
            yield attempt
        except BaseException as error:
            attempt.problems.append((str(error) or repr(error)) if isinstance(error, Exception) else INTERRUPTED)
            raise
        finally:
            _write(layout, schedule, attempt)


def last(layout: Layout, schedule: Schedule) -> Attempt:
    """Returns the last attempt, without waiting for a running one. Raises OSError."""
    lock = _lock_path(layout, schedule)
    if not lock.exists():
        return _read(layout, schedule, is_locked=False)
    with file_lock(lock, shared=True, wait=False) as is_free:
        return _read(layout, schedule, is_locked=not is_free)


def forget(layout: Layout, schedule: Schedule) -> None:
    """Removes the record of a schedule that was replaced or turned off."""
    for path in _paths(layout, schedule):
        path.unlink(missing_ok=True)


def _lock_path(layout: Layout, schedule: Schedule) -> Path:
    return layout.locks / f"backup-{schedule}.lock"


def _paths(layout: Layout, schedule: Schedule) -> list[Path]:
    """Returns a file that survives a reboot, and one that can be written while the disk is full."""
    return [directory / f"last-{schedule}-backup.json" for directory in (layout.backup_records, layout.run)]


def _write(layout: Layout, schedule: Schedule, attempt: Attempt) -> None:
    attempt.time = SystemClock().now()
    with suppress(OSError):
        make_directories(layout.backup_records, 0o700)
    for path in _paths(layout, schedule):
        with suppress(OSError):  # a node with a failing disk needs its backup most
            write_private(path, msgspec.json.encode(attempt))


def _read(layout: Layout, schedule: Schedule, *, is_locked: bool) -> Attempt:
    copies = []
    for path in _paths(layout, schedule):
        with suppress(FileNotFoundError, NotADirectoryError, msgspec.DecodeError):
            copies.append(msgspec.json.decode(path.read_bytes(), type=Attempt))
    attempt = max(copies, key=lambda copy: copy.time, default=Attempt())
    return Attempt(time=attempt.time, problems=[INTERRUPTED]) if attempt.is_running and not is_locked else attempt
