"""`skiff backup` and `skiff restore`: the cluster's store, keys and settings in one file."""

import asyncio
from pathlib import Path

import click
import msgspec

from component_base.clock import SystemClock
from skiff.cluster.backup import archive as backups
from skiff.cluster.config import schedule, settings
from skiff.cluster.config.settings import DEFAULT_STATE, ClusterSettings, Layout
from skiff.cluster.host import preflight
from skiff.cluster.supervisor import launch
from skiff.commands.conventions import STATE_DIR, Progress, stop
from skiff.commands.token import control_plane, seconds_of

SHORTEST_SECONDS = 300.0


@click.command(short_help="save the cluster's store, keys and settings in one file")
@click.argument("file", type=click.Path(path_type=Path), required=False)
@STATE_DIR
@click.option("--every", default="", metavar="TIME", help="Save as often into the folder FILE; `never` ends it.")
@click.option("--keep", default=7, show_default=True, type=click.IntRange(1), help="How many of these to keep.")
@click.option("--scheduled", is_flag=True, hidden=True, help="What the supervisor runs when a backup is due.")
def backup(file: Path | None, state_dir: Path, every: str, keep: int, scheduled: bool) -> None:
    """Save the running cluster in FILE. Run it on a master; an older FILE is replaced.

    FILE holds the cluster's keys: who can read it can do everything in the cluster. The contents of volumes are not in
    it.

    \b
    skiff backup /backups/monday.tar
    skiff backup --every 6h --keep 28 /backups
    """
    progress = Progress(SystemClock())
    layout, wanted = control_plane(state_dir)
    try:
        if every:
            return _plan(wanted, layout, file, every, keep)
        if scheduled and wanted.backups is not None:
            file = schedule.file_for(wanted.backups, SystemClock().now())
        if file is None:
            stop("name a file; see `skiff backup --help`", 2)
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        backups.save(wanted, layout, file, progress.say)
        if scheduled and wanted.backups is not None:
            schedule.drop_oldest(wanted.backups, SystemClock().now())
    except OSError as error:
        stop(f"{file} cannot be written: {error.strerror or error}")
    progress.say(f"{file} is written; keep it as safe as the cluster's keys, which are in it")


def _plan(wanted: ClusterSettings, layout: Layout, folder: Path | None, every: str, keep: int) -> None:
    """The supervisor reads the settings when it starts, so it starts again; its services go on."""
    planned = None
    if every != "never":
        if folder is None or folder.is_file():
            stop("--every: name a folder for the files; see `skiff backup --help`", 2)
        seconds = seconds_of("--every", every, 2)
        if seconds < SHORTEST_SECONDS:
            stop("--every: the shortest time is 5m", 2)
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        planned = schedule.Backups(
            folder=str(folder.absolute()), node=wanted.node_name, every_seconds=seconds, keep=keep
        )
    settings.save(layout.settings, msgspec.structs.replace(wanted, backups=planned))
    if launch.supervisor_pid(layout):
        asyncio.run(launch.replace_supervisor(layout, SystemClock()))
    if planned is None:
        click.echo("No more backups are made; those that are there stay.")
    else:
        click.echo(f"A backup each {every} in {planned.folder}; the last {keep} are kept; see `skiff status`.")


@click.command(short_help="make the cluster's folder from a backup")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False, exists=True))
@STATE_DIR
@click.option("--node-ip", default="", help="Address of this node; by default the earlier one if this host has it.")
def restore(file: Path, state_dir: Path, node_ip: str) -> None:
    """Make the state folder of a cluster from FILE, which `skiff backup` has written. `skiff up` then starts it.

    The host may be another one: the node keeps its name.
    """
    layout, progress = Layout.of(state_dir), Progress(SystemClock())

    try:
        wanted = backups.restore(file, layout, node_ip, progress.say)
    except OSError as error:
        stop(f"{file} cannot be restored to {layout.state}: {error.strerror or error}")
    progress.say(f"node {wanted.node_name} with address {wanted.node_ip} is in {layout.state}")
    progress.say("volumes that are newer than the backup keep their data on workers, in kubelet/node-folders")
    where = "" if layout.state == DEFAULT_STATE else f" --state-dir={layout.state}"
    click.echo(f"\nStart the cluster: {preflight.as_root(f'up{where}')}")
