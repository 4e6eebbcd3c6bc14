"""Node-side volume expansion: resizes mounted filesystems when their PVCs show that the storage has grown."""

import asyncio
import logging
from collections.abc import Callable, Mapping

from apimachinery import Obj, timestamps
from component_base.clock import Clock
from component_base.rpc import Code
from component_base.tasks import wait_at_most
from contracts.volumes import ResourceList, storage_bytes
from kubeclient.paths import path_segment
from kubeclient.request_errors import failures
from kubeclient.rest import MERGE_PATCH
from kubelet.api import ApiServerClient
from kubelet.events import NORMAL, WARNING, KubeletEventRecorder
from kubelet.volumes import disks
from kubelet.volumes.csi.driver import NODE_CAPABILITY, CsiCallError, source_from_pv
from kubelet.volumes.csi.mounting import CsiMounter
from kubelet.volumes.csi.volume_records import CsiVolumeRecord
from kubelet.volumes.persistent_volumes import ClaimedVolume
from kubelet.volumes.projected_files import VolumeError
from skiff_pb.csi import csi_pb2 as csi

log = logging.getLogger(__name__)
PERIOD = 60.0
PENDING_STATES = ("NodeResizePending", "NodeResizeInProgress")
RESIZE_ERROR_CONDITION = "NodeResizeError"
RESIZE_CONDITIONS = ("Resizing", "FileSystemResizePending", "ControllerResizeError", RESIZE_ERROR_CONDITION)
#: PVC annotation: the volume needs no expansion on each node that mounts it.
NODE_EXPANSION_NOT_REQUIRED = "volume.kubernetes.io/node-expansion-not-required"
#: What a driver returns if the volume can never have this size.
INFEASIBLE_CODES = (Code.INVALID_ARGUMENT, Code.OUT_OF_RANGE, Code.NOT_FOUND)


