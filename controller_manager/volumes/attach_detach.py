"""Attaches volumes of CSI drivers to the nodes whose pods use them, and detaches them later (upstream's
pkg/controller/volume/attachdetach).

It writes VolumeAttachments, which the driver's sidecar (external-attacher) carries out. If only one node may have a
volume, another node waits until the volume is no longer in the first one's `status.volumesInUse`.
"""

import re
from collections.abc import Callable, Iterable

from apimachinery import Obj, timestamps
from controller_manager.storage_protection import claims_of
from controller_manager.views import Node, Pod, is_true
from kubeclient.contracts import volumes
from kubeclient.events import reference_to
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Batches, Create, Delete, Event, Plan, merge_status, soonest
from kubeclient.runner import Controller

NODES = "/api/v1/nodes"
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
#: Marks nodes whose kubelets leave attaching to this controller.
MANAGED = "volumes.kubernetes.io/controller-managed-attach-detach"
#: The delay from a volume's last pod to its forced detach from an unready or deleted node, which may still write.
FORCE_DETACH_SECONDS = 360.0
#: Pods get a warning Event if the external-attacher has not responded within this time.
ATTACH_TIMEOUT_SECONDS = 120.0
SHARED = {"ReadWriteMany", "ReadOnlyMany"}
#: The names of attachments that this controller or upstream's has made. All others are left alone.
_is_ours = re.compile(r"csi-[0-9a-f]{64}").fullmatch


