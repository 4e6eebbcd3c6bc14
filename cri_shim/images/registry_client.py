"""A client of the OCI distribution API: manifests and blobs, with basic and bearer authentication.

Plain http is only used for loopback addresses and for registries configured as insecure. Credentials go only to the
registry they were given for and to the token service it names, and are never logged.
"""

import base64
import ipaddress
import re
import socket
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from urllib.parse import urlsplit

import httpx

from component_base.proxied_http import EnvironmentProxyTransport
from component_base.size_limits import STREAMED, TooLarge, limited_client
from cri_shim.images.image_build import digest_of
from cri_shim.images.image_documents import MAX_DOCUMENT_BYTES, parse
from cri_shim.images.image_refs import Reference
from cri_shim.images.registry_types import MANIFEST_TYPES, Credentials, Manifest, RegistryError

DOCKER_HUB = "registry-1.docker.io"
_CHALLENGE = re.compile(r'([A-Za-z]+)="([^"]*)"')


class RegistryClient:
    """A registry client for one repository and one set of credentials. Fetches the bearer token on first use."""

    def __init__(
        self, reference: Reference, credentials: Credentials | None, insecure: Sequence[str], mirrors: Mapping[str, str]
    ) -> None:
        self._reference = reference
        self._credentials = credentials or Credentials()
        mirror = mirrors.get(reference.domain, "").rstrip("/")
        self._base_url = mirror or _base_url(reference.domain, insecure)
        self._authorization = f"Bearer {self._credentials.registry_token}" if self._credentials.registry_token else ""
        self._http = limited_client(
            MAX_DOCUMENT_BYTES,
            timeout=httpx.Timeout(30.0, read=120.0),
            follow_redirects=True,
            transport=EnvironmentProxyTransport(),
        )

    async def close(self) -> None:
        await self._http.aclose()

    async def manifest(self, tag_or_digest: str) -> Manifest:
        path = f"/v2/{self._reference.repository}/manifests/{tag_or_digest}"
        async with self._get(path, {"Accept": ", ".join(MANIFEST_TYPES)}) as response:
            self._raise_for_status(response, tag_or_digest)
            body = response.content
            media_type = response.headers.get("content-type", "").partition(";")[0].strip()
        digest = digest_of(body)
        if tag_or_digest.startswith("sha256:") and digest != tag_or_digest:
            raise RegistryError(f"the manifest of {self._reference} has digest {digest}, not {tag_or_digest}")
        manifest = Manifest(media_type, digest, body)
        return Manifest(manifest.document().get("mediaType") or media_type, digest, manifest.body)

    @asynccontextmanager
    async def blob(self, digest: str, offset: int = 0) -> AsyncIterator[AsyncIterator[bytes]]:
        """Streams a blob from `offset`, even if the registry ignores range requests."""
        headers = {"Range": f"bytes={offset}-"} if offset else {}
        async with self._get(f"/v2/{self._reference.repository}/blobs/{digest}", headers, streamed=True) as response:
            self._raise_for_status(response, digest)
            skip = 0 if response.status_code == 206 else offset
            yield _skip_bytes(response.aiter_raw(1 << 20), skip)

    @asynccontextmanager
    async def _get(
        self, path: str, headers: Mapping[str, str], streamed: bool = False
    ) -> AsyncIterator[httpx.Response]:
        url = self._base_url + path
        extensions = {STREAMED: streamed}
        for attempt in range(2):
            request_headers = dict(headers)
            if self._authorization:
                request_headers["Authorization"] = self._authorization
            try:
                async with self._http.stream("GET", url, headers=request_headers, extensions=extensions) as response:
                    challenge = response.headers.get("www-authenticate", "")
                    if response.status_code == 401 and attempt == 0 and challenge:
                        self._authorization = await self._authorize(challenge)
                        if self._authorization:
                            continue
                    yield response
                    return
            except (httpx.HTTPError, TooLarge) as error:
                raise RegistryError(
                    f"registry {self._base_url} cannot be read: {self._describe_error(error)}"
                ) from error

    def _describe_error(self, error: BaseException) -> str:
        """Describes an error, with a hint if its cause is a plain HTTP registry or a DNS failure."""
        cause: BaseException | None = error
        while cause is not None:
            if isinstance(cause, ssl.SSLError) and cause.reason == "WRONG_VERSION_NUMBER":
                mirror_flag = f"{self._reference.domain}=http://{self._base_url.removeprefix('https://')}"
                return f"it responds without TLS; to allow plain HTTP: skiff up --registry-mirror {mirror_flag}"
            if isinstance(cause, socket.gaierror):
                return f"DNS lookup failed on this node ({cause.strerror}); see /etc/resolv.conf"
            cause = cause.__cause__ or cause.__context__
        return str(error) or type(error).__name__

    async def _authorize(self, challenge: str) -> str:
        scheme = challenge.partition(" ")[0].lower()
        credentials = self._credentials
        if scheme == "basic":
            if not credentials.username:
                return ""
            pair = f"{credentials.username}:{credentials.password}".encode()
            return f"Basic {base64.b64encode(pair).decode()}"
        fields = dict(_CHALLENGE.findall(challenge))
        realm = fields.get("realm", "")
        if scheme != "bearer" or urlsplit(realm).scheme not in ("http", "https"):
            raise RegistryError(f"registry {self._base_url} requires an unknown authentication scheme", denied=True)
        parameters = {name: fields[name] for name in ("service", "scope") if name in fields}
        parameters.setdefault("scope", f"repository:{self._reference.repository}:pull")
        if credentials.identity_token:
            form = parameters | {"grant_type": "refresh_token", "refresh_token": credentials.identity_token}
            response = await self._http.post(realm, data=form | {"client_id": "skiff"})
        else:
            login = (credentials.username, credentials.password) if credentials.username else None
            response = await self._http.get(realm, params=parameters, auth=login)
        if (code := response.status_code) != 200:
            raise RegistryError(f"the token service {realm} returned {code}", denied=code < 500 and code != 429)
        document = parse(response.content, dict, f"the response of the token service {realm}")
        return f"Bearer {document.get('token') or document.get('access_token') or ''}"

    def _raise_for_status(self, response: httpx.Response, tag_or_digest: str) -> None:
        if response.status_code in (200, 206):
            return
        if response.status_code == 404:
            raise RegistryError(f"{self._reference}: not found", not_found=True)
        if response.status_code in (401, 403):
            raise RegistryError(f"{self._reference}: pull access denied ({response.status_code})", denied=True)
        raise RegistryError(f"{self._reference}: the registry returned {response.status_code} for {tag_or_digest}")


async def _skip_bytes(chunks: AsyncIterator[bytes], skip: int) -> AsyncIterator[bytes]:
    async for chunk in chunks:
        if rest := chunk[skip:]:
            yield rest
        skip = max(0, skip - len(chunk))


def _base_url(domain: str, insecure: Sequence[str]) -> str:
    host = DOCKER_HUB if domain == "docker.io" else domain
    name = urlsplit(f"http://{host}").hostname or ""
    try:
        is_loopback = name == "localhost" or ipaddress.ip_address(name).is_loopback
    except ValueError:
        is_loopback = False
    return f"{'http' if domain in insecure or is_loopback else 'https'}://{host}"
