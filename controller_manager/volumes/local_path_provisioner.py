"""The provisioner of the StorageClass `standard`: a volume is a directory on the node of its first pod. Upstream leaves
provisioners to others.

It behaves like an external provisioner, with the same annotations and events, and leaves binding to the binder.
`kubeclient/contracts/local_path_volumes.py` describes its communication with the nodes.
"""

from collections.abc import Callable, Mapping

from apimachinery import Obj
from controller_manager.storage_protection import protect
from controller_manager.views import Node
from controller_manager.volumes.binding import ENDED, claim_reference, volume_reference
from kubeclient.contracts import local_path_volumes, volumes
from kubeclient.contracts.local_path_volumes import DISCARD, GONE, MAKE, PREFIX, PROVISIONER, REMOVE
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Create, Delete, Event, OutcomeEvents, Patch, Plan, merge_status
from kubeclient.rest import MERGE
from kubeclient.runner import Controller

NODES = "/api/v1/nodes"
HOSTNAME = "kubernetes.io/hostname"
#: Upstream's finalizer: a volume with policy Delete stays until its data are deleted, whoever deletes the volume.
FINALIZER = "external-provisioner.volume.kubernetes.io/finalizer"
MODES = {"ReadWriteOnce", "ReadWriteOncePod"}


class LocalPathProvisioner(Controller):
    """Provisions and deletes PVs backed by node directories. Queue keys are PV names."""

    name = "node-folder-provisioner-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._claims = informers.of(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self._volumes = informers.of(volumes.VOLUMES, volumes.PersistentVolume)
        self._classes = informers.of(volumes.CLASSES, volumes.StorageClass)
        self._nodes = informers.of(NODES, Node)
        self._claims.add_index("volume to be made", _to_be_made)
        self._volumes.add_index("node with folder", lambda volume: [node_of_volume(volume)])
        self._nodes.add_index("folder", lambda node: list(local_path_volumes.notes(node.metadata.annotations)))

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._claims.add_key_handler(enqueue, _to_be_made)
        self._classes.add_key_handler(enqueue, lambda _: _to_be_made(*self._claims.values()))
        self._claims.add_key_handler(enqueue, lambda claim: [claim.spec.volumeName] if claim.is_bound else [])
        self._volumes.add_key_handler(enqueue, lambda volume: [volume.metadata.name] if is_ours(volume) else [])

        def on_node(old: Node | None, new: Node | None) -> None:
            before, after = _notes(old), _notes(new)
            for name in before.keys() | after.keys():
                if before.get(name) != after.get(name) or (old and new and old.is_silent != new.is_silent):
                    enqueue(name)
            if old is None and new is not None:  # a node that rejoins may have pending volume operations
                for volume in self._volumes.indexed("node with folder", new.metadata.name):
                    enqueue(volume.metadata.name)

        self._nodes.add_handler(on_node)

    def reconcile(self, key: str, now: float) -> Plan:
        notes = {node.metadata.name: _notes(node)[key] for node in self._nodes.indexed("folder", key)}
        volume = self._volumes.get(key)
        if volume is not None:
            if not is_ours(volume):
                return NOTHING
            home = node_of_volume(volume)
            return Plan([_tidy(key, notes, home), *self._keep(volume, home, notes.get(home, ""))])
        claim = next(iter(self._claims.indexed("volume to be made", key)), None)
        if claim is None or claim.spec.volumeName or claim.metadata.deletionTimestamp is not None:
            return Plan([_tidy(key, notes, "")])
        home = claim.metadata.annotations.get(volumes.SELECTED_NODE, "")
        return Plan([_tidy(key, notes, home), *self._make(claim, home, notes.get(home, ""))])

    def _make(self, claim: volumes.PersistentVolumeClaim, home: str, note: str) -> list[list[Action]]:
        """Returns the next provisioning step for a PVC. `node_name` is "" until the scheduler has selected a node."""
        storage_class = self._classes.get(claim.class_name)
        if storage_class is None or storage_class.provisioner != PROVISIONER:
            return []
        if not home and storage_class.waits_for_consumer:
            return []
        if reason := _rejection_reason(claim, storage_class):
            return [[_failure(claim, reason)]]
        node = self._nodes.get(home)
        if node is None:
            return _choose_again(claim, f'node "{home}" not found')
        if node.metadata.labels.get(HOSTNAME) != home:
            # A node sets this label itself. If it were trusted, a node could make another one give access to its files.
            return _choose_again(claim, f'node "{home}" does not have its name in the label {HOSTNAME}')
        if node.is_silent:  # a node that is only NotReady still creates directories
            return _choose_again(claim, f'node "{home}" is unreachable')
        if reason := local_path_volumes.failure(note):
            return _choose_again(claim, f'node "{home}": {reason}')
        if path := local_path_volumes.place(note):
            return [[_creation(claim, storage_class, home, path)]]
        if note == MAKE:
            return []
        text = f'External provisioner is provisioning volume for claim "{claim.metadata.key}"'
        return [[Event(claim_reference(claim), "Normal", "Provisioning", text), order(home, volume_name(claim), MAKE)]]

    def _keep(self, volume: volumes.PersistentVolume, home: str, note: str) -> list[list[Action]]:
        """Returns the next step for an existing PV: expansion, or deletion of its data.

        The reclaim policy may change.
        """
        name, protects = volume.metadata.name, volume.spec.persistentVolumeReclaimPolicy == "Delete"
        ended = volume.status.phase in ENDED
        deleted = volume.metadata.deletionTimestamp is not None and volume.status.phase != "Bound"
        if not protects or not (ended or deleted):
            settled: list[Action] = [order(home, name, None)] if local_path_volumes.place(note) else []
            return [[*settled, *protect(volume.metadata, volume.path, FINALIZER, protects)], *self._grow(volume)]
        if note == GONE:
            return [protect(volume.metadata, volume.path, FINALIZER, False), [Delete(volume.path, volume.metadata.uid)]]
        if self._nodes.get(home) is None:
            if deleted:  # deleted by somebody who knows that the node is gone
                return [protect(volume.metadata, volume.path, FINALIZER, False)]
            text = f'node "{home}" not found; the directory is removed when it returns, or delete the PV manually'
            return [[Event(volume_reference(volume), "Warning", "VolumeFailedDelete", text)]]
        return [] if note == REMOVE else [[order(home, name, REMOVE)]]

    def _grow(self, volume: volumes.PersistentVolume) -> list[list[Action]]:
        """Writes the PVC's requested size to the PV and the PVC. A directory has no size to change."""
        claim = self._claims.get(volume.spec.claimRef.key) if volume.spec.claimRef is not None else None
        if claim is None or claim.status.phase != "Bound" or claim.spec.volumeName != volume.metadata.name:
            return []
        size = claim.spec.resources.requests.get("storage", "0")
        writes: list[list[Action]] = []
        if volumes.storage(volume.spec.capacity) < volumes.storage({"storage": size}):
            writes.append([Patch(volume.path, {"spec": {"capacity": {"storage": size}}}, MERGE)])
        if volumes.storage(claim.status.capacity) < volumes.storage({"storage": size}):
            event = Event(claim_reference(claim), "Normal", "VolumeResizeSuccessful", "Resize volume succeeded")
            writes.append([merge_status(claim.path, {"capacity": {"storage": size}}), event])
        return writes


