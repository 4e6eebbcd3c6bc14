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
from scheduler.framework.cycle import feasible
from scheduler.framework.profile import NODE_ONLY_PLUGINS, Profile
from scheduler.node_table import NodeTable
from scheduler.plugins.inter_pod_affinity import NOT_MATCHED
from scheduler.plugins.topology_spread import UNLABELLED
from scheduler.pod_info import PodInfo
from scheduler.views import Budget

#: Returns the PodDisruptionBudgets of a namespace.
Budgets = Callable[[str], Sequence[Budget]]
#: Makes every priority positive, so that each further victim counts.
_SHIFT = 2**31


@dataclass(frozen=True, slots=True)
class Preemption:
    """A preemption candidate: a node and the victims on it."""

    node: str
    victims: Sequence[PodInfo]
    #: How many of the victims a PodDisruptionBudget protects.
    protected: int = 0


def ineligibility_reason(pod: PodInfo, cache: Cache, profile: Profile) -> str:
    """Returns why the pod may not preempt, or "": its preemptionPolicy, or victims terminating on its
    nominated node.
    """
    if pod.pod.spec.preemptionPolicy == "Never":
        return "not eligible due to preemptionPolicy=Never."
    nomination = cache.nominated.get(pod.uid)
    nominated = nomination.node if nomination is not None else pod.pod.status.nominatedNodeName
    row = cache.table.rows.get(nominated)
    if row is None or not _may_help(pod, cache.table, profile)[row]:
        return ""
    there = cache.on_node.get(nominated, {}).values()
    # Victims count as terminating even before the watch shows their deletion.
    is_new = nomination is not None and not nomination.victims.isdisjoint(cache.placed)
    ending = (one.pod for one in there if one.priority < pod.priority and one.pod.metadata.deletionTimestamp)
    marks = ((one.type, one.status, one.reason) for other in ending for one in other.status.conditions)
    if is_new or ("DisruptionTarget", "True", "PreemptionByScheduler") in marks:
        return "not eligible due to a terminating pod on the nominated node."
    return ""


def lacks_resources(pod: PodInfo, cache: Cache, profile: Profile) -> bool:
    """Returns whether every eligible node lacks resources for the pod, even after all possible preemption."""
    if profile.fit is None:
        return False
    preempts = profile.preempts and pod.pod.spec.preemptionPolicy != "Never"
    table, freed = cache.table, partial(cache.used_below, pod.priority) if preempts else None
    roomy = profile.fit.filter(pod, table, freed).passing(table)
    choosing = (one for one in profile.filters if one.name in NODE_ONLY_PLUGINS)
    return not roomy.any() or not (roomy & feasible(pod, table, choosing)).any()


def best(found: Sequence[Preemption]) -> tuple[Preemption | None, str]:
    """Returns the least disruptive preemption candidate, or None, with upstream's message."""
    if not found:
        return None, "no candidate node for preemption"
    one = min(found, key=_cost)
    return one, f"found a potential placement for pod on node {one.node}, preempting {len(one.victims)} victims"


def find(pod: PodInfo, cache: Cache, profile: Profile, budgets: Budgets) -> tuple[Sequence[Preemption], str]:
    """Returns the preemption candidates, and upstream's message about the rejected nodes.

    Modifies the cache during the dry run and restores it. Like upstream, it examines a subset of the nodes, and more if
    all candidates violate a PodDisruptionBudget.
    """
    candidates: list[Preemption] = []
    reasons: Counter[str] = Counter()
    args = profile.arguments["DefaultPreemption"]
    share = len(cache.table) * args.get("minCandidateNodesPercentage", 10) // 100
    enough, is_harmless = max(args.get("minCandidateNodesAbsolute", 100), share), False
    helped = _may_help(pod, cache.table, profile)
    tried = helped & (cache.used_below(pod.priority, "pods") > 0)
    reasons["Preemption is not helpful for scheduling"] = len(cache.table) - int(np.count_nonzero(helped))
    reasons["No preemption victims found for incoming pod"] = int(np.count_nonzero(helped & ~tried))
    for node in [node for node, row in cache.table.rows.items() if tried[row]]:
        lower = [other for other in cache.on_node[node].values() if other.priority < pod.priority]
        chosen = _select_victims(node, pod, lower, cache, profile, budgets)
        if not isinstance(chosen, Preemption):
            reasons.update(chosen)
            continue
        candidates.append(chosen)
        is_harmless |= not chosen.protected
        if is_harmless and len(candidates) >= enough:
            break
    counted = ", ".join(sorted(f"{n} {text}" for text, n in reasons.items() if n))
    return candidates, f"0/{len(cache.table)} nodes are available: {counted}."


