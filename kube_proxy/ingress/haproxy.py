"""Renders HAProxy's configuration from the published routes, without side effects.

Each listener port has a frontend, and each combination of Service and connection settings a backend section. A
frontend's rules are fixed: they look up the backend in the tables of `routing_tables.py`. So user input is never part
of a rule that selects a route. A backend section may have the rules of `native_filters.py`.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from string import Template

from contracts.routes import APR1, ClientCertValidation, ProxyListener, RouteBackend, RoutesDocument
from kube_proxy.entry import ADMIN_SOCKET, HTTP_PROXY_CONFIG, PORTS_IN_USE_FILE
from kube_proxy.ingress.routing_tables import (
    EXACT_PATH_SUFFIX,
    PATH_MAP_FILE,
    PER_ATTEMPT_SUFFIX,
    TABLE_FILE,
    BackendSection,
    RoutingTables,
    build_routing_tables,
    is_shared_tls_port,
    safe_token,
    short_sha256,
    tls_terminators,
)

CONFIG_FILE, LUA_FILE = HTTP_PROXY_CONFIG, "routes.lua"
DEFAULT_CERT_FILE, ERROR_503_FILE = "default.pem", "503.http"
TRUSTED_PROXIES_FILE, DENIED_CLIENTS_FILE = "trusted-proxies.list", "denied-clients.list"
#: How long a client may stall while it sends a request or reads a response.
CLIENT_TIMEOUT_SECONDS = 600
#: The workers' empty chroot directory.
CHROOT_DIR = "root"
MIN_SLOTS = 4
MAX_THREADS = 4
#: An old worker keeps serving open connections, such as WebSockets, for this many reloads. Otherwise each reload could
#: leave a worker behind for as long as a client stays connected.
MAX_RELOADS = 20
#: The connection limit per port. With two busy ports, capacity remains for HAProxy's connections to itself.
MAX_CLIENTS = 6000
#: This many unused backend sections are kept for the last requests of old workers.
MAX_UNUSED_BACKENDS = 100

#: TLS 1.2 suites without CBC. Backends may also use suites without forward secrecy, as old devices do.
CIPHERS = "ECDHE+AESGCM:ECDHE+CHACHA20"
BACKEND_CIPHERS = f"{CIPHERS}:DHE+AESGCM:RSA+AESGCM"
#: The status codes on which HAProxy can retry.
RETRYABLE_CODES = {401, 403, 404, 408, 425, 500, 501, 502, 503, 504}
#: Few backends support WebSockets over HTTP/2, which browsers use towards the proxy.
_ALPN_OPTIONS = " alpn h2,http/1.1 ws h1"
_SERVER_OPTIONS = {"h2c": " proto h2", "https": " ssl verify none" + _ALPN_OPTIONS}

#: The characters that are safe in a Runtime API command. A `;` in a path would start another command.
_SAFE_COMMAND = re.compile(r"[\w ./:*~-]+", re.ASCII)

#: The server slots of a backend: `ADDRESS:PORT`, or "" for an empty slot.
Slots = tuple[str, ...]
#: Returns the endpoints of a backend as `ADDRESS:PORT`.
EndpointsGetter = Callable[[RouteBackend], Sequence[str]]

_RESPONSE_503 = (
    "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nContent-Length: 14\r\n\r\n503: no answer"
)
#: The templates in `haproxy.txt`, each of which follows a line `[NAME]`.
_TEMPLATES = {
    name: Template(part)
    for name, part in re.findall(
        r"^\[(\w+)\].*\n((?:(?!\[).*\n)*)", Path(__file__).with_suffix(".txt").read_text(), re.MULTILINE
    )
}


@dataclass(frozen=True, slots=True)
class HaproxySetup:
    """Host-specific HAProxy settings. Workers run as `user` and `group`; "" keeps the identity HAProxy was started
    with.
    """

    directory: str
    #: The host's CPU count.
    cores: int = 1
    user: str = ""
    group: str = ""
    #: Ports that other processes use; their listeners are skipped.
    ports_in_use: frozenset[int] = frozenset()
    #: The cluster's IP versions. In any other, no rules would guard the ports.
    ip_versions: tuple[int, ...] = (4,)
    #: The CIDRs whose forwarding headers are accepted.
    trusted_proxies: tuple[str, ...] = ()
    #: The CIDRs of clients that no route serves.
    denied_clients: tuple[str, ...] = ()
    #: The Strict-Transport-Security header of HTTPS responses, if any.
    hsts: str = ""

    def public_bind(self, port: int) -> str:
        """Returns the `bind` argument of a port. `rules/listener_guard.py` recognizes the socket by `transparent`."""
        addresses = ",".join(f"{'::' if version == 6 else ''}:{port}" for version in sorted(self.ip_versions))
        return f"{addresses} v6only transparent" if 6 in self.ip_versions else f"{addresses} transparent"

    def internal_bind(self, name: str) -> str:
        """Returns the `bind` argument of a Unix socket over which HAProxy connects to itself."""
        return f"unix@{self.directory}/{CHROOT_DIR}/{name}.sock mode 600{f' user {self.user}' if self.user else ''}"

    def internal_address(self, name: str) -> str:
        """Returns the address of an internal Unix socket as seen from the workers' chroot."""
        return f"unix@{'' if self.user else f'{self.directory}/{CHROOT_DIR}'}/{name}.sock"


