"""Client certificates: the common name is the user, the organisations are the groups.

A client with an untrusted certificate is refused, unless it also sends a valid token. With a certificate of the front
proxy's authority, a proxy names its users in headers.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from urllib.parse import unquote

from cryptography import x509
from cryptography.x509.oid import ObjectIdentifier

from apiserver.authn.chain import TokenRefused
from apiserver.ports import Credentials, User
from component_base.pki import common_name, organizations
from component_base.tallies import Durations
from serving.client_certificates import AuthorityPool, CertificateRefused

CREDENTIAL_ID = "authentication.kubernetes.io/credential-id"
UID_OID = ObjectIdentifier("1.3.6.1.4.1.57683.2")  # kubernetes.io's own subject attribute
_HOUR, _DAY = 3600, 86400
#: The remaining lifetime of client certificates when they are used: alerts warn of those that nobody renews.
_lifetimes = Durations(
    "apiserver_client_certificate_expiration_seconds",
    "What clients' certificates have left to live, noted every few seconds for each that is in use",
    buckets=(0, _HOUR / 2, *(n * _HOUR for n in (1, 2, 6, 12)), *(n * _DAY for n in (1, 2, 4, 7, 30, 90, 180, 360))),
)


class ClientCertificates:
    """Authenticates users by certificates that an authority in `--client-ca-file` has signed."""

    def __init__(self, pool: AuthorityPool) -> None:
        self._pool = pool

    async def authenticate(self, credentials: Credentials) -> User | None:
        if credentials.client_certificate is None:
            return None
        certificate = verified(self._pool, credentials.client_certificate, credentials.client_chain)
        _lifetimes.observe(certificate.not_valid_after_utc.timestamp() - self._pool.clock.now())
        return user_of(certificate, credentials.client_certificate)


def verified(pool: AuthorityPool, der: bytes, others: Sequence[bytes]) -> x509.Certificate:
    """Raises TokenRefused."""
    try:
        return pool.verify(der, others)
    except CertificateRefused as error:
        raise TokenRefused(str(error)) from error


def user_of(certificate: x509.Certificate, der: bytes) -> User | None:
    """None without a common name. At most one uid attribute is allowed."""
    name = common_name(certificate.subject)
    if not name:
        return None
    uids = [str(attribute.value) for attribute in certificate.subject.get_attributes_for_oid(UID_OID)]
    if len(uids) > 1:
        raise TokenRefused("expected 1 UID, but found multiple")
    if uids and not uids[0]:
        raise TokenRefused("UID cannot be an empty string")
    return User(
        name,
        organizations(certificate.subject),
        uids[0] if uids else "",
        {CREDENTIAL_ID: (f"X509SHA256={sha256(der).hexdigest()}",)},
    )


@dataclass(frozen=True, slots=True)
class HeaderNames:
    """Lower-case header names, in the order in which they are tried; `extra` are prefixes."""

    username: Sequence[str] = ("x-remote-user",)
    uid: Sequence[str] = ()
    group: Sequence[str] = ("x-remote-group",)
    extra_prefix: Sequence[str] = ("x-remote-extra-",)


@dataclass(frozen=True, slots=True)
class RequestHeader:
    """Verifies the proxy's certificate, then reads its headers.

    There are two. The first of all authenticators takes requests that name a user. The last takes the others, which it
    can only refuse: ordinary clients are accepted before, and their certificates are not checked twice.
    """

    pool: AuthorityPool
    allowed_names: Sequence[str]
    names: HeaderNames
    is_first: bool = True

    async def authenticate(self, credentials: Credentials) -> User | None:
        username = _first(credentials.headers, self.names.username)
        if credentials.client_certificate is None or bool(username) != self.is_first:
            return None
        certificate = verified(self.pool, credentials.client_certificate, credentials.client_chain)
        proxy = common_name(certificate.subject)
        if self.allowed_names and proxy not in self.allowed_names:
            raise TokenRefused(f"x509: subject with cn={proxy} is not in the allowed list")
        if not username:
            return None
        groups = tuple(
            part for name in self.names.group for part in credentials.headers.get(name, "").split("\n") if part
        )
        extra: dict[str, tuple[str, ...]] = {}
        for prefix in self.names.extra_prefix:
            for name, value in credentials.headers.items():
                if name.startswith(prefix):
                    key = unquote(name[len(prefix) :]).lower()
                    extra[key] = (*extra.get(key, ()), *value.split("\n"))
        return User(username, groups, _first(credentials.headers, self.names.uid), extra)


def _first(headers: Mapping[str, str], names: Sequence[str]) -> str:
    return next((headers[name].partition("\n")[0] for name in names if headers.get(name)), "")
