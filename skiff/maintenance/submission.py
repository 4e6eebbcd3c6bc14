"""The command's part: it plans an operation, prepares every node, hands it to the supervisors, and follows it.

Only this module signs a job, so no object in the API can make a coordinator supply a package.
Functions raise CommandError, StatusError or TransportError.
"""

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import httpx
import msgspec

from apimachinery.errors import StatusError, tolerate
from component_base.durability import make_directories, write_private
from component_base.polling import poll
from component_base.suggested_commands import shell_command
from contracts import maintenance
from contracts.maintenance import ClusterMaintenance, MaintenanceSpec
from contracts.storage_operations import Phase
from skiff.backup import datastore
from skiff.errors import CommandError
from skiff.maintenance import announcement, cluster_access, execution
from skiff.maintenance.agent_service import HostFacts, NodeMaintenance
from skiff.maintenance.plan import ControlPlane, Plan, make_plan
from skiff.maintenance.steps import MaintenanceCheckpoint, Step, count_ready
from skiff.node.config import settings
from skiff.node.config.settings import Layout
from skiff.node.host.package_files import Package
from skiff.node.membership import node_versions
from skiff.operations.agent_client import AgentError
from skiff.operations.agent_connection import printable
from skiff.operations.claimed_operation import FAILURES, ClaimedOperation, describe_failure
from skiff.operations.cluster import Cluster, is_ready
from skiff.pki import signed_revisions
from skiff.safer_defaults import catalogue

UPLOAD_BYTES = 1 << 20
KEPT_BACKUPS = 3
POLL_SECONDS = 1.0
#: How long beyond a step's timeout the command waits for any sign of a coordinator.
SILENCE_SECONDS = 120.0
RUNNING = f"another reboot, upgrade or reconfiguration is running; see {maintenance.SHOW_COMMAND}"
#: Has the result of `count_ready` before the upgrade of a plan's `first_node`, until the operation has a checkpoint.
BASELINE_FILE = "upgrade-baseline.json"


async def find_current(cluster: Cluster) -> ClusterMaintenance | None:
    body = await cluster.find(maintenance.PATH)
    return msgspec.convert(body, ClusterMaintenance) if body else None


async def read_plan(request: MaintenanceSpec, packages: Sequence[Package], cluster: Cluster) -> Plan:
    """Plans an operation on the requested nodes, or on all if it names none. Changes nothing."""
    snapshot = await cluster_access.read_snapshot(cluster)
    members = {cluster.node_name, *await node_versions.recorded_versions(cluster.client)}
    members |= cluster_access.control_plane_nodes(snapshot.nodes)
    control_plane = ControlPlane(members, cluster.node_name, bool(settings.require(cluster.layout).etcd_servers))

    async def inspect(name: str) -> HostFacts | str:
        node = snapshot.nodes.get(name)
        if node is None and name in members and len(members) > 1:
            return f"control-plane node {name} has no kubelet by which the others could reach it; do it by hand"
        if node is not None and not is_ready(node):
            return f"node {name} is not Ready; start it, or run `{shell_command('skiff node remove', name)}`"
        try:
            async with cluster.agent(name, node) as agent:
                return await agent.call(NodeMaintenance.inspect, request.type)
        except AgentError as error:
            return str(error)

    hosts = await cluster_access.for_each_node(
        control_plane.order(request.nodes or {*members, *snapshot.nodes}), inspect
    )
    if request.type == "Upgrade" and _must_be_first(cluster.layout, hosts.get(cluster.node_name)):
        control_plane = replace(control_plane, is_local_first=True)
    plan = make_plan(request, packages, control_plane, hosts, snapshot)
    if plan.first_node and (file := _baseline_path(cluster.layout)).exists():
        plan.lines.append(f"workloads must be as healthy as before an earlier attempt, unless you delete {file}")
    if request.type == "Upgrade":
        plan.lines += announcement.lines(await catalogue.upcoming(cluster.client))
    return plan


def _must_be_first(layout: Layout, facts: HostFacts | str | None) -> bool:
    """Returns whether this node must be upgraded before the operation is stored, or was and is still unverified.

    An apiserver imports some modules at their first use, such as those that write the operation's object. After
    `git pull`, they may not fit the ones that it has loaded. A package leaves the running version's files alone.
    """
    if not isinstance(facts, HostFacts) or facts.format:
        return False
    return _baseline_path(layout).exists() or "apiserver" in node_versions.outdated(layout)


def _baseline_path(layout: Layout) -> Path:
    return layout.maintenance_backups / BASELINE_FILE  # not in `run`, since users reboot after a failed upgrade


def _read_baseline(layout: Layout) -> dict[str, int]:
    file = _baseline_path(layout)
    try:
        return msgspec.json.decode(file.read_bytes(), type=dict[str, int])
    except FileNotFoundError as error:
        raise CommandError(f"{file} is gone; check that your workloads are healthy, and run this again") from error
    except msgspec.DecodeError as error:
        raise CommandError(f"{file} is damaged; check that your workloads are healthy, and delete it") from error


async def prepare_first_node(plan: Plan, cluster: Cluster) -> None:
    """Does what the operation does before any other node's turn.

    A retry, also with another version, expects each workload's highest number of Ready pods before any attempt.
    """
    cluster.report(await _back_up(plan, cluster))
    # The plan may have waited long for its confirmation.
    obstacles = (await read_plan(plan.spec, (), cluster)).obstacles
    if (current := await find_current(cluster)) and not current.status.phase.is_final:
        obstacles.append(RUNNING)
    if obstacles:
        raise CommandError("\n  ".join(["no node was changed, because:", *obstacles]))
    baseline = Counter(count_ready(await cluster_access.read_snapshot(cluster)))
    if _baseline_path(cluster.layout).exists():
        baseline |= Counter(_read_baseline(cluster.layout))
    write_private(_baseline_path(cluster.layout), msgspec.json.encode(dict(baseline)))


