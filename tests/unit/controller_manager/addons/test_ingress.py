"""Ingresses become routes for the nodes' proxies; mistakes become events."""

from __future__ import annotations

import asyncio
import base64
import datetime
import ssl
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from component_base.pki import CertificateAuthority
from contracts.nginx import INVALID, PREFIX
from contracts.routes import (
    INGRESS_CONTROLLER,
    MISSING_BACKEND,
    NAMESPACE,
    SECRET_TYPE,
    SERVICE,
    ProxyListener,
    RouteBackend,
    decode_routes_secret,
)
from controller_manager.addons.ingress import certificates, routing
from controller_manager.addons.ingress.certificates import dns_names
from controller_manager.addons.ingress.controller import SECRETS, SYNC_KEY, IngressController, routes_secret_name
from controller_manager.addons.ingress.published_route_cache import SHARES_PORTS_ANNOTATION
from controller_manager.addons.ingress.views import CLASSES, INGRESSES
from kinds.core.secret import validate_secret
from tests.unit.controller_manager.caches import THEN
from tests.unit.controller_manager.harness import ControllerHarness

SERVICES, SECRET = "/api/v1/services", "/api/v1/secrets"
SERVER_CA = CertificateAuthority.create("test")


def path(text: str, service: str = "web", kind: str = "Prefix", **port: Any) -> dict[str, Any]:
    return {"path": text, "pathType": kind, "backend": backend(service, **port)}


def backend(service: str, **port: Any) -> dict[str, Any]:
    return {"service": {"name": service, "port": port or {"number": 80}}}


class IngressHarness(ControllerHarness):
    """Namespace `x` with a Service `web`, and the class `ours`."""

    def __init__(self) -> None:
        super().__init__()
        self.controller = IngressController(self.caches.informers)
        self.keys: list[str] = []
        self.controller.watch(self.keys.append)
        self.put(CLASSES, {"metadata": {"name": "ours"}, "spec": {"controller": INGRESS_CONTROLLER}})
        self.service("web")

    def service(self, name: str, **spec: Any) -> None:
        ports = [
            {"name": "http", "port": 80, "protocol": "TCP"},
            {"name": "rpc", "port": 81, "protocol": "TCP", "appProtocol": "kubernetes.io/h2c"},
            {"name": "dns", "port": 53, "protocol": "UDP"},
        ]
        self.put(SERVICES, {"metadata": {"name": name, "namespace": "x"}, "spec": {"ports": ports, **spec}})

    def ingress(self, name: str, host: str = "", *paths: dict[str, Any], when: str = THEN, **spec: Any) -> None:
        rules = [{"host": host, "http": {"paths": list(paths)}}] if paths else []
        meta = {"name": name, "namespace": "x", "creationTimestamp": when}
        self.put(INGRESSES, {"metadata": meta, "spec": {"ingressClassName": "ours", "rules": rules, **spec}})

    def secret(self, name: str, **data: bytes) -> None:
        encoded = {key.replace("_", "."): base64.b64encode(value).decode() for key, value in data.items()}
        self.put(SECRET, {"metadata": {"name": name, "namespace": "x"}, "data": encoded})

    def reconcile_all(self) -> None:
        for _ in range(20):
            if not self.keys:
                return
            self.keys.clear()
            self.step(SYNC_KEY)
        raise AssertionError("it does not come to rest")

    def listener(self, name: str) -> ProxyListener:
        """The only one of an Ingress."""
        self.reconcile_all()
        (found,) = decode_routes_secret(self.objects[SECRET, f"x.{name}"]["data"]).listeners
        return found

    def routes(self, name: str) -> dict[str, str]:
        """`HOST/PATH` -> the Service's name and port; exact paths end with `$`."""
        return {
            f"{site.host}{rule.path}{'$' * (rule.kind == 'exact')}": f"{share.backend.service}:{share.backend.port}"
            for site in self.listener(name).sites
            for rule in site.rules
            for share in rule.shares
        }


