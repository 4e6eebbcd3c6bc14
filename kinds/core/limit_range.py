"""LimitRanges: defaulting and validation."""

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, forbidden, invalid, once, required
from apimachinery.kind import Kind, Rules
from apimachinery.quantity import Quantity
from kinds.parts.resource_validation import container_resource_name, may_overcommit, resource_name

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


def create(obj: Obj, now: str) -> None:
    if not obj["metadata"].get("name"):
        obj["metadata"]["name"] = obj["metadata"]["uid"]


def default(obj: Obj) -> None:
    for limit in obj.setdefault("spec", {}).get("limits") or ():
        if limit.get("type") == "Container":
            standard = {**(limit.get("max") or {}), **(limit.get("default") or {})}
            request = {**(limit.get("min") or {}), **standard, **(limit.get("defaultRequest") or {})}
            # Go creates empty maps here, which its encoder omits.
            if standard:
                limit["default"] = standard
            if request:
                limit["defaultRequest"] = request


def validate(obj: Obj) -> Errors:
    seen: set[str] = set()
    for place, limit in SPEC.each(obj.get("spec") or {}, "limits"):
        kind = limit.get("type") or ""
        wrong = [invalid(place.child("type"), kind, text) for text in names.qualified_name(kind)]
        if not wrong and "/" not in kind and kind not in LIMIT_TYPES:
            wrong.append(invalid(place.child("type"), kind, "must be a standard limit type or fully qualified"))
        yield from wrong
        yield from once(place.child("type"), kind, seen)
        yield from _limit(limit, kind, place)


def _limit(limit: Obj, kind: str, path: Path) -> Errors:
    rule = container_resource_name if kind in {"Pod", "Container"} else resource_name
    fields = ["max", "min", "default", "defaultRequest", "maxLimitRequestRatio"]
    for field in ("default", "defaultRequest") if kind == "Pod" else ():
        fields.remove(field)
        if limit.get(field):
            yield forbidden(path.child(field), "may not be specified when `type` is 'Pod'")
    if kind == "PersistentVolumeClaim" and not any("storage" in (limit.get(f) or ()) for f in ("min", "max")):
        detail = "either minimum or maximum storage value is required, but neither was provided"
        yield required(path.child("limits"), detail)
    held: dict[str, dict[str, Quantity]] = {}
    for field in fields:
        for name, text in (limit.get(field) or {}).items():
            yield from rule(name, path.child(field).key(name))
            held.setdefault(name, {})[field] = Quantity.parse(text)
    for name, amounts in held.items():
        yield from _relations(name, amounts, path)


def _relations(name: str, held: dict[str, Quantity], path: Path) -> Errors:
    """Checks the order of the five amounts of one resource."""
    for small, large, at, shown in _ORDER:
        if small in held and large in held and held[small] > held[large]:
            detail = f"{small} value {held[small]} is greater than {large} value {held[large]}"
            yield invalid(path.child(at).key(name), str(held[shown]), detail)
    ratio = held.get("maxLimitRequestRatio")
    if ratio is not None:
        place = path.child("maxLimitRequestRatio").key(name)
        if ratio < ONE:
            yield invalid(place, str(ratio), f"ratio {ratio} is less than 1")
        if "min" in held and "max" in held and held["min"].milli_value():
            bound = held["max"].milli_value() / held["min"].milli_value()
            if ratio.milli_value() / 1000 > bound:
                yield invalid(place, str(ratio), f"ratio {ratio} is greater than max/min = {bound:f}")
    standard, request = held.get("default"), held.get("defaultRequest")
    if not may_overcommit(name) and None not in (standard, request) and standard != request:
        detail = f"default value {standard} must equal to defaultRequest value {request} in {name}"
        yield invalid(path.child("defaultRequest").key(name), str(request), detail)


LIMIT_RANGE = Kind(
    "v1 limitranges LimitRange n all short=limits",
    defaults=default,
    rules=Rules(create=validate, meta_on_update=True),
    created_by_put=True,
    prepare_for_create=create,
)
