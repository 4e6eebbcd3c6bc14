"""The DaemonSet controller (upstream's pkg/controller/daemon).

- Each node that matches the template's node name, selector and affinity, and whose taints the pod tolerates, needs one
  pod. With an untolerated NoSchedule taint a pod may stay, but it counts as misscheduled and gets no successor.
- First, missing pods are created and excess, finished and misscheduled ones deleted. If there are none, old pods
  are replaced: deleted first (maxUnavailable), or only when their successors are available (maxSurge).
- A pod that fails on a node again and again is replaced with growing delays.
"""

from collections.abc import Callable, Sequence
from typing import Any

from controller_manager import conditions, controller_revisions
from controller_manager.daemonset import placement
from controller_manager.daemonset.placement import HASH_LABEL, DaemonSet, new_daemon_pod, target_node_name
from controller_manager.daemonset.rollout import (
    DaemonRollout,
    NodePods,
    PodChanges,
    calculate_status,
    compute_pod_changes,
    rolling_update_step,
)
from controller_manager.failed_pod_backoff import FailedPodBackoff
from controller_manager.ownership import (
    ControllerOwner,
    claim_objects,
    enqueue_owners,
    index_by_controller,
    owned_and_orphans,
)
from controller_manager.views import Node, Pod, seconds_until_next_available
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Create, Delete, Event, Patch, Plan, min_delay

COLLECTION, PODS = "/apis/apps/v1/daemonsets", "/api/v1/pods"
#: The most creations or deletions in one plan, as in upstream.
BURST_REPLICAS = 250


