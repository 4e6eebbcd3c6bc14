"""The client for webhooks configured by a kubeconfig: TokenReview, SubjectAccessReview and ImageReview.

POSTs a review object and expects one of the same kind in response. Transient failures are retried.
"""

from __future__ import annotations  # or they would load httpx

import asyncio
from typing import TypeVar

import msgspec
import orjson

from apimachinery import Obj, errors
from apiserver.webhooks.client import WebhookError, json_object
from apiserver.webhooks.service_resolver import DEADLINE_EXCEEDED, describe_dial_error
from component_base.backoff import exponential_delay
from component_base.clock import Clock
from component_base.durations import format_duration
from component_base.lazy_httpx import httpx
from component_base.size_limits import limited_client
from kubeclient.kubeconfig import KubeConfig, KubeConfigError, TokenSource
from serving.config_file import without_nulls

T = TypeVar("T")
TIMEOUT_SECONDS = 10.0
MAX_RESPONSE_BYTES = 1024 * 1024
#: Upstream's exponential backoff.
MAX_ATTEMPTS, INITIAL_BACKOFF_SECONDS, BACKOFF_FACTOR = 5, 0.5, 1.5


class KubeconfigWebhook:
    """An HTTP client for a webhook whose URL and credentials come from a kubeconfig file."""

    def __init__(self, path: str, clock: Clock, timeout: float | None = None) -> None:
        """Loads the webhook's URL and credentials from the kubeconfig at `path`.

        Raises ValueError naming the file and the error.
        """
        try:
            self.config = KubeConfig.load(path)
            context = self.config.ssl_context()
        except KubeConfigError as error:
            raise ValueError(str(error)) from None
        self._token = TokenSource(self.config)
        self._clock = clock
        url = httpx.URL(self.config.server)
        auth = (url.username, url.password) if url.userinfo else None
        self.url = url.copy_with(userinfo=b"")  # without credentials, since it appears in messages
        self._client = limited_client(
            MAX_RESPONSE_BYTES, auth=auth, verify=context, timeout=timeout, trust_env=False, follow_redirects=False
        )

    async def post(self, body: bytes, query: bytes = b"") -> httpx.Response:
        """POSTs JSON to the webhook. Raises WebhookError, chained to the httpx error, if there is no response."""
        url = self.url
        name = self.config.tls_server_name
        headers = {"content-type": "application/json", "accept": "application/json"}
        if token := await asyncio.to_thread(self._token.token, self._clock.monotonic()):
            headers["authorization"] = f"Bearer {token}"
        url = url.copy_with(raw_path=url.raw_path + query) if query else url
        extensions = {"sni_hostname": name} if name else {}
        try:
            return await self._client.post(url, content=body, headers=headers, extensions=extensions)
        except (httpx.RequestError, OSError) as error:
            reason = describe_dial_error(error, f"{url.host}:{url.port or 443}", name or url.host)
            raise WebhookError(f'Post "{url}": {reason}') from error

    async def close(self) -> None:
        await self._client.aclose()


class ReviewClient:
    def __init__(
        self, path: str, clock: Clock, timeout: float = 0.0, initial_backoff: float = INITIAL_BACKOFF_SECONDS
    ) -> None:
        """`timeout`, in seconds, limits each call and is sent to the server. Raises ValueError for a bad kubeconfig."""
        self._server = KubeconfigWebhook(path, clock)
        self._clock = clock
        self._timeout = timeout or TIMEOUT_SECONDS
        self._initial_backoff = initial_backoff
        self._query = f"?timeout={format_duration(timeout)}".encode() if timeout else b""
        self.close = self._server.close

    async def send_review(self, review: Obj, status_type: type[T]) -> T:
        """Sends a review, with retries, and returns the response's `status` decoded as `status_type`.

        Raises WebhookError, also on a type mismatch, such as the string "false" for a boolean.
        """
        for attempt in range(MAX_ATTEMPTS):
            if attempt:
                await self._clock.sleep(exponential_delay(attempt - 1, self._initial_backoff, factor=BACKOFF_FACTOR))
            try:
                async with asyncio.timeout(self._timeout):
                    return await self._send_once(review, status_type)
            except _TransientError as error:
                failure = str(error)
            except TimeoutError:
                raise WebhookError(f'Post "{self._server.url}": {DEADLINE_EXCEEDED}') from None
        raise WebhookError(failure)

    async def _send_once(self, review: Obj, status_type: type[T]) -> T:
        try:
            response = await self._server.post(orjson.dumps(review), self._query)
        except WebhookError as error:
            if isinstance(error.__cause__, httpx.ReadError | httpx.WriteError | httpx.RemoteProtocolError):
                raise _TransientError(str(error)) from error
            raise
        if response.status_code in (429, 500, 502, 503, 504):
            raise _TransientError(errors.from_body(response.status_code, response.text[:1024]).message)
        body = json_object(response.content)
        if not 200 <= response.status_code < 300 or body is None:
            raise WebhookError(f"{response.url} returned HTTP {response.status_code} and no review")
        if any(body.get(name, review[name]) != review[name] for name in ("apiVersion", "kind")):
            raise WebhookError(f"{response.url} returned {body.get('kind')} in {body.get('apiVersion')}")
        try:
            return msgspec.convert(without_nulls(body).get("status", {}), status_type)
        except msgspec.ValidationError as error:
            raise WebhookError(f"{response.url}: status: {error}") from None


class _TransientError(Exception):
    """A temporary failure: worth a retry."""
