"""Which backups remain, according to "Retention" in docs/backup-reference.md. It shares no code with skiff."""

import time
from collections.abc import Sequence
from dataclasses import dataclass


@dataclass
class Backup:
    id: str
    #: Its data are from between these times.
    start: float
    end: float
    #: The applications whose data it must have.
    applications: list[str]
    #: The same for a scheduled backup and its repetitions for late nodes. None if it never expires.
    cycle: int | None = None
    is_complete: bool = True


def retained(backups: Sequence[Backup], keep: int, keep_monthly: int) -> list[Backup]:
    """Returns what is left of `backups`, which are oldest first, after a scheduled backup."""
    scheduled = [backup for backup in backups if backup.cycle is not None]
    best_last = sorted(scheduled, key=lambda backup: backup.is_complete)
    by_month = {time.gmtime(backup.start)[:2]: backup for backup in best_last}
    monthly = [by_month[month] for month in sorted(by_month, reverse=True)[:keep_monthly]]

    def is_recent(backup: Backup) -> bool:
        newer = scheduled[scheduled.index(backup) :]
        return len({other.cycle for other in newer if other.is_complete >= backup.is_complete}) <= keep

    return [backup for backup in backups if backup.cycle is None or backup in monthly or is_recent(backup)]
