"""PersistentVolumes: defaulting, write strategy, validation, warnings and table columns."""

import copy
import posixpath

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, Path, Warnings, forbidden, invalid, not_supported, required
from apimachinery.kind import Kind, ValidationRules
from kinds.parts import deprecated_node_labels, table_cells
from kinds.parts.field_rules import TypeValidator
from kinds.parts.fields import copy_field, format_diff, semantic_equal
from kinds.parts.metadata import IMMUTABLE, validate_immutable
from kinds.parts.resource_validation import validate_positive_quantity
from kinds.parts.table_cells import AGE, NAME, Cells
from kinds.podspec import api_warnings, defaults, in_tree_volumes
from kinds.podspec.api_warnings import DEPRECATED_VOLUMES
from kinds.podspec.pvc_validation import validate_access_modes
from kinds.podspec.scheduling_validation import validate_node_selector
from kinds.podspec.volumes import FIELD_NAMES_IN_ERRORS, validate_nfs

CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
DEPRECATED_CLASS_ANNOTATION = (CLASS_ANNOTATION, 'deprecated since v1.8; use "storageClassName" attribute instead')
_DEPRECATED_MOUNT_OPTIONS = (
    "volume.beta.kubernetes.io/mount-options",
    'deprecated since v1.31; use "mountOptions" attribute instead',
)

#: Old types of volumes about which upstream does not warn in PersistentVolumes.
_NO_DEPRECATION_WARNING = frozenset(("flocker", "quobyte"))


def set_defaults(obj: Obj) -> None:
    spec = obj["spec"]
    kinds = ("hostPath", "rbd", "iscsi", "azureDisk", "scaleIO")
    if sources := {kind: spec[kind] for kind in kinds if spec.get(kind) is not None}:
        defaults.set_volume_defaults(sources)
    if spec.get("azureFile") is not None:
        spec["azureFile"].setdefault("secretNamespace", None)


def prepare_for_create(volume: Obj, now: str) -> None:
    volume["status"]["lastPhaseTransitionTime"] = now


def set_phase_transition_time(volume: Obj, old: Obj, now: str) -> None:
    status, old_status = volume.setdefault("status", {}), old.get("status") or {}
    new_time = status.get("lastPhaseTransitionTime")
    old_time = old_status.get("lastPhaseTransitionTime")
    if status.get("phase") == old_status.get("phase"):
        if new_time is None:
            copy_field(status, old_status, "lastPhaseTransitionTime")
    elif new_time is None or new_time == old_time:
        status["lastPhaseTransitionTime"] = now


#: In the order in which upstream looks for them.
SOURCES = (
    "hostPath", "gcePersistentDisk", "awsElasticBlockStore", "glusterfs", "flocker", "nfs", "rbd", "quobyte",
    "cephfs", "iscsi", "cinder", "fc", "flexVolume", "azureFile", "vsphereVolume", "photonPersistentDisk",
    "portworxVolume", "azureDisk", "scaleIO", "local", "storageos", "csi",
)  # fmt: skip


def validate(obj: Obj) -> Errors:
    spec = obj.get("spec") or {}
    field_path = SPEC.child("capacity")
    capacity = spec.get("capacity") or {}
    if not capacity:
        yield required(field_path)
    if "storage" not in capacity or len(capacity) > 1:
        yield not_supported(field_path, capacity or None, ("storage",))
    for item_path, text in field_path.items(capacity):
        yield from validate_positive_quantity(text, item_path)
    if spec.get("volumeAttributesClassName") == "":
        yield required(SPEC.child("volumeAttributesClassName"), "an empty string is disallowed")


def _validate_spec(spec: Obj, path: Path) -> Errors:
    yield from validate_access_modes(spec.get("accessModes") or [], path.child("accessModes"))
    yield from _validate_source(spec, path)
    root = posixpath.normpath((spec.get("hostPath") or {}).get("path") or ".") == "/"
    if root and spec.get("persistentVolumeReclaimPolicy") == "Recycle":
        yield forbidden(path.child("persistentVolumeReclaimPolicy"), "may not be 'recycle' for a hostPath mount of '/'")


