"""The provisioner of the StorageClasses `standard` and `sized`: a volume is a directory, or an image in the pool, on
the node of its first pod. Upstream leaves provisioners to others.

It behaves like an external provisioner, with the same annotations and events, and leaves binding to the binder.
`contracts/local_path_volumes.py` and `contracts/sized_volumes.py` describe its communication with the nodes.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace

from apimachinery import Obj, timestamps
from contracts import local_path_volumes, sized_volumes, stored_volumes, volumes
from contracts.local_path_volumes import (
    COPY_REQUEST,
    DISCARD,
    DROP,
    GONE,
    MAKE,
    REMOVE,
)
from contracts.sized_volumes import DRIVER, HOW_TO_GET_ROOM, CreateVolume, ExpandVolume, PoolReport
from contracts.volume_records import PARAMETERS, REPLICA, Copy, Hold, VolumeRecord, parse_reports
from contracts.volumes import HOSTNAME_LABEL, OWN_PROVISIONERS
from controller_manager.addons.node_requests import NODES, request_node_volume_operation
from controller_manager.addons.sized_volumes import data_sources
from controller_manager.addons.sized_volumes.request_limits import RequestLimits
from controller_manager.storage_protection import set_finalizer
from controller_manager.views import Node
from controller_manager.volumes.binding import RELEASED_PHASES, claim_reference, volume_reference
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import (
    EMPTY_PLAN,
    Action,
    Create,
    Delete,
    Event,
    OutcomeEvents,
    Patch,
    Plan,
    merge_status,
)
from kubeclient.rest import MERGE_PATCH

#: Upstream's finalizer: a volume with policy Delete stays until its data are deleted, whoever deletes the volume.
FINALIZER = "external-provisioner.volume.kubernetes.io/finalizer"
SUPPORTED_ACCESS_MODES = {"ReadWriteOnce", "ReadWriteOncePod"}
#: After a restore, the age up to which a PVC waits for the nodes' lists of volumes. A downgraded kubelet writes none.
LIST_WAIT_SECONDS = 300.0
#: How often a PVC that may have earlier data is checked again.
RECHECK_SECONDS = 15.0
#: The same for an expansion that waits for a transfer, or for its turn.
EXPANSION_RECHECK_SECONDS = 5.0


class LocalPathProvisioner(Controller):
    """Provisions and deletes PVs backed by node directories. Queue keys are PV names."""

    name = "node-folder-provisioner-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._informers = informers
        self._limits = RequestLimits()
        self._claims = informers.informer_for(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self._volumes = informers.informer_for(volumes.VOLUMES, volumes.PersistentVolume)
        self._classes = informers.informer_for(volumes.CLASSES, volumes.StorageClass)
        self._nodes = informers.informer_for(NODES, Node)
        self._claims.add_index("volume to be made", _volumes_to_provision)
        self._volumes.add_index("local volume node", lambda volume: [volume.node])
        self._nodes.add_index(
            "local volume", lambda node: list(local_path_volumes.parse_annotations(node.metadata.annotations))
        )
        self._nodes.add_index("stored claim", _stored_claims)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._claims.add_key_handler(enqueue, _volumes_to_provision)
        self._classes.add_key_handler(enqueue, lambda _: _volumes_to_provision(*self._claims.values()))
        self._claims.add_key_handler(enqueue, lambda claim: [claim.spec.volumeName] if claim.is_bound else [])
        self._volumes.add_key_handler(
            enqueue, lambda volume: [volume.metadata.name] if is_local_path_volume(volume) else []
        )

        def on_node(old: Node | None, new: Node | None) -> None:
            before = _volume_states(old)
            after = _volume_states(new)
            for name in before.keys() | after.keys():
                if before.get(name) != after.get(name) or (old and new and old.is_unreachable != new.is_unreachable):
                    enqueue(name)
            if old is None and new is not None:  # a node that rejoins may have pending volume operations
                for volume in self._volumes.by_index("local volume node", new.metadata.name):
                    enqueue(volume.metadata.name)

        self._nodes.add_handler(on_node)

    def reconcile(self, key: str, now: float) -> Plan:
        states = {node.metadata.name: _volume_states(node)[key] for node in self._nodes.by_index("local volume", key)}
        self._limits.observe(key, states.values())
        volume = self._volumes.get(key)
        if volume is not None:
            if not is_local_path_volume(volume):
                return EMPTY_PLAN
            node_name = volume.node
            state, is_expanding = states.get(node_name, ""), volume.is_sized and self._claim_to_expand(volume)
            if not is_expanding:
                self._limits.forget_failures(key)
            return Plan(
                [_clean_up_other_nodes(key, states, node_name), *self._sync_volume(volume, node_name, state, now)],
                EXPANSION_RECHECK_SECONDS if is_expanding else None,
            )
        claim = next(iter(self._claims.by_index("volume to be made", key)), None)
        if claim is None or claim.spec.volumeName or claim.metadata.deletionTimestamp is not None:
            self._limits.forget_failures(key)
            return Plan([_clean_up_other_nodes(key, states, "")])
        node_name = claim.metadata.annotations.get(volumes.SELECTED_NODE, "")
        storage_class = volumes.find_class(self._classes, claim.class_name)
        if storage_class is None or storage_class.provisioner not in OWN_PROVISIONERS:
            return Plan([_clean_up_other_nodes(key, states, node_name)])
        is_copy = storage_class.provisioner == DRIVER and claim.data_source is not None
        if not is_copy and claim.metadata.annotations.get(volumes.PROVISIONER) not in OWN_PROVISIONERS:
            return Plan([_clean_up_other_nodes(key, states, "")])
        if reason := self._reason_to_wait(claim, None if is_copy else node_name, now):
            return Plan([[_failure_event(claim, reason)]], RECHECK_SECONDS)
        if is_copy:
            return self._provision_copy(claim, storage_class, states, now)
        return Plan(
            [
                _clean_up_other_nodes(key, states, node_name),
                *self._provision(claim, storage_class, node_name, states.get(node_name, ""), now),
            ],
            _recheck_seconds(claim, now) if storage_class.provisioner == DRIVER and node_name else None,
        )

    def _reason_to_wait(self, claim: volumes.PersistentVolumeClaim, node_name: str | None, now: float) -> str:
        """Returns why a new, empty volume might hide this PVC's data, or "". `node_name` is None for a copy."""
        meta = claim.metadata
        if meta.annotations.get(stored_volumes.START_EMPTY) == "true":
            return ""
        digest = stored_volumes.claim_digest(meta.key)
        for holder in (node.metadata for node in self._nodes.by_index("stored claim", digest)):
            for name, last_user in stored_volumes.decode(holder.annotations).items():
                if last_user != digest or (name == volume_name(claim) and node_name in (holder.name, None)):
                    continue
                volume = self._volumes.get(name)
                if volume is None:
                    choice = stored_volumes.how_to_choose(meta.key, holder.name, name)
                    return f"an earlier volume of this PVC has no PersistentVolume; {choice}"
                reference = volume.spec.claimRef
                if reference is not None and reference.refers_to(claim):
                    return f"PersistentVolume {name} is reserved for this PVC, and is bound if its size and modes fit"
        for node in self._nodes.by_index("stored claim", stored_volumes.UNKNOWN):
            if not node.is_unreachable and now < timestamps.parse(meta.creationTimestamp or "") + LIST_WAIT_SECONDS:
                return f'waiting for node "{node.metadata.name}" to list its volumes after the restore'
        return ""

    def _provision(
        self,
        claim: volumes.PersistentVolumeClaim,
        storage_class: volumes.StorageClass,
        node_name: str,
        state: str,
        now: float,
    ) -> list[list[Action]]:
        """Returns the next provisioning step for a PVC. `node_name` is "" until the scheduler has selected a node."""
        if not node_name and storage_class.waits_for_consumer:
            return []
        if reason := _rejection_reason(claim, storage_class):
            return [[_failure_event(claim, reason)]]
        node = self._nodes.get(node_name)
        if node is None:
            return _reschedule(claim, f'node "{node_name}" not found')
        if node.metadata.labels.get(HOSTNAME_LABEL) != node_name:
            # A node sets this label itself. If it were trusted, a node could make another one give access to its files.
            return _reschedule(claim, f'node "{node_name}" does not have its name in the label {HOSTNAME_LABEL}')
        if node.is_unreachable:  # a node that is only NotReady still creates directories
            return _reschedule(claim, f'node "{node_name}" is unreachable')
        if reason := local_path_volumes.parse_failure(state):
            return _reschedule(claim, f'node "{node_name}": {reason}')
        if path := local_path_volumes.parse_path(state):
            return [[_create_volume(claim, storage_class, node_name, path)]]
        if storage_class.provisioner != DRIVER:
            return [] if state == MAKE else [_request_creation(claim, node_name, MAKE)]
        request = CreateVolume(claim.sized_capacity)
        # A volume populator provides the data of any other source.
        if claim.spec.dataSource or claim.spec.dataSourceRef or sized_volumes.parse_request(state) == request:
            return []
        return [self._request_sized(claim, volume_name(claim), node_name, request, now)]

    def _provision_copy(
        self,
        claim: volumes.PersistentVolumeClaim,
        storage_class: volumes.StorageClass,
        states: Mapping[str, str],
        now: float,
    ) -> Plan:
        """Creates a `sized` volume on the node of its source. It waits for no pod, whose node would be arbitrary."""
        if reason := _rejection_reason(claim, storage_class):
            return Plan([[_failure_event(claim, reason)]])
        try:
            source = data_sources.resolve(claim, self._informers)
        except data_sources.NotReadyError as error:
            return Plan([[_failure_event(claim, str(error))]], _recheck_seconds(claim, now))
        name, node, state = volume_name(claim), self._nodes.get(source.node), states.get(source.node, "")
        if node is None or node.is_unreachable:
            reason = f'node "{source.node}", which has its source, is unreachable'
            return Plan([[_failure_event(claim, reason)]], RECHECK_SECONDS)
        if reason := local_path_volumes.parse_failure(state):
            event = _failure_event(claim, f'node "{source.node}": {reason}')
            return Plan([self._retry_later(name, source.node, event, now)], RECHECK_SECONDS)
        if path := local_path_volumes.parse_path(state):
            return Plan([[_create_volume(claim, storage_class, source.node, path)]])
        cleanup = _clean_up_other_nodes(name, states, source.node)
        if sized_volumes.parse_request(state) == source.request:
            return Plan([cleanup])
        pool = PoolReport.parse(node.metadata.annotations)
        is_there = name in stored_volumes.decode(node.metadata.annotations)  # but the response was lost
        if pool is not None and claim.sized_capacity > pool.largest_volume and not is_there:
            reason = f'the pool of node "{source.node}", which has its source, is too full; {HOW_TO_GET_ROOM}'
            return Plan([[_failure_event(claim, reason)]], RECHECK_SECONDS)
        return Plan(
            [cleanup, self._request_sized(claim, name, source.node, source.request, now)], _recheck_seconds(claim, now)
        )

    def _request_sized(
        self,
        claim: volumes.PersistentVolumeClaim,
        name: str,
        node_name: str,
        request: CreateVolume | ExpandVolume,
        now: float,
    ) -> list[Action]:
        """Returns nothing while the request has to wait, for which the caller must requeue."""
        if self._limits.is_backing_off(name, now):
            return []
        if volumes.storage_bytes(claim.status.allocatedResources) < request.capacity:
            reason = "ProvisioningFailed" if isinstance(request, CreateVolume) else "VolumeResizeFailed"
            return [_allocate(claim, request.capacity, reason)]
        if not self._limits.admit(name, node_name, claim.metadata.namespace):
            return []
        if isinstance(request, CreateVolume):
            return _request_creation(claim, node_name, sized_volumes.encode(request))
        return [request_node_volume_operation(node_name, name, sized_volumes.encode(request))]

    def _retry_later(self, name: str, node_name: str, event: Event, now: float) -> list[Action]:
        """Reports a failure that no other node could avoid, and removes that response."""
        self._limits.record_failure(name, now)
        return [event, request_node_volume_operation(node_name, name, None)]

    def _sync_volume(
        self, volume: volumes.PersistentVolume, node_name: str, state: str, now: float
    ) -> list[list[Action]]:
        """Returns the next step for an existing PV: expansion, or deletion of its data.

        The reclaim policy may change.
        """
        name = volume.metadata.name
        deletes_data = volume.spec.persistentVolumeReclaimPolicy == "Delete"
        is_released = volume.status.phase in RELEASED_PHASES
        deleted = volume.metadata.deletionTimestamp is not None and volume.status.phase != "Bound"
        if not deletes_data or not (is_released or deleted):
            # A removal is withdrawn if the volume was set to Retain, or bound again, before its node carried it out.
            is_obsolete = state in (REMOVE, GONE) or local_path_volumes.parse_path(state)
            cleanup: list[Action] = [request_node_volume_operation(node_name, name, None)] if is_obsolete else []
            return [
                [*cleanup, *set_finalizer(volume.metadata, volume.path, FINALIZER, deletes_data)],
                *(self._expand_sized(volume, state, now) if volume.is_sized and not is_obsolete else ()),
                *(() if volume.is_sized else self._expand(volume)),
            ]
        record = VolumeRecord.parse(volume.metadata.annotations)
        if not deleted and (record.transfer or record.copy_hold not in (Hold.NONE, Hold.EMPTY)):
            return []  # it is not known yet which node has the data
        if state == GONE:
            return [
                self._drop_copies(name, node_name, record),
                set_finalizer(volume.metadata, volume.path, FINALIZER, False),
                [Delete(volume.path, volume.metadata.uid)],
            ]
        if self._nodes.get(node_name) is None:
            if deleted:  # deleted by somebody who knows that the node is gone
                return [
                    self._drop_copies(name, node_name, record),
                    set_finalizer(volume.metadata, volume.path, FINALIZER, False),
                ]
            message = (
                f'node "{node_name}" not found; the directory is removed when it returns, or delete the PV manually'
            )
            return [[Event(volume_reference(volume), "Warning", "VolumeFailedDelete", message)]]
        return [] if state == REMOVE else [[request_node_volume_operation(node_name, name, REMOVE)]]

    def _drop_copies(self, name: str, node_name: str, record: VolumeRecord) -> list[Action]:
        """Has the other nodes move their replicas of a deleted volume to the trash.

        The requests name the copies, since a node may get a new one first if the volume is restored.
        """
        copies: dict[str, tuple[str, ...]] = {}
        for holder, node in self._nodes.items():
            if (report := parse_reports(node.metadata.annotations).get(name)) and report.copies:
                copies[holder] = report.copies
        if replica := record.replica:  # its node may not have reported it yet
            recorded = Copy(REPLICA, record.generation, round(replica.time * 1000))
            copies[replica.node] = (*copies.get(replica.node, ()), str(recorded))
        return [
            request_node_volume_operation(holder, name, " ".join([DROP, *sorted(set(names))]))
            for holder, names in copies.items()
            if holder != node_name
        ]

    def _expand(self, volume: volumes.PersistentVolume) -> list[list[Action]]:
        """Writes the PVC's requested size to the PV and the PVC. A directory has no size to change."""
        claim = self._claim_to_expand(volume)
        return _record_size(volume, claim, claim.spec.resources.requests.get("storage", "0")) if claim else []

    def _expand_sized(self, volume: volumes.PersistentVolume, state: str, now: float) -> list[list[Action]]:
        """Has the node expand the volume first, so that the PV never has a size that its pool has refused."""
        name, claim = volume.metadata.name, self._claim_to_expand(volume)
        reason = local_path_volumes.parse_failure(state)
        clear: list[Action] = [request_node_volume_operation(volume.node, name, None)]
        if claim is None:
            is_abandoned = volume.status.phase in RELEASED_PHASES and sized_volumes.parse_request(state)
            return [clear] if is_abandoned or reason or sized_volumes.parse_expanded(state) else []
        # A request can be lowered while the node carries out the earlier one.
        allocated = volumes.storage_bytes(claim.status.allocatedResources)
        capacity = max(claim.sized_capacity, sized_volumes.capacity_for(allocated))
        # It can also be raised. What the node has done is recorded first, since the next expansion may fail.
        reached = max(volume.sized_capacity, min(capacity, sized_volumes.parse_expanded(state)))
        if capacity <= reached or reached > volume.sized_capacity:
            return _record_size(volume, claim, sized_volumes.format_size(reached))
        if reason:
            event = Event(claim_reference(claim), "Warning", "VolumeResizeFailed", f'node "{volume.node}": {reason}')
            release = _allocate(claim, volume.sized_capacity, event.reason)
            return [[release], self._retry_later(name, volume.node, event, now)]
        record = VolumeRecord.parse(volume.metadata.annotations)
        # A migration has reserved the present size on its destination.
        if record.copy_hold or record.transfer or (state and not sized_volumes.parse_expanded(state)):
            return []
        request = ExpandVolume(min(capacity, sized_volumes.MAX_BYTES))
        return [self._request_sized(claim, name, volume.node, request, now)]

    def _claim_to_expand(self, volume: volumes.PersistentVolume) -> volumes.PersistentVolumeClaim | None:
        """Returns the volume's PVC if that requests more than either of them has."""
        claim = self._claims.get(volume.spec.claimRef.key) if volume.spec.claimRef is not None else None
        if claim is None or claim.status.phase != "Bound" or claim.spec.volumeName != volume.metadata.name:
            return None
        present = min(map(volumes.storage_bytes, (volume.spec.capacity, claim.status.capacity)))
        return claim if present < volumes.storage_bytes(claim.spec.resources.requests) else None


