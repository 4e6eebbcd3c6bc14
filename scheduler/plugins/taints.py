"""TaintToleration: NoSchedule and NoExecute taints exclude nodes, PreferNoSchedule taints reduce their score."""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from kinds.podspec.node_matching import Taint, Toleration, tolerates
from scheduler.arrays import Mask, Scores, np
from scheduler.node_table import NodeTable
from scheduler.plugins import FilterResult, normalise
from scheduler.pod_info import PodInfo


class TaintToleration:
    name = "TaintToleration"

    def filter(self, pod: PodInfo, table: NodeTable) -> FilterResult:
        tolerations = _by_key(pod)
        hard = ([t for t in taints if t.effect in ("NoSchedule", "NoExecute")] for taints in table.taints.words)
        repelled = [place for place, taints in enumerate(hard) if not all(_tolerated(tolerations, t) for t in taints)]
        if not repelled:
            return FilterResult()
        return FilterResult({"node(s) had untolerated taint(s)": table.live & np.isin(table.taint_sets, repelled)})

    def score(self, pod: PodInfo, table: NodeTable, feasible: Mask) -> Scores | None:
        tolerations = _by_key(pod)
        mild = ([t for t in taints if t.effect == "PreferNoSchedule"] for taints in table.taints.words)
        costs = np.array([sum(not _tolerated(tolerations, t) for t in taints) for taints in mild], dtype=np.float64)
        return normalise(costs[table.taint_sets], feasible, reverse=True) if costs.any() else None


def _by_key(pod: PodInfo) -> Mapping[str, Sequence[Toleration]]:
    """Groups a pod's tolerations by key, so that matching stays fast with thousands of tolerations and taints."""
    found = defaultdict(list)
    for toleration in pod.pod.spec.tolerations:
        found[toleration.key].append(toleration)
    return found


def _tolerated(tolerations: Mapping[str, Sequence[Toleration]], taint: Taint) -> bool:
    """Returns whether a taint is tolerated. Tolerations with an empty key apply to all taints."""
    return any(tolerates(one, taint) for key in {taint.key, ""} for one in tolerations.get(key, ()))
