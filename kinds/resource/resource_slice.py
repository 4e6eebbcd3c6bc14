"""ResourceSlices: write strategy, validation, warnings and table columns."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, duplicate, forbidden, invalid, quote, required, too_many
from apimachinery.kind import Kind, Rules
from apimachinery.quantity import Quantity
from apimachinery.selectable import in_spec
from kinds.parts.metadata import NOT_NEGATIVE
from kinds.parts.table_cells import AGE, NAME
from kinds.resource import resource_claim
from kinds.resource.conversion import CONVERSIONS

_NODE_SELECTION_FIELDS = ("nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection")
_NUMBER, _PART = r"(0|[1-9]\d*)", r"(0|[1-9]\d*|\d*[a-zA-Z-][0-9a-zA-Z-]*)"
_VERSION = re.compile(
    rf"{_NUMBER}\.{_NUMBER}\.{_NUMBER}(-{_PART}(\.{_PART})*)?(\+[0-9a-zA-Z-]+(\.[0-9a-zA-Z-]+)*)?", re.ASCII
)


def default_taint_times(resource_slice: Obj, now: str) -> None:
    for device in resource_slice.get("spec", {}).get("devices") or ():
        for taint in device.get("taints") or ():
            if taint.get("timeAdded") is None:
                taint["timeAdded"] = now


def _spec(spec: Obj, path: Path) -> Errors:
    offered = spec.get("devices") or ()
    yield from _where(spec, path)
    if spec.get("sharedCounters") is not None and spec.get("devices") is not None:
        yield invalid(path, "", "only one of `sharedCounters` or `devices` is allowed")
    limit = 64 if any(one.get("taints") or one.get("consumesCounters") for one in offered) else 128
    if len(offered) > limit:
        yield too_many(path.child("devices"), len(offered), limit)
        return
    by_device = bool(spec.get("perDeviceNodeSelection"))
    yield from [error for at, one in path.each(spec, "devices") for error in _device_place(one, by_device, at)]


def _where(spec: Obj, path: Path) -> Errors:
    """Validates that exactly one node selection field is set, and that a nodeSelector has one term."""
    detail = f"exactly one of {', '.join(f'`{field}`' for field in _NODE_SELECTION_FIELDS)} is required"
    yield from _places(spec, path, _NODE_SELECTION_FIELDS, "must be either unset or set to a non-empty string", detail)
    terms = (spec.get("nodeSelector") or {}).get("nodeSelectorTerms") or []
    if spec.get("nodeSelector") is not None and len(terms) != 1:
        where = path.child("nodeSelector", "nodeSelectorTerms")
        yield invalid(where, terms, "must have exactly one node selector term")


def _places(holder: Obj, path: Path, fields: Sequence[str], empty: str, detail: str) -> Errors:
    """Validates that exactly one of `fields` is set, else reports `detail`. `empty_message` is for an empty string."""
    given = [f"`{field}`" for field in fields if holder.get(field) not in (None, "", False)]
    for field in fields:
        value, place = holder.get(field), path.child(field)
        if value == "":
            yield invalid(place, value, empty)
        elif value is False:
            yield invalid(place, value, "must be either unset or set to true")
        elif value and field == "nodeName":
            yield from [invalid(place, value, text) for text in names.dns1123_subdomain(value)]
    if not given:
        yield required(path, detail)
    elif len(given) > 1:
        yield invalid(path, f"{{{', '.join(given)}}}", f"{detail}, but multiple fields are set")


def _device(one: Obj, path: Path) -> Errors:
    capacity = one.get("capacity") or {}
    yield from resource_claim.binding_conditions(one, path)
    if (count := len(one.get("attributes") or ()) + len(capacity)) > 32:
        yield invalid(path, count, "the total number of attributes and capacities must not exceed 32")
    for key, each in capacity.items():
        yield from _capacity(bool(one.get("allowMultipleAllocations")), each, path.child("capacity").key(key))


def _device_place(one: Obj, by_device: bool, path: Path) -> Errors:
    fields = _NODE_SELECTION_FIELDS[:3]
    if not by_device:
        detail = "`nodeName`, `nodeSelector` and `allNodes` can only be set if `spec.perDeviceNodeSelection` is true"
        return [invalid(path, None, detail)] if any(one.get(field) is not None for field in fields) else []
    detail = f"exactly one of {', '.join(fields)} is required when `spec.perDeviceNodeSelection` is true"
    return _places(one, path, fields, "must not be empty", detail)


def _attribute(value: Obj, path: Path) -> Errors:
    version = value.get("version")
    if version is not None and not _VERSION.fullmatch(version):
        yield invalid(path.child("version"), version, "must be a string compatible with semver.org spec 2.0.0")
    if len(value) != 1:
        yield invalid(path, value or "", "exactly one value must be specified")


def _capacity(shared: bool, one: Obj, path: Path) -> Errors:
    policy, place = one.get("requestPolicy"), path.child("requestPolicy")
    if policy is None:
        return []
    if not shared:
        return [forbidden(place, "allowMultipleAllocations must be true")]
    values, span, default = policy.get("validValues"), policy.get("validRange"), policy.get("default")
    if values and span is not None:
        detail = 'exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time'
        return [forbidden(place, detail)]
    field = "validValues" if values else "validRange"
    if not values and span is None:
        return []
    if default is None:
        return [required(place.child("default"), f"required when {field} is defined")]
    validate: Any = _values if values else _range
    return list(validate(default, one.get("value") or "0", values or span, place.child(field)))


def _values(default: str, most: str, values: Sequence[str], path: Path) -> Errors:
    amounts = [Quantity.parse(one) for one in values]
    yield from [
        invalid(path.index(i + 1), values[i + 1], "values must be sorted in ascending order")
        for i in range(len(values) - 1)
        if amounts[i] > amounts[i + 1]
    ]
    if len(values) > 10:
        yield too_many(path, len(values), 10)
        return
    for index, amount in enumerate(amounts):
        if amount > Quantity.parse(most):
            yield invalid(path.index(index), values[index], f"option is larger than capacity value: {most}")
    yield from [duplicate(path.index(i), str(a.value())) for i, a in enumerate(amounts) if a in amounts[:i]]
    if Quantity.parse(default) not in amounts:
        yield invalid(path, default, "default value is not valid according to the requestPolicy")


def _range(default: str, most: str, span: Obj, path: Path) -> Errors:
    if span.get("min") is None:
        yield required(path.child("min"), "required when validRange is defined")
        return
    low, high, step = (Quantity.parse(span[f]) if span.get(f) is not None else None for f in ("min", "max", "step"))
    wanted, limit = Quantity.parse(default), Quantity.parse(most)
    assert low is not None
    if low > limit:
        yield invalid(path.child("min"), span["min"], f"min is larger than capacity value: {most}")
    if wanted < low:
        yield invalid(path.child("default"), default, f"default is less than min: {span['min']}")
    if high is not None:
        if low > high:
            yield invalid(path.child("max"), span["min"], f"min is larger than max: {span['max']}")
        if high > limit:
            yield invalid(path.child("max"), span["max"], f"max is larger than capacity value: {most}")
        if wanted > high:
            yield invalid(path.child("default"), default, f"default is more than max: {span['max']}")
    if step is None:
        return
    place = path.child("step")
    if step.value() <= 0:
        yield invalid(place, span["step"], "must be greater than zero")
        return
    if low + step > limit:
        yield invalid(place, span["step"], f"one step {low + step} is larger than capacity value: {most}")
    ends = {"default": wanted, "min": low, "max": high, "step": step}
    wrong = [error for name, one in ends.items() if one is not None for error in _countable(one, path.child(name))]
    if wrong:
        yield from wrong
        return
    for shown, amount in ((default, wanted), (span.get("max"), high)):
        if amount is not None and (amount.value() - low.value()) % step.value():
            detail = f"value is not a multiple of a given step ({span['step']}) from ({span['min']})"
            yield invalid(place, shown, detail)


def _countable(amount: Quantity, path: Path) -> Errors:
    if amount.nano_value() < 0:
        return [invalid(path, str(amount), NOT_NEGATIVE)]
    most = 2**63 - 1
    return [invalid(path, str(amount), f"must not be larger than {most}")] if amount.value() > most else []


PARTS = {**resource_claim.DEVICE_PARTS, "Device": _device, "DeviceAttribute": _attribute, "ResourceSliceSpec": _spec}


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    driver = obj["spec"].get("driver") or ""
    if driver == driver.lower():
        return []
    return [f"spec.driver: driver names should be lowercase; {quote(driver)} contains uppercase characters"]


RESOURCE_SLICE = Kind(
    "resource.k8s.io/v1 resourceslices ResourceSlice c all",
    rules=Rules(parts=PARTS),
    advice=warnings,
    columns=(
        NAME,
        "Node|string||0|ResourceSliceSpec.nodeName|spec.nodeName",
        "Driver|string||0|ResourceSliceSpec.driver|spec.driver",
        "Pool|string||0|ResourcePool.name|spec.pool.name",
        AGE,
    ),
    conversions=CONVERSIONS,
    generation=("spec",),
    returned_when_deleted=True,
    prepare_for_create=default_taint_times,
    prepare_for_update=lambda obj, old, now: default_taint_times(obj, now),
    counts_disabled=True,
    selectable=replace(
        in_spec(nodeName="", driver=""),
        knows_namespace=False,
        complaint="field label not supported for resource.k8s.io/v1, Kind=ResourceSlice: {name}",
    ),
    is_slow_to_judge=True,
)
