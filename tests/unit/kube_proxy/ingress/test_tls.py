"""TLS and connections that are not HTTP, through a real HAProxy."""

from __future__ import annotations

import asyncio
import shutil
import ssl
import tempfile
from pathlib import Path
from typing import Any

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import RequestReceived

from component_base.hosts import is_local_ip
from component_base.pki import CertificateAuthority, CertificateUsage
from contracts.routes import (
    INVALID_BACKEND,
    BackendTls,
    ClientCertValidation,
    ProxyListener,
    Redirect,
    RouteBackend,
    RouteFilters,
    RouteRule,
    RoutesDocument,
    SiteCertificate,
    VirtualHost,
    WeightedBackend,
)
from kube_proxy.ingress.routing_tables import PATH_MAP_FILE, build_routing_tables
from kube_proxy.ingress.tls import matches_san
from tests.unit.kube_proxy.ingress_harness import WEB, ProxyHarness, Server, to

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")
SERVER_CA = CertificateAuthority.create("test")
CLIENTS, UNTRUSTED_CA = CertificateAuthority.create("clients"), CertificateAuthority.create("strangers")


def pem(
    host: str, authority: CertificateAuthority = SERVER_CA, usage: CertificateUsage = CertificateUsage.SERVER
) -> str:
    pair = authority.issue(host, dns=[host], usages=usage)
    return (pair.certificate + pair.key).decode()


def identity(context: ssl.SSLContext, text: str) -> ssl.SSLContext:
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory) / "pem"
        path.write_text(text)
        context.load_cert_chain(path)
    return context


async def send_request(
    harness: ProxyHarness, name: str, host: str = "", client: str = "", text: bytes = b"", path: str = "/"
) -> tuple[str, str]:
    """The name in the server's certificate, and the first line or the name in the response."""
    context = ssl.create_default_context(cadata=SERVER_CA.certificate_pem.decode())
    context.check_hostname = False
    if client:
        identity(context, client)
    reader, writer = await asyncio.open_connection("127.0.0.1", harness.https, ssl=context, server_hostname=name)
    names: Any = writer.get_extra_info("peercert")["subjectAltName"]
    writer.write(text or f"GET {path} HTTP/1.1\r\nHost: {host or name}\r\nConnection: close\r\n\r\n".encode())
    try:
        response = (await reader.read()).decode()
    except ssl.SSLError as error:
        return names[0][1], error.reason
    writer.close()
    if '"name": "' in response:
        return names[0][1], response.partition('"name": "')[2].partition('"')[0]
    return names[0][1], response.partition("\r\n")[0].removeprefix("HTTP/1.1 ")[:3]


def listener(harness: ProxyHarness, host: str, **fields: Any) -> ProxyListener:
    one = ProxyListener(harness.https, tls="terminate", host=host, sites=(WEB,), outside_port=443)
    fields = {"certificates": (SiteCertificate(pem(host.replace("*", "x") or "any.org")),), **fields}
    return ProxyListener(**{**{name: getattr(one, name) for name in one.__struct_fields__}, **fields})


@pytest.mark.slow
async def test_a_connection_for_one_listener_gets_nothing_of_another(harness: ProxyHarness) -> None:
    harness.serve("web", "web")
    harness.listen(*(listener(harness, host) for host in ("", "second.org", "*.wild.org", "four.wild.org")))
    await harness.proxy.sync()
    results = {
        ("second.org", "second.org"): ("second.org", "web"),
        ("second.org", "unknown.org"): ("second.org", "421"),
        ("three.wild.org", "five.wild.org"): ("x.wild.org", "web"),
        ("three.wild.org", "four.wild.org"): ("x.wild.org", "421"),
        ("unknown.org", "example.org"): ("any.org", "web"),
        ("unknown.org", "second.org"): ("any.org", "421"),
    }
    assert {requested: await send_request(harness, *requested) for requested in results} == results


@pytest.mark.slow
async def test_ports_with_the_same_certificate_have_clients_of_their_own(harness: ProxyHarness) -> None:
    harness.serve("web", "web")
    both = (SiteCertificate(pem("a.org")),)
    strict = listener(
        harness, "a.org", certificates=both, clients=ClientCertValidation(CLIENTS.certificate_pem.decode())
    )
    harness.listen(strict, listener(harness, "a.org", port=harness.http, certificates=both))
    await harness.proxy.sync()
    assert (await send_request(harness, "a.org"))[1] != "web"
    harness.https = harness.http
    assert await send_request(harness, "a.org") == ("a.org", "web")


