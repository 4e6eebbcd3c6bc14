"""`skiff node`: hosts of the cluster, seen from a master."""

import asyncio
from pathlib import Path

import click

from apimachinery.errors import StatusError
from component_base.clock import SystemClock
from component_base.rpc import RpcError
from kubeclient.rest import RestClient
from skiff.cluster import workflow
from skiff.cluster.config.settings import PURGE
from skiff.cluster.membership import etcd_members, quorum, versions
from skiff.cluster.membership.token_discovery import is_ready
from skiff.commands.conventions import STATE_DIR, Progress, stop
from skiff.commands.down import YES
from skiff.commands.token import ask, control_plane


@click.group(short_help="hosts of the cluster: when some are lost")
def node() -> None:
    """Hosts of this cluster. Run it on a master."""


@node.command("alone")
@STATE_DIR
@YES
def node_alone(state_dir: Path, yes: bool) -> None:
    """Go on with this master alone, when so many are lost for good that the store has no majority.

    Changes that this master had not received are lost. Choose the master that was up last.
    """
    layout, wanted = control_plane(state_dir)
    clock = SystemClock()
    if not yes:
        click.confirm("The other masters may never come back with their data. Go on alone?", abort=True)
    say = Progress(clock).say
    with workflow.lock(layout, say):
        asyncio.run(quorum.go_on_alone(wanted, layout, clock, say))
    click.echo("\nRun `skiff node remove NAME` for each of the lost, then add masters again.")


@node.command("remove")
@STATE_DIR
@click.argument("name")
def node_remove(state_dir: Path, name: str) -> None:
    """Forget the host NAME, which is lost for good: its node, and on a master its member of the store.

    A host that still runs leaves by `skiff delete` there. If a master was lost while it joined, NAME is its address.
    """
    layout, wanted = control_plane(state_dir)
    if name == wanted.node_name:
        stop(f"this is the host itself; {PURGE} makes it leave")
    found = False
    if not wanted.etcd_servers:
        try:
            found = asyncio.run(etcd_members.forget(wanted, layout, name))
        except RpcError as error:
            stop(f"the store does not remove the member {name}: {error.message}")
        except etcd_members.StillThereError:
            stop(f"{name} is a master that answers; {PURGE} makes it leave from there")
        if found:
            click.echo(f"the store goes on without its member {name}")

    async def forget(client: RestClient) -> str:
        path = f"/api/v1/nodes/{name}"
        was_master = found
        try:
            if await is_ready(client, name):
                return f"is Ready; {PURGE} makes it leave from there"
            if await versions.forget(client, name):
                was_master = True
                click.echo(f"{name} is a master no more")
            await client.delete(path)
        except StatusError as error:
            if error.code != 404:
                raise
            return "" if was_master else "is no host of this cluster; `kubectl get nodes` shows them"
        click.echo(f"node {name} is deleted; its pods go to other nodes")
        return ""

    if said := ask(layout, forget):
        stop(f"{name} {said}")
