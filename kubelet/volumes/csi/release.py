"""Has CSI drivers unmount the volumes of a node that is stopping, before the drivers' own pods are stopped.

A FUSE client or a block device that runs in such a pod would otherwise be killed in use: it loses cached writes, and
its server keeps other nodes waiting. Upstream waits likewise in a graceful node shutdown. The records stay, so the next
kubelet finds what it would after a reboot.
"""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from component_base.grpcio.channel import GrpcioChannel
from component_base.isolated_io import run_isolated
from component_base.rpc import RpcError
from contracts import sized_volumes
from kubelet.volumes import mounts
from kubelet.volumes.csi import volume_records
from kubelet.volumes.csi.driver import CsiNodeClient
from kubelet.volumes.csi.volume_records import CsiVolumeRecord
from kubelet.volumes.projected_files import VolumeError
from skiff_pb.csi import csi_pb2 as csi
from skiff_pb.csi import registration_pb2 as registration

#: Seconds for all volumes of a driver, whose server may be down.
TIMEOUT = 20.0
_REGISTRATION = registration.DESCRIPTOR.services_by_name["Registration"]


async def release_volumes(root: Path, stopped: Collection[str]) -> list[str]:
    """Unpublishes the volumes of the pods with these UIDs, unstages those that no other pod has, and returns errors.

    `root` is the directory of a kubelet that has exited. Drivers that are not running are skipped.
    """
    records = volume_records.load_published_volumes(root)

    async def release_through(socket: Path) -> str:
        name = socket.name
        try:
            async with asyncio.timeout(TIMEOUT):
                if (driver := await _connect(socket)) is None:
                    return ""
                name = driver.name
                try:
                    await _release(root, driver, records, stopped)
                finally:
                    await driver.close()
        except (VolumeError, OSError) as error:
            return f"CSI driver {name} has not unmounted its volumes: {str(error) or 'it does not respond'}"
        return ""

    sockets = (root / "plugins_registry").glob("[!.]*") if records else ()
    return list(filter(None, await asyncio.gather(*map(release_through, sockets))))


async def _connect(socket: Path) -> CsiNodeClient | None:
    channel = GrpcioChannel(f"unix://{socket}")
    try:
        with suppress(RpcError):
            info = await channel.unary(_REGISTRATION, "GetInfo", registration.Empty(), timeout=TIMEOUT)
            if info.type == "CSIPlugin" and info.name != sized_volumes.DRIVER:  # that one outlives all pods
                return CsiNodeClient(info.name, info.endpoint or str(socket))
        return None
    finally:
        await channel.close()


async def _release(
    root: Path, driver: CsiNodeClient, records: dict[Path, CsiVolumeRecord], stopped: Collection[str]
) -> None:
    staged, needed = dict[str, str](), set[str]()
    for directory, record in records.items():
        uid = directory.relative_to(root / "pods").parts[0]
        if uid not in stopped:
            needed.add(record.staging)
        elif record.driverName == driver.name:
            await run_isolated(uid, mounts.unmount_all, mounts, root / "pods" / uid / mounts.SUBPATHS)
            request = csi.NodeUnpublishVolumeRequest(volume_id=record.volumeHandle, target_path=record.target)
            await driver.call("NodeUnpublishVolume", request)
            staged[record.staging] = record.volumeHandle
    for path in staged.keys() - needed - {""}:
        await driver.call(
            "NodeUnstageVolume", csi.NodeUnstageVolumeRequest(volume_id=staged[path], staging_target_path=path)
        )
