"""The Deployment controller: each plan is one step towards the current template and size (upstream's
pkg/controller/deployment).

- The ReplicaSet of the current template always follows the Deployment in its annotations, minReadySeconds and revision
  (one more than all others).
- While the Deployment is paused, or its `replicas` differ from the annotation of a ReplicaSet with pods, nothing is
  rolled out: the only ReplicaSet with pods gets the new size (without any, the newest), or several share the change.
- Otherwise a missing ReplicaSet is created, and pods move to it within the bounds of the strategy.
- Old, empty ReplicaSets beyond revisionHistoryLimit are deleted when a rollout is complete or the Deployment is paused.
- Progress is evaluated during roll-outs only. A Deployment that is paused, resized or deleted keeps its condition
  Progressing, except for the reasons DeploymentPaused and DeploymentResumed.
"""

from collections.abc import Callable, Sequence
from typing import Any

from msgspec.structs import replace

from apimachinery.errors import StatusError
from controller_manager import conditions
from controller_manager.deployment import revisions, rollout, status
from controller_manager.ownership import (
    ControllerOwner,
    by_controller,
    claim,
    controlled,
    enqueue_owners,
    owned_and_orphans,
)
from controller_manager.views import Deployment, Pod, ReplicaSet, condition
from kubeclient.informer import Informer, InformerFactory
from kubeclient.plan import NOTHING, Action, Create, Delete, Event, OutcomeEvents, Patch, Plan, merge_status
from kubeclient.rest import MERGE
from kubeclient.runner import Controller

COLLECTION, REPLICA_SETS = "/apis/apps/v1/deployments", "/apis/apps/v1/replicasets"


class DeploymentController(Controller):
    """Rolls out and scales Deployments through their ReplicaSets."""

    name = "deployment"

    def __init__(self, informers: InformerFactory) -> None:
        self._deployments = informers.of(COLLECTION, Deployment)
        self._sets = informers.of(REPLICA_SETS, ReplicaSet)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._sets.add_index("controller", by_controller)
        self._pods.add_index("controller", by_controller)
        #: The API error of each Deployment's last plan.
        self._refusals: dict[str, StatusError] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._deployments.add_key_handler(enqueue)
        enqueue_owners(self._sets, self._deployments, "Deployment", enqueue)

        def on_pod(old: Pod | None, new: Pod | None) -> None:
            # Recreate waits until the last old pod is gone.
            if new is None and old is not None and (owner := old.metadata.controller) is not None:
                found = self._sets.get(f"{old.metadata.namespace}/{owner.name}")
                if found is not None and (above := found.metadata.controller) is not None:
                    enqueue(f"{old.metadata.namespace}/{above.name}")

        self._pods.add_handler(on_pod)

    def failed(self, key: str, error: StatusError) -> None:
        self._refusals[key] = error

    def reconcile(self, key: str, now: float) -> Plan:
        deployment, last_error = self._deployments.get(key), self._refusals.pop(key, None)
        if deployment is None:
            return NOTHING
        return _Reconciliation(deployment, self._sets, self._pods, now).plan(last_error)


