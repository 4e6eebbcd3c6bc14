"""Reconciles PVCs: binds a matching or named PV, waits, requests provisioning, or marks the PVC Lost.

Upstream: pkg/controller/volume, persistentvolume, expand and ephemeral.

Generic ephemeral volumes (KEP-1698) have claims of their own: one per pod and volume, which goes with the pod.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterator

from apimachinery import Obj
from contracts import class_aliases, volumes
from controller_manager.ownership import ControllerOwner
from controller_manager.storage_protection import pvc_keys
from controller_manager.views import Pod
from controller_manager.volumes.binding import bind_volume_to_claim, claim_reference, sync_volume
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Create, Event, OutcomeEvents, Patch, Plan, merge_status
from kubeclient.rest import MERGE_PATCH

RESYNC_SECONDS = 15.0
IN_TREE_PREFIX = "kubernetes.io/"
#: Clears the status fields of a PVC that describe its volume.
UNBOUND_STATUS: Obj = {"accessModes": None, "capacity": None, "currentVolumeAttributesClassName": None}


class PersistentVolumeBinder(Controller):
    """Binds PVCs to PVs and maintains the PVs' phases.

    The volume is reserved first (`claimRef`, conditional on its version, so that two claims cannot get the same
    volume), then the claim is updated. If this is interrupted, the next round for the claim completes it.

    Claims and volumes share one queue: a claim's key has a namespace (`x/data`), a volume's has none.
    """

    name = "persistentvolume-binder-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._claims = informers.informer_for(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self._volumes = informers.informer_for(volumes.VOLUMES, volumes.PersistentVolume)
        self._classes = informers.informer_for(volumes.CLASSES, volumes.StorageClass)
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        self._claims.add_index("class of unbound", lambda c: [] if c.is_bound else [c.class_name])
        self._claims.add_index("volume", lambda c: [c.spec.volumeName])
        self._volumes.add_index("reserved for", lambda v: [r.key] if (r := v.spec.claimRef) else [])
        self._pods.add_index("waiting with claim", lambda p: [] if p.spec.nodeName or p.is_terminal else pvc_keys(p))
        #: PVC key -> the PV chosen for it, until its next sync. Otherwise all workers would compete for the same PV.
        self._chosen: dict[str, str] = {}
        #: StorageClass -> the sorted preference keys of its available PVs.
        self._available: dict[str, list[tuple[int, int, str]]] = {}
        #: PV name -> its entry in `_available`. After an error, the old object passed to a handler may never have been
        #: indexed.
        self._index_entries: dict[str, tuple[str, tuple[int, int, str]]] = {}
        self._volumes.add_key_handler(self._on_volume)

    def _on_volume(self, name: str) -> None:
        if name in self._index_entries:
            class_name, sort_key = self._index_entries.pop(name)
            available = self._available[class_name]
            del available[bisect_left(available, sort_key)]
            if not available:
                del self._available[class_name]
        if (new := self._volumes.get(name)) is not None and new.spec.claimRef is None:
            class_name, sort_key = self._index_entries[name] = (
                new.class_name,
                volumes.binding_sort_key(new, fewest_modes=True),
            )
            insort(self._available.setdefault(class_name, []), sort_key)

    def _matching_volumes(self, claim: volumes.PersistentVolumeClaim) -> Iterator[volumes.PersistentVolume]:
        """Yields the available PVs that match a PVC, best first. Skips PVs that are too small by bisection."""
        available = self._available.get(claim.class_name, [])
        end = 0
        while end < len(available):
            modes = available[end][0]
            end = bisect_left(available, (modes + 1,))
            for index in range(bisect_left(available, (modes, _requested_storage(claim))), end):
                if (volume := self._volumes.get(available[index][-1])) and volumes.can_bind(volume, claim):
                    yield volume

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def unbound_claims(*classes: str) -> list[str]:
            return [pvc.metadata.key for name in classes for pvc in self._claims.by_index("class of unbound", name)]

        def keys_for_class(storage_class: volumes.StorageClass) -> list[str]:
            meta = storage_class.metadata
            return unbound_claims("", meta.name, *sorted(class_aliases.aliases(meta.annotations)))

        def keys_for_volume(volume: volumes.PersistentVolume) -> list[str]:
            ref = volume.spec.claimRef
            referring = [pvc.metadata.key for pvc in self._claims.by_index("volume", volume.metadata.name)]
            if ref is not None:
                return [*referring, ref.key]
            # Only the new state of a PV can help waiting PVCs.
            return referring + (
                unbound_claims(volume.class_name) if self._volumes.get(volume.metadata.name) is volume else []
            )

        def keys_for_claim(
            claim: volumes.PersistentVolumeClaim,
        ) -> list[str]:  # several PVs may be reserved for it
            return [pv.metadata.name for pv in self._volumes.by_index("reserved for", claim.metadata.key)]

        self._claims.add_key_handler(enqueue)
        self._volumes.add_key_handler(enqueue, keys_for_volume)
        self._classes.add_key_handler(enqueue, keys_for_class)
        self._volumes.add_key_handler(enqueue)
        self._claims.add_key_handler(enqueue, keys_for_claim)

    def reconcile(self, key: str, now: float) -> Plan:
        if "/" not in key:
            volume = self._volumes.get(key)
            return EMPTY_PLAN if volume is None else sync_volume(volume, self._claims)
        claim = self._claims.get(key)
        self._chosen.pop(key, None)
        if claim is None:
            return EMPTY_PLAN
        if claim.is_bound:
            return self._sync_bound_claim(claim)
        if claim.metadata.deletionTimestamp is not None:
            return EMPTY_PLAN
        return self._sync_prebound_claim(claim) if claim.spec.volumeName else self._sync_unbound_claim(claim)

    def on_write_error(self, key: str, error: Exception) -> None:
        self._chosen.pop(key, None)

    def _sync_bound_claim(self, claim: volumes.PersistentVolumeClaim) -> Plan:
        if not claim.spec.volumeName:
            message = "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!"
            return _mark_lost(claim, "ClaimLost", message)
        volume = self._volumes.get(claim.spec.volumeName)
        if volume is None:
            return _mark_lost(
                claim, "ClaimLost", "Bound claim has lost its PersistentVolume. Data on the volume is lost!"
            )
        if volume.spec.claimRef is not None and not volume.spec.claimRef.refers_to(claim):
            message = "Two claims are bound to the same volume, this one is bound incorrectly"
            return _mark_lost(claim, "ClaimMisbound", message)
        return bind_volume_to_claim(volume, claim)

    def _sync_prebound_claim(self, claim: volumes.PersistentVolumeClaim) -> Plan:
        """Binds a PVC whose spec.volumeName was set by a user."""
        volume = self._volumes.get(claim.spec.volumeName)
        if volume is None:
            return _stay_pending(claim)
        reference = volume.spec.claimRef
        if reference is None and (reason := volumes.mismatch_reason(volume, claim)):
            message = f'Cannot bind to requested volume "{volume.metadata.name}": {reason}'
            return _stay_pending(claim, Event(claim_reference(claim), "Warning", "VolumeMismatch", message))
        if reference is None or reference.refers_to(claim):
            return bind_volume_to_claim(volume, claim)
        message = f'volume "{volume.metadata.name}" already bound to a different claim.'
        return _stay_pending(claim, Event(claim_reference(claim), "Warning", "FailedBinding", message))

    def _sync_unbound_claim(self, claim: volumes.PersistentVolumeClaim) -> Plan:
        storage_class = volumes.find_class(self._classes, claim.class_name) if claim.class_name else None
        delay_binding = storage_class is not None and storage_class.waits_for_consumer
        reserved = self._volumes.by_index("reserved for", claim.metadata.key)
        volume = next((pv for pv in reserved if volumes.can_bind(pv, claim)), None)
        if volume is None and not delay_binding:  # otherwise the scheduler chooses
            taken = set(self._chosen.values())
            volume = next((pv for pv in self._matching_volumes(claim) if pv.metadata.name not in taken), None)
            # One that another claim has chosen is better than none: that claim may not get it.
            volume = volume or next(self._matching_volumes(claim), None)
        if volume is not None:
            self._chosen[claim.metadata.key] = volume.metadata.name
            return bind_volume_to_claim(volume, claim)
        if not claim.has_class:
            default_class = volumes.default_storage_class(self._classes.values())
            if default_class is not None:
                body = {"spec": {"storageClassName": default_class.metadata.name}}
                return Plan([[Patch(claim.path, body, MERGE_PATCH)]])
        if delay_binding and volumes.SELECTED_NODE not in claim.metadata.annotations:
            names = sorted(pod.metadata.name for pod in self._pods.by_index("waiting with claim", claim.metadata.key))
            event = "WaitForFirstConsumer", "waiting for first consumer to be created before binding"
            if names:
                pods = f"{'pod' if len(names) == 1 else 'pods'} {','.join(names)}"
                event = "WaitForPodScheduled", f"waiting for {pods} to be scheduled"
            return _stay_pending(claim, Event(claim_reference(claim), "Normal", *event))
        if claim.class_name:
            return self._provision(claim, storage_class)
        message = "no persistent volumes available for this claim and no storage class is set"
        return _stay_pending(claim, Event(claim_reference(claim), "Normal", "FailedBinding", message))

    def _provision(self, claim: volumes.PersistentVolumeClaim, storage_class: volumes.StorageClass | None) -> Plan:
        """External provisioners create volumes; the claim's annotations name the responsible one."""
        reference = claim_reference(claim)
        if storage_class is None:
            message = f'storageclass.storage.k8s.io "{claim.class_name}" not found'
            own_classes = (name for name, other in self._classes.items() if other.supports_aliases)
            message += class_aliases.hint("StorageClass", claim.class_name, own_classes)
            return _stay_pending(claim, Event(reference, "Warning", "ProvisioningFailed", message))
        provisioner = storage_class.provisioner
        if provisioner.startswith(IN_TREE_PREFIX):
            message = f"no volume plugin matched name: {provisioner}"
            return _stay_pending(claim, Event(reference, "Warning", "ProvisioningFailed", message))
        actions: list[Action] = []
        if claim.metadata.annotations.get(volumes.PROVISIONER) != provisioner:
            new_annotations = {volumes.PROVISIONER: provisioner, volumes.BETA_PROVISIONER: provisioner}
            actions.append(Patch(claim.path, {"metadata": {"annotations": new_annotations}}, MERGE_PATCH))
        message = (
            f"Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by the "
            "system administrator. If volume creation is delayed, please verify that the provisioner is running and "
            "correctly registered."
        )
        return _stay_pending(claim, Event(reference, "Normal", "ExternalProvisioning", message), *actions)


