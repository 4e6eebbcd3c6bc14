"""ResourceClaims, their templates, DeviceClasses and DeviceTaintRules: defaulting, validation and table columns."""

from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import STATUS, Errors, Path, forbidden, invalid
from apimachinery.kind import RESET_BY_STATUS, Kind, Rules
from kinds.parts.formats import Rule
from kinds.parts.table_cells import AGE, NAME, Cells
from kinds.podspec.placement import node_selector
from kinds.resource.conversion import CONVERSIONS


def _expression(cel: Obj, path: Path) -> Errors:
    from kinds.resource.selectors import selector_error  # loads CEL, which most clusters never need for devices

    text = cel.get("expression") or ""
    wrong = selector_error(text)
    return [invalid(path.child("expression"), text, wrong)] if wrong else []


def binding_conditions(holder: Obj, path: Path) -> Errors:
    """Validates that a device's bindingConditions and bindingFailureConditions do not overlap."""
    wanted = set(holder.get("bindingConditions") or ())
    return [
        invalid(place, one, "bindingFailureConditions must not overlap with bindingConditions")
        for place, one in path.each(holder, "bindingFailureConditions")
        if one in wanted
    ]


DEVICE_PARTS: Mapping[str, Rule] = {
    "CELDeviceSelector": _expression,
    "DeviceRequestAllocationResult": binding_conditions,
    "NodeSelector": node_selector,
}

_DEVICE = ("driver", "pool", "device", "shareID")
_REFERENCE = "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"


def device_requests(spec: Obj) -> None:
    for request in spec["devices"].get("requests") or ():
        exact = request.get("exactly")
        for wanted in [*([exact] if exact else []), *request.get("firstAvailable", ())]:
            if wanted.get("allocationMode") == "ExactCount" and not wanted.get("count"):
                wanted["count"] = 1


def status_update(obj: Obj, old: Obj, now: str) -> None:
    """Removes the reported state of devices that are no longer allocated to the claim."""
    status = obj.get("status") or {}
    gone = _allocated(old) - _allocated(obj)
    if gone and status.get("devices"):
        status["devices"] = [one for one in status["devices"] if _key(one) not in gone]
        if not status["devices"]:
            del status["devices"]


def _allocated(claim: Obj) -> set[tuple[str, ...]]:
    allocation = (claim.get("status") or {}).get("allocation") or {}
    return {_key(one) for one in (allocation.get("devices") or {}).get("results") or ()}


def _key(device: Obj) -> tuple[str, ...]:
    return tuple(device.get(field) or "" for field in _DEVICE)


def _device_claim(wanted: Obj, path: Path) -> Errors:
    """Constraints and configurations name requests, or alternatives of requests as `request/alternative`."""
    for field in ("constraints", "config"):
        yield from _names(wanted, wanted.get(field), path.child(field))


def _names(wanted: Obj, items: Sequence[Obj] | None, path: Path) -> Errors:
    for place, item in path.items(items):
        yield from [error for at, text in place.each(item, "requests") for error in _reference(wanted, text, at)]


def _reference(wanted: Obj, text: str, path: Path) -> Errors:
    request, slash, alternative = text.partition("/")
    if "/" in alternative:
        return [invalid(path, text, _REFERENCE)]
    parts = [request, alternative] if slash else [request]
    found = [invalid(path, part, wrong) for part in parts for wrong in names.dns1123_label(part)]
    named = [one for one in wanted.get("requests") or () if one.get("name") == request]
    others = {one.get("name") for request in named for one in request.get("firstAvailable") or ()}
    return found if named and (not slash or alternative in others) else [*found, invalid(path, text, _REFERENCE)]


CLAIM_PARTS = {**DEVICE_PARTS, "DeviceClaim": _device_claim}


