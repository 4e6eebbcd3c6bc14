"""Preemption: finds the node where deleting lower-priority pods makes an unschedulable pod fit with the least harm.

The order is that of upstream's DefaultPreemption: the fewest victims that PodDisruptionBudgets protect, then the lowest
maximum priority, then the smallest sum of priorities, then the latest start. Pods that need not be deleted after all
are kept: first the protected ones, then the most important.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from math import inf

from apimachinery import timestamps
from scheduler.arrays import Mask, np
from scheduler.cache import Cache
from scheduler.framework.profile import NODE_ONLY_PLUGINS, Profile
from scheduler.framework.scheduling_cycle import find_feasible_nodes
from scheduler.node_table import NodeTable
from scheduler.plugins.inter_pod_affinity import AFFINITY_NOT_MATCHED
from scheduler.plugins.topology_spread import MISSING_TOPOLOGY_LABEL
from scheduler.pod_info import PodInfo
from scheduler.views import PodDisruptionBudget

#: Returns the PodDisruptionBudgets of a namespace.
PdbLister = Callable[[str], Sequence[PodDisruptionBudget]]
#: Makes every priority positive, so that each further victim counts.
_PRIORITY_OFFSET = 2**31


@dataclass(frozen=True, slots=True)
class PreemptionCandidate:
    """A preemption candidate: a node and the victims on it."""

    node: str
    victims: Sequence[PodInfo]
    #: How many of the victims a PodDisruptionBudget protects.
    pdb_violations: int = 0


def ineligibility_reason(pod: PodInfo, cache: Cache, profile: Profile) -> str:
    """Returns why the pod may not preempt, or "": its preemptionPolicy, or victims terminating on its
    nominated node.
    """
    if pod.pod.spec.preemptionPolicy == "Never":
        return "not eligible due to preemptionPolicy=Never."
    nomination = cache.nominated.get(pod.uid)
    nominated = nomination.node if nomination is not None else pod.pod.status.nominatedNodeName
    row = cache.table.rows.get(nominated)
    if row is None or not _nodes_where_preemption_might_help(pod, cache.table, profile)[row]:
        return ""
    node_pods = cache.pods_by_node.get(nominated, {}).values()
    # Victims count as terminating even before the watch shows their deletion.
    has_pending_victims = nomination is not None and not nomination.victims.isdisjoint(cache.placed)
    terminating = (p.pod for p in node_pods if p.priority < pod.priority and p.pod.metadata.deletionTimestamp)
    conditions = ((c.type, c.status, c.reason) for other in terminating for c in other.status.conditions)
    if has_pending_victims or ("DisruptionTarget", "True", "PreemptionByScheduler") in conditions:
        return "not eligible due to a terminating pod on the nominated node."
    return ""


def lacks_resources(pod: PodInfo, cache: Cache, profile: Profile) -> bool:
    """Returns whether every eligible node lacks resources for the pod, even after all possible preemption."""
    if profile.fit is None:
        return False
    preempts = profile.preempts and pod.pod.spec.preemptionPolicy != "Never"
    table = cache.table
    freed = partial(cache.requested_below_priority, pod.priority) if preempts else None
    fitting = profile.fit.filter(pod, table, freed).passing(table)
    node_only_filters = (plugin for plugin in profile.filters if plugin.name in NODE_ONLY_PLUGINS)
    return not fitting.any() or not (fitting & find_feasible_nodes(pod, table, node_only_filters)).any()


def select_candidate(candidates: Sequence[PreemptionCandidate]) -> tuple[PreemptionCandidate | None, str]:
    """Returns the least disruptive preemption candidate, or None, with upstream's message."""
    if not candidates:
        return None, "no candidate node for preemption"
    chosen = min(candidates, key=_cost)
    return (
        chosen,
        f"found a potential placement for pod on node {chosen.node}, preempting {len(chosen.victims)} victims",
    )


