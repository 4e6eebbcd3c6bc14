"""CertificateSigningRequests: write strategy, validation and table columns."""

import base64
import re
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, Path, duplicate, forbidden, invalid, not_supported, quote, required
from apimachinery.kind import Kind, ValidationRules
from apimachinery.selectable import selectable_spec_fields
from kinds.parts import ages
from kinds.parts.fields import copy_field, format_diff, semantic_equal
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


def prepare_for_create(request: Obj, now: str) -> None:
    """Clears the client-supplied requester identity of a new CSR; the server sets it from the authenticated user."""
    for field in ("username", "uid", "groups", "extra"):
        request.setdefault("spec", {}).pop(field, None)


def prepare_for_status_update(request: Obj, old: Obj, now: str) -> None:
    for kind in ("Approved", "Denied"):
        new = _conditions_of(request)
        old_conditions = _of_type(_conditions_of(old), kind)
        indexes = [index for index, condition in enumerate(new) if condition.get("type") == kind]
        for position, condition in (
            zip(indexes, old_conditions, strict=True) if len(indexes) == len(old_conditions) else ()
        ):
            new[position] = condition
    _set_condition_timestamps(request, old, now)


def prepare_for_approval(request: Obj, old: Obj, now: str) -> None:
    """Prepares a write to the approval subresource, which may only change conditions."""
    _set_condition_timestamps(request, old, now)
    new_status, request["spec"], request["status"] = (
        request.get("status") or {},
        old["spec"],
        dict(old.get("status") or {}),
    )
    copy_field(request["status"], new_status, "conditions")


def _set_condition_timestamps(request: Obj, old: Obj, now: str) -> None:
    """Fills in missing condition timestamps. An unchanged condition keeps its stored lastTransitionTime."""
    old_times = {
        (condition.get("type"), condition.get("status")): condition.get("lastTransitionTime")
        for condition in reversed(_conditions_of(old))
    }
    for condition in _conditions_of(request):
        condition["lastUpdateTime"] = condition.get("lastUpdateTime") or now
        condition["lastTransitionTime"] = (
            condition.get("lastTransitionTime")
            or old_times.get((condition.get("type"), condition.get("status")))
            or now
        )


def allow_any_name(name: str) -> list[str]:
    return []


def _conditions_of(obj: Obj | None) -> list[Obj]:
    return ((obj or {}).get("status") or {}).get("conditions") or []


def _validate(obj: Obj, old: Obj | None = None) -> Errors:
    spec = obj.get("spec") or {}
    if error := _request_error(spec.get("request") or ""):
        yield invalid(SPEC.child("request"), spec.get("request") or None, error)
    yield from _validate_conditions(_conditions_of(obj))
    certificate = (obj.get("status") or {}).get("certificate") or ""
    old_certificate = ((old or {}).get("status") or {}).get("certificate")
    if certificate and certificate != old_certificate and (error := _certificate_error(certificate)):
        yield invalid(CERTIFICATE, "<certificate data>", error)


def _validate_conditions(conditions: list[Obj]) -> Errors:
    seen: set[str] = set()
    for item_path, condition in CONDITIONS.items(conditions):
        kind = condition.get("type") or ""
        status = condition.get("status") or ""
        if not kind:
            yield required(item_path.child("type"))
        allowed = ("True",) if kind in {*DECISIONS, "Failed"} else ("False", "True", "Unknown")
        if status not in allowed:
            yield (
                not_supported(item_path.child("status"), status, allowed)
                if status
                else required(item_path.child("status"))
            )
        if kind in DECISIONS and set(DECISIONS) - {kind} <= seen:
            yield invalid(CONDITIONS, kind, _EXCLUSIVE)
        if kind in seen:
            yield duplicate(item_path.child("type"), kind)
        seen.add(kind)


