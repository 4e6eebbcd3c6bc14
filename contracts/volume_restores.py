"""The VolumeRestore: `skiff restore pvc --backup` for clients that have only the API, such as the dashboard.

See docs/decisions/0070-restores-through-the-api.md.
"""

from typing import Annotated, ClassVar

import msgspec

from contracts.backup_manifests import ID_LENGTH
from contracts.storage_operations import GROUP, VERSION, Operation
from contracts.volume_records import JsonStruct

RESTORES = f"/apis/{GROUP}/{VERSION}/volumerestores"

_LABEL = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_ClaimName = Annotated[str, msgspec.Meta(pattern=rf"^{_LABEL}(\.{_LABEL})*$", max_length=253)]


class ReplacedVolume(JsonStruct, frozen=True):
    """The data that a restore may replace. It fails if the PVC has others, so it takes effect at most once."""

    #: The UID of the PVC's PersistentVolume.
    uid: Annotated[str, msgspec.Meta(min_length=1, max_length=100)]
    #: The generation in its annotation skiff.dev/volume-record.
    generation: Annotated[int, msgspec.Meta(ge=0)] = 0


class RestoreSpec(JsonStruct, frozen=True):
    """A PVC in a backup, and where its data go. It needs either newName or inPlace."""

    #: The full ID of the backup, from `kubectl get backupmanifests`.
    backup: Annotated[str, msgspec.Meta(pattern=f"^[0-9a-f]{{{ID_LENGTH}}}$")]
    #: The namespace of the PVC.
    namespace: Annotated[str, msgspec.Meta(pattern=f"^{_LABEL}$", max_length=63)]
    #: The name of the PVC in the backup.
    claimName: _ClaimName
    #: The name of a PVC to create in that namespace. It must not exist.
    newName: _ClaimName = ""
    #: Replaces the PVC's data, and restarts its pods.
    inPlace: ReplacedVolume | None = None


class VolumeRestore(Operation, frozen=True, kw_only=True):
    """A request to restore one PVC from a backup. Deleting it cancels it, unless the data are in place already."""

    collection: ClassVar[str] = RESTORES
    #: What to restore. It is immutable.
    spec: RestoreSpec

    @property
    def transfer_name(self) -> str:
        """The name of the one VolumeTransfer that provides its data."""
        return f"restore-{self.metadata.uid}"