def _stay_pending(claim: volumes.PersistentVolumeClaim, *actions: Action) -> Plan:
    """The claim stays Pending with an event. It is checked again later, since not every helpful change triggers it."""
    status_patch = (
        [merge_status(claim.path, {"phase": "Pending", **UNBOUND_STATUS})] if claim.status.phase != "Pending" else []
    )
    return Plan([[*actions, *status_patch]], requeue_after=RESYNC_SECONDS)


def _mark_lost(claim: volumes.PersistentVolumeClaim, reason: str, message: str) -> Plan:
    if claim.status.phase == "Lost":
        return EMPTY_PLAN
    event = Event(claim_reference(claim), "Warning", reason, message)
    return Plan([[merge_status(claim.path, {"phase": "Lost", **UNBOUND_STATUS}), event]])


class ExpandController(Controller):
    """Records an ExternalExpanding Event when a PVC requests more storage; an external resizer does the expansion."""

    name = "persistentvolume-expander-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._claims = informers.informer_for(volumes.CLAIMS, volumes.PersistentVolumeClaim)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._claims.add_key_handler(enqueue, change_key=_requested_storage)

    def reconcile(self, key: str, now: float) -> Plan:
        claim = self._claims.get(key)
        if (
            claim is None
            or claim.status.phase != "Bound"
            or _requested_storage(claim) <= volumes.storage_bytes(claim.status.capacity)
        ):
            return EMPTY_PLAN
        message = "waiting for an external controller to expand this PVC"
        return Plan([[Event(claim_reference(claim), "Normal", "ExternalExpanding", message)]])


