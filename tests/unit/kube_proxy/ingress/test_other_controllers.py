"""Ingresses that were written for k3s' Traefik, and the less common spellings that ingress-nginx accepts."""

import shutil

import pytest

from contracts import class_aliases, routes, traefik
from contracts.nginx import NginxAnnotations
from controller_manager.addons.ingress.views import CLASSES
from tests.unit.kube_proxy.tenants import SERVICES, Tenants, nginx

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")


def router(**values: str) -> dict[str, str]:
    return {f"{traefik.PREFIX}router.{name.replace('_', '.')}": value for name, value in values.items()}


async def test_an_alias_is_served_until_its_class_exists(tenants: Tenants) -> None:
    tenants.ingress("a/web", "a.com", ingressClassName="traefik")
    assert tenants.events[0][1].endswith("kubectl annotate ingressclass skiff alias.skiff.dev/traefik=true")
    tenants.edit(CLASSES, "skiff", annotations=class_aliases.K3S_INGRESS_CLASS)
    assert await tenants.who("a.com") == ["a"]
    tenants.put(CLASSES, {"metadata": {"name": "traefik"}, "spec": {"controller": "traefik.io/ingress-controller"}})
    tenants.reconcile()
    assert not tenants.published()
    assert routes.SERVICE not in tenants.all(SERVICES)


def test_a_command_contains_only_valid_names() -> None:
    assert not class_aliases.hint("IngressClass", "two words", ["skiff"])


@pytest.mark.slow
async def test_what_traefik_restricts_is_not_public(tenants: Tenants) -> None:
    tenants.edit(CLASSES, "skiff", annotations=class_aliases.K3S_INGRESS_CLASS)
    cases = {
        "a.com/": (router(entrypoints="web, websecure") | nginx(rewrite_target="/"), "a"),
        "a.com/admin": (router(middlewares="login@file"), "503"),
        "a.com/vpn": (router(entrypoints="web,internal"), "503"),
        "a.com/mtls": (router(tls_options="clients@file"), "503"),
        "a.com/secure": (router(entrypoints="websecure"), "308"),
        "a.com/tls": (router(tls="true"), "308"),
        "b.com/": (router(middlewares="login@file", priority="100"), "503"),
        "b.com/longer": ({}, "503"),
    }
    for number, (url, (annotations, _)) in enumerate(cases.items()):
        tenants.ingress(f"a/i{number}", url, annotations, ingressClassName="traefik")
    assert await tenants.who(*cases, "a.com/admin.php") == [*(result for _, result in cases.values()), "503"]
    assert (await tenants.harness.get("a.com", "/style.css")).json()["path"] == "/style.css"
    assert all("samples/traefik.yaml" in text for reason, text in tenants.events if reason != "AnnotationIgnored")


@pytest.mark.parametrize(
    "annotations",
    [
        nginx(backend_protocol="https", proxy_body_size="10737418240", session_cookie_name="a.b", affinity="cookie"),
        nginx(cors_allow_origin="capacitor://localhost, null", cors_allow_methods="get, PUT"),
        nginx(temporal_redirect="https://a.org:65000?a=b", temporal_redirect_code="307"),
        nginx(auth_signin="/login", auth_realm="a/b"),
    ],
)
def test_valid_values_are_accepted(annotations: dict[str, str]) -> None:
    assert not NginxAnnotations("a/b", annotations, True, lambda key: {}, set()).warnings


async def test_rewrite_targets(tenants: Tenants) -> None:
    tenants.ingress("a/url", "a.com/(.*)", nginx(rewrite_target="https://new.org/$1"))
    tenants.ingress("a/no-slash", "b.com/(.*)", nginx(rewrite_target="https://new.org$1"))
    tenants.ingress("a/relative", "c.com/app(.*)", nginx(rewrite_target="$1", x_forwarded_prefix="/app"))
    await tenants.sync()
    for host in ("a.com", "b.com"):
        response = await tenants.harness.get(host, "/x?y")
        assert (response.status_code, response.headers["location"]) == (302, "https://new.org/x?y")
    seen = (await tenants.harness.get("c.com", "/app/x")).json()
    assert (seen["path"], seen["headers"]["x-forwarded-prefix"]) == ("/x", "/app")


@pytest.mark.slow
async def test_auth_urls(tenants: Tenants) -> None:
    tenants.ingress("a/login", "login.com/oauth2", nginx(proxy_body_size="1m", limit_rps="100"))
    tenants.ingress("a/by-host", "a.com", nginx(auth_url="https://login.com/oauth2/auth"))
    tenants.ingress("a/query", "b.com", nginx(auth_url="http://a.a.svc.cluster.local?id=1&fails=1&status=403"))
    assert await tenants.who("a.com", "b.com", "b.com") == ["a", "403", "a"]