def _record_size(
    volume: volumes.PersistentVolume, claim: volumes.PersistentVolumeClaim, size: str | float
) -> list[list[Action]]:
    writes: list[list[Action]] = []
    if volumes.storage_bytes(volume.spec.capacity) < volumes.storage_bytes({"storage": size}):
        writes.append([Patch(volume.path, {"spec": {"capacity": {"storage": size}}}, MERGE_PATCH)])
    if volumes.storage_bytes(claim.status.capacity) < volumes.storage_bytes({"storage": size}):
        event = Event(claim_reference(claim), "Normal", "VolumeResizeSuccessful", "Resize volume succeeded")
        writes.append([merge_status(claim.path, {"capacity": {"storage": size}}), event])
    return writes


def _allocate(claim: volumes.PersistentVolumeClaim, capacity: int, failure_reason: str) -> Patch:
    """Returns the write that makes ResourceQuotas count a `sized` volume's real capacity. They may deny it."""
    size = sized_volumes.format_size(capacity)
    patch = merge_status(claim.path, {"allocatedResources": {"storage": size}}, claim.metadata.resourceVersion)
    failed = failure_reason, f"its volume would have {size}: {{error}}"
    return replace(patch, events=OutcomeEvents(claim_reference(claim), failed=failed))


def _recheck_seconds(claim: volumes.PersistentVolumeClaim, now: float) -> float:
    """Returns when to look at a waiting `sized` PVC again: soon while it is new, since a short wait is usual."""
    return min(RECHECK_SECONDS, 1 + max(0, now - timestamps.parse_or(claim.metadata.creationTimestamp, now)) / 4)


