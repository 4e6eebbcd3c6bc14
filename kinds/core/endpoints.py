"""Endpoints: validation, warnings and table columns."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, Warnings, required
from apimachinery.kind import Kind, ValidationRules
from kinds.parts.ip_validation import TRUSTED_CONTROLLERS, ip_warnings
from kinds.parts.table_cells import AGE, NAME, NONE, Cells, format_truncated_list


def _validate_subset(subset: Obj, path: Path) -> Errors:
    ports = subset.get("ports") or ()
    for item_path, port in path.child("ports").items(ports if len(ports) > 1 else ()):
        if not port.get("name"):
            yield required(item_path.child("name"))


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    if (obj["metadata"].get("labels") or {}).get("endpoints.kubernetes.io/managed-by") in TRUSTED_CONTROLLERS:
        return
    for item_path, subset in Path("subsets").items(obj.get("subsets")):
        for field in ("addresses", "notReadyAddresses"):
            for address_path, endpoint in item_path.each(subset, field):
                yield from ip_warnings(endpoint["ip"], address_path.child("ip"))


def table_row(obj: Obj, now: float) -> Cells:
    endpoints: list[str] = []
    for subset in obj.get("subsets") or ():
        addresses = [entry.get("ip") or "" for entry in subset.get("addresses") or ()]
        ports = subset.get("ports") or ()
        if not ports:
            endpoints += addresses
        for port in ports:
            number = port.get("port") or 0
            endpoints += [f"[{ip}]:{number}" if ":" in ip else f"{ip}:{number}" for ip in addresses]
    return [format_truncated_list(endpoints, empty="") if obj.get("subsets") else NONE]


ENDPOINTS = Kind(
    "v1 endpoints Endpoints n all short=ep singular=endpoints list=EndpointsList key=services/endpoints",
    rules=ValidationRules(parts={"EndpointSubset": _validate_subset}, meta_on_update=True),
    warnings=warnings,
    columns=(NAME, "Endpoints|string||0|Endpoints.subsets", AGE),
    row=table_row,
    allow_create_on_update=True,
)