def volume_name(claim: volumes.PersistentVolumeClaim) -> str:
    """Returns the conventional name of a dynamically provisioned PV, `pvc-UID`."""
    return f"pvc-{claim.metadata.uid}"


def is_ours(volume: volumes.PersistentVolume) -> bool:
    return volume.metadata.annotations.get(volumes.PROVISIONED_BY) == PROVISIONER


def node_of_volume(volume: volumes.PersistentVolume) -> str:
    """Returns the node that holds the PV's directory, or "" if another provisioner created the PV."""
    affinity = volume.spec.nodeAffinity
    if not is_ours(volume) or affinity is None or affinity.required is None:
        return ""
    terms = affinity.required.nodeSelectorTerms
    values = [r.values for term in terms for r in term.matchExpressions if r.key == HOSTNAME]
    return values[0][0] if values and values[0] else ""


def order(node: str, volume: str, what: str | None) -> Patch:
    """Returns a patch of the Node annotation that requests a volume operation; None clears it.

    It uses the status subresource, through which the node's spec cannot be changed.
    """
    return Patch(f"{NODES}/{node}/status", {"metadata": {"annotations": {PREFIX + volume: what}}}, MERGE)


def _notes(node: Node | None) -> Mapping[str, str]:
    return local_path_volumes.notes(node.metadata.annotations) if node is not None else {}


