"""Creates lists of revoked certificates, as an authority publishes them."""

from __future__ import annotations

import datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec


def revocation_list(*certificates: bytes) -> x509.CertificateRevocationList:
    """A list that revokes these certificates (PEM)."""
    now = datetime.datetime.now(datetime.UTC)
    issuer = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "ca")])
    builder = x509.CertificateRevocationListBuilder().issuer_name(issuer)
    builder = builder.last_update(now).next_update(now + datetime.timedelta(days=1))
    for pem in certificates:
        number = x509.load_pem_x509_certificate(pem).serial_number
        revoked = x509.RevokedCertificateBuilder().serial_number(number).revocation_date(now).build()
        builder = builder.add_revoked_certificate(revoked)
    return builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