@dataclass(frozen=True, slots=True)
class HaproxyConfig:
    """A complete HAProxy configuration.

    `files` maps file names to contents; changing them needs a reload. Servers can change at runtime.
    """

    files: Mapping[str, str] = field(default_factory=dict)
    #: Keyed by backend section name, like `backends`.
    servers: Mapping[str, Slots] = field(default_factory=dict)
    backends: Mapping[str, BackendSection] = field(default_factory=dict)
    setup: HaproxySetup = HaproxySetup("")

    def render(self) -> str:
        """Returns the text of haproxy.cfg with the current servers."""
        sections = (
            _render_backend(name, slots, self.backends[name], self.setup) for name, slots in self.servers.items()
        )
        return self.files[CONFIG_FILE] + "".join(sections)

    def with_endpoints(
        self, names: Iterable[str], get_endpoints: EndpointsGetter, can_grow: bool = True
    ) -> "HaproxyConfig":
        """Returns a copy in which the named backends have their current endpoints; see `assign_slots`."""
        existing = [name for name in names if name in self.servers]
        changed = {
            name: assign_slots(self.servers[name], _targets(self.backends[name], get_endpoints), can_grow)
            for name in existing
        }
        return replace(self, servers={**self.servers, **changed})


def _targets(section: BackendSection, get_endpoints: EndpointsGetter) -> Sequence[str]:
    targets = get_endpoints(section.backend)
    return get_endpoints(section.fallback) if section.fallback and not targets else targets


def build_config(
    documents: Iterable[RoutesDocument],
    get_endpoints: EndpointsGetter,
    setup: HaproxySetup,
    before: HaproxyConfig = HaproxyConfig(),
) -> HaproxyConfig:
    """Renders the HAProxy configuration for route documents. Endpoints keep the server slots they have in `before`."""
    routing = build_routing_tables(documents, setup.directory)
    contents = {
        **routing.files,
        LUA_FILE: "".join(Path(__file__).with_name(name).read_text() for name in (LUA_FILE, "filters.lua")),
        ERROR_503_FILE: _RESPONSE_503,
    }
    if setup.ports_in_use:
        contents[PORTS_IN_USE_FILE] = " ".join(map(str, sorted(setup.ports_in_use)))
    if setup.denied_clients:
        contents[DENIED_CLIENTS_FILE] = "".join(f"{cidr}\n" for cidr in setup.denied_clients)
    frontends = [
        _render_frontends(port, routing, contents, setup) for port in sorted(routing.ports.keys() - setup.ports_in_use)
    ]
    userlists = []
    for auth_users in routing.users:
        user_lines = [safe_token(line).replace(":", " password ") for line in auth_users.lines if APR1 not in line]
        userlists.append("\n    user ".join((f"\nuserlist {short_sha256(repr(auth_users))}", *user_lines)))
    internal = _render_template("inside", bind=setup.internal_bind("inside"), address=setup.internal_address("inside"))
    contents[CONFIG_FILE] = "".join((_render_global(setup), *sorted(userlists), "\n", *frontends, internal))
    sections = (
        dict([item for item in before.backends.items() if item[0] not in routing.backends][-MAX_UNUSED_BACKENDS:])
        | routing.backends
    )
    for tls in filter(None, {section.backend.tls for section in sections.values()}):
        contents |= {f"{short_sha256(pem)}.pem": pem for pem in (tls.authorities, tls.client) if pem}
    servers = {
        name: assign_slots(before.servers.get(name, ()), _targets(section, get_endpoints))
        for name, section in sections.items()
    }
    return HaproxyConfig(contents, servers, sections, setup)


def validate_document(document: RoutesDocument) -> None:
    """Validates that a route document can be rendered for HAProxy. Raises ValueError."""
    build_config([document], lambda backend: (), HaproxySetup("/"))


