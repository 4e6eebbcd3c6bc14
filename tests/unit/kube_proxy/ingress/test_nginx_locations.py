"""Protected paths of class nginx: from manifests to the responses of a real HAProxy, and what `trace` predicts."""

import shutil
from unittest.mock import patch

import pytest

from contracts.hostname_ownership import SHARE_HOSTS
from contracts.routes import decode_routes_secret
from controller_manager.addons.ingress.views import INGRESSES
from diagnostics.trace.routes import best_route, ingress_routes
from tests.unit.controller_manager.harness import merge
from tests.unit.kube_proxy.ingress.test_nginx_annotations import BCRYPT
from tests.unit.kube_proxy.tenants import NAMESPACES, SERVICES, Annotations, Tenants, listener, nginx

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")
PRIVATE = nginx(allowlist_source_range="10.0.0.0/8")
ALMOST_PUBLIC = nginx(denylist_source_range="192.0.2.0/24")
LOGIN = nginx(auth_type="basic", auth_secret="users")
CLOSED = nginx(configuration_snippet="deny all;")
REGEX = nginx(use_regex="true")
SHARED = {SHARE_HOSTS: "b"}
CHALLENGE = ".well-known/acme-challenge/token"


class Sites:
    def __init__(self, tenants: Tenants) -> None:
        self.tenants = tenants
        tenants.secret("a/users", {"auth": f"ann:{BCRYPT}".encode()})

    def add(
        self,
        url: str,
        annotations: Annotations = None,
        path_type: str = "ImplementationSpecific",
        namespace: str = "a",
        ingress_class: str = "nginx",
        service: str = "",
    ) -> None:
        host, _, path = url.partition("/")
        backend = {"service": {"name": service or namespace, "port": {"number": 80}}}
        rule = {"host": host, "http": {"paths": [{"path": f"/{path}", "pathType": path_type, "backend": backend}]}}
        spec = {"rules": [{"host": host}], "defaultBackend": backend} if path_type == "Default" else {"rules": [rule]}
        key = f"{namespace}/i{len(self.tenants.all(INGRESSES))}"
        self.tenants.apply(
            INGRESSES, key, annotations, kind="Ingress", spec={"ingressClassName": ingress_class, **spec}
        )

    def trace(self, url: str) -> str:
        host, _, path = url.partition("/")
        routes = [route for ingress in self.tenants.all(INGRESSES).values() for route in ingress_routes(ingress)]
        if (route := best_route([route for route in routes if route.port == 80], host, f"/{path}")) is None:
            return "404"
        metadata = route.obj["metadata"]
        statuses = {"403": PRIVATE, "401": LOGIN, "503": CLOSED}
        denials = (status for status, marker in statuses.items() if marker.items() <= metadata["annotations"].items())
        return next(denials, metadata["namespace"])

    async def expect(self, expected: dict[str, str]) -> None:
        """Checks the status, or the namespace that responds, for each `HOST/PATH`."""
        assert dict(zip(expected, await self.tenants.who(*expected), strict=True)) == expected
        assert {url: self.trace(url) for url in expected} == expected


@pytest.fixture
def sites(tenants: Tenants) -> Sites:
    return Sites(tenants)


@pytest.mark.slow
@pytest.mark.parametrize("cause", [REGEX, nginx(rewrite_target="/new"), nginx(rewrite_target="/?unsupported")])
async def test_one_ingress_makes_expressions_of_all_protected_paths(sites: Sites, cause: Annotations) -> None:
    sites.add("h/", cause)
    sites.add("h/admin/.*", LOGIN)
    sites.add("h/admin/public")
    sites.add("h/admin/a", path_type="Exact")
    sites.add("h/exact", PRIVATE, "Exact")
    sites.add("h/prefix", CLOSED, "Prefix")
    sites.add("h/one|/two", PRIVATE)
    sites.add("h/literal(", PRIVATE)
    sites.add("h/slash")
    sites.add("h/slash/", PRIVATE)
    await sites.expect(
        dict.fromkeys(("h/admin/users", "h/ADMIN/", "h//%61dmin/x", "h/admin/a"), "401")
        | dict.fromkeys(("h/Exact/ly", "h/x/two", "h/literal(", "h/slash/x"), "403")
        | dict.fromkeys(("h/", "h/admin", "h/admin/public/x", "h/x/one"), "a")
        | {"h/PREFIXES": "503"}
    )


