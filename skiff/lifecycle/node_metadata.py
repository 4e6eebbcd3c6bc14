"""Applies changes of --node-label and --node-taint to an existing Node; the kubelet only registers with them."""

import asyncio
from collections.abc import Iterable

from apimachinery import Obj
from apimachinery.errors import tolerate
from component_base.suggested_commands import shell_command
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import failures
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.node.config import node_state
from skiff.node.config.node_state import NodeState
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.config.taints import parse_taint
from skiff.node.workflow import Reporter

TIMEOUT_SECONDS = 20.0


async def reconcile(node: ClusterSettings, layout: Layout, report: Reporter) -> None:
    """Updates the Node if the settings differ from those last applied. Warns if it cannot, as a node must start."""
    applied = node_state.load(layout)
    if not node.pods or (applied.labels, applied.taints) == (node.node_labels, node.node_taints):
        return
    try:
        config = KubeConfig.load(layout.own_kubeconfig(node.role))
        async with RestClient(config, "skiff") as client, asyncio.timeout(TIMEOUT_SECONDS):
            remaining = await update_node(client, node, applied)
    except failures(KubeConfigError) as error:
        report(f"warning: cannot update the node's labels and taints ({error}); run `skiff up` again")
        return
    node_state.update(layout, labels=node.node_labels, taints=applied.taints if remaining else node.node_taints)
    if remaining:
        command = shell_command("kubectl taint --overwrite node", node.node_name, *remaining)
        report(f"warning: a worker may not change its own taints; run `{command}`")


async def update_node(client: RestClient, node: ClusterSettings, applied: NodeState) -> list[str]:
    """Replaces the `applied` labels and taints by those of the settings, and keeps all others.

    Returns the arguments of `kubectl taint` for the changes that NodeRestriction denies a worker.
    """
    path = f"/api/v1/nodes/{node.node_name}"
    desired = _by_identity(map(parse_taint, node.node_taints))
    removed = _by_identity(map(parse_taint, applied.taints)).keys() - desired.keys()
    labels = dict.fromkeys(applied.labels) | dict(node.node_labels)
    while (current := await client.find(path)) is not None:
        taints = _by_identity(current["spec"].get("taints") or ())
        changes = [f"{name}-" for name in sorted(removed & taints.keys())]
        for text, (name, taint) in zip(node.node_taints, desired.items(), strict=True):
            if name not in taints or taints[name].get("value", "") != taint["value"]:
                changes.append(text)
        patch: Obj = {"metadata": {"labels": labels, "resourceVersion": current["metadata"]["resourceVersion"]}}
        if changes and node.role != "worker":
            patch["spec"] = {"taints": [taint for name, taint in (taints | desired).items() if name not in removed]}
        with tolerate(409):
            await client.patch(path, patch, MERGE_PATCH)
            return changes if node.role == "worker" else []
    return []


def _by_identity(taints: Iterable[Obj]) -> dict[str, Obj]:
    return {f"{taint['key']}:{taint['effect']}": taint for taint in taints}
