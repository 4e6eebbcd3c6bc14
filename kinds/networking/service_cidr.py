"""ServiceCIDRs and IPAddresses: validation and table columns."""

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, invalid, required
from apimachinery.kind import RESET_BY_STATUS, Kind, Rules
from kinds.networking.service_ranges import networks
from kinds.parts import ages
from kinds.parts.metadata import IMMUTABLE
from kinds.parts.table_cells import AGE, NAME, NONE, Cells


def validate(obj: Obj) -> Errors:
    listed, place = (obj.get("spec") or {}).get("cidrs") or [], SPEC.child("cidrs")
    if not listed:
        yield required(place, "at least one CIDR required")
    if len(listed) > 2:
        yield invalid(place, {"cidrs": listed}, "may only hold up to 2 values")
        return
    for where, text in place.items(listed):
        canonical = [f'must be in canonical form ("{one}")' for one in networks([text]) if str(one) != text]
        yield from [invalid(where, text, wrong) for wrong in names.cidr(text) or canonical]
    versions = [network.version for network in networks(listed)]
    if len(versions) == 2 and versions[0] == versions[1]:
        detail = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64"
        yield invalid(place, listed, detail)


def validate_update(new: Obj, old: Obj) -> Errors:
    mine, theirs = (new.get("spec") or {}).get("cidrs") or [], (old.get("spec") or {}).get("cidrs") or []
    place = SPEC.child("cidrs")
    is_widened = len(theirs) == 1 and len(mine) == 2
    if len(mine) != len(theirs) and not is_widened:
        return [invalid(place, mine, IMMUTABLE)]
    found = [invalid(place.index(at), mine[at], IMMUTABLE) for at, text in enumerate(theirs) if text != mine[at]]
    return [*found, *validate(new)] if is_widened else found


SERVICE_CIDR = Kind(
    "networking.k8s.io/v1 servicecidrs ServiceCIDR c all status:status",
    rules=Rules(create=validate, update=validate_update, create_on_update=False),
    columns=(NAME, "CIDRs|string||0|ServiceCIDRSpec.cidrs|spec.cidrs", AGE),
    first_status={},
    kept_by_status=RESET_BY_STATUS,
)


def row(obj: Obj, now: float) -> Cells:
    parent = (obj.get("spec") or {}).get("parentRef")
    shown = NONE
    if parent is not None:
        parts = [parent.get("resource") or "", parent.get("group") or ""]
        shown = ".".join(part for part in parts if part).lower()
        if parent.get("namespace"):
            shown += f"/{parent['namespace']}"
        shown += f"/{parent.get('name') or ''}"
    return [shown, ages.of(obj, now)]  # upstream, too, has no column for the age


IP_ADDRESS = Kind(
    "networking.k8s.io/v1 ipaddresses IPAddress c all short=ip",
    rules=Rules(name=names.canonical_ip_address, meta_on_update=True),
    columns=(NAME, "ParentRef|string||0|IPAddressSpec.parentRef"),
    row=row,
    named_by_prefix=True,
)