def _requested_storage(claim: volumes.PersistentVolumeClaim) -> int:
    return volumes.storage_bytes(claim.spec.resources.requests)


class EphemeralVolumeController(Controller):
    name = "ephemeral-volume-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        self._claims = informers.informer_for(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self._pods.add_index("ephemeral claim", pvc_keys)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def keys_for_claim(claim: volumes.PersistentVolumeClaim) -> list[str]:
            return [pod.metadata.key for pod in self._pods.by_index("ephemeral claim", claim.metadata.key)]

        def keys_for_pod(pod: Pod) -> list[str]:
            return [pod.metadata.key] if any(volume.ephemeral is not None for volume in pod.spec.volumes) else []

        self._pods.add_key_handler(enqueue, keys_for_pod, lambda pod: pod.metadata.uid)
        self._claims.add_key_handler(enqueue, keys_for_claim, lambda claim: claim.metadata.uid)

    def reconcile(self, key: str, now: float) -> Plan:
        pod = self._pods.get(key)
        if pod is None or pod.metadata.deletionTimestamp is not None:
            return EMPTY_PLAN
        return Plan([self._ensure_claim(pod, v.name, v.ephemeral) for v in pod.spec.volumes if v.ephemeral is not None])

    def _ensure_claim(self, pod: Pod, volume: str, source: Obj) -> list[Action]:
        name = f"{pod.metadata.name}-{volume}"
        template = source.get("volumeClaimTemplate") or {}
        owner = ControllerOwner("v1", "Pod", pod.metadata)
        existing = self._claims.get(f"{pod.metadata.namespace}/{name}")
        if existing is not None:
            if any(o.uid == pod.metadata.uid and o.controller for o in existing.metadata.ownerReferences):
                return []
            error = f"PVC {existing.metadata.key} was not created for pod {pod.metadata.key} (pod is not owner)"
            message = f"ephemeral volume {volume}: {error}"
            return [Event(owner.event_reference(), "Warning", "FailedBinding", message)]
        meta = dict(template.get("metadata") or {})
        meta |= {"name": name, "ownerReferences": [owner.controller_ref()]}
        type_meta = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
        body = {**type_meta, "metadata": meta, "spec": template.get("spec") or {}}
        on_failure = "FailedBinding", f"ephemeral volume {volume}: create PVC {name}: {{error}}"
        events = OutcomeEvents(owner.event_reference(), failed=on_failure)
        path = f"/api/v1/namespaces/{pod.metadata.namespace}/persistentvolumeclaims"
        return [Create(path, body, events=events)]
