"""Reports a reboot or upgrade of the nodes that is running, or has stopped."""

import asyncio
from collections.abc import AsyncIterator

import msgspec

from apimachinery import timestamps
from component_base.clock import Clock
from component_base.logs import escape_control_chars
from contracts.maintenance import DELETE_COMMAND, PATH, SHOW_COMMAND, ClusterMaintenance
from contracts.storage_operations import Phase
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import failures
from skiff.health.api_clients import shared_client
from skiff.health.report import REQUEST_SECONDS, describe_error, not_checked
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host.preflight import Finding

SUBJECT = "maintenance"


async def check(node: ClusterSettings, layout: Layout, clock: Clock) -> AsyncIterator[Finding]:
    """Workers may not read the object."""
    if node.role == "worker":
        return
    try:
        config = KubeConfig.load(layout.super_admin_kubeconfig)
        async with asyncio.timeout(2 * REQUEST_SECONDS), shared_client(config) as client:
            body = await client.find(PATH)
    except failures(KubeConfigError) as error:
        yield not_checked(SUBJECT, describe_error(error))
        return
    if body:
        yield evaluate(msgspec.convert(body, ClusterMaintenance), clock.now())


def evaluate(operation: ClusterMaintenance, now: float) -> Finding:
    """The operation's message may quote a worker, so notifications only say where it is."""
    spec, status = operation.spec, operation.status
    title = f"the {spec.type.lower()} of the nodes"
    message = escape_control_chars(status.message)
    place = "".join(f" at node {name}" for name in spec.nodes[status.finishedNodes :][:1])
    if status.phase == Phase.SUCCEEDED:
        return Finding(SUBJECT, True, f"{title}: {message}")
    if status.phase.is_final:
        hint = f"{SHOW_COMMAND} says why, and how to continue; {DELETE_COMMAND} dismisses this"
        return Finding(
            SUBJECT, False, f"{title} has stopped{place}", hint, private_error=message, reason="MaintenanceStopped"
        )
    if (
        now - timestamps.parse_or(status.heartbeatTime or operation.metadata.creationTimestamp, now)
        > spec.timeoutSeconds
    ):
        return Finding(
            SUBJECT,
            False,
            f"{title} has no coordinator{place}",
            "see `skiff logs supervisor`",
            reason="MaintenanceStopped",
        )
    return Finding(
        SUBJECT,
        False,
        f"{title} is running{place}",
        fatal=False,
        is_note=True,
        private_error=message,
        reason="MaintenanceRunning",
    )
