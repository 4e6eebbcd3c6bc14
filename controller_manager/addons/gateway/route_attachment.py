"""Validates the listeners of all Gateways and attaches routes to them. No I/O.

An object that causes an error is skipped and reported through `ErrorIsolator`, so that it cannot affect the others.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from component_base.error_isolation import ErrorIsolator
from contracts.hostname_ownership import HostClaim
from contracts.routes import MAX_BYTES, AcmeHost, ProxyListener, RoutesDocument, VirtualHost, encoded_size
from controller_manager.addons.gateway.hostname_ownership import GatewayHostnameOwners, Parent
from controller_manager.addons.gateway.kinds import GROUP, FromNamespaces, Gateway, ObjectRef, ParentRef, Route
from controller_manager.addons.gateway.listeners import (
    ListenerKey,
    ListenerState,
    NamespaceLabelsGetter,
    allows_namespace,
    intersect_hostnames,
    reject_shared_port_conflicts,
    validate_listeners,
)
from controller_manager.addons.gateway.references import (
    ConditionFailure,
    ReferenceResolver,
    Referrer,
    UnresolvedRefError,
)
from controller_manager.addons.gateway.route_translation import RouteTranslator
from controller_manager.addons.ingress.host_owners import HOST_NOT_SHARED, PublishedRoutes, truncate_hostname_claims

#: Route kinds that take a whole port; the oldest route wins.
L4_ROUTE_KINDS = ("TCPRoute", "UDPRoute")
TOO_LARGE = (
    "TooLarge",
    f"the Gateway's routes and certificates need more than {MAX_BYTES >> 20} MiB, and this namespace has the most; "
    "remove some, or move them to another Gateway",
)
#: The space in which the namespaces that are rejected as too large keep their hosts.
MAX_REJECTED_CLAIM_BYTES = MAX_BYTES // 8


@dataclass(frozen=True, slots=True)
class RouteParentState:
    """The result of attaching a Gateway API route to one parentRef: why it was rejected, and any unresolved
    reference.
    """

    ref: ParentRef
    rejection: ConditionFailure | None
    unresolved: ConditionFailure | None
    #: A message for each of the route's hosts that belongs to another namespace.
    denials: tuple[str, ...] = ()


@dataclass(slots=True)
class GatewayState:
    """A Gateway with its validated listeners and their attached routes."""

    gateway: Gateway
    translator: RouteTranslator
    #: Why the Gateway is not accepted.
    rejection: ConditionFailure | None = None
    unresolved: ConditionFailure | None = None
    own_listeners: list[ListenerState] = field(default_factory=list)
    #: The listeners of the ListenerSets that it allows, by their keys.
    set_listeners: dict[str, list[ListenerState]] = field(default_factory=dict)
    accepted_listeners: dict[ListenerKey, ListenerState] = field(default_factory=dict)
    claims: tuple[HostClaim, ...] = ()
    #: Warnings about hosts that are shared since the upgrade.
    notices: Sequence[str] = ()
    acme_hosts: tuple[AcmeHost, ...] = ()
    has_too_many_acme_hosts: bool = False
    #: The approximate size of each namespace's attached rules, in bytes.
    rule_bytes: Counter[str] = field(default_factory=Counter)
    #: The namespaces whose routes and ListenerSets are rejected; see `size_limit.py`.
    oversized: Set[str] = frozenset()

    @property
    def listeners(self) -> list[ListenerState]:
        return [listener for group in (self.own_listeners, *self.set_listeners.values()) for listener in group]

    @property
    def usable_listeners(self) -> list[ListenerState]:
        return [listener for listener in self.listeners if listener.is_usable] if self.rejection is None else []


@dataclass(slots=True)
class ResolvedGateways:
    #: All by `namespace/name`.
    gateways: dict[str, GatewayState] = field(default_factory=dict)
    #: The Gateway of each ListenerSet.
    listener_sets: dict[str, tuple[Gateway, GatewayState]] = field(default_factory=dict)
    #: By (kind, `namespace/name`).
    routes: dict[tuple[str, str], list[RouteParentState]] = field(default_factory=dict)


def _oldest_first(obj: Gateway | Route) -> tuple[str, str]:
    return obj.metadata.creationTimestamp or "", obj.metadata.key


def resolve_gateways(
    gateways: Iterable[Gateway],
    listener_sets: Iterable[Gateway],
    routes: Mapping[str, Sequence[Route]],
    references: ReferenceResolver,
    labels: NamespaceLabelsGetter,
    errors: ErrorIsolator,
    *,
    is_shared: bool = False,
    published: PublishedRoutes | None = None,
    oversized: Mapping[str, Set[str]] | None = None,
) -> ResolvedGateways:
    """Validates all listeners and attaches the routes.

    `gateways` are the Gateways of our classes, oldest first; `routes` are keyed by kind. With `is_shared`, all Gateways
    have the same addresses. `oversized` has the namespaces to reject, by Gateway.
    """
    resolved = ResolvedGateways()
    parents: dict[tuple[str, str], Parent] = {}
    for gateway in gateways:
        with errors.isolate(f"Gateway {gateway.metadata.key}"):
            state = resolved.gateways[gateway.metadata.key] = _validate_gateway(gateway, references)
            state.oversized = (oversized or {}).get(gateway.metadata.key, frozenset())
            parents["Gateway", gateway.metadata.key] = gateway, gateway
    for listener_set in sorted(listener_sets, key=_oldest_first):
        ref = listener_set.spec.parentRef
        parent = resolved.gateways.get(_parent_key(ref, listener_set.metadata.namespace)) if ref is not None else None
        if parent is not None and ref is not None and (ref.group, ref.kind) == (GROUP, "Gateway"):
            allowed = parent.gateway.spec.allowedListeners.get("namespaces", FromNamespaces("None"))
            with errors.isolate(f"ListenerSet {listener_set.metadata.key}"):
                if allows_namespace(allowed, parent.gateway, listener_set.metadata.namespace, labels):
                    parents["ListenerSet", listener_set.metadata.key] = listener_set, parent.gateway
                resolved.listener_sets[listener_set.metadata.key] = listener_set, parent
    hosts = GatewayHostnameOwners(parents, labels, is_shared)
    _claim_hosts(hosts, routes, errors)
    hosts.resolve(published or PublishedRoutes())
    for (kind, key), (owner, gateway) in parents.items():
        with errors.isolate(f"listeners of {kind} {key}"):
            state = resolved.gateways[gateway.metadata.key]
            if owner.metadata.namespace in state.oversized - {gateway.metadata.namespace}:
                state.set_listeners[key] = [
                    ListenerState(owner, spec, rejection=TOO_LARGE) for spec in owner.spec.listeners
                ]
                continue
            listeners = validate_listeners(
                owner,
                gateway,
                state.accepted_listeners,
                references,
                partial(hosts.denial_reason, owner, (owner, gateway)),
            )
            if owner is gateway:
                state.own_listeners = listeners
            else:
                state.set_listeners[key] = listeners
    if is_shared:
        reject_shared_port_conflicts(state.listeners for state in resolved.gateways.values())
    for kind, routes_of_kind in routes.items():
        for route in sorted(routes_of_kind, key=_oldest_first):
            with errors.isolate(f"{kind} {route.metadata.key}"):
                resolved.routes[kind, route.metadata.key] = list(
                    _attach_to_parents(resolved, route, kind, labels, hosts)
                )
    for key, state in resolved.gateways.items():
        for listener in state.usable_listeners:
            if not listener.spec.hostname and (is_shared or listener.owner is not state.gateway):
                with errors.isolate(f"certificates of Gateway {key}"):
                    listener.certificates = tuple(hosts.certificates(listener, state.gateway))
        state.claims, state.notices = _limit_claims(hosts.claims(key), state.oversized), hosts.notices[key]
    return resolved


def _claim_hosts(hosts: GatewayHostnameOwners, routes: Mapping[str, Sequence[Route]], errors: ErrorIsolator) -> None:
    # New hosts are claimed in order of the last write, since an old route may have been edited after a newer one was
    # created.
    with_hosts = [
        (kind, route)
        for kind, routes_of_kind in routes.items()
        if kind not in L4_ROUTE_KINDS
        for route in routes_of_kind
    ]
    for kind, route in sorted(with_hosts, key=lambda pair: int(pair[1].metadata.resourceVersion or 0)):
        with errors.isolate(f"hosts of {kind} {route.metadata.key}"):
            hosts.add_route(route)


def _limit_claims(claims: Sequence[HostClaim], oversized: Set[str]) -> tuple[HostClaim, ...]:
    rejected = [claim for claim in claims if claim.namespace in oversized]
    kept = set(truncate_hostname_claims(rejected, MAX_REJECTED_CLAIM_BYTES))
    return tuple(claim for claim in claims if claim.namespace not in oversized or claim in kept)


def _parent_key(ref: ParentRef, namespace: str) -> str:
    return f"{ref.namespace or namespace}/{ref.name}"


def _validate_gateway(gateway: Gateway, references: ReferenceResolver) -> GatewayState:
    spec = gateway.spec
    key = gateway.metadata.key
    state = GatewayState(gateway, RouteTranslator(references, key))
    if spec.infrastructure.get("parametersRef"):
        state.rejection = "InvalidParameters", "spec.infrastructure.parametersRef: parameters are not supported"
    elif unsupported := {address.get("type", "IPAddress") for address in spec.addresses} - {"IPAddress"}:
        state.rejection = (
            "UnsupportedAddress",
            f"spec.addresses: type {min(unsupported)} is not supported, only IPAddress",
        )
    if ref := (spec.tls.get("backend") or {}).get("clientCertificateRef"):
        referrer = Referrer("Gateway", gateway.metadata.namespace)
        try:
            state.translator.client_cert = references.resolve_certificate(
                ObjectRef(**ref), referrer, "InvalidClientCertificateRef"
            )
        except UnresolvedRefError as error:
            state.unresolved = error.problem
    return state


def _attach_to_parents(
    resolved: ResolvedGateways, route: Route, kind: str, labels: NamespaceLabelsGetter, hosts: GatewayHostnameOwners
) -> Iterable[RouteParentState]:
    for ref in route.spec.parentRefs:
        key = _parent_key(ref, route.metadata.namespace)
        if (ref.group, ref.kind) == (GROUP, "Gateway") and key in resolved.gateways:
            state = resolved.gateways[key]
            yield attach_route(route, kind, ref, state.own_listeners, labels, state, hosts)
        elif (ref.group, ref.kind) == (GROUP, "ListenerSet") and key in resolved.listener_sets:
            _, state = resolved.listener_sets[key]
            yield attach_route(route, kind, ref, state.set_listeners.get(key, ()), labels, state, hosts)


def attach_route(
    route: Route,
    kind: str,
    ref: ParentRef,
    listeners: Sequence[ListenerState],
    labels: NamespaceLabelsGetter,
    state: GatewayState,
    owners: GatewayHostnameOwners,
) -> RouteParentState:
    """Attaches a route to the listeners that its parentRef selects and that allow it. Returns the parent's status.

    Call it for the oldest route first.
    """
    rules, unresolved = state.translator.translate(route, kind)
    if route.metadata.namespace in state.oversized:
        return RouteParentState(ref, TOO_LARGE, unresolved)
    accepted = [candidate for candidate in listeners if candidate.rejection is None]
    referenced = [
        candidate
        for candidate in accepted
        if ref.sectionName in (None, candidate.spec.name) and ref.port in (None, candidate.spec.port)
    ]
    if not referenced:
        criteria = " ".join(
            f"{label} {value}" for label, value in (("name", ref.sectionName), ("port", ref.port)) if value
        )
        message = f"{ref.kind} {ref.name} has no listener{f' with {criteria}' if criteria else ''} that is accepted"
        return RouteParentState(ref, ("NoMatchingParent", message), unresolved)
    allowing = [candidate for candidate in referenced if candidate.accepts(kind, route.metadata.namespace, labels)]
    if not allowing:
        message = f"no listener of {ref.kind} {ref.name} allows a {kind} of namespace {route.metadata.namespace}"
        return RouteParentState(ref, ("NotAllowedByListeners", message), unresolved)
    common_hosts = [
        (candidate, intersect_hostnames(candidate.spec.hostname, route.spec.hostnames)) for candidate in allowing
    ]
    if not any(hosts for _, hosts in common_hosts):
        message = f"no listener of {ref.kind} {ref.name} matches any of these hosts: {', '.join(route.spec.hostnames)}"
        return RouteParentState(ref, ("NoMatchingListenerHostname", message), unresolved)
    catch_all = [(rank, replace(rule, namespace=route.metadata.namespace)) for rank, rule in rules]
    size = sum(encoded_size(rule) for _, rule in catch_all)
    denials: dict[str, str] = {}
    for listener, hosts in common_hosts:
        denials |= {host: owners.denial_reason(route, (listener.owner, state.gateway), host) for host in hosts}
        allowed = [host for host in hosts if not denials[host]]
        listener.attached_routes += bool(allowed)
        for host in allowed:
            state.rule_bytes[route.metadata.namespace] += len(host) + size
            if kind in L4_ROUTE_KINDS:
                listener.rules_by_host.setdefault(host, list(rules))
            else:
                listener.rules_by_host.setdefault(host, []).extend(catch_all if host[:1] in ("", "*") else rules)
    messages = tuple(filter(None, denials.values()))
    return RouteParentState(
        ref, (HOST_NOT_SHARED, messages[0]) if all(denials.values()) else None, unresolved, messages
    )


def build_routes_document(state: GatewayState, ports: Mapping[int, int]) -> RoutesDocument:
    """Builds the proxy configuration for a Gateway. `ports` maps listener ports to the proxies' host ports."""
    proxy_listeners = []
    for listener_state in state.usable_listeners:
        spec = listener_state.spec
        if spec.protocol != "UDP" and spec.port in ports:
            virtual_hosts = tuple(
                VirtualHost(host, tuple(rule for _, rule in sorted(ranked, key=lambda pair: pair[0])))
                for host, ranked in sorted(listener_state.rules_by_host.items())
            )
            protocol = "http" if spec.protocol in ("HTTP", "HTTPS") else "tcp"
            port = ports[spec.port]
            host = spec.hostname.lower()
            listener = ProxyListener(
                port,
                protocol,
                listener_state.tls_mode,
                host,
                virtual_hosts,
                listener_state.certificates,
                listener_state.client_auth,
                spec.port,
            )
            proxy_listeners.append(
                replace(listener, namespaces=(listener_state.owner.metadata.namespace,))
                if host.startswith("*")
                else listener
            )
    if state.acme_hosts and 80 in ports and all(listener.outside_port != 80 for listener in proxy_listeners):
        proxy_listeners.append(ProxyListener(ports[80]))  # only for HTTP-01 challenges
    uid = state.gateway.metadata.uid if state.acme_hosts else ""
    return RoutesDocument(tuple(proxy_listeners), state.claims, acme_hosts=state.acme_hosts, source_uid=uid)
