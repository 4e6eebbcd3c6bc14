"""The NodeUnschedulable, NodeAffinity, NodePorts and NodeDeclaredFeatures plugins."""

from collections.abc import Mapping
from typing import Any

from msgspec import convert

from contracts.node_features import RESTART_ALL
from kinds.podspec.node_matching import NodeSelector, NodeSelectorTerm, Taint, tolerates
from scheduler import selectors, views
from scheduler.arrays import Mask, Scores, np
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult, normalize_scores
from scheduler.pod_info import PodInfo

UNSCHEDULABLE_TAINT = Taint("node.kubernetes.io/unschedulable", "NoSchedule")


class NodeUnschedulable:
    name = "NodeUnschedulable"

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        cordoned = table.live & table.unschedulable
        if not cordoned.any() or any(tolerates(t, UNSCHEDULABLE_TAINT) for t in pod.pod.spec.tolerations):
            return FilterResult()
        return FilterResult({"node(s) were unschedulable": cordoned})


class NodeNamePreFilter:
    """NodeAffinity's PreFilter: if every term names nodes, as for DaemonSet pods, it rejects all other nodes first."""

    name = "NodeAffinity"

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        affinity = pod.pod.spec.affinity.nodeAffinity if pod.pod.spec.affinity else None
        required = affinity.requiredDuringSchedulingIgnoredDuringExecution if affinity else None
        terms = required.nodeSelectorTerms if required else []
        if not terms or not all(any(req.operator == "In" for req in term.matchFields) for term in terms):
            return FilterResult()
        name_terms = [[req for req in term.matchFields if req.operator == "In"] for term in terms]
        matching = selectors.selector_mask(NodeSelector([NodeSelectorTerm([], fields) for fields in name_terms]), table)
        return FilterResult({"node(s) didn't satisfy plugin(s) [NodeAffinity]": table.live & ~matching})


class NodeAffinity:
    name = "NodeAffinity"

    def __init__(self, addedAffinity: Mapping[str, Any] = {}) -> None:
        """`addedAffinity` applies to every pod, in addition to its own affinity."""
        added = convert(addedAffinity, views.NodeAffinity)
        self._required = added.requiredDuringSchedulingIgnoredDuringExecution
        self._preferred = added.preferredDuringSchedulingIgnoredDuringExecution

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        spec = pod.pod.spec
        affinity = spec.affinity.nodeAffinity if spec.affinity else None
        required = affinity.requiredDuringSchedulingIgnoredDuringExecution if affinity else None
        if not spec.nodeSelector and required is None and self._required is None:
            return FilterResult()
        enforced = selectors.selector_mask(self._required, table)
        mask = enforced & selectors.selector_mask(required, table)
        for key, value in spec.nodeSelector.items():
            mask &= table.label(key) == table.label_values.find(value)
        reasons = {"node(s) didn't match Pod's node affinity/selector": enforced & ~mask}
        if self._required is not None:
            reasons["node(s) didn't match scheduler-enforced node affinity"] = table.live & ~enforced
        return FilterResult(reasons)

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        affinity = pod.pod.spec.affinity.nodeAffinity if pod.pod.spec.affinity else None
        pod_terms = affinity.preferredDuringSchedulingIgnoredDuringExecution if affinity else ()
        if not pod_terms and not self._preferred:
            return None
        scores = np.zeros(table.size)
        for preferred in (*pod_terms, *self._preferred):
            scores += selectors.node_selector_term_mask(preferred.preference, table) * float(preferred.weight)
        return normalize_scores(scores, feasible)


class NodePorts:
    name = "NodePorts"

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        if not pod.host_ports:
            return FilterResult()
        conflicting = np.zeros(table.size, dtype=np.bool_)
        for row, used in table.host_ports.items():
            conflicting[row] = any(ports_conflict(port, other) for port in pod.host_ports for other in used)
        return FilterResult({"node(s) didn't have free ports for the requested pod ports": conflicting & table.live})


class NodeDeclaredFeatures:
    """Rejects nodes that do not declare a feature the pod needs (KEP-5328). Only one feature affects scheduling."""

    name = "NodeDeclaredFeatures"

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        if not pod.uses_restart_all_containers:
            return FilterResult()
        rows = (node is not None and RESTART_ALL not in node.status.declaredFeatures for node in table.nodes)
        lacking = np.fromiter(rows, np.bool_, table.size)
        return FilterResult({"node(s) didn't match Pod's required features": lacking})


def ports_conflict(requested: tuple[str, str, int], used: tuple[str, str, int]) -> bool:
    if (requested[0], requested[2]) != (used[0], used[2]):
        return False
    return requested[1] == used[1] or "0.0.0.0" in (requested[1], used[1])