async def submit(plan: Plan, files: Mapping[Package, Path], cluster: Cluster) -> ClusterMaintenance:
    """Starts an operation. If a node cannot be prepared, none is changed."""
    ready_before = _read_baseline(cluster.layout) if plan.first_node else {}
    if (previous := await find_current(cluster)) and previous.status.phase.is_final:
        await _delete(cluster, previous)
    announced = {maintenance.ANNOUNCED_ANNOTATION: " ".join(default.name for default in catalogue.DEFAULTS)}
    try:
        operation = await ClaimedOperation.create(
            cluster, ClusterMaintenance, plan.spec, name=maintenance.NAME, annotations=announced
        )
    except StatusError as error:
        if error.code != 409:
            raise
        raise CommandError(RUNNING) from error
    try:
        await operation.supervise(_prepare(operation, plan, files))
    except FAILURES as error:
        unchanged = f"no node but {plan.first_node}" if plan.first_node else "no node"
        message = f"{describe_failure(error)}; {unchanged} was changed"
        await execution.finish(operation, plan.spec.nodes, Phase.FAILED, message)
        await _delete(cluster, operation.object)  # its user is told, so it needs no alert
        raise CommandError(message) from error
    first = MaintenanceCheckpoint(uid=operation.object.metadata.uid, spec=plan.spec, since=cluster.clock.now())
    if plan.first_node:
        first = msgspec.structs.replace(first, step=Step.VERIFY, ready_before=ready_before)
    await execution.save_checkpoint(operation, first)
    if plan.first_node:
        _baseline_path(cluster.layout).unlink(missing_ok=True)
    await operation.release()
    return operation.object


async def _delete(cluster: Cluster, operation: ClusterMaintenance) -> None:
    with tolerate(404, 409):
        await cluster.client.delete(operation.path, {"preconditions": {"uid": operation.metadata.uid}})


async def _prepare(operation: execution.Maintenance, plan: Plan, files: Mapping[Package, Path]) -> None:
    cluster, uid = operation.cluster, operation.object.metadata.uid
    nodes = await cluster.nodes()
    for name, job in plan.jobs.items():
        async with cluster.agent(name, nodes.get(name)) as agent:
            await agent.call(
                NodeMaintenance.prepare, await cluster_access.sign_grant(cluster, agent, "prepare", uid, job)
            )
            if job.package:
                operation.report(f"sending {files[job.package].name} to node {name}")
                with files[job.package].open("rb") as file:
                    while chunk := file.read(UPLOAD_BYTES):
                        await agent.call(NodeMaintenance.upload, chunk)
            await agent.call(NodeMaintenance.commit)
    own_job = plan.jobs.get(cluster.node_name)
    if own_job and (revision := own_job.revision):
        await signed_revisions.propose(cluster.client, signed_revisions.RevisionProposal(uid, revision), cluster.layout)
    if not plan.first_node:
        operation.report(await _back_up(plan, cluster))


async def _back_up(plan: Plan, cluster: Cluster) -> str:
    """Writes a backup file, and returns a line that names it."""
    version = plan.spec.version if plan.spec.type == "Upgrade" else ""
    try:
        return f"wrote the backup file {await asyncio.to_thread(_save_datastore, cluster, version)}"
    except OSError as error:
        raise CommandError(describe_failure(error)) from error


def _save_datastore(cluster: Cluster, version: str) -> Path:
    """Writes a backup file, and then removes the oldest of the earlier ones. Raises OSError too.

    The first file before each new `version` is rotated separately: those of retries have what that version has written.
    """
    directory = cluster.layout.maintenance_backups
    make_directories(directory.parent, 0o700)
    make_directories(directory, 0o700)
    suffix, pattern = "", "skiff-*Z.tar"
    if version and not any(directory.glob(f"skiff-*Z-before-{version}.tar")):
        suffix, pattern = f"-before-{version}", "skiff-*Z-before-*.tar"
    file = directory / f"skiff-{datetime.fromtimestamp(cluster.clock.now(), UTC):%Y%m%dT%H%M%SZ}{suffix}.tar"
    datastore.save(settings.require(cluster.layout), cluster.layout, file, cluster.report)
    for old in sorted(set(directory.glob(pattern)) - {file}, reverse=True)[KEPT_BACKUPS - 1 :]:
        old.unlink()
    return file


async def follow(operation: ClusterMaintenance, cluster: Cluster) -> None:
    """Prints an operation's progress until it has succeeded. Raises CommandError if it fails."""
    last_change = cluster.clock.monotonic()
    async for attempt in poll(cluster.clock, POLL_SECONDS):
        with suppress(StatusError, httpx.TransportError):  # the API may be down while a control-plane node restarts
            current = operation if attempt.is_first else await find_current(cluster)
            if current is None or current.metadata.uid != operation.metadata.uid:
                raise CommandError("the operation was cancelled")
            if current.status != operation.status:
                last_change = cluster.clock.monotonic()
            if current.status.message != operation.status.message and current.status.phase != Phase.FAILED:
                cluster.report(printable(current.status.message))
            operation = current
        if operation.status.phase.is_final:
            break
        if cluster.clock.monotonic() - last_change > operation.spec.timeoutSeconds + SILENCE_SECONDS:
            raise CommandError(f"the operation no longer reports; see `skiff status` and {maintenance.SHOW_COMMAND}")
    if operation.status.phase != Phase.SUCCEEDED:
        raise CommandError(printable(operation.status.message))
