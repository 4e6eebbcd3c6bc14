"""Delegated authentication and authorization for the HTTPS ports of components other than the apiserver.

Client certificates are verified locally, tokens by a TokenReview, permissions by a SubjectAccessReview. Results are
cached as in upstream's kubelet (tokens 2 minutes, allowed 5 minutes, denied 30 s). While the apiserver is unavailable,
only requests with cached results are allowed.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from typing import Any

from msgspec.structs import replace

from apimachinery.user import ANONYMOUS, User
from component_base.clock import Clock
from component_base.listening.request_headers import join_header_fields
from component_base.ttl_cache import TtlCache
from contracts import revocations
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient
from serving.client_certificates import ClientCertificateError
from serving.http1_protocol import mark_authenticated

log = logging.getLogger(__name__)

TOKEN_SECONDS = 120.0
ALLOWED_SECONDS = 300.0
DENIED_SECONDS = 30.0
#: Concurrent reviews for clients that have not authenticated. Each needs its own connection to the apiserver.
MAX_REVIEWS = 4
#: Maps (certificate, intermediates, headers by lower-case name) to a user. Raises ClientCertificateError.
CertificateAuthenticator = Callable[[bytes, Sequence[bytes], Mapping[str, str]], User | None]


@dataclass(frozen=True, slots=True)
class ResourceAttributes:
    """The fields of a SubjectAccessReview; for the kubelet, the resource is `nodes`, with a subresource."""

    verb: str
    resource: str
    subresource: str = ""
    name: str = ""
    group: str = ""
    version: str = "v1"
    namespace: str = ""


@dataclass(frozen=True, slots=True)
class NonResourceAttributes:
    """The nonResourceAttributes of a SubjectAccessReview."""

    verb: str
    path: str


class AuthorizationUnavailableError(Exception):
    """The SubjectAccessReview could not be made. Clients get status 500 and may retry."""


class DelegatedAuth:
    """Authenticates and authorizes a component's requests through the apiserver.

    With `anonymous`, requests without credentials reach the authorizer as system:anonymous. Without `tokens`, bearer
    tokens are ignored. Without `cert_authenticator`, client certificates are ignored. `authorizer` sends the
    SubjectAccessReviews instead of `client`.
    """

    def __init__(
        self,
        client: RestClient,
        clock: Clock,
        anonymous: bool = True,
        tokens: bool = True,
        cert_authenticator: CertificateAuthenticator | None = None,
        authorizer: RestClient | None = None,
    ) -> None:
        self._cert_authenticator = cert_authenticator
        self._client = client
        self._authorizer = authorizer or client
        self._anonymous = anonymous
        self._accepts_tokens = tokens
        self._tokens: TtlCache[User] = TtlCache(clock)
        self._decisions: TtlCache[tuple[bool, str]] = TtlCache(clock)
        self._review_slots = asyncio.Semaphore(MAX_REVIEWS)

    async def authenticate_request(self, scope: Mapping[str, Any]) -> User | None:
        """Calls `authenticate` for an ASGI scope, and marks the connection as authenticated if it succeeds."""
        tls = (scope.get("extensions") or {}).get("skiff.tls") or {}
        headers = join_header_fields(scope["headers"], "\n")
        user = await self.authenticate(headers, tls.get("client_certificate"), tls.get("client_chain") or ())
        if user is not None and user is not ANONYMOUS:
            mark_authenticated(scope)
        return user

    async def authenticate(
        self, headers: Mapping[str, str], certificate: bytes | None, intermediates: Sequence[bytes] = ()
    ) -> User | None:
        """Returns the request's user, or None for status 401.

        `headers` have lower-case names; `intermediates` are the other certificates that the client sent.
        """
        if certificate is not None and self._cert_authenticator is not None:
            try:
                if (user := self._cert_authenticator(certificate, intermediates, headers)) is not None:
                    return replace(user, groups=(*user.groups, "system:authenticated"))
            except ClientCertificateError as error:
                log.info("client certificate rejected: %s", error)
        scheme, _, token = headers.get("authorization", "").partition(" ")
        if self._accepts_tokens and scheme.lower() == "bearer" and token.strip():
            return await self._review_token(token.strip())
        if certificate is not None:
            return None  # an invalid certificate must not fall back to anonymous
        return ANONYMOUS if self._anonymous else None

    async def authorize(self, user: User, attributes: ResourceAttributes | NonResourceAttributes) -> tuple[bool, str]:
        """Returns whether the user is allowed, and a human-readable reason. Raises `AuthorizationUnavailableError`."""
        # Old copies of admin.conf are in system:masters, and only the apiserver knows if they were revoked.
        if "system:masters" in user.groups and user.name != revocations.ADMIN:
            return True, ""
        cached = self._decisions.get((user, attributes))
        if cached is not None:
            return cached
        try:
            async with self._review_slots if user is ANONYMOUS else nullcontext():
                review = await self._authorizer.create(
                    "/apis/authorization.k8s.io/v1/subjectaccessreviews", _subject_access_review(user, attributes)
                )
        except failures() as error:
            log.warning("SubjectAccessReview failed for user %s, %s: %s", user.name, attributes, error)
            raise AuthorizationUnavailableError("SubjectAccessReview request failed") from error
        status = review.get("status") or {}
        decision = (bool(status.get("allowed")) and not status.get("denied"), str(status.get("reason", "")))
        self._decisions.put((user, attributes), decision, ALLOWED_SECONDS if decision[0] else DENIED_SECONDS)
        return decision

    async def _review_token(self, token: str) -> User | None:
        cached = self._tokens.get(token)
        if cached is not None:
            return cached
        body = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}}
        try:
            async with self._review_slots:
                review = await self._client.create("/apis/authentication.k8s.io/v1/tokenreviews", body)
        except failures() as error:
            log.warning("TokenReview failed: %s", error)
            return None
        status = review.get("status") or {}
        if not status.get("authenticated"):
            return None
        user_info = status.get("user") or {}
        extra = {key: tuple(values) for key, values in (user_info.get("extra") or {}).items()}
        user = User(
            user_info.get("username", ""), tuple(user_info.get("groups") or ()), user_info.get("uid", ""), extra
        )
        self._tokens.put(token, user, TOKEN_SECONDS)
        return user


def _subject_access_review(user: User, attributes: ResourceAttributes | NonResourceAttributes) -> dict[str, Any]:
    spec = user.to_user_info()
    spec["user"] = spec.pop("username", "")
    if isinstance(attributes, NonResourceAttributes):
        spec["nonResourceAttributes"] = {"path": attributes.path, "verb": attributes.verb}
    else:
        names = ("verb", "group", "version", "resource", "subresource", "name", "namespace")
        spec["resourceAttributes"] = {n: getattr(attributes, n) for n in names if getattr(attributes, n)}
    return {"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec}
