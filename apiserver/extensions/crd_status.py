"""Computes the status of a CustomResourceDefinition: conditions and accepted names. Pure."""

import base64
from collections.abc import Iterable

from cryptography import x509

from apimachinery import Obj, timestamps
from apimachinery.conditions import find_condition, is_condition_true
from apimachinery.fields import aggregate, quote
from apiserver.registry.metadata import set_condition
from kinds.apiextensions.custom_resource_definition import schemas
from kinds.apiextensions.custom_resource_definition.validation import api_approval_state

_RESOURCE_NAMES, _KIND_NAMES = ("plural", "singular"), ("kind", "listKind")


class CRDNamesInUse:
    """The resource names and kinds that other CRDs of the same API group have claimed, for detecting name conflicts."""

    def __init__(self, others: Iterable[Obj]) -> None:
        self.resources: set[str] = set()
        self.kinds: set[str] = set()
        for names in others:
            self.resources.update(names.get(field) or "" for field in _RESOURCE_NAMES)
            self.resources.update(names.get("shortNames") or ())
            self.kinds.update(names.get(field) or "" for field in _KIND_NAMES)


def schema_violations(obj: Obj) -> str:
    """Returns why a CRD's schemas are not structural, or "" if they are. Slow for large schemas."""
    violations = [*schemas.structural_violations(obj["spec"].get("versions") or ())]
    return aggregate(violations) if violations else ""


def update_status(obj: Obj, used: CRDNamesInUse, violations: str, now: float) -> bool:
    """Updates a CRD's acceptedNames and conditions in place, and returns whether anything changed.

    `violations` is the result of `schema_violations`.
    """
    status = obj.setdefault("status", {})
    before = (status.get("acceptedNames"), [dict(entry) for entry in status.get("conditions") or ()])
    _accept_names(obj, used, now)
    _establish(obj, now)
    reason, message = api_approval_state(obj)
    if reason:
        set_crd_condition(
            obj, "KubernetesAPIApprovalPolicyConformant", reason == "ApprovedAnnotation", reason, message, now
        )
    _report_violations(obj, violations, now)
    return before != (status.get("acceptedNames"), status.get("conditions") or [])


def set_crd_condition(obj: Obj, kind: str, state: bool, reason: str, message: str, now: float) -> None:
    """Sets the status condition of type `kind` on a CRD. Its lastTransitionTime changes only if its status does."""
    new = {"type": kind, "status": "True" if state else "False", "reason": reason, "message": message}
    set_condition(obj, new, timestamps.format(now))


def _accept_names(obj: Obj, used: CRDNamesInUse, now: float) -> None:
    requested = obj["spec"]["names"]
    status = obj["status"]
    accepted: Obj = status.get("acceptedNames") or {}
    if requested == accepted and find_condition(obj, "NamesAccepted"):
        return
    result = dict(accepted)
    conflicts: list[tuple[str, str]] = []

    def accept(field: str, taken: set[str]) -> None:
        name = requested.get(field) or ""
        if name != (accepted.get(field) or "") and name in taken:
            conflicts.append((f"{field[0].upper()}{field[1:]}Conflict", f"{quote(name)} is already in use"))
        else:
            result[field] = name

    accept("plural", used.resources)
    accept("singular", used.resources)
    accepted_short_names = set(accepted.get("shortNames") or ())
    conflicting = [
        name
        for name in requested.get("shortNames") or ()
        if name not in accepted_short_names and name in used.resources
    ]
    if conflicting:
        conflicts.append(("ShortNamesConflict", aggregate(f"{quote(name)} is already in use" for name in conflicting)))
    else:
        result["shortNames"] = requested.get("shortNames")
    accept("kind", used.kinds)
    accept("listKind", used.kinds)
    result["categories"] = requested.get("categories")
    status["acceptedNames"] = {field: name for field, name in result.items() if name not in (None, [])}
    if conflicts:
        set_crd_condition(obj, "NamesAccepted", False, *conflicts[-1], now)
        if not find_condition(obj, "Established"):
            set_crd_condition(obj, "Established", False, "NotAccepted", "not all names are accepted", now)
    else:
        set_crd_condition(obj, "NamesAccepted", True, "NoConflicts", "no conflicts found", now)


def _establish(obj: Obj, now: float) -> None:
    if is_condition_true(obj, "Established") or not is_condition_true(obj, "NamesAccepted"):
        return
    client = ((obj["spec"].get("conversion") or {}).get("webhook") or {}).get("clientConfig") or {}
    if client.get("caBundle") and not _is_valid_ca_bundle(client["caBundle"]):
        set_crd_condition(
            obj, "Established", False, "InvalidCABundle", "The conversion webhook CABundle is invalid", now
        )
    else:
        set_crd_condition(obj, "Established", True, "InitialNamesAccepted", "the initial names have been accepted", now)


def _is_valid_ca_bundle(text: str) -> bool:
    try:
        pem = base64.b64decode(text, validate=True)
        if pem.strip():
            x509.load_pem_x509_certificates(pem)
    except ValueError:  # binascii.Error is one
        return False
    return True


def _report_violations(obj: Obj, violations: str, now: float) -> None:
    """Updates the NonStructuralSchema condition. Only CRDs that predate structural schemas can have it."""
    if violations:
        set_crd_condition(obj, "NonStructuralSchema", True, "Violations", violations, now)
    elif find_condition(obj, "NonStructuralSchema"):
        status = obj["status"]
        status["conditions"] = [entry for entry in status["conditions"] if entry.get("type") != "NonStructuralSchema"]
