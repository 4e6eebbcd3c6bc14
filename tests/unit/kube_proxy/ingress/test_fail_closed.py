"""Access control that cannot be evaluated denies: from manifests to the responses of a real HAProxy."""

import asyncio
import shutil
import socket
import ssl
from pathlib import Path

import pytest

from component_base.pki import CertificateUsage
from contracts.nginx import PREFIX, NginxAnnotations
from contracts.routes import ClientCertValidation, RouteBackend, SiteCertificate, VirtualHost
from controller_manager.addons.ingress.views import INGRESSES
from tests.support.waiting import SECONDS
from tests.unit.kube_proxy.ingress import test_tls as tls
from tests.unit.kube_proxy.ingress.test_nginx_annotations import APR1, BCRYPT, CASES, OURS, REFUSES
from tests.unit.kube_proxy.ingress_harness import ProxyHarness, Server, to
from tests.unit.kube_proxy.tenants import NAMESPACES, SERVICES, Tenants, listener, nginx

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")
PRIVATE = nginx(allowlist_source_range="10.0.0.0/8")
TRUSTED = {"skiff.dev/auth-server": "true"}
ALLOW_AUTH = "skiff.dev/allow-auth-from"
#: The hash of `secret`, with cost 10.
SLOW_BCRYPT = "$2y$10$abcdefghijklmnopqrstuuqflPDzB6gcMhKa1rZqKiun2YGL5sa2u"


@pytest.mark.slow
async def test_an_undecided_regular_expression_denies_that_request(tenants: Tenants) -> None:
    for host in ("a", "invalid", "typo", "space"):
        tenants.ingress(f"a/open-{host}", f"{host}.test/")
    tenants.ingress("a/files", r"a.test/(\w+/)*\w+\.sql", PRIVATE | nginx(use_regex="true"))
    tenants.ingress("a/invalid", "invalid.test/(admin", PRIVATE | nginx(use_regex="true"))
    tenants.ingress("a/typo", "typo.test/admin.*", PRIVATE | nginx(use_regex="yes"))
    tenants.ingress("a/space", "space.test/my%20files", PRIVATE)
    tenants.gateway("a/front", listener("g.test"))
    tenants.route("a/all", "a/front", "/")
    matches = [
        {"path": {"type": "RegularExpression", "value": "/admin/.*"}},
        {"queryParams": [{"name": "f", "type": "RegularExpression", "value": r"(\w+/)*\w+\.sql"}]},
    ]
    tenants.route("a/closed", "a/front", "/", matches=matches, backendRefs=[])
    expected = {
        "a.test/d/x.sql": "403",
        f"a.test/{'d/' * 8000}x.sql": "400",
        f"a.test/{'directory/' * 50}x.html": "a",
        "invalid.test/admin": "503",
        "typo.test/admin": "403",
        "space.test/my%20files": "403",
        "g.test/admin/%0Ax": "500",
        f"g.test/?f={'d/' * 8000}x.sql": "400",
        "g.test/?f=x.html": "a",
    }
    assert await tenants.who(*expected) == list(expected.values())


async def test_many_cookies_do_not_exhaust_the_expression_of_a_canary(tenants: Tenants) -> None:
    tenants.ingress("a/main", "a.test/")
    tenants.ingress("a/canary", "a.test/", nginx(canary="true", canary_by_cookie="new"))
    await tenants.sync()
    cookies = "; ".join(f"c{number}={'x' * 80}" for number in range(150))
    assert (await tenants.harness.get("a.test", cookie=cookies)).status_code == 200