def _validate_update(new: Obj, old: Obj, *, certificate: bool = False, decisions: bool = False) -> Errors:
    yield from _validate(new, old)
    after = _conditions_of(new)
    before = _conditions_of(old)
    for kind in (*DECISIONS, "Failed"):
        if len(_of_type(after, kind)) < len(_of_type(before, kind)):
            yield forbidden(CONDITIONS, f"updates may not remove a condition of type {quote(kind)}")
    if not decisions:
        for kind in DECISIONS:
            new_of_type = _of_type(after, kind)
            old_of_type = _of_type(before, kind)
            if len(new_of_type) > len(old_of_type):
                yield forbidden(CONDITIONS, f"updates may not add a condition of type {quote(kind)}")
            elif len(new_of_type) == len(old_of_type) and not semantic_equal(new_of_type, old_of_type):
                changes = format_diff(old_of_type, new_of_type)
                yield forbidden(CONDITIONS, f"updates may not modify a condition of type {quote(kind)}\n{changes}")
    old_certificate = (old.get("status") or {}).get("certificate") or ""
    if ((new.get("status") or {}).get("certificate") or "") != old_certificate:
        if not certificate:
            yield forbidden(CERTIFICATE, "updates may not set certificate content")
        elif old_certificate:
            yield forbidden(CERTIFICATE, "updates may not modify existing certificate content")


def _of_type(conditions: list[Obj], kind: str) -> list[Obj]:
    return [condition for condition in conditions if condition.get("type") == kind]


def _request_error(encoded: str) -> str:
    """Why the request is not a signed PKCS#10 request; "" if it is."""
    blocks = pem_blocks(base64.b64decode(encoded))
    if not blocks or blocks[0].kind != "CERTIFICATE REQUEST":
        return "PEM block type must be CERTIFICATE REQUEST"
    from cryptography import x509
    from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm

    try:
        is_signed = x509.load_pem_x509_csr(blocks[0].pem).is_signature_valid
    except (ValueError, InvalidSignature, UnsupportedAlgorithm) as error:
        return f"x509: {error}"
    return "" if is_signed else "x509: signature does not verify"


def _certificate_error(encoded: str) -> str:
    blocks = pem_blocks(base64.b64decode(encoded))
    if not blocks:
        return "must contain at least one CERTIFICATE PEM block"
    from cryptography import x509

    for block in blocks:
        if block.kind != "CERTIFICATE":
            return f"only CERTIFICATE PEM blocks are allowed, found {quote(block.kind)}"
        if block.has_headers:
            return "no PEM block headers are permitted"
        try:
            x509.load_pem_x509_certificate(block.pem)
        except ValueError as error:
            return f"x509: malformed certificate: {error}"
    return ""


def table_row(obj: Obj, now: float) -> Cells:
    spec = obj.get("spec") or {}
    status = obj.get("status") or {}
    kinds = {condition.get("type") for condition in status.get("conditions") or ()}
    state = "Denied" if "Denied" in kinds else "Approved" if "Approved" in kinds else "Pending"
    if "Failed" in kinds:
        state += ",Failed"
    if status.get("certificate"):
        state += ",Issued"
    seconds = spec.get("expirationSeconds")
    return [NONE if seconds is None else ages.human_duration(seconds), state]


CERTIFICATE_SIGNING_REQUEST = Kind(
    "certificates.k8s.io/v1 certificatesigningrequests CertificateSigningRequest c all short=csr "
    "approval:status status:status",
    rules=ValidationRules(
        name=allow_any_name,
        validate_generate_name=False,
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
    row=table_row,
    initial_status={},
    prepare_for_create=prepare_for_create,
    prepare_for_update=lambda request, old, now: copy_field(request, old, "spec"),
    prepare_for_status_update=prepare_for_status_update,
    prepare_for_subresource={"approval": prepare_for_approval},
    reset_fields={
        "": {"f:spec": {}, "f:status": {}},
        "status": {"f:spec": {}, "f:status": {"f:conditions": {}}},
        "approval": {"f:spec": {}, "f:status": {"f:certificate": {}}},
    },
    selectable=replace(selectable_spec_fields(signerName=""), supports_namespace=False),
    records_requester=True,
)
