"""`skiff node`: reboots and removes nodes, and recovers from lost quorum."""

import asyncio
import re
from collections.abc import Sequence
from itertools import product
from pathlib import Path

import click

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base.clock import SystemClock
from component_base.logs import escape_control_chars
from component_base.rpc import RpcError
from contracts.maintenance import MaintenanceSpec
from contracts.volume_records import how_to_rescue
from kubeclient.rest import RestClient
from kubelet.volumes.local_path_store import ClaimRecord, is_local_path_volume
from skiff.commands.conventions import STATE_DIR, YES, ProgressPrinter, fail
from skiff.commands.maintenance import DRY_RUN, TIMEOUT, run_maintenance
from skiff.commands.token import call_api, require_control_plane
from skiff.errors import CommandError
from skiff.node import workflow
from skiff.node.addons.bootstrap_manifests import CLUSTER_SETTINGS
from skiff.node.config.settings import DELETE_HINT, ClusterSettings
from skiff.node.membership import etcd_members, node_versions, pod_network, quorum_recovery
from skiff.operations import inventory
from skiff.operations.cluster import Cluster, is_ready, is_running
from skiff.pki import config_maps, revocation
from skiff.pki.forced_deletion import force_delete
from skiff.restore.move import workloads
from skiff.restore.namespace import pinned_workloads
from skiff.volumes import node_selection
from skiff.volumes.applications import Application, NodeContents, Workload

#: How long controllers have to finalize a removed Node.
FINALIZER_GRACE_SECONDS = 10.0
STILL_RUNNING = f"run {DELETE_HINT} on that node, or pass --force to lock it out"
WORKER_REMOVED_NOTICE = """
If {name} is compromised, replace the Secrets of its pods and the TLS keys of Ingresses and Gateways, and delete
the join tokens that `skiff token list` shows. Revoke its access to the backup storage, too."""
CONTROL_PLANE_REMOVED_NOTICE = """
{name} still holds the CA keys, administrators' kubeconfigs, the ServiceAccount key, the encryption key and its copy of
the datastore: whoever has its disk controls this cluster. If it is compromised, run `skiff certs rotate-ca`,
then `skiff certs rotate-encryption-key`, and replace the contents of all Secrets. Before that, move the backups out of
any repository whose password it had, or the next backup gives it the new keys."""


@click.group()
def node() -> None:
    """Manage the cluster's nodes. Run this on a control-plane node."""


@node.command("reboot")
@STATE_DIR
@click.argument("names", nargs=-1, metavar="[NAME]...")
@click.option("--all", "all_nodes", is_flag=True, help="Reboot every node.")
@click.option("--disable-eviction", is_flag=True, help="Stop pods even if a PodDisruptionBudget forbids it.")
@TIMEOUT
@DRY_RUN
@YES
def node_reboot(
    state_dir: Path,
    names: tuple[str, ...],
    all_nodes: bool,
    disable_eviction: bool,
    timeout: int,
    dry_run: bool,
    yes: bool,
) -> None:
    """Drain and reboot nodes one at a time, control plane first.

    Prints the plan and saves the datastore. Pods with local volumes stop in place. The next node follows when this one
    and the workloads are healthy again. The operation stops at the first failure, and survives the reboot of this node.
    """
    if all_nodes == bool(names):
        raise click.UsageError("pass either --all or the names of nodes")
    request = MaintenanceSpec("Reboot", names, timeoutSeconds=timeout, disableEviction=disable_eviction)
    run_maintenance(state_dir, request, (), dry_run, yes)


@node.command("reset-quorum")
@STATE_DIR
@YES
def node_reset_quorum(state_dir: Path, yes: bool) -> None:
    """Recover from a lost etcd quorum by making this node the only member.

    Changes that this control-plane node had not received are lost. Choose the control-plane node that was up last.
    """
    layout, config = require_control_plane(state_dir)
    clock = SystemClock()
    if not yes:
        click.confirm("The other control-plane nodes must never restart with their old data. Continue?", abort=True)
    report = ProgressPrinter(clock).report
    with workflow.lock(layout, report):
        asyncio.run(quorum_recovery.force_new_cluster(config, layout, clock, report))
    click.echo("\nRun `skiff node remove NAME` for each lost node, then add control-plane nodes again.")