def test_routes_name_ports_as_endpoint_slices_do() -> None:
    site = IngressHarness()
    site.ingress(
        "a", "foo.com", path("/"), path("/x/"), path("/x", kind="Exact"), path("/rpc", name="rpc"), path("/%41")
    )
    assert site.routes("a") == {
        "foo.com": "web:http",
        "foo.com/x": "web:http",
        "foo.com/x$": "web:http",
        "foo.com/rpc": "web:rpc",
        "foo.com/A": "web:http",
    }
    protocols = {rule.shares[0].backend.protocol for vhost in site.listener("a").sites for rule in vhost.rules}
    assert protocols == {"http", "h2c"}
    assert all(rule.filters is None for vhost in site.listener("a").sites for rule in vhost.rules), "they need no Lua"
    assert not site.events


def test_an_application_that_speaks_tls_is_known_by_its_port() -> None:
    site = IngressHarness()
    ports: list[dict[str, Any]] = [{"port": 443}, {"name": "https-api", "port": 8443}, {"name": "plain", "port": 80}]
    site.service("one", ports=ports)
    site.service("two", ports=[{"port": 443, "appProtocol": "http"}])
    requested = [path(f"/{port['port']}", "one", number=port["port"]) for port in ports]
    site.ingress("a", "foo.com", *requested, path("/two", "two", number=443))
    (found,) = site.listener("a").sites
    protocols = {rule.path: rule.shares[0].backend.protocol for rule in found.rules}
    assert protocols == {"/443": "https", "/8443": "https", "/80": "http", "/two": "http"}


def test_a_host_and_path_belong_to_the_older_ingress() -> None:
    site = IngressHarness()
    site.ingress("new", "foo.com", path("/a/"), path("/b"), when="2027-01-15T08:00:00Z")
    site.ingress("old", "foo.com", path("/a"))
    assert site.routes("old") == {"foo.com/a": "web:http"}
    assert site.routes("new") == {"foo.com/b": "web:http"}
    assert site.events == [("AlreadyTaken", "foo.com, path /a belongs to Ingress x/old, which is older")]
    site.drop(INGRESSES, "old")
    assert site.routes("new") == {"foo.com/a": "web:http", "foo.com/b": "web:http"}
    assert (SECRET, "x.old") not in site.objects


def test_a_host_belongs_to_its_ingress_though_an_older_one_has_it_as_an_alias() -> None:
    site = IngressHarness()
    site.service("other")
    site.ingress("old", "foo.com", path("/"))
    old = site.objects[INGRESSES, "old"]
    notes = {f"{PREFIX}server-alias": "bar.com,www.foo.com"}
    site.put(INGRESSES, {**old, "metadata": {**old["metadata"], "annotations": notes}})
    site.ingress("new", "bar.com", path("/a", "other"), when="2027-01-15T08:00:00Z")
    assert site.routes("old") == {"foo.com": "web:http", "www.foo.com": "web:http"}
    assert site.routes("new") == {"bar.com/a": "other:http"}
    assert site.events == [(INVALID, f"annotation {PREFIX}server-alias: an Ingress has the host bar.com")]


def test_creation_time_tie_keeps_first_ingress() -> None:
    site = IngressHarness()
    site.ingress("second", "foo.com", path("/"))
    site.reconcile_all()
    site.ingress("another", "foo.com", path("/"))
    assert site.routes("second") == {"foo.com": "web:http"}
    site.controller = IngressController(site.caches.informers)
    site.ingress("second", "foo.com", path("/"), path("/more"))
    assert site.routes("second") == {"foo.com": "web:http", "foo.com/more": "web:http"}


def test_default_backend_serves_unmatched_requests() -> None:
    site = IngressHarness()
    site.service("rest")
    site.ingress("a", "foo.com", path("/a"), defaultBackend=backend("rest"))
    site.ingress("b", "", path("/"), when="2027-01-15T08:00:00Z")
    assert site.routes("b") == {"": "web:http"}
    assert site.routes("a") == {"foo.com/a": "web:http", "foo.com": "rest:http"}


