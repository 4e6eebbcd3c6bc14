"""Makes routes from Ingresses. Pure: the same objects always give the same routes.

- A host and path belong to the oldest Ingress that names them, and so does the certificate for a host. The others get a
  complaint.
- The most specific host counts first (a name, a wildcard, none), then an exact path, then the longest prefix. Prefixes
  match whole elements of a path. `ImplementationSpecific` is treated as `Prefix`.
- An Ingress's default backend serves its hosts' other paths, and hosts that no Ingress names.
- A path keeps its place if its Service does not exist: requests get status 503, and no other application sees them.
"""

import logging
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache, partial
from itertools import accumulate
from urllib.parse import unquote

from msgspec import Struct
from msgspec.structs import replace

from controller_manager.ingress.certificates import names
from controller_manager.views import Secret, Service, ServicePort
from kubeclient.agreements import nginx, routes
from kubeclient.agreements.routes import ABSENT, MAX_BYTES, RouteBackend, RouteRule, RoutesDocument
from kubeclient.views import Meta, StatusWithBalancer

INGRESSES = "/apis/networking.k8s.io/v1/ingresses"
CLASSES = "/apis/networking.k8s.io/v1/ingressclasses"
CLASS_ANNOTATION = "kubernetes.io/ingress.class"


class IngressPort(Struct, frozen=True):
    name: str = ""
    number: int = 0


class ServiceBackend(Struct, frozen=True):
    name: str = ""
    port: IngressPort = IngressPort()


class IngressBackend(Struct, frozen=True):
    """Without `service` it is a reference to a resource of another kind."""

    service: ServiceBackend | None = None


class HttpPath(Struct, frozen=True):
    backend: IngressBackend
    path: str = ""
    pathType: str = ""


class HttpRule(Struct, frozen=True):
    paths: list[HttpPath] = []


class IngressRule(Struct, frozen=True):
    host: str = ""
    http: HttpRule | None = None


class Tls(Struct, frozen=True):
    hosts: list[str] = []
    secretName: str = ""


class IngressSpec(Struct, frozen=True):
    ingressClassName: str | None = None
    defaultBackend: IngressBackend | None = None
    rules: list[IngressRule] = []
    tls: list[Tls] = []


class Ingress(Struct, frozen=True):
    metadata: Meta
    spec: IngressSpec = IngressSpec()
    status: StatusWithBalancer = StatusWithBalancer()


def class_of(ingress: Ingress) -> str:
    return ingress.spec.ingressClassName or ingress.metadata.annotations.get(CLASS_ANNOTATION, "")


class ClassSpec(Struct, frozen=True):
    controller: str = ""


class IngressClass(Struct, frozen=True):
    metadata: Meta
    spec: ClassSpec = ClassSpec()


log = logging.getLogger(__name__)

#: appProtocol of a Service's port -> how the proxy speaks to it (KEP-3726).
PROTOCOLS = {"kubernetes.io/h2c": "h2c", "grpc": "h2c", "https": "https", "kubernetes.io/wss": "https"}

#: In a regular expression, what comes after the beginning that all its paths have.
_VARIOUS = re.compile(r"([^\w/-]|.[?*{|]).*")

NO_BACKEND, NO_CERTIFICATE, TAKEN, BAD_PATH = "BackendNotFound", "InvalidCertificate", "AlreadyTaken", "InvalidPath"
TOO_LARGE, FAILED = "TooLarge", "SyncFailed"
MAX_PATH = 1024
_ADVICE = f"need more than the {MAX_BYTES >> 20} MiB that an Ingress can have; divide it into several"
#: (reason, message) of an event.
Complaint = tuple[str, str]
#: By host.
Rules = dict[str, list[RouteRule]]
#: Finds the application for a host and path, among the rules of all Ingresses.
Lookup = Callable[[str, str], RouteBackend]


@dataclass(frozen=True, slots=True)
class Objects:
    """What Ingresses refer to, by `namespace/name`."""

    service: Callable[[str], Service | None]
    secret: Callable[[str], Secret | None]
    #: PEM from a Secret's data. Raises ValueError that says what is wrong.
    chain_and_key: Callable[[Mapping[str, str]], str]

    def data(self, key: str) -> Mapping[str, str]:
        secret = self.secret(key)
        return secret.data if secret is not None else {}


