"""Translates Ingresses into proxy routes. Pure: the same objects always give the same routes.

- A host belongs to one namespace, which may share it; see `host_owners.py`.
- A host and path belong to the oldest Ingress that names them, and so does the certificate for a host. The others get a
  warning Event.
- The most specific host counts first (a name, a wildcard, none), then an exact path, then the longest prefix. Prefixes
  match whole elements of a path. `ImplementationSpecific` is treated as `Prefix`.
- An Ingress's default backend serves its hosts' other paths, and hosts that no Ingress names.
- A path keeps its place if its Service does not exist: requests get status 503, and no other application sees them.
"""

import logging
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache, cached_property, partial
from itertools import accumulate
from urllib.parse import unquote

from msgspec import Struct
from msgspec.structs import replace

from controller_manager.ingress import host_owners
from controller_manager.ingress.certificates import names
from controller_manager.ingress.host_owners import HostOwners, HostRequest, Published
from controller_manager.views import Secret, Service, ServicePort
from kubeclient.contracts import nginx, routes
from kubeclient.contracts.foreign_annotations import is_for_controller, restricts_access
from kubeclient.contracts.host_names import EVERY_NAMESPACE, SHARE_HOSTS, HostClaim, listed_namespaces, pattern
from kubeclient.contracts.routes import ABSENT, MAX_BYTES, RouteBackend, RouteRule, RoutesDocument
from kubeclient.views import Meta, StatusWithBalancer

INGRESSES = "/apis/networking.k8s.io/v1/ingresses"
CLASSES = "/apis/networking.k8s.io/v1/ingressclasses"
CLASS_ANNOTATION = "kubernetes.io/ingress.class"
#: Annotation of a Service: the other namespaces whose Ingresses may name it in `auth-url`.
ALLOW_AUTH_FROM = "skiff.dev/allow-auth-from"


class IngressPort(Struct, frozen=True):
    name: str = ""
    number: int = 0


class ServiceBackend(Struct, frozen=True):
    name: str = ""
    port: IngressPort = IngressPort()


class IngressBackend(Struct, frozen=True):
    """An Ingress backend. Without `service`, it refers to a resource of another kind."""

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

#: appProtocol of a Service port -> the proxy's backend protocol (KEP-3726).
PROTOCOLS = {"kubernetes.io/h2c": "h2c", "grpc": "h2c", "https": "https", "kubernetes.io/wss": "https"}

#: Matches the part of a regular expression after its literal prefix.
_VARIOUS = re.compile(r"([^\w/-]|.[?*{|]).*")

NO_BACKEND, NO_CERTIFICATE, TAKEN, BAD_PATH = "BackendNotFound", "InvalidCertificate", "AlreadyTaken", "InvalidPath"
TOO_LARGE, FAILED = "TooLarge", "SyncFailed"
MAX_PATH = 1024
#: HAProxy computes every hash but apr1 whenever it loads its configuration, which delays everybody's changes.
MAX_HASH_MILLISECONDS = 2500
#: A path that every application reads as it is written: without variables, escapes, empty or dot segments.
_LITERAL_PATH = re.compile(r"(/\.?[\w~-][\w.~-]*)*/?")
_CLOSED_SHARES = (routes.WeightedBackend(ABSENT),)
_ADVICE = f"need more than the {MAX_BYTES >> 20} MiB that an Ingress can have; divide it into several"
#: (reason, message) of an event.
WarningEvent = tuple[str, str]
#: By host.
Rules = dict[str, list[RouteRule]]
#: Finds the backend for a host and path among the rules of all Ingresses, on behalf of a namespace.
Lookup = Callable[[str, str, str], RouteBackend]


@dataclass(frozen=True, slots=True)
class Objects:
    """Lookups by `namespace/name` for the objects that Ingresses refer to."""

    service: Callable[[str], Service | None]
    secret: Callable[[str], Secret | None]
    #: Returns the PEM chain and key from a Secret's data. Raises ValueError if they are invalid.
    chain_and_key: Callable[[Mapping[str, str]], str]
    namespace_labels: Callable[[str], Mapping[str, str]] = lambda name: {}
    published: Published = field(default_factory=Published)

    def data(self, key: str) -> Mapping[str, str]:
        secret = self.secret(key)
        return secret.data if secret is not None else {}


