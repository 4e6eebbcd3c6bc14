"""Builds the tables in which HAProxy looks up requests. No I/O.

`routes.lua` reads one table with the rules. Hosts whose rules only match on the path are in an HAProxy map instead:
these requests use a quarter less CPU, and the map can be updated at runtime. User input is only data in both: the table
escapes every unusual byte, and a path that would terminate a key is not put into the map.
"""

import hashlib
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import chain

from msgspec import Struct
from msgspec.structs import asdict, replace

from kubeclient.contracts import routes
from kubeclient.contracts.host_names import EVERY_NAMESPACE, HostClaim, trusted_namespaces
from kubeclient.contracts.host_names import pattern as host_pattern

TABLE, PATHS = "routes.table", "paths.map"
#: Terminates an exact path in the map, where a prefix ends with `/`. No request that is served has it in its path.
END = "/../"
#: HAProxy rejects a map with a line that does not fit its buffer.
MAX_WORD = 8192
#: Steps of PCRE for one value. A pattern cannot raise it, and no other request waits longer than some microseconds.
#: Decoded paths can contain line breaks, which must not change what `.` and the end of the pattern match.
EXPRESSION = r"(*LIMIT_MATCH=5000)(?s)^(?:%s)\z"
#: HAProxy reports an exceeded limit as a mismatch. A mismatch is therefore only certain if this opposite matches.
OPPOSITE = r"(*LIMIT_MATCH=5000)(?s)^(?!(?:%s)\z)"
#: Name suffix of a backend section for single attempts. An outer section with the overall timeout forwards to it.
EACH = ":each"
#: HAProxy's maximum timeout.
MAX_MILLISECONDS = 2**31 - 1
_UNUSUAL = re.compile(rb"[^A-Za-z0-9_./-]")
_HOST = re.compile(r"[A-Za-z0-9.-]+")
_SPACES = re.compile(r"\\(\s)|(\\.)|(\s)", re.DOTALL)


class BackendSection(Struct, frozen=True):
    """How requests reach the endpoints of a Service: a backend section of HAProxy. Times are in milliseconds.

    `limit` is for all attempts together.
    """

    backend: routes.RouteBackend
    timeout: int = 0
    retry: routes.Retry | None = None
    limit: int = 0
    connect: int = 0
    cookie: str = ""

    @property
    def socket(self) -> str:
        """The name of the Unix socket on which `tls.py` accepts connections for this backend."""
        return f"tls-{digest(repr(self.backend))[:12]}"


#: The listeners of a port by their host.
Port = dict[str, routes.ProxyListener]


@dataclass(frozen=True, slots=True)
class RoutingTables:
    ports: dict[int, Port]
    #: Port -> the port whose table it uses: ports with the same virtual hosts share one.
    twins: dict[int, int] = field(default_factory=dict)
    #: By name.
    files: dict[str, str] = field(default_factory=dict)
    #: By the name of the section.
    ways: dict[str, BackendSection] = field(default_factory=dict)
    users: set[routes.BasicAuthUsers] = field(default_factory=set)


