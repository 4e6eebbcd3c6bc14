"""PersistentVolumes: defaulting, write strategy, validation, warnings and table columns."""

import copy
import posixpath

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, Path, Warnings, forbidden, invalid, not_supported, required
from apimachinery.kind import Kind, Rules
from kinds.parts import node_labels, table_cells
from kinds.parts.field_rules import TypeValidator
from kinds.parts.fields import differences, same, take
from kinds.parts.metadata import IMMUTABLE, immutable
from kinds.parts.resource_validation import positive_amount
from kinds.parts.table_cells import AGE, NAME, Cells
from kinds.podspec import api_warnings, defaults, in_tree_volumes
from kinds.podspec.api_warnings import DEPRECATED_VOLUMES
from kinds.podspec.placement import node_selector
from kinds.podspec.pvc_validation import access_modes
from kinds.podspec.volumes import MISSPELT, nfs

CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
OLD_CLASS = (CLASS_ANNOTATION, 'deprecated since v1.8; use "storageClassName" attribute instead')
_OLD_OPTIONS = (
    "volume.beta.kubernetes.io/mount-options",
    'deprecated since v1.31; use "mountOptions" attribute instead',
)

#: Old types of volumes about which upstream does not warn in PersistentVolumes.
_UNMENTIONED = frozenset(("flocker", "quobyte"))


def default(obj: Obj) -> None:
    spec = obj["spec"]
    kinds = ("hostPath", "rbd", "iscsi", "azureDisk", "scaleIO")
    if sources := {kind: spec[kind] for kind in kinds if spec.get(kind) is not None}:
        defaults.volume(sources)
    if spec.get("azureFile") is not None:
        spec["azureFile"].setdefault("secretNamespace", None)


def create(volume: Obj, now: str) -> None:
    volume["status"]["lastPhaseTransitionTime"] = now


def set_phase_transition_time(volume: Obj, old: Obj, now: str) -> None:
    status, before = volume.setdefault("status", {}), old.get("status") or {}
    moment, known = status.get("lastPhaseTransitionTime"), before.get("lastPhaseTransitionTime")
    if status.get("phase") == before.get("phase"):
        if moment is None:
            take(status, before, "lastPhaseTransitionTime")
    elif moment is None or moment == known:
        status["lastPhaseTransitionTime"] = now


#: In the order in which upstream looks for them.
SOURCES = (
    "hostPath", "gcePersistentDisk", "awsElasticBlockStore", "glusterfs", "flocker", "nfs", "rbd", "quobyte",
    "cephfs", "iscsi", "cinder", "fc", "flexVolume", "azureFile", "vsphereVolume", "photonPersistentDisk",
    "portworxVolume", "azureDisk", "scaleIO", "local", "storageos", "csi",
)  # fmt: skip


def validate(obj: Obj) -> Errors:
    spec, place = obj.get("spec") or {}, SPEC.child("capacity")
    capacity = spec.get("capacity") or {}
    if not capacity:
        yield required(place)
    if "storage" not in capacity or len(capacity) > 1:
        yield not_supported(place, capacity or None, ("storage",))
    for where, text in place.items(capacity):
        yield from positive_amount(text, where)
    if spec.get("volumeAttributesClassName") == "":
        yield required(SPEC.child("volumeAttributesClassName"), "an empty string is disallowed")


def _specification(spec: Obj, path: Path) -> Errors:
    yield from access_modes(spec.get("accessModes") or [], path.child("accessModes"))
    yield from _source(spec, path)
    root = posixpath.normpath((spec.get("hostPath") or {}).get("path") or ".") == "/"
    if root and spec.get("persistentVolumeReclaimPolicy") == "Recycle":
        yield forbidden(path.child("persistentVolumeReclaimPolicy"), "may not be 'recycle' for a hostPath mount of '/'")


_IN_LINE = "in the context of inline volumes"


def inline(spec: Obj, path: Path) -> Errors:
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
    yield from _fields({**spec, "nodeAffinity": None}, path)