def route(
    ingresses: Iterable[Ingress], objects: Objects, since: Callable[[Ingress], int] = lambda one: 0
) -> dict[str, "IngressRouting"]:
    """The routes and certificates of each Ingress, by its key. `since` orders Ingresses of the same second."""
    ordered = sorted(ingresses, key=lambda one: (one.metadata.creationTimestamp or "", since(one), one.metadata.key))
    owners: dict[tuple[str, str, str], IngressRouting] = {}
    routings = [IngressRouting(ingress, objects, owners) for ingress in ordered]
    # New hosts are claimed in order of the last write, since an old Ingress may have been edited after a newer one was
    # created.
    by_write = sorted(routings, key=lambda one: one.resource_version)
    requests = (request for one in by_write if not one.is_solver for request in one.requests.values())
    host_table = HostOwners(objects.published, requests)
    _each(routings, lambda one: one.check_hosts(host_table))
    hosts = {host for one in routings if not one.is_solver for host in one.rule_hosts & one.allowed_hosts}
    passwords: dict[str, dict[routes.BasicAuthUsers, float]] = {}
    _each(routings, lambda one: one.read_annotations(hosts, passwords.setdefault(one.namespace, {})))
    _each(routings, IngressRouting.claim_paths)
    _each(routings, IngressRouting.add_default_or_canary)
    owners.clear()  # breaks reference cycles
    served: Rules = {}
    for host, rules in (pair for one in routings for pair in one.rules.items()):
        served.setdefault(host, []).extend(rules)
    _each(routings, partial(IngressRouting.complete, served=cache(partial(_open_backend, served))))
    certified: dict[str, tuple[str, str]] = {}
    uncertified = _uncertified_hosts(routings)
    _each(routings, lambda one: one.make_document(certified, uncertified))
    return {one.key: one for one in routings}


def _uncertified_hosts(routings: list["IngressRouting"]) -> dict[tuple[str, str], set[str]]:
    """Returns the hosts that have no certificate of their own, by namespace and the wildcard that would cover them."""
    certified = {host for one in routings for host in one.tls_hosts}
    found: dict[tuple[str, str], set[str]] = {}
    for one in routings:
        for host in one.allowed_hosts - certified if not one.is_solver else ():
            found.setdefault((one.namespace, f"*.{host.partition('.')[2]}"), set()).add(host)
    return found


def _each(routings: Iterable["IngressRouting"], step: Callable[["IngressRouting"], None]) -> None:
    """Runs a step for each Ingress. An unexpected error affects only that Ingress."""
    for one in routings:
        try:
            step(one)
        except Exception as error:  # isolates the failure to this Ingress
            log.exception("Ingress %s is only partially served", one.key)
            one.complaints.append((FAILED, f"partially served: {type(error).__name__}: {error}"[:MAX_PATH]))
        one.complaints = list(dict.fromkeys(one.complaints))