_IN_LINE = "in the context of inline volumes"


def validate_inline_spec(spec: Obj, path: Path) -> Errors:
    """Validates the `inlineVolumeSpec` of a VolumeAttachment."""
    yield from [
        forbidden(path.child(field), f"may not be specified {_IN_LINE}")
        for field in ("claimRef", "capacity", "nodeAffinity", "storageClassName")
        if spec.get(field) or (spec.get(field) is not None and field in ("claimRef", "nodeAffinity"))
    ]
    if spec.get("csi") is None:
        yield required(path.child("csi"), f"has to be specified {_IN_LINE}")
    if (spec.get("persistentVolumeReclaimPolicy") or "Retain") != "Retain":
        yield forbidden(path.child("persistentVolumeReclaimPolicy"), f"may only be Retain {_IN_LINE}")
    if (spec.get("volumeMode") or "Filesystem") != "Filesystem":
        yield forbidden(path.child("volumeMode"), f"may not specify volumeMode other than Filesystem {_IN_LINE}")
    yield from _validate_spec_fields({**spec, "nodeAffinity": None}, path)


def _validate_source(spec: Obj, path: Path) -> Errors:
    present = [kind for kind in SOURCES if spec.get(kind) is not None]
    if not present:
        yield required(path, "must specify a volume type")
        return
    yield from [
        forbidden(path.child(FIELD_NAMES_IN_ERRORS.get(kind, kind)), "may not specify more than 1 volume type")
        for kind in present[1:]
        if kind != "flexVolume"
    ]
    if present[0] == "local" and spec.get("nodeAffinity") is None:
        yield required(path.child("nodeAffinity"), "Local volume requires node affinity")


PARTS = {
    **in_tree_volumes.PARTS,
    "NFSVolumeSource": validate_nfs,
    "NodeSelector": validate_node_selector,
    "PersistentVolumeSpec": _validate_spec,
}
_validate_spec_fields = TypeValidator("core.v1.PersistentVolumeSpec", PARTS)


def _provisioner(volume: Obj) -> str:
    """Returns who has created a volume. Those of skiff's own provisioners can move to another node."""
    annotations = (volume.get("metadata") or {}).get("annotations") or {}
    return annotations.get("pv.kubernetes.io/provisioned-by", "")


def validate_update(new: Obj, old: Obj) -> Errors:
    spec, old_spec = new.get("spec") or {}, old.get("spec") or {}
    source = {kind: copy.deepcopy(spec[kind]) for kind in SOURCES if spec.get(kind) is not None}
    old_source = {kind: old_spec[kind] for kind in SOURCES if old_spec.get(kind) is not None}
    if "csi" in source and "csi" in old_source and old_source["csi"].get("controllerExpandSecretRef") is None:
        source["csi"].pop("controllerExpandSecretRef", None)
    # Upstream allows a new affinity for all volumes with the feature gate MutablePVNodeAffinity (KEP-5381).
    has_movable_path = "local" in source and "local" in old_source and _provisioner(old) == "skiff.dev/node-folder"
    is_movable = has_movable_path or _provisioner(old) == "sized.storage.skiff.dev"
    if not has_movable_path and not semantic_equal(source, old_source):
        detail = f"spec.persistentvolumesource is immutable after creation\n{format_diff(old_source, source)}"
        yield forbidden(SPEC.child("persistentvolumesource"), detail)
    yield from validate_immutable(spec.get("volumeMode"), old_spec.get("volumeMode"), Path("volumeMode"))
    affinity = spec.get("nodeAffinity")
    old_affinity = None if is_movable else old_spec.get("nodeAffinity")
    if old_affinity is not None and not semantic_equal(
        affinity, deprecated_node_labels.replace_deprecated_labels(old_affinity, affinity)
    ):
        yield invalid(Path("nodeAffinity"), affinity, f"{IMMUTABLE}, except for updating from beta label to GA")
    if old_spec.get("volumeAttributesClassName") is not None and spec.get("volumeAttributesClassName") is None:
        yield forbidden(SPEC.child("volumeAttributesClassName"), "update from non-nil value to nil is forbidden")