def _may_help(pod: PodInfo, table: NodeTable, profile: Profile) -> Mask:
    """Returns a mask of the nodes where removing pods may make the pod fit."""
    mask = feasible(pod, table, profile.lasting_filters)
    for plugin in profile.domain_filters:
        for reason, failed in plugin.filter(pod, table).reasons.items():
            if reason in (NOT_MATCHED, UNLABELLED):
                mask &= ~failed
    return mask if profile.fit is None else mask & profile.fit.large_enough(pod, table)


def _select_victims(
    node: str, pod: PodInfo, lower: list[PodInfo], cache: Cache, profile: Profile, budgets: Budgets
) -> Preemption | Sequence[str]:
    """Returns the victims among `lower_priority`, or the reasons why the pod does not fit even without them all."""
    confirmed = [other.uid for other in lower if other.uid not in cache.assumed]
    for other in lower:
        cache.remove_pod(other.uid)
    try:
        if reasons := _rejection_reasons(node, pod, cache, profile):
            return reasons
        lower.sort(key=_importance)
        protected = _protected(lower, budgets)
        victims = []
        for other in sorted(lower, key=lambda other: other.uid not in protected):
            cache.assume(other, node)
            if _rejection_reasons(node, pod, cache, profile):
                cache.remove_pod(other.uid)
                victims.append(other)
        return Preemption(node, victims, sum(victim.uid in protected for victim in victims)) if victims else ()
    finally:
        for other in lower:
            if other.uid not in cache.placed:
                cache.assume(other, node)
        cache.assumed.difference_update(confirmed)


def _protected(pods: Sequence[PodInfo], budgets: Budgets) -> set[str]:
    """Returns the UIDs of the pods whose deletion violates a PDB, if the pods are deleted in this order."""
    left: dict[str, int] = {}
    found = set()
    for pod in pods:
        for budget in budgets(pod.pod.metadata.namespace):
            if budget.counts(pod.pod):
                key = budget.metadata.key
                left[key] = left.get(key, budget.status.disruptionsAllowed) - 1
                if left[key] < 0:
                    found.add(pod.uid)
    return found


def _rejection_reasons(node: str, pod: PodInfo, cache: Cache, profile: Profile) -> Sequence[str]:
    """The reasons of the first filter that excludes the node."""
    alone = cache.table.only(node)  # only topology filters need the whole table, which is slow
    row = cache.table.rows[node]
    for plugins, table, place in ((profile.node_filters, alone, 0), (profile.domain_filters, cache.table, row)):
        for plugin in plugins:
            verdict = plugin.filter(pod, table)
            if verdict.everywhere:
                return [verdict.everywhere]
            if reasons := [text for text, failed in verdict.reasons.items() if failed[place]]:
                return reasons
    return ()


def _importance(pod: PodInfo) -> tuple[int, float]:
    """The most important first: the longest running ones of the highest priority."""
    return -pod.priority, timestamps.parse_or(pod.pod.status.startTime, inf)


def _cost(preemption: Preemption) -> tuple[int, int, int, float]:
    priority, started = min(map(_importance, preemption.victims))
    total = sum(victim.priority + _SHIFT for victim in preemption.victims)
    return preemption.protected, -priority, total, -started
