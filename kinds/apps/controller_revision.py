"""ControllerRevisions: validation and table columns."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, invalid, required
from apimachinery.kind import Kind, ValidationRules
from kinds.parts.metadata import IMMUTABLE
from kinds.parts.table_cells import AGE, NAME, NONE, Cells


def validate(obj: Obj) -> Errors:
    if obj.get("data") is None:
        return [required(Path("data"), "data is mandatory")]
    return [] if isinstance(obj["data"], dict) else [required(Path("data"), "data must be a valid JSON object")]


def validate_update(new: Obj, old: Obj) -> Errors:
    return [] if new.get("data") == old.get("data") else [invalid(Path("data"), new.get("data"), IMMUTABLE)]


def table_row(obj: Obj, now: float) -> Cells:
    for reference in (obj.get("metadata") or {}).get("ownerReferences") or ():
        if reference.get("controller"):
            group = (reference.get("apiVersion") or "").rpartition("/")[0]
            kind = f"{reference.get('kind')}.{group}" if group else str(reference.get("kind"))
            return [f"{kind.lower()}/{reference.get('name')}"]
    return [NONE]


CONTROLLER_REVISION = Kind(
    "apps/v1 controllerrevisions ControllerRevision n all",
    rules=ValidationRules(create=validate, update=validate_update, create_on_update=False, meta_on_update=True),
    columns=(
        NAME,
        "Controller|string||0|Controller of the object",
        "Revision|string||0|ControllerRevision.revision|revision=0",
        AGE,
    ),
    row=table_row,
)
