"""The DaemonSet controller (upstream's pkg/controller/daemon).

- Each node that matches the template's node name, selector and affinity, and whose taints the pod tolerates, needs one
  pod. With an untolerated NoSchedule taint a pod may stay, but it counts as misscheduled and gets no successor.
- First, missing pods are created and excess, finished and misscheduled ones deleted. If there are none, old pods
  are replaced: deleted first (maxUnavailable), or only when their successors are available (maxSurge).
- A pod that fails on a node again and again is replaced with growing delays.
"""

from collections.abc import Callable, Sequence
from typing import Any

from controller_manager import conditions, history
from controller_manager.daemonset import placement
from controller_manager.daemonset.placement import HASH_LABEL, DaemonSet, node_of, pod_for
from controller_manager.daemonset.rollout import DaemonRollout, NodePods, PodChanges, moves, roll, status
from controller_manager.ownership import ControllerOwner, by_controller, claim, enqueue_owners, owned_and_orphans
from controller_manager.views import Node, Pod, next_available
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Create, Delete, Event, Patch, Plan, soonest
from kubeclient.runner import Controller

COLLECTION, PODS = "/apis/apps/v1/daemonsets", "/api/v1/pods"
#: The most creations or deletions in one plan, as in upstream.
BURST = 250
#: Exponential backoff, in seconds, for pods that keep failing on a node.
FIRST_DELAY, MAX_DELAY = 1.0, 900.0


