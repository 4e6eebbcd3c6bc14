"""Renders HAProxy's configuration from the published routes, without side effects.

Each listener port has a frontend, and each combination of Service and connection settings a backend section. A
frontend's rules are fixed: they look up the backend in the tables of `tables.py`. So user input is never part of a
rule.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from string import Template

from kube_proxy.entry import SOCKET
from kube_proxy.http.tables import (
    EACH,
    END,
    PATHS,
    TABLE,
    BackendSection,
    RoutingTables,
    client_checks,
    digest,
    is_shared,
    tables,
    text,
)
from kubeclient.contracts.routes import APR1, ClientCertValidation, ProxyListener, RouteBackend, RoutesDocument

CONFIG, CODE = "haproxy.cfg", "routes.lua"
DEFAULT, NO_ANSWER = "default.pem", "503.http"
#: The workers' empty chroot directory.
ROOT = "root"
MIN_SLOTS = 4
MAX_THREADS = 4
#: An old worker keeps serving open connections, such as WebSockets, for this many reloads. Otherwise each reload could
#: leave a worker behind for as long as a client stays connected.
MAX_RELOADS = 20
#: The connection limit per port. With two busy ports, capacity remains for HAProxy's connections to itself.
MAX_CLIENTS = 6000
#: This many unused backend sections are kept for the last requests of old workers.
MAX_UNUSED = 100

#: TLS 1.2 suites without CBC. Backends may also use suites without forward secrecy, as old devices do.
CIPHERS = "ECDHE+AESGCM:ECDHE+CHACHA20"
BACKEND_CIPHERS = f"{CIPHERS}:DHE+AESGCM:RSA+AESGCM"
#: The status codes on which HAProxy can retry.
RETRIED = {401, 403, 404, 408, 425, 500, 501, 502, 503, 504}
#: Few backends support WebSockets over HTTP/2, which browsers use towards the proxy.
_EITHER = " alpn h2,http/1.1 ws h1"
_OPTIONS = {"h2c": " proto h2", "https": " ssl verify none" + _EITHER}

#: The characters that are safe in a Runtime API command. A `;` in a path would start another command.
_SAFE_COMMAND = re.compile(r"[\w ./:*~-]+", re.ASCII)

#: The server slots of a backend: `ADDRESS:PORT`, or "" for an empty slot.
Slots = tuple[str, ...]
#: Returns the endpoints of a backend as `ADDRESS:PORT`.
Targets = Callable[[RouteBackend], Sequence[str]]

_UNAVAILABLE = (
    "HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\nContent-Length: 14\r\n\r\n503: no answer"
)
#: The templates in `haproxy.txt`, each of which follows a line `[NAME]`.
_PARTS = {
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

    folder: str
    #: The host's CPU count.
    cores: int = 1
    user: str = ""
    group: str = ""
    #: Ports that other processes use; their listeners are skipped.
    taken: frozenset[int] = frozenset()
    #: Whether clients come by IPv6, too.
    v6: bool = False

    def outside(self, port: int) -> str:
        return f":{port},:::{port} v6only" if self.v6 else f":{port}"

    def bind(self, name: str) -> str:
        """Returns the `bind` argument of a Unix socket over which HAProxy connects to itself."""
        return f"unix@{self.folder}/{ROOT}/{name}.sock mode 600{f' user {self.user}' if self.user else ''}"

    def address(self, name: str) -> str:
        """Returns the address of an internal Unix socket as seen from the workers' chroot."""
        return f"unix@{'' if self.user else f'{self.folder}/{ROOT}'}/{name}.sock"


@dataclass(frozen=True, slots=True)
class HaproxyConfig:
    """A complete HAProxy configuration.

    `files` maps file names to contents; changing them needs a reload. Servers can change at runtime.
    """

    texts: Mapping[str, str] = field(default_factory=dict)
    #: Keyed by backend section name, like `backends`.
    servers: Mapping[str, Slots] = field(default_factory=dict)
    ways: Mapping[str, BackendSection] = field(default_factory=dict)
    place: HaproxySetup = HaproxySetup("")

    def config(self) -> str:
        """Returns the text of haproxy.cfg with the current servers."""
        sections = (_section(name, slots, self.ways[name], self.place) for name, slots in self.servers.items())
        return self.texts[CONFIG] + "".join(sections)

    def moved(self, names: Iterable[str], targets: Targets, grows: bool = True) -> "HaproxyConfig":
        """Returns a copy in which the named backends have their current endpoints; see `assign_slots`."""
        known = [name for name in names if name in self.servers]
        changed = {name: assign_slots(self.servers[name], targets(self.ways[name].backend), grows) for name in known}
        return replace(self, servers={**self.servers, **changed})


