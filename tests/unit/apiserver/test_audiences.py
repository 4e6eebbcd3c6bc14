"""A token is only accepted for audiences that the request names."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from apiserver.authn.chain import AudienceAgnosticAuthenticator, InvalidTokenError, TokenIdentity
from apiserver.authn.opaque_tokens import TokenReviewStatus, TokenUser, review_result
from apiserver.interfaces import User


class Known:
    """Accepts every token, without audiences."""

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        return TokenIdentity(User("u"), tuple(audiences))


async def test_a_token_that_names_no_audience_is_good_for_this_server_alone() -> None:
    tokens = AudienceAgnosticAuthenticator(Known(), ("api", "other-name"))
    assert await tokens.authenticate_token("t", ("vault",)) is None
    assert await tokens.authenticate_token("t", ("vault", "api")) == TokenIdentity(User("u"), ("api",))
    assert await tokens.authenticate_token("t", ()) == TokenIdentity(User("u"))


def test_a_webhook_that_names_no_audience_speaks_for_this_server_alone() -> None:
    status = TokenReviewStatus(True, TokenUser("u"))
    assert review_result(status, ("api", "vault"), ("api",)) == TokenIdentity(User("u"), ("api",))
    assert isinstance(review_result(status, ("vault",), ("api",)), InvalidTokenError)
    assert review_result(replace(status, audiences=("vault",)), ("vault",), ("api",)) == TokenIdentity(
        User("u"), ("vault",)
    )
