"""Validates the listeners of all Gateways and attaches routes to them. No I/O.

An object that causes an error is skipped and reported through `ErrorIsolator`, so that it cannot affect the others.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from component_base.error_isolation import ErrorIsolator
from controller_manager.gateway.hosts import GatewayHosts, Parent
from controller_manager.gateway.kinds import GROUP, FromNamespaces, Gateway, ObjectRef, ParentRef, Route
from controller_manager.gateway.listeners import (
    Labels,
    ListenerKey,
    ListenerState,
    intersect,
    reject_shared_port_conflicts,
    selects,
    validate_listeners,
)
from controller_manager.gateway.references import Problem, ReferenceResolver, Referrer, UnresolvedRefError
from controller_manager.gateway.rules import RouteTranslator
from controller_manager.ingress.host_owners import NOT_SHARED, Published
from kubeclient.contracts.host_names import HostClaim
from kubeclient.contracts.routes import ProxyListener, RoutesDocument, VirtualHost

#: Route kinds that take a whole port; the oldest route wins.
WHOLE_PORT = ("TCPRoute", "UDPRoute")


@dataclass(frozen=True, slots=True)
class ParentState:
    """What a route's status says about one of its parents."""

    ref: ParentRef
    refused: Problem | None
    unresolved: Problem | None
    #: A message for each of the route's hosts that belongs to another namespace.
    denials: tuple[str, ...] = ()


@dataclass(slots=True)
class GatewayState:
    """A Gateway with its validated listeners and their attached routes."""

    gateway: Gateway
    translator: RouteTranslator
    #: Why the Gateway is not accepted.
    refused: Problem | None = None
    unresolved: Problem | None = None
    own: list[ListenerState] = field(default_factory=list)
    #: The listeners of the ListenerSets that it allows, by their keys.
    sets: dict[str, list[ListenerState]] = field(default_factory=dict)
    taken: dict[ListenerKey, ListenerState] = field(default_factory=dict)
    claims: tuple[HostClaim, ...] = ()
    #: Warnings about hosts that are shared since the upgrade.
    notices: Sequence[str] = ()

    @property
    def listeners(self) -> list[ListenerState]:
        return [one for some in (self.own, *self.sets.values()) for one in some]

    @property
    def served(self) -> list[ListenerState]:
        return [one for one in self.listeners if one.is_usable] if self.refused is None else []


@dataclass(slots=True)
class ResolvedGateways:
    #: All by `namespace/name`.
    gateways: dict[str, GatewayState] = field(default_factory=dict)
    #: The Gateway of each ListenerSet.
    sets: dict[str, tuple[Gateway, GatewayState]] = field(default_factory=dict)
    #: By (kind, `namespace/name`).
    routes: dict[tuple[str, str], list[ParentState]] = field(default_factory=dict)


def decide(
    gateways: Iterable[Gateway],
    sets: Iterable[Gateway],
    routes: Mapping[str, Sequence[Route]],
    references: ReferenceResolver,
    labels: Labels,
    troubles: ErrorIsolator,
    *,
    is_shared: bool = False,
    published: Published | None = None,
) -> ResolvedGateways:
    """Validates all listeners and attaches the routes.

    `gateways` are the Gateways of our classes, oldest first; `routes` are keyed by kind. With `is_shared`, all Gateways
    have the same addresses.
    """
    decision = ResolvedGateways()
    parents: dict[tuple[str, str], Parent] = {}
    for gateway in gateways:
        with troubles.of(f"Gateway {gateway.metadata.key}"):
            decision.gateways[gateway.metadata.key] = _state(gateway, references)
            parents["Gateway", gateway.metadata.key] = gateway, gateway
    for one in sorted(sets, key=lambda one: (one.metadata.creationTimestamp or "", one.metadata.key)):
        ref = one.spec.parentRef
        parent = decision.gateways.get(_key(ref, one.metadata.namespace)) if ref is not None else None
        if parent is not None and ref is not None and (ref.group, ref.kind) == (GROUP, "Gateway"):
            wanted = parent.gateway.spec.allowedListeners.get("namespaces", FromNamespaces("None"))
            with troubles.of(f"ListenerSet {one.metadata.key}"):
                if selects(wanted, parent.gateway, one.metadata.namespace, labels):
                    parents["ListenerSet", one.metadata.key] = one, parent.gateway
                decision.sets[one.metadata.key] = one, parent
    hosts = GatewayHosts(parents, labels, is_shared)
    # New hosts are claimed in order of the last write, since an old route may have been edited after a newer one was
    # created.
    with_hosts = [(kind, route) for kind, found in routes.items() if kind not in WHOLE_PORT for route in found]
    for kind, route in sorted(with_hosts, key=lambda pair: int(pair[1].metadata.resourceVersion or 0)):
        with troubles.of(f"hosts of {kind} {route.metadata.key}"):
            hosts.add_route(route)
    hosts.resolve(published or Published())
    for (kind, key), (owner, gateway) in parents.items():
        with troubles.of(f"listeners of {kind} {key}"):
            state = decision.gateways[gateway.metadata.key]
            listeners = validate_listeners(
                owner, gateway, state.taken, references, partial(hosts.denial, owner, (owner, gateway))
            )
            if owner is gateway:
                state.own = listeners
            else:
                state.sets[key] = listeners
    if is_shared:
        reject_shared_port_conflicts(state.listeners for state in decision.gateways.values())
    for kind, found in routes.items():
        for route in sorted(found, key=lambda one: (one.metadata.creationTimestamp or "", one.metadata.key)):
            with troubles.of(f"{kind} {route.metadata.key}"):
                decision.routes[kind, route.metadata.key] = list(_parents(decision, route, kind, labels, hosts))
    for key, state in decision.gateways.items():
        for listener in state.served:
            if not listener.spec.hostname and (is_shared or listener.owner is not state.gateway):
                with troubles.of(f"certificates of Gateway {key}"):
                    listener.certificates = tuple(hosts.certificates(listener, state.gateway))
        state.claims, state.notices = hosts.claims(key), hosts.notices[key]
    return decision


