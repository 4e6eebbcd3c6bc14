"""Questions from the network are answered for pods and nodes only."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator
from typing import Any

import dns.asyncquery
import dns.flags
import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset
import pytest

from cluster_dns import views
from cluster_dns.client_acl import ClientACL
from cluster_dns.forward import Forwarder
from cluster_dns.server import DnsServer, pages
from cluster_dns.zone import Zone
from component_base.rng import system_rng
from kubeclient.views import BriefMeta
from tests.integration.ports import free_ports
from tests.manual_clock import ManualClock
from tests.waiting import SECONDS

POD, STRANGER = "10.244.0.9", "192.0.2.9"
AUDIENCE = ClientACL(["10.244.0.0/16"])


class Transport(asyncio.DatagramTransport):
    def __init__(self) -> None:
        super().__init__()
        self.sent: list[tuple[bytes, Any]] = []

    def sendto(self, data: Any, addr: Any = None) -> None:
        self.sent.append((bytes(data), addr))

    def is_closing(self) -> bool:
        return False


class Nobody(ClientACL):
    def admits(self, source: str) -> bool:
        return False


def server_for(audience: ClientACL, tasks: asyncio.TaskGroup) -> DnsServer:
    return DnsServer(Zone("cluster.local"), audience, Forwarder(list, system_rng(), ManualClock()), tasks)


async def test_strangers_hear_nothing() -> None:
    """The same holds for outside names: a server that answers everybody can be used to flood others."""
    transport = Transport()
    async with asyncio.TaskGroup() as tasks:
        server = server_for(AUDIENCE, tasks)
        server.connection_made(transport)
        for name in ("cluster.local", "example.org"):
            query = dns.message.make_query(name, "SOA").to_wire()
            server.datagram_received(query, (STRANGER, 5353))
            server.datagram_received(query, (POD, 5353))
    assert [address for _, address in transport.sent] == [(POD, 5353)] * 2
    codes = [dns.message.from_wire(data).rcode() for data, _ in transport.sent]
    assert codes == [dns.rcode.NOERROR, dns.rcode.SERVFAIL]


@pytest.mark.parametrize(("audience", "is_answered"), [(AUDIENCE, True), (Nobody(), False)])
async def test_connections_of_strangers_are_closed(audience: ClientACL, is_answered: bool) -> None:
    query = dns.message.make_query("cluster.local", "SOA").to_wire()
    async with asyncio.TaskGroup() as tasks:
        datagrams, listener = await server_for(audience, tasks).start("127.0.0.1", 0)
        reader, writer = await asyncio.open_connection("127.0.0.1", listener.port)
        writer.write(len(query).to_bytes(2, "big") + query)
        writer.write_eof()
        try:
            response = await reader.read()
        except ConnectionResetError:
            response = b""
        writer.close()
        listener.close()
        datagrams.close()
    assert bool(response) is is_answered


@pytest.fixture
async def port() -> AsyncIterator[int]:
    """A server on loopback whose zone has a headless Service with 150 endpoints, and ExternalNames."""
    zone = Zone("cluster.local")
    zone.set_service("x/db", views.Service(BriefMeta("db", "x"), views.ServiceSpec(clusterIP="None")))
    ends = tuple(views.SliceEndpoint((f"10.244.0.{number}",)) for number in range(1, 151))
    zone.set_slice("x/db", "db", views.EndpointSlice(BriefMeta("db", "x"), endpoints=ends))
    for name, target in (("a", "b"), ("b", "db"), ("loop", "loop"), ("lost", "none"), ("long", "x" * 100)):
        spec = views.ServiceSpec(type="ExternalName", externalName=f"{target}.x.svc.cluster.local")
        zone.set_service(f"x/{name}", views.Service(BriefMeta(name, "x"), spec))
    async with asyncio.TaskGroup() as tasks:
        server = DnsServer(zone, AUDIENCE, Forwarder(list, system_rng(), ManualClock()), tasks)
        (number,) = free_ports(1)
        datagrams, listener = await server.start("127.0.0.1", number)
        yield number
        listener.close()
        datagrams.close()


@pytest.mark.parametrize(("payload", "least", "limit"), [(None, 29, 512), (1232, 70, 1232), (4096, 70, 1232)])
async def test_a_long_answer_has_what_fits_and_all_over_tcp(
    port: int, payload: int | None, least: int, limit: int
) -> None:
    query = dns.message.make_query("db.x.svc.cluster.local", "A", payload=payload, use_edns=payload is not None)
    short = await dns.asyncquery.udp(query, "127.0.0.1", SECONDS, port)
    assert short.flags & dns.flags.TC
    assert least <= len(short.answer[0]) < 150
    assert len(short.to_wire(max_size=65535)) <= limit
    whole = await dns.asyncquery.tcp(query, "127.0.0.1", SECONDS, port)
    assert len(whole.answer[0]) == 150
    assert not whole.flags & dns.flags.TC


async def test_a_client_that_reads_no_answers_is_let_go(monkeypatch: pytest.MonkeyPatch) -> None:
    class Resolver(Forwarder):
        async def ask(self, query: bytes, over_tcp: bool) -> bytes:
            return bytes(65000)

    monkeypatch.setattr("cluster_dns.server.TCP_IDLE_SECONDS", 0.5)
    query = dns.message.make_query("example.org", "A").to_wire()
    async with asyncio.TaskGroup() as tasks, asyncio.timeout(SECONDS):
        server = DnsServer(Zone("cluster.local"), AUDIENCE, Resolver(list, system_rng(), ManualClock()), tasks)
        datagrams, listener = await server.start("127.0.0.1", 0)
        _, writer = await asyncio.open_connection("127.0.0.1", listener.port, limit=1)
        with contextlib.suppress(ConnectionError):  # nothing else ends it
            while True:
                writer.write(10 * (len(query).to_bytes(2, "big") + query))
                await writer.drain()
                await asyncio.sleep(0.01)
        listener.close()
        datagrams.close()


@pytest.mark.parametrize("greedy", [1, 5])
async def test_pods_whose_questions_hang_leave_room_for_another(greedy: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster_dns.forward.TIMEOUT_SECONDS", SECONDS)
    transport, end = Transport(), asyncio.Event()

    class Resolver(Forwarder):
        async def _udp(self, resolver: str, query: bytes) -> bytes:
            if b"dead" in query:
                await end.wait()
            return b"answer"

    dead, alive = (dns.message.make_query(f"{name}.example", "A").to_wire() for name in ("dead", "alive"))
    async with asyncio.TaskGroup() as tasks:
        forwarder = Resolver(lambda: ["192.0.2.1"], system_rng(), ManualClock())
        server = DnsServer(Zone("cluster.local"), AUDIENCE, forwarder, tasks)
        server.connection_made(transport)
        for number in range(2500):
            server.datagram_received(dead, (f"10.244.1.{number % greedy}", number))
        server.datagram_received(alive, (POD, 5353))
        await asyncio.sleep(0)
        *refused, last = transport.sent
        end.set()
        await asyncio.sleep(0)
        server.datagram_received(alive, ("10.244.1.0", 5353))
    assert last == (b"answer", (POD, 5353))
    assert {dns.message.from_wire(data).rcode() for data, _ in refused} == {dns.rcode.SERVFAIL}
    assert transport.sent[-1] == (b"answer", ("10.244.1.0", 5353)), "places come back"


async def test_a_pod_with_many_connections_leaves_room_for_another(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster_dns.server.TCP_CONNECTIONS", 4)
    query = dns.message.make_query("cluster.local", "SOA").to_wire()
    answered, writers = [], []
    async with asyncio.TaskGroup() as tasks, asyncio.timeout(SECONDS):
        datagrams, listener = await server_for(AUDIENCE, tasks).start("127.0.0.1", 0)
        for source in 4 * ["127.0.0.2"] + ["127.0.0.3"]:
            reader, writer = await asyncio.open_connection("127.0.0.1", listener.port, local_addr=(source, 0))
            writers.append(writer)
            writer.write(len(query).to_bytes(2, "big") + query)
            with contextlib.suppress(ConnectionResetError):
                answered += [source] if await reader.read(512) else []
        for writer in writers:
            writer.close()
        listener.close()
        datagrams.close()
    assert answered == ["127.0.0.2", "127.0.0.2", "127.0.0.3"]


async def test_queries_that_come_at_once_wait_for_their_turn(port: int) -> None:
    """Clients ask again after seconds if one is lost."""
    query, loop = dns.message.make_query("cluster.local", "SOA").to_wire(), asyncio.get_running_loop()
    clients = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(4)]
    for client in clients:
        client.setblocking(False)
        client.connect(("127.0.0.1", port))
        for _ in range(100):  # the server cannot read them before the next `await`
            client.send(query)
    async with asyncio.timeout(SECONDS):
        for client in clients:
            for _ in range(100):
                assert await loop.sock_recv(client, 512)
            client.close()


@pytest.mark.parametrize(
    ("name", "code", "aliases", "addresses"),
    [
        ("a", dns.rcode.NOERROR, 2, 150),
        ("loop", dns.rcode.NOERROR, 1, 0),
        ("lost", dns.rcode.NOERROR, 1, 0),
        ("long", dns.rcode.SERVFAIL, 0, 0),
    ],
)
async def test_external_names_that_stay_in_the_cluster(
    port: int, name: str, code: int, aliases: int, addresses: int
) -> None:
    """The host's resolvers do not know such names, and are not asked."""
    query = dns.message.make_query(f"{name}.x.svc.cluster.local", "A")
    response = await dns.asyncquery.tcp(query, "127.0.0.1", SECONDS, port)
    assert response.rcode() == code
    found = {kind: 0 for kind in (dns.rdatatype.CNAME, dns.rdatatype.A)}
    for one in response.answer:
        found[one.rdtype] += len(one)
    assert list(found.values()) == [aliases, addresses]
    assert bool(response.authority) is (not addresses and code == dns.rcode.NOERROR and name != "loop")


