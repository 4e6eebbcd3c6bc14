"""Translates common route filters into rules of an HAProxy backend section, which cost far less than Lua. Pure.

These rules select no route. They run only for requests that the frontend finds in the path map as the client spelled
them: the Host header is the route's host, and the path has no escapes, `//` or `/.`. All other requests for the same
route go through `filters.lua`, which defines the behaviour; test_native_filters.py compares the two.

A request may arrive through the frontend `inside`, so the client's address, scheme and port are read from the headers
that the public frontend has set. Values are written in hexadecimal. Only header names and CIDRs appear as text.
"""

import re
from collections.abc import Iterator, Sequence
from ipaddress import ip_network

from msgspec.structs import replace

from contracts.routes import HeaderChanges, PathRewrite, Redirect, RouteAccessPolicy, RouteFilters, RouteRule

#: HAProxy keeps 1024 bytes of a message's buffer free for changes. In requests, the forwarding headers need some.
MAX_ADDED_BYTES = {"request": 400, "response": 900}
#: What HAProxy stores for a header besides its name and value.
_HEADER_OVERHEAD = 8
MAX_HEADERS, MAX_CIDRS, MAX_VALUE_LENGTH = 16, 200, 900
#: A line of the configuration can have 64 words.
_CIDRS_PER_LINE = 32
_DEFAULT_PORTS = {"http": 80, "https": 443}
_HEADER_NAME = re.compile(r"[a-z0-9][a-z0-9_-]{0,63}")
#: Headers on which the frontend or the connection depends.
_SPECIAL_HEADER = re.compile(
    r"host|(proxy-)?connection|keep-alive|upgrade|te|trailer|expect|transfer-encoding|content-(length|type)"
    r"|sec-websocket-.*|x-forwarded-(inside|asked)"
)
_PLAIN_PATH = re.compile(r"(/[\w~-][\w.~-]*)*/?", re.ASCII)
_IS_HTTPS = "{ req.fhdr(x-forwarded-proto) -m str https }"


class _NeedsLuaError(Exception):
    """A filter has no exact equivalent in HAProxy's rules."""


def native_rules(rule: RouteRule) -> tuple[str, ...] | None:
    """Returns the configuration lines that apply a rule's filters, or None if they need Lua."""
    try:
        return tuple(_rules(rule, rule.filters or RouteFilters()))
    except _NeedsLuaError:
        return None


def _require(condition: object) -> None:
    if not condition:
        raise _NeedsLuaError


def _rules(rule: RouteRule, filters: RouteFilters) -> Iterator[str]:
    others = replace(filters, redirect=None, admission=None, request=None, response=None, host="", path=None)
    _require(others == RouteFilters())
    policy = filters.admission or RouteAccessPolicy()
    _require(policy == RouteAccessPolicy(policy.allowed, policy.denied))
    if filters.redirect is not None:
        yield from _redirect(rule, filters.redirect)
        if not filters.redirect.only_plain:
            return
    _require(rule.shares)
    if policy.denied:
        yield from _address_check("denied", policy.denied, "if")
    if policy.allowed:
        yield from _address_check("allowed", policy.allowed, "unless")
    growth = len(filters.host) + len(filters.path.value if filters.path else "")
    yield from _headers("request", filters.request or HeaderChanges(), growth)
    if filters.host:
        yield "http-request del-header host"
        yield f"http-request add-header host {_literal(filters.host)}"
    if filters.path is not None:
        yield from _rewrite(rule, filters.path)
    yield from _headers("response", filters.response or HeaderChanges())


def _literal(text: str) -> str:
    """Returns a log-format expression for a constant."""
    _require(text.isascii() and text.isprintable() and 0 < len(text) <= MAX_VALUE_LENGTH and text == text.strip())
    return f"%[bin({text.encode().hex()})]"