def _key(ref: ParentRef, namespace: str) -> str:
    return f"{ref.namespace or namespace}/{ref.name}"


def _state(gateway: Gateway, references: ReferenceResolver) -> GatewayState:
    spec, key = gateway.spec, gateway.metadata.key
    found = GatewayState(gateway, RouteTranslator(references, key))
    if spec.infrastructure.get("parametersRef"):
        found.refused = "InvalidParameters", "spec.infrastructure.parametersRef: parameters are not supported"
    elif odd := {one.get("type", "IPAddress") for one in spec.addresses} - {"IPAddress"}:
        found.refused = "UnsupportedAddress", f"spec.addresses: type {min(odd)} is not supported, only IPAddress"
    if ref := (spec.tls.get("backend") or {}).get("clientCertificateRef"):
        origin = Referrer("Gateway", gateway.metadata.namespace)
        try:
            found.translator.client = references.certificate(ObjectRef(**ref), origin, "InvalidClientCertificateRef")
        except UnresolvedRefError as error:
            found.unresolved = error.problem
    return found


def _parents(
    decision: ResolvedGateways, route: Route, kind: str, labels: Labels, hosts: GatewayHosts
) -> Iterable[ParentState]:
    for ref in route.spec.parentRefs:
        key = _key(ref, route.metadata.namespace)
        if (ref.group, ref.kind) == (GROUP, "Gateway") and key in decision.gateways:
            state = decision.gateways[key]
            yield attach(route, kind, ref, state.own, labels, state, hosts)
        elif (ref.group, ref.kind) == (GROUP, "ListenerSet") and key in decision.sets:
            _, state = decision.sets[key]
            yield attach(route, kind, ref, state.sets.get(key, ()), labels, state, hosts)


def attach(
    route: Route,
    kind: str,
    ref: ParentRef,
    listeners: Sequence[ListenerState],
    labels: Labels,
    state: GatewayState,
    owners: GatewayHosts,
) -> ParentState:
    """Attaches a route to the listeners that its parentRef selects and that allow it. Returns the parent's status.

    Call it for the oldest route first.
    """
    rules, unresolved = state.translator.rules(route, kind)
    able = [one for one in listeners if one.refused is None]
    named = [one for one in able if ref.sectionName in (None, one.spec.name) and ref.port in (None, one.spec.port)]
    if not named:
        where = " ".join(f"{word} {value}" for word, value in (("name", ref.sectionName), ("port", ref.port)) if value)
        text = f"{ref.kind} {ref.name} has no listener{f' with {where}' if where else ''} that is accepted"
        return ParentState(ref, ("NoMatchingParent", text), unresolved)
    open_ones = [one for one in named if one.accepts(kind, route.metadata.namespace, labels)]
    if not open_ones:
        text = f"no listener of {ref.kind} {ref.name} allows a {kind} of namespace {route.metadata.namespace}"
        return ParentState(ref, ("NotAllowedByListeners", text), unresolved)
    common = [(one, intersect(one.spec.hostname, route.spec.hostnames)) for one in open_ones]
    if not any(hosts for _, hosts in common):
        text = f"no listener of {ref.kind} {ref.name} matches any of these hosts: {', '.join(route.spec.hostnames)}"
        return ParentState(ref, ("NoMatchingListenerHostname", text), unresolved)
    catch_all = [(rank, replace(rule, namespace=route.metadata.namespace)) for rank, rule in rules]
    denials: dict[str, str] = {}
    for listener, hosts in common:
        denials |= {host: owners.denial(route, (listener.owner, state.gateway), host) for host in hosts}
        allowed = [host for host in hosts if not denials[host]]
        listener.attached += bool(allowed)
        for host in allowed:
            if kind in WHOLE_PORT:
                listener.sites.setdefault(host, list(rules))
            else:
                listener.sites.setdefault(host, []).extend(catch_all if host[:1] in ("", "*") else rules)
    messages = tuple(filter(None, denials.values()))
    return ParentState(ref, (NOT_SHARED, messages[0]) if all(denials.values()) else None, unresolved, messages)


def document(state: GatewayState, ports: Mapping[int, int]) -> RoutesDocument:
    """Builds the proxy configuration for a Gateway. `ports` maps listener ports to the proxies' host ports."""
    found = []
    for one in state.served:
        spec = one.spec
        if spec.protocol != "UDP" and spec.port in ports:
            sites = tuple(
                VirtualHost(host, tuple(rule for _, rule in sorted(ranked, key=lambda pair: pair[0])))
                for host, ranked in sorted(one.sites.items())
            )
            protocol = "http" if spec.protocol in ("HTTP", "HTTPS") else "tcp"
            port, host = ports[spec.port], spec.hostname.lower()
            listener = ProxyListener(port, protocol, one.tls, host, sites, one.certificates, one.clients, spec.port)
            found.append(
                replace(listener, namespaces=(one.owner.metadata.namespace,)) if host.startswith("*") else listener
            )
    return RoutesDocument(tuple(found), state.claims)
