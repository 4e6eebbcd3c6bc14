"""ResourceQuotas: validation, warnings and table columns."""

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, Path, Warnings, invalid, required
from apimachinery.kind import Kind, Rules
from apimachinery.quantity import Quantity
from kinds.parts.metadata import IMMUTABLE
from kinds.parts.resource_validation import QUOTA
from kinds.parts.table_cells import AGE, NAME, Cells, parts, quantity

SCOPES = frozenset(
    {
        "Terminating", "NotTerminating", "BestEffort", "NotBestEffort", "PriorityClass", "CrossNamespacePodAffinity",
        "VolumeAttributesClass",
    }
)  # fmt: skip

_POD_AMOUNTS = frozenset({"pods", "cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"})
_CLAIM_AMOUNTS = frozenset({"persistentvolumeclaims", "requests.storage"})
_MISAPPLIED = "unsupported scope applied to resource"
_EXISTS_ONLY = frozenset({"BestEffort", "NotBestEffort", "Terminating", "NotTerminating", "CrossNamespacePodAffinity"})


def _covers(scope: str, resource: str) -> bool:
    if scope == "BestEffort":
        return resource == "pods"
    if scope == "VolumeAttributesClass":
        return resource in _CLAIM_AMOUNTS
    return scope not in SCOPES or resource in _POD_AMOUNTS


def _spec(spec: Obj, path: Path) -> Errors:
    scopes, place = spec.get("scopes") or [], path.child("scopes")
    standard = [name for name in sorted(spec.get("hard") or ()) if name in QUOTA]
    for scope in scopes:
        if scope not in SCOPES:
            yield invalid(place, scopes, "unsupported scope")
        yield from [invalid(place, scopes, _MISAPPLIED) for name in standard if not _covers(scope, name)]
    yield from _conflicts(set(scopes), scopes, place)
    selector = spec.get("scopeSelector")
    if selector is not None:
        yield from _scope_selector(spec, selector, standard)


def _conflicts(given: set[str], shown: list[str], path: Path) -> Errors:
    pairs = ({"BestEffort", "NotBestEffort"}, {"Terminating", "NotTerminating"})
    return [invalid(path, shown, "conflicting scopes") for pair in pairs if pair <= given]


def _scope_selector(spec: Obj, selector: Obj, standard: list[str]) -> Errors:
    place = SPEC.child("scopeSelector", "matchExpressions")
    requirements = selector.get("matchExpressions") or ()
    for one in requirements:
        scope, operator, values = one.get("scopeName") or "", one.get("operator") or "", one.get("values") or []
        if scope not in SCOPES:
            yield invalid(place.child("scopeName"), scope, "unsupported scope")
        yield from [invalid(place, selector, _MISAPPLIED) for name in standard if not _covers(scope, name)]
        if scope in _EXISTS_ONLY and operator != "Exists":
            yield invalid(place.child("operator"), operator, f"must be 'Exists' for the scope {scope}")
        if operator in {"In", "NotIn"}:
            if not values:
                detail = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"
                yield required(place.child("values"), detail)
        elif operator in {"Exists", "DoesNotExist"}:
            if values:
                detail = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"
                yield invalid(place.child("values"), values, detail)
        else:
            yield invalid(place.child("operator"), operator, "not a valid selector operator")
    given = {one.get("scopeName") or "" for one in requirements}
    yield from _conflicts(given, spec.get("scopes") or [], place)


def validate_update(new: Obj, old: Obj) -> Errors:
    mine, theirs = ((obj.get("spec") or {}).get("scopes") or [] for obj in (new, old))
    return [] if set(mine) == set(theirs) else [invalid(SPEC.child("scopes"), mine, IMMUTABLE)]


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    hard = (obj.get("spec") or {}).get("hard") or {}
    for name in ("cpu", "memory", "storage", "ephemeral-storage") if old is None else ():
        request, limit = f"requests.{name}", f"limits.{name}"
        if request not in hard and name in {"cpu", "memory"}:
            request = name
        if request in hard and limit in hard and Quantity.parse(hard[request]) > Quantity.parse(hard[limit]):
            yield f"ResourceQuota {request} ({hard[request]}) should be less than {limit} ({hard[limit]})"


def row(obj: Obj, now: float) -> Cells:
    _, status = parts(obj)
    used = status.get("used") or {}
    requests: list[str] = []
    limits: list[str] = []
    for resource, hard in sorted((status.get("hard") or {}).items()):
        column = limits if resource.startswith("limits.") else requests
        column.append(f"{resource}: {quantity(used.get(resource))}/{quantity(hard)}")
    return [", ".join(requests), ", ".join(limits)]


RESOURCE_QUOTA = Kind(
    "v1 resourcequotas ResourceQuota n all short=quota status:status",
    rules=Rules(parts={"ResourceQuotaSpec": _spec}, update=validate_update),
    advice=warnings,
    columns=(
        NAME,
        "Request|string||0|Used and hard quota for resource requests.",
        "Limit|string||0|Used and hard quota for resource limits.",
        AGE,
    ),
    row=row,
    first_status={},
    returned_when_deleted=True,
)
