"""`skiff install` and `skiff uninstall`: manage the systemd unit that starts this node at boot."""

import asyncio
from pathlib import Path

import click

from component_base.clock import SystemClock
from skiff.commands.conventions import STATE_DIR, fail
from skiff.lifecycle import startup
from skiff.node import workflow
from skiff.node.config import settings
from skiff.node.config.settings import Layout
from skiff.node.host import preflight, selinux, systemd
from skiff.node.supervisor import launch, unit_membership


@click.command()
@STATE_DIR
def install(state_dir: Path) -> None:
    """Install and enable the systemd unit skiff.service, on a control-plane node or a worker.

    systemd then starts the node at boot and supervises it. `systemctl start` and `systemctl stop` are equivalent to
    `skiff up` and `skiff down`.
    """
    layout = Layout.of(state_dir)
    preflight.require_root("installing a systemd unit needs root")
    if not layout.settings.exists():
        fail(f"there is no cluster in {layout.state} to start; run `skiff up` or `skiff join` first")
    try:
        systemd.install(layout)
        startup.save_pull_environment(layout, click.echo)
        if systemd.is_booted() and launch.supervisor_pid(layout):
            systemd.start(wait=True)  # adopts the running components without a restart
            unit_membership.ensure(layout, click.echo)
    except OSError as error:
        fail(f"{error.filename} cannot be written: {error.strerror}")
    try:
        denials = selinux.describe_denials_at_boot(settings.require(layout), layout)
    except selinux.QueryError as error:
        click.echo(f"warning: the unit is installed, but {error}; {selinux.QUERY_HINT}", err=True)
        return
    if denials:
        fail(f"the unit is installed, but {denials}; {selinux.HINT}")
    click.echo(f"{systemd.UNIT_DIRECTORY / systemd.UNIT} starts this node at boot.")
    if not systemd.is_booted():
        click.echo("systemd is not running; the unit takes effect at the next boot with systemd.")


@click.command()
@STATE_DIR
def uninstall(state_dir: Path) -> None:
    """Remove skiff.service. The node keeps running, and its data are kept."""
    preflight.require_root("removing a systemd unit needs root")
    layout = Layout.of(state_dir)
    with workflow.lock(layout, click.echo):
        removed = systemd.uninstall(layout)
        asyncio.run(unit_membership.repair(layout, SystemClock(), click.echo))
    click.echo(
        f"{systemd.UNIT} is removed." if removed else "This cluster does not start at boot; nothing was changed."
    )
