"""An API client that calls the apiserver's ASGI application with the credentials of an incoming request."""

import asyncio
from collections.abc import Mapping
from typing import Any
from urllib.parse import unquote

from apiserver.interfaces import Scope
from component_base.size_limits import SizeLimitExceededError
from kubeclient.connection_pool import request_target
from kubeclient.rest import RestResponse, error_from_response
from serving.lazy_app import App

USER_AGENT = b"skiff-dashboard"
#: Prefixes of headers that describe only the incoming request. All others are kept, so that the identity is the
#: same: the header names of an authenticating proxy are configurable.
_DROPPED_HEADERS = (
    *(b"accept", b"audit-id", b"connection", b"content-", b"cookie", b"expect", b"if-", b"origin", b"range"),
    *(b"referer", b"sec-", b"transfer-encoding", b"upgrade", b"user-agent"),
)
#: Without `skiff.upgrade`, exec, attach and port-forward are impossible.
_KEPT_EXTENSIONS = ("skiff.tls", "skiff.guard")


class AsgiClient:
    """Implements `diagnostics.client.Client`.

    Each request passes authentication, flow control, authorization and auditing, like one from the network.
    """

    def __init__(self, app: App, scope: Scope) -> None:
        self._app = app
        self._headers = [header for header in scope["headers"] if not header[0].lower().startswith(_DROPPED_HEADERS)]
        extensions = {name: value for name, value in scope.get("extensions", {}).items() if name in _KEPT_EXTENSIONS}
        self._scope = {**scope, "extensions": extensions}

    async def request(
        self,
        method: str,
        path: str,
        *,
        content: bytes | None = None,
        params: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        max_bytes: int | None = None,
    ) -> RestResponse:
        """Returns the response. Raises StatusError for 4xx and 5xx, and OSError if it is too large or incomplete."""
        raw_path, _, query = request_target(path, list((params or {}).items())).partition("?")
        own_headers = [(name.lower().encode(), value.encode()) for name, value in (headers or {}).items()]
        if content:
            own_headers.append((b"content-length", b"%d" % len(content)))
        scope = self._scope | {
            "method": method,
            "path": unquote(raw_path),
            "raw_path": raw_path.encode(),
            "query_string": query.encode(),
            "headers": [*self._headers, *own_headers, (b"user-agent", USER_AGENT)],
        }
        incoming = asyncio.Queue[dict[str, Any]]()
        incoming.put_nowait({"type": "http.request", "body": content or b""})
        response = _ResponseBuffer(max_bytes)
        # The apiserver cancels a request's task on timeout or revocation, so each needs its own.
        handler = asyncio.ensure_future(self._app(scope, incoming.get, response.send))
        try:
            await asyncio.wait((handler, response.overflow), return_when=asyncio.FIRST_COMPLETED)
        finally:
            handler.cancel()
        if response.overflow.done():
            raise SizeLimitExceededError(max_bytes or 0)
        if not response.is_complete:
            raise OSError("the response is incomplete")
        if response.status >= 400:
            raise error_from_response(response.status, bytes(response.body))
        return RestResponse(response.status, bytes(response.body), [])


class _ResponseBuffer:
    def __init__(self, max_bytes: int | None) -> None:
        self._max_bytes = max_bytes
        self.status = 0
        self.body = bytearray()
        self.is_complete = False
        self.overflow: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def send(self, message: Mapping[str, Any]) -> None:
        chunk = message.get("body", b"")
        if self.overflow.done():
            await asyncio.sleep(0)  # lets the handler be cancelled
        elif message["type"] == "http.response.start":
            self.status = message["status"]
        elif self._max_bytes is not None and len(self.body) + len(chunk) > self._max_bytes:
            self.overflow.set_result(None)
        else:
            self.body += chunk
            self.is_complete = not message.get("more_body")
