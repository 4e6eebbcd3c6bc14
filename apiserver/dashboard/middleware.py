"""Routes dashboard requests: `/ui/` serves the page, `/ui/session` logs in and out, `/ui/cluster/…` is the API.

The page is also served at the `kubernetes-dashboard` Service's proxy path, where `kubectl proxy` users expect it.
"""

from __future__ import annotations

import asyncio
import gzip
import hashlib
import secrets
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import lru_cache
from pathlib import Path

import orjson
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from msgspec import Struct

from apimachinery import errors
from apiserver.interfaces import Connector, Objects, Receive, Scope, Send, SubresourceRequest
from apiserver.request.request_info import strip_headers
from component_base.free_memory import clear_when_idle
from component_base.listening.heads import join_fields
from kinds import resources

App = Callable[[Scope, Receive, Send], Awaitable[None]]

ROOT = "/ui"
CLUSTER = f"{ROOT}/cluster"
NAMESPACE, SERVICE = "kube-system", "kubernetes-dashboard"
#: Size limit of a login request.
MAX_BODY_BYTES = 16 * 1024
#: Timeout for reading a login request; short, because it is unauthenticated.
BODY_TIMEOUT_SECONDS = 5.0
COOKIE = "skiff-dashboard"
_COOKIE_TEMPLATE = f"{COOKIE}={{}}; Path={ROOT}/; Secure; HttpOnly; SameSite=Strict"
_JSON = "application/json"


