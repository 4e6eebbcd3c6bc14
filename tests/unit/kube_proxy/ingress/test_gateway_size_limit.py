"""A tenant that overfills a shared Gateway loses its own routes, and nobody loses a host."""

import shutil

import pytest

from contracts.hostname_ownership import SHARE_HOSTS, HostClaim
from controller_manager.addons.ingress.host_owners import truncate_hostname_claims
from tests.unit.kube_proxy.tenants import ROUTES, SETS, Tenants, listener

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")
HOSTS = " ".join(f"b{number}.test" for number in range(16))


@pytest.mark.slow
@pytest.mark.parametrize("excess", ["rules", "claims", "certificates"])
async def test_only_the_largest_namespace_is_rejected(tenants: Tenants, excess: str) -> None:
    tenants.gateway("infra/g", listener(allowed="All"), allowedListeners={"namespaces": {"from": "All"}})
    tenants.route("b/old", "infra/g", HOSTS)
    tenants.route("a/shop", "infra/g", "shop.test")
    tenants.ingress("b/take", "shop.test")
    tenants.ingress("a/take-back", "b0.test")
    for is_large in (True, False):
        tenants.is_down = True
        if excess == "rules":
            matches = [{"path": {"type": "PathPrefix", "value": f"/{number:01020}"}} for number in range(64)]
            tenants.route("b/large", "infra/g", HOSTS, matches=matches if is_large else matches[:1])
        elif excess == "claims":
            for route in range(40):
                names = ",".join(f"n{route}-{number:055}" for number in range(32 if is_large else 1))
                tenants.route(f"b/large{route}", "infra/g", HOSTS, {SHARE_HOSTS: names})
        else:
            tenants.certificate("b/tls", *(f"n{number:060}.test" for number in range(250 if is_large else 1)))
            listeners = [listener(f"tls{number}.test", secret="tls") for number in range(64)]
            parent = {"kind": "Gateway", "namespace": "infra", "name": "g"}
            tenants.apply(SETS, "b/set", spec={"parentRef": parent, "listeners": listeners})
        tenants.is_down = False
        assert await tenants.who("shop.test", "b0.test") == ["a", "404" if is_large else "b"]
        (status,) = tenants.objects[ROUTES, "old"]["status"]["parents"]
        assert ("TooLarge" in {condition["reason"] for condition in status["conditions"]}) is is_large


def test_older_claims_do_not_displace_those_of_a_smaller_namespace() -> None:
    claims = [*(HostClaim(f"h{order}", "b", order) for order in range(1, 100)), HostClaim("shop", "a", 100)]
    assert truncate_hostname_claims(claims, 100) == (claims[0], claims[-1])