async def test_path_types_without_expressions(sites: Sites) -> None:
    sites.add("h/")
    sites.add("h/wp-login", PRIVATE)
    sites.add("h/wp-login-help")
    sites.add("h/prefix", PRIVATE, "Prefix")
    sites.add("h/exact/", PRIVATE, "Exact")
    await sites.expect(
        dict.fromkeys(("h/wp-login.php", "h/wp-login-helper", "h/exact/%2e"), "403")
        | dict.fromkeys(("h/wp-login-help", "h/WP-LOGIN", "h/prefixes", "h/exact/x"), "a")
    )


async def test_no_request_loses_protection(sites: Sites) -> None:
    for host, mode in (("plain", {}), ("regex", REGEX)):
        sites.add(f"{host}/", LOGIN | mode)
        sites.add(f"{host}/public")
        sites.add(f"{host}/limited", nginx(limit_rps="100"))
        sites.add(f"{host}/lan", PRIVATE)
    sites.add("plain/static/")
    await sites.expect(
        dict.fromkeys(("plain/publicity", "regex/publicity", "regex/limited2", "plain/land"), "401")
        | dict.fromkeys(("plain/public", "regex/public/x", "plain/static"), "a")
        | {"regex/land": "403"}
    )


async def test_aliases_wildcards_default_backends_and_canaries(sites: Sites) -> None:
    sites.add("h/", nginx(server_alias="alias"))
    sites.add("*.wild/", REGEX)
    sites.add("default/", REGEX, "Default")
    for host in ("h", "*.wild", "default", "alone.wild"):
        sites.add(f"{host}/admin", LOGIN if host == "alone.wild" else PRIVATE)
    sites.add("h/closed", CLOSED)
    for path in ("admin", "closed"):
        sites.add(f"h/{path}", nginx(canary="true", canary_weight="100", canary_by_header="x-new"))
    await sites.expect(
        dict.fromkeys(("alias/admin", "h/admins", "x.wild/Admin", "default/Admin"), "403")
        | dict.fromkeys(("alias/", "x.wild/", "default/"), "a")
        | {"alone.wild/admins": "401", "h/closed": "503", "alias/closed": "503"}
    )
    assert (await sites.tenants.harness.get("h", "/admins", **{"x-new": "always"})).status_code == 403


async def test_all_classes_of_a_host_are_one_server_but_gateways_keep_their_matching(sites: Sites) -> None:
    sites.add("h/", REGEX)
    sites.add("h/admin", PRIVATE, ingress_class="skiff")
    sites.add("h/files/.*", PRIVATE)
    sites.add("h/files/a", path_type="Exact", ingress_class="skiff")
    sites.tenants.gateway("a/front", listener())
    sites.tenants.route("a/route", "a/front", "h/files/gateway")
    await sites.expect(dict.fromkeys(("h/admin", "h/admins", "h/Admin", "h/files/a", "h/files/b"), "403"))
    assert await sites.tenants.harness.who("h", "/files/gateway") == "a"


@pytest.mark.slow
async def test_tenants_neither_open_nor_close_each_others_routes(sites: Sites) -> None:
    for host in ("own", "", "shared"):
        sites.add(f"{host}/", SHARED if host == "shared" else None)
        sites.add(f"{host}/admin", PRIVATE)
        sites.add(f"{host}/login", path_type="Exact")
        sites.add(f"{host}/(login|other)", REGEX | CLOSED, namespace="b")
        sites.add(f"{host}/admin.*", namespace="b")
    sites.add(f"own/{CHALLENGE}", REGEX, namespace="cert-manager")
    await sites.expect(
        {f"{host}/admins": "403" for host in ("own", "any", "shared")}
        | {f"{host}/login": "a" for host in ("own", "any", "shared")}
        | {"own/Admin": "a", "any/Admin": "a"}
    )


async def test_a_shared_host_is_one_server(sites: Sites) -> None:
    sites.add("h/", REGEX | SHARED | nginx(server_alias="alias"))
    sites.add("h/admin/.*", PRIVATE, namespace="b")
    await sites.expect({"h/admin/users": "403", "alias/": "a"})
    assert await sites.tenants.harness.who("alias", "/admin/users") == "503"


