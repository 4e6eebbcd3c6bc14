"""Caches successful authentications for a few seconds: verifying a signature costs more than the rest of the request.

Failures are never cached, nor is the anonymous user, who may be allowed on some paths only. As in upstream, a revoked
token may stay valid until its entry expires. Bootstrap tokens are cheap to check, so deleting one takes effect at once.
"""

import hashlib
import secrets
from collections.abc import Iterator, Mapping, Sequence

from apiserver.authn.opaque_tokens import BASE_GROUP
from apiserver.interfaces import ANONYMOUS, Authenticator, Credentials, User
from component_base.clock import Clock
from component_base.distribution import HistogramBuckets
from component_base.free_memory import clear_when_idle
from component_base.metric_types import Counter
from component_base.metrics_text import MetricFamily, register_collector

TTL_SECONDS = 10.0
MAX_ENTRIES = 4096
Key = tuple[bytes, bytes | None]


class CachingAuthenticator:
    def __init__(
        self, authenticator: Authenticator, clock: Clock, names: Sequence[str] = (), prefixes: Sequence[str] = ()
    ) -> None:
        """`names` and `prefixes`: headers in which a proxy names a user; requests with them are never cached."""
        self._names = frozenset(names)
        self._prefixes = tuple(prefixes)
        self._authenticator = authenticator
        self._clock = clock
        self._secret = secrets.token_bytes(32)
        #: By a digest of the credentials, so that no token stays in memory after its connection has closed.
        self._cache: dict[Key, tuple[User, float]] = {}
        clear_when_idle(self._clear_cache)

    def _clear_cache(self) -> None:
        self._cache.clear()

    async def authenticate(self, credentials: Credentials) -> User | None:
        now = self._clock.monotonic()
        if credentials.cached_user is not None and now < credentials.cached_user[1]:
            return credentials.cached_user[0]
        headers = credentials.headers
        token = headers.get("authorization", "")
        certificate = credentials.client_certificate
        if credentials.websocket_token or not (token or certificate) or self._has_proxy_headers(headers):
            return await self._authenticate_uncached(credentials)
        key = (hashlib.blake2b(token.encode(), key=self._secret).digest() if token else b"", certificate)
        cached = self._cache.get(key)
        if cached is not None and now < cached[1]:
            credentials.cached_user = cached
            return cached[0]
        user = await self._authenticate_uncached(credentials)
        if user is not None and user is not ANONYMOUS and BASE_GROUP not in user.groups:
            if len(self._cache) >= MAX_ENTRIES:
                self._cache.clear()
            credentials.cached_user = self._cache[key] = (user, now + TTL_SECONDS)
        return user

    async def _authenticate_uncached(self, credentials: Credentials) -> User | None:
        start = self._clock.monotonic()
        result = ERROR
        try:
            user = await self._authenticator.authenticate(credentials)
            result = ERROR if user is None else SUCCESS
            return user
        finally:
            _durations[result].observe(self._clock.monotonic() - start)

    def _has_proxy_headers(self, headers: Mapping[str, str]) -> bool:
        if not self._names.isdisjoint(headers):
            return True
        return bool(self._prefixes) and any(name.startswith(self._prefixes) for name in headers)


BUCKETS = tuple(0.001 * 2**power for power in range(15))
SUCCESS, ERROR = "success", "error"
#: User names with their own label value, as in upstream. All others share one, to limit cardinality.
_LABELED_USERNAMES = frozenset(
    ("admin", "client", "kube_proxy", "kubelet", "system:serviceaccount:kube-system:default")
)
_users = Counter("authenticated_user_requests", "Authenticated requests by username", ("username",))
authorization_attempts = Counter("authorization_attempts_total", "Requests by whether they were allowed", ("result",))
#: Duration of authentications that missed the cache.
_durations = {result: HistogramBuckets(BUCKETS) for result in (SUCCESS, ERROR)}


def count_authenticated(name: str) -> None:
    """Counts a request in the `authenticated_user_requests` metric."""
    _users.add(name if name in _LABELED_USERNAMES else "email_id" if "@" in name else "other")


@register_collector
def collect_metrics() -> Iterator[MetricFamily]:
    attempts = MetricFamily("authentication_attempts", "counter", "Authentication attempts by result")
    durations = MetricFamily("authentication_duration_seconds", "histogram", "Authentication latency in seconds")
    for result, distribution in _durations.items():
        counts = list(distribution.counts)
        if result == SUCCESS:
            counts[0] += max(0, int(sum(_users.counts.values())) - sum(counts))
        attempts.add(f'result="{result}"', sum(counts))
        durations.add_histogram(f'result="{result}"', BUCKETS, counts, distribution.sum)
    yield from (attempts, durations)
