"""Deletes pods that nobody else will delete (upstream's pkg/controller/podgc):

- all pods of a node that is gone for 40 s or never was;
- those that are being deleted on a node that is not ready and has the taint `node.kubernetes.io/out-of-service`;
- those that are being deleted and have no node, but finalizers: they only become Failed, so that their owners let go;
- finished ones beyond a limit, evicted ones and old ones first.
"""

from collections.abc import Callable

from apimachinery import Obj, timestamps
from contracts.storage_operations import OUT_OF_SERVICE_TAINT
from controller_manager.views import Node, Pod, index_pod_by_node
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Batches, Delete, Patch, Plan
from kubeclient.rest import STRATEGIC_MERGE_PATCH, RestClient
from kubeclient.views import disruption_target_patch

#: The watch may report a node after its pods: they are only treated as orphans after this time.
QUARANTINE_SECONDS = 40.0
#: How long a pod without a node may be marked as deleted.
UNSCHEDULED_TERMINATING_SECONDS = 20.0


class PodGcController(Controller):
    name = "podgc"

    def __init__(self, informers: InformerFactory, client: RestClient, terminated_threshold: int = 12500) -> None:
        self._client = client
        self._threshold = terminated_threshold
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        self._nodes = informers.informer_for("/api/v1/nodes", Node)
        self._pods.add_index("node", index_pod_by_node)
        self._pods.add_index("state", _gc_state)
        self._missing_since: dict[str, float] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        """Registers event handlers. Queue keys are node names, and "" for terminal and unscheduled pods."""

        def on_pod(old: Pod | None, new: Pod | None) -> None:
            if new is None:
                if old is not None and old.spec.nodeName in self._missing_since:
                    enqueue(old.spec.nodeName)  # the node is forgotten with its last pod
                return
            if (name := new.spec.nodeName) and ((node := self._nodes.get(name)) is None or _is_out_of_service(node)):
                enqueue(name)
            if _gc_state(new) and (old is None or _gc_state(old) != _gc_state(new)):
                enqueue("")

        self._pods.add_handler(on_pod)

        def on_node(old: Node | None, new: Node | None) -> None:
            if new is not None:
                self._missing_since.pop(new.metadata.name, None)
                if _is_out_of_service(new):
                    enqueue(new.metadata.name)
            elif old is not None:
                enqueue(old.metadata.name)

        self._nodes.add_handler(on_node)

    async def prepare(self, key: str) -> None:
        """Confirms with the apiserver that a node is gone, since the node informer may lag behind the pod informer."""
        if key in self._missing_since and await self._client.find(f"/api/v1/nodes/{key}") is not None:
            self._missing_since.pop(key, None)  # the watch may have shown the node meanwhile

    def reconcile(self, key: str, now: float) -> Plan:
        if not key:
            unscheduled = self._pods.by_index("state", "lost")
            terminated = self._pods.by_index("state", "ended")
            to_delete: list[Pod] = []
            if 0 < self._threshold < len(terminated):
                terminated.sort(
                    key=lambda p: (p.status.reason != "Evicted", p.metadata.creationTimestamp or "", p.metadata.name)
                )
                to_delete += terminated[: len(terminated) - self._threshold]
            # Deletion marks an unscheduled pod and removes it right after. Pod GC only steps in if the removal fails.
            waits = [
                timestamps.parse(pod.metadata.deletionTimestamp or "") + UNSCHEDULED_TERMINATING_SECONDS - now
                for pod in unscheduled
            ]
            to_delete += [pod for pod, remaining in zip(unscheduled, waits, strict=True) if remaining <= 0]
            requeue = min((remaining for remaining in waits if remaining > 0), default=None)
            return Plan(independent=[_force_delete(pod) for pod in to_delete], requeue_after=requeue)
        pods = self._pods.by_index("node", key)
        if (node := self._nodes.get(key)) is not None:
            stuck = [pod for pod in pods if pod.metadata.deletionTimestamp and _is_out_of_service(node)]
            return Plan(independent=[_force_delete(pod) for pod in stuck])
        if not pods:
            self._missing_since.pop(key, None)
            return EMPTY_PLAN
        if (remaining := self._missing_since.setdefault(key, now) + QUARANTINE_SECONDS - now) > 0:
            return Plan(requeue_after=remaining)
        return Plan(independent=[_force_delete(pod, orphaned_at=now) for pod in pods])


def _gc_state(pod: Pod) -> list[str]:
    if pod.is_terminal:
        return ["ended"]
    return ["lost"] if pod.metadata.deletionTimestamp and not pod.spec.nodeName else []


def _is_out_of_service(node: Node) -> bool:
    return not node.is_healthy and any(t.key == OUT_OF_SERVICE_TAINT for t in node.spec.taints)


def _force_delete(pod: Pod, orphaned_at: float | None = None) -> Batches:
    """Marks the pod as failed, so that owners and watchers see it, and deletes it without waiting for a kubelet."""
    path = pod.metadata.path("/api/v1/pods")
    status_patches: list[Action] = []
    if not pod.is_terminal:
        generation = pod.metadata.generation
        status: Obj = {"phase": "Failed", "observedGeneration": generation}
        if orphaned_at is not None:
            reason = "DeletionByPodGC"
            message = "PodGC: node no longer exists"
            status |= disruption_target_patch(pod.status.conditions, generation, reason, message, orphaned_at)
        status_patches.append(
            Patch(f"{path}/status", {"metadata": {"uid": pod.metadata.uid}, "status": status}, STRATEGIC_MERGE_PATCH)
        )
    return [status_patches, [Delete(path, pod.metadata.uid, grace_seconds=0)]]