def files(
    documents: Iterable[RoutesDocument], targets: Targets, place: HaproxySetup, before: HaproxyConfig = HaproxyConfig()
) -> HaproxyConfig:
    """Renders the HAProxy configuration for route documents. Endpoints keep the server slots they have in `before`."""
    routing = tables(documents, place.folder)
    texts = {**routing.files, CODE: Path(__file__).with_name(CODE).read_text(), NO_ANSWER: _UNAVAILABLE}
    frontends = [_frontends(port, routing, texts, place) for port in sorted(routing.ports.keys() - place.taken)]
    users = []
    for one in routing.users:
        known = [text(line).replace(":", " password ") for line in one.lines if APR1 not in line]
        users.append("\n    user ".join((f"\nuserlist {digest(repr(one))}", *known)))
    fixed = _part("inside", bind=place.bind("inside"), address=place.address("inside"))
    texts[CONFIG] = "".join((_head(place), *sorted(users), "\n", *frontends, fixed))
    ways = dict([one for one in before.ways.items() if one[0] not in routing.ways][-MAX_UNUSED:]) | routing.ways
    for tls in filter(None, {way.backend.tls for way in ways.values()}):
        texts |= {f"{digest(pem)}.pem": pem for pem in (tls.authorities, tls.client) if pem}
    servers = {name: assign_slots(before.servers.get(name, ()), targets(way.backend)) for name, way in ways.items()}
    return HaproxyConfig(texts, servers, ways, place)


def check(document: RoutesDocument) -> None:
    """Validates that a route document can be rendered for HAProxy. Raises ValueError."""
    files([document], lambda backend: (), HaproxySetup("/"))


def _part(part: str, /, **values: object) -> str:
    return _PARTS[part].substitute(values)


def _head(place: HaproxySetup) -> str:
    who = f"    user {place.user}\n    group {place.group}\n    chroot {place.folder}/{ROOT}\n" if place.user else ""
    names = {"socket": SOCKET, "table": TABLE, "code": CODE, "no_answer": NO_ANSWER, "folder": place.folder}
    names |= {"inside": place.address("inside"), "clients": str(MAX_CLIENTS), "all_clients": str(3 * MAX_CLIENTS)}
    names |= {"ciphers": CIPHERS, "backend_ciphers": BACKEND_CIPHERS}
    threads = min(MAX_THREADS, place.cores)
    # The kernel often runs all threads on one core of a small host. On a large one, it may know an idle core.
    names["pins"] = f"    cpu-map auto:1/1-{threads} 0-{threads - 1}\n" if 1 < threads == place.cores else ""
    return _part("head", identity=who, threads=threads, reloads=MAX_RELOADS, **names)


def _frontends(port: int, made: RoutingTables, texts: dict[str, str], place: HaproxySetup) -> str:
    """Returns the frontends of a port. If its listeners differ in protocol or in how they verify clients, the first one
    reads the SNI and passes the connection to the TLS terminator of that listener.
    """
    checks = client_checks(made.ports[port])
    listeners = list(made.ports[port].values())
    has_tls, protocols = bool(listeners[0].tls), {one.protocol for one in listeners}
    name, table = f"port-{port}", made.twins[port]
    if protocols == {"http"} and len(checks) == 1:
        return _http(name, place.outside(port), port, listeners[0].clients, made, texts, place)
    if not has_tls:
        return _part("tcp", name=name, bind=place.outside(port), first="", table=table, is_encrypted="no")
    found = [_part("tcp", name=name, bind=place.outside(port), first=_part("hello"), table=table, is_encrypted="yes")]
    terminators = {terminator: check for check, terminator in checks.items()}
    streams = [one for one in listeners if (one.protocol, one.tls) == ("tcp", "terminate")]
    for terminator in (*terminators, "tcp") if streams else terminators:
        behind = f"{terminator}-{port}"
        found.append(_part("behind", name=behind, address=place.address(behind)))
        bind = f"{place.bind(behind)} accept-proxy"
        if terminator in terminators:
            found.append(_http(f"{name}-{terminator}", bind, port, terminators[terminator], made, texts, place))
        else:
            bind += _tls(streams, behind, texts, place.folder)
            found.append(_part("tcp", name=f"{name}-tcp", bind=bind, first="", table=table, is_encrypted="no"))
    return "".join(found)