def route(
    ingresses: Iterable[Ingress], objects: Objects, since: Callable[[Ingress], int] = lambda one: 0
) -> dict[str, "Routing"]:
    """The routes and certificates of each Ingress, by its key. `since` orders Ingresses of the same second."""
    ordered = sorted(ingresses, key=lambda one: (one.metadata.creationTimestamp or "", since(one), one.metadata.key))
    hosts = {rule.host for ingress in ordered for rule in ingress.spec.rules}
    owners: dict[tuple[str, str, str], Routing] = {}
    routings = [Routing(ingress, objects, owners) for ingress in ordered]
    _each(routings, lambda one: one.claim_paths(hosts))
    _each(routings, Routing.add_default_or_canary)
    owners.clear()  # or all would refer to each other, and wait for the garbage collector
    served: Rules = {}
    for host, rules in (pair for one in routings for pair in one.rules.items()):
        served.setdefault(host, []).extend(rules)
    _each(routings, partial(Routing.complete, served=cache(partial(_open_backend, served))))
    certified: dict[str, tuple[str, str]] = {}
    _each(routings, lambda one: one.make_document(certified))
    return {one.key: one for one in routings}


def _each(routings: Iterable["Routing"], step: Callable[["Routing"], None]) -> None:
    """Ends the step of one Ingress if it fails in a way nobody expected: all others are served, too."""
    for one in routings:
        try:
            step(one)
        except Exception as error:  # whatever it is, it is the trouble of this Ingress only
            log.exception("Ingress %s is served in part", one.key)
            one.complaints.append((FAILED, f"served in part: {type(error).__name__}: {error}"[:MAX_PATH]))
        one.complaints = list(dict.fromkeys(one.complaints))


