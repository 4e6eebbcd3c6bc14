"""The authenticator chain, which tries a request's credentials in order.

An invalid credential is rejected even if anonymous requests are allowed: a client with an expired token must learn
that, rather than be told that "system:anonymous" lacks permission.
"""

import logging
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from apimachinery import errors
from apimachinery.fields import aggregate
from apiserver.interfaces import ANONYMOUS, Authenticator, Credentials, User
from serving.client_certificates import ClientCertificateError

log = logging.getLogger(__name__)

AUTHENTICATED = "system:authenticated"
UNAUTHENTICATED = "system:unauthenticated"


class InvalidTokenError(Exception):
    """A credential is of a known kind but not valid. TokenReview may show the reasons, which never contain secrets."""

    def __init__(self, *reasons: str) -> None:
        super().__init__(aggregate(reasons))
        self.reasons = reasons


class TokenIdentity(Struct, frozen=True):
    """The result of authenticating a bearer token: its user, and the requested audiences for which it is valid."""

    user: User
    audiences: tuple[str, ...] = ()


class TokenAuthenticator(Protocol):
    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        """Returns the token's identity, or None if it is another type of token. Raises `InvalidTokenError` if it is
        invalid.

        Empty `audiences` means the apiserver's own.
        """


class UnionTokenAuthenticator:
    """Tries token authenticators in order until one accepts. Their errors are raised only if none does."""

    def __init__(self, authenticators: Sequence[TokenAuthenticator]) -> None:
        self._authenticators = tuple(authenticators)

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        failures: list[str] = []
        for authenticator in self._authenticators:
            try:
                identity = await authenticator.authenticate_token(token, audiences)
            except InvalidTokenError as error:
                failures += error.reasons
                continue
            if identity is not None:
                return replace(identity, user=with_authenticated_group(identity.user))
        if failures:
            raise InvalidTokenError(*failures)
        return None


class AudienceAgnosticAuthenticator:
    """Wraps authenticators of tokens without audiences: those are valid for this server only."""

    def __init__(self, tokens: TokenAuthenticator, audiences: Sequence[str]) -> None:
        self._tokens = tokens
        self._api_audiences = frozenset(audiences)

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        shared = tuple(audience for audience in audiences if audience in self._api_audiences)
        if audiences and not shared:
            return None
        return await self._tokens.authenticate_token(token, shared)


class BearerTokenAuthenticator:
    """Authenticates the bearer token in the Authorization header or in a WebSocket subprotocol."""

    def __init__(self, tokens: TokenAuthenticator) -> None:
        self._tokens = tokens

    async def authenticate(self, credentials: Credentials) -> User | None:
        token = parse_bearer_token(credentials.headers.get("authorization", "")) or credentials.websocket_token
        if not token:
            return None
        identity = await self._tokens.authenticate_token(token, ())
        if identity is None:
            raise InvalidTokenError("invalid bearer token")
        return identity.user


@dataclass(eq=False)
class RequestAuthenticator:
    """Authenticates every request, falling back to the anonymous user where allowed. Raises StatusError 401."""

    authenticators: Sequence[Authenticator]
    tokens: TokenAuthenticator
    anonymous: bool = True
    #: The only paths for which anonymous requests are allowed; None: all.
    anonymous_paths: frozenset[str] | None = None

    async def authenticate(self, credentials: Credentials) -> User | None:
        failures: dict[str, None] = {}
        for authenticator in self.authenticators:
            try:
                user = await authenticator.authenticate(credentials)
            except (
                InvalidTokenError,
                ClientCertificateError,
            ) as error:  # a later authenticator may still accept the client
                failures[str(error)] = None
                continue
            if user is not None:
                return with_authenticated_group(user)
        if failures:
            log.info("Unable to authenticate the request: %s", ", ".join(failures))
        is_anonymous_path = self.anonymous_paths is None or credentials.path in self.anonymous_paths
        if failures or not self.anonymous or not is_anonymous_path:
            raise errors.unauthorized()
        return ANONYMOUS


def with_authenticated_group(user: User) -> User:
    """Adds system:authenticated to the groups of every user except the anonymous one."""
    if user.name == ANONYMOUS.name or AUTHENTICATED in user.groups or UNAUTHENTICATED in user.groups:
        return user
    return replace(user, groups=(*user.groups, AUTHENTICATED))


def parse_bearer_token(header: str) -> str:
    """The token of an Authorization header, the first if there are several; "" for another scheme."""
    scheme, _, rest = header.partition("\n")[0].strip().partition(" ")
    return rest.strip().split(" ", 1)[0] if scheme.lower() == "bearer" else ""
