"""Protects PVCs, PVs and VolumeAttributesClasses from deletion while in use, with finalizers.

Upstream: pkg/controller/volume, pvcprotection, pvprotection and vacprotection.

Admission adds the finalizer; these controllers remove it. The condition `Unused` of a claim says since when no pod has
named it (KEP-5541).
"""

from collections.abc import Callable

import msgspec

from apimachinery import timestamps
from contracts.volumes import (
    ATTRIBUTES_CLASSES,
    CLAIMS,
    VOLUMES,
    AttributesClass,
    PersistentVolume,
    PersistentVolumeClaim,
)
from controller_manager.views import ObjectList, Pod
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Patch, Plan
from kubeclient.rest import RestClient
from kubeclient.views import Meta

PVC_FINALIZER = "kubernetes.io/pvc-protection"
PV_FINALIZER = "kubernetes.io/pv-protection"
VAC_FINALIZER = "kubernetes.io/vac-protection"


class PvcProtectionController(Controller):
    name = "pvc_protection"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self._client = client
        self._pvcs = informers.informer_for(CLAIMS, PersistentVolumeClaim)
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        self._pods.add_index("claim", pvc_keys)
        #: Claims that are used by a pod which the watch has not shown yet.
        self._used_by_uncached_pod: set[str] = set()
        #: Terminating PVCs that were covered by the live pod list for another PVC, as they were at that time.
        self._already_checked: dict[str, PersistentVolumeClaim] = {}
        self._pvcs.add_index("leaving", lambda pvc: [pvc.metadata.namespace] if _is_deletion_candidate(pvc) else [])

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._pvcs.add_key_handler(enqueue)
        self._pods.add_key_handler(enqueue, pvc_keys, _pod_lifecycle_fields)

    async def prepare(self, key: str) -> None:
        """Lists pods from the apiserver before a PVC's finalizer is removed, since the informer may lag.

        One list of pods serves all claims of the namespace that were deleted before it.
        """
        pvc = self._pvcs.get(key)
        is_unused = (
            self._already_checked.pop(key, None) is pvc and key not in self._used_by_uncached_pod
        )  # another list may have shown a user
        self._used_by_uncached_pod.discard(key)
        if pvc is None or is_unused or not _is_deletion_candidate(pvc) or self._is_in_use(pvc):
            return
        terminating = self._pvcs.by_index("leaving", pvc.metadata.namespace)
        unused = {other.metadata.key: other for other in terminating if not self._is_in_use(other)}
        response = await self._client.get_bytes(f"/api/v1/namespaces/{pvc.metadata.namespace}/pods")
        for pod in msgspec.json.decode(response, type=ObjectList[Pod]).items or []:
            in_use = [name for name in pvc_keys(pod) if name in unused and _pod_uses_pvc(pod, unused[name])]
            self._used_by_uncached_pod.update(filter(self._pvcs.get, in_use))
        self._already_checked |= {
            name: other for name, other in unused.items() if name != key and self._pvcs.get(name) is other
        }

    def _is_in_use(self, pvc: PersistentVolumeClaim) -> bool:
        return any(_pod_uses_pvc(pod, pvc) for pod in self._pods.by_index("claim", pvc.metadata.key))

    def reconcile(self, key: str, now: float) -> Plan:
        pvc = self._pvcs.get(key)
        if pvc is None:
            return EMPTY_PLAN
        if key in self._used_by_uncached_pod:  # a broken watch may miss the whole life of that pod
            return Plan(requeue_after=10.0)
        pods = self._pods.by_index("claim", key)
        meta = pvc.metadata
        is_protected = meta.deletionTimestamp is None or self._is_in_use(pvc)
        finalizer_patch = set_finalizer(meta, pvc.path, PVC_FINALIZER, is_protected)
        status = str(all(pod.is_terminal for pod in pods))
        is_current = any((c.type, c.status) == ("Unused", status) for c in pvc.status.conditions)
        if is_current or meta.deletionTimestamp is not None or pvc.status.phase != "Bound":
            return Plan([finalizer_patch])
        if status == "True":
            reason = "NoPodsUsingPVC"
            message = "No pods are currently referencing this PVC"
        else:
            reason = "PodUsingPVC"
            message = "A pod is currently referencing this PVC"
        condition = {"type": "Unused", "status": status, "lastTransitionTime": timestamps.format(now)}
        condition |= {"reason": reason, "message": message}
        body = {"metadata": {"uid": meta.uid}, "status": {"conditions": [condition]}}
        return Plan([finalizer_patch, [Patch(f"{pvc.path}/status", body)]])