def tables(documents: Iterable[routes.RoutesDocument], folder: str) -> RoutingTables:
    documents = list(documents)
    made, claims = RoutingTables(merged(documents)), _claims_by_port(documents)
    paths: dict[str, str] = {}
    ports: dict[int, object] = {}
    patterns: set[str] = set()
    first: dict[object, int] = {}
    for number, port in made.ports.items():
        trusted = _trusted(port, claims.get(number, []))
        made.twins[number] = first.setdefault((_content(port), lua(trusted)), number)
        if made.twins[number] != number:
            continue
        found, shared, checks = {}, is_shared(port), client_checks(port)
        for host, listener in port.items():
            sites, needs_certificate = {}, listener.clients is not None and listener.clients.required
            for given in listener.sites:
                key = host_pattern(given.host, given.one_label)
                rules = [
                    replace(rule, path=f"(?is)(?:{rule.path}).*", kind="regex") if rule.kind == "start" else rule
                    for rule in given.rules
                ]
                admissions = [rule.filters.admission for rule in rules if rule.filters is not None]
                made.users.update(one.users for one in admissions if one is not None and one.users is not None)
                patterns.update(rule.path for rule in rules if rule.kind == "regex")
                patterns.update(one.value for rule in rules for one in (*rule.headers, *rule.query) if one.is_regex)
                site = _site(rules, made.ways)
                is_plain = key[:1] not in ("", "*", "?") and not needs_certificate
                is_plain &= listener.protocol == "http"  # connections have no path to look up
                is_plain = is_plain and _nearest(port, key) is listener and _shorten(f"{number}:{key}", rules, paths)
                if not is_plain or shared:
                    sites[key] = site
            found[host] = {
                "sites": sites,
                "needs_certificate": needs_certificate,
                "tls": listener.tls,
                "terminator": checks[listener.clients] if listener.protocol == "http" else "tcp",
                "namespaces": listener.namespaces,
            }
        ports[number] = {"listeners": found, "is_shared": shared, "trusted": trusted}
    expressions = {one: _expression(one, made.files, folder) for one in sorted(patterns)}
    made.files[TABLE] = f"return {lua({'ports': ports, 'expressions': expressions})}\n"
    made.files[PATHS] = "".join(f"{key} {value}\n" for key, value in sorted(paths.items()))
    return made


def client_checks(port: Port) -> dict[routes.ClientCertValidation | None, str]:
    """Names the TLS terminators of a port's HTTP listeners: one for each way to verify clients.

    Each has a socket of its own, with its own CA bundle and session ticket keys. So neither a certificate nor a resumed
    session that one has accepted counts at another.
    """
    checks = sorted({one.clients for one in port.values() if one.protocol == "http"}, key=repr)
    return {check: "http" if check is None else f"mtls{number}" for number, check in enumerate(checks)}


def _claims_by_port(documents: Sequence[routes.RoutesDocument]) -> dict[int, list[HostClaim]]:
    """Returns the claims that hold on each port. On the shared ports 80 and 443, those are the claims of everybody."""
    shared = [claim for one in documents if not one.has_own_address for claim in one.claims or ()]
    own: dict[int, list[HostClaim]] = {}
    standard: set[int] = set()
    for document in documents:
        ports = {port: one.outside_port for one in document.listeners for port in (one.port, one.tls_port) if port}
        for port, outside_port in ports.items():
            own.setdefault(port, []).extend(document.claims or ())
            if outside_port in (80, 443) and not document.has_own_address:
                standard.add(port)
    return own | dict.fromkeys(standard, shared)


def _trusted(port: Port, claims: Iterable[HostClaim]) -> dict[str, dict[str, bool]]:
    """Returns `trusted_namespaces` for Lua. It is empty if it would exclude nothing: new hosts then need no reload."""
    catch_all = {rule.namespace for one in port.values() for site in one.sites for rule in site.rules if rule.namespace}
    catch_all.update(*(one.namespaces for one in port.values()))
    trusted = trusted_namespaces(claims) if catch_all else {}
    if all(catch_all <= names or EVERY_NAMESPACE in names for names in trusted.values()):
        return {}
    return {host: dict.fromkeys(sorted(names), True) for host, names in sorted(trusted.items())}


def merged(documents: Iterable[routes.RoutesDocument]) -> dict[int, Port]:
    """Merges the listeners of all route documents into one per port and hostname."""
    found: dict[int, dict[str, list[routes.ProxyListener]]] = {}
    for one in (one for document in documents for one in document.listeners):
        found.setdefault(one.port, {}).setdefault(one.host, []).append(one)
        if one.tls_port:
            sites = tuple(replace(site, rules=tuple(map(_with_tls, site.rules))) for site in one.sites)
            also = replace(one, port=one.tls_port, tls="terminate", outside_port=443, sites=sites)
            found.setdefault(also.port, {}).setdefault(also.host, []).append(also)
    return {number: {host: _joined(some) for host, some in port.items()} for number, port in found.items()}


