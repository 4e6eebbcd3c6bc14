"""Reconciles PVCs: binds a matching or named PV, waits, requests provisioning, or marks the PVC Lost.

Upstream: pkg/controller/volume, persistentvolume, expand and ephemeral.

Generic ephemeral volumes (KEP-1698) have claims of their own: one per pod and volume, which goes with the pod.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterator

from apimachinery import Obj
from controller_manager.ownership import ControllerOwner
from controller_manager.storage_protection import claims_of
from controller_manager.views import Pod
from controller_manager.volumes.binding import bind, claim_reference, sync_volume
from kubeclient.contracts import volumes
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Create, Event, OutcomeEvents, Patch, Plan, merge_status
from kubeclient.rest import MERGE
from kubeclient.runner import Controller

RESYNC = 15.0
BUILT_IN = "kubernetes.io/"
#: Clears the status fields of a PVC that describe its volume.
NO_VOLUME: Obj = {"accessModes": None, "capacity": None, "currentVolumeAttributesClassName": None}


class PersistentVolumeBinder(Controller):
    """Binds PVCs to PVs and maintains the PVs' phases.

    The volume is reserved first (`claimRef`, conditional on its version, so that two claims cannot get the same
    volume), then the claim is updated. If this is interrupted, the next round for the claim completes it.

    Claims and volumes share one queue: a claim's key has a namespace (`x/data`), a volume's has none.
    """

    name = "persistentvolume-binder-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._claims = informers.of(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self._volumes = informers.of(volumes.VOLUMES, volumes.PersistentVolume)
        self._classes = informers.of(volumes.CLASSES, volumes.StorageClass)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._claims.add_index("class of unbound", lambda c: [] if c.is_bound else [c.class_name])
        self._claims.add_index("volume", lambda c: [c.spec.volumeName])
        self._volumes.add_index("reserved for", lambda v: [r.key] if (r := v.spec.claimRef) else [])
        self._pods.add_index("waiting with claim", lambda p: [] if p.spec.nodeName or p.is_terminal else claims_of(p))
        #: PVC key -> the PV chosen for it, until its next sync. Otherwise all workers would compete for the same PV.
        self._chosen: dict[str, str] = {}
        #: StorageClass -> the sorted preference keys of its available PVs.
        self._free: dict[str, list[tuple[int, int, str]]] = {}
        #: PV name -> its entry in `_available`. After an error, the old object passed to a handler may never have been
        #: indexed.
        self._entered: dict[str, tuple[str, tuple[int, int, str]]] = {}
        self._volumes.add_key_handler(self._on_volume)

    def _on_volume(self, name: str) -> None:
        if name in self._entered:
            class_name, place = self._entered.pop(name)
            free = self._free[class_name]
            del free[bisect_left(free, place)]
            if not free:
                del self._free[class_name]
        if (new := self._volumes.get(name)) is not None and new.spec.claimRef is None:
            class_name, place = self._entered[name] = new.class_name, volumes.preference(new, fewest_modes=True)
            insort(self._free.setdefault(class_name, []), place)

    def _fitting(self, claim: volumes.PersistentVolumeClaim) -> Iterator[volumes.PersistentVolume]:
        """Yields the available PVs that match a PVC, best first. Skips PVs that are too small by bisection."""
        free, end = self._free.get(claim.class_name, []), 0
        while end < len(free):
            modes = free[end][0]
            end = bisect_left(free, (modes + 1,))
            for place in range(bisect_left(free, (modes, _wanted(claim))), end):
                if (volume := self._volumes.get(free[place][-1])) and volumes.can_serve(volume, claim):
                    yield volume

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def unbound(*classes: str) -> list[str]:
            return [one.metadata.key for name in classes for one in self._claims.indexed("class of unbound", name)]

        def of_volume(volume: volumes.PersistentVolume) -> list[str]:
            ref = volume.spec.claimRef
            naming = [one.metadata.key for one in self._claims.indexed("volume", volume.metadata.name)]
            if ref is not None:
                return [*naming, ref.key]
            # Only the new state of a PV can help waiting PVCs.
            return naming + (unbound(volume.class_name) if self._volumes.get(volume.metadata.name) is volume else [])

        def of_claim(
            claim: volumes.PersistentVolumeClaim,
        ) -> list[str]:  # several PVs may be reserved for it
            return [one.metadata.name for one in self._volumes.indexed("reserved for", claim.metadata.key)]

        self._claims.add_key_handler(enqueue)
        self._volumes.add_key_handler(enqueue, of_volume)
        self._classes.add_key_handler(enqueue, lambda one: unbound("", one.metadata.name))
        self._volumes.add_key_handler(enqueue)
        self._claims.add_key_handler(enqueue, of_claim)

    def reconcile(self, key: str, now: float) -> Plan:
        if "/" not in key:
            volume = self._volumes.get(key)
            return NOTHING if volume is None else sync_volume(volume, self._claims)
        claim = self._claims.get(key)
        self._chosen.pop(key, None)
        if claim is None:
            return NOTHING
        if claim.is_bound:
            return self._keep(claim)
        if claim.metadata.deletionTimestamp is not None:
            return NOTHING
        return self._take_named(claim) if claim.spec.volumeName else self._find(claim)

    def failed(self, key: str, error: Exception) -> None:
        self._chosen.pop(key, None)

    def _keep(self, claim: volumes.PersistentVolumeClaim) -> Plan:
        if not claim.spec.volumeName:
            message = "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!"
            return _lose(claim, "ClaimLost", message)
        volume = self._volumes.get(claim.spec.volumeName)
        if volume is None:
            return _lose(claim, "ClaimLost", "Bound claim has lost its PersistentVolume. Data on the volume is lost!")
        if volume.spec.claimRef is not None and not volume.spec.claimRef.names(claim):
            message = "Two claims are bound to the same volume, this one is bound incorrectly"
            return _lose(claim, "ClaimMisbound", message)
        return bind(volume, claim)

    def _take_named(self, claim: volumes.PersistentVolumeClaim) -> Plan:
        """Binds a PVC whose spec.volumeName was set by a user."""
        volume = self._volumes.get(claim.spec.volumeName)
        if volume is None:
            return _wait(claim)
        reference = volume.spec.claimRef
        if reference is None and (reason := volumes.mismatch(volume, claim)):
            text = f'Cannot bind to requested volume "{volume.metadata.name}": {reason}'
            return _wait(claim, Event(claim_reference(claim), "Warning", "VolumeMismatch", text))
        if reference is None or reference.names(claim):
            return bind(volume, claim)
        text = f'volume "{volume.metadata.name}" already bound to a different claim.'
        return _wait(claim, Event(claim_reference(claim), "Warning", "FailedBinding", text))

    def _find(self, claim: volumes.PersistentVolumeClaim) -> Plan:
        storage_class = self._classes.get(claim.class_name) if claim.class_name else None
        waits = storage_class is not None and storage_class.waits_for_consumer
        reserved = self._volumes.indexed("reserved for", claim.metadata.key)
        volume = next((one for one in reserved if volumes.can_serve(one, claim)), None)
        if volume is None and not waits:  # otherwise the scheduler chooses
            taken = set(self._chosen.values())
            volume = next((one for one in self._fitting(claim) if one.metadata.name not in taken), None)
            # One that another claim has chosen is better than none: that claim may not get it.
            volume = volume or next(self._fitting(claim), None)
        if volume is not None:
            self._chosen[claim.metadata.key] = volume.metadata.name
            return bind(volume, claim)
        if not claim.has_class:
            assigned = volumes.default_class(self._classes.values())
            if assigned is not None:
                body = {"spec": {"storageClassName": assigned.metadata.name}}
                return Plan([[Patch(claim.path, body, MERGE)]])
        if waits and volumes.SELECTED_NODE not in claim.metadata.annotations:
            names = sorted(pod.metadata.name for pod in self._pods.indexed("waiting with claim", claim.metadata.key))
            event = "WaitForFirstConsumer", "waiting for first consumer to be created before binding"
            if names:
                pods = f"{'pod' if len(names) == 1 else 'pods'} {','.join(names)}"
                event = "WaitForPodScheduled", f"waiting for {pods} to be scheduled"
            return _wait(claim, Event(claim_reference(claim), "Normal", *event))
        if claim.class_name:
            return self._provision(claim, storage_class)
        text = "no persistent volumes available for this claim and no storage class is set"
        return _wait(claim, Event(claim_reference(claim), "Normal", "FailedBinding", text))

    def _provision(self, claim: volumes.PersistentVolumeClaim, storage_class: volumes.StorageClass | None) -> Plan:
        """External provisioners create volumes; the claim's annotations name the responsible one."""
        reference = claim_reference(claim)
        if storage_class is None:
            text = f'storageclass.storage.k8s.io "{claim.class_name}" not found'
            return _wait(claim, Event(reference, "Warning", "ProvisioningFailed", text))
        provisioner = storage_class.provisioner
        if provisioner.startswith(BUILT_IN):
            text = f"no volume plugin matched name: {provisioner}"
            return _wait(claim, Event(reference, "Warning", "ProvisioningFailed", text))
        actions: list[Action] = []
        if claim.metadata.annotations.get(volumes.PROVISIONER) != provisioner:
            notes = {volumes.PROVISIONER: provisioner, volumes.BETA_PROVISIONER: provisioner}
            actions.append(Patch(claim.path, {"metadata": {"annotations": notes}}, MERGE))
        text = (
            f"Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by the "
            "system administrator. If volume creation is delayed, please verify that the provisioner is running and "
            "correctly registered."
        )
        return _wait(claim, Event(reference, "Normal", "ExternalProvisioning", text), *actions)


