"""Keeps the records of `standard` volumes current, and creates ClusterBackups and VolumeTransfers when they are due.

Upstream has no such controller.
"""

import asyncio
import hashlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from apimachinery import Obj, timestamps
from component_base.tasks import wait_for_first
from contracts import storage_operations as api
from contracts import volume_drain, volume_groups, volume_records, volumes
from contracts.incarnation import SUSPENDED_KEY
from contracts.local_path_volumes import node_affinity_for
from contracts.pod_network import SETTINGS
from contracts.storage_operations import ClusterBackup, Operation, Phase, VolumeTransfer, oldest_first
from contracts.volume_records import JsonStruct, VolumeRecord
from contracts.volumes import PersistentVolume
from controller_manager.addons.local_path.provisioner import is_local_path_volume
from controller_manager.addons.node_requests import NODES
from controller_manager.addons.storage_operations import backups, copies, replication
from controller_manager.addons.storage_operations.copies import StorageNode
from controller_manager.addons.storage_operations.replication import ReplicationPolicy
from controller_manager.cronjob.schedule import CronJob
from controller_manager.statefulset.identity import StatefulSet
from controller_manager.storage_protection import pvc_keys
from controller_manager.views import CRDS, ConfigMap, Deployment, MetadataOnlyObject, Node, Pod
from controller_manager.volumes.binding import claim_reference
from kubeclient.controller_runner import Controller
from kubeclient.informer import Informer, InformerFactory, wait_synced
from kubeclient.reconcile_plan import Action, Create, Delete, Event, Patch, Plan, min_delay
from kubeclient.rest import JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH

#: The key for the schedule and the nodes. The other keys are namespaces.
CLUSTER = "/"
#: One tenant must not take all of the control plane's transfers.
MAX_REPLICATIONS_PER_NAMESPACE = 2
#: The cache of transfers may lag behind that of volumes.
ORPHANED_LOCK_SECONDS = 60.0
#: Timers do not follow a step of the clock, or the time for which a host has slept.
CLOCK_POLL_SECONDS = 300.0
TRANSFER_TTL_SECONDS = 7 * 86_400.0
_WORKLOAD_VIEWS = {"deployments": Deployment, "statefulsets": StatefulSet, "cronjobs": CronJob}


