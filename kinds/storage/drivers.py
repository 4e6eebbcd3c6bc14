"""CSIDrivers, CSINodes and VolumeAttachments: validation, warnings and table columns."""

from itertools import chain
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, duplicate, invalid, required, too_long
from apimachinery.kind import RESET_BY_STATUS, Kind, ValidationRules
from kinds.core import persistent_volume
from kinds.parts.fields import duplicate_indexes, semantic_equal
from kinds.parts.metadata import validate_immutable, validate_label_key, validate_object_meta
from kinds.parts.table_cells import AGE, NAME

_TOKEN_WARNING = (
    "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible "
    "logging of tokens in volume attributes"
)


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    spec, old_spec = obj["spec"], (old or {}).get("spec") or {}
    token_requests = spec.get("tokenRequests")
    if not token_requests or spec.get("serviceAccountTokenInSecrets") is not None:
        return []
    return [] if semantic_equal(token_requests, old_spec.get("tokenRequests")) else [_TOKEN_WARNING]


CSI_DRIVER = Kind(
    "storage.k8s.io/v1 csidrivers CSIDriver c all",
    rules=ValidationRules(
        update=lambda new, old: validate_immutable(
            new["spec"].get("attachRequired"), old["spec"].get("attachRequired"), SPEC.child("attachedRequired")
        )
    ),
    warnings=warnings,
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
    requires_resource_version=True,
    return_deleted_object=True,
    generation_fields=("spec",),
    initial_generation=0,
)


def _validate_node_driver(driver: Obj, path: Path) -> Errors:
    node = driver.get("nodeID") or ""
    keys = driver.get("topologyKeys") or []
    if len(node) > 256:
        yield invalid(path.child("nodeID"), node, "must be 256 characters or less")
    duplicates = duplicate_indexes(keys)
    for index, key in enumerate(keys):
        if not key:
            yield required(path)
        if index in duplicates:
            yield duplicate(path, key)
        yield from validate_label_key(key, path)


def validate_csi_node_update(new: Obj, old: Obj) -> Errors:
    def drivers(obj: Obj) -> dict[Any, Obj]:
        items = (obj.get("spec") or {}).get("drivers") or ()
        return {driver.get("name"): {k: v for k, v in driver.items() if k != "allocatable"} for driver in items}

    new_drivers = drivers(new)
    old_drivers = drivers(old)
    shared = [name for name in old_drivers if name in new_drivers]
    return [
        e for name in shared for e in validate_immutable(new_drivers[name], old_drivers[name], SPEC.child("drivers"))
    ]


CSI_NODE = Kind(
    "storage.k8s.io/v1 csinodes CSINode c all",
    rules=ValidationRules(
        parts={"CSINodeDriver": _validate_node_driver}, update=validate_csi_node_update, meta_on_update=True
    ),
    columns=(NAME, "Drivers|integer||0|How many CSI drivers the node has.|#spec.drivers", AGE),
    requires_resource_version=True,
    return_deleted_object=True,
)

#: Bytes in `attachmentMetadata`.
MAX_METADATA_BYTES = 256 * 1024


def _validate_attachment_source(source: Obj, path: Path) -> Errors:
    name = source.get("persistentVolumeName")
    inline = source.get("inlineVolumeSpec")
    if name == "" and inline is None:
        return [required(path.child("persistentVolumeName"), "must specify non empty persistentVolumeName")]
    if inline is None or name is not None:
        return []
    return persistent_volume.validate_inline_spec(inline, path.child("inlineVolumeSpec"))


def validate_status(new: Obj, old: Obj) -> Errors:
    """Validates a VolumeAttachment's status update. Unlike for other kinds, metadata is validated as on create."""
    status, path = new["status"], Path("status")
    yield from validate_object_meta(new["metadata"], False, names.dns1123_subdomain)
    if (
        len("".join(chain.from_iterable((status.get("attachmentMetadata") or {}).items())).encode())
        > MAX_METADATA_BYTES
    ):
        yield too_long(path.child("attachmentMetadata"), "", MAX_METADATA_BYTES)


VOLUME_ATTACHMENT = Kind(
    "storage.k8s.io/v1 volumeattachments VolumeAttachment c all status:status",
    rules=ValidationRules(
        parts={"VolumeAttachmentSource": _validate_attachment_source},
        meta_on_update=True,
        subresources={"status": validate_status},
    ),
    columns=(
        NAME,
        "Attacher|string|name|0|VolumeAttachmentSpec.attacher|spec.attacher",
        "PV|string||0|VolumeAttachmentSource.persistentVolumeName|spec.source.persistentVolumeName",
        "Node|string||0|VolumeAttachmentSpec.nodeName|spec.nodeName",
        "Attached|boolean||0|VolumeAttachmentStatus.attached|status.attached",
        AGE,
    ),
    initial_status={"attached": False},
    requires_resource_version=True,
    return_deleted_object=True,
    preserved_on_status_update=RESET_BY_STATUS,
)
