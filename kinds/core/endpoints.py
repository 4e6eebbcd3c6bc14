"""Endpoints: validation, warnings and table columns."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, Warnings, required
from apimachinery.kind import Kind, Rules
from kinds.parts.addresses import CONTROLLERS, address
from kinds.parts.table_cells import AGE, NAME, NONE, Cells, first_few


def _subset(subset: Obj, path: Path) -> Errors:
    ports = subset.get("ports") or ()
    for place, port in path.child("ports").items(ports if len(ports) > 1 else ()):
        if not port.get("name"):
            yield required(place.child("name"))


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    if (obj["metadata"].get("labels") or {}).get("endpoints.kubernetes.io/managed-by") in CONTROLLERS:
        return
    for place, subset in Path("subsets").items(obj.get("subsets")):
        for field in ("addresses", "notReadyAddresses"):
            for where, one in place.each(subset, field):
                yield from address(one["ip"], where.child("ip"))


def row(obj: Obj, now: float) -> Cells:
    found: list[str] = []
    for subset in obj.get("subsets") or ():
        addresses = [one.get("ip") or "" for one in subset.get("addresses") or ()]
        ports = subset.get("ports") or ()
        if not ports:
            found += addresses
        for port in ports:
            number = port.get("port") or 0
            found += [f"[{one}]:{number}" if ":" in one else f"{one}:{number}" for one in addresses]
    return [first_few(found, empty="") if obj.get("subsets") else NONE]


ENDPOINTS = Kind(
    "v1 endpoints Endpoints n all short=ep singular=endpoints list=EndpointsList key=services/endpoints",
    rules=Rules(parts={"EndpointSubset": _subset}, meta_on_update=True),
    advice=warnings,
    columns=(NAME, "Endpoints|string||0|Endpoints.subsets", AGE),
    row=row,
    created_by_put=True,
)
