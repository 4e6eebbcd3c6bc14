"""Translates ingress-nginx annotations into route fields, for serving and for migration, without side effects.

An invalid value is reported and the rest is served. If the annotation restricts access, all requests get 503 until it
is fixed: a protected application must not become public when it moves to another cluster.
"""

import base64
import re
import string
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from ipaddress import ip_network
from urllib.parse import quote, urlsplit

from msgspec.structs import replace

from contracts import htpasswd
from contracts.routes import (
    EVERY_HOST,
    MISSING_BACKEND,
    AuthRequest,
    BasicAuthUsers,
    Cors,
    HeaderChanges,
    NginxPath,
    PathRewrite,
    Protection,
    Redirect,
    RouteAccessPolicy,
    RouteBackend,
    RouteFilters,
    RouteRule,
    ValueMatch,
    WeightedBackend,
)
from contracts.third_party_ingress_annotations import (
    TRAEFIK_HINT,
    is_ingress_controller_annotation,
    restricts_access,
    restricts_whole_host,
)

CLASS = "nginx"
PREFIX = "nginx.ingress.kubernetes.io/"
Data = Mapping[str, str]
INVALID, IGNORED = "InvalidAnnotation", "AnnotationIgnored"
UNENFORCEABLE = "UnsupportedAccessControl"
FAIL_CLOSED_HINT = "until this is changed, all requests get status 503"
MAX_ENTRIES = 500
#: The spellings of Go's strconv.ParseBool, in lower case.
_BOOLEANS = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}
MAX_ALIASES = 20
_PROTOCOLS = {"HTTP": "http", "AUTO_HTTP": "http", "HTTPS": "https", "GRPC": "h2c", "GRPCS": "https"}
_UNITS = {"": 0, "k": 10, "m": 20, "g": 30}
_DEFAULT_CORS_METHODS = "GET,PUT,POST,DELETE,PATCH,OPTIONS"
_HEADERS = "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization"
_SECONDS, _NUMBER, _NAME = r"[1-9]\d{0,5}", r"\d{1,8}", r"[\w.~-]{1,64}"
_HOST, _PATH = r"[\w-]+(\.[\w-]+)*", r"/[\w./~!&'()*+,;=:@%-]*"
#: What follows the host of a redirect. `_percent_encode` converts the letters that are not ASCII.
_URL_REST = r"(?:[\w./~!&'()*+,;=:@?%#\[\]-]|(?u:[^\W\x00-\x7f]))*"
_APP_ROOT = rf"/{_URL_REST}"
_REALM = r"[^\x00-\x1f\x7f-\x9f]*"
_SIZE = r"\d{1,9}[kmgKMG]|\d{1,18}[bB]?"
_ALIAS = rf"(\*\.)?{_HOST}"
_ALIASES = rf"{_ALIAS}(\s*,\s*{_ALIAS}){{0,{MAX_ALIASES - 1}}}"
#: Variables that `filters.lua` knows; others would stay in the address.
_VARIABLES = (
    *("host", "http_host", "best_http_host", "server_name", "scheme", "pass_access_scheme"),
    *("request_uri", "escaped_request_uri", "request_method", "remote_addr"),
)
_VARIABLE = rf"\$({'|'.join(_VARIABLES)})\b"
_AUTH_URL = rf"https?://({_HOST}|\$(http_)?host)(:\d{{1,5}})?([/?]([\w./~!&'()*+,;=:@?%-]|{_VARIABLE})*)?"
_SIGNIN = rf"((https?|\$(pass_access_)?scheme)://|/)([\w./~!&'()*+,;=:@?%-]|{_VARIABLE})+"
_PORT = r"([1-5]?\d{1,4}|6[0-4]\d{3}|65[0-4]\d\d|655[0-2]\d|6553[0-5])"
_ORIGIN = rf"https?://{_HOST}(:{_PORT})?"
_REDIRECT_URL = rf"{_ORIGIN}([/?#]{_URL_REST}|\$request_uri)?"
_REWRITE_TARGET = rf"(?P<origin>{_ORIGIN}(?=[/$]|$)|(?!https?://))(?P<path>([\w./~!&'()*+,;=:@-]|\$\d)*)"
#: What events say instead of the longer patterns.
_DESCRIPTIONS = {
    **dict.fromkeys(
        (_AUTH_URL, _SIGNIN), f"an http or https URL with no other variables than ${', $'.join(_VARIABLES)}"
    ),
    _REDIRECT_URL: "an http or https URL, or one without a path followed by $request_uri",
    _REWRITE_TARGET: "a path or an http or https URL, with no other variables than $1 to $9",
    _ALIASES: f"up to {MAX_ALIASES} comma-separated host names",
    _SECONDS: "a number from 1 to 999999",
    _SIZE: "a size such as 8m",
    _NUMBER: "a number",
    **dict.fromkeys((_PATH, _APP_ROOT), "a path that begins with /, with special characters encoded as in %20"),
    _REALM: "one line of text",
    "": "nothing",
}