def _render_template(template: str, /, **values: object) -> str:
    return _TEMPLATES[template].substitute(values)


def _render_denial(template: str, setup: HaproxySetup) -> str:
    return _render_template(template, file=f"{setup.directory}/{DENIED_CLIENTS_FILE}") if setup.denied_clients else ""


def _render_global(setup: HaproxySetup) -> str:
    identity = (
        f"    user {setup.user}\n    group {setup.group}\n    chroot {setup.directory}/{CHROOT_DIR}\n"
        if setup.user
        else ""
    )
    values = {
        "socket": ADMIN_SOCKET,
        "table": TABLE_FILE,
        "code": LUA_FILE,
        "no_answer": ERROR_503_FILE,
        "folder": setup.directory,
    }
    values |= {
        "inside": setup.internal_address("inside"),
        "client_timeout": str(CLIENT_TIMEOUT_SECONDS),
        "clients": str(MAX_CLIENTS),
        "all_clients": str(3 * MAX_CLIENTS),
    }
    values |= {"ciphers": CIPHERS, "backend_ciphers": BACKEND_CIPHERS}
    threads = min(MAX_THREADS, setup.cores)
    # The kernel often runs all threads on one core of a small host. On a large one, it may know an idle core.
    values["pins"] = f"    cpu-map auto:1/1-{threads} 0-{threads - 1}\n" if 1 < threads == setup.cores else ""
    return _render_template("head", identity=identity, threads=threads, reloads=MAX_RELOADS, **values)


def _render_frontends(port: int, routing: RoutingTables, contents: dict[str, str], setup: HaproxySetup) -> str:
    """Returns the frontends of a port. If its listeners differ in protocol or in how they verify clients, the first one
    reads the SNI and passes the connection to the TLS terminator of that listener.
    """
    checks = tls_terminators(routing.ports[port])
    listeners = list(routing.ports[port].values())
    has_tls = bool(listeners[0].tls)
    protocols = {listener.protocol for listener in listeners}
    name = f"port-{port}"
    table = routing.table_ports[port]
    if protocols == {"http"} and len(checks) == 1:
        return _render_http_frontend(
            name, setup.public_bind(port), port, listeners[0].clients, routing, contents, setup
        )
    reject = _render_denial("reject", setup)
    if not has_tls:
        return _render_template(
            "tcp", name=name, bind=setup.public_bind(port), first=reject, table=table, is_encrypted="no"
        )
    sections = [
        _render_template(
            "tcp",
            name=name,
            bind=setup.public_bind(port),
            first=reject + _render_template("hello"),
            table=table,
            is_encrypted="yes",
        )
    ]
    terminators = {terminator: check for check, terminator in checks.items()}
    streams = [listener for listener in listeners if (listener.protocol, listener.tls) == ("tcp", "terminate")]
    for terminator in (*terminators, "tcp") if streams else terminators:
        internal_name = f"{terminator}-{port}"
        sections.append(_render_template("behind", name=internal_name, address=setup.internal_address(internal_name)))
        bind = f"{setup.internal_bind(internal_name)} accept-proxy"
        if terminator in terminators:
            sections.append(
                _render_http_frontend(
                    f"{name}-{terminator}", bind, port, terminators[terminator], routing, contents, setup
                )
            )
        else:
            bind += _tls_bind_options(streams, internal_name, contents, setup.directory)
            sections.append(
                _render_template("tcp", name=f"{name}-tcp", bind=bind, first="", table=table, is_encrypted="no")
            )
    return "".join(sections)


def _render_http_frontend(
    name: str,
    bind: str,
    port: int,
    check: ClientCertValidation | None,
    routing: RoutingTables,
    contents: dict[str, str],
    setup: HaproxySetup,
) -> str:
    """Returns the frontend for the HTTP listeners of a port that verify clients by `check`."""
    listeners = [
        listener
        for listener in routing.ports[port].values()
        if listener.protocol == "http" and listener.clients == check
    ]
    values = {
        "table": routing.table_ports[port],
        "again": routing.table_ports[port],
        "unless": "",
        "scheme": "http",
        "end": EXACT_PATH_SUFFIX,
    }
    terminator = values["terminator"] = tls_terminators(routing.ports[port])[check]
    if is_shared_tls_port(
        routing.ports[port]
    ):  # a Host header that differs from the SNI may be misdirected; Lua checks that
        values |= {"again": "none", "unless": " || !{ req.hdr(host),strcmp(sess.sni) eq 0 }"}
    if listeners[0].tls:
        bind += f"{_tls_bind_options(listeners, f'{terminator}-{port}', contents, setup.directory)} alpn h2,http/1.1"
        values["scheme"] = "https"
    outside_port = listeners[0].outside_port
    file = f"{setup.directory}/{PATH_MAP_FILE}"
    values["challenges"] = (
        _render_template("challenges", port=port, map=file) if port in routing.challenge_ports else ""
    )
    values |= {"read_forwarded": "", "write_forwarded": "", "deny": _render_denial("deny", setup)}
    values["hsts"] = _render_template("hsts", value=setup.hsts) if setup.hsts else ""
    if setup.trusted_proxies:
        contents[TRUSTED_PROXIES_FILE] = "".join(f"{cidr}\n" for cidr in setup.trusted_proxies)
        values["read_forwarded"] = _render_template("read_forwarded", file=f"{setup.directory}/{TRUSTED_PROXIES_FILE}")
        values["write_forwarded"] = _render_template("write_forwarded")
    return _render_template("http", name=name, bind=bind, outside_port=outside_port, map=file, **values)


