"""StorageVersionMigrations: validation and table columns."""

import re

from apimachinery import Obj
from apimachinery.fields import Errors, Path, invalid
from apimachinery.kind import RESET_BY_STATUS, Kind, ValidationRules
from kinds.parts.table_cells import Cells, spec_and_status


def validate_status(new: Obj, old: Obj) -> Errors:
    status, old_status = new.get("status") or {}, old.get("status") or {}
    revision = status.get("resourceVersion") or ""
    version_path = Path("status", "resourceVersion")
    conditions, conditions_path = status.get("conditions") or [], Path("status", "conditions")
    if revision and not re.fullmatch("[1-9][0-9]*", revision):
        yield invalid(version_path, revision, f"resource version is not well formed: {revision}")
    if old_status.get("resourceVersion") and old_status["resourceVersion"] != revision:
        yield invalid(version_path, revision, "field is immutable")
    new_true = _true_conditions(status)
    old_true = _true_conditions(old_status)
    if {"Succeeded", "Failed"} <= new_true:
        yield invalid(conditions_path, conditions, "Both success and failed conditions cannot be true at the same time")
    for kind, label in (("Succeeded", "Success"), ("Failed", "Failed")):
        if kind in old_true - new_true:
            yield invalid(conditions_path, conditions, f"{label} condition cannot be set to false once it is true")


def _true_conditions(status: Obj) -> set[str]:
    return {
        condition.get("type") or "" for condition in status.get("conditions") or () if condition.get("status") == "True"
    }


def table_row(obj: Obj, now: float) -> Cells:
    spec, status = spec_and_status(obj)
    resource = spec.get("resource") or {}
    reached = [condition["type"] for condition in status.get("conditions") or () if condition["status"] == "True"]
    phases = [condition for condition in reached if condition in ("Running", "Succeeded", "Failed")]
    resource_cell = ".".join(filter(None, (resource.get("resource"), resource.get("group"))))
    return [resource_cell, phases[-1] if phases else "Unknown"]


STORAGE_VERSION_MIGRATION = Kind(
    "storagemigration.k8s.io/v1 storageversionmigrations StorageVersionMigration c all status:status",
    rules=ValidationRules(subresources={"status": validate_status}),
    initial_status={},
    preserved_on_status_update=RESET_BY_STATUS,
    requires_resource_version=True,
    columns=(
        "Name|string||0|ObjectMeta.name|metadata.name",
        "Resource|string||0|The resource whose objects are rewritten.",
        "Status|string||0|The status of the migration.",
    ),
    row=table_row,
)