def _wait(claim: volumes.PersistentVolumeClaim, *actions: Action) -> Plan:
    """The claim stays Pending with an event. It is checked again later, since not every helpful change triggers it."""
    status_patch = (
        [merge_status(claim.path, {"phase": "Pending", **NO_VOLUME})] if claim.status.phase != "Pending" else []
    )
    return Plan([[*actions, *status_patch]], requeue_after=RESYNC)


def _lose(claim: volumes.PersistentVolumeClaim, reason: str, message: str) -> Plan:
    if claim.status.phase == "Lost":
        return NOTHING
    event = Event(claim_reference(claim), "Warning", reason, message)
    return Plan([[merge_status(claim.path, {"phase": "Lost", **NO_VOLUME}), event]])


class ExpandController(Controller):
    """Records an ExternalExpanding Event when a PVC requests more storage; an external resizer does the expansion."""

    name = "persistentvolume-expander-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._claims = informers.of(volumes.CLAIMS, volumes.PersistentVolumeClaim)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._claims.add_key_handler(enqueue, shown=_wanted)

    def reconcile(self, key: str, now: float) -> Plan:
        claim = self._claims.get(key)
        if claim is None or claim.status.phase != "Bound" or _wanted(claim) <= volumes.storage(claim.status.capacity):
            return NOTHING
        text = "waiting for an external controller to expand this PVC"
        return Plan([[Event(claim_reference(claim), "Normal", "ExternalExpanding", text)]])


