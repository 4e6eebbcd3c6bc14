"""Verifies the ID tokens of one OIDC issuer, using OpenID Connect Discovery 1.0 and its JWKS (RFC 7517)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from apiserver.authn.chain import InvalidTokenError, TokenIdentity
from apiserver.authn.oidc.claims import ClaimMapper
from apiserver.authn.oidc.configuration import JwtAuthenticator
from apiserver.authn.service_account import check_token_validity_period, claim_strings
from apiserver.webhooks.client import json_object
from component_base import server_trust
from component_base.clock import Clock
from component_base.jwt import UnverifiedToken, is_signed, parse
from component_base.lazy import lazy_import
from component_base.lazy_httpx import httpx
from component_base.size_limits import limited_client

if TYPE_CHECKING:
    import jwt

    from component_base import proxied_http
else:
    jwt = lazy_import("jwt")
    proxied_http = lazy_import("component_base.proxied_http")

log = logging.getLogger(__name__)

#: Google's tokens may lack the scheme (OpenID Connect Core 1.0, section 15.6.2).
_GOOGLE = "accounts.google.com"
ALGORITHMS = tuple(f"{family}{size}" for family in ("ES", "PS", "RS") for size in (256, 384, 512))
_WELL_KNOWN = "/.well-known/openid-configuration"
#: After a failed discovery.
_RETRY_SECONDS = 10.0
#: Keys are fetched at most this often, even if unknown tokens arrive all the time.
_MIN_FETCH_INTERVAL_SECONDS = 1.0
_TIMEOUT_SECONDS = 10.0
_MAX_RESPONSE_BYTES = 1024 * 1024


class IssuerAuthenticator:
    def __init__(self, config: JwtAuthenticator, algorithms: Sequence[str], clock: Clock) -> None:
        issuer = config.issuer
        self._issuer = issuer.url
        self._audiences = issuer.audiences
        self._algorithms = tuple(algorithms)
        self._groups_claim = config.claimMappings.groups.claim
        self._clock = clock
        self._ca = issuer.certificateAuthority
        self._mapper = ClaimMapper(config)
        self._provider = OidcIssuer(issuer.url, clock, self._ca, issuer.discoveryURL)
        #: The providers that sign distributed claims.
        self._claim_providers: dict[str, OidcIssuer] = {}

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        parsed = parse(token)
        if parsed is None or _issuer_of(parsed) != self._issuer:
            return None
        try:
            await self._verify(parsed, self._provider)
            claims = dict(parsed.claims)
            if self._groups_claim and self._groups_claim not in claims and "_claim_names" in claims:
                await self._fetch_groups(claims)
        except InvalidTokenError as error:
            raise InvalidTokenError(f"oidc: verify token: {error}") from None
        return TokenIdentity(self._mapper.user(claims), tuple(audiences))

    async def _verify(self, token: UnverifiedToken, provider: OidcIssuer) -> None:
        """Verifies a token's algorithm, signature, audience and validity period. Raises InvalidTokenError."""
        if token.header.get("alg") not in self._algorithms:
            raise InvalidTokenError(f"unsupported algorithm, expected one of {', '.join(self._algorithms)}")
        if not await provider.verify_signature(token):
            raise InvalidTokenError("failed to verify id token signature")
        token_audiences = claim_strings(token.claims.get("aud"))
        if not any(audience in self._audiences for audience in token_audiences):
            raise InvalidTokenError(
                f"expected one of the audiences {', '.join(self._audiences)}, got {', '.join(token_audiences)}"
            )
        check_token_validity_period(token.claims, self._clock.now(), expiry_leeway=0.0)

    async def _fetch_groups(self, claims: dict[str, Any]) -> None:
        """Distributed claims: another server has the groups (OpenID Connect Core 1.0, section 5.6.2).

        Raises InvalidTokenError.
        """
        name = self._groups_claim
        names = claims["_claim_names"]
        sources = claims.get("_claim_sources")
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
        provider = self._claim_providers.setdefault(issuer, OidcIssuer(issuer, self._clock, self._ca))
        await self._verify(claim_token, provider)
        if name not in claim_token.claims:
            raise InvalidTokenError(f"the token of {url} has no claim {name}")
        claims[name] = claim_token.claims[name]

    async def close(self) -> None:
        for provider in (self._provider, *self._claim_providers.values()):
            await provider.close()


def _issuer_of(token: UnverifiedToken) -> str:
    issuer = token.claims.get("iss")
    if issuer == _GOOGLE:
        return f"https://{_GOOGLE}"
    return issuer if isinstance(issuer, str) else ""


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
        self._next_fetch_at = 0.0
        self._last_error = ""
        self._fetch_lock = asyncio.Lock()

    async def verify_signature(self, token: UnverifiedToken) -> bool:
        """Verifies a token's signature, refetching the JWKS if no key matches. Raises `InvalidTokenError` if
        fetching fails.
        """
        if self._verify_with_cached_keys(token):
            return True
        old_keys = self._keys
        async with self._fetch_lock:
            if self._keys is old_keys:
                if self._clock.monotonic() < self._next_fetch_at:
                    if self._last_error:
                        raise InvalidTokenError(self._last_error)
                    return False
                await self._fetch_keys()
        return self._verify_with_cached_keys(token)

    def _verify_with_cached_keys(self, token: UnverifiedToken) -> bool:
        """Returns whether a cached key verifies the token. The caller must have checked the algorithm."""
        algorithm = token.header["alg"]
        key_id = token.header.get("kid")
        key_type = "EC" if algorithm.startswith("ES") else "RSA"
        return any(
            is_signed(token, jwk.key, algorithm)
            for jwk in self._keys
            if jwk.key_type == key_type and (not key_id or jwk.key_id == key_id)
        )

    async def _fetch_keys(self) -> None:
        try:
            if not self._jwks_uri:
                document = await self._get_json(self._discovery_url)
                if document.get("issuer") != self.issuer or not isinstance(document.get("jwks_uri"), str):
                    raise InvalidTokenError(
                        f"{self._discovery_url} is not the document of {self.issuer}, or names no keys"
                    )
                self._jwks_uri = document["jwks_uri"]
            response = await self._get_json(self._jwks_uri)
            self._keys = ()  # drop the old keys even if none of the new ones is usable
            self._keys = jwt.PyJWKSet.from_dict(response).keys
        except (InvalidTokenError, jwt.PyJWTError) as error:
            self._last_error = f"fetching keys: {error}"
            self._next_fetch_at = self._clock.monotonic() + (
                _MIN_FETCH_INTERVAL_SECONDS if self._jwks_uri else _RETRY_SECONDS
            )
            log.warning("OpenID Connect issuer %s: %s", self.issuer, error)
            raise InvalidTokenError(self._last_error) from None
        self._last_error, self._next_fetch_at = "", self._clock.monotonic() + _MIN_FETCH_INTERVAL_SECONDS

    async def _get_json(self, url: str) -> dict[str, Any]:
        document = json_object(await self.get(url))
        if document is None:
            raise InvalidTokenError(f"{url} did not return a JSON object")
        return document

    async def get(self, url: str, token: str = "") -> bytes:
        """Fetches a URL, with an optional bearer token, and returns the body. Raises `InvalidTokenError` on failure."""
        if self._client is None:
            transport = proxied_http.EnvironmentProxyTransport(server_trust.client_context(self._ca))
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
