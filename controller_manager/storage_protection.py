"""Protects PVCs, PVs and VolumeAttributesClasses from deletion while in use, with finalizers.

Upstream: pkg/controller/volume, pvcprotection, pvprotection and vacprotection.

Admission adds the finalizer; these controllers remove it. The condition `Unused` of a claim says since when no pod has
named it (KEP-5541).
"""

from collections.abc import Callable

import msgspec

from apimachinery import timestamps
from controller_manager.views import ObjectList, Pod
from kubeclient.contracts.volumes import (
    ATTRIBUTES_CLASSES,
    CLAIMS,
    VOLUMES,
    AttributesClass,
    PersistentVolume,
    PersistentVolumeClaim,
)
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Patch, Plan
from kubeclient.rest import RestClient
from kubeclient.runner import Controller
from kubeclient.views import Meta

CLAIM_FINALIZER = "kubernetes.io/pvc-protection"
VOLUME_FINALIZER = "kubernetes.io/pv-protection"
ATTRIBUTES_FINALIZER = "kubernetes.io/vac-protection"


class ClaimProtectionController(Controller):
    name = "pvc_protection"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self._client = client
        self._claims = informers.of(CLAIMS, PersistentVolumeClaim)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._pods.add_index("claim", claims_of)
        #: Claims that are used by a pod which the watch has not shown yet.
        self._used: set[str] = set()
        #: Terminating PVCs that were covered by the live pod list for another PVC, as they were at that time.
        self._served: dict[str, PersistentVolumeClaim] = {}
        self._claims.add_index("leaving", lambda one: [one.metadata.namespace] if _is_leaving(one) else [])

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._claims.add_key_handler(enqueue)
        self._pods.add_key_handler(enqueue, claims_of, _stage)

    async def prepare(self, key: str) -> None:
        """Lists pods from the apiserver before a PVC's finalizer is removed, since the informer may lag.

        One list of pods serves all claims of the namespace that were deleted before it.
        """
        claim = self._claims.get(key)
        is_unused = self._served.pop(key, None) is claim and key not in self._used  # another list may have shown a user
        self._used.discard(key)
        if claim is None or is_unused or not _is_leaving(claim) or self._is_held(claim):
            return
        leaving = self._claims.indexed("leaving", claim.metadata.namespace)
        free = {one.metadata.key: one for one in leaving if not self._is_held(one)}
        response = await self._client.get_bytes(f"/api/v1/namespaces/{claim.metadata.namespace}/pods")
        for pod in msgspec.json.decode(response, type=ObjectList[Pod]).items or []:
            held = [name for name in claims_of(pod) if name in free and _holds(pod, free[name])]
            self._used.update(filter(self._claims.get, held))
        self._served |= {name: one for name, one in free.items() if name != key and self._claims.get(name) is one}

    def _is_held(self, claim: PersistentVolumeClaim) -> bool:
        return any(_holds(pod, claim) for pod in self._pods.indexed("claim", claim.metadata.key))

    def reconcile(self, key: str, now: float) -> Plan:
        claim = self._claims.get(key)
        if claim is None:
            return NOTHING
        if key in self._used:  # a broken watch may miss the whole life of that pod
            return Plan(requeue_after=10.0)
        pods, meta = self._pods.indexed("claim", key), claim.metadata
        stays = meta.deletionTimestamp is None or self._is_held(claim)
        guard = protect(meta, claim.path, CLAIM_FINALIZER, stays)
        status = str(all(pod.is_terminal for pod in pods))
        known = any((one.type, one.status) == ("Unused", status) for one in claim.status.conditions)
        if known or meta.deletionTimestamp is not None or claim.status.phase != "Bound":
            return Plan([guard])
        if status == "True":
            reason, message = "NoPodsUsingPVC", "No pods are currently referencing this PVC"
        else:
            reason, message = "PodUsingPVC", "A pod is currently referencing this PVC"
        condition = {"type": "Unused", "status": status, "lastTransitionTime": timestamps.format(now)}
        condition |= {"reason": reason, "message": message}
        body = {"metadata": {"uid": meta.uid}, "status": {"conditions": [condition]}}
        return Plan([guard, [Patch(f"{claim.path}/status", body)]])


