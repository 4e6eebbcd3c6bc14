"""The order in which credentials are tried, and what happens if one is refused.

A wrong credential refuses the request, even if anonymous requests are allowed: a client with an expired token must
learn of it, not be told that "system:anonymous" may not do something.
"""

import logging
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from apimachinery import errors
from apimachinery.fields import aggregate
from apiserver.ports import ANONYMOUS, Authenticator, Credentials, User
from serving.client_certificates import CertificateRefused

log = logging.getLogger(__name__)

AUTHENTICATED = "system:authenticated"
UNAUTHENTICATED = "system:unauthenticated"


class TokenRefused(Exception):
    """A credential is of a known kind but not valid. TokenReview may show the reasons, which never contain secrets."""

    def __init__(self, *reasons: str) -> None:
        super().__init__(aggregate(reasons))
        self.reasons = reasons


class TokenIdentity(Struct, frozen=True):
    """The token's user, and for which of the requested audiences the token is valid."""

    user: User
    audiences: tuple[str, ...] = ()


class TokenAuthenticator(Protocol):
    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        """None for tokens of other kinds. Raises TokenRefused. Empty `audiences` means the apiserver's own."""


class TokenChain:
    """Tries each authenticator; the first that accepts the token decides. Refusals count only if none accepts it."""

    def __init__(self, members: Sequence[TokenAuthenticator]) -> None:
        self._members = tuple(members)

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        refusals: list[str] = []
        for member in self._members:
            try:
                identity = await member.authenticate_token(token, audiences)
            except TokenRefused as refused:
                refusals += refused.reasons
                continue
            if identity is not None:
                return replace(identity, user=with_group(identity.user))
        if refusals:
            raise TokenRefused(*refusals)
        return None


class OwnAudience:
    """Wraps authenticators of tokens without audiences: those are valid for this server only."""

    def __init__(self, tokens: TokenAuthenticator, audiences: Sequence[str]) -> None:
        self._tokens = tokens
        self._own = frozenset(audiences)

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        shared = tuple(one for one in audiences if one in self._own)
        if audiences and not shared:
            return None
        return await self._tokens.authenticate_token(token, shared)


class BearerToken:
    """The token of an `Authorization: Bearer …` header or of a WebSocket subprotocol."""

    def __init__(self, tokens: TokenAuthenticator) -> None:
        self._tokens = tokens

    async def authenticate(self, credentials: Credentials) -> User | None:
        token = bearer(credentials.headers.get("authorization", "")) or credentials.websocket_token
        if not token:
            return None
        identity = await self._tokens.authenticate_token(token, ())
        if identity is None:
            raise TokenRefused("invalid bearer token")
        return identity.user


@dataclass(eq=False)
class RequestAuthenticator:
    """Checks every request. Raises StatusError 401; returns None only if anonymous requests are turned off."""

    members: Sequence[Authenticator]
    tokens: TokenAuthenticator
    anonymous: bool = True
    #: The only paths for which anonymous requests are allowed; None: all.
    anonymous_paths: frozenset[str] | None = None

    async def authenticate(self, credentials: Credentials) -> User | None:
        refusals: dict[str, None] = {}
        for member in self.members:
            try:
                user = await member.authenticate(credentials)
            except (TokenRefused, CertificateRefused) as refusal:  # a later authenticator may still accept the client
                refusals[str(refusal)] = None
                continue
            if user is not None:
                return with_group(user)
        if refusals:
            log.info("Unable to authenticate the request: %s", ", ".join(refusals))
        is_open = self.anonymous_paths is None or credentials.path in self.anonymous_paths
        if refusals or not self.anonymous or not is_open:
            raise errors.unauthorized()
        return ANONYMOUS


def with_group(user: User) -> User:
    """Adds system:authenticated to the groups of every user except the anonymous one."""
    if user.name == ANONYMOUS.name or AUTHENTICATED in user.groups or UNAUTHENTICATED in user.groups:
        return user
    return replace(user, groups=(*user.groups, AUTHENTICATED))


def bearer(header: str) -> str:
    """The token of an Authorization header, the first if there are several; "" for another scheme."""
    scheme, _, rest = header.partition("\n")[0].strip().partition(" ")
    return rest.strip().split(" ", 1)[0] if scheme.lower() == "bearer" else ""
