"""Makes files survive a power loss. All functions block and raise OSError.

fsync(2) of a file covers its content only. Its name, after a create, rename or unlink, needs an fsync of the directory.
"""

import errno
import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

#: The name of a file that `atomic_write` has not finished.
_PARTIAL_NAME = re.compile(r"(?P<target>.+)\.(?P<pid>\d{1,7})-[0-9a-f]{8}\.part")


def sync_directory(directory: Path) -> None:
    """Makes the entries of a directory durable."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some network and shared filesystems cannot sync a directory
            raise
    finally:
        os.close(descriptor)


def make_directories(directory: Path, mode: int = 0o777) -> None:
    """Creates a directory and its missing parents durably. `mode`, less the umask, applies only to the last one."""
    if not directory.is_dir():
        make_directories(directory.parent)
        directory.mkdir(mode, exist_ok=True)
        sync_directory(directory.parent)


def rename(source: Path, target: Path) -> None:
    """Renames a file or directory durably, replacing `target`. The content must be durable already."""
    source.replace(target)
    for directory in {target.parent, source.parent}:
        sync_directory(directory)


def exchange(first: Path, second: Path) -> None:
    """Swaps two files or directories atomically and durably; see RENAME_EXCHANGE in rename(2). NFS cannot do this."""
    import ctypes  # imported lazily: few processes need it

    current_directory, rename_exchange = -100, 2
    arguments = current_directory, os.fsencode(first), current_directory, os.fsencode(second), rename_exchange
    if ctypes.CDLL(None, use_errno=True).renameat2(*arguments) != 0:
        error_code = ctypes.get_errno()
        raise OSError(error_code, os.strerror(error_code), str(second))
    for directory in {first.parent, second.parent}:
        sync_directory(directory)


@contextmanager
def atomic_write(
    path: Path, mode: int, *, owner: tuple[int, int] | None = None, durable: bool = True
) -> Iterator[BinaryIO]:
    """Yields a new file that replaces `path` when the block succeeds. Readers see all of one version or of the other.

    At no moment is it readable by more users than `mode` allows. `owner` is a UID and a GID.
    Of concurrent writers the last wins. A symbolic link at `path` is replaced, not followed.
    `durable=False` skips fsync, for files that mean nothing after a reboot; a power loss may leave those empty.
    """
    partial = path.with_name(f"{path.name[:200]}.{os.getpid()}-{os.urandom(4).hex()}.part")
    if durable:
        _remove_abandoned(path)
    try:
        with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            yield file
            file.flush()
            if owner:
                os.fchown(file.fileno(), *owner)
            if os.fstat(file.fileno()).st_mode & 0o7777 != mode:
                os.fchmod(file.fileno(), mode)
            if durable:
                os.fsync(file.fileno())
        partial.replace(path)
    except BaseException:  # also Ctrl-C
        with suppress(OSError):
            partial.unlink()
        raise
    if durable:
        sync_directory(path.parent)


def final_name(name: str) -> str:
    """Returns the name that an unfinished file of `atomic_write` was to get. Other names are returned unchanged."""
    return match["target"] if (match := _PARTIAL_NAME.fullmatch(name)) else name


def _remove_abandoned(path: Path) -> None:
    """Removes the unfinished versions of a file that killed processes have left. They may hold retired keys."""
    for match in map(_PARTIAL_NAME.fullmatch, os.listdir(path.parent)):
        if match and match["target"] == path.name:
            with suppress(OSError):
                try:
                    os.kill(int(match["pid"]), 0)
                except ProcessLookupError:
                    path.with_name(match[0]).unlink()


def write_file(path: Path, content: bytes, mode: int, *, durable: bool = True) -> bool:
    """Writes a file with `atomic_write`, creating its directory if necessary.

    Returns False if it has this content already. It is then left alone, so that components can start on a full disk.
    """
    if path.is_file() and path.read_bytes() == content:
        path.chmod(mode)
        return False
    make_directories(path.parent)
    with atomic_write(path, mode, durable=durable) as file:
        file.write(content)
    return True


def write_private(path: Path, content: bytes) -> bool:
    """Like `write_file`, for a file that only its owner may read."""
    return write_file(path, content, 0o600)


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
    from component_base.file_locks import file_lock  # Windows has no fcntl

    lock = directory / "unsynced.lock"
    with file_lock(lock, wait=False) as is_only_writer:
        abandoned = list(directory.glob("unsynced-*")) if is_only_writer else []
        if abandoned:
            discard()
    with file_lock(lock, shared=True):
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
