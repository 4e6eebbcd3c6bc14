"""Decides for all Gateways together what is served: their listeners, and the routes that these get. Pure.

One odd object never disturbs the others: it is left out, and `Troubles` tells of it.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from component_base.troubles import Troubles
from controller_manager.gateway.kinds import GROUP, FromNamespaces, Gateway, ObjectRef, ParentRef, Route
from controller_manager.gateway.listeners import Labels, ListenerState, Place, intersect, judge, selects, share
from controller_manager.gateway.references import Origin, Problem, References, Unresolved
from controller_manager.gateway.rules import Translator
from kubeclient.agreements.routes import ProxyListener, RoutesDocument, Site

#: Only the oldest route for connections of a port can have them.
WHOLE_PORT = ("TCPRoute", "UDPRoute")


@dataclass(frozen=True, slots=True)
class ParentState:
    """What a route's status says about one of its parents."""

    ref: ParentRef
    refused: Problem | None
    unresolved: Problem | None


@dataclass(slots=True)
class GatewayState:
    gateway: Gateway
    translator: Translator
    #: Why it is not served at all.
    refused: Problem | None = None
    unresolved: Problem | None = None
    own: list[ListenerState] = field(default_factory=list)
    #: The listeners of the ListenerSets that it allows, by their keys.
    sets: dict[str, list[ListenerState]] = field(default_factory=dict)
    taken: dict[Place, ListenerState] = field(default_factory=dict)

    @property
    def listeners(self) -> list[ListenerState]:
        return [one for some in (self.own, *self.sets.values()) for one in some]

    @property
    def served(self) -> list[ListenerState]:
        return [one for one in self.listeners if one.is_usable] if self.refused is None else []


@dataclass(slots=True)
class Decision:
    #: All by `namespace/name`.
    gateways: dict[str, GatewayState] = field(default_factory=dict)
    #: The Gateway of each ListenerSet.
    sets: dict[str, tuple[Gateway, GatewayState]] = field(default_factory=dict)
    #: By kind, too.
    routes: dict[tuple[str, str], list[ParentState]] = field(default_factory=dict)


def decide(
    gateways: Iterable[Gateway],
    sets: Iterable[Gateway],
    routes: Mapping[str, Iterable[Route]],
    references: References,
    labels: Labels,
    troubles: Troubles,
    *,
    is_shared: bool = False,
) -> Decision:
    """`gateways` are those of our classes, the oldest first; `routes` are by their kind. If `is_shared`, all Gateways
    have the same addresses.
    """
    decision = Decision()
    for gateway in gateways:
        with troubles.of(f"Gateway {gateway.metadata.key}"):
            state = decision.gateways[gateway.metadata.key] = _state(gateway, references)
            state.own = judge(gateway, gateway, state.taken, references)
    for one in sorted(sets, key=lambda one: (one.metadata.creationTimestamp or "", one.metadata.key)):
        ref = one.spec.parentRef
        parent = decision.gateways.get(_key(ref, one.metadata.namespace)) if ref is not None else None
        if parent is not None and ref is not None and (ref.group, ref.kind) == (GROUP, "Gateway"):
            wanted = parent.gateway.spec.allowedListeners.get("namespaces", FromNamespaces("None"))
            with troubles.of(f"ListenerSet {one.metadata.key}"):
                if selects(wanted, parent.gateway, one.metadata.namespace, labels):
                    parent.sets[one.metadata.key] = judge(one, parent.gateway, parent.taken, references)
                decision.sets[one.metadata.key] = one, parent
    if is_shared:
        share(state.listeners for state in decision.gateways.values())
    for kind, found in routes.items():
        for route in sorted(found, key=lambda one: (one.metadata.creationTimestamp or "", one.metadata.key)):
            with troubles.of(f"{kind} {route.metadata.key}"):
                decision.routes[kind, route.metadata.key] = list(_parents(decision, route, kind, labels))
    return decision


def _key(ref: ParentRef, namespace: str) -> str:
    return f"{ref.namespace or namespace}/{ref.name}"


def _state(gateway: Gateway, references: References) -> GatewayState:
    spec, key = gateway.spec, gateway.metadata.key
    found = GatewayState(gateway, Translator(references, key))
    if spec.infrastructure.get("parametersRef"):
        found.refused = "InvalidParameters", "spec.infrastructure.parametersRef: there are no parameters"
    elif odd := {one.get("type", "IPAddress") for one in spec.addresses} - {"IPAddress"}:
        found.refused = "UnsupportedAddress", f"spec.addresses: type {min(odd)} is not possible, only IPAddress"
    if ref := (spec.tls.get("backend") or {}).get("clientCertificateRef"):
        origin = Origin("Gateway", gateway.metadata.namespace)
        try:
            found.translator.client = references.certificate(ObjectRef(**ref), origin, "InvalidClientCertificateRef")
        except Unresolved as error:
            found.unresolved = error.problem
    return found


def _parents(decision: Decision, route: Route, kind: str, labels: Labels) -> Iterable[ParentState]:
    for ref in route.spec.parentRefs:
        key = _key(ref, route.metadata.namespace)
        if (ref.group, ref.kind) == (GROUP, "Gateway") and key in decision.gateways:
            state = decision.gateways[key]
            yield attach(route, kind, ref, state.own, labels, state.translator)
        elif (ref.group, ref.kind) == (GROUP, "ListenerSet") and key in decision.sets:
            _, state = decision.sets[key]
            yield attach(route, kind, ref, state.sets.get(key, ()), labels, state.translator)


def attach(
    route: Route, kind: str, ref: ParentRef, listeners: Sequence[ListenerState], labels: Labels, translator: Translator
) -> ParentState:
    """Adds the route's rules to those of the parent's `listeners` that it names and that take it.

    Call it for the oldest route first.
    """
    rules, unresolved = translator.rules(route, kind)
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
        text = f"no listener of {ref.kind} {ref.name} is for one of these hosts: {', '.join(route.spec.hostnames)}"
        return ParentState(ref, ("NoMatchingListenerHostname", text), unresolved)
    for listener, hosts in common:
        listener.attached += bool(hosts)
        for host in hosts:
            if not (kind in WHOLE_PORT and host in listener.sites):
                listener.sites.setdefault(host, []).extend(rules)
    return ParentState(ref, None, unresolved)


def document(state: GatewayState, ports: Mapping[int, int]) -> RoutesDocument:
    """What the nodes' proxies do for a Gateway. `ports` has the nodes' port for each port of the Gateway."""
    found = []
    for one in state.served:
        spec = one.spec
        if spec.protocol != "UDP" and spec.port in ports:
            sites = tuple(
                Site(host, tuple(rule for _, rule in sorted(ranked, key=lambda pair: pair[0])))
                for host, ranked in sorted(one.sites.items())
            )
            protocol = "http" if spec.protocol in ("HTTP", "HTTPS") else "tcp"
            port, host = ports[spec.port], spec.hostname.lower()
            found.append(ProxyListener(port, protocol, one.tls, host, sites, one.certificates, one.clients, spec.port))
    return RoutesDocument(tuple(found))
