"""TaintToleration: NoSchedule and NoExecute taints exclude nodes, PreferNoSchedule taints reduce their score."""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from kinds.podspec.node_matching import Taint, Toleration, tolerates
from scheduler.arrays import Mask, Scores, np
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult, normalize_scores
from scheduler.pod_info import PodInfo


class TaintToleration:
    name = "TaintToleration"

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        tolerations = _tolerations_by_key(pod)
        hard = ([t for t in taints if t.effect in ("NoSchedule", "NoExecute")] for taints in table.taints.items)
        untolerated = [
            index for index, taints in enumerate(hard) if not all(_is_tolerated(tolerations, t) for t in taints)
        ]
        if not untolerated:
            return FilterResult()
        return FilterResult({"node(s) had untolerated taint(s)": table.live & np.isin(table.taint_sets, untolerated)})

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        tolerations = _tolerations_by_key(pod)
        soft = ([t for t in taints if t.effect == "PreferNoSchedule"] for taints in table.taints.items)
        costs = np.array([sum(not _is_tolerated(tolerations, t) for t in taints) for taints in soft], dtype=np.float64)
        return normalize_scores(costs[table.taint_sets], feasible, reverse=True) if costs.any() else None


def _tolerations_by_key(pod: PodInfo) -> Mapping[str, Sequence[Toleration]]:
    """Groups a pod's tolerations by key, so that matching stays fast with thousands of tolerations and taints."""
    by_key = defaultdict(list)
    for toleration in pod.pod.spec.tolerations:
        by_key[toleration.key].append(toleration)
    return by_key


def _is_tolerated(tolerations: Mapping[str, Sequence[Toleration]], taint: Taint) -> bool:
    """Returns whether a taint is tolerated. Tolerations with an empty key apply to all taints."""
    return any(tolerates(t, taint) for key in {taint.key, ""} for t in tolerations.get(key, ()))