class _Reconciliation:
    """One reconciliation of one Deployment."""

    def __init__(self, deployment: Deployment, sets: Informer[ReplicaSet], pods: Informer[Pod], now: float) -> None:
        meta = deployment.metadata
        self.deployment = deployment
        self._all_sets, self._pods = sets, pods
        self.now = now
        self.owner = ControllerOwner("apps/v1", "Deployment", meta)
        self.path = meta.path(COLLECTION)
        self.set_path = f"/apis/apps/v1/namespaces/{meta.namespace}/replicasets"
        self.sets, self.claims = claim(
            self.owner, deployment.spec.selector, owned_and_orphans(sets, meta), REPLICA_SETS
        )
        self.current, self.old = revisions.split(deployment, self.sets)
        _, self.most = rollout.bounds(deployment)

    def plan(self, refusal: StatusError | None) -> Plan:
        deployment = self.deployment
        if deployment.spec.selector.is_empty:
            note = "This deployment is selecting all pods. A non-empty selector is required."
            return Plan([[Event(self.owner.event_reference(), "Warning", "SelectingAll", note)]])
        if self.claims:  # an adopted ReplicaSet may have the current template
            return Plan([self.claims])
        if deployment.metadata.deletionTimestamp is not None:
            return Plan([*self._follow(), *self._status(in_progress=False)])
        if pause := self._pause_note():
            return Plan([pause])
        rolls_out = not deployment.spec.paused and not rollout.is_scaling(deployment, self.sets)
        strategy = self._recreate if deployment.spec.strategy.type == "Recreate" else self._rolling
        if steps := self._follow() or (strategy(refusal) if rolls_out else self._resized()):
            # The status is computed in the next round, which these writes trigger.
            return Plan(steps, self._look_again())
        surplus: list[ReplicaSet] = []
        if deployment.spec.paused or status.is_complete(deployment, status.counts(deployment, self.current, self.sets)):
            surplus = revisions.surplus_history(self.old, deployment.spec.revisionHistoryLimit)
        cleanup = [Delete(f"{self.set_path}/{rs.metadata.name}", rs.metadata.uid) for rs in surplus]
        return Plan([cleanup, *self._status(rolls_out)], self._look_again())

    def _rolling(self, refusal: StatusError | None) -> list[Sequence[Action]]:
        if self.current is None:
            return self._create(refusal)
        active_old = [rs for rs in self.old if rs.spec.replicas > 0]
        size = rollout.scale_up_target(self.deployment, self.current.spec.replicas, active_old)
        if size != self.current.spec.replicas:
            return self._scale({self.current.metadata.name: size})
        return self._scale(*rollout.scale_down_targets(self.deployment, self.current, active_old))

    def _recreate(self, refusal: StatusError | None) -> list[Sequence[Action]]:
        down = {rs.metadata.name: 0 for rs in self.old if rs.spec.replicas > 0}
        if down:
            return self._scale(down)
        if any(not pod.is_terminal for rs in self.old for pod in controlled(self._pods, rs.metadata)):
            return []
        if self.current is None:
            return self._create(refusal)
        if self.current.spec.replicas != self.deployment.spec.replicas:
            return self._scale({self.current.metadata.name: self.deployment.spec.replicas})
        return []

    def _resized(self) -> list[Sequence[Action]]:
        """Scales the existing ReplicaSets of a rescaled or paused Deployment, without creating one."""
        active = [rs for rs in self.sets if rs.spec.replicas > 0]
        wanted = self.deployment.spec.replicas
        if len(active) <= 1:
            target = active[0] if active else self.current or next(reversed(self.old), None)
            if target is None:
                return []
            is_noted = target.metadata.annotations.get(revisions.DESIRED) == str(wanted)
            return [] if target.spec.replicas == wanted and is_noted else self._scale({target.metadata.name: wanted})
        if rollout.is_saturated(self.deployment, self.current):
            return self._scale({rs.metadata.name: 0 for rs in self.old if rs.spec.replicas > 0})
        if self.deployment.spec.strategy.type == "Recreate":
            return []
        return self._scale(rollout.proportional(self.deployment, self.sets))

    def _create(self, refusal: StatusError | None) -> list[Sequence[Action]]:
        """Plans the new ReplicaSet. `last_error` is the API error of the previous attempt."""
        deployment, revision = self.deployment, revisions.next_revision(self.old)
        size = rollout.scale_up_target(deployment, 0, self.old)
        body = revisions.new_replica_set(deployment, revision, size, self.most)
        name, failed = body["metadata"]["name"], "ReplicaSetCreateError"
        # The error alone is no hash collision: if a response was lost, the name belongs to our own ReplicaSet.
        if refusal is not None and self._all_sets.get(f"{deployment.metadata.namespace}/{name}") is not None:
            return [[merge_status(self.path, {"collisionCount": (deployment.status.collisionCount or 0) + 1})]]
        text = f'Failed to create new replica set "{name}": '
        announce = OutcomeEvents(self.owner.event_reference(), failed=(failed, text + "{error}"))
        steps: list[Sequence[Action]] = []
        shown = condition(deployment.status.conditions, "Progressing")
        if refusal is not None and refusal.code != 409 and (shown is None or shown.reason != failed):
            steps.append(self._note_progress(failed, f"{text}{refusal}"))
        steps.append([Create(self.set_path, body, announce=announce)])
        if size > 0:
            steps.append([self._scaled_event(name, size, 0)])
        steps.append(self._note_progress("NewReplicaSetCreated", f'Created new replica set "{name}"'))
        return [*steps, *self._note_revision(revision)]

    def _follow(self) -> list[Sequence[Action]]:
        """Copies annotations and minReadySeconds to the current ReplicaSet, and its revision to the Deployment."""
        if self.current is None:
            return []
        meta, revision = self.current.metadata, revisions.next_revision(self.old)
        steps: list[Sequence[Action]] = []
        wanted = revisions.annotations_for(self.deployment, meta.annotations, revision, self.most)
        change: dict[str, Any] = {}
        if wanted != meta.annotations:
            change["metadata"] = {"annotations": wanted}
        if self.current.spec.minReadySeconds != self.deployment.spec.minReadySeconds:
            change["spec"] = {"minReadySeconds": self.deployment.spec.minReadySeconds}
        if change:
            steps.append([Patch(f"{self.set_path}/{meta.name}", change, MERGE)])
        if status.has_deadline(self.deployment) and condition(self.deployment.status.conditions, "Progressing") is None:
            steps.append(self._note_progress("FoundNewReplicaSet", f'Found new replica set "{meta.name}"'))
        return [*steps, *self._note_revision(max(revision, revisions.revision_of(meta.annotations)))]

    def _note_revision(self, revision: int) -> list[Sequence[Action]]:
        if self.deployment.metadata.annotations.get(revisions.REVISION) == str(revision):
            return []
        body = {"metadata": {"annotations": {revisions.REVISION: str(revision)}}}
        # Written through the status: any other change of annotations would increase the Deployment's generation.
        return [[Patch(f"{self.path}/status", body, MERGE)]]

    def _note_progress(self, reason: str, message: str) -> list[Action]:
        if not status.has_deadline(self.deployment):
            return []
        noted = status.progress_note(self.deployment, reason, message, self.now)
        return [merge_status(self.path, {"conditions": conditions.to_json(noted)})]

    def _pause_note(self) -> list[Action]:
        """Sets the Progressing condition on pause and resume. The progress deadline does not run while paused."""
        shown, is_paused = condition(self.deployment.status.conditions, "Progressing"), self.deployment.spec.paused
        reason = shown.reason if shown is not None else ""
        if reason == status.TIMED_OUT or is_paused == (reason == "DeploymentPaused"):
            return []
        if is_paused:
            return self._note_progress("DeploymentPaused", "Deployment is paused")
        return self._note_progress("DeploymentResumed", "Deployment is resumed")

    def _scale(self, *stages: dict[str, int]) -> list[Sequence[Action]]:
        """Scales ReplicaSets and updates their replica annotations.

        As in upstream, each stage has its own patches and events.
        """
        by_name = {rs.metadata.name: rs for rs in self.sets}
        replicas = self.deployment.spec.replicas
        notes = {revisions.DESIRED: str(replicas), revisions.MAXIMUM: str(self.most)}
        steps: list[Sequence[Action]] = []
        for name, size in (pair for sizes in stages for pair in sizes.items()):
            rs = by_name[name]
            meta: dict[str, Any] = {"resourceVersion": rs.metadata.resourceVersion, "annotations": notes}
            if rs.spec.replicas == size and notes.items() <= rs.metadata.annotations.items():
                continue
            steps.append([Patch(f"{self.set_path}/{name}", {"metadata": meta, "spec": {"replicas": size}}, MERGE)])
            if rs.spec.replicas != size:
                steps.append([self._scaled_event(name, size, rs.spec.replicas)])
            changed = replace(rs.metadata, resourceVersion="")  # later stages need no precondition
            by_name[name] = replace(rs, metadata=changed, spec=replace(rs.spec, replicas=size))
        return steps

    def _scaled_event(self, name: str, size: int, before: int) -> Event:
        text = f"Scaled {'up' if size > before else 'down'} replica set {name} from {before} to {size}"
        return Event(self.owner.event_reference(), "Normal", "ScalingReplicaSet", text)

    def _status(self, in_progress: bool) -> list[Sequence[Action]]:
        new = status.with_conditions(self.deployment, self.current, self.sets, self.now, in_progress)
        old = self.deployment.status
        if new == replace(old, terminatingReplicas=old.terminatingReplicas or 0):
            return []
        return [[merge_status(self.path, status.to_json(new), self.deployment.metadata.resourceVersion)]]

    def _look_again(self) -> float | None:
        left = status.deadline_left(self.deployment, self.now)
        return max(left, 1.0) if left is not None else None
