"""Finds the snapshot or volume that a new `sized` PVC is to be created from. It is always of the PVC's namespace."""

from dataclasses import dataclass

from msgspec.structs import replace

from contracts import sized_volumes, volumes
from contracts.sized_volumes import CreateVolume
from contracts.volume_records import VolumeRecord
from controller_manager.addons.sized_volumes.views import CONTENTS, SNAPSHOTS, VolumeSnapshot, VolumeSnapshotContent
from kubeclient.informer import Informer, InformerFactory


class NotReadyError(Exception):
    """A source cannot be used, at least for now. The message is for its namespace's users."""


@dataclass(frozen=True)
class Source:
    node: str
    request: CreateVolume


def resolve(claim: volumes.PersistentVolumeClaim, informers: InformerFactory) -> Source:
    """Returns the node that has a PVC's `data_source`, and the request to it. Raises NotReadyError."""
    assert claim.data_source is not None
    kind, name = claim.data_source
    key, capacity = f"{claim.metadata.namespace}/{name}", claim.sized_capacity
    if (claim.spec.dataSourceRef or {}).get("namespace") not in (None, "", claim.metadata.namespace):
        raise NotReadyError("its dataSourceRef must be in its own namespace")
    if kind == "VolumeSnapshot":
        content = _ready_content(key, informers)
        snapshot, node = content.location
        source, needed = Source(node, CreateVolume(capacity, snapshot=snapshot)), content.status.restoreSize
    else:
        claims = informers.informer_for(volumes.CLAIMS, volumes.PersistentVolumeClaim)
        volume = bound_volume(key, claims, informers.informer_for(volumes.VOLUMES, volumes.PersistentVolume))
        if not volume.node:
            raise NotReadyError(f"PVC {key} is neither `standard` nor `sized`")
        source = Source(
            volume.node, CreateVolume(capacity, volume=volume.metadata.name, generation=generation_of(volume))
        )
        needed = volume.sized_capacity if volume.is_sized else 0  # the size of a `standard` volume means nothing
    if capacity < needed:
        raise NotReadyError(f"{kind} {key} has {sized_volumes.format_size(needed)}; request at least that")
    return Source(source.node, replace(source.request, claim=claim.metadata.key))


def _ready_content(key: str, informers: InformerFactory) -> VolumeSnapshotContent:
    snapshots: Informer[VolumeSnapshot] | None = informers.find(SNAPSHOTS)
    contents: Informer[VolumeSnapshotContent] | None = informers.find(CONTENTS)
    if snapshots is None or contents is None or (snapshot := snapshots.get(key)) is None:
        raise NotReadyError(f"VolumeSnapshot {key} does not exist")
    content = contents.get(snapshot.content_name)
    if content is not None and not content.is_sized:
        raise NotReadyError(f"VolumeSnapshot {key} is of another driver")
    # A tenant can name any content, but only the content says whose it is.
    if content is None or not content.is_bound_to(snapshot) or not content.status.readyToUse:
        raise NotReadyError(f"VolumeSnapshot {key} is not ready to use; see `kubectl describe volumesnapshot`")
    return content


def bound_volume(
    key: str, claims: Informer[volumes.PersistentVolumeClaim], all_volumes: Informer[volumes.PersistentVolume]
) -> volumes.PersistentVolume:
    """Returns the volume of the PVC NAMESPACE/NAME. Raises NotReadyError."""
    if (claim := claims.get(key)) is None:
        raise NotReadyError(f"PVC {key} does not exist")
    volume = all_volumes.get(claim.spec.volumeName)
    # A tenant can name any volume, but only the volume says whose it is.
    if volume is None or volume.spec.claimRef is None or volume.spec.claimRef.uid != claim.metadata.uid:
        raise NotReadyError(f"PVC {key} is not bound")
    return volume


def generation_of(volume: volumes.PersistentVolume) -> int:
    """Returns the generation of a volume's current data. Raises NotReadyError while that is uncertain."""
    record = VolumeRecord.parse(volume.metadata.annotations)
    if record.hold or record.stopped:
        state = "on hold" if record.hold else "being transferred"
        raise NotReadyError(f"volume {volume.metadata.name} is {state}")
    return record.generation