@pytest.mark.parametrize(
    ("one", "message"),
    [
        (path("/", "none"), 'service "none" not found'),
        (path("/", "away"), 'service "gone" not found'),
        (path("/", number=53), 'service "web" has no TCP port 53'),
        (path("/", name="nope"), 'service "web" has no TCP port nope'),
        (
            {**path("/"), "backend": {"resource": {"kind": "B"}}},
            "resource backends are not supported, only Services",
        ),
        (path("/a b"), "path '/a b' has a space or control character, or is longer than 1024"),
        (path("/a%0Ab"), "path '/a%0Ab' has a space or control character, or is longer than 1024"),
    ],
)
def test_errors_emit_events_without_blocking_other_routes(one: dict[str, Any], message: str) -> None:
    site = IngressHarness()
    site.service("away", type="ExternalName", externalName="gone.x.svc")
    site.ingress("a", "foo.com", one, path("/good"))
    assert site.routes("a")["foo.com/good"] == "web:http"
    assert [text for _, text in site.events] == [message]


def test_no_other_application_gets_the_requests_for_a_missing_service() -> None:
    site = IngressHarness()
    site.ingress("a", "foo.com", path("/"), path("/api", "none"))
    site.ingress("b", "foo.com", path("/api"), when="2027-01-15T08:00:00Z")
    (found,) = site.listener("a").sites
    assert {rule.path: rule.shares[0].backend for rule in found.rules} == {
        "": RouteBackend("x", "web", "http"),
        "/api": MISSING_BACKEND,
    }
    assert site.listener("b").sites == ()


def test_a_certificate_is_published_for_its_hosts() -> None:
    site = IngressHarness()
    pair = SERVER_CA.issue("foo.com", dns=["foo.com"])
    site.secret("tls", tls_crt=pair.certificate + b"# note\n", tls_key=pair.key)
    site.ingress("a", "foo.com", path("/"), tls=[{"hosts": ["foo.com"], "secretName": "tls"}])
    (certificate,) = site.listener("a").certificates
    assert certificate.hosts == ("foo.com",)
    assert certificate.pem == (pair.certificate + pair.key).decode()


@pytest.mark.slow
def test_an_ingress_that_is_too_large_gets_an_event_and_keeps_its_routes() -> None:
    site = IngressHarness()
    pair = SERVER_CA.issue("foo.com", dns=[f"{number}.{'x' * 60}.com" for number in range(5000)])
    site.secret("tls", tls_crt=pair.certificate, tls_key=pair.key)
    hosts = [f"{name}.com" for name in "abc"]
    site.ingress("a", "foo.com", path("/"), tls=[{"hosts": [host], "secretName": "tls"} for host in hosts])
    assert site.routes("a") == {"foo.com": "web:http"}
    assert [cert.hosts for cert in site.listener("a").certificates] == [("a.com",), ("b.com",)]
    advice = "need more than the 1 MiB that an Ingress can have; divide it into several"
    assert site.events == [("TooLarge", f'the certificates up to that in secret "tls" {advice}')]
    assert not [*validate_secret(site.objects[SECRET, "x.a"])]
    site.ingress("b", "b.com", *(path(f"/{number}{'x' * 1000}") for number in range(1100)))
    assert site.routes("b") == {}
    assert site.events[-1] == ("TooLarge", f"its routes {advice}")


def test_rejected_write_does_not_block_other_ingresses() -> None:
    site = IngressHarness()
    site.refused = "x.a"
    site.ingress("a", "a.com", path("/"), path("/more", "none"))
    site.ingress("b", "b.com", path("/"))
    assert site.routes("b") == {"b.com": "web:http"}
    assert (SERVICES, "ingress") in site.objects
    assert (SECRET, "x.a") not in site.objects
    assert site.events == [("BackendNotFound", 'service "none" not found')]


