"""A restriction covers what it covers in the controller that defined it, whatever the classes are. Real HAProxy."""

import shutil

import pytest

from contracts import class_aliases
from controller_manager.addons.ingress.views import CLASSES
from tests.unit.kube_proxy.ingress.test_nginx_locations import LOGIN, PRIVATE, REGEX, SHARED, Sites
from tests.unit.kube_proxy.ingress.test_other_controllers import router
from tests.unit.kube_proxy.tenants import SERVICES, Tenants, nginx

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")
MIDDLEWARE = router(middlewares="login@file")
#: The classes of the restricted Ingresses and of the others. Admission gives `skiff` to those that name none.
CLASS_PAIRS = pytest.mark.parametrize(
    ("own", "other"),
    [("skiff", "skiff"), ("traefik", "traefik"), ("public", "public"), ("nginx", "skiff"), ("skiff", "nginx")],
)


@pytest.fixture
def sites(tenants: Tenants) -> Sites:
    names = class_aliases.PREFIX + "traefik", class_aliases.PREFIX + "public"
    tenants.edit(CLASSES, "skiff", annotations=dict.fromkeys(names, "true"))
    return Sites(tenants)


async def assert_responses(sites: Sites, expected: dict[str, str]) -> None:
    assert dict(zip(expected, await sites.tenants.who(*expected), strict=True)) == expected


@pytest.mark.slow
@CLASS_PAIRS
async def test_restrictions_of_ingress_nginx(sites: Sites, own: str, other: str) -> None:
    sites.add("regex/", REGEX, ingress_class=other)
    sites.add("regex/admin/a", path_type="Exact", ingress_class=other)
    sites.add("regex/admin/public", ingress_class=other)
    sites.add("regex/admin/.*", LOGIN, ingress_class=own)
    sites.add("plain/", nginx(server_alias="alias"), ingress_class=other)
    sites.add("plain/wp-login", PRIVATE, ingress_class=own)
    sites.add("plain/wp%2Dcron", PRIVATE, ingress_class=own)
    sites.add("rewrite/app", nginx(rewrite_target="/"), ingress_class=other)
    sites.add("rewrite/app/admin", PRIVATE, "Prefix", ingress_class=own)
    sites.add("root/", LOGIN, ingress_class=own)
    sites.add("root/public", ingress_class=other)
    await sites.expect(
        dict.fromkeys(("regex/admin/users", "regex/ADMIN/", "regex/admin/a", "root/publicity"), "401")
        | dict.fromkeys(("plain/wp-login.php", "plain/wp-cron.php", "alias/wp-login", "rewrite/app/ADMIN"), "403")
        | dict.fromkeys(("regex/", "regex/admin/public", "plain/", "alias/", "rewrite/app", "root/public"), "a")
    )


@pytest.mark.slow
@CLASS_PAIRS
async def test_restrictions_of_a_whole_host_spare_other_tenants(sites: Sites, own: str, other: str) -> None:
    restrictions = {
        "nginx": nginx(auth_tls_secret="a/ca"),
        "haproxy": {"haproxy-ingress.github.io/auth-tls-secret": "ca"},
        "f5": {"nginx.org/mergeable-ingress-type": "master", "nginx.org/basic-auth-secret": "users"},
        "traefik": MIDDLEWARE | router(priority="100"),
    }
    expected: dict[str, str] = {}
    for host, restriction in restrictions.items():
        sites.add(f"{host}/", restriction | SHARED, ingress_class=own)
        sites.add(f"{host}/open", ingress_class=other)
        sites.add(f"{host}/b", namespace="b", ingress_class=other)
        expected |= {f"{host}/open": "503", f"{host}/b": "b"}
    await assert_responses(sites, expected)


async def test_a_path_of_another_class_does_not_narrow_a_restriction(sites: Sites) -> None:
    sites.add("h/", REGEX)
    sites.add("h/admin/.*", LOGIN)
    sites.add("h/admin/users.*", ingress_class="traefik")
    await sites.expect({"h/admin/users": "401"})


@pytest.mark.slow
@pytest.mark.parametrize("ingress_class", ["skiff", "nginx"])
async def test_paths_of_other_controllers(sites: Sites, ingress_class: str) -> None:
    cases = [
        (MIDDLEWARE, "traefik", "Prefix", "traefik.php"),
        (MIDDLEWARE, "users/{id:[0-9]+}/edit", "ImplementationSpecific", "users/7/edit"),
        ({"nginx.org/basic-auth-secret": "users"}, "f5", "Prefix", "f5.php"),
        ({"haproxy-ingress.github.io/auth-secret": "users"}, "begin", "ImplementationSpecific", "BEGINNING"),
        ({"alb.ingress.kubernetes.io/auth-type": "oidc"}, "alb/*/edit", "ImplementationSpecific", "alb/x/edit"),
        ({"konghq.com/plugins": "login"}, "~/v[0-9]+/a%2Db", "ImplementationSpecific", "v1/a-b"),
    ]
    sites.add("h/")
    for annotations, path, path_type, _ in cases:
        sites.add(f"h/{path}", annotations, path_type, ingress_class=ingress_class)
    still_open = dict.fromkeys(("h/", "h/users/7", "h/alb/x", "h/v1/other"), "a")
    await assert_responses(sites, {f"h/{request}": "503" for *_, request in cases} | still_open)


