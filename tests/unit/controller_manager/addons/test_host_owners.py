"""Which namespace may serve a host name. kube-proxy's tests check the same with a real HAProxy."""

from unittest.mock import Mock

import pytest

from contracts.hostname_ownership import HostClaim, trusted_namespaces
from controller_manager.addons.ingress import host_owners
from controller_manager.addons.ingress.host_owners import HostnameOwners, HostnameUseRequest, PublishedRoutes


def use(namespace: str, host: str, *shared_with: str) -> HostnameUseRequest:
    return HostnameUseRequest(f"{namespace}/web", host, namespace, shared_with)


def delegated(namespace: str, host: str, by: str) -> HostnameUseRequest:
    return HostnameUseRequest("gateway", host, namespace, delegated_by=frozenset({(by, host)}))


@pytest.mark.parametrize(
    ("requests", "accepted"),
    [
        ([use("b", "x.test"), use("a", "x.test", "*")], "b"),
        ([use("a", "x.test", "b"), use("b", "x.test", "c"), use("c", "x.test")], "ab"),
        ([use("a", "x.test", "*"), use("b", "x.test")], "ab"),
        ([use("a", "?.test"), use("b", "x.test"), use("c", "x.y.test"), use("a", "x.test")], "aca"),
        ([use("a", "*.test"), use("b", "x.y.test"), use("c", "?.test")], "a"),
        ([use("a", "x.test", "c"), use("b", "*.test"), use("c", "x.test")], "abc"),
        ([use("a", ""), use("b", ""), use("c", "x.test"), use("d", "x.test")], "abc"),
        ([use("a", "x.test"), delegated("b", "x.test", by="a"), delegated("c", "x.test", by="b")], "ab"),
    ],
)
def test_the_first_user_owns_a_host(requests: list[HostnameUseRequest], accepted: str) -> None:
    owners = HostnameOwners(PublishedRoutes(), requests)
    assert "".join(request.namespace for request in requests if not owners.denial_reason(request)) == accepted


@pytest.mark.parametrize("controller", ["own", "other"])
def test_a_published_claim_goes_first(controller: str) -> None:
    owner, rival = use("b", "x.test"), use("a", "x.test")
    document = Mock(claims=HostnameOwners(PublishedRoutes(), [owner]).claims(owner.source))
    owners = HostnameOwners(PublishedRoutes(**{controller: {owner.source: document}}), [rival, owner])
    assert owners.denial_reason(rival)
    assert owners.check_non_owning_use(rival)
    assert not owners.claims(rival.source)
    assert not owners.denial_reason(owner)


def test_only_the_owner_extends_trust_to_wildcard_rules() -> None:
    claims = [HostClaim("x.test", "a", 1, ("friend",)), HostClaim("x.test", "b", 2, ("other",)), HostClaim("", "old")]
    assert trusted_namespaces(claims) == {"x.test": {"a", "b", "friend"}}
    claims = [HostClaim("x.test", "a"), HostClaim("", "old"), HostClaim("*.test", "new", 1)]
    assert trusted_namespaces(claims)["x.test"] == {"a", "old"}


def test_what_counts_as_a_trusted_acme_solver() -> None:
    challenge = "/.well-known/acme-challenge/token"
    assert host_owners.is_acme_solver([challenge])
    assert not any(map(host_owners.is_acme_solver, ([], [challenge, "/"], [f"{challenge}/more"])))
    assert host_owners.is_trusted_solver_namespace("cert-manager", {})
    assert not host_owners.is_trusted_solver_namespace("cert-manager", {host_owners.ACME_SOLVER_LABEL: "false"})
    assert not host_owners.is_trusted_solver_namespace("tenant", {})
