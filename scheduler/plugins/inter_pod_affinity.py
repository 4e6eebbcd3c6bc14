"""The InterPodAffinity plugin: pod affinity and anti-affinity within topology domains.

`scheduler.pod_counts` counts the pods on each node that match a term, and `numpy.bincount` adds them up for each domain
of the topology key. So the cost of a term depends on the number of nodes, not of pods.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from scheduler import selectors
from scheduler.arrays import Ints, Mask, Scores, np
from scheduler.cache import Cache
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult
from scheduler.pod_counts import PodQuery, ScheduledAffinityTerm
from scheduler.pod_info import HARD_AFFINITY_WEIGHT, PodInfo, preferred_affinity_terms, required_affinity_terms
from scheduler.views import PodAffinityTerm

NamespaceLabels = Callable[[str], Mapping[str, str]]

AFFINITY_NOT_MATCHED = "node(s) didn't match pod affinity rules"
ANTI_AFFINITY_VIOLATED = "node(s) didn't match pod anti-affinity rules"
EXISTING_ANTI_AFFINITY_VIOLATED = "node(s) didn't satisfy existing pods anti-affinity rules"


def term_matches(term: PodAffinityTerm, owner: PodInfo, other: PodInfo, labels_of: NamespaceLabels) -> bool:
    """Returns whether the pod `other` matches an affinity term of the pod `owner`."""
    namespace = other.pod.metadata.namespace
    namespaces = term.namespaces
    selector = term.namespaceSelector
    namespaces = namespaces or (() if selector else (owner.pod.metadata.namespace,))
    in_scope = namespace in namespaces or (selector is not None and selector.matches(dict(labels_of(namespace))))
    return in_scope and selectors.matches(term.labelSelector, other.pod.metadata.labels)


def sum_by_domain(domain_ids: Ints, counts: Ints) -> Scores:
    """Sums per-node `counts` by topology domain ID. Entry 0, for unlabelled nodes, is 0."""
    sums = np.bincount(domain_ids, weights=counts).astype(np.float64, copy=False)
    sums[0] = 0.0
    return sums


def domain_sums_per_node(domain_ids: Ints, counts: Ints) -> Scores:
    """Returns for each node the sum of `counts` over its topology domain; 0 for unlabelled nodes."""
    return sum_by_domain(domain_ids, counts)[domain_ids]


@dataclass(slots=True)
class InterPodAffinity:
    cache: Cache
    labels_of: NamespaceLabels
    #: The weight of other pods' required affinity.
    hardPodAffinityWeight: float = 1.0
    #: Whether the terms of other pods only matter to a pod that has preferences itself.
    ignorePreferredTermsOfExistingPods: bool = False

    name = "InterPodAffinity"

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        result = FilterResult()
        affinity = pod.pod.spec.affinity
        existing_anti_affinity = [
            existing for existing in self._existing_terms_matching(pod) if existing.weight is None
        ]
        if affinity is None and not existing_anti_affinity:
            return result
        result.add(AFFINITY_NOT_MATCHED, table.live & self._affinity_unsatisfied(pod, table))
        anti_affinity = [
            (ANTI_AFFINITY_VIOLATED, term, self._count_matching_pods([term], pod)[0])
            for term in required_affinity_terms(affinity, anti=True)
        ]
        anti_affinity += [
            (EXISTING_ANTI_AFFINITY_VIOLATED, existing.term, existing.counts) for existing in existing_anti_affinity
        ]
        for reason, term, counts in anti_affinity:  # a node has only the first of its reasons
            result.add(
                reason, result.passing(table) & (domain_sums_per_node(table.domain_ids(term.topologyKey), counts) > 0)
            )
        return result

    def _existing_terms_matching(self, pod: PodInfo) -> list[ScheduledAffinityTerm]:
        candidates = self.cache.pod_counts.affinity_terms.candidates_for(pod)
        return [existing for existing in candidates if term_matches(existing.term, existing.owner, pod, self.labels_of)]

    def _affinity_unsatisfied(self, pod: PodInfo, table: NodeTable) -> Mask:
        terms = required_affinity_terms(pod.pod.spec.affinity, anti=False)
        unsatisfied = np.zeros(table.size, dtype=np.bool_)
        if not terms:
            return unsatisfied
        # If a pod has affinity to its own group, the first one must be able to start anywhere.
        matches_itself = all(term_matches(term, pod, pod, self.labels_of) for term in terms)
        for counts in self._count_matching_pods(terms, pod):
            domain_counts = [domain_sums_per_node(table.domain_ids(term.topologyKey), counts) for term in terms]
            is_first = matches_itself and not any(matching.any() for matching in domain_counts)
            for term, matching in zip(terms, domain_counts, strict=True):
                unsatisfied |= (table.domain_ids(term.topologyKey) if is_first else matching) == 0
        return unsatisfied

    def _count_matching_pods(self, terms: Sequence[PodAffinityTerm], pod: PodInfo) -> list[Ints]:
        """Returns per node the number of pods that match all `terms`.

        As in upstream, a single pod must match them all.
        """
        labels = selectors.labels_required_by_selector(terms[0].labelSelector)
        key = ("near", *map(pod.term_key, terms))
        labels_of = self.labels_of
        query = PodQuery(key, labels, lambda other: all(term_matches(term, pod, other, labels_of) for term in terms))
        return self.cache.count_matching(query)

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        weighted = [
            (weight, term, self._count_matching_pods([term], pod)[0])
            for term, weight in preferred_affinity_terms(pod.pod.spec.affinity)
        ]
        if weighted or not self.ignorePreferredTermsOfExistingPods:
            for existing in self._existing_terms_matching(pod):
                if weight := (
                    self.hardPodAffinityWeight if existing.weight == HARD_AFFINITY_WEIGHT else existing.weight
                ):
                    weighted.append((weight, existing.term, existing.counts))
        if not weighted:
            return None
        total = np.zeros(table.size)
        for weight, term, counts in weighted:
            total += weight * domain_sums_per_node(table.domain_ids(term.topologyKey), counts)
        feasible_scores = total[feasible]
        low = float(feasible_scores.min(initial=np.inf))
        high = float(feasible_scores.max(initial=-np.inf))
        return (total - low) * 100.0 // (high - low) if high > low else None