def validate_status(new: Obj, old: Obj) -> Errors:
    status, before = new.get("status") or {}, old.get("status") or {}
    users, allocation = status.get("reservedFor") or [], status.get("allocation")
    for where, one in STATUS.each(status, "devices"):
        if _key(one) not in _allocated(new):
            yield invalid(where, "/".join(filter(None, _key(one))), "must be an allocated device in the claim")
    if users and allocation is None:
        yield forbidden(STATUS.child("reservedFor"), "may not be specified when `allocated` is not set")
    elif new["metadata"].get("deletionTimestamp") and any(u not in (before.get("reservedFor") or ()) for u in users):
        detail = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set"
        yield forbidden(STATUS.child("reservedFor"), detail)
    if allocation is None or before.get("allocation") is not None:
        return
    wanted, given = (new.get("spec") or {}).get("devices") or {}, allocation.get("devices") or {}
    place = STATUS.child("allocation", "devices")
    for spot, one in place.each(given, "results"):
        yield from _reference(wanted, one.get("request") or "", spot.child("request"))
    yield from _names(wanted, given.get("config"), place.child("config"))


def row(obj: Obj, now: float) -> Cells:
    status = obj.get("status") or {}
    deleted = bool((obj.get("metadata") or {}).get("deletionTimestamp"))
    states = ["deleted"] if deleted else []
    if status.get("allocation") is None:
        states += [] if deleted else ["pending"]
    else:
        states += ["allocated", *(["reserved"] if status.get("reservedFor") else [])]
    return [",".join(states)]


RESOURCE_CLAIM = Kind(
    "resource.k8s.io/v1 resourceclaims ResourceClaim n all status:status",
    defaults=lambda obj: device_requests(obj["spec"]),
    rules=Rules(parts=CLAIM_PARTS, meta_on_update=True, subresources={"status": validate_status}),
    columns=(NAME, "State|string||0|Allocated, pending, reserved, ...", AGE),
    row=row,
    first_status={},
    returned_when_deleted=True,
    status_update=status_update,
    kept_by_status=RESET_BY_STATUS,
    is_slow_to_judge=True,
    conversions=CONVERSIONS,
)

RESOURCE_CLAIM_TEMPLATE = Kind(
    "resource.k8s.io/v1 resourceclaimtemplates ResourceClaimTemplate n all",
    defaults=lambda obj: device_requests(obj["spec"]["spec"]),
    rules=Rules(parts=CLAIM_PARTS, meta_on_update=True),
    columns=(NAME, AGE),
    returned_when_deleted=True,
    is_slow_to_judge=True,
    conversions=CONVERSIONS,
)


def parameters(obj: Obj) -> list[Any]:
    """Returns the opaque driver parameters of a DeviceClass. They are free-form, so even a null is a change."""
    return [(one.get("opaque") or {}).get("parameters") for one in (obj.get("spec") or {}).get("config") or ()]


DEVICE_CLASS = Kind(
    "resource.k8s.io/v1 deviceclasses DeviceClass c all",
    rules=Rules(parts=DEVICE_PARTS, prefix=False),
    columns=(NAME, AGE),
    generation=("spec",),
    returned_when_deleted=True,
    also_counts=parameters,
    is_slow_to_judge=True,
)


def _taint(rule: Obj) -> Obj:
    return rule.setdefault("spec", {}).setdefault("taint", {})


def create(rule: Obj, now: str) -> None:
    if _taint(rule).get("timeAdded") is None:
        _taint(rule)["timeAdded"] = now


def update(rule: Obj, old: Obj, now: str) -> None:
    """Resets a DeviceTaintRule's `timeAdded` when its effect changes: toleration periods count from then."""
    new, before = _taint(rule), old["spec"]["taint"]
    if new.get("effect") != before.get("effect") and new.get("timeAdded") == before.get("timeAdded"):
        new["timeAdded"] = now
    create(rule, now)


DEVICE_TAINT_RULE = Kind(
    "resource.k8s.io/v1 devicetaintrules DeviceTaintRule c all status:status",
    first_status={},
    kept_by_status=RESET_BY_STATUS,
    generation=("spec",),
    prepare_for_create=create,
    prepare_for_update=update,
    returned_when_deleted=True,
    columns=(
        NAME,
        "Key|string||0|DeviceTaint.key|spec.taint.key",
        "Value|string||0|DeviceTaint.value|spec.taint.value",
        "Effect|string||0|DeviceTaint.effect|spec.taint.effect",
        "TimeAdded|string||0|DeviceTaint.timeAdded|~spec.taint.timeAdded",
        AGE,
    ),
)
