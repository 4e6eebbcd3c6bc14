"""CertificateSigningRequests: write strategy, validation and table columns."""

import base64
import re
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, Path, duplicate, forbidden, invalid, not_supported, quote, required
from apimachinery.kind import Kind, Rules
from apimachinery.selectable import in_spec
from kinds.parts import ages
from kinds.parts.fields import differences, same, take
from kinds.parts.table_cells import AGE, NAME, NONE, Cells

_BLOCK = re.compile(rb"-----BEGIN ([A-Z0-9 ]+)-----\r?\n(.*?)-----END \1-----", re.DOTALL)


class PemBlock(NamedTuple):
    kind: str
    has_headers: bool
    pem: bytes


def pem_blocks(text: bytes) -> list[PemBlock]:
    return [PemBlock(m[1].decode(), b":" in m[2].split(b"\n", 1)[0], m[0]) for m in _BLOCK.finditer(text)]


CONDITIONS = Path("status", "conditions")
CERTIFICATE = Path("status", "certificate")
DECISIONS = ("Approved", "Denied")
_EXCLUSIVE = "Approved and Denied conditions are mutually exclusive"


def create(request: Obj, now: str) -> None:
    """Clears the client-supplied requester identity of a new CSR; the server sets it from the authenticated user."""
    for field in ("username", "uid", "groups", "extra"):
        request.setdefault("spec", {}).pop(field, None)


def status_update(request: Obj, old: Obj, now: str) -> None:
    for kind in ("Approved", "Denied"):
        new, known = _conditions_of(request), _of_type(_conditions_of(old), kind)
        places = [index for index, condition in enumerate(new) if condition.get("type") == kind]
        for place, condition in zip(places, known, strict=True) if len(places) == len(known) else ():
            new[place] = condition
    _date_conditions(request, old, now)


def approval_update(request: Obj, old: Obj, now: str) -> None:
    """Prepares a write to the approval subresource, which may only change conditions."""
    _date_conditions(request, old, now)
    given, request["spec"], request["status"] = request.get("status") or {}, old["spec"], dict(old.get("status") or {})
    take(request["status"], given, "conditions")


def _date_conditions(request: Obj, old: Obj, now: str) -> None:
    """Fills in missing condition timestamps. An unchanged condition keeps its stored lastTransitionTime."""
    known = {
        (one.get("type"), one.get("status")): one.get("lastTransitionTime") for one in reversed(_conditions_of(old))
    }
    for one in _conditions_of(request):
        one["lastUpdateTime"] = one.get("lastUpdateTime") or now
        one["lastTransitionTime"] = (
            one.get("lastTransitionTime") or known.get((one.get("type"), one.get("status"))) or now
        )


def any_name(name: str) -> list[str]:
    return []


def _conditions_of(obj: Obj | None) -> list[Obj]:
    return ((obj or {}).get("status") or {}).get("conditions") or []


def _validate(obj: Obj, old: Obj | None = None) -> Errors:
    spec = obj.get("spec") or {}
    if wrong := _bad_request(spec.get("request") or ""):
        yield invalid(SPEC.child("request"), spec.get("request") or None, wrong)
    yield from _conditions(_conditions_of(obj))
    certificate = (obj.get("status") or {}).get("certificate") or ""
    known = ((old or {}).get("status") or {}).get("certificate")
    if certificate and certificate != known and (wrong := _bad_certificate(certificate)):
        yield invalid(CERTIFICATE, "<certificate data>", wrong)


def _conditions(listed: list[Obj]) -> Errors:
    seen: set[str] = set()
    for place, condition in CONDITIONS.items(listed):
        kind, status = condition.get("type") or "", condition.get("status") or ""
        if not kind:
            yield required(place.child("type"))
        allowed = ("True",) if kind in {*DECISIONS, "Failed"} else ("False", "True", "Unknown")
        if status not in allowed:
            yield not_supported(place.child("status"), status, allowed) if status else required(place.child("status"))
        if kind in DECISIONS and set(DECISIONS) - {kind} <= seen:
            yield invalid(CONDITIONS, kind, _EXCLUSIVE)
        if kind in seen:
            yield duplicate(place.child("type"), kind)
        seen.add(kind)


