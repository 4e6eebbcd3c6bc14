"""On-disk records of CSI volumes, written before the driver is called; and unstaging of unused volumes."""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Protocol

import msgspec

from component_base.backoff import Backoff
from component_base.clock import Clock
from component_base.durability import write_private
from component_base.isolated_io import run_isolated
from component_base.locks import KeyedLocks
from component_base.rpc import Code
from contracts.volumes import CsiVolume
from kubelet.volumes.csi.driver import CsiCallError, CsiNodeClient
from kubelet.volumes.mounts import MountOperations, unmount_all
from kubelet.volumes.projected_files import VolumeError
from skiff_pb.csi import csi_pb2 as csi

log = logging.getLogger(__name__)
PLUGIN_DIR = "kubernetes.io~csi"
RECORD_FILE = "vol_data.json"


class CsiVolumeRecord(msgspec.Struct, frozen=True):
    """The persisted record (vol_data.json) of one CSI volume of one pod."""

    driverName: str
    volumeHandle: str
    target: str
    staging: str = ""
    ephemeral: bool = False
    #: Whether the volume had to be attached to this node. Missing in records of earlier versions.
    attached: bool = True
    read_only: bool = False

    @property
    def unique_name(self) -> str:
        return CsiVolume(self.driverName, self.volumeHandle).unique_name


class CsiDriverLookup(Protocol):
    def find(self, name: str) -> CsiNodeClient: ...
    async def refresh_node_info(self, name: str) -> None: ...


def load_published_volumes(root: Path) -> dict[Path, CsiVolumeRecord]:
    """Loads the CSI volume records of all pods, keyed by volume directory."""
    files = (root / "pods").glob(f"*/volumes/{PLUGIN_DIR}/*/{RECORD_FILE}")
    return {file.parent: record for file, record in _read_valid(files)}


def load_orphaned_staged_volumes(root: Path, published: Mapping[Path, CsiVolumeRecord]) -> dict[str, CsiVolumeRecord]:
    """Loads the records of staged volumes that no pod uses, keyed by staging path.

    A pod's record takes precedence over a staging record, since it is removed last.
    """
    plugins = root / "plugins/kubernetes.io/csi"
    files = (*plugins.glob("*/*/globalmount.json"), *plugins.glob("volumeDevices/staging/*.json"))
    staged = {record.staging for record in published.values()}
    return {record.staging: record for _, record in _read_valid(files) if record.staging not in staged}


def _read_valid(files: Iterable[Path]) -> Iterator[tuple[Path, CsiVolumeRecord]]:
    for file in files:
        try:
            yield file, msgspec.json.decode(file.read_bytes(), type=CsiVolumeRecord)
        except msgspec.MsgspecError as error:  # e.g. after a power failure, which also dropped all mounts
            log.error("ignoring corrupt CSI volume record %s: %s", file, error)


def write_volume_record(volume_dir: Path, record: CsiVolumeRecord) -> None:
    Path(record.target).parent.mkdir(mode=0o750, parents=True, exist_ok=True)
    write_private(volume_dir / RECORD_FILE, msgspec.json.encode(record))


def remove_published_volume_files(volume_dir: Path, record: CsiVolumeRecord) -> None:
    """Removes a pod volume's record and its empty directories."""
    target = Path(record.target)
    if target.is_file() and target.stat().st_size == 0:
        target.unlink()  # the mount point of a block device
    remove_empty_directories(target, target.parent)
    (volume_dir / RECORD_FILE).unlink(missing_ok=True)
    remove_empty_directories(volume_dir)


def create_staging_directory(record: CsiVolumeRecord) -> None:
    # `exist_ok` would stat it, which fails on a broken mount. Only NodeStageVolume can repair that.
    with contextlib.suppress(FileExistsError):
        Path(record.staging).mkdir(mode=0o750, parents=True)


def write_staging_record(record: CsiVolumeRecord) -> None:
    write_private(Path(f"{record.staging}.json"), msgspec.json.encode(record))


