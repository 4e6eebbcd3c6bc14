"""Parses URLs by the rules of Go's net/url, with its error messages. Python's `urlsplit` accepts other URLs."""

import ipaddress
import re
from typing import NamedTuple
from urllib.parse import unquote

from apimachinery.fields import quote

_SCHEME = re.compile(r"([a-zA-Z][a-zA-Z0-9+.-]*):")
_PORT = re.compile(r"(?::[0-9]*)?")
_USER = re.compile(r"[a-zA-Z0-9\-._:~!$&'()*+,;=%@]*")
_ESCAPES = re.compile(r"(?:[^%]|%[0-9a-fA-F]{2})*", re.DOTALL)
_HOST_CHARACTER = r"[a-zA-Z0-9\-_.~!$&'()*+,;=:\[\]<>\"]|[^\x00-\x7f]"
#: In a host, only non-ASCII characters may be escaped, and the percent sign before a zone.
_HOST = re.compile(rf"(?:{_HOST_CHARACTER}|%25|%[89a-fA-F][0-9a-fA-F])*")
_ZONE = re.compile(rf"(?:{_HOST_CHARACTER}|%[0-9a-fA-F]{{2}})*")
_SINGLE_HOST_SCHEMES = ("http", "https")
_REQUEST_ONLY_ERRORS = ("invalid URI for request", "empty url")


class RequestURI(NamedTuple):
    """The parts of a URL. `path` is as written, `host` without escapes; both are empty for `mailto:a@b`."""

    scheme: str
    host: str
    path: str
    query: str


def parse_error(text: str) -> str:
    """Returns the error of Go's `url.Parse`, which also accepts relative paths, or "" for a valid URL."""
    try:
        parse_request_uri(text.partition("#")[0])
    except ValueError as error:
        if str(error) not in _REQUEST_ONLY_ERRORS:
            return f"parse {quote(text)}: {error}"
    return ""


def parse_request_uri(text: str) -> RequestURI:
    """Parses an absolute URL or an absolute path like Go's `url.ParseRequestURI`. Raises ValueError."""
    if any(char < " " or char == "\x7f" for char in text):
        raise ValueError("net/url: invalid control character in URL")
    if not text:
        raise ValueError("empty url")
    if text == "*":
        return RequestURI("", "", text, "")
    if text[0] == ":":
        raise ValueError("missing protocol scheme")
    match = _SCHEME.match(text)
    scheme = match[1].lower() if match is not None else ""
    path, _, query = text[match.end() if match is not None else 0 :].partition("?")
    host = ""
    if not path.startswith("/"):
        if not scheme:
            raise ValueError("invalid URI for request")
        return RequestURI(scheme, "", "", query)
    if scheme and path.startswith("//"):
        authority, slash, path = path[2:].partition("/")
        user, _, host = authority.rpartition("@")
        host, path = _parse_host(scheme, host), slash + path
        if not _USER.fullmatch(user):
            raise ValueError("net/url: invalid userinfo")
        _check_characters(_ESCAPES, user)
    _check_characters(_ESCAPES, path)
    return RequestURI(scheme, host, path, query)


def _parse_host(scheme: str, host: str) -> str:
    bracket = host.rfind("[")
    if bracket > 0:
        raise ValueError("invalid IP-literal")
    if bracket == 0:
        literal, closed, port = host[1:].rpartition("]")
        if not closed:
            raise ValueError("missing ']' in host")
        _check_port(port)
        return f"[{_parse_ip_literal(literal)}]{port}"
    if ":" in host:
        # Lists of hosts, as in database URLs, contain several colons.
        start = host.index(":") if scheme in _SINGLE_HOST_SCHEMES else host.rindex(":")
        _check_port(host[start:])
    _check_characters(_HOST, host)
    return unquote(host)


def _check_port(text: str) -> None:
    if not _PORT.fullmatch(text):
        raise ValueError(f"invalid port {quote(text)} after host")


def _parse_ip_literal(text: str) -> str:
    address, percent, zone = text.partition("%25")
    _check_characters(_HOST, address)
    _check_characters(_ZONE, zone)
    name = unquote(address) + (f"%{unquote(zone)}" if percent else "")
    try:
        parsed = ipaddress.ip_address(name)
    except ValueError:
        raise ValueError(f"invalid host: ParseAddr({quote(name)}): unable to parse IP") from None
    if parsed.version == 4:
        raise ValueError("invalid IP-literal")
    return name


def _check_characters(allowed: re.Pattern[str], text: str) -> None:
    match = allowed.match(text)
    end = match.end() if match is not None else 0
    if end == len(text):
        return
    if text[end] == "%":
        raise ValueError(f"invalid URL escape {quote(text[end : end + 3])}")
    raise ValueError(f"invalid character {quote(text[end])} in host name")