async def test_a_restriction_on_a_service_covers_as_much(sites: Sites) -> None:
    sites.add("h/admin", path_type="Prefix", ingress_class="skiff")
    sites.tenants.edit(SERVICES, "a", annotations={"haproxy.org/allow-list": "10.0.0.0/8"})
    await assert_responses(sites, {"h/admin.php": "503", "h/other": "404"})


async def test_use_regex_does_not_narrow_a_restriction_on_a_service(sites: Sites) -> None:
    sites.add("h/app/db", ingress_class="skiff")
    sites.add("h/app(/|$)(.*)", REGEX | nginx(permanent_redirect="https://open.example"), service="other")
    sites.tenants.edit(SERVICES, "a", annotations={"haproxy.org/allow-list": "10.0.0.0/8"})
    await assert_responses(sites, {"h/app/db": "503", "h/app/x": "301"})


@pytest.mark.slow
async def test_encoded_paths_of_traefik(sites: Sites) -> None:
    sites.add("h/", SHARED, ingress_class="traefik")
    for path in ("a-b/x", "c%2Dd/x", "e/f/x"):
        sites.add(f"h/{path}", path_type="Exact", ingress_class="traefik")
    for path in ("a%2Db", "c-d", "e//f", "caf%E9", "my%20files", "w-x-y-z"):
        sites.add(f"h/{path}", MIDDLEWARE, ingress_class="traefik")
    sites.add("h/w-x-y-z/b", namespace="b", ingress_class="traefik")
    closed = "a-b/x", "a%2Db/x", "a-b.php", "c-d/x", "e//f", "e/f/x", "caf%E9/x", "my%20files.zip"
    await assert_responses(sites, {f"h/{path}": "503" for path in closed} | {"h/": "a", "h/w-x-y-z/b": "b"})


@pytest.mark.slow
async def test_a_closed_pattern_takes_no_unrelated_or_longer_path_of_another_tenant(sites: Sites) -> None:
    for path in ("files/*", "unbalanced(", "api/(?!health)"):
        sites.add(f"h/{path}", MIDDLEWARE | SHARED, ingress_class="skiff")
    for path in ("", "files/b"):
        sites.add(f"h/{path}", namespace="b", ingress_class="skiff")
    closed = dict.fromkeys(("h/files/a", "h/unbalanced(", "h/api/users"), "503")
    await assert_responses(sites, closed | {"h/": "b", "h/files/b": "b"})


@pytest.mark.slow
@CLASS_PAIRS
async def test_use_regex_does_not_narrow_a_path_of_another_controller(sites: Sites, own: str, other: str) -> None:
    sites.add("h/app(/|$)(.*)", REGEX | SHARED, ingress_class=other)
    sites.add("h/app/db", MIDDLEWARE, "Prefix", ingress_class=own)
    sites.add("h/app/db/public", ingress_class=own)
    sites.add("h/app/db/of-tenant-b", namespace="b", ingress_class=other)
    sites.add("root/", MIDDLEWARE, ingress_class=own)
    sites.add("root/.*", REGEX, ingress_class=other)
    closed = dict.fromkeys(("h/app/db", "h/app/db/x", "h/app/db.php", "root/x"), "503")
    await assert_responses(sites, closed | {"h/app/x": "a", "h/app/db/public/x": "a", "h/app/db/of-tenant-b": "b"})


@pytest.mark.slow
async def test_regular_expressions_of_f5_and_kong_outrank_the_longer_prefixes_of_their_tenant(sites: Sites) -> None:
    f5 = {"nginx.org/basic-auth-secret": "users", "nginx.org/path-regex": "case_sensitive"}
    kong = {"konghq.com/plugins": "login"}
    cases = {
        "f5": (f5, "/.*/edit", "Prefix"),
        "exact": (f5, "/.*/edit", "Exact"),
        "optional": (f5, "/documentations?/edit", "Prefix"),
        "kong": (kong, "/~/.*/edit", "ImplementationSpecific"),
        "marker": (kong | {"konghq.com/regex-prefix": "/@"}, "/@/.*/edit", "ImplementationSpecific"),
        "template": (MIDDLEWARE, "/{section:[a-z]+}/edit", "Exact"),
    }
    expected: dict[str, str] = {}
    for host, (annotations, path, path_type) in cases.items():
        sites.add(host + path, annotations | SHARED, path_type, ingress_class="skiff")
        sites.add(f"{host}/documentation", ingress_class="skiff")
        sites.add(f"{host}/a-longer-path-of-tenant-b", namespace="b", ingress_class="skiff")
        expected |= {f"{host}/documentation/edit": "503", f"{host}/documentation/read": "a"}
        expected[f"{host}/a-longer-path-of-tenant-b/edit"] = "b"
    await assert_responses(sites, expected)