class IngressRouting:
    """The translation of one Ingress into proxy configuration (`document`) and `warnings`.

    `translate_ingresses` runs each step for all Ingresses before the next step.
    """

    def __init__(
        self, ingress: Ingress, objects: Objects, owners: dict[tuple[str, str, str], "IngressRouting"]
    ) -> None:
        """`owners` is shared by all instances, and maps (host, path, path type) to the Ingress that owns it."""
        self._ingress, self._objects, self._owners = ingress, objects, owners
        self.key, self.namespace = ingress.metadata.key, ingress.metadata.namespace
        self.rules: Rules = {}
        self.document = RoutesDocument()
        self.complaints: list[WarningEvent] = []
        #: The PEM of its certificates, by the name of the Secret.
        self.certificates: dict[str, str] = {}
        self.resource_version = int(ingress.metadata.resourceVersion or 0)
        spec, annotations = ingress.spec, ingress.metadata.annotations
        paths = [one.path for rule in spec.rules if rule.http is not None for one in rule.http.paths]
        self.is_solver = host_owners.is_solver(paths) and spec.defaultBackend is None
        self.rule_hosts = {rule.host for rule in spec.rules} | ({""} if spec.defaultBackend else set())
        self._shared_with = listed_namespaces(annotations, SHARE_HOSTS)
        hosts = sorted(self.rule_hosts.union(nginx.server_aliases(annotations)))
        self.requests = {host: self._request(host) for host in hosts}
        #: The hosts for which it may have routes, and those of `spec.tls` for which it may have certificates.
        self.allowed_hosts: set[str] = set()
        self.tls_hosts: set[str] = set()

    def _request(self, host: str) -> HostRequest:
        return HostRequest(self.key, pattern(host, one_label=True), self.namespace, self._shared_with)

    def check_hosts(self, table: HostOwners) -> None:
        """Finds the hosts that this namespace may use."""
        self._host_table = table
        self.document = RoutesDocument(claims=host_owners.fitting(table.claims(self.key)))  # kept if a step fails
        for host, request in self.requests.items():
            denial = table.denial(request)
            if denial and self.is_solver:
                labels = self._objects.namespace_labels(self.namespace)
                advice = f", or label namespace {self.namespace} with {host_owners.ACME_SOLVER}=true"
                denial = "" if host_owners.solves_for_all(self.namespace, labels) else denial + advice
            if denial:
                self.complaints.append((host_owners.NOT_SHARED, denial))
                continue
            self.allowed_hosts.add(host)
            if notice := table.upgrade_notice(request):
                self.complaints.append((host_owners.STILL_SHARED, notice))
        named = {host for tls in self._ingress.spec.tls if tls.secretName for host in tls.hosts or self.rule_hosts}
        self.tls_hosts = set(filter(self._may_certify, sorted(named)))

    def _may_certify(self, host: str) -> bool:
        if denial := self._host_table.borrow(self._request(host)):
            self.complaints.append((host_owners.NOT_SHARED, denial))
        return not denial

    def read_annotations(self, hosts: set[str], passwords: dict[routes.BasicAuthUsers, float]) -> None:
        """Parses the Ingress's ingress-nginx annotations.

        `hosts` are the hosts of all Ingresses. `passwords` collects the namespace's basic-auth users, with their
        hashing cost in ms.
        """
        given, is_nginx = self._ingress.metadata.annotations, class_of(self._ingress) == nginx.CLASS
        self._wishes = nginx.NginxAnnotations(self.key, given, is_nginx, self._objects.data, hosts)
        if (users := self._wishes.users) is not None and users not in passwords:
            cost = sum(routes.hash_milliseconds(line) for line in users.lines if routes.APR1 not in line)
            if cost + sum(passwords.values()) <= MAX_HASH_MILLISECONDS:
                passwords[users] = cost
            else:
                self._wishes.reject_users("this namespace has too many expensive hashes; use `htpasswd -B -C 5`")
        self.complaints += self._wishes.complaints

    def claim_paths(self) -> None:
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
        """Adds spec.defaultBackend for each host for which no Ingress has a catch-all path."""
        spec = self._ingress.spec
        if spec.defaultBackend is None:
            return
        backend = self._backend(self.namespace, spec.defaultBackend.service)
        for host in sorted(self.rule_hosts & self.allowed_hosts):
            if (owner := self._owners.get((host, "", "prefix"))) is None:
                self._owners[host, "", "prefix"] = self
                self.rules.setdefault(host, []).append(self._wishes.rule("", "prefix", backend, self._has_tls(host)))
            elif not spec.rules:
                text = f"the default backend for all hosts is that of Ingress {owner.key}, which is older"
                self.complaints.append((TAKEN, text))

    def _routes(self) -> Iterator[tuple[str, RouteRule]]:
        for rule in self._ingress.spec.rules:
            named = rule.host, *(self._wishes.aliases if rule.host else ())
            hosts = [host for host in named if host in self.allowed_hosts]
            if self._wishes.app_root:
                to_root = routes.Redirect(path=routes.PathRewrite("full", self._wishes.app_root))
                filters = routes.RouteFilters(redirect=to_root)
                yield from ((host, RouteRule("/", "exact", filters=filters)) for host in hosts)
            for one in rule.http.paths if rule.http is not None else ():
                is_expression = self._wishes.is_expression(one.path)
                path = (one.path if is_expression else unquote(one.path, errors="replace")) or "/"
                if not path.isprintable() or " " in path or "\ufffd" in path or len(path) > MAX_PATH:
                    text = f"path {one.path[:80]!r} has a space or control character, or is longer than {MAX_PATH}"
                    self.complaints.append((BAD_PATH, text))
                    if not self._wishes.is_protected:
                        continue
                    backend = ABSENT  # without a rule, an unprotected route of the host would serve the path
                else:
                    backend = self._backend(self.namespace, one.backend.service)
                kind = "start" if is_expression else "exact" if one.pathType == "Exact" else "prefix"
                path = path.rstrip("/") if kind == "prefix" else path
                made = self._wishes.rule(path, kind, backend, self._has_tls(rule.host))
                yield from ((host, made) for host in hosts)

    def _has_tls(self, host: str) -> bool:
        covering = {host, f"*.{host.partition('.')[2]}"}
        return any(not covering.isdisjoint(one.hosts or [host]) for one in self._ingress.spec.tls)

    def _backend(self, namespace: str, wanted: ServiceBackend | None) -> RouteBackend:
        """Resolves a Service backend, by default to its first TCP port.

        Records a warning and returns ABSENT on failure.
        """
        service = self._objects.service(f"{namespace}/{wanted.name}") if wanted is not None else None
        if wanted is None:
            text = "resource backends are not supported, only Services"
        elif service is None:
            text = f'service "{wanted.name}" not found'
        elif service.spec.type == "ExternalName":
            text = f'service "{wanted.name}" is of type ExternalName, which is not supported'
        elif annotation := _foreign_access_control(service):
            text = f'annotation {annotation} of service "{wanted.name}" may restrict access in a way that skiff cannot'
            self.complaints.append((nginx.UNENFORCEABLE, f"{text} enforce; {nginx.CLOSED}"))
            return ABSENT
        else:
            name, number = wanted.port.name, wanted.port.number
            for port in service.spec.ports:
                if port.protocol == "TCP" and (port.name == name if name else number in (0, port.port)):
                    return RouteBackend(namespace, wanted.name, port.name, _protocol(port))
            text = f'service "{wanted.name}" has no TCP port {name or number}'
        self.complaints.append((NO_BACKEND, text))
        return ABSENT

    def complete(self, served: Lookup) -> None:
        """Resolves the backends that annotations name: error pages and external authentication."""
        for host, every in self.rules.items():
            every[:] = [self._complete(host, one, served) for one in every]
            if host[:1] in ("", "*"):
                every[:] = [replace(one, namespace=self.namespace) for one in every]

    def _complete(self, host: str, rule: RouteRule, served: Lookup) -> RouteRule:
        filters = rule.filters or routes.RouteFilters()
        if self._wishes.errors and self._wishes.pages and rule.shares:
            pages = self._backend(self.namespace, ServiceBackend(self._wishes.pages))
            errors = routes.ErrorPages(self._wishes.errors, pages) if pages != ABSENT else None
            filters = replace(filters, errors=errors)
        if (admission := filters.admission) is not None and (auth := admission.auth) is not None:
            if (resolved := self._resolve_auth(auth, host, served)) is None:
                return replace(rule, filters=None, shares=_CLOSED_SHARES)
            filters = replace(filters, admission=replace(admission, auth=resolved))
        return replace(rule, filters=filters) if filters != routes.RouteFilters() else rule

    def _resolve_auth(self, auth: routes.AuthRequest, host: str, served: Lookup) -> routes.AuthRequest | None:
        """Returns the request with its backend, or None if the rule for `host` must be closed.

        The proxy's requests pass NetworkPolicies. So another namespace's Service must allow them, unless they go to a
        path that its Ingress serves to everybody anyway.
        """
        name, _, port = auth.host.partition(":")
        labels, path = name.split("."), auth.path.partition("?")[0]
        if len(labels) > 2 and labels[2] == "svc":
            backend = self._backend(labels[1], ServiceBackend(labels[0], IngressPort(number=int(port))))
            is_public = False
        else:
            backend = served(host if name.startswith("$") else name, path, self.namespace)
            is_public = bool(_LITERAL_PATH.fullmatch(path))
        start = f"annotation {nginx.PREFIX}auth-url"
        if backend == ABSENT:
            text = f"{auth.host} is neither a Service (NAME.NAMESPACE.svc) nor a plain path of an Ingress here"
            self.complaints.append((nginx.INVALID, f"{start}: {text}; {nginx.CLOSED}"))
            return None
        auth = replace(auth, host="" if name.startswith("$") else auth.host, backend=backend)
        service = self._objects.service(key := f"{backend.namespace}/{backend.service}")
        annotations = service.metadata.annotations if service is not None else {}
        allowed = backend.namespace, *listed_namespaces(annotations, ALLOW_AUTH_FROM)
        if is_public or self.namespace in allowed or EVERY_NAMESPACE in allowed:
            return auth
        text = f"{start}: Service {key} needs the annotation {ALLOW_AUTH_FROM}={self.namespace}"
        if ALLOW_AUTH_FROM not in annotations and auth in self._adopted_auth:
            self.complaints.append(("AuthAllowedSinceUpgrade", f"{text}; it works until the auth annotations change"))
            return replace(auth, adopted=True)
        self.complaints.append(("RefNotPermitted", f"{text}; {nginx.CLOSED}"))
        return None

    @cached_property
    def _adopted_auth(self) -> set[routes.AuthRequest]:
        """The `auth-url` requests that this Ingress has made since before they needed permission."""
        document = self._objects.published.own.get(self.key, RoutesDocument())
        filters = (rule.filters for one in document.listeners for site in one.sites for rule in site.rules)
        requests = (one.admission.auth for one in filters if one and one.admission and one.admission.auth)
        return {replace(auth, adopted=False) for auth in requests if auth.adopted or document.claims is None}

    def make_document(
        self, certified: dict[str, tuple[str, str]], uncertified: dict[tuple[str, str], set[str]]
    ) -> None:
        claims = self._host_table.claims(self.key)
        kept, rules = host_owners.fitting(claims), self.rules
        room = _room(rules, kept) if kept == claims else -1
        if room < 0:
            self.complaints.append((TOO_LARGE, f"its routes {_ADVICE}"))
            # Without rules, an unprotected route of the host would serve the protected paths.
            closed = {host: [_closed(rule) for rule in found] for host, found in rules.items()}
            rules = closed if self._wishes.is_protected and _room(closed, kept) >= 0 else {}
        self.document = _document(rules, kept)  # this stays if the certificates fail
        self.document = _document(rules, kept, tuple(self._certificates(certified, uncertified, max(room, 0))))

    def _certificates(
        self, owners: dict[str, tuple[str, str]], uncertified: dict[tuple[str, str], set[str]], room: int
    ) -> Iterator[routes.SiteCertificate]:
        """Yields the Ingress's valid certificates, as far as they fit into `free_bytes`.

        `owners` maps each host to the key of the Ingress that provides its certificate, and that certificate.
        """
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
            self.certificates[tls.secretName] = pem
            # An exact entry wins over another namespace's certificate for the same wildcard.
            covered = [host for wildcard in hosts for host in sorted(uncertified.pop((self.namespace, wildcard), ()))]
            hosts = [host for host in dict.fromkeys((*hosts, *aliases, *covered)) if self._may_certify(host)]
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