@pytest.mark.parametrize("restriction", [nginx(auth_tls_secret="a/ca"), nginx(server_snippet="deny all;")])
async def test_a_restriction_of_the_server_closes_the_host(sites: Sites, restriction: Annotations) -> None:
    sites.add("h/", SHARED | nginx(server_alias="alias"))
    sites.add("h/api", restriction)
    sites.add("h/b", namespace="b")
    sites.add(f"h/{CHALLENGE}")
    sites.add("other/")
    assert await sites.tenants.who("h/", "alias/", "h/b", f"h/{CHALLENGE}", "other/") == ["503", "503", "b", "a", "a"]
    assert "UnsupportedAccessControl" in sites.tenants.reasons


@pytest.mark.slow
async def test_external_authentication_and_rate_limits(sites: Sites) -> None:
    sites.add("h/")
    sites.add("h/check")
    sites.add("h/admin", nginx(auth_url="http://h/check?id=1&fails=9&status=401"))
    sites.add("h/login", nginx(limit_rps="1"))
    sites.add("b/", nginx(auth_url="http://h/admins"), namespace="b")
    assert await sites.tenants.who("h/admins", "b/") == ["401", "503"]
    assert "429" in {await sites.tenants.harness.who("h", "/login.php") for _ in range(30)}


@pytest.mark.slow
async def test_request_headers_that_ingress_nginx_removes(sites: Sites) -> None:
    sites.add("map/")
    sites.add("lua/", REGEX)
    sites.add("login/", LOGIN)
    sites.add("skiff/", ingress_class="skiff")
    sites.add("skiff-map/", ALMOST_PUBLIC, ingress_class="skiff")
    sites.add("skiff-lua/", ALMOST_PUBLIC | REGEX, ingress_class="skiff")
    await sites.tenants.sync()
    sent = dict.fromkeys(("Proxy", "X_User", "x.user", "X-Scheme", "X-Kept"), "marker")
    sent["Authorization"] = "Basic YW5uOnNlY3JldA=="

    async def received(host: str, path: str = "/", method: str = "GET") -> set[str]:
        headers = (await sites.tenants.harness.get(host, path, method, **sent)).json()["headers"]
        return {name for name in sent if name.lower() in headers}

    for request in (("map",), ("map", "/%61"), ("map", "/", "POST"), ("lua",)):
        assert await received(*request) == {"X-Kept", "Authorization"}
    assert await received("login") == {"X-Kept"}
    for host in ("skiff", "skiff-map", "skiff-lua"):
        assert await received(host) == sent.keys() - {"Proxy"}


async def test_a_catch_all_does_not_stand_in_for_the_authentication_server(sites: Sites) -> None:
    sites.add("h/")
    sites.add("h/oauth2/.*")
    sites.add("h/admin", REGEX | nginx(auth_url="http://$host/oauth2/auth"))
    sites.add("works/", path_type="Exact")
    sites.add("works/oauth2")
    sites.add("works/admin", REGEX | nginx(auth_url="http://$host/oauth2/auth"))
    assert await sites.tenants.who("h/admin", "works/admin") == ["503", "a"]


async def test_the_aliases_of_a_host_are_limited(sites: Sites) -> None:
    sites.add("h/", nginx(server_alias=",".join(f"a{number}" for number in range(20))))
    sites.add("h/more", nginx(server_alias="a19,a20"))
    assert await sites.tenants.who("a19/more", "a20/more") == ["a", "503"]


async def test_a_wildcard_alias_gets_no_requests_for_another_tenants_host(sites: Sites) -> None:
    sites.add("shop.wild/api")
    sites.add("other/", nginx(allowlist_source_range="127.0.0.0/8"), namespace="b")
    sites.add("other/x", nginx(server_alias="*.wild"), namespace="b")
    assert await sites.tenants.who("shop.wild/api", "shop.wild/", "free.wild/") == ["a", "404", "b"]


