"""What skiff's commands use of the scheduler."""

from collections.abc import Sequence

import msgspec

from apimachinery import Obj
from kubeclient.views import LabelSelector
from scheduler.cache import Cache
from scheduler.plugins import FilterPlugin
from scheduler.plugins.inter_pod_affinity import InterPodAffinity
from scheduler.plugins.node_constraints import NodeAffinity, NodePorts, NodeUnschedulable
from scheduler.plugins.node_resources import NodeResourcesFit
from scheduler.plugins.taints import TaintToleration
from scheduler.plugins.topology_spread import PodTopologySpread
from scheduler.pod_info import PodInfo
from scheduler.views import Node, Pod


def rejection_on_node(
    moving: Sequence[Obj], node: str, nodes: Sequence[Obj], others: Sequence[Obj], namespaces: Sequence[Obj]
) -> str:
    """Returns why the default profile would not put all `moving` pods on a node, or "". Ignores volumes and DRA.

    `others` are the bound pods that stay where they are.
    """
    cache = Cache()
    for body in nodes:
        cache.set_node(msgspec.convert(body, Node))
    for body in others:
        cache.set_pod(PodInfo(msgspec.convert(body, Pod)))
    labels = {namespace["metadata"]["name"]: namespace["metadata"].get("labels", {}) for namespace in namespaces}
    filters: list[FilterPlugin] = [
        NodeUnschedulable(),
        TaintToleration(),
        NodeAffinity(),
        NodePorts(),
        NodeResourcesFit(lambda _: False),
        PodTopologySpread(cache, lambda _: LabelSelector()),
        InterPodAffinity(cache, lambda namespace: labels.get(namespace, {})),
    ]
    for body in moving:
        pod = PodInfo(msgspec.convert(body | {"spec": body["spec"] | {"nodeName": ""}}, Pod))
        for plugin in filters:
            result = plugin.filter(pod, cache.table)
            reasons = [reason for reason, failed in result.reasons.items() if failed[cache.table.rows[node]]]
            if reasons or result.prefilter_reason:
                return f"pod {pod.key} could not be scheduled there: {result.prefilter_reason or ', '.join(reasons)}"
        cache.assume(pod, node)
    return ""
