"""`skiff backup`: writes, schedules and lists backups."""

import asyncio
import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import click
import msgspec

from apimachinery import timestamps
from component_base.clock import SystemClock
from component_base.durability import make_directories
from component_base.safe_paths import disk_usage
from contracts.incarnation import RESUME_COMMAND
from skiff.backup import (
    archive,
    attempts,
    catalog,
    datastore,
    file_destination,
    file_move_journal,
    rehearsal,
    repository_check,
    retention,
    schedules,
    suspension,
    worker_passwords,
)
from skiff.backup.node_backup import BackupRun, cluster_id_of
from skiff.backup.restic import INCOMPLETE, RepositoryAccess, Restic, read_password
from skiff.backup.retention import RetentionPolicy
from skiff.backup.schedules import RepositorySchedule, backup_lock
from skiff.backup.volume_data import SCRATCH
from skiff.commands.conventions import STATE_DIR, ProgressPrinter, fail
from skiff.commands.token import parse_duration_flag, require_control_plane
from skiff.ctl.printing.columns import print_table
from skiff.errors import CommandError
from skiff.node import workflow
from skiff.node.config import backup_schedule, settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import storage_checks
from skiff.node.host.file_permissions import untrusted_writer
from skiff.node.supervisor import launch
from skiff.node.workflow import Reporter

MIN_INTERVAL_SECONDS = 300.0
REPOSITORY = click.option(
    "--repository",
    default="",
    metavar="LOCATION",
    help="restic repository: a directory, or s3:https://HOST/BUCKET with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.",
)
PASSWORD_FILE = click.option(
    "--password-file",
    type=click.Path(path_type=Path, dir_okay=False, exists=True),
    envvar="RESTIC_PASSWORD_FILE",
    help="File with the repository's password. Default: $RESTIC_PASSWORD_FILE or $RESTIC_PASSWORD.",
)


