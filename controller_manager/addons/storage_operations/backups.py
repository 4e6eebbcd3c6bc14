"""Decides when the cluster is backed up, and which objects of past backups are kept. Pure."""

from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from apimachinery import timestamps
from contracts.storage_operations import (
    MIN_BACKUP_INTERVAL_SECONDS,
    ROLLBACK_ANNOTATION,
    BackupSpec,
    ClusterBackup,
    ClusterBackupSchedule,
    Phase,
    current_cycle,
    runs_of,
)
from contracts.volume_records import VolumeRecord
from controller_manager.views import Node

#: A new schedule leaves its first backup to the command that has created it, and a new node has time to start.
FIRST_DELAY_SECONDS = 30.0
HISTORY_LIMIT = 10
#: In one interval, since a node may come and go all the time.
MAX_EARLY_RETRIES = 20
#: From a restore or rollback to its extra backup. A rollback has time to finish, and its owner to undo it.
RESTORE_DELAY_SECONDS = 600.0
#: Before each retry of a volume that a backup has missed, as one that was moving. Then it waits for a regular backup.
VOLUME_RETRY_SECONDS = 60.0, 600.0, 3600.0


def restore_times(volumes: Iterable[tuple[str, VolumeRecord]]) -> dict[str, float]:
    """Returns when each node last got a restored volume. `volumes` has (node, record).

    A volume's last backup may have begun before the restore, or be in another schedule's repository. So it only keeps
    a later migration or failover from counting as a restore.
    """
    times: dict[str, float] = {}
    for node, record in volumes:
        branch = record.current_branch
        if branch.afterBackup is None or record.hold:
            continue
        has_moved = record.generation > branch.generation
        if has_moved and record.backup and record.backup.sequence > branch.afterBackup:
            continue
        times[node] = max(times.get(node, 0.0), record.switchTime)
    return times


def next_backup(
    schedule: ClusterBackupSchedule,
    backups: Sequence[ClusterBackup],
    nodes: Mapping[str, Node],
    now: float,
    restored: Mapping[str, float] | None = None,
) -> tuple[float, BackupSpec] | None:
    """Returns the next backup and when it is due. `backups` are sorted oldest first.

    A node that has joined or returned is backed up at once, and one that has failed after a tenth of the interval.
    One whose volume was missed, or that is in `restored`, the result of `restore_times`, is backed up again.
    So is any one node after a rollback, since the others follow it. These backups displace no others.
    """
    runs = [run for run in runs_of(schedule, backups, now) if run.is_scheduled and not run.spec.verify]
    unfinished = [run for run in runs if not run.status.phase.is_final]
    # One that only waits for late nodes does not keep the others from their next backup.
    if schedule.spec.suspend or any(not run.status.lateNodes for run in unfinished):
        return None
    late = {name for run in unfinished for name in run.status.lateNodes}
    full = BackupSpec(schedule=schedule.metadata.name)
    if not (cycle := current_cycle(runs)):
        created = timestamps.parse_or(schedule.metadata.creationTimestamp, 0.0)
        first = max(created, schedule.spec.credentialsRevision / 1000) + FIRST_DELAY_SECONDS
        return (first if first <= now + 2 * FIRST_DELAY_SECONDS else now), full
    retry = timestamps.parse_or(cycle[-1].status.completionTime, cycle[-1].created) + schedule.spec.period(now) / 10
    if cycle[0].status.phase == Phase.FAILED:
        return retry, full
    results = {node.name: node for backup in cycle for node in backup.status.nodes}
    tried = {*results, *(name for backup in cycle for name in backup.spec.nodes)}
    due = {}
    for name, node in nodes.items():
        if node.is_available and name not in late and not (name in results and results[name].snapshot):
            ready = next(condition for condition in node.status.conditions if condition.type == "Ready")
            since = timestamps.parse_or(ready.lastTransitionTime, 0.0)
            has_returned = since > cycle[-1].created and len(cycle) < MAX_EARLY_RETRIES
            due[name] = min(retry, since + FIRST_DELAY_SECONDS) if has_returned or name not in tried else retry
    extra = _volume_retry_times(cycle)
    available = sorted(name for name, node in nodes.items() if node.is_available and name not in late)
    rolled_back = timestamps.parse_or(schedule.metadata.annotations.get(ROLLBACK_ANNOTATION), 0.0)
    for name, time in (*(restored or {}).items(), *((name, rolled_back) for name in available[:1])):
        if cycle[-1].created < time <= now:
            extra.setdefault(name, time + RESTORE_DELAY_SECONDS)
    for name, time in extra.items():
        if name in available and len(cycle) < MAX_EARLY_RETRIES:
            due.setdefault(name, time)
    regular = schedule.spec.next_time(cycle[0].created)
    if due and max(now, first := min(due.values())) < regular:
        return first, replace(full, nodes=tuple(sorted(name for name, time in due.items() if time <= max(first, now))))
    return regular, full


def _volume_retry_times(cycle: Sequence[ClusterBackup]) -> dict[str, float]:
    """Returns when each node is due whose volume the cycle's last manifest lacks.

    An earlier one of the cycle does not make up for it, since a restore takes the last.
    """
    written = [backup for backup in cycle if backup.status.backup]
    finished = timestamps.parse_or(cycle[-1].status.completionTime, cycle[-1].created)
    times: dict[str, float] = {}
    for volume in written[-1].status.volumes if written else ():
        if volume.copy:
            continue
        # A retry that has failed altogether counts, too.
        misses = sum(all(v.name != volume.name or not v.copy for v in backup.status.volumes) for backup in cycle)
        if misses <= len(VOLUME_RETRY_SECONDS):
            time = finished + VOLUME_RETRY_SECONDS[misses - 1]
            times[volume.node] = min(time, times.get(volume.node, time))
    return times


def next_verification(
    schedule: ClusterBackupSchedule, backups: Sequence[ClusterBackup], now: float
) -> tuple[float, BackupSpec] | None:
    """Returns the next test restore and when it is due. `backups` are sorted oldest first."""
    runs, interval = runs_of(schedule, backups, now), schedule.spec.verifyIntervalSeconds
    is_busy = any(not (run.status.phase.is_final or run.status.lateNodes) for run in runs)
    if schedule.spec.suspend or not interval or is_busy or not any(run.status.backup for run in runs):
        return None
    interval = max(interval, MIN_BACKUP_INTERVAL_SECONDS)
    times = [
        run.created + (interval / 10 if run.status.phase == Phase.FAILED else interval)
        for run in runs
        if run.spec.verify and run.is_automatic
    ]
    return (times[-1] if times else now), BackupSpec(verify=True, schedule=schedule.metadata.name)


def expired(
    schedules: Sequence[ClusterBackupSchedule], backups: Sequence[ClusterBackup], now: float
) -> list[ClusterBackup]:
    """Returns the finished objects that are no longer needed. `backups` are sorted oldest first."""
    # After the clock was set back, each run from the future would in its turn pass for the backup that is due.
    latest = {schedule.metadata.name: now + schedule.spec.period(now) for schedule in schedules}
    kept = [run for run in backups if run.created <= latest.get(run.spec.schedule, run.created)][-HISTORY_LIMIT:]
    for schedule in schedules:
        runs = runs_of(schedule, backups, now)
        for subset in (runs, [run for run in runs if run.is_scheduled]):
            kept += [*current_cycle(subset), *[run for run in subset if run.spec.verify][-1:]]
    return [backup for backup in backups if backup.status.phase.is_final and backup not in kept]
