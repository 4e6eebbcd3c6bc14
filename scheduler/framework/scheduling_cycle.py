"""The scheduling cycle: selects a node for a pod from the present state of the cache.

Filters run in order, each for all nodes at once. Each node that is rejected has a reason; the pod's condition and event
say how many nodes have which. Among equal nodes the choice is random, as in upstream.
"""

from collections import Counter, OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass

from component_base.free_memory import clear_when_idle
from component_base.rng import Rng
from scheduler.arrays import Mask, Scores, np
from scheduler.framework.profile import Profile, WeightedPlugins
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterPlugin
from scheduler.plugins.node_resources import BalancedAllocation, NodeResourcesFit
from scheduler.pod_info import PodInfo


@dataclass(frozen=True, slots=True)
class SchedulingDecision:
    """The result of a scheduling cycle.

    If no node fits, `node` is None, `message` is the text for the user, and `blocked_by` names the rejecting plugins.
    """

    node: str | None
    message: str = ""
    blocked_by: frozenset[str] = frozenset()


def schedule_pod(
    pod: PodInfo,
    table: NodeTable,
    profile: Profile,
    rng: Rng,
    nominated: str = "",
    equivalence_cache: "EquivalenceCache | None" = None,
) -> SchedulingDecision:
    """Filters and scores the nodes for a pod, and selects the best.

    The `nominated` node is preferred if it fits. `equivalence_cache` holds the results of equivalent pods.
    """
    if equivalence_cache is not None and len(table) and pod.signature is not None:
        mask, scores = equivalence_cache.lookup(pod.signature, pod)
        for plugin in profile.domain_filters:
            if (result := plugin.filter(pod, table)).reasons:
                mask = mask & result.passing(table)
        if mask.any():
            return SchedulingDecision(select_host(pod, table, mask, scores, profile.relative_scores, rng, nominated))
    return schedule_with_diagnosis(pod, table, profile, rng, nominated)


def schedule_with_diagnosis(
    pod: PodInfo, table: NodeTable, profile: Profile, rng: Rng, nominated: str
) -> SchedulingDecision:
    """Schedules a pod by running every filter on all nodes, which yields the reasons if no node fits."""
    if len(table) == 0:
        return SchedulingDecision(None, "no nodes available to schedule pods", frozenset({"NodeName"}))
    mask = table.live.copy()
    reasons: Counter[str] = Counter()
    rejecting_plugins: set[str] = set()
    for plugin in profile.filters:
        result = plugin.filter(pod, table)
        if result.prefilter_reason:
            reason = f"0/{len(table)} nodes are available: {result.prefilter_reason}."
            return SchedulingDecision(None, reason, frozenset({plugin.name}))
        # Only the first filter that excludes a node gives a reason, as in upstream.
        for reason, failed in result.reasons.items():
            if newly_rejected := int(np.count_nonzero(failed & mask)):
                reasons[reason] += newly_rejected
                rejecting_plugins.add(plugin.name)
        mask &= result.passing(table)
        if not mask.any():
            # As upstream: reasons sorted alphabetically, each with its number of nodes.
            summary = ", ".join(sorted(f"{nodes} {text}" for text, nodes in reasons.items() if text))
            message = f"0/{len(table)} nodes are available:{f' {summary}.' if summary else ''}"
            return SchedulingDecision(None, message, frozenset(rejecting_plugins))
    return SchedulingDecision(select_host(pod, table, mask, np.zeros(table.size), profile.scores, rng, nominated))


def find_feasible_nodes(pod: PodInfo, table: NodeTable, filters: Iterable[FilterPlugin]) -> Mask:
    """Runs the filter plugins for a pod, and returns a boolean array that is true for each node that passes all of
    them.
    """
    mask = table.live.copy()
    for plugin in filters:
        mask &= plugin.filter(pod, table).passing(table)
    return mask


def select_host(
    pod: PodInfo, table: NodeTable, mask: Mask, scores: Scores, plugins: WeightedPlugins, rng: Rng, nominated: str
) -> str:
    """Returns the name of the highest-scoring node among the feasible nodes in `mask`.

    The weighted scores of `plugins` are added to the precomputed `scores`. The `nominated` node wins if it is feasible.
    """
    if nominated in table.rows and mask[table.rows[nominated]]:
        return nominated
    if np.count_nonzero(mask) > 1:
        for plugin, weight in plugins:
            plugin_scores = plugin.score(pod, table, mask)
            if plugin_scores is not None:
                scores = scores + weight * plugin_scores
    masked = np.where(mask, scores, -np.inf)
    ties = np.flatnonzero(masked >= masked.max() - 1e-9)
    return table.names[int(ties[rng.randrange(len(ties))])]


#: Size of the LRU equivalence cache. Each entry takes ten bytes per node.
MAX_CACHED_SIGNATURES = 64


@dataclass(slots=True)
class _CacheEntry:
    """The cached results for one pod signature.

    `possible` are the nodes that pass apart from resources, `passing` those that also fit now. The entry reflects the
    first `seen_changes` usage changes of this table generation.
    """

    possible: Mask
    passing: Mask
    scores: Scores
    generation: int
    seen_changes: int


class EquivalenceCache:
    """Caches filter and score results for pods with the same signature, such as replicas of one template.

    A scheduling cycle then evaluates only the nodes that have changed.
    """

    def __init__(self, table: NodeTable, profile: Profile) -> None:
        self._table = table
        self._fit = profile.fit
        self._node_filters = [f for f in profile.filters if f not in (self._fit, *profile.domain_filters)]
        self._scores = [(p, w) for p, w in profile.scores if isinstance(p, NodeResourcesFit | BalancedAllocation)]
        self._entries: OrderedDict[bytes, _CacheEntry] = OrderedDict()
        clear_when_idle(self._clear)

    def _clear(self) -> None:
        self._entries.clear()

    def lookup(self, signature: bytes, pod: PodInfo) -> tuple[Mask, Scores]:
        """Returns the mask of feasible nodes and their scores. The arrays are shared: use them at once, unchanged."""
        table = self._table
        entry = self._entries.get(signature)
        if entry is None or entry.generation != table.generation:
            entry = self._entries[signature] = self._evaluate(pod)
            if len(self._entries) > MAX_CACHED_SIGNATURES:
                self._entries.popitem(last=False)
        elif entry.seen_changes != len(table.changed_rows):
            for row in set(table.changed_rows[entry.seen_changes :]):
                entry.passing[row] = entry.possible[row] and (self._fit is None or self._fit.fits(pod, table, row))
                entry.scores[row] = sum(weight * plugin.score_one(pod, table, row) for plugin, weight in self._scores)
            entry.seen_changes = len(table.changed_rows)
        self._entries.move_to_end(signature)
        return entry.passing, entry.scores

    def _evaluate(self, pod: PodInfo) -> _CacheEntry:
        table = self._table
        possible = find_feasible_nodes(pod, table, self._node_filters)
        passing = possible if self._fit is None else possible & self._fit.filter(pod, table).passing(table)
        scores = np.zeros(table.size)
        for plugin, weight in self._scores:
            if (plugin_scores := plugin.score(pod, table, passing)) is not None:
                scores = scores + weight * plugin_scores
        return _CacheEntry(possible, passing, scores, table.generation, len(table.changed_rows))