def _foreign_access_control(service: Service) -> str:
    """Returns the name of an annotation with which another controller would protect the Service, or ""."""
    annotations = service.metadata.annotations.items()
    return next((key for key, value in annotations if is_for_controller(key) and restricts_access(key, value)), "")


def _open_backend(served: Rules, name: str, path: str, namespace: str) -> RouteBackend:
    """Returns the backend that serves a host and path to everybody, or ABSENT.

    A protected rule is never its own authentication server, and neither is another namespace's catch-all.
    """
    for at in (name, f"*.{name.partition('.')[2]}", ""):
        # Rules with header matches belong to canaries.
        for rule in sorted((one for one in served.get(at, ()) if not one.headers), key=lambda one: one.rank):
            filters = rule.filters or routes.RouteFilters()
            if path == rule.path or (rule.kind == "prefix" and path.startswith(f"{rule.path}/")):
                is_open = filters.admission is None and filters.path is None
                is_open &= filters.redirect is None or filters.redirect.only_plain
                backend = rule.shares[0].backend if is_open and rule.shares else ABSENT
                return backend if at == name or backend.namespace == namespace else ABSENT
            if rule.kind == "start" and path.lower().startswith(_VARIOUS.sub("", rule.path.lower())):
                return ABSENT  # this regex may match, and the host's fallback backend might allow every request
    return ABSENT


