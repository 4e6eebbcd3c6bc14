"""Validates TLS Secrets for the proxies: a key pair that OpenSSL rejects would keep a proxy from loading any."""

import asyncio
import base64
import ssl
from collections.abc import Iterable, Mapping
from contextlib import suppress

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import NameOID

from apimachinery.names import dns1123_subdomain
from component_base.private_keys import can_sign, load_key
from component_base.tls_contexts import load_key_pair
from controller_manager.views import Secret
from kubeclient.reconcile_plan import min_delay

_ENCODING = serialization.Encoding.PEM
#: tls.crt and tls.key, in base64.
_KeyPair = tuple[str, str]


class KeyPairCache:
    """Validates the key pairs of TLS Secrets. Caches results and failures, since a check takes milliseconds."""

    def __init__(self) -> None:
        #: Key pair -> (PEM, error message).
        self._previous: dict[_KeyPair, tuple[str, str]] = {}
        self._used: dict[_KeyPair, tuple[str, str]] = {}

    async def prevalidate(self, secrets: Iterable[Secret | None]) -> None:
        """Validates and caches the key pairs of TLS Secrets, yielding to the event loop after each so that Lease
        renewal can run.
        """
        for secret in secrets:
            if secret is not None and not any(
                _key_pair(secret.data) in cache for cache in (self._used, self._previous)
            ):
                with suppress(ValueError):  # the cached error is raised again at the next call
                    self.chain_and_key(secret.data)
                await asyncio.sleep(0)

    def chain_and_key(self, data: Mapping[str, str]) -> str:
        """Returns the PEM chain and key from a Secret's data. Raises ValueError, whose message reveals no secrets."""
        pair = _key_pair(data)
        result = self._used.get(pair) or self._previous.get(pair)
        if result is None:
            try:
                result = _validate_key_pair(*pair), ""
            except Exception as error:  # noqa: BLE001 - the libraries have many errors for odd certificates
                has_safe_message = isinstance(error, ValueError)
                result = "", str(error) if has_safe_message else f"it cannot be read ({type(error).__name__})"
        self._used[pair] = result
        pem, message = result
        if message:
            raise ValueError(message)
        return pem

    def evict_unused(self) -> None:
        """Evicts the cache entries that were not used since the last call."""
        self._previous = self._used
        self._used = {}


def _key_pair(data: Mapping[str, str]) -> _KeyPair:
    return data.get("tls.crt", ""), data.get("tls.key", "")


def dns_names(pem: str) -> tuple[str, ...]:
    """Returns the first certificate's DNS SANs, or its common name if it has no SAN extension.

    Invalid host names are dropped, since the certificate's author chose them. Raises ValueError if the names are
    unreadable.
    """
    certificate = x509.load_pem_x509_certificate(pem.encode())
    try:
        extension = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        hostnames = extension.value.get_values_for_type(x509.DNSName)
    except x509.ExtensionNotFound:
        hostnames = [str(attr.value) for attr in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
    except Exception as error:  # an extension can be wrong in many ways, each with an error of its own
        raise ValueError("the names in the certificate cannot be read, and spec.tls lists no hosts") from error
    return tuple(name for name in map(str.lower, hostnames) if not dns1123_subdomain(name.removeprefix("*.")))


def sni_names(pem: str) -> list[str]:
    """Returns all names by which HAProxy may select the first certificate, including its common name.

    That is [""] for a certificate without names, and [] if they cannot be read.
    """
    try:
        subject = x509.load_pem_x509_certificate(pem.encode()).subject
        common_names = [str(attr.value).lower() for attr in subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
        valid = [name for name in common_names if not dns1123_subdomain(name.removeprefix("*."))]
        return sorted({*dns_names(pem), *valid}) or [""]
    except ValueError:
        return []


class CertificateExpiryCheck:
    """Finds the expired TLS certificates of Ingresses or Gateways during one reconciliation.

    They are only reported and stay in use, since the proxy's default certificate would be no better.
    """

    def __init__(self, now: float) -> None:
        self._now = now
        #: Seconds until the next of the checked certificates expires.
        self.requeue_after: float | None = None

    def warnings(self, certificates: Mapping[str, str]) -> list[tuple[str, str]]:
        """Returns the (reason, message) of a Warning Event for each expired TLS certificate.

        `certificates` maps Secret names to PEM certificates.
        """
        events = []
        for secret, pem in certificates.items():
            try:
                expiry = x509.load_pem_x509_certificate(pem.encode()).not_valid_after_utc
            except ValueError:  # a year that datetime does not have
                continue
            if (remaining := expiry.timestamp() - self._now) > 0:
                self.requeue_after = min_delay(self.requeue_after, remaining)
            else:
                message = f'the certificate in secret "{secret}" expired on {expiry:%Y-%m-%d at %H:%M} UTC'
                events.append(("CertificateExpired", f"{message}, so clients reject it; renew it"))
        return events


def _validate_key_pair(certificate: str, private_key: str) -> str:
    """Encodes the parsed certificates and key again, so that nothing else in the Secret gets into a proxy's files."""
    for name, text in (("tls.crt", certificate), ("tls.key", private_key)):
        if not text:
            raise ValueError(f"it has no {name}")
    try:
        chain = x509.load_pem_x509_certificates(base64.b64decode(certificate))
    except ValueError as error:
        raise ValueError("tls.crt is not a certificate in PEM format") from error
    try:
        key = load_key(base64.b64decode(private_key))
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise ValueError("tls.key is not an unencrypted private key in PEM format") from error
    if key.public_key() != chain[0].public_key():
        raise ValueError("tls.key does not match the first certificate of tls.crt")
    key_pem = key.private_bytes(_ENCODING, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    pem = b"".join(cert.public_bytes(_ENCODING) for cert in chain) + key_pem
    try:  # load it as a server would: OpenSSL rejects short keys, for example
        load_key_pair(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), pem)
    except ssl.SSLError as error:
        raise ValueError(f"OpenSSL rejects it: {error.reason}") from error
    if not can_sign(key):
        raise ValueError("tls.key does not produce valid signatures")
    return pem.decode()
