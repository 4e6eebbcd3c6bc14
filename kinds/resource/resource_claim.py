"""ResourceClaims, their templates, DeviceClasses and DeviceTaintRules: defaulting, validation and table columns."""

from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import STATUS, Errors, Path, forbidden, invalid
from apimachinery.kind import RESET_BY_STATUS, Kind, ValidationRules
from kinds.parts.format_validators import Rule
from kinds.parts.table_cells import AGE, NAME, Cells
from kinds.podspec.scheduling_validation import validate_node_selector
from kinds.resource.conversion import CONVERSIONS


def _validate_cel_selector(cel: Obj, path: Path) -> Errors:
    from kinds.resource.selectors import selector_error  # loads CEL, which most clusters never need for devices

    text = cel.get("expression") or ""
    error = selector_error(text)
    return [invalid(path.child("expression"), text, error)] if error else []


def validate_binding_conditions(device: Obj, path: Path) -> Errors:
    """Validates that a device's bindingConditions and bindingFailureConditions do not overlap."""
    binding = set(device.get("bindingConditions") or ())
    return [
        invalid(field_path, condition, "bindingFailureConditions must not overlap with bindingConditions")
        for field_path, condition in path.each(device, "bindingFailureConditions")
        if condition in binding
    ]


DEVICE_PARTS: Mapping[str, Rule] = {
    "CELDeviceSelector": _validate_cel_selector,
    "DeviceRequestAllocationResult": validate_binding_conditions,
    "NodeSelector": validate_node_selector,
}

_DEVICE_KEY_FIELDS = ("driver", "pool", "device", "shareID")
_REQUEST_NAME_MESSAGE = (
    "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"
)


def set_request_defaults(spec: Obj) -> None:
    for request in spec["devices"].get("requests") or ():
        exact = request.get("exactly")
        for subrequest in [*([exact] if exact else []), *request.get("firstAvailable", ())]:
            if subrequest.get("allocationMode") == "ExactCount" and not subrequest.get("count"):
                subrequest["count"] = 1


def prepare_for_status_update(obj: Obj, old: Obj, now: str) -> None:
    """Removes the reported state of devices that are no longer allocated to the claim."""
    status = obj.get("status") or {}
    deallocated = _allocated_devices(old) - _allocated_devices(obj)
    if deallocated and status.get("devices"):
        status["devices"] = [device for device in status["devices"] if _device_key(device) not in deallocated]
        if not status["devices"]:
            del status["devices"]


def _allocated_devices(claim: Obj) -> set[tuple[str, ...]]:
    allocation = (claim.get("status") or {}).get("allocation") or {}
    return {_device_key(device) for device in (allocation.get("devices") or {}).get("results") or ()}


def _device_key(device: Obj) -> tuple[str, ...]:
    return tuple(device.get(field) or "" for field in _DEVICE_KEY_FIELDS)


def _validate_device_claim(device_claim: Obj, path: Path) -> Errors:
    """Constraints and configurations name requests, or alternatives of requests as `request/alternative`."""
    for field in ("constraints", "config"):
        yield from _validate_request_names(device_claim, device_claim.get(field), path.child(field))


def _validate_request_names(device_claim: Obj, items: Sequence[Obj] | None, path: Path) -> Errors:
    for field_path, item in path.items(items):
        yield from [
            error
            for name_path, text in field_path.each(item, "requests")
            for error in _validate_request_name(device_claim, text, name_path)
        ]


def _validate_request_name(device_claim: Obj, text: str, path: Path) -> Errors:
    request, slash, alternative = text.partition("/")
    if "/" in alternative:
        return [invalid(path, text, _REQUEST_NAME_MESSAGE)]
    parts = [request, alternative] if slash else [request]
    errors = [invalid(path, part, message) for part in parts for message in names.dns1123_label(part)]
    matching = [entry for entry in device_claim.get("requests") or () if entry.get("name") == request]
    subrequest_names = {entry.get("name") for request in matching for entry in request.get("firstAvailable") or ()}
    return (
        errors
        if matching and (not slash or alternative in subrequest_names)
        else [*errors, invalid(path, text, _REQUEST_NAME_MESSAGE)]
    )


CLAIM_PARTS = {**DEVICE_PARTS, "DeviceClaim": _validate_device_claim}


