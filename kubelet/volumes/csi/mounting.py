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
from component_base.isolated_io import isolated
from component_base.locks import Locks
from component_base.rpc import Code
from component_base.tasks import all_of, wait_at_most
from kubeclient.contracts.volumes import CsiVolume
from kubelet.api import Api
from kubelet.pod import Pod
from kubelet.volumes.csi import records
from kubelet.volumes.csi.driver import NODE_CAPABILITY, CsiCallError, CsiNodeClient, CsiSource, SecretName
from kubelet.volumes.csi.records import FOLDER, CsiDriverLookup, CsiVolumeRecord, Unstager, undo
from kubelet.volumes.mounts import Mounts
from kubelet.volumes.payload import AttachLimitError, AttachSlotsFullError, NotAttachedError, VolumeError
from kubelet.volumes.projected_credentials import new_token
from skiff_pb.csi import csi_pb2 as csi

REPUBLISH = 100.0
#: Seconds until the Node's status must list a volume that is to be mounted.
IN_USE_REPORT_TIMEOUT = 30.0
#: Seconds that a pod waits on a node to which its driver can attach no more volumes. Another pod may end in this time.
ATTACH_LIMIT_TIMEOUT = 123.0
POD_INFO = "csi.storage.k8s.io/"


class CsiMounter:
    """Stages, publishes and unpublishes CSI volumes, and tracks the Node's volumesInUse."""

    def __init__(
        self,
        root: Path,
        node: str,
        api: Api,
        drivers: CsiDriverLookup,
        mounts: Mounts,
        clock: Clock,
        notify: Callable[[], None],
    ) -> None:
        """`notify` is called when the volumes `in_use` have changed: the Node's status should soon report them."""
        self._root, self._node, self._api = root, node, api
        self._drivers, self._mounts, self._clock = drivers, mounts, clock
        #: Volumes published since this kubelet started, and when each must be republished.
        self._again: dict[Path, float] = {}
        #: By the directory of each pod's volume.
        self._records = records.load_published(root)
        #: Volumes with nothing mounted, because the driver rejected the first call with a final error.
        self._refused: set[Path] = set()
        #: Volumes that are or were mounted, also before a restart. They need teardown even if later calls fail.
        points = set(mounts.mount_points(root))
        self._begun = {at for at, one in self._records.items() if not points.isdisjoint((one.target, one.staging))}
        #: Since when pods' volumes wait because their driver cannot attach more to this node.
        self._full: dict[Path, float] = {}
        #: By driver and handle: CSI wants one call at a time for each volume.
        self._locks = Locks()
        left = records.load_orphaned(root, self._records)
        self.unstager = Unstager(left, drivers, mounts, clock, self._locks, notify)
        self._notify = notify
        self._reported: frozenset[str] = frozenset()
        self._news = asyncio.Event()

    async def bring(self, pod: Pod, source: CsiSource) -> tuple[str, bool]:
        """Stages and publishes a CSI volume for a pod.

        Returns its path and whether the kubelet must apply fsGroup. Raises VolumeError or StatusError.
        """
        driver = self._drivers.find(source.driver)
        about = await self._about(source)
        home = self._root / "pods" / pod.uid / "volumes" / FOLDER / source.name.replace("/", "~")
        async with self._locks.of((source.driver, source.handle)):
            record = self._records.get(home)
            # The scheduler enforces this, except for pods that set nodeName. Earlier versions allowed several pods.
            held = {(one.driverName, one.volumeHandle) for at, one in self._records.items() if at != home}
            if record is None and "ReadWriteOncePod" in source.access_modes and (source.driver, source.handle) in held:
                raise VolumeError("volume uses the ReadWriteOncePod access mode and is already in use by another pod")
            due = self._again.get(home, 0.0) <= self._clock.now()  # a mount may be from a call that did not finish
            if record is None or due or not await isolated(record.target, self._is_there, record.target):
                try:
                    record = await self._publish(pod, source, driver, about, home)
                except AttachSlotsFullError as error:
                    if about.get("nodeAllocatableUpdatePeriodSeconds"):
                        await self._wait_for_room(source, home, error)
                    raise
                self._full.pop(home, None)
                self._again[home] = self._clock.now() + REPUBLISH if about.get("requiresRepublish") else math.inf
        group = pod.spec.securityContext.fsGroup
        ours = (
            group is not None
            and _supports_fs_group(source, about)
            and not await driver.can(NODE_CAPABILITY.VOLUME_MOUNT_GROUP)
        )
        return record.target, ours

    async def _wait_for_room(self, source: CsiSource, home: Path, error: AttachSlotsFullError) -> None:
        """Raises `AttachLimitError` once a volume has waited ATTACH_LIMIT_TIMEOUT for an attachment slot."""
        now = self._clock.monotonic()
        if now - self._full.setdefault(home, now) >= ATTACH_LIMIT_TIMEOUT:
            del self._full[home]
            await self._drivers.ask_again(source.driver)
            text = "Node has reached its volume attachment limit, rejecting pod"
            raise AttachLimitError(f"{text}: {error}") from error

    async def _publish(
        self, pod: Pod, source: CsiSource, driver: CsiNodeClient, about: Obj, home: Path
    ) -> CsiVolumeRecord:
        attaches = not source.is_ephemeral and about.get("attachRequired") is not False
        attached = await self._attachment(source) if attaches else {}
        stages = not source.is_ephemeral and await driver.can(NODE_CAPABILITY.STAGE_UNSTAGE_VOLUME)
        staging, target = self._places(pod, source, home)
        paths = str(target), str(staging) if stages else ""
        record = CsiVolumeRecord(source.driver, source.handle, *paths, source.is_ephemeral, attaches, source.read_only)
        is_first = record.unique_name not in self.in_use()
        await asyncio.to_thread(records.write, home, record)
        self._records[home] = record
        if await self.unstager.take_over(record.staging):
            self._begun.add(home)
        if is_first:  # the Node's status may still list an earlier pod's use, and be about to drop it
            self._reported -= {record.unique_name}
        if attaches and record.unique_name not in self._reported:
            await self._until_reported(record)
            attached = await self._attachment(source)  # it may have been detached until then
        capability = await driver.capability(source, pod.spec.securityContext.fsGroup)
        if stages:
            await isolated(record.staging, lambda: staging.mkdir(mode=0o750, parents=True, exist_ok=True))
            stage = csi.NodeStageVolumeRequest(
                volume_id=source.handle,
                publish_context=attached,
                staging_target_path=record.staging,
                volume_capability=capability,
                secrets=await self.secret(source.stage_secret),
                volume_context=source.attributes,
            )
            await self._begin(home, driver, "NodeStageVolume", stage)
        attributes, secrets = dict(source.attributes), await self.secret(source.publish_secret)
        if about.get("podInfoOnMount"):
            attributes |= {
                f"{POD_INFO}pod.name": pod.metadata.name,
                f"{POD_INFO}pod.namespace": pod.metadata.namespace,
                f"{POD_INFO}pod.uid": pod.uid,
                f"{POD_INFO}serviceAccount.name": pod.spec.serviceAccountName,
                f"{POD_INFO}ephemeral": str(source.is_ephemeral).lower(),
            }
        # ServiceAccount tokens for the audiences that the driver requests, as one JSON value.
        granted: dict[str, Obj] = {}
        for wanted in about.get("tokenRequests") or ():
            audience = wanted.get("audience") or ""
            status = await new_token(self._api, pod, audience, wanted.get("expirationSeconds") or 3600)
            granted[audience] = {key: status[key] for key in ("token", "expirationTimestamp")}
        tokens = {f"{POD_INFO}serviceAccount.tokens": json.dumps(granted)} if granted else {}
        (secrets if about.get("serviceAccountTokenInSecrets") else attributes).update(tokens)
        publish = csi.NodePublishVolumeRequest(
            volume_id=source.handle,
            publish_context=attached,
            staging_target_path=record.staging,
            target_path=record.target,
            volume_capability=capability,
            readonly=source.read_only,
            secrets=secrets,
            volume_context=attributes,
        )
        if stages:
            await driver.call("NodePublishVolume", publish)
        else:
            await self._begin(home, driver, "NodePublishVolume", publish)
        return record

    async def _begin(self, home: Path, driver: CsiNodeClient, method: str, request: Any) -> None:
        """Makes the first CSI call for a volume, and records whether it needs teardown.

        After a final error with no earlier success it does not: a driver that does not know the volume would reject the
        teardown, too.
        """
        self._refused.discard(home)
        try:
            await driver.call(method, request)
        except CsiCallError as error:
            if error.is_final and home not in self._begun:
                self._refused.add(home)
            raise
        self._begun.add(home)

    async def take_back(self, uid: str) -> None:
        """Unmounts all volumes of a finished pod. Raises VolumeError while a driver fails or is not running."""
        pod = self._root / "pods" / uid
        self._full = {home: since for home, since in self._full.items() if not home.is_relative_to(pod)}
        await all_of(*(self._take_back(home, one) for home, one in self._records.items() if home.is_relative_to(pod)))

    async def _take_back(self, home: Path, record: CsiVolumeRecord) -> None:
        driver = self._drivers.find(record.driverName)
        async with self._locks.of((record.driverName, record.volumeHandle)):
            others = [one for at, one in self._records.items() if at != home and at not in self._refused]
            # Whether no other pod needs the volume to be staged.
            is_last = bool(record.staging) and all(one.staging != record.staging for one in others)
            if home not in self._refused:
                request = csi.NodeUnpublishVolumeRequest(volume_id=record.volumeHandle, target_path=record.target)
                await undo(driver, "NodeUnpublishVolume", request, record.target, self._mounts)
                if is_last:
                    await self.unstager.leave(record)
            elif is_last:
                await asyncio.to_thread(records.forget_staged, record)
            self._refused.discard(home)
            self._begun.discard(home)
            await isolated(home, records.forget, home, record)
            del self._records[home]
            self._again.pop(home, None)
        await self.unstager.unstage(record.staging)
        if record.attached:
            self._notify()

    def renew_at(self, uid: str) -> float:
        """Returns when a pod's volumes must be republished; infinity if never."""
        pod = self._root / "pods" / uid
        return min((at for home, at in self._again.items() if home.is_relative_to(pod)), default=math.inf)

    def is_due(self, uid: str) -> bool:
        return self.renew_at(uid) <= self._clock.now()

    def in_use(self) -> list[str]:
        """Returns the attached volumes that must not be detached now, by their names in the Node's status."""
        known = (*self._records.values(), *self.unstager.left.values())
        return sorted({record.unique_name for record in known if record.attached})

    def reported(self, names: Sequence[str]) -> None:
        """Records that the Node's status.volumesInUse now lists these volumes."""
        self._reported = frozenset(names)
        self._news.set()

    async def _until_reported(self, record: CsiVolumeRecord) -> None:
        """Waits until status.volumesInUse lists the volume; before that, it could be detached while mounted here."""
        until = self._clock.monotonic() + IN_USE_REPORT_TIMEOUT
        self._notify()
        while record.unique_name not in self._reported:
            if self._clock.monotonic() >= until:
                text = "has not been added to the list of VolumesInUse in the node's volume status"
                raise VolumeError(f"volume {record.volumeHandle} {text}")
            self._news.clear()
            await wait_at_most(until - self._clock.monotonic(), self._news, self._clock)

    def writable(self) -> list[tuple[str, CsiVolumeRecord]]:
        """Returns (PersistentVolume name, record) once for each volume that is mounted read-write."""
        records = [(home, self._records[home]) for home in self._again]
        found = {home.name: one for home, one in records if not one.ephemeral and not one.read_only}
        return sorted(found.items())

    def published(self, target: str) -> CsiVolumeRecord | None:
        """Returns the record of the volume published at a path, or None."""
        return next((record for record in self._records.values() if record.target == target), None)

    def driver(self, record: CsiVolumeRecord) -> CsiNodeClient:
        """Returns the client for a record's CSI driver. Raises VolumeError if it is not registered."""
        return self._drivers.find(record.driverName)

    def _places(self, pod: Pod, source: CsiSource, home: Path) -> tuple[Path, Path]:
        """Returns (staging path, target path)."""
        plugins = self._root / "plugins/kubernetes.io/csi"
        if source.is_block:
            devices = plugins / "volumeDevices"
            return devices / "staging" / source.name, devices / "publish" / source.name / pod.uid
        digest = hashlib.sha256(source.handle.encode()).hexdigest()
        return plugins / source.driver / digest / "globalmount", home / "mount"

    def _is_there(self, target: str) -> bool:
        return target in self._mounts.mount_points(Path(target)) or Path(target).is_block_device()

    async def _about(self, source: CsiSource) -> Obj:
        """Returns the CSIDriver's spec, empty if there is none.

        Raises VolumeError for an unsupported lifecycle mode.
        """
        mode = "Ephemeral" if source.is_ephemeral else "Persistent"
        try:
            about: Obj = (await self._api.get(f"/apis/storage.k8s.io/v1/csidrivers/{source.driver}")).get("spec") or {}
        except StatusError as error:
            if error.code != 404:
                raise
            if source.is_ephemeral:
                text = f'volume mode "{mode}" not supported by driver {source.driver} (no CSIDriver object)'
                raise VolumeError(text) from error
            return {}
        modes = about.get("volumeLifecycleModes") or ["Persistent"]
        if mode not in modes:
            known = " ".join(f'"{one}"' for one in modes)
            raise VolumeError(f'volume mode "{mode}" not supported by driver {source.driver} (only supports [{known}])')
        return about

    async def _attachment(self, source: CsiSource) -> Mapping[str, str]:
        """Returns the VolumeAttachment's attachmentMetadata. Raises `NotAttachedError` until it is attached."""
        name = CsiVolume(source.driver, source.handle).attachment(self._node)
        try:
            found = await self._api.get(f"/apis/storage.k8s.io/v1/volumeattachments/{name}")
        except StatusError as error:
            text = f"volume {source.handle} has GET error for volume attachment {name}: {error.message}"
            raise (NotAttachedError if error.code == 404 else VolumeError)(text) from error
        if found["metadata"].get("deletionTimestamp"):
            raise VolumeError(f"volume attachment {name} of volume {source.handle} is being deleted")
        status = found.get("status") or {}
        if not status.get("attached"):
            is_full = (status.get("attachError") or {}).get("errorCode") == Code.RESOURCE_EXHAUSTED
            text = f"volume {source.handle} is not attached for volume attachment {name}"
            raise (AttachSlotsFullError if is_full else NotAttachedError)(text)
        return status.get("attachmentMetadata") or {}

    async def secret(self, name: SecretName | None) -> dict[str, str]:
        """Fetches a Secret's decoded data for a CSI call. Raises StatusError."""
        if name is None:
            return {}
        found = await self._api.get(f"/api/v1/namespaces/{name[0]}/secrets/{name[1]}")
        try:
            return {key: base64.b64decode(value).decode() for key, value in (found.get("data") or {}).items()}
        except UnicodeDecodeError as error:
            raise VolumeError(f"Secret {'/'.join(name)} has non-UTF-8 values; CSI secrets must be text") from error


def _supports_fs_group(source: CsiSource, about: Obj) -> bool:
    """Evaluates the driver's fsGroupPolicy. By default, fsGroup applies only to single-node volumes with an fsType."""
    policy = about.get("fsGroupPolicy") or "ReadWriteOnceWithFSType"
    if source.read_only or source.is_block or policy == "None":
        return False
    alone = not {"ReadWriteOnce", "ReadWriteOncePod"}.isdisjoint(source.access_modes)
    return policy == "File" or (bool(source.fs_type) and alone)