def remove_staging_record(record: CsiVolumeRecord) -> None:
    Path(f"{record.staging}.json").unlink(missing_ok=True)


def remove_staged_volume_files(record: CsiVolumeRecord) -> None:
    remove_empty_directories(Path(record.staging))
    remove_staging_record(record)
    remove_empty_directories(Path(record.staging).parent)


def remove_empty_directories(*directories: Path) -> None:
    """Removes directories if they are empty. CSI drivers should do this, but not all do."""
    for directory in directories:
        with contextlib.suppress(OSError):
            directory.rmdir()


#: Seconds between attempts, doubled after each.
INITIAL_RETRY_DELAY, MAX_RETRY_DELAY = 2.0, 122.0


class CsiVolumeUnstager:
    """Unstages CSI volumes in the background, so that pod termination only waits for unpublishing.

    A failure is retried until it succeeds or another pod needs the volume. Meanwhile the Node's status lists it as in
    use, so that no other node gets it.
    """

    def __init__(
        self,
        pending: dict[str, CsiVolumeRecord],
        drivers: CsiDriverLookup,
        mounts: MountOperations,
        clock: Clock,
        locks: KeyedLocks,
        on_in_use_change: Callable[[], None],
    ) -> None:
        """`pending` holds the volumes left staged before a kubelet restart, by staging path."""
        self.pending = pending
        self._drivers = drivers
        self._mounts = mounts
        self._clock = clock
        self._locks = locks
        self._on_in_use_change = on_in_use_change
        self._wake = asyncio.Event()

    async def run(self) -> None:
        backoff = Backoff(INITIAL_RETRY_DELAY, MAX_RETRY_DELAY)
        while True:
            if not self.pending:
                self._wake.clear()
                await self._wake.wait()
                backoff.reset()
            await self._clock.sleep(backoff.step())
            for staging in list(self.pending):
                await self.unstage(staging)

    async def enqueue(self, record: CsiVolumeRecord) -> None:
        """Queues a volume for unstaging after its last pod has unpublished it. The caller holds the volume's lock."""
        await asyncio.to_thread(write_staging_record, record)
        self.pending[record.staging] = record
        self._wake.set()

    async def cancel_unstage(self, staging: str) -> bool:
        """Cancels the pending NodeUnstageVolume call for the path `staging`, because a new pod needs the CSI volume.

        The new pod's volume record must already exist. Returns whether the volume may still be staged.
        """
        record = self.pending.pop(staging, None)
        if record is not None:
            await asyncio.to_thread(remove_staging_record, record)
        return record is not None

    async def unstage(self, staging: str) -> None:
        """Calls NodeUnstageVolume unless another pod has taken the volume over. Driver errors are only logged."""
        record = self.pending.get(staging)
        if record is None:
            return
        async with self._locks.for_key((record.driverName, record.volumeHandle)):
            if self.pending.get(staging) is not record:
                return
            request = csi.NodeUnstageVolumeRequest(volume_id=record.volumeHandle, staging_target_path=staging)
            try:
                driver = self._drivers.find(record.driverName)
                await call_unpublish_or_unstage(driver, "NodeUnstageVolume", request, staging, self._mounts)
            except (VolumeError, OSError) as error:
                log.warning("cannot unstage %s of %s, will retry: %s", record.volumeHandle, record.driverName, error)
                return
            await asyncio.to_thread(remove_staged_volume_files, record)
            del self.pending[staging]
        if record.attached:
            self._on_in_use_change()


async def call_unpublish_or_unstage(
    driver: CsiNodeClient, method: str, request: Any, path: str, mounts: MountOperations
) -> None:
    """Calls NodeUnpublishVolume or NodeUnstageVolume. Raises `CsiCallError` or OSError.

    On NOT_FOUND, unmounts the path itself: the volume was deleted while mounted, as happens after a forced pod
    deletion.
    """
    try:
        await driver.call(method, request)
    except CsiCallError as error:
        if error.code is not Code.NOT_FOUND:
            raise
        await run_isolated(path, unmount_all, mounts, Path(path))