def validate_status(new: Obj, old: Obj) -> Errors:
    status, old_status = new.get("status") or {}, old.get("status") or {}
    consumers = status.get("reservedFor") or []
    allocation = status.get("allocation")
    for item_path, device in STATUS.each(status, "devices"):
        if _device_key(device) not in _allocated_devices(new):
            yield invalid(
                item_path, "/".join(filter(None, _device_key(device))), "must be an allocated device in the claim"
            )
    if consumers and allocation is None:
        yield forbidden(STATUS.child("reservedFor"), "may not be specified when `allocated` is not set")
    elif new["metadata"].get("deletionTimestamp") and any(
        u not in (old_status.get("reservedFor") or ()) for u in consumers
    ):
        detail = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set"
        yield forbidden(STATUS.child("reservedFor"), detail)
    if allocation is None or old_status.get("allocation") is not None:
        return
    device_claim = (new.get("spec") or {}).get("devices") or {}
    allocated = allocation.get("devices") or {}
    field_path = STATUS.child("allocation", "devices")
    for result_path, device in field_path.each(allocated, "results"):
        yield from _validate_request_name(device_claim, device.get("request") or "", result_path.child("request"))
    yield from _validate_request_names(device_claim, allocated.get("config"), field_path.child("config"))


def table_row(obj: Obj, now: float) -> Cells:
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
    defaults=lambda obj: set_request_defaults(obj["spec"]),
    rules=ValidationRules(parts=CLAIM_PARTS, meta_on_update=True, subresources={"status": validate_status}),
    columns=(NAME, "State|string||0|Allocated, pending, reserved, ...", AGE),
    row=table_row,
    initial_status={},
    return_deleted_object=True,
    prepare_for_status_update=prepare_for_status_update,
    preserved_on_status_update=RESET_BY_STATUS,
    is_slow_to_validate=True,
    conversions=CONVERSIONS,
)

RESOURCE_CLAIM_TEMPLATE = Kind(
    "resource.k8s.io/v1 resourceclaimtemplates ResourceClaimTemplate n all",
    defaults=lambda obj: set_request_defaults(obj["spec"]["spec"]),
    rules=ValidationRules(parts=CLAIM_PARTS, meta_on_update=True),
    columns=(NAME, AGE),
    return_deleted_object=True,
    is_slow_to_validate=True,
    conversions=CONVERSIONS,
)


def opaque_parameters(obj: Obj) -> list[Any]:
    """Returns the opaque driver parameters of a DeviceClass. They are free-form, so even a null is a change."""
    return [(config.get("opaque") or {}).get("parameters") for config in (obj.get("spec") or {}).get("config") or ()]


DEVICE_CLASS = Kind(
    "resource.k8s.io/v1 deviceclasses DeviceClass c all",
    rules=ValidationRules(parts=DEVICE_PARTS, validate_generate_name=False),
    columns=(NAME, AGE),
    generation_fields=("spec",),
    return_deleted_object=True,
    generation_extra=opaque_parameters,
    is_slow_to_validate=True,
)


def _taint(rule: Obj) -> Obj:
    return rule.setdefault("spec", {}).setdefault("taint", {})


def prepare_taint_rule_create(rule: Obj, now: str) -> None:
    if _taint(rule).get("timeAdded") is None:
        _taint(rule)["timeAdded"] = now


def prepare_taint_rule_update(rule: Obj, old: Obj, now: str) -> None:
    """Resets a DeviceTaintRule's `timeAdded` when its effect changes: toleration periods count from then."""
    new = _taint(rule)
    before = old["spec"]["taint"]
    if new.get("effect") != before.get("effect") and new.get("timeAdded") == before.get("timeAdded"):
        new["timeAdded"] = now
    prepare_taint_rule_create(rule, now)


DEVICE_TAINT_RULE = Kind(
    "resource.k8s.io/v1 devicetaintrules DeviceTaintRule c all status:status",
    initial_status={},
    preserved_on_status_update=RESET_BY_STATUS,
    generation_fields=("spec",),
    prepare_for_create=prepare_taint_rule_create,
    prepare_for_update=prepare_taint_rule_update,
    return_deleted_object=True,
    columns=(
        NAME,
        "Key|string||0|DeviceTaint.key|spec.taint.key",
        "Value|string||0|DeviceTaint.value|spec.taint.value",
        "Effect|string||0|DeviceTaint.effect|spec.taint.effect",
        "TimeAdded|string||0|DeviceTaint.timeAdded|~spec.taint.timeAdded",
        AGE,
    ),
)
