"""EndpointSlices: write strategy, validation, warnings and table columns."""

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, Warnings, invalid, required
from apimachinery.kind import Kind, Rules
from kinds.parts.addresses import CONTROLLERS, address, endpoint_address
from kinds.parts.fields import same
from kinds.parts.table_cells import AGE, NAME, Cells, first_few

_HOSTNAME = "kubernetes.io/hostname"


def drop_topology(obj: Obj, old: Obj | None = None) -> None:
    """Drops `deprecatedTopology`, read-only in v1, if the endpoints changed; a known hostname becomes `nodeName`."""
    endpoints, before = obj.get("endpoints") or (), (old or {}).get("endpoints") or ()
    if old is not None and same(endpoints, before):
        return
    known = {(one.get("deprecatedTopology") or {}).get(_HOSTNAME) for one in before}
    for endpoint in endpoints:
        node = (endpoint.pop("deprecatedTopology", None) or {}).get(_HOSTNAME)
        if node and endpoint.get("nodeName") is None and node in known and not names.dns1123_subdomain(node):
            endpoint["nodeName"] = node


def validate(obj: Obj) -> Errors:
    kind, place = obj.get("addressType") or "", Path("endpoints")
    for spot, endpoint in place.items(obj.get("endpoints")):
        where = spot.child("addresses")
        for number, text in enumerate(endpoint.get("addresses") or ()):
            yield from _address(text, kind, where, where.index(number))


def validate_update(new: Obj, old: Obj) -> Errors:
    return [] if same(new.get("endpoints"), old.get("endpoints")) else validate(new)


def _address(text: str, kind: str, whole: Path, path: Path) -> Errors:
    if kind == "FQDN":
        yield from _domain(text, path)
        return
    if kind not in {"IPv4", "IPv6"}:
        return
    wrong = names.ip_address(text) if kind == "IPv4" else names.canonical_ip_address(text)
    if wrong:
        yield from [invalid(path, text, one) for one in wrong]
        return
    if (":" in text) != (kind == "IPv6"):
        yield invalid(whole, text, f"must be an {kind} address")
    yield from endpoint_address(text, path)


def _domain(text: str, path: Path) -> Errors:
    if not text:
        return [required(path)]
    name = text.removesuffix(".")
    if wrong := names.dns1123_subdomain(name):
        return [invalid(path, name, ",".join(wrong))]
    if "." not in name:
        return [invalid(path, name, "should be a domain with at least two segments separated by dots")]
    for label in name.split("."):
        if wrong := names.dns1123_label(label):
            return [invalid(path, label, ",".join(wrong))]
    return []


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    if (obj["metadata"].get("labels") or {}).get("endpointslice.kubernetes.io/managed-by") in CONTROLLERS:
        return
    if old is None and obj.get("addressType") == "FQDN":
        yield "spec.addressType: FQDN endpoints are deprecated"
    for place, one in Path("endpoints").items(obj.get("endpoints")):
        for where, text in place.each(one, "addresses"):
            yield from address(text, where)


def row(obj: Obj, now: float) -> Cells:
    ports = []
    for port in obj.get("ports") or ():
        number = port.get("port")
        ports.append(str(number) if number is not None else port.get("name", "*"))
    addresses = [address for one in obj.get("endpoints") or () for address in one.get("addresses") or ()]
    return [first_few(ports), first_few(addresses)]


ENDPOINT_SLICE = Kind(
    "discovery.k8s.io/v1 endpointslices EndpointSlice n all",
    rules=Rules(create=validate, update=validate_update, create_on_update=False, meta_on_update=True),
    advice=warnings,
    columns=(
        NAME,
        "AddressType|string||0|EndpointSlice.addressType|addressType",
        "Ports|string||0|EndpointSlice.ports",
        "Endpoints|string||0|EndpointSlice.endpoints",
        AGE,
    ),
    row=row,
    generation=("addressType", "endpoints", "ports"),
    also_counts=lambda obj: obj["metadata"].get("labels") or None,
    trim=drop_topology,
)
