"""Checks client certificates: issued by a trusted authority, for client use, and valid now.

TLS has only verified that the client has the key. The issuer is checked here for each request, since a connection may
outlive its certificate, and different authorities have different meanings.
"""

import logging
from collections import OrderedDict
from collections.abc import Sequence
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID

from component_base import issuers
from component_base.clock import Clock
from component_base.free_memory import empty_at_rest

#: Enough for all nodes of a large cluster. They ask in turn, so with fewer places each would find its own taken.
REMEMBERED = 20_000
REMEMBERED_BETWEEN = 16
RECHECK_SECONDS = 10.0
log = logging.getLogger(__name__)


class CertificateRefused(Exception):
    """The text tells the client why."""


def load_authorities(path: str | Path) -> list[x509.Certificate]:
    """Raises FileNotFoundError, or ValueError naming the file."""
    try:
        return x509.load_pem_x509_certificates(Path(path).read_bytes())
    except ValueError as error:
        raise ValueError(f"{path} holds no PEM certificates: {error}") from error


class AuthorityPool:
    """Verifies that an authority in a file has issued a certificate, and that it is valid for clients now.

    The file is read again when it changes. If the new one is broken, the earlier authorities stay.
    """

    def __init__(self, path: str | Path, clock: Clock) -> None:
        """Raises FileNotFoundError, or ValueError naming the file."""
        self._path = Path(path)
        self.clock = clock
        self._stamp = self._path.stat().st_mtime_ns
        self._looked = clock.monotonic()
        self._authorities = load_authorities(path)
        #: Certificates with a good signature, from when and until when their chain is valid, and if it is for clients.
        self._seen: OrderedDict[bytes, tuple[x509.Certificate, float, float, bool]] = OrderedDict()
        empty_at_rest(self._forget)
        #: Intermediate authorities of valid clients: a resumed TLS session does not send them again.
        self._between: OrderedDict[bytes, None] = OrderedDict()

    def _forget(self) -> None:
        self._seen.clear()

    def _refresh(self) -> None:
        now = self.clock.monotonic()
        if now - self._looked < RECHECK_SECONDS:
            return
        self._looked = now
        try:
            stamp = self._path.stat().st_mtime_ns
            if stamp != self._stamp:
                self._authorities, self._stamp = load_authorities(self._path), stamp
                self._seen.clear()
                log.info("client certificates are now checked by what %s holds", self._path)
        except (OSError, ValueError) as error:
            log.warning("keeping the authorities that were read before: %s", error)

    def verify(self, der: bytes, others: Sequence[bytes] = ()) -> x509.Certificate:
        """`others` are the further certificates the client sent. Raises CertificateRefused."""
        self._refresh()
        if der not in self._seen:
            issued = self._issued(der, others)
            begins = max(one.not_valid_before_utc for one in issued).timestamp()
            ends = min(one.not_valid_after_utc for one in issued).timestamp()
            self._seen[der] = issued[0], begins, ends, _for_clients(issued[0])
            if len(self._seen) > REMEMBERED:
                self._seen.popitem(last=False)
        (certificate, begins, ends, is_for_clients), now = self._seen[der], self.clock.now()
        if now > ends:
            del self._seen[der]  # it may come again with a renewed intermediate authority
            raise CertificateRefused("x509: certificate has expired")
        if now < begins:
            raise CertificateRefused("x509: certificate is not yet valid")
        if not is_for_clients:
            raise CertificateRefused("x509: certificate specifies an incompatible key usage")
        return certificate

    def _issued(self, der: bytes, others: Sequence[bytes]) -> issuers.Issued:
        try:
            between = others[: issuers.MAX_BETWEEN] or tuple(self._between)
            found = issuers.find(der, between, self._authorities, self.clock.now())
        except ValueError as error:  # TLS accepts some malformed certificates
            raise CertificateRefused(f"x509: {error}") from error
        if found is None:
            raise CertificateRefused("x509: certificate signed by unknown authority")
        for one in found[1:-1]:
            self._between[one.public_bytes(Encoding.DER)] = None
            if len(self._between) > REMEMBERED_BETWEEN:
                self._between.popitem(last=False)
        return found


def _for_clients(certificate: x509.Certificate) -> bool:
    try:
        purposes = certificate.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    except x509.ExtensionNotFound:
        return True
    except ValueError:
        return False
    return ExtendedKeyUsageOID.CLIENT_AUTH in purposes or ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE in purposes
