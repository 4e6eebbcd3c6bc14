"""Which servers are trusted with a given CA: real handshakes in memory, verified as by Go's programs."""

from __future__ import annotations

import datetime
import ipaddress
import ssl
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, ObjectIdentifier

from component_base import server_trust
from component_base.server_trust import EXPIRED, HOSTNAME, PURPOSE, UNKNOWN

DAY = datetime.timedelta(days=1)
NOW = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
Key = ec.EllipticCurvePrivateKey | ed25519.Ed25519PrivateKey


@dataclass
class Cert:
    """A certificate with its key, by the authority `by`, or by itself."""

    name: str = "x"
    by: Cert | None = None
    ca: bool = False
    names: Sequence[str] = ()
    begins: datetime.datetime = NOW - DAY
    ends: datetime.datetime = NOW + DAY
    length: int | None = None
    further: Sequence[tuple[x509.ExtensionType, bool]] = ()
    key: Key = field(default_factory=lambda: ec.generate_private_key(ec.SECP256R1()))

    def __post_init__(self) -> None:
        issuer = self.by or self
        created = x509.CertificateBuilder(serial_number=x509.random_serial_number(), public_key=self.key.public_key())
        created = created.subject_name(x509.Name.from_rfc4514_string(f"CN={self.name}"))
        created = created.issuer_name(x509.Name.from_rfc4514_string(f"CN={issuer.name}"))
        created = created.not_valid_before(self.begins).not_valid_after(self.ends)
        if self.ca:
            created = created.add_extension(x509.BasicConstraints(True, self.length), True)
        if self.names:
            created = created.add_extension(x509.SubjectAlternativeName([general(san) for san in self.names]), False)
        for value, critical in self.further:
            created = created.add_extension(value, critical)
        algorithm = None if isinstance(issuer.key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
        self.certificate = created.sign(issuer.key, algorithm)
        self.pem = self.certificate.public_bytes(Encoding.PEM)


def general(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def shake_hands(directory: Path, trusted: bytes, server: Cert, between: Sequence[Cert], name: str | None) -> int:
    """OpenSSL's number for the reason of a rejection, 0 if the client trusts the server."""
    key = server.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (directory / "pair.pem").write_bytes(b"".join([key, server.pem, *(cert.pem for cert in between)]))
    theirs = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    theirs.load_cert_chain(directory / "pair.pem")
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = server_trust.client_context(trusted).wrap_bio(down, up, server_hostname=name)
    host = theirs.wrap_bio(up, down, server_side=True)
    for _ in range(4):
        for side in (client, host):
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                continue
            except ssl.SSLCertVerificationError as refused:
                assert side is client
                return refused.verify_code
            if side is client:
                return 0
    raise AssertionError("the handshake does not end")


ROOT = Cert("root", ca=True)
MIDDLE = Cert("middle", ROOT, ca=True)
OLD = Cert("old", ca=True, ends=NOW - DAY / 2)
EDWARDS = Cert("edwards", ca=True, key=ed25519.Ed25519PrivateKey.generate())
ONE_LEVEL = Cert("one-level", ca=True, length=0)
LIMITED = Cert("lim", ca=True, further=[(x509.NameConstraints([x509.DNSName("svc")], None), True)])
NO_SIGNER = Cert(
    "no-signer", ca=True, further=[(x509.KeyUsage(True, False, False, False, False, False, False, False, False), True)]
)
W: dict[str, Any] = {"names": ["w.ns.svc"]}


def usage(*purposes: ObjectIdentifier) -> list[tuple[x509.ExtensionType, bool]]:
    return [(x509.ExtendedKeyUsage(purposes), False)]


@pytest.mark.parametrize(
    ("trusted", "server", "between", "name", "code"),
    [
        (ROOT, Cert("w", ROOT, **W), [], "w.ns.svc", 0),
        (ROOT, Cert("root", ROOT, **W), [], "w.ns.svc", 0),  # as Knative makes them
        # the same name, another key
        (ROOT, Cert("root", Cert("root", ca=True), **W), [], "w.ns.svc", UNKNOWN),
        (own := Cert("w", **W), own, [], "w.ns.svc", 0),
        (own := Cert("w", ROOT, **W), own, [], "w.ns.svc", 0),  # as envtest configures it
        (own, own, [], "v.ns.svc", HOSTNAME),
        (own := Cert("w", **W, ends=NOW - DAY / 2), own, [], "w.ns.svc", EXPIRED),
        (Cert("w", **W), Cert("w", **W), [], "w.ns.svc", UNKNOWN),
        (ROOT, Cert("w", MIDDLE, **W), [MIDDLE], "w.ns.svc", 0),
        (ROOT, Cert("middle", MIDDLE, **W), [MIDDLE], "w.ns.svc", 0),
        (MIDDLE, Cert("w", MIDDLE, **W), [], "w.ns.svc", 0),
        (ROOT, Cert("w", MIDDLE, **W), [], "w.ns.svc", UNKNOWN),
        (EDWARDS, Cert("w", EDWARDS, **W), [], "w.ns.svc", 0),
        (OLD, Cert("w", OLD, **W), [], "w.ns.svc", EXPIRED),
        (ROOT, Cert("w", ROOT, **W, begins=NOW + DAY / 2), [], "w.ns.svc", EXPIRED),
        (ROOT, Cert("w", by := Cert("no-ca", ROOT), **W), [by], "w.ns.svc", UNKNOWN),
        (by := Cert("ca-of-none", further=[(x509.BasicConstraints(False, None), True)]), Cert("w", by, **W), [],
         "w.ns.svc", UNKNOWN),
        (NO_SIGNER, Cert("w", NO_SIGNER, **W), [], "w.ns.svc", UNKNOWN),
        (ONE_LEVEL, Cert("w", by := Cert("second", ONE_LEVEL, ca=True), **W), [by], "w.ns.svc", UNKNOWN),
        (LIMITED, Cert("w", LIMITED, **W), [], "w.ns.svc", 0),
        (LIMITED, Cert("w", LIMITED, names=["w.example.org"]), [], "w.example.org", UNKNOWN),
        (ROOT, Cert("w", ROOT, **W, further=usage(ExtendedKeyUsageOID.CLIENT_AUTH)), [], "w.ns.svc", PURPOSE),
        (ROOT, Cert("w", ROOT, **W, further=usage(ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE)), [], "w.ns.svc", 0),
        (ROOT, Cert("w", ROOT, **W, further=[(x509.UnrecognizedExtension(ObjectIdentifier("1.2.3.4"), b""), True)]),
         [], "w.ns.svc", UNKNOWN),
        (ROOT, Cert("w.ns.svc", ROOT), [], "w.ns.svc", HOSTNAME),  # the subject does not count
        (ROOT, Cert("w", ROOT, names=["*.ns.svc"]), [], "W.ns.svc.", 0),
        (ROOT, Cert("w", ROOT, names=["*.ns.svc"]), [], "a.w.ns.svc", HOSTNAME),
        (ROOT, Cert("w", ROOT, names=["*.ns.svc", "w*.svc", "*."]), [], "w1.svc", HOSTNAME),
        (ROOT, Cert("w", ROOT, names=["*.", "*"]), [], "localhost", HOSTNAME),
        (ROOT, Cert("w", ROOT, names=["10.0.0.1"]), [], "10.0.0.1", 0),
        (ROOT, Cert("w", ROOT, names=["10.0.0.2"]), [], "10.0.0.1", HOSTNAME),
        (ROOT, Cert("w", ROOT, **W), [], None, HOSTNAME),
    ],
)  # fmt: skip
def test_trusted_server_certificates(
    trusted: Cert,
    server: Cert,
    between: list[Cert],
    name: str | None,
    code: int,
    tmp_path: Path,
) -> None:
    assert shake_hands(tmp_path, trusted.pem, server, between, name) == code


def test_authorities_are_certificates() -> None:
    with pytest.raises(ValueError):
        server_trust.client_context(b"none")
    assert server_trust.client_context(None).verify_mode is ssl.CERT_REQUIRED
