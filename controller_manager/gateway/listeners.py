"""Validates the listeners of a Gateway and its ListenerSets. No I/O.

Indistinguishable listeners of one object are all rejected. Between objects, the Gateway's own listeners take
precedence, then those of the oldest ListenerSet.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

import msgspec

from controller_manager.gateway.kinds import ClientValidation, FromNamespaces, Gateway, Listener, RouteKind
from controller_manager.gateway.references import Problem, ReferenceResolver, Referrer, UnresolvedRefError
from controller_manager.gateway.rules import Ranked
from kubeclient.contracts.routes import ClientCertValidation, SiteCertificate

_HTTP = ("HTTPRoute", "GRPCRoute")
#: The supported route kinds for each listener protocol.
KINDS = {"HTTP": _HTTP, "HTTPS": _HTTP, "TLS": ("TLSRoute",), "TCP": ("TCPRoute",), "UDP": ("UDPRoute",)}
#: Protocols that can share a port, since the client names the host in its TLS handshake.
_BY_NAME = {"HTTPS", "TLS"}
_CLASHES = {"HostnameConflict": "for the same host", "ProtocolConflict": "with an incompatible protocol"}
#: Returns the labels of a namespace.
Labels = Callable[[str], dict[str, str]]
#: (port, is UDP, hostname). A hostname of None stands for any listener on the port; their protocols are compatible.
ListenerKey = tuple[int, bool, str | None]


@dataclass(slots=True)
class ListenerState:
    owner: Gateway
    spec: Listener
    kinds: list[RouteKind] = field(default_factory=list)
    #: Why the listener is not accepted, and whether it conflicts with another listener.
    refused: Problem | None = None
    is_conflicted: bool = False
    unresolved: Problem | None = None
    certificates: tuple[SiteCertificate, ...] = ()
    #: The PEM of the certificates, by the name of the Secret.
    secrets: dict[str, str] = field(default_factory=dict)
    clients: ClientCertValidation | None = None
    attached: int = 0
    #: Its rules by host.
    sites: dict[str, list[Ranked]] = field(default_factory=dict)

    @property
    def tls(self) -> str:
        """The TLS mode as in `ProxyListener`: "terminate", "pass", or "" without TLS."""
        mode = self.spec.tls.mode if self.spec.tls is not None else "Terminate"
        return ("pass" if mode == "Passthrough" else "terminate") if self.spec.protocol in _BY_NAME else ""

    @property
    def is_usable(self) -> bool:
        return self.refused is None and bool(self.kinds) and (self.tls != "terminate" or bool(self.secrets))

    def accepts(self, kind: str, namespace: str, labels: Labels) -> bool:
        """Returns whether the listener allows routes of this kind and namespace."""
        wanted = self.spec.allowedRoutes.namespaces
        return any(one.kind == kind for one in self.kinds) and selects(wanted, self.owner, namespace, labels)


def selects(wanted: FromNamespaces, owner: Gateway, namespace: str, labels: Labels) -> bool:
    if wanted.where == "Selector":
        return wanted.selector.matches(labels(namespace))
    return wanted.where == "All" or (wanted.where == "Same" and namespace == owner.metadata.namespace)


def validate_listeners(
    owner: Gateway,
    gateway: Gateway,
    taken: dict[ListenerKey, ListenerState],
    references: ReferenceResolver,
    denial: Callable[[str], str],
) -> list[ListenerState]:
    """Validates the listeners of a Gateway or ListenerSet, and adds the valid ones to `accepted`.

    `denial_reason` returns why `owner` may not use a hostname, or "".
    """
    new = [ListenerState(owner, spec) for spec in owner.spec.listeners]
    for listener in new:
        _check(listener, gateway, references)
        if message := denial(listener.spec.hostname.lower()):
            listener.refused, listener.is_conflicted = ("HostnameConflict", message), True
    for others in ([taken[place] for listener in new for place in _places(listener.spec) if place in taken], new):
        able = [listener for listener in new if listener.refused is None]
        clashes = [(listener, reason) for listener in able if (reason := _conflict(listener, others))]
        for listener, reason in clashes:
            listener.refused = reason, f"port {listener.spec.port} is used by another listener {_CLASHES[reason]}"
            listener.is_conflicted = True
    taken |= {place: listener for listener in new if listener.refused is None for place in _places(listener.spec)}
    return new


def _places(spec: Listener) -> list[ListenerKey]:
    return [(spec.port, spec.protocol == "UDP", host) for host in (None, spec.hostname.lower())]


def reject_shared_port_conflicts(gateways: Iterable[Sequence[ListenerState]]) -> None:
    """Rejects listeners whose port or host conflicts among Gateways with shared addresses. Pass the oldest first."""
    users: dict[tuple[int, bool], tuple[str, int]] = {(80, False): ("HTTP", 0), (443, False): ("HTTPS", 0)}  # Ingresses
    hosts: dict[tuple[int, str], object] = {(443, ""): ("terminate", "HTTPS", None)}  # Ingresses, too
    for number, listeners in enumerate(gateways, 1):
        for listener in listeners:
            protocol, port, host = listener.spec.protocol, listener.spec.port, listener.spec.hostname.lower()
            if listener.refused is None:
                other, user = users.setdefault((port, protocol == "UDP"), (protocol, number))
                if not ({protocol, other} <= _BY_NAME or protocol == other == "HTTP" or number == user):
                    text = f"port {port} is used by another Gateway or an Ingress with {other}, at the same addresses"
                    listener.refused = "PortUnavailable", text
                elif (
                    listener.tls
                    and hosts.setdefault((port, host), tls := (listener.tls, protocol, listener.clients)) != tls
                ):
                    text = f"another Gateway or an Ingress has other TLS for {host or 'all hosts'} at port {port}"
                    listener.refused = "PortUnavailable", f"{text}, at the same addresses; name another hostname"


def _conflict(one: ListenerState, others: Sequence[ListenerState]) -> str:
    """Returns "ProtocolConflict" or "HostnameConflict" if the listener conflicts with one of `others`, else ""."""
    spec = one.spec
    for other in others:
        that = other.spec
        is_apart = that.port != spec.port or (that.protocol == "UDP") != (spec.protocol == "UDP")
        if other is one or other.refused is not None or is_apart:
            continue
        if that.protocol != spec.protocol and not {that.protocol, spec.protocol} <= _BY_NAME:
            return "ProtocolConflict"
        if that.hostname.lower() == spec.hostname.lower():
            return "HostnameConflict"
    return ""


def _check(one: ListenerState, gateway: Gateway, references: ReferenceResolver) -> None:
    spec = one.spec
    origin = Referrer("Gateway" if one.owner is gateway else "ListenerSet", one.owner.metadata.namespace)
    if spec.protocol not in KINDS:
        one.refused = "UnsupportedProtocol", f"{spec.protocol} is not supported; use one of {', '.join(KINDS)}"
        return
    able = [RouteKind(kind) for kind in KINDS[spec.protocol]]
    wanted = spec.allowedRoutes.kinds or able
    one.kinds = [kind for kind in able if kind in wanted]
    if odd := [kind.kind for kind in wanted if kind not in able]:
        one.unresolved = "InvalidRouteKinds", f"{', '.join(odd)} cannot be used with protocol {spec.protocol}"
    if one.tls != "terminate":
        return
    refs = spec.tls.certificateRefs if spec.tls is not None else []
    if not refs:
        one.unresolved = "InvalidCertificateRef", "tls.certificateRefs is empty"
    for ref in refs:
        try:
            hosts = (spec.hostname,) if spec.hostname else ()
            pem = one.secrets[ref.name] = references.certificate(ref, origin)
            one.certificates += (SiteCertificate(pem, hosts),)
        except UnresolvedRefError as error:
            one.unresolved = error.problem
    validation = client_validation(gateway, spec.port) if spec.protocol == "HTTPS" else None
    if validation is not None:
        gateway_origin = Referrer("Gateway", gateway.metadata.namespace)
        refs = validation.caCertificateRefs
        pem, problem = references.authorities(refs, gateway_origin, "InvalidCACertificateKind")
        one.unresolved = problem or one.unresolved
        one.clients = ClientCertValidation(pem, validation.mode == "AllowValidOnly")
        if not pem:
            one.refused = "NoValidCACertificate", problem[1] if problem else "caCertificateRefs is empty"


def client_validation(gateway: Gateway, port: int) -> ClientValidation | None:
    """Returns the Gateway's client certificate validation for a port, or None."""
    frontend = gateway.spec.tls.get("frontend") or {}
    own = [one["tls"] for one in frontend.get("perPort") or () if one["port"] == port]
    wanted = (own[0] if own else frontend.get("default") or {}).get("validation")
    return msgspec.convert(wanted, ClientValidation) if wanted is not None else None


def intersect(listener: str, hosts: Sequence[str]) -> list[str]:
    """The hosts that a listener and a route have in common; `*.example.com` means all names below example.com."""
    listener = listener.lower()
    if not hosts or not listener:
        return [host.lower() for host in hosts] or [listener]
    related = (host for host in map(str.lower, hosts) if covers(listener, host) or covers(host, listener))
    return list(dict.fromkeys(host if covers(listener, host) else listener for host in related))


def covers(general: str, host: str) -> bool:
    return general == host or (general.startswith("*.") and host.endswith(general[1:]))
