"""Counts placed pods per node, and updates the counts when pods appear or disappear instead of counting for each
decision.

They are used in two ways. For a new pod, the scheduler needs the number of pods that match a selector (`Question`).
Placed pods have affinity terms about other pods (`PlacedTerm`); equal terms of pods from one template are stored once.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass

from component_base.free_memory import empty_at_rest
from scheduler.arrays import Ints, np
from scheduler.columns import NodeTable
from scheduler.pod_info import PodInfo
from scheduler.views import PodTerm

#: The number of questions with stored counts; the least recently used is dropped first.
MAX_QUESTIONS = 512


@dataclass(frozen=True, slots=True)
class Question:
    """`key` identifies it. Only pods with all of `labels` match."""

    key: tuple[object, ...]
    labels: Mapping[str, str]
    matches: Callable[[PodInfo], bool]


@dataclass(slots=True, eq=False)
class MatchCounts:
    """`anchor`: a label that matching pods have, by which a new pod finds its questions; None: every pod may match."""

    question: Question
    anchor: tuple[str, str] | None
    counts: Ints


@dataclass(slots=True, eq=False)
class PlacedTerm:
    """A term that `pods` placed pods have; `owner` was the first. Without a `weight` it always excludes other pods."""

    term: PodTerm
    owner: PodInfo
    weight: float | None
    pods: int
    counts: Ints


class Tallies:
    def __init__(self, table: NodeTable, placed: Callable[[Question], Iterable[tuple[str, PodInfo]]]) -> None:
        """`placed` yields the pods that may match a new question, with the names of their nodes."""
        self._table = table
        self._placed = placed
        self._answers: OrderedDict[tuple[object, ...], MatchCounts] = OrderedDict()
        self._anchored: dict[tuple[str, str] | None, dict[tuple[object, ...], MatchCounts]] = {}
        self._wishes: dict[tuple[object, ...], PlacedTerm] = {}
        empty_at_rest(self.forget)

    def ask(self, question: Question) -> Ints:
        """By row of the table: how many pods match. The array is shared: use it at once and do not change it."""
        found = self._answers.get(question.key)
        if found is None:
            # Choose the label that the fewest other questions use: a new pod is then compared with few questions.
            anchor = min(question.labels.items(), key=lambda pair: len(self._anchored.get(pair, ())), default=None)
            counts = np.zeros(self._table.size, dtype=np.int64)
            for node, pod in self._placed(question):
                if (row := self._table.rows.get(node, -1)) >= 0 and question.matches(pod):
                    counts[row] += 1
            found = self._answers[question.key] = MatchCounts(question, anchor, counts)
            self._anchored.setdefault(anchor, {})[question.key] = found
            if len(self._answers) > MAX_QUESTIONS:
                key, oldest = self._answers.popitem(last=False)
                del self._anchored[oldest.anchor][key]
                if not self._anchored[oldest.anchor]:
                    del self._anchored[oldest.anchor]
        else:
            self._answers.move_to_end(question.key)
            found.counts = _long_enough(found.counts, self._table.size)
        return found.counts

    @property
    def excludes(self) -> bool:
        """Whether some placed pod has a term that always excludes other pods."""
        return any(wish.weight is None for wish in self._wishes.values())

    def wishes(self, required: bool) -> Iterator[PlacedTerm]:
        """The terms of all placed pods; with `required` only those that always exclude other pods."""
        for wish in self._wishes.values():
            if (wish.weight is None) is required:
                wish.counts = _long_enough(wish.counts, self._table.size)
                yield wish

    def count(self, row: int, pod: PodInfo, sign: int) -> None:
        """A pod was added to the node in `row` (`sign` 1) or removed from it (-1)."""
        if self._answers:
            for anchor in (None, *pod.pod.metadata.labels.items()):
                for answer in self._anchored.get(anchor, {}).values():
                    if answer.question.matches(pod):
                        answer.counts = _long_enough(answer.counts, self._table.size)
                        answer.counts[row] += sign
        for key, term, weight in pod.wishes:
            wish = self._wishes.get(key)
            if wish is None:
                assert sign > 0, f"{pod.key} leaves, but was never counted"
                wish = self._wishes[key] = PlacedTerm(term, pod, weight, 0, np.zeros(self._table.size, dtype=np.int64))
            wish.counts = _long_enough(wish.counts, self._table.size)
            wish.counts[row] += sign
            wish.pods += sign
            if not wish.pods:
                del self._wishes[key]

    def clear(self, row: int) -> None:
        """The node in this row is gone: sets its counts to zero."""
        for answer in self._answers.values():
            if row < len(answer.counts):
                answer.counts[row] = 0
        for key, wish in list(self._wishes.items()):
            if row < len(wish.counts) and wish.counts[row]:
                wish.pods -= int(wish.counts[row])
                wish.counts[row] = 0
                if not wish.pods:
                    del self._wishes[key]

    def forget(self) -> None:
        """Called when the labels of a namespace have changed, since terms may select pods by them."""
        self._answers.clear()
        self._anchored.clear()


def _long_enough(counts: Ints, size: int) -> Ints:
    """Extends the array if the table has grown since it was made."""
    return counts if len(counts) >= size else np.concatenate([counts, np.zeros(size - len(counts), dtype=np.int64)])
