"""`skiff addons`: lists, enables and disables the bundled add-ons."""

import asyncio
from pathlib import Path

import click
import msgspec

from component_base.clock import SystemClock
from component_base.suggested_commands import shell_command
from contracts.addons import ADDONS
from skiff.commands import minikube
from skiff.commands.conventions import STATE_DIR, ProgressPrinter
from skiff.commands.token import call_api, require_control_plane
from skiff.ctl.printing.columns import print_table
from skiff.lifecycle import addon_changes, startup
from skiff.node import workflow
from skiff.node.addons.class_addons import CLASS_ADDONS
from skiff.node.config import settings
from skiff.node.host import preflight
from skiff.node.supervisor import launch

_CHOICE = click.Choice(list(ADDONS))


def _parse_names(context: click.Context, argument: click.Parameter, names: tuple[str, ...]) -> tuple[str, ...]:
    for name in names:
        if equivalent := minikube.ADDONS.get(name):
            raise click.UsageError(f"there is no add-on {name!r}; {equivalent}", context)
    return tuple(_CHOICE.convert(name, argument, context) for name in names)


NAMES = click.argument(
    "names",
    nargs=-1,
    required=True,
    metavar="{" + "|".join(ADDONS) + "}...",
    callback=_parse_names,
    shell_complete=_CHOICE.shell_complete,
)


@click.group()
def addons() -> None:
    """Manage the bundled add-ons, such as the CNI, kube-proxy and DNS. Run this on one control-plane node."""


@addons.command("list")
@STATE_DIR
def list_addons(state_dir: Path) -> None:
    """List the add-ons and whether they are enabled."""
    layout, node = require_control_plane(state_dir)
    disabled = call_api(layout, lambda client: addon_changes.with_cluster_addons(client, node)).disabled_addons
    rows = []
    for name, purpose in ADDONS.items():
        is_enabled = call_api(layout, CLASS_ADDONS[name].classes) if name in CLASS_ADDONS else name not in disabled
        rows.append((name, "enabled" if is_enabled else "disabled", purpose))
    print_table([("NAME", "STATUS", "SERVES"), *rows])


@addons.command("enable")
@NAMES
@STATE_DIR
def enable(names: tuple[str, ...], state_dir: Path) -> None:
    """Enable add-ons on all nodes. Uninstall their replacements first."""
    _change(state_dir, dict.fromkeys(names, True))
    for name in names:
        click.echo(f"{name} is enabled.")


@addons.command("disable")
@NAMES
@STATE_DIR
def disable(names: tuple[str, ...], state_dir: Path) -> None:
    """Disable add-ons on all nodes, for example to install your own. They stay disabled across `skiff up`.

    Disabling or enabling `cni` restarts all pods.
    """
    _change(state_dir, dict.fromkeys(names, False))
    for name in names:
        click.echo(f"{name} is disabled; `{shell_command('skiff addons enable', name)}` re-enables it.")


def _change(state_dir: Path, changes: dict[str, bool]) -> None:
    layout, _ = require_control_plane(state_dir)
    preflight.require_root("changing add-ons needs root")
    report = ProgressPrinter(SystemClock()).report
    with workflow.lock(layout, report):
        node = settings.request_addons(settings.require(layout), changes)
        if not launch.supervisor_pid(layout):
            asyncio.run(addon_changes.check(node, layout, report))
            settings.save(layout.settings, node)
            click.echo("This node is stopped; the change takes effect with its next `skiff up`.")
        elif node.addon_changes.keys() <= CLASS_ADDONS.keys():
            call_api(layout, lambda client: addon_changes.publish(client, node, layout, report))
            settings.save(layout.settings, msgspec.structs.replace(node, addon_changes={}))
        else:
            launch.require_this_version(layout)
            startup.start_node(node, layout, report)