@pytest.mark.parametrize("pad", [0, 128])
async def test_of_many_addresses_behind_an_external_name_those_that_fit_are_told(pad: int) -> None:
    """Many clients never ask over TCP. Some pad their queries, as `dig +padding` does."""
    outside = dns.message.make_response(dns.message.make_query("many.example", "A"))
    outside.answer = [dns.rrset.from_text_list("many.example.", 5, "IN", "A", [f"192.0.2.{one}" for one in range(99)])]

    class Resolver(Forwarder):
        async def ask(self, query: bytes, over_tcp: bool) -> bytes:
            return outside.to_wire()

    zone, transport = Zone("cluster.local"), Transport()
    spec = views.ServiceSpec(type="ExternalName", externalName="many.example")
    zone.set_service("x/out", views.Service(BriefMeta("out", "x"), spec))
    async with asyncio.TaskGroup() as tasks:
        server = DnsServer(zone, AUDIENCE, Resolver(list, system_rng(), ManualClock()), tasks)
        server.connection_made(transport)
        query = dns.message.make_query("out.x.svc.cluster.local", "A", payload=1232 if pad else None, pad=pad)
        server.datagram_received(query.to_wire(), (POD, 5353))
    ((data, _),) = transport.sent
    response = dns.message.from_wire(data)
    assert response.flags & dns.flags.TC
    assert len(response.answer[1]) > 20


