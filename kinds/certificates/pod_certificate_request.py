"""PodCertificateRequests (KEP-4317): validation and table columns.

Kubelets create them for `podCertificate` volumes; a signer responds once, in the status.
`apiserver/admission/certificates.py` checks who may sign, and that the certificate's validity begins now.
"""

import base64
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from apimachinery import Obj, timestamps
from apimachinery.fields import OMITTED, SPEC, STATUS, Errors, FieldError, invalid, not_supported, required, too_long
from apimachinery.kind import RESET_BY_STATUS, Kind, ValidationRules
from apimachinery.selectable import selectable_spec_fields
from kinds.certificates.certificate_signing_request import pem_blocks
from kinds.parts.fields import semantic_equal
from kinds.parts.metadata import validate_conditions
from kinds.parts.signers import max_expiration_seconds
from kinds.parts.table_cells import NAME, Cells

if TYPE_CHECKING:
    from cryptography import x509

TERMINAL_CONDITIONS = ("Issued", "Denied", "Failed")
MAX_REQUEST_BYTES, MAX_CHAIN_BYTES = 10 * 1024, 100 * 1024
_CHAIN = STATUS.child("certificateChain")


def validate(obj: Obj) -> Errors:
    spec = obj["spec"]
    signer = spec.get("signerName") or ""
    seconds = spec["maxExpirationSeconds"]
    if not 3600 <= seconds <= max_expiration_seconds(signer):
        yield invalid(
            SPEC.child("maxExpirationSeconds"),
            seconds,
            f"must be in the range [3600, {max_expiration_seconds(signer)}]",
        )
    yield from _validate_stub_request(base64.b64decode(spec.get("stubPKCS10Request") or ""))


def _validate_stub_request(der: bytes) -> Errors:
    field_path = SPEC.child("stubPKCS10Request")
    if not der:
        return [required(field_path)]
    if len(der) > MAX_REQUEST_BYTES:
        return [too_long(field_path, "", MAX_REQUEST_BYTES)]
    from cryptography import x509
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

    try:
        request = x509.load_der_x509_csr(der)
    except ValueError:
        return [invalid(field_path, OMITTED, "must be a valid PKCS#10 CSR")]
    try:
        key: Any = request.public_key()
        is_signed = request.is_signature_valid
    except (ValueError, UnsupportedAlgorithm):
        key = None
        is_signed = False
    match key:
        case ec.EllipticCurvePublicKey() if key.curve.name not in ("secp256r1", "secp384r1", "secp521r1"):
            return [
                invalid(
                    field_path, f"curve {key.curve.name}", "elliptic public keys must use curve P256, P384, or P521"
                )
            ]
        case rsa.RSAPublicKey() if key.key_size not in (3072, 4096):
            return [invalid(field_path, f"{key.key_size}-bit modulus", "RSA keys must have modulus size 3072 or 4096")]
        case ec.EllipticCurvePublicKey() | rsa.RSAPublicKey() | ed25519.Ed25519PublicKey():
            return [] if is_signed else [invalid(field_path, OMITTED, "invalid signature")]
    return [invalid(field_path, OMITTED, "unknown public key type; supported types are Ed25519, ECDSA, and RSA")]


def validate_status(new: Obj, old: Obj) -> Errors:
    """Validates a status update: Issued, Denied or Failed is set once, and only Issued allows other fields."""
    status, old_status = new.get("status") or {}, old.get("status") or {}
    new_conditions = status.get("conditions") or []
    field_path = STATUS.child("conditions")
    errors: list[FieldError] = []
    for index, condition in enumerate(new_conditions):
        item_path = field_path.child(f"[{index}]")
        kind = condition.get("type") or ""
        if kind not in TERMINAL_CONDITIONS:
            errors.append(not_supported(item_path.child("type"), kind, TERMINAL_CONDITIONS))
            continue
        if any(other.get("type") in TERMINAL_CONDITIONS for other in new_conditions[:index]):
            detail = 'There may be at most one condition with type "Issued", "Denied", or "Failed"'
            errors.append(invalid(item_path.child("type"), kind, detail))
        if condition.get("status") != "True":
            errors.append(not_supported(item_path.child("status"), condition.get("status") or "", ("True",)))
    if errors := [*errors, *validate_conditions(new_conditions, field_path)]:
        return errors
    if old_status.get("conditions"):
        detail = "immutable after PodCertificateRequest is issued, denied, or failed"
    elif not new_conditions:
        detail = 'status is immutable unless transitioning to "Issued", "Denied", or "Failed"'
    elif new_conditions[0]["type"] == "Issued":
        return _validate_issued(status, old["spec"])
    else:
        old_status = {"conditions": new_conditions}
        detail = "non-condition status fields must be empty when denying or failing the PodCertificateRequest"
    return [] if semantic_equal(status, old_status) else [invalid(STATUS, OMITTED, detail)]