class DaemonSetController(Controller):
    """Runs one pod of each DaemonSet on every eligible node, and rolls out template changes."""

    name = "daemonset"

    def __init__(self, informers: InformerFactory) -> None:
        self._sets = informers.of(COLLECTION, DaemonSet)
        self._nodes = informers.of("/api/v1/nodes", Node)
        self._pods = informers.of(PODS, Pod)
        self._revisions = informers.of(history.COLLECTION, history.ControllerRevision)
        self._pods.add_index("controller", by_controller)
        self._revisions.add_index("controller", by_controller)
        #: (DaemonSet UID, node) -> (when its failed pod may be deleted, the current backoff).
        self._failing: dict[tuple[str, str], tuple[float, float]] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._sets.add_key_handler(enqueue)
        enqueue_owners(self._pods, self._sets, "DaemonSet", enqueue)
        # A newly added revision does not trigger a sync, as upstream's conformance suite expects.
        enqueue_owners(self._revisions, self._sets, "DaemonSet", enqueue, new_ones=False)

        def on_node(old: Node | None, new: Node | None) -> None:
            if new is None or (old is not None and _placing(old) == _placing(new)):
                return  # a deleted node counts until its pods are deleted, too, as upstream
            for key, found in self._sets.items():
                spec = placement.pod_spec(found)
                is_now, was = placement.fit(spec, new), placement.fit(spec, old) if old is not None else (False, False)
                # As in upstream, a pod that may keep running but would not be scheduled again is counted at the next
                # sync.
                if is_now != was and (is_now != (False, True) or found.status.numberMisscheduled):
                    enqueue(key)

        self._nodes.add_handler(on_node)

    def reconcile(self, key: str, now: float) -> Plan:
        daemonset = self._sets.get(key)
        if daemonset is None or daemonset.spec.selector.is_empty:
            return NOTHING
        owner, selector = ControllerOwner("apps/v1", "DaemonSet", daemonset.metadata), daemonset.spec.selector
        pods, pod_claims = claim(owner, selector, owned_and_orphans(self._pods, daemonset.metadata), PODS)
        if daemonset.metadata.deletionTimestamp is not None:
            return Plan([pod_claims])
        revisions, claims = claim(
            owner, selector, owned_and_orphans(self._revisions, daemonset.metadata), history.COLLECTION
        )
        if claims:  # an adopted revision may be the current one
            return Plan([[*pod_claims, *claims]])
        collisions = daemonset.status.collisionCount
        past = history.record(owner, daemonset.spec.template, revisions, self._revisions, collisions, HASH_LABEL)
        # Relabel pods of duplicates of the current revision, so that they are kept when the duplicates are deleted.
        if moved := [pod.metadata for pod in pods if pod.metadata.labels.get(HASH_LABEL) in past.twins]:
            labels = {HASH_LABEL: past.hash}
            changes = [Patch(one.path(PODS), {"metadata": {"uid": one.uid, "labels": labels}}) for one in moved]
            return Plan([[*pod_claims, *changes]])
        view = DaemonRollout(daemonset, past.hash, now)
        nodes, lost = self._places(daemonset, pods)
        # Adopted pods count only when the watch shows the adoption; until then, create and delete nothing.
        pod_changes = PodChanges() if pod_claims else moves(view, nodes)
        pod_changes.delete += lost
        done, again = self._actions(view, owner, pod_changes)
        if not pod_claims and not done and view.rolling:
            done, _ = self._actions(view, owner, roll(view, nodes))
        used = {pod.metadata.labels.get(HASH_LABEL) for pod in pods}
        live = {one.metadata.name for one in past.old if one.metadata.labels.get(HASH_LABEL) in used}
        gone = history.outdated(past.old, live, daemonset.spec.revisionHistoryLimit)
        status_patch = conditions.status_change(daemonset, COLLECTION, status(view, nodes, past.collisions))
        batches: list[Sequence[Action]] = [[*pod_claims, *past.actions], status_patch, done, gone]
        return Plan(batches, soonest(again, next_available(pods, daemonset.spec.minReadySeconds, now)))

    def _places(self, found: DaemonSet, pods: Sequence[Pod]) -> tuple[list[NodePods], list[Pod]]:
        """Returns all nodes with their pods, and the unscheduled pods whose node no longer exists."""
        spec = placement.pod_spec(found)
        by_node: dict[str, list[Pod]] = {}
        for pod in pods:
            if not (pod.is_terminal and pod.metadata.deletionTimestamp):  # only a finalizer keeps it
                by_node.setdefault(node_of(pod), []).append(pod)
        nodes = sorted(self._nodes.items())
        places = [NodePods(name, *placement.fit(spec, node), by_node.pop(name, [])) for name, node in nodes]
        lost = [pod for node, rest in by_node.items() for pod in rest if node and not pod.spec.nodeName]
        return places, [pod for pod in lost if pod.metadata.deletionTimestamp is None]

    def _actions(
        self, view: DaemonRollout, owner: ControllerOwner, wanted: PodChanges
    ) -> tuple[list[Action], float | None]:
        path = f"/api/v1/namespaces/{owner.meta.namespace}/pods"
        reference, gone = owner.event_reference(), owner.removes
        actions: list[Action] = []
        again: float | None = None
        for pod in wanted.ended:
            wait = self._wait(owner.meta.uid, pod, view.now) if pod.status.phase == "Failed" else 0.0
            if wait > 0:
                again = soonest(wait, again)
                continue
            place = f"{pod.metadata.namespace}/{pod.metadata.name} on node {node_of(pod)}"
            event = "Normal", "SucceededDaemonPod", f"Found succeeded daemon pod {place}, will try to delete it"
            if pod.status.phase == "Failed":
                event = "Warning", "FailedDaemonPod", f"Found failed daemon pod {place}, will try to kill it"
            actions += [Event(reference, *event), Delete(pod.metadata.path(PODS), pod.metadata.uid, announce=gone)]
        going = wanted.delete[:BURST]
        actions += [Delete(pod.metadata.path(PODS), pod.metadata.uid, announce=gone) for pod in going]
        template = placement.template_of(view.found) if wanted.create_on else {}
        for node in wanted.create_on[:BURST]:
            actions.append(Create(path, pod_for(view.found, owner, node, view.hash, template), announce=owner.makes))
        return actions, again

    def _wait(self, uid: str, pod: Pod, now: float) -> float:
        """Returns the seconds until a failed pod may be deleted. If that is 0, doubles the backoff."""
        at = (uid, node_of(pod))
        self._failing = {key: each for key, each in self._failing.items() if now <= each[0] + 2 * MAX_DELAY}
        due, delay = self._failing.get(at, (0.0, 0.0))
        if now < due:
            return due - now
        delay = min(delay * 2, MAX_DELAY) or FIRST_DELAY
        self._failing[at] = (now + delay, delay)
        return 0.0


def _placing(node: Node) -> tuple[Any, ...]:
    return node.metadata.labels, node.spec.taints, node.spec.unschedulable
