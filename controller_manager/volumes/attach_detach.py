"""Attaches volumes of CSI drivers to the nodes whose pods use them, and detaches them later (upstream's
pkg/controller/volume/attachdetach).

It writes VolumeAttachments, which the driver's sidecar (external-attacher) carries out. If only one node may have a
volume, another node waits until the volume is no longer in the first one's `status.volumesInUse`.
"""

import re
from collections.abc import Callable, Iterable

from apimachinery import Obj, timestamps
from contracts import volumes
from contracts.storage_operations import OUT_OF_SERVICE_TAINT
from controller_manager.storage_protection import pvc_keys
from controller_manager.views import Node, Pod
from kubeclient.controller_runner import Controller
from kubeclient.events import build_object_reference
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Batches, Create, Delete, Event, Plan, merge_status, min_delay

NODES = "/api/v1/nodes"
#: Marks nodes whose kubelets leave attaching to this controller.
CONTROLLER_MANAGED_ANNOTATION = "volumes.kubernetes.io/controller-managed-attach-detach"
#: The delay from a volume's last pod to its forced detach from an unready or deleted node, which may still write.
FORCE_DETACH_SECONDS = 360.0
#: Pods get a warning Event if the external-attacher has not responded within this time.
ATTACH_TIMEOUT_SECONDS = 120.0
MULTI_ATTACH_MODES = {"ReadWriteMany", "ReadOnlyMany"}
#: The names of attachments that this controller or upstream's has made. All others are left alone.
_is_managed_name = re.compile(r"csi-[0-9a-f]{64}").fullmatch


