"""Decides which namespaces may use a host name, for Ingresses and Gateways at the same addresses. Pure.

`contracts/hostname_ownership.py` describes the claims that record the result.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from itertools import count

import msgspec

from contracts.hostname_ownership import (
    ADOPTED,
    EVERY_NAMESPACE,
    SHARE_HOSTS,
    HostClaim,
    host_pattern,
    overlapping_patterns,
)
from contracts.routes import MAX_BYTES, RoutesDocument

#: Reasons of events and conditions.
HOST_NOT_SHARED, HOST_SHARED_SINCE_UPGRADE = "HostNotShared", "HostSharedSinceUpgrade"
#: Label of a Namespace whose ACME HTTP-01 solvers may answer for every host.
ACME_SOLVER_LABEL = "skiff.dev/acme-solver"
#: RFC 8555, section 8.3.
_CHALLENGE = re.compile(r"/\.well-known/acme-challenge/[\w-]+", re.ASCII)


def is_acme_solver(paths: Sequence[str]) -> bool:
    """Returns whether an Ingress or route with these URL paths serves only ACME HTTP-01 challenges.

    Such an object does not take ownership of its hostnames.
    """
    return bool(paths) and all(map(_CHALLENGE.fullmatch, paths))


def is_trusted_solver_namespace(namespace: str, labels: Mapping[str, str]) -> bool:
    """Returns whether a namespace with these labels may serve ACME HTTP-01 challenges for other namespaces' hostnames.

    Whoever serves a challenge can obtain a certificate for the host, and anybody can copy a solver's labels. So trust
    depends on the Namespace object, which its tenants cannot edit.
    """
    return labels.get(ACME_SOLVER_LABEL, "true" if namespace == "cert-manager" else "") == "true"


@dataclass(frozen=True, slots=True)
class HostnameUseRequest:
    """A request by an Ingress, Gateway listener or route to serve a hostname or wildcard from its namespace.

    `source` is the `namespace/name` of the Ingress or Gateway whose proxy configuration contains the hostname.
    """

    source: str
    host: str
    namespace: str
    shared_with: tuple[str, ...] = ()
    parents: tuple[str, ...] = ()
    #: (namespace, hostname) of the listeners that admit the object by `allowedRoutes` or `allowedListeners`.
    delegated_by: frozenset[tuple[str, str]] = frozenset()


@dataclass(frozen=True)
class PublishedRoutes:
    """The routing configurations that the node proxies currently serve, by the `namespace/name` of their Ingress or
    Gateway.
    """

    own: Mapping[str, RoutesDocument] = field(default_factory=dict)
    #: Those of the other controller, at the same addresses.
    other: Mapping[str, RoutesDocument] = field(default_factory=dict)


class HostnameOwners:
    """Decides which namespaces own each Ingress or Gateway hostname.

    Ownership claims in the `published` proxy configuration keep their precedence; new `requests` follow in the given
    order.
    """

    def __init__(self, published: PublishedRoutes, requests: Iterable[HostnameUseRequest]) -> None:
        self._orders: dict[tuple[str, str], int] = {}
        self._owners: dict[str, dict[str, int]] = {}
        self._grants: dict[tuple[str, str], set[str]] = {}
        self._accepted: dict[str, dict[HostClaim, None]] = {}
        self._results: dict[HostnameUseRequest, str] = {}
        #: What documents from before the upgrade serve, as (source, host).
        self._adoptable = {
            (source, host)
            for source, document in published.own.items()
            if document.claims is None
            for host in _routed_hosts(document) | _certified_hosts(document)
        }
        others = _claims(published.other)
        for claim in sorted((*_claims(published.own), *others), key=lambda claim: claim.order):
            self._orders.setdefault((claim.namespace, claim.host), claim.order)
        self._next_order = count(max(self._orders.values(), default=ADOPTED) + 1)
        queue: list[tuple[HostClaim, HostnameUseRequest | None]] = [(claim, None) for claim in others]
        queue += [(self._claim(request), request) for request in dict.fromkeys(requests)]
        for claim, _ in queue:
            self._grants.setdefault((claim.namespace, claim.host), set()).update(claim.shared_with, claim.parents)
        for claim, request in sorted(queue, key=lambda entry: (entry[0].order, entry[0].namespace)):
            is_new = request is not None and claim.order != ADOPTED
            if is_new and not claim.host:
                continue
            reason = self._conflict_message(request) if request is not None and is_new else ""
            if request is not None:
                self._results[request] = reason
            if not reason:
                self._accept(claim, request)

    def denial_reason(self, request: HostnameUseRequest) -> str:
        """Returns why the requesting namespace may not serve the requested hostname, or "" if it may."""
        return self._results[request] if request in self._results else self.check_non_owning_use(request)

    def check_non_owning_use(self, request: HostnameUseRequest) -> str:
        """Returns why a namespace may not use a hostname for a TLS certificate or an ACME solver, or "" if it may.

        Such uses do not make the namespace an owner of the hostname.
        """
        reason = self._conflict_message(request) if request.host else ""
        if reason and self._is_adopted(request):
            self._accept(self._claim(request), request)
            return ""
        return reason

    def claims(self, source: str) -> tuple[HostClaim, ...]:
        """Returns the accepted hostname ownership claims of the Ingress or Gateway `source` (`namespace/name`), oldest
        first.
        """
        return tuple(sorted(self._accepted.get(source, ()), key=lambda claim: (claim.order, repr(claim))))

    def upgrade_notice(self, request: HostnameUseRequest) -> str:
        """Returns a warning if other namespaces may serve the requested hostname only because they already did before a
        skiff upgrade; otherwise "".
        """
        if not request.host or not self._is_adopted(request):
            return ""
        delegated = {host for _, host in request.delegated_by}
        others = {
            namespace
            for host in (*overlapping_patterns(request.host), "")
            if host not in delegated
            for namespace, order in self._owners.get(host, {}).items()
            if order == ADOPTED
            and not self._is_shared_with(request.namespace, request.host, namespace)
            and not self._is_shared_with(namespace, host, request.namespace)
        }
        if not others:
            return ""
        names = ",".join(sorted(others)[:10])
        return (
            f"host {_display_host(request.host)} stays shared with namespace {names}, "
            f"whose rules covered it before the "
            f"upgrade; confirm this with the annotation {SHARE_HOSTS}={names}, or remove those rules"
        )

    def _is_adopted(self, request: HostnameUseRequest) -> bool:
        order = self._orders.get((request.namespace, request.host))
        return order == ADOPTED or (request.source, request.host) in self._adoptable

    def _claim(self, request: HostnameUseRequest) -> HostClaim:
        order = ADOPTED
        if not self._is_adopted(request):
            order = self._orders.setdefault((request.namespace, request.host), next(self._next_order))
        return HostClaim(request.host, request.namespace, order, request.shared_with, request.parents)

    def _accept(self, claim: HostClaim, request: HostnameUseRequest | None) -> None:
        owners = self._owners.setdefault(claim.host, {})
        if not owners or claim.order == ADOPTED:
            owners[claim.namespace] = claim.order
        if request is not None:
            self._accepted.setdefault(request.source, {})[claim] = None

    def _is_shared_with(self, owner: str, host: str, namespace: str) -> bool:
        granted = self._grants.get((owner, host), ())
        return namespace == owner or namespace in granted or EVERY_NAMESPACE in granted

    def _conflict_message(self, request: HostnameUseRequest) -> str:
        oldest = float("inf")
        for host in overlapping_patterns(request.host):
            owners = self._owners.get(host)
            if not owners or min(owners.values()) >= oldest:
                continue  # a wildcard does not cover names that were claimed before it
            oldest = min(owners.values())
            is_delegated = any((owner, host) in request.delegated_by for owner in owners)
            if not is_delegated and not any(self._is_shared_with(owner, host, request.namespace) for owner in owners):
                return (
                    f"host {_display_host(request.host)} belongs to namespace {min(owners)}, "
                    f"which used {_display_host(host)} first; "
                    f"to share it, annotate the Ingress, Gateway or route there with {SHARE_HOSTS}={request.namespace}"
                )
        return ""


def truncate_hostname_claims(claims: Sequence[HostClaim], max_bytes: int = MAX_BYTES // 2) -> tuple[HostClaim, ...]:
    """Returns each namespace's leading hostname claims, as far as all fit into `max_bytes` of JSON.

    The namespaces that need the most space lose claims first. Used for routes that are too large to be served.
    """
    used: Counter[str] = Counter()
    queue = []
    for index, claim in enumerate(claims):
        size = len(msgspec.json.encode(claim)) + len(",")
        used[claim.namespace] += size
        queue.append((used[claim.namespace], index, size))
    kept = []
    for _, index, size in sorted(queue):
        max_bytes -= size
        if max_bytes < 0:
            break
        kept.append(index)
    return tuple(claims[index] for index in sorted(kept))


def _claims(documents: Mapping[str, RoutesDocument]) -> list[HostClaim]:
    claims: list[HostClaim] = []
    for source, document in documents.items():
        if document.claims is not None:
            claims += document.claims
        else:
            claims += [HostClaim(host, source.partition("/")[0]) for host in _routed_hosts(document)]
    return claims


def _routed_hosts(document: RoutesDocument) -> Set[str]:
    hosts = {listener.host for listener in document.listeners if listener.host}
    return hosts | {
        host_pattern(site.host, site.one_label) for listener in document.listeners for site in listener.sites
    }


def _certified_hosts(document: RoutesDocument) -> Set[str]:
    certificates = (certificate for listener in document.listeners for certificate in listener.certificates)
    return {host_pattern(host, one_label=True) for certificate in certificates for host in certificate.hosts}


def _display_host(host: str) -> str:
    return host.replace("?", "*")
