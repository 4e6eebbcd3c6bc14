"""ResourceQuotas: validation, warnings and table columns."""

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, Path, Warnings, invalid, required
from apimachinery.kind import Kind, ValidationRules
from apimachinery.quantity import Quantity
from kinds.parts.metadata import IMMUTABLE
from kinds.parts.resource_validation import QUOTA_RESOURCES
from kinds.parts.table_cells import AGE, NAME, Cells, format_quantity, spec_and_status

SCOPES = frozenset(
    {
        "Terminating", "NotTerminating", "BestEffort", "NotBestEffort", "PriorityClass", "CrossNamespacePodAffinity",
        "VolumeAttributesClass",
    }
)  # fmt: skip

_POD_RESOURCES = frozenset({"pods", "cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"})
_PVC_RESOURCES = frozenset({"persistentvolumeclaims", "requests.storage"})
_MISAPPLIED = "unsupported scope applied to resource"
_EXISTS_ONLY = frozenset({"BestEffort", "NotBestEffort", "Terminating", "NotTerminating", "CrossNamespacePodAffinity"})


def _scope_applies_to(scope: str, resource: str) -> bool:
    if scope == "BestEffort":
        return resource == "pods"
    if scope == "VolumeAttributesClass":
        return resource in _PVC_RESOURCES
    return scope not in SCOPES or resource in _POD_RESOURCES


def _validate_spec(spec: Obj, path: Path) -> Errors:
    scopes, field_path = spec.get("scopes") or [], path.child("scopes")
    standard = [name for name in sorted(spec.get("hard") or ()) if name in QUOTA_RESOURCES]
    for scope in scopes:
        if scope not in SCOPES:
            yield invalid(field_path, scopes, "unsupported scope")
        yield from [invalid(field_path, scopes, _MISAPPLIED) for name in standard if not _scope_applies_to(scope, name)]
    yield from _validate_no_conflicts(set(scopes), scopes, field_path)
    selector = spec.get("scopeSelector")
    if selector is not None:
        yield from _validate_scope_selector(spec, selector, standard)


def _validate_no_conflicts(scope_names: set[str], value: list[str], path: Path) -> Errors:
    pairs = ({"BestEffort", "NotBestEffort"}, {"Terminating", "NotTerminating"})
    return [invalid(path, value, "conflicting scopes") for pair in pairs if pair <= scope_names]


def _validate_scope_selector(spec: Obj, selector: Obj, standard: list[str]) -> Errors:
    field_path = SPEC.child("scopeSelector", "matchExpressions")
    requirements = selector.get("matchExpressions") or ()
    for requirement in requirements:
        scope = requirement.get("scopeName") or ""
        operator = requirement.get("operator") or ""
        values = requirement.get("values") or []
        if scope not in SCOPES:
            yield invalid(field_path.child("scopeName"), scope, "unsupported scope")
        yield from [
            invalid(field_path, selector, _MISAPPLIED) for name in standard if not _scope_applies_to(scope, name)
        ]
        if scope in _EXISTS_ONLY and operator != "Exists":
            yield invalid(field_path.child("operator"), operator, f"must be 'Exists' for the scope {scope}")
        if operator in {"In", "NotIn"}:
            if not values:
                detail = "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector"
                yield required(field_path.child("values"), detail)
        elif operator in {"Exists", "DoesNotExist"}:
            if values:
                detail = "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector"
                yield invalid(field_path.child("values"), values, detail)
        else:
            yield invalid(field_path.child("operator"), operator, "not a valid selector operator")
    scope_names = {requirement.get("scopeName") or "" for requirement in requirements}
    yield from _validate_no_conflicts(scope_names, spec.get("scopes") or [], field_path)


def validate_update(new: Obj, old: Obj) -> Errors:
    scopes, old_scopes = ((obj.get("spec") or {}).get("scopes") or [] for obj in (new, old))
    return [] if set(scopes) == set(old_scopes) else [invalid(SPEC.child("scopes"), scopes, IMMUTABLE)]


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    hard = (obj.get("spec") or {}).get("hard") or {}
    for name in ("cpu", "memory", "storage", "ephemeral-storage") if old is None else ():
        request = f"requests.{name}"
        limit = f"limits.{name}"
        if request not in hard and name in {"cpu", "memory"}:
            request = name
        if request in hard and limit in hard and Quantity.parse(hard[request]) > Quantity.parse(hard[limit]):
            yield f"ResourceQuota {request} ({hard[request]}) should be less than {limit} ({hard[limit]})"


def table_row(obj: Obj, now: float) -> Cells:
    _, status = spec_and_status(obj)
    used = status.get("used") or {}
    requests: list[str] = []
    limits: list[str] = []
    for resource, hard in sorted((status.get("hard") or {}).items()):
        column = limits if resource.startswith("limits.") else requests
        column.append(f"{resource}: {format_quantity(used.get(resource))}/{format_quantity(hard)}")
    return [", ".join(requests), ", ".join(limits)]


RESOURCE_QUOTA = Kind(
    "v1 resourcequotas ResourceQuota n all short=quota status:status",
    rules=ValidationRules(parts={"ResourceQuotaSpec": _validate_spec}, update=validate_update),
    warnings=warnings,
    columns=(
        NAME,
        "Request|string||0|Used and hard quota for resource requests.",
        "Limit|string||0|Used and hard quota for resource limits.",
        AGE,
    ),
    row=table_row,
    initial_status={},
    return_deleted_object=True,
)
