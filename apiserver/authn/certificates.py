"""X.509 client certificate authentication: the common name is the user, the organizations are the groups.

An untrusted certificate is rejected, unless the client also sends a valid token. A front proxy, with a certificate from
the request-header CA, names its users in headers.
"""

from msgspec import Struct

from apiserver.interfaces import Credentials, User
from component_base.metric_types import DurationHistogram
from serving.client_certificates import ClientCaPool, RequestHeaderConfig, user_from_certificate

_HOUR, _DAY = 3600, 86400
#: The remaining lifetime of client certificates when they are used: alerts warn of those that nobody renews.
_lifetimes = DurationHistogram(
    "apiserver_client_certificate_expiration_seconds",
    "Remaining lifetime of client certificates, sampled every few seconds while in use",
    buckets=(0, _HOUR / 2, *(n * _HOUR for n in (1, 2, 6, 12)), *(n * _DAY for n in (1, 2, 4, 7, 30, 90, 180, 360))),
)


class X509Authenticator:
    """Authenticates users by client certificates signed by a CA in `--client-ca-file`."""

    def __init__(self, pool: ClientCaPool) -> None:
        self._pool = pool

    async def authenticate(self, credentials: Credentials) -> User | None:
        if credentials.client_certificate is None:
            return None
        certificate = self._pool.verify(credentials.client_certificate, credentials.client_chain)
        _lifetimes.observe(certificate.not_valid_after_utc.timestamp() - self._pool.clock.now())
        return user_from_certificate(certificate, credentials.client_certificate)


class RequestHeaderAuthenticator(Struct, frozen=True):
    """Authenticates a front proxy by its certificate, then reads the user from its headers.

    The chain has two instances. The first handles requests whose headers name a user. The last handles the rest, which
    it can only reject: ordinary clients are accepted earlier, so their certificates are not verified twice.
    """

    pool: ClientCaPool
    header_config: RequestHeaderConfig
    is_first: bool = True

    async def authenticate(self, credentials: Credentials) -> User | None:
        der = credentials.client_certificate
        headers = credentials.headers
        if der is None or bool(self.header_config.user_name(headers)) != self.is_first:
            return None
        return self.header_config.user(self.pool.verify(der, credentials.client_chain), headers)