class DashboardMiddleware:
    """ASGI middleware that serves the dashboard. `app` is the apiserver, which authorizes each API request by token."""

    def __init__(self, app: App) -> None:
        self._app = app

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        path: str = scope["path"]
        return (self._route if path.startswith(ROOT) else self._app)(scope, receive, send)

    async def _route(self, scope: Scope, receive: Receive, send: Send) -> None:
        path: str = scope["path"]
        if path.startswith(f"{CLUSTER}/"):
            await self._forward_to_api(scope, receive, send)
        elif path == f"{ROOT}/session":
            await _reply(await _handle_session(scope, receive), send)
        elif path == ROOT or path.startswith(f"{ROOT}/"):
            await _reply(serve_page(scope["method"], path[len(ROOT) :], _headers(scope)), send)
        else:
            await self._app(scope, receive, send)

    async def _forward_to_api(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Passes the request on with the user's token, and without any other credentials."""
        token = session_token(_headers(scope))
        if not token:
            await _reply(_error_response(errors.unauthorized("Log in: there is no session, or it has ended.")), send)
            return
        allowed = ("skiff.answer", "skiff.upgrade", "skiff.guard")  # drops the client certificate and cached headers
        extensions = {name: extension for name, extension in scope.get("extensions", {}).items() if name in allowed}
        raw: bytes = scope.get("raw_path") or scope["path"].encode()
        overrides = {
            "path": scope["path"][len(CLUSTER) :],
            "raw_path": raw[len(CLUSTER) :],
            "headers": with_token(scope["headers"], token),
            "extensions": extensions,
        }
        await self._app({**scope, **overrides}, receive, send)


def serve_page(method: str, rest: str, headers: Mapping[str, str]) -> PageResponse:
    """Returns the response for a dashboard URL. `rest` is the path below the dashboard's root, with its slash."""
    if method not in ("GET", "HEAD"):
        return _error_response(errors.method_not_allowed())
    if not rest:  # relative links lead to the right place only from an address that ends in a slash
        return PageResponse(301, [(b"location", f"{ROOT}/".encode())])
    return serve_static(rest.removeprefix("/"), headers, secrets.token_hex(16))


async def _handle_session(scope: Scope, receive: Receive) -> PageResponse:
    if scope["method"] == "DELETE":
        return PageResponse(204, [(b"set-cookie", f"{_COOKIE_TEMPLATE.format('')}; Max-Age=0".encode())])
    if scope["method"] != "POST":
        return _error_response(errors.method_not_allowed())
    if _headers(scope).get("content-type", "") != _JSON:  # pages of other sites cannot make browsers send this type
        return _error_response(errors.bad_request(f"the content type must be {_JSON}"))
    body = b""
    more = True
    try:
        async with asyncio.timeout(BODY_TIMEOUT_SECONDS):
            while more:
                message = await receive()
                body, more = body + message.get("body", b""), message.get("more_body", False)
                if len(body) > MAX_BODY_BYTES:
                    return _error_response(errors.bad_request(f"the body is longer than {MAX_BODY_BYTES} bytes"))
    except TimeoutError:
        return _error_response(errors.bad_request(f"the body did not end within {BODY_TIMEOUT_SECONDS:g} s"))
    try:
        payload = orjson.loads(body)
        token = payload.get("token") if isinstance(payload, dict) else None
        key, cookie = create_session(token if isinstance(token, str) else "")
    except ValueError as error:
        return _error_response(errors.bad_request(str(error)))
    headers = [(b"content-type", _JSON.encode()), (b"set-cookie", _COOKIE_TEMPLATE.format(cookie).encode())]
    return PageResponse(201, [*headers, (b"cache-control", b"no-store")], orjson.dumps({"key": key}))


def wrap_service_proxy(proxy: Connector, objects: Objects) -> Connector:
    """Wraps the Service proxy to serve the dashboard as `kubernetes-dashboard`, unless that Service really exists."""
    services = resources.require("v1", "services")

    async def connect(call: SubresourceRequest, scope: Scope, receive: Receive, send: Send) -> None:
        name = call.name.removeprefix("https:").removeprefix("http:").partition(":")[0]
        if (call.namespace, name) != (NAMESPACE, SERVICE) or objects.get(services, NAMESPACE, SERVICE) is not None:
            await proxy(call, scope, receive, send)
            return
        rest = scope["path"].partition("/proxy")[2]
        if rest:
            await _reply(serve_page(scope["method"], rest, call.headers), send)
        else:
            await _reply(PageResponse(301, [(b"location", b"proxy/")]), send)

    return connect


def _headers(scope: Scope) -> dict[str, str]:
    """By lower-case names. The last value of a repeated header counts, but cookies are joined as in RFC 9113."""
    joined = join_fields(((name.lower(), value) for name, value in scope["headers"]), "\n")
    return {
        name: text.replace("\n", "; ") if name == "cookie" else text.rpartition("\n")[2]
        for name, text in joined.items()
    }


def _error_response(error: errors.StatusError) -> PageResponse:
    return PageResponse(error.code, [(b"content-type", _JSON.encode())], orjson.dumps(error.body()))


async def _reply(response: PageResponse, send: Send) -> None:
    length = (b"content-length", b"%d" % len(response.body))
    headers = response.headers if response.status in (204, 304) else [*response.headers, length]
    await send({"type": "http.response.start", "status": response.status, "headers": headers})
    await send({"type": "http.response.body", "body": response.body})


KEY_HEADER = b"skiff-dashboard-key"
#: Browsers cannot set headers on WebSockets: there the key is one of the protocols that they offer.
KEY_PROTOCOL = "key.dashboard.skiff."
#: Browsers drop cookies of 4096 bytes or more, and base64 adds a third.
MAX_TOKEN_BYTES = 2900
_KEY_BYTES, _NONCE_BYTES = 32, 12
#: Credentials in a browser's request; only the session's token may count.
_CREDENTIALS = frozenset((b"authorization", b"cookie", KEY_HEADER))

Header = tuple[bytes, bytes]


def create_session(token: str) -> tuple[str, str]:
    """Encrypts a bearer token, and returns the key for the page and the session cookie's value.

    Raises ValueError if the token is malformed or too long.
    """
    if not token or not token.isascii() or not token.isprintable() or " " in token:
        raise ValueError("Invalid token: it must be one word, as `skiffctl create token NAME` prints it.")
    if len(token) > MAX_TOKEN_BYTES:
        raise ValueError(f"This token is too long for a browser's cookie: {len(token)} bytes, {MAX_TOKEN_BYTES} fit.")
    key = secrets.token_bytes(_KEY_BYTES)
    nonce = secrets.token_bytes(_NONCE_BYTES)
    return _b64encode(key), _b64encode(nonce + AESGCM(key).encrypt(nonce, token.encode(), None))


def session_token(headers: Mapping[str, str]) -> str:
    """The token of a request, "" without a session; `headers` have lower-case names."""
    offered = (item.strip() for item in headers.get("sec-websocket-protocol", "").split(","))
    keys = (item.removeprefix(KEY_PROTOCOL) for item in offered if item.startswith(KEY_PROTOCOL))
    key = headers.get(KEY_HEADER.decode(), "") or next(keys, "")
    pairs = (item.strip().partition("=") for item in headers.get("cookie", "").replace("\n", ";").split(";"))
    cookie = next((value for name, _, value in pairs if name == COOKIE), "")
    if not key or not cookie:
        return ""
    try:
        data = _b64decode(cookie)
        return AESGCM(_b64decode(key)).decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], None).decode()
    except (ValueError, InvalidTag):  # the key is of another session, or a part is missing
        return ""


