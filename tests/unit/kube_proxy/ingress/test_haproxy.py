"""HTTP requests from outside, through a real HAProxy, to servers that say who they are."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import socket
import ssl
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from typing import Any

import grpc
import httpx
import pytest

from component_base.pki import CertificateAuthority, CertificateUsage
from contracts.routes import (
    MISSING_BACKEND,
    ProxyListener,
    RouteBackend,
    RoutesDocument,
    SiteCertificate,
    VirtualHost,
)
from kube_proxy.ingress import haproxy
from kube_proxy.ingress.process import HaproxyError, HaproxyProcess, InvalidConfigError, worker_identity
from kube_proxy.ingress.routing_tables import safe_token
from kube_proxy.views import EndpointSlice
from tests.support.waiting import SECONDS, until
from tests.unit.kube_proxy.ingress_harness import SLICES, WEB, ProxyHarness, Server, to

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")


@pytest.mark.slow
async def test_host_and_path_matching_follows_spec(harness: ProxyHarness) -> None:
    routes = {
        "foo.com": (
            ("/a", "prefix", "prefix"),
            ("/a/b", "longer", "prefix"),
            ("/a", "exact", "exact"),
            ("/é", "accent", "prefix"),
        ),
        "*.foo.com": (("", "wildcard", "prefix"),),
        "": (("/any", "any", "prefix"),),
    }
    sites = [
        VirtualHost(
            host,
            tuple(sorted((to(service, path, kind) for path, service, kind in found), key=lambda rule: rule.rank)),
            one_label=host.startswith("*"),
        )
        for host, found in routes.items()
    ]
    sites.append(VirtualHost("", (to(MISSING_BACKEND, "/any/gone"),)))
    for found in routes.values():
        for _, service, _ in found:
            harness.serve(service, service)
    harness.publish(*sites)
    await harness.proxy.sync()
    expected = {
        ("foo.com", "/a"): "exact",
        ("FOO.com:80", "/a?x=/a/b"): "exact",
        ("foo.com.", "/a"): "exact",
        ("Foo.com.:80", "/a"): "exact",
        ("foo.com", "/a/"): "prefix",
        ("foo.com", "/a/c"): "prefix",
        ("foo.com", "/%61/b"): "longer",
        ("foo.com", "/a/b/c"): "longer",
        ("foo.com", "/a/bc"): "prefix",
        ("foo.com", "/ab"): "404",
        ("foo.com", "/A"): "404",
        ("foo.com", "/%C3%A9"): "accent",
        ("foo.com", "/any/x"): "any",
        ("one.foo.com", "/a"): "wildcard",
        ("two.one.foo.com", "/a"): "404",
        ("bar.com", "/any"): "any",
        ("bar.com", "/any/gone"): "503",
        ("bar.com", "/"): "404",
        ("foo.com", "/a/%2e%2e/secret"): "400",
        ("bar.com", "/any/gone/%zz"): "400",
        ("foo.com", "/a%00"): "400",
        ("foo.com/a", "/secret"): "400",
    }
    assert {requested: await harness.who(*requested) for requested in expected} == expected


async def test_forwarded_headers_cannot_be_spoofed(harness: ProxyHarness) -> None:
    harness.serve("web", "web")
    harness.publish(WEB)
    await harness.proxy.sync()
    claims = {"x-forwarded-for": "198.51.100.1", "X-Forwarded-User": "admin", "x-real-ip": "198.51.100.1"}
    claims |= {"X-Forwarded_For": "198.51.100.1", "x_real_ip": "198.51.100.1", "connection": "Upgrade, X-Note"}
    claims |= {"upgrade": "h2c", "Forwarded": "for=198.51.100.1"}
    others = {"x-realm": "a", "x_tenant": "b"}
    seen = (await harness.get("foo.com", "/a%20b", **claims, **others, cookie="x" * 30_000)).json()
    assert seen["path"] == "/a%20b"
    assert len(seen["headers"]["cookie"]) == 30_000
    assert (seen["headers"]["connection"], seen["headers"].get("upgrade")) == ("upgrade", None)
    headers = {key: value for key, value in seen["headers"].items() if key.startswith(("x", "f"))}
    assert headers == others | {
        "x-forwarded-for": "127.0.0.1",
        "x-real-ip": "127.0.0.1",
        "x-forwarded-host": "foo.com",
        "x-forwarded-proto": "http",
        "x-forwarded-port": "80",
    }


async def test_endpoints_update_without_reload(harness: ProxyHarness) -> None:
    harness.serve("web", "one")
    harness.publish(WEB)
    await harness.proxy.sync()
    assert await harness.who("foo.com") == "one"
    loads = []
    harness.process.start_or_reload = lambda: loads.append(1) or asyncio.sleep(0)  # type: ignore[method-assign,func-returns-value]
    harness.serve("web", "two")
    await harness.proxy.sync()
    assert await harness.who("foo.com") == "two"
    harness.serve("web", "two", "three")
    await harness.proxy.sync()
    assert {await harness.who("foo.com") for _ in range(8)} == {"two", "three"}
    assert not loads


@pytest.mark.slow
async def test_routes_to_known_services_update_without_reload(harness: ProxyHarness) -> None:
    harness.serve("web", "web")
    harness.serve("new", "new")
    harness.publish(VirtualHost("a.com", (to("new", "/new"), to("web"))), VirtualHost("", (to("web", "/any"),)))
    await harness.proxy.sync()
    steps = [
        ((to("new", "/new"), to("web")), {"/": "web", "/new": "new"}),
        ((to("web", "/web", "exact"), to("new")), {"/": "new", "/web": "web", "/web/": "new", "/any": "new"}),
        ((to("web", "/new"),), {"/": "404", "/new/x": "web", "/web": "404", "/any": "web"}),
    ]
    load, loads = harness.process.start_or_reload, []
    harness.process.start_or_reload = lambda: loads.append(1) or load()  # type: ignore[method-assign,func-returns-value]
    for rules, expected in steps:
        harness.publish(VirtualHost("b.com", rules), name="x.b")
        await harness.proxy.sync()
        assert {path: await harness.who("b.com", path) for path in expected} == expected
    assert not loads
    harness.publish(VirtualHost("b.com", (to("new", "/a;b"),)), name="x.b")
    await harness.proxy.sync()
    assert loads, "a semicolon would begin another command"
    await harness.who("b.com")  # the open connection gets this response from the old worker
    assert await harness.who("b.com", "/a;b/c") == "new"


@pytest.mark.slow
async def test_next_request_uses_new_endpoints(harness: ProxyHarness) -> None:
    harness.serve("web", "one")
    harness.publish(WEB)
    await harness.proxy.sync()
    waiting = asyncio.ensure_future(harness.who("foo.com", "/?id=x&fails=1&status=200&delay=0.5"))
    await until(lambda: harness.servers["one"].seen)
    harness.serve("web", "two")
    await harness.proxy.sync()
    assert await waiting == "one"
    assert await harness.who("foo.com") == "two"


@pytest.mark.slow
async def test_endpoints_change_while_new_files_are_read(
    harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    harness.serve("web", "one")
    harness.publish(WEB)
    await harness.proxy.sync()
    load, may_load = harness.process.start_or_reload, asyncio.Event()

    async def slow() -> None:
        await may_load.wait()
        await load()

    monkeypatch.setattr(harness.process, "start_or_reload", slow)
    harness.publish(WEB, VirtualHost("*.foo.com", (to("web"),)))
    loading = asyncio.ensure_future(harness.proxy.sync())
    await asyncio.sleep(0)
    harness.serve("web", "two")
    await harness.until("bar.com", "two")
    may_load.set()
    await loading
    await harness.proxy.sync()
    await harness.until("foo.com", "two")


@pytest.mark.slow
async def test_a_connection_that_was_idle_during_changes_of_files_is_led_to_the_present_endpoints(
    harness: ProxyHarness,
) -> None:
    harness.serve("web", "0")
    harness.publish(WEB)
    await harness.proxy.sync()
    async with httpx.AsyncClient(trust_env=False) as idle:
        address = f"http://127.0.0.1:{harness.http}/"
        assert (await idle.get(address)).json()["name"] == "0"
        harness.publish(WEB, VirtualHost("*.foo.com", (to("web"),)))
        await harness.proxy.sync()
        for names in (range(6), range(6, 9), range(9, 12)):  # six need more places, and new files for them
            harness.serve("web", *(str(names[number % len(names)]) for number in range(6)))
            await harness.proxy.sync()
        response = await idle.get(address)
        assert response.status_code == 200, response.text
        assert int(response.json()["name"]) in range(9, 12)


@pytest.mark.slow
async def test_no_change_of_files_is_lost_if_another_has_just_been(harness: ProxyHarness) -> None:
    harness.publish(WEB)
    await harness.proxy.sync()
    for _ in range(8):
        await harness.process.start_or_reload()


async def test_a_web_socket_outlives_a_change_of_the_routes(harness: ProxyHarness) -> None:
    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        accepted = b"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
        writer.write(b"HTTP/1.1 101 Switching Protocols\r\n" + accepted + b"\r\n\r\n")
        while output := await reader.read(100):
            writer.write(output)
        writer.close()

    server = await asyncio.start_server(echo, "127.0.0.1", 0)
    harness.endpoint("chat", server.sockets[0].getsockname()[1])
    harness.serve("web", "web")
    harness.publish(VirtualHost("", (to("chat", "/chat"),)))
    await harness.proxy.sync()
    assert await harness.who("foo.com") == "404"
    reader, writer = await asyncio.open_connection("127.0.0.1", harness.http)
    requested = b"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=="
    writer.write(b"GET /chat HTTP/1.1\r\nHost: foo.com\r\nSec-WebSocket-Version: 13\r\n" + requested + b"\r\n\r\n")
    assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 101 ")
    harness.publish(WEB)
    await harness.proxy.sync()
    await harness.until("foo.com", "web")
    writer.write(b"still there?")
    assert await reader.readexactly(12) == b"still there?"
    writer.close()
    server.close()


@pytest.mark.slow
async def test_open_connections_do_not_keep_any_number_of_old_workers(
    harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(haproxy, "MAX_RELOADS", 1)
    harness.publish(VirtualHost("*.0.com", (to("web"),)))
    await harness.proxy.sync()
    assert await harness.who("foo.com") == "404"
    reader, writer = await asyncio.open_connection("127.0.0.1", harness.http)
    writer.write(b"GET / HTTP/1.1\r\n")  # a request that never ends
    for number in range(1, 4):
        harness.publish(VirtualHost(f"*.{number}.com", (to("web"),)))
        await harness.proxy.sync()
    async with asyncio.timeout(20):
        with contextlib.suppress(ConnectionResetError):
            assert await reader.read() == b""
    writer.close()


async def test_idle_clients_do_not_block_others(harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """A POST takes another connection within the proxy."""
    monkeypatch.setattr(haproxy, "MAX_CLIENTS", 10)
    harness.serve("web", "web")
    harness.publish(WEB)
    await harness.proxy.sync()
    assert await harness.who("foo.com") == "web"
    idle = [await asyncio.open_connection("127.0.0.1", harness.http) for _ in range(12)]
    assert (await harness.get("foo.com", method="POST")).status_code == 200
    for _, writer in idle:
        writer.close()


async def test_grpc_calls_pass_with_their_streams_and_trailers(harness: ProxyHarness) -> None:
    async def count(request: bytes, context: grpc.aio.ServicerContext[bytes, bytes]) -> AsyncIterator[bytes]:
        for number in range(3):
            yield request + str(number).encode()
        context.set_trailing_metadata((("total", "3"),))

    async def fail(request: bytes, context: grpc.aio.ServicerContext[bytes, bytes]) -> None:
        await context.abort(grpc.StatusCode.NOT_FOUND, "none")

    server = grpc.aio.server()
    handlers: dict[str, Any] = {"Count": grpc.unary_stream_rpc_method_handler(count)}
    handlers["Fail"] = grpc.unary_unary_rpc_method_handler(fail)
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test.Counter", handlers)])
    harness.endpoint("rpc", server.add_insecure_port("127.0.0.1:0"))
    harness.publish(VirtualHost("", (to(RouteBackend("x", "rpc", protocol="h2c"), "/test.Counter"),)))
    await harness.proxy.sync()
    await server.start()
    async with grpc.aio.insecure_channel(f"127.0.0.1:{harness.http}") as channel:
        method: Any = channel.unary_stream("/test.Counter/Count")
        call = method(b"n")
        assert [response async for response in call] == [b"n0", b"n1", b"n2"]
        assert ("total", "3") in tuple(await call.trailing_metadata())
        method = channel.unary_unary("/test.Counter/Fail")
        assert await method(b"").code() == grpc.StatusCode.NOT_FOUND
    await server.stop(0)


@pytest.mark.slow
async def test_each_host_has_its_certificate(harness: ProxyHarness) -> None:
    harness.serve("web", "web")
    ca = CertificateAuthority.create("test")
    certificates = []
    for host in ("foo.com", "bar.com"):
        pair = ca.issue(host, dns=[host], usages=CertificateUsage.SERVER)
        certificates.append(SiteCertificate((pair.certificate + pair.key).decode(), (host,)))
    harness.publish(WEB, certificates=tuple(certificates))
    await harness.proxy.sync()
    assert await harness.who("foo.com") == "web"
    context = ssl.create_default_context(cadata=ca.certificate_pem.decode())
    context.set_alpn_protocols(["h2"])
    for host in ("foo.com", "bar.com"):
        _, writer = await asyncio.open_connection("127.0.0.1", harness.https, ssl=context, server_hostname=host)
        assert writer.get_extra_info("ssl_object").selected_alpn_protocol() == "h2"
        writer.close()
    with pytest.raises(ssl.SSLCertVerificationError):
        await asyncio.open_connection("127.0.0.1", harness.https, ssl=context, server_hostname="other.com")


async def test_haproxy_runs_only_with_routes_and_outlives_proxy(harness: ProxyHarness) -> None:
    await harness.proxy.sync()
    assert harness.runs() == 0
    harness.serve("web", "web")
    harness.publish(WEB)
    await harness.proxy.sync()
    pid = harness.runs()
    assert pid
    assert HaproxyProcess(harness.directory).pid == pid, "the next service finds it"
    harness.publish(WEB, event="DELETED")
    await harness.proxy.sync()
    assert harness.runs() == 0
    assert not list(harness.directory.glob("*.pem")), "no private keys are left"


async def test_host_names_instead_of_addresses_are_no_endpoints(harness: ProxyHarness) -> None:
    harness.serve("web", "web")
    named: Any = {"metadata": {"name": "named", "namespace": "x", "labels": {"kubernetes.io/service-name": "web"}}}
    named |= {"addressType": "FQDN", "endpoints": [{"addresses": ["db.example.com"]}], "ports": [{"port": 80}]}
    harness.apply(harness.informers.informer_for(SLICES, EndpointSlice), named)
    harness.publish(WEB)
    await harness.proxy.sync()
    assert await harness.who("foo.com") == "web"


@pytest.mark.slow
async def test_invalid_documents_do_not_block_others(harness: ProxyHarness) -> None:
    harness.serve("web", "web")
    harness.publish(WEB, name="x.host", certificates=(SiteCertificate("x", ("a b",)),))
    harness.publish(WEB, name="x.key", certificates=(SiteCertificate("x", ("foo.com",)),))
    for host in ("bar.com", "baz.com"):
        harness.publish(VirtualHost(host, (to("web"),)), name=host)
    await harness.proxy.sync()
    assert [await harness.who(host) for host in ("foo.com", "bar.com", "baz.com")] == ["404", "web", "web"]
    harness.publish(VirtualHost("foo.com", (to("web"),)), name="x.key")
    await harness.proxy.sync()
    await harness.until("foo.com", "web")


async def test_no_document_is_blamed_for_global_failure(harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """As when the host is short of memory, or its libraries are being upgraded."""

    async def refuse(process: HaproxyProcess) -> None:
        raise InvalidConfigError("haproxy rejects its configuration")

    harness.serve("web", "web")
    harness.publish(WEB)
    with monkeypatch.context() as patch:
        patch.setattr(HaproxyProcess, "validate_config", refuse)
        with pytest.raises(InvalidConfigError):
            await harness.proxy.sync()
    await harness.proxy.sync()
    assert harness.runs()
    assert await harness.who("foo.com") == "web"


@pytest.mark.slow
async def test_port_conflict_does_not_block_other_ports(harness: ProxyHarness) -> None:
    harness.serve("web", "web")
    with socket.create_server(("127.0.0.1", 0)) as other:
        (taken,) = other.getsockname()[1:]
        harness.listen(*(ProxyListener(port, sites=(WEB,)) for port in (taken, harness.http)))
        await harness.proxy.sync()
        assert await harness.who("foo.com") == "web"
        harness.listen(*(ProxyListener(port, sites=(WEB, VirtualHost("a.com"))) for port in (taken, harness.http)))
        await harness.proxy.sync()
        assert await harness.who("foo.com") == "web"
    harness.listen(*(ProxyListener(port, sites=(WEB,)) for port in (taken, harness.http)))
    await harness.proxy.sync()
    harness.http = taken
    assert await harness.who("foo.com") == "web"


@pytest.mark.slow
async def test_port_conflict_reverts_runtime_updates(harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    harness.servers = {name: Server(name) for name in "abc"}
    names = sorted("abc", key=lambda name: harness.servers[name].port)
    load, loads = harness.process.start_or_reload, 0

    async def late() -> None:
        nonlocal loads
        loads += 1
        for first in (1, 0) if loads == 1 else ():  # a roll-out that is undone
            harness.serve("web", *names[first : first + 2])
            await asyncio.sleep(0.3)
        await load()

    harness.serve("web", *names[:2])
    with socket.create_server(("127.0.0.1", 0)) as other:
        for sites in ((WEB,), (WEB, VirtualHost("a.com"))):
            harness.listen(*(ProxyListener(port, sites=sites) for port in (other.getsockname()[1], harness.http)))
            await harness.proxy.sync()
            monkeypatch.setattr(harness.process, "start_or_reload", late)
        harness.serve("web", *names[1:])
        for _ in range(2):
            await harness.proxy.sync()
    assert {await harness.who("foo.com") for _ in range(12)} == set(names[1:])


@pytest.mark.slow
async def test_unexpected_error_is_retried(harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube_proxy.ingress.service.RETRY_SECONDS", 0.01)
    responses = iter([KeyError("odd")])

    def check(document: RoutesDocument) -> None:
        for error in responses:
            raise error

    monkeypatch.setattr(haproxy, "validate_document", check)
    harness.serve("web", "web")
    harness.publish(WEB)
    for informer in (harness.secrets, harness.informers.informer_for(SLICES, EndpointSlice)):
        informer.synced.set()
    running = asyncio.ensure_future(harness.proxy.run(harness.informers))
    assert await harness.who("foo.com") == "web"
    running.cancel()


@pytest.mark.skipif(not {0, 1} <= os.sched_getaffinity(0), reason="this host has no two cores")
async def test_on_a_small_host_each_thread_has_a_core_of_its_own(harness: ProxyHarness) -> None:
    created = haproxy.build_config(
        [], lambda backend: (), haproxy.HaproxySetup(str(harness.directory), 2, *worker_identity())
    )
    harness.process.write_files({**created.files, haproxy.CONFIG_FILE: created.render()})
    await harness.process.start_or_reload()
    threads = os.listdir(f"/proc/{await harness.process.worker_pid()}/task")
    assert sorted(min(os.sched_getaffinity(int(tid))) for tid in threads) == [0, 1]


async def test_haproxy_error_is_quoted(harness: ProxyHarness) -> None:
    harness.process.write_files({haproxy.CONFIG_FILE: "odd\n"})
    with pytest.raises(HaproxyError, match="unknown keyword 'odd'"):
        await harness.process.validate_config()


def test_new_endpoint_is_added_before_old_is_removed() -> None:
    """Otherwise clients get status 503 in between, if a Service has only one. If others stay, the old one leaves first:
    with several endpoints that are gone, all attempts of a request could meet those."""
    new, old = ["s1 addr 10.0.0.2 port 80", "s1 state ready"], ["s0 state maint"]
    for other, expected in ("", new + old), ("10.0.0.3:80", old + new):
        servers = [{"web": ("10.0.0.1:80", "", other)}, {"web": ("", "10.0.0.2:80", other)}]
        before = haproxy.HaproxyConfig(servers=servers[0])
        reported = haproxy.runtime_commands(before, replace(before, servers=servers[1])) or []
        assert [line.partition("/")[2] for line in reported] == expected


def test_targets_keep_their_places() -> None:
    slots = haproxy.assign_slots((), ["a", "b", "c"])
    assert slots == ("a", "b", "c", "")
    assert haproxy.assign_slots(slots, ["c", "d"]) == ("", "", "c", "d")
    assert haproxy.assign_slots(("", "", "c", "d"), ["d", "e"]) == ("e", "", "", "d"), "the places go round"
    assert haproxy.assign_slots(slots, ["d", "e"]) == ("", "", "", "d", "e", "", "", ""), "none takes another's place"
    grown = haproxy.assign_slots(slots, list("abcde"))
    assert grown == ("a", "b", "c", "d", "e", "", "", "")
    assert haproxy.assign_slots(grown, list("bcde")) == ("", "b", "c", "d", "e", "", "", ""), (
        "the end of a roll-out is told"
    )


@pytest.mark.slow
async def test_pending_updates_do_not_leak_to_next_worker(
    harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A roll-out goes on while new files are read, and the next worker takes the socket over just before a command."""
    harness.servers = {name: Server(name) for name in "abcde"}
    names = sorted("abcde", key=lambda name: harness.servers[name].port)
    harness.serve("web", *names[:2])
    harness.publish(WEB)
    await harness.proxy.sync()
    tell, before, is_late = harness.process.send_commands, await harness.process.worker_pid(), False

    async def check() -> None:
        nonlocal is_late
        for number in (1, 2, 3):
            harness.serve("web", *names[number : number + 2])
            is_late = number == 3
            await asyncio.sleep(0 if is_late else 0.2)

    async def late(commands: Sequence[str]) -> None:
        while is_late and await harness.process.worker_pid() in ("", before):  # noqa: ASYNC110 - another process
            await asyncio.sleep(0.01)
        await tell(commands)

    monkeypatch.setattr(harness.process, "validate_config", check)
    monkeypatch.setattr(harness.process, "send_commands", late)
    harness.publish(WEB, VirtualHost("*.a.com", (to("web"),)))
    await harness.proxy.sync()
    assert {await harness.who("foo.com") for _ in range(12)} == set(names[3:])


