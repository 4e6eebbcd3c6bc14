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
    found = connection._sslobj.get_unverified_chain() or ()  # type: ignore[union-attr]
    return tuple(one.public_bytes(_ssl.ENCODING_DER) for one in found)


def build_chain(
    der: bytes, others: Sequence[bytes], authorities: Sequence[x509.Certificate], now: float
) -> CertificateChain | None:
    """Returns the chain from a DER certificate to a trusted CA, or None. Raises ValueError for malformed certificates.

    `others` are the additional certificates that the peer sent. The caller checks all validity periods.
    """
    certificate = x509.load_der_x509_certificate(der)
    if certificate in authorities:
        return (certificate,)
    for authority in authorities:
        if certificate.issuer == authority.subject and _has_issued(authority, certificate):
            return certificate, authority
    between = [x509.load_der_x509_certificate(one) for one in others]
    policy = PolicyBuilder().store(Store([*authorities])).time(datetime.datetime.fromtimestamp(now, datetime.UTC))
    policy = policy.max_chain_depth(MAX_INTERMEDIATES).extension_policies(ca_policy=_ISSUERS, ee_policy=_ANY)
    try:
        chain = tuple(policy.build_client_verifier().verify(certificate, between).chain)
    except VerificationError:
        return None
    return chain if all(map(_may_issue, chain[1:])) else None


def _has_issued(authority: x509.Certificate, certificate: x509.Certificate) -> bool:
    if isinstance(certificate.signature_hash_algorithm, hashes.SHA1 | hashes.MD5):
        return False  # such signatures can be forged
    try:
        certificate.verify_directly_issued_by(authority)
        limited = any(isinstance(one.value, x509.NameConstraints) for one in authority.extensions)
        return not limited and _may_issue(authority)  # name constraints are left to the library
    except (InvalidSignature, ValueError, TypeError):
        return False


def _may_issue(authority: x509.Certificate) -> bool:
    """Returns whether the certificate may sign others.

    Missing extensions, as in old CAs, allow it. Raises ValueError.
    """
    values = [one.value for one in authority.extensions]
    return all(one.ca for one in values if isinstance(one, x509.BasicConstraints)) and all(
        one.key_cert_sign for one in values if isinstance(one, x509.KeyUsage)
    )
