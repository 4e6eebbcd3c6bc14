"""Keeps scheduled backup files from going to the disk below an unmounted NAS.

A bare mount point looks like any directory, so the node records on which mounts it has seen the directory.
"""

import os
from collections.abc import Set
from contextlib import suppress
from pathlib import Path

import msgspec

from component_base import mount_table
from component_base.durability import make_directories, write_private
from component_base.processes import read_text_or_empty
from skiff.errors import CommandError
from skiff.node.config import backup_schedule
from skiff.node.config.backup_schedule import BackupSchedule
from skiff.node.config.settings import Layout
from skiff.node.host import storage_checks

_RECORD = "mounts.json"
HINT = "mount its disk, or choose a directory again with `skiff backup schedule files DIRECTORY`"


def create(layout: Layout, directory: Path) -> None:
    """Creates the directory of a new schedule, and records its mounts. Raises CommandError, OSError."""
    if missing := _fstab_mounts(directory) - _mounts(directory):
        raise CommandError(f"{min(missing)} is in {storage_checks.FSTAB} but is not mounted; mount it first")
    make_directories(directory, 0o700)
    record_mounts(layout, directory)


def record_mounts(layout: Layout, directory: Path) -> None:
    """Records the mounts that hold the directory now as required. Raises OSError."""
    make_directories(layout.backup_records, 0o700)
    write_private(layout.backup_records / _RECORD, msgspec.json.encode({str(directory): sorted(_mounts(directory))}))


def problem(layout: Layout, schedule: BackupSchedule) -> str:
    """Returns why nothing may be written to the schedule's directory, or ""."""
    directory = Path(schedule.folder)
    recorded = None
    with suppress(FileNotFoundError, msgspec.DecodeError):
        content = (layout.backup_records / _RECORD).read_bytes()
        recorded = msgspec.json.decode(content, type=dict[str, set[str]]).get(str(directory))
    mounted = _mounts(directory)
    if missing := _fstab_mounts(directory).union(recorded or ()) - mounted:
        return f"{min(missing)} is not mounted"
    if directory == layout.auto_backups:
        return ""
    if not directory.is_dir():
        return f"the directory {directory} is missing"
    # Earlier versions recorded nothing, but wrote the first file when the schedule was created.
    may_be_bare = recorded is None and mounted <= _mounts(layout.state)
    if may_be_bare and not backup_schedule.list_backups(schedule, float("inf")):
        return f"the earlier backups in {directory} are missing"
    return ""


def require_mounts(directory: Path, recorded: Set[str]) -> frozenset[str]:
    """Returns a directory's mounts. Raises CommandError if one of /etc/fstab or of `recorded` is missing."""
    mounted = _mounts(directory)
    if missing := (_fstab_mounts(directory) | recorded) - mounted:
        raise CommandError(f"{min(missing)} is not mounted; mount it, or choose another directory")
    return frozenset(mounted)


def _mounts(directory: Path) -> set[str]:
    os.path.exists(f"{directory}/.")  # triggers an automount
    return set(filter(directory.resolve().is_relative_to, mount_table.storage_mount_points(mount_table.read()))) - {"/"}


def _fstab_mounts(directory: Path) -> set[str]:
    real = directory.resolve()
    points = mount_table.fstab_mount_points(read_text_or_empty(storage_checks.FSTAB))
    # Unrelated mount points are not resolved, since an unresponsive one would block.
    related = [point for point in points if directory.is_relative_to(point) or real.is_relative_to(point)]
    return set(filter(real.is_relative_to, map(os.path.realpath, related))) - {"/"}