class VolumeProtectionController(Controller):
    name = "pv_protection"

    def __init__(self, informers: InformerFactory) -> None:
        self.followed = self._volumes = informers.of(VOLUMES, PersistentVolume)

    def reconcile(self, key: str, now: float) -> Plan:
        volume = self._volumes.get(key)
        if volume is None:
            return NOTHING
        stays = volume.metadata.deletionTimestamp is None or volume.status.phase == "Bound"
        return Plan([protect(volume.metadata, volume.path, VOLUME_FINALIZER, stays)])


class AttributesClassProtectionController(Controller):
    """Protects a VolumeAttributesClass while a claim requests or has it, or a volume has it (KEP-3751)."""

    name = "vac_protection"

    def __init__(self, informers: InformerFactory) -> None:
        self._classes = informers.of(ATTRIBUTES_CLASSES, AttributesClass)
        self._claims = informers.of(CLAIMS, PersistentVolumeClaim)
        self._volumes = informers.of(VOLUMES, PersistentVolume)
        self._claims.add_index("attributes class", _wanted_classes)
        self._volumes.add_index("attributes class", _present_class)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._classes.add_key_handler(enqueue)
        self._claims.add_key_handler(enqueue, _wanted_classes)
        self._volumes.add_key_handler(enqueue, _present_class)

    def reconcile(self, key: str, now: float) -> Plan:
        found = self._classes.get(key)
        if found is None:
            return NOTHING
        in_use = any(caches.indexed("attributes class", key) for caches in (self._claims, self._volumes))
        stays = found.metadata.deletionTimestamp is None or in_use
        return Plan([protect(found.metadata, f"{ATTRIBUTES_CLASSES}/{key}", ATTRIBUTES_FINALIZER, stays)])


def _wanted_classes(claim: PersistentVolumeClaim) -> list[str]:
    return sorted(claim.attributes_classes)


def _present_class(volume: PersistentVolume) -> list[str]:
    return [volume.spec.volumeAttributesClassName] if volume.spec.volumeAttributesClassName else []


def claims_of(pod: Pod) -> list[str]:
    """Returns the keys of a pod's PVCs, including those of generic ephemeral volumes."""
    names = [v.persistentVolumeClaim.claimName for v in pod.spec.volumes if v.persistentVolumeClaim is not None]
    names += [f"{pod.metadata.name}-{v.name}" for v in pod.spec.volumes if v.ephemeral is not None]
    return [f"{pod.metadata.namespace}/{name}" for name in names]


def _is_leaving(claim: PersistentVolumeClaim) -> bool:
    return claim.metadata.deletionTimestamp is not None and CLAIM_FINALIZER in claim.metadata.finalizers


def _stage(pod: Pod) -> tuple[object, ...]:
    return pod.metadata.uid, pod.is_terminal, pod.metadata.deletionGracePeriodSeconds


def _holds(pod: Pod, claim: PersistentVolumeClaim) -> bool:
    """Returns whether a pod blocks the deletion of a PVC.

    A pod's grace period is 0 once its kubelet has cleaned up, or after a force deletion.
    """
    is_left, owner = pod.metadata.deletionGracePeriodSeconds == 0, claim.metadata.controller
    if claim.metadata.name in (v.persistentVolumeClaim.claimName for v in pod.spec.volumes if v.persistentVolumeClaim):
        return bool(pod.spec.nodeName) and not (is_left and pod.is_terminal)
    # The pod may be waiting for the deletion of an ephemeral PVC: its own, or that of an earlier pod of the same name.
    return bool(pod.spec.nodeName) and not is_left and owner is not None and owner.uid == pod.metadata.uid


def protect(meta: Meta, path: str, finalizer: str, wanted: bool) -> list[Action]:
    """Returns a patch that adds or removes a finalizer, guarded by resourceVersion. Adds none to a
    terminating object.
    """
    if (finalizer in meta.finalizers) == wanted or (wanted and meta.deletionTimestamp is not None):
        return []
    field = "finalizers" if wanted else "$deleteFromPrimitiveList/finalizers"
    return [Patch(path, {"metadata": {"resourceVersion": meta.resourceVersion, field: [finalizer]}})]
