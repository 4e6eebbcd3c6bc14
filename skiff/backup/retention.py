"""Decides which scheduled backups expire. A backup is only ever displaced by newer ones that are at least as good."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Protocol, TypeVar

from skiff.backup import archive
from skiff.node.config import backup_schedule


class Backup(Protocol):
    @property
    def cluster_id(self) -> str: ...

    @property
    def defects(self) -> frozenset[str]:
        """Labels, such as "empty", for the ways in which this backup is incomplete.

        It cannot cause an older backup without these defects to expire.
        """


T = TypeVar("T", bound=Backup)


def expired(backups: Sequence[T], keep: int) -> list[T]:
    """Returns the backups that may be deleted, because the same cluster has at least `keep` newer backups that are no
    less complete.

    `backups` is ordered oldest first. Backups without a cluster ID, which earlier versions wrote, never expire.
    """

    def displaces(newer: T, older: T) -> bool:
        return bool(older.cluster_id) and newer.cluster_id == older.cluster_id and newer.defects <= older.defects

    return [
        backup
        for index, backup in enumerate(backups)
        if sum(displaces(newer, backup) for newer in backups[index + 1 :]) >= keep
    ]


def rotate_files(backups: backup_schedule.BackupSchedule, now: float) -> None:
    """Deletes this node's expired backup files. Unreadable files neither count nor are deleted. Raises OSError."""
    readable = {}
    for _, path in backup_schedule.list_backups(backups, now):
        with suppress(archive.BackupArchiveError, OSError):
            readable[path] = archive.read_contents(path).summary
    old = expired(list(readable.values()), backups.keep)
    for path, summary in readable.items():
        if any(summary is candidate for candidate in old):
            path.unlink(missing_ok=True)
