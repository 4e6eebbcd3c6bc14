"""The StatefulSet controller (upstream's pkg/controller/statefulset).

- Pods are created in ascending order, and updated and deleted in descending order. With OrderedReady, each step waits
  until all earlier pods are available; that includes updating the owners of PVCs.
- `persistentVolumeClaimRetentionPolicy`: the PVCs of a scaled-down pod become owned by that pod before it is deleted;
  other PVCs are owned by the StatefulSet or by nothing. A recreated pod waits until its predecessor's stale PVCs are
  gone.
- Terminal pods are deleted and recreated; unlike in upstream, with a backoff if the kubelet keeps rejecting them.
- A StatefulSet that is being deleted only gets status updates.
"""

from collections.abc import Callable, Sequence

from contracts.volumes import CLAIMS, PersistentVolumeClaim
from controller_manager import conditions, controller_revisions
from controller_manager.controller_revisions import ControllerRevision
from controller_manager.failed_pod_backoff import Delay, FailedPodBackoff, is_rejected
from controller_manager.ownership import (
    ControllerOwner,
    claim_objects,
    enqueue_owners,
    index_by_controller,
    owned_and_orphans,
)
from controller_manager.statefulset import identity
from controller_manager.statefulset.identity import StatefulSet
from controller_manager.statefulset.rollout import (
    MAX_CREATES_PER_SYNC,
    StatefulRollout,
    StatefulSetPodChanges,
    calculate_status,
    compute_pod_changes,
)
from controller_manager.views import Pod, decode_raw, seconds_until_next_available
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import (
    EMPTY_PLAN,
    Action,
    Batches,
    Create,
    Delete,
    Event,
    OutcomeEvents,
    Patch,
    Plan,
    min_delay,
)
from kubeclient.rest import MERGE_PATCH

COLLECTION = "/apis/apps/v1/statefulsets"
HASH_LABEL = "controller.kubernetes.io/hash"


