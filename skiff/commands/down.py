"""`skiff down`, which `skiff stop` is too, and `skiff delete`: stop this host's cluster, or remove it with its data."""

import asyncio
import contextlib
import os
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

import click

from component_base.clock import Clock, SystemClock
from component_base.rpc import RpcError
from cri_shim.entry import end_docker_containers
from kubeclient.kubeconfig import KubeConfigError
from skiff.cluster.config import settings, user_kubeconfig
from skiff.cluster.config.settings import Layout
from skiff.cluster.host import directories, preflight, systemd
from skiff.cluster.membership import control_plane_join, etcd_members
from skiff.cluster.phases import teardown
from skiff.cluster.supervisor import launch
from skiff.commands.conventions import STATE_DIR, Progress, stop

#: How long containers may take to end: the default of pods.
GRACE_SECONDS = 30.0
YES = click.option("--yes", "-y", is_flag=True, help="Do not ask.")


@click.command(short_help="stop the cluster, keep its state")
@STATE_DIR
@click.option("--purge", is_flag=True, help="Delete this host's part of the cluster, with its data.")
@YES
def down(state_dir: Path, purge: bool, yes: bool) -> None:
    """Stop every service and container of this host's cluster. `skiff up` brings everything back."""
    layout, clock = Layout.of(state_dir), SystemClock()
    if purge:
        remove(layout, yes)
    elif _is_there(layout):
        _end(layout, clock, Progress(clock), GRACE_SECONDS)
    else:
        click.echo(f"There is no cluster in {layout.state}.")


@click.command(short_help="delete this host's part of the cluster, with its data")
@STATE_DIR
@YES
def delete(state_dir: Path, yes: bool) -> None:
    """Delete this host's part of the cluster, with all data. It says what goes, and asks."""
    remove(Layout.of(state_dir), yes)


def remove(layout: Layout, yes: bool) -> None:
    if not _is_there(layout) and not directories.are_left(layout):
        click.echo(f"There is no cluster in {layout.state}.")
        return
    if not yes:
        _ask(layout)
    wanted, clock = _readable_settings(layout), SystemClock()
    progress = Progress(clock)
    said = asyncio.run(control_plane_join.leave(wanted, layout)) if wanted else ""
    if said:
        progress.say(said)
    _end(layout, clock, progress, grace_seconds=0)
    if wanted and said:
        asyncio.run(control_plane_join.forget_node(wanted, layout))
    with contextlib.suppress(settings.SettingsError, OSError):
        systemd.uninstall(layout)
    with contextlib.suppress(KubeConfigError):  # the file is removed next, whatever it contains
        for path, existing in user_kubeconfig.with_context(os.environ, user_kubeconfig.read(layout.admin_kubeconfig)):
            user_kubeconfig.write(path, user_kubeconfig.remove_context(existing, user_kubeconfig.CONTEXT))
    teardown.remove_network()
    if left := directories.remove(layout):
        stop(f"could not remove {', '.join(map(str, left))}: something is still mounted there")
    progress.say("state, network and context are removed")
    if layout.state.exists() and any(layout.state.iterdir()):
        progress.say(f"other files in {layout.state} stay")


def _readable_settings(layout: Layout) -> settings.ClusterSettings | None:
    try:
        return settings.load(layout.settings)
    except settings.SettingsError:
        return None


def _is_there(layout: Layout) -> bool:
    preflight.need_root("stopping a cluster needs root")
    return layout.settings.exists() or launch.supervisor_pid(layout) != 0


def _ask(layout: Layout) -> None:
    """Ends the command unless the user agrees."""
    click.echo("This deletes, for good:")
    for line in belongings(layout):
        click.echo(f"  {line}")
    try:
        agreed = click.confirm("Delete all this?")
    except click.Abort:  # nobody is there to answer
        click.echo()
        stop("nothing was deleted, since nobody answered; --yes deletes without a question")
    if not agreed:
        stop("nothing was deleted")


def belongings(layout: Layout) -> list[str]:
    """One line for each kind of thing that will be deleted. If the settings cannot be read, only the lines that need
    them are missing.
    """
    wanted = _readable_settings(layout)
    lines = [_cluster(wanted, layout)]
    volumes = [path for path in (layout.kubelet / "node-folders").glob("*") if path.is_dir()]
    if volumes:
        count = "1 volume" if len(volumes) == 1 else f"{len(volumes)} volumes"
        lines.append(f"the data of pods: {count}{_size(volumes[0].parent)} in {volumes[0].parent}")
    if wanted is None or wanted.pods:
        lines.append("the containers, images and logs of this node")
    if systemd.is_installed(layout):
        lines.append(f"the start at boot ({systemd.UNIT})")
    return lines


def _cluster(wanted: settings.ClusterSettings | None, layout: Layout) -> str:
    if wanted is None:
        return f"all files of skiff in {layout.state}"
    if wanted.role == "worker":
        return f"node {wanted.node_name}; {wanted.server} lists it until `kubectl delete node {wanted.node_name}`"
    if wanted.etcd_servers:
        return f"master {wanted.node_name} with its keys; the store at {', '.join(wanted.etcd_servers)} stays"
    others = {urlsplit(url).hostname for url in etcd_members.known_urls(wanted, layout)} - {wanted.node_ip}
    if others:
        return f"master {wanted.node_name}; the cluster goes on, on {', '.join(sorted(map(str, others)))}"
    return f"the cluster: all its objects and keys{_size(layout.etcd)} in {layout.state}"


def _size(folder: Path) -> str:
    """As ` (12M)`; "" if it takes long to find out."""
    command = ["du", "-sh", str(folder)]
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=5.0)
    except (OSError, subprocess.TimeoutExpired):
        return ""
    return f" ({done.stdout.split()[0]})" if done.stdout else ""


def _end(layout: Layout, clock: Clock, progress: Progress, grace_seconds: float) -> None:
    if systemd.is_in_charge(layout):
        systemd.stop()
    if not asyncio.run(launch.stop_supervisor(layout, clock)):
        stop(f"the supervisor did not end; see {layout.log_of('supervisor')}")
    teardown.end_services(layout)
    progress.say("services have ended")
    if (wanted := _readable_settings(layout)) and wanted.container_runtime == "docker":
        # Without grace the cluster is being deleted, so the pods' containers are deleted, too.
        ending = end_docker_containers(wanted.docker_socket, str(layout.shim), grace_seconds, remove=not grace_seconds)
        try:
            asyncio.run(ending)
        except RpcError as error:
            progress.say(f"the pods' containers stay: {error.message}")
    teardown.end_containers(layout, grace_seconds)
    progress.say("containers have ended")
