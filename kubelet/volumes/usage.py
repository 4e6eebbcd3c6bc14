"""Volume usage statistics, measured on demand and at most once a minute."""

import asyncio
import os
from collections.abc import Collection
from dataclasses import dataclass, field, replace

from component_base.clock import Clock
from component_base.isolated_io import run_isolated, run_isolated_with_timeout
from component_base.measurement_cache import MeasurementCache
from component_base.safe_paths import disk_usage
from kubelet.pod import Pod, Volume
from kubelet.volumes.csi.driver import NODE_CAPABILITY
from kubelet.volumes.csi.mounting import CsiMounter
from kubelet.volumes.csi.volume_records import CsiVolumeRecord
from kubelet.volumes.persistent_volumes import HOST_PATH, NFS, ClaimedVolume, claim_name
from kubelet.volumes.volume_manager import VolumeManager
from skiff_pb.csi import csi_pb2 as csi

PERIOD = 60.0
#: The timeout for a CSI stats call, in seconds. It is short because other volumes wait for it.
CSI_TIMEOUT = 5.0
#: The same for statfs.
STATFS_TIMEOUT = 2.0


@dataclass(frozen=True, slots=True)
class VolumeStats:
    """A volume's capacity and usage, in bytes and inodes. Volumes on the same disk share its capacity."""

    capacity: int = 0
    available: int = 0
    used: int = 0
    inodes: int = 0
    inodes_free: int = 0
    inodes_used: int = 0
    #: The time of the measurement, in epoch seconds.
    at: float = field(default=0.0, compare=False)


class VolumeStatsCollector:
    def __init__(self, volumes: VolumeManager, csi: CsiMounter, clock: Clock) -> None:
        self._volumes = volumes
        self._csi = csi
        #: (pod, volume, path) by (pod UID, volume name).
        self._mounted: dict[tuple[str, str], tuple[Pod, Volume, str]] = {}
        self._cache = MeasurementCache(self._measure, clock, PERIOD)

    async def collect(self, pods: Collection[Pod], claims_only: bool = False) -> dict[tuple[str, str], VolumeStats]:
        """Returns volume statistics by (pod UID, volume name). `claims_only` avoids walking emptyDirs: PVCs only."""
        self._mounted = {
            (pod.uid, volume.name): (pod, volume, path)
            for pod in pods
            for volume in pod.spec.volumes or ()
            if (path := self._volumes.volume_paths(pod.uid).get(volume.name))
        }
        keys = [key for key, (pod, volume, _) in self._mounted.items() if not claims_only or claim_name(pod, volume)]
        return {key: replace(stats, at=at) for key, (at, stats) in (await self._cache.get_many(keys)).items()}

    async def _measure(self, key: tuple[str, str]) -> VolumeStats | None:
        _, volume, path = self._mounted[key]
        record = self._csi.record_for_target(path)
        if record is not None:
            return await self._get_csi_stats(record)
        claimed = self._volumes.claimed_volumes(key[0]).get(volume.name)
        if volume.hostPath is not None or (claimed is not None and claimed.plugin in (HOST_PATH, NFS)):
            return None
        if claimed is not None:
            return await run_isolated_with_timeout(path, measure_volume, path, claimed, timeout=STATFS_TIMEOUT)
        # Adding up files may take long, so only this has a timeout. A container may have mounted something here.
        await run_isolated_with_timeout(path, os.statvfs, path, timeout=STATFS_TIMEOUT)
        return await run_isolated(path, measure_volume, path, None)

    async def _get_csi_stats(self, record: CsiVolumeRecord) -> VolumeStats | None:
        """Calls NodeGetVolumeStats; returns None if the CSI driver does not support it."""
        driver = self._csi.driver(record)
        async with asyncio.timeout(CSI_TIMEOUT):
            if not await driver.has_capability(NODE_CAPABILITY.GET_VOLUME_STATS):
                return None
        request = csi.NodeGetVolumeStatsRequest(
            volume_id=record.volumeHandle, volume_path=record.target, staging_target_path=record.staging
        )
        response: csi.NodeGetVolumeStatsResponse = await driver.call("NodeGetVolumeStats", request, CSI_TIMEOUT)
        by_unit = {usage.unit: usage for usage in response.usage}
        size = by_unit.get(csi.VolumeUsage.BYTES, csi.VolumeUsage())
        inodes = by_unit.get(csi.VolumeUsage.INODES, csi.VolumeUsage())
        return VolumeStats(size.total, size.available, size.used, inodes.total, inodes.available, inodes.used)


def measure_volume(path: str, claimed: ClaimedVolume | None) -> VolumeStats:
    """Returns a pod volume's capacity and usage. Blocks.

    For a PVC, CSI or NFS volume (`claimed`), these are the filesystem's statistics. For other volumes, file sizes are
    added up.
    """
    if claimed is not None and claimed.block_pv_name:
        with open(path, "rb") as device:
            return VolumeStats(capacity=device.seek(0, os.SEEK_END))
    disk = os.statvfs(path)
    used = (disk.f_blocks - disk.f_bfree) * disk.f_frsize
    inodes_used = disk.f_files - disk.f_ffree
    if claimed is None:
        used, inodes_used = disk_usage(path)
    return VolumeStats(
        capacity=disk.f_blocks * disk.f_frsize,
        available=disk.f_bavail * disk.f_frsize,
        used=used,
        inodes=disk.f_files,
        inodes_free=disk.f_ffree,
        inodes_used=inodes_used,
    )