class PvProtectionController(Controller):
    name = "pv_protection"

    def __init__(self, informers: InformerFactory) -> None:
        self.primary_informer = self._volumes = informers.informer_for(VOLUMES, PersistentVolume)

    def reconcile(self, key: str, now: float) -> Plan:
        volume = self._volumes.get(key)
        if volume is None:
            return EMPTY_PLAN
        is_protected = volume.metadata.deletionTimestamp is None or volume.status.phase == "Bound"
        return Plan([set_finalizer(volume.metadata, volume.path, PV_FINALIZER, is_protected)])


class AttributesClassProtectionController(Controller):
    """Protects a VolumeAttributesClass while a claim requests or has it, or a volume has it (KEP-3751)."""

    name = "vac_protection"

    def __init__(self, informers: InformerFactory) -> None:
        self._classes = informers.informer_for(ATTRIBUTES_CLASSES, AttributesClass)
        self._pvcs = informers.informer_for(CLAIMS, PersistentVolumeClaim)
        self._volumes = informers.informer_for(VOLUMES, PersistentVolume)
        self._pvcs.add_index("attributes class", _pvc_attributes_classes)
        self._volumes.add_index("attributes class", _pv_attributes_classes)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._classes.add_key_handler(enqueue)
        self._pvcs.add_key_handler(enqueue, _pvc_attributes_classes)
        self._volumes.add_key_handler(enqueue, _pv_attributes_classes)

    def reconcile(self, key: str, now: float) -> Plan:
        vac = self._classes.get(key)
        if vac is None:
            return EMPTY_PLAN
        in_use = any(informer.by_index("attributes class", key) for informer in (self._pvcs, self._volumes))
        is_protected = vac.metadata.deletionTimestamp is None or in_use
        return Plan([set_finalizer(vac.metadata, f"{ATTRIBUTES_CLASSES}/{key}", VAC_FINALIZER, is_protected)])


def _pvc_attributes_classes(pvc: PersistentVolumeClaim) -> list[str]:
    return sorted(pvc.attributes_classes)


def _pv_attributes_classes(volume: PersistentVolume) -> list[str]:
    return [volume.spec.volumeAttributesClassName] if volume.spec.volumeAttributesClassName else []


def pvc_keys(pod: Pod) -> list[str]:
    """Returns the keys of a pod's PVCs, including those of generic ephemeral volumes."""
    names = [v.persistentVolumeClaim.claimName for v in pod.spec.volumes if v.persistentVolumeClaim is not None]
    names += [f"{pod.metadata.name}-{v.name}" for v in pod.spec.volumes if v.ephemeral is not None]
    return [f"{pod.metadata.namespace}/{name}" for name in names]


def _is_deletion_candidate(pvc: PersistentVolumeClaim) -> bool:
    return pvc.metadata.deletionTimestamp is not None and PVC_FINALIZER in pvc.metadata.finalizers


def _pod_lifecycle_fields(pod: Pod) -> tuple[object, ...]:
    return pod.metadata.uid, pod.is_terminal, pod.metadata.deletionGracePeriodSeconds


def _pod_uses_pvc(pod: Pod, pvc: PersistentVolumeClaim) -> bool:
    """Returns whether a pod blocks the deletion of a PVC.

    A pod's grace period is 0 once its kubelet has cleaned up, or after a force deletion.
    """
    is_shut_down = pod.metadata.deletionGracePeriodSeconds == 0
    owner = pvc.metadata.controller
    if pvc.metadata.name in (v.persistentVolumeClaim.claimName for v in pod.spec.volumes if v.persistentVolumeClaim):
        return bool(pod.spec.nodeName) and not (is_shut_down and pod.is_terminal)
    # The pod may be waiting for the deletion of an ephemeral PVC: its own, or that of an earlier pod of the same name.
    return bool(pod.spec.nodeName) and not is_shut_down and owner is not None and owner.uid == pod.metadata.uid


def set_finalizer(meta: Meta, path: str, finalizer: str, present: bool) -> list[Action]:
    """Returns a patch that adds or removes a finalizer, guarded by resourceVersion. Adds none to a
    terminating object.
    """
    if (finalizer in meta.finalizers) == present or (present and meta.deletionTimestamp is not None):
        return []
    field = "finalizers" if present else "$deleteFromPrimitiveList/finalizers"
    return [Patch(path, {"metadata": {"resourceVersion": meta.resourceVersion, field: [finalizer]}})]
