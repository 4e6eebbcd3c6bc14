"""`skiff kubeconfig`: prints an administrator's kubeconfig, for another machine or the host of a container."""

from pathlib import Path

import click
import yaml

from skiff.cluster.config import user_kubeconfig
from skiff.commands.conventions import ENTRANCE, STATE_DIR
from skiff.commands.token import control_plane


@click.command(short_help="print an administrator's kubeconfig")
@STATE_DIR
@ENTRANCE
def kubeconfig(state_dir: Path, server: str) -> None:
    """Print a kubeconfig that may do everything. Run it on the control plane.

    On this host you do not need it: `skiff up` has added the context `skiff` to your own kubeconfig.
    """
    layout, wanted = control_plane(state_dir)
    content = user_kubeconfig.read(layout.admin_kubeconfig) or {}
    for one in content["clusters"]:
        one["cluster"]["server"] = server or wanted.server
    click.echo(yaml.safe_dump(content, sort_keys=False), nl=False)