@pytest.mark.parametrize("value", ["a b", "a\nb", "a\tb", "a\x00", "x" * 10_000])
def test_values_cannot_inject_configuration(value: str) -> None:
    with pytest.raises(ValueError, match="not a valid token"):
        safe_token(value)


@pytest.mark.slow
async def test_no_request_fails_while_endpoints_and_routes_change(
    harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As in a roll-out: a pod closes its port and its connections before the proxy knows of it."""
    for informer in (harness.secrets, harness.informers.informer_for(SLICES, EndpointSlice)):
        informer.synced.set()
    harness.serve("web", "0", "1")
    harness.publish(VirtualHost("foo.com", (to("web"),)))
    sync, is_changing = harness.proxy.sync, False

    async def noted() -> None:
        nonlocal is_changing
        is_changing = True
        await sync()
        is_changing = False

    monkeypatch.setattr(harness.proxy, "sync", noted)
    running = asyncio.ensure_future(harness.proxy.run(harness.informers))
    assert await harness.who("foo.com") in ("0", "1")
    statuses: Counter[str] = Counter()
    is_over = False

    async def browse() -> None:
        async with httpx.AsyncClient(trust_env=False) as client:
            while not is_over:
                try:
                    response = await client.get(f"http://127.0.0.1:{harness.http}/", headers={"host": "foo.com"})
                    statuses["" if response.status_code == 200 else f"{response.status_code} {response.text}"] += 1
                except httpx.TransportError as error:
                    statuses[repr(error)] += 1

    async def is_told(name: str) -> bool:
        try:
            return f" {harness.servers[name].port} " in await harness.process.command("show servers state")
        except HaproxyError:
            return False

    browsing = [asyncio.ensure_future(browse()) for _ in range(4)]
    for number in range(2, 12):
        harness.serve("web", *(str(index) for index in range(number - 2, number + 1)))
        async with asyncio.timeout(SECONDS):
            while not harness.servers[str(number)].seen:  # noqa: ASYNC110 - the new pod is ready before the old one ends
                await asyncio.sleep(0.005)
        await asyncio.to_thread(harness.servers[str(number - 2)].end)
        if number % 2 == 0:  # by turns the running process is updated, or has to read its files
            wildcard = f"*.{number}.com" if number % 4 == 0 else "*.0.com"
            harness.publish(*(VirtualHost(host, (to("web"),)) for host in ("foo.com", f"{number}.com", wildcard)))
            async with asyncio.timeout(SECONDS):
                while await harness.who(f"{number}.com") == "404":  # noqa: ASYNC110
                    await asyncio.sleep(0.01)
        async with asyncio.timeout(SECONDS):  # pods live longer than new files take
            while is_changing or not await is_told(str(number)):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
        await asyncio.sleep(0.1)
    is_over = True
    await asyncio.gather(*browsing)
    running.cancel()
    assert set(statuses) == {""}