async def test_a_rule_that_takes_a_request_does_not_lift_the_access_control_of_another(sites: Sites) -> None:
    sites.add("plain/", ALMOST_PUBLIC)
    sites.add("plain/caf%C3%A9", LOGIN, "Prefix")
    sites.add("regex/users/.*/admin", PRIVATE | REGEX)
    sites.add("regex/", ALMOST_PUBLIC | REGEX)
    sites.add("regex/admin/", LOGIN, "Prefix")
    sites.add("regex/$metadata", CLOSED, "Prefix")
    sites.add("regex/sso/", nginx(auth_url="http://a.a.svc:80/check?id=1&fails=9&status=401"), "Prefix")
    sites.add("regex/report", PRIVATE, "Exact")
    sites.add("regex/(report|news)", ALMOST_PUBLIC | REGEX)
    expected = (
        dict.fromkeys(("plain/caf%C3%A9/menu", "regex/admin", "regex/sso"), "401")
        | dict.fromkeys(("regex/users/%0a/admin", "regex/report"), "403")
        | {"regex/$metadata": "503", "regex/news": "a", "plain/": "a"}
    )
    assert dict(zip(expected, await sites.tenants.who(*expected), strict=True)) == expected
    login = await sites.tenants.harness.get("regex", "/admin", Authorization="Basic YW5uOnNlY3JldA==")
    assert "authorization" not in login.json()["headers"]


@pytest.mark.parametrize("public", [ALMOST_PUBLIC, nginx(limit_rps="100"), nginx(allowlist_source_range="0.0.0.0/0")])
async def test_a_path_that_allows_by_default_serves_nothing_that_was_denied(sites: Sites, public: Annotations) -> None:
    sites.add("regex/", LOGIN | REGEX)
    sites.add("*.wild/", LOGIN)
    sites.add("class/", LOGIN, ingress_class="skiff")
    sites.add("class/other", REGEX)
    sites.add("shared/", LOGIN | SHARED)
    sites.add("shared/other", REGEX, namespace="b")
    sites.add("front/", {SHARE_HOSTS: "a"}, namespace="b")
    expected = dict.fromkeys(("regex", "x.wild", "class", "shared"), "401") | {"alone": "404", "front": "b"}
    for host in expected:
        sites.add(f"{host}/api", public)
    await sites.expect(
        {f"{host}/api-internal": result for host, result in expected.items()} | {f"{h}/api/x": "a" for h in expected}
    )


async def test_a_deny_list_also_checks_the_requests_that_it_does_not_serve(sites: Sites) -> None:
    sites.add("*.wild/")
    sites.add("plain/")
    sites.add("regex/", ALMOST_PUBLIC | REGEX)
    hosts = "x.wild", "plain", "regex"
    for host in hosts:
        sites.add(f"{host}/api", nginx(denylist_source_range="127.0.0.0/8"))
    assert await sites.tenants.who(*(f"{host}/api.php" for host in hosts)) == ["403"] * 3


async def test_an_alias_does_not_lead_auth_requests_to_another_tenants_backend(sites: Sites) -> None:
    sites.add("h/")
    sites.add("h/admin", PRIVATE, ingress_class="skiff")
    sites.add("h/x", nginx(server_alias="alias"), namespace="b")
    sites.add("b/", nginx(auth_url="http://alias/admin"), namespace="b")
    assert await sites.tenants.who("h/admin", "b/") == ["403", "503"]


async def test_another_spelling_does_not_compete_with_an_older_password(sites: Sites) -> None:
    sites.add("h/admin", LOGIN)
    sites.add("h/admin/", nginx(limit_rps="100"))
    published = sites.tenants.published()
    # Proxies order the Secrets of the same second by name.
    with patch.object(sites.tenants, "published", lambda: dict(reversed(published.items()))):
        assert await sites.tenants.who("h/admin/users") == ["401"]


@pytest.mark.slow
async def test_another_tenants_use_regex_publishes_nothing_and_lifts_no_check(sites: Sites) -> None:
    local = nginx(allowlist_source_range="127.0.0.0/8")
    sites.add("login/", LOGIN | SHARED)
    sites.add("login/api", local, "Prefix")
    sites.add("login/b", REGEX, namespace="b")
    for host, annotations in (("limited", nginx(limit_rps="100")), ("local", local), ("private", PRIVATE)):
        sites.add(f"{host}/api", annotations | SHARED, "Exact")
        sites.add(f"{host}/", REGEX, namespace="b")
    sites.add("local/files/.*", local)
    expected = dict.fromkeys(("login/api", "limited/api", "local/api", "local/files/x"), "a")
    expected |= {"login/api-internal": "401", "limited/api/x": "b", "local/api/x": "404", "private/API": "403"}
    assert dict(zip(expected, await sites.tenants.who(*expected), strict=True)) == expected
    assert [sites.trace(url) for url in ("login/api-internal", "limited/api/x")] == ["401", "b"]