async def test_invalid_cors_entries_are_dropped(tenants: Tenants) -> None:
    tenants.ingress("a/none", "none.test/", nginx(enable_cors="true", cors_allow_origin="https://a.test/"))
    wrong = nginx(cors_allow_methods="GET, p ut", cors_allow_credentials="no")
    origins = "https://a.test/, https://b.test"
    tenants.ingress("a/some", "some.test/", wrong | nginx(enable_cors="true", cors_allow_origin=origins))
    await tenants.sync()
    for host, origin, is_allowed in (("none", "a", False), ("some", "c", False), ("some", "b", True)):
        sent = {"origin": f"https://{origin}.test", "access-control-request-method": "PUT"}
        headers = (await tenants.harness.get(f"{host}.test", "/", "OPTIONS", **sent)).headers
        assert ("access-control-allow-origin" in headers) == is_allowed
    assert (headers["access-control-allow-methods"], headers.get("access-control-allow-credentials")) == ("GET", None)
    assert tenants.reasons == {"InvalidAnnotation"}


RESTRICTING = {
    "traefik.ingress.kubernetes.io/router.middlewares": "default-login@kubernetescrd",
    "traefik.ingress.kubernetes.io/router.tls.options": "default-mtls@kubernetescrd",
    "haproxy.org/allow-list": "10.0.0.0/8",
    "haproxy.org/deny-list": "0.0.0.0/0",
    "haproxy.org/backend-config-snippet": "http-request deny if { path /admin }",
    "haproxy-ingress.github.io/oauth": "oauth2_proxy",
    "haproxy.router.openshift.io/ip_whitelist": "10.0.0.1",
    "ingress.kubernetes.io/auth-type": "basic",
    "nginx.org/basic-auth-secret": "users",
    "nginx.org/location-snippets": "deny all;",
    "konghq.com/plugins": "login",
    "alb.ingress.kubernetes.io/inbound-cidrs": "10.0.0.0/8",
    "k8s.apisix.apache.org/allowlist-source-range": "10.0.0.0/8",
    "ingress.pomerium.io/allowed_domains": '["a.test"]',
    "unknown.example/auth-url": "http://login",
    f"{PREFIX}whitelist-source-ranges": "10.0.0.0/8",
}
HARMLESS = {
    "traefik.ingress.kubernetes.io/router.entrypoints": "web,websecure",
    "traefik.ingress.kubernetes.io/router.middlewares": "",
    "ingress.kubernetes.io/whitelist-source-range": "0.0.0.0/0,::/0",
    "alb.ingress.kubernetes.io/auth-type": "none",
    "alb.ingress.kubernetes.io/ssl-policy": "modern",
    "example.com/author": "ann",
    "cert-manager.io/cluster-issuer": "acme",
    "haproxy.org/allowlist-source-range": "127.0.0.0/8",
    **nginx(allowlist_source_range="127.0.0.0/8", auth_cache_key="x", auth_snippet="proxy_set_header A b;"),
}


@pytest.mark.slow
async def test_access_control_of_other_controllers_closes_the_route(tenants: Tenants) -> None:
    tenants.is_down = True
    for number, (key, value) in enumerate(RESTRICTING.items()):
        tenants.ingress(f"a/{number}", f"a.test/{number}", {key: value})
    tenants.ingress("a/open", "a.test/", HARMLESS)
    tenants.ingress("b/service", "b.test/")
    tenants.edit(SERVICES, "b", annotations={"haproxy.org/auth-type": "basic-auth"})
    tenants.gateway("a/front", listener())
    tenants.route("a/plugin", "a/front", "a.test/plugin", {"konghq.com/plugins": "login"})
    tenants.route("a/filter", "a/front", "a.test/filter", filters=[{"type": "ExternalAuth"}])
    tenants.is_down = False
    urls = [f"a.test/{path}" for path in ("", "plugin", "filter", *range(len(RESTRICTING)))]
    assert await tenants.who(*urls, "b.test/") == ["a", "500", "500", *["503"] * (len(RESTRICTING) + 1)]
    for key in (*RESTRICTING, "haproxy.org/auth-type"):
        assert any(key in text and "status 503" in text for _, text in tenants.events)


