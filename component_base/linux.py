"""System calls that not every Python has: conda-forge builds its own for C libraries that are older than these."""

import asyncio
import contextlib
import os
import socket
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

#: IN_CLOSE_WRITE, IN_CREATE, IN_DELETE, IN_MOVED_FROM, IN_MOVED_TO and IN_ONLYDIR.
_FILES_CHANGE = 0x8 | 0x100 | 0x200 | 0x40 | 0x80 | 0x01000000


@contextlib.contextmanager
def watched(directories: Path | Iterable[Path], changed: Callable[[], object]) -> Iterator[None]:
    """Calls back on the event loop when a file in a directory is created, removed or written. Raises OSError."""
    loop, descriptor = asyncio.get_running_loop(), _call("inotify_init1", os.O_NONBLOCK | os.O_CLOEXEC)

    def read() -> None:
        os.read(descriptor, 65536)
        changed()

    try:
        for directory in [directories] if isinstance(directories, Path) else directories:
            _call("inotify_add_watch", descriptor, os.fsencode(directory), _FILES_CHANGE)
        loop.add_reader(descriptor, read)
        yield
    finally:
        loop.remove_reader(descriptor)
        os.close(descriptor)


def memory_file(content: bytes = b"") -> int:
    """Creates a memfd with `content` and returns its descriptor, positioned at the end. `/proc/self/fd/N`
    reopens it.
    """
    flags = 1 | 2  # MFD_CLOEXEC, MFD_ALLOW_SEALING
    if hasattr(os, "memfd_create"):
        descriptor = os.memfd_create("skiff", flags)
    else:
        descriptor = _call("memfd_create", b"skiff", flags)
    os.write(descriptor, content)
    return descriptor


def connected(address: str) -> socket.socket:
    """Connects to a unix socket, even an abstract one, which uvloop rejects. Raises OSError, also on a full backlog."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as made:
        made.connect(address)
        return made.dup()


def process_descriptor(pid: int) -> int:
    """Returns a pidfd, which becomes readable when the process exits; see pidfd_open(2). Raises ProcessLookupError."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _call("syscall", 434, pid, 0)  # the same number on all architectures; older C libraries have no wrapper


def _call(name: str, *arguments: object) -> int:
    import ctypes

    libc = ctypes.CDLL(None, use_errno=True)
    found = int(libc[name](*arguments))
    if found < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return found