def _request_creation(claim: volumes.PersistentVolumeClaim, node_name: str, request: str) -> list[Action]:
    message = f'External provisioner is provisioning volume for claim "{claim.metadata.key}"'
    event = Event(claim_reference(claim), "Normal", "Provisioning", message)
    return [event, request_node_volume_operation(node_name, volume_name(claim), request)]


def volume_name(claim: volumes.PersistentVolumeClaim) -> str:
    """Returns the conventional name of a dynamically provisioned PV, `pvc-UID`."""
    return f"pvc-{claim.metadata.uid}"


def is_local_path_volume(volume: volumes.PersistentVolume) -> bool:
    return volume.metadata.annotations.get(volumes.PROVISIONED_BY) in OWN_PROVISIONERS


def _stored_claims(node: Node) -> list[str]:
    if node.metadata.annotations.get(stored_volumes.ANNOTATION) == stored_volumes.UNKNOWN:
        return [stored_volumes.UNKNOWN]
    return list(set(stored_volumes.decode(node.metadata.annotations).values()))


def _volume_states(node: Node | None) -> Mapping[str, str]:
    return local_path_volumes.parse_annotations(node.metadata.annotations) if node is not None else {}


def _volumes_to_provision(*claims: volumes.PersistentVolumeClaim) -> list[str]:
    """Returns the PV names for the PVCs that are assigned to this provisioner, or may be copies that it is to make."""
    return [
        volume_name(claim)
        for claim in claims
        if claim.metadata.annotations.get(volumes.PROVISIONER) in OWN_PROVISIONERS or claim.data_source
    ]


