"""Applies host ownership to Gateways, ListenerSets and routes. Pure.

A listener claims its `hostname`, and a route the hosts that it has in common with the listeners that admit it. Only
specs count, so a listener keeps its host while its certificate is missing. A listener with a hostname delegates it to
what `allowedRoutes` and `allowedListeners` admit, on that Gateway only.
"""

from collections.abc import Iterable, Iterator, Mapping

from contracts.hostname_ownership import (
    SHARE_HOSTS,
    HostClaim,
    host_pattern,
    listed_namespaces,
    overlapping_patterns,
)
from contracts.routes import SiteCertificate
from controller_manager.addons.gateway.kinds import GROUP, Gateway, Listener, Route
from controller_manager.addons.gateway.listeners import (
    ListenerState,
    NamespaceLabelsGetter,
    allows_namespace,
    intersect_hostnames,
)
from controller_manager.addons.ingress.certificates import sni_names
from controller_manager.addons.ingress.host_owners import (
    HostnameOwners,
    HostnameUseRequest,
    PublishedRoutes,
    is_acme_solver,
    is_trusted_solver_namespace,
)

#: A Gateway or ListenerSet, and its Gateway.
Parent = tuple[Gateway, Gateway]


class GatewayHostnameOwners:
    """Decides which Gateways, ListenerSets and routes may use each hostname.

    Call `add_route` for each route and then `resolve` before any other method. `parents` maps (kind, `namespace/name`)
    to route parents, Gateways first. Unless `is_shared`, each Gateway has its own address, so ownership is decided per
    Gateway.
    """

    def __init__(
        self, parents: Mapping[tuple[str, str], Parent], labels: NamespaceLabelsGetter, is_shared: bool
    ) -> None:
        self._parents = parents
        self._labels = labels
        self._is_shared = is_shared
        #: By Gateway and hostname.
        self._listeners: dict[tuple[str, str], list[tuple[Gateway, Listener]]] = {}
        self._requests: list[HostnameUseRequest] = []
        self._owners: dict[str, HostnameOwners] = {}
        #: Warnings about hosts that are shared since the upgrade, by Gateway.
        self.notices: dict[str, list[str]] = {}
        for owner, gateway in parents.values():
            for listener in owner.spec.listeners:
                if host := listener.hostname.lower():
                    self._listeners.setdefault((gateway.metadata.key, host), []).append((owner, listener))
                    self._requests.append(self._host_request(owner, (owner, gateway), host))

    def add_route(self, route: Route) -> None:
        if not _is_acme_solver(route):
            self._requests += self._route_requests(route)

    def resolve(self, published: PublishedRoutes) -> None:
        by_gateway: dict[str, list[HostnameUseRequest]] = {
            gateway.metadata.key: [] for _, gateway in self._parents.values()
        }
        for request in self._requests:
            by_gateway[request.source].append(request)
        shared = HostnameOwners(published, self._requests) if self._is_shared else None
        for key, requests in by_gateway.items():
            own_documents = {key: published.own[key]} if key in published.own else {}
            owners = self._owners[key] = shared or HostnameOwners(PublishedRoutes(own_documents), requests)
            self.notices[key] = sorted(set(filter(None, map(owners.upgrade_notice, requests))))

    def denial_reason(self, requester: Gateway | Route, parent: Parent, host: str) -> str:
        """Returns why a route, or a listener of a Gateway or ListenerSet, may not use a host; "" if it may."""
        request = self._host_request(requester, parent, host)
        owners = self._owners[request.source]
        if isinstance(requester, Route) and _is_acme_solver(requester):
            return (
                ""
                if is_trusted_solver_namespace(request.namespace, self._labels(request.namespace))
                else owners.check_non_owning_use(request)
            )
        return owners.denial_reason(request)

    def claims(self, gateway: str) -> tuple[HostClaim, ...]:
        return self._owners[gateway].claims(gateway)

    def certificates(self, listener: ListenerState, gateway: Gateway) -> Iterator[SiteCertificate]:
        """Yields the TLS certificates of a Gateway listener that has no hostname.

        The proxy selects among them by SNI.
        """
        owners = self._owners[gateway.metadata.key]
        parent = (listener.owner, gateway)
        names = {certificate: sni_names(certificate.pem) for certificate in listener.certificates}
        unlisted_hosts = sorted(set(listener.rules_by_host).difference(*names.values()))
        for certificate, sans in names.items():
            requests = {
                name: self._host_request(listener.owner, parent, host_pattern(name, one_label=True)) for name in sans
            }
            hosts = [name for name, request in requests.items() if not owners.check_non_owning_use(request)]
            if sans and len(hosts) == len(sans):
                yield certificate
                hosts = []
            if self._is_shared:  # an exact entry wins over another namespace's certificate for the same wildcard
                hosts += [host for host in unlisted_hosts if f"*.{host.partition('.')[2]}" in sans]
            if hosts:
                yield SiteCertificate(certificate.pem, tuple(hosts))

    def _route_requests(self, route: Route) -> Iterable[HostnameUseRequest]:
        namespace = route.metadata.namespace
        for ref in route.spec.parentRefs:
            parent = self._parents.get((ref.kind, f"{ref.namespace or namespace}/{ref.name}"))
            if parent is None or ref.group != GROUP:
                continue
            for listener in parent[0].spec.listeners:
                is_referenced = ref.sectionName in (None, listener.name) and ref.port in (None, listener.port)
                if is_referenced and allows_namespace(
                    listener.allowedRoutes.namespaces, parent[0], namespace, self._labels
                ):
                    for host in intersect_hostnames(listener.hostname, route.spec.hostnames):
                        yield self._host_request(route, parent, host)

    def _host_request(self, requester: Gateway | Route, parent: Parent, host: str) -> HostnameUseRequest:
        holder, gateway = parent
        namespace = requester.metadata.namespace
        delegated_by = set()
        for hostname in overlapping_patterns(host):
            for owner, listener in self._listeners.get((gateway.metadata.key, hostname), ()):
                allowed = listener.allowedRoutes.namespaces
                admits_route = isinstance(requester, Route) and allows_namespace(
                    allowed, owner, namespace, self._labels
                )
                admits_set = owner is gateway and holder is not gateway
                if admits_route or admits_set:
                    delegated_by.add((owner.metadata.namespace, hostname))
        parents = tuple(sorted({holder.metadata.namespace, gateway.metadata.namespace} - {namespace}))
        shared_with = listed_namespaces(requester.metadata.annotations, SHARE_HOSTS)
        return HostnameUseRequest(gateway.metadata.key, host, namespace, shared_with, parents, frozenset(delegated_by))


def _is_acme_solver(route: Route) -> bool:
    matches = (match for rule in route.spec.rules for match in rule.matches or [{}])
    return is_acme_solver([(match.get("path") or {}).get("value", "/") for match in matches])
