"""PersistentVolumeClaims: write strategy, validation, warnings and table columns."""

import copy

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, FieldError, Path, forbidden, invalid, not_supported, required
from apimachinery.kind import Kind, Rules
from apimachinery.quantity import ZERO, Quantity
from kinds.core.persistent_volume import CLASS_ANNOTATION, OLD_CLASS, class_of, deprecated_annotation_warnings, phase
from kinds.parts.fields import differences, same
from kinds.parts.metadata import IMMUTABLE, immutable
from kinds.parts.resource_validation import is_native
from kinds.parts.table_cells import AGE, NAME, Cells, access_modes
from kinds.podspec import api_warnings
from kinds.podspec.pvc_validation import PARTS

RESIZE_STATES = (
    "ControllerResizeInProgress", "ControllerResizeInfeasible", "NodeResizeInProgress", "NodeResizeInfeasible",
    "NodeResizePending",
)  # fmt: skip


def normalize_data_sources(claim: Obj, old: Obj | None = None) -> None:
    """Keeps a claim's `dataSource` and `dataSourceRef` equal; sources other than claims and snapshots are only in the
    latter.

    An invalid `dataSource` is dropped, unless the stored claim has a source: then it stays, and validation rejects it.
    """
    spec = claim.setdefault("spec", {})
    before = (old or {}).get("spec") or {}
    if (spec.get("dataSourceRef") or {}).get("namespace") and before.get("dataSourceRef") is None:
        del spec["dataSourceRef"]  # sources in other namespaces are off by default
    source, reference = spec.get("dataSource"), spec.get("dataSourceRef")
    has_one = before.get("dataSource") is not None or before.get("dataSourceRef") is not None
    if source is not None and reference is None:
        kind = (source.get("apiGroup") or "", source.get("kind"))
        if has_one or kind in {("", "PersistentVolumeClaim"), ("snapshot.storage.k8s.io", "VolumeSnapshot")}:
            spec["dataSourceRef"] = dict(source)
        else:
            del spec["dataSource"]
    elif reference is not None and source is None and not reference.get("namespace"):
        spec["dataSource"] = dict(reference)


def validate_update(claim: Obj, old: Obj) -> Errors:
    """Validates a PVC update: a bound PVC may change its size and attributes class; an empty volumeName may be set."""
    spec, before = copy.deepcopy(claim.get("spec") or {}), copy.deepcopy(old.get("spec") or {})
    if not before.get("volumeName"):
        before["volumeName"] = spec.get("volumeName")
    was = ((old.get("metadata") or {}).get("annotations") or {}).get(CLASS_ANNOTATION)
    now = ((claim.get("metadata") or {}).get("annotations") or {}).get(CLASS_ANNOTATION)
    named, named_before = spec.get("storageClassName"), before.get("storageClassName")
    moved = was is not None and named_before is None and named == was and now in {None, was}
    if not moved and (now or "") != (was or ""):
        yield invalid(Path("metadata").child("annotations", CLASS_ANNOTATION), now or "", IMMUTABLE)
    if moved or (named is not None and named_before is None and was in {None, named}):
        spec["storageClassName"] = named_before
    amounts, amounts_before = ((one.get("resources") or {}).get("requests") or {} for one in (spec, before))
    new_size, old_size = (Quantity.parse(one.get("storage") or "0") for one in (amounts, amounts_before))
    if (claim.get("status") or {}).get("phase") == "Bound":
        if amounts:
            amounts["storage"] = amounts_before.get("storage")
        spec["volumeAttributesClassName"] = before.get("volumeAttributesClassName")
    if not same(spec, before):
        free = "resources.requests and volumeAttributesClassName for bound claims"
        yield forbidden(SPEC, f"spec is immutable after creation except {free}\n{differences(before, spec)}")
    held = Quantity.parse(((old.get("status") or {}).get("capacity") or {}).get("storage") or "0")
    if new_size < old_size and new_size <= held:
        yield forbidden(SPEC.child("resources", "requests", "storage"), "field can not be less than status.capacity")
    new_spec, old_spec = claim.get("spec") or {}, old.get("spec") or {}
    yield from immutable(new_spec.get("volumeMode"), old_spec.get("volumeMode"), Path("volumeMode"))
    attributes = new_spec.get("volumeAttributesClassName")
    is_removed = not attributes and attributes != old_spec.get("volumeAttributesClassName")
    if is_removed and (old.get("status") or {}).get("currentVolumeAttributesClassName") is not None:
        what = "nil" if attributes is None else "empty string"
        detail = f"update to {what} is forbidden when status.currentVolumeAttributesClassName is not nil"
        yield forbidden(SPEC.child("volumeAttributesClassName"), detail)


def validate_status(claim: Obj, old: Obj) -> Errors:
    status = claim.get("status") or {}
    if not (claim.get("spec") or {}).get("accessModes"):
        yield required(Path("Spec", "accessModes"))
    for name, text in (status.get("capacity") or {}).items():
        yield from _held(text, Path("status", "capacity").key(name))
    place = Path("status", "allocatedResourceStatuses")
    for name, state in (status.get("allocatedResourceStatuses") or {}).items():
        yield from _resource_key(name, place)
        if state not in RESIZE_STATES:
            yield not_supported(place, name, RESIZE_STATES)
    place = Path("status", "allocatedResources")
    for name, text in (status.get("allocatedResources") or {}).items():
        yield from _resource_key(name, place) or _held(text, place.key(name))


def _held(text: str, path: Path) -> Errors:
    return [invalid(path, text, "must be a valid resource quantity")] if Quantity.parse(text) < ZERO else []


def _resource_key(name: str, path: Path) -> list[FieldError]:
    found = [invalid(path, name, text) for text in names.qualified_name(name)]
    if not found and is_native(name) and name != "storage":
        found.append(not_supported(path, name, ["storage"]))
    return found


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    return deprecated_annotation_warnings(obj, OLD_CLASS) + api_warnings.claim_spec(obj["spec"], Path("spec"))


def row(obj: Obj, now: float) -> Cells:
    status = (obj.get("status") or {}) if (obj.get("spec") or {}).get("volumeName") else {}
    storage = (status.get("capacity") or {}).get("storage") or ("0" if status else "")
    return [phase(obj), storage, access_modes(status.get("accessModes")), class_of(obj)]


PERSISTENT_VOLUME_CLAIM = Kind(
    "v1 persistentvolumeclaims PersistentVolumeClaim n all short=pvc status:status",
    rules=Rules(parts=PARTS, update=validate_update, meta_on_update=True, subresources={"status": validate_status}),
    advice=warnings,
    columns=(
        NAME,
        "Status|string||0|PersistentVolumeClaimStatus.phase",
        "Volume|string||0|PersistentVolumeClaimSpec.volumeName|spec.volumeName",
        "Capacity|string||0|PersistentVolumeClaimStatus.capacity",
        "Access Modes|string||0|PersistentVolumeClaimStatus.accessModes",
        "StorageClass|string||0|StorageClass of the pvc",
        "VolumeAttributesClass|string||0|VolumeAttributesClass of the pvc|spec.volumeAttributesClassName=<unset>",
        AGE,
        "VolumeMode|string||1|PersistentVolumeClaimSpec.volumeMode|spec.volumeMode=<unset>",
    ),
    row=row,
    first_status={"phase": "Pending"},
    returned_when_deleted=True,
    prepare_for_create=lambda claim, now: normalize_data_sources(claim),
    prepare_for_update=lambda claim, old, now: normalize_data_sources(claim, old),
)