async def test_no_authentication_server_has_a_say_on_another_tenants_request(sites: Sites) -> None:
    local = nginx(allowlist_source_range="127.0.0.0/8")
    sites.add("/admin/.*", local, namespace="b")
    sites.add("/other", REGEX, namespace="b")
    sites.add("/admin", nginx(auth_url="http://a.a.svc:80/check?id=1&fails=9&status=401"), "Prefix")
    sites.add("/unrelated", REGEX)
    sites.add("/ad|in/", local, "Prefix")
    assert await sites.tenants.who("any/admin/users") == ["b"]


@pytest.mark.slow
@pytest.mark.parametrize("ingress_class", ["nginx", "skiff"])
async def test_a_protected_ingress_that_is_too_large_to_close_fails_closed(sites: Sites, ingress_class: str) -> None:
    sites.add("h/", SHARED | nginx(server_alias="alias"))
    sites.add("h/b", namespace="b")
    sites.add("*.wild/", ingress_class="skiff")
    sites.add("other/")
    backend = {"service": {"name": "a", "port": {"number": 80}}}
    names = "admin", *(f"{number:01000}" for number in range(550))
    paths = [{"path": f"/{name}", "pathType": "Prefix", "backend": backend} for name in names]
    rules = [{"host": host, "http": {"paths": paths}} for host in ("h", "x.wild")]
    spec = {"ingressClassName": ingress_class, "rules": rules}
    sites.tenants.apply(INGRESSES, "a/large", PRIVATE, kind="Ingress", spec=spec)
    urls = "h/admin", "alias/admin", "x.wild/admin", "h/b", "other/"
    assert await sites.tenants.who(*urls) == ["503", "503", "503", "b", "a"]


@pytest.mark.slow
@pytest.mark.parametrize(("padding", "contested"), [(0, "b"), (1100, "401")])
async def test_another_tenants_older_path_lifts_no_check(sites: Sites, padding: int, contested: str) -> None:
    backend = {"service": {"name": "b", "port": {"number": 80}}}
    names = "admin", *(f"{number:01000}" for number in range(padding))
    paths = [{"path": f"/{name}", "pathType": "Prefix", "backend": backend} for name in names]
    spec = {"ingressClassName": "skiff", "rules": [{"http": {"paths": paths}}]}
    sites.tenants.apply(INGRESSES, "b/older", None, kind="Ingress", spec=spec)
    sites.add("/")
    sites.add("/admin", LOGIN)
    sites.add("/admin", ALMOST_PUBLIC)
    sites.add("owned/other")
    published = sites.tenants.published()
    with patch.object(sites.tenants, "published", lambda: dict(reversed(published.items()))):
        urls = "any/admin", "any/admin.php", "owned/admin", "any/"
        assert await sites.tenants.who(*urls) == [contested, "401", "401", "a"]


async def test_another_tenants_older_path_does_not_cancel_use_regex(sites: Sites) -> None:
    sites.add("/api/.*", REGEX, namespace="b")
    sites.add("/api/.*", REGEX)
    sites.add("/")
    sites.add("/admin/.*", LOGIN)
    assert await sites.tenants.who("any/admin/users", "any/api/x") == ["401", "b"]


@pytest.mark.slow
async def test_another_tenants_rule_without_a_host_is_no_authentication_server(sites: Sites) -> None:
    sites.add("/oauth2")
    sites.add("/admin", nginx(auth_url="http://$host/oauth2/auth"))
    assert await sites.tenants.who("any/admin") == ["a"]
    sites.add("/oauth2/auth", namespace="b")
    assert await sites.tenants.who("any/admin") == ["a"]
    assert not sites.tenants.harness.servers["b"].seen


@pytest.mark.parametrize("namespace", ["a", "b"])
async def test_a_longer_rate_limit_cancels_no_string_prefix(sites: Sites, namespace: str) -> None:
    sites.add("/")
    sites.add("/admin", LOGIN)
    sites.add("/denied", nginx(denylist_source_range="127.0.0.0/8"))
    sites.add("/admin.p", nginx(limit_rps="100"), namespace=namespace)
    sites.add("/denied.p", nginx(limit_rps="100") if namespace == "a" else ALMOST_PUBLIC, namespace=namespace)
    assert await sites.tenants.who("any/admin.php", "any/denied.php", "any/") == ["401", "403", "a"]


