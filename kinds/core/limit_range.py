"""LimitRanges: defaulting and validation."""

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, forbidden, invalid, required, validate_unique
from apimachinery.kind import Kind, ValidationRules
from apimachinery.quantity import Quantity
from kinds.parts.resource_validation import may_overcommit, validate_container_resource_name, validate_resource_name

LIMIT_TYPES = frozenset({"Pod", "Container", "PersistentVolumeClaim"})
ONE = Quantity.parse("1")
#: (lower field, upper field, field in the error's path, field whose value the error shows)
_ORDER = (
    ("min", "max", "min", "min"),
    ("min", "defaultRequest", "defaultRequest", "defaultRequest"),
    ("defaultRequest", "max", "defaultRequest", "defaultRequest"),
    ("defaultRequest", "default", "defaultRequest", "defaultRequest"),
    ("min", "default", "default", "min"),
    ("default", "max", "default", "max"),
)


def prepare_for_create(obj: Obj, now: str) -> None:
    if not obj["metadata"].get("name"):
        obj["metadata"]["name"] = obj["metadata"]["uid"]


def set_defaults(obj: Obj) -> None:
    for limit in obj.setdefault("spec", {}).get("limits") or ():
        if limit.get("type") == "Container":
            default_limit = {**(limit.get("max") or {}), **(limit.get("default") or {})}
            request = {**(limit.get("min") or {}), **default_limit, **(limit.get("defaultRequest") or {})}
            # Go creates empty maps here, which its encoder omits.
            if default_limit:
                limit["default"] = default_limit
            if request:
                limit["defaultRequest"] = request


def validate(obj: Obj) -> Errors:
    seen: set[str] = set()
    for field_path, limit in SPEC.each(obj.get("spec") or {}, "limits"):
        kind = limit.get("type") or ""
        errors = [invalid(field_path.child("type"), kind, text) for text in names.qualified_name(kind)]
        if not errors and "/" not in kind and kind not in LIMIT_TYPES:
            errors.append(invalid(field_path.child("type"), kind, "must be a standard limit type or fully qualified"))
        yield from errors
        yield from validate_unique(field_path.child("type"), kind, seen)
        yield from _validate_limit(limit, kind, field_path)


def _validate_limit(limit: Obj, kind: str, path: Path) -> Errors:
    rule = validate_container_resource_name if kind in {"Pod", "Container"} else validate_resource_name
    fields = ["max", "min", "default", "defaultRequest", "maxLimitRequestRatio"]
    for field in ("default", "defaultRequest") if kind == "Pod" else ():
        fields.remove(field)
        if limit.get(field):
            yield forbidden(path.child(field), "may not be specified when `type` is 'Pod'")
    if kind == "PersistentVolumeClaim" and not any("storage" in (limit.get(f) or ()) for f in ("min", "max")):
        detail = "either minimum or maximum storage value is required, but neither was provided"
        yield required(path.child("limits"), detail)
    quantities: dict[str, dict[str, Quantity]] = {}
    for field in fields:
        for name, text in (limit.get(field) or {}).items():
            yield from rule(name, path.child(field).key(name))
            quantities.setdefault(name, {})[field] = Quantity.parse(text)
    for name, amounts in quantities.items():
        yield from _validate_ordering(name, amounts, path)


def _validate_ordering(name: str, quantities: dict[str, Quantity], path: Path) -> Errors:
    """Checks the order of the five amounts of one resource."""
    for small, large, error_field, value_field in _ORDER:
        if small in quantities and large in quantities and quantities[small] > quantities[large]:
            detail = f"{small} value {quantities[small]} is greater than {large} value {quantities[large]}"
            yield invalid(path.child(error_field).key(name), str(quantities[value_field]), detail)
    ratio = quantities.get("maxLimitRequestRatio")
    if ratio is not None:
        field_path = path.child("maxLimitRequestRatio").key(name)
        if ratio < ONE:
            yield invalid(field_path, str(ratio), f"ratio {ratio} is less than 1")
        if "min" in quantities and "max" in quantities and quantities["min"].milli_value():
            bound = quantities["max"].milli_value() / quantities["min"].milli_value()
            if ratio.milli_value() / 1000 > bound:
                yield invalid(field_path, str(ratio), f"ratio {ratio} is greater than max/min = {bound:f}")
    default_limit = quantities.get("default")
    request = quantities.get("defaultRequest")
    if not may_overcommit(name) and None not in (default_limit, request) and default_limit != request:
        detail = f"default value {default_limit} must equal to defaultRequest value {request} in {name}"
        yield invalid(path.child("defaultRequest").key(name), str(request), detail)


LIMIT_RANGE = Kind(
    "v1 limitranges LimitRange n all short=limits",
    defaults=set_defaults,
    rules=ValidationRules(create=validate, meta_on_update=True),
    allow_create_on_update=True,
    prepare_for_create=prepare_for_create,
)
