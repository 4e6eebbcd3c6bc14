"""The scheduling cycle: selects a node for a pod from the present state of the cache.

Filters run in order, each for all nodes at once. Each node that is rejected has a reason; the pod's condition and event
say how many nodes have which. Among equal nodes the choice is random, as in upstream.
"""

from collections import Counter, OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass

from component_base.free_memory import empty_at_rest
from component_base.rng import Rng
from scheduler.arrays import Mask, Scores, np
from scheduler.framework.profile import Profile, Weighted
from scheduler.node_table import NodeTable
from scheduler.plugins import Filter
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


def decide(
    pod: PodInfo,
    table: NodeTable,
    profile: Profile,
    rng: Rng,
    nominated: str = "",
    alike: "EquivalenceCache | None" = None,
) -> SchedulingDecision:
    """Filters and scores the nodes for a pod, and selects the best.

    The `nominated` node is preferred if it fits. `equivalence_cache` holds the results of equivalent pods.
    """
    if alike is not None and len(table) and pod.shape is not None:
        mask, scores = alike.judged(pod.shape, pod)
        for plugin in profile.domain_filters:
            if (verdict := plugin.filter(pod, table)).reasons:
                mask = mask & verdict.passing(table)
        if mask.any():
            return SchedulingDecision(choose(pod, table, mask, scores, profile.relative_scores, rng, nominated))
    return decide_with_diagnosis(pod, table, profile, rng, nominated)


def decide_with_diagnosis(
    pod: PodInfo, table: NodeTable, profile: Profile, rng: Rng, nominated: str
) -> SchedulingDecision:
    """Schedules a pod by running every filter on all nodes, which yields the reasons if no node fits."""
    if len(table) == 0:
        return SchedulingDecision(None, "no nodes available to schedule pods", frozenset({"NodeName"}))
    mask = table.live.copy()
    reasons: Counter[str] = Counter()
    blocked: set[str] = set()
    for plugin in profile.filters:
        verdict = plugin.filter(pod, table)
        if verdict.everywhere:
            sentence = f"0/{len(table)} nodes are available: {verdict.everywhere}."
            return SchedulingDecision(None, sentence, frozenset({plugin.name}))
        # Only the first filter that excludes a node gives a reason, as in upstream.
        for sentence, failed in verdict.reasons.items():
            if fresh := int(np.count_nonzero(failed & mask)):
                reasons[sentence] += fresh
                blocked.add(plugin.name)
        mask &= verdict.passing(table)
        if not mask.any():
            # As upstream: reasons sorted alphabetically, each with its number of nodes.
            counted = ", ".join(sorted(f"{nodes} {text}" for text, nodes in reasons.items() if text))
            message = f"0/{len(table)} nodes are available:{f' {counted}.' if counted else ''}"
            return SchedulingDecision(None, message, frozenset(blocked))
    return SchedulingDecision(choose(pod, table, mask, np.zeros(table.size), profile.scores, rng, nominated))


def feasible(pod: PodInfo, table: NodeTable, filters: Iterable[Filter]) -> Mask:
    """The nodes that pass all filters."""
    mask = table.live.copy()
    for plugin in filters:
        mask &= plugin.filter(pod, table).passing(table)
    return mask


def choose(
    pod: PodInfo, table: NodeTable, mask: Mask, scores: Scores, plugins: Weighted, rng: Rng, nominated: str
) -> str:
    """The best of the nodes in `mask`; the scores of `plugins` are added to `scores`."""
    if nominated in table.rows and mask[table.rows[nominated]]:
        return nominated
    if np.count_nonzero(mask) > 1:
        for plugin, weight in plugins:
            more = plugin.score(pod, table, mask)
            if more is not None:
                scores = scores + weight * more
    masked = np.where(mask, scores, -np.inf)
    ties = np.flatnonzero(masked >= masked.max() - 1e-9)
    return table.names[int(ties[rng.randrange(len(ties))])]


#: Size of the LRU equivalence cache. Each entry takes ten bytes per node.
MAX_SHAPES = 64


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
    seen: int


class EquivalenceCache:
    """Caches filter and score results for pods with the same signature, such as replicas of one template.

    A scheduling cycle then evaluates only the nodes that have changed.
    """

    def __init__(self, table: NodeTable, profile: Profile) -> None:
        self._table, self._fit = table, profile.fit
        self._node_filters = [one for one in profile.filters if one not in (self._fit, *profile.domain_filters)]
        self._scores = [(p, w) for p, w in profile.scores if isinstance(p, NodeResourcesFit | BalancedAllocation)]
        self._known: OrderedDict[bytes, _CacheEntry] = OrderedDict()
        empty_at_rest(self._forget)

    def _forget(self) -> None:
        self._known.clear()

    def judged(self, shape: bytes, pod: PodInfo) -> tuple[Mask, Scores]:
        """Returns the mask of feasible nodes and their scores. The arrays are shared: use them at once, unchanged."""
        table, known = self._table, self._known.get(shape)
        if known is None or known.generation != table.generation:
            known = self._known[shape] = self._judge(pod)
            if len(self._known) > MAX_SHAPES:
                self._known.popitem(last=False)
        elif known.seen != len(table.used):
            for row in set(table.used[known.seen :]):
                known.passing[row] = known.possible[row] and (self._fit is None or self._fit.fits(pod, table, row))
                known.scores[row] = sum(weight * plugin.score_one(pod, table, row) for plugin, weight in self._scores)
            known.seen = len(table.used)
        self._known.move_to_end(shape)
        return known.passing, known.scores

    def _judge(self, pod: PodInfo) -> _CacheEntry:
        table = self._table
        possible = feasible(pod, table, self._node_filters)
        passing = possible if self._fit is None else possible & self._fit.filter(pod, table).passing(table)
        scores = np.zeros(table.size)
        for scoring, weight in self._scores:
            if (more := scoring.score(pod, table, passing)) is not None:
                scores = scores + weight * more
        return _CacheEntry(possible, passing, scores, table.generation, len(table.used))
