"""Nodes: defaulting, validation, warnings and table columns."""

import re
from dataclasses import replace

from apimachinery import Obj, names
from apimachinery.conditions import find_condition
from apimachinery.fields import SPEC, STATUS, Errors, Path, Warnings, duplicate, forbidden, internal, invalid, quote
from apimachinery.kind import Kind, ValidationRules
from apimachinery.selectable import PEER_ANNOTATION, TO_BE_DELETED_TAINT, ZONE, selectable_spec_fields
from kinds.parts.field_rules import TypeValidator
from kinds.parts.fields import sync_singular_and_plural
from kinds.parts.ip_validation import cidr_warnings
from kinds.parts.metadata import METADATA, POSITIVE
from kinds.parts.resource_validation import validate_resource_quantity
from kinds.parts.table_cells import AGE, NAME, NONE, Cells, spec_and_status

_FEATURE = re.compile(r"[A-Z][a-zA-Z0-9]*(/[a-zA-Z][a-zA-Z0-9]*)*", re.ASCII)
_FEATURE_MESSAGE = (
    "must start with an UpperCamelCase segment, with subsequent segments separated by '/' "
    "(e.g., MyFeature or MyFeature/mySubFeature), and contain only alphanumeric characters and slashes"
)
_validate_taint = TypeValidator("core.v1.Taint")
ROLE_PREFIX = "node-role.kubernetes.io/"


def set_defaults(obj: Obj) -> None:
    sync_singular_and_plural(obj.setdefault("spec", {}), "podCIDR", "podCIDRs")
    status = obj.setdefault("status", {})
    if status.get("allocatable") == {} and status.get("capacity") is None:
        del status["allocatable"]
    elif status.get("allocatable") == {}:
        status["allocatable"] = None  # validated as empty, and filled in before the node is stored
    elif "allocatable" not in status:
        fill_allocatable(obj)


def fill_allocatable(obj: Obj, is_new: bool = False) -> None:
    """Defaults a Node's `status.allocatable` to its capacity."""
    status = obj["status"]
    if status.get("allocatable") is None:
        status.pop("allocatable", None)
        if status.get("capacity") is not None:
            status["allocatable"] = dict(status["capacity"])


def validate(obj: Obj) -> Errors:
    spec = obj.get("spec") or {}
    status = obj.get("status") or {}
    yield from validate_taints(spec.get("taints") or [], Path("metadata", "taints"))
    yield from _validate_node_resources(status)
    capacity = ((status.get("nodeInfo") or {}).get("swap") or {}).get("capacity")
    if capacity is not None and capacity <= 0:
        yield invalid(METADATA.child("nodeSwapStatus", "capacity"), capacity, POSITIVE)
    yield from _validate_declared_features(status)
    cidrs = spec.get("podCIDRs") or []
    field_path = Path("spec", "podCIDRs")
    for item_path, text in field_path.items(cidrs):
        yield from [invalid(item_path, text, message) for message in names.cidr(text)]
    invalid_index = next((index for index, text in enumerate(cidrs) if names.cidr(text)), None)
    if len(cidrs) > 1 and invalid_index is not None:
        cause = f"invalid CIDR[{invalid_index}]: <nil> (invalid CIDR address: {cidrs[invalid_index]})"
        yield internal(field_path, f"invalid PodCIDRs. failed to check with dual stack with error:{cause}")
    if len(cidrs) > 1 and (invalid_index is not None or len(cidrs) > 2 or len({":" in cidr for cidr in cidrs}) < 2):
        yield invalid(field_path, cidrs, "may specify no more than one CIDR for each IP family")


def validate_taints(node_taints: list[Obj], path: Path) -> Errors:
    """Validates a Node's taints. Upstream reports the errors under `metadata`."""
    seen: set[tuple[str, str]] = set()
    for field_path, taint in path.items(node_taints):
        yield from _validate_taint(taint, field_path)
        pair = (taint.get("key") or "", taint.get("effect") or "")
        if pair in seen:
            yield duplicate(field_path, taint, "taints must be unique by key and effect pair")
        seen.add(pair)


def _validate_node_resources(status: Obj) -> Errors:
    for field in ("capacity", "allocatable"):
        for name, text in (status.get(field) or {}).items():
            yield from validate_resource_quantity(name, text, Path("status", field, name))


def _validate_declared_features(status: Obj) -> Errors:
    previous = ""
    for field_path, name in STATUS.each(status, "declaredFeatures"):
        if len(name) > 253 or not _FEATURE.fullmatch(name):
            detail = "must be no more than 253 characters" if len(name) > 253 else _FEATURE_MESSAGE
            yield invalid(field_path, name, f"invalid feature name {quote(name)}: {detail}")
        if name == previous:
            yield duplicate(field_path, name)
        elif name < previous:
            yield invalid(field_path, name, "list must be sorted alphabetically")
        previous = name