def _http(
    name: str,
    bind: str,
    port: int,
    check: ClientCertValidation | None,
    made: RoutingTables,
    texts: dict[str, str],
    place: HaproxySetup,
) -> str:
    """Returns the frontend for the HTTP listeners of a port that verify clients by `check`."""
    listeners = [one for one in made.ports[port].values() if one.protocol == "http" and one.clients == check]
    values = {"table": made.twins[port], "again": made.twins[port], "unless": "", "scheme": "http", "end": END}
    terminator = values["terminator"] = client_checks(made.ports[port])[check]
    if is_shared(made.ports[port]):  # a Host header that differs from the SNI may be misdirected; Lua checks that
        values |= {"again": "none", "unless": " || !{ req.hdr(host),strcmp(sess.sni) eq 0 }"}
    if listeners[0].tls:
        bind += f"{_tls(listeners, f'{terminator}-{port}', texts, place.folder)} alpn h2,http/1.1"
        values["scheme"] = "https"
    outside_port, file = listeners[0].outside_port, f"{place.folder}/{PATHS}"
    return _part("http", name=name, bind=bind, outside_port=outside_port, map=file, **values)


def _tls(listeners: Sequence[ProxyListener], name: str, texts: dict[str, str], folder: str) -> str:
    """Returns the TLS `bind` options of a port, and adds its certificates and crt-list to `contents`.

    The crt-list has one host per line, since line length is limited. Its first line is for hosts without a certificate.
    All `listeners` verify clients in the same way.
    """
    lines: list[str] = []
    rest = [f"{folder}/{DEFAULT}"]
    for listener in listeners:
        for certificate in listener.certificates:
            file = f"{digest(certificate.pem)}.pem"
            texts[file] = certificate.pem
            start = f"{folder}/{file}"
            if not certificate.hosts:
                (rest if listener.host else lines).append(start)
            rest += [f"{start} {text(host)}" for host in certificate.hosts or filter(None, (listener.host,))]
    texts[f"{name}.list"] = "\n".join(dict.fromkeys((*lines, *rest))) + "\n"
    options = f" ssl crt-list {folder}/{name}.list"
    if (check := listeners[0].clients) is not None:
        file = f"{digest(check.authorities)}.pem"
        texts[file] = check.authorities
        mode = "required" if check.required else "optional ca-ignore-err all crt-ignore-err all"
        options += f" ca-file {folder}/{file} verify {mode}"
    return options


def _section(name: str, slots: Slots, way: BackendSection, place: HaproxySetup) -> str:
    is_tcp = way.backend.protocol == "tcp"
    lines: list[str] = []
    if way.limit:
        whole = name.removesuffix(EACH)
        lines += [f"\nbackend {whole} from all", "    retries 0", f"    timeout server {way.limit}"]
        lines += [f"    http-request set-header x-forwarded-inside {name}", f"    server s0 {place.address('inside')}"]
    lines.append(f"\nbackend {name} from {'services' if way.retry is None and not is_tcp else 'all'}")
    if is_tcp:
        lines.append("    mode tcp")
    if way.timeout:
        lines.append(f"    timeout server {way.timeout}")
    if way.connect:
        lines.append(f"    timeout connect {way.connect}")
    if way.cookie:  # each endpoint has a value of its own, made from its address
        # Another application of the same host may have a cookie of this name, and HAProxy sets no path.
        cookie = f"{way.cookie}-{digest(repr(way.backend))[:8]}"
        lines += [f"    cookie {cookie} insert indirect nocache httponly dynamic", "    dynamic-cookie-key skiff"]
    if way.retry is not None:
        codes = " ".join(str(code) for code in way.retry.codes if code in RETRIED)
        lines.append(f"    retries {way.retry.attempts}")
        lines.append(f"    retry-on conn-failure empty-response response-timeout {codes}")
    options = _OPTIONS.get(way.backend.protocol, "")
    if (tls := way.backend.tls) is not None:
        authorities = f"{place.folder}/{digest(tls.authorities)}.pem" if tls.authorities else "@system-ca"
        options = f" ssl verify required ca-file {authorities} sni str({tls.host})"
        options += f" crt {place.folder}/{digest(tls.client)}.pem" if tls.client else ""
        options += "" if is_tcp else _EITHER
    for number, target in enumerate(slots):
        lines.append(f"    server s{number} {target or '192.0.2.1:1 disabled'}{options}")
    if tls is not None and tls.names:
        lines.append(f"    server s-tls {place.address(way.socket)}{_OPTIONS['h2c'] * (way.backend.protocol == 'h2c')}")
    return "\n".join(lines) + "\n"