async def test_another_tenants_older_path_cancels_no_other_spelling(sites: Sites) -> None:
    sites.add("/admin", namespace="b")
    sites.add("/")
    sites.add("/admin")
    sites.add("/admin/", LOGIN)
    sites.add("owned/other")
    assert await sites.tenants.who("owned/admin/users", "any/admin/users") == ["401", "b"]


@pytest.mark.slow
async def test_another_tenants_older_path_cancels_no_rate_limit(sites: Sites) -> None:
    sites.add("/login", namespace="b")
    sites.add("/")
    sites.add("/login", nginx(limit_rps="1"))
    assert "429" in await sites.tenants.who(*["any/login.php"] * 20)


@pytest.mark.slow
async def test_another_tenants_open_path_publishes_no_backend(sites: Sites) -> None:
    sites.add("/", LOGIN | REGEX)
    sites.add("/public", ALMOST_PUBLIC)
    assert await sites.tenants.who("any/publicity") == ["401"]
    sites.add("/p", REGEX, namespace="b")
    await sites.expect({"any/publicity": "b"})


async def test_another_tenant_does_not_choose_the_authentication_server(sites: Sites) -> None:
    sites.add("/admin", nginx(auth_url="http://$host/oauth2/auth"))
    sites.add("/oauth2/auth", namespace="b")
    for service in list(sites.tenants.all(SERVICES).values()):
        if service["metadata"]["name"] == "a":
            service = merge(service, {"metadata": {"annotations": {"skiff.dev/allow-ingress-from": "*"}}})
        else:
            service = merge(service, {"spec": {"type": "ExternalName", "externalName": "a.a.svc.cluster.local"}})
        sites.tenants.put(SERVICES, service)
    sites.tenants.reconcile()
    assert await sites.tenants.who("any/oauth2/auth", "any/admin") == ["a", "503"]


async def test_an_alias_that_is_not_shared_has_no_paths_of_other_tenants(sites: Sites) -> None:
    sites.add("h/", nginx(server_alias="alias"))
    sites.add("h/other", SHARED)
    sites.add("h/admin", PRIVATE, namespace="b")
    assert await sites.tenants.who("h/admin", "alias/admin") == ["403", "a"]


async def test_an_application_does_not_replace_a_shared_authentication_server_on_an_alias(sites: Sites) -> None:
    sites.add("h/", nginx(server_alias="alias"))
    sites.add("h/other", SHARED)
    sites.add("h/oauth2", namespace="b")
    sites.add("h/admin", nginx(server_alias="alias", auth_url="http://$host/oauth2/auth"))
    assert await sites.tenants.who("h/admin", "alias/admin", "alias/") == ["a", "a", "a"]
    assert [entry["headers"]["host"] for entry in sites.tenants.harness.servers["b"].seen] == ["h", "alias"]


async def test_an_own_catch_all_does_not_replace_an_authentication_server_without_a_host(sites: Sites) -> None:
    sites.add("/")
    sites.add("/oauth2", namespace="b")
    sites.add("h/admin", nginx(auth_url="http://sso/oauth2/auth"))
    assert await sites.tenants.who("sso/oauth2/auth", "h/admin") == ["b", "503"]


async def test_an_own_catch_all_does_not_answer_for_other_hosts(sites: Sites) -> None:
    sites.add("/")
    sites.add("sso/auth", namespace="b")
    sites.tenants.edit(NAMESPACES, "b", labels={"skiff.dev/auth-server": "true"})
    sites.add("h/upper", nginx(auth_url="http://SSO/auth"))
    sites.add("h/external", nginx(auth_url="https://sso.example.com/auth"))
    assert await sites.tenants.who("h/upper", "h/external") == ["a", "503"]
    assert [entry["path"] for entry in sites.tenants.harness.servers["b"].seen] == ["/auth"]


async def test_an_own_wildcard_does_not_answer_for_a_missing_authentication_server(sites: Sites) -> None:
    sites.add("*.shop.test/")
    sites.add("h/admin", nginx(auth_url="http://sso.shop.test/auth"))
    assert await sites.tenants.who("h/admin") == ["503"]


async def test_an_own_catch_all_does_not_answer_for_a_rule_without_a_host(sites: Sites) -> None:
    sites.add("/")
    sites.add("h/other")
    sites.add("/oauth2", namespace="b")
    sites.add("/admin", nginx(auth_url="http://$host/oauth2/auth"))
    assert await sites.tenants.who("h/admin", "other/admin") == ["503", "503"]


