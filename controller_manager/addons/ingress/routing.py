"""Translates Ingresses into proxy routes. Pure: the same objects always give the same routes.

- A host belongs to one namespace, which may share it; see `host_owners.py`.
- A host and path belong to the oldest Ingress that names them, and so does the certificate for a host. The others get a
  warning Event.
- The most specific host counts first (a name, a wildcard, none), then an exact path, then the longest prefix. Prefixes
  match whole elements of a path. `ImplementationSpecific` is treated as `Prefix`. Protected paths cover more; see
  `contracts/nginx_locations.py` and `closed_paths.py`.
- An Ingress's default backend serves its hosts' other paths, and hosts that no Ingress names.
- A path keeps its place if its Service does not exist: requests get status 503, and no other application sees them.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache, cached_property, partial
from urllib.parse import unquote

from msgspec.structs import replace

from contracts import nginx, routes, traefik
from contracts.hostname_ownership import SHARE_HOSTS, host_pattern, listed_namespaces
from contracts.routes import MAX_BYTES, MISSING_BACKEND, RouteBackend, RouteRule, RoutesDocument
from controller_manager.addons.ingress import host_owners
from controller_manager.addons.ingress.auth_servers import ALLOW_AUTH_FROM, allows_auth_from
from controller_manager.addons.ingress.automatic_certificates import (
    MAX_HOSTS,
    TOO_MANY_HOSTS,
    AutomaticCertificates,
    wildcard_for,
)
from controller_manager.addons.ingress.backends import AddressLookup, BackendError, BackendResolver, parse_service_name
from controller_manager.addons.ingress.certificates import dns_names, sni_names
from controller_manager.addons.ingress.closed_hosts import ClosedHosts
from controller_manager.addons.ingress.closed_paths import covering_patterns, declared_regex
from controller_manager.addons.ingress.documents import RulesByHost, new_document, remaining_bytes
from controller_manager.addons.ingress.host_owners import HostnameOwners, HostnameUseRequest, PublishedRoutes
from controller_manager.addons.ingress.passthrough import passthrough_listener
from controller_manager.addons.ingress.views import Ingress, IngressPort, ServiceBackend, ingress_class_name
from controller_manager.views import Secret, Service

INVALID_CERTIFICATE, ALREADY_TAKEN, INVALID_PATH = "InvalidCertificate", "AlreadyTaken", "InvalidPath"
TOO_LARGE, SYNC_FAILED = "TooLarge", "SyncFailed"
MAX_PATH_LENGTH = 1024
#: HAProxy computes every hash but apr1 whenever it loads its configuration, which delays everybody's changes.
MAX_HASH_MILLISECONDS = 2500
_FAIL_CLOSED_BACKENDS = (routes.WeightedBackend(MISSING_BACKEND),)
_AUTH_URL = f"annotation {nginx.PREFIX}auth-url"
_TOO_LARGE_HINT = f"need more than the {MAX_BYTES >> 20} MiB that an Ingress can have; divide it into several"
#: (reason, message) of an event.
WarningEvent = tuple[str, str]
#: By (host, path, path type).
PathOwners = dict[tuple[str, str, str], "IngressRouting"]
#: Returns the rule for the host, port and path of an `auth-url`, or the reason for having none.
BackendLookup = Callable[[str, str, str], RouteRule | str]


@dataclass(frozen=True, slots=True)
class IngressReferenceLookups:
    """Lookups by `namespace/name` for the objects that Ingresses refer to."""

    service: Callable[[str], Service | None]
    secret: Callable[[str], Secret | None]
    #: Returns the PEM chain and key from a Secret's data. Raises ValueError if they are invalid.
    chain_and_key: Callable[[Mapping[str, str]], str]
    namespace_labels: Callable[[str], Mapping[str, str]] = lambda name: {}
    published: PublishedRoutes = field(default_factory=PublishedRoutes)
    #: None if automatic HTTPS is off.
    automatic: AutomaticCertificates | None = None
    external_addresses: AddressLookup = lambda namespace, name, port: ()
    cluster_domain: str = ""

    def secret_data(self, key: str) -> Mapping[str, str]:
        secret = self.secret(key)
        return secret.data if secret is not None else {}


class IngressRouting:
    """The translation of one Ingress into proxy configuration (`document`) and `warnings`.

    `translate_ingresses` runs each step for all Ingresses before the next step.
    """

    def __init__(
        self,
        ingress: Ingress,
        lookups: IngressReferenceLookups,
        owners: PathOwners,
        protected_hosts: set[tuple[str, str]],
    ) -> None:
        """All instances share `owners`, and `protected_hosts`, which collects (namespace, host) of protected paths."""
        self.ingress = ingress
        self._lookups = lookups
        self._owners = owners
        self._protected_hosts = protected_hosts
        self._backends = BackendResolver(lookups.service, lookups.external_addresses, lookups.cluster_domain)
        self.key = ingress.metadata.key
        self.namespace = ingress.metadata.namespace
        self.rules: RulesByHost = {}
        #: The rules that it would have if there were no other namespaces.
        self._claimed: RulesByHost = {}
        #: Its rules in a translation of its namespace alone, for the hosts where they differ from `rules`.
        self.isolated_rules: RulesByHost = {}
        self.document = RoutesDocument()
        self.warnings: list[WarningEvent] = []
        #: The PEM of its certificates, by the name of the Secret.
        self.certificates: dict[str, str] = {}
        self.resource_version = int(ingress.metadata.resourceVersion or 0)
        spec = ingress.spec
        annotations = ingress.metadata.annotations
        paths = [http_path.path for rule in spec.rules if rule.http is not None for http_path in rule.http.paths]
        self.is_acme_solver = host_owners.is_acme_solver(paths) and spec.defaultBackend is None
        self.rule_hosts = {rule.host for rule in spec.rules} | ({""} if spec.defaultBackend else set())
        self.shared_with = listed_namespaces(annotations, SHARE_HOSTS)
        hosts = sorted(self.rule_hosts.union(nginx.server_aliases(annotations)))
        self.requests = {host: self._host_request(host) for host in hosts}
        #: The hosts for which it may have routes, and those of `spec.tls` for which it may have certificates.
        self.allowed_hosts: set[str] = set()
        self.tls_hosts: set[str] = set()
        self.class_name = ingress_class_name(ingress)
        self._is_for_nginx = nginx.is_for_nginx(self.class_name, annotations)
        self._is_for_traefik = traefik.is_for_traefik(self.class_name, annotations)

    @property
    def may_depend_on_others(self) -> bool:
        """Whether other Ingresses may have changed its rules. Losing a host, an alias or a path causes a warning."""
        has_auth_url = f"{nginx.PREFIX}auth-url" in self.ingress.metadata.annotations
        return bool(self.warnings or self.ingress.spec.defaultBackend or has_auth_url)

    def _host_request(self, host: str) -> HostnameUseRequest:
        return HostnameUseRequest(self.key, host_pattern(host, one_label=True), self.namespace, self.shared_with)

    def check_hosts(self, table: HostnameOwners) -> None:
        """Determines from the hostname ownership `table` which of the Ingress's hosts its namespace may serve."""
        self._host_table = table
        self.document = RoutesDocument(
            claims=host_owners.truncate_hostname_claims(table.claims(self.key))
        )  # kept if a step fails
        for host, request in self.requests.items():
            denial = table.denial_reason(request)
            if denial and self.is_acme_solver:
                labels = self._lookups.namespace_labels(self.namespace)
                hint = f", or label namespace {self.namespace} with {host_owners.ACME_SOLVER_LABEL}=true"
                denial = "" if host_owners.is_trusted_solver_namespace(self.namespace, labels) else denial + hint
            if denial:
                self.warnings.append((host_owners.HOST_NOT_SHARED, denial))
                continue
            self.allowed_hosts.add(host)
            if notice := table.upgrade_notice(request):
                self.warnings.append((host_owners.HOST_SHARED_SINCE_UPGRADE, notice))
        requested_tls_hosts = {
            host for tls in self.ingress.spec.tls if tls.secretName for host in tls.hosts or self.rule_hosts
        }
        self.tls_hosts = set(filter(self._check_tls_host, sorted(requested_tls_hosts)))

    def _check_tls_host(self, host: str) -> bool:
        if denial := self._host_table.check_non_owning_use(self._host_request(host)):
            self.warnings.append((host_owners.HOST_NOT_SHARED, denial))
        return not denial

    def read_annotations(
        self, hosts: set[str], passwords: dict[routes.BasicAuthUsers, float], closed: ClosedHosts
    ) -> None:
        """Parses the Ingress's ingress-nginx annotations.

        `hosts` are the hosts of all Ingresses. `passwords` collects the namespace's basic-auth users, with their
        hashing cost in ms, and `closed` the restrictions that cover other Ingresses.
        """
        annotations = traefik.translate_annotations(self.class_name, self.ingress.metadata.annotations)
        self._nginx = nginx.NginxAnnotations(
            self.key, annotations, self._is_for_nginx, self._lookups.secret_data, hosts
        )
        if (users := self._nginx.users) is not None and users not in passwords:
            cost = sum(routes.estimate_password_check_ms(line) for line in users.lines if routes.APR1 not in line)
            if cost + sum(passwords.values()) <= MAX_HASH_MILLISECONDS:
                passwords[users] = cost
            else:
                self._nginx.reject_users("this namespace has too many expensive hashes; use `htpasswd -B -C 5`")
        self.warnings += self._nginx.warnings
        closed.add(self.ingress, self._nginx)
        paths = (path for rule in self.ingress.spec.rules if rule.http is not None for path in rule.http.paths)
        if self._nginx.protection or any(self._is_closed_by_third_party(path.backend.service) for path in paths):
            self._protected_hosts.update((self.namespace, host) for host in self.rule_hosts)

    def claim_paths(self, in_namespace: PathOwners) -> None:
        """Adds its rules. `in_namespace` collects who would own each path if there were no other namespaces."""
        if self._nginx.canary is not None:
            return
        for host, rule in self._iter_rules():
            owner = self._owners.setdefault((host, rule.path, rule.kind), self)
            first = in_namespace.setdefault((host, rule.path, rule.kind), self)
            is_effective = first is self or _protects_other_spelling(rule, first._claimed.get(host, ()))
            if is_effective:
                self._claimed.setdefault(host, []).append(rule)
            if is_effective and owner is first:
                self.rules.setdefault(host, []).append(rule)
            else:
                # The owner's rule may cover less, or be too large to publish. Open paths must not serve the rest.
                is_limited = rule.filters and rule.filters.admission and rule.filters.admission.limits_rate
                if is_effective and (self._nginx.is_protected or is_limited or (rule.nginx and rule.nginx.is_regex)):
                    self.rules.setdefault(host, []).append(replace(rule, is_shadowed=True))
                message = (
                    f"{host or 'any host'}, path {rule.path or '/'} belongs to Ingress {owner.key}, which is older"
                )
                self.warnings.append((ALREADY_TAKEN, message))

    def close_hosts(self, closed: ClosedHosts) -> None:
        """Closes its rules that another Ingress's restriction may cover."""
        if self.is_acme_solver or self._nginx.is_closed:
            return
        for host, rules in self.rules.items():
            for index, rule in enumerate(rules):
                if reason := closed.reason(self.ingress, host, rule):
                    source = rule.nginx and replace(rule.nginx, protection=routes.Protection.ACCESS_CONTROL)
                    rules[index] = replace(_fail_closed(rule), nginx=source)
                    self.warnings.append((nginx.UNENFORCEABLE, reason))

    def limit_aliases(self, aliases: dict[tuple[str, str], set[str]]) -> None:
        """Closes the aliases that exceed a host's limit, since proxies repeat all of the host's paths for each alias.

        `aliases` collects them by namespace and host.
        """
        for alias in self._nginx.aliases:
            for host in sorted({rule.nginx.host for rule in self.rules.get(alias, ()) if rule.nginx}):
                known = aliases.setdefault((self.namespace, host), set())
                if len(known) < nginx.MAX_ALIASES:
                    known.add(alias)
                if alias not in known:
                    self.rules[alias] = [replace(_fail_closed(rule), nginx=None) for rule in self.rules[alias]]
                    message = f"{host} already has {nginx.MAX_ALIASES} aliases, so {alias} gets status 503"
                    self.warnings.append((nginx.INVALID, f"annotation {nginx.PREFIX}server-alias: {message}"))
                    break

    def add_default_or_canary(self) -> None:
        if (canary := self._nginx.canary) is None:
            self._add_default_backend()
            return
        for host, rule in self._iter_rules():
            owner = self._owners.get((host, rule.path, rule.kind))
            if owner is not None and owner.namespace == self.namespace:
                if not owner._nginx.is_closed:  # the canary relies on the owner's access control
                    owner.rules[host] = list(canary.apply_to_rules(rule, owner.rules[host]))
            else:
                message = f"canary: no other Ingress here has {host}{rule.path or '/'} with the same rewrites"
                self.warnings.append((nginx.INVALID, message))

    def _add_default_backend(self) -> None:
        """Adds spec.defaultBackend for each host for which no Ingress has a catch-all path."""
        spec = self.ingress.spec
        if spec.defaultBackend is None:
            return
        backend = self._resolve_backend(self.namespace, spec.defaultBackend.service)
        for host in sorted(self.rule_hosts & self.allowed_hosts):
            if (owner := self._owners.get((host, "", "prefix"))) is None:
                self._owners[host, "", "prefix"] = self
                rule = self._nginx.build_rule("", "prefix", backend, self._has_tls(host))
                self.rules.setdefault(host, []).append(self._with_source(rule, host, "", "Prefix"))
            elif not spec.rules:
                message = f"the default backend for all hosts is that of Ingress {owner.key}, which is older"
                self.warnings.append((ALREADY_TAKEN, message))

    def _iter_rules(self) -> Iterator[tuple[str, RouteRule]]:
        for rule in self.ingress.spec.rules:
            candidates = rule.host, *(self._nginx.aliases if rule.host else ())
            hosts = [host for host in candidates if host in self.allowed_hosts]
            if self._nginx.app_root:
                to_root = routes.Redirect(path=routes.PathRewrite("full", self._nginx.app_root))
                filters = routes.RouteFilters(redirect=to_root)
                yield from ((host, RouteRule("/", "exact", filters=filters)) for host in hosts)
            for http_path in rule.http.paths if rule.http is not None else ():
                is_regex = self._nginx.is_regex_path(http_path.path)
                path = (http_path.path if is_regex else unquote(http_path.path, errors="replace")) or "/"
                if not path.isprintable() or " " in path or "\ufffd" in path or len(path) > MAX_PATH_LENGTH:
                    message = (
                        f"path {http_path.path[:80]!r} has a space or control character, "
                        f"or is longer than {MAX_PATH_LENGTH}"
                    )
                    self.warnings.append((INVALID_PATH, message))
                    if not self._nginx.is_protected:
                        continue
                    backend = MISSING_BACKEND  # without a rule, an unprotected route of the host would serve the path
                else:
                    backend = self._resolve_backend(self.namespace, http_path.backend.service)
                kind = "start" if is_regex else "exact" if http_path.pathType == "Exact" else "prefix"
                path = path.rstrip("/") if kind == "prefix" else path
                route_rule = self._nginx.build_rule(path, kind, backend, self._has_tls(rule.host))
                route_rule = self._with_source(route_rule, rule.host, http_path.path or "/", http_path.pathType)
                is_closed = self._is_closed_by_third_party(http_path.backend.service)
                for covering in self._covering_rules(route_rule, http_path.path) if is_closed else [route_rule]:
                    yield from ((host, covering) for host in hosts)

    def _covering_rules(self, rule: RouteRule, path: str) -> Iterator[RouteRule]:
        """Yields the rules for a path that another controller's restriction has closed."""
        annotations = self.ingress.metadata.annotations
        if rule.nginx:
            source = replace(
                rule.nginx,
                protection=routes.Protection.ACCESS_CONTROL,
                allows_by_default=False,
                is_closed_by_third_party=True,
                outranks_prefixes=bool(declared_regex(path, annotations)),
            )
            rule = replace(rule, nginx=source)
        yield rule
        for pattern in covering_patterns(path[:MAX_PATH_LENGTH], rule.kind == "exact", annotations):
            if (wider := replace(rule, path=pattern, kind="start")) != rule:
                yield wider

    def _is_closed_by_third_party(self, ref: ServiceBackend | None) -> bool:
        """Returns whether the path to a Service is closed, and was written for another controller than nginx."""
        if self._nginx.has_third_party_restriction or (self._is_for_traefik and self._nginx.is_closed):
            return True
        return bool(self._backends.restricting_annotation(self.namespace, ref))

    def _with_source(self, rule: RouteRule, host: str, path: str, path_type: str) -> RouteRule:
        """Adds to a rule how the Ingress spells it, if that matters. Solvers have no say on the hosts that they use."""
        if self.is_acme_solver:
            return rule
        meta = self.ingress.metadata
        source = self._nginx.describe_path(
            host,
            path,
            path_type,
            created=meta.creationTimestamp or "",
            class_name=self.class_name,
            annotations=meta.annotations,
        )
        affects_coverage = source.is_regex or self._nginx.aliases or (self.namespace, host) in self._protected_hosts
        return replace(rule, nginx=source) if self._is_for_nginx or affects_coverage else rule

    @cached_property
    def _tls_names(self) -> set[str | None]:
        """The hosts of `spec.tls`. None stands for an entry without hosts, which covers all."""
        return {name for tls in self.ingress.spec.tls for name in tls.hosts or (None,)}

    def _has_tls(self, host: str) -> bool:
        return not self._tls_names.isdisjoint((None, host, f"*.{host.partition('.')[2]}"))

    def _resolve_backend(self, namespace: str, ref: ServiceBackend | None) -> RouteBackend:
        """Resolves a Service backend. Records a warning and returns MISSING_BACKEND on failure."""
        try:
            return self._backends.resolve(namespace, ref)
        except BackendError as error:
            self.warnings.append(error.event)
            return MISSING_BACKEND

    def resolve_annotation_backends(self, find_backend: BackendLookup) -> None:
        """Resolves the backends that annotations name: error pages and external authentication."""
        resolve_auth = cache(partial(self._resolve_auth, find_backend=find_backend))
        for host, host_rules in self.rules.items():
            host_rules[:] = [self._resolve_rule_backends(host, rule, resolve_auth) for rule in host_rules]

    def _resolve_rule_backends(
        self, host: str, rule: RouteRule, resolve_auth: Callable[[routes.AuthRequest, str], routes.AuthRequest | None]
    ) -> RouteRule:
        filters = rule.filters or routes.RouteFilters()
        if self._nginx.error_backend and rule.shares:
            pages = self._resolve_backend(self.namespace, ServiceBackend(self._nginx.error_backend))
            if pages != MISSING_BACKEND and self._nginx.error_codes:
                filters = replace(filters, errors=routes.ErrorPages(self._nginx.error_codes, pages))
            # With an error page for 503, the application's absence keeps that status.
            if pages != MISSING_BACKEND and not pages.external_name and 503 not in self._nginx.error_codes:
                rule = replace(rule, fallback=pages)
        if (admission := filters.admission) is not None and (auth := admission.auth) is not None:
            if (resolved := resolve_auth(auth, rule.nginx.host if rule.nginx else host)) is None:
                return replace(rule, filters=None, shares=_FAIL_CLOSED_BACKENDS)
            filters = replace(filters, admission=replace(admission, auth=resolved))
        return replace(rule, filters=filters) if filters != routes.RouteFilters() else rule

    def _resolve_auth(
        self, auth: routes.AuthRequest, host: str, find_backend: BackendLookup
    ) -> routes.AuthRequest | None:
        """Returns the request with its backend, or None if the rule for `host` must be closed."""
        name, _, port = auth.host.partition(":")
        if service := parse_service_name(name, self._lookups.cluster_domain):
            name, namespace = service
            return self._resolve_auth_service(auth, namespace, ServiceBackend(name, IngressPort(number=int(port))))
        is_variable = name.startswith("$")
        rule = find_backend(host if is_variable else name.lower(), port, auth.path.partition("?")[0])
        if isinstance(rule, str):
            message = f"{_AUTH_URL}: {rule}; or use the server's own URL, http://NAME.NAMESPACE.svc:PORT/PATH"
            self.warnings.append((nginx.INVALID, f"{message}; {nginx.FAIL_CLOSED_HINT}"))
            return None
        if rule.filters and (policy := rule.filters.admission):
            auth = replace(auth, rate=policy.rate, group=policy.group)
            auth = replace(auth, per_minute=policy.per_minute, unlimited=policy.unlimited)
        return replace(auth, host="" if is_variable else auth.host, backend=rule.shares[0].backend)

    def _resolve_auth_service(
        self, auth: routes.AuthRequest, namespace: str, ref: ServiceBackend
    ) -> routes.AuthRequest | None:
        """Resolves a Service's URL. The proxy's requests pass NetworkPolicies, so another namespace must allow them."""
        if (backend := self._resolve_backend(namespace, ref)) == MISSING_BACKEND:
            message = f"{_AUTH_URL}: {auth.host} is not a usable Service port"
            self.warnings.append((nginx.INVALID, f"{message}; {nginx.FAIL_CLOSED_HINT}"))
            return None
        auth = replace(auth, backend=backend)
        service = self._lookups.service(key := f"{backend.namespace}/{backend.service}")
        annotations = service.metadata.annotations if service is not None else {}
        if backend.namespace == self.namespace or allows_auth_from(annotations, self.namespace):
            return auth
        message = f"{_AUTH_URL}: Service {key} needs the annotation {ALLOW_AUTH_FROM}={self.namespace}"
        if ALLOW_AUTH_FROM not in annotations and auth in self._adopted_auth:
            self.warnings.append(("AuthAllowedSinceUpgrade", f"{message}; it works until the auth annotations change"))
            return replace(auth, adopted=True)
        self.warnings.append(("RefNotPermitted", f"{message}; {nginx.FAIL_CLOSED_HINT}"))
        return None

    @cached_property
    def _adopted_auth(self) -> set[routes.AuthRequest]:
        """The `auth-url` requests that this Ingress has made since before they needed permission."""
        document = self._lookups.published.own.get(self.key, RoutesDocument())
        filters = (rule.filters for listener in document.listeners for site in listener.sites for rule in site.rules)
        requests = (f.admission.auth for f in filters if f and f.admission and f.admission.auth)
        return {replace(auth, adopted=False) for auth in requests if auth.adopted or document.claims is None}

    def find_exposed_hosts(self, exposed: dict[tuple[str, str], str]) -> None:
        """Records whose rules would serve its protected paths if it is too large to publish even closed rules.

        `exposed` maps (namespace, host) to the responsible Ingress.
        """
        if self._nginx.is_protected and not self._closed_rules():
            for host in self.rules:
                for covering in (host, f"*.{host.partition('.')[2]}", ""):
                    exposed[self.namespace, covering] = self.key

    def close_exposed_hosts(self, exposed: Mapping[tuple[str, str], str]) -> None:
        """Closes its rules for the hosts that `find_exposed_hosts` has recorded, and for their aliases."""
        for host, rules in self.rules.items() if not self.is_acme_solver else ():
            for index, rule in enumerate(rules):
                original = rule.nginx.host if rule.nginx else host
                cause = exposed.get((self.namespace, host)) or exposed.get((self.namespace, original))
                if cause and cause != self.key:
                    rules[index] = _fail_closed(rule)
                    message = f"{host or 'any host'} gets status 503: the protected routes of Ingress {cause}"
                    self.warnings.append((TOO_LARGE, f"{message} {_TOO_LARGE_HINT}"))

    def _closed_rules(self) -> RulesByHost:
        """Returns its rules with status 503 for every request; none if these do not fit into a document."""
        closed = {host: [_fail_closed(rule) for rule in rules] for host, rules in self.rules.items()}
        claims = host_owners.truncate_hostname_claims(self._host_table.claims(self.key))
        return closed if remaining_bytes(closed, claims) >= 0 else {}

    def build_document(
        self, certified: dict[str, tuple[str, str]], uncertified: dict[tuple[str, str], set[str]]
    ) -> None:
        claims = self._host_table.claims(self.key)
        truncated = host_owners.truncate_hostname_claims(claims)
        rules = self.rules
        free_bytes = remaining_bytes(rules, truncated) if truncated == claims else -1
        if free_bytes < 0:
            self.warnings.append((TOO_LARGE, f"its routes {_TOO_LARGE_HINT}"))
            # Without rules, an unprotected route of the host would serve the protected paths.
            rules = self._closed_rules() if self._nginx.is_protected else {}
        self.document = new_document(rules, truncated)  # this stays if the certificates fail
        if free_bytes >= 0 and not self.is_acme_solver:
            self._add_isolated_rules()
            free_bytes = MAX_BYTES - routes.encoded_size(self.document)
        certificates = tuple(self._iter_certificates(certified, uncertified, max(free_bytes, 0)))
        self.document = replace(
            self.document, listeners=(replace(self.document.listeners[0], certificates=certificates),)
        )

    def _add_isolated_rules(self) -> None:
        """Adds `isolated_rules` to the document. If they do not fit, protected ones are closed."""
        closed = {host: list(map(_fail_closed, rules)) for host, rules in self.isolated_rules.items()}
        for rules in (self.isolated_rules, closed if self._nginx.is_protected else {}):
            if rules and remaining_bytes(rules, ()) < 0:
                self.warnings.append((TOO_LARGE, f"its routes {_TOO_LARGE_HINT}"))
                continue
            sites = new_document(rules, ()).listeners[0].sites
            if self._extend_document(replace(self.document, namespace=self.namespace, isolated_sites=sites)):
                return

    def add_passthrough_and_endpoints(self, all_rules: RulesByHost) -> None:
        """Adds the listeners for `ssl-passthrough` and the addresses of ExternalName backends to the document."""
        listeners = self.document.listeners
        for host in sorted(self.rules) if listeners and self._nginx.ssl_passthrough else ():
            try:
                listeners += (passthrough_listener(host, all_rules),)
            except ValueError as error:
                message = f"annotation {nginx.PREFIX}ssl-passthrough: TLS for {host or 'any host'} ends at the proxy"
                self.warnings.append((nginx.INVALID, f"{message}, since {error}"))
        endpoints = tuple(sorted(self._backends.external_endpoints))
        if endpoints or listeners[1:]:
            self._extend_document(replace(self.document, listeners=listeners, external_endpoints=endpoints))

    def _extend_document(self, document: RoutesDocument) -> bool:
        """Replaces the document by a larger one if that fits. Returns whether it does."""
        if routes.encoded_size(document) > MAX_BYTES:
            self.warnings.append((TOO_LARGE, f"its routes and certificates {_TOO_LARGE_HINT}"))
            return False
        self.document = document
        return True

    def manually_certified_hosts(self, store: AutomaticCertificates) -> set[str]:
        """Returns the hosts that must get no automatic certificate: they opt out, or their Secret exists."""
        if self.is_acme_solver:
            return set()
        if store.is_opted_out(self.ingress.metadata.annotations) or self.document.listeners[1:]:  # TLS passthrough
            return self.allowed_hosts
        existing = [tls for tls in self.ingress.spec.tls if self._lookups.secret(f"{self.namespace}/{tls.secretName}")]
        return self.allowed_hosts & {host for tls in existing for host in tls.hosts or self.rule_hosts}

    def add_automatic_certificates(self, store: AutomaticCertificates, excluded: set[str]) -> None:
        """Requests certificates for the routed hosts that are not `excluded`, and adds those already issued."""
        if self.is_acme_solver or not self.document.listeners:
            return
        listener, *others = self.document.listeners
        routed = {site.host for site in listener.sites} - excluded
        named = {host for tls in self.ingress.spec.tls for host in tls.hosts if wildcard_for(host) in routed}
        routed.update(filter(self._check_tls_host, sorted(named - excluded)))
        eligible = store.eligible_hosts(routed, self.namespace)
        if not (hosts := store.within_limit(eligible)):
            return
        issued = store.certificates(hosts)
        document = replace(
            self.document,
            listeners=(replace(listener, certificates=(*listener.certificates, *issued.values())), *others),
            acme_hosts=store.requests(hosts),
            source_uid=self.ingress.metadata.uid,
        )
        if not self._extend_document(document):
            return
        self.certificates |= {key: certificate.pem for key, certificate in issued.items()}
        covered = hosts | {host for host in routed if wildcard_for(host) in hosts}
        covered |= set(map(wildcard_for, hosts)) - routed  # a wildcard in spec.tls only stands for the rules' hosts
        replaced = {_secret_not_found(tls.secretName) for tls in self.ingress.spec.tls if covered.issuperset(tls.hosts)}
        self.warnings = [warning for warning in self.warnings if warning not in replaced]
        if len(eligible) > MAX_HOSTS:
            self.warnings.append(TOO_MANY_HOSTS)

    def _iter_certificates(
        self, owners: dict[str, tuple[str, str]], uncertified: dict[tuple[str, str], set[str]], free_bytes: int
    ) -> Iterator[routes.SiteCertificate]:
        """Yields the Ingress's valid certificates, as far as they fit into `free_bytes`.

        `owners` maps each host to the key of the Ingress that provides its certificate, and that certificate.
        """
        key = self.key
        aliases = self._nginx.aliases
        for tls in self.ingress.spec.tls:
            if not tls.secretName:
                continue
            secret = self._lookups.secret(f"{self.namespace}/{tls.secretName}")
            if secret is None:
                self.warnings.append(_secret_not_found(tls.secretName))
                continue
            try:
                pem = self._lookups.chain_and_key(secret.data)
                hosts = tls.hosts or [rule.host for rule in self.ingress.spec.rules if rule.host] or dns_names(pem)
            except ValueError as error:
                self.warnings.append((INVALID_CERTIFICATE, f'secret "{tls.secretName}": {error}'))
                continue
            if not hosts:
                message = f'secret "{tls.secretName}": the certificate is for no host name, and spec.tls lists no hosts'
                self.warnings.append((INVALID_CERTIFICATE, message))
            names = [*hosts, *(sni_names(pem) if uncertified and tls.secretName not in self.certificates else ())]
            self.certificates[tls.secretName] = pem
            # An exact entry wins over another namespace's certificate for the same wildcard.
            covered = [host for wildcard in names for host in sorted(uncertified.pop((self.namespace, wildcard), ()))]
            hosts = [host for host in dict.fromkeys((*hosts, *aliases, *covered)) if self._check_tls_host(host)]
            owned_hosts = [host for host in hosts if owners.setdefault(host, (key, pem))[0] == key]
            for host in sorted(set(hosts) - set(owned_hosts)):
                owner, owner_pem = owners[host]
                if owner_pem != pem:  # Ingresses that divide the paths of a host often name the same Secret
                    message = f"the certificate for {host} is that of Ingress {owner}, which is older"
                    self.warnings.append((ALREADY_TAKEN, message))
            if not owned_hosts:
                continue
            certificate = routes.SiteCertificate(pem, tuple(owned_hosts))
            # `len(pem)` is compared first, since it is cheap: Ingresses may name a large Secret thousands of times.
            if len(pem) > free_bytes or (needed := routes.encoded_size(certificate) + len(",")) > free_bytes:
                message = f'the certificates up to that in secret "{tls.secretName}" {_TOO_LARGE_HINT}'
                self.warnings.append((TOO_LARGE, message))
                free_bytes = 0
                continue
            free_bytes -= needed
            yield certificate


def _secret_not_found(name: str) -> WarningEvent:
    return INVALID_CERTIFICATE, f'secret "{name}" not found'


def _fail_closed(rule: RouteRule) -> RouteRule:
    closed = RouteRule(rule.path, rule.kind, shares=_FAIL_CLOSED_BACKENDS, namespace=rule.namespace, nginx=rule.nginx)
    return replace(closed, is_shadowed=rule.is_shadowed)


def _protects_other_spelling(rule: RouteRule, older_rules: Iterable[RouteRule]) -> bool:
    """Returns whether a protected path only collides with one that differs for ingress-nginx, like /a and /a/."""
    if (source := rule.nginx) is None or not source.protection:
        return False
    older = [other.nginx for other in older_rules if (other.path, other.kind) == (rule.path, rule.kind)]
    if source.allows_by_default and any(other and other.protection and not other.allows_by_default for other in older):
        return False  # both have the same rank, so a proxy may prefer either
    return any(other and other.namespace == source.namespace and other.path != source.path for other in older)
