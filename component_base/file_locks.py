"""Locks between processes that other users of the host cannot take.

flock(2) needs only a descriptor, so whoever can read a file or directory can hold its lock forever.
"""

import fcntl
import os
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def file_lock(
    path: Path, *, shared: bool = False, wait: bool = True, on_wait: Callable[[], object] = lambda: None
) -> Iterator[bool]:
    """Locks a file or directory, which it makes private. Yields False if it is locked already and `wait` is false.

    A missing file is created, with its directory. The lock is not re-entrant, and ends on exit(2) and exec(2).
    Raises OSError, also if the file is a symlink.
    """
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    flags = os.O_DIRECTORY if path.is_dir() else os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW
    descriptor = os.open(path, flags, 0o600)
    try:
        info = os.fstat(descriptor)
        if info.st_mode & 0o077 and info.st_uid == os.geteuid():
            os.fchmod(descriptor, info.st_mode & stat.S_IRWXU)
        operation = fcntl.LOCK_SH if shared else fcntl.LOCK_EX
        try:
            fcntl.flock(descriptor, operation | fcntl.LOCK_NB)
            is_free = True
        except BlockingIOError:
            is_free = False
        if wait and not is_free:
            on_wait()
            fcntl.flock(descriptor, operation)
        yield is_free or wait
    finally:
        fcntl.flock(descriptor, fcntl.LOCK_UN)  # a forked child that is blocked on a disk would keep it
        os.close(descriptor)


def try_lock_descriptor(descriptor: int) -> bool:
    """Locks a private file until the last user of this open file is gone. Returns False if it is locked already."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
