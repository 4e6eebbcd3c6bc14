"""`skiff backup`: writes, schedules and lists backups."""

import asyncio
import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import click
import msgspec

from apimachinery import timestamps
from component_base.clock import SystemClock
from component_base.durability import make_directories
from component_base.durations import format_duration
from component_base.logs import escape_control_chars
from component_base.safe_paths import disk_usage
from contracts.incarnation import RESUME_COMMAND
from contracts.storage_operations import MIN_BACKUP_INTERVAL_SECONDS, BackupSpec
from kubeclient.kubeconfig import KubeConfigError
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
    scheduled_run,
    schedules,
    suspension,
    worker_passwords,
)
from skiff.backup.node_backup import BackupRun
from skiff.backup.restic import INCOMPLETE, RepositoryAccess, Restic, read_password
from skiff.backup.retention import RetentionPolicy
from skiff.backup.schedules import RepositorySchedule, backup_lock
from skiff.commands.conventions import STATE_DIR, ProgressPrinter, fail, single_option
from skiff.commands.token import parse_duration_flag, require_control_plane
from skiff.ctl.printing.columns import print_table
from skiff.errors import CommandError
from skiff.node import workflow
from skiff.node.config import backup_schedule, settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host.file_permissions import untrusted_writer
from skiff.node.supervisor import launch
from skiff.node.workflow import Reporter
from skiff.storage import cluster, cluster_backup, schedule
from skiff.storage.volume_backups import list_worker_backups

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
@single_option("--snapshot", default="", metavar="ID", help="The backup to --verify. Default: the newest.")
@click.option("--list", "lists", is_flag=True, help="List the scheduled backup files, or the backups in --repository.")
@click.option("--now", is_flag=True, help="Run the scheduled backup to the repository immediately.")
@click.option("--this-node", is_flag=True, help="With --every: a schedule of this node's own. Implied on workers.")
@click.option(
    "--share-storage-credentials/--no-share-storage-credentials",
    "share",
    default=True,
    help="With --every: whether workers get this node's credentials for S3 and the like. Default: yes.",
)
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
    this_node: bool,
    share: bool,
    **keep: Any,
) -> None:
    """Back up the running cluster.

    FILE gets the datastore, keys and settings, unencrypted, but no volumes. A repository also gets this node's volumes
    and locally built images, incrementally and encrypted. With --every, a control-plane node schedules all nodes,
    also those that join later. Never copy the main password to a worker: each gets one for its own backups.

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
            _run_repository_schedule(layout, report)
        elif repository and every == "never":
            _unschedule_repository(layout, this_node, report)
        elif repository and lists:
            _list_repository(layout, RepositoryAccess.from_flags(repository, password_file), report)
        elif repository and every:
            access, seconds = RepositoryAccess.from_flags(repository, password_file), _parse_interval(every)
            planned = RepositorySchedule(access=access, every_seconds=seconds, share_storage_credentials=share, **keep)
            _schedule_repository(layout, planned, this_node, report)
        elif repository:
            _back_up_once(layout, RepositoryAccess.from_flags(repository, password_file), report)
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
    if seconds < MIN_BACKUP_INTERVAL_SECONDS:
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


def _back_up_once(layout: Layout, access: RepositoryAccess, report: Reporter) -> None:
    restic = Restic(access, layout.backup_cache / "restic", report)
    schedule.check_location(layout, access.location)
    with backup_lock(layout, report):
        run = BackupRun(settings.require(layout), layout, restic, report)
        report(f"backup {run.run()[:8]} is in {access}")
    exit_if_incomplete("backup", run.problems)


def _schedule_repository(layout: Layout, planned: RepositorySchedule, this_node: bool, report: Reporter) -> None:
    is_own = this_node or settings.require(layout).role == "worker"
    schedule.store(layout, planned, is_own, report)
    scope, every = "this node is" if is_own else "all nodes are", format_duration(planned.every_seconds)
    report(f"{scope} scheduled every {every}; the last {planned.keep} are kept; the first backup runs now")
    try:
        _run_repository_schedule(layout, report)
    finally:
        if is_own:
            with workflow.lock(layout, report):
                _reload_schedules(layout)


def _unschedule_repository(layout: Layout, this_node: bool, report: Reporter) -> None:
    if not this_node and settings.require(layout).role != "worker":
        cluster.run(layout, report, cluster_backup.turn_off)
        click.echo("Scheduled backups to the repository are off; existing backups stay.")
    elif _keeps_main_password(layout):  # no other node may be able to coordinate backups
        fail("this node has no schedule of its own; without --this-node, this ends that of the cluster")
    else:
        schedule.check_password_is_spare(layout)
        click.echo("This node's own schedule is off; it follows the cluster's, if there is one. Existing backups stay.")
    with backup_lock(layout, report):
        layout.backup_repository.unlink(missing_ok=True)


def _keeps_main_password(layout: Layout) -> bool:
    with suppress(CommandError):  # a damaged schedule can always be removed
        return _has_cluster_schedule(layout)
    return False


def _has_cluster_schedule(layout: Layout) -> bool:
    stored = schedules.load(layout)
    return stored is not None and not stored.is_own and settings.require(layout).role != "worker"


def _run_repository_schedule(layout: Layout, report: Reporter) -> None:
    if _has_cluster_schedule(layout):
        _run_on_all_nodes(layout, BackupSpec(), report)
    else:
        exit_if_incomplete("backup", scheduled_run.back_up(layout, report).problems)


def _run_on_all_nodes(layout: Layout, spec: BackupSpec, report: Reporter) -> None:
    problems = cluster.run(layout, report, partial(cluster_backup.start, spec=spec))
    exit_if_incomplete("backup or its verification" if spec.verify else "backup", problems)


def _verify(
    layout: Layout, access: RepositoryAccess | None, snapshot: str, parent: Path | None, report: Reporter
) -> None:
    if parent is not None and not parent.is_dir():
        fail(f"--verify: {parent} is not a directory; only backups in a repository can be verified", 2)
    if parent is not None and untrusted_writer(parent.absolute()):
        fail("--verify needs a directory that only root can change, such as one from `mktemp -d`", 2)
    if access is None and not (snapshot or parent) and _has_cluster_schedule(layout):
        _run_on_all_nodes(layout, BackupSpec(verify=True), report)
    else:
        _, attempt = rehearsal.verify(layout, access, snapshot, parent, report)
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
    if layout.backup_repository.exists():
        click.echo("These are only the backup files; add --repository for the backups with volumes.", err=True)


def _list_repository(layout: Layout, access: RepositoryAccess, report: Reporter) -> None:
    restic = Restic(access, None, report)
    damaged = repository_check.load(layout, access).damaged_backups
    backups = catalog.parse(restic.snapshots())
    problems = [f"snapshot {snapshot} is unreadable" for snapshot in restic.unreadable_snapshots]
    if not worker_passwords.worker_name_from_password(access.password):
        try:
            backups += cluster.run(layout, report, partial(list_worker_backups, access=access, problems=problems))
        except (CommandError, KubeConfigError):  # as on a new host
            click.echo("The backups of workers are only listed on a running control-plane node.", err=True)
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
        for entry in sorted(backups, key=lambda backup: backup.time)
    ]
    header = "SNAPSHOT", "TIME", "CLUSTER", "NODE", "DATASTORE", "NOTES", "VOLUMES"
    print_table([header, *([escape_control_chars(cell) for cell in row] for row in rows)])  # workers write their tags
    exit_if_incomplete("list", problems)
