"""The API group storage.skiff.dev: the cluster's backup schedule, its backups, and transfers of volumes.

A controller or a command creates an operation, and one control-plane node claims and coordinates it.
Only administrators have access. The CRDs are generated from these types, and `kubectl explain` shows the `#:` comments.
"""

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Annotated, ClassVar, Literal, TypeVar

import msgspec

from apimachinery import Obj
from contracts.local_path_volumes import VOLUME_NAME
from contracts.volume_records import JsonStruct
from kubeclient.views import Meta

GROUP, VERSION = "storage.skiff.dev", "v1alpha1"
SCHEDULES = f"/apis/{GROUP}/{VERSION}/clusterbackupschedules"
BACKUPS = f"/apis/{GROUP}/{VERSION}/clusterbackups"
TRANSFERS = f"/apis/{GROUP}/{VERSION}/volumetransfers"
#: A cluster has one schedule.
SCHEDULE_NAME = "default"
#: Keeps a running operation that is deleted until it has been rolled back.
FINALIZER = f"{GROUP}/coordinator"
#: Marks the operations that the controller has created.
AUTOMATIC_LABEL = f"{GROUP}/automatic"
#: Another coordinator takes over an operation that has not changed for TAKEOVER_SECONDS.
HEARTBEAT_SECONDS, TAKEOVER_SECONDS = 10.0, 40.0
MIN_BACKUP_INTERVAL_SECONDS = 300
OUT_OF_SERVICE_TAINT = "node.kubernetes.io/out-of-service"
#: The value with which `skiff volumes failover` sets that taint. It is removed when the node is Ready again.
FAILOVER_TAINT_VALUE = "skiff-failover"

_VolumeName = Annotated[str, msgspec.Meta(pattern=f"^{VOLUME_NAME.pattern}$")]
_Count = Annotated[int, msgspec.Meta(ge=0)]


class Phase(StrEnum):
    PENDING = "Pending"
    RUNNING = "Running"
    #: A transfer's new copies are complete. From here on it is never rolled back.
    SWITCHING = "Switching"
    SUCCEEDED = "Succeeded"
    #: It has finished, but a node or volume has a problem.
    INCOMPLETE = "Incomplete"
    FAILED = "Failed"

    @property
    def is_final(self) -> bool:
        return self in (Phase.SUCCEEDED, Phase.INCOMPLETE, Phase.FAILED)


class VolumeStatus(JsonStruct, frozen=True):
    """The result for one volume: its node, the time of its data, and the copy or backup that has them."""

    #: The name of the PersistentVolume.
    name: str
    #: Its PVC, as NAMESPACE/NAME.
    claim: str = ""
    #: The node that has the data; for a transfer, the new copy.
    node: str = ""
    #: The node that had the volume before the transfer.
    previousNode: str = ""
    #: The volume's generation, which increases with each migration, failover and restore.
    generation: int = 0
    #: The copy or backup that has the data. `skiff volumes copies` shows a volume's copies.
    copy: str = ""
    #: The volume's path on that node.
    path: str = ""
    #: The time of the data, in RFC 3339 format.
    time: str = ""
    #: The consistency of the backup, or how it is incomplete.
    mark: str = ""
    #: What is wrong with this volume, if anything.
    problem: str = ""
    #: If set, the volume is held until `skiff volumes release`, since its backup was not marked consistent.
    repairId: str = ""


class NodeStatus(JsonStruct, frozen=True):
    """One node's part of a backup. Without a snapshot, it has failed."""

    #: The name of the Node.
    name: str
    #: The ID of its backup in the repository.
    snapshot: str = ""
    #: What its backup lacks.
    problems: tuple[str, ...] = ()
    #: Flaws that do not make the backup incomplete.
    warnings: tuple[str, ...] = ()


class OperationStatus(JsonStruct, frozen=True):
    """The progress and the result of an operation."""

    #: Succeeded, Incomplete and Failed are final. Incomplete means that a node or volume has a problem.
    #: A transfer that has reached Switching has complete copies, and is never rolled back.
    phase: Phase = Phase.PENDING
    #: The current step, or the result.
    message: str = ""
    #: The process that runs the operation, as NODE/RANDOM.
    coordinator: str = ""
    #: How many coordinators have claimed the operation.
    attempts: int = 0
    #: When the coordinator last reported, in RFC 3339 format. If it stops, another one takes over.
    heartbeatTime: str = ""
    #: When the phase became final, in RFC 3339 format.
    completionTime: str = ""
    #: The result for each volume.
    volumes: tuple[VolumeStatus, ...] = ()
    #: For a backup: the result for each node.
    nodes: tuple[NodeStatus, ...] = ()


class Operation(JsonStruct, frozen=True, kw_only=True):
    collection: ClassVar[str]
    metadata: Meta
    #: The progress and the result, which the coordinator writes.
    status: OperationStatus = OperationStatus()

    @property
    def path(self) -> str:
        return self.metadata.path(self.collection)

    @property
    def is_automatic(self) -> bool:
        return AUTOMATIC_LABEL in self.metadata.labels


