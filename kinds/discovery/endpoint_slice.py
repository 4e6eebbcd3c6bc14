"""EndpointSlices: write strategy, validation, warnings and table columns."""

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, Warnings, invalid, required
from apimachinery.kind import Kind, ValidationRules
from kinds.parts.fields import semantic_equal
from kinds.parts.ip_validation import TRUSTED_CONTROLLERS, ip_warnings, validate_endpoint_ip
from kinds.parts.table_cells import AGE, NAME, Cells, format_truncated_list

_HOSTNAME = "kubernetes.io/hostname"


def drop_topology(obj: Obj, old: Obj | None = None) -> None:
    """Drops `deprecatedTopology`, read-only in v1, if the endpoints changed; a known hostname becomes `nodeName`."""
    endpoints, old_endpoints = obj.get("endpoints") or (), (old or {}).get("endpoints") or ()
    if old is not None and semantic_equal(endpoints, old_endpoints):
        return
    old_hostnames = {(endpoint.get("deprecatedTopology") or {}).get(_HOSTNAME) for endpoint in old_endpoints}
    for endpoint in endpoints:
        node = (endpoint.pop("deprecatedTopology", None) or {}).get(_HOSTNAME)
        if node and endpoint.get("nodeName") is None and node in old_hostnames and not names.dns1123_subdomain(node):
            endpoint["nodeName"] = node


def validate(obj: Obj) -> Errors:
    address_type = obj.get("addressType") or ""
    field_path = Path("endpoints")
    for endpoint_path, endpoint in field_path.items(obj.get("endpoints")):
        address_path = endpoint_path.child("addresses")
        for number, text in enumerate(endpoint.get("addresses") or ()):
            yield from _validate_address(text, address_type, address_path, address_path.index(number))


def validate_update(new: Obj, old: Obj) -> Errors:
    return [] if semantic_equal(new.get("endpoints"), old.get("endpoints")) else validate(new)


def _validate_address(text: str, address_type: str, list_path: Path, path: Path) -> Errors:
    if address_type == "FQDN":
        yield from _validate_fqdn(text, path)
        return
    if address_type not in {"IPv4", "IPv6"}:
        return
    messages = names.legacy_ip_address(text) if address_type == "IPv4" else names.canonical_ip_address(text)
    if messages:
        yield from [invalid(path, text, message) for message in messages]
        return
    if (":" in text) != (address_type == "IPv6"):
        yield invalid(list_path, text, f"must be an {address_type} address")
    yield from validate_endpoint_ip(text, path)


def _validate_fqdn(text: str, path: Path) -> Errors:
    if not text:
        return [required(path)]
    name = text.removesuffix(".")
    if messages := names.dns1123_subdomain(name):
        return [invalid(path, name, ",".join(messages))]
    if "." not in name:
        return [invalid(path, name, "should be a domain with at least two segments separated by dots")]
    for label in name.split("."):
        if messages := names.dns1123_label(label):
            return [invalid(path, label, ",".join(messages))]
    return []


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    if (obj["metadata"].get("labels") or {}).get("endpointslice.kubernetes.io/managed-by") in TRUSTED_CONTROLLERS:
        return
    if old is None and obj.get("addressType") == "FQDN":
        yield "spec.addressType: FQDN endpoints are deprecated"
    for field_path, endpoint in Path("endpoints").items(obj.get("endpoints")):
        for address_path, text in field_path.each(endpoint, "addresses"):
            yield from ip_warnings(text, address_path)


def table_row(obj: Obj, now: float) -> Cells:
    ports = []
    for port in obj.get("ports") or ():
        number = port.get("port")
        ports.append(str(number) if number is not None else port.get("name", "*"))
    addresses = [address for endpoint in obj.get("endpoints") or () for address in endpoint.get("addresses") or ()]
    return [format_truncated_list(ports), format_truncated_list(addresses)]


ENDPOINT_SLICE = Kind(
    "discovery.k8s.io/v1 endpointslices EndpointSlice n all",
    rules=ValidationRules(create=validate, update=validate_update, create_on_update=False, meta_on_update=True),
    warnings=warnings,
    columns=(
        NAME,
        "AddressType|string||0|EndpointSlice.addressType|addressType",
        "Ports|string||0|EndpointSlice.ports",
        "Endpoints|string||0|EndpointSlice.endpoints",
        AGE,
    ),
    row=table_row,
    generation_fields=("addressType", "endpoints", "ports"),
    generation_extra=lambda obj: obj["metadata"].get("labels") or None,
    drop_fields=drop_topology,
)
