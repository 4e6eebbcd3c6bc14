"""What the kubelet notes on disk about volumes of CSI drivers, before it calls the driver; and unstages unused ones."""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Protocol

import msgspec

from component_base.clock import Clock
from component_base.isolated_io import isolated
from component_base.locks import Locks
from component_base.pki import write_private
from component_base.rpc import Code
from kubeclient.agreements.volumes import CsiVolume
from kubelet.volumes.csi.driver import CallError, Driver
from kubelet.volumes.mounts import Mounts, unmount_all
from kubelet.volumes.payload import VolumeError
from skiff_pb.csi import csi_pb2 as csi

log = logging.getLogger(__name__)
FOLDER = "kubernetes.io~csi"
NAME = "vol_data.json"


class DriverRecord(msgspec.Struct, frozen=True):
    """What a driver was asked for, for one pod."""

    driverName: str
    volumeHandle: str
    target: str
    staging: str = ""
    ephemeral: bool = False
    #: Whether the volume had to be attached to this node. Records of earlier versions do not say so.
    attached: bool = True
    read_only: bool = False

    @property
    def unique_name(self) -> str:
        return CsiVolume(self.driverName, self.volumeHandle).unique_name


class Finder(Protocol):
    def find(self, name: str) -> Driver: ...
    async def ask_again(self, name: str) -> None: ...


def of_pods(root: Path) -> dict[Path, DriverRecord]:
    """By the folder of each pod's volume."""
    files = (root / "pods").glob(f"*/volumes/{FOLDER}/*/{NAME}")
    return {file.parent: record for file, record in _whole(files)}


def without_pods(root: Path, used: Mapping[Path, DriverRecord]) -> dict[str, DriverRecord]:
    """By the path where they are staged. A pod's record counts more than a note: it is removed last."""
    plugins = root / "plugins/kubernetes.io/csi"
    files = (*plugins.glob("*/*/globalmount.json"), *plugins.glob("volumeDevices/staging/*.json"))
    staged = {record.staging for record in used.values()}
    return {record.staging: record for _, record in _whole(files) if record.staging not in staged}


def _whole(files: Iterable[Path]) -> Iterator[tuple[Path, DriverRecord]]:
    for file in files:
        try:
            yield file, msgspec.json.decode(file.read_bytes(), type=DriverRecord)
        except msgspec.MsgspecError as error:  # as after a power cut, which has ended all mounts, too
            log.error("%s is damaged, so its volume is forgotten: %s", file, error)


def write(home: Path, record: DriverRecord) -> None:
    Path(record.target).parent.mkdir(mode=0o750, parents=True, exist_ok=True)
    write_private(home / NAME, msgspec.json.encode(record))


def forget(home: Path, record: DriverRecord) -> None:
    target = Path(record.target)
    if target.is_file() and target.stat().st_size == 0:
        target.unlink()  # on which a device was mounted
    remove_empty(target, target.parent)
    (home / NAME).unlink(missing_ok=True)
    remove_empty(home)


def note_staged(record: DriverRecord) -> None:
    write_private(Path(f"{record.staging}.json"), msgspec.json.encode(record))


def drop_note(record: DriverRecord) -> None:
    Path(f"{record.staging}.json").unlink(missing_ok=True)


def forget_staged(record: DriverRecord) -> None:
    remove_empty(Path(record.staging))
    drop_note(record)
    remove_empty(Path(record.staging).parent)


def remove_empty(*folders: Path) -> None:
    """Drivers have to remove what they were given; not all do."""
    for folder in folders:
        with contextlib.suppress(OSError):
            folder.rmdir()


#: Seconds between attempts, doubled after each.
FIRST_PAUSE, LONGEST_PAUSE = 2.0, 122.0


class Unstager:
    """A pod ends when its volumes are unpublished. If a driver cannot unstage one of them, that is tried again until it
    works, or until another pod wants the volume. Until then the Node's status lists it as in use, so that no other node
    gets it.
    """

    def __init__(
        self,
        left: dict[str, DriverRecord],
        drivers: Finder,
        mounts: Mounts,
        clock: Clock,
        locks: Locks,
        use_changed: Callable[[], None],
    ) -> None:
        """`left` is what an earlier kubelet has left staged, by path."""
        self.left, self._drivers, self._mounts = left, drivers, mounts
        self._clock, self._locks, self._use_changed = clock, locks, use_changed
        self._news = asyncio.Event()

    async def run(self) -> None:
        pause = FIRST_PAUSE
        while True:
            if not self.left:
                self._news.clear()
                await self._news.wait()
                pause = FIRST_PAUSE
            await self._clock.sleep(pause)
            for staging in list(self.left):
                await self.unstage(staging)
            pause = min(2 * pause, LONGEST_PAUSE)

    async def leave(self, record: DriverRecord) -> None:
        """Notes a volume that was unpublished from its last pod. The caller holds the volume's lock."""
        await asyncio.to_thread(note_staged, record)
        self.left[record.staging] = record
        self._news.set()

    async def take_over(self, staging: str) -> bool:
        """For a new pod, which has a record of its own by now. Returns whether the volume may still be staged."""
        record = self.left.pop(staging, None)
        if record is not None:
            await asyncio.to_thread(drop_note, record)
        return record is not None

    async def unstage(self, staging: str) -> None:
        """Does nothing if another pod has taken the volume over, and only logs what the driver refuses."""
        record = self.left.get(staging)
        if record is None:
            return
        async with self._locks.of((record.driverName, record.volumeHandle)):
            if self.left.get(staging) is not record:
                return
            request = csi.NodeUnstageVolumeRequest(volume_id=record.volumeHandle, staging_target_path=staging)
            try:
                driver = self._drivers.find(record.driverName)
                await undo(driver, "NodeUnstageVolume", request, staging, self._mounts)
            except (VolumeError, OSError) as error:
                log.warning("volume %s of %s stays staged for now: %s", record.volumeHandle, record.driverName, error)
                return
            await asyncio.to_thread(forget_staged, record)
            del self.left[staging]
        if record.attached:
            self._use_changed()


async def undo(driver: Driver, method: str, request: Any, path: str, mounts: Mounts) -> None:
    """Unmounts the path itself if the driver does not know the volume any more: it was deleted while it was mounted,
    as happens when somebody deletes a pod without waiting for its end. Raises CallError and OSError.
    """
    try:
        await driver.call(method, request)
    except CallError as error:
        if error.code is not Code.NOT_FOUND:
            raise
        await isolated(path, unmount_all, mounts, Path(path))
