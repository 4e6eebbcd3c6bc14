"""Filters and scores, which process all nodes at once. Pure: they only read the table and the pod.

A filter returns a `FilterResult`: which nodes can run the pod, and upstream's reason for the others, for the
FailedScheduling event. A score returns a number from
0 to 100 for each node, or None if all are equal; `framework.cycle` adds them with their weights. Fractions are dropped
where upstream drops them, so that the same nodes are equal.
"""

from dataclasses import dataclass, field
from typing import Protocol

from scheduler.arrays import Mask, Scores
from scheduler.node_table import NodeTable
from scheduler.pod_info import PodInfo

MAX_SCORE = 100.0


@dataclass(frozen=True, slots=True)
class FilterResult:
    """The nodes that a filter plugin rejects, by reason.

    `reasons[text]` is a mask of the nodes to which it applies; a node may have several. Nodes without a reason pass.

    `prefilter_reason` concerns the pod itself, like a PreFilter rejection in upstream; then no node passes.
    """

    reasons: dict[str, Mask] = field(default_factory=dict)
    prefilter_reason: str = ""

    def add(self, reason: str, failed: Mask) -> None:
        if failed.any():
            self.reasons[reason] = self.reasons[reason] | failed if reason in self.reasons else failed

    def passing(self, table: NodeTable) -> Mask:
        mask = table.live & (not self.prefilter_reason)
        for failed in self.reasons.values():
            mask &= ~failed
        return mask


class FilterPlugin(Protocol):
    name: str

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult: ...


class ScorePlugin(Protocol):
    name: str

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        """Returns a score from 0 to 100 for each node, or None if all nodes are equal."""


def normalize_scores(scores: Scores, feasible: Mask, reverse: bool = False) -> Scores:
    """Scales scores so that the best feasible node has 100; with `reverse`, the smallest score is the best."""
    highest = float(scores[feasible].max(initial=0.0))
    if highest == 0.0:
        return scores + (MAX_SCORE if reverse else 0.0)
    scaled = scores * MAX_SCORE // highest
    return MAX_SCORE - scaled if reverse else scaled
