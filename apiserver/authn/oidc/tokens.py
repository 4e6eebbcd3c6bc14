"""Verifies the ID tokens of one OIDC issuer, using OpenID Connect Discovery 1.0 and its JWKS (RFC 7517)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from apiserver.authn.chain import InvalidTokenError, TokenIdentity
from apiserver.authn.oidc.claims import ClaimMapper
from apiserver.authn.oidc.configuration import JwtAuthenticator
from apiserver.authn.service_account import check_times, strings
from apiserver.webhooks.client import json_object
from component_base import server_trust
from component_base.clock import Clock
from component_base.jwt import UnverifiedToken, is_signed, parse
from component_base.late_httpx import httpx
from component_base.lazy import lazily
from component_base.size_limits import limited_client

if TYPE_CHECKING:
    import jwt

    from component_base import proxied_http
else:
    jwt = lazily("jwt")
    proxied_http = lazily("component_base.proxied_http")

log = logging.getLogger(__name__)

#: Google's tokens may lack the scheme (OpenID Connect Core 1.0, section 15.6.2).
_GOOGLE = "accounts.google.com"
ALGORITHMS = tuple(f"{family}{size}" for family in ("ES", "PS", "RS") for size in (256, 384, 512))
_WELL_KNOWN = "/.well-known/openid-configuration"
#: After a failed discovery.
_RETRY_SECONDS = 10.0
#: Keys are fetched at most this often, even if unknown tokens arrive all the time.
_PAUSE_SECONDS = 1.0
_TIMEOUT_SECONDS = 10.0
_MAX_RESPONSE_BYTES = 1024 * 1024


class IssuerAuthenticator:
    def __init__(self, chosen: JwtAuthenticator, algorithms: Sequence[str], clock: Clock) -> None:
        issuer = chosen.issuer
        self._issuer, self._audiences, self._algorithms = issuer.url, issuer.audiences, tuple(algorithms)
        self._groups_claim = chosen.claimMappings.groups.claim
        self._clock = clock
        self._ca = issuer.certificateAuthority
        self._mapper = ClaimMapper(chosen)
        self._provider = OidcIssuer(issuer.url, clock, self._ca, issuer.discoveryURL)
        #: The providers that sign distributed claims.
        self._others: dict[str, OidcIssuer] = {}

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        found = parse(token)
        if found is None or _issuer_of(found) != self._issuer:
            return None
        try:
            await self._verify(found, self._provider)
            claims = dict(found.claims)
            if self._groups_claim and self._groups_claim not in claims and "_claim_names" in claims:
                await self._fetch_groups(claims)
        except InvalidTokenError as error:
            raise InvalidTokenError(f"oidc: verify token: {error}") from None
        return TokenIdentity(self._mapper.user(claims), tuple(audiences))

    async def _verify(self, token: UnverifiedToken, provider: OidcIssuer) -> None:
        """Verifies a token's algorithm, signature, audience and validity period. Raises InvalidTokenError."""
        if token.header.get("alg") not in self._algorithms:
            raise InvalidTokenError(f"unsupported algorithm, expected one of {', '.join(self._algorithms)}")
        if not await provider.has_signed(token):
            raise InvalidTokenError("failed to verify id token signature")
        token_audiences = strings(token.claims.get("aud"))
        if not any(one in self._audiences for one in token_audiences):
            raise InvalidTokenError(
                f"expected one of the audiences {', '.join(self._audiences)}, got {', '.join(token_audiences)}"
            )
        check_times(token.claims, self._clock.now(), after_end=0.0)

    async def _fetch_groups(self, claims: dict[str, Any]) -> None:
        """Distributed claims: another server has the groups (OpenID Connect Core 1.0, section 5.6.2).

        Raises InvalidTokenError.
        """
        name = self._groups_claim
        names, sources = claims["_claim_names"], claims.get("_claim_sources")
        if not isinstance(names, dict) or not isinstance(sources, dict):
            raise InvalidTokenError("no claim sources")
        if name not in names:
            return
        source = sources.get(names[name])
        if not isinstance(source, dict):
            raise InvalidTokenError(f"_claim_names has a source {names[name]} that _claim_sources lacks")
        if not (url := source.get("endpoint")):
            return
        response = await self._provider.get(str(url), str(source.get("access_token") or ""))
        claim_token = parse(response.decode("ascii", "replace").strip())
        issuer = _issuer_of(claim_token) if claim_token is not None else ""
        if claim_token is None or not issuer.startswith("https://"):
            raise InvalidTokenError(f"{url} did not return a token from an https issuer")
        provider = self._others.setdefault(issuer, OidcIssuer(issuer, self._clock, self._ca))
        await self._verify(claim_token, provider)
        if name not in claim_token.claims:
            raise InvalidTokenError(f"the token of {url} has no claim {name}")
        claims[name] = claim_token.claims[name]

    async def close(self) -> None:
        for provider in (self._provider, *self._others.values()):
            await provider.close()


