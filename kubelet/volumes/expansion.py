"""Node-side volume expansion: resizes mounted filesystems when their PVCs show that the storage has grown."""

import asyncio
import logging
from collections.abc import Callable, Mapping

from apimachinery import Obj, timestamps
from component_base.clock import Clock
from component_base.rpc import Code
from component_base.tasks import wait_at_most
from kubeclient.contracts.volumes import Amounts, storage
from kubeclient.failures import failures
from kubeclient.rest import MERGE
from kubelet.api import Api
from kubelet.events import NORMAL, WARNING, Events
from kubelet.volumes import disks
from kubelet.volumes.csi.driver import NODE_CAPABILITY, CsiCallError, source_from_pv
from kubelet.volumes.csi.mounting import CsiMounter
from kubelet.volumes.csi.records import CsiVolumeRecord
from kubelet.volumes.payload import VolumeError
from kubelet.volumes.persistent_volumes import ClaimedVolume
from skiff_pb.csi import csi_pb2 as csi

log = logging.getLogger(__name__)
PERIOD = 60.0
PENDING = ("NodeResizePending", "NodeResizeInProgress")
FAILED = "NodeResizeError"
CONDITIONS = ("Resizing", "FileSystemResizePending", "ControllerResizeError", FAILED)
#: PVC annotation: the volume needs no expansion on each node that mounts it.
NODE_EXPANSION_NOT_REQUIRED = "volume.kubernetes.io/node-expansion-not-required"
#: What a driver returns if the volume can never have this size.
INFEASIBLE_CODES = (Code.INVALID_ARGUMENT, Code.OUT_OF_RANGE, Code.NOT_FOUND)