class StorageOperationsController(Controller):
    name = "storage-operations-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._informers = informers
        self._claims = informers.informer_for(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        self._volumes = informers.informer_for(volumes.VOLUMES, PersistentVolume)
        self._classes = informers.informer_for(volumes.CLASSES, volumes.StorageClass)
        self._node_informer = informers.informer_for(NODES, Node)
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        self._settings = informers.informer_for("/api/v1/namespaces/kube-system/configmaps", ConfigMap, SETTINGS)
        self._crd = informers.informer_for(CRDS, MetadataOnlyObject, f"volumetransfers.{api.GROUP}")
        self._workloads: list[Informer[Any]] = [
            informers.informer_for(f"{prefix}/{resource}", _WORKLOAD_VIEWS[resource])
            for resource, prefix in volume_groups.WORKLOADS.items()
        ]
        self._pods.add_index("claim", pvc_keys)
        self._pods.add_index("drained namespace", _namespace_if_drained)
        self._volumes.add_index("standard namespace", _namespace_of)
        self._nodes: dict[str, StorageNode] = {}
        #: By collection; empty until the CRDs are served.
        self._operations: dict[str, Informer[Any]] = {}
        #: By volume: a lock whose transfer has ended, and since when that is so.
        self._orphaned_locks: dict[str, tuple[str, float]] = {}
        self._has_crds = asyncio.Event()
        self._enqueue: Callable[[str], None] = lambda key: None

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._enqueue = enqueue
        self._volumes.add_key_handler(enqueue, _namespace_of)
        self._claims.add_key_handler(enqueue, lambda claim: [claim.metadata.namespace])
        self._pods.add_key_handler(enqueue, lambda pod: [pod.metadata.namespace] if pvc_keys(pod) else [])
        for informer in self._workloads:
            informer.add_key_handler(enqueue, lambda obj: [obj.metadata.namespace], lambda obj: obj.metadata.generation)
        self._classes.add_key_handler(self._enqueue_all)
        self._settings.add_key_handler(self._enqueue_all)
        self._crd.add_key_handler(lambda _: self._has_crds.set())
        self._node_informer.add_handler(self._on_node)

    def _on_node(self, old: Node | None, new: Node | None) -> None:
        if new is not None:
            self._nodes[new.metadata.name] = StorageNode.parse(new)
        elif old is not None:
            self._nodes.pop(old.metadata.name, None)
        before, after = (node and (node.metadata.annotations, node.spec, node.is_available) for node in (old, new))
        if before != after:
            self._enqueue_all()

    def _enqueue_all(self, _: str = "") -> None:
        for key in {CLUSTER, *(key for volume in self._volumes.values() for key in _namespace_of(volume))}:
            self._enqueue(key)

    async def run_discovery(self) -> None:
        """Watches the operations once `skiff up` has installed their CRDs. Runs forever."""
        await self._has_crds.wait()
        kinds: tuple[Any, ...] = api.KINDS
        informers = {kind.collection: self._informers.informer_for(kind.collection, kind) for kind in kinds}

        async def activate() -> None:
            await wait_synced(list(informers.values()))
            self._operations = informers
            informers[api.SCHEDULES].add_key_handler(self._enqueue_all)
            for collection in (api.BACKUPS, api.TRANSFERS):
                informers[collection].add_key_handler(
                    self._enqueue_all, change_key=lambda obj: (obj.status.phase, obj.status.lateNodes)
                )
            self._enqueue_all()
            await asyncio.Event().wait()

        await wait_for_first(activate(), *(informer.run() for informer in informers.values()))

    def _list(self, collection: str) -> list[Any]:
        return oldest_first(self._operations[collection].values()) if self._operations else []

    def _transfers(self, now: float) -> list[VolumeTransfer]:
        """Returns them oldest first. One that is dated in the future is from before the clock stepped back."""
        latest = timestamps.format(now + replication.RETRY_SECONDS)
        return sorted(self._list(api.TRANSFERS), key=lambda t: (t.metadata.creationTimestamp or "") <= latest)

    @property
    def _may_start_operations(self) -> bool:
        settings = self._settings.get(f"kube-system/{SETTINGS}")
        return bool(self._operations) and settings is not None and SUSPENDED_KEY not in settings.data

    def reconcile(self, key: str, now: float) -> Plan:
        return self._reconcile_cluster(now) if key == CLUSTER else self._reconcile_namespace(key, now)

    def _reconcile_cluster(self, now: float) -> Plan:
        past = self._list(api.BACKUPS)
        schedules = list(self._operations[api.SCHEDULES].values()) if self._operations else []
        expired: list[Operation] = [
            *backups.expired(schedules, past, now),
            *_expired_transfers(self._transfers(now), now),
        ]
        actions: list[Action] = [Delete(old.path, old.metadata.uid) for old in expired]
        for storage_node in self._nodes.values():
            if storage_node.out_of_service == api.FAILOVER_TAINT_VALUE and storage_node.node.is_available:
                actions.append(_remove_taint(storage_node.node))
        delay, standard = None, filter(is_local_path_volume, self._volumes.values())
        restored = backups.restore_times((v.node, VolumeRecord.parse(v.metadata.annotations)) for v in standard)
        for schedule in schedules if self._may_start_operations else ():
            name, nodes = schedule.metadata.name, dict(self._node_informer.items())
            backup = backups.next_backup(schedule, past, nodes, now, restored)
            for due, spec in filter(None, (backup, backups.next_verification(schedule, past, now))):
                if due <= now:
                    earlier = [backup for backup in past if backup.spec.schedule == name]
                    actions.append(_create(ClusterBackup, spec, f"scheduled-{name[:63].rstrip('.')}", earlier))
                    break
                delay = min_delay(delay, min(due - now, CLOCK_POLL_SECONDS))
        return Plan(requeue_after=delay, independent=[[[action]] for action in actions])

    def _reconcile_namespace(self, namespace: str, now: float) -> Plan:
        own = {volume.metadata.name: volume for volume in self._volumes.by_index("standard namespace", namespace)}
        transfers = [t for t in self._transfers(now) if any(volume.name in own for volume in t.spec.volumes)]
        slots = MAX_REPLICATIONS_PER_NAMESPACE - sum(not transfer.status.phase.is_final for transfer in transfers)
        actions: list[Action] = []
        planned = []
        for group in self._groups(namespace, own):
            earlier = [t for t in transfers if any(volume.name in group for volume in t.spec.volumes)]
            policy = ReplicationPolicy.of_group([self._policy(own[name]) for name in group])
            records = {name: self._current_record(own[name], policy, earlier) for name in group}
            actions += [action for name in group for action in self._sync_volume(own[name], records[name])]
            pods = [pod for name in group for pod in self._pods_of(own[name])]
            node = self._nodes.get(own[group[0]].node) if self._may_start_operations else None
            uids = {name: own[name].metadata.uid for name in group}
            if node and (transfer := replication.next_transfer(records, uids, policy, node, pods, earlier, now)):
                planned.append((*transfer, earlier))
        actions += [action for volume in own.values() for action in self._unlock_orphan(volume, transfers, now)]
        actions += self._clean_up_drains(namespace, own, transfers)
        delay = ORPHANED_LOCK_SECONDS if own.keys() & self._orphaned_locks.keys() else None
        for due, spec, earlier in sorted(planned, key=lambda entry: entry[0]):
            if due > now:
                delay = min_delay(delay, due - now)
            elif spec.type != "Replicate" or (slots := slots - 1) >= 0:
                actions.append(_create(VolumeTransfer, spec, f"{spec.type.lower()}-{spec.volumes[0].name}", earlier))
        return Plan(requeue_after=delay, independent=[[[action]] for action in actions])

    def _clean_up_drains(
        self, namespace: str, own: Mapping[str, PersistentVolume], transfers: Sequence[VolumeTransfer]
    ) -> Iterator[Action]:
        """Releases the pods of migrations that are gone, and drops the eviction requests on uncordoned nodes."""
        running = [t for t in transfers if t.spec.type == "Migrate" and not t.status.phase.is_final]
        names = own.keys() & {volume.name for transfer in running for volume in transfer.spec.volumes}
        moving = {pod.metadata.uid for name in names for pod in self._pods_of(own[name])}
        for pod in self._pods.by_index("drained namespace", namespace) if self._operations else ():
            metadata, node = pod.metadata, self._nodes.get(pod.spec.nodeName)
            path = metadata.path("/api/v1/pods")
            if volume_drain.POD_FINALIZER in metadata.finalizers:
                if metadata.uid not in moving:
                    yield Patch(path, volume_drain.release_patch(metadata.uid), STRATEGIC_MERGE_PATCH)
            elif node and not node.node.spec.unschedulable:
                yield Patch(path, {"metadata": {"annotations": {volume_drain.REQUEST_ANNOTATION: None}}}, MERGE_PATCH)

    def _unlock_orphan(self, volume: PersistentVolume, transfers: Sequence[VolumeTransfer], now: float) -> list[Action]:
        """Unlocks a volume whose transfer is gone, as after the removal of its finalizer."""
        name, record = volume.metadata.name, VolumeRecord.parse(volume.metadata.annotations)
        lock, since = self._orphaned_locks.pop(name, ("", now))
        is_running = any(t.metadata.uid in record.transfer and not t.status.phase.is_final for t in transfers)
        if not record.transfer or is_running or not self._operations:
            return []
        since = since if lock == record.transfer else now
        self._orphaned_locks[name] = record.transfer, since
        patch = replace(record, transfer="", stopped=False).patch(volume.metadata.resourceVersion)
        patch["spec"] = {"nodeAffinity": node_affinity_for(volume.node)}
        return [Patch(volume.path, patch, MERGE_PATCH)] if now - since >= ORPHANED_LOCK_SECONDS else []

    def _groups(self, namespace: str, own: Mapping[str, PersistentVolume]) -> list[list[str]]:
        members = []
        for name, volume in own.items():
            key = claim.metadata.key if (claim := self._claim(volume)) else ""
            record = VolumeRecord.parse(volume.metadata.annotations)
            members.append(volume_groups.Member(name, key, volume.node, record.replicated_with))
        pod_claims = [pvc_keys(pod) for volume in own.values() for pod in self._pods_of(volume)]
        # Decoding the templates only pays if there is something to connect.
        informers = self._workloads if len(own) > 1 else []
        workloads = [_as_object(view) for informer in informers for view in informer.in_namespace(namespace)]
        return volume_groups.group_volumes(members, pod_claims, workloads)

    def _claim(self, volume: PersistentVolume) -> volumes.PersistentVolumeClaim | None:
        """Returns the bound PVC, unless it ends with its pod."""
        claim = self._claims.get(volume.spec.claimRef.key) if volume.spec.claimRef else None
        if claim is None or claim.spec.volumeName != volume.metadata.name:
            return None
        return None if claim.metadata.controller and claim.metadata.controller.kind == "Pod" else claim

    def _pods_of(self, volume: PersistentVolume) -> list[Pod]:
        return self._pods.by_index("claim", claim.metadata.key) if (claim := self._claim(volume)) else []

    def _policy(self, volume: PersistentVolume) -> ReplicationPolicy:
        claim, storage_class = self._claim(volume), volumes.find_class(self._classes, volume.class_name)
        if claim and (storage_class or volume_records.REPLICATE in claim.metadata.annotations):
            parameters = storage_class.parameters if storage_class else {}
            return ReplicationPolicy.parse(parameters | claim.metadata.annotations)
        # Nobody has opted out, so a retained volume keeps its replica.
        return ReplicationPolicy(VolumeRecord.parse(volume.metadata.annotations).replicationSeconds)

    def _current_record(
        self, volume: PersistentVolume, policy: ReplicationPolicy, earlier: Sequence[VolumeTransfer]
    ) -> VolumeRecord:
        record = copies.with_current_hold(volume, VolumeRecord.parse(volume.metadata.annotations), self._nodes)
        record = copies.with_current_branch(volume, record, self._nodes)
        relevant = (t.status for t in earlier if t.is_automatic or t.status.phase != Phase.FAILED)
        last = [status for status in relevant if status.phase.is_final][-1:]
        error = last[0].message if policy.interval and last and last[0].phase == Phase.FAILED else policy.error
        record = replace(record, replicationSeconds=policy.interval, replicationError=error)
        if record.replica and not policy.interval:
            holder = self._nodes.get(record.replica.node)
            report = holder.reports.get(volume.metadata.name) if holder else None
            record = record if report and report.copies else replace(record, replica=None)
        return record

    def _sync_volume(self, volume: PersistentVolume, record: VolumeRecord) -> Iterator[Action]:
        stored = VolumeRecord.parse(volume.metadata.annotations)
        if record == stored:
            yield from copies.clean_up(volume, record, self._nodes)
            return
        yield Patch(volume.path, record.patch(volume.metadata.resourceVersion), MERGE_PATCH)
        claim = self._claim(volume)
        if claim and record.hold and record.message != stored.message:
            message = volume_records.describe_hold(record, claim.metadata.key)
            yield Event(claim_reference(claim), "Warning", "VolumeOnHold", message)
        if claim and record.replicationError not in ("", stored.replicationError):
            yield Event(claim_reference(claim), "Warning", "ReplicationFailed", record.replicationError)


def _as_object(view: msgspec.Struct) -> Obj:
    """Converts a view to dictionaries, including the fields that it keeps as raw JSON."""
    return msgspec.json.decode(msgspec.json.encode(view))


def _namespace_of(volume: PersistentVolume) -> list[str]:
    reference = volume.spec.claimRef
    return [reference.key.partition("/")[0] if reference else ""] if is_local_path_volume(volume) else []


def _namespace_if_drained(pod: Pod) -> list[str]:
    metadata = pod.metadata
    is_drained = (
        volume_drain.POD_FINALIZER in metadata.finalizers or volume_drain.REQUEST_ANNOTATION in metadata.annotations
    )
    return [metadata.namespace] if is_drained else []


def _create(kind: type[Operation], spec: JsonStruct, prefix: str, earlier: Sequence[Operation]) -> Create:
    """Names an operation after its predecessors, so that a stale cache cannot create it twice."""
    digest = hashlib.sha256("".join(operation.metadata.uid for operation in earlier).encode()).hexdigest()
    body = api.manifest(kind, spec, name=f"{prefix}-{digest[:8]}", labels={api.AUTOMATIC_LABEL: "true"})
    return Create(kind.collection, body, ignore_exists=True)


def _expired_transfers(transfers: Sequence[VolumeTransfer], now: float) -> Iterator[VolumeTransfer]:
    """Yields old finished transfers, and automatic ones that have been repeated. They are sorted oldest first."""
    finished = [transfer for transfer in transfers if transfer.status.phase.is_final]
    latest = {(transfer.spec.type, transfer.spec.volumes[0].name): transfer for transfer in finished}
    for transfer in finished:
        is_repeated = transfer is not latest[transfer.spec.type, transfer.spec.volumes[0].name]
        is_old = now - timestamps.parse_or(transfer.status.completionTime, now) > TRANSFER_TTL_SECONDS
        if is_old or (transfer.is_automatic and is_repeated):
            yield transfer


def _remove_taint(node: Node) -> Patch:
    index = next(index for index, taint in enumerate(node.spec.taints) if taint.key == api.OUT_OF_SERVICE_TAINT)
    path = f"/spec/taints/{index}"
    steps = [{"op": "test", "path": f"{path}/value", "value": api.FAILOVER_TAINT_VALUE}, {"op": "remove", "path": path}]
    return Patch(node.metadata.path(NODES), steps, JSON_PATCH)