class AttachDetachController(Controller):
    """Creates and deletes VolumeAttachments. Queue keys are node names, so a node's status is written once for all."""

    name = "persistentvolume-attach-detach-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._pods = informers.of("/api/v1/pods", Pod)
        self._claims = informers.of(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self._volumes = informers.of(volumes.VOLUMES, volumes.PersistentVolume)
        self._drivers = informers.of(volumes.CSI_DRIVERS, volumes.CsiDriver)
        self._attachments = informers.of(volumes.ATTACHMENTS, volumes.VolumeAttachment)
        self._nodes = informers.of(NODES, Node)
        self._unwanted: dict[str, dict[str, float]] = {}  # node -> attachment -> since when no pod needs it
        #: By node: the volumes for which it got an attachment that the cache may not show yet.
        self._asked: dict[str, set[str]] = {}
        #: By node with attachments: the volumes that it last had in use. Its machine may outlive the Node.
        self._in_use: dict[str, list[str]] = {}
        self._pods.add_index("node with claims", _node_with_claims)
        self._pods.add_index("attachable", lambda pod: claims_of(pod) if _node_with_claims(pod) else [])
        self._volumes.add_index("disk", lambda one: [one.spec.csi.unique_name] if one.spec.csi is not None else [])
        self._attachments.add_index("node", lambda one: [one.spec.nodeName])
        self._attachments.add_index("volume", lambda one: [one.spec.source.persistentVolumeName])

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._pods.add_key_handler(enqueue, _node_with_claims)

        def users(name: str) -> list[str]:
            return [pod.spec.nodeName for one in self._twins(self._volumes.get(name)) for pod in self._users(one)]

        def of_attachment(one: volumes.VolumeAttachment) -> list[str]:  # other nodes may await the detach
            return [one.spec.nodeName, *users(one.spec.source.persistentVolumeName)]

        def of_driver(driver: volumes.CsiDriver) -> list[str]:  # all nodes, since drivers seldom change
            return [node for pod in self._pods.values() for node in _node_with_claims(pod)]

        # A pod created with spec.nodeName may exist before its PVC is bound.
        self._volumes.add_key_handler(enqueue, lambda pv: users(pv.metadata.name), lambda pv: pv.spec.claimRef)
        self._claims.add_key_handler(enqueue, lambda one: users(one.spec.volumeName))
        self._attachments.add_key_handler(enqueue, of_attachment)
        self._drivers.add_key_handler(enqueue, of_driver, lambda driver: driver.spec.attachRequired)
        self._nodes.add_key_handler(enqueue, shown=_relevant)

    def reconcile(self, key: str, now: float) -> Plan:
        node = self._nodes.get(key)
        present = [one for one in self._attachments.indexed("node", key) if _is_ours(one.metadata.name)]
        desired, before = self._wanted(key), self._unwanted.pop(key, {})
        self._asked.pop(key, None)
        in_use = self._in_use.pop(key, [])
        if present:
            self._in_use[key] = node.status.volumesInUse if node is not None else in_use
        if not desired and not present and (node is None or not node.status.volumesAttached):
            return NOTHING
        missing = {name: volume for name, volume in desired.items() if self._attachments.get(name) is None}
        managed = node is not None and MANAGED in node.metadata.annotations
        attaching = [self._attach(volume, key) for volume in missing.values()] if managed else []
        spare = [one for one in present if one.metadata.name not in desired and one.metadata.deletionTimestamp is None]
        self._unwanted[key] = {one.metadata.name: before.get(one.metadata.name, now) for one in spare}
        free = [one for one in spare if self._may_detach(one, node, now)]
        kept = [one for one in present if one.metadata.deletionTimestamp is None and one not in free]
        status_actions, timeouts = self._tell(node, kept, bool(free), now) if node is not None else ([], [])
        gone: list[Action] = [Delete(f"{volumes.ATTACHMENTS}/{one.metadata.name}", one.metadata.uid) for one in free]
        # The volumes belong to many users: a rejected write for one must not stop the others.
        apart: list[Batches] = [*([[one]] for one in gone), *([some] for some in attaching)]
        waits = missing or len(free) < len(spare)
        return Plan([status_actions], soonest(*timeouts, FORCE_DETACH_SECONDS / 6 if waits else None), apart)

    def _wanted(self, node: str) -> dict[str, volumes.PersistentVolume]:
        """The volumes that the node's pods use, by the names of their VolumeAttachments."""
        found: dict[str, volumes.PersistentVolume] = {}
        for pod in self._pods.indexed("node with claims", node):
            for volume in self._volumes_of(pod):
                if volume.spec.csi is None:
                    continue
                title = volume.spec.csi.attachment(node)
                # If a driver stops attaching, it may still mount only what it has attached: starting pods keep that.
                is_starting = pod.status.phase != "Running" and self._attachments.get(title) is not None
                driver = self._drivers.get(volume.spec.csi.driver)
                if is_starting or driver is None or driver.spec.attachRequired is not False:
                    found[title] = volume
        return found

    def _volumes_of(self, pod: Pod) -> list[volumes.PersistentVolume]:
        """Returns the pod's bound PVs. Checks claimRef, since anybody can put a PV's name into a PVC."""
        claims = [claim for key in claims_of(pod) if (claim := self._claims.get(key)) and _may_use(pod, claim)]
        found = [(claim.metadata.uid, self._volumes.get(claim.spec.volumeName)) for claim in claims]
        return [one for uid, one in found if one is not None and one.spec.claimRef and one.spec.claimRef.uid == uid]

    def _users(self, volume: volumes.PersistentVolume) -> list[Pod]:
        return self._pods.indexed("attachable", volume.spec.claimRef.key) if volume.spec.claimRef is not None else []

    def _twins(self, volume: volumes.PersistentVolume | None) -> list[volumes.PersistentVolume]:
        """Returns all PVs with the same CSI driver and volume handle, including this one."""
        return self._volumes.indexed("disk", volume.spec.csi.unique_name) if volume and volume.spec.csi else []

    def _attach(self, volume: volumes.PersistentVolume, node: str) -> list[Action]:
        """Creates a VolumeAttachment, or returns Multi-Attach warnings if another node has an exclusive volume."""
        assert volume.spec.csi is not None
        name, twins = volume.metadata.name, {one.metadata.name for one in self._twins(volume)}
        is_taken = any(self._attachments.indexed("volume", one) for one in twins)
        is_taken = is_taken or any(twins & asked for asked in self._asked.values())
        if SHARED.isdisjoint(volume.spec.accessModes) and is_taken:
            names = sorted(pod.metadata.name for pod in self._users(volume) if pod.spec.nodeName != node)
            text = "Volume is already exclusively attached to one node and can't be attached to another"
            if names:
                text = f"Volume is already used by pod(s) {', '.join(names)}"
            return self._events(node, volume, "Warning", "FailedAttachVolume", "Multi-Attach error", text)
        self._asked.setdefault(node, set()).add(name)
        spec = {"attacher": volume.spec.csi.driver, "nodeName": node, "source": {"persistentVolumeName": name}}
        meta = {"name": volume.spec.csi.attachment(node)}
        body = {"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment", "metadata": meta, "spec": spec}
        return [Create(volumes.ATTACHMENTS, body, exists_is_fine=True)]

    def _may_detach(self, attachment: volumes.VolumeAttachment, node: Node | None, now: float) -> bool:
        # A PV may be deleted manually while it is still mounted.
        name, key = attachment.metadata.name, attachment.spec.nodeName
        is_used = name in [volumes.CsiVolume.named(one).attachment(key) for one in self._in_use[key]]
        if not is_used or (node is not None and any(taint.key == OUT_OF_SERVICE for taint in node.spec.taints)):
            return True
        is_ready = node is not None and is_true(node.status.conditions, "Ready")
        return not is_ready and now - self._unwanted[key][name] >= FORCE_DETACH_SECONDS

    def _tell(
        self, node: Node, present: Iterable[volumes.VolumeAttachment], detaches: bool, now: float
    ) -> tuple[list[Action], list[float]]:
        """Returns the update of status.volumesAttached with pod Events, and the seconds until pending attaches time
        out.

        Before a detach, the update fails if the Node has changed, since it may be using the volume again.
        """
        name, before = node.metadata.name, [item.name for item in node.status.volumesAttached]
        actions, due, attached = list[Action](), list[float](), list[str]()
        for item in present:
            volume = self._volumes.get(item.spec.source.persistentVolumeName)
            if volume is None or volume.spec.csi is None:
                continue
            csi, error = volume.spec.csi, item.status.attachError.message if item.status.attachError is not None else ""
            if item.status.attached:
                attached.append(csi.unique_name)
                if csi.unique_name not in before:
                    words = ("Normal", "SuccessfulAttachVolume", "AttachVolume.Attach succeeded", "")
                    actions += self._events(name, volume, *words)
                continue
            if not error:
                left = ATTACH_TIMEOUT_SECONDS - (now - timestamps.parse(item.metadata.creationTimestamp or ""))
                due.append(left if left > 0 else ATTACH_TIMEOUT_SECONDS)
                if left <= 0:
                    where = f"external-attacher of {csi.driver} CSI driver to attach volume {csi.volumeHandle}"
                    error = f"timed out waiting for {where}"
            if error:
                what = "AttachVolume.Attach failed", f": {error}"
                actions += self._events(name, volume, "Warning", "FailedAttachVolume", *what)
        if sorted(attached) != sorted(before) or detaches:
            listed: list[Obj] = [{"name": each, "devicePath": ""} for each in sorted(attached)]
            version = node.metadata.resourceVersion if detaches else ""
            actions.append(merge_status(f"{NODES}/{name}", {"volumesAttached": listed or None}, version))
        return actions, due

    def _events(
        self, node: str, volume: volumes.PersistentVolume, kind: str, reason: str, what: str, more: str
    ) -> list[Action]:
        """Returns an event for each pod on the node that uses the volume."""
        text = f'{what} for volume "{volume.metadata.name}" {more}'
        users = [pod for pod in self._users(volume) if pod.spec.nodeName == node]
        return [Event(reference_to("v1", "Pod", pod.metadata), kind, reason, text) for pod in users]


def _node_with_claims(pod: Pod) -> list[str]:
    """Indexes pods that need their PVCs by node.

    A terminating pod without running containers needs no volume, even if it is stuck on an unreachable node.
    """
    states = (one.state for one in (*pod.status.initContainerStatuses, *pod.status.containerStatuses))
    is_idle = pod.metadata.deletionTimestamp and all(one.terminated or one.waiting is not None for one in states)
    return [pod.spec.nodeName] if pod.spec.nodeName and not (pod.is_terminal or is_idle) and claims_of(pod) else []


def _may_use(pod: Pod, claim: volumes.PersistentVolumeClaim) -> bool:
    """The claim of an ephemeral volume must belong to the pod: somebody else's may have that name."""
    named = [one.persistentVolumeClaim.claimName for one in pod.spec.volumes if one.persistentVolumeClaim]
    owner = claim.metadata.controller
    return claim.metadata.name in named or (owner is not None and owner.uid == pod.metadata.uid)


def _relevant(node: Node) -> tuple[object, ...]:
    status = node.status
    return status.volumesInUse, status.volumesAttached, [taint.key for taint in node.spec.taints]
