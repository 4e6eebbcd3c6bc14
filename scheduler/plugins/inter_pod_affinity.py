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
from scheduler.pod_counts import PlacedTerm, PodQuery
from scheduler.pod_info import HARD, PodInfo, preferred, required
from scheduler.views import PodTerm

NamespaceLabels = Callable[[str], Mapping[str, str]]

NOT_MATCHED = "node(s) didn't match pod affinity rules"
ANTI_AFFINITY_VIOLATED = "node(s) didn't match pod anti-affinity rules"
EXISTING_ANTI_AFFINITY_VIOLATED = "node(s) didn't satisfy existing pods anti-affinity rules"


def term_matches(term: PodTerm, owner: PodInfo, other: PodInfo, labels_of: NamespaceLabels) -> bool:
    """Returns whether the pod `other` matches an affinity term of the pod `owner`."""
    namespace = other.pod.metadata.namespace
    named, selector = term.namespaces, term.namespaceSelector
    named = named or (() if selector else (owner.pod.metadata.namespace,))
    in_scope = namespace in named or (selector is not None and selector.matches(dict(labels_of(namespace))))
    return in_scope and selectors.matches(term.labelSelector, other.pod.metadata.labels)


def by_domain(places: Ints, counts: Ints) -> Scores:
    """Sums per-node `counts` by topology domain ID. Entry 0, for unlabelled nodes, is 0."""
    sums = np.bincount(places, weights=counts).astype(np.float64, copy=False)
    sums[0] = 0.0
    return sums


def in_domains(places: Ints, counts: Ints) -> Scores:
    """Returns for each node the sum of `counts` over its topology domain; 0 for unlabelled nodes."""
    return by_domain(places, counts)[places]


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
        excluding = [existing for existing in self._existing_terms_matching(pod) if existing.weight is None]
        if affinity is None and not excluding:
            return result
        result.add(NOT_MATCHED, table.live & self._affinity_unsatisfied(pod, table))
        repelling = [
            (ANTI_AFFINITY_VIOLATED, term, self._counts([term], pod)[0]) for term in required(affinity, anti=True)
        ]
        repelling += [(EXISTING_ANTI_AFFINITY_VIOLATED, existing.term, existing.counts) for existing in excluding]
        for reason, term, counts in repelling:  # a node has only the first of its reasons
            result.add(reason, result.passing(table) & (in_domains(table.places(term.topologyKey), counts) > 0))
        return result

    def _existing_terms_matching(self, pod: PodInfo) -> list[PlacedTerm]:
        likely = self.cache.tallies.wishes.about(pod)
        return [existing for existing in likely if term_matches(existing.term, existing.owner, pod, self.labels_of)]

    def _affinity_unsatisfied(self, pod: PodInfo, table: NodeTable) -> Mask:
        terms = required(pod.pod.spec.affinity, anti=False)
        missing = np.zeros(table.size, dtype=np.bool_)
        if not terms:
            return missing
        # If a pod has affinity to its own group, the first one must be able to start anywhere.
        is_of_group = all(term_matches(term, pod, pod, self.labels_of) for term in terms)
        for counts in self._counts(terms, pod):
            near = [in_domains(table.places(term.topologyKey), counts) for term in terms]
            alone = is_of_group and not any(found.any() for found in near)
            for term, found in zip(terms, near, strict=True):
                missing |= (table.places(term.topologyKey) if alone else found) == 0
        return missing

    def _counts(self, terms: Sequence[PodTerm], pod: PodInfo) -> list[Ints]:
        """Returns per node the number of pods that match all `terms`.

        As in upstream, a single pod must match them all.
        """
        labels = selectors.exact_labels(terms[0].labelSelector)
        key, labels_of = ("near", *map(pod.term_key, terms)), self.labels_of
        query = PodQuery(key, labels, lambda other: all(term_matches(term, pod, other, labels_of) for term in terms))
        return self.cache.counts(query)

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        weighted = [(weight, term, self._counts([term], pod)[0]) for term, weight in preferred(pod.pod.spec.affinity)]
        if weighted or not self.ignorePreferredTermsOfExistingPods:
            for existing in self._existing_terms_matching(pod):
                if weight := (self.hardPodAffinityWeight if existing.weight == HARD else existing.weight):
                    weighted.append((weight, existing.term, existing.counts))
        if not weighted:
            return None
        total = np.zeros(table.size)
        for weight, term, counts in weighted:
            total += weight * in_domains(table.places(term.topologyKey), counts)
        compared = total[feasible]
        low, high = float(compared.min(initial=np.inf)), float(compared.max(initial=-np.inf))
        return (total - low) * 100.0 // (high - low) if high > low else None
