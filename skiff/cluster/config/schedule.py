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


class Backups(msgspec.Struct, frozen=True, kw_only=True):
    """A schedule for backup files.

    `keep` is the number of this node's backups to retain in `folder`, which nodes may share. "" is the default
    directory.
    """

    folder: str
    node: str
    every_seconds: float
    keep: int


def file_for(wanted: Backups, now: float) -> Path:
    return Path(wanted.folder) / f"{_beginning(wanted)}{datetime.fromtimestamp(now, UTC):%Y%m%dT%H%M%SZ}.tar"


def _beginning(wanted: Backups) -> str:
    return f"skiff-{wanted.node}-"


def made(wanted: Backups, now: float) -> list[tuple[float, Path]]:
    """Returns (timestamp, path) of this node's backups, oldest first.

    Skips files dated in the future: the clock was or is wrong, so their age is unknown.
    """
    found = []
    for path in Path(wanted.folder).glob(f"{_beginning(wanted)}*.tar"):
        with suppress(ValueError):
            made = datetime.strptime(path.name.removeprefix(_beginning(wanted)), "%Y%m%dT%H%M%S%z.tar")
            found.append((made.timestamp(), path))
    return sorted(one for one in found if one[0] <= now)


def next_time(wanted: Backups, now: float) -> float:
    """Returns the Unix time at which the next backup is due, or 0 if there is no backup yet."""
    earlier = made(wanted, now)
    return earlier[-1][0] + wanted.every_seconds if earlier else 0.0


def leftovers(wanted: Backups) -> list[Path]:
    """Returns the temporary directories of this node's interrupted backups."""
    return list(Path(wanted.folder).glob(f".{_beginning(wanted)}????????T??????Z.tar.*"))


class Timing(msgspec.Struct, frozen=True, kw_only=True):
    """The part of a repository's schedule that the supervisor reads."""

    every_seconds: float
    #: The time of the last backup, in seconds since the epoch.
    last: float = 0.0


def read_timing(path: Path) -> Timing | None:
    """Returns None if there is no readable schedule; `skiff doctor` reports a damaged one."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=Timing)
    except (OSError, msgspec.DecodeError):
        return None


def next_repository_time(path: Path, now: float) -> float:
    """Like `next_time`, for the schedule in this file. Infinite once that is removed."""
    timing = read_timing(path)
    if timing is None:
        return float("inf")
    return timing.last + timing.every_seconds if timing.last <= now else 0.0