def _source(spec: Obj, path: Path) -> Errors:
    given = [kind for kind in SOURCES if spec.get(kind) is not None]
    if not given:
        yield required(path, "must specify a volume type")
        return
    yield from [
        forbidden(path.child(MISSPELT.get(kind, kind)), "may not specify more than 1 volume type")
        for kind in given[1:]
        if kind != "flexVolume"
    ]
    if given[0] == "local" and spec.get("nodeAffinity") is None:
        yield required(path.child("nodeAffinity"), "Local volume requires node affinity")


PARTS = {
    **in_tree_volumes.PARTS,
    "NFSVolumeSource": nfs,
    "NodeSelector": node_selector,
    "PersistentVolumeSpec": _specification,
}
_fields = TypeValidator("core.v1.PersistentVolumeSpec", PARTS)


def validate_update(new: Obj, old: Obj) -> Errors:
    spec, before = new.get("spec") or {}, old.get("spec") or {}
    mine = {kind: copy.deepcopy(spec[kind]) for kind in SOURCES if spec.get(kind) is not None}
    theirs = {kind: before[kind] for kind in SOURCES if before.get(kind) is not None}
    if "csi" in mine and "csi" in theirs and theirs["csi"].get("controllerExpandSecretRef") is None:
        mine["csi"].pop("controllerExpandSecretRef", None)
    if not same(mine, theirs):
        detail = f"spec.persistentvolumesource is immutable after creation\n{differences(theirs, mine)}"
        yield forbidden(SPEC.child("persistentvolumesource"), detail)
    yield from immutable(spec.get("volumeMode"), before.get("volumeMode"), Path("volumeMode"))
    affinity, fixed = spec.get("nodeAffinity"), before.get("nodeAffinity")
    if fixed is not None and not same(affinity, node_labels.renamed(fixed, affinity)):
        yield invalid(Path("nodeAffinity"), affinity, f"{IMMUTABLE}, except for updating from beta label to GA")
    if before.get("volumeAttributesClassName") is not None and spec.get("volumeAttributesClassName") is None:
        yield forbidden(SPEC.child("volumeAttributesClassName"), "update from non-nil value to nil is forbidden")


def deprecated_annotation_warnings(obj: Obj, *old: tuple[str, str]) -> list[str]:
    table = obj["metadata"].get("annotations")
    return [f"metadata.annotations[{name}]: {detail}" for name, detail in old if name in table] if table else []


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    spec, path = obj["spec"], Path("spec")
    yield from deprecated_annotation_warnings(obj, OLD_CLASS, _OLD_OPTIONS)
    if spec.get("persistentVolumeReclaimPolicy") == "Recycle":
        detail = "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic"
        yield f"spec.persistentVolumeReclaimPolicy: {detail} provisioning."
    yield from node_labels.required_terms(spec.get("nodeAffinity") or {}, "required", path.child("nodeAffinity"))
    old = DEPRECATED_VOLUMES.keys() & spec.keys() - _UNMENTIONED
    yield from [
        f"{path.child(api_warnings.PLACES.get(kind, kind))}: {DEPRECATED_VOLUMES[kind]}" for kind in sorted(old)
    ]


def class_of(obj: Obj) -> str:
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    return str(annotations.get(CLASS_ANNOTATION) or (obj.get("spec") or {}).get("storageClassName") or "")


def phase(obj: Obj) -> str:
    if (obj.get("metadata") or {}).get("deletionTimestamp"):
        return "Terminating"
    return str((obj.get("status") or {}).get("phase") or "")


def row(obj: Obj, now: float) -> Cells:
    spec = obj.get("spec") or {}
    claim = spec.get("claimRef")
    shown = f"{claim.get('namespace') or ''}/{claim.get('name') or ''}" if claim is not None else ""
    return [table_cells.access_modes(spec.get("accessModes")), phase(obj), shown, class_of(obj)]


PERSISTENT_VOLUME = Kind(
    "v1 persistentvolumes PersistentVolume c all short=pv status:status",
    defaults=default,
    rules=Rules(parts=PARTS, create=validate, update=validate_update, meta_on_update=True),
    advice=warnings,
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
    row=row,
    first_status={"phase": "Pending"},
    returned_when_deleted=True,
    prepare_for_create=create,
    status_update=set_phase_transition_time,
)