class AttachDetachController(Controller):
    """Creates and deletes VolumeAttachments. Queue keys are node names, so a node's status is written once for all."""

    name = "persistentvolume-attach-detach-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        self._pvcs = informers.informer_for(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self._volumes = informers.informer_for(volumes.VOLUMES, volumes.PersistentVolume)
        self._drivers = informers.informer_for(volumes.CSI_DRIVERS, volumes.CsiDriver)
        self._attachments = informers.informer_for(volumes.ATTACHMENTS, volumes.VolumeAttachment)
        self._nodes = informers.informer_for(NODES, Node)
        self._unneeded_since: dict[str, dict[str, float]] = {}  # node -> attachment -> since when no pod needs it
        #: By node: the volumes for which it got an attachment that the cache may not show yet.
        self._pending_attaches: dict[str, set[str]] = {}
        #: By node with attachments: the volumes that it last had in use. Its machine may outlive the Node.
        self._in_use: dict[str, list[str]] = {}
        self._pods.add_index("node with claims", _node_with_claims)
        self._pods.add_index("attachable", lambda pod: pvc_keys(pod) if _node_with_claims(pod) else [])
        self._volumes.add_index("disk", lambda pv: [pv.spec.csi.unique_name] if pv.spec.csi is not None else [])
        self._attachments.add_index("node", lambda va: [va.spec.nodeName])
        self._attachments.add_index("volume", lambda va: [va.spec.source.persistentVolumeName])

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._pods.add_key_handler(enqueue, _node_with_claims)

        def nodes_using(name: str) -> list[str]:
            return [
                pod.spec.nodeName
                for pv in self._volumes_with_same_handle(self._volumes.get(name))
                for pod in self._pods_using(pv)
            ]

        def keys_for_attachment(attachment: volumes.VolumeAttachment) -> list[str]:  # other nodes may await the detach
            return [attachment.spec.nodeName, *nodes_using(attachment.spec.source.persistentVolumeName)]

        def keys_for_driver(driver: volumes.CsiDriver) -> list[str]:  # all nodes, since drivers seldom change
            return [node for pod in self._pods.values() for node in _node_with_claims(pod)]

        # A pod created with spec.nodeName may exist before its PVC is bound.
        self._volumes.add_key_handler(enqueue, lambda pv: nodes_using(pv.metadata.name), lambda pv: pv.spec.claimRef)
        self._pvcs.add_key_handler(enqueue, lambda pvc: nodes_using(pvc.spec.volumeName))
        self._attachments.add_key_handler(enqueue, keys_for_attachment)
        self._drivers.add_key_handler(enqueue, keys_for_driver, lambda driver: driver.spec.attachRequired)
        self._nodes.add_key_handler(enqueue, change_key=_relevant_node_fields)

    def reconcile(self, key: str, now: float) -> Plan:
        node = self._nodes.get(key)
        attachments = [va for va in self._attachments.by_index("node", key) if _is_managed_name(va.metadata.name)]
        desired = self._desired_attachments(key)
        unneeded_since = self._unneeded_since.pop(key, {})
        self._pending_attaches.pop(key, None)
        in_use = self._in_use.pop(key, [])
        if attachments:
            self._in_use[key] = node.status.volumesInUse if node is not None else in_use
        if not desired and not attachments and (node is None or not node.status.volumesAttached):
            return EMPTY_PLAN
        missing = {name: volume for name, volume in desired.items() if self._attachments.get(name) is None}
        managed = node is not None and CONTROLLER_MANAGED_ANNOTATION in node.metadata.annotations
        attaching = [self._attach(volume, key) for volume in missing.values()] if managed else []
        unneeded = [
            va for va in attachments if va.metadata.name not in desired and va.metadata.deletionTimestamp is None
        ]
        self._unneeded_since[key] = {va.metadata.name: unneeded_since.get(va.metadata.name, now) for va in unneeded}
        to_detach = [va for va in unneeded if self._may_detach(va, node, now)]
        remaining = [va for va in attachments if va.metadata.deletionTimestamp is None and va not in to_detach]
        status_actions, timeouts = (
            self._update_node_status(node, remaining, bool(to_detach), now) if node is not None else ([], [])
        )
        deletions: list[Action] = [
            Delete(f"{volumes.ATTACHMENTS}/{va.metadata.name}", va.metadata.uid) for va in to_detach
        ]
        # The volumes belong to many users: a rejected write for one must not stop the others.
        independent: list[Batches] = [*([[deletion]] for deletion in deletions), *([actions] for actions in attaching)]
        needs_retry = missing or len(to_detach) < len(unneeded)
        return Plan(
            [status_actions], min_delay(*timeouts, FORCE_DETACH_SECONDS / 6 if needs_retry else None), independent
        )

    def _desired_attachments(self, node: str) -> dict[str, volumes.PersistentVolume]:
        """The volumes that the node's pods use, by the names of their VolumeAttachments."""
        desired: dict[str, volumes.PersistentVolume] = {}
        for pod in self._pods.by_index("node with claims", node):
            for volume in self._volumes_of(pod):
                if volume.spec.csi is None:
                    continue
                attachment_name = volume.spec.csi.attachment_name(node)
                # If a driver stops attaching, it may still mount only what it has attached: starting pods keep that.
                is_starting = pod.status.phase != "Running" and self._attachments.get(attachment_name) is not None
                driver = self._drivers.get(volume.spec.csi.driver)
                if is_starting or driver is None or driver.spec.attachRequired is not False:
                    desired[attachment_name] = volume
        return desired

    def _volumes_of(self, pod: Pod) -> list[volumes.PersistentVolume]:
        """Returns the pod's bound PVs. Checks claimRef, since anybody can put a PV's name into a PVC."""
        pvcs = [pvc for key in pvc_keys(pod) if (pvc := self._pvcs.get(key)) and _may_use(pod, pvc)]
        candidates = [(pvc.metadata.uid, self._volumes.get(pvc.spec.volumeName)) for pvc in pvcs]
        return [pv for uid, pv in candidates if pv is not None and pv.spec.claimRef and pv.spec.claimRef.uid == uid]

    def _pods_using(self, volume: volumes.PersistentVolume) -> list[Pod]:
        return self._pods.by_index("attachable", volume.spec.claimRef.key) if volume.spec.claimRef is not None else []

    def _volumes_with_same_handle(self, volume: volumes.PersistentVolume | None) -> list[volumes.PersistentVolume]:
        """Returns all PVs with the same CSI driver and volume handle, including this one."""
        return self._volumes.by_index("disk", volume.spec.csi.unique_name) if volume and volume.spec.csi else []

    def _attach(self, volume: volumes.PersistentVolume, node: str) -> list[Action]:
        """Creates a VolumeAttachment, or returns Multi-Attach warnings if another node has an exclusive volume."""
        assert volume.spec.csi is not None
        name, pv_names = volume.metadata.name, {pv.metadata.name for pv in self._volumes_with_same_handle(volume)}
        is_attached = any(self._attachments.by_index("volume", pv_name) for pv_name in pv_names)
        is_attached = is_attached or any(pv_names & pending for pending in self._pending_attaches.values())
        if MULTI_ATTACH_MODES.isdisjoint(volume.spec.accessModes) and is_attached:
            pod_names = sorted(pod.metadata.name for pod in self._pods_using(volume) if pod.spec.nodeName != node)
            message = "Volume is already exclusively attached to one node and can't be attached to another"
            if pod_names:
                message = f"Volume is already used by pod(s) {', '.join(pod_names)}"
            return self._pod_events(node, volume, "Warning", "FailedAttachVolume", "Multi-Attach error", message)
        self._pending_attaches.setdefault(node, set()).add(name)
        spec = {"attacher": volume.spec.csi.driver, "nodeName": node, "source": {"persistentVolumeName": name}}
        meta = {"name": volume.spec.csi.attachment_name(node)}
        body = {"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment", "metadata": meta, "spec": spec}
        return [Create(volumes.ATTACHMENTS, body, ignore_exists=True)]

    def _may_detach(self, attachment: volumes.VolumeAttachment, node: Node | None, now: float) -> bool:
        # A PV may be deleted manually while it is still mounted.
        name = attachment.metadata.name
        key = attachment.spec.nodeName
        is_used = name in [
            volumes.CsiVolume.from_unique_name(unique_name).attachment_name(key) for unique_name in self._in_use[key]
        ]
        if not is_used or (node is not None and any(taint.key == OUT_OF_SERVICE_TAINT for taint in node.spec.taints)):
            return True
        is_healthy = node is not None and node.is_healthy
        return not is_healthy and now - self._unneeded_since[key][name] >= FORCE_DETACH_SECONDS

    def _update_node_status(
        self, node: Node, attachments: Iterable[volumes.VolumeAttachment], detaches: bool, now: float
    ) -> tuple[list[Action], list[float]]:
        """Returns the update of status.volumesAttached with pod Events, and the seconds until pending attaches time
        out.

        Before a detach, the update fails if the Node has changed, since it may be using the volume again.
        """
        name, previous = node.metadata.name, [attachment.name for attachment in node.status.volumesAttached]
        actions = list[Action]()
        timeouts = list[float]()
        attached = list[str]()
        for attachment in attachments:
            volume = self._volumes.get(attachment.spec.source.persistentVolumeName)
            if volume is None or volume.spec.csi is None:
                continue
            csi = volume.spec.csi
            error = attachment.status.attachError.message if attachment.status.attachError is not None else ""
            if attachment.status.attached:
                attached.append(csi.unique_name)
                if csi.unique_name not in previous:
                    event = ("Normal", "SuccessfulAttachVolume", "AttachVolume.Attach succeeded", "")
                    actions += self._pod_events(name, volume, *event)
                continue
            if not error:
                remaining = ATTACH_TIMEOUT_SECONDS - (
                    now - timestamps.parse(attachment.metadata.creationTimestamp or "")
                )
                timeouts.append(remaining if remaining > 0 else ATTACH_TIMEOUT_SECONDS)
                if remaining <= 0:
                    detail = f"external-attacher of {csi.driver} CSI driver to attach volume {csi.volumeHandle}"
                    error = f"timed out waiting for {detail}"
            if error:
                failure = "AttachVolume.Attach failed", f": {error}"
                actions += self._pod_events(name, volume, "Warning", "FailedAttachVolume", *failure)
        if sorted(attached) != sorted(previous) or detaches:
            entries: list[Obj] = [{"name": unique_name, "devicePath": ""} for unique_name in sorted(attached)]
            version = node.metadata.resourceVersion if detaches else ""
            actions.append(merge_status(f"{NODES}/{name}", {"volumesAttached": entries or None}, version))
        return actions, timeouts

    def _pod_events(
        self, node: str, volume: volumes.PersistentVolume, event_type: str, reason: str, summary: str, detail: str
    ) -> list[Action]:
        """Returns an event for each pod on the node that uses the volume."""
        message = f'{summary} for volume "{volume.metadata.name}" {detail}'
        pods = [pod for pod in self._pods_using(volume) if pod.spec.nodeName == node]
        return [Event(build_object_reference("v1", "Pod", pod.metadata), event_type, reason, message) for pod in pods]


def _node_with_claims(pod: Pod) -> list[str]:
    """Indexes pods that need their PVCs by node.

    A terminating pod without running containers needs no volume, even if it is stuck on an unreachable node.
    """
    states = (status.state for status in (*pod.status.initContainerStatuses, *pod.status.containerStatuses))
    is_idle = pod.metadata.deletionTimestamp and all(state.terminated or state.waiting is not None for state in states)
    return [pod.spec.nodeName] if pod.spec.nodeName and not (pod.is_terminal or is_idle) and pvc_keys(pod) else []


def _may_use(pod: Pod, pvc: volumes.PersistentVolumeClaim) -> bool:
    """The claim of an ephemeral volume must belong to the pod: somebody else's may have that name."""
    claim_names = [
        volume.persistentVolumeClaim.claimName for volume in pod.spec.volumes if volume.persistentVolumeClaim
    ]
    owner = pvc.metadata.controller
    return pvc.metadata.name in claim_names or (owner is not None and owner.uid == pod.metadata.uid)


def _relevant_node_fields(node: Node) -> tuple[object, ...]:
    status = node.status
    return status.volumesInUse, status.volumesAttached, [taint.key for taint in node.spec.taints]