@pytest.mark.slow
async def test_auth_url_needs_the_consent_of_another_namespace(tenants: Tenants) -> None:
    tenants.ingress("b/public", "b.test/oauth2")
    tenants.edit(NAMESPACES, "b", labels=TRUSTED)
    tenants.ingress("b/hostless", "/")
    urls = "b.b.svc/x", "b.test/oauth2/../x", "b.test/oauth2/$request_uri", "external.test/x", "b.test/oauth2/check"
    for number, url in enumerate(urls):
        tenants.ingress(f"a/{number}", f"a.test/{number}", nginx(auth_url=f"http://{url}"))
    assert await tenants.who(*(f"a.test/{number}" for number in range(5))) == [*["503"] * 4, "a"]
    assert [request["path"] for request in tenants.harness.servers["b"].seen] == ["/oauth2/check"]
    assert "RefNotPermitted" in tenants.reasons
    tenants.edit(SERVICES, "b", annotations={ALLOW_AUTH: "a"})
    tenants.ingress("c/other", "c.test/", nginx(auth_url="http://b.b.svc/x"))
    assert await tenants.who("a.test/0", "c.test/") == ["a", "503"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "url", "service"),
    [
        ("h/oauth2", "$host/oauth2/auth", {}),
        ("h/outpost.goauthentik.io", "h/outpost.goauthentik.io/auth/nginx", {}),
        ("sso/", "sso/oauth2/auth", {"labels": {"app.kubernetes.io/name": "oauth2-proxy"}}),
        ("sso/", "sso/api/authz/auth-request", {"labels": {"app.kubernetes.io/name": "authelia"}}),
        ("sso/", "sso/validate", {"annotations": {ALLOW_AUTH: "a"}}),
    ],
)
async def test_nothing_replaces_a_deleted_authentication_server(
    tenants: Tenants, rule: str, url: str, service: dict[str, dict[str, str]]
) -> None:
    tenants.ingress("a/public", "h/", {"skiff.dev/share-hosts": "b,*"})
    tenants.ingress("a/admin", "h/admin", nginx(auth_url=f"https://{url}{REFUSES}"))
    tenants.ingress("b/login", rule)
    tenants.edit(SERVICES, "b", **service)
    if rule.startswith("sso"):
        assert "trust namespace b, label it with skiff.dev/auth-server=true" in tenants.events[-1][1]
        tenants.edit(NAMESPACES, "b", labels=TRUSTED)
    assert await tenants.who("h/admin") == ["401"]
    tenants.drop(INGRESSES, "login")
    tenants.ingress("c/successor", rule, {"skiff.dev/share-hosts": "*"})
    tenants.edit(SERVICES, "c", **service)
    assert await tenants.who(rule, "h/admin") == ["c", "503"]


@pytest.mark.slow
async def test_the_host_header_names_only_the_host_that_is_routed(tenants: Tenants) -> None:
    tenants.ingress("a/open", "open/")
    tenants.ingress("a/any", "/", nginx(auth_url="http://a.a.svc/"))
    assert await tenants.who("H.:8080/", "my_host/", "[fd00::1]:80/", "192.0.2.1/") == ["a"] * 4
    for host in ("h:x", "h:80/x", "x@h", "open,h", "h,open", "h?", "h x"):
        assert await tenants.harness.who(host) == "400", host
    url = f"http://127.0.0.1:{tenants.harness.http}"
    assert (await tenants.harness.client.get(url, extensions={"target": b"*x"})).status_code == 400


@pytest.mark.slow
async def test_an_auth_url_from_before_an_upgrade_works_until_it_changes(tenants: Tenants) -> None:
    tenants.ingress("b/public", "b.test/")
    tenants.edit(SERVICES, "b", annotations={ALLOW_AUTH: "*"})
    for name in ("kept", "changed"):
        tenants.ingress(f"a/{name}", f"a.test/{name}", nginx(auth_url="http://b.b.svc/x"))
    tenants.downgrade(ALLOW_AUTH)
    tenants.restart()
    tenants.ingress("a/changed", "a.test/changed", nginx(auth_url="http://b.b.svc/x", auth_method="DELETE"))
    assert await tenants.who("a.test/kept", "a.test/changed") == ["a", "503"]
    assert "AuthAllowedSinceUpgrade" in tenants.reasons
    tenants.edit(SERVICES, "b", annotations={ALLOW_AUTH: ""})
    assert await tenants.who("a.test/kept") == ["503"]


