"""PodTopologySpread: spreads similar pods evenly over zones, nodes or the values of any other label (KEP-895).

A node fails a DoNotSchedule constraint if, with the pod, its domain would have more than maxSkew pods above the
emptiest domain. ScheduleAnyway constraints become a score, as do the cluster's defaults for pods of Services and
controllers.
"""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from apimachinery import Obj
from kubeclient.views import LabelSelector
from scheduler import selectors
from scheduler.arrays import Ints, Mask, Scores, np
from scheduler.cache import Cache
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult
from scheduler.plugins.inter_pod_affinity import domain_sums_per_node, sum_by_domain
from scheduler.plugins.node_constraints import NodeAffinity
from scheduler.plugins.taints import TaintToleration
from scheduler.pod_counts import PodQuery
from scheduler.pod_info import PodInfo
from scheduler.views import SpreadConstraint

CONSTRAINTS_NOT_MATCHED = "node(s) didn't match pod topology spread constraints"
MISSING_TOPOLOGY_LABEL = CONSTRAINTS_NOT_MATCHED + " (missing required label)"
NODE_AFFINITY_PLUGIN, TAINT_PLUGIN = NodeAffinity(), TaintToleration()
SYSTEM_DEFAULTS: Sequence[Obj] = (
    {"maxSkew": 3, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway"},
    {"maxSkew": 5, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "ScheduleAnyway"},
)


def effective_selector(constraint: SpreadConstraint, pod: PodInfo) -> LabelSelector | None:
    """Returns the label selector of a topology spread constraint, extended by the pod's own values for the constraint's
    matchLabelKeys.
    """
    selector = constraint.labelSelector
    pod_labels = {k: pod.pod.metadata.labels[k] for k in constraint.matchLabelKeys if k in pod.pod.metadata.labels}
    if selector is None or not pod_labels:
        return selector
    return LabelSelector({**selector.matchLabels, **pod_labels}, selector.matchExpressions)


class PodTopologySpread:
    name = "PodTopologySpread"

    def __init__(self, cache: Cache, selector_of: Callable[[PodInfo], LabelSelector], **defaults: Any) -> None:
        """`defaults` are the plugin's arguments, which apply to pods without constraints.

        `selector_of` returns the default selector of such a pod.
        """
        self.cache = cache
        self._selector_of = selector_of
        self._is_system = defaults.get("defaultingType", "System") == "System"
        self._defaults: dict[str, list[Obj]] = {"DoNotSchedule": [], "ScheduleAnyway": []}
        for constraint in SYSTEM_DEFAULTS if self._is_system else defaults["defaultConstraints"]:
            self._defaults[constraint["whenUnsatisfiable"]].append(constraint)

    def _constraints(self, pod: PodInfo, action: str) -> list[SpreadConstraint]:
        if explicit := pod.pod.spec.topologySpreadConstraints:
            return [constraint for constraint in explicit if constraint.whenUnsatisfiable == action]
        if not (defaults := self._defaults[action]) or (selector := self._selector_of(pod)).is_empty:
            return []
        return [SpreadConstraint(**constraint, labelSelector=selector) for constraint in defaults]

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        hard = self._constraints(pod, "DoNotSchedule")
        result = FilterResult()
        labelled = _nodes_with_topology_labels(hard, table)
        for constraint in hard:  # a node only has the reason of the first one that it fails
            domain_ids = table.domain_ids(constraint.topologyKey)
            eligible = _apply_inclusion_policies(constraint, pod, table, labelled)
            selector = effective_selector(constraint, pod)
            min_domains = constraint.minDomains
            too_few_domains = (
                min_domains is not None and np.count_nonzero(np.bincount(domain_ids[eligible])[1:]) < min_domains
            )
            self_match = 1.0 if selectors.matches(selector, pod.pod.metadata.labels) else 0.0
            result.add(MISSING_TOPOLOGY_LABEL, result.passing(table) & (domain_ids == 0))
            for by_row in self._count_matching_pods(selector, pod):
                counts = domain_sums_per_node(domain_ids, by_row * eligible)
                min_count = (
                    0.0 if too_few_domains or not eligible.any() else float(counts[eligible].min(initial=np.inf))
                )
                result.add(
                    CONSTRAINTS_NOT_MATCHED,
                    result.passing(table) & (counts + self_match - min_count > constraint.maxSkew),
                )
        return result

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        """Scores nodes by the ScheduleAnyway constraints.

        A node that lacks a topology label scores 0. With the system defaults, that constraint only adds no cost.
        """
        soft = self._constraints(pod, "ScheduleAnyway")
        if not soft:
            return None
        needs_labels = not self._is_system or len(pod.pod.spec.topologySpreadConstraints) > 0
        if len(soft) == 1:  # computed for domains, of which there may be much fewer than nodes
            domain_ids = table.domain_ids(soft[0].topologyKey)
            costs, nodes = self._domain_costs(soft[0], pod, table, feasible, table.live, int(needs_labels))
            compared = nodes > 0
            compared[0] &= not needs_labels
            scores = _normalize_costs(costs, compared, not needs_labels or nodes[0] == 0)
            return None if scores is None else scores[domain_ids]
        labelled = _nodes_with_topology_labels(soft, table) if needs_labels else table.live
        total = np.zeros(table.size)
        compared = feasible & labelled
        for constraint in soft:
            total += self._domain_costs(constraint, pod, table, compared, labelled)[0][
                table.domain_ids(constraint.topologyKey)
            ]
        return _normalize_costs(total, compared, np.count_nonzero(compared) == np.count_nonzero(feasible))

    def _domain_costs(
        self,
        constraint: SpreadConstraint,
        pod: PodInfo,
        table: NodeTable,
        candidates: Mask,
        counted: Mask,
        first_domain: int = 0,
    ) -> tuple[Scores, Ints]:
        """Returns, per topology domain, its cost and its number of `candidates` nodes.

        Only pods on `counted` nodes matter. `first_domain` is 1 to ignore domain 0, the nodes without the label.
        """
        domain_ids = table.domain_ids(constraint.topologyKey)
        counts = self._count_matching_pods(effective_selector(constraint, pod), pod)[0]
        if (eligible := _apply_inclusion_policies(constraint, pod, table, counted)) is not table.live:
            counts = counts * eligible
        sums = sum_by_domain(domain_ids, counts)
        nodes = np.bincount(domain_ids[candidates], minlength=len(sums))
        # With fewer domains each pod matters more, so scores are weighted by the number of domains.
        costs = sums * np.log(np.count_nonzero(nodes[first_domain:]) + 2.0) + (constraint.maxSkew - 1)
        costs[0] = 0.0
        return costs, nodes

    def _count_matching_pods(self, selector: LabelSelector | None, pod: PodInfo) -> list[Ints]:
        """Counts per node the namespace's matching, non-terminating pods.

        An empty selector matches none, like upstream's countPodsMatchSelector.
        """
        if selector is None or selector.is_empty:
            return [np.zeros(self.cache.table.size, dtype=np.int64)]
        namespace = pod.pod.metadata.namespace

        def matches(other: PodInfo) -> bool:
            meta = other.pod.metadata
            is_counted = meta.namespace == namespace and meta.deletionTimestamp is None
            return is_counted and selectors.matches(selector, meta.labels)

        key = ("spread", namespace, msgspec.json.encode(selector))
        return self.cache.count_matching(PodQuery(key, selectors.labels_required_by_selector(selector), matches))


def _nodes_with_topology_labels(constraints: Sequence[SpreadConstraint], table: NodeTable) -> Mask:
    """The nodes that have the labels of all constraints. Others count for none, as they can get no such pod."""
    mask = table.live
    for constraint in constraints:
        mask = mask & (table.domain_ids(constraint.topologyKey) > 0)
    return mask


def _apply_inclusion_policies(constraint: SpreadConstraint, pod: PodInfo, table: NodeTable, mask: Mask) -> Mask:
    """The nodes of `mask` whose pods count."""
    for policy, plugin in (
        (constraint.nodeAffinityPolicy, NODE_AFFINITY_PLUGIN),
        (constraint.nodeTaintsPolicy, TAINT_PLUGIN),
    ):
        if policy == "Honor" and (result := plugin.filter(pod, table)).reasons:
            mask = mask & result.passing(table)
    return mask


def _normalize_costs(costs: Scores, candidates: Mask, covers_all_feasible: bool) -> Scores | None:
    """Converts costs to scores: highest for the lowest cost, 0 outside `candidates`. Returns None if all are equal."""
    if not candidates.any():
        return None
    rounded: Any = (costs + 0.5).astype(np.int64)
    low = int(rounded[candidates].min())
    high = int(rounded[candidates].max())
    if low == high and covers_all_feasible:
        return None
    if not high:
        low = 1
        high = 1
        rounded = rounded + 1
    return (high + low - rounded) * 100 // high * candidates
