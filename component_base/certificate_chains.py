"""Builds the chain from a certificate to a trusted CA, through intermediate CAs if needed.

The rules are those of Go's crypto/x509: signatures count, not names, and a certificate that is itself trusted needs no
issuer.
"""

import _ssl
import datetime
import ssl
from collections.abc import Sequence

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.x509.verification import Criticality, ExtensionPolicy, PolicyBuilder, Store, VerificationError

#: The maximum number of intermediate CAs. Untrusted clients send them, and each multiplies the possible chains.
MAX_INTERMEDIATES = 4
#: The certificate and its issuers; the last one is trusted.
CertificateChain = tuple[x509.Certificate, ...]
_ANY = ExtensionPolicy.permit_all()
_ISSUERS = _ANY.require_present(x509.BasicConstraints, Criticality.AGNOSTIC, None)


def peer_certificates(connection: ssl.SSLObject | ssl.SSLSocket) -> tuple[bytes, ...]:
    """Returns the unverified certificate chain that the peer sent, leaf first, in DER."""
    chain = connection._sslobj.get_unverified_chain() or ()  # type: ignore[union-attr]
    return tuple(certificate.public_bytes(_ssl.ENCODING_DER) for certificate in chain)


def build_chain(
    der: bytes, others: Sequence[bytes], trusted_cas: Sequence[x509.Certificate], now: float
) -> CertificateChain | None:
    """Returns the chain from a DER certificate to a trusted CA, or None. Raises ValueError for malformed certificates.

    `others` are the additional certificates that the peer sent. The caller checks all validity periods.
    """
    certificate = x509.load_der_x509_certificate(der)
    if certificate in trusted_cas:
        return (certificate,)
    for ca in trusted_cas:
        if certificate.issuer == ca.subject and _has_issued(ca, certificate):
            return certificate, ca
    intermediates = [x509.load_der_x509_certificate(other_der) for other_der in others]
    policy = PolicyBuilder().store(Store([*trusted_cas])).time(datetime.datetime.fromtimestamp(now, datetime.UTC))
    policy = policy.max_chain_depth(MAX_INTERMEDIATES).extension_policies(ca_policy=_ISSUERS, ee_policy=_ANY)
    try:
        chain = tuple(policy.build_client_verifier().verify(certificate, intermediates).chain)
    except VerificationError:
        return None
    return chain if all(map(_may_issue, chain[1:])) else None


def _has_issued(ca: x509.Certificate, certificate: x509.Certificate) -> bool:
    if isinstance(certificate.signature_hash_algorithm, hashes.SHA1 | hashes.MD5):
        return False  # such signatures can be forged
    try:
        certificate.verify_directly_issued_by(ca)
        has_name_constraints = any(isinstance(extension.value, x509.NameConstraints) for extension in ca.extensions)
        return not has_name_constraints and _may_issue(ca)  # name constraints are left to the library
    except (InvalidSignature, ValueError, TypeError):
        return False


def _may_issue(ca: x509.Certificate) -> bool:
    """Returns whether the certificate may sign others.

    Missing extensions, as in old CAs, allow it. Raises ValueError.
    """
    values = [extension.value for extension in ca.extensions]
    return all(extension.ca for extension in values if isinstance(extension, x509.BasicConstraints)) and all(
        extension.key_cert_sign for extension in values if isinstance(extension, x509.KeyUsage)
    )