def _keep_option(name: str, periods: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    text = f"Also keep a repository's last backup of each of this many {periods}."
    return click.option(f"--keep-{name}", default=0, type=click.IntRange(0), help=text)


@click.command(short_help="Back up the datastore, keys, volumes and images.")
@click.argument("file", type=click.Path(path_type=Path), required=False)
@STATE_DIR
@REPOSITORY
@PASSWORD_FILE
@click.option("--every", default="", metavar="TIME", help="Schedule backups at this interval; `never` turns them off.")
@click.option(
    "--keep",
    default=backup_schedule.DEFAULT_KEEP,
    show_default=True,
    type=click.IntRange(1),
    help="Number of scheduled backups to keep.",
)
@_keep_option("daily", "days")
@_keep_option("weekly", "weeks")
@_keep_option("monthly", "months")
@click.option(
    "--verify", is_flag=True, help="Restore a backup to scratch space as a test; FILE names a directory for it."
)
@click.option("--snapshot", default="", metavar="ID", help="The backup to --verify. Default: this node's newest.")
@click.option("--list", "lists", is_flag=True, help="List the scheduled backup files, or the backups in --repository.")
@click.option("--now", is_flag=True, help="Run this node's scheduled backup to its repository immediately.")
@click.option("--worker-password", "worker", metavar="NODE", help="Print this worker's repository password.")
@click.option("--scheduled", is_flag=True, hidden=True, help="Write a scheduled backup file (internal).")
def backup(
    file: Path | None,
    state_dir: Path,
    repository: str,
    password_file: Path | None,
    every: str,
    verify: bool,
    snapshot: str,
    lists: bool,
    now: bool,
    worker: str | None,
    scheduled: bool,
    **keep: int,
) -> None:
    """Back up the running cluster.

    FILE gets the datastore, keys and settings, unencrypted, but no volumes. A repository also gets this node's volumes
    and locally built images, incrementally and encrypted; run the command on every node that has volumes.
    Never copy the main password to a worker: --worker-password prints one that opens only that worker's backups.

    Pods that write to their volumes are paused for a moment, so that the backup is crash-consistent.
    Exit code 3 means that a backup was written, but is incomplete or inconsistent; the output says why.

    \b
    skiff backup /backups/monday.tar
    skiff backup --every 6h --keep 28 /backups
    skiff backup --repository /mnt/nas/skiff --password-file pw --every 24h
    """
    layout = Layout.of(state_dir)
    report = ProgressPrinter(SystemClock()).report
    modes = sum(map(bool, (every, lists, now, worker, verify)))
    if modes > 1 or (file and not verify and (repository or lists or now or worker)) or (now and repository):
        fail("these options cannot be combined; see `skiff backup --help`", 2)
    policy = RetentionPolicy(**keep)
    if policy != RetentionPolicy(keep=policy.keep) and not (repository and every):
        fail("--keep-daily, --keep-weekly and --keep-monthly need --repository and --every", 2)
    if snapshot and not verify:
        fail("--snapshot needs --verify", 2)
    try:
        if verify:
            access = RepositoryAccess.from_flags(repository, password_file) if repository else None
            _verify(layout, access, snapshot, file, report)
        elif worker is not None:
            click.echo(worker_passwords.derive(read_password(password_file), worker))
        elif now:
            exit_if_incomplete("backup", _run_repository_schedule(layout, report))
        elif repository and every == "never":
            with backup_lock(layout, report):
                layout.backup_repository.unlink(missing_ok=True)
            click.echo("Scheduled backups to the repository are off; existing backups stay.")
        elif repository and lists:
            _list_repository(layout, Restic(RepositoryAccess.from_flags(repository, password_file), None, report))
        elif repository:
            _use_repository(layout, RepositoryAccess.from_flags(repository, password_file), every, policy, report)
        elif lists:
            _list_files(layout)
        elif every:
            _schedule_files(layout, file, every, policy.keep, report)
        elif scheduled:
            _run_file_schedule(*require_control_plane(state_dir), report)
        else:
            _write_file(*require_control_plane(state_dir), file, report)
    except OSError as error:
        fail(f"{file or 'the backup'} cannot be written: {error}")


def exit_if_incomplete(operation: str, problems: list[str]) -> None:
    if problems:
        fail("\n  ".join([f"the {operation} is incomplete:", *problems]), INCOMPLETE)


def _write_file(layout: Layout, config: ClusterSettings, file: Path | None, report: Reporter) -> None:
    if file is None or file.is_dir():
        fail("pass a file name or --repository; see `skiff backup --help`", 2)
    make_directories(file.absolute().parent)
    if datastore.save(config, layout, file, report).volumes:
        report("warning: a backup file does not include volume data; use --repository for that")
    report(f"wrote {file}; store it securely, since it contains the cluster's keys")


def _run_file_schedule(layout: Layout, config: ClusterSettings, report: Reporter) -> None:
    planned = config.backup_schedule(layout)
    clock = SystemClock()
    if planned is None:
        fail("scheduled backups are off; --every turns them on")
    directory = Path(planned.folder)
    with backup_lock(layout, report), attempts.record(layout, "files") as attempt:
        if suspension.is_suspended(config, layout):
            attempt.was_suspended = True
            report(f"scheduled backups are suspended until {RESUME_COMMAND}")
            return
        if problem := file_destination.problem(layout, planned):
            raise CommandError(f"{problem}; {file_destination.HINT}")
        if directory == layout.auto_backups:
            directory.mkdir(mode=0o700, exist_ok=True)
        with suppress(OSError):  # the node's own disk may be full
            file_destination.record_mounts(layout, directory)
        for leftover in backup_schedule.interrupted_backup_dirs(planned):
            file_move_journal.remove(leftover)
        # The snapshot and the archive exist at the same time, and the datastore must still be able to write.
        shares_disk = directory.stat().st_dev == layout.state.stat().st_dev
        if shares_disk and shutil.disk_usage(directory).free < 3 * disk_usage(layout.etcd)[0]:
            raise CommandError(
                f"too little free space for a backup in {directory}; free some, or choose another with --every"
            )
        file = backup_schedule.backup_path(planned, clock.now())
        datastore.save(config, layout, file, report)
        report(f"wrote {file}")
        retention.rotate_files(planned, clock.now())


def _parse_interval(every: str) -> float:
    seconds = parse_duration_flag("--every", every, 2)
    if seconds < MIN_INTERVAL_SECONDS:
        fail("--every: the minimum interval is 5m", 2)
    return seconds


def _schedule_files(layout: Layout, directory: Path | None, every: str, keep: int, report: Reporter) -> None:
    with workflow.lock(layout, report):
        _, config = require_control_plane(layout.state)
        planned = None
        if every != "never":
            name = os.path.abspath(directory) if directory else ""
            planned = backup_schedule.BackupSchedule(
                folder=name, node=config.node_name, every_seconds=_parse_interval(every), keep=keep
            )
            if directory is not None and directory.is_file():
                fail("--every: pass a directory, not a file; see `skiff backup --help`", 2)
            file_destination.create(layout, Path(name or layout.auto_backups))
        settings.save(layout.settings, msgspec.structs.replace(config, backups=planned, default_backups=False))
        attempts.forget(layout, "files")
        _reload_schedules(layout)
    if planned is None:
        click.echo("Scheduled backup files are off; existing backups stay.")
    else:
        location = planned.folder or layout.auto_backups
        click.echo(f"Backing up every {every} to {location}; the last {keep} are kept; see `skiff status`.")


def _reload_schedules(layout: Layout) -> None:
    """Restarts the supervisor, which reads the schedules when it starts. Components keep running."""
    if launch.supervisor_pid(layout):
        asyncio.run(launch.replace_supervisor(layout, SystemClock()))


def _use_repository(
    layout: Layout, access: RepositoryAccess, every: str, policy: RetentionPolicy, report: Reporter
) -> None:
    config = settings.require(layout)
    restic = Restic(access, layout.backup_cache / "restic", report)
    worker_passwords.check_owner(access.password, config.role, config.node_name)
    interval = _parse_interval(every) if every else 0.0
    if Path(access.location).is_relative_to(storage_checks.volumes_directory(layout)):
        fail("--repository: it must not be inside the volumes directory", 2)
    with backup_lock(layout, report):
        if not interval:
            run = BackupRun(config, layout, restic, report)
            report(f"backup {run.run()[:8]} is in {access}")
            return exit_if_incomplete("backup", run.problems)
        if suspension.is_suspended(config, layout):
            raise CommandError(f"this cluster is a restored copy; run {RESUME_COMMAND} before you schedule backups")
        snapshots = repository_check.open_repository(layout, restic, create=True)
        worker_passwords.check_contents(access.password, catalog.parse(snapshots))
        schedules.save(
            layout, RepositorySchedule(access=access, every_seconds=interval, **msgspec.structs.asdict(policy))
        )
        attempts.forget(layout, "repository")
    report(f"scheduled every {every}; the last {policy.keep} are kept; the first one runs now")
    try:
        exit_if_incomplete("backup", _run_repository_schedule(layout, report))
    finally:
        with workflow.lock(layout, report):
            _reload_schedules(layout)


def _run_repository_schedule(layout: Layout, report: Reporter) -> list[str]:
    """Backs up and rotates, and records the outcome for `skiff status`. Returns what the backup lacks."""
    config = settings.require(layout)
    with backup_lock(layout, report):
        planned = schedules.load(layout)
        if planned is None:
            fail("--now: this node has no schedule; create one with --repository and --every")
        with attempts.record(layout, "repository") as attempt:
            if suspension.is_suspended(config, layout):
                attempt.was_suspended = True
                raise CommandError(f"scheduled backups are suspended until {RESUME_COMMAND}")
            run = BackupRun(config, layout, Restic(planned.access, layout.backup_cache / "restic", report), report)
            attempt.problems, attempt.warnings = run.problems, run.warnings
            report(f"backup {run.run(planned.every_seconds)[:8]} is in {planned.access}")
            schedules.save(layout, msgspec.structs.replace(planned, last=SystemClock().now(), problems=()))
            run.rotate(planned.retention)
    return run.problems


def _verify(
    layout: Layout, access: RepositoryAccess | None, snapshot: str, parent: Path | None, report: Reporter
) -> None:
    config = settings.require(layout)
    if parent is not None and not parent.is_dir():
        fail(f"--verify: {parent} is not a directory; only backups in a repository can be verified", 2)
    if parent is not None and untrusted_writer(parent.absolute()):
        fail("--verify needs a directory that only root can change, such as one from `mktemp -d`", 2)
    if access is None:
        if (planned := schedules.load(layout)) is None:
            fail("--verify: this node has no schedule; pass --repository", 2)
        access = planned.access
    if parent is None:
        parent = next(filter(Path.is_dir, (storage_checks.volumes_directory(layout), layout.state)))
    with backup_lock(layout, report):
        # Without a cache, which would hide damage.
        restic = Restic(access, None, report, may_rebuild_index=False)
        backups = catalog.parse(restic.snapshots())
        worker_passwords.check_contents(access.password, backups)
        own = [b for b in backups if (b.node, b.cluster_id) == (config.node_name, cluster_id_of(layout))]
        chosen = (
            catalog.find_backup_by_id(backups, snapshot) if snapshot else catalog.newest(own[-1:], config.node_name)
        )
        report(f"backup {chosen.id[:8]} of node {chosen.node}, from {timestamps.format(chosen.time)}")
        problems, skipped = rehearsal.rehearse(restic, chosen, parent.resolve() / SCRATCH, report)
        with attempts.record(layout, "verification") as attempt:
            attempt.problems += [f"snapshot {unreadable} is unreadable" for unreadable in restic.unreadable_snapshots]
            attempt.problems += problems
            attempt.warnings += skipped
            if attempt.problems:
                repository_check.request_full_check(layout, access, SystemClock().now())
            flaws = {claim: chosen.volume(name).flaw for name, claim in chosen.volumes.items()}
            attempt.warnings += [f"PVC {claim} is marked {flaw}" for claim, flaw in flaws.items() if flaw]
    exit_if_incomplete("backup or its verification", attempt.problems + attempt.warnings)
    report("everything in the backup was restored and matches its checksums")


def _list_files(layout: Layout) -> None:
    directories = {layout.auto_backups}
    rows = []
    with suppress(CommandError):  # backups are needed most when the settings are damaged
        if planned := settings.require(layout).backup_schedule(layout):
            directories.add(Path(planned.folder))
    for path in sorted(path for directory in directories for path in directory.glob("skiff-*.tar")):
        try:
            summary = archive.read_contents(path).summary
            rows.append((str(path), summary.cluster_id[:8] or "-", ",".join(sorted(summary.defects)) or "-"))
        except archive.BackupArchiveError:
            rows.append((str(path), "-", "damaged"))
    print_table([("FILE", "CLUSTER", "NOTES"), *rows])


def _list_repository(layout: Layout, restic: Restic) -> None:
    damaged = repository_check.load(layout, restic.access).damaged_backups
    rows = [
        (
            entry.id[:8],
            timestamps.format(entry.time),
            entry.cluster_id[:8],
            entry.node,
            "yes" if entry.has_datastore else "no",
            ",".join([*sorted(entry.defects), *([retention.DAMAGED] if entry.id in damaged else [])]) or "-",
            ",".join(sorted(f"{claim}({entry.volume(name)})" for name, claim in entry.volumes.items())) or "-",
        )
        for entry in catalog.parse(restic.snapshots())
    ]
    print_table([("SNAPSHOT", "TIME", "CLUSTER", "NODE", "DATASTORE", "NOTES", "VOLUMES"), *rows])
    exit_if_incomplete("list", [f"snapshot {snapshot} is unreadable" for snapshot in restic.unreadable_snapshots])
