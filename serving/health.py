"""The endpoints that every component serves: /healthz, /livez and /readyz (one check, `ping`), /metrics, /version."""

import json
from collections.abc import Mapping
from typing import Any, Protocol
from urllib.parse import parse_qsl

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base import sli_metrics
from serving.delegated_auth import (
    AuthorizationUnavailableError,
    DelegatedAuth,
    NonResourceAttributes,
    ResourceAttributes,
)

#: Paths that need no authorisation, as with upstream's --authorization-always-allow-paths.
ALWAYS_ALLOW_PATHS = ("/healthz", "/livez", "/readyz")
PLAIN = "text/plain; charset=utf-8"


class AggregatedApi(Protocol):
    """An aggregated API that a component serves on its own port, behind an APIService."""

    #: The path prefixes that it serves.
    prefixes: tuple[str, ...]

    def attributes(self, verb: str, path: str) -> ResourceAttributes | NonResourceAttributes:
        """Returns the SubjectAccessReview attributes with which a request to this aggregated API is authorized."""

    async def handle(self, method: str, path: str, query: Mapping[str, str], accept: str) -> Obj:
        """Handles a request and returns the response object. Raises StatusError."""


class HealthApp:
    """The ASGI application of a component's health and metrics port.

    Health endpoints are public; with `auth`, the others need delegated authorization.
    """

    def __init__(self, auth: DelegatedAuth | None = None, api: AggregatedApi | None = None) -> None:
        self._auth = auth
        self._api = api

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        path = str(scope["path"])
        endpoint, _, check_name = path.strip("/").partition("/")
        if f"/{endpoint}" in ALWAYS_ALLOW_PATHS:
            sli_metrics.record_health_check(endpoint, "ping", True)  # a component that responds is healthy
            verbose = any(key == "verbose" for key, _ in parse_qsl(scope["query_string"].decode(), True))
            text = f"[+]ping ok\n{endpoint} check passed\n" if verbose else "ok"
            await send_response(send, *((200, text) if check_name in ("", "ping") else (404, "404 page not found\n")))
            return
        denial = await self._check_access(scope, path) if self._auth is not None else None
        if denial is not None:
            await send_response(send, *denial)
            return
        if self._api is not None and path.startswith(self._api.prefixes):
            query = dict(parse_qsl(scope["query_string"].decode("latin-1"), True))
            accept = b",".join(value for name, value in scope["headers"] if name == b"accept").decode("latin-1")
            try:
                code, body = 200, await self._api.handle(str(scope["method"]), path, query, accept)
            except StatusError as error:
                code, body = error.code, error.body()
            await send_response(send, code, json.dumps(body, separators=(",", ":")), "application/json")
            return
        await send_response(send, *_render_endpoint(str(scope["method"]), path))

    async def _check_access(self, scope: Any, path: str) -> tuple[int, str] | None:
        assert self._auth is not None
        user = await self._auth.authenticate_request(scope)
        if user is None:
            return 401, "Unauthorized"
        verb = str(scope["method"]).lower()
        attributes: ResourceAttributes | NonResourceAttributes = NonResourceAttributes(verb, path)
        if self._api is not None and path.startswith(self._api.prefixes):
            attributes = self._api.attributes(verb, path)
        try:
            allowed, _ = await self._auth.authorize(user, attributes)
        except AuthorizationUnavailableError as error:
            return 500, f'Internal Server Error: "{path}": {error}'
        return None if allowed else (403, f'Forbidden: user "{user.name}" cannot {verb} path "{path}"')


def _render_endpoint(method: str, path: str) -> tuple[int, str | bytes, str]:
    """Status code, content and media type. What it needs is imported with the first request, see decision 9."""
    from component_base import metrics
    from serving.version import VERSION

    if path not in ("/metrics", "/metrics/slis", "/version"):
        return 404, "404 page not found\n", PLAIN
    if method != "GET":
        return 405, "405: Method Not Allowed", PLAIN
    if path == "/version":
        return 200, json.dumps(VERSION, separators=(",", ":")), "application/json"
    return 200, (metrics if path == "/metrics" else sli_metrics).exposition(), metrics.CONTENT_TYPE


async def send_response(send: Any, code: int, text: str | bytes, content_type: str = PLAIN) -> None:
    body = text.encode() if isinstance(text, str) else text
    headers = [
        (b"content-type", content_type.encode()),
        (b"cache-control", b"no-cache, private"),
        (b"content-length", str(len(body)).encode()),
    ]
    await send({"type": "http.response.start", "status": code, "headers": headers})
    await send({"type": "http.response.body", "body": body})
