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
from controller_manager.gateway.kinds import GROUP, ObjectRef, UntypedResource
from controller_manager.ingress.routing import PROTOCOLS
from controller_manager.views import ConfigMap, Secret, Service
from kubeclient.contracts.routes import INVALID_BACKEND, BackendTls, RouteBackend

#: Reason and message of a condition.
Problem = tuple[str, str]


class UnresolvedRefError(Exception):
    """A reference cannot be resolved. `problem` is the reason and message for the `ResolvedRefs` condition."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.problem: Problem = reason, message


@dataclass(frozen=True, slots=True)
class Referrer:
    """The kind and namespace of the object that holds a reference."""

    kind: str
    namespace: str


@dataclass(frozen=True, slots=True)
class PolicyState:
    """A validated BackendTLSPolicy. `tls` is None if it cannot be applied; requests then fail."""

    policy: UntypedResource
    tls: BackendTls | None
    accepted: Problem | None = None
    resolved: Problem | None = None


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
    troubles: ErrorIsolator = field(default_factory=lambda: ErrorIsolator("Gateways"))
    #: The Gateways whose routes lead to a Service.
    reached: dict[str, set[str]] = field(default_factory=dict)

    @cached_property
    def _granted(self) -> set[tuple[str, ...]]:
        """Which kind and namespace may refer to which namespace, group, kind and name; "" is for all names."""
        return {
            (one["kind"], one["namespace"], grant.metadata.namespace, to["group"], to["kind"], to.get("name") or "")
            for grant in self.grants
            for one in grant.spec.get("from", ())
            if one["group"] == GROUP
            for to in grant.spec.get("to", ())
        }

    def _at(self, ref: ObjectRef, origin: Referrer) -> str:
        """Returns the referenced object's key. Raises `UnresolvedRefError` if a required ReferenceGrant is missing."""
        namespace = ref.namespace or origin.namespace
        wanted = ((origin.kind, origin.namespace, namespace, ref.group, ref.kind, name) for name in ("", ref.name))
        if namespace != origin.namespace and self._granted.isdisjoint(wanted):
            text = f"no ReferenceGrant in namespace {namespace} allows {ref.kind} {ref.name} for {origin.kind}s"
            raise UnresolvedRefError("RefNotPermitted", f"{text} of namespace {origin.namespace}")
        return f"{namespace}/{ref.name}"

    def certificate(self, ref: ObjectRef, origin: Referrer, reason: str = "InvalidCertificateRef") -> str:
        """Returns the PEM certificate chain and key of a referenced Secret. Raises `UnresolvedRefError`."""
        if (ref.group, ref.kind) != ("", "Secret"):
            raise UnresolvedRefError(reason, f"a certificateRef must refer to a Secret, not a {ref.kind}")
        secret = self.secret(key := self._at(ref, origin))
        if secret is None:
            raise UnresolvedRefError(reason, f"Secret {key} does not exist")
        try:
            return self.chain_and_key(secret.data)
        except ValueError as error:
            raise UnresolvedRefError(reason, f"Secret {key}: {error}") from error

    def authorities(self, refs: Iterable[ObjectRef], origin: Referrer, kind_reason: str) -> tuple[str, Problem | None]:
        """Returns the PEM bundle of all readable CA ConfigMaps, and the error of an unreadable reference, if any."""
        found, problem = [], None
        for ref in refs:
            try:
                if (ref.group, ref.kind) != ("", "ConfigMap"):
                    raise UnresolvedRefError(kind_reason, f"a CA bundle must be a ConfigMap, not a {ref.kind}")
                config_map = self.config_map(key := self._at(ref, origin))
                text = config_map.data.get("ca.crt", "") if config_map is not None else ""
                try:  # re-encoded, so that only certificates reach a proxy's files
                    known = x509.load_pem_x509_certificates(text.encode())
                    found += [one.public_bytes(serialization.Encoding.PEM).decode() for one in known]
                except ValueError as error:
                    what = f"ConfigMap {key} has no certificate in ca.crt" if config_map else f"no ConfigMap {key}"
                    raise UnresolvedRefError("InvalidCACertificateRef", what) from error
            except UnresolvedRefError as error:
                problem = error.problem
        return "".join(found), problem

    def backend(self, ref: ObjectRef, origin: Referrer, default: str, gateway: str, client: str) -> RouteBackend:
        """Resolves a backendRef to a Service port. Raises `UnresolvedRefError`.

        `default_protocol` applies if there is no `appProtocol`; `client_cert` is the proxy's client certificate.
        """
        if (ref.group, ref.kind) != ("", "Service"):
            raise UnresolvedRefError("InvalidKind", f"a backendRef must refer to a Service, not a {ref.kind}")
        service = self.service(key := self._at(ref, origin))
        if service is None or service.spec.type == "ExternalName":
            what = "does not exist" if service is None else "is of type ExternalName, which is not supported"
            raise UnresolvedRefError("BackendNotFound", f"Service {key} {what}")
        wanted = ref.port, "UDP" if origin.kind == "UDPRoute" else "TCP"
        port = next((one for one in service.spec.ports if (one.port, one.protocol) == wanted), None)
        if port is None:
            raise UnresolvedRefError("BackendNotFound", f"Service {key} has no port {ref.port} for {wanted[1]}")
        self.reached.setdefault(key, set()).add(gateway)
        protocol = default if default == "tcp" else PROTOCOLS.get((port.appProtocol or "").lower(), default)
        backend = RouteBackend(service.metadata.namespace, service.metadata.name, port.name, protocol)
        state = self._policy_of.get((key, port.name)) or self._policy_of.get((key, ""))
        if state is None:
            return backend
        if state.tls is None:
            return INVALID_BACKEND
        return replace(backend, tls=replace(state.tls, client=client))

    # -- BackendTLSPolicies

    @cached_property
    def judged(self) -> list[PolicyState]:
        """The validated BackendTLSPolicies. The oldest wins, and a port's policy overrides the whole Service's."""
        owners: dict[tuple[str, str], str] = {}
        ordered = sorted(self.policies, key=lambda one: (one.metadata.creationTimestamp or "", one.metadata.key))
        named = {f"BackendTLSPolicy {one.metadata.key}": one for one in ordered}
        return list(self.troubles.each(named, lambda one: self._judge(one, owners)).values())

    def _judge(self, policy: UntypedResource, owners: dict[tuple[str, str], str]) -> PolicyState:
        """Validates a BackendTLSPolicy, and records it in `owners` for each target that has no policy yet."""
        key, targets = policy.metadata.key, _targets(policy)
        if targets and all([owners.setdefault(target, key) != key for target in targets]):
            text = f"BackendTLSPolicy {owners[targets[0]]}, which is older, is for the same target"
            return PolicyState(policy, None, ("Conflicted", text))
        wanted, origin = policy.spec["validation"], Referrer("BackendTLSPolicy", policy.metadata.namespace)
        refs = [ObjectRef(**one) for one in wanted.get("caCertificateRefs") or ()]
        pem, problem = self.authorities(refs, origin, "InvalidKind")
        if problem is not None and not pem:
            return PolicyState(policy, None, ("NoValidCACertificate", problem[1]), problem)
        host = wanted["hostname"]
        names = [one.get("hostname") or one["uri"] for one in wanted.get("subjectAltNames") or ()]
        tls = BackendTls(host, pem, names=() if names == [host] else tuple(names))
        return PolicyState(policy, tls, None, problem)

    @cached_property
    def _policy_of(self) -> dict[tuple[str, str], PolicyState]:
        return {target: one for one in reversed(self.judged) for target in _targets(one.policy)}  # the oldest wins

    def ancestors(self, policy: UntypedResource) -> list[str]:
        """Returns the keys of the Gateways that route to a policy's targets."""
        return sorted({one for key, _ in _targets(policy) for one in self.reached.get(key, ())})


def _targets(policy: UntypedResource) -> list[tuple[str, str]]:
    """Returns (Service key, port name or "") for each Service that the policy targets."""
    services = (one for one in policy.spec["targetRefs"] if (one["group"], one["kind"]) == ("", "Service"))
    return [(f"{policy.metadata.namespace}/{one['name']}", one.get("sectionName", "")) for one in services]
