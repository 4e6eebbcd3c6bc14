"""Denies revoked credentials, and terminates their watches and streams.

The check runs after the cache of authenticated users, so a revocation applies as soon as this process sees it.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from typing import Any

from apimachinery import errors
from apiserver.authn.chain import InvalidTokenError, TokenAuthenticator, TokenIdentity
from apiserver.interfaces import User
from apiserver.storage.watch_cache import DELETED, WatchCacheEvent
from contracts.revocations import NAME, NAMESPACE, RevocationList

log = logging.getLogger(__name__)

_KEY = f"{NAMESPACE}/{NAME}"


class Revocations:
    """Holds the list of revoked credentials, and tracks long-running requests so that a revocation can terminate
    them.
    """

    def __init__(self) -> None:
        self.current = RevocationList()
        #: The sender of each long-running request, before impersonation. The server adds and removes them.
        self.streams: dict[asyncio.Task[Any] | None, User] = {}

    def on_config_map(self, change: WatchCacheEvent) -> None:
        """Reloads the credential revocation list when its ConfigMap changes, and terminates revoked users' long-running
        requests.
        """
        if change.entry.key != _KEY:
            return
        self.current = RevocationList.parse(None if change.type == DELETED else change.entry.peek().get("data"))
        self.terminate(self.current.revokes)

    def terminate(self, matches: Callable[[User], bool]) -> None:
        """Cancels the long-running requests of the matching users."""
        for task, user in self.streams.items():
            if task is not None and matches(user):
                log.info("terminating a request of %s, who has lost access", user.name)
                task.cancel()

    def check(self, user: User) -> None:
        """Raises StatusError 401 if the user's credential is revoked."""
        if self.current.entries and self.current.revokes(user):
            log.info("Unable to authenticate the request: the credential of %s was revoked", user.name)
            raise errors.unauthorized()


class RevocationCheckingAuthenticator:
    """Wraps the token authenticator used for TokenReviews so that it rejects revoked credentials."""

    def __init__(self, tokens: TokenAuthenticator, revocations: Revocations) -> None:
        self._tokens = tokens
        self._revocations = revocations

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        identity = await self._tokens.authenticate_token(token, audiences)
        if identity is not None and self._revocations.current.revokes(identity.user):
            raise InvalidTokenError("the token was revoked when its node was removed")
        return identity
