"""Decides when the cluster is backed up, and which objects of past backups are kept. Pure."""

from collections.abc import Mapping, Sequence

from apimachinery import timestamps
from contracts.storage_operations import BackupSpec, ClusterBackup, ClusterBackupSchedule, Phase, current_cycle
from controller_manager.views import Node

#: A new schedule leaves its first backup to the command that has created it, and a new node has time to start.
FIRST_DELAY_SECONDS = 30.0
HISTORY_LIMIT = 10
#: In one interval, since a node may come and go all the time.
MAX_EARLY_RETRIES = 20


def next_backup(
    schedule: ClusterBackupSchedule, backups: Sequence[ClusterBackup], nodes: Mapping[str, Node], now: float
) -> tuple[float, BackupSpec] | None:
    """Returns the next backup and when it is due. `backups` are sorted oldest first.

    A node that has joined or returned is backed up at once, and one that has failed after a tenth of the interval.
    """
    if schedule.spec.suspend or any(not backup.status.phase.is_final for backup in backups):
        return None
    interval = schedule.spec.intervalSeconds
    cycle = current_cycle([backup for backup in backups if _created(backup) <= now + interval])
    if not cycle:
        created = timestamps.parse_or(schedule.metadata.creationTimestamp, 0.0)
        return (created + FIRST_DELAY_SECONDS if created <= now + FIRST_DELAY_SECONDS else now), BackupSpec()
    retry = timestamps.parse_or(cycle[-1].status.completionTime, 0.0) + interval / 10
    if cycle[0].status.phase == Phase.FAILED:
        return retry, BackupSpec()
    results = {node.name: node for backup in cycle for node in backup.status.nodes}
    tried = {*results, *(name for backup in cycle for name in backup.spec.nodes)}
    due = {}
    for name, node in nodes.items():
        if node.is_available and not (name in results and results[name].snapshot):
            ready = next(condition for condition in node.status.conditions if condition.type == "Ready")
            since = timestamps.parse_or(ready.lastTransitionTime, 0.0)
            has_returned = since > _created(cycle[-1]) and len(cycle) < MAX_EARLY_RETRIES
            due[name] = min(retry, since + FIRST_DELAY_SECONDS) if has_returned or name not in tried else retry
    regular = _created(cycle[0]) + interval
    if due and max(now, first := min(due.values())) < regular:
        return first, BackupSpec(tuple(sorted(name for name, time in due.items() if time <= max(first, now))))
    return regular, BackupSpec()


def expired(backups: Sequence[ClusterBackup]) -> list[ClusterBackup]:
    """Returns the finished objects that are no longer needed. `backups` are sorted oldest first."""
    kept = [*backups[-HISTORY_LIMIT:], *current_cycle(backups), *[b for b in backups if b.spec.verify][-1:]]
    return [backup for backup in backups if backup.status.phase.is_final and backup not in kept]


def _created(backup: ClusterBackup) -> float:
    return timestamps.parse_or(backup.metadata.creationTimestamp, 0.0)