class DaemonSetController(Controller):
    """Runs one pod of each DaemonSet on every eligible node, and rolls out template changes."""

    name = "daemonset"

    def __init__(self, informers: InformerFactory) -> None:
        self._daemonsets = informers.informer_for(COLLECTION, DaemonSet)
        self._nodes = informers.informer_for("/api/v1/nodes", Node)
        self._pods = informers.informer_for(PODS, Pod)
        self._revisions = informers.informer_for(
            controller_revisions.COLLECTION, controller_revisions.ControllerRevision
        )
        self._pods.add_index("controller", index_by_controller)
        self._revisions.add_index("controller", index_by_controller)
        self._backoff = FailedPodBackoff()

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._daemonsets.add_key_handler(enqueue)
        enqueue_owners(self._pods, self._daemonsets, "DaemonSet", enqueue)
        # A newly added revision does not trigger a sync, as upstream's conformance suite expects.
        enqueue_owners(self._revisions, self._daemonsets, "DaemonSet", enqueue, on_create=False)

        def on_node(old: Node | None, new: Node | None) -> None:
            if new is None or (old is not None and _scheduling_fields(old) == _scheduling_fields(new)):
                return  # a deleted node counts until its pods are deleted, too, as upstream
            for key, daemonset in self._daemonsets.items():
                spec = placement.pod_spec(daemonset)
                new_fit = placement.node_should_run_daemon_pod(spec, new)
                old_fit = placement.node_should_run_daemon_pod(spec, old) if old is not None else (False, False)
                # As in upstream, a pod that may keep running but would not be scheduled again is counted at the next
                # sync.
                if new_fit != old_fit and (new_fit != (False, True) or daemonset.status.numberMisscheduled):
                    enqueue(key)

        self._nodes.add_handler(on_node)

    def reconcile(self, key: str, now: float) -> Plan:
        daemonset = self._daemonsets.get(key)
        if daemonset is None or daemonset.spec.selector.is_empty:
            return EMPTY_PLAN
        owner = ControllerOwner("apps/v1", "DaemonSet", daemonset.metadata)
        selector = daemonset.spec.selector
        pods, pod_claims = claim_objects(owner, selector, owned_and_orphans(self._pods, daemonset.metadata), PODS)
        if daemonset.metadata.deletionTimestamp is not None:
            return Plan([pod_claims])
        revisions, revision_claims = claim_objects(
            owner, selector, owned_and_orphans(self._revisions, daemonset.metadata), controller_revisions.COLLECTION
        )
        if revision_claims:  # an adopted revision may be the current one
            return Plan([[*pod_claims, *revision_claims]])
        collisions = daemonset.status.collisionCount
        revision_history = controller_revisions.construct_history(
            owner, daemonset.spec.template, revisions, self._revisions, collisions, HASH_LABEL
        )
        # Relabel pods of duplicates of the current revision, so that they are kept when the duplicates are deleted.
        if to_relabel := [
            pod.metadata for pod in pods if pod.metadata.labels.get(HASH_LABEL) in revision_history.duplicate_hashes
        ]:
            labels = {HASH_LABEL: revision_history.hash}
            patches = [Patch(meta.path(PODS), {"metadata": {"uid": meta.uid, "labels": labels}}) for meta in to_relabel]
            return Plan([[*pod_claims, *patches]])
        rollout = DaemonRollout(daemonset, revision_history.hash, now)
        nodes, stranded_pods = self._group_pods_by_node(daemonset, pods)
        # Adopted pods count only when the watch shows the adoption; until then, create and delete nothing.
        pod_changes = PodChanges() if pod_claims else compute_pod_changes(rollout, nodes)
        pod_changes.delete += stranded_pods
        pod_actions, requeue_after = self._plan_pod_changes(rollout, owner, pod_changes)
        if not pod_claims and not pod_actions and rollout.is_rolling_update:
            pod_actions, _ = self._plan_pod_changes(rollout, owner, rolling_update_step(rollout, nodes))
        live_hashes = {pod.metadata.labels.get(HASH_LABEL) for pod in pods}
        live_revisions = {
            revision.metadata.name
            for revision in revision_history.old
            if revision.metadata.labels.get(HASH_LABEL) in live_hashes
        }
        revision_deletions = controller_revisions.truncate_history(
            revision_history.old, live_revisions, daemonset.spec.revisionHistoryLimit
        )
        status_patch = conditions.plan_status_update(
            daemonset, COLLECTION, calculate_status(rollout, nodes, revision_history.collisions)
        )
        batches: list[Sequence[Action]] = [
            [*pod_claims, *revision_history.actions],
            status_patch,
            pod_actions,
            revision_deletions,
        ]
        return Plan(
            batches, min_delay(requeue_after, seconds_until_next_available(pods, daemonset.spec.minReadySeconds, now))
        )

    def _group_pods_by_node(self, daemonset: DaemonSet, pods: Sequence[Pod]) -> tuple[list[NodePods], list[Pod]]:
        """Returns all nodes with their pods, and the unscheduled pods whose node no longer exists."""
        spec = placement.pod_spec(daemonset)
        by_node: dict[str, list[Pod]] = {}
        for pod in pods:
            if not (pod.is_terminal and pod.metadata.deletionTimestamp):  # only a finalizer keeps it
                by_node.setdefault(target_node_name(pod), []).append(pod)
        nodes = sorted(self._nodes.items())
        node_pods = [
            NodePods(name, *placement.node_should_run_daemon_pod(spec, node), by_node.pop(name, []))
            for name, node in nodes
        ]
        stranded_pods = [
            pod for node, remaining in by_node.items() for pod in remaining if node and not pod.spec.nodeName
        ]
        return node_pods, [pod for pod in stranded_pods if pod.metadata.deletionTimestamp is None]

    def _plan_pod_changes(
        self, rollout: DaemonRollout, owner: ControllerOwner, changes: PodChanges
    ) -> tuple[list[Action], float | None]:
        path = f"/api/v1/namespaces/{owner.meta.namespace}/pods"
        reference = owner.event_reference()
        delete_events = owner.delete_events
        actions: list[Action] = []
        requeue_after: float | None = None
        for pod in changes.terminal:
            if pod.status.phase == "Failed":
                delay = self._backoff.delay((owner.meta.uid, target_node_name(pod)), rollout.hash, [pod], rollout.now)
                if delay.pods:
                    requeue_after = min_delay(delay.seconds, requeue_after)
                    continue
            description = f"{pod.metadata.namespace}/{pod.metadata.name} on node {target_node_name(pod)}"
            event = "Normal", "SucceededDaemonPod", f"Found succeeded daemon pod {description}, will try to delete it"
            if pod.status.phase == "Failed":
                event = "Warning", "FailedDaemonPod", f"Found failed daemon pod {description}, will try to kill it"
            actions += [
                Event(reference, *event),
                Delete(pod.metadata.path(PODS), pod.metadata.uid, events=delete_events),
            ]
        to_delete = changes.delete[:BURST_REPLICAS]
        actions += [Delete(pod.metadata.path(PODS), pod.metadata.uid, events=delete_events) for pod in to_delete]
        template = placement.create_pod_template(rollout.daemonset) if changes.create_on else {}
        for node in changes.create_on[:BURST_REPLICAS]:
            actions.append(
                Create(
                    path,
                    new_daemon_pod(rollout.daemonset, owner, node, rollout.hash, template),
                    events=owner.create_events,
                )
            )
        return actions, requeue_after


def _scheduling_fields(node: Node) -> tuple[Any, ...]:
    return node.metadata.labels, node.spec.taints, node.spec.unschedulable