def _to_be_made(*claims: volumes.PersistentVolumeClaim) -> list[str]:
    """Returns the PV names for the PVCs assigned to this provisioner."""
    return [volume_name(one) for one in claims if one.metadata.annotations.get(volumes.PROVISIONER) == PROVISIONER]


def _tidy(volume: str, notes: Mapping[str, str], home: str) -> list[Action]:
    """Cancels the requests on nodes that are no longer selected, and removes their obsolete responses."""
    stale = {node: note for node, note in notes.items() if node != home and note not in (REMOVE, DISCARD)}
    return [order(node, volume, None if note == GONE else DISCARD) for node, note in stale.items()]


def _rejection_reason(claim: volumes.PersistentVolumeClaim, storage_class: volumes.StorageClass) -> str:
    """Why such a volume is impossible on every node; "" if it is possible."""
    spec = claim.spec
    if not storage_class.waits_for_consumer:
        return "the StorageClass needs volumeBindingMode: WaitForFirstConsumer, as the node has to be known"
    if storage_class.parameters:
        return f"StorageClass parameters are not supported: {', '.join(sorted(storage_class.parameters))}"
    if storage_class.mountOptions:
        return "StorageClass mountOptions are not supported: the volume is a directory"
    if spec.volumeMode != "Filesystem":
        return f"volumeMode {spec.volumeMode} is not supported: the volume is a directory"
    if other := sorted(set(spec.accessModes) - MODES):
        return f"access mode {other[0]} is not supported: the volume is on one node; use ReadWriteOnce"
    if spec.selector is not None:
        return "claim Selector is not supported"
    if spec.dataSource is not None or spec.dataSourceRef is not None:
        return "dataSource is not supported"
    return ""


def _failure(claim: volumes.PersistentVolumeClaim, reason: str) -> Event:
    text = f'failed to provision volume with StorageClass "{claim.class_name}": {reason}'
    return Event(claim_reference(claim), "Warning", "ProvisioningFailed", text)


def _choose_again(claim: volumes.PersistentVolumeClaim, reason: str) -> list[list[Action]]:
    """Lets the scheduler choose again: another node, or later the same one."""
    body = {"metadata": {"uid": claim.metadata.uid, "annotations": {volumes.SELECTED_NODE: None}}}
    return [[_failure(claim, reason), Patch(claim.path, body, MERGE)]]


def _creation(
    claim: volumes.PersistentVolumeClaim, storage_class: volumes.StorageClass, home: str, path: str
) -> Create:
    name, policy = volume_name(claim), storage_class.reclaimPolicy
    here = {"key": HOSTNAME, "operator": "In", "values": [home]}
    meta: Obj = {"name": name, "annotations": {volumes.PROVISIONED_BY: PROVISIONER}}
    if policy == "Delete":
        meta["finalizers"] = [FINALIZER]
    spec = {
        "capacity": {"storage": claim.spec.resources.requests.get("storage", "0")},
        "accessModes": claim.spec.accessModes,
        "claimRef": claim_reference(claim),
        "persistentVolumeReclaimPolicy": policy,
        "storageClassName": storage_class.metadata.name,
        "volumeMode": claim.spec.volumeMode,
        "local": {"path": path},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
    }
    done = ("ProvisioningSucceeded", f"Successfully provisioned volume {name}")
    body = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": meta, "spec": spec}
    return Create(volumes.VOLUMES, body, exists_is_fine=True, announce=OutcomeEvents(claim_reference(claim), done))
