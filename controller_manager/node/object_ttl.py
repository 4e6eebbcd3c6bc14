"""Sets how long a node's kubelet may cache a ConfigMap or Secret, depending on the size of the cluster.

This is upstream's ttl-controller: in a large cluster, kubelets that read them every time would overload the apiserver.
"""

from collections.abc import Callable

from controller_manager.views import Node
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Patch, Plan
from kubeclient.rest import STRATEGIC_MERGE_PATCH

TTL_ANNOTATION = "node.alpha.kubernetes.io/ttl"
#: (fewest nodes, most nodes, seconds). The steps overlap: a single node that comes and goes does not change all others.
TTL_BOUNDARIES = ((0, 100, 0), (90, 500, 15), (450, 1000, 30), (900, 2000, 60), (1800, float("inf"), 300))


class ObjectTtlController(Controller):
    name = "ttlcontroller"

    def __init__(self, informers: InformerFactory) -> None:
        self._nodes = informers.informer_for("/api/v1/nodes", Node)
        self._step = 0

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_node(old: Node | None, new: Node | None) -> None:
            if old is not None and new is not None:
                if old.metadata.annotations.get(TTL_ANNOTATION) != new.metadata.annotations.get(TTL_ANNOTATION):
                    enqueue(new.metadata.name)
                return
            old_step = self._step
            size = len(self._nodes)
            while size > TTL_BOUNDARIES[self._step][1]:
                self._step += 1
            while size < TTL_BOUNDARIES[self._step][0]:
                self._step -= 1
            if self._step != old_step:
                for key, _ in self._nodes.items():
                    enqueue(key)
            elif new is not None:
                enqueue(new.metadata.name)

        self._nodes.add_handler(on_node)

    def reconcile(self, key: str, now: float) -> Plan:
        node = self._nodes.get(key)
        ttl = str(TTL_BOUNDARIES[self._step][2])
        if node is None or node.metadata.annotations.get(TTL_ANNOTATION) == ttl:
            return EMPTY_PLAN
        metadata = {"uid": node.metadata.uid, "annotations": {TTL_ANNOTATION: ttl}}
        return Plan([[Patch(f"/api/v1/nodes/{key}", {"metadata": metadata}, STRATEGIC_MERGE_PATCH)]])
