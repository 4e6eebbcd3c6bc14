"""The listeners: client ACL, limits per client, truncation, rotation and ExternalName Services."""

import asyncio
import socket
from contextlib import ExitStack, closing, suppress
from typing import Any

import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import pytest

from cluster_dns.server import metrics_app
from cluster_dns.zone import TTL_SECONDS
from tests.integration.ports import free_port
from tests.support.waiting import SECONDS, until
from tests.unit.cluster_dns.harness import WEB, WEB_IP, Harness, RecordingTransport, rdata

POD, UNTRUSTED = "10.244.0.9", "192.0.2.9"
DB = "db.x.svc.cluster.local"


def query_for(name: str, tcp: bool = False) -> bytes:
    return dns.message.make_query(name, "A").to_wire(prepend_length=tcp)


@pytest.mark.parametrize("name", [WEB, "example.org"])
async def test_untrusted_clients_get_no_response_even_from_a_cache(harness: Harness, name: str) -> None:
    await harness.query(name)
    harness.server.connection_made(transport := RecordingTransport())
    for client in (UNTRUSTED, POD):
        harness.server.datagram_received(query_for(name), (client, 5353))
    assert transport.sent == [(POD, dns.rcode.NOERROR)]


async def test_connections_of_untrusted_clients_are_closed(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    assert rdata(await harness.query(WEB, tcp=True)) == [WEB_IP]
    monkeypatch.setattr(harness.acl, "allows", lambda _: False)
    with pytest.raises((EOFError, ConnectionError)):
        await harness.query(WEB, tcp=True)


@pytest.mark.parametrize(("source", "status"), [(POD, 200), (UNTRUSTED, 403)])
async def test_the_acl_applies_to_metrics(harness: Harness, source: str, status: int) -> None:
    sent: list[dict[str, Any]] = []

    async def send(message: dict[str, Any]) -> None:
        sent.append(message)

    app: Any = metrics_app(lambda: True, harness.acl)
    await app({"type": "http", "path": "/metrics", "client": (source, 5353)}, None, send)
    assert sent[0]["status"] == status


async def test_a_negative_answer_is_authoritative_and_cacheable(harness: Harness) -> None:
    response = await harness.query("missing.x.svc.cluster.local")
    assert response.rcode() == dns.rcode.NXDOMAIN
    assert response.flags & dns.flags.AA
    assert str(response.authority[0]).startswith(f"cluster.local. {TTL_SECONDS} IN SOA ns.dns.cluster.local.")


@pytest.mark.parametrize(("payload", "count"), [(None, 29), (100, 28), (1232, 73), (4096, 73)])
async def test_a_large_answer_is_truncated_only_over_udp(harness: Harness, payload: int | None, count: int) -> None:
    harness.set_service("db", clusterIP="None")
    harness.set_endpoints("db", 150)
    for tcp, expected in ((False, count), (True, 150)):
        response = await harness.query(DB, tcp=tcp, payload=payload)
        assert len(rdata(response)) == expected
        assert bool(response.flags & dns.flags.TC) is not tcp


async def test_a_client_that_does_not_read_is_disconnected(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster_dns.server.TCP_IDLE_SECONDS", 0.5)
    monkeypatch.setattr("cluster_dns.wire.encode_response", lambda *_: bytes(65000))
    _, writer = await asyncio.open_connection("127.0.0.1", harness.port, limit=1)
    async with asyncio.timeout(SECONDS):
        with suppress(ConnectionError):  # the only way out of the loop
            while True:
                writer.write(10 * query_for(WEB, tcp=True))
                await writer.drain()
                await asyncio.sleep(0.01)


@pytest.mark.parametrize("pods", [1, 5])
async def test_pods_cannot_take_all_forwarding_slots(
    harness: Harness, pods: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster_dns.server.MAX_FORWARDED", 20)
    server = harness.new_server()
    server.connection_made(transport := RecordingTransport())
    for number in range(30):
        server.datagram_received(query_for(f"{number}.example"), (f"10.244.1.{number % pods}", 5353))
    server.datagram_received(query_for("other.example"), (POD, 5353))
    await until(lambda: len(transport.sent) == 31)
    assert (POD, dns.rcode.NOERROR) in transport.sent
    assert ("10.244.1.0", dns.rcode.SERVFAIL) in transport.sent
    assert len(harness.primary.queries) <= 20
    server.datagram_received(query_for("later.example"), ("10.244.1.0", 5353))
    await until(lambda: len(transport.sent) == 32)
    assert transport.sent[-1] == ("10.244.1.0", dns.rcode.NOERROR), "slots are released"


async def test_a_pod_cannot_take_all_connections(harness: Harness, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster_dns.server.TCP_CONNECTIONS", 4)
    served, port = [], free_port()
    async with harness.new_server().listen("127.0.0.1", port), asyncio.timeout(SECONDS):
        with ExitStack() as connections:
            for source in 4 * ["127.0.0.2"] + ["127.0.0.3"]:
                reader, writer = await asyncio.open_connection("127.0.0.1", port, local_addr=(source, 0))
                connections.enter_context(closing(writer)).write(query_for(WEB, tcp=True))
                with suppress(ConnectionResetError):
                    served += [source] if await reader.read(512) else []
    assert served == ["127.0.0.2", "127.0.0.2", "127.0.0.3"]


async def test_a_burst_of_queries_is_queued(harness: Harness) -> None:
    query, loop = query_for(WEB), asyncio.get_running_loop()
    clients = [socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) for _ in range(8)]
    for number, client in enumerate(clients, 1):
        client.bind((f"127.0.0.{number}", 0))
        for _ in range(50):  # the server cannot read them before the next `await`
            client.sendto(query, ("127.0.0.1", harness.port))
    async with asyncio.timeout(SECONDS):
        for client in clients:
            for _ in range(50):
                assert await loop.sock_recv(client, 512)
            client.close()


@pytest.mark.parametrize(
    ("name", "rcode", "record_types"),
    [
        ("a", dns.rcode.NOERROR, ["CNAME", "CNAME", "A"]),
        ("loop", dns.rcode.NOERROR, ["CNAME"]),
        ("dangling", dns.rcode.NOERROR, ["CNAME", "SOA"]),
        ("invalid", dns.rcode.SERVFAIL, []),
    ],
)
async def test_external_names_within_the_cluster_are_not_forwarded(
    harness: Harness, name: str, rcode: int, record_types: list[str]
) -> None:
    for alias, target in {"a": "b", "b": "web", "loop": "loop", "dangling": "none", "invalid": "x" * 100}.items():
        harness.set_service(alias, type="ExternalName", externalName=f"{target}.x.svc.cluster.local")
    response = await harness.query(f"{name}.x.svc.cluster.local")
    assert response.rcode() == rcode
    assert [dns.rdatatype.to_text(rrset.rdtype) for rrset in response.answer + response.authority] == record_types
    assert not harness.primary.queries


@pytest.mark.parametrize("pad", [0, 128])
async def test_an_external_name_with_many_addresses_returns_those_that_fit(harness: Harness, pad: int) -> None:
    harness.primary.respond_with(*(f"@ 5 A 192.0.2.{number}" for number in range(99)))
    harness.set_service("out", type="ExternalName", externalName="many.example")
    response = await harness.query("out.x.svc.cluster.local", payload=1232 if pad else None, pad=pad)
    assert response.flags & dns.flags.TC
    assert len(response.answer[1]) > 20


@pytest.mark.parametrize("name", [DB, "example.org"])
async def test_addresses_rotate_for_clients_that_alternate_a_and_aaaa(harness: Harness, name: str) -> None:
    harness.set_service("db", clusterIP="None")
    harness.set_endpoints("db", 2)
    harness.primary.respond_with("@ 30 A 10.244.0.1", "@ 30 A 10.244.0.2")
    answers = [await harness.lookup(name, record_type) for record_type in 30 * ["A", "AAAA"]]
    assert {addresses[0] for addresses in answers[::2]} == {"10.244.0.1", "10.244.0.2"}
