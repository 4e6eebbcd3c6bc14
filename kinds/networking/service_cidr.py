"""ServiceCIDRs and IPAddresses: validation and table columns."""

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, invalid, required
from apimachinery.kind import RESET_BY_STATUS, Kind, ValidationRules
from kinds.networking.service_ranges import parse_cidrs
from kinds.parts import ages
from kinds.parts.metadata import IMMUTABLE
from kinds.parts.table_cells import AGE, NAME, NONE, Cells


def validate(obj: Obj) -> Errors:
    cidrs, cidrs_path = (obj.get("spec") or {}).get("cidrs") or [], SPEC.child("cidrs")
    if not cidrs:
        yield required(cidrs_path, "at least one CIDR required")
    if len(cidrs) > 2:
        yield invalid(cidrs_path, {"cidrs": cidrs}, "may only hold up to 2 values")
        return
    for item_path, text in cidrs_path.items(cidrs):
        canonical = [
            f'must be in canonical form ("{network}")' for network in parse_cidrs([text]) if str(network) != text
        ]
        yield from [invalid(item_path, text, message) for message in names.cidr(text) or canonical]
    versions = [network.version for network in parse_cidrs(cidrs)]
    if len(versions) == 2 and versions[0] == versions[1]:
        detail = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64"
        yield invalid(cidrs_path, cidrs, detail)


def validate_update(new: Obj, old: Obj) -> Errors:
    cidrs, old_cidrs = (new.get("spec") or {}).get("cidrs") or [], (old.get("spec") or {}).get("cidrs") or []
    cidrs_path = SPEC.child("cidrs")
    is_widened = len(old_cidrs) == 1 and len(cidrs) == 2
    if len(cidrs) != len(old_cidrs) and not is_widened:
        return [invalid(cidrs_path, cidrs, IMMUTABLE)]
    errors = [
        invalid(cidrs_path.index(index), cidrs[index], IMMUTABLE)
        for index, text in enumerate(old_cidrs)
        if text != cidrs[index]
    ]
    return [*errors, *validate(new)] if is_widened else errors


SERVICE_CIDR = Kind(
    "networking.k8s.io/v1 servicecidrs ServiceCIDR c all status:status",
    rules=ValidationRules(create=validate, update=validate_update, create_on_update=False),
    columns=(NAME, "CIDRs|string||0|ServiceCIDRSpec.cidrs|spec.cidrs", AGE),
    initial_status={},
    preserved_on_status_update=RESET_BY_STATUS,
)


def table_row(obj: Obj, now: float) -> Cells:
    parent = (obj.get("spec") or {}).get("parentRef")
    parent_cell = NONE
    if parent is not None:
        parts = [parent.get("resource") or "", parent.get("group") or ""]
        parent_cell = ".".join(part for part in parts if part).lower()
        if parent.get("namespace"):
            parent_cell += f"/{parent['namespace']}"
        parent_cell += f"/{parent.get('name') or ''}"
    return [parent_cell, ages.object_age(obj, now)]  # upstream, too, has no column for the age


IP_ADDRESS = Kind(
    "networking.k8s.io/v1 ipaddresses IPAddress c all short=ip",
    rules=ValidationRules(name=names.canonical_ip_address, meta_on_update=True),
    columns=(NAME, "ParentRef|string||0|IPAddressSpec.parentRef"),
    row=table_row,
    generate_name_is_name=True,
)