def assign_slots(before: Slots, targets: Sequence[str], grows: bool = True) -> Slots:
    """Assigns endpoints to the server slots of an HAProxy backend.

    Existing endpoints keep their slots, since a move would close their connections. A new endpoint never directly
    replaces another: HAProxy would keep routing clients with requests in flight to the old address. It takes the slot
    that has been empty longest, judging by order. The slot count never shrinks: a rollout briefly has more endpoints,
    and each resize needs a reload.

    During a reload the current worker cannot get more slots (not `can_grow`); new endpoints then reuse slots if too
    few are empty.
    """
    placed, wanted = set(before), set(targets)
    new = [target for target in targets if target not in placed]
    if not grows and len(new) > before.count(""):
        before = tuple(target if target in wanted else "" for target in before)
    size = max(MIN_SLOTS, len(before))
    while grows and size < len(new) + len(before) - before.count(""):
        size *= 2
    slots = [*before, *[""] * (size - len(before))]
    last = max((number for number, target in enumerate(slots) if target), default=-1)
    empty = (number % size for number in range(last + 1, last + 1 + size) if not slots[number % size])
    places = dict(zip(empty, new, strict=False))
    return tuple(places.get(number, target if target in wanted else "") for number, target in enumerate(slots))


def commands(
    before: HaproxyConfig, after: HaproxyConfig, names: Iterable[str] | None = None, sure: bool = True
) -> list[str] | None:
    """Returns the Runtime API commands that take HAProxy from `before` to `after`, or None if a reload is needed.

    `names` are the backends that may have changed, if known. Unless `in_sync`, their servers may differ from `before`,
    so all are set.
    """
    maps = [] if before.texts is after.texts else _routes(before, after)
    if maps is None:
        return None
    names = after.servers if names is None else [name for name in names if name in after.servers]
    pairs = [(name, before.servers[name], after.servers[name]) for name in names]
    if any(len(old) != len(new) for _, old, new in pairs):
        return None
    pairs = pairs if sure else [(name, ("?",) * len(old), new) for name, old, new in pairs]
    return [line for name, old, new in pairs if old != new for line in _changes(name, old, new)] + maps


def _routes(before: HaproxyConfig, after: HaproxyConfig) -> list[str] | None:
    """Returns the commands that update the path map, or None if anything else has changed too."""
    changed = {name for name in {*before.texts, *after.texts} if before.texts.get(name) != after.texts.get(name)}
    if not changed <= {PATHS} or not after.ways.items() <= before.ways.items():
        return None
    old, new = (dict(line.split(" ") for line in one.texts[PATHS].splitlines()) for one in (before, after))
    file = f"map {after.place.folder}/{PATHS}"
    updates = [f"{'set' if key in old else 'add'} {file} {key} {to}" for key, to in new.items() if old.get(key) != to]
    updates += [f"del {file} {key}" for key in old.keys() - new.keys()]
    return updates if all(_SAFE_COMMAND.fullmatch(line) for line in updates) else None


def _changes(name: str, before: Slots, after: Slots) -> Iterator[str]:
    """Yields the commands that update a backend's servers.

    Requests arrive between commands, so old endpoints are removed first only if another endpoint remains.
    """
    pairs = list(zip(before, after, strict=True))
    stays = any(old and old == new for old, new in pairs)
    for number, (old, new) in sorted(enumerate(pairs), key=lambda one: bool(one[1][1]) == stays):
        if old != new:
            server = f"{name}/s{number}"
            if new:
                address, _, port = new.rpartition(":")
                yield f"set server {server} addr {address} port {port}"
            yield f"set server {server} state {'ready' if new else 'maint'}"
