"""A signer of PodCertificateRequests, as an administrator would write one."""

from __future__ import annotations

import base64
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificateIssuerPrivateKeyTypes, CertificatePublicKeyTypes
from cryptography.x509.oid import NameOID

from apimachinery import Obj, timestamps

NAME = "example.com/pods"


def stub(key: CertificateIssuerPrivateKeyTypes | None = None) -> str:
    """The request that a kubelet makes: without any names."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    digest = hashes.SHA256() if hasattr(key, "key_size") else None
    created = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, digest)
    return base64.b64encode(created.public_bytes(serialization.Encoding.DER)).decode()


class Signer:
    def __init__(self, now: float) -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, NAME)])
        own = self._certificate(self._name, self._key.public_key(), now, 10 * 86400)
        ca = own.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        self.authority = ca.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode()

    def _certificate(
        self, subject: x509.Name, key: CertificatePublicKeyTypes, now: float, seconds: int
    ) -> x509.CertificateBuilder:
        begin = datetime.fromtimestamp(int(now), UTC)
        builder = x509.CertificateBuilder(self._name, subject, key, x509.random_serial_number())
        return builder.not_valid_before(begin).not_valid_after(begin + timedelta(seconds=seconds))

    def status(self, request: Obj, now: float, seconds: int = 3600) -> Obj:
        """The status with a certificate for the pod's account."""
        spec = request["spec"]
        requested = x509.load_der_x509_csr(base64.b64decode(spec["stubPKCS10Request"]))
        account = f"{request['metadata']['namespace']}/{spec['serviceAccountName']}"
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, account)])
        leaf = self._certificate(subject, requested.public_key(), now, seconds).sign(self._key, hashes.SHA256())
        moment = timestamps.format(now)
        return {
            "conditions": [
                {"type": "Issued", "status": "True", "reason": "Issued", "message": "", "lastTransitionTime": moment}
            ],
            "certificateChain": leaf.public_bytes(serialization.Encoding.PEM).decode() + self.authority,
            "notBefore": moment,
            "beginRefreshAt": timestamps.format(now + seconds / 2),
            "notAfter": timestamps.format(now + seconds),
        }