def validate_update(new: Obj, old: Obj) -> Errors:
    spec, old_spec, status = new.get("spec") or {}, old.get("spec") or {}, new.get("status") or {}
    yield from _validate_node_resources(status)
    yield from _validate_declared_features(status)
    seen: list[Obj] = []
    for field_path, address in Path("status", "addresses").items(status.get("addresses")):
        if address in seen:
            yield duplicate(field_path, address)
        seen.append(address)
    old_cidrs = old_spec.get("podCIDRs") or []
    cidrs = spec.get("podCIDRs") or []
    if old_cidrs and old_cidrs != cidrs:
        yield forbidden(Path("spec", "podCIDRs"), 'node updates may not change podCIDR except from "" to valid')
    if old_spec.get("providerID") and old_spec["providerID"] != spec.get("providerID"):
        detail = 'node updates may not change providerID except from "" to valid'
        yield forbidden(Path("spec", "providerID"), detail)
    yield from validate_taints(spec.get("taints") or [], Path("metadata", "taints"))
    if (spec.get("externalID") or "") != (old_spec.get("externalID") or ""):
        yield forbidden(Path("spec", "externalID"), "may not be updated")


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    spec = obj.get("spec") or {}
    if spec.get("externalID"):
        yield "spec.externalID: this field is deprecated, and is unused by Kubernetes"
    for field_path, cidr in SPEC.each(spec, "podCIDRs"):
        yield from cidr_warnings(cidr, field_path)


def table_row(obj: Obj, now: float) -> Cells:
    spec, status = spec_and_status(obj)
    info = status.get("nodeInfo") or {}
    state = {"": "Unknown", "True": "Ready"}.get(find_condition(obj, "Ready").get("status", ""), "NotReady")
    if spec.get("unschedulable"):
        state += ",SchedulingDisabled"
    kernel = info.get("kernelVersion") or "<unknown>"
    if info.get("architecture"):
        kernel += f" ({info['architecture']})"
    addresses = {
        address.get("type"): address.get("address") or "" for address in reversed(status.get("addresses") or ())
    }
    ips = (addresses.get(kind, NONE) for kind in ("InternalIP", "ExternalIP"))
    return [state, ",".join(node_roles(obj)) or NONE, *ips, kernel]


def node_roles(obj: Obj) -> list[str]:
    """Returns a Node's roles from its `node-role.kubernetes.io/*` and `kubernetes.io/role` labels."""
    labels = (obj.get("metadata") or {}).get("labels") or {}
    role_names = {key.removeprefix(ROLE_PREFIX) for key in labels if key.startswith(ROLE_PREFIX)}
    role_names.add(labels.get("kubernetes.io/role", ""))
    return sorted(role_names - {""})


def _pick(part: object, *keys: str) -> Obj:
    return {key: part[key] for key in keys if key in part} if isinstance(part, dict) else {}


def _network_view(node: Obj) -> Obj:
    """Returns the fields of a Node that other nodes need. Tolerates a malformed stored status or taints."""
    meta = _pick(node["metadata"], "name", "creationTimestamp", "labels")
    spec = _pick(node.get("spec"), "podCIDR", "podCIDRs", "taints")
    status = _pick(node.get("status"), "addresses")
    taints = spec["taints"] if isinstance(spec.get("taints"), list) else ()
    spec["taints"] = [taint for taint in taints if isinstance(taint, dict) and taint.get("key") == TO_BE_DELETED_TAINT]
    meta["labels"] = _pick(meta.get("labels"), ZONE)
    if annotations := _pick(node["metadata"].get("annotations"), PEER_ANNOTATION):
        meta["annotations"] = annotations
    return {"kind": "Node", "apiVersion": "v1", "metadata": meta, "spec": spec, "status": status}


NODE = Kind(
    "v1 nodes Node c all short=no proxy:proxy:NodeProxyOptions status:status key=minions",
    defaults=set_defaults,
    rules=ValidationRules(
        create=validate, update=validate_update, meta_on_update=True, subresources={"status": validate_update}
    ),
    warnings=warnings,
    columns=(
        NAME,
        "Status|string||0|The status of the node",
        "Roles|string||0|The roles of the node",
        AGE,
        "Version|string||0|NodeSystemInfo.kubeletVersion|status.nodeInfo.kubeletVersion",
        "Internal-IP|string||1|NodeStatus.addresses",
        "External-IP|string||1|NodeStatus.addresses",
        "OS-Image|string||1|NodeSystemInfo.osImage|status.nodeInfo.osImage=<unknown>",
        "Kernel-Version|string||1|NodeSystemInfo.kernelVersion",
        "Container-Runtime|string||1|NodeSystemInfo.containerRuntimeVersion|status.nodeInfo.containerRuntimeVersion=<unknown>",
    ),
    row=table_row,
    canonicalize=fill_allocatable,
    selectable=replace(selectable_spec_fields(unschedulable=False), supports_namespace=False),
    without_heartbeats=_network_view,
)