def _validate_update(new: Obj, old: Obj, *, certificate: bool = False, decisions: bool = False) -> Errors:
    yield from _validate(new, old)
    after, before = _conditions_of(new), _conditions_of(old)
    for kind in (*DECISIONS, "Failed"):
        if len(_of_type(after, kind)) < len(_of_type(before, kind)):
            yield forbidden(CONDITIONS, f"updates may not remove a condition of type {quote(kind)}")
    if not decisions:
        for kind in DECISIONS:
            now, then = _of_type(after, kind), _of_type(before, kind)
            if len(now) > len(then):
                yield forbidden(CONDITIONS, f"updates may not add a condition of type {quote(kind)}")
            elif len(now) == len(then) and not same(now, then):
                changes = differences(then, now)
                yield forbidden(CONDITIONS, f"updates may not modify a condition of type {quote(kind)}\n{changes}")
    signed = (old.get("status") or {}).get("certificate") or ""
    if ((new.get("status") or {}).get("certificate") or "") != signed:
        if not certificate:
            yield forbidden(CERTIFICATE, "updates may not set certificate content")
        elif signed:
            yield forbidden(CERTIFICATE, "updates may not modify existing certificate content")


def _of_type(listed: list[Obj], kind: str) -> list[Obj]:
    return [one for one in listed if one.get("type") == kind]


def _bad_request(encoded: str) -> str:
    """Why the request is not a signed PKCS#10 request; "" if it is."""
    found = pem_blocks(base64.b64decode(encoded))
    if not found or found[0].kind != "CERTIFICATE REQUEST":
        return "PEM block type must be CERTIFICATE REQUEST"
    from cryptography import x509
    from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

    try:
        is_signed = x509.load_pem_x509_csr(found[0].pem).is_signature_valid
    except (ValueError, InvalidSignature, UnsupportedAlgorithm) as wrong:
        return f"x509: {wrong}"
    return "" if is_signed else "x509: signature does not verify"


def _bad_certificate(encoded: str) -> str:
    found = pem_blocks(base64.b64decode(encoded))
    if not found:
        return "must contain at least one CERTIFICATE PEM block"
    from cryptography import x509

    for block in found:
        if block.kind != "CERTIFICATE":
            return f"only CERTIFICATE PEM blocks are allowed, found {quote(block.kind)}"
        if block.has_headers:
            return "no PEM block headers are permitted"
        try:
            x509.load_pem_x509_certificate(block.pem)
        except ValueError as wrong:
            return f"x509: malformed certificate: {wrong}"
    return ""


def row(obj: Obj, now: float) -> Cells:
    spec, status = obj.get("spec") or {}, obj.get("status") or {}
    kinds = {condition.get("type") for condition in status.get("conditions") or ()}
    state = "Denied" if "Denied" in kinds else "Approved" if "Approved" in kinds else "Pending"
    if "Failed" in kinds:
        state += ",Failed"
    if status.get("certificate"):
        state += ",Issued"
    seconds = spec.get("expirationSeconds")
    return [NONE if seconds is None else ages.human(seconds), state]


CERTIFICATE_SIGNING_REQUEST = Kind(
    "certificates.k8s.io/v1 certificatesigningrequests CertificateSigningRequest c all short=csr "
    "approval:status status:status",
    rules=Rules(
        name=any_name,
        prefix=False,
        create=_validate,
        update=_validate_update,
        create_on_update=False,
        subresources={
            "status": partial(_validate_update, certificate=True),
            "approval": partial(_validate_update, decisions=True),
        },
    ),
    columns=(
        NAME,
        AGE,
        "SignerName|string||0|CertificateSigningRequestSpec.signerName|spec.signerName=<none>",
        "Requestor|string||0|CertificateSigningRequestSpec.request|spec.username",
        "RequestedDuration|string||0|CertificateSigningRequestSpec.expirationSeconds",
        "Condition|string||0|CertificateSigningRequestStatus.conditions",
    ),
    row=row,
    first_status={},
    prepare_for_create=create,
    prepare_for_update=lambda request, old, now: take(request, old, "spec"),
    status_update=status_update,
    through={"approval": approval_update},
    unowned={
        "": {"f:spec": {}, "f:status": {}},
        "status": {"f:spec": {}, "f:status": {"f:conditions": {}}},
        "approval": {"f:spec": {}, "f:status": {"f:certificate": {}}},
    },
    selectable=replace(in_spec(signerName=""), knows_namespace=False),
    names_requester=True,
)