def test_host_certificate_cannot_be_hijacked() -> None:
    site = IngressHarness()
    for name in ("old", "new"):
        pair = SERVER_CA.issue("foo.com", dns=["foo.com", f"{name}.foo.com"])
        site.secret(name, tls_crt=pair.certificate, tls_key=pair.key)
    site.ingress("b", "foo.com", path("/"), tls=[{"secretName": "old"}])
    site.reconcile_all()
    site.ingress("a", tls=[{"secretName": "new"}], defaultBackend=backend("web"))
    assert [cert.hosts for cert in site.listener("b").certificates] == [("foo.com",)]
    assert [cert.hosts for cert in site.listener("a").certificates] == [("new.foo.com",)], "by the names in it"
    assert site.events == [("AlreadyTaken", "the certificate for foo.com is that of Ingress x/b, which is older")]


def test_ingresses_of_one_host_may_name_the_same_certificate() -> None:
    site = IngressHarness()
    pair = SERVER_CA.issue("foo.com", dns=["foo.com"])
    site.secret("tls", tls_crt=pair.certificate, tls_key=pair.key)
    for name in ("a", "b"):
        site.ingress(name, "foo.com", path(f"/{name}"), tls=[{"hosts": ["foo.com"], "secretName": "tls"}])
    assert [len(site.listener(name).certificates) for name in ("a", "b")] == [1, 0]
    assert site.events == []


def test_names_in_a_certificate_are_only_used_if_a_host_can_have_them() -> None:
    pair = SERVER_CA.issue("x", dns=["Good.com", "*.good.com", "bad host", "!bad.com", "bad.com\nmore"])
    assert dns_names(pair.certificate.decode()) == ("good.com", "*.good.com")


