"""Makes the certificates of a control-plane node look eleven years old, without changing the host's clock."""

import datetime

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from component_base.jwt import load_private_key
from skiff.node.config.settings import Layout
from skiff.pki.certificates import CAS


def expire(layout: Layout) -> None:
    """Signs the CAs and certificates again, with the same keys and a validity that ended a year ago."""
    keys = {
        x509.load_pem_x509_certificate((layout.pki / f"{name}.crt").read_bytes()).subject: layout.pki / f"{name}.key"
        for name in CAS
    }
    end = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=365)
    for path in layout.pki.rglob("*.crt"):
        old = x509.load_pem_x509_certificate(path.read_bytes())
        builder = x509.CertificateBuilder().subject_name(old.subject).issuer_name(old.issuer)
        builder = builder.public_key(old.public_key()).serial_number(old.serial_number)
        builder = builder.not_valid_before(end - datetime.timedelta(days=3650)).not_valid_after(end)
        for extension in old.extensions:
            builder = builder.add_extension(extension.value, extension.critical)
        expired = builder.sign(load_private_key(keys[old.issuer]), hashes.SHA256())
        path.write_bytes(expired.public_bytes(serialization.Encoding.PEM))
