"""Turns the requests of `contracts/sized_volumes.py` into calls of the CSI driver's Controller service."""

import logging

from component_base.isolated_io import run_isolated
from contracts import local_path_volumes, sized_volumes
from contracts.sized_volumes import CreateSnapshot, CreateVolume, ExpandVolume, PoolReport, Request, SnapshotReport
from contracts.volume_records import VolumeRecord
from kubelet.volumes.csi.driver import CsiCallError
from kubelet.volumes.csi.volume_records import CsiDriverLookup
from kubelet.volumes.local_path_store import ClaimRecord, LocalPathVolumeStore
from kubelet.volumes.projected_files import VolumeError
from kubelet.volumes.volume_copies import VolumeCopies
from skiff_pb.csi import csi_pb2 as csi

log = logging.getLogger(__name__)
#: A call may copy all files of a volume.
COPY_SECONDS = 86_400.0
#: Responses share the space for the Node's annotations.
MAX_REASON_LENGTH = 400


class SizedRequests:
    def __init__(self, store: LocalPathVolumeStore, drivers: CsiDriverLookup) -> None:
        self._store = store
        self._drivers = drivers

    async def handle(self, name: str, request: Request) -> str | None:
        """Returns the response for the volume or snapshot of this name. Each request can be repeated."""
        try:
            return await self._handle(name, request)
        except (VolumeError, OSError) as error:
            reason = str(error).partition(" desc = ")[2] if isinstance(error, CsiCallError) else str(error)
            return local_path_volumes.format_failure((reason or str(error))[:MAX_REASON_LENGTH])

    async def _handle(self, name: str, request: Request) -> str | None:
        try:
            call = self._drivers.find(sized_volumes.DRIVER).call
        except VolumeError:
            raise VolumeError("it has no working pool; see `skiff status` there, or `skiff up --pool-size`") from None

        async def expand(volume: str, capacity: int) -> int:
            size = csi.CapacityRange(required_bytes=capacity)
            message = csi.ControllerExpandVolumeRequest(volume_id=volume, capacity_range=size)
            return (await call("ControllerExpandVolume", message, COPY_SECONDS)).capacity_bytes

        if isinstance(request, CreateVolume):
            creation = csi.CreateVolumeRequest(name=name, capacity_range={"required_bytes": request.capacity})
            if request.snapshot:
                creation.volume_content_source.snapshot.snapshot_id = request.snapshot
            elif request.volume:
                await run_isolated(self, self._check_generation, request.volume, request.generation)
                creation.volume_content_source.volume.volume_id = request.volume
            if request.claim:
                await run_isolated(self, self._record_claim, name, request)
            await call("CreateVolume", creation, COPY_SECONDS)
            return local_path_volumes.format_created(str(self._store.directory / name))
        if isinstance(request, ExpandVolume):
            return sized_volumes.format_expanded(await expand(name, request.capacity))
        if isinstance(request, CreateSnapshot):
            await run_isolated(self, self._check_generation, request.volume, request.generation)
            await expand(request.volume, request.capacity)  # it may not have been imported since a restore
            await call("CreateSnapshot", csi.CreateSnapshotRequest(name=name, source_volume_id=request.volume))
            return None
        await call("DeleteSnapshot", csi.DeleteSnapshotRequest(snapshot_id=name))
        return local_path_volumes.GONE

    def _record_claim(self, volume: str, request: CreateVolume) -> None:
        namespace, _, name = request.claim.partition("/")
        size = sized_volumes.format_size(request.capacity)
        if not self._store.claim(volume).name:
            claim = ClaimRecord(namespace, name, size, sized_volumes.CLASS_NAME, is_sized=True, is_unused=True)
            self._store.record_claim(volume, claim)

    def _check_generation(self, volume: str, generation: int) -> None:
        """Raises VolumeError unless this node has the volume's current data. Blocks."""
        if mismatch := VolumeCopies(self._store, volume).mismatch(VolumeRecord(generation)):
            raise VolumeError(f"volume {volume} is not current here: {mismatch}")

    async def report(self) -> str | None:
        """Returns the value of the Node's annotation about the pool; None without a driver that responds."""
        try:
            call = self._drivers.find(sized_volumes.DRIVER).call
            available = (await call("GetCapacity", csi.Empty())).available_capacity
            listed = [entry.snapshot for entry in (await call("ListSnapshots", csi.Empty())).entries]
        except VolumeError as error:
            log.debug("no pool is reported: %s", error)
            return None
        snapshots = {s.snapshot_id: SnapshotReport(s.size_bytes, s.creation_time.seconds) for s in listed}
        return sized_volumes.encode(PoolReport(available, snapshots))