@dataclass(frozen=True, slots=True)
class Canary:
    """The settings of an ingress-nginx canary, which diverts some requests to another backend.

    The first matching entry of `conditions` decides. Otherwise `weight` out of every `total` requests go to the canary.
    """

    conditions: tuple[tuple[ValueMatch, bool], ...]
    weight: int
    total: int

    def apply_to_rules(self, canary_rule: RouteRule, rules: Iterable[RouteRule]) -> Iterator[RouteRule]:
        """Yields a host's rules, splitting the traffic of rules on the canary's path with the canary backend."""
        for main in rules:
            if (main.path, main.kind, main.headers) == (canary_rule.path, canary_rule.kind, ()) and main.shares:
                for match, to_canary in self.conditions:
                    yield replace(main, headers=(match,), shares=canary_rule.shares if to_canary else main.shares)
                canary_share = replace(canary_rule.shares[0], weight=min(self.weight, self.total))
                share = replace(main.shares[0], weight=self.total - canary_share.weight)
                main = replace(main, shares=(share, canary_share))
            yield main


def is_for_nginx(class_name: str, annotations: Data) -> bool:
    """Returns whether an Ingress gets the defaults of ingress-nginx, whose classes also have names such as `public`.

    These are the redirect to HTTPS and the removal of some request headers. Restrictions hold in every class.
    """
    if class_name in ("", "skiff") or "traefik" in class_name:
        return False
    return CLASS in class_name or any(key.startswith(PREFIX) for key in annotations)


def server_aliases(annotations: Data) -> list[str]:
    """Returns the hosts in the annotation `server-alias`; none if it is invalid."""
    text = annotations.get(f"{PREFIX}server-alias", "").strip()
    return text.lower().replace(",", " ").split() if re.fullmatch(_ALIASES, text, re.ASCII) else []


def _percent_encode(url: str) -> str:
    return quote(url, safe=string.punctuation)


