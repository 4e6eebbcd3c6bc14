"""StorageVersionMigrations: validation and table columns."""

import re

from apimachinery import Obj
from apimachinery.fields import Errors, Path, invalid
from apimachinery.kind import RESET_BY_STATUS, Kind, Rules
from kinds.parts.table_cells import Cells, parts


def validate_status(new: Obj, old: Obj) -> Errors:
    status, before = new.get("status") or {}, old.get("status") or {}
    revision, place = status.get("resourceVersion") or "", Path("status", "resourceVersion")
    listed, where = status.get("conditions") or [], Path("status", "conditions")
    if revision and not re.fullmatch("[1-9][0-9]*", revision):
        yield invalid(place, revision, f"resource version is not well formed: {revision}")
    if before.get("resourceVersion") and before["resourceVersion"] != revision:
        yield invalid(place, revision, "field is immutable")
    now, then = _true(status), _true(before)
    if {"Succeeded", "Failed"} <= now:
        yield invalid(where, listed, "Both success and failed conditions cannot be true at the same time")
    for kind, shown in (("Succeeded", "Success"), ("Failed", "Failed")):
        if kind in then - now:
            yield invalid(where, listed, f"{shown} condition cannot be set to false once it is true")


def _true(status: Obj) -> set[str]:
    return {one.get("type") or "" for one in status.get("conditions") or () if one.get("status") == "True"}


def row(obj: Obj, now: float) -> Cells:
    spec, status = parts(obj)
    resource = spec.get("resource") or {}
    reached = [one["type"] for one in status.get("conditions") or () if one["status"] == "True"]
    known = [one for one in reached if one in ("Running", "Succeeded", "Failed")]
    shown = ".".join(filter(None, (resource.get("resource"), resource.get("group"))))
    return [shown, known[-1] if known else "Unknown"]


STORAGE_VERSION_MIGRATION = Kind(
    "storagemigration.k8s.io/v1 storageversionmigrations StorageVersionMigration c all status:status",
    rules=Rules(subresources={"status": validate_status}),
    first_status={},
    kept_by_status=RESET_BY_STATUS,
    needs_version=True,
    columns=(
        "Name|string||0|ObjectMeta.name|metadata.name",
        "Resource|string||0|The resource whose objects are rewritten.",
        "Status|string||0|The status of the migration.",
    ),
    row=row,
)
