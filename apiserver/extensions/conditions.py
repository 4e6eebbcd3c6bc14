"""Computes the status of a CustomResourceDefinition: conditions and accepted names. Pure."""

import base64
from collections.abc import Iterable

from cryptography import x509

from apimachinery import Obj, timestamps
from apimachinery.conditions import condition, is_true
from apimachinery.fields import aggregate, quote
from apiserver.registry.metadata import put_condition
from kinds.apiextensions.custom_resource_definition import schemas
from kinds.apiextensions.custom_resource_definition.validation import approval

_RESOURCE_NAMES, _KIND_NAMES = ("plural", "singular"), ("kind", "listKind")


class UsedNames:
    """The names that other CRDs of the API group already use."""

    def __init__(self, others: Iterable[Obj]) -> None:
        self.resources: set[str] = set()
        self.kinds: set[str] = set()
        for names in others:
            self.resources.update(names.get(field) or "" for field in _RESOURCE_NAMES)
            self.resources.update(names.get("shortNames") or ())
            self.kinds.update(names.get(field) or "" for field in _KIND_NAMES)


def update_status(obj: Obj, used: UsedNames, now: float) -> bool:
    """Updates a CRD's acceptedNames and conditions in place, and returns whether anything changed."""
    status = obj.setdefault("status", {})
    before = (status.get("acceptedNames"), [dict(one) for one in status.get("conditions") or ()])
    _names(obj, used, now)
    _establish(obj, now)
    reason, message = approval(obj)
    if reason:
        put(obj, "KubernetesAPIApprovalPolicyConformant", reason == "ApprovedAnnotation", reason, message, now)
    _structure(obj, now)
    return before != (status.get("acceptedNames"), status.get("conditions") or [])


def put(obj: Obj, kind: str, state: bool, reason: str, message: str, now: float) -> None:
    """Sets a condition; its transition time changes only with its state."""
    new = {"type": kind, "status": "True" if state else "False", "reason": reason, "message": message}
    put_condition(obj, new, timestamps.format(now))


def _names(obj: Obj, used: UsedNames, now: float) -> None:
    wanted, status = obj["spec"]["names"], obj["status"]
    accepted: Obj = status.get("acceptedNames") or {}
    if wanted == accepted and condition(obj, "NamesAccepted"):
        return
    result = dict(accepted)
    problems: list[tuple[str, str]] = []

    def take(field: str, taken: set[str]) -> None:
        name = wanted.get(field) or ""
        if name != (accepted.get(field) or "") and name in taken:
            problems.append((f"{field[0].upper()}{field[1:]}Conflict", f"{quote(name)} is already in use"))
        else:
            result[field] = name

    take("plural", used.resources)
    take("singular", used.resources)
    own = set(accepted.get("shortNames") or ())
    bad = [name for name in wanted.get("shortNames") or () if name not in own and name in used.resources]
    if bad:
        problems.append(("ShortNamesConflict", aggregate(f"{quote(name)} is already in use" for name in bad)))
    else:
        result["shortNames"] = wanted.get("shortNames")
    take("kind", used.kinds)
    take("listKind", used.kinds)
    result["categories"] = wanted.get("categories")
    status["acceptedNames"] = {field: name for field, name in result.items() if name not in (None, [])}
    if problems:
        put(obj, "NamesAccepted", False, *problems[-1], now)
        if not condition(obj, "Established"):
            put(obj, "Established", False, "NotAccepted", "not all names are accepted", now)
    else:
        put(obj, "NamesAccepted", True, "NoConflicts", "no conflicts found", now)


def _establish(obj: Obj, now: float) -> None:
    if is_true(obj, "Established") or not is_true(obj, "NamesAccepted"):
        return
    client = ((obj["spec"].get("conversion") or {}).get("webhook") or {}).get("clientConfig") or {}
    if client.get("caBundle") and not _is_bundle(client["caBundle"]):
        put(obj, "Established", False, "InvalidCABundle", "The conversion webhook CABundle is invalid", now)
    else:
        put(obj, "Established", True, "InitialNamesAccepted", "the initial names have been accepted", now)


def _is_bundle(text: str) -> bool:
    try:
        pem = base64.b64decode(text, validate=True)
        if pem.strip():
            x509.load_pem_x509_certificates(pem)
    except ValueError:  # binascii.Error is one
        return False
    return True


def _structure(obj: Obj, now: float) -> None:
    """Updates the NonStructuralSchema condition. Only CRDs that predate structural schemas can have it."""
    found = [*schemas.violations(obj["spec"].get("versions") or ())]
    if found:
        put(obj, "NonStructuralSchema", True, "Violations", aggregate(found), now)
    elif condition(obj, "NonStructuralSchema"):
        status = obj["status"]
        status["conditions"] = [one for one in status["conditions"] if one.get("type") != "NonStructuralSchema"]