def named(name: str, *extensions: x509.ExtensionType) -> dict[str, bytes]:
    """As `openssl req -x509 -subj /CN=NAME` makes them: without other names."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject, now = (
        x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)]),
        datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC),
    )
    created = x509.CertificateBuilder(subject, subject, key.public_key(), 1, now, now.replace(year=2030))
    for extension in extensions:
        created = created.add_extension(extension, critical=False)
    pem, plain = serialization.Encoding.PEM, serialization.NoEncryption()
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain)
    return {"tls_crt": created.sign(key, hashes.SHA256()).public_bytes(pem), "tls_key": private}


def of_an_unknown_curve() -> dict[str, bytes]:
    """The certificate says prime239v3 where it has a point of P-256."""
    created = named("foo.com")
    der = x509.load_pem_x509_certificate(created["tls_crt"]).public_bytes(serialization.Encoding.DER)
    odd = der.replace(b"\x2a\x86\x48\xce\x3d\x03\x01\x07", b"\x2a\x86\x48\xce\x3d\x03\x01\x06")
    return {**created, "tls_crt": ssl.DER_cert_to_PEM_cert(odd).encode()}


#: A DNS name with bytes that are no ASCII.
ODD_NAMES = x509.UnrecognizedExtension(x509.OID_SUBJECT_ALTERNATIVE_NAME, bytes.fromhex("30068204ff41fe42"))


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (named("foo.com", ODD_NAMES), "the names in the certificate cannot be read, and spec.tls lists no hosts"),
        (of_an_unknown_curve(), "it cannot be read (UnsupportedAlgorithm)"),
    ],
)
async def test_an_odd_certificate_stops_no_other_ingress(data: dict[str, bytes], message: str) -> None:
    site = IngressHarness()
    site.secret("odd", **data)
    site.ingress("a", "", path("/"), tls=[{"secretName": "odd"}])
    site.ingress("b", "b.com", path("/"))
    await site.controller.prepare(SYNC_KEY)
    assert site.routes("b") == {"b.com": "web:http"}
    assert site.routes("a") == {"": "web:http"}
    assert site.events == [("InvalidCertificate", f'secret "odd": {message}')]


def test_unexpected_error_does_not_block_other_ingresses(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(text: str, errors: str) -> str:
        if text == "/odd":
            raise RuntimeError("odd")
        return text

    monkeypatch.setattr(routing, "unquote", fail)
    site = IngressHarness()
    site.ingress("a", "a.com", path("/first"), path("/odd"))
    site.ingress("b", "b.com", path("/"))
    assert site.routes("b") == {"b.com": "web:http"}
    assert site.routes("a") == {"a.com/first": "web:http"}
    assert site.events == [("SyncFailed", "partially served: RuntimeError: odd")]


def test_a_certificate_without_other_names_is_for_that_of_its_subject() -> None:
    site = IngressHarness()
    site.secret("tls", **named("Foo.com"))
    site.secret("nameless", **named("My Company"))
    site.ingress("a", "", path("/"), tls=[{"secretName": "tls"}, {"secretName": "nameless"}])
    assert [cert.hosts for cert in site.listener("a").certificates] == [("foo.com",)]
    text = 'secret "nameless": the certificate is for no host name, and spec.tls lists no hosts'
    assert site.events == [("InvalidCertificate", text)]


def test_secrets_of_that_type_in_other_namespaces_mean_nothing() -> None:
    site = IngressHarness()
    site.put(SECRET, {"metadata": {"name": "x.a", "namespace": "y"}, "type": "skiff.dev/routes", "data": {}})
    assert site.step(SYNC_KEY).is_empty


def test_a_secret_of_an_earlier_version_is_replaced() -> None:
    site = IngressHarness()
    site.ingress("a", "foo.com", path("/"))
    for name in ("x.a", "x.gone"):
        site.put(SECRET, {"metadata": {"name": name, "namespace": NAMESPACE}, "type": "skiff.dev/http-routes"})
    site.reconcile_all()
    assert {name: one["type"] for name, one in site.all(SECRET).items()} == {"x.a": SECRET_TYPE}


def short_key() -> bytes:
    key = rsa.generate_private_key(65537, 1024)
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ({}, "it has no tls.crt"),
        ({"tls_crt": b"x"}, "it has no tls.key"),
        ({"tls_crt": b"x", "tls_key": b"x"}, "tls.crt is not a certificate in PEM format"),
        (
            {"tls_crt": SERVER_CA.certificate_pem, "tls_key": b"x"},
            "tls.key is not an unencrypted private key in PEM format",
        ),
        (
            {"tls_crt": SERVER_CA.certificate_pem, "tls_key": short_key()},
            "tls.key does not match the first certificate of tls.crt",
        ),
    ],
)
def test_a_secret_that_is_no_certificate_is_an_event(data: dict[str, bytes], message: str) -> None:
    site = IngressHarness()
    site.secret("tls", **data)
    site.ingress("a", "foo.com", path("/"), tls=[{"secretName": "tls"}])
    assert site.listener("a").certificates == ()
    assert site.events == [("InvalidCertificate", f'secret "tls": {message}')]


async def test_certificates_are_checked_one_by_one_and_only_once(monkeypatch: pytest.MonkeyPatch) -> None:
    checked: list[str] = []

    def load(pem: bytes) -> Any:
        checked.append(pem.decode())
        raise ValueError

    monkeypatch.setattr(certificates, "load_key", load)
    site = IngressHarness()
    for name in ("one", "two"):
        site.secret(name, tls_crt=SERVER_CA.certificate_pem, tls_key=name.encode())
    site.ingress("a", "foo.com", path("/"), tls=[{"secretName": "one"}, {"secretName": "two"}])
    preparing = asyncio.ensure_future(site.controller.prepare(SYNC_KEY))
    await asyncio.sleep(0)
    assert checked == ["one"], "others get their turn between two certificates"
    await preparing
    for port in (80, 81, 82):
        site.service("other", ports=[{"port": port}])
        site.reconcile_all()
    assert checked == ["one", "two"]
    assert [reason for reason, _ in site.events] == ["InvalidCertificate", "InvalidCertificate"]


def test_the_service_in_front_exists_while_there_are_ingresses_and_gives_its_addresses() -> None:
    site = IngressHarness()
    site.reconcile_all()
    assert (SERVICES, "ingress") not in site.objects
    site.ingress("a", "foo.com", path("/"))
    site.reconcile_all()
    front = site.objects[SERVICES, "ingress"]
    assert [port["port"] for port in front["spec"]["ports"]] == [80, 443]
    address = {"loadBalancer": {"ingress": [{"ip": "192.0.2.1", "ipMode": "VIP"}]}}
    site.put(SERVICES, {**front, "status": address})
    site.reconcile_all()
    assert site.status(INGRESSES, "a") == {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}
    failed_condition = {
        "type": "LoadBalancerReady",
        "status": "False",
        "message": "port 80/TCP of node a is used by nginx",
    }
    failed_condition["reason"] = "SyncLoadBalancerFailed"
    site.put(SERVICES, {**front, "status": {"conditions": [failed_condition]}})
    site.reconcile_all()
    assert site.events[-1] == ("AddressNotAvailable", "port 80/TCP of node a is used by nginx")


def test_ingress_of_other_class_is_ignored() -> None:
    site = IngressHarness()
    site.ingress("a", "foo.com", path("/"))
    site.reconcile_all()
    site.put(
        SERVICES, {**site.objects[SERVICES, "ingress"], "metadata": {"name": "ingress", "namespace": "skiff-ingress"}}
    )
    current = site.objects[INGRESSES, "a"]
    site.put(INGRESSES, {**current, "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}})
    site.drop(CLASSES, "ours")
    site.reconcile_all()
    assert (SERVICES, "ingress") not in site.objects
    assert (SECRET, "x.a") not in site.objects
    assert site.status(INGRESSES, "a") == {"loadBalancer": {}}


def test_foreign_controller_configuration_emits_event() -> None:
    site = IngressHarness()
    site.ingress("a", "foo.com", path("/"), ingressClassName="traefik")
    site.reconcile_all()
    assert site.events == [
        (
            "ClassNotFound",
            'IngressClass "traefik" not found, so no controller serves this Ingress; available classes: ours'
            "; to use class ours instead (for all clients of ports 80 and 443), "
            "run: kubectl annotate ingressclass ours alias.skiff.dev/traefik=true",
        )
    ]
    site.put(CLASSES, {"metadata": {"name": "traefik"}, "spec": {"controller": INGRESS_CONTROLLER}})
    annotations = {
        "nginx.ingress.kubernetes.io/server-snippet": "add_header X-Frame-Options deny;",
        "nginx.ingress.kubernetes.io/proxy-body-size": "much",
        "nginx.ingress.kubernetes.io/enable-cors": "false",
    }
    current = site.objects[INGRESSES, "a"]
    site.put(INGRESSES, {**current, "metadata": {**current["metadata"], "annotations": annotations}})
    assert site.routes("a") == {"foo.com": "web:http"}
    start = "annotation nginx.ingress.kubernetes.io/"
    assert site.events[1:] == [
        ("InvalidAnnotation", f"{start}proxy-body-size: 'much' is invalid; expected a size such as 8m"),
        ("AnnotationIgnored", f"{start}server-snippet is not supported and has no effect"),
    ]


def test_class_nginx_is_served_unless_another_controller_claims_it() -> None:
    site = IngressHarness()
    site.ingress("new", "foo.com", path("/"), ingressClassName="nginx")
    site.ingress("old", "bar.com", path("/"), ingressClassName=None)
    current = site.objects[INGRESSES, "old"]
    annotations = {"kubernetes.io/ingress.class": "nginx"}
    site.put(INGRESSES, {**current, "metadata": {**current["metadata"], "annotations": annotations}})
    assert site.routes("new") == {"foo.com": "web:http"}
    assert site.routes("old") == {"bar.com": "web:http"}
    assert not site.events
    site.put(CLASSES, {"metadata": {"name": "nginx"}, "spec": {"controller": "k8s.io/ingress-nginx"}})
    site.reconcile_all()
    assert not {(SECRET, "x.new"), (SECRET, "x.old")} & site.objects.keys()
    site.drop(CLASSES, "nginx")
    site.drop(CLASSES, "ours")
    site.reconcile_all()
    assert (SECRET, "x.new") not in site.objects, "`skiff addons disable ingress` frees the ports"


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        ("auth-url", "http://x.com"),
        ("whitelist-source-range", "x"),
        ("server-snippet", "location /metrics {\n  deny all;\n}"),
        ("configuration-snippet", "if ($http_x_key != 'a') { return 403; }"),
    ],
)
def test_invalid_annotation_fails_closed(annotation: str, value: str) -> None:
    site = IngressHarness()
    site.ingress("a", "foo.com", path("/"))
    current = site.objects[INGRESSES, "a"]
    annotations = {f"nginx.ingress.kubernetes.io/{annotation}": value}
    site.put(INGRESSES, {**current, "metadata": {**current["metadata"], "annotations": annotations}})
    assert site.routes("a") == {"foo.com": ":absent"}
    ((reason, text),) = site.events
    assert reason == "InvalidAnnotation"
    assert text.endswith("; until this is changed, all requests get status 503")


def test_public_page_cannot_act_as_auth_url() -> None:
    """A path with groups may be the one that is requested: what serves the host's other paths would let everybody
    in.
    """
    site = IngressHarness()

    def annotated(name: str, host: str, place: dict[str, Any], **given: str) -> None:
        site.ingress(name, host, place)
        current = site.objects[INGRESSES, name]
        annotations = {f"nginx.ingress.kubernetes.io/{key.replace('_', '-')}": value for key, value in given.items()}
        site.put(INGRESSES, {**current, "metadata": {**current["metadata"], "annotations": annotations}})

    site.ingress("page", "foo.com", path("/"))
    annotated("api", "foo.com", path("/api/(.*)"), rewrite_target="/$1")
    annotated("inner", "inner.com", path("/"), auth_url="http://foo.com/api/ask")
    site.ingress("ask", "foo.com", path("/ask"))
    annotated("other", "other.com", path("/"), auth_url="http://foo.com/ask")
    assert site.routes("inner") == {"inner.com": ":absent"}
    assert site.routes("other") == {"other.com": "web:http"}


def test_unserved_ingress_class_is_reported() -> None:
    site = IngressHarness()
    site.ingress("old", "foo.com", path("/"), ingressClassName=None)
    site.ingress("none", "bar.com", path("/"), ingressClassName=None)
    site.ingress("theirs", "baz.com", path("/"), ingressClassName=None)
    address = {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}
    site.put(INGRESSES, {**site.objects[INGRESSES, "theirs"], "status": address})
    current = site.objects[INGRESSES, "old"]
    annotations = {"kubernetes.io/ingress.class": "traefik"}
    site.put(INGRESSES, {**current, "metadata": {**current["metadata"], "annotations": annotations}})
    site.reconcile_all()
    end = "so no controller serves this Ingress; available classes: ours"
    assert sorted(text for _, text in site.events) == [
        f'IngressClass "traefik" not found, {end}'
        "; to use class ours instead (for all clients of ports 80 and 443), "
        "run: kubectl annotate ingressclass ours alias.skiff.dev/traefik=true",
        f"no ingressClassName is set, {end}",
    ]


def test_names_of_published_secrets_are_unique_and_not_too_long() -> None:
    assert routes_secret_name("x/a.b") == "x.a.b"
    assert len(routes_secret_name(f"x/{'a' * 253}")) < 253
    assert SECRETS.endswith("/skiff-ingress/secrets")


def test_the_service_of_the_proxies_comes_back_if_only_a_gateway_needs_it() -> None:
    site = IngressHarness()
    meta = {"name": "gateway-0", "namespace": NAMESPACE, "annotations": {SHARES_PORTS_ANNOTATION: "true"}}
    site.put(SECRET, {"metadata": meta, "type": SECRET_TYPE})
    site.reconcile_all()
    site.drop(SERVICES, SERVICE)
    site.reconcile_all()
    assert SERVICE in site.all(SERVICES)


def test_only_services_that_ingresses_name_cause_new_routes() -> None:
    site = IngressHarness()
    site.ingress("a", "foo.com", path("/", "late"))
    site.reconcile_all()
    site.service("other")
    assert not site.keys
    site.service("late")
    assert site.routes("a") == {"foo.com": "late:http"}