@node.command("remove")
@STATE_DIR
@click.argument("name")
@click.option("--force", is_flag=True, help="Proceed even if the node is running or its Node object is gone.")
def node_remove(state_dir: Path, name: str, force: bool) -> None:
    """Remove the node NAME and lock it out: revoke its credentials, delete its Node and its etcd member.

    It can only come back with a join token. Applications with data on it wait for `skiff volumes failover`.
    If a control-plane node was lost while it joined, NAME is its address.
    """
    layout, config = require_control_plane(state_dir)
    if name == config.node_name:
        fail(f"cannot remove the local node; use {DELETE_HINT} instead")
    if not re.fullmatch(r"[a-z0-9:][a-z0-9.:-]*", name):
        fail(f"{name!r} is not a node name; `kubectl get nodes` shows them")
    was_member = False
    if not config.etcd_servers:
        try:
            was_member = asyncio.run(etcd_members.remove_lost_member(config, layout, name, force))
        except RpcError as error:
            fail(f"cannot remove etcd member {name}: {error.message}")
        except etcd_members.MemberAliveError:
            fail(f"{name} is a running control-plane node; {STILL_RUNNING}")
        if was_member:
            click.echo(f"removed etcd member {name}")

    async def remove(client: RestClient) -> None:
        path = f"/api/v1/nodes/{name}"
        node_object = await client.find(path)
        was_control_plane = was_member or node_versions.PREFIX + name in await config_maps.read(
            client, CLUSTER_SETTINGS
        )
        if not (node_object or was_control_plane or force):
            raise CommandError(
                f"{name} is not a node of this cluster; see `kubectl get nodes`. --force locks out a node that "
                "was deleted earlier"
            )
        if node_object and is_running(node_object) and not (was_member or force):
            state = "Ready" if is_ready(node_object) else "stopping or starting, and its pods may run"
            raise CommandError(f"{name} is {state}; {STILL_RUNNING}")
        # First, so that the node cannot register again, and a repeated command still finds it.
        unconfirmed = None
        try:
            await revocation.revoke_node(client, layout, name, SystemClock())
            click.echo(f"the node credentials of {name} are revoked")
        except revocation.UnconfirmedRevocationError as error:
            unconfirmed = error  # that apiserver may be the node's own, which must not keep it in the pod network
        waiting = await _hold_applications(Cluster(layout, client, click.echo), name)
        await node_versions.remove(client, name)
        await pod_network.withdraw(client, name)
        if finalizers := await force_delete(client, path, SystemClock(), FINALIZER_GRACE_SECONDS):
            click.echo(f"warning: removed the finalizers {', '.join(finalizers)}; their cleanup may be incomplete")
        if node_object:
            click.echo(f"node {name} is deleted; its pods go to other nodes")
        await _warn_of_stranded(config, client, name, node_object, waiting)
        click.echo((CONTROL_PLANE_REMOVED_NOTICE if was_control_plane else WORKER_REMOVED_NOTICE).format(name=name))
        if unconfirmed:
            raise CommandError(f"{unconfirmed} with --force")

    call_api(layout, remove)


async def _hold_applications(cluster: Cluster, name: str) -> list[str]:
    """Keeps a node's applications from starting elsewhere without their host directories. Returns what waits."""
    contents, lines = await NodeContents.read(cluster, name), list[str]()
    advice = how_to_rescue("", name, False)
    for application in (each for each in contents.applications() if each.directories):
        if await _has_only_shares(cluster, contents, application):
            continue
        labels = ", ".join(str(directory.location) for directory in application.directories)
        try:
            await workloads.tie_to_node(cluster, application)
            lines += [
                f"{workload.title} {_describe_hold(contents, application, workload)} {labels}; {advice}"
                for workload in application.workloads
            ]
        except StatusError as error:  # a tenant's policy must not prevent the removal
            lines.append(f"pods may start without {labels}, since they cannot be held ({error.message}); {advice}")
        if not application.workloads:
            lines.append(f"backups fail until {labels} has moved or has left its schedule; {advice}")
    return lines


def _describe_hold(contents: NodeContents, application: Application, workload: Workload) -> str:
    """Returns the words between a workload and the directories that it needs."""
    if workload in application.selecting:
        if others := {pod["spec"].get("nodeName") for pod in workload.active_pods} - {None, "", contents.node}:
            return f"has already started on node {min(others)} without"
        if not (workload.is_editable or node_selection.is_tied(workload.spec, contents.node, contents.nodes)):
            return "cannot be held, so its pods may start without"
    return "waits for"


async def _has_only_shares(cluster: Cluster, contents: NodeContents, application: Application) -> bool:
    """Returns whether every other Ready node is known to have all its directories."""
    others = [name for name, node in contents.nodes.items() if name != contents.node and is_ready(node)]
    try:
        for directory, name in product(application.directories, others):
            if not await contents.is_shared(cluster, directory.location, name):
                return False
    except (CommandError, OSError):
        return False
    return bool(others)


async def _warn_of_stranded(
    config: ClusterSettings, client: RestClient, name: str, node_object: Obj | None, waiting: Sequence[str]
) -> None:
    """Names what cannot run without a removed node. `waiting` is from `_hold_applications`."""
    for volume in filter(is_local_path_volume, await inventory.bound_volumes(config, [], client)):
        if inventory.volume_node_name(volume) == name:
            claim = str(ClaimRecord.from_pv(volume))
            click.echo(f"warning: the pods of PVC {claim} stay Pending; {how_to_rescue(claim, name, False)}")
    for line in waiting:
        click.echo(escape_control_chars(f"warning: {line}"))
    remaining = (await client.get("/api/v1/nodes"))["items"]
    for workload in await pinned_workloads.selecting_none_of(remaining, client):
        is_named = any(line.startswith(f"{workload.title} in namespace {workload.namespace} ") for line in waiting)
        if workload.may_have_run_on(name, {name: node_object} if node_object else {}) and not is_named:
            click.echo(f"warning: {workload.describe('NODE')}")
