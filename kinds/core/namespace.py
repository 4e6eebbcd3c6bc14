"""Namespaces: defaulting, validation and table columns."""

from dataclasses import replace

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, invalid
from apimachinery.kind import Kind, ValidationRules
from apimachinery.selectable import selectable_status_fields
from kinds.parts.fields import copy_field
from kinds.parts.metadata import METADATA
from kinds.parts.table_cells import AGE, NAME

#: This label of every namespace contains its name, so that selectors can select namespaces by name.
NAME_LABEL = "kubernetes.io/metadata.name"
STANDARD_FINALIZERS = frozenset({"kubernetes", "orphan", "foregroundDeletion"})


def set_defaults(obj: Obj) -> None:
    metadata = obj.setdefault("metadata", {})
    if metadata.get("name"):
        metadata.setdefault("labels", {})[NAME_LABEL] = metadata["name"]


def prepare_for_create(namespace: Obj, now: str) -> None:
    finalizers = namespace.setdefault("spec", {}).setdefault("finalizers", [])
    if "kubernetes" not in finalizers:
        finalizers.append("kubernetes")
    namespace["metadata"].setdefault("labels", {})[NAME_LABEL] = namespace["metadata"].get("name") or ""


def validate_kube_finalizer(name: str, path: Path) -> Errors:
    """Validates that a finalizer is a standard name or is qualified with a domain."""
    if "/" in name or name in STANDARD_FINALIZERS:
        return []
    return [invalid(path, name, "name is neither a standard finalizer name nor is it fully qualified")]


def validate_kube_finalizers(meta: Obj) -> Errors:
    return [
        error
        for item_path, name in METADATA.each(meta, "finalizers")
        for error in validate_kube_finalizer(name, item_path)
    ]


def _validate_finalizer(name: str, path: Path) -> Errors:
    return [*[invalid(path, name, text) for text in names.qualified_name(name)], *validate_kube_finalizer(name, path)]


def validate(obj: Obj) -> Errors:
    for name in (obj.get("spec") or {}).get("finalizers") or ():
        yield from _validate_finalizer(name, Path("spec", "finalizers"))


def validate_finalize(new: Obj, old: Obj) -> Errors:
    for item_path, name in Path("spec", "finalizers").items((new.get("spec") or {}).get("finalizers")):
        yield from _validate_finalizer(name, item_path)


def validate_status(new: Obj, old: Obj) -> Errors:
    phase = (new.get("status") or {}).get("phase") or ""
    expected, state = ("Terminating", "not empty") if new["metadata"].get("deletionTimestamp") else ("Active", "empty")
    if phase != expected:
        yield invalid(Path("status", "Phase"), phase, f"may only be '{expected}' if `deletionTimestamp` is {state}")


NAMESPACE = Kind(
    "v1 namespaces Namespace c single short=ns finalize:update status:status",
    defaults=set_defaults,
    rules=ValidationRules(
        name=names.dns1123_label,
        create=validate,
        create_on_update=False,
        meta_on_update=True,
        subresources={"status": validate_status, "finalize": validate_finalize},
    ),
    columns=(NAME, "Status|string||0|The status of the namespace|status.phase", AGE),
    initial_status={"phase": "Active"},
    return_deleted_object=True,
    prepare_for_create=prepare_for_create,
    # Only its subresource changes the finalizers.
    prepare_for_update=lambda obj, old, now: copy_field(
        obj.setdefault("spec", {}), old.get("spec") or {}, "finalizers"
    ),
    prepare_for_subresource={"finalize": lambda obj, old, now: copy_field(obj, old, "status")},
    selectable=replace(selectable_status_fields(phase=""), supports_namespace=False),
)