def _tls_bind_options(listeners: Sequence[ProxyListener], name: str, contents: dict[str, str], directory: str) -> str:
    """Returns the TLS `bind` options of a port, and adds its certificates and crt-list to `contents`.

    The crt-list has one host per line, since line length is limited. Its first line is for hosts without a certificate.
    All `listeners` verify clients in the same way.
    """
    lines: list[str] = []
    rest = [f"{directory}/{DEFAULT_CERT_FILE}"]
    certificates = (certificate for listener in listeners for certificate in listener.certificates)
    manual_hosts = {host for certificate in certificates if not certificate.is_automatic for host in certificate.hosts}
    for listener in listeners:
        for certificate in listener.certificates:
            if certificate.is_automatic and manual_hosts.issuperset(certificate.hosts):
                continue
            file = f"{short_sha256(certificate.pem)}.pem"
            contents[file] = certificate.pem
            cert_path = f"{directory}/{file}"
            if not certificate.hosts:
                (rest if listener.host else lines).append(cert_path)
            rest += [f"{cert_path} {safe_token(host)}" for host in certificate.hosts or filter(None, (listener.host,))]
    contents[f"{name}.list"] = "\n".join(dict.fromkeys((*lines, *rest))) + "\n"
    options = f" ssl crt-list {directory}/{name}.list"
    if (check := listeners[0].clients) is not None:
        file = f"{short_sha256(check.authorities)}.pem"
        contents[file] = check.authorities
        mode = "required" if check.required else "optional ca-ignore-err all crt-ignore-err all"
        options += f" ca-file {directory}/{file} verify {mode}"
    return options


def _render_backend(name: str, slots: Slots, section: BackendSection, setup: HaproxySetup) -> str:
    is_tcp = section.backend.protocol == "tcp"
    lines: list[str] = []
    if section.limit:
        outer_name = name.removesuffix(PER_ATTEMPT_SUFFIX)
        lines += [f"\nbackend {outer_name} from all", "    retries 0", f"    timeout server {section.limit}"]
        lines += [
            "    option http-server-close",  # `inside` trusts every request, so none may follow this one
            f"    http-request set-header x-forwarded-inside {name}",
            f"    server s0 {setup.internal_address('inside')}",
        ]
    lines.append(f"\nbackend {name} from {'services' if section.retry is None and not is_tcp else 'all'}")
    lines += [f"    {rule}" for rule in section.rules]
    if is_tcp:
        lines += ["    mode tcp", "    no option abortonclose"]
    if section.timeout:
        lines.append(f"    timeout server {section.timeout}")
    if section.connect:
        lines.append(f"    timeout connect {section.connect}")
    if section.cookie:  # each endpoint has a value of its own, made from its address
        # Another application of the same host may have a cookie of this name, and HAProxy sets no path.
        # The name must stay the same when skiff is upgraded, so later fields are left out.
        identity = repr(section.backend).replace(", external_name=''", "")
        cookie = f"{section.cookie}-{short_sha256(identity)[:8]}"
        lines += [f"    cookie {cookie} insert indirect nocache httponly dynamic", "    dynamic-cookie-key skiff"]
    if section.retry is not None:
        codes = " ".join(str(code) for code in section.retry.codes if code in RETRYABLE_CODES)
        lines.append(f"    retries {section.retry.attempts}")
        lines.append(f"    retry-on conn-failure empty-response response-timeout {codes}")
    options = _SERVER_OPTIONS.get(section.backend.protocol, "")
    if external_name := section.backend.external_name.rstrip("."):
        lines += _render_template("external").splitlines()
        if section.backend.protocol == "https" and not external_name.replace(".", "").isdecimal():
            options += f" sni str({external_name})"
    if (tls := section.backend.tls) is not None:
        ca_file = f"{setup.directory}/{short_sha256(tls.authorities)}.pem" if tls.authorities else "@system-ca"
        options = f" ssl verify required ca-file {ca_file} sni str({tls.host})"
        options += f" crt {setup.directory}/{short_sha256(tls.client)}.pem" if tls.client else ""
        options += "" if is_tcp else _ALPN_OPTIONS
    for index, target in enumerate(slots):
        lines.append(f"    server s{index} {target or '192.0.2.1:1 disabled'}{options}")
    if tls is not None and tls.names:
        lines.append(
            f"    server s-tls "
            f"{setup.internal_address(section.socket)}{_SERVER_OPTIONS['h2c'] * (section.backend.protocol == 'h2c')}"
        )
    return "\n".join(lines) + "\n"


