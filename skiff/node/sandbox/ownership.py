"""Gives the datastore's directories to its user. A restore, or an earlier version, leaves them owned by root."""

import os
import re
import stat
from collections.abc import Iterator
from pathlib import Path

from component_base.durability import make_directories
from component_base.responsive_directories import make_responsive_directory

#: The datastore's files in a directory outside `member`, which may have other entries too.
_DATASTORE_ENTRY = re.compile(r".*\.(wal|snap|tmp|db)(\.\w+)?")
_HISTORY_ENTRY = re.compile(r"history\.db.*|\w+\.entry.*")


def transfer_ownership(directory: Path, uid: int) -> list[Path]:
    """Makes `uid` the owner of the directory and of the datastore's files in it. Raises OSError.

    Returns the directories to mount: this one, and those that root has linked into it by an absolute path, such as a
    WAL on another disk. A link of any other owner may have been planted by the component, and is never followed.
    """
    make_directories(directory)
    os.chown(directory, uid, uid)
    directory.chmod(0o700)
    directories = [directory]
    for parent, name in _entries(directory):
        entry = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
        try:
            file_stat = os.fstat(entry)
            if not stat.S_ISLNK(file_stat.st_mode):
                os.chown(name, uid, uid, dir_fd=parent, follow_symlinks=False)
            elif file_stat.st_uid == 0:
                destination = Path(os.readlink("", dir_fd=entry))
                if destination.is_absolute() and destination.is_dir() and not destination.is_relative_to(directory):
                    directories += transfer_ownership(destination, uid)
        finally:
            os.close(entry)
    return directories


def transfer_history(directory: Path, uid: int) -> Path:
    """Makes `uid` the owner of the history's directory. Raises OSError, also if it has somebody else's files."""
    make_responsive_directory(directory)
    names = os.listdir(directory)
    own = list(filter(_HISTORY_ENTRY.fullmatch, names))
    if directory.stat().st_uid != uid and len(own) < len(names):
        raise OSError(f"{directory} has other files; --history-dir needs a directory of its own")
    os.chown(directory, uid, uid)
    directory.chmod(0o700)
    for name in own:
        os.chown(directory / name, uid, uid, follow_symlinks=False)
    return directory


def create_file(path: Path, uid: int) -> Path:
    """Creates a file if it is missing, and makes `uid` its owner. Raises OSError, also for a link."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    try:
        os.fchown(descriptor, uid, uid)
    finally:
        os.close(descriptor)
    return path


def reject_planted_links(directory: Path) -> None:
    """Raises OSError if a datastore that runs as root would follow a link that another user has created."""
    for parent, name in _entries(directory) if directory.is_dir() else ():
        file_stat = os.lstat(name, dir_fd=parent)
        if stat.S_ISLNK(file_stat.st_mode) and file_stat.st_uid != 0:
            raise OSError(f"{directory} contains a symbolic link {name!r} that root has not created; remove it")


def _entries(directory: Path) -> Iterator[tuple[int, str]]:
    """Yields (descriptor of the parent, name) of the datastore's files, without following links."""
    top = str(directory.resolve())
    for path, directories, files, parent in os.fwalk(top):
        if path == top and directory.name != "member":
            directories[:] = filter(_DATASTORE_ENTRY.fullmatch, directories)
            files[:] = filter(_DATASTORE_ENTRY.fullmatch, files)
        for name in (*directories, *files):
            yield parent, name
