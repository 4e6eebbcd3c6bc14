"""The StatefulSet controller (upstream's pkg/controller/statefulset).

- Pods are created in ascending order, and updated and deleted in descending order. With OrderedReady, each step waits
  until all earlier pods are available; that includes updating the owners of PVCs.
- `persistentVolumeClaimRetentionPolicy`: the PVCs of a scaled-down pod become owned by that pod before it is deleted;
  other PVCs are owned by the StatefulSet or by nothing. A recreated pod waits until its predecessor's stale PVCs are
  gone.
- Terminal pods are deleted and recreated. A StatefulSet that is being deleted only gets status updates.
"""

from collections.abc import Callable, Sequence

from controller_manager import conditions, history
from controller_manager.history import ControllerRevision
from controller_manager.ownership import ControllerOwner, by_controller, claim, enqueue_owners, owned_and_orphans
from controller_manager.statefulset import identity
from controller_manager.statefulset.identity import StatefulSet
from controller_manager.statefulset.rollout import MAX_NEW, PodChanges, StatefulRollout, moves, status
from controller_manager.views import Pod, decoded, next_available
from kubeclient.contracts.volumes import CLAIMS, PersistentVolumeClaim
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Batches, Create, Delete, Event, OutcomeEvents, Patch, Plan
from kubeclient.rest import MERGE
from kubeclient.runner import Controller

COLLECTION = "/apis/apps/v1/statefulsets"
HASH_LABEL = "controller.kubernetes.io/hash"


