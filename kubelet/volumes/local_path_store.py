"""The on-disk layout of a node's `standard` volumes, shared by the kubelet and `skiff volumes`, `backup` and `restore`.

    pvc-UID/                        the data of a volume
    .claims/pvc-UID                 the PVC that last used it, as JSON
    .trash/TIME.REASON.pvc-UID/     a deleted volume, or data that another copy has replaced
    .skiff-copies/pvc-UID/          its generation and replicas; see `volume_copies.py`

A volume is found by its name, not by the path in its PersistentVolume, so the directory can be moved.
All methods block, and raise OSError.
"""

import re
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import msgspec

from apimachinery import Obj
from component_base.durability import rename, write_private
from component_base.safe_paths import remove_tree
from contracts.local_path_volumes import PROVISIONER, VOLUME_NAME
from contracts.volumes import PROVISIONED_BY

#: The directory's name below the kubelet's root, unless --volumes-dir is given.
DEFAULT_DIRECTORY = "node-folders"
DELETED, REPLACED, MIGRATED = "deleted", "replaced", "migrated"
#: It may have writes that the current copy lacks, so only its owner purges it.
DIVERGED = "diverged"
COPIES = ".skiff-copies"
#: The trash is emptied early while less than this fraction of the filesystem is free; the default eviction threshold.
MIN_FREE_FRACTION = 0.10
_TRASH_ENTRY = re.compile(rf"(\d+)\.({DELETED}|{REPLACED}|{MIGRATED}|{DIVERGED})\.({VOLUME_NAME.pattern})")


def is_local_path_volume(volume: Obj) -> bool:
    """Returns whether a PersistentVolume was created by skiff's built-in local provisioner, which serves the
    StorageClass `standard`.
    """
    annotations = volume["metadata"].get("annotations") or {}
    return annotations.get(PROVISIONED_BY) == PROVISIONER and "local" in volume["spec"]


class ClaimRecord(msgspec.Struct, frozen=True):
    """The namespace, name, size and StorageClass of the PVC that last used a local volume.

    It is stored on disk, so that the PVC can be created again after the API objects are gone.
    """

    namespace: str = ""
    name: str = ""
    size: str = "1Gi"
    storage_class: str = "standard"

    @classmethod
    def from_pv(cls, volume: Obj) -> "ClaimRecord":
        """Returns a record of the PVC to which a PersistentVolume is bound, with the volume's size and StorageClass."""
        spec = volume["spec"]
        claim = spec.get("claimRef") or {}
        size = spec["capacity"]["storage"]
        return cls(claim.get("namespace", ""), claim.get("name", ""), size, spec.get("storageClassName", ""))

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}" if self.name else "<unknown>"


class TrashedVolume(msgspec.Struct, frozen=True, order=True):
    #: Seconds since the epoch.
    time: int
    reason: str
    volume: str
    path: Path


class LocalPathVolumeStore:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.claims = directory / ".claims"
        self.trash = directory / ".trash"
        self.copies = directory / COPIES

    def names(self) -> list[str]:
        """Returns the sorted names of the locally provisioned volumes on this node, excluding deleted ones."""
        return sorted(path.name for path in self.directory.glob("pvc-*") if VOLUME_NAME.fullmatch(path.name))

    def claim(self, volume: str) -> ClaimRecord:
        """Returns the PVC that last used a volume, or an empty record."""
        try:
            return msgspec.json.decode((self.claims / volume).read_bytes(), type=ClaimRecord)
        except (FileNotFoundError, msgspec.DecodeError):
            return ClaimRecord()

    def newest_claims(self, limit: int) -> dict[str, str]:
        """Returns NAMESPACE/PVC by volume, for the newest `limit` volumes that were used and not deleted."""
        claims = {volume: str(claim) for volume in self.names() if (claim := self.claim(volume)).name}
        newest = sorted(claims, key=lambda volume: (self.claims / volume).stat().st_mtime)[-limit:]
        return {volume: claims[volume] for volume in newest}

    def record_claim(self, volume: str, claim: ClaimRecord) -> None:
        with suppress(OSError):  # pods must also start on a full disk; the next mount writes it again
            if self.claim(volume) != claim:
                self.claims.mkdir(exist_ok=True)
                write_private(self.claims / volume, msgspec.json.encode(claim))

    def locate(self, volume: str) -> Path | None:
        """Returns the data directory of a locally provisioned PersistentVolume, or None if its data is not on this
        node.

        The PersistentVolume must exist in the API. If its data is in the trash directory, as after a restore from a
        backup, it is moved back.
        """
        if not VOLUME_NAME.fullmatch(volume):
            return None
        path = self.directory / volume
        if not path.exists():
            deleted = [entry for entry in self.trashed() if (entry.volume, entry.reason) == (volume, DELETED)]
            if not deleted:
                return None
            self.undelete(deleted[-1], volume)
        return path

    def trashed(self) -> list[TrashedVolume]:
        """Returns the local volumes whose data is still kept in the trash directory, oldest first."""
        matches = filter(None, (_TRASH_ENTRY.fullmatch(path.name) for path in self.trash.glob("*")))
        return sorted(TrashedVolume(int(match[1]), match[2], match[3], self.trash / match[0]) for match in matches)

    def trash_path(self, volume: str, reason: str, now: float) -> Path:
        """Returns an unused path in the trash directory to which a local volume's data can be moved.

        Its name contains the time and `reason`.
        """
        while (path := self.trash / f"{int(now)}.{reason}.{volume}").exists():
            now += 1
        return path

    def delete(self, volume: str, now: float) -> None:
        """Deletes a local volume by moving its data to the trash directory, from which it can be recovered until it is
        purged.
        """
        self.trash.mkdir(mode=0o700, exist_ok=True)
        rename(self.directory / volume, self.trash_path(volume, DELETED, now))

    def undelete(self, entry: TrashedVolume, volume: str) -> None:
        rename(entry.path, self.directory / volume)

    def is_disk_low(self) -> bool:
        usage = shutil.disk_usage(self.directory)
        return usage.free < MIN_FREE_FRACTION * usage.total

    def purge(self, should_purge: Callable[[TrashedVolume], bool]) -> list[TrashedVolume]:
        """Permanently removes the matching trash entries, oldest first, and returns them."""
        for leftover in self.trash.glob("purging.*"):
            remove_tree(leftover)
        purged = []
        for entry in filter(should_purge, self.trashed()):
            if entry.path.is_symlink():
                entry.path.unlink()
            else:
                self._remove(entry.path)
            purged.append(entry)
        remaining = {*self.names(), *(entry.volume for entry in self.trashed())} if purged else set()
        for entry in purged:
            if entry.volume not in remaining and not any((self.copies / entry.volume).glob("*/")):
                (self.claims / entry.volume).unlink(missing_ok=True)
                if entry.reason == DELETED:
                    remove_tree(self.copies / entry.volume)
        return purged

    def _remove(self, path: Path) -> None:
        # Renamed first, so that a partly removed volume cannot be undeleted. With no space left even that may fail.
        renamed = path.with_name(f"purging.{path.name}")
        with suppress(OSError):
            rename(path, renamed)
        remove_tree(path if path.exists() else renamed)
