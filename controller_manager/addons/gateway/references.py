"""Resolves the certificates, CA bundles and Services that Gateways and routes refer to. No I/O.

Cross-namespace references need a ReferenceGrant. BackendTLSPolicies determine how the proxy connects to a Service.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from msgspec.structs import replace

from component_base.error_isolation import ErrorIsolator
from contracts.routes import INVALID_BACKEND, BackendTls, RouteBackend
from controller_manager.addons.gateway.kinds import GROUP, ObjectRef, UntypedResource
from controller_manager.addons.ingress.backends import PROTOCOLS
from controller_manager.views import ConfigMap, Secret, Service

#: Reason and message of a condition.
ConditionFailure = tuple[str, str]


class UnresolvedRefError(Exception):
    """A reference cannot be resolved. `problem` is the reason and message for the `ResolvedRefs` condition."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.problem: ConditionFailure = reason, message


class SecretNotFoundError(UnresolvedRefError):
    """A permitted reference names a Secret that does not exist."""


@dataclass(frozen=True, slots=True)
class Referrer:
    """The kind and namespace of the object that holds a reference."""

    kind: str
    namespace: str


@dataclass(frozen=True, slots=True)
class BackendTlsPolicyState:
    """A validated BackendTLSPolicy. `tls` is None if it cannot be applied; requests then fail."""

    policy: UntypedResource
    tls: BackendTls | None
    rejection: ConditionFailure | None = None
    unresolved: ConditionFailure | None = None


