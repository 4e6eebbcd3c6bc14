"""StorageClasses, VolumeAttributesClasses and CSIStorageCapacities: validation, warnings and table columns."""

from collections.abc import Iterable, Sequence

from apimachinery import Obj, timestamps
from apimachinery.fields import Errors, Path, Warnings, duplicate, forbidden
from apimachinery.kind import Kind, ValidationRules
from kinds.parts import deprecated_node_labels
from kinds.parts.fields import semantic_equal
from kinds.parts.table_cells import AGE, MARKED_NAME, NAME, Cells, name_with_default_marker

#: The annotations that make a StorageClass the default.
DEFAULT_CLASS_ANNOTATIONS = (
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
)


def validate(obj: Obj) -> Errors:
    terms = obj.get("allowedTopologies") or ()
    # Upstream's list begins with an empty term for each given one, so a term without expressions is a duplicate.
    seen: list[dict[str, set[str]]] = [{} for _ in terms]
    for term_path, term in Path("allowedTopologies").items(terms):
        expressions = {
            expression.get("key") or "": set(expression.get("values") or ())
            for expression in term.get("matchLabelExpressions") or ()
        }
        yield from [
            duplicate(term_path.child("matchLabelExpressions"), "") for earlier in seen if earlier == expressions
        ]
        seen.append(expressions)


def class_warnings(obj: Obj, old: Obj | None) -> Warnings:
    for term_path, term in Path("allowedTopologies").items(obj.get("allowedTopologies")):
        for item_path, expression in term_path.each(term, "matchLabelExpressions"):
            if expression.get("key") in deprecated_node_labels.DEPRECATED_LABELS:
                yield f"{item_path.child('key')}: {deprecated_node_labels.DEPRECATED_LABELS[expression['key']]}"


def newest_default_class(classes: Iterable[Obj], *annotations: str) -> str:
    """Returns the name of the newest class object, such as a StorageClass, that one of `annotations` marks as default;
    "" if there is none.

    Ties are broken by name.
    """
    marked = [
        obj["metadata"]
        for obj in classes
        if any((obj["metadata"].get("annotations") or {}).get(key) == "true" for key in annotations)
    ]
    marked.sort(key=lambda metadata: (-timestamps.parse(metadata["creationTimestamp"]), metadata["name"]))
    return str(marked[0]["name"]) if marked else ""


def mark_effective_default(rows: Sequence[tuple[Obj, Cells]]) -> None:
    """Removes "(default)" from all table rows except the newest default StorageClass, which alone takes effect."""
    default_name = newest_default_class((obj for obj, _ in rows), *DEFAULT_CLASS_ANNOTATIONS)
    for obj, cells in rows:
        if (name := obj["metadata"].get("name", "")) != default_name:  # a bookmark has none
            cells[0] = name


STORAGE_CLASS = Kind(
    "storage.k8s.io/v1 storageclasses StorageClass c all short=sc",
    rules=ValidationRules(create=validate, meta_on_update=True),
    warnings=class_warnings,
    columns=(
        MARKED_NAME,
        "Provisioner|string||0|StorageClass.provisioner|provisioner",
        "ReclaimPolicy|string||0|StorageClass.reclaimPolicy|reclaimPolicy=Delete",
        "VolumeBindingMode|string||0|StorageClass.volumeBindingMode|volumeBindingMode=Immediate",
        "AllowVolumeExpansion|string||0|StorageClass.allowVolumeExpansion|allowVolumeExpansion=false",
        AGE,
    ),
    row=lambda obj, now: [name_with_default_marker(obj, *DEFAULT_CLASS_ANNOTATIONS)],
    adjust_rows=mark_effective_default,
    return_deleted_object=True,
)


def validate_update(new: Obj, old: Obj) -> Errors:
    return [
        forbidden(Path(field), f"updates to {field} are forbidden.")
        for field in ("driverName", "parameters")
        if not semantic_equal(new.get(field), old.get(field))
    ]


VOLUME_ATTRIBUTES_CLASS = Kind(
    "storage.k8s.io/v1 volumeattributesclasses VolumeAttributesClass c all short=vac",
    rules=ValidationRules(update=validate_update, meta_on_update=True),
    columns=(NAME, "DriverName|string||0|VolumeAttributesClass.driverName|driverName", AGE),
    return_deleted_object=True,
)


def capacity_warnings(obj: Obj, old: Obj | None) -> Warnings:
    topology = obj.get("nodeTopology") or {}
    path = Path("nodeTopology")
    yield from deprecated_node_labels.match_expression_warnings(topology, path)
    for label in deprecated_node_labels.DEPRECATED_LABELS.keys() & (topology.get("matchLabels") or {}).keys():
        yield f"{path.child('matchLabels', label)}: {deprecated_node_labels.DEPRECATED_LABELS[label]}"


CSI_STORAGE_CAPACITY = Kind(
    "storage.k8s.io/v1 csistoragecapacities CSIStorageCapacity n all",
    rules=ValidationRules(meta_on_update=True),
    warnings=capacity_warnings,
    requires_resource_version=True,
)
