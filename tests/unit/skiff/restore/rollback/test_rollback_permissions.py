"""A rollback gives nobody back an access that was withdrawn."""

import pytest

from apimachinery import Obj
from skiff.repository.saved_objects import INGRESSES, SavedObject
from skiff.restore.namespace.widened_access import NETWORK_POLICIES, find, unisolated_workloads
from skiff.restore.rollback.object_plan import Action, Step, plan, staying_deleted

NGINX, GATEWAY_API = "nginx.ingress.kubernetes.io/", "gateway.networking.k8s.io"
NAMESPACE = SavedObject("namespaces", {"metadata": {"name": "shop"}})
ALLOW, DENY = "whitelist-source-range", "denylist-source-range"
RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"


def saved(resource: str, name: str = "a", metadata: Obj | None = None, **fields: object) -> SavedObject:
    identity = {"name": name, "namespace": "shop", "uid": f"{resource}/{name}"}
    return SavedObject(resource, {"metadata": identity | (metadata or {}), **fields})


def ingress(
    annotations: Obj, name: str = "a", paths: str = "/", host: str = "shop", backend: str = "v1"
) -> SavedObject:
    rules = [{"host": host, "http": {"paths": [{"path": path, "backend": backend} for path in paths.split()]}}]
    prefixed = {NGINX + key: value for key, value in annotations.items()}
    return saved(INGRESSES, name, {"annotations": prefixed}, spec={"rules": rules})


def service(kind: str = "LoadBalancer", ranges: str = "", annotation: str = "", **spec: object) -> SavedObject:
    spec |= {"loadBalancerSourceRanges": ranges.split()} if ranges else {}
    annotations = {RANGES: annotation} if annotation else {}
    return saved("services", "a", {"annotations": annotations}, spec={"type": kind, **spec})


def policy(name: str, app: str = "", types: str = "Ingress", **rules: object) -> SavedObject:
    selector = {"matchLabels": {"app": app}} if app else {}
    return saved(NETWORK_POLICIES, name, spec={"podSelector": selector, "policyTypes": types.split(), **rules})


def gateway(routes_from: str = "Same", **spec: object) -> SavedObject:
    listeners = [{"name": "first"}, {"name": "web", "allowedRoutes": {"namespaces": {"from": routes_from}}}]
    return saved(f"gateways.{GATEWAY_API}", spec={"listeners": listeners, **spec})


def route(*filters: str) -> SavedObject:
    return saved(f"httproutes.{GATEWAY_API}", spec={"rules": [{}, {"filters": [{"type": name} for name in filters]}]})


def traefik_route(**fields: object) -> SavedObject:
    return saved("ingressroutes.traefik.io", spec={"routes": [{"match": "Host(`shop`)", **fields}]})


def client_ca(name: str) -> Obj:
    return {"frontend": {"default": {"validation": {"caCertificateRefs": [{"kind": "ConfigMap", "name": name}]}}}}


def steps(before: list[SavedObject], now: list[SavedObject], *include: str) -> list[Step]:
    return plan([NAMESPACE, *before], now, lambda _: False, include)


@pytest.mark.parametrize(
    ("resource", "secret_type", "action"),
    [
        ("secrets", "kubernetes.io/service-account-token", Action.WITHHOLD),
        ("secrets", "bootstrap.kubernetes.io/token", Action.WITHHOLD),
        (f"referencegrants.{GATEWAY_API}", "", Action.WITHHOLD),
        ("roles.rbac.authorization.k8s.io", "", Action.WITHHOLD),
        ("rolebindings.rbac.authorization.k8s.io", "", Action.WITHHOLD),
        ("resourcequotas", "", Action.WITHHOLD),
        ("secrets", "Opaque", Action.CREATE),
    ],
)
def test_a_deleted_grant_stays_deleted(resource: str, secret_type: str, action: Action) -> None:
    deleted = saved(resource, "ci", type=secret_type)
    assert [step.action for step in steps([deleted], [], f"{resource}/other")] == [action]
    for name in (resource, f"{resource}/ci"):
        assert [step.action for step in steps([deleted], [], name)] == [Action.CREATE]
    assert steps([deleted], [deleted]) == []


def test_a_grant_that_is_being_deleted_is_not_created_again() -> None:
    role = saved("roles.rbac.authorization.k8s.io")
    ending = saved(role.resource, metadata={"deletionTimestamp": "2027-01-01T00:00:00Z"})
    assert staying_deleted([NAMESPACE, role], [ending], ()) == {str(role)}
    assert staying_deleted([NAMESPACE, role], [role], ()) == set()


