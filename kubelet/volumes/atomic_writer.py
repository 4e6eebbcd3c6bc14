"""Changes all files of a directory at once.

The files are in a directory with a timestamp; `..data` is a symlink to the current one, and each visible name is a
symlink through `..data`. An update writes a new directory, replaces `..data` by a rename, and removes old files. A
reader therefore sees either the old files or the new ones, never a mixture.
"""

import os
import stat
import tempfile
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from component_base import id_maps
from component_base.safe_paths import remove_tree, walk_tree

DATA_LINK = "..data"
NEW_DATA_LINK = "..data_tmp"


@dataclass(frozen=True, slots=True)
class FileProjection:
    data: bytes
    mode: int = 0o644
    uid: int | None = None


def write_atomically(target: Path, payload: Mapping[str, FileProjection], *, fs_group: int | None = None) -> bool:
    """Atomically replaces the files in the volume directory `target` with `payload`, a map from relative path to
    content.

    Returns whether anything changed. Raises ValueError for unsafe paths.
    """
    for path in payload:
        parts = path.split("/")
        if not path or path.startswith("/") or len(path) > 4096:
            raise ValueError(f"invalid path: {path!r} must be relative and not empty")
        if ".." in parts:
            raise ValueError(f"invalid path: {path!r} must not contain '..'")
        if parts[0].startswith(".."):
            raise ValueError(f"invalid path: {path!r} must not start with '..'")
    payload = {os.path.normpath(path): file for path, file in payload.items()}
    target.mkdir(parents=True, exist_ok=True)
    current = _current_data_dir(target)
    if current is not None and _matches_payload(current, payload):
        _link_visible(target, payload)
        return False
    # Use upstream's name format: applications that scan all directories exclude it with patterns such as `..2*`.
    directory = Path(tempfile.mkdtemp(prefix=time.strftime("..%Y_%m_%d_%H_%M_%S.", time.gmtime()), dir=target))
    directory.chmod(0o755)
    try:
        for path, file in payload.items():
            _write_file(directory, path, file, fs_group)
    except (OSError, ValueError):
        remove_tree(directory)  # or each retry would leave another one
        raise
    new_link = target / NEW_DATA_LINK
    new_link.unlink(missing_ok=True)
    new_link.symlink_to(directory.name)
    os.replace(new_link, target / DATA_LINK)
    _link_visible(target, payload)
    visible_names = {path.split("/")[0] for path in payload}
    for entry in target.iterdir():
        if entry.is_symlink() and not entry.name.startswith("..") and entry.name not in visible_names:
            entry.unlink()
    if current is not None and current != directory:
        remove_tree(current)
    return True


def _current_data_dir(target: Path) -> Path | None:
    try:
        name = os.readlink(target / DATA_LINK)
    except OSError:
        return None
    # The result is deleted after an update, so it must be one of our own timestamped directories.
    directory = target / name
    is_ours = name.startswith("..") and name != ".." and "/" not in name
    return directory if is_ours and not directory.is_symlink() and directory.is_dir() else None


def _matches_payload(directory: Path, payload: Mapping[str, FileProjection]) -> bool:
    count = sum(not stat.S_ISDIR(os.lstat(name, dir_fd=parent).st_mode) for parent, name in walk_tree(directory))
    return count == len(payload) and all(
        os.path.isfile(directory / path) and (directory / path).read_bytes() == file.data
        for path, file in payload.items()
    )


def _make_directories(root: Path, names: Sequence[str], fs_group: int | None) -> None:
    """Creates each inside the one before. With whole paths, the time would grow with the square of the depth."""
    parent = os.open(root, os.O_RDONLY | os.O_DIRECTORY)
    try:
        for name in names:
            with suppress(FileExistsError):
                os.mkdir(name, dir_fd=parent)
                os.chmod(name, 0o755, dir_fd=parent)
                if fs_group is not None:
                    os.chown(name, -1, fs_group, dir_fd=parent)
            parent, outer = os.open(name, os.O_RDONLY | os.O_DIRECTORY, dir_fd=parent), parent
            os.close(outer)
    finally:
        os.close(parent)


def _write_file(payload_dir: Path, path: str, file: FileProjection, fs_group: int | None) -> None:
    id_maps.require_mapped("uid", file.uid)
    full_path = payload_dir / path
    _make_directories(payload_dir, path.split("/")[:-1], fs_group)
    full_path.write_bytes(file.data)
    mode = file.mode | 0o440 if fs_group is not None else file.mode
    if file.uid is not None or fs_group is not None:
        os.chown(full_path, -1 if file.uid is None else file.uid, -1 if fs_group is None else fs_group)
    full_path.chmod(mode)


def _link_visible(target: Path, payload: Mapping[str, FileProjection]) -> None:
    """Creates the user-visible symlinks. Existing entries stay, as a container may have a volume mounted on them."""
    for name in {path.split("/")[0] for path in payload}:
        if not os.path.lexists(target / name):
            (target / name).symlink_to(f"{DATA_LINK}/{name}")
