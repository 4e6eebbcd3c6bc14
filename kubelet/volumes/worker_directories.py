"""Keeps a worker's symbolic links from leading pods to this host's other files.

A host directory that is restored from another node's backup keeps its links, since absolute ones have a meaning inside
a container. But the path of a hostPath or `local` volume is resolved on the host, and a compromised worker may have
made a part of it a link to `/`. So the restore records such directories in a file of the kubelet's root directory.

A container can swap the entries of such a directory at any time. So a path through one is resolved once, opened without
following links, and mounted by its descriptor.
"""

import contextlib
import errno
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

import msgspec

from component_base.durability import make_directories, write_private
from component_base.safe_paths import open_beneath

FILE = "directories-from-workers.json"
#: The kernel's limit; see path_resolution(7).
_MAX_LINKS = 40


def record(root: Path, directory: str, worker: str) -> None:
    """Adds the real path of a directory that gets the files of `worker`. Raises OSError."""
    make_directories(root, 0o750)  # on a new host, no kubelet has run yet
    write_private(root / FILE, msgspec.json.encode(_read(root) | {directory: worker}))


def _read(root: Path) -> dict[str, str]:
    try:
        return msgspec.json.decode((root / FILE).read_bytes(), type=dict[str, str])
    except FileNotFoundError:
        return {}
    except msgspec.MsgspecError:
        raise OSError(errno.EBADMSG, f"{root / FILE} is damaged") from None


def resolve(root: Path, path: str) -> Path | None:
    """Returns the real path if it depends on an entry of a worker's directory, otherwise None. Blocks.

    Raises OSError if a link from a worker leads it out of that worker's directories.
    """
    if not (workers := _read(root)):
        return None
    current, pending, links = Path("/"), path.split("/")[::-1], 0
    first_link, origin, depends_on_worker = None, None, False
    while pending:
        if (name := pending.pop()) in ("", "."):
            continue
        worker = _worker_of(current, workers)
        depends_on_worker |= worker is not None
        entry = current.parent if name == ".." else current / name
        if not (target := _link_target(entry)):
            current = entry
            continue
        if first_link is None and worker is not None:
            first_link, origin = entry, worker
        # No link of the host may come after it: those in /proc lead elsewhere for the container runtime.
        if first_link and worker != origin:
            raise _escape_error(first_link)
        if (links := links + 1) > _MAX_LINKS:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
        if target.startswith("/"):
            current = Path("/")
        pending += reversed(target.split("/"))
    if first_link and _worker_of(current, workers) != origin:
        raise _escape_error(first_link)
    return current if depends_on_worker else None


@contextlib.contextmanager
def pinned(root: Path, path: str, mkdir_mode: int | None = None) -> Iterator[str]:
    """Yields a path that leads this process to the result of `resolve`, even if that is replaced; or else `path`.

    With `mkdir_mode`, a missing result is created as a directory. Blocks. Raises OSError.
    """
    if (real := resolve(root, path)) is None:
        yield path
        return
    descriptor = open_beneath("/", real.parts[1:], mkdir_mode)
    try:
        yield f"/proc/self/fd/{descriptor}"
    finally:
        os.close(descriptor)


def _escape_error(link: Path) -> PermissionError:
    return PermissionError(
        f"{str(link)!r} is a symbolic link from a worker's backup, and leads out of the restored directories; "
        "replace the link, or mount its target if you trust it"
    )


def _link_target(path: Path) -> str:
    """Returns "" unless it is a link. Raises OSError if that is unknown, as for a path that exceeds PATH_MAX."""
    try:
        return os.readlink(path)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOENT, errno.ENOTDIR):
            raise
        return ""


def _worker_of(path: Path, workers: Mapping[str, str]) -> str | None:
    """Returns the origin of the innermost recorded directory that contains a real path."""
    return next((workers[str(parent)] for parent in (path, *path.parents) if str(parent) in workers), None)
