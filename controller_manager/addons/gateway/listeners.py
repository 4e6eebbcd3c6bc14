"""Validates the listeners of a Gateway and its ListenerSets. No I/O.

Indistinguishable listeners of one object are all rejected. Between objects, the Gateway's own listeners take
precedence, then those of the oldest ListenerSet.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

import msgspec

from contracts.routes import ClientCertValidation, SiteCertificate
from controller_manager.addons.gateway.kinds import FromNamespaces, FrontendTlsValidation, Gateway, Listener, RouteKind
from controller_manager.addons.gateway.references import (
    ConditionFailure,
    ReferenceResolver,
    Referrer,
    SecretNotFoundError,
    UnresolvedRefError,
)
from controller_manager.addons.gateway.route_translation import RankedRule

_HTTP_ROUTE_KINDS = ("HTTPRoute", "GRPCRoute")
#: The supported route kinds for each listener protocol.
SUPPORTED_KINDS = {
    "HTTP": _HTTP_ROUTE_KINDS,
    "HTTPS": _HTTP_ROUTE_KINDS,
    "TLS": ("TLSRoute",),
    "TCP": ("TCPRoute",),
    "UDP": ("UDPRoute",),
}
#: Protocols that can share a port, since the client names the host in its TLS handshake.
_SNI_PROTOCOLS = {"HTTPS", "TLS"}
_CONFLICT_DETAILS = {"HostnameConflict": "for the same host", "ProtocolConflict": "with an incompatible protocol"}
#: Returns the labels of a namespace.
NamespaceLabelsGetter = Callable[[str], dict[str, str]]
#: (port, is UDP, hostname). A hostname of None stands for any listener on the port; their protocols are compatible.
ListenerKey = tuple[int, bool, str | None]


@dataclass(slots=True)
class ListenerState:
    owner: Gateway
    spec: Listener
    kinds: list[RouteKind] = field(default_factory=list)
    #: Why the listener is not accepted, and whether it conflicts with another listener.
    rejection: ConditionFailure | None = None
    is_conflicted: bool = False
    unresolved: ConditionFailure | None = None
    certificates: tuple[SiteCertificate, ...] = ()
    #: The PEM of the certificates, by the name of the Secret.
    secrets: dict[str, str] = field(default_factory=dict)
    #: It terminates TLS, and names no Secrets or only missing ones.
    lacks_secrets: bool = False
    client_auth: ClientCertValidation | None = None
    attached_routes: int = 0
    #: Its rules by host.
    rules_by_host: dict[str, list[RankedRule]] = field(default_factory=dict)

    @property
    def tls_mode(self) -> str:
        """How the proxy handles TLS on this Gateway listener: "terminate", "pass" (passthrough), or "" for no TLS."""
        mode = self.spec.tls.mode if self.spec.tls is not None else "Terminate"
        return ("pass" if mode == "Passthrough" else "terminate") if self.spec.protocol in _SNI_PROTOCOLS else ""

    @property
    def is_usable(self) -> bool:
        return self.rejection is None and bool(self.kinds) and (self.tls_mode != "terminate" or bool(self.secrets))

    def accepts(self, kind: str, namespace: str, labels: NamespaceLabelsGetter) -> bool:
        """Returns whether the listener allows routes of this kind and namespace."""
        allowed = self.spec.allowedRoutes.namespaces
        return any(route_kind.kind == kind for route_kind in self.kinds) and allows_namespace(
            allowed, self.owner, namespace, labels
        )


def allows_namespace(allowed: FromNamespaces, owner: Gateway, namespace: str, labels: NamespaceLabelsGetter) -> bool:
    if allowed.where == "Selector":
        return allowed.selector.matches(labels(namespace))
    return allowed.where == "All" or (allowed.where == "Same" and namespace == owner.metadata.namespace)


def validate_listeners(
    owner: Gateway,
    gateway: Gateway,
    accepted: dict[ListenerKey, ListenerState],
    references: ReferenceResolver,
    denial_reason: Callable[[str], str],
) -> list[ListenerState]:
    """Validates the listeners of a Gateway or ListenerSet, and adds the valid ones to `accepted`.

    `denial_reason` returns why `owner` may not use a hostname, or "".
    """
    listeners = [ListenerState(owner, spec) for spec in owner.spec.listeners]
    for listener in listeners:
        _validate_listener(listener, gateway, references)
        if message := denial_reason(listener.spec.hostname.lower()):
            listener.rejection = ("HostnameConflict", message)
            listener.is_conflicted = True
    for others in (
        [accepted[key] for listener in listeners for key in _listener_keys(listener.spec) if key in accepted],
        listeners,
    ):
        valid = [listener for listener in listeners if listener.rejection is None]
        conflicts = [(listener, reason) for listener in valid if (reason := _conflict_reason(listener, others))]
        for listener, reason in conflicts:
            listener.rejection = (
                reason,
                f"port {listener.spec.port} is used by another listener {_CONFLICT_DETAILS[reason]}",
            )
            listener.is_conflicted = True
    accepted |= {
        key: listener for listener in listeners if listener.rejection is None for key in _listener_keys(listener.spec)
    }
    return listeners


def _listener_keys(spec: Listener) -> list[ListenerKey]:
    return [(spec.port, spec.protocol == "UDP", host) for host in (None, spec.hostname.lower())]


def reject_shared_port_conflicts(gateways: Iterable[Sequence[ListenerState]]) -> None:
    """Rejects Gateway listeners whose port or hostname conflicts with those of another Gateway at the same addresses.

    `gateways` holds the listeners of each Gateway, oldest Gateway first.
    """
    port_owners: dict[tuple[int, bool], tuple[str, int]] = {
        (80, False): ("HTTP", 0),
        (443, False): ("HTTPS", 0),
    }  # Ingresses
    tls_by_host: dict[tuple[int, str], object] = {(443, ""): ("terminate", "HTTPS", None)}  # Ingresses, too
    for index, listeners in enumerate(gateways, 1):
        for listener in listeners:
            protocol = listener.spec.protocol
            port = listener.spec.port
            host = listener.spec.hostname.lower()
            if listener.rejection is None:
                other_protocol, owner_index = port_owners.setdefault((port, protocol == "UDP"), (protocol, index))
                if not (
                    {protocol, other_protocol} <= _SNI_PROTOCOLS
                    or protocol == other_protocol == "HTTP"
                    or index == owner_index
                ):
                    message = (
                        f"port {port} is used by another Gateway or an Ingress with {other_protocol}, "
                        f"at the same addresses"
                    )
                    listener.rejection = "PortUnavailable", message
                elif (
                    listener.tls_mode
                    and tls_by_host.setdefault((port, host), tls := (listener.tls_mode, protocol, listener.client_auth))
                    != tls
                ):
                    message = f"another Gateway or an Ingress has other TLS for {host or 'all hosts'} at port {port}"
                    listener.rejection = "PortUnavailable", f"{message}, at the same addresses; name another hostname"


def _conflict_reason(listener: ListenerState, others: Sequence[ListenerState]) -> str:
    """Returns "ProtocolConflict" or "HostnameConflict" if the listener conflicts with one of `others`, else ""."""
    spec = listener.spec
    for other in others:
        other_spec = other.spec
        is_other_port = other_spec.port != spec.port or (other_spec.protocol == "UDP") != (spec.protocol == "UDP")
        if other is listener or other.rejection is not None or is_other_port:
            continue
        if other_spec.protocol != spec.protocol and not {other_spec.protocol, spec.protocol} <= _SNI_PROTOCOLS:
            return "ProtocolConflict"
        if other_spec.hostname.lower() == spec.hostname.lower():
            return "HostnameConflict"
    return ""


def _validate_listener(listener: ListenerState, gateway: Gateway, references: ReferenceResolver) -> None:
    spec = listener.spec
    referrer = Referrer("Gateway" if listener.owner is gateway else "ListenerSet", listener.owner.metadata.namespace)
    if spec.protocol not in SUPPORTED_KINDS:
        listener.rejection = (
            "UnsupportedProtocol",
            f"{spec.protocol} is not supported; use one of {', '.join(SUPPORTED_KINDS)}",
        )
        return
    supported = [RouteKind(kind) for kind in SUPPORTED_KINDS[spec.protocol]]
    allowed = spec.allowedRoutes.kinds or supported
    listener.kinds = [kind for kind in supported if kind in allowed]
    if unsupported := [kind.kind for kind in allowed if kind not in supported]:
        listener.unresolved = (
            "InvalidRouteKinds",
            f"{', '.join(unsupported)} cannot be used with protocol {spec.protocol}",
        )
    if listener.tls_mode != "terminate":
        return
    refs = spec.tls.certificateRefs if spec.tls is not None else []
    if not refs:
        listener.unresolved = "InvalidCertificateRef", "tls.certificateRefs is empty"
    missing = 0
    for ref in refs:
        try:
            hosts = (spec.hostname,) if spec.hostname else ()
            pem = listener.secrets[ref.name] = references.resolve_certificate(ref, referrer)
            listener.certificates += (SiteCertificate(pem, hosts),)
        except UnresolvedRefError as error:
            listener.unresolved = error.problem
            missing += isinstance(error, SecretNotFoundError)
    listener.lacks_secrets = missing == len(refs)
    validation = client_validation(gateway, spec.port) if spec.protocol == "HTTPS" else None
    if validation is not None:
        gateway_referrer = Referrer("Gateway", gateway.metadata.namespace)
        refs = validation.caCertificateRefs
        pem, problem = references.resolve_ca_bundle(refs, gateway_referrer, "InvalidCACertificateKind")
        listener.unresolved = problem or listener.unresolved
        listener.client_auth = ClientCertValidation(pem, validation.mode == "AllowValidOnly")
        if not pem:
            listener.rejection = "NoValidCACertificate", problem[1] if problem else "caCertificateRefs is empty"


def client_validation(gateway: Gateway, port: int) -> FrontendTlsValidation | None:
    """Returns the Gateway's client certificate validation for a port, or None."""
    frontend = gateway.spec.tls.get("frontend") or {}
    per_port = [entry["tls"] for entry in frontend.get("perPort") or () if entry["port"] == port]
    validation = (per_port[0] if per_port else frontend.get("default") or {}).get("validation")
    return msgspec.convert(validation, FrontendTlsValidation) if validation is not None else None


def intersect_hostnames(listener: str, hosts: Sequence[str]) -> list[str]:
    """The hosts that a listener and a route have in common; `*.example.com` means all names below example.com."""
    listener = listener.lower()
    if not hosts or not listener:
        return [host.lower() for host in hosts] or [listener]
    related = (
        host for host in map(str.lower, hosts) if hostname_matches(listener, host) or hostname_matches(host, listener)
    )
    return list(dict.fromkeys(host if hostname_matches(listener, host) else listener for host in related))


def hostname_matches(pattern: str, host: str) -> bool:
    return pattern == host or (pattern.startswith("*.") and host.endswith(pattern[1:]))
