"""ClusterTrustBundles: validation and table columns."""

from collections import defaultdict
from dataclasses import replace

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, invalid, too_long
from apimachinery.kind import Kind, ValidationRules
from apimachinery.selectable import selectable_spec_fields
from kinds.certificates.certificate_signing_request import PemBlock, allow_any_name, pem_blocks
from kinds.parts.metadata import METADATA, validate_immutable
from kinds.parts.signers import validate_signer_name
from kinds.parts.table_cells import NAME

MAX_BUNDLE_BYTES = 1024 * 1024


def validate(obj: Obj) -> Errors:
    return [*_validate_names(obj), *_validate_trust_anchors((obj.get("spec") or {}).get("trustBundle") or "")]


def validate_update(new: Obj, old: Obj) -> Errors:
    spec, old_spec = new.get("spec") or {}, old.get("spec") or {}
    text = spec.get("trustBundle") or ""
    yield from _validate_names(new)
    if text != (old_spec.get("trustBundle") or ""):
        yield from _validate_trust_anchors(text)
    yield from validate_immutable(
        spec.get("signerName") or "", old_spec.get("signerName") or "", SPEC.child("signerName")
    )


def _validate_names(obj: Obj) -> Errors:
    """Validates the signer name, and the bundle name, which must be prefixed with it."""
    meta = obj.get("metadata") or {}
    signer = (obj.get("spec") or {}).get("signerName") or ""
    for field in ("generateName", "name"):
        name = meta.get(field) or ""
        messages = (
            _name_errors(names.mask_trailing_dash(name) if field == "generateName" else name, signer) if name else []
        )
        yield from [invalid(METADATA.child(field), name, text) for text in messages]
    if signer:
        yield from validate_signer_name(signer, SPEC.child("signerName"))


def _name_errors(name: str, signer: str) -> list[str]:
    prefix = f"{signer.replace('/', ':')}:" if signer else ""
    if not name.startswith(prefix):
        return [f"ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"]
    if not signer and ":" in name:
        return ['ClusterTrustBundle without signer name must not have ":" in its name']
    return names.dns1123_subdomain(name.removeprefix(prefix))


def _validate_trust_anchors(text: str) -> Errors:
    field_path = SPEC.child("trustBundle")
    if len(text) > MAX_BUNDLE_BYTES:
        return [too_long(field_path, "", MAX_BUNDLE_BYTES)]
    blocks = pem_blocks(text.encode())
    messages = [f"entry {index} {problem}" for index, block in enumerate(blocks) if (problem := _anchor_error(block))]
    if not blocks:
        messages = ["at least one trust anchor must be provided"]
    if not messages:
        indexes_by_pem = defaultdict[bytes, list[str]](list)
        for index, block in enumerate(blocks):
            indexes_by_pem[b"".join(block.pem.split())].append(str(index))
        messages = [
            f"duplicate trust anchor (indices [{' '.join(indexes)}])"
            for indexes in indexes_by_pem.values()
            if len(indexes) > 1
        ]
    return [invalid(field_path, "<value omitted>", message) for message in messages]


def _anchor_error(block: PemBlock) -> str:
    if block.kind != "CERTIFICATE":
        return f"has bad block type: {block.kind}"
    if block.has_headers:
        return "has PEM block headers"
    from cryptography import x509

    try:
        constraints = x509.load_pem_x509_certificate(block.pem).extensions.get_extension_for_class(
            x509.BasicConstraints
        )
        return "" if constraints.value.ca else "does not have the CA bit set"
    except x509.ExtensionNotFound:
        return "does not have the CA bit set"
    except ValueError:
        return "does not parse as X.509"


CLUSTER_TRUST_BUNDLE = Kind(
    "certificates.k8s.io/v1 clustertrustbundles ClusterTrustBundle c all",
    rules=ValidationRules(
        name=allow_any_name,
        validate_generate_name=False,
        create=validate,
        update=validate_update,
        create_on_update=False,
        meta_on_update=True,
    ),
    columns=(NAME, "SignerName|string||0|ClusterTrustBundleSpec.signerName|spec.signerName=<none>"),
    requires_resource_version=True,
    selectable=replace(selectable_spec_fields(signerName=""), supports_namespace=False),
)
