"""Join tokens that are generated before their cluster exists, and that authenticate both sides (decision 45).

The server token is a random seed. It yields an Ed25519 key, two ordinary bootstrap tokens and a certificate key.
The worker token has only one of the bootstrap tokens and the public key, so its holder cannot pose as the server.

The first node signs its CA certificate with the Ed25519 key. This endorsement is a URI among the subject alternative
names of the apiserver's certificate, so a joining node reads it without credentials and without anonymous API access.
"""

import base64
import hashlib
import secrets
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding

from skiff.errors import CommandError
from skiff.pki.bootstrap_tokens import ALPHABET

PREFIX = "skiff-"
_SERVER_PREFIX = "skiff-server-"
_WORKER_PREFIX = "skiff-worker-"
_URI_PREFIX = "skiff:ca-endorsement:"
_KEY_BYTES = 32
_WORKER_SECRET_BYTES = 16
_SIGNATURE_BYTES = 64
_CHECKSUM_BYTES = 4


@dataclass(frozen=True, slots=True)
class WorkerToken:
    """Lets a host verify the cluster's CA and join as a worker."""

    public_key: bytes
    secret: bytes = field(repr=False)

    @property
    def text(self) -> str:
        return _format(_WORKER_PREFIX, self.public_key + self.secret)

    @property
    def bootstrap_token(self) -> str:
        return _bootstrap_token(self.secret)

    def endorsed_ca(self, names: Iterable[str]) -> bytes | None:
        """Returns the CA (PEM) that the server token has signed, among untrusted subject alternative names."""
        for name in names:
            with suppress(ValueError, InvalidSignature):
                content = _decode(name.removeprefix(_URI_PREFIX))
                signature, ca = content[:_SIGNATURE_BYTES], content[_SIGNATURE_BYTES:]
                Ed25519PublicKey.from_public_bytes(self.public_key).verify(signature, ca)
                return x509.load_der_x509_certificate(ca).public_bytes(Encoding.PEM)
        return None


@dataclass(frozen=True, slots=True)
class ServerToken:
    """Lets a host prove that it is the cluster's first node, or join as a control-plane node."""

    seed: bytes = field(repr=False)

    @classmethod
    def generate(cls) -> "ServerToken":
        return cls(secrets.token_bytes(_KEY_BYTES))

    @property
    def text(self) -> str:
        return _format(_SERVER_PREFIX, self.seed)

    @property
    def worker(self) -> WorkerToken:
        public_key = self._signing_key().public_key().public_bytes_raw()
        return WorkerToken(public_key, _derive(self.seed, "worker")[:_WORKER_SECRET_BYTES])

    @property
    def bootstrap_token(self) -> str:
        return _bootstrap_token(self.seed)

    @property
    def certificate_key(self) -> str:
        return _derive(self.seed, "certificate key").hex()

    def endorse(self, ca_pem: bytes) -> str:
        """Returns the URI that holds a CA certificate and its signature."""
        ca = x509.load_pem_x509_certificate(ca_pem).public_bytes(Encoding.DER)
        return _URI_PREFIX + _encode(self._signing_key().sign(ca) + ca)

    def _signing_key(self) -> Ed25519PrivateKey:
        return Ed25519PrivateKey.from_private_bytes(_derive(self.seed, "signing key"))


def parse(text: str, needs_server_token: bool = False) -> ServerToken | WorkerToken:
    """Parses a preset token. Raises CommandError, which never quotes it."""
    if needs_server_token or not text.startswith(_WORKER_PREFIX):
        return parse_server_token(text)
    content = _content(text, _WORKER_PREFIX, _KEY_BYTES + _WORKER_SECRET_BYTES)
    return WorkerToken(content[:_KEY_BYTES], content[_KEY_BYTES:])


def parse_server_token(text: str) -> ServerToken:
    """Parses the preset token of a control-plane node. Raises CommandError."""
    if text.startswith(_WORKER_PREFIX):
        raise CommandError(
            "--token: this is the worker token; a worker also needs `server`, and a control-plane node needs the "
            "server token"
        )
    if not text.startswith(_SERVER_PREFIX):
        raise CommandError(
            "--token: a preset token must come from `skiff token generate`, since it includes the key that "
            "authenticates the server"
        )
    return ServerToken(_content(text, _SERVER_PREFIX, _KEY_BYTES))


def _content(text: str, prefix: str, length: int) -> bytes:
    with suppress(ValueError):
        content = _decode(text.removeprefix(prefix))[:length]
        if _format(prefix, content) == text:
            return content
    raise CommandError("--token: its checksum is wrong; copy the whole token from `skiff token generate`")


def _format(prefix: str, content: bytes) -> str:
    """Appends a checksum, which rejects both typos and tokens that somebody made up."""
    return prefix + _encode(content + hashlib.sha256(content).digest()[:_CHECKSUM_BYTES])


def _derive(secret: bytes, purpose: str) -> bytes:
    return HKDF(SHA256(), _KEY_BYTES, None, f"skiff preset token: {purpose}".encode()).derive(secret)


def _bootstrap_token(secret: bytes) -> str:
    number = int.from_bytes(_derive(secret, "bootstrap token"))
    digits = "".join(ALPHABET[number // len(ALPHABET) ** place % len(ALPHABET)] for place in range(22))
    return f"{digits[:6]}.{digits[6:]}"


def _encode(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).decode().rstrip("=")


def _decode(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "==")