@pytest.mark.slow
async def test_listener_requires_client_certificates(harness: ProxyHarness) -> None:
    harness.serve("web", "web")
    check = ClientCertValidation(CLIENTS.certificate_pem.decode())
    open_to_all = ClientCertValidation(CLIENTS.certificate_pem.decode(), required=False)
    known, strange = (pem("me", ca, CertificateUsage.CLIENT) for ca in (CLIENTS, UNTRUSTED_CA))
    strict = listener(harness, "strict.org", clients=check)
    harness.listen(strict, listener(harness, "open.org"))
    await harness.proxy.sync()
    assert await send_request(harness, "strict.org", client=known) == ("strict.org", "web")
    assert (await send_request(harness, "strict.org", client=strange))[1] != "web"
    assert (await send_request(harness, "strict.org"))[1] != "web"
    assert (await send_request(harness, "open.org", "strict.org"))[1] == "421"
    harness.listen(strict, listener(harness, "lax.org", clients=open_to_all))
    await harness.proxy.sync()
    for client in (known, strange, ""):
        assert (await send_request(harness, "lax.org", client=client))[1] == "web"
        assert ((await send_request(harness, "strict.org", client=client))[1] == "web") == (client == known)


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    writer.write(b"echo " + await reader.read(100))
    writer.close()


@pytest.mark.slow
async def test_one_port_has_every_kind_of_tls(harness: ProxyHarness) -> None:
    def tcp(service: str) -> tuple[VirtualHost, ...]:
        backend = RouteBackend("x", service, protocol="tcp") if service else INVALID_BACKEND
        return (VirtualHost("", (RouteRule(shares=(WeightedBackend(backend),)),)),)

    context = identity(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), pem("inner.org"))
    own_tls = Server("own", context)
    plain = await asyncio.start_server(echo, "127.0.0.1", 0)
    harness.serve("web", "web")
    harness.endpoint("own", own_tls.port)
    harness.endpoint("echo", plain.sockets[0].getsockname()[1])
    harness.listen(
        listener(harness, "web.org"),
        listener(harness, "passed.org", protocol="tcp", tls="pass", certificates=(), sites=tcp("own")),
        listener(harness, "echo.org", protocol="tcp", sites=tcp("echo")),
        listener(harness, "nobody.org", protocol="tcp", sites=tcp("")),
        ProxyListener(harness.http, "tcp", sites=tcp("echo")),
    )
    await harness.proxy.sync()
    assert await send_request(harness, "web.org") == ("web.org", "web")
    assert await send_request(harness, "passed.org") == ("inner.org", "own")
    assert await send_request(harness, "echo.org", text=b"hello") == ("echo.org", "ech")
    assert await send_request(harness, "nobody.org", text=b"hello") == ("nobody.org", ""), "the connection ends"
    with pytest.raises((ssl.SSLError, ConnectionError)):
        await send_request(harness, "unknown.org")
    reader, writer = await asyncio.open_connection("127.0.0.1", harness.http)
    writer.write(b"hello")
    assert await reader.read() == b"echo hello"
    writer.close()
    plain.close()
    own_tls.server.shutdown()


@pytest.mark.parametrize("host", ["", "any.org"])
async def test_two_ports_with_the_same_route_have_tls_of_their_own(harness: ProxyHarness, host: str) -> None:
    plain = await asyncio.start_server(echo, "127.0.0.1", 0)
    harness.endpoint("echo", plain.sockets[0].getsockname()[1])
    sites = (VirtualHost(host, (to(RouteBackend("x", "echo", protocol="tcp")),)),)
    passed = ProxyListener(harness.http, "tcp", "pass", sites=sites)
    harness.listen(passed, listener(harness, "", protocol="tcp", sites=sites))
    await harness.proxy.sync()
    assert await send_request(harness, "any.org", text=b"hello") == ("any.org", "ech")
    plain.close()


@pytest.mark.slow
async def test_the_name_in_an_applications_certificate_is_checked(harness: ProxyHarness) -> None:
    context = identity(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), pem("inner.org"))
    context.load_verify_locations(cadata=CLIENTS.certificate_pem.decode())
    context.verify_mode = ssl.CERT_REQUIRED
    server = Server("own", context)
    harness.endpoint("own", server.port)
    right, wrong = SERVER_CA.certificate_pem.decode(), UNTRUSTED_CA.certificate_pem.decode()
    client = pem("proxy", CLIENTS, CertificateUsage.CLIENT)
    kinds = {
        "/right": BackendTls("inner.org", right, client),
        "/name": BackendTls("other.org", right, client),
        "/authority": BackendTls("inner.org", wrong, client),
        "/client": BackendTls("inner.org", right),
        "/system": BackendTls("inner.org"),
        "/other": BackendTls("other.org", right, client, ("other.org", "inner.org")),
        "/none": BackendTls("inner.org", right, client, ("other.org", "spiffe://other.org/own")),
        "/stranger": BackendTls("inner.org", wrong, client, ("inner.org", "other.org")),
    }
    harness.publish(VirtualHost("", tuple(to(RouteBackend("x", "own", tls=tls), path) for path, tls in kinds.items())))
    await harness.proxy.sync()
    responses = await asyncio.gather(*(harness.who("foo.com", path) for path in kinds))
    assert dict(zip(kinds, responses, strict=True)) == {
        path: "own" if path in ("/right", "/other") else "503" for path in kinds
    }
    server.server.shutdown()


