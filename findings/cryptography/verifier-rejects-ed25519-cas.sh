#!/usr/bin/env bash
# cryptography 50.0.2 makes an authority with an Ed25519 key, and then refuses every certificate that it signed.
#
# PolicyBuilder, which checks chains, only takes the algorithms that public websites may use, and has no setting for others;
# the ExtensionPolicy that permits all extensions does not change that. A server may have an Ed25519 key, its authority may not.
# So a private network whose authority has one works, since OpenSSL and Go accept it, and a tool that checks its
# certificates by this package calls all of them invalid.
#
# Seen: the same chain with a P-256 and with an Ed25519 authority; verify_directly_issued_by accepts both.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile cryptography==50.0.2 2>/dev/null
cat > chain.py <<'PY'
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.x509.verification import PolicyBuilder, Store, VerificationError

now = datetime.now(UTC)
HOST = x509.DNSName("web.example")


def certificate(name, key, signer, *extensions):
    builder = x509.CertificateBuilder(
        issuer_name=x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "authority")]),
        subject_name=x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)]),
        public_key=key.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=now - timedelta(hours=1),
        not_valid_after=now + timedelta(days=30),
    )
    authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())
    for one in (*extensions, authority, x509.SubjectKeyIdentifier.from_public_key(key.public_key())):
        builder = builder.add_extension(one, critical=isinstance(one, (x509.BasicConstraints, x509.KeyUsage)))
    return builder.sign(signer, None if isinstance(signer, ed25519.Ed25519PrivateKey) else hashes.SHA256())


signs = x509.KeyUsage(True, False, False, False, False, True, True, False, False)
for kind, key in (("P-256", ec.generate_private_key(ec.SECP256R1())), ("Ed25519", ed25519.Ed25519PrivateKey.generate())):
    root = certificate("authority", key, key, x509.BasicConstraints(ca=True, path_length=None), signs)
    server = certificate("web", ec.generate_private_key(ec.SECP256R1()), key, x509.SubjectAlternativeName([HOST]))
    server.verify_directly_issued_by(root)
    try:
        PolicyBuilder().store(Store([root])).build_server_verifier(HOST).verify(server, [])
        print(f"{kind}: valid")
    except VerificationError as error:
        print(f"{kind}: {'Forbidden public key algorithm' if 'Forbidden public key' in str(error) else error}")
PY
seen=$(venv/bin/python chain.py)
echo "$seen"
[[ $seen == "P-256: valid"$'\n'"Ed25519: Forbidden public key algorithm" ]]