async def test_error_pages_do_not_override_a_denial_of_auth_url(tenants: Tenants) -> None:
    pages = nginx(custom_http_errors="401,403", default_backend="a")
    tenants.ingress("a/shop", "a.test/", pages | nginx(auth_url=f"http://a.a.svc/{REFUSES}"))
    assert await tenants.who("a.test/private") == ["401"]


@pytest.mark.slow
async def test_password_checks_have_a_cpu_budget(tenants: Tenants) -> None:
    many = "\n".join(f"user{number}:{SLOW_BCRYPT}" for number in range(35))
    for name, users in {"a": f"ann:{SLOW_BCRYPT}", "b": f"ann:{BCRYPT}", "c": many}.items():
        tenants.secret(f"{name}/{name}", {"auth": users.encode()})
        tenants.ingress(f"{name}/{name}", f"{name}.test/", nginx(auth_type="basic", auth_secret=name))
    await tenants.sync()
    assert await tenants.log_in("a.test", "secret") == 200
    one_client = await asyncio.gather(*(tenants.log_in("a.test", "wrong", "127.0.0.2") for _ in range(12)))
    assert set(one_client) == {401, 429}
    assert await tenants.log_in("a.test", "secret", "127.0.0.3") == 200
    many_clients = await asyncio.gather(*(tenants.log_in("a.test", "wrong", f"127.0.1.{n}") for n in range(1, 40)))
    assert 429 in many_clients
    assert [await tenants.log_in(f"{name}.test", "secret") for name in "aaabc"] == [200, 200, 200, 200, 503]


@pytest.mark.slow
async def test_an_unknown_user_costs_as_much_as_a_wrong_password(tenants: Tenants) -> None:
    for name, hashed in {"a": SLOW_BCRYPT, "b": APR1}.items():
        tenants.secret(f"{name}/{name}", {"auth": f"ann:{hashed}".encode()})
        tenants.ingress(f"{name}/{name}", f"{name}.test/", nginx(auth_type="basic", auth_secret=name))
    await tenants.sync()
    assert await tenants.who(*["a.test/"] * 12) == ["401"] * 12, "a request without credentials needs no budget"
    stat = Path(f"/proc/{await tenants.harness.process.worker_pid()}/stat")

    def cpu_ticks() -> int:
        return sum(map(int, stat.read_text().split()[13:15]))

    used = {}
    for user, source in {"ann": "127.0.0.2", "bob": "127.0.0.3"}.items():
        before = cpu_ticks()
        statuses = await asyncio.gather(*(tenants.log_in("a.test", "wrong", source, user) for _ in range(12)))
        used[user] = cpu_ticks() - before
        assert set(statuses) == {401, 429}, user
    assert used["bob"] > used["ann"] / 4, "without a hash, it is a hundredth"
    for host in ("a.test", "b.test"):
        assert [await tenants.log_in(host, "secret", user=user) for user in ("bob", "ann")] == [401, 200]


@pytest.mark.slow
async def test_the_rate_limit_counts_denied_requests(tenants: Tenants) -> None:
    tenants.ingress("a/shop", "a.test/", nginx(auth_url=f"http://a.a.svc/{REFUSES}", limit_rps="1"))
    responses = await tenants.who(*["a.test/"] * 15)
    assert set(responses) == {"401", "429"}
    assert len(tenants.harness.servers["a"].seen) == responses.count("401")


@pytest.mark.slow
async def test_passwords_stay_in_their_namespace(tenants: Tenants) -> None:
    tenants.secret("a/b-c", {"auth": f"ann:{BCRYPT}".encode()})
    tenants.secret("a-b/c", {"auth": f"ann:{BCRYPT[:-5]}other".encode()})
    tenants.ingress("a/b-c", "a.test/", nginx(auth_type="basic", auth_secret="b-c"))
    tenants.ingress("a-b/c", "b.test/", nginx(auth_type="basic", auth_secret="c"))
    tenants.ingress("c/foreign", "c.test/", nginx(auth_type="basic", auth_secret="a/b-c"))
    await tenants.sync()
    assert [await tenants.log_in(f"{name}.test", "secret") for name in "abc"] == [200, 401, 503]


