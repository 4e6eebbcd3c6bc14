"""Reports the rollbacks of namespaces that are running, or were interrupted."""

import asyncio
from collections.abc import AsyncIterator, Iterator, Sequence

from apimachinery import Obj
from component_base.clock import Clock
from contracts import rollbacks
from contracts.problems import ObjectReference
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import failures
from skiff.health.api_clients import shared_client
from skiff.health.report import REQUEST_SECONDS, describe_error, not_checked
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host.preflight import Finding
from skiff.repository import readers

SUBJECT = "rollbacks"


async def check(node: ClusterSettings, layout: Layout, _clock: Clock) -> AsyncIterator[Finding]:
    """Workers may not read the quotas."""
    if node.role == "worker":
        return
    try:
        config = KubeConfig.load(layout.super_admin_kubeconfig)
        async with asyncio.timeout(2 * REQUEST_SECONDS), shared_client(config) as client:
            quotas = await readers.rollback_quotas(client)
            found = await readers.find_all(client) if quotas else []
    except failures(KubeConfigError) as error:
        yield not_checked(SUBJECT, describe_error(error))
        return
    for finding in evaluate(quotas, found):
        yield finding


def evaluate(quotas: Sequence[Obj], found: Sequence[readers.Reader]) -> Iterator[Finding]:
    """A rollback counts as running while a command reads its backup. That causes no notification."""
    for quota in quotas:
        if quota["metadata"].get("deletionTimestamp"):
            continue
        namespace, progress = quota["metadata"]["namespace"], rollbacks.read(quota)
        is_running = progress is not None and any(r.is_active and r.backup == progress.target for r in found)
        yield Finding(
            f"rollback in {namespace}",
            False,
            *rollbacks.describe_unfinished(namespace, progress),
            fatal=False,
            is_note=is_running,
            reason="RollbackUnfinished",
            owner=ObjectReference("Namespace", namespace),
        )
