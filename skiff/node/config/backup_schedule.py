"""Computes when the next scheduled backup is due.

The times come from the files themselves, so they are also known after the host was off.
"""

from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import msgspec

#: The schedule of a control-plane node on which none was configured.
DEFAULT_SECONDS, DEFAULT_KEEP = 12 * 3600.0, 7
#: Seconds after the supervisor's start during which backups would compete with starting pods.
DEFAULT_DELAY = 600.0


class BackupSchedule(msgspec.Struct, frozen=True, kw_only=True):
    """A schedule for backup files.

    `keep` is the number of this node's backups to retain in `folder`, which nodes may share. "" is the default
    directory.
    """

    folder: str
    node: str
    every_seconds: float
    keep: int


def backup_path(schedule: BackupSchedule, now: float) -> Path:
    return Path(schedule.folder) / f"{_filename_prefix(schedule)}{datetime.fromtimestamp(now, UTC):%Y%m%dT%H%M%SZ}.tar"


def _filename_prefix(schedule: BackupSchedule) -> str:
    return f"skiff-{schedule.node}-"


def list_backups(schedule: BackupSchedule, now: float) -> list[tuple[float, Path]]:
    """Returns (timestamp, path) of this node's backups, oldest first.

    Skips files dated in the future: the clock was or is wrong, so their age is unknown.
    """
    backups = []
    for path in Path(schedule.folder).glob(f"{_filename_prefix(schedule)}*.tar"):
        with suppress(ValueError):
            created = datetime.strptime(path.name.removeprefix(_filename_prefix(schedule)), "%Y%m%dT%H%M%S%z.tar")
            backups.append((created.timestamp(), path))
    return sorted(backup for backup in backups if backup[0] <= now)


def next_time(schedule: BackupSchedule, now: float) -> float:
    """Returns the Unix time at which the next backup is due, or 0 if there is no backup yet."""
    earlier = list_backups(schedule, now)
    return earlier[-1][0] + schedule.every_seconds if earlier else 0.0


def interrupted_backup_dirs(schedule: BackupSchedule) -> list[Path]:
    """Returns the temporary directories of this node's interrupted backups."""
    return list(Path(schedule.folder).glob(f".{_filename_prefix(schedule)}????????T??????Z.tar.*"))


class BackupTiming(msgspec.Struct, frozen=True, kw_only=True):
    """The interval and last run time of scheduled restic backups, from which the supervisor computes when the next one
    is due.
    """

    every_seconds: float
    #: The time of the last backup, in seconds since the epoch.
    last: float = 0.0


def read_timing(path: Path) -> BackupTiming | None:
    """Reads the interval and last run time of restic backups from the schedule file `path`.

    Returns None if the file is missing or damaged; `skiff doctor` reports the latter.
    """
    try:
        return msgspec.json.decode(path.read_bytes(), type=BackupTiming)
    except (OSError, msgspec.DecodeError):
        return None


def next_repository_time(path: Path, now: float) -> float:
    """Returns the Unix time at which the next restic backup is due according to the schedule file `path`, or infinity
    if there is no readable schedule.
    """
    timing = read_timing(path)
    if timing is None:
        return float("inf")
    return timing.last + timing.every_seconds if timing.last <= now else 0.0