def _validate_issued(status: Obj, spec: Obj) -> Errors:
    """Validates that the leaf certificate is for the requested key and that the status times match it."""
    from cryptography import x509

    text = (status.get("certificateChain") or "").encode()
    if len(text) > MAX_CHAIN_BYTES:
        return [too_long(_CHAIN, "", MAX_CHAIN_BYTES)]
    blocks = pem_blocks(text)
    if not blocks:
        return [invalid(_CHAIN, OMITTED, "issued certificate chain must contain at least one certificate")]
    if any(block.kind != "CERTIFICATE" for block in blocks):
        return [invalid(_CHAIN, OMITTED, "issued certificate chain must consist entirely of CERTIFICATE PEM blocks")]
    try:
        leaf, *_ = [x509.load_pem_x509_certificate(block.pem) for block in blocks]
        error = _san_error(leaf)
        if leaf.public_key() != x509.load_der_x509_csr(base64.b64decode(spec["stubPKCS10Request"])).public_key():
            error = "leaf certificate was not issued to the requested public key"
    except ValueError:
        error = "certificates must parse as valid X.509"
    if error:
        return [invalid(_CHAIN, OMITTED, error)]
    times = {field: status.get(field) for field in ("notBefore", "notAfter", "beginRefreshAt")}
    if missing := [field for field, time in times.items() if not time]:
        return [required(STATUS.child(field), "must be present with the issued certificate") for field in missing]
    begin, end, refresh = (timestamps.parse(str(time)) for time in times.values())
    max_seconds = spec["maxExpirationSeconds"]
    lifetime = "leaf certificate lifetime must be"
    validity = {"NotBefore": leaf.not_valid_before_utc, "NotAfter": leaf.not_valid_after_utc}
    rules = (
        ("notBefore", begin == validity["NotBefore"].timestamp(), "must be set to the leaf certificate's NotBefore"),
        ("notAfter", end == validity["NotAfter"].timestamp(), "must be set to the leaf certificate's NotAfter"),
        ("certificateChain", end - begin >= 3600, f"{lifetime} >= 1 hour"),
        ("certificateChain", end - begin <= max_seconds, f"{lifetime} <= spec.maxExpirationSeconds ({max_seconds})"),
        ("beginRefreshAt", refresh >= begin + 600, "must be at least 10 minutes after status.notBefore"),
        ("beginRefreshAt", refresh <= end - 600, "must be at least 10 minutes before status.notAfter"),
    )
    violations = [(field, text) for field, holds, text in rules if not holds]
    return [invalid(STATUS.child(field), times.get(field, OMITTED), text) for field, text in violations[:1]]


def _san_error(leaf: "x509.Certificate") -> str:
    from cryptography import x509

    try:
        sans = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return ""
    if not all(all(name.split(".")) for name in sans.get_values_for_type(x509.DNSName)):
        return "leaf certificate should not contain a DNSName with empty labels"
    if not all(all(name.partition("@")) for name in sans.get_values_for_type(x509.RFC822Name)):
        return "leaf certificate should not contain invalid EmailAddress"
    return ""


def table_row(obj: Obj, now: float) -> Cells:
    return [next((condition["type"] for condition in (obj.get("status") or {}).get("conditions") or ()), "Pending")]


POD_CERTIFICATE_REQUEST = Kind(
    "certificates.k8s.io/v1 podcertificaterequests PodCertificateRequest n all status:status",
    rules=ValidationRules(create=validate, create_on_update=False, subresources={"status": validate_status}),
    columns=(
        NAME,
        "PodName|string||0|PodCertificateRequestSpec.podName|spec.podName",
        "ServiceAccountName|string||0|PodCertificateRequestSpec.serviceAccountName|spec.serviceAccountName",
        "NodeName|string||0|PodCertificateRequestSpec.nodeName|spec.nodeName",
        "SignerName|string||0|PodCertificateRequestSpec.signerName|spec.signerName",
        "State|string||0|Is the request Pending, Issued, Denied, or Failed?",
        "UnverifiedUserAnnotations|string||0|PodCertificateRequestSpec.unverifiedUserAnnotations|spec.unverifiedUserAnnotations=<none>",
    ),
    row=table_row,
    initial_status={},
    preserved_on_status_update=RESET_BY_STATUS,
    requires_resource_version=True,
    selectable=replace(selectable_spec_fields(signerName="", podName="", nodeName=""), supports_namespace=False),
)
