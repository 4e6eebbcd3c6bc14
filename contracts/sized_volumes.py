"""The StorageClass `sized`, and the Node annotations through which the control plane reaches its CSI driver.

Requests and responses travel like those of `local_path_volumes.py`. The kubelet turns each request into a call of the
driver's Controller service, as sidecars would, so a node needs no additional permission.
See docs/decisions/0060-sized-volumes.md.
"""

import re
from collections.abc import Mapping
from typing import Annotated

import msgspec

from apimachinery import Obj
from contracts.local_path_volumes import PREFIX

#: The name of the CSI driver, and the provisioner of its classes.
DRIVER = "sized.storage.skiff.dev"
CLASS_NAME = "sized"
MIB = 1 << 20
#: What a volume takes in a pool in addition to its capacity: the log of its filesystem.
LOG_BYTES = 64 * MIB
#: XFS has no smaller filesystems.
MIN_CAPACITY = 256 * MIB
MAX_BYTES = 1 << 60
#: On a Node that has a working pool: a `PoolReport`, as JSON.
POOL_ANNOTATION = "skiff.dev/pool"
#: In each pool. They fit into a sixth of the space for a Node's annotations.
MAX_SNAPSHOTS = 500
#: `snapshot-` and a UID. Such a name allows no path traversal.
SNAPSHOT_NAME = re.compile(r"snapshot-[0-9a-f][-0-9a-f]{0,40}")
#: The volume attribute in which the kubelet tells the driver the PersistentVolume's capacity, in bytes.
CAPACITY_ATTRIBUTE = "capacity"
HOW_TO_GET_ROOM = "delete snapshots or volumes there, or run `skiff up` on that node with a larger --pool-size"
_EXPANDED = "expanded "

_Bytes = Annotated[int, msgspec.Meta(ge=0, le=MAX_BYTES)]


class CreateVolume(msgspec.Struct, frozen=True, tag=True, omit_defaults=True):
    """Creates a volume: empty, or from a snapshot or a volume of the same node. The response is as for MAKE."""

    capacity: _Bytes
    snapshot: str = ""
    volume: str = ""
    #: The generation that the node must have of `volume`.
    generation: int = 0
    #: NAMESPACE/PVC, for a copy, which has data before any pod has used it.
    claim: str = ""


class ExpandVolume(msgspec.Struct, frozen=True, tag=True):
    """The response is `format_expanded`, or a failure."""

    capacity: _Bytes


class CreateSnapshot(msgspec.Struct, frozen=True, tag=True):
    """On success, the kubelet removes the request in the write that adds the snapshot to its `PoolReport`."""

    volume: str
    generation: int
    capacity: _Bytes


class DeleteSnapshot(msgspec.Struct, frozen=True, tag=True):
    """The response is GONE, or a failure."""


Request = CreateVolume | ExpandVolume | CreateSnapshot | DeleteSnapshot


class SnapshotReport(msgspec.Struct, frozen=True, array_like=True):
    capacity: _Bytes
    #: In seconds since the epoch.
    time: Annotated[int, msgspec.Meta(ge=0, lt=1 << 33)]


class PoolReport(msgspec.Struct, frozen=True):
    """What a kubelet says about its pool. It only applies to that node."""

    #: The bytes that can still be reserved, including those of deleted volumes.
    available: _Bytes
    snapshots: dict[str, SnapshotReport] = {}

    @classmethod
    def parse(cls, annotations: Mapping[str, str] | None) -> "PoolReport | None":
        """Returns the report in a Node's annotations; None if it is absent or malformed."""
        try:
            return msgspec.json.decode((annotations or {})[POOL_ANNOTATION], type=cls)
        except (KeyError, msgspec.MsgspecError, RecursionError):
            return None

    @property
    def largest_volume(self) -> int:
        """The capacity of the largest volume that fits; 0 if none does."""
        capacity = (self.available - LOG_BYTES) // MIB * MIB
        return capacity if capacity >= MIN_CAPACITY else 0


def encode(message: Request | PoolReport) -> str:
    return msgspec.json.encode(message).decode()


def parse_request(value: str) -> Request | None:
    """Returns the request in an annotation's value; None for any other value."""
    try:
        return msgspec.json.decode(value, type=Request)
    except (msgspec.MsgspecError, RecursionError):
        return None


def snapshot_annotations(annotations: Mapping[str, str]) -> dict[str, str]:
    """Returns the requests and responses about snapshots among a Node's annotations, by snapshot name."""
    by_name = {key.removeprefix(PREFIX): value for key, value in annotations.items() if key.startswith(PREFIX)}
    return {name: value for name, value in by_name.items() if SNAPSHOT_NAME.fullmatch(name)}


def format_expanded(capacity: int) -> str:
    return f"{_EXPANDED}{capacity}"


def parse_expanded(value: str) -> int:
    """Returns the capacity in a response to ExpandVolume; 0 for any other value."""
    return int(match[1]) if (match := re.fullmatch(f"{_EXPANDED}([0-9]{{1,19}})", value)) else 0


def capacity_for(requested: int) -> int:
    """Returns the capacity of a volume for which this many bytes are requested."""
    return max(MIN_CAPACITY, -(-requested // MIB) * MIB)


def format_size(size: int) -> str:
    """Returns bytes as a quantity, rounded down to whole MiB."""
    return f"{size >> 30}Gi" if size >> 30 and size // MIB % 1024 == 0 else f"{size // MIB}Mi"


def volume_source(name: str) -> Obj:
    """Returns the part of a PersistentVolume's spec that refers to the driver's volume of this name."""
    return {"csi": {"driver": DRIVER, "volumeHandle": name, "fsType": "xfs"}}
