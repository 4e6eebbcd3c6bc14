"""Keeps a VolumeTransfer from acting on other data than its author saw, as when it is applied again. Pure."""

from collections.abc import Sequence

from contracts.storage_operations import VolumeTransfer
from contracts.volume_records import Hold
from skiff.errors import CommandError
from skiff.operations.cluster import Volume

_ADVICE = "Nothing was changed. If you still want this, run the `skiff volumes` or `skiff restore` command for it"


def check(transfer: VolumeTransfer, volumes: Sequence[Volume]) -> None:
    """Raises CommandError unless the volumes, which must be locked, have the UIDs and generations in the spec."""
    spec = transfer.spec
    by_name = {volume.name: volume for volume in volumes}
    for request in spec.volumes:
        if (volume := by_name.get(request.name)) is None:
            raise CommandError(f"{request.name} is not a `standard` PersistentVolume")
        if not request.uid:
            raise CommandError(f"spec.volumes lacks the uid and generation of {volume.name}. {_ADVICE}")
        # A periodic replication is for whatever data are current when its turn comes.
        is_periodic = transfer.is_automatic and spec.type == "Replicate"
        check_volume(volume, request.uid, volume.record.generation if is_periodic else request.generation)


def check_volume(volume: Volume, uid: str, generation: int) -> None:
    """Raises CommandError unless a volume has the UID and generation that a request names."""
    if uid != volume.uid:
        raise CommandError(f"this request is for an earlier PersistentVolume named {volume.name}. {_ADVICE}")
    if generation != volume.record.generation:
        raise CommandError(
            f"this request is for generation {generation} of PVC {volume.claim}, "
            f"which now has generation {volume.record.generation}. {_ADVICE}"
        )


def check_record_is_current(volume: Volume, latest_generation: int) -> None:
    """Raises CommandError if the record may be behind the nodes: in a restored datastore, old requests match again."""
    if latest_generation > volume.record.generation or volume.record.copy_hold not in (Hold.NONE, Hold.EMPTY):
        raise CommandError(f"a node may have a later generation of PVC {volume.claim} than this request. {_ADVICE}")