async def test_the_default_backend_serves_while_there_are_no_endpoints(tenants: Tenants) -> None:
    tenants.apply(SERVICES, "a/idle", spec={"ports": [{"port": 80}]})
    paths = [{"path": "/", "backend": {"service": {"name": "idle", "port": {"number": 80}}}}]
    tenants.ingress("a/web", "", nginx(default_backend="a"), rules=[{"host": "a.com", "http": {"paths": paths}}])
    assert not tenants.events
    tenants.ingress("a/closed", "b.com", nginx(default_backend="a", auth_tls_secret="a/ca"))
    assert await tenants.who("a.com", "b.com") == ["a", "503"]
    harness = tenants.harness
    harness.serve("unused", "awake")
    harness.endpoint("idle", harness.servers["awake"].port, namespace="a")
    await harness.proxy.sync()
    await harness.until("a.com", "awake")


async def test_traefik_restrictions_also_hold_in_the_default_class(tenants: Tenants) -> None:
    tenants.edit(CLASSES, "skiff", annotations=class_aliases.K3S_INGRESS_CLASS)
    tenants.ingress("a/open", "a.com/")
    tenants.ingress("a/admin", "a.com/admin", router(middlewares="login@file"))
    tenants.ingress("a/first", "b.com/", router(middlewares="login@file", priority="100"))
    tenants.ingress("a/default", "b.com/default")
    tenants.ingress("a/named", "b.com/named", ingressClassName="traefik")
    tenants.ingress("a/solver", challenge := "b.com/.well-known/acme-challenge/token")
    results = await tenants.who("a.com/admin.php", "b.com/default", "b.com/named", "a.com/", challenge)
    assert results == ["503", "503", "503", "a", "a"]


@pytest.mark.slow
async def test_a_rule_that_only_checks_a_request_sets_no_header(tenants: Tenants) -> None:
    annotations = nginx(denylist_source_range="192.0.2.0/24", x_forwarded_prefix="/other")
    tenants.ingress("a/web", "/", ingressClassName="nginx")
    backend = {"service": {"name": "b", "port": {"number": 80}}}
    paths = [{"path": "/x", "pathType": "ImplementationSpecific", "backend": backend}]
    tenants.ingress("b/guard", "", annotations, ingressClassName="nginx", rules=[{"http": {"paths": paths}}])
    assert await tenants.who("a.com/xy") == ["a"]
    assert "x-forwarded-prefix" not in (await tenants.harness.get("a.com", "/xy")).json()["headers"]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["nginx-internal", "public"])
async def test_another_class_of_ingress_nginx_protects_as_much(tenants: Tenants, name: str) -> None:
    tenants.edit(CLASSES, "skiff", annotations={class_aliases.PREFIX + name: "true"})
    cases = {
        "a.com/": {},
        "a.com/admin": nginx(allowlist_source_range="192.0.2.0/24"),
        "a.com/api/.*": nginx(use_regex="true"),
        "b.com/": {},
        "b.com/mtls": nginx(auth_tls_secret="a/ca"),
        "c.com/": {},
        "c.com/both": nginx(proxy_body_size="1m") | router(middlewares="login@file"),
    }
    for number, (url, annotations) in enumerate(cases.items()):
        tenants.ingress(f"a/i{number}", url, annotations, ingressClassName=name)
    tenants.ingress("a/other-class", "b.com/other")
    expected = {"a.com/": "a", "a.com/ADMIN": "403", "b.com/": "503", "b.com/other": "503", "c.com/both.php": "503"}
    assert await tenants.who(*expected) == list(expected.values())


async def test_what_traefik_serves_only_with_tls_is_redirected_in_the_default_class(tenants: Tenants) -> None:
    tenants.ingress("a/secure", "a.com", router(entrypoints="websecure"))
    tenants.ingress("a/tls", "b.com", router(tls="true"))
    tenants.ingress("a/both", "c.com/app", router(entrypoints="web,websecure") | nginx(rewrite_target="/"))
    assert await tenants.who("a.com", "b.com") == ["308", "308"]
    assert (await tenants.harness.get("c.com", "/app")).json()["path"] == "/"