class Routing:
    """What one Ingress gets: its `document` and `complaints`. `route` takes all Ingresses through each step in turn."""

    def __init__(self, ingress: Ingress, objects: Objects, owners: dict[tuple[str, str, str], "Routing"]) -> None:
        """All share `owners`, which says who has a host, path and kind of path."""
        self._ingress, self._objects, self._owners = ingress, objects, owners
        self.key, self.namespace = ingress.metadata.key, ingress.metadata.namespace
        self.rules: Rules = {}
        self.document = RoutesDocument()
        self.complaints: list[Complaint] = []

    def claim_paths(self, hosts: set[str]) -> None:
        """`hosts` are those of all Ingresses."""
        given, is_nginx = self._ingress.metadata.annotations, class_of(self._ingress) == nginx.CLASS
        self._wishes = nginx.Annotations(self.key, given, is_nginx, self._objects.data, hosts)
        self.complaints += self._wishes.complaints
        if self._wishes.canary is not None:
            return
        for host, found in self._routes():
            owner = self._owners.setdefault((host, found.path, found.kind), self)
            if owner is self:
                self.rules.setdefault(host, []).append(found)
            else:
                text = f"{host or 'any host'}, path {found.path or '/'} belongs to Ingress {owner.key}, which is older"
                self.complaints.append((TAKEN, text))

    def add_default_or_canary(self) -> None:
        if (canary := self._wishes.canary) is None:
            self._add_default()
            return
        for host, found in self._routes():
            owner = self._owners.get((host, found.path, found.kind))
            if owner is not None and owner.namespace == self.namespace:
                owner.rules[host] = list(canary.beside(found, owner.rules[host]))
            else:
                text = f"canary: no other Ingress here has {host}{found.path or '/'} with the same rewrites"
                self.complaints.append((nginx.INVALID, text))

    def _add_default(self) -> None:
        """Where another Ingress has a route for all paths, that one stays."""
        spec = self._ingress.spec
        if spec.defaultBackend is None:
            return
        backend = self._backend(self.namespace, spec.defaultBackend.service)
        for host in sorted({"", *(rule.host for rule in spec.rules)}):
            if (owner := self._owners.get((host, "", "prefix"))) is None:
                self._owners[host, "", "prefix"] = self
                self.rules.setdefault(host, []).append(self._wishes.rule("", "prefix", backend, self._has_tls(host)))
            elif not spec.rules:
                text = f"the default backend for all hosts is that of Ingress {owner.key}, which is older"
                self.complaints.append((TAKEN, text))

    def _routes(self) -> Iterator[tuple[str, RouteRule]]:
        for rule in self._ingress.spec.rules:
            hosts = rule.host, *(self._wishes.aliases if rule.host else ())
            if self._wishes.app_root:
                to_root = routes.Redirect(path=routes.PathChange("full", self._wishes.app_root))
                filters = routes.RouteFilters(redirect=to_root)
                yield from ((host, RouteRule("/", "exact", filters=filters)) for host in hosts)
            for one in rule.http.paths if rule.http is not None else ():
                is_expression = self._wishes.is_expression(one.path)
                path = (one.path if is_expression else unquote(one.path, errors="replace")) or "/"
                if not path.isprintable() or " " in path or "\ufffd" in path or len(path) > MAX_PATH:
                    text = f"path {one.path[:80]!r} has a space or control character, or is longer than {MAX_PATH}"
                    self.complaints.append((BAD_PATH, text))
                    continue
                backend = self._backend(self.namespace, one.backend.service)
                kind = "start" if is_expression else "exact" if one.pathType == "Exact" else "prefix"
                path = path.rstrip("/") if kind == "prefix" else path
                made = self._wishes.rule(path, kind, backend, self._has_tls(rule.host))
                yield from ((host, made) for host in hosts)

    def _has_tls(self, host: str) -> bool:
        covering = {host, f"*.{host.partition('.')[2]}"}
        return any(not covering.isdisjoint(one.hosts or [host]) for one in self._ingress.spec.tls)

    def _backend(self, namespace: str, wanted: ServiceBackend | None) -> RouteBackend:
        """Without a port it is the Service's first one."""
        service = self._objects.service(f"{namespace}/{wanted.name}") if wanted is not None else None
        if wanted is None:
            text = "a backend is a resource, and only Services are possible"
        elif service is None:
            text = f'service "{wanted.name}" not found'
        elif service.spec.type == "ExternalName":
            text = f'service "{wanted.name}" is of type ExternalName, which is not followed'
        else:
            name, number = wanted.port.name, wanted.port.number
            for port in service.spec.ports:
                if port.protocol == "TCP" and (port.name == name if name else number in (0, port.port)):
                    return RouteBackend(namespace, wanted.name, port.name, _protocol(port))
            text = f'service "{wanted.name}" has no TCP port {name or number}'
        self.complaints.append((NO_BACKEND, text))
        return ABSENT

    def complete(self, served: Lookup) -> None:
        """Finds the other applications that annotations name."""
        for host, every in self.rules.items():
            every[:] = [self._complete(host, one, served) for one in every]

    def _complete(self, host: str, rule: RouteRule, served: Lookup) -> RouteRule:
        filters = rule.filters or routes.RouteFilters()
        if self._wishes.errors and self._wishes.pages and rule.shares:
            pages = self._backend(self.namespace, ServiceBackend(self._wishes.pages))
            errors = routes.ErrorPages(self._wishes.errors, pages) if pages != ABSENT else None
            filters = replace(filters, errors=errors)
        if (admission := filters.admission) is not None and (auth := admission.auth) is not None:
            if (backend := self._asked(auth, host, served)) == ABSENT:
                text = f"annotation {nginx.PREFIX}auth-url: {auth.host} is neither a Service (NAME.NAMESPACE.svc) nor "
                text += "a plain path of an Ingress here; until this is changed, all requests get status 503"
                self.complaints.append((nginx.INVALID, text))
                return replace(rule, filters=None, shares=(routes.BackendShare(ABSENT),))
            name = "" if auth.host.startswith("$") else auth.host
            admission = replace(admission, auth=replace(auth, host=name, backend=backend))
            filters = replace(filters, admission=admission)
        return replace(rule, filters=filters) if filters != routes.RouteFilters() else rule

    def _asked(self, auth: routes.AuthRequest, host: str, served: Lookup) -> RouteBackend:
        """`host`: that of the rule that asks. Who asks is never the one that is asked, or it would let everybody in."""
        name, _, port = auth.host.partition(":")
        labels = name.split(".")
        if len(labels) > 2 and labels[2] == "svc":
            return self._backend(labels[1], ServiceBackend(labels[0], IngressPort(number=int(port))))
        return served(host if name.startswith("$") else name, auth.path.partition("?")[0])

    def make_document(self, certified: dict[str, tuple[str, str]]) -> None:
        sites = tuple(
            routes.Site(host, tuple(sorted(found, key=lambda rule: rule.rank)), one_label=host.startswith("*"))
            for host, found in sorted(self.rules.items())
        )
        # Rules are measured one by one first: an annotation's long list is in each of them.
        sizes = accumulate(routes.size(rule) for site in sites for rule in site.rules)
        room = -1 if any(total > MAX_BYTES for total in sizes) else MAX_BYTES - routes.size(_document(sites))
        if room < 0:
            self.complaints.append((TOO_LARGE, f"its routes {_ADVICE}"))
            sites, room = (), 0
        self.document = _document(sites)  # this stays if the certificates fail
        self.document = _document(sites, tuple(self._certificates(certified, room)))

    def _certificates(self, owners: dict[str, tuple[str, str]], room: int) -> Iterator[routes.SiteCertificate]:
        """`owners`: host -> the Ingress whose certificate it has, and this certificate. `room`: bytes for them all."""
        key, aliases = self.key, self._wishes.aliases
        for tls in self._ingress.spec.tls:
            if not tls.secretName:
                continue
            secret = self._objects.secret(f"{self.namespace}/{tls.secretName}")
            if secret is None:
                self.complaints.append((NO_CERTIFICATE, f'secret "{tls.secretName}" not found'))
                continue
            try:
                pem = self._objects.chain_and_key(secret.data)
                hosts = tls.hosts or [rule.host for rule in self._ingress.spec.rules if rule.host] or names(pem)
            except ValueError as error:
                self.complaints.append((NO_CERTIFICATE, f'secret "{tls.secretName}": {error}'))
                continue
            if not hosts:
                text = f'secret "{tls.secretName}": the certificate is for no host name, and spec.tls lists no hosts'
                self.complaints.append((NO_CERTIFICATE, text))
            hosts = [*hosts, *aliases]
            ours = [host for host in hosts if owners.setdefault(host, (key, pem))[0] == key]
            for host in sorted(set(hosts) - set(ours)):
                owner, used = owners[host]
                if used != pem:  # Ingresses that divide the paths of a host often name the same Secret
                    text = f"the certificate for {host} is that of Ingress {owner}, which is older"
                    self.complaints.append((TAKEN, text))
            if not ours:
                continue
            certificate = routes.SiteCertificate(pem, tuple(ours))
            # `len(pem)` is compared first, since it is cheap: Ingresses may name a large Secret thousands of times.
            if len(pem) > room or (needed := routes.size(certificate) + len(",")) > room:
                text = f'the certificates up to that in secret "{tls.secretName}" {_ADVICE}'
                self.complaints.append((TOO_LARGE, text))
                room = 0
                continue
            room -= needed
            yield certificate