@pytest.mark.slow
async def test_annotations_and_paths_never_become_configuration(tenants: Tenants) -> None:
    valid = {name: value for case, _ in CASES for name, value in case.items() if name not in OURS}
    unsupported = "server-snippet", "mirror-target", "mirror-host", "auth-tls-match-cn", "auth-proxy-set-headers"
    tenants.is_down = True
    for number, suffix in enumerate(("\nMARKER", '"MARKER', "';#{MARKER}")):
        for name, value in (valid | dict.fromkeys(unsupported, "x")).items():
            annotations = nginx(affinity="cookie", enable_cors="true") | {PREFIX + name: value + suffix}
            tenants.ingress(f"a/{name}{number}", f"{name}{number}.test/", annotations)
        for is_regex in ("true", "false"):
            tenants.ingress(f"a/{is_regex}{number}", f"a.test/x{suffix}", PRIVATE | nginx(use_regex=is_regex))
    tenants.ingress("b/other", "b.test/")
    tenants.is_down = False
    assert await tenants.who("b.test/", "a.test/x%22MARKER") == ["b", "403"]
    assert "MARKER" not in (tenants.harness.directory / "haproxy.cfg").read_text()


def test_booleans_are_spelled_as_for_ingress_nginx() -> None:
    annotations = NginxAnnotations("a/b", nginx(use_regex="True", force_ssl_redirect="1"), False, lambda key: {}, set())
    assert (annotations.is_regex_path("/"), annotations.redirects_to_https(False), annotations.warnings) == (
        True,
        True,
        [],
    )


def fetch(
    port: int, context: ssl.SSLContext, host: str, session: ssl.SSLSession | None = None
) -> tuple[bool, bool, ssl.SSLSession | None]:
    """Returns whether the page was served, whether the session was resumed, and the session."""
    try:
        with (
            socket.create_connection(("127.0.0.1", port), SECONDS) as plain,
            context.wrap_socket(plain, server_hostname=host, session=session) as secure,
        ):
            secure.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
            with secure.makefile("rb") as response:
                return response.read().startswith(b"HTTP/1.1 200"), bool(secure.session_reused), secure.session
    except (ssl.SSLError, ConnectionError):
        return False, False, None


def client(version: ssl.TLSVersion) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode, context.maximum_version = False, ssl.CERT_NONE, version
    return context


@pytest.mark.slow
async def test_a_client_is_verified_by_the_ca_of_the_listener_that_serves_it(harness: ProxyHarness) -> None:
    ours, theirs = (ClientCertValidation(ca.certificate_pem.decode()) for ca in (tls.CLIENTS, tls.UNTRUSTED_CA))
    overlapping = (SiteCertificate(tls.pem("b.test"), ("b.test", "x.a.test")),)
    harness.serve("web", "web")
    harness.listen(
        tls.listener(harness, "b.test", clients=theirs, certificates=overlapping),
        *(tls.listener(harness, host, clients=ours) for host in ("a.test", "*.a.test")),
    )
    await harness.proxy.sync()
    for version, has_tickets in (
        (ssl.TLSVersion.TLSv1_3, True),
        (ssl.TLSVersion.TLSv1_2, True),
        (ssl.TLSVersion.TLSv1_2, False),
    ):
        context = tls.identity(client(version), tls.pem("client", tls.UNTRUSTED_CA, CertificateUsage.CLIENT))
        if not has_tickets:
            context.options |= ssl.OP_NO_TICKET
        for host, expected in (
            ("a.test", (False, False)),
            ("x.a.test", (False, False)),
            ("b.test", (True, has_tickets)),
        ):
            is_served, _, session = fetch(harness.https, context, "b.test")
            assert is_served
            assert fetch(harness.https, context, host, session)[:2] == expected, (version, host)
        assert fetch(
            harness.https,
            tls.identity(client(version), tls.pem("client", tls.CLIENTS, CertificateUsage.CLIENT)),
            "x.a.test",
        )[0]


