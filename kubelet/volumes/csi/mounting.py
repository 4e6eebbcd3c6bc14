"""Mounts volumes of CSI drivers for pods, and unmounts them.

A volume is *staged* once on the node and *published* to each pod (drivers may do without staging). A record next to the
pod's volume is written before the first call to the driver, and removed when everything is undone. So after a crash the
same calls are repeated, which drivers must allow, and nothing stays half-mounted.
"""

import asyncio
import base64
import hashlib
import json
import math
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base.clock import Clock
from component_base.isolated_io import run_isolated
from component_base.locks import KeyedLocks
from component_base.rpc import Code
from component_base.tasks import wait_at_most, wait_for_all
from contracts.volumes import CsiVolume
from kubeclient.paths import path_segment
from kubelet.api import ApiServerClient
from kubelet.pod import Pod
from kubelet.volumes.csi import volume_records
from kubelet.volumes.csi.driver import NODE_CAPABILITY, CsiCallError, CsiNodeClient, CsiVolumeSource, SecretName
from kubelet.volumes.csi.volume_records import (
    PLUGIN_DIR,
    CsiDriverLookup,
    CsiVolumeRecord,
    CsiVolumeUnstager,
    call_unpublish_or_unstage,
)
from kubelet.volumes.mounts import MountOperations
from kubelet.volumes.projected_credentials import request_token
from kubelet.volumes.projected_files import AttachLimitError, AttachSlotsFullError, VolumeError, VolumeNotAttachedError
from skiff_pb.csi import csi_pb2 as csi

REPUBLISH_PERIOD = 100.0
#: Seconds until the Node's status must list a volume that is to be mounted.
IN_USE_REPORT_TIMEOUT = 30.0
#: Seconds that a pod waits on a node to which its driver can attach no more volumes. Another pod may end in this time.
ATTACH_LIMIT_TIMEOUT = 123.0
POD_INFO_PREFIX = "csi.storage.k8s.io/"


