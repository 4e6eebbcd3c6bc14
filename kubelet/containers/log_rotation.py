"""Rotates, compresses and prunes the log files of a container. Upstream: pkg/kubelet/logs."""

import gzip
import os
import shutil
from pathlib import Path

from component_base.safe_paths import open_no_symlinks
from kubelet.containers.config import LOG_PATH_DEPTH

GZIP_SUFFIX = ".gz"


def rotate_if_too_large(path: Path, limit: int, timestamp_ms: int) -> Path | None:
    """Renames a log that has reached `limit` bytes. Returns the new path, or None if no rotation is due.

    The path is also returned if the log was deleted: in both cases the runtime must reopen it.
    """
    rotated = path.with_name(f"{path.name}.{timestamp_ms}")
    try:
        if 0 <= limit <= path.stat().st_size:  # a negative limit means unlimited
            return path.rename(rotated)
    except FileNotFoundError:
        return rotated
    return None


def undo_log_rotation(path: Path, rotated: Path) -> None:
    """Moves a rotated container log back to `path`.

    This is needed if the container runtime did not reopen the log and still writes to the rotated file.
    """
    try:
        # Unlike a rename, this never replaces a new file: the runtime may have reopened the log, its response lost.
        path.hardlink_to(rotated)
    except (FileExistsError, FileNotFoundError):
        return
    rotated.unlink()


def prune_rotated_logs(path: Path, keep: int) -> None:
    """Compresses the rotated files of the container log `path`, except the newest, and deletes the oldest ones.

    At most `keep` files remain, including the current log.
    """
    # Sort by timestamp (fixed width). Files of upstream's kubelet, whose dates contain a dash, come first.
    rotated = sorted(path.parent.glob(f"{path.name}.*"), key=lambda p: ("-" not in p.name[len(path.name) :], p.name))
    for old in rotated[: max(0, len(rotated) - (keep - 1))]:
        old.unlink()
    for file in rotated[-(keep - 1) : -1] if keep > 1 else ():
        if file.suffix == GZIP_SUFFIX or not file.exists():
            continue
        temp_path = file.with_name(f".{file.name}.part")
        with (
            os.fdopen(open_no_symlinks(file, LOG_PATH_DEPTH, os.O_RDONLY), "rb") as source,
            os.fdopen(
                open_no_symlinks(temp_path, LOG_PATH_DEPTH, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o640), "wb"
            ) as target,
        ):
            with gzip.open(target, "wb") as compressed:
                shutil.copyfileobj(source, compressed)
            target.flush()
            os.fsync(target.fileno())  # before the original is removed
        os.replace(temp_path, file.with_name(file.name + GZIP_SUFFIX))
        file.unlink()
