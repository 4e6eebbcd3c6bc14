"""Adds to `skiff status` what only the cluster's list knows: problems of other nodes, applications and receivers."""

from collections.abc import AsyncIterator, Collection

from component_base.clock import Clock
from contracts.problems import STALE_SECONDS
from diagnostics.client import Reader, UnavailableError
from diagnostics.problem_list import read_problems
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.rest import RestClient
from skiff.health.report import REQUEST_SECONDS, not_checked
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host.preflight import Finding
from skiff.node.supervisor import status

SUBJECT = "problem list"


async def check(node: ClusterSettings, layout: Layout, clock: Clock, live: Collection[str]) -> AsyncIterator[Finding]:
    """Yields warnings, since the list may be minutes old. `live` names the cluster-wide checks that have just run.

    Workers may not read the list.
    """
    if node.role == "worker":
        return
    try:
        async with RestClient(KubeConfig.load(layout.super_admin_kubeconfig), "skiff") as client:
            problems = await read_problems(Reader(client, timeout=2 * REQUEST_SECONDS), clock.now())
    except (UnavailableError, KubeConfigError) as error:
        yield not_checked(SUBJECT, str(error))
        return
    supervisor = status.read(layout.status)
    has_just_started = supervisor is not None and clock.now() - supervisor.started < STALE_SECONDS
    lost = {problem.id: (problem.node,) for problem in problems if problem.reason == "NodeNotReady"}
    for problem in problems:
        is_known = problem.node == node.node_name or problem.check in live
        is_expected = problem.severity == "note" or (problem.severity == "unknown" and has_just_started)
        if not is_known and not is_expected:
            yield Finding(
                problem.title,
                False,
                problem.message,
                problem.fix,
                fatal=False,
                reason=problem.reason,
                errors=(*problem.details, "as of the last periodic check; after a repair, look again in two minutes"),
                objects=problem.objects,
                depends_on=lost.get(problem.causedBy, ()),
            )
