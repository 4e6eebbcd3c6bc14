"""Regular backups: when the next one is due, and which old ones are deleted.

The times come from the files themselves, so they are also known after the host was off.
"""

from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import msgspec


class Backups(msgspec.Struct, frozen=True, kw_only=True):
    """`keep`: how many backups of this node stay in `folder`, which masters may share. The oldest are deleted."""

    folder: str
    node: str
    every_seconds: float
    keep: int


def file_for(wanted: Backups, now: float) -> Path:
    return Path(wanted.folder) / f"{_beginning(wanted)}{datetime.fromtimestamp(now, UTC):%Y%m%dT%H%M%SZ}.tar"


def _beginning(wanted: Backups) -> str:
    return f"skiff-{wanted.node}-"


def made(wanted: Backups, now: float) -> list[tuple[float, Path]]:
    """(time, file) of each backup, the oldest first. Other files in the folder are not ours.

    Files of the future are left out: the clock was wrong then or is wrong now, so nobody knows how old they are.
    """
    found = []
    for path in Path(wanted.folder).glob(f"{_beginning(wanted)}*.tar"):
        with suppress(ValueError):
            made = datetime.strptime(path.name.removeprefix(_beginning(wanted)), "%Y%m%dT%H%M%S%z.tar")
            found.append((made.timestamp(), path))
    return sorted(one for one in found if one[0] <= now)


def next_time(wanted: Backups, now: float) -> float:
    """Wall time; long past if there is no backup yet."""
    earlier = made(wanted, now)
    return earlier[-1][0] + wanted.every_seconds if earlier else 0.0


def drop_oldest(wanted: Backups, now: float) -> None:
    """Deletes the oldest backups, so that `keep` are left. Raises OSError."""
    for _, path in made(wanted, now)[: -wanted.keep]:
        path.unlink(missing_ok=True)