@pytest.mark.parametrize(("source", "status"), [(POD, 200), (STRANGER, 403)])
async def test_metrics_are_for_the_same_people(source: str, status: int) -> None:
    sent: list[dict[str, Any]] = []

    async def send(message: dict[str, Any]) -> None:
        sent.append(message)

    app: Any = pages(lambda: True, AUDIENCE)
    await app({"type": "http", "path": "/metrics", "client": (source, 5353)}, None, send)
    assert sent[0]["status"] == status


async def test_clients_that_ask_for_both_families_are_spread_over_two_endpoints() -> None:
    """Most resolvers send two queries for each name, and most programs take the first address."""
    zone, transport = Zone("cluster.local"), Transport()
    zone.set_service("x/db", views.Service(BriefMeta("db", "x"), views.ServiceSpec(clusterIP="None")))
    ends = tuple(views.SliceEndpoint((address,)) for address in ("10.244.0.1", "10.244.0.2"))
    zone.set_slice("x/db", "db", views.EndpointSlice(BriefMeta("db", "x"), endpoints=ends))
    async with asyncio.TaskGroup() as tasks:
        server = DnsServer(zone, AUDIENCE, Forwarder(list, system_rng(), ManualClock()), tasks)
        server.connection_made(transport)
        for kind in 64 * ["A", "AAAA"]:
            server.datagram_received(dns.message.make_query("db.x.svc.cluster.local", kind).to_wire(), (POD, 5353))
    firsts = {dns.message.from_wire(data).answer[0][0].address for data, _ in transport.sent[::2]}
    assert firsts == {"10.244.0.1", "10.244.0.2"}
