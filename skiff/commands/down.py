"""`skiff down` (alias `stop`) and `skiff delete`: stop this node, or delete it with its data."""

import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import click

from component_base.clock import SystemClock
from skiff.cluster.config import settings
from skiff.cluster.config.settings import Layout
from skiff.cluster.host import directories, preflight, record, removal, storage, systemd
from skiff.cluster.membership import etcd_members
from skiff.cluster.phases import teardown
from skiff.cluster.supervisor import launch
from skiff.commands.conventions import STATE_DIR, Progress, stop

YES = click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
GRACE_PERIOD = click.option(
    "--grace-period",
    type=click.IntRange(0),
    metavar="SECONDS",
    help="Give each pod at most this long to stop. By default, each gets its terminationGracePeriodSeconds.",
)


@click.command(short_help="Stop this node and keep its data.")
@STATE_DIR
@click.option("--purge", is_flag=True, help="Also delete this node and its data, like `skiff delete`.")
@GRACE_PERIOD
@YES
def down(state_dir: Path, purge: bool, grace_period: int | None, yes: bool) -> None:
    """Stop this node's pods gracefully, then its components. `skiff up` brings everything back."""
    layout, say = Layout.of(state_dir), Progress(SystemClock()).say
    if purge:
        remove(layout, grace_period, yes)
    elif not _is_there(layout):
        click.echo(f"There is no cluster in {layout.state}.")
    elif systemd.is_exec_stop(layout):
        teardown.stop_for_systemd(layout, say)
    else:
        teardown.stop_node(layout, say, grace_period)


@click.command(short_help="Delete this node and its data.")
@STATE_DIR
@GRACE_PERIOD
@YES
def delete(state_dir: Path, grace_period: int | None, yes: bool) -> None:
    """Delete this node and all its data. Lists what will be deleted and asks for confirmation."""
    remove(Layout.of(state_dir), grace_period, yes)


def remove(layout: Layout, grace_period: int | None, yes: bool) -> None:
    if not (_is_there(layout) or directories.are_left(layout) or systemd.is_installed(layout)):
        click.echo(f"There is no cluster in {layout.state}.")
        return
    if not yes:
        _ask(layout)
    teardown.delete_node(layout, Progress(SystemClock()).say, grace_period)


def _is_there(layout: Layout) -> bool:
    preflight.need_root("stopping a cluster needs root")
    return layout.settings.exists() or record.exists(layout) or launch.supervisor_pid(layout) != 0


def _ask(layout: Layout) -> None:
    """Exits unless the user confirms."""
    click.echo("This permanently deletes:")
    for line in deletion_summary(layout):
        click.echo(f"  {line}")
    try:
        agreed = click.confirm("Delete all this?")
    except click.Abort:  # not interactive
        click.echo()
        stop("nothing was deleted, since this needs confirmation; pass --yes to skip the prompt")
    if not agreed:
        stop("nothing was deleted")


def deletion_summary(layout: Layout) -> list[str]:
    """Returns one line for each kind of data that will be deleted. Works with unreadable settings too."""
    wanted = teardown.readable_settings(layout)
    lines = [_cluster(wanted, layout)]
    volumes = [path for path in storage.volumes_directory(layout).glob("pvc-*") if path.is_dir()]
    keeps_volumes = removal.keeps_volumes(layout)
    if volumes and not keeps_volumes:
        count = "1 volume" if len(volumes) == 1 else f"{len(volumes)} volumes"
        lines.append(f"volume data: {count}{_size(volumes[0].parent)} in {volumes[0].parent}")
    trash = storage.volumes_directory(layout) / ".trash"
    if any(trash.glob("*")) and not keeps_volumes:
        lines.append(f"deleted volumes that could still be recovered, in {trash}")
    for title, directory in (
        ("the scheduled backups", layout.auto_backups),
        ("data replaced by earlier restores", layout.before_restore),
    ):
        if any(directory.glob("*")):
            lines.append(f"{title}, in {directory}")
    if wanted is None or wanted.pods:
        lines.append("the containers, images and logs of this node")
    if systemd.is_installed(layout):
        lines.append(f"the systemd unit ({systemd.UNIT})")
    return lines


def _cluster(wanted: settings.ClusterSettings | None, layout: Layout) -> str:
    if wanted is None:
        return f"all files of skiff in {layout.state}"
    if wanted.role == "worker":
        return f"node {wanted.node_name}; {wanted.server} lists it until `kubectl delete node {wanted.node_name}`"
    if wanted.etcd_servers:
        return f"control-plane node {wanted.node_name} with its keys; etcd at {', '.join(wanted.etcd_servers)} stays"
    others = {urlsplit(url).hostname for url in etcd_members.known_urls(wanted, layout)} - {wanted.node_ip}
    if others:
        return f"control-plane node {wanted.node_name}; the cluster continues on {', '.join(sorted(map(str, others)))}"
    return f"the cluster: all its objects and keys{_size(layout.etcd)} in {layout.state}"


def _size(directory: Path) -> str:
    """Returns the disk usage as ` (12M)`, or "" if `du` is too slow."""
    command = ["du", "-shx", str(directory)]
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=5.0)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return f" ({done.stdout.split()[0]})" if done.stdout else ""
