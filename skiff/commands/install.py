"""`skiff install` and `skiff uninstall`: whether this host's part of the cluster starts at boot."""

from pathlib import Path

import click

from skiff.cluster.config.settings import Layout
from skiff.cluster.host import preflight, systemd
from skiff.cluster.supervisor import launch
from skiff.commands.conventions import STATE_DIR, stop


@click.command(short_help="start this host's part of the cluster at boot")
@STATE_DIR
def install(state_dir: Path) -> None:
    """Write and enable skiff.service, a systemd unit, on a control-plane node or a worker.

    From then on systemd also watches the cluster, and `systemctl start` and `stop` are `skiff up` and `skiff down`.
    """
    layout = Layout.of(state_dir)
    preflight.need_root("units of systemd belong to root")
    if not layout.settings.exists():
        stop(f"there is no cluster in {layout.state} to start; run `skiff up` or `skiff join` first")
    try:
        systemd.install(layout)
        if systemd.systemd_runs() and launch.supervisor_pid(layout):
            systemd.start(wait=True)  # It takes over what runs; nothing is interrupted.
    except OSError as error:
        stop(f"{error.filename} cannot be written: {error.strerror}")
    click.echo(f"{systemd.FOLDER / systemd.UNIT} starts this host's part of the cluster at boot.")
    if not systemd.systemd_runs():
        click.echo("Systemd does not run now, so this is for the next boot with it.")


@click.command(short_help="remove the systemd unit")
@STATE_DIR
def uninstall(state_dir: Path) -> None:
    """Remove skiff.service. The cluster and its data stay, and what runs continues."""
    preflight.need_root("units of systemd belong to root")
    removed = systemd.uninstall(Layout.of(state_dir))
    click.echo(
        f"{systemd.UNIT} is removed." if removed else "This cluster does not start at boot; nothing was changed."
    )
