"""Applies fsGroup: changes the group of a volume's files, and sets setgid so that new files inherit it.

Other pods may modify the volume concurrently. Each file is therefore changed through its descriptor, without following
symlinks, which could point to host files.

Storage may reject ownership changes, as NFS does with root squashing. As in upstream, the pod then gets the volume
unchanged.
"""

import logging
import os
import stat
from itertools import chain
from pathlib import Path

from component_base.safe_paths import walk_bottom_up

log = logging.getLogger(__name__)
DIRECTORY_MODE = 0o2770
FILE_MODE = 0o660


def apply_fs_group(path: Path, group: int | None, *, only_if_root_differs: bool = False) -> None:
    """Applies fsGroup recursively. With `only_if_root_differs`, does nothing if `path` itself already matches."""
    if group is None:
        return
    root = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    last_error = ""
    try:
        file_stat = os.fstat(root)
        if only_if_root_differs and file_stat.st_gid == group and file_stat.st_mode & DIRECTORY_MODE == DIRECTORY_MODE:
            return
        # The root directory is changed last, as a sign that everything in it is done.
        for parent, name in chain(walk_bottom_up(root, through_mounts=True), [(root, ".")]):
            try:
                _set_group(parent, name, group)
            except FileNotFoundError:
                pass  # another process has just removed it
            except OSError as error:
                last_error = f"{name}: {error.strerror}"
    finally:
        os.close(root)
    if last_error:
        log.warning("cannot set ownership of some files in %s to fsGroup %d: %s", path, group, last_error)


def _set_group(parent: int, name: str, group: int) -> None:
    """Changes only what differs: chown and chmod set the ctime, so that backups and replicas read the file again."""
    entry = os.open(name, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=parent)
    try:
        file_stat = os.fstat(entry)
        has_other_group = file_stat.st_gid != group
        if stat.S_ISLNK(file_stat.st_mode):
            if has_other_group:
                os.chown(name, -1, group, dir_fd=parent, follow_symlinks=False)
            return
        fd_path = f"/proc/self/fd/{entry}"  # the only way to change a file that is opened with O_PATH
        if has_other_group:
            os.chown(fd_path, -1, group)
        mode = stat.S_IMODE(file_stat.st_mode)
        extra_mode = DIRECTORY_MODE if stat.S_ISDIR(file_stat.st_mode) else FILE_MODE
        if has_other_group or mode | extra_mode != mode:  # chown has cleared the set-ID bits
            os.chmod(fd_path, mode | extra_mode)
    finally:
        os.close(entry)
