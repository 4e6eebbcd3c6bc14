"""Nodes: defaulting, validation, warnings and table columns."""

import re
from dataclasses import replace

from apimachinery import Obj, names
from apimachinery.conditions import condition
from apimachinery.fields import SPEC, STATUS, Errors, Path, Warnings, duplicate, forbidden, internal, invalid
from apimachinery.kind import Kind, Rules
from apimachinery.selectable import TO_BE_DELETED_TAINT, ZONE, in_spec
from kinds.parts.addresses import network
from kinds.parts.field_rules import TypeValidator
from kinds.parts.fields import mirror_first
from kinds.parts.metadata import METADATA, POSITIVE
from kinds.parts.resource_validation import amount
from kinds.parts.table_cells import AGE, NAME, NONE, Cells, parts

_FEATURE = re.compile(r"[A-Z][a-zA-Z0-9]*(/[a-zA-Z][a-zA-Z0-9]*)*", re.ASCII)
_taint = TypeValidator("core.v1.Taint")
ROLE_PREFIX = "node-role.kubernetes.io/"


def default(obj: Obj) -> None:
    mirror_first(obj.setdefault("spec", {}), "podCIDR", "podCIDRs")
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
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    yield from taints(spec.get("taints") or [], Path("metadata", "taints"))
    yield from _node_amounts(status)
    capacity = ((status.get("nodeInfo") or {}).get("swap") or {}).get("capacity")
    if capacity is not None and capacity <= 0:
        yield invalid(METADATA.child("nodeSwapStatus", "capacity"), capacity, POSITIVE)
    yield from _features(status)
    ranges = spec.get("podCIDRs") or []
    place = Path("spec", "podCIDRs")
    for where, text in place.items(ranges):
        yield from [invalid(where, text, wrong) for wrong in names.cidr(text)]
    wrong = next((index for index, text in enumerate(ranges) if names.cidr(text)), None)
    if len(ranges) > 1 and wrong is not None:
        cause = f"invalid CIDR[{wrong}]: <nil> (invalid CIDR address: {ranges[wrong]})"
        yield internal(place, f"invalid PodCIDRs. failed to check with dual stack with error:{cause}")
    if len(ranges) > 1 and (wrong is not None or len(ranges) > 2 or len({":" in one for one in ranges}) < 2):
        yield invalid(place, ranges, "may specify no more than one CIDR for each IP family")


def taints(listed: list[Obj], path: Path) -> Errors:
    """Validates a Node's taints. Upstream reports the errors under `metadata`."""
    seen: set[tuple[str, str]] = set()
    for place, taint in path.items(listed):
        yield from _taint(taint, place)
        pair = (taint.get("key") or "", taint.get("effect") or "")
        if pair in seen:
            yield duplicate(place, taint, "taints must be unique by key and effect pair")
        seen.add(pair)


def _node_amounts(status: Obj) -> Errors:
    for field in ("capacity", "allocatable"):
        for name, text in (status.get(field) or {}).items():
            yield from amount(name, text, Path("status", field, name))


def _features(status: Obj) -> Errors:
    before = ""
    for place, name in STATUS.each(status, "declaredFeatures"):
        if len(name) > 253 or not _FEATURE.fullmatch(name):
            detail = "must have UpperCamelCase segments separated by '/', at most 253 characters in all"
            yield invalid(place, name, detail)
        if name == before:
            yield duplicate(place, name)
        elif name < before:
            yield invalid(place, name, "list must be sorted alphabetically")
        before = name


def validate_update(new: Obj, old: Obj) -> Errors:
    spec, before, status = new.get("spec") or {}, old.get("spec") or {}, new.get("status") or {}
    yield from _node_amounts(status)
    yield from _features(status)
    seen: list[Obj] = []
    for place, address in Path("status", "addresses").items(status.get("addresses")):
        if address in seen:
            yield duplicate(place, address)
        seen.append(address)
    known, ranges = before.get("podCIDRs") or [], spec.get("podCIDRs") or []
    if known and known != ranges:
        yield forbidden(Path("spec", "podCIDRs"), 'node updates may not change podCIDR except from "" to valid')
    if before.get("providerID") and before["providerID"] != spec.get("providerID"):
        detail = 'node updates may not change providerID except from "" to valid'
        yield forbidden(Path("spec", "providerID"), detail)
    yield from taints(spec.get("taints") or [], Path("metadata", "taints"))
    if (spec.get("externalID") or "") != (before.get("externalID") or ""):
        yield forbidden(Path("spec", "externalID"), "may not be updated")


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    spec = obj.get("spec") or {}
    if spec.get("externalID"):
        yield "spec.externalID: this field is deprecated, and is unused by Kubernetes"
    for place, one in SPEC.each(spec, "podCIDRs"):
        yield from network(one, place)


def row(obj: Obj, now: float) -> Cells:
    spec, status = parts(obj)
    info = status.get("nodeInfo") or {}
    state = {"": "Unknown", "True": "Ready"}.get(condition(obj, "Ready").get("status", ""), "NotReady")
    if spec.get("unschedulable"):
        state += ",SchedulingDisabled"
    kernel = info.get("kernelVersion") or "<unknown>"
    if info.get("architecture"):
        kernel += f" ({info['architecture']})"
    addresses = {one.get("type"): one.get("address") or "" for one in reversed(status.get("addresses") or ())}
    shown = (addresses.get(kind, NONE) for kind in ("InternalIP", "ExternalIP"))
    return [state, ",".join(roles(obj)) or NONE, *shown, kernel]


def roles(obj: Obj) -> list[str]:
    """Returns a Node's roles from its `node-role.kubernetes.io/*` and `kubernetes.io/role` labels."""
    labels = (obj.get("metadata") or {}).get("labels") or {}
    found = {key.removeprefix(ROLE_PREFIX) for key in labels if key.startswith(ROLE_PREFIX)}
    found.add(labels.get("kubernetes.io/role", ""))
    return sorted(found - {""})


def _only(part: object, *keys: str) -> Obj:
    return {key: part[key] for key in keys if key in part} if isinstance(part, dict) else {}


def _network_view(node: Obj) -> Obj:
    """Returns the fields of a Node that other nodes need. Tolerates a malformed stored status or taints."""
    meta = _only(node["metadata"], "name", "creationTimestamp", "labels")
    spec, status = _only(node.get("spec"), "podCIDR", "podCIDRs", "taints"), _only(node.get("status"), "addresses")
    taints = spec["taints"] if isinstance(spec.get("taints"), list) else ()
    spec["taints"] = [one for one in taints if isinstance(one, dict) and one.get("key") == TO_BE_DELETED_TAINT]
    meta["labels"] = _only(meta.get("labels"), ZONE)
    return {"kind": "Node", "apiVersion": "v1", "metadata": meta, "spec": spec, "status": status}


NODE = Kind(
    "v1 nodes Node c all short=no proxy:proxy:NodeProxyOptions status:status key=minions",
    defaults=default,
    rules=Rules(create=validate, update=validate_update, meta_on_update=True, subresources={"status": validate_update}),
    advice=warnings,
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
    row=row,
    finish=fill_allocatable,
    selectable=replace(in_spec(unschedulable=False), knows_namespace=False),
    without_heartbeats=_network_view,
)