def _wanted(claim: volumes.PersistentVolumeClaim) -> int:
    return volumes.storage(claim.spec.resources.requests)


class EphemeralVolumeController(Controller):
    name = "ephemeral-volume-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._pods = informers.of("/api/v1/pods", Pod)
        self._claims = informers.of(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self._pods.add_index("ephemeral claim", claims_of)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def of_claim(claim: volumes.PersistentVolumeClaim) -> list[str]:
            return [pod.metadata.key for pod in self._pods.indexed("ephemeral claim", claim.metadata.key)]

        def of_pod(pod: Pod) -> list[str]:
            return [pod.metadata.key] if any(volume.ephemeral is not None for volume in pod.spec.volumes) else []

        self._pods.add_key_handler(enqueue, of_pod, lambda pod: pod.metadata.uid)
        self._claims.add_key_handler(enqueue, of_claim, lambda claim: claim.metadata.uid)

    def reconcile(self, key: str, now: float) -> Plan:
        pod = self._pods.get(key)
        if pod is None or pod.metadata.deletionTimestamp is not None:
            return NOTHING
        return Plan([self._claim(pod, v.name, v.ephemeral) for v in pod.spec.volumes if v.ephemeral is not None])

    def _claim(self, pod: Pod, volume: str, source: Obj) -> list[Action]:
        name, template = f"{pod.metadata.name}-{volume}", source.get("volumeClaimTemplate") or {}
        owner = ControllerOwner("v1", "Pod", pod.metadata)
        found = self._claims.get(f"{pod.metadata.namespace}/{name}")
        if found is not None:
            if any(o.uid == pod.metadata.uid and o.controller for o in found.metadata.ownerReferences):
                return []
            strange = f"PVC {found.metadata.key} was not created for pod {pod.metadata.key} (pod is not owner)"
            text = f"ephemeral volume {volume}: {strange}"
            return [Event(owner.event_reference(), "Warning", "FailedBinding", text)]
        meta = dict(template.get("metadata") or {})
        meta |= {"name": name, "ownerReferences": [owner.reference()]}
        kind = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
        body = {**kind, "metadata": meta, "spec": template.get("spec") or {}}
        refused = "FailedBinding", f"ephemeral volume {volume}: create PVC {name}: {{error}}"
        announce = OutcomeEvents(owner.event_reference(), failed=refused)
        path = f"/api/v1/namespaces/{pod.metadata.namespace}/persistentvolumeclaims"
        return [Create(path, body, announce=announce)]
