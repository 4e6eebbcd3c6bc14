"""ClusterTrustBundles: validation and table columns."""

from collections import defaultdict
from dataclasses import replace

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, invalid, too_long
from apimachinery.kind import Kind, Rules
from apimachinery.selectable import in_spec
from kinds.certificates.certificate_signing_request import PemBlock, any_name, pem_blocks
from kinds.parts.metadata import METADATA, immutable
from kinds.parts.signers import signer_name
from kinds.parts.table_cells import NAME

MAX_BUNDLE_BYTES = 1024 * 1024


def validate(obj: Obj) -> Errors:
    return [*_names(obj), *_anchors((obj.get("spec") or {}).get("trustBundle") or "")]


def validate_update(new: Obj, old: Obj) -> Errors:
    after, before = new.get("spec") or {}, old.get("spec") or {}
    text = after.get("trustBundle") or ""
    yield from _names(new)
    if text != (before.get("trustBundle") or ""):
        yield from _anchors(text)
    yield from immutable(after.get("signerName") or "", before.get("signerName") or "", SPEC.child("signerName"))


def _names(obj: Obj) -> Errors:
    """Validates the signer name, and the bundle name, which must be prefixed with it."""
    meta, signer = obj.get("metadata") or {}, (obj.get("spec") or {}).get("signerName") or ""
    for field in ("generateName", "name"):
        given = meta.get(field) or ""
        wrong = _name(names.mask_trailing_dash(given) if field == "generateName" else given, signer) if given else []
        yield from [invalid(METADATA.child(field), given, text) for text in wrong]
    if signer:
        yield from signer_name(signer, SPEC.child("signerName"))


def _name(given: str, signer: str) -> list[str]:
    prefix = f"{signer.replace('/', ':')}:" if signer else ""
    if not given.startswith(prefix):
        return [f"ClusterTrustBundle for signerName {signer} must be named with prefix {prefix}"]
    if not signer and ":" in given:
        return ['ClusterTrustBundle without signer name must not have ":" in its name']
    return names.dns1123_subdomain(given.removeprefix(prefix))


def _anchors(text: str) -> Errors:
    place = SPEC.child("trustBundle")
    if len(text) > MAX_BUNDLE_BYTES:
        return [too_long(place, "", MAX_BUNDLE_BYTES)]
    found = pem_blocks(text.encode())
    wrong = [f"entry {index} {problem}" for index, block in enumerate(found) if (problem := _problem(block))]
    if not found:
        wrong = ["at least one trust anchor must be provided"]
    if not wrong:
        places = defaultdict[bytes, list[str]](list)
        for index, block in enumerate(found):
            places[b"".join(block.pem.split())].append(str(index))
        wrong = [f"duplicate trust anchor (indices [{' '.join(at)}])" for at in places.values() if len(at) > 1]
    return [invalid(place, "<value omitted>", one) for one in wrong]


def _problem(block: PemBlock) -> str:
    if block.kind != "CERTIFICATE":
        return f"has bad block type: {block.kind}"
    if block.has_headers:
        return "has PEM block headers"
    from cryptography import x509

    try:
        limits = x509.load_pem_x509_certificate(block.pem).extensions.get_extension_for_class(x509.BasicConstraints)
        return "" if limits.value.ca else "does not have the CA bit set"
    except x509.ExtensionNotFound:
        return "does not have the CA bit set"
    except ValueError:
        return "does not parse as X.509"


CLUSTER_TRUST_BUNDLE = Kind(
    "certificates.k8s.io/v1 clustertrustbundles ClusterTrustBundle c all",
    rules=Rules(
        name=any_name,
        prefix=False,
        create=validate,
        update=validate_update,
        create_on_update=False,
        meta_on_update=True,
    ),
    columns=(NAME, "SignerName|string||0|ClusterTrustBundleSpec.signerName|spec.signerName=<none>"),
    needs_version=True,
    selectable=replace(in_spec(signerName=""), knows_namespace=False),
)