def deprecated_annotation_warnings(obj: Obj, *deprecated: tuple[str, str]) -> list[str]:
    annotations = obj["metadata"].get("annotations")
    return (
        [f"metadata.annotations[{name}]: {detail}" for name, detail in deprecated if name in annotations]
        if annotations
        else []
    )


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    spec, path = obj["spec"], Path("spec")
    yield from deprecated_annotation_warnings(obj, DEPRECATED_CLASS_ANNOTATION, _DEPRECATED_MOUNT_OPTIONS)
    if spec.get("persistentVolumeReclaimPolicy") == "Recycle":
        detail = "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic"
        yield f"spec.persistentVolumeReclaimPolicy: {detail} provisioning."
    yield from deprecated_node_labels.required_term_warnings(
        spec.get("nodeAffinity") or {}, "required", path.child("nodeAffinity")
    )
    old = DEPRECATED_VOLUMES.keys() & spec.keys() - _NO_DEPRECATION_WARNING
    yield from [
        f"{path.child(api_warnings.FIELD_NAMES_IN_WARNINGS.get(kind, kind))}: {DEPRECATED_VOLUMES[kind]}"
        for kind in sorted(old)
    ]


def storage_class_of(obj: Obj) -> str:
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    return str(annotations.get(CLASS_ANNOTATION) or (obj.get("spec") or {}).get("storageClassName") or "")


def phase_cell(obj: Obj) -> str:
    if (obj.get("metadata") or {}).get("deletionTimestamp"):
        return "Terminating"
    return str((obj.get("status") or {}).get("phase") or "")


def table_row(obj: Obj, now: float) -> Cells:
    spec = obj.get("spec") or {}
    claim = spec.get("claimRef")
    claim_cell = f"{claim.get('namespace') or ''}/{claim.get('name') or ''}" if claim is not None else ""
    return [
        table_cells.format_access_modes(spec.get("accessModes")),
        phase_cell(obj),
        claim_cell,
        storage_class_of(obj),
    ]


PERSISTENT_VOLUME = Kind(
    "v1 persistentvolumes PersistentVolume c all short=pv status:status",
    defaults=set_defaults,
    rules=ValidationRules(parts=PARTS, create=validate, update=validate_update, meta_on_update=True),
    warnings=warnings,
    columns=(
        NAME,
        'Capacity|string||0|PersistentVolumeSpec.capacity|spec.capacity.storage="0"',
        "Access Modes|string||0|PersistentVolumeSpec.accessModes",
        "Reclaim Policy|string||0|PersistentVolumeSpec.persistentVolumeReclaimPolicy"
        "|spec.persistentVolumeReclaimPolicy",
        "Status|string||0|PersistentVolumeStatus.phase",
        "Claim|string||0|PersistentVolumeSpec.claimRef",
        "StorageClass|string||0|StorageClass of the pv",
        "VolumeAttributesClass|string||0|VolumeAttributesClass of the pv|spec.volumeAttributesClassName=<unset>",
        "Reason|string||0|PersistentVolumeStatus.reason|status.reason",
        AGE,
        "VolumeMode|string||1|PersistentVolumeSpec.volumeMode|spec.volumeMode=<unset>",
    ),
    row=table_row,
    initial_status={"phase": "Pending"},
    return_deleted_object=True,
    prepare_for_create=prepare_for_create,
    prepare_for_status_update=set_phase_transition_time,
)
