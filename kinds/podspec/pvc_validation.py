"""Validation of a PersistentVolumeClaim's spec, also in templates."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, forbidden, invalid, required
from kinds.parts.field_rules import TypeValidator
from kinds.parts.resource_validation import validate_positive_quantity


def validate_access_modes(modes: list[str], path: Path) -> Errors:
    if "ReadWriteOncePod" not in modes or len(set(modes)) < 2:
        return []
    return [forbidden(path, "may not use ReadWriteOncePod with other access modes")]


def _validate_spec(spec: Obj, path: Path) -> Errors:
    yield from validate_access_modes(spec.get("accessModes") or [], path.child("accessModes"))
    storage = ((spec.get("resources") or {}).get("requests") or {}).get("storage")
    storage_path = path.child("resources").key("storage")
    if storage is None:
        yield required(storage_path)
    else:
        yield from validate_positive_quantity(storage, storage_path)
    source = spec.get("dataSource")
    reference = spec.get("dataSourceRef")
    if source is not None and reference is not None:
        if reference.get("namespace"):
            yield invalid(path, {}, "may not be specified when dataSourceRef.namespace is specified")
        elif any(source.get(field) != reference.get(field) for field in ("apiGroup", "kind", "name")):
            yield invalid(path, {}, "must match dataSourceRef")


PARTS = {"PersistentVolumeClaimSpec": _validate_spec}
validate_pvc_spec = TypeValidator("core.v1.PersistentVolumeClaimSpec", PARTS)