class NginxAnnotations:
    """The parsed ingress-nginx annotations of the Ingress `key`.

    With `is_nginx` (class nginx), HTTP redirects to HTTPS by default. `secret` returns a Secret's data by key, or {}.
    `hosts` are the hostnames of all Ingresses.
    """

    def __init__(
        self, key: str, annotations: Data, is_nginx: bool, secret: Callable[[str], Data], hosts: set[str]
    ) -> None:
        self._key = key
        self._annotations = annotations
        self._secret = secret
        self._is_nginx = is_nginx
        #: It is closed by an annotation of another controller than ingress-nginx.
        self.has_third_party_restriction = False
        #: No request may be served.
        self.is_closed = False
        #: The unsupported annotations that close it.
        self.unenforceable: dict[str, str] = {}
        self._handled: set[str] = set()
        #: (reason, message) of events.
        self.warnings: list[tuple[str, str]] = []
        #: The names of annotations without an effect.
        self.rejected: set[str] = set()
        read = self._read
        self._filters = RouteFilters(
            redirect=self._parse_redirect(),
            admission=self._parse_access_policy(),
            host=read("upstream-vhost", rf"{_HOST}(:\d+)?"),
            cors=self._parse_cors(),
        )
        policy = self._filters.admission
        if policy and policy.users and not (policy.auth and "authorization" in policy.auth.headers):
            self._filters = replace(self._filters, request=HeaderChanges(remove=("authorization",)))
        if prefix := read("x-forwarded-prefix", _PATH):
            headers = replace(self._filters.request or HeaderChanges(), set=(("x-forwarded-prefix", prefix),))
            self._filters = replace(self._filters, request=headers)
        self._base_rule = RouteRule(
            backend_timeout=max(
                int(read(annotation, _SECONDS, "0")) for annotation in ("proxy-read-timeout", "proxy-send-timeout")
            ),
            connect_timeout=int(read("proxy-connect-timeout", _SECONDS, "0")),
            cookie=read("session-cookie-name", _NAME, "INGRESSCOOKIE") if read("affinity", "cookie") else "",
        )
        self._use_regex = self._read_boolean("use-regex")
        self._rewrite = read("rewrite-target", _REWRITE_TARGET)
        self._force_ssl_redirect = self._read_boolean("force-ssl-redirect", if_invalid=True)
        self.ssl_passthrough = self._read_boolean("ssl-passthrough")
        self._ssl_redirect = self._read_boolean("ssl-redirect", is_nginx or self.ssl_passthrough, if_invalid=is_nginx)
        #: As in `RouteBackend`; if empty, the Service decides.
        self.protocol = _PROTOCOLS.get(read("backend-protocol", f"(?i){'|'.join(_PROTOCOLS)}").upper(), "")
        self.app_root = _percent_encode(read("app-root", _APP_ROOT))
        aliases = server_aliases(annotations) if read("server-alias", _ALIASES) else []
        self.aliases = [alias for alias in aliases if alias not in hosts]
        if taken := hosts.intersection(aliases):
            self._reject("server-alias", f"an Ingress has the host {', '.join(sorted(taken))}")
        self.canary = self._parse_canary()
        #: The status codes with custom error pages, and the Service for these and for backends without endpoints.
        self.error_codes = tuple(map(int, self._read_list("custom-http-errors", r"[345]\d\d")))
        self.error_backend = read("default-backend", _HOST)
        if self.error_codes and not self.error_backend:
            self._reject("custom-http-errors", "it has an effect only together with the annotation default-backend")
        for name in sorted(annotations.keys() - self._handled):
            self._report_unknown(name)
        if self.is_protected and self.rejected & {f"{PREFIX}use-regex", f"{PREFIX}rewrite-target"}:
            self._use_regex = True  # taken literally, the paths would match nothing, and so protect nothing

    @property
    def users(self) -> BasicAuthUsers | None:
        return self._filters.admission.users if self._filters.admission is not None else None

    @property
    def redirects_before_authentication(self) -> bool:
        """Whether it has authentication, and plain HTTP is therefore redirected on those of its hosts that have TLS."""
        has_auth = any(self._annotations.get(PREFIX + name, "").strip() for name in ("auth-type", "auth-url"))
        return has_auth and _BOOLEANS.get(self._annotations.get(f"{PREFIX}ssl-redirect", "").strip().lower(), True)

    @property
    def per_minute(self) -> int:
        """The valid value of `limit-rpm`, or 0."""
        return self._filters.admission.per_minute if self._filters.admission is not None else 0

    @property
    def is_protected(self) -> bool:
        """Whether some clients must not reach the Ingress's paths."""
        admission = self._filters.admission
        return self.is_closed or (admission is not None and admission.restricts_clients)

    @property
    def closes_hosts(self) -> bool:
        """Whether an unenforceable restriction would, in its controller, also protect other Ingresses of its hosts."""
        return restricts_whole_host(self._annotations)

    @property
    def protection(self) -> Protection:
        if self.is_protected:
            return Protection.ACCESS_CONTROL
        admission = self._filters.admission
        return Protection.RATE_LIMIT if admission is not None and admission.limits_rate else Protection.NONE

    def describe_path(
        self, host: str, path: str, path_type: str, *, created: str, class_name: str, annotations: Data
    ) -> NginxPath:
        """Returns how ingress-nginx sees a path of the Ingress, or with an empty `path`, its default backend.

        `annotations` are those of the object, before `traefik.translate_annotations`.
        """
        protection = self.protection
        # A target that skiff does not support counts, too.
        rewrites = annotations.get(f"{PREFIX}rewrite-target", "").strip() not in ("", path or "/")
        is_regex = self._use_regex or rewrites
        namespace = self._key.partition("/")[0]
        policy = self._filters.admission
        is_lax = bool(protection and not self.is_closed and policy and policy.allows_by_default)
        return NginxPath(
            namespace,
            host,
            path,
            path_type,
            is_regex,
            protection,
            created=created if protection else "",
            allows_by_default=is_lax,
            ingress_class=class_name,
            keeps_headers=not self._is_nginx,
        )

    def reject_users(self, reason: str) -> None:
        """Rejects the Ingress's basic auth Secret for `reason`: its routes fail closed, and its password hashes are not
        sent to the proxies.
        """
        self._reject("auth-secret", reason, fail_closed=True)
        self._filters = replace(self._filters, admission=None)

    def _report_unknown(self, name: str) -> None:
        value = self._annotations[name]
        # Charts often repeat an annotation for several controllers.
        equivalent = PREFIX + name.rpartition("/")[2]
        is_enforced = equivalent in self._handled and self._annotations.get(equivalent) == value
        if restricts_access(name, value) and not (is_enforced and self.is_protected):
            self.is_closed = True
            self.unenforceable[name] = value
            self.has_third_party_restriction |= not name.startswith(PREFIX)
            text = f"annotation {name} may restrict access in a way that skiff cannot enforce; remove it, or use "
            text += f"{PREFIX}auth-type, auth-url or allowlist-source-range instead; {FAIL_CLOSED_HINT}"
            text += f"; {TRAEFIK_HINT}" if name.startswith("traefik.") else ""
            self.warnings.append((INVALID if name.startswith(PREFIX) else UNENFORCEABLE, text))
            self.rejected.add(name)
        elif is_ingress_controller_annotation(name):
            reason = "not supported" if name.startswith(PREFIX) else "for another controller"
            self.warnings.append((IGNORED, f"annotation {name} is {reason} and has no effect"))
            self.rejected.add(name)

    def is_regex_path(self, path: str) -> bool:
        return self._use_regex or self._rewrite not in ("", path)

    def redirects_to_https(self, has_tls: bool) -> bool:
        """Whether clients without TLS are redirected to https."""
        return self._force_ssl_redirect or ((has_tls or self.ssl_passthrough) and self._ssl_redirect)

    def build_rule(self, path: str, kind: str, backend: RouteBackend, has_tls: bool) -> RouteRule:
        filters = self._filters
        if kind == "start" and self._rewrite not in ("", path):
            filters = self._with_rewrite(filters)
        if filters.redirect is None and self.redirects_to_https(has_tls):
            filters = replace(filters, redirect=Redirect(308, "https", only_plain=True))
        if self.protocol and backend != MISSING_BACKEND:
            backend = replace(backend, protocol=self.protocol)
        shares = (WeightedBackend(MISSING_BACKEND if self.is_closed else backend),)
        rule_filters = filters if filters != RouteFilters() else None
        return replace(self._base_rule, path=path, kind=kind, filters=rule_filters, shares=shares)

    def _with_rewrite(self, filters: RouteFilters) -> RouteFilters:
        """Adds `rewrite-target` to the filters."""
        if isinstance(self._rewrite_filter, Redirect):
            return replace(filters, redirect=filters.redirect or self._rewrite_filter)
        return replace(filters, path=self._rewrite_filter)

    @cached_property
    def _rewrite_filter(self) -> PathRewrite | Redirect:
        """The parsed `rewrite-target`, which all paths share. As in nginx, a URL makes it a redirect."""
        target = re.fullmatch(_REWRITE_TARGET, self._rewrite, re.ASCII)
        assert target is not None
        rewrite = PathRewrite("regex", re.sub(r"\$(\d)", r"\\\1", target["path"]) or "/")
        if not target["origin"]:
            return rewrite
        url = urlsplit(target["origin"])
        return Redirect(302, url.scheme, url.hostname or "", url.port or 0, rewrite)

    def _read(self, name: str, pattern: str, default: str = "", fail_closed: bool = False) -> str:
        """Returns an annotation's value if it matches `pattern`, else `default`.

        With `fail_closed`, an invalid value closes the routes.
        """
        self._handled.add(PREFIX + name)
        text = self._annotations.get(PREFIX + name, "").strip()
        if text and not re.fullmatch(pattern, text, re.ASCII):
            self._reject(name, f"{text[:80]!r} is invalid; expected {_DESCRIPTIONS.get(pattern, pattern)}", fail_closed)
            return default
        return text or default

    def _read_list(self, name: str, item_pattern: str, default: str = "", fail_closed: bool = False) -> tuple[str, ...]:
        text = self._read(
            name, rf"[\s,]*({item_pattern})(\s*,[\s,]*({item_pattern})){{0,499}}[\s,]*", default, fail_closed
        )
        return tuple(text.replace(",", " ").split())

    def _read_cidrs(self, name: str, fail_closed: bool = False) -> tuple[str, ...]:
        cidrs = self._read_list(name, r"[\da-fA-F:.]+(/\d+)?", fail_closed=fail_closed)
        try:
            return tuple(str(ip_network(cidr, strict=False)) for cidr in cidrs)
        except ValueError as error:
            self._reject(name, str(error), fail_closed)
            return ()

    def _read_boolean(self, name: str, default: bool = False, if_invalid: bool = False) -> bool:
        text = self._read(name, "(?s).*").lower()
        if text and text not in _BOOLEANS:
            self._reject(name, f"{text[:80]!r} is neither true nor false")
        return _BOOLEANS.get(text, if_invalid) if text else default

    def _valid_entries(self, name: str, pattern: str, default: str = "") -> tuple[str, ...]:
        """Reads a list of what is allowed. Invalid entries are dropped: the default would allow more than was meant."""
        entries = [entry.strip() for entry in self._read(name, "(?s).*", default).split(",")[:MAX_ENTRIES]]
        valid = tuple(entry for entry in entries if re.fullmatch(pattern, entry, re.ASCII))
        if invalid := [entry for entry in entries if entry and entry not in valid]:
            self._reject(name, f"dropped {', '.join(invalid)[:200]!r}; entries must match {pattern}")
        return valid

    def _reject(self, name: str, reason: str, fail_closed: bool = False) -> None:
        hint = f"; {FAIL_CLOSED_HINT}" if fail_closed else ""
        self.warnings.append((INVALID, f"annotation {PREFIX}{name}: {reason}{hint}"))
        self.rejected.add(PREFIX + name)
        self.is_closed |= fail_closed

    def _parse_redirect(self) -> Redirect | None:
        """Parses the redirect annotations. The only nginx variable supported is `$request_uri`, after the host."""
        code = int(self._read("permanent-redirect-code", "30[0-8]", "301"))
        temporary_code = int(self._read("temporal-redirect-code", "30[0-7]", "302"))
        permanent = self._read("permanent-redirect", _REDIRECT_URL)
        temporary = self._read("temporal-redirect", _REDIRECT_URL)
        address, code = (temporary, temporary_code) if temporary else (permanent, code)
        if not address.endswith("$request_uri"):
            return Redirect(code, location=_percent_encode(address)) if address else None
        parts = urlsplit(address.removesuffix("$request_uri"))
        return Redirect(code, parts.scheme, parts.hostname or "", parts.port or 0)

    def _parse_cors(self) -> Cors | None:
        origins = self._valid_entries("cors-allow-origin", rf"\*|null|[a-z]+://(\*\.)?{_HOST}(:\d+)?", "*")
        methods = self._valid_entries("cors-allow-methods", "[A-Za-z]+", _DEFAULT_CORS_METHODS)
        headers = self._valid_entries("cors-allow-headers", r"\*|[\w-]+", _HEADERS)
        exposed = self._valid_entries("cors-expose-headers", r"\*|[\w-]+")
        # With nginx, browsers send no cookies if all origins are allowed. Our responses echo the origin, so they would.
        allow_credentials = self._read_boolean("cors-allow-credentials", default=True) and "*" not in origins
        max_age = int(self._read("cors-max-age", _NUMBER, "1728000"))
        is_enabled = self._read_boolean("enable-cors")
        return Cors(origins, methods, headers, exposed, allow_credentials, max_age) if is_enabled else None

    def _parse_access_policy(self) -> RouteAccessPolicy | None:
        ranges: dict[str, tuple[str, ...]] = {}
        for name in ("whitelist", "allowlist", "denylist"):
            ranges[name] = self._read_cidrs(f"{name}-source-range", fail_closed=True)
        self._read("auth-tls-secret", "", fail_closed=True)
        size = self._read("proxy-body-size", _SIZE, "0").lower().removesuffix("b")
        if self._annotations.get(f"{PREFIX}backend-protocol", "").strip().upper().startswith("GRPC"):
            size = "0"  # gRPC streams have no known length
        rate = int(self._read("limit-rps", _NUMBER, "0"))
        per_minute = int(self._read("limit-rpm", _NUMBER, "0"))
        unlimited = self._read_cidrs("limit-whitelist") + self._read_cidrs("limit-allowlist")
        allowed = ranges.get("whitelist", ()) + ranges.get("allowlist", ())
        policy = RouteAccessPolicy(
            () if {"0.0.0.0/0", "::/0"} <= set(allowed) else allowed,
            ranges.get("denylist", ()),
            self._parse_basic_auth(),
            re.sub(r'["\\]', r"\\\g<0>", self._read("auth-realm", _REALM)),  # it goes into a quoted string
            self._parse_external_auth(),
            int(size.rstrip("kmg")) << _UNITS[size.lstrip("0123456789")],
            rate,
            self._key if rate or per_minute else "",
            per_minute,
            unlimited if rate or per_minute else (),
            (EVERY_HOST,) if self.redirects_before_authentication else (),
        )
        return policy if policy != RouteAccessPolicy() else None

    def _parse_external_auth(self) -> AuthRequest | None:
        """Parses `auth-url` and related annotations. The caller resolves `host` to a backend."""
        scheme, _, address = self._read("auth-url", _AUTH_URL, fail_closed=True).partition("://")
        host = re.split("[/?]", address)[0]
        path = address.removeprefix(host).removeprefix("/")
        method = self._read("auth-method", "GET|HEAD|POST|PUT|DELETE", "GET")
        # Only the listed headers are removed from requests. Without the list, a client could state its own identity.
        headers = self._read_list("auth-response-headers", r"[\w-]+", fail_closed=bool(address))
        signin = self._read("auth-signin", _SIGNIN)
        parameter = self._read("auth-signin-redirect-param", _NAME, "rd")
        if signin and not re.search(rf"[?&]{re.escape(parameter)}=", signin):
            signin += f"{'&' if '?' in signin else '?'}{parameter}=$scheme://$http_host$escaped_request_uri"
        host += f":{443 if scheme == 'https' else 80}" if ":" not in host else ""
        lower_headers = tuple(header.lower() for header in headers)
        return AuthRequest(host, f"/{path}", MISSING_BACKEND, method, lower_headers, signin) if address else None

    def _parse_basic_auth(self) -> BasicAuthUsers | None:
        """Reads basic auth users from a Secret: a map of names to hashes, or an htpasswd file under the key `auth`."""
        namespace = self._key.partition("/")[0]
        name = self._read("auth-secret", rf"({namespace}/)?{_HOST}", fail_closed=True).rpartition("/")[2]
        is_map = self._read("auth-secret-type", "auth-file|auth-map") == "auth-map"
        if not self._read("auth-type", "basic", fail_closed=True):
            return None
        data = {key: base64.b64decode(value) for key, value in self._secret(f"{namespace}/{name}").items()}
        users = htpasswd.parse_map(data) if is_map else htpasswd.parse_file(data.get("auth", b""))
        if users.problems:
            self._reject("auth-secret", f'secret "{name}": {"; ".join(users.problems[:5])}')
        if not users.lines:
            self._reject("auth-secret", f'secret "{name}" has no users', fail_closed=True)
        return BasicAuthUsers(users.lines, namespace) if users.lines else None

    def _parse_canary(self) -> Canary | None:
        total = int(self._read("canary-weight-total", _SECONDS, "100"))
        weight = int(self._read("canary-weight", _NUMBER, "0"))
        header = self._read("canary-by-header", _NAME).lower()
        cookie = self._read("canary-by-cookie", _NAME)
        value = self._read("canary-by-header-value", ".*")
        keywords = (("always", True), ("never", False))
        conditions = [
            (ValueMatch(header, value or keyword), to_canary)
            for keyword, to_canary in keywords[: 1 if value else 2]
            if header
        ]
        for keyword, to_canary in keywords if cookie else ():
            # Each cookie matches in one way only, or a dozen of them would exceed the proxy's limit of steps.
            cookie_regex = rf"(?:[^;]*;)*? ?{re.escape(cookie)}={keyword}(?:;.*)?"
            conditions.append((ValueMatch("cookie", cookie_regex, is_regex=True), to_canary))
        return Canary(tuple(conditions), weight, total) if self._read_boolean("canary") else None