async def test_an_application_gets_web_sockets_over_http_1(harness: ProxyHarness) -> None:
    """Few know them over HTTP/2, even if they prefer that for all else."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if writer.get_extra_info("ssl_object").selected_alpn_protocol() == "http/1.1":
            await reader.readuntil(b"\r\n\r\n")
            writer.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n")
            writer.write(b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n")
            return
        spoken = H2Connection(H2Configuration(client_side=False))
        spoken.initiate_connection()
        while data := await reader.read(65536):
            for event in spoken.receive_data(data):
                if isinstance(event, RequestReceived) and event.stream_id is not None:
                    status = "200" if (b":method", b"GET") in (event.headers or ()) else "501"
                    headers = [(":status", status), ("content-length", "0")]
                    spoken.send_headers(event.stream_id, headers, end_stream=True)
            writer.write(spoken.data_to_send())

    context = identity(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), pem("inner.org"))
    context.set_alpn_protocols(["h2", "http/1.1"])
    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=context)
    harness.endpoint("own", server.sockets[0].getsockname()[1])
    harness.publish(VirtualHost("", (to(RouteBackend("x", "own", protocol="https")),)))
    await harness.proxy.sync()
    assert (await harness.get("foo.com")).status_code == 200
    reader, writer = await asyncio.open_connection("127.0.0.1", harness.http)
    requested = b"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
    for extra, status in ((b"", b"200"), (requested, b"101")):
        writer.write(b"GET / HTTP/1.1\r\nHost: foo.com\r\n" + extra + b"\r\n")
        assert (await reader.readuntil(b"\r\n\r\n")).split()[1] == status
    writer.close()
    server.close()


async def test_hosts_with_listeners_of_their_own_need_no_lua_and_stay_apart(harness: ProxyHarness) -> None:
    harness.serve("web", "web")
    hosts = "one.org", "two.org"
    harness.listen(*(listener(harness, host, sites=(VirtualHost(host, (to("web"),)),)) for host in hosts))
    await harness.proxy.sync()
    path_map = (harness.process.directory / PATH_MAP_FILE).read_text()
    assert [line.partition(":")[2] for line in path_map.splitlines()] == [f"{host}/ x:web::http~-" for host in hosts]
    for host, expected in (("one.org", "web"), ("ONE.org:443", "web"), ("two.org", "421"), ("other.org", "421")):
        assert await send_request(harness, "one.org", host) == ("one.org", expected)


def test_https_needs_no_lua_if_http_is_redirected_to_it() -> None:
    filters = RouteFilters(redirect=Redirect(308, "https", only_plain=True))
    rule = RouteRule(shares=(WeightedBackend(RouteBackend("x", "web")),), filters=filters)
    document = RoutesDocument((ProxyListener(80, sites=(VirtualHost("one.org", (rule,)),), tls_port=443),))
    assert "443:one.org/ x:web::http~-\n" in build_routing_tables([document], "/").files[PATH_MAP_FILE]


def test_a_certificate_needs_one_of_the_names() -> None:
    sans = ("DNS", "*.One.org"), ("DNS", "two.org"), ("URI", "spiffe://one.org/Own"), ("DNS", "spiffe://two.org")
    for name in ("a.one.org", "two.org", "*.one.org", "spiffe://one.org/Own"):
        assert matches_san(["other.org", name], sans)
    for name in ("one.org", "b.a.one.org", "a.two.org", "spiffe://one.org/own", "spiffe://two.org"):
        assert not matches_san([name], sans)


@pytest.mark.skipif(not is_local_ip("::1"), reason="this host has no IPv6")
async def test_an_application_with_several_names_may_have_an_ipv6_address(harness: ProxyHarness) -> None:
    context = identity(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), pem("inner.org"))
    tls = BackendTls("inner.org", SERVER_CA.certificate_pem.decode(), names=("other.org", "inner.org"))
    async with await asyncio.start_server(echo, "::1", 0, ssl=context) as server:
        harness.endpoint("own", server.sockets[0].getsockname()[1], address="::1")
        sites = (VirtualHost("", (to(RouteBackend("x", "own", protocol="tcp", tls=tls)),)),)
        harness.listen(listener(harness, "", protocol="tcp", sites=sites))
        await harness.proxy.sync()
        assert await send_request(harness, "any.org", text=b"hello") == ("any.org", "ech")
