"""A streaming reverse proxy to pods, Services, nodes and extension API servers, with connection upgrades.

The client's credentials are never forwarded.
"""

from __future__ import annotations  # or they would load httpx

import zlib
from collections.abc import AsyncIterator, Coroutine, Iterable
from contextlib import closing, suppress
from typing import Any

from apimachinery import errors
from apiserver.interfaces import Receive, Scope, Send
from apiserver.proxy.link_rewriting import Decompressor, HtmlRewriter, UrlRewriter
from apiserver.proxy.target import ProxyTarget, ProxyTransport
from apiserver.request.request_info import TOKEN_PROTOCOL, strip_headers
from component_base.lazy_httpx import httpx
from component_base.tasks import wait_for_first
from serving.byte_streams import BackendStream
from serving.http_proxy import proxy_request


async def forward(
    transport: ProxyTransport, target: ProxyTarget, scope: Scope, receive: Receive, send: Send, prefix: str = ""
) -> None:
    """Proxies an HTTP request, prefixing links in HTML with `prefix`. Raises StatusError only before responding."""
    client = await transport.client(target)
    request = build_request(client, target, scope, receive, [(b"x-forwarded-uri", scope["raw_path"])])
    try:
        response = await client.send(request, stream=True)
    except httpx.TransportError as error:
        raise errors.service_unavailable(f"error trying to reach service: {target.describe_error(error)}") from error
    try:
        host = dict(scope["headers"]).get(b"host", b"").decode("latin-1")
        links = UrlRewriter(prefix, frozenset((target.authority, host))) if prefix else None
        await until_disconnect(receive, relay_response(response, send, links))
    finally:
        await response.aclose()


async def relay_response(response: httpx.Response, send: Send, links: UrlRewriter | None = None) -> None:
    """Streams the backend response to the client as it is; with `links`, HTML and redirects are rewritten."""
    headers = [(name.lower(), value) for name, value in response.headers.raw if name.lower() not in HOP_BY_HOP_HEADERS]
    html_rewriter = decompressor = None
    if links is not None:
        headers = [
            (k, links.rewrite(v.decode("latin-1")).encode("latin-1") if k == b"location" else v) for k, v in headers
        ]
        media_type = response.headers.get("content-type", "").partition(";")[0].strip().lower()
        if media_type == "text/html" and response.request.method != "HEAD":
            with suppress(KeyError):  # an encoding that we cannot unpack
                decompressor = Decompressor(response.headers.get("content-encoding", ""))
        if decompressor is not None:
            html_rewriter = HtmlRewriter(links)
            headers = [(name, value) for name, value in headers if name not in (b"content-length", b"content-encoding")]
    await send({"type": "http.response.start", "status": response.status_code, "headers": headers})
    try:
        async for chunk in response.aiter_raw():
            for piece in (chunk,) if decompressor is None else decompressor.feed(chunk):
                body = piece if html_rewriter is None else html_rewriter.feed(piece)
                await send({"type": "http.response.body", "body": body, "more_body": True})
    except (httpx.TransportError, zlib.error):
        # The headers are already sent, so an incomplete response is the only way to signal the failure.
        return
    await send({"type": "http.response.body", "body": html_rewriter.end() if html_rewriter is not None else b""})


def build_request(
    client: httpx.AsyncClient, target: ProxyTarget, scope: Scope, receive: Receive, extra: Headers
) -> httpx.Request:
    """Builds the outgoing request to `target`, with `extra` headers and the client's body as a stream."""
    headers = [
        (name, value) for name, value in forwardable_headers(scope["headers"]) if name.lower() not in HOP_BY_HOP_HEADERS
    ]
    headers.append((b"host", target.authority.encode()))
    if scope.get("client"):
        headers.append((b"x-forwarded-for", str(scope["client"][0]).encode()))
    request_headers = dict(scope["headers"])
    has_body = request_headers.get(b"content-length", b"0") != b"0" or b"transfer-encoding" in request_headers
    body = _body(receive) if has_body else None
    return target.request(client, scope["method"], target.path, headers=headers + extra, content=body)


async def _body(receive: Receive) -> AsyncIterator[bytes]:
    while True:
        message = await receive()
        if message["type"] != "http.request":  # a plain end would make half an upload look complete
            raise httpx.WriteError("the client went away before its request was complete")
        if message.get("body"):
            yield message["body"]
        if not message.get("more_body"):
            return


#: These headers concern a single connection.
HOP_BY_HOP_HEADERS = frozenset(
    {b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade", b"te", b"trailer"}
)
#: Credentials are meant for the apiserver only; the others concern a single connection. Cookies are the application's.
DROPPED = frozenset({b"authorization", b"host", b"proxy-authorization", b"te", b"trailer", b"keep-alive"})
DROPPED_PREFIXES = (b"impersonate-", b"x-remote-")

Header = tuple[bytes, bytes]
Headers = list[Header]


def forwardable_headers(headers: Iterable[tuple[bytes, bytes]]) -> Headers:
    """The headers to forward: without any that carries credentials."""
    return strip_headers(headers, DROPPED, DROPPED_PREFIXES, TOKEN_PROTOCOL)


async def until_disconnect(receive: Receive, work: Coroutine[Any, Any, Any]) -> Any:
    """Returns the result of `work`, or cancels it and returns None when the client disconnects. Read the body first."""

    async def wait_for_disconnect() -> None:
        while (await receive())["type"] != "http.disconnect":
            pass

    return await wait_for_first(work, wait_for_disconnect())


async def upgrade(transport: ProxyTransport, target: ProxyTarget, scope: Scope) -> None:
    """Proxies a connection upgrade request. Raises StatusError only before the response has started."""
    if scope.get("extensions", {}).get("skiff.upgrade") is None:
        raise errors.bad_request("Upgrade request required")
    await proxy_upgrade(await transport.open(target), scope, target)


async def proxy_upgrade(
    backend: BackendStream, scope: Scope, target: ProxyTarget, extra: Iterable[Header] = ()
) -> None:
    """Forwards an upgrade request with `extra` headers, and joins the connections if the backend accepts it."""
    with closing(backend), suppress(ConnectionError):
        client = await scope["extensions"]["skiff.upgrade"].hijack()
        headers = (*forwardable_headers(scope["headers"]), *extra)
        await proxy_request(client, backend, scope["method"], target.path, target.authority, headers)