def _joined(listeners: Sequence[routes.ProxyListener]) -> routes.ProxyListener:
    """Merges listeners into the first, which sets the protocol.

    It gets all certificates, and one virtual host per host.
    """
    # Documents change one at a time, so two may briefly disagree. No site may lose its verification of clients by that.
    listeners = [one for one in listeners if one.clients in (None, listeners[0].clients)]
    parts: dict[tuple[str, bool], list[tuple[routes.RouteRule, ...]]] = {}
    for site in (site for one in listeners for site in one.sites):
        parts.setdefault((site.host, site.one_label), []).append(site.rules)
    sites = tuple(
        routes.VirtualHost(
            host, tuple(sorted(chain(*some), key=lambda rule: rule.rank)) if some[1:] else some[0], one_label
        )
        for (host, one_label), some in parts.items()
    )
    certificates = tuple(chain(*(one.certificates for one in listeners)))
    namespaces = tuple(chain(*(one.namespaces for one in listeners)))
    return replace(listeners[0], sites=sites, certificates=certificates, namespaces=namespaces)


def _with_tls(rule: routes.RouteRule) -> routes.RouteRule:
    """Returns a rule for the TLS port, without its redirect to HTTPS. It then often qualifies for the path map."""
    if rule.filters is None or rule.filters.redirect is None or not rule.filters.redirect.only_plain:
        return rule
    filters = replace(rule.filters, redirect=None)
    return replace(rule, filters=filters if filters != routes.RouteFilters() else None)


def _nearest(port: Port, host: str) -> routes.ProxyListener | None:
    """The listener for a name, as `routes.lua` finds it."""
    labels = host.split(".")
    names = host, *(f"*.{'.'.join(labels[number:])}" for number in range(1, len(labels))), ""
    return next((port[name] for name in names if name in port), None)


def is_shared(port: Port) -> bool:
    """Returns whether a TLS port has several listeners, so that a request's SNI and Host header may select different
    ones.
    """
    return len(port) > 1 and any(listener.tls for listener in port.values())


def _content(port: Port) -> object:
    """Returns a key that is equal for ports that can share a table."""
    if any(listener.protocol == "tcp" or listener.clients for listener in port.values()):
        return id(port)  # this table also says how TLS ends, and names frontends of its port
    return is_shared(port), frozenset((host, frozenset(one.sites), one.namespaces) for host, one in port.items())


def _site(rules: Sequence[routes.RouteRule], ways: dict[str, BackendSection]) -> dict[str, object]:
    """Indexes a host's rules by path for Lua. Each entry's `number` is its precedence."""
    kinds: dict[str, dict[str, list[object]]] = {"exact": {}, "prefix": {}}
    others: list[object] = []
    for number, rule in enumerate(rules):
        path = rule.path.rstrip("/") if rule.kind == "prefix" else rule.path
        entry = {**asdict(rule), "path": path, "number": number, "way": _add_backend_sections(rule, ways)}
        entry["protects"] = _protects(rule)
        (kinds[rule.kind].setdefault(path, []) if rule.kind in kinds else others).append(entry)
    longest = max((len(path.encode()) for path in kinds["prefix"]), default=0)
    return {**kinds, "others": others, "longest": longest}


def _protects(rule: routes.RouteRule) -> bool:
    """Returns whether a rule keeps some or all clients away from its paths."""
    admission = rule.filters.admission if rule.filters is not None else None
    if admission is not None and admission.restricts_clients:
        return True
    return all(share.backend in (routes.ABSENT, routes.INVALID_BACKEND) for share in rule.shares)


def _add_backend_sections(rule: routes.RouteRule, ways: dict[str, BackendSection]) -> str:
    """Adds the backend sections that a rule needs. Returns the name suffix that identifies its connection settings."""
    request, attempt = (round(seconds * 1000) for seconds in (rule.request_timeout, rule.backend_timeout))
    timeout = min(filter(None, (request, attempt)), default=0)
    errors = rule.filters.errors if rule.filters is not None else None
    # The proxy's own responses, such as 503, must also come from an inner section, so that error pages apply to them.
    limit = (request or MAX_MILLISECONDS) if errors is not None else request if rule.retry is not None else 0
    made = BackendSection(
        routes.INVALID_BACKEND, timeout, rule.retry, limit, round(rule.connect_timeout * 1000), text(rule.cookie)
    )
    name = "" if made == BackendSection(routes.INVALID_BACKEND) else f":{digest(repr(made))}"
    for share in (one for one in rule.shares if one.backend != routes.INVALID_BACKEND):
        section = backend_name(share.backend) + name
        ways[f"{section}{EACH}" if limit else section] = replace(made, backend=share.backend)
    for filters in filter(None, (rule.filters, *(share.filters for share in rule.shares))):
        others = [mirror.backend for mirror in filters.mirrors]
        others += [filters.errors.backend] if filters.errors is not None else []
        if filters.admission is not None and filters.admission.auth is not None:
            others.append(filters.admission.auth.backend)
        ways.update((backend_name(one), BackendSection(one)) for one in others)
    return name