def find_candidates(
    pod: PodInfo, cache: Cache, profile: Profile, list_pdbs: PdbLister
) -> tuple[Sequence[PreemptionCandidate], str]:
    """Returns the preemption candidates, and upstream's message about the rejected nodes.

    Modifies the cache during the dry run and restores it. Like upstream, it examines a subset of the nodes, and more if
    all candidates violate a PodDisruptionBudget.
    """
    candidates: list[PreemptionCandidate] = []
    reasons: Counter[str] = Counter()
    args = profile.arguments["DefaultPreemption"]
    by_percentage = len(cache.table) * args.get("minCandidateNodesPercentage", 10) // 100
    min_candidates = max(args.get("minCandidateNodesAbsolute", 100), by_percentage)
    has_non_violating = False
    helpful = _nodes_where_preemption_might_help(pod, cache.table, profile)
    has_victims = helpful & (cache.requested_below_priority(pod.priority, "pods") > 0)
    reasons["Preemption is not helpful for scheduling"] = len(cache.table) - int(np.count_nonzero(helpful))
    reasons["No preemption victims found for incoming pod"] = int(np.count_nonzero(helpful & ~has_victims))
    for node in [node for node, row in cache.table.rows.items() if has_victims[row]]:
        lower_priority = [other for other in cache.pods_by_node[node].values() if other.priority < pod.priority]
        result = _select_victims(node, pod, lower_priority, cache, profile, list_pdbs)
        if not isinstance(result, PreemptionCandidate):
            reasons.update(result)
            continue
        candidates.append(result)
        has_non_violating |= not result.pdb_violations
        if has_non_violating and len(candidates) >= min_candidates:
            break
    summary = ", ".join(sorted(f"{n} {reason}" for reason, n in reasons.items() if n))
    return candidates, f"0/{len(cache.table)} nodes are available: {summary}."


def _nodes_where_preemption_might_help(pod: PodInfo, table: NodeTable, profile: Profile) -> Mask:
    """Returns a mask of the nodes where removing pods may make the pod fit."""
    mask = find_feasible_nodes(pod, table, profile.unresolvable_filters)
    for plugin in profile.domain_filters:
        for reason, failed in plugin.filter(pod, table).reasons.items():
            if reason in (AFFINITY_NOT_MATCHED, MISSING_TOPOLOGY_LABEL):
                mask &= ~failed
    return mask if profile.fit is None else mask & profile.fit.large_enough(pod, table)


def _select_victims(
    node: str, pod: PodInfo, lower_priority: list[PodInfo], cache: Cache, profile: Profile, list_pdbs: PdbLister
) -> PreemptionCandidate | Sequence[str]:
    """Returns the victims among `lower_priority`, or the reasons why the pod does not fit even without them all."""
    confirmed = [other.uid for other in lower_priority if other.uid not in cache.assumed]
    for other in lower_priority:
        cache.remove_pod(other.uid)
    try:
        if reasons := _rejection_reasons(node, pod, cache, profile):
            return reasons
        lower_priority.sort(key=_importance)
        violating = _pdb_violating_uids(lower_priority, list_pdbs)
        victims = []
        for other in sorted(lower_priority, key=lambda other: other.uid not in violating):
            cache.assume(other, node)
            if _rejection_reasons(node, pod, cache, profile):
                cache.remove_pod(other.uid)
                victims.append(other)
        return PreemptionCandidate(node, victims, sum(victim.uid in violating for victim in victims)) if victims else ()
    finally:
        for other in lower_priority:
            if other.uid not in cache.placed:
                cache.assume(other, node)
        cache.assumed.difference_update(confirmed)


def _pdb_violating_uids(pods: Sequence[PodInfo], list_pdbs: PdbLister) -> set[str]:
    """Returns the UIDs of the pods whose deletion violates a PDB, if the pods are deleted in this order."""
    allowed: dict[str, int] = {}
    violating = set()
    for pod in pods:
        for pdb in list_pdbs(pod.pod.metadata.namespace):
            if pdb.applies_to(pod.pod):
                key = pdb.metadata.key
                allowed[key] = allowed.get(key, pdb.status.disruptionsAllowed) - 1
                if allowed[key] < 0:
                    violating.add(pod.uid)
    return violating


def _rejection_reasons(node: str, pod: PodInfo, cache: Cache, profile: Profile) -> Sequence[str]:
    """The reasons of the first filter that excludes the node."""
    single_node = cache.table.single_node_table(node)  # only topology filters need the whole table, which is slow
    row = cache.table.rows[node]
    for plugins, table, index in ((profile.node_filters, single_node, 0), (profile.domain_filters, cache.table, row)):
        for plugin in plugins:
            result = plugin.filter(pod, table)
            if result.prefilter_reason:
                return [result.prefilter_reason]
            if reasons := [reason for reason, failed in result.reasons.items() if failed[index]]:
                return reasons
    return ()


def _importance(pod: PodInfo) -> tuple[int, float]:
    """The most important first: the longest running ones of the highest priority."""
    return -pod.priority, timestamps.parse_or(pod.pod.status.startTime, inf)


def _cost(preemption: PreemptionCandidate) -> tuple[int, int, int, float]:
    priority, started = min(map(_importance, preemption.victims))
    total = sum(victim.priority + _PRIORITY_OFFSET for victim in preemption.victims)
    return preemption.pdb_violations, -priority, total, -started
