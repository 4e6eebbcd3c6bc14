"""The scheduler's view of the cluster: columns for the nodes, and the pods counted in them.

After a decision the pod is *assumed*: it is counted before the watch confirms it, so that the next decision includes
it. It stays counted until the watch shows the binding, or until `forget` removes it because binding has failed.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from scheduler.arrays import Ints
from scheduler.node_table import NodeTable
from scheduler.pod_counts import PodCounts, PodQuery
from scheduler.pod_info import PodInfo
from scheduler.views import Node


@dataclass(frozen=True, slots=True)
class Nomination:
    """A pod's nominated node, with the UIDs of the preemption victims being deleted there."""

    node: str
    pod: PodInfo
    victims: frozenset[str] = frozenset()


@dataclass(slots=True)
class Cache:
    """The scheduler cache: nodes with their bound, assumed and nominated pods."""

    table: NodeTable = field(default_factory=NodeTable)
    placed: dict[str, tuple[str, PodInfo]] = field(default_factory=dict)  # pod uid -> (node name, pod)
    assumed: set[str] = field(default_factory=set)  # uids whose binding the watch has not shown yet
    pods_by_node: dict[str, dict[str, PodInfo]] = field(default_factory=dict)  # node -> uid -> pod; also unknown nodes
    nominated: dict[str, Nomination] = field(default_factory=dict)  # by the uid of a pod that has no node yet
    pvc_ref_counts: Counter[str] = field(default_factory=Counter)  # claim key -> how many placed pods use it
    pvcs_by_node: Counter[str] = field(default_factory=Counter)  # node name -> how many claims its pods name
    pod_counts: PodCounts = field(init=False)
    _uids_by_label: dict[tuple[str, str], set[str]] = field(default_factory=dict)  # label -> uids of placed pods
    _active_nominations: list[Nomination] = field(default_factory=list)  # added by `with_nominated_pods`

    def __post_init__(self) -> None:
        self.pod_counts = PodCounts(self.table, self._candidates)

    def _candidates(self, query: PodQuery) -> Iterator[tuple[str, PodInfo]]:
        """Returns only the pods with the query's rarest label, since each new ReplicaSet brings a new query."""
        uids = min([self.placed, *(self._uids_by_label.get(label, ()) for label in query.labels.items())], key=len)
        return map(self.placed.__getitem__, uids)

    def set_node(self, node: Node) -> None:
        name = node.metadata.name
        known = name in self.table.rows
        size = self.table.size
        self.table.set_node(node)
        if self.table.size > size:
            self.pod_counts.grow(self.table.size - size)
        if not known:
            # The watches are independent, so pods may arrive before their node.
            for pod in self.pods_by_node.get(name, {}).values():
                self._update_usage(name, pod, 1)

    def remove_node(self, name: str) -> None:
        if name in self.table.rows:
            for pod in self.pods_by_node.get(name, {}).values():
                self._update_usage(name, pod, -1)
            self.table.remove_node(name)

    def set_pod(self, pod: PodInfo) -> bool:
        """Adds or updates a bound pod, replacing an assumed pod. Returns whether the change affects scheduling."""
        node = pod.pod.spec.nodeName
        assert node, f"{pod.key} is not bound"
        self.assumed.discard(pod.uid)
        previous = self.placed.get(pod.uid)
        if pod.pod.is_terminal:
            self.remove_pod(pod.uid)
            return previous is not None
        if previous is not None and previous[0] == node and _accounted_fields(previous[1]) == _accounted_fields(pod):
            self.placed[pod.uid] = node, pod  # most changes only concern its status
            self.pods_by_node[node][pod.uid] = pod
            return False
        self.remove_pod(pod.uid)
        self._add_pod(node, pod)
        return True

    def assume(self, pod: PodInfo, node: str) -> None:
        assert pod.uid not in self.placed, f"{pod.key} is placed already"
        self._add_pod(node, pod)
        self.assumed.add(pod.uid)

    @contextmanager
    def with_nominated_pods(self, pod: PodInfo) -> Iterator[None]:
        """A context manager that temporarily counts nominated pods as running on their nominated nodes while `pod` is
        being scheduled.

        Only other pods with at least the priority of `pod` are counted.
        """
        others = (nomination for uid, nomination in self.nominated.items() if uid != pod.uid and uid not in self.placed)
        self._active_nominations = [nomination for nomination in others if nomination.pod.priority >= pod.priority]
        for nomination in self._active_nominations:
            self._add_pod(nomination.node, nomination.pod)
        try:
            yield
        finally:
            while self._active_nominations:
                self.remove_pod(self._active_nominations.pop().pod.uid)

    def count_matching(self, query: PodQuery) -> list[Ints]:
        """Returns a list of one or two arrays with the number of pods on each node that match `query`.

        The second array is present only if nominated pods match. It excludes them, since they may never be bound.
        """
        counts = self.pod_counts.get_counts(query)
        rows = self.table.rows
        nominated_rows = [
            rows[nomination.node]
            for nomination in self._active_nominations
            if nomination.node in rows and query.matches(nomination.pod)
        ]
        if not nominated_rows:
            return [counts]
        without_nominated = counts.copy()
        for row in nominated_rows:
            without_nominated[row] -= 1
        return [counts, without_nominated]

    def requested_below_priority(self, priority: int, resource: str) -> Ints:
        """Returns per node the total request of pods below `priority`; for the resource "pods", their number."""

        def amount(pod: PodInfo) -> int:
            return pod.priority < priority and (resource == "pods" or pod.requests.get(resource, 0))

        return self.pod_counts.get_counts(PodQuery(("below", priority, resource), {}, amount))

    def forget(self, uid: str) -> None:
        """Removes an assumed pod; does nothing if the watch has confirmed it meanwhile."""
        if uid in self.assumed:
            self.remove_pod(uid)

    def remove_pod(self, uid: str) -> None:
        self.assumed.discard(uid)
        entry = self.placed.pop(uid, None)
        if entry is None:
            return
        node, pod = entry
        for label in pod.pod.metadata.labels.items():
            self._uids_by_label[label].remove(uid)
            if not self._uids_by_label[label]:
                del self._uids_by_label[label]
        node_pods = self.pods_by_node[node]
        del node_pods[uid]
        if not node_pods:
            del self.pods_by_node[node]
        self._update_usage(node, pod, -1)
        self._count_claims(node, pod, -1)

    def _add_pod(self, node: str, pod: PodInfo) -> None:
        for label in pod.pod.metadata.labels.items():
            self._uids_by_label.setdefault(label, set()).add(pod.uid)
        self.placed[pod.uid] = (node, pod)
        self.pods_by_node.setdefault(node, {})[pod.uid] = pod
        self._update_usage(node, pod, 1)
        self._count_claims(node, pod, 1)

    def _count_claims(self, node: str, pod: PodInfo, sign: int) -> None:
        for claim in pod.pvc_keys:
            for counts, key in ((self.pvc_ref_counts, claim), (self.pvcs_by_node, node)):
                counts[key] += sign
                if not counts[key]:
                    del counts[key]

    def _update_usage(self, node: str, pod: PodInfo, sign: int) -> None:
        row = self.table.rows.get(node)
        if row is not None:
            self.table.add_usage(row, pod.requests, pod.non_zero_requests, pod.host_ports, sign)
            self.pod_counts.update(row, pod, sign)


def _accounted_fields(pod: PodInfo) -> tuple[object, ...]:
    """Returns the mutable fields of a placed pod that the node table and the pod counts depend on."""
    meta = pod.pod.metadata
    spec = pod.pod.spec
    # During an in-place resize, the resources in the status count too. Other pods skip summing their requests.
    is_resized = spec.resources is not None or pod.pod.status.containerStatuses
    resource_fields = spec.containers, spec.initContainers, spec.resources, spec.overhead
    return (
        resource_fields,
        (pod.requests, pod.non_zero_requests) if is_resized else None,
        meta.labels,
        meta.deletionTimestamp is None,
    )