def assign_slots(before: Slots, targets: Sequence[str], can_grow: bool = True) -> Slots:
    """Assigns endpoints to the server slots of an HAProxy backend.

    Existing endpoints keep their slots, since a move would close their connections. A new endpoint never directly
    replaces another: HAProxy would keep routing clients with requests in flight to the old address. It takes the slot
    that has been empty longest, judging by order. The slot count never shrinks: a rollout briefly has more endpoints,
    and each resize needs a reload.

    During a reload the current worker cannot get more slots (not `can_grow`); new endpoints then reuse slots if too
    few are empty.
    """
    assigned = set(before)
    desired = set(targets)
    new = [target for target in targets if target not in assigned]
    if not can_grow and len(new) > before.count(""):
        before = tuple(target if target in desired else "" for target in before)
    size = max(MIN_SLOTS, len(before))
    while can_grow and size < len(new) + len(before) - before.count(""):
        size *= 2
    slots = [*before, *[""] * (size - len(before))]
    last = max((index for index, target in enumerate(slots) if target), default=-1)
    empty = (index % size for index in range(last + 1, last + 1 + size) if not slots[index % size])
    new_slots = dict(zip(empty, new, strict=False))
    return tuple(new_slots.get(index, target if target in desired else "") for index, target in enumerate(slots))


def runtime_commands(
    before: HaproxyConfig, after: HaproxyConfig, names: Iterable[str] | None = None, in_sync: bool = True
) -> list[str] | None:
    """Returns the Runtime API commands that take HAProxy from `before` to `after`, or None if a reload is needed.

    `names` are the backends that may have changed, if known. Unless `in_sync`, their servers may differ from `before`,
    so all are set.
    """
    map_updates = [] if before.files is after.files else _map_commands(before, after)
    if map_updates is None:
        return None
    names = after.servers if names is None else [name for name in names if name in after.servers]
    pairs = [(name, before.servers[name], after.servers[name]) for name in names]
    if any(len(old) != len(new) for _, old, new in pairs):
        return None
    pairs = pairs if in_sync else [(name, ("?",) * len(old), new) for name, old, new in pairs]
    return [line for name, old, new in pairs if old != new for line in _server_commands(name, old, new)] + map_updates


def _map_commands(before: HaproxyConfig, after: HaproxyConfig) -> list[str] | None:
    """Returns the commands that update the path map, or None if anything else has changed too."""
    changed = {name for name in {*before.files, *after.files} if before.files.get(name) != after.files.get(name)}
    if not changed <= {PATH_MAP_FILE} or not after.backends.items() <= before.backends.items():
        return None
    old, new = (
        dict(line.split(" ") for line in config.files[PATH_MAP_FILE].splitlines()) for config in (before, after)
    )
    file = f"map {after.setup.directory}/{PATH_MAP_FILE}"
    updates = [f"{'set' if key in old else 'add'} {file} {key} {to}" for key, to in new.items() if old.get(key) != to]
    updates += [f"del {file} {key}" for key in old.keys() - new.keys()]
    return updates if all(_SAFE_COMMAND.fullmatch(line) for line in updates) else None


def _server_commands(name: str, before: Slots, after: Slots) -> Iterator[str]:
    """Yields the commands that update a backend's servers.

    Requests arrive between commands, so old endpoints are removed first only if another endpoint remains.
    """
    pairs = list(zip(before, after, strict=True))
    has_unchanged = any(old and old == new for old, new in pairs)
    for index, (old, new) in sorted(enumerate(pairs), key=lambda entry: bool(entry[1][1]) == has_unchanged):
        if old != new:
            server = f"{name}/s{index}"
            if new:
                address, _, port = new.rpartition(":")
                yield f"set server {server} addr {address} port {port}"
            yield f"set server {server} state {'ready' if new else 'maint'}"