class VolumeExpander:
    def __init__(
        self,
        api: Api,
        volumes: CsiMounter,
        events: Events,
        clock: Clock,
        local: Callable[[], Mapping[str, ClaimedVolume]] = dict,
        news: asyncio.Event | None = None,
    ) -> None:
        """`local_volumes` returns the local volumes in use by PV name.

        `volumes_changed` is set after a pod mounts volumes.
        """
        self._local = local
        self._news = news or asyncio.Event()
        self._api, self._volumes, self._events, self._clock = api, volumes, events, clock
        #: How large the volumes are on this node.
        self._sizes: dict[str, int] = {}

    async def run(self) -> None:
        known: dict[str, CsiVolumeRecord | ClaimedVolume] = {}
        due = self._clock.monotonic() + PERIOD
        while True:
            await wait_at_most(due - self._clock.monotonic(), self._news, self._clock)
            self._news.clear()
            held: dict[str, CsiVolumeRecord | ClaimedVolume] = {**dict(self._volumes.writable()), **self._local()}
            if self._clock.monotonic() >= due:
                known, due = {}, self._clock.monotonic() + PERIOD
            for name, record in held.items():
                if known.get(name) == record:  # another pod has another path
                    continue
                try:
                    await self.look(name, record)
                except failures() as error:
                    log.warning("cannot check volume %s for expansion: %s", name, error)
            known = held
            self._sizes = {name: size for name, size in self._sizes.items() if name in held}

    async def look(self, name: str, record: CsiVolumeRecord | ClaimedVolume) -> None:
        """Expands the PersistentVolume `name` on this node if needed, and updates its PVC's status. Raises
        StatusError.
        """
        spec = (await self._api.get(f"/api/v1/persistentvolumes/{name}"))["spec"]
        claim_ref = spec.get("claimRef")
        if claim_ref is None:  # released while still in use
            return
        path = f"/api/v1/namespaces/{claim_ref['namespace']}/persistentvolumeclaims/{claim_ref['name']}"
        claim = await self._api.get(path)
        status, meta = claim.get("status") or {}, claim["metadata"]
        state = (status.get("allocatedResourceStatuses") or {}).get("storage", "")
        size: Amounts = status.get("allocatedResources") or spec["capacity"]
        wanted, known = storage(size), storage(status.get("capacity") or {})
        here = self._sizes.setdefault(name, known)
        # Older resizers expand the volume without setting allocatedResources.
        is_old = known < wanted and not status.get("allocatedResources")
        # The PVC reports the new size once the first node is done; the other nodes must still expand.
        is_shared = here < wanted <= known and "ReadWriteMany" in spec["accessModes"]
        is_shared &= NODE_EXPANSION_NOT_REQUIRED not in (meta.get("annotations") or {})
        if state not in PENDING and (state or not (is_old or is_shared)):
            return
        if state == "NodeResizePending":
            begun = {"metadata": {"resourceVersion": meta["resourceVersion"]}}
            begun["status"] = {"allocatedResourceStatuses": {"storage": "NodeResizeInProgress"}}
            claim = await self._api.patch(f"{path}/status", begun, MERGE)
            status, meta = claim["status"], claim["metadata"]
        reference = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "uid": meta["uid"]}
        reference |= {"namespace": meta.get("namespace", ""), "name": meta["name"]}
        try:
            if isinstance(record, CsiVolumeRecord):
                await self._grow(name, spec, record, wanted)
            elif record.disk:  # a directory has the size of the disk that it is on
                await disks.resize_filesystem(record.disk, record.path)
        except VolumeError as error:
            text = f'MountVolume.NodeExpandVolume failed for volume "{name}" : {error}'
            self._events.event(reference, WARNING, "FileSystemResizeFailed", text)
            if state:
                await self._record_resize_error(path, claim, error, wanted)
            return
        self._sizes[name] = wanted
        left = [one for one in status.get("conditions") or () if one["type"] not in CONDITIONS]
        status_patch: Obj = {"capacity": {"storage": size["storage"]}, "allocatedResourceStatuses": {"storage": None}}
        body = {
            "metadata": {"resourceVersion": meta["resourceVersion"]},
            "status": {**status_patch, "conditions": left},
        }
        if not is_shared:
            await self._api.patch(f"{path}/status", body, MERGE)
        text = f'MountVolume.NodeExpandVolume succeeded for volume "{name}" '
        self._events.event(reference, NORMAL, "FileSystemResizeSuccessful", text)

    async def _record_resize_error(self, path: str, claim: Obj, error: VolumeError, size: int) -> None:
        """Records a final expansion error on the PVC. Marking it infeasible lets the user retry with a smaller size."""
        if not isinstance(error, CsiCallError) or not error.is_final:
            return
        status, wanted = claim["status"], storage(claim["spec"]["resources"]["requests"])
        others = [one for one in status.get("conditions") or () if one["type"] != FAILED]
        before = next((one for one in status.get("conditions") or () if one["type"] == FAILED), None)
        message = f"failed to expand pvc with {error}"
        status_patch: Obj = {}
        if before is None or before.get("message") != message:
            now = timestamps.format(self._clock.now())
            failed = {"type": FAILED, "status": "True", "lastTransitionTime": now, "message": message}
            status_patch["conditions"] = [*others, failed]
        if error.code in INFEASIBLE_CODES or (before is not None and wanted != size):
            status_patch["allocatedResourceStatuses"] = {"storage": "NodeResizeInfeasible"}
        if status_patch:
            await self._api.patch(f"{path}/status", {"status": status_patch}, MERGE)

    async def _grow(self, name: str, spec: Obj, record: CsiVolumeRecord, size: int) -> None:
        source, driver = source_from_pv(name, spec, read_only=False), self._volumes.driver(record)
        request = csi.NodeExpandVolumeRequest(
            volume_id=record.volumeHandle,
            volume_path=record.target,
            staging_target_path=record.staging,
            capacity_range=csi.CapacityRange(required_bytes=size),
            volume_capability=await driver.capability(source, None),
            secrets=await self._volumes.secret(source.expand_secret),
        )
        if await driver.can(NODE_CAPABILITY.EXPAND_VOLUME):
            await driver.call("NodeExpandVolume", request)