def _address_check(name: str, cidrs: Sequence[str], keyword: str) -> Iterator[str]:
    """Yields the rules that return status 403 `if` or `unless` the client is in one of the ranges."""
    _require(len(cidrs) <= MAX_CIDRS and all(re.fullmatch(r"[0-9a-f:.]+/[0-9]+", cidr) for cidr in cidrs))
    networks = [ip_network(cidr, strict=False) for cidr in cidrs]
    conditions = []
    # A range covers only its own family, whereas HAProxy would convert addresses between the two.
    for version, negation in ((4, "!"), (6, "")):
        ranges = [str(network) for network in networks if network.version == version]
        for start in range(0, len(ranges), _CIDRS_PER_LINE):
            yield f"acl {name}{version} req.hdr_ip(x-real-ip) {' '.join(ranges[start : start + _CIDRS_PER_LINE])}"
        if ranges:
            conditions.append(f"{negation}{{ req.fhdr(x-real-ip) -m sub : }} {name}{version}")
    yield f"http-request return status 403 {keyword} {' || '.join(conditions)}"


def _headers(direction: str, changes: HeaderChanges, other_growth: int = 0) -> Iterator[str]:
    added = [(name.lower(), value) for name, value in (*changes.set, *changes.add)]
    replaced = [name.lower() for name, _ in changes.set]
    removed = [name.lower() for name in changes.remove]
    names = [*(name for name, _ in added), *removed]
    growth = other_growth + sum(len(name) + len(value) + _HEADER_OVERHEAD for name, value in added)
    _require(len(names) <= MAX_HEADERS and growth <= MAX_ADDED_BYTES[direction])
    _require(all(map(_HEADER_NAME.fullmatch, names)))
    _require(not any(_SPECIAL_HEADER.fullmatch(name.replace("_", "-")) for name in names))
    _require(len({name.replace("_", "-") for name in replaced}) == len(replaced))
    yield from _delete_headers(direction, replaced)
    yield from (f"http-{direction} add-header {name} {_literal(value)}" for name, value in added)
    yield from _delete_headers(direction, removed)


def _delete_headers(direction: str, names: Sequence[str]) -> Iterator[str]:
    if direction == "response":
        yield from (f"http-response del-header {name}" for name in names)
    elif names:  # many backends treat x_user as X-User
        yield f"http-request del-header '^(?:{re.sub('[-_]', '[-_]', '|'.join(names))})$' -m reg"


def _rewrite(rule: RouteRule, rewrite: PathRewrite) -> Iterator[str]:
    _require(_PLAIN_PATH.fullmatch(rewrite.value) and len(rewrite.value) <= MAX_ADDED_BYTES["request"])
    if rewrite.kind == "full":
        yield f"http-request set-path {_literal(rewrite.value)}"
        return
    _require(rewrite.kind == rule.kind == "prefix")
    length = len(rule.path.rstrip("/").encode())
    prefix = rewrite.value.removesuffix("/")
    if not prefix:
        yield f"http-request set-path %[path]/ if {{ path_len {length} }}"
    yield f"http-request set-path {_literal(prefix) if prefix else ''}%[path,bytes({length})]"


def _redirect(rule: RouteRule, redirect: Redirect) -> Iterator[str]:
    _require(redirect.code in (301, 302, 303, 307, 308) and redirect.scheme in ("", *_DEFAULT_PORTS))
    _require(not (redirect.only_plain and redirect.path))
    if redirect.path is not None:
        yield from _rewrite(rule, redirect.path)
    for location, conditions in _locations(redirect):
        conditions = [*conditions, f"!{_IS_HTTPS}"] if redirect.only_plain else conditions
        suffix = f" if {' '.join(conditions)}" if conditions else ""
        yield f"http-request return status {redirect.code} hdr location {location}{suffix}"


def _locations(redirect: Redirect) -> Iterator[tuple[str, list[str]]]:
    """Yields a redirect's Location headers with their conditions. The first that applies counts."""
    if redirect.location:
        yield _literal(redirect.location), []
        return
    host = _literal(redirect.host) if redirect.host else "%[req.fhdr(host)]"
    schemes: dict[str, list[str]] = {redirect.scheme: []} if redirect.scheme else {"https": [_IS_HTTPS], "http": []}
    for scheme, conditions in schemes.items():
        default = _DEFAULT_PORTS[scheme]
        if not redirect.scheme and redirect.port <= 0:
            has_port = f"!{{ req.fhdr(x-forwarded-port) -m str {default} }}"
            yield f"{scheme}://{host}:%[req.fhdr(x-forwarded-port)]%[pathq]", [*conditions, has_port]
        port = f":{redirect.port}" if 0 < redirect.port != default else ""
        yield f"{scheme}://{host}{port}%[pathq]", conditions
