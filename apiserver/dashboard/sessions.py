"""Dashboard sessions: a cookie holds the encrypted token and the page holds the key, so the server stores nothing."""

import secrets
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Iterable, Mapping

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from apiserver.request.request_info import strip_headers

#: The dashboard's URL path, to which the cookie is limited.
ROOT = "/ui"
COOKIE = "skiff-dashboard"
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
    """Returns the bearer token decrypted from a request's dashboard session cookie, or "" if there is no session.

    The names in `headers` must be lowercase.
    """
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
