"""Makes files survive a power loss. All functions block and raise OSError.

fsync(2) of a file covers its content only. Its name, after a create, rename or unlink, needs an fsync of the directory.
"""

import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path


def sync_directory(directory: Path) -> None:
    """Makes the entries of a directory durable."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def make_directories(directory: Path) -> None:
    """Creates a directory and its missing parents durably."""
    if not directory.is_dir():
        make_directories(directory.parent)
        directory.mkdir(exist_ok=True)
        sync_directory(directory.parent)


def sync_filesystem(directory: Path) -> None:
    """Flushes the filesystem that contains `directory`; see syncfs(2). For a tree, this is faster than many fsyncs."""
    import ctypes  # imported lazily: few processes need it

    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if ctypes.CDLL(None, use_errno=True).syncfs(descriptor) != 0:
            error_code = ctypes.get_errno()
            raise OSError(error_code, os.strerror(error_code), str(directory))
    finally:
        os.close(descriptor)


@contextmanager
def synced_cache(directory: Path, discard: Callable[[], None]) -> Iterator[None]:
    """A context manager for writing to a cache directory without fsync; flushes the writes to disk on exit.

    If an earlier writer never finished, as after a power loss, and no other is running, first calls `discard` to drop
    the possibly corrupt contents.
    """
    make_directories(directory)
    with (directory / "unsynced.lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            abandoned = list(directory.glob("unsynced-*"))
        except BlockingIOError:
            abandoned = []
        if abandoned:
            discard()
        fcntl.flock(lock, fcntl.LOCK_SH)
        marker = directory / f"unsynced-{os.urandom(8).hex()}"
        marker.touch()
        for old in abandoned:
            old.unlink(missing_ok=True)
        sync_directory(directory)
        try:
            yield
        finally:
            sync_filesystem(directory)
            marker.unlink()
            sync_directory(directory)