class ScheduleSpec(JsonStruct, frozen=True):
    """Where and how often all nodes are backed up. The password and the storage credentials stay on the nodes."""

    #: The location of the restic repository.
    repository: str
    #: The time between two backups.
    intervalSeconds: Annotated[int, msgspec.Meta(ge=MIN_BACKUP_INTERVAL_SECONDS)]
    #: How many of the last backups are kept.
    keep: Annotated[int, msgspec.Meta(ge=1)]
    #: For how many days one more backup each is kept.
    keepDaily: _Count = 0
    #: For how many weeks one more backup each is kept.
    keepWeekly: _Count = 0
    #: For how many months one more backup each is kept.
    keepMonthly: _Count = 0
    #: When the credentials were set, in milliseconds since the epoch. Later ones replace earlier ones.
    credentialsRevision: _Count = 0
    #: Whether workers get the credentials of the storage.
    shareStorageCredentials: bool = False
    #: Whether no scheduled backup starts.
    suspend: bool = False


class ClusterBackupSchedule(JsonStruct, frozen=True):
    """The schedule of backups to a restic repository, which `skiff backup schedule set` creates."""

    collection: ClassVar[str] = SCHEDULES
    metadata: Meta
    #: Where and how often all nodes are backed up.
    spec: ScheduleSpec


class BackupSpec(JsonStruct, frozen=True):
    """The nodes to back up; all by default. With verify, each instead restores its last backup to scratch space."""

    #: The nodes to back up; all by default.
    nodes: tuple[str, ...] = ()
    #: Whether each node instead restores its last backup to scratch space.
    verify: bool = False


class ClusterBackup(Operation, frozen=True, kw_only=True):
    """One backup to the schedule's repository. Deleting this object deletes no data."""

    collection: ClassVar[str] = BACKUPS
    #: What to back up. It is immutable.
    spec: BackupSpec = BackupSpec()


class TransferVolume(JsonStruct, frozen=True):
    """A PersistentVolume, and optionally the copy or the backup that it is to get.

    The transfer fails unless the volume has this uid, and its annotation skiff.dev/volume-record this generation.
    """

    #: The name of the PersistentVolume.
    name: _VolumeName
    #: The copy on the destination that it is to get, from `skiff volumes copies`.
    copy: str = ""
    #: The ID of the backup that it is to get, from `skiff backup list`.
    snapshot: str = ""
    #: The worker whose repository has the snapshot; "" for the main repository.
    worker: str = ""
    #: The volume's name in the backup, if that differs.
    savedName: str = ""
    #: The UID of the PersistentVolume. The transfer fails if it has another one.
    uid: str = ""
    #: The generation in its annotation skiff.dev/volume-record. The transfer fails if it has another one.
    generation: _Count = 0


TransferType = Literal["Migrate", "Replicate", "Failover", "Restore", "Select"]


class TransferSpec(JsonStruct, frozen=True):
    """Volumes that are transferred together. Without a destination node, one is chosen."""

    #: Migrate moves the volumes and their pods. Replicate updates their replicas. Failover replaces those of a lost
    #: node by replicas or backups. Restore takes a backup's data. Select makes an existing copy the current one.
    type: TransferType
    #: The volumes, which must be on one node.
    volumes: Annotated[tuple[TransferVolume, ...], msgspec.Meta(min_length=1, max_length=100)]
    #: The node that gets the data. By default, one is chosen.
    destination: str = ""
    #: If set, the transfer fails unless the volumes are still on this node.
    source: str = ""
    #: For a failover: only replicas up to this age are promoted.
    maxAgeSeconds: _Count = 0
    #: Whether pods are stopped even if a PodDisruptionBudget forbids it.
    disableEviction: bool = False


class VolumeTransfer(Operation, frozen=True, kw_only=True):
    """One migration, replication, failover or restore of volumes, or a choice of their copy. Deleting it cancels it."""

    collection: ClassVar[str] = TRANSFERS
    #: What to transfer. It is immutable.
    spec: TransferSpec


#: In the order in which their CRDs are installed.
KINDS = ClusterBackupSchedule, ClusterBackup, VolumeTransfer
AnyOperation = TypeVar("AnyOperation", bound=Operation)


def manifest(kind: type[Operation | ClusterBackupSchedule], spec: JsonStruct, **metadata: object) -> Obj:
    """Returns a new API object."""
    body = msgspec.json.decode(msgspec.json.encode(spec))
    return {"apiVersion": f"{GROUP}/{VERSION}", "kind": kind.__name__, "metadata": metadata, "spec": body}


def oldest_first(operations: Iterable[AnyOperation]) -> list[AnyOperation]:
    return sorted(operations, key=lambda obj: (obj.metadata.creationTimestamp or "", obj.status.completionTime))


def current_cycle(backups: Sequence[ClusterBackup]) -> list[ClusterBackup]:
    """Returns the last finished backup of all nodes, and the later ones of single nodes. Both are oldest first."""
    finished = [backup for backup in backups if backup.status.phase.is_final and not backup.spec.verify]
    full = [index for index, backup in enumerate(finished) if not backup.spec.nodes]
    return finished[full[-1] :] if full else []


def describe_problems(nodes: Iterable[NodeStatus], volumes: Iterable[VolumeStatus]) -> list[str]:
    problems = [problem for node in nodes for problem in node.problems]
    return problems + [f"PVC {volume.claim} {volume.problem}" for volume in volumes if volume.problem]