@dataclass(frozen=True)
class ReferenceResolver:
    """Resolves Gateway API references, through lookup functions that take `namespace/name`."""

    service: Callable[[str], Service | None]
    secret: Callable[[str], Secret | None]
    config_map: Callable[[str], ConfigMap | None]
    #: Returns the PEM chain and key from a Secret's data. Raises ValueError if they are invalid.
    chain_and_key: Callable[[Mapping[str, str]], str]
    grants: Sequence[UntypedResource] = ()
    policies: Sequence[UntypedResource] = ()
    errors: ErrorIsolator = field(default_factory=lambda: ErrorIsolator("Gateways"))
    #: The Gateways whose routes lead to a Service.
    gateways_by_service: dict[str, set[str]] = field(default_factory=dict)

    @cached_property
    def _allowed_references(self) -> set[tuple[str, ...]]:
        """Which kind and namespace may refer to which namespace, group, kind and name; "" is for all names."""
        return {
            (
                source["kind"],
                source["namespace"],
                grant.metadata.namespace,
                to["group"],
                to["kind"],
                to.get("name") or "",
            )
            for grant in self.grants
            for source in grant.spec.get("from", ())
            if source["group"] == GROUP
            for to in grant.spec.get("to", ())
        }

    def _resolve_key(self, ref: ObjectRef, referrer: Referrer) -> str:
        """Returns the referenced object's key. Raises `UnresolvedRefError` if a required ReferenceGrant is missing."""
        namespace = ref.namespace or referrer.namespace
        required_grants = (
            (referrer.kind, referrer.namespace, namespace, ref.group, ref.kind, name) for name in ("", ref.name)
        )
        if namespace != referrer.namespace and self._allowed_references.isdisjoint(required_grants):
            message = f"no ReferenceGrant in namespace {namespace} allows {ref.kind} {ref.name} for {referrer.kind}s"
            raise UnresolvedRefError("RefNotPermitted", f"{message} of namespace {referrer.namespace}")
        return f"{namespace}/{ref.name}"

    def resolve_certificate(self, ref: ObjectRef, referrer: Referrer, reason: str = "InvalidCertificateRef") -> str:
        """Returns the PEM certificate chain and key of a referenced Secret. Raises `UnresolvedRefError`."""
        if (ref.group, ref.kind) != ("", "Secret"):
            raise UnresolvedRefError(reason, f"a certificateRef must refer to a Secret, not a {ref.kind}")
        secret = self.secret(key := self._resolve_key(ref, referrer))
        if secret is None:
            raise SecretNotFoundError(reason, f"Secret {key} does not exist")
        try:
            return self.chain_and_key(secret.data)
        except ValueError as error:
            raise UnresolvedRefError(reason, f"Secret {key}: {error}") from error

    def resolve_ca_bundle(
        self, refs: Iterable[ObjectRef], referrer: Referrer, kind_reason: str
    ) -> tuple[str, ConditionFailure | None]:
        """Returns the PEM bundle of all readable CA ConfigMaps, and the error of an unreadable reference, if any."""
        pems = []
        problem = None
        for ref in refs:
            try:
                if (ref.group, ref.kind) != ("", "ConfigMap"):
                    raise UnresolvedRefError(kind_reason, f"a CA bundle must be a ConfigMap, not a {ref.kind}")
                config_map = self.config_map(key := self._resolve_key(ref, referrer))
                ca_pem = config_map.data.get("ca.crt", "") if config_map is not None else ""
                try:  # re-encoded, so that only certificates reach a proxy's files
                    certificates = x509.load_pem_x509_certificates(ca_pem.encode())
                    pems += [cert.public_bytes(serialization.Encoding.PEM).decode() for cert in certificates]
                except ValueError as error:
                    message = f"ConfigMap {key} has no certificate in ca.crt" if config_map else f"no ConfigMap {key}"
                    raise UnresolvedRefError("InvalidCACertificateRef", message) from error
            except UnresolvedRefError as error:
                problem = error.problem
        return "".join(pems), problem

    def resolve_backend(
        self, ref: ObjectRef, referrer: Referrer, default_protocol: str, gateway: str, client_cert: str
    ) -> RouteBackend:
        """Resolves a backendRef to a Service port. Raises `UnresolvedRefError`.

        `default_protocol` applies if there is no `appProtocol`; `client_cert` is the proxy's client certificate.
        """
        if (ref.group, ref.kind) != ("", "Service"):
            raise UnresolvedRefError("InvalidKind", f"a backendRef must refer to a Service, not a {ref.kind}")
        service = self.service(key := self._resolve_key(ref, referrer))
        if service is None or service.spec.type == "ExternalName":
            detail = "does not exist" if service is None else "is of type ExternalName, which is not supported"
            raise UnresolvedRefError("BackendNotFound", f"Service {key} {detail}")
        port_key = ref.port, "UDP" if referrer.kind == "UDPRoute" else "TCP"
        port = next((p for p in service.spec.ports if (p.port, p.protocol) == port_key), None)
        if port is None:
            raise UnresolvedRefError("BackendNotFound", f"Service {key} has no port {ref.port} for {port_key[1]}")
        self.gateways_by_service.setdefault(key, set()).add(gateway)
        protocol = (
            default_protocol
            if default_protocol == "tcp"
            else PROTOCOLS.get((port.appProtocol or "").lower(), default_protocol)
        )
        backend = RouteBackend(service.metadata.namespace, service.metadata.name, port.name, protocol)
        state = self._policy_by_target.get((key, port.name)) or self._policy_by_target.get((key, ""))
        if state is None:
            return backend
        if state.tls is None:
            return INVALID_BACKEND
        return replace(backend, tls=replace(state.tls, client=client_cert))

    # -- BackendTLSPolicies

    @cached_property
    def policy_states(self) -> list[BackendTlsPolicyState]:
        """The validated BackendTLSPolicies. The oldest wins, and a port's policy overrides the whole Service's."""
        owners: dict[tuple[str, str], str] = {}
        ordered = sorted(
            self.policies, key=lambda policy: (policy.metadata.creationTimestamp or "", policy.metadata.key)
        )
        named = {f"BackendTLSPolicy {policy.metadata.key}": policy for policy in ordered}
        return list(self.errors.map_isolated(named, lambda policy: self._validate_policy(policy, owners)).values())

    def _validate_policy(self, policy: UntypedResource, owners: dict[tuple[str, str], str]) -> BackendTlsPolicyState:
        """Validates a BackendTLSPolicy, and records it in `owners` for each target that has no policy yet."""
        key = policy.metadata.key
        targets = _targets(policy)
        if targets and all([owners.setdefault(target, key) != key for target in targets]):
            message = f"BackendTLSPolicy {owners[targets[0]]}, which is older, is for the same target"
            return BackendTlsPolicyState(policy, None, ("Conflicted", message))
        validation = policy.spec["validation"]
        referrer = Referrer("BackendTLSPolicy", policy.metadata.namespace)
        refs = [ObjectRef(**ref) for ref in validation.get("caCertificateRefs") or ()]
        pem, problem = self.resolve_ca_bundle(refs, referrer, "InvalidKind")
        if problem is not None and not pem:
            return BackendTlsPolicyState(policy, None, ("NoValidCACertificate", problem[1]), problem)
        host = validation["hostname"]
        names = [san.get("hostname") or san["uri"] for san in validation.get("subjectAltNames") or ()]
        tls = BackendTls(host, pem, names=() if names == [host] else tuple(names))
        return BackendTlsPolicyState(policy, tls, None, problem)

    @cached_property
    def _policy_by_target(self) -> dict[tuple[str, str], BackendTlsPolicyState]:
        return {
            target: state for state in reversed(self.policy_states) for target in _targets(state.policy)
        }  # the oldest wins

    def ancestors(self, policy: UntypedResource) -> list[str]:
        """Returns the keys of the Gateways that route to a policy's targets."""
        return sorted({gateway for key, _ in _targets(policy) for gateway in self.gateways_by_service.get(key, ())})


def _targets(policy: UntypedResource) -> list[tuple[str, str]]:
    """Returns (Service key, port name or "") for each Service that the policy targets."""
    services = (ref for ref in policy.spec["targetRefs"] if (ref["group"], ref["kind"]) == ("", "Service"))
    return [(f"{policy.metadata.namespace}/{ref['name']}", ref.get("sectionName", "")) for ref in services]
