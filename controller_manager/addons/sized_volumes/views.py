"""Typed views of the VolumeSnapshot API, snapshot.storage.k8s.io/v1 (KEP-177)."""

from msgspec import Struct

from contracts import volumes
from contracts.sized_volumes import DRIVER, SNAPSHOT_NAME
from kubeclient.views import Meta

GROUP = "snapshot.storage.k8s.io"
SNAPSHOTS = f"/apis/{GROUP}/v1/volumesnapshots"
CONTENTS = f"/apis/{GROUP}/v1/volumesnapshotcontents"
SNAPSHOT_CLASSES = f"/apis/{GROUP}/v1/volumesnapshotclasses"
DEFAULT_CLASS = "snapshot.storage.kubernetes.io/is-default-class"
#: On a content: the node that was asked to take the snapshot. It is written before the request.
NODE_ANNOTATION = "storage.skiff.dev/node"


class SnapshotError(Struct, frozen=True):
    message: str = ""
    time: str = ""


class SnapshotSource(Struct, frozen=True):
    persistentVolumeClaimName: str = ""
    volumeSnapshotContentName: str = ""


class SnapshotSpec(Struct, frozen=True):
    source: SnapshotSource = SnapshotSource()
    volumeSnapshotClassName: str = ""


class SnapshotStatus(Struct, frozen=True):
    boundVolumeSnapshotContentName: str = ""
    creationTime: str = ""
    readyToUse: bool | None = None
    restoreSize: str | int | None = None
    error: SnapshotError | None = None


class VolumeSnapshot(Struct, frozen=True):
    metadata: Meta
    spec: SnapshotSpec = SnapshotSpec()
    status: SnapshotStatus = SnapshotStatus()

    @property
    def path(self) -> str:
        return self.metadata.path(SNAPSHOTS)

    @property
    def content_name(self) -> str:
        """A new content is named as upstream's controller would name it, so that only one of them creates it."""
        return self.spec.source.volumeSnapshotContentName or f"snapcontent-{self.metadata.uid}"

    @property
    def claim_key(self) -> str:
        name = self.spec.source.persistentVolumeClaimName
        return name and f"{self.metadata.namespace}/{name}"


class ContentSource(Struct, frozen=True):
    volumeHandle: str = ""
    snapshotHandle: str = ""


class ContentSpec(Struct, frozen=True):
    driver: str = ""
    deletionPolicy: str = "Retain"
    source: ContentSource = ContentSource()
    volumeSnapshotRef: volumes.ClaimRef = volumes.ClaimRef()


class ContentStatus(Struct, frozen=True):
    snapshotHandle: str = ""
    #: In nanoseconds since the epoch.
    creationTime: int = 0
    readyToUse: bool | None = None
    restoreSize: int = 0
    error: SnapshotError | None = None


class VolumeSnapshotContent(Struct, frozen=True):
    metadata: Meta
    spec: ContentSpec = ContentSpec()
    status: ContentStatus = ContentStatus()

    @property
    def path(self) -> str:
        return self.metadata.path(CONTENTS)

    @property
    def is_sized(self) -> bool:
        return self.spec.driver == DRIVER

    @property
    def location(self) -> tuple[str, str]:
        """The snapshot's name in the pool, and its node once that is chosen. The handle is NAME@NODE."""
        if handle := self.spec.source.snapshotHandle or self.status.snapshotHandle:
            name, _, node = handle.partition("@")
            return (name, node) if SNAPSHOT_NAME.fullmatch(name) else ("", "")
        # The VolumeSnapshot's UID stays the same if a restored datastore creates its content again.
        name = f"snapshot-{self.spec.volumeSnapshotRef.uid or self.metadata.uid}"
        return name, self.metadata.annotations.get(NODE_ANNOTATION, "")

    def is_bound_to(self, snapshot: VolumeSnapshot) -> bool:
        reference = self.spec.volumeSnapshotRef
        return (reference.key, reference.uid) == (snapshot.metadata.key, snapshot.metadata.uid)


class VolumeSnapshotClass(Struct, frozen=True):
    metadata: Meta
    driver: str = ""
    deletionPolicy: str = "Retain"