def with_token(headers: Iterable[Header], token: str) -> list[Header]:
    """Returns the headers with the browser's credentials replaced by a bearer token."""
    return [*strip_headers(headers, _CREDENTIALS, (), KEY_PROTOCOL), (b"authorization", b"Bearer " + token.encode())]


def _b64encode(data: bytes) -> str:
    return urlsafe_b64encode(data).rstrip(b"=").decode()


def _b64decode(text: str) -> bytes:
    return urlsafe_b64decode(text + "=" * (-len(text) % 4))


STATIC_DIRECTORY = Path(__file__).with_name("page")
INDEX = "index.html"
#: Other files are never served.
_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
    ".txt": "text/plain; charset=utf-8",
    ".json": "application/json",
}
#: The files that the page needs to start, by name: one response is less likely to be lost than forty.
BUNDLE = "bundle.json"
#: What the page may do: load files with this response's nonce, and connect to its own server.
_CONTENT_SECURITY_POLICY = (
    "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; img-src 'self' data:; "
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)


class PageResponse(Struct, frozen=True):
    status: int
    headers: list[Header]
    body: bytes = b""


class _File(Struct, frozen=True):
    content_type: str
    #: Compressed by gzip.
    gzipped: bytes
    etag: str


def serve_static(name: str, headers: Mapping[str, str], nonce: str) -> PageResponse:
    """Serves a static file; an empty `name` is the index page. `headers` have lower-case names.

    `nonce` is the Content-Security-Policy nonce that scripts and styles must carry. Never reuse it.
    """
    name = name or INDEX
    sources = _bundled_files() if name == BUNDLE else [name] if name in _static_file_names() else []
    file = (
        _read(name, max((STATIC_DIRECTORY / file_name).stat().st_mtime_ns for file_name in sources))
        if sources
        else None
    )
    if file is None:
        return PageResponse(404, [(b"content-type", b"text/plain")], b"404 page not found\n")
    response_headers: list[Header] = [
        (b"content-type", file.content_type.encode()),
        (b"x-content-type-options", b"nosniff"),
        (b"referrer-policy", b"no-referrer"),
        (b"cross-origin-resource-policy", b"same-origin"),
        (b"vary", b"Accept-Encoding"),
    ]
    if name == INDEX:
        response_headers += [
            (b"content-security-policy", _CONTENT_SECURITY_POLICY.format(nonce=nonce).encode()),
            (b"cross-origin-opener-policy", b"same-origin"),
            (b"cache-control", b"no-store"),
        ]
        return PageResponse(200, response_headers, _decompress(file.gzipped).replace(b"{nonce}", nonce.encode()))
    response_headers += [(b"etag", file.etag.encode()), (b"cache-control", b"no-cache")]
    if headers.get("if-none-match") == file.etag:
        return PageResponse(304, response_headers)
    if "gzip" in headers.get("accept-encoding", ""):
        return PageResponse(200, [*response_headers, (b"content-encoding", b"gzip")], file.gzipped)
    return PageResponse(200, response_headers, _decompress(file.gzipped))


@lru_cache(128)
def _decompress(gzipped: bytes) -> bytes:
    """Returns the one copy of a file that all responses without gzip share."""
    return gzip.decompress(gzipped)


clear_when_idle(_decompress.cache_clear)


@lru_cache(1)
def _static_file_names() -> frozenset[str]:
    """Every existing file, so that a requested name never becomes a path."""
    paths = (path for path in STATIC_DIRECTORY.rglob("*") if path.suffix in _TYPES)
    return frozenset(path.relative_to(STATIC_DIRECTORY).as_posix() for path in paths)


def _bundled_files() -> list[str]:
    """Returns the files in the bundle, which excludes libraries that only some pages need."""
    files = [name for name in sorted(_static_file_names()) if name.endswith((".js", ".css"))]
    return [name for name in files if "/" not in name or name.startswith("libraries/core")]


@lru_cache(128)
def _read(name: str, mtime: int) -> _File:
    """Reads and compresses a static file. `mtime` is part of the cache key, so an edited file is reread."""
    if name == BUNDLE:
        data = orjson.dumps({file_name: (STATIC_DIRECTORY / file_name).read_text() for file_name in _bundled_files()})
    else:
        data = (STATIC_DIRECTORY / name).read_bytes()
    etag = f'"{hashlib.blake2b(data, digest_size=12).hexdigest()}"'
    return _File(_TYPES[Path(name).suffix], gzip.compress(data, 6), etag)