BASIC = {"auth-type": "basic", "auth-secret": "users"}
#: Each pair is (open, strict). Going back to the first widens access, and going back to the second does not.
TIGHTENED = [
    (ingress({}), ingress(BASIC)),
    (ingress({}), ingress({ALLOW: "10.0.0.0/8"})),
    (ingress({ALLOW: "10.0.0.0/8"}), ingress({ALLOW: "10.1.0.0/16"})),
    (ingress({ALLOW: "10.0.0.0/24, 10.0.1.0/24"}), ingress({ALLOW: "10.0.0.0/24"})),
    (ingress({ALLOW: "0.0.0.0/0"}), ingress({ALLOW: "10.0.0.1"})),
    (ingress(BASIC), ingress(BASIC | {ALLOW: "10.0.0.0/8"})),
    (ingress(BASIC | {ALLOW: "10.0.0.0/8", "satisfy": "any"}), ingress(BASIC | {ALLOW: "10.0.0.0/8"})),
    (service(), service(ranges="10.0.0.0/8")),
    (service(ranges="10.0.0.0/8"), service(ranges="10.0.0.0/9")),
    (service(), service(annotation="10.0.0.0/8")),
    (service(), service("NodePort")),
    (service("NodePort"), service("ClusterIP")),
    (service("ClusterIP", externalIPs=["192.0.2.1"]), service("ClusterIP")),
    (gateway("All"), gateway("Selector")),
    (gateway("Selector"), gateway("Same")),
    (gateway(allowedListeners={"namespaces": {"from": "All"}}), gateway()),
    (gateway(), gateway(tls=client_ca("clients"))),
    (route("CORS"), route("CORS", "ExternalAuth")),
    (traefik_route(), traefik_route(middlewares=[{"name": "login"}])),
    (saved("middlewares.traefik.io", spec={"compress": {}}), saved("middlewares.traefik.io", spec={"ipAllowList": {}})),
]
#: Neither is known to be the stricter one.
CHANGED = [
    (ingress({DENY: "10.0.0.1"}), ingress({DENY: "10.0.0.2"})),
    (ingress({ALLOW: "10.0.0.0/8"}), ingress({ALLOW: "not a CIDR"})),
    (ingress({"auth-url": "http://a"}), ingress({"auth-url": "http://b"})),
    (service(ranges="10.0.0.0/8"), service(annotation="10.0.0.0/8")),
    (service(ranges="10.0.0.0/8"), service(ranges="10.0.0.0/8 fd00::/8")),
    (policy("a", ingress=[{}]), policy("a")),
    (saved("authorizationpolicies.security.istio.io", spec={"a": 1}), saved("authorizationpolicies.security.istio.io")),
]


@pytest.mark.parametrize(("wide", "strict"), TIGHTENED)
def test_only_a_loosened_restriction_is_left_out(wide: SavedObject, strict: SavedObject) -> None:
    assert [step.action for step in steps([wide], [strict])] == [Action.WITHHOLD]
    assert [step.action for step in steps([wide], [strict], str(wide))] == [Action.REVERT]
    assert [step.action for step in steps([strict], [wide])] == [Action.REVERT]


@pytest.mark.parametrize(("first", "second"), CHANGED)
def test_restrictions_that_cannot_be_compared_stay(first: SavedObject, second: SavedObject) -> None:
    for before, now in ((first, second), (second, first)):
        assert [step.action for step in steps([before], [now])] == [Action.WITHHOLD]


@pytest.mark.parametrize(
    ("before", "now", "written"),
    [
        (
            ingress({ALLOW: "10.0.0.0/8", "auth-realm": "old", "proxy-body-size": "1m"}),
            ingress(BASIC | {ALLOW: "10.0.0.1", "proxy-body-size": "2m"}, backend="v2"),
            ingress(BASIC | {ALLOW: "10.0.0.1", "proxy-body-size": "1m"}),
        ),
        (
            service(annotation="10.0.0.0/8", selector="v1"),
            service(ranges="10.0.0.1/32", selector="v2"),
            service(ranges="10.0.0.1/32", selector="v1"),
        ),
        (
            service(ranges="10.0.0.0/8", selector="v1"),
            service(annotation="10.0.0.1/32", selector="v2"),
            service(annotation="10.0.0.1/32", selector="v1"),
        ),
    ],
)
def test_other_fields_go_back_around_a_restriction(before: SavedObject, now: SavedObject, written: SavedObject) -> None:
    withheld, reverted = steps([before], [now])
    assert (withheld.action, reverted.action, reverted.subject.body) == (Action.WITHHOLD, Action.REVERT, written.body)


