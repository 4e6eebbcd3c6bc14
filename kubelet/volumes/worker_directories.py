"""Keeps a worker's symbolic links from leading pods to this host's other files.

A host directory that is restored from another node's backup keeps its links, since absolute ones have a meaning inside
a container. But the path of a hostPath or `local` volume is resolved on the host, and a compromised worker may have
made a part of it a link to `/`. So the restore records such directories in a file of the kubelet's root directory.
"""

import errno
import os
from collections.abc import Mapping
from pathlib import Path

import msgspec

from component_base.durability import make_directories, write_private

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


def check(root: Path, path: str) -> None:
    """Raises OSError if a link from a worker leads a path out of that worker's directories. Blocks."""
    if (workers := _read(root)) and (link := _find_escape(path, workers)):
        raise PermissionError(
            f"{str(link)!r} is a symbolic link from a worker's backup, and leads out of the restored directories; "
            "replace the link, or mount its target if you trust it"
        )


def _find_escape(path: str, workers: Mapping[str, str]) -> Path | None:
    """Resolves a path, and returns the first link from a worker unless the rest stays in that worker's directories."""
    current, pending, links = Path("/"), path.split("/")[::-1], 0
    first_link, origin = None, None
    while pending:
        name = pending.pop()
        entry = current.parent if name == ".." else current / name
        if not (target := _link_target(entry)):
            current = entry
            continue
        worker = _worker_of(current, workers)
        if first_link is None and worker is not None:
            first_link, origin = entry, worker
        # No link of the host may come after it: those in /proc lead elsewhere for the container runtime.
        if first_link and worker != origin:
            return first_link
        if (links := links + 1) > _MAX_LINKS:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), path)
        if target.startswith("/"):
            current = Path("/")
        pending += reversed(target.split("/"))
    return first_link if _worker_of(current, workers) != origin else None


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