def _closed(rule: RouteRule) -> RouteRule:
    return RouteRule(rule.path, rule.kind, shares=_CLOSED_SHARES, namespace=rule.namespace)


def _room(rules: Rules, claims: tuple[HostClaim, ...]) -> int:
    """Returns the bytes that a document has left for certificates; negative if it is too large."""
    # Rules are measured one by one first: an annotation's long list is in each of them.
    sizes = accumulate(routes.size(rule) for found in rules.values() for rule in found)
    return -1 if any(total > MAX_BYTES for total in sizes) else MAX_BYTES - routes.size(_document(rules, claims))


def _document(
    rules: Rules, claims: tuple[HostClaim, ...], certificates: tuple[routes.SiteCertificate, ...] = ()
) -> RoutesDocument:
    sites = tuple(
        routes.VirtualHost(host, tuple(sorted(found, key=lambda rule: rule.rank)), one_label=host.startswith("*"))
        for host, found in sorted(rules.items())
    )
    found = routes.ProxyListener(routes.HTTP_PORT, sites=sites, certificates=certificates, tls_port=routes.HTTPS_PORT)
    return RoutesDocument((found,), claims)


def _protocol(port: ServicePort) -> str:
    """Returns a Service port's protocol. Without `appProtocol`, the port number and name decide, as in Traefik."""
    if port.appProtocol is None:
        return "https" if port.port == 443 or port.name.startswith("https") else "http"
    return PROTOCOLS.get(port.appProtocol.lower(), "http")