def test_a_path_does_not_move_to_an_ingress_with_less_protection() -> None:
    admin, site = ingress(BASIC, "admin", "/admin"), ingress({}, "site")
    was_open = ingress({}, "site", "/ /admin/users")
    assert find([was_open], [site, admin], ()).keys() == {str(site)}
    assert find([was_open], [admin], ()).keys() == {str(site)}
    assert not find([was_open], [site, ingress(BASIC, "admin", "/admin", host="other")], ())
    assert not find([was_open], [site, ingress({}, "admin", "/admin")], ())
    extended = ingress(BASIC, "admin", "/admin /metrics")
    assert find([admin], [site, extended], ()).keys() == {str(admin)}
    assert not find([admin], [extended], ())
    assert not find([admin], [site], ())


@pytest.mark.parametrize(
    ("user", "resource"),
    [
        (ingress(BASIC), "secrets"),
        (ingress({"auth-tls-secret": "shop/users"}), "secrets"),
        (saved("middlewares.traefik.io", spec={"basicAuth": {"secret": "users"}}), "secrets"),
        (gateway(tls=client_ca("users")), "configmaps"),
    ],
)
def test_a_proxy_does_not_get_back_revoked_passwords_and_client_cas(user: SavedObject, resource: str) -> None:
    before, other = saved(resource, "users", data={"auth": "old"}), saved(resource, "other", data={"auth": "old"})
    assert find([before, other], [user, saved(resource, "users", data={"auth": "new"})], ()).keys() == {str(before)}
    assert find([user, before], [], ()).keys() == {str(before)}
    assert not find([before], [user, saved(resource, "users", {"labels": {"a": "b"}}, data={"auth": "old"})], ())


def test_what_belongs_to_a_join_token_stays_deleted_with_it() -> None:
    token = saved("secrets", "token", type="bootstrap.kubernetes.io/token")
    keys = saved("secrets", "keys", {"ownerReferences": [{"uid": "other"}, {"uid": "secrets/token"}]})
    assert find([keys, token], [], ()).keys() == {"secrets/keys", "secrets/token"}
    assert not find([keys, token], [], ["secrets/token"])


WEB = saved("deployments.apps", "web", spec={"template": {"metadata": {"labels": {"app": "web"}}}})


@pytest.mark.parametrize(
    ("deleted", "present", "widens"),
    [
        (policy("a", "web", ingress=[{}]), [], False),
        (policy("a", "web", ingress=[{}]), [policy("b", "db"), policy("c")], True),
        (policy("a", "web", ingress=[{}]), [policy("b", "db")], False),
        (policy("a", "web", ingress=[{}]), [policy("b", types="Egress")], False),
        (policy("a", "web", "Egress", egress=[{}]), [policy("b", types="Egress")], True),
        (policy("a", "web"), [policy("b")], False),
        (policy("a", ingress=[{}]), [policy("b", "web")], True),
        (policy("a", "future", ingress=[{}]), [policy("b")], True),
        (saved("ciliumnetworkpolicies.cilium.io"), [policy("b")], True),
        (saved("ciliumnetworkpolicies.cilium.io"), [], False),
    ],
)
def test_a_deleted_network_policy_widens_where_another_isolates(
    deleted: SavedObject, present: list[SavedObject], widens: bool
) -> None:
    assert bool(find([deleted, WEB], present, ())) == widens


def test_the_workloads_that_lose_their_isolation_with_a_policy() -> None:
    both = policy("a", "web", "Ingress Egress", ingress=[{}])
    assert unisolated_workloads(both, [saved("secrets"), WEB], [policy("b")]) == [WEB]
    assert unisolated_workloads(both, [WEB], [policy("b"), policy("c", types="Egress")]) == []
    assert unisolated_workloads(policy("a", "db"), [WEB], []) == []


@pytest.mark.parametrize(
    ("resource", "spec"),
    [
        ("middlewares.traefik.io", 5),
        ("ingressroutes.traefik.io", {"routes": 5}),
        (f"httproutes.{GATEWAY_API}", {"rules": [{"filters": [{}]}]}),
        (f"gateways.{GATEWAY_API}", {"tls": {"frontend": {"perPort": 5}}}),
    ],
)
def test_a_malformed_custom_resource_stays_and_stops_no_other(resource: str, spec: object) -> None:
    planned = steps([saved(resource, spec={}), saved("configmaps")], [saved(resource, spec=spec)])
    assert [step.action for step in planned] == [Action.WITHHOLD, Action.CREATE]
