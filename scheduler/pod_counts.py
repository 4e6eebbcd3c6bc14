"""Counts placed pods per node, and updates the counts when pods appear or disappear instead of counting for each
decision.

They are used in two ways. For a new pod, the scheduler needs the number of pods that match a selector (`PodQuery`).
Placed pods have affinity terms about other pods (`ScheduledAffinityTerm`); equal terms of pods from one template are
stored once.
"""

from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import dataclass
from typing import Generic, TypeVar

from component_base.free_memory import clear_when_idle
from scheduler.arrays import Ints, np
from scheduler.node_table import NodeTable
from scheduler.pod_info import PodInfo
from scheduler.selectors import labels_required_by_selector
from scheduler.views import PodAffinityTerm

T = TypeVar("T")
#: Size of the LRU cache of query results.
MAX_CACHED_QUERIES = 512


@dataclass(frozen=True, slots=True)
class PodQuery:
    """A query for per-node pod counts, cached under `key`.

    Only pods with all of `labels` can match. `matches` may return a weight instead of a boolean.
    """

    key: tuple[object, ...]
    labels: Mapping[str, str]
    matches: Callable[[PodInfo], int]


@dataclass(slots=True, eq=False)
class ScheduledAffinityTerm:
    """A pod affinity or anti-affinity term of pods that are already scheduled.

    `pods` is the number of pods that have the term, and `owner` is the first of them. `weight` is None for required
    anti-affinity.
    """

    term: PodAffinityTerm
    owner: PodInfo
    weight: float | None
    pods: int
    counts: Ints


class LabelIndex(Generic[T]):
    """An index of pod queries or affinity terms, each filed under one label that its selector requires.

    A pod then only needs to be compared with those filed under its own labels.
    """

    def __init__(self) -> None:
        self.entries: OrderedDict[Hashable, T] = OrderedDict()
        self._anchors: dict[Hashable, tuple[str, str] | None] = {}  # None: every pod may match
        self._by_anchor: dict[tuple[str, str] | None, dict[Hashable, T]] = {}

    def add(self, key: Hashable, labels: Mapping[str, str], entry: T) -> None:
        rarest = min(labels.items(), key=lambda pair: len(self._by_anchor.get(pair, ())), default=None)
        self._anchors[key] = rarest
        self.entries[key] = self._by_anchor.setdefault(rarest, {})[key] = entry

    def remove(self, key: Hashable) -> None:
        anchor = self._anchors.pop(key)
        del self.entries[key], self._by_anchor[anchor][key]
        if not self._by_anchor[anchor]:
            del self._by_anchor[anchor]

    def candidates_for(self, pod: PodInfo) -> list[T]:
        """Returns the indexed pod queries or affinity terms that may match `pod`: those that require one of its labels,
        or no label.
        """
        anchors = (None, *pod.pod.metadata.labels.items()) if self.entries else ()
        return [entry for anchor in anchors for entry in self._by_anchor.get(anchor, {}).values()]


class PodCounts:
    """Incrementally updated per-node counts of matching pods and of affinity terms."""

    def __init__(self, table: NodeTable, placed: Callable[[PodQuery], Iterable[tuple[str, PodInfo]]]) -> None:
        """`placed` yields the pods that may match a new query, with the names of their nodes."""
        self._table = table
        self._placed = placed
        self._cached_queries: LabelIndex[tuple[PodQuery, Ints]] = LabelIndex()
        self.affinity_terms: LabelIndex[ScheduledAffinityTerm] = LabelIndex()
        clear_when_idle(self.clear_queries)

    def get_counts(self, query: PodQuery) -> Ints:
        """Returns the number of matching pods per node. The array is shared: use it at once and do not modify it."""
        cached = self._cached_queries.entries
        if query.key not in cached:
            counts = np.zeros(self._table.size, dtype=np.int64)
            for node, pod in self._placed(query):
                if (row := self._table.rows.get(node, -1)) >= 0 and (amount := query.matches(pod)):
                    counts[row] += amount
            self._cached_queries.add(query.key, query.labels, (query, counts))
            if len(cached) > MAX_CACHED_QUERIES:
                self._cached_queries.remove(next(iter(cached)))
        cached.move_to_end(query.key)
        return cached[query.key][1]

    def update(self, row: int, pod: PodInfo, sign: int) -> None:
        """Updates the counts for a pod added to (`sign` 1) or removed from (-1) the node in `row`."""
        for query, counts in self._cached_queries.candidates_for(pod):
            if amount := query.matches(pod):
                counts[row] += sign * amount
        for key, term, weight in pod.affinity_terms:
            if key not in self.affinity_terms.entries:
                assert sign > 0, f"{pod.key} leaves, but was never counted"
                placed = ScheduledAffinityTerm(term, pod, weight, 0, np.zeros(self._table.size, dtype=np.int64))
                self.affinity_terms.add(key, labels_required_by_selector(term.labelSelector), placed)
            entry = self.affinity_terms.entries[key]
            entry.counts[row] += sign
            entry.pods += sign
            if not entry.pods:
                self.affinity_terms.remove(key)

    def grow(self, rows: int) -> None:
        """Extends the per-node pod count arrays after the node table has grown by `rows` rows.

        This is rare, since the table doubles in size.
        """
        self.clear_queries()
        for entry in self.affinity_terms.entries.values():
            entry.counts = np.concatenate([entry.counts, np.zeros(rows, dtype=np.int64)])

    def clear_queries(self) -> None:
        """Discards the cached per-node pod counts.

        This is needed when a namespace's labels change, since affinity terms can select namespaces by label.
        """
        self._cached_queries = LabelIndex()