def _issuer_of(token: UnverifiedToken) -> str:
    found = token.claims.get("iss")
    if found == _GOOGLE:
        return f"https://{_GOOGLE}"
    return found if isinstance(found, str) else ""


class OidcIssuer:
    """Fetches and caches an OIDC issuer's signing keys, on first use, so the issuer may start after the apiserver."""

    def __init__(self, issuer: str, clock: Clock, ca: str = "", discovery_url: str = "") -> None:
        self.issuer = issuer
        self._discovery_url = discovery_url or issuer.rstrip("/") + _WELL_KNOWN
        self._clock = clock
        self._ca = ca
        self._client: httpx.AsyncClient | None = None
        self._jwks_uri = ""
        self._keys: Sequence[jwt.PyJWK] = ()
        self._next = 0.0
        self._problem = ""
        self._turn = asyncio.Lock()

    async def has_signed(self, token: UnverifiedToken) -> bool:
        """Verifies a token's signature, refetching the JWKS if no key matches. Raises `InvalidTokenError` if
        fetching fails.
        """
        if self._has_key_of(token):
            return True
        before = self._keys
        async with self._turn:
            if self._keys is before:
                if self._clock.monotonic() < self._next:
                    if self._problem:
                        raise InvalidTokenError(self._problem)
                    return False
                await self._fetch()
        return self._has_key_of(token)

    def _has_key_of(self, token: UnverifiedToken) -> bool:
        """Returns whether a cached key verifies the token. The caller must have checked the algorithm."""
        algorithm, wanted = token.header["alg"], token.header.get("kid")
        kind = "EC" if algorithm.startswith("ES") else "RSA"
        return any(
            is_signed(token, one.key, algorithm)
            for one in self._keys
            if one.key_type == kind and (not wanted or one.key_id == wanted)
        )

    async def _fetch(self) -> None:
        try:
            if not self._jwks_uri:
                document = await self._json(self._discovery_url)
                if document.get("issuer") != self.issuer or not isinstance(document.get("jwks_uri"), str):
                    raise InvalidTokenError(
                        f"{self._discovery_url} is not the document of {self.issuer}, or names no keys"
                    )
                self._jwks_uri = document["jwks_uri"]
            response = await self._json(self._jwks_uri)
            self._keys = ()  # drop the old keys even if none of the new ones is usable
            self._keys = jwt.PyJWKSet.from_dict(response).keys
        except (InvalidTokenError, jwt.PyJWTError) as error:
            self._problem = f"fetching keys: {error}"
            self._next = self._clock.monotonic() + (_PAUSE_SECONDS if self._jwks_uri else _RETRY_SECONDS)
            log.warning("OpenID Connect issuer %s: %s", self.issuer, error)
            raise InvalidTokenError(self._problem) from None
        self._problem, self._next = "", self._clock.monotonic() + _PAUSE_SECONDS

    async def _json(self, url: str) -> dict[str, Any]:
        found = json_object(await self.get(url))
        if found is None:
            raise InvalidTokenError(f"{url} did not return a JSON object")
        return found

    async def get(self, url: str, token: str = "") -> bytes:
        """Fetches a URL, with an optional bearer token, and returns the body. Raises `InvalidTokenError` on failure."""
        if self._client is None:
            transport = proxied_http.EnvironmentProxyTransport(server_trust.context(self._ca))
            self._client = limited_client(
                _MAX_RESPONSE_BYTES, transport=transport, timeout=_TIMEOUT_SECONDS, follow_redirects=True
            )
        headers = {"authorization": f"Bearer {token}"} if token else {}
        try:
            response = await self._client.get(url, headers=headers)
        except (httpx.HTTPError, httpx.InvalidURL, OSError) as error:
            raise InvalidTokenError(f'Get "{url}": {str(error) or type(error).__name__}') from None
        if response.status_code != 200:
            raise InvalidTokenError(f"{url} returned HTTP {response.status_code} {response.reason_phrase}")
        return response.content

    async def close(self) -> None:
        if self._client is not None:
            await self._client.aclose()
