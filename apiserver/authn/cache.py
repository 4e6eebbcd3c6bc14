"""Caches successful authentications for a few seconds: verifying a signature costs more than the rest of the request.

Failures are never cached, nor is the anonymous user, who may be allowed on some paths only. As in upstream, a revoked
token may stay valid until its entry expires.
"""

import hashlib
import secrets
from collections.abc import Iterator, Mapping, Sequence

from apiserver.interfaces import ANONYMOUS, Authenticator, Credentials, User
from component_base.clock import Clock
from component_base.distribution import Distribution
from component_base.free_memory import empty_at_rest
from component_base.metric_types import Counter
from component_base.metrics_text import Family, publish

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
        self._known: dict[Key, tuple[User, float]] = {}
        empty_at_rest(self._forget)

    def _forget(self) -> None:
        self._known.clear()

    async def authenticate(self, credentials: Credentials) -> User | None:
        now = self._clock.monotonic()
        if credentials.proven is not None and now < credentials.proven[1]:
            return credentials.proven[0]
        headers = credentials.headers
        token, certificate = headers.get("authorization", ""), credentials.client_certificate
        if credentials.websocket_token or not (token or certificate) or self._forwarded(headers):
            return await self._looked_at(credentials)
        key = (hashlib.blake2b(token.encode(), key=self._secret).digest() if token else b"", certificate)
        found = self._known.get(key)
        if found is not None and now < found[1]:
            credentials.proven = found
            return found[0]
        user = await self._looked_at(credentials)
        if user is not None and user is not ANONYMOUS:
            if len(self._known) >= MAX_ENTRIES:
                self._known.clear()
            credentials.proven = self._known[key] = (user, now + TTL_SECONDS)
        return user

    async def _looked_at(self, credentials: Credentials) -> User | None:
        began, result = self._clock.monotonic(), ERROR
        try:
            user = await self._authenticator.authenticate(credentials)
            result = ERROR if user is None else SUCCESS
            return user
        finally:
            _durations[result].observe(self._clock.monotonic() - began)

    def _forwarded(self, headers: Mapping[str, str]) -> bool:
        if not self._names.isdisjoint(headers):
            return True
        return bool(self._prefixes) and any(name.startswith(self._prefixes) for name in headers)


BUCKETS = tuple(0.001 * 2**power for power in range(15))
SUCCESS, ERROR = "success", "error"
#: User names with their own label value, as in upstream. All others share one, to limit cardinality.
_NAMES = frozenset(("admin", "client", "kube_proxy", "kubelet", "system:serviceaccount:kube-system:default"))
_users = Counter("authenticated_user_requests", "Authenticated requests by username", ("username",))
verdicts = Counter("authorization_attempts_total", "Requests by whether they were allowed", ("result",))
#: Duration of authentications that missed the cache.
_durations = {result: Distribution(BUCKETS) for result in (SUCCESS, ERROR)}


def count_authenticated(name: str) -> None:
    """Counts a request in the `authenticated_user_requests` metric."""
    _users.add(name if name in _NAMES else "email_id" if "@" in name else "other")


@publish
def families() -> Iterator[Family]:
    attempts = Family("authentication_attempts", "counter", "Authentication attempts by result")
    durations = Family("authentication_duration_seconds", "histogram", "Authentication latency in seconds")
    for result, found in _durations.items():
        counts = list(found.counts)
        if result == SUCCESS:
            counts[0] += max(0, int(sum(_users.counts.values())) - sum(counts))
        attempts.add(f'result="{result}"', sum(counts))
        durations.add_histogram(f'result="{result}"', BUCKETS, counts, found.sum)
    yield from (attempts, durations)