def _clean_up_other_nodes(volume: str, states: Mapping[str, str], node_name: str) -> list[Action]:
    """Cancels the requests on nodes that are no longer selected, and removes their obsolete responses."""
    stale = {node: state for node, state in states.items() if node != node_name and state not in (REMOVE, DISCARD)}
    return [
        request_node_volume_operation(node, volume, None if state == GONE else DISCARD)
        for node, state in stale.items()
        if not COPY_REQUEST.fullmatch(state)
    ]


def _rejection_reason(claim: volumes.PersistentVolumeClaim, storage_class: volumes.StorageClass) -> str:
    """Why such a volume is impossible on every node; "" if it is possible."""
    spec, is_sized = claim.spec, storage_class.provisioner == DRIVER
    nature = "the volume is an XFS filesystem" if is_sized else "the volume is a directory"
    if not storage_class.waits_for_consumer:
        return "the StorageClass needs volumeBindingMode: WaitForFirstConsumer, as the node has to be known"
    if unknown := sorted(storage_class.parameters.keys() - PARAMETERS):
        return f"StorageClass parameters are not supported: {', '.join(unknown)}"
    if storage_class.mountOptions:
        return f"StorageClass mountOptions are not supported: {nature}"
    if spec.volumeMode != "Filesystem":
        return f"volumeMode {spec.volumeMode} is not supported: {nature}"
    if unsupported := sorted(set(spec.accessModes) - SUPPORTED_ACCESS_MODES):
        return f"access mode {unsupported[0]} is not supported: the volume is on one node; use ReadWriteOnce"
    if spec.selector is not None:
        return "claim Selector is not supported"
    if not is_sized and (spec.dataSource is not None or spec.dataSourceRef is not None):
        return "dataSource is not supported; the StorageClass `sized` has snapshots and clones"
    if is_sized and claim.sized_capacity >= sized_volumes.MAX_BYTES:
        return "no pool is that large"
    return ""