class CsiMounter:
    """Stages, publishes and unpublishes CSI volumes, and tracks the Node's volumesInUse."""

    def __init__(
        self,
        root: Path,
        node: str,
        api: ApiServerClient,
        drivers: CsiDriverLookup,
        mounts: MountOperations,
        clock: Clock,
        notify: Callable[[], None],
    ) -> None:
        """`notify` is called when the volumes `in_use` have changed: the Node's status should soon report them."""
        self._root = root
        self._node = node
        self._api = api
        self._drivers = drivers
        self._mounts = mounts
        self._clock = clock
        #: Volumes published since this kubelet started, and when each must be republished.
        self._republish_at: dict[Path, float] = {}
        #: By the directory of each pod's volume.
        self._records = volume_records.load_published_volumes(root)
        #: Volumes with nothing mounted, because the driver rejected the first call with a final error.
        self._rejected: set[Path] = set()
        #: Volumes that are or were mounted, also before a restart. They need teardown even if later calls fail.
        mount_points = set(mounts.mount_points(root))
        self._mount_started = {
            volume_dir
            for volume_dir, record in self._records.items()
            if not mount_points.isdisjoint((record.target, record.staging))
        }
        #: Since when pods' volumes wait because their driver cannot attach more to this node.
        self._attach_limit_since: dict[Path, float] = {}
        #: By driver and handle: CSI wants one call at a time for each volume.
        self._locks = KeyedLocks()
        orphaned = volume_records.load_orphaned_staged_volumes(root, self._records)
        self.unstager = CsiVolumeUnstager(orphaned, drivers, mounts, clock, self._locks, notify)
        self._notify = notify
        self._reported: frozenset[str] = frozenset()
        self._reported_changed = asyncio.Event()

    def volume_directory(self, uid: str, name: str) -> Path:
        """Returns the directory with the record of a pod's volume, and its mount point `mount`."""
        return self._root / "pods" / uid / "volumes" / PLUGIN_DIR / name.replace("/", "~")

    async def mount_volume(self, pod: Pod, source: CsiVolumeSource) -> tuple[str, bool]:
        """Stages and publishes a CSI volume for a pod.

        Returns its path and whether the kubelet must apply fsGroup. Raises VolumeError or StatusError.
        """
        driver = self._drivers.find(source.driver)
        driver_spec = await self._get_driver_spec(source)
        volume_dir = self.volume_directory(pod.uid, source.name)
        async with self._locks.for_key((source.driver, source.handle)):
            record = self._records.get(volume_dir)
            # The scheduler enforces this, except for pods that set nodeName. Earlier versions allowed several pods.
            used_by_others = {
                (other.driverName, other.volumeHandle)
                for other_dir, other in self._records.items()
                if other_dir != volume_dir
            }
            if (
                record is None
                and "ReadWriteOncePod" in source.access_modes
                and (source.driver, source.handle) in used_by_others
            ):
                raise VolumeError("volume uses the ReadWriteOncePod access mode and is already in use by another pod")
            needs_publish = (
                self._republish_at.get(volume_dir, 0.0) <= self._clock.now()
            )  # a mount may be from a call that did not finish
            if (
                record is None
                or needs_publish
                or not await run_isolated(record.target, self._is_published, record.target)
            ):
                try:
                    record = await self._publish(pod, source, driver, driver_spec, volume_dir)
                except AttachSlotsFullError as error:
                    if driver_spec.get("nodeAllocatableUpdatePeriodSeconds"):
                        await self._check_attach_limit_timeout(source, volume_dir, error)
                    raise
                self._attach_limit_since.pop(volume_dir, None)
                self._republish_at[volume_dir] = (
                    self._clock.now() + REPUBLISH_PERIOD if driver_spec.get("requiresRepublish") else math.inf
                )
        fs_group = pod.spec.securityContext.fsGroup
        apply_fs_group = (
            fs_group is not None
            and _supports_fs_group(source, driver_spec)
            and not await driver.has_capability(NODE_CAPABILITY.VOLUME_MOUNT_GROUP)
        )
        return record.target, apply_fs_group

    async def _check_attach_limit_timeout(
        self, source: CsiVolumeSource, volume_dir: Path, error: AttachSlotsFullError
    ) -> None:
        """Raises `AttachLimitError` once a volume has waited ATTACH_LIMIT_TIMEOUT for an attachment slot."""
        now = self._clock.monotonic()
        if now - self._attach_limit_since.setdefault(volume_dir, now) >= ATTACH_LIMIT_TIMEOUT:
            del self._attach_limit_since[volume_dir]
            await self._drivers.refresh_node_info(source.driver)
            message = "Node has reached its volume attachment limit, rejecting pod"
            raise AttachLimitError(f"{message}: {error}") from error

    async def _publish(
        self, pod: Pod, source: CsiVolumeSource, driver: CsiNodeClient, driver_spec: Obj, volume_dir: Path
    ) -> CsiVolumeRecord:
        needs_attach = not source.is_ephemeral and driver_spec.get("attachRequired") is not False
        publish_context = await self._get_publish_context(source) if needs_attach else {}
        needs_staging = not source.is_ephemeral and await driver.has_capability(NODE_CAPABILITY.STAGE_UNSTAGE_VOLUME)
        staging, target = self._volume_paths(pod, source, volume_dir)
        paths = str(target), str(staging) if needs_staging else ""
        record = CsiVolumeRecord(
            source.driver, source.handle, *paths, source.is_ephemeral, needs_attach, source.read_only
        )
        is_first = record.unique_name not in self.in_use()
        await asyncio.to_thread(volume_records.write_volume_record, volume_dir, record)
        self._records[volume_dir] = record
        if await self.unstager.cancel_unstage(record.staging):
            self._mount_started.add(volume_dir)
        if is_first:  # the Node's status may still list an earlier pod's use, and be about to drop it
            self._reported -= {record.unique_name}
        if needs_attach and record.unique_name not in self._reported:
            await self._wait_until_reported(record)
            publish_context = await self._get_publish_context(source)  # it may have been detached until then
        capability = await driver.volume_capability(source, pod.spec.securityContext.fsGroup)
        if needs_staging:
            await run_isolated(record.staging, volume_records.create_staging_directory, record)
            stage_request = csi.NodeStageVolumeRequest(
                volume_id=source.handle,
                publish_context=publish_context,
                staging_target_path=record.staging,
                volume_capability=capability,
                secrets=await self.get_secret(source.stage_secret),
                volume_context=source.attributes,
            )
            await self._first_mount_call(volume_dir, driver, "NodeStageVolume", stage_request)
        attributes, secrets = dict(source.attributes), await self.get_secret(source.publish_secret)
        if driver_spec.get("podInfoOnMount"):
            attributes |= {
                f"{POD_INFO_PREFIX}pod.name": pod.metadata.name,
                f"{POD_INFO_PREFIX}pod.namespace": pod.metadata.namespace,
                f"{POD_INFO_PREFIX}pod.uid": pod.uid,
                f"{POD_INFO_PREFIX}serviceAccount.name": pod.spec.serviceAccountName,
                f"{POD_INFO_PREFIX}ephemeral": str(source.is_ephemeral).lower(),
            }
        # ServiceAccount tokens for the audiences that the driver requests, as one JSON value.
        by_audience: dict[str, Obj] = {}
        for token_request in driver_spec.get("tokenRequests") or ():
            audience = token_request.get("audience") or ""
            status = await request_token(self._api, pod, audience, token_request.get("expirationSeconds") or 3600)
            by_audience[audience] = {key: status[key] for key in ("token", "expirationTimestamp")}
        tokens = {f"{POD_INFO_PREFIX}serviceAccount.tokens": json.dumps(by_audience)} if by_audience else {}
        (secrets if driver_spec.get("serviceAccountTokenInSecrets") else attributes).update(tokens)
        publish_request = csi.NodePublishVolumeRequest(
            volume_id=source.handle,
            publish_context=publish_context,
            staging_target_path=record.staging,
            target_path=record.target,
            volume_capability=capability,
            readonly=source.read_only,
            secrets=secrets,
            volume_context=attributes,
        )
        if needs_staging:
            await driver.call("NodePublishVolume", publish_request)
        else:
            await self._first_mount_call(volume_dir, driver, "NodePublishVolume", publish_request)
        return record

    async def _first_mount_call(self, volume_dir: Path, driver: CsiNodeClient, method: str, request: Any) -> None:
        """Makes the first CSI call for a volume, and records whether it needs teardown.

        After a final error with no earlier success it does not: a driver that does not know the volume would reject the
        teardown, too.
        """
        self._rejected.discard(volume_dir)
        try:
            await driver.call(method, request)
        except CsiCallError as error:
            if error.is_final and volume_dir not in self._mount_started:
                self._rejected.add(volume_dir)
            raise
        self._mount_started.add(volume_dir)

    async def unmount_pod_volumes(self, uid: str) -> None:
        """Unmounts all volumes of a finished pod. Raises VolumeError while a driver fails or is not running."""
        pod_dir = self._root / "pods" / uid
        self._attach_limit_since = {
            volume_dir: since
            for volume_dir, since in self._attach_limit_since.items()
            if not volume_dir.is_relative_to(pod_dir)
        }
        await wait_for_all(
            *(
                self._unmount_volume(volume_dir, record)
                for volume_dir, record in self._records.items()
                if volume_dir.is_relative_to(pod_dir)
            )
        )

    async def _unmount_volume(self, volume_dir: Path, record: CsiVolumeRecord) -> None:
        driver = self._drivers.find(record.driverName)
        async with self._locks.for_key((record.driverName, record.volumeHandle)):
            others = [
                other
                for other_dir, other in self._records.items()
                if other_dir != volume_dir and other_dir not in self._rejected
            ]
            # Whether no other pod needs the volume to be staged.
            is_last = bool(record.staging) and all(other.staging != record.staging for other in others)
            if volume_dir not in self._rejected:
                request = csi.NodeUnpublishVolumeRequest(volume_id=record.volumeHandle, target_path=record.target)
                await call_unpublish_or_unstage(driver, "NodeUnpublishVolume", request, record.target, self._mounts)
                if is_last:
                    await self.unstager.enqueue(record)
            elif is_last:
                await asyncio.to_thread(volume_records.remove_staged_volume_files, record)
            self._rejected.discard(volume_dir)
            self._mount_started.discard(volume_dir)
            await run_isolated(volume_dir, volume_records.remove_published_volume_files, volume_dir, record)
            del self._records[volume_dir]
            self._republish_at.pop(volume_dir, None)
        await self.unstager.unstage(record.staging)
        if record.attached:
            self._notify()

    def renew_at(self, uid: str) -> float:
        """Returns the time at which the CSI volumes of the pod with this UID need another NodePublishVolume call, or
        infinity if they never do.
        """
        pod_dir = self._root / "pods" / uid
        return min(
            (deadline for volume_dir, deadline in self._republish_at.items() if volume_dir.is_relative_to(pod_dir)),
            default=math.inf,
        )

    def needs_republish(self, uid: str) -> bool:
        return self.renew_at(uid) <= self._clock.now()

    def in_use(self) -> list[str]:
        """Returns the names for the Node's `status.volumesInUse`: the attached CSI volumes that must not be detached
        now.
        """
        all_records = (*self._records.values(), *self.unstager.pending.values())
        return sorted({record.unique_name for record in all_records if record.attached})

    def mark_reported_in_use(self, names: Sequence[str]) -> None:
        """Records that the Node's status.volumesInUse now lists these volumes."""
        self._reported = frozenset(names)
        self._reported_changed.set()

    async def _wait_until_reported(self, record: CsiVolumeRecord) -> None:
        """Waits until status.volumesInUse lists the volume; before that, it could be detached while mounted here."""
        deadline = self._clock.monotonic() + IN_USE_REPORT_TIMEOUT
        self._notify()
        while record.unique_name not in self._reported:
            if self._clock.monotonic() >= deadline:
                message = "has not been added to the list of VolumesInUse in the node's volume status"
                raise VolumeError(f"volume {record.volumeHandle} {message}")
            self._reported_changed.clear()
            await wait_at_most(deadline - self._clock.monotonic(), self._reported_changed, self._clock)

    def writable_volumes(self) -> list[tuple[str, CsiVolumeRecord]]:
        """Returns (PersistentVolume name, record) once for each volume that is mounted read-write."""
        records = [(volume_dir, self._records[volume_dir]) for volume_dir in self._republish_at]
        by_name = {
            volume_dir.name: record for volume_dir, record in records if not record.ephemeral and not record.read_only
        }
        return sorted(by_name.items())

    def record_for_target(self, target: str) -> CsiVolumeRecord | None:
        """Returns the stored record (vol_data.json) of the CSI volume that is published at the path `target`, or
        None.
        """
        return next((record for record in self._records.values() if record.target == target), None)

    def driver(self, record: CsiVolumeRecord) -> CsiNodeClient:
        """Returns the client for a record's CSI driver. Raises VolumeError if it is not registered."""
        return self._drivers.find(record.driverName)

    def _volume_paths(self, pod: Pod, source: CsiVolumeSource, volume_dir: Path) -> tuple[Path, Path]:
        """Returns (staging path, target path)."""
        plugins = self._root / "plugins/kubernetes.io/csi"
        if source.is_block:
            devices = plugins / "volumeDevices"
            return devices / "staging" / source.name, devices / "publish" / source.name / pod.uid
        digest = hashlib.sha256(source.handle.encode()).hexdigest()
        return plugins / source.driver / digest / "globalmount", volume_dir / "mount"

    def _is_published(self, target: str) -> bool:
        return target in self._mounts.mount_points(Path(target)) or Path(target).is_block_device()

    async def _get_driver_spec(self, source: CsiVolumeSource) -> Obj:
        """Returns the CSIDriver's spec, empty if there is none.

        Raises VolumeError for an unsupported lifecycle mode.
        """
        mode = "Ephemeral" if source.is_ephemeral else "Persistent"
        try:
            driver_spec: Obj = (
                await self._api.get(f"/apis/storage.k8s.io/v1/csidrivers/{path_segment(source.driver)}")
            ).get("spec") or {}
        except StatusError as error:
            if error.code != 404:
                raise
            if source.is_ephemeral:
                message = f'volume mode "{mode}" not supported by driver {source.driver} (no CSIDriver object)'
                raise VolumeError(message) from error
            return {}
        modes = driver_spec.get("volumeLifecycleModes") or ["Persistent"]
        if mode not in modes:
            supported = " ".join(f'"{name}"' for name in modes)
            raise VolumeError(
                f'volume mode "{mode}" not supported by driver {source.driver} (only supports [{supported}])'
            )
        return driver_spec

    async def _get_publish_context(self, source: CsiVolumeSource) -> Mapping[str, str]:
        """Returns the VolumeAttachment's attachmentMetadata. Raises `VolumeNotAttachedError` until it is attached."""
        name = CsiVolume(source.driver, source.handle).attachment_name(self._node)
        try:
            attachment = await self._api.get(f"/apis/storage.k8s.io/v1/volumeattachments/{name}")
        except StatusError as error:
            message = f"volume {source.handle} has GET error for volume attachment {name}: {error.message}"
            raise (VolumeNotAttachedError if error.code == 404 else VolumeError)(message) from error
        if attachment["metadata"].get("deletionTimestamp"):
            raise VolumeError(f"volume attachment {name} of volume {source.handle} is being deleted")
        status = attachment.get("status") or {}
        if not status.get("attached"):
            is_full = (status.get("attachError") or {}).get("errorCode") == Code.RESOURCE_EXHAUSTED
            message = f"volume {source.handle} is not attached for volume attachment {name}"
            raise (AttachSlotsFullError if is_full else VolumeNotAttachedError)(message)
        return status.get("attachmentMetadata") or {}

    async def get_secret(self, name: SecretName | None) -> dict[str, str]:
        """Fetches a Secret's decoded data for a CSI call. Raises StatusError."""
        if name is None:
            return {}
        secret = await self._api.get(f"/api/v1/namespaces/{path_segment(name[0])}/secrets/{path_segment(name[1])}")
        try:
            return {key: base64.b64decode(value).decode() for key, value in (secret.get("data") or {}).items()}
        except UnicodeDecodeError as error:
            raise VolumeError(f"Secret {'/'.join(name)} has non-UTF-8 values; CSI secrets must be text") from error


def _supports_fs_group(source: CsiVolumeSource, driver_spec: Obj) -> bool:
    """Evaluates the driver's fsGroupPolicy. By default, fsGroup applies only to single-node volumes with an fsType."""
    policy = driver_spec.get("fsGroupPolicy") or "ReadWriteOnceWithFSType"
    if source.read_only or source.is_block or policy == "None":
        return False
    is_single_node = not {"ReadWriteOnce", "ReadWriteOncePod"}.isdisjoint(source.access_modes)
    return policy == "File" or (bool(source.fs_type) and is_single_node)
