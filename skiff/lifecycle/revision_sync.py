"""Lets a new or returning node take the last revision whose rollout has succeeded: `skiff config sync`."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext

from component_base.clock import SystemClock
from contracts import maintenance
from kubeclient.request_errors import SuppressRequestErrors, failures
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.lifecycle import reconfiguration, revision_publishing
from skiff.lifecycle.revision_publishing import connect
from skiff.node import workflow
from skiff.node.config import node_state, revisions, settings
from skiff.node.config.cluster_values import Revision
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.membership import restart_safety
from skiff.node.supervisor import launch, status
from skiff.node.workflow import Reporter
from skiff.operations import running_maintenance
from skiff.pki import rotation_record, signed_revisions

#: In the control plane's Secret: the node that is restarting its components to catch up, and until when it may.
TURN_KEY = "turn"
TURN_SECONDS = 600.0


def sync(layout: Layout, report: Reporter, retry_failed: bool) -> None:
    """Undoes an interrupted change, and catches up. Raises CommandError, OSError.

    A revision with which the node has failed before is only tried with `retry_failed`.
    """
    with workflow.lock(layout, report):
        reconfiguration.undo_abandoned(layout, report)
        try:
            latest = asyncio.run(_exchange(layout))
            node = settings.require(layout)
            if latest is None or not latest.supersedes(node.revision):
                return
            if retry_failed or node_state.load(layout).failed_revision != latest.id:
                _catch_up(node, latest, layout, report)
        except failures() as error:
            raise CommandError(f"cannot get the cluster's settings: {error}") from error


async def _exchange(layout: Layout) -> Revision | None:
    async with connect(settings.require(layout), layout) as client:
        return await revision_publishing.exchange(client, layout)


def _catch_up(node: ClusterSettings, revision: Revision, layout: Layout, report: Reporter) -> None:
    desired = revisions.take_unattended(node, revision)
    changes = revisions.effective_values(node).differences(revisions.effective_values(desired))
    if not changes:
        settings.save(layout.settings, desired)
        return
    launch.require_this_version(layout)
    components = reconfiguration.restarts(node, desired, layout)
    needs_turn = node.role == "control-plane" and bool({"etcd", "apiserver"} & set(components))
    with _turn(node, layout) if needs_turn else nullcontext():
        if obstacle := _obstacle(node, components, layout):
            raise CommandError(f"revision {revision.number} of the cluster's settings has to wait: {obstacle}")
        report(f"revision {revision.number} of the cluster's settings changes: {', '.join(changes)}")
        # One interruption may be a power loss. After a second, the revision itself may be taking the host down.
        if node_state.load(layout).attempted_revision == revision.id:
            node_state.update(layout, failed_revision=revision.id)
        node_state.update(layout, attempted_revision=revision.id)
        try:
            reconfiguration.change(desired, layout, report)
        except CommandError as error:
            if reconfiguration.is_stopped(layout):
                raise  # an interruption, which says nothing about the revision
            node_state.update(layout, failed_revision=revision.id)
            raise CommandError(f"this node cannot run with revision {revision.number}: {error}") from error
        node_state.update(layout, attempted_revision="", failed_revision="")


def _obstacle(node: ClusterSettings, components: list[str], layout: Layout) -> str:
    """Returns a reason to try later, which is not the revision's fault."""
    if layout.upgrade_marker.exists() or rotation_record.local_state(layout).unfinished:
        return "an upgrade or a key rotation is unfinished"
    exempt = reconfiguration.may_be_down(node, components, layout)
    for process in status.processes(layout.status):
        if process.state != "ready" and process.name not in exempt:
            return f"{process.name} is not ready"
    return asyncio.run(restart_safety.obstacle(node, components, layout))


@contextmanager
def _turn(node: ClusterSettings, layout: Layout) -> Iterator[None]:
    """Excludes other control-plane nodes that catch up, and waits for a running ClusterMaintenance."""

    async def acquire() -> None:
        async with connect(node, layout) as client:
            await take_turn(client, node.node_name, SystemClock().now())

    async def release() -> None:
        async with connect(node, layout) as client:
            await signed_revisions.update_data(client, node.role, without_own_turn)

    def without_own_turn(data: dict[str, str]) -> dict[str, str]:
        if data.get(TURN_KEY, "").partition(" ")[0] == node.node_name:
            del data[TURN_KEY]
        return data

    asyncio.run(acquire())
    try:
        yield
    finally:
        with SuppressRequestErrors():  # it expires
            asyncio.run(release())


async def take_turn(client: RestClient, name: str, now: float) -> None:
    """Raises CommandError if another node may be restarting its control plane."""
    if await running_maintenance.exists(client):
        raise CommandError(f"the cluster's settings have to wait for what {maintenance.SHOW_COMMAND} shows")

    def claim(data: dict[str, str]) -> dict[str, str]:
        holder, _, until = data.get(TURN_KEY, "").partition(" ")
        if holder != name and until.isdecimal() and len(until) < 20 and 0 < int(until) - now <= 2 * TURN_SECONDS:
            raise CommandError(f"the cluster's settings have to wait for node {holder!r}, which is taking them now")
        return data | {TURN_KEY: f"{name} {now + TURN_SECONDS:.0f}"}

    await signed_revisions.update_data(client, "control-plane", claim)
