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
    on_node: dict[str, dict[str, PodInfo]] = field(default_factory=dict)  # node -> uid -> pod; also unknown nodes
    nominated: dict[str, Nomination] = field(default_factory=dict)  # by the uid of a pod that has no node yet
    users: Counter[str] = field(default_factory=Counter)  # claim key -> how many placed pods use it
    claims_on: Counter[str] = field(default_factory=Counter)  # node name -> how many claims its pods name
    tallies: PodCounts = field(init=False)
    _labelled: dict[tuple[str, str], set[str]] = field(default_factory=dict)  # label -> uids of placed pods
    _expected: list[Nomination] = field(default_factory=list)  # added by `with_nominated_pods`

    def __post_init__(self) -> None:
        self.tallies = PodCounts(self.table, self._candidates)

    def _candidates(self, question: PodQuery) -> Iterator[tuple[str, PodInfo]]:
        """Returns only the pods with the query's rarest label, since each new ReplicaSet brings a new query."""
        fewest = min([self.placed, *(self._labelled.get(label, ()) for label in question.labels.items())], key=len)
        return map(self.placed.__getitem__, fewest)

    def set_node(self, node: Node) -> None:
        name = node.metadata.name
        known, size = name in self.table.rows, self.table.size
        self.table.set_node(node)
        if self.table.size > size:
            self.tallies.grow(self.table.size - size)
        if not known:
            # The watches are independent, so pods may arrive before their node.
            for pod in self.on_node.get(name, {}).values():
                self._count(name, pod, 1)

    def remove_node(self, name: str) -> None:
        if name in self.table.rows:
            for pod in self.on_node.get(name, {}).values():
                self._count(name, pod, -1)
            self.table.remove_node(name)

    def set_pod(self, pod: PodInfo) -> bool:
        """Adds or updates a bound pod, replacing an assumed pod. Returns whether the change affects scheduling."""
        node = pod.pod.spec.nodeName
        assert node, f"{pod.key} is not bound"
        self.assumed.discard(pod.uid)
        before = self.placed.get(pod.uid)
        if pod.pod.is_terminal:
            self.remove_pod(pod.uid)
            return before is not None
        if before is not None and before[0] == node and _counted(before[1]) == _counted(pod):
            self.placed[pod.uid] = node, pod  # most changes only concern its status
            self.on_node[node][pod.uid] = pod
            return False
        self.remove_pod(pod.uid)
        self._place(node, pod)
        return True

    def assume(self, pod: PodInfo, node: str) -> None:
        assert pod.uid not in self.placed, f"{pod.key} is placed already"
        self._place(node, pod)
        self.assumed.add(pod.uid)

    @contextmanager
    def nominated_counted(self, pod: PodInfo) -> Iterator[None]:
        """While `pod` is decided, counts other nominated pods of at least its priority on their nodes."""
        others = (one for uid, one in self.nominated.items() if uid != pod.uid and uid not in self.placed)
        self._expected = [one for one in others if one.pod.priority >= pod.priority]
        for one in self._expected:
            self._place(one.node, one.pod)
        try:
            yield
        finally:
            while self._expected:
                self.remove_pod(self._expected.pop().pod.uid)

    def counts(self, question: PodQuery) -> list[Ints]:
        """Returns per-node counts of matching pods.

        If nominated pods match, a second array excludes them, since they may never be bound.
        """
        counts, rows = self.tallies.ask(question), self.table.rows
        expected = [rows[one.node] for one in self._expected if one.node in rows and question.matches(one.pod)]
        if not expected:
            return [counts]
        certain = counts.copy()
        for row in expected:
            certain[row] -= 1
        return [counts, certain]

    def used_below(self, priority: int, resource: str) -> Ints:
        """Returns per node the total request of pods below `priority`; for the resource "pods", their number."""

        def amount(pod: PodInfo) -> int:
            return pod.priority < priority and (resource == "pods" or pod.requests.get(resource, 0))

        return self.tallies.ask(PodQuery(("below", priority, resource), {}, amount))

    def forget(self, uid: str) -> None:
        """Removes an assumed pod; does nothing if the watch has confirmed it meanwhile."""
        if uid in self.assumed:
            self.remove_pod(uid)

    def remove_pod(self, uid: str) -> None:
        self.assumed.discard(uid)
        gone = self.placed.pop(uid, None)
        if gone is None:
            return
        node, pod = gone
        for label in pod.pod.metadata.labels.items():
            self._labelled[label].remove(uid)
            if not self._labelled[label]:
                del self._labelled[label]
        group = self.on_node[node]
        del group[uid]
        if not group:
            del self.on_node[node]
        self._count(node, pod, -1)
        self._count_claims(node, pod, -1)

    def _place(self, node: str, pod: PodInfo) -> None:
        for label in pod.pod.metadata.labels.items():
            self._labelled.setdefault(label, set()).add(pod.uid)
        self.placed[pod.uid] = (node, pod)
        self.on_node.setdefault(node, {})[pod.uid] = pod
        self._count(node, pod, 1)
        self._count_claims(node, pod, 1)

    def _count_claims(self, node: str, pod: PodInfo, sign: int) -> None:
        for claim in pod.claims:
            for counts, key in ((self.users, claim), (self.claims_on, node)):
                counts[key] += sign
                if not counts[key]:
                    del counts[key]

    def _count(self, node: str, pod: PodInfo, sign: int) -> None:
        row = self.table.rows.get(node)
        if row is not None:
            self.table.use(row, pod.requests, pod.weighed, pod.host_ports, sign)
            self.tallies.count(row, pod, sign)


def _counted(pod: PodInfo) -> tuple[object, ...]:
    """Returns the mutable fields of a placed pod that the node table and the pod counts depend on."""
    meta, spec = pod.pod.metadata, pod.pod.spec
    # During an in-place resize, the resources in the status count too. Other pods skip summing their requests.
    is_resized = spec.resources is not None or pod.pod.status.containerStatuses
    room = spec.containers, spec.initContainers, spec.resources, spec.overhead
    return room, (pod.requests, pod.weighed) if is_resized else None, meta.labels, meta.deletionTimestamp is None
