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
from scheduler.plugins.inter_pod_affinity import by_domain, in_domains
from scheduler.plugins.node_constraints import NodeAffinity
from scheduler.plugins.taints import TaintToleration
from scheduler.pod_counts import PodQuery
from scheduler.pod_info import PodInfo
from scheduler.views import SpreadConstraint

UNEVEN = "node(s) didn't match pod topology spread constraints"
UNLABELLED = UNEVEN + " (missing required label)"
AFFINITY, TAINTS = NodeAffinity(), TaintToleration()
SYSTEM_DEFAULTS: Sequence[Obj] = (
    {"maxSkew": 3, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway"},
    {"maxSkew": 5, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "ScheduleAnyway"},
)


def effective_selector(constraint: SpreadConstraint, pod: PodInfo) -> LabelSelector | None:
    """The selector with the pod's own values for matchLabelKeys."""
    selector = constraint.labelSelector
    own = {k: pod.pod.metadata.labels[k] for k in constraint.matchLabelKeys if k in pod.pod.metadata.labels}
    if selector is None or not own:
        return selector
    return LabelSelector({**selector.matchLabels, **own}, selector.matchExpressions)


class PodTopologySpread:
    name = "PodTopologySpread"

    def __init__(self, cache: Cache, selector_of: Callable[[PodInfo], LabelSelector], **defaults: Any) -> None:
        """`defaults` are the plugin's arguments, which apply to pods without constraints.

        `selector_of` returns the default selector of such a pod.
        """
        self.cache, self._selector_of = cache, selector_of
        self._is_system = defaults.get("defaultingType", "System") == "System"
        self._defaults: dict[str, list[Obj]] = {"DoNotSchedule": [], "ScheduleAnyway": []}
        for one in SYSTEM_DEFAULTS if self._is_system else defaults["defaultConstraints"]:
            self._defaults[one["whenUnsatisfiable"]].append(one)

    def _constraints(self, pod: PodInfo, action: str) -> list[SpreadConstraint]:
        if own := pod.pod.spec.topologySpreadConstraints:
            return [one for one in own if one.whenUnsatisfiable == action]
        if not (defaults := self._defaults[action]) or (selector := self._selector_of(pod)).is_empty:
            return []
        return [SpreadConstraint(**one, labelSelector=selector) for one in defaults]

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        hard = self._constraints(pod, "DoNotSchedule")
        result = FilterResult()
        labelled = _labelled(hard, table)
        for constraint in hard:  # a node only has the reason of the first one that it fails
            places = table.places(constraint.topologyKey)
            eligible = _eligible(constraint, pod, table, labelled)
            selector = effective_selector(constraint, pod)
            least = constraint.minDomains
            too_few = least is not None and np.count_nonzero(np.bincount(places[eligible])[1:]) < least
            own = 1.0 if selectors.matches(selector, pod.pod.metadata.labels) else 0.0
            result.add(UNLABELLED, result.passing(table) & (places == 0))
            for by_row in self._counts(selector, pod):
                counts = in_domains(places, by_row * eligible)
                fewest = 0.0 if too_few or not eligible.any() else float(counts[eligible].min(initial=np.inf))
                result.add(UNEVEN, result.passing(table) & (counts + own - fewest > constraint.maxSkew))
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
            places = table.places(soft[0].topologyKey)
            costs, nodes = self._costs(soft[0], pod, table, feasible, table.live, int(needs_labels))
            compared = nodes > 0
            compared[0] &= not needs_labels
            scores = _reversed(costs, compared, not needs_labels or nodes[0] == 0)
            return None if scores is None else scores[places]
        labelled, total = _labelled(soft, table) if needs_labels else table.live, np.zeros(table.size)
        compared = feasible & labelled
        for constraint in soft:
            total += self._costs(constraint, pod, table, compared, labelled)[0][table.places(constraint.topologyKey)]
        return _reversed(total, compared, np.count_nonzero(compared) == np.count_nonzero(feasible))

    def _costs(
        self, constraint: SpreadConstraint, pod: PodInfo, table: NodeTable, among: Mask, counted: Mask, first: int = 0
    ) -> tuple[Scores, Ints]:
        """Returns, per topology domain, its cost and its number of `candidates` nodes.

        Only pods on `counted` nodes matter. `first_domain` is 1 to ignore domain 0, the nodes without the label.
        """
        places, counts = table.places(constraint.topologyKey), self._counts(effective_selector(constraint, pod), pod)[0]
        if (eligible := _eligible(constraint, pod, table, counted)) is not table.live:
            counts = counts * eligible
        sums = by_domain(places, counts)
        nodes = np.bincount(places[among], minlength=len(sums))
        # With fewer domains each pod matters more, so scores are weighted by the number of domains.
        costs = sums * np.log(np.count_nonzero(nodes[first:]) + 2.0) + (constraint.maxSkew - 1)
        costs[0] = 0.0
        return costs, nodes

    def _counts(self, selector: LabelSelector | None, pod: PodInfo) -> list[Ints]:
        """Counts per node the namespace's matching, non-terminating pods.

        An empty selector matches none, like upstream's countPodsMatchSelector.
        """
        if selector is None or selector.is_empty:
            return [np.zeros(self.cache.table.size, dtype=np.int64)]
        namespace = pod.pod.metadata.namespace

        def matches(other: PodInfo) -> bool:
            meta = other.pod.metadata
            stays = meta.namespace == namespace and meta.deletionTimestamp is None
            return stays and selectors.matches(selector, meta.labels)

        key = ("spread", namespace, msgspec.json.encode(selector))
        return self.cache.counts(PodQuery(key, selectors.exact_labels(selector), matches))


def _labelled(constraints: Sequence[SpreadConstraint], table: NodeTable) -> Mask:
    """The nodes that have the labels of all constraints. Others count for none, as they can get no such pod."""
    mask = table.live
    for constraint in constraints:
        mask = mask & (table.places(constraint.topologyKey) > 0)
    return mask


def _eligible(constraint: SpreadConstraint, pod: PodInfo, table: NodeTable, mask: Mask) -> Mask:
    """The nodes of `mask` whose pods count."""
    for policy, plugin in ((constraint.nodeAffinityPolicy, AFFINITY), (constraint.nodeTaintsPolicy, TAINTS)):
        if policy == "Honor" and (verdict := plugin.filter(pod, table)).reasons:
            mask = mask & verdict.passing(table)
    return mask


def _reversed(costs: Scores, among: Mask, is_all: bool) -> Scores | None:
    """Converts costs to scores: highest for the lowest cost, 0 outside `candidates`. Returns None if all are equal."""
    if not among.any():
        return None
    rounded: Any = (costs + 0.5).astype(np.int64)
    low, high = int(rounded[among].min()), int(rounded[among].max())
    if low == high and is_all:
        return None
    if not high:
        low, high, rounded = 1, 1, rounded + 1
    return (high + low - rounded) * 100 // high * among