class StatefulSetController(Controller):
    name = "statefulset"

    def __init__(self, informers: InformerFactory) -> None:
        self._sets = informers.of(COLLECTION, StatefulSet)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._revisions = informers.of(history.COLLECTION, ControllerRevision)
        self._claims = informers.of(CLAIMS, PersistentVolumeClaim)
        self._pods.add_index("controller", by_controller)
        self._revisions.add_index("controller", by_controller)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._sets.add_key_handler(enqueue)
        for owned in (self._pods, self._revisions):
            enqueue_owners(owned, self._sets, "StatefulSet", enqueue)

        def on_claim(old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None) -> None:
            # A pod may be waiting for its predecessor's PVC to be deleted or to lose its owner. If the pod exists, a
            # user removed the owner to keep the data, and restoring it at once would lose that data.
            if old is not None and (new is None or _ownership(old) != _ownership(new)):
                stem, _, number = old.metadata.key.rpartition("-")
                for found in self._sets.indexed("first claim", f"{stem}-0"):
                    if new is None or self._pods.get(f"{found.metadata.key}-{number}") is None:
                        enqueue(found.metadata.key)

        def first_claims(found: StatefulSet) -> list[str]:
            return [f"{found.metadata.namespace}/{name}" for name in identity.claim_names(found, 0).values()]

        self._sets.add_index("first claim", first_claims)
        self._claims.add_handler(on_claim)

    def reconcile(self, key: str, now: float) -> Plan:
        statefulset = self._sets.get(key)
        if statefulset is None or statefulset.spec.selector.is_empty:
            return NOTHING
        owner = ControllerOwner("apps/v1", "StatefulSet", statefulset.metadata)
        selector = statefulset.spec.selector
        candidates = [
            p
            for p in owned_and_orphans(self._pods, statefulset.metadata)
            if identity.ordinal(statefulset, p.metadata) is not None
        ]
        pods, pod_claims = claim(owner, selector, candidates, "/api/v1/pods")
        revisions, claims = claim(
            owner, selector, owned_and_orphans(self._revisions, statefulset.metadata), history.COLLECTION
        )
        if claims:  # an adopted revision may be the current one
            return Plan([[*pod_claims, *claims]])
        collisions = statefulset.status.collisionCount
        past = history.record(owner, statefulset.spec.template, revisions, self._revisions, collisions, HASH_LABEL)
        known = {revision.metadata.name: revision for revision in revisions}
        current = statefulset.status.currentRevision if statefulset.status.currentRevision in known else past.name
        view = StatefulRollout(statefulset, current, past.name, now)
        shown = status(view, pods, past.collisions)
        change = conditions.status_change(statefulset, COLLECTION, shown)
        if statefulset.metadata.deletionTimestamp is not None:
            return Plan([pod_claims, change])
        # Adopted pods count only when the watch shows the adoption.
        changes = PodChanges() if pod_claims else moves(view, pods)
        work = self._work(statefulset, owner, changes)
        new = self._creations(view, owner, changes, known.get(current), shown.currentReplicas)
        live = {current, past.name, *(identity.revision_of(pod) for pod in pods)}
        dead = [revision for revision in past.old if revision.metadata.name not in live]
        trimmed = history.outdated(dead, set(), statefulset.spec.revisionHistoryLimit)
        batches: list[Sequence[Action]] = [[*pod_claims, *past.actions], change, *work, trimmed]
        return Plan(batches, next_available(pods, statefulset.spec.minReadySeconds, now), new, stops=True)

    def _creations(
        self,
        view: StatefulRollout,
        owner: ControllerOwner,
        wanted: PodChanges,
        current: ControllerRevision | None,
        old_pods: int,
    ) -> list[Batches]:
        """Returns, for each ordinal, the creation of its missing PVCs and then of its pod.

        Ordinals with nothing to do still count for `Plan.stops`, so that a quota is hit as often as in upstream.
        """
        found = view.found
        path = f"/api/v1/namespaces/{found.metadata.namespace}/pods"
        new: dict[int, Batches] = {number: [self._missing_claims(found, owner, number)] for number in wanted.claim}
        # All pods share these, since hundreds of large copies need gigabytes.
        latest = decoded(found.spec.template) if wanted.create else {}
        older = decoded(current.data)["spec"]["template"] if current is not None and wanted.create else latest
        older.pop("$patch", None)
        for number in wanted.create[:MAX_NEW]:
            if (leaving := self._leaving_claim(found, owner, number)) is not None:
                pod_name, events = (
                    f"Pod {found.metadata.name}-{number} in StatefulSet {owner.meta.name}",
                    list[Action](),
                )
                if leaving.metadata.deletionTimestamp is not None:  # otherwise it takes only a moment
                    text = f"Create {pod_name} failed error: pvc {leaving.metadata.name} is being deleted"
                    events = [Event(owner.event_reference(), "Warning", "FailedCreate", text)]
                new[number] = [events]
                continue
            revision = view.revision_for(number, old_pods)
            template = latest if revision == view.update else older
            body = identity.pod_for(found, owner, number, template, revision)
            pod = Create(path, body, announce=_announce(owner, "create", body["metadata"]["name"]))
            new[number] = [self._missing_claims(found, owner, number), [pod]]
        return [new.get(number, ()) for number in range(found.start, max(new, default=found.start) + 1)]

    def _work(self, found: StatefulSet, owner: ControllerOwner, wanted: PodChanges) -> list[Sequence[Action]]:
        going = [(pod.metadata, _announce(owner, "delete", pod.metadata.name)) for pod in wanted.delete]
        deletes = [Delete(meta.path("/api/v1/pods"), meta.uid, announce=announce) for meta, announce in going]
        patches: list[Action] = []
        for meta in (pod.metadata for pod in wanted.identify):
            labels = identity.identity_labels(meta.name, identity.ordinal(found, meta) or 0)
            patches.append(Patch(meta.path("/api/v1/pods"), {"metadata": {"uid": meta.uid, "labels": labels}}, MERGE))
        retained, updated = self._retained(found, owner, wanted.retain)
        names = dict.fromkeys([*updated, *(pod.metadata.name for pod in wanted.identify)])
        texts = (f"Update Pod {name} in StatefulSet {owner.meta.name} successful" for name in names)
        done = [Event(owner.event_reference(), "Normal", "SuccessfulUpdate", text) for text in texts]
        return [retained, patches, done, deletes]

    def _leaving_claim(self, found: StatefulSet, owner: ControllerOwner, number: int) -> PersistentVolumeClaim | None:
        names = identity.claim_names(found, number).values()
        claims = (self._claims.get(f"{found.metadata.namespace}/{name}") for name in names)
        pod = f"{found.metadata.name}-{number}"
        return next((one for one in claims if one is not None and identity.is_leaving(one, owner, pod)), None)

    def _missing_claims(self, statefulset: StatefulSet, owner: ControllerOwner, number: int) -> list[Action]:
        namespace = statefulset.metadata.namespace
        path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
        creations: list[Action] = []
        for body in identity.claims_for(statefulset, owner, number):
            name = body["metadata"]["name"]
            if self._claims.get(f"{namespace}/{name}") is not None:
                continue
            where = f"Pod {statefulset.metadata.name}-{number} in StatefulSet {statefulset.metadata.name}"
            announce = OutcomeEvents(
                owner.event_reference(),
                ("SuccessfulCreate", f"Create Claim {name} {where} success"),
                ("FailedCreate", f"Create Claim {name} for {where} failed error: {{error}}"),
                ("FailedCreate", f"Create {where} failed error: failed to create PVC {name}: {{error}}"),
            )
            creations.append(Create(path, body, exists_is_fine=True, announce=announce))
        return creations

    def _retained(
        self, found: StatefulSet, owner: ControllerOwner, ready: Sequence[Pod]
    ) -> tuple[list[Action], list[str]]:
        """Returns the PVC owner updates for `pods`, and the names of the running, retained pods whose PVCs change."""
        actions: list[Action] = []
        updated: list[str] = []
        if found.spec.persistentVolumeClaimRetentionPolicy is None or not found.spec.volumeClaimTemplates:
            return actions, updated
        for pod in ready:
            number = identity.ordinal(found, pod.metadata) or 0
            is_condemned = not found.start <= number < found.start + found.spec.replicas
            for name in identity.claim_names(found, number).values():
                each = self._claims.get(f"{found.metadata.namespace}/{name}")
                if each is None:
                    continue
                patch = identity.retain(found, owner, pod, each, is_condemned)
                if patch is not None:
                    actions.append(patch)
                    updated += [] if is_condemned or pod.status.phase == "Pending" else [pod.metadata.name]
                is_new = patch is not None or pod.status.phase == "Pending"
                if is_new and identity.has_other_controller(found, owner, pod, each):
                    text = f"PersistentVolumeClaim {name} has a conflicting OwnerReference that acts as a manging"
                    text += " controller, the retention policy is ignored for this claim"
                    actions.append(Event(owner.event_reference(), "Warning", "ConflictingController", text))
        return actions, updated


def _ownership(claim: PersistentVolumeClaim) -> tuple[object, ...]:
    return claim.metadata.uid, claim.metadata.ownerReferences


def _announce(owner: ControllerOwner, verb: str, pod: str) -> OutcomeEvents:
    success_reason, failure_reason = {
        "create": ("SuccessfulCreate", "FailedCreate"),
        "delete": ("SuccessfulDelete", "FailedDelete"),
    }[verb]
    subject = f"{verb.capitalize()} Pod {pod} in StatefulSet {owner.meta.name}"
    on_success = success_reason, f"{subject} successful"
    on_failure = failure_reason, f"{subject} failed error: {{error}}"
    return OutcomeEvents(owner.event_reference(), on_success, on_failure)