async def test_a_wildcards_catch_all_does_not_replace_the_authentication_server_of_a_host(sites: Sites) -> None:
    sites.add("x.shop.test/other", SHARED)
    sites.add("x.shop.test/oauth2", namespace="b")
    sites.add("*.shop.test/")
    sites.add("*.shop.test/admin", nginx(auth_url="http://$host/oauth2/auth"))
    assert await sites.tenants.who("x.shop.test/oauth2/auth", "x.shop.test/admin") == ["b", "503"]


@pytest.mark.slow
async def test_a_catch_all_does_not_answer_an_auth_url_that_leads_elsewhere(sites: Sites) -> None:
    sites.add("h/", SHARED)
    sites.add("h/auth", namespace="b")
    sites.add("g/", SHARED)
    sites.add("g/login|/auth", REGEX, namespace="b")
    urls = "$host/auth$request_uri", "$host//auth", "h/%61uth", "h/x/../auth", "$host:9091/check", "h:9091/", "g/auth"
    for number, url in enumerate(urls):
        sites.add(f"h/{number}", nginx(auth_url=f"http://{url}"))
    sites.add("h/own", nginx(auth_url="http://$host/check$request_uri"))
    assert await sites.tenants.who("h/auth/0", "h//auth", "g/auth", "h/own") == ["b", "b", "b", "503"]
    assert await sites.tenants.who(*(f"h/{number}" for number in range(len(urls)))) == ["503"] * len(urls)


@pytest.mark.parametrize(("annotations", "path_type"), [(REGEX, "Prefix"), (None, "Exact")])
async def test_no_spelling_of_the_root_answers_for_other_hosts(
    sites: Sites, annotations: Annotations, path_type: str
) -> None:
    sites.add("/", annotations, path_type)
    sites.add("h/admin", nginx(auth_url="https://sso.example.com"))
    assert await sites.tenants.who("h/admin") == ["503"]


@pytest.mark.parametrize("ingress_class", ["nginx", "skiff"])
async def test_an_alias_does_not_replace_an_authentication_server_of_class_skiff(
    sites: Sites, ingress_class: str
) -> None:
    sites.add("h/", SHARED | nginx(server_alias="alias"), ingress_class=ingress_class)
    sites.add("h/oauth2", namespace="b", ingress_class="skiff")
    for path, url in (("admin", "http://$host/oauth2/auth"), ("own", "http://$host/check")):
        sites.add(f"h/{path}", nginx(server_alias="alias", auth_url=url), ingress_class=ingress_class)
    expected = ["a", "a", "503"]
    assert await sites.tenants.who("h/admin", "alias/admin", "alias/own") == expected
    assert len(sites.tenants.harness.servers["b"].seen) == expected.count("a")


async def test_a_catch_all_does_not_replace_an_authentication_server_behind_a_gateway(sites: Sites) -> None:
    sites.add("h/", SHARED)
    sites.add("h/admin", nginx(auth_url="http://$host/oauth2/auth"))
    sites.add("h/own", nginx(auth_url="http://$host/check"))
    sites.tenants.gateway("b/gateway", listener())
    sites.tenants.route("b/login", "b/gateway", "h/other")
    sites.tenants.route("b/login", "b/gateway", "h/oauth2")
    assert await sites.tenants.who("h/oauth2/auth", "h/admin", "h/own") == ["b", "503", "503"]


async def test_a_path_without_a_host_does_not_answer_for_an_external_server(sites: Sites) -> None:
    sites.add("/api")
    sites.add("h/admin", nginx(auth_url="https://sso.example.com/api/verify"))
    assert await sites.tenants.who("h/admin") == ["503"]


@pytest.mark.parametrize("annotations", [LOGIN, PRIVATE, CLOSED, None])
async def test_passthrough_on_an_alias_respects_the_original_host(sites: Sites, annotations: Annotations) -> None:
    sites.add("h/", nginx(ssl_passthrough="true", server_alias="alias"))
    sites.add("h/admin", annotations)
    documents = [decode_routes_secret(secret["data"]) for secret in sites.tenants.published().values()]
    passed = {port.host for document in documents for port in document.listeners if port.tls == "pass"}
    assert passed == (set() if annotations else {"h", "alias"})