class VolumeExpander:
    def __init__(
        self,
        api: ApiServerClient,
        volumes: CsiMounter,
        events: KubeletEventRecorder,
        clock: Clock,
        local_volumes: Callable[[], Mapping[str, ClaimedVolume]] = dict,
        volumes_changed: asyncio.Event | None = None,
    ) -> None:
        """`local_volumes` returns the local volumes in use by PV name.

        `volumes_changed` is set after a pod mounts volumes.
        """
        self._local_volumes = local_volumes
        self._volumes_changed = volumes_changed or asyncio.Event()
        self._api = api
        self._volumes = volumes
        self._events = events
        self._clock = clock
        #: How large the volumes are on this node.
        self._sizes: dict[str, int] = {}

    async def run(self) -> None:
        checked: dict[str, CsiVolumeRecord | ClaimedVolume] = {}
        next_resync = self._clock.monotonic() + PERIOD
        while True:
            await wait_at_most(next_resync - self._clock.monotonic(), self._volumes_changed, self._clock)
            self._volumes_changed.clear()
            mounted: dict[str, CsiVolumeRecord | ClaimedVolume] = {
                **dict(self._volumes.writable_volumes()),
                **self._local_volumes(),
            }
            if self._clock.monotonic() >= next_resync:
                checked = {}
                next_resync = self._clock.monotonic() + PERIOD
            for name, record in mounted.items():
                if checked.get(name) == record:  # another pod has another path
                    continue
                try:
                    await self.expand_if_needed(name, record)
                except failures() as error:
                    log.warning("cannot check volume %s for expansion: %s", name, error)
            checked = mounted
            self._sizes = {name: size for name, size in self._sizes.items() if name in mounted}

    async def expand_if_needed(self, name: str, record: CsiVolumeRecord | ClaimedVolume) -> None:
        """Expands the PersistentVolume `name` on this node if needed, and updates its PVC's status. Raises
        StatusError.
        """
        spec = (await self._api.get(f"/api/v1/persistentvolumes/{name}"))["spec"]
        claim_ref = spec.get("claimRef")
        if claim_ref is None:  # released while still in use
            return
        namespace = path_segment(claim_ref["namespace"])
        path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims/{path_segment(claim_ref['name'])}"
        claim = await self._api.get(path)
        status = claim.get("status") or {}
        meta = claim["metadata"]
        state = (status.get("allocatedResourceStatuses") or {}).get("storage", "")
        size: ResourceList = status.get("allocatedResources") or spec["capacity"]
        desired = storage_bytes(size)
        reported = storage_bytes(status.get("capacity") or {})
        node_size = self._sizes.setdefault(name, reported)
        # Older resizers expand the volume without setting allocatedResources.
        is_legacy_resize = reported < desired and not status.get("allocatedResources")
        # The PVC reports the new size once the first node is done; the other nodes must still expand.
        is_shared = node_size < desired <= reported and "ReadWriteMany" in spec["accessModes"]
        is_shared &= NODE_EXPANSION_NOT_REQUIRED not in (meta.get("annotations") or {})
        if state not in PENDING_STATES and (state or not (is_legacy_resize or is_shared)):
            return
        if state == "NodeResizePending":
            progress_patch = {"metadata": {"resourceVersion": meta["resourceVersion"]}}
            progress_patch["status"] = {"allocatedResourceStatuses": {"storage": "NodeResizeInProgress"}}
            claim = await self._api.patch(f"{path}/status", progress_patch, MERGE_PATCH)
            status = claim["status"]
            meta = claim["metadata"]
        reference = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "uid": meta["uid"]}
        reference |= {"namespace": meta.get("namespace", ""), "name": meta["name"]}
        try:
            if isinstance(record, CsiVolumeRecord):
                await self._node_expand_volume(name, spec, record, desired)
            elif record.disk:  # a directory has the size of the disk that it is on
                await disks.resize_filesystem(record.disk, record.path)
        except VolumeError as error:
            event_message = f'MountVolume.NodeExpandVolume failed for volume "{name}" : {error}'
            self._events.event(reference, WARNING, "FileSystemResizeFailed", event_message)
            if state:
                await self._record_resize_error(path, claim, error, desired)
            return
        self._sizes[name] = desired
        remaining = [
            condition for condition in status.get("conditions") or () if condition["type"] not in RESIZE_CONDITIONS
        ]
        status_patch: Obj = {"capacity": {"storage": size["storage"]}, "allocatedResourceStatuses": {"storage": None}}
        body = {
            "metadata": {"resourceVersion": meta["resourceVersion"]},
            "status": {**status_patch, "conditions": remaining},
        }
        if not is_shared:
            await self._api.patch(f"{path}/status", body, MERGE_PATCH)
        event_message = f'MountVolume.NodeExpandVolume succeeded for volume "{name}" '
        self._events.event(reference, NORMAL, "FileSystemResizeSuccessful", event_message)

    async def _record_resize_error(self, path: str, claim: Obj, error: VolumeError, size: int) -> None:
        """Records a final expansion error on the PVC. Marking it infeasible lets the user retry with a smaller size."""
        if not isinstance(error, CsiCallError) or not error.is_final:
            return
        status = claim["status"]
        requested = storage_bytes(claim["spec"]["resources"]["requests"])
        others = [
            condition for condition in status.get("conditions") or () if condition["type"] != RESIZE_ERROR_CONDITION
        ]
        before = next(
            (condition for condition in status.get("conditions") or () if condition["type"] == RESIZE_ERROR_CONDITION),
            None,
        )
        message = f"failed to expand pvc with {error}"
        status_patch: Obj = {}
        if before is None or before.get("message") != message:
            now = timestamps.format(self._clock.now())
            failed = {"type": RESIZE_ERROR_CONDITION, "status": "True", "lastTransitionTime": now, "message": message}
            status_patch["conditions"] = [*others, failed]
        if error.code in INFEASIBLE_CODES or (before is not None and requested != size):
            status_patch["allocatedResourceStatuses"] = {"storage": "NodeResizeInfeasible"}
        if status_patch:
            await self._api.patch(f"{path}/status", {"status": status_patch}, MERGE_PATCH)

    async def _node_expand_volume(self, name: str, spec: Obj, record: CsiVolumeRecord, size: int) -> None:
        source = source_from_pv(name, spec, read_only=False)
        driver = self._volumes.driver(record)
        request = csi.NodeExpandVolumeRequest(
            volume_id=record.volumeHandle,
            volume_path=record.target,
            staging_target_path=record.staging,
            capacity_range=csi.CapacityRange(required_bytes=size),
            volume_capability=await driver.volume_capability(source, None),
            secrets=await self._volumes.get_secret(source.expand_secret),
        )
        if await driver.has_capability(NODE_CAPABILITY.EXPAND_VOLUME):
            await driver.call("NodeExpandVolume", request)