@pytest.mark.slow
async def test_a_restricted_wildcard_closes_the_hosts_that_it_outranks(tenants: Tenants) -> None:
    login = router(middlewares="login@file")
    tenants.ingress("b/older", "other.a.com")
    tenants.ingress("a/high", "*.a.com", login | router(priority="100"))
    tenants.ingress("a/low", "*.b.com", login | router(priority="1"))
    tenants.ingress("a/long-rule", "*.c.com/admin", login)
    tenants.ingress("a/short-rule", "/x", login)
    tenants.ingress("c/any-host", "/admin", login | router(priority="100"))
    tenants.ingress("c/named", "d.com")
    tenants.ingress("a/higher", "public.a.com", router(priority="200"))
    for host in ("app.a.com", "app.b.com", "app.c.com", "a.com"):
        tenants.ingress(f"a/{host}", host)
    expected = dict.fromkeys(("app.a.com", "app.c.com/admin", "d.com/admin"), "503")
    expected |= dict.fromkeys(("public.a.com", "app.b.com", "a.com"), "a") | {"other.a.com": "b"}
    assert await tenants.who(*expected) == list(expected.values())


@pytest.mark.slow
async def test_any_tls_setting_of_a_router_keeps_it_off_plain_http(tenants: Tenants) -> None:
    tenants.ingress("a/resolver", "a.com", router(tls_certresolver="acme"))
    tenants.ingress("a/domains", "b.com", router(tls_domains_0_main="b.com"))
    tenants.ingress("a/plain", "c.com", router(tls="false"))
    assert await tenants.who("a.com", "b.com", "c.com") == ["308", "308", "a"]


@pytest.mark.slow
async def test_a_restricted_prefix_closes_the_paths_that_it_outranks(tenants: Tenants) -> None:
    backend = {"service": {"name": "a", "port": {"number": 80}}}
    paths = [{"path": path, "pathType": "Exact", "backend": backend} for path in ("/admin/x", "/admin/longer", "/x")]
    tenants.ingress("a/exact", "", rules=[{"host": "a.com", "http": {"paths": paths}}])
    tenants.ingress("a/admin", "a.com/admin", router(middlewares="login@file"))
    tenants.ingress("a/low", "a.com/admin/users", router(priority="1"))
    tenants.ingress("a/public", "a.com/admin/p")
    expected = dict.fromkeys(("a.com/admin/x", "a.com/admin/users"), "503")
    expected |= dict.fromkeys(("a.com/admin/longer", "a.com/admin/p", "a.com/x"), "a")
    assert await tenants.who(*expected) == list(expected.values())


async def test_a_restricted_path_outranks_other_spellings_of_it(tenants: Tenants) -> None:
    def exact(key: str, host: str, annotations: dict[str, str]) -> None:
        path = {"path": "/admin", "pathType": "Exact", "backend": {"service": {"name": "a", "port": {"number": 80}}}}
        tenants.ingress(key, "", annotations, rules=[{"host": host, "http": {"paths": [path]}}])

    login = router(middlewares="login@file")
    tenants.ingress("a/open", "a.com/admin")
    tenants.ingress("a/slash", "a.com/admin/", login)
    exact("a/low-exact", "c.com", router(priority="1"))
    exact("a/exact", "c.com", login)
    tenants.ingress("a/rest", "c.com/admin", router(priority="1"))
    expected = {"a.com/admin/x": "503", "c.com/admin": "503", "c.com/admin/x": "a"}
    assert await tenants.who(*expected) == list(expected.values())


async def test_a_middleware_for_plain_http_does_not_close_its_twin_for_https(tenants: Tenants) -> None:
    for host, entry_points in (("a.com", "web"), ("b.com", "web,websecure")):
        tenants.ingress(f"a/secure-{host}", host, router(entrypoints="websecure"))
        tenants.ingress(f"a/redirect-{host}", host, router(entrypoints=entry_points, middlewares="redirect@file"))
    tenants.ingress("a/both", "c.com")
    tenants.ingress("a/plain", "c.com", router(entrypoints="web", middlewares="login@file"))
    assert await tenants.who("a.com", "b.com", "c.com") == ["308", "503", "503"]


async def test_client_certificates_of_ingress_nginx_also_cover_a_host_in_the_default_class(tenants: Tenants) -> None:
    tenants.ingress("a/open", "a.com/")
    tenants.ingress("a/mtls", "a.com/mtls", nginx(auth_tls_secret="a/ca"))
    tenants.ingress("a/other", "b.com/")
    assert await tenants.who("a.com/", "b.com/") == ["503", "a"]


@pytest.mark.slow
async def test_auth_requests_count_for_the_rate_limit_of_their_server(tenants: Tenants) -> None:
    auth = nginx(auth_url="https://login.com/oauth2/auth")
    tenants.ingress("a/login", "login.com/oauth2", nginx(limit_rps="1"))
    tenants.ingress("a/unlimited", "a.com", auth)
    tenants.ingress("a/limited", "b.com", auth | nginx(limit_rps="1"))
    tenants.ingress("a/open", "c.com")
    results = await tenants.who(*["a.com"] * 20, "b.com", "login.com/oauth2", "c.com")
    assert (results[0], results[-4:]) == ("a", ["429", "429", "429", "a"])