def _failure_event(claim: volumes.PersistentVolumeClaim, reason: str) -> Event:
    message = f'failed to provision volume with StorageClass "{claim.class_name}": {reason}'
    return Event(claim_reference(claim), "Warning", "ProvisioningFailed", message)


def _reschedule(claim: volumes.PersistentVolumeClaim, reason: str) -> list[list[Action]]:
    """Lets the scheduler choose again: another node, or later the same one."""
    body = {"metadata": {"uid": claim.metadata.uid, "annotations": {volumes.SELECTED_NODE: None}}}
    return [[_failure_event(claim, reason), Patch(claim.path, body, MERGE_PATCH)]]


def _create_volume(
    claim: volumes.PersistentVolumeClaim, storage_class: volumes.StorageClass, node_name: str, path: str
) -> Create:
    name = volume_name(claim)
    policy = storage_class.reclaimPolicy
    meta: Obj = {"name": name, "annotations": {volumes.PROVISIONED_BY: storage_class.provisioner}}
    if policy == "Delete":
        meta["finalizers"] = [FINALIZER]
    spec = {
        "capacity": {"storage": claim.spec.resources.requests.get("storage", "0")},
        "accessModes": claim.spec.accessModes,
        "claimRef": claim_reference(claim),
        "persistentVolumeReclaimPolicy": policy,
        "storageClassName": storage_class.metadata.name,
        "volumeMode": claim.spec.volumeMode,
        "nodeAffinity": local_path_volumes.node_affinity_for(node_name),
    }
    if storage_class.provisioner == DRIVER:
        spec |= sized_volumes.volume_source(name)
        spec["capacity"] = {"storage": sized_volumes.format_size(claim.sized_capacity)}
    else:
        spec["local"] = {"path": path}
    on_success = ("ProvisioningSucceeded", f"Successfully provisioned volume {name}")
    body = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": meta, "spec": spec}
    return Create(volumes.VOLUMES, body, ignore_exists=True, events=OutcomeEvents(claim_reference(claim), on_success))