async def test_no_cbc_suites_towards_clients_or_applications(harness: ProxyHarness) -> None:
    context = tls.identity(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), tls.pem("inner.test"))
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    cbc = "ALL:!AESGCM:!CHACHA20:!AESCCM:!ARIAGCM"
    context.set_ciphers("ECDHE-ECDSA-AES128-SHA256:ECDHE+AESGCM")  # prefers CBC, if that is offered
    server = harness.servers["web"] = Server("web", context)
    harness.serve("web", "web")
    harness.publish(VirtualHost("", (to(RouteBackend("x", "web", protocol="https")),)))
    await harness.proxy.sync()
    assert await harness.who("a.test") == "web"
    connection = server.connections[0]
    assert isinstance(connection, ssl.SSLSocket)
    assert "GCM" in str(connection.cipher())
    for suites, is_served in ((cbc, False), ("AESGCM", True)):
        context = client(ssl.TLSVersion.TLSv1_2)
        context.set_ciphers(suites)
        assert fetch(harness.https, context, "a.test")[0] == is_served


async def test_a_certificate_that_expires_in_use_raises_one_event(tenants: Tenants) -> None:
    tenants.now = 0.0
    tenants.restart()
    for name in ("ingress", "gateway"):
        tenants.certificate(f"a/{name}", f"{name}.test")
    tenants.ingress("a/shop", "ingress.test/", tls=[{"secretName": "ingress"}])
    tenants.gateway("a/front", listener("gateway.test", secret="gateway"))
    assert not tenants.reasons
    tenants.now = 1e10
    tenants.reconcile()
    assert sorted(text.split('"')[1] for _, text in tenants.events) == ["gateway", "ingress"]
    tenants.ingress("a/other", "other.test/")
    assert [reason for reason, _ in tenants.events] == ["CertificateExpired"] * 2


@pytest.mark.parametrize(("headers", "is_closed"), [("X-User,", False), (",X-User, ,", False), ("X-User;X-Role", True)])
def test_a_typo_does_not_let_clients_set_the_headers_of_auth_url(headers: str, is_closed: bool) -> None:
    auth_annotations = nginx(auth_url="http://auth.a.svc/", auth_response_headers=headers)
    annotations = NginxAnnotations("a/app", auth_annotations, True, lambda key: {}, set())
    assert annotations.is_closed is is_closed
    filters = annotations.build_rule("", "prefix", RouteBackend("a", "app", ""), False).filters
    assert filters
    assert filters.admission
    assert filters.admission.auth
    assert is_closed or filters.admission.auth.headers == ("x-user",)


@pytest.mark.parametrize("family", ["0.0.0.0/0", "::/0"])
def test_allowing_one_address_family_does_not_allow_the_other(family: str) -> None:
    annotations = NginxAnnotations("a/app", nginx(allowlist_source_range=family), True, lambda key: {}, set())
    filters = annotations.build_rule("", "prefix", RouteBackend("a", "app", ""), False).filters
    assert filters
    assert filters.admission
    assert filters.admission.allowed == (family,)


@pytest.mark.slow
async def test_only_the_cluster_domain_names_services(tenants: Tenants, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("controller_manager.addons.ingress.external_names.look_up", lambda name: ())
    tenants.ingress("a/default", "default.test", nginx(auth_url="http://a.a.svc.cluster.local/"))
    tenants.ingress("a/auth", "auth.test", nginx(auth_url="http://a.a.svc.example.com/"))
    tenants.apply(SERVICES, "a/away", spec={"type": "ExternalName", "externalName": "a.a.svc.example.com."})
    tenants.ingress("a/any", "", rules=[], defaultBackend={"service": {"name": "away", "port": {"number": 80}}})
    assert await tenants.who("default.test", "auth.test", "other.test") == ["a", "503", "503"]
    tenants.settings(clusterDomain="example.com")
    assert await tenants.who("default.test", "auth.test", "other.test") == ["a", "a", "a"]