class StatefulSetController(Controller):
    name = "statefulset"

    def __init__(self, informers: InformerFactory) -> None:
        self._statefulsets = informers.informer_for(COLLECTION, StatefulSet)
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        self._revisions = informers.informer_for(controller_revisions.COLLECTION, ControllerRevision)
        self._pvcs = informers.informer_for(CLAIMS, PersistentVolumeClaim)
        self._pods.add_index("controller", index_by_controller)
        self._revisions.add_index("controller", index_by_controller)
        self._backoff = FailedPodBackoff()

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._statefulsets.add_key_handler(enqueue)
        for owned in (self._pods, self._revisions):
            enqueue_owners(owned, self._statefulsets, "StatefulSet", enqueue)

        def on_pvc(old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None) -> None:
            # A pod may be waiting for its predecessor's PVC to be deleted or to lose its owner. If the pod exists, a
            # user removed the owner to keep the data, and restoring it at once would lose that data.
            if old is not None and (new is None or _ownership(old) != _ownership(new)):
                prefix, _, ordinal = old.metadata.key.rpartition("-")
                for statefulset in self._statefulsets.by_index("first claim", f"{prefix}-0"):
                    if new is None or self._pods.get(f"{statefulset.metadata.key}-{ordinal}") is None:
                        enqueue(statefulset.metadata.key)

        def first_pvc_keys(statefulset: StatefulSet) -> list[str]:
            return [f"{statefulset.metadata.namespace}/{name}" for name in identity.pvc_names(statefulset, 0).values()]

        self._statefulsets.add_index("first claim", first_pvc_keys)
        self._pvcs.add_handler(on_pvc)

    def reconcile(self, key: str, now: float) -> Plan:
        statefulset = self._statefulsets.get(key)
        if statefulset is None or statefulset.spec.selector.is_empty:
            return EMPTY_PLAN
        owner = ControllerOwner("apps/v1", "StatefulSet", statefulset.metadata)
        selector = statefulset.spec.selector
        candidates = [
            p
            for p in owned_and_orphans(self._pods, statefulset.metadata)
            if identity.get_ordinal(statefulset, p.metadata) is not None
        ]
        pods, pod_claims = claim_objects(owner, selector, candidates, "/api/v1/pods")
        revisions, revision_claims = claim_objects(
            owner, selector, owned_and_orphans(self._revisions, statefulset.metadata), controller_revisions.COLLECTION
        )
        if revision_claims:  # an adopted revision may be the current one
            return Plan([[*pod_claims, *revision_claims]])
        collisions = statefulset.status.collisionCount
        revision_history = controller_revisions.construct_history(
            owner, statefulset.spec.template, revisions, self._revisions, collisions, HASH_LABEL
        )
        by_name = {revision.metadata.name: revision for revision in revisions}
        current = (
            statefulset.status.currentRevision
            if statefulset.status.currentRevision in by_name
            else revision_history.name
        )
        delay = self._delay_rejected(statefulset, revision_history.name, pods, now)
        delayed = frozenset(pod.metadata.uid for pod in delay.pods)
        rollout = StatefulRollout(statefulset, current, revision_history.name, now, delayed)
        new_status = calculate_status(rollout, pods, revision_history.collisions)
        status_patch = conditions.plan_status_update(statefulset, COLLECTION, new_status)
        if statefulset.metadata.deletionTimestamp is not None:
            return Plan([pod_claims, status_patch])
        # Adopted pods count only when the watch shows the adoption.
        changes = StatefulSetPodChanges() if pod_claims else compute_pod_changes(rollout, pods)
        updates = self._plan_updates(statefulset, owner, changes)
        creations = self._plan_creations(rollout, owner, changes, by_name.get(current), new_status.currentReplicas)
        live = {current, revision_history.name, *(identity.get_pod_revision(pod) for pod in pods)}
        unused = [revision for revision in revision_history.old if revision.metadata.name not in live]
        revision_deletions = controller_revisions.truncate_history(unused, set(), statefulset.spec.revisionHistoryLimit)
        batches: list[Sequence[Action]] = [
            [*pod_claims, *revision_history.actions],
            status_patch,
            *updates,
            revision_deletions,
            delay.rejection_events(owner),
        ]
        until_available = seconds_until_next_available(pods, statefulset.spec.minReadySeconds, now)
        return Plan(batches, min_delay(until_available, delay.seconds), creations, stop_on_error=True)

    def _delay_rejected(self, statefulset: StatefulSet, revision: str, pods: Sequence[Pod], now: float) -> Delay:
        uid = statefulset.metadata.uid
        if len(pods) == statefulset.spec.replicas and all(pod.status.phase == "Running" for pod in pods):
            self._backoff.reset(uid)
        return self._backoff.delay(uid, revision, [pod for pod in pods if is_rejected(pod)], now)

    def _plan_creations(
        self,
        rollout: StatefulRollout,
        owner: ControllerOwner,
        changes: StatefulSetPodChanges,
        current: ControllerRevision | None,
        old_pods: int,
    ) -> list[Batches]:
        """Returns, for each ordinal, the creation of its missing PVCs and then of its pod.

        Ordinals with nothing to do still count for `Plan.stop_on_error`, so that a quota is hit as often as in
        upstream.
        """
        statefulset = rollout.statefulset
        path = f"/api/v1/namespaces/{statefulset.metadata.namespace}/pods"
        by_ordinal: dict[int, Batches] = {
            ordinal: [self._create_missing_pvcs(statefulset, owner, ordinal)] for ordinal in changes.ensure_pvcs
        }
        # All pods share these, since hundreds of large copies need gigabytes.
        update_template = decode_raw(statefulset.spec.template) if changes.create else {}
        current_template = (
            decode_raw(current.data)["spec"]["template"] if current is not None and changes.create else update_template
        )
        current_template.pop("$patch", None)
        for ordinal in changes.create[:MAX_CREATES_PER_SYNC]:
            if (stale_pvc := self._find_stale_pvc(statefulset, owner, ordinal)) is not None:
                pod_name = f"Pod {statefulset.metadata.name}-{ordinal} in StatefulSet {owner.meta.name}"
                events = list[Action]()
                if stale_pvc.metadata.deletionTimestamp is not None:  # otherwise it takes only a moment
                    message = f"Create {pod_name} failed error: pvc {stale_pvc.metadata.name} is being deleted"
                    events = [Event(owner.event_reference(), "Warning", "FailedCreate", message)]
                by_ordinal[ordinal] = [events]
                continue
            revision = rollout.revision_for(ordinal, old_pods)
            template = update_template if revision == rollout.update_revision else current_template
            body = identity.new_stateful_pod(statefulset, owner, ordinal, template, revision)
            pod = Create(path, body, events=_pod_events(owner, "create", body["metadata"]["name"]))
            by_ordinal[ordinal] = [self._create_missing_pvcs(statefulset, owner, ordinal), [pod]]
        return [
            by_ordinal.get(ordinal, ())
            for ordinal in range(statefulset.start_ordinal, max(by_ordinal, default=statefulset.start_ordinal) + 1)
        ]

    def _plan_updates(
        self, statefulset: StatefulSet, owner: ControllerOwner, changes: StatefulSetPodChanges
    ) -> list[Sequence[Action]]:
        to_delete = [(pod.metadata, _pod_events(owner, "delete", pod.metadata.name)) for pod in changes.delete]
        deletes = [Delete(meta.path("/api/v1/pods"), meta.uid, events=events) for meta, events in to_delete]
        patches: list[Action] = []
        for meta in (pod.metadata for pod in changes.relabel):
            labels = identity.identity_labels(meta.name, identity.get_ordinal(statefulset, meta) or 0)
            patches.append(
                Patch(meta.path("/api/v1/pods"), {"metadata": {"uid": meta.uid, "labels": labels}}, MERGE_PATCH)
            )
        pvc_patches, updated = self._apply_retention_policy(statefulset, owner, changes.update_pvc_owners)
        names = dict.fromkeys([*updated, *(pod.metadata.name for pod in changes.relabel)])
        messages = (f"Update Pod {name} in StatefulSet {owner.meta.name} successful" for name in names)
        update_events = [Event(owner.event_reference(), "Normal", "SuccessfulUpdate", message) for message in messages]
        return [pvc_patches, patches, update_events, deletes]

    def _find_stale_pvc(
        self, statefulset: StatefulSet, owner: ControllerOwner, ordinal: int
    ) -> PersistentVolumeClaim | None:
        names = identity.pvc_names(statefulset, ordinal).values()
        pvcs = (self._pvcs.get(f"{statefulset.metadata.namespace}/{name}") for name in names)
        pod_name = f"{statefulset.metadata.name}-{ordinal}"
        return next((pvc for pvc in pvcs if pvc is not None and identity.is_stale_pvc(pvc, owner, pod_name)), None)

    def _create_missing_pvcs(self, statefulset: StatefulSet, owner: ControllerOwner, ordinal: int) -> list[Action]:
        namespace = statefulset.metadata.namespace
        path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
        creations: list[Action] = []
        for body in identity.new_pvcs(statefulset, owner, ordinal):
            name = body["metadata"]["name"]
            if self._pvcs.get(f"{namespace}/{name}") is not None:
                continue
            subject = f"Pod {statefulset.metadata.name}-{ordinal} in StatefulSet {statefulset.metadata.name}"
            events = OutcomeEvents(
                owner.event_reference(),
                ("SuccessfulCreate", f"Create Claim {name} {subject} success"),
                ("FailedCreate", f"Create Claim {name} for {subject} failed error: {{error}}"),
                ("FailedCreate", f"Create {subject} failed error: failed to create PVC {name}: {{error}}"),
            )
            creations.append(Create(path, body, ignore_exists=True, events=events))
        return creations

    def _apply_retention_policy(
        self, statefulset: StatefulSet, owner: ControllerOwner, pods: Sequence[Pod]
    ) -> tuple[list[Action], list[str]]:
        """Returns the PVC owner updates for `pods`, and the names of the running, retained pods whose PVCs change."""
        actions: list[Action] = []
        updated: list[str] = []
        if statefulset.spec.persistentVolumeClaimRetentionPolicy is None or not statefulset.spec.volumeClaimTemplates:
            return actions, updated
        for pod in pods:
            ordinal = identity.get_ordinal(statefulset, pod.metadata) or 0
            is_condemned = (
                not statefulset.start_ordinal <= ordinal < statefulset.start_ordinal + statefulset.spec.replicas
            )
            for name in identity.pvc_names(statefulset, ordinal).values():
                pvc = self._pvcs.get(f"{statefulset.metadata.namespace}/{name}")
                if pvc is None:
                    continue
                patch = identity.update_pvc_owner(statefulset, owner, pod, pvc, is_condemned)
                if patch is not None:
                    actions.append(patch)
                    updated += [] if is_condemned or pod.status.phase == "Pending" else [pod.metadata.name]
                is_new = patch is not None or pod.status.phase == "Pending"
                if is_new and identity.has_other_controller(statefulset, owner, pod, pvc):
                    message = f"PersistentVolumeClaim {name} has a conflicting OwnerReference that acts as a manging"
                    message += " controller, the retention policy is ignored for this claim"
                    actions.append(Event(owner.event_reference(), "Warning", "ConflictingController", message))
        return actions, updated


def _ownership(pvc: PersistentVolumeClaim) -> tuple[object, ...]:
    return pvc.metadata.uid, pvc.metadata.ownerReferences


def _pod_events(owner: ControllerOwner, verb: str, pod: str) -> OutcomeEvents:
    success_reason, failure_reason = {
        "create": ("SuccessfulCreate", "FailedCreate"),
        "delete": ("SuccessfulDelete", "FailedDelete"),
    }[verb]
    subject = f"{verb.capitalize()} Pod {pod} in StatefulSet {owner.meta.name}"
    on_success = success_reason, f"{subject} successful"
    on_failure = failure_reason, f"{subject} failed error: {{error}}"
    return OutcomeEvents(owner.event_reference(), on_success, on_failure)