def _shorten(host: str, rules: Sequence[routes.RouteRule], paths: dict[str, str]) -> bool:
    """Adds a host's rules to the path map if that routes exactly like the table. Returns whether it did."""
    found: dict[str, str] = {}
    for rule in rules:
        plain = replace(rule, path="", kind="prefix", shares=()) == routes.RouteRule()
        share = rule.shares[0] if len(rule.shares) == 1 else None
        if not plain or rule.kind == "regex" or share is None or share.filters or not share.weight:
            return False
        path = rule.path + END if rule.kind == "exact" else f"{rule.path.rstrip('/')}/"
        try:
            found.setdefault(text(host + path), backend_name(share.backend))
        except ValueError:
            return False
    if list(rules) != sorted(rules, key=lambda rule: rule.rank):
        return False
    paths |= found
    return True


def _expression(pattern: str, files: dict[str, str], folder: str) -> dict[str, str]:
    """Writes a map from the pattern to `yes` and from its opposite to `no`. White space would end a key."""
    escaped = _SPACES.sub(lambda one: one[2] or f"\\x{ord(one[1] or one[3]):02x}", pattern)
    name = f"{digest(pattern)}.map"
    files[name] = f"{EXPRESSION % escaped} yes\n{OPPOSITE % escaped} no\n"
    return {"text": EXPRESSION % escaped, "file": f"{folder}/{name}"}


def lua(value: object) -> str:
    """Serializes a value as a Lua literal, omitting empty fields."""
    match value:
        case bool():
            return str(value).lower()
        case int() | float():
            return repr(value)
        case str():
            return f'"{_UNUSUAL.sub(lambda one: b"%c%03d" % (92, one[0][0]), value.encode()).decode()}"'
        case routes.RouteBackend():
            return lua(backend_name(value))
        case routes.BasicAuthUsers():
            others = dict(line.split(":") for line in value.lines if routes.APR1 in line)
            costs = {line.partition(":")[0]: routes.hash_milliseconds(line) for line in value.lines}
            return lua({"list": digest(repr(value)), "apr1": others, "costs": costs, "namespace": value.namespace})
        case Struct():
            return lua(asdict(value))
        case Mapping():
            entries = (f"[{lua(key)}]={lua(one)}" for key, one in value.items() if one or type(one) is int)
            return f"{{{','.join(entries)}}}"
        case Iterable():
            return f"{{{','.join(map(lua, value))}}}"
    raise TypeError(f"{type(value).__name__} cannot be serialized to Lua")


def text(value: str) -> str:
    """Validates that a value is a single token in an HAProxy file, and returns it. Raises ValueError."""
    if not value.isprintable() or " " in value or len(value) > MAX_WORD:
        raise ValueError(f"{value[:80]!r} is not a valid token in an HAProxy configuration")
    return value


def backend_name(backend: routes.RouteBackend) -> str:
    """Returns the name of a backend's HAProxy section. It is unique, since no part contains a colon."""
    if backend == routes.INVALID_BACKEND:
        return "status-500"
    if backend.tls is not None and not _HOST.fullmatch(backend.tls.host):
        raise ValueError(f"{backend.tls.host[:80]!r} is not a valid hostname")
    tls = [digest(repr(backend.tls))] if backend.tls is not None else []
    return text(":".join((backend.namespace, backend.service, backend.port, backend.protocol, *tls)))


def digest(value: str) -> str:
    return hashlib.sha256(value.encode()).hexdigest()[:32]