def _open_backend(served: Rules, name: str, path: str) -> RouteBackend:
    for at in (name, f"*.{name.partition('.')[2]}", ""):
        # Those with headers are for a canary's own requests.
        for rule in sorted((one for one in served.get(at, ()) if not one.headers), key=lambda one: one.rank):
            filters = rule.filters or routes.RouteFilters()
            if path == rule.path or (rule.kind == "prefix" and path.startswith(f"{rule.path}/")):
                is_open = filters.admission is None and filters.path is None
                return rule.shares[0].backend if is_open and rule.shares else ABSENT
            if rule.kind == "start" and path.lower().startswith(_VARIOUS.sub("", rule.path.lower())):
                return ABSENT  # maybe this one is meant, and what serves the host's other paths lets everybody in
    return ABSENT


def _document(sites: tuple[routes.Site, ...], certificates: tuple[routes.SiteCertificate, ...] = ()) -> RoutesDocument:
    found = routes.ProxyListener(routes.HTTP_PORT, sites=sites, certificates=certificates, tls_port=routes.HTTPS_PORT)
    return RoutesDocument((found,))


def _protocol(port: ServicePort) -> str:
    """Most charts set no `appProtocol`. Then the port's number and name decide, as for Traefik."""
    if port.appProtocol is None:
        return "https" if port.port == 443 or port.name.startswith("https") else "http"
    return PROTOCOLS.get(port.appProtocol.lower(), "http")
