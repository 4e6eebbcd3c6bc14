"""CSIDrivers, CSINodes and VolumeAttachments: validation, warnings and table columns."""

from itertools import chain
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, duplicate, invalid, required, too_long
from apimachinery.kind import RESET_BY_STATUS, Kind, Rules
from kinds.core import persistent_volume
from kinds.parts.fields import duplicate_indexes, same
from kinds.parts.metadata import immutable, label_key, object_meta
from kinds.parts.table_cells import AGE, NAME

_TOKENS = (
    "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible "
    "logging of tokens in volume attributes"
)


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    spec, before = obj["spec"], (old or {}).get("spec") or {}
    wanted = spec.get("tokenRequests")
    if not wanted or spec.get("serviceAccountTokenInSecrets") is not None:
        return []
    return [] if same(wanted, before.get("tokenRequests")) else [_TOKENS]


CSI_DRIVER = Kind(
    "storage.k8s.io/v1 csidrivers CSIDriver c all",
    rules=Rules(
        update=lambda new, old: immutable(
            new["spec"].get("attachRequired"), old["spec"].get("attachRequired"), SPEC.child("attachedRequired")
        )
    ),
    advice=warnings,
    columns=(
        NAME,
        "AttachRequired|boolean||0|CSIDriverSpec.attachRequired|spec.attachRequired=true",
        "PodInfoOnMount|boolean||0|CSIDriverSpec.podInfoOnMount|spec.podInfoOnMount",
        "StorageCapacity|boolean||0|CSIDriverSpec.storageCapacity|spec.storageCapacity",
        "TokenRequests|string||0|CSIDriverSpec.tokenRequests|spec.tokenRequests.audience=<unset>",
        "RequiresRepublish|boolean||0|CSIDriverSpec.requiresRepublish|spec.requiresRepublish",
        "Modes|string||0|CSIDriverSpec.volumeLifecycleModes|spec.volumeLifecycleModes=<none>",
        AGE,
    ),
    needs_version=True,
    returned_when_deleted=True,
    generation=("spec",),
    first_generation=0,
)


def _driver(driver: Obj, path: Path) -> Errors:
    node, keys = driver.get("nodeID") or "", driver.get("topologyKeys") or []
    if len(node) > 256:
        yield invalid(path.child("nodeID"), node, "must be 256 characters or less")
    again = duplicate_indexes(keys)
    for number, key in enumerate(keys):
        if not key:
            yield required(path)
        if number in again:
            yield duplicate(path, key)
        yield from label_key(key, path)


def node_validate_update(new: Obj, old: Obj) -> Errors:
    def drivers(obj: Obj) -> dict[Any, Obj]:
        listed = (obj.get("spec") or {}).get("drivers") or ()
        return {one.get("name"): {k: v for k, v in one.items() if k != "allocatable"} for one in listed}

    mine, theirs = drivers(new), drivers(old)
    shared = [name for name in theirs if name in mine]
    return [e for name in shared for e in immutable(mine[name], theirs[name], SPEC.child("drivers"))]


CSI_NODE = Kind(
    "storage.k8s.io/v1 csinodes CSINode c all",
    rules=Rules(parts={"CSINodeDriver": _driver}, update=node_validate_update, meta_on_update=True),
    columns=(NAME, "Drivers|integer||0|How many CSI drivers the node has.|#spec.drivers", AGE),
    needs_version=True,
    returned_when_deleted=True,
)

#: Bytes in `attachmentMetadata`.
MAX_METADATA_BYTES = 256 * 1024


def _source(source: Obj, path: Path) -> Errors:
    name, inline = source.get("persistentVolumeName"), source.get("inlineVolumeSpec")
    if name == "" and inline is None:
        return [required(path.child("persistentVolumeName"), "must specify non empty persistentVolumeName")]
    if inline is None or name is not None:
        return []
    return persistent_volume.inline(inline, path.child("inlineVolumeSpec"))


def validate_status(new: Obj, old: Obj) -> Errors:
    """Validates a VolumeAttachment's status update. Unlike for other kinds, metadata is validated as on create."""
    status, path = new["status"], Path("status")
    yield from object_meta(new["metadata"], False, names.dns1123_subdomain)
    if (
        len("".join(chain.from_iterable((status.get("attachmentMetadata") or {}).items())).encode())
        > MAX_METADATA_BYTES
    ):
        yield too_long(path.child("attachmentMetadata"), "", MAX_METADATA_BYTES)


VOLUME_ATTACHMENT = Kind(
    "storage.k8s.io/v1 volumeattachments VolumeAttachment c all status:status",
    rules=Rules(
        parts={"VolumeAttachmentSource": _source}, meta_on_update=True, subresources={"status": validate_status}
    ),
    columns=(
        NAME,
        "Attacher|string|name|0|VolumeAttachmentSpec.attacher|spec.attacher",
        "PV|string||0|VolumeAttachmentSource.persistentVolumeName|spec.source.persistentVolumeName",
        "Node|string||0|VolumeAttachmentSpec.nodeName|spec.nodeName",
        "Attached|boolean||0|VolumeAttachmentStatus.attached|status.attached",
        AGE,
    ),
    first_status={"attached": False},
    needs_version=True,
    returned_when_deleted=True,
    kept_by_status=RESET_BY_STATUS,
)
