"""The schedule of repository backups, and the state of all schedules for `skiff status` and `skiff doctor`."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

import msgspec

from component_base.durability import write_private
from component_base.file_locks import file_lock
from contracts.incarnation import RESUME_COMMAND
from kinds.parts import ages
from skiff.backup import attempts, file_destination
from skiff.backup.restic import RepositoryAccess
from skiff.errors import CommandError
from skiff.node.config import backup_schedule
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import storage_checks
from skiff.node.host.preflight import Finding
from skiff.node.supervisor import launch, status

#: A backup is overdue after this multiple of its interval.
OVERDUE_FACTOR = 1.5
GRACE_SECONDS = 1800.0


class RepositorySchedule(backup_schedule.BackupTiming, frozen=True, kw_only=True):
    """The schedule of backups to a restic repository.

    Stored separately from the settings, since it has credentials, and since a restored copy of a cluster must not
    rotate the original's backups.
    """

    access: RepositoryAccess
    keep: int
    #: What went wrong in the last attempt.
    problems: tuple[str, ...] = ()


def load(layout: Layout) -> RepositorySchedule | None:
    """Returns the node's schedule, if it has one. Raises CommandError."""
    try:
        return msgspec.json.decode(layout.backup_repository.read_bytes(), type=RepositorySchedule)
    except FileNotFoundError:
        return None
    except msgspec.DecodeError as error:
        raise CommandError(
            f"{layout.backup_repository} is damaged; run `skiff backup --repository ... --every ...` again"
        ) from error


def save(layout: Layout, repository_schedule: RepositorySchedule) -> None:
    write_private(layout.backup_repository, msgspec.json.encode(repository_schedule))


@contextmanager
def backup_lock(layout: Layout, report: Callable[[str], None]) -> Iterator[None]:
    """Holds a file lock that prevents concurrent backups and restores on this node.

    It is separate from the lock of other skiff commands, so that a long upload does not delay a shutdown.
    """
    layout.run.mkdir(mode=0o711, parents=True, exist_ok=True)
    with file_lock(layout.run / "backup.lock", on_wait=lambda: report("waiting for a running backup or restore")):
        yield


def attempt_findings(subject: str, attempt: attempts.Attempt, interval: float) -> list[Finding]:
    """Returns what `skiff status` says about a schedule's last attempt; nothing if it succeeded."""
    retry = ages.human_duration(interval / 10)
    if attempt.was_suspended:
        hint = f"they continue within {retry} of {RESUME_COMMAND}"
        return [Finding(subject, False, "the cluster was suspended at the last attempt", hint, fatal=False)]
    hint = f"it is retried every {retry}; see `skiff logs supervisor`"
    return [Finding(subject, False, f"the last attempt failed: {problem}", hint) for problem in attempt.problems]


def check_backup_schedules(config: ClusterSettings, layout: Layout, now: float) -> Iterator[Finding]:
    """Checks whether each of the node's backup schedules has produced a recent backup, and yields the results for
    `skiff status` and `skiff doctor`.
    """
    supervisor = status.read(layout.status) if launch.supervisor_pid(layout) else None
    uptime = now - supervisor.started if supervisor else 0.0

    def check_age(subject: str, location: object, last: float, interval: float) -> Finding:
        # Right after boot, a due backup has not had time to run yet.
        is_overdue = now - last > OVERDUE_FACTOR * interval and uptime > GRACE_SECONDS
        detail = (
            f"the latest in {location} is {ages.human_duration(max(0, now - last))} old"
            if last
            else f"none in {location} yet"
        )
        return Finding(subject, not is_overdue, detail, "a backup is overdue; `skiff logs supervisor` shows why")

    if files := config.backup_schedule(layout):
        last = max((time for time, _ in backup_schedule.list_backups(files, now)), default=0.0)
        attempt = attempts.last(layout, "files")
        if not attempt.was_suspended and (problem := file_destination.problem(layout, files)):
            yield Finding("datastore backups", False, problem, file_destination.HINT)
        elif findings := attempt_findings("datastore backups", attempt, files.every_seconds):
            yield from findings
        else:
            yield check_age("datastore backups", files.folder, last, files.every_seconds)
    elif config.role == "control-plane" and not config.etcd_servers:
        yield Finding("datastore backups", False, "turned off", "`skiff backup --every 12h` turns them on", fatal=False)
    if repository_schedule := load(layout):
        yield check_age(
            "volume backups", repository_schedule.access, repository_schedule.last, repository_schedule.every_seconds
        )
        for problem in repository_schedule.problems:
            yield Finding("volume backups", False, problem, "after fixing this, run `skiff backup --now`")
    elif any(storage_checks.volumes_directory(layout).glob("pvc-*")):
        hint = "schedule them: `skiff backup --repository DIRECTORY --password-file FILE --every 24h`"
        yield Finding("volume backups", False, "not scheduled for this node's volumes", hint, fatal=False)
