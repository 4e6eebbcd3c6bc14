"""UDP and TCP listeners: answer queries from the zone, and forward all others.

Cluster names are answered within the datagram callback; only forwarded questions cost a task. Forwarded questions and
TCP connections are limited, and each client gets only a share of them.
"""

import asyncio
import logging
import socket
from collections.abc import Callable
from functools import partial
from typing import cast

import dns.flags
import dns.rcode
from dns.message import Message, from_wire
from dns.name import Name

from cluster_dns import wire
from cluster_dns.client_acl import ClientACL
from cluster_dns.fair_share import FairShareLimiter, ShareExceededError
from cluster_dns.forward import Forwarder, NoResponseError
from cluster_dns.overload import LoadShedder, queue_fill
from cluster_dns.zone import Zone
from component_base import metrics
from component_base.listening.budget import MAX_CONNECTIONS
from component_base.listening.guard import Guard
from component_base.listening.listener import Listener, start_stream_server
from component_base.metric_types import Gauge
from component_base.rng import system_rng
from serving.http_server import App, simple_app

#: Some 5,000 queries can wait for their turn, or fewer if net.core.rmem_max says so. The kernel drops others,
#: and their clients ask again after seconds.
RECEIVE_BUFFER_BYTES = 1 << 22
#: Questions that wait for a resolver, each with a socket. Those beyond a client's share get SERVFAIL at once.
FORWARDED = 2000
#: UDP queries are dropped while so many bytes of responses wait for a slow network.
MAX_UNSENT_BYTES = 256 * 1024
TCP_CONNECTIONS = MAX_CONNECTIONS
TCP_IDLE_SECONDS = 10.0
#: An ExternalName can lead to another one, and back.
MAX_ALIASES = 8
ANSWERS = Gauge("coredns_dns_responses_total", "Answers by response code.", ("rcode",))

log = logging.getLogger(__name__)


class DnsServer(asyncio.DatagramProtocol):
    """Serves DNS over UDP and TCP. The task group must outlive the server."""

    _datagrams: asyncio.DatagramTransport

    def __init__(self, zone: Zone, audience: ClientACL, forwarder: Forwarder, tasks: asyncio.TaskGroup) -> None:
        self._zone = zone
        self._audience = audience
        self._forwarder = forwarder
        self._tasks = tasks
        self._rng = system_rng()
        self._forwarded = FairShareLimiter(FORWARDED)
        self._connections = FairShareLimiter(TCP_CONNECTIONS)
        self._shedder = LoadShedder(lambda: 0.0)
        self._is_congested = False

    async def start(self, address: str, port: int) -> tuple[asyncio.BaseTransport, Listener]:
        """Opens both sockets. Raises OSError that names the reason."""
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_datagram_endpoint(lambda: self, local_addr=(address, port))
        transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
        cast(asyncio.WriteTransport, transport).set_write_buffer_limits(MAX_UNSENT_BYTES)
        self._shedder = LoadShedder(partial(queue_fill, transport.get_extra_info("socket")))
        return transport, start_stream_server(self._serve_tcp, address, port, limit=wire.MAX_QUERY_BYTES)

    def _answer(self, query: Message) -> tuple[Message | None, Name | None]:
        """The zone's answer with its CNAMEs, and the outside name where they end. None: the resolvers get the query."""
        rotation = self._rng.getrandbits(16)  # a counter would keep step with clients that ask for A and AAAA in turn
        try:
            response = wire.respond(query, self._zone, rotation)
            target = wire.next_name(response) if response is not None else None
            for _ in range(MAX_ALIASES):
                if response is None or target is None:
                    break
                inner = wire.respond(wire.follow(query, target), self._zone, rotation)
                if inner is None:
                    return response, target
                response.answer += inner.answer
                response.authority += inner.authority
                target = wire.next_name(inner)
        except Exception:  # one Service with an odd name must not keep those of others away
            log.debug("no answer for %s", query.question, exc_info=True)
            return wire.empty_response(query, dns.rcode.SERVFAIL), None
        return response, None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._datagrams = cast(asyncio.DatagramTransport, transport)  # uvloop's transports are not subclasses of it

    def pause_writing(self) -> None:
        self._is_congested = True

    def resume_writing(self) -> None:
        self._is_congested = False

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if self._is_congested or self._shedder.should_drop(addr[0]) or not self._audience.admits(addr[0]):
            return
        try:
            query = wire.parse(data)
        except wire.MalformedQueryError:
            return
        response, target = self._answer(query)
        if response is not None and target is None:
            self._datagrams.sendto(wire.to_datagram(_counted(response), query), addr)
            return

        async def ask_outside() -> None:
            answer = await self._outside(addr[0], query, data, response, target, over_tcp=False)
            if not self._datagrams.is_closing():
                self._datagrams.sendto(answer if isinstance(answer, bytes) else wire.to_datagram(answer, query), addr)

        self._tasks.create_task(ask_outside())

    async def _outside(
        self, client: str, query: Message, data: bytes, ours: Message | None, target: Name | None, over_tcp: bool
    ) -> bytes | Message:
        """The resolver's unchanged answer, or ours, with what an ExternalName leads to outside of the cluster."""
        try:
            if ours is None:
                ANSWERS.add("FORWARDED")
                with self._forwarded.place(client):
                    return await self._forwarder.ask(data, over_tcp)
            if target is not None:
                with self._forwarded.place(client):
                    answer = await self._forwarder.ask(wire.follow(query, target).to_wire(), over_tcp)
                outside = from_wire(answer, ignore_trailing=True, one_rr_per_rrset=True)  # as in `wire.add`
                ours.answer += outside.answer
                ours.flags |= outside.flags & dns.flags.TC
        except (NoResponseError, ShareExceededError) as error:
            log.debug("forwarding failed: %s", error)
        except Exception:  # whatever other servers say, this one goes on
            log.debug("the answer for %s has no known form", target, exc_info=True)
        return _counted(ours if ours is not None else wire.empty_response(query, dns.rcode.SERVFAIL))

    async def _serve_tcp(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, guard: Guard) -> None:
        client = guard.address
        guard.track(lambda: 0)  # the reader's limit keeps its buffer small
        try:
            with self._connections.place(client):
                while self._audience.admits(client):
                    async with asyncio.timeout(TCP_IDLE_SECONDS):
                        await writer.drain()
                        size = int.from_bytes(await reader.readexactly(2), "big")
                        if size > wire.MAX_QUERY_BYTES:
                            return
                        data = await reader.readexactly(size)
                    await guard.wait_for_cpu()
                    query = wire.parse(data)
                    answer = await self._outside(client, query, data, *self._answer(query), over_tcp=True)
                    if not isinstance(answer, bytes):
                        answer = answer.to_wire(max_size=wire.MAX_SIZE, prefer_truncation=True)
                    writer.write(len(answer).to_bytes(2, "big") + answer)
        except TimeoutError:
            writer.transport.abort()  # it may still have answers that nobody reads
        except (ShareExceededError, OSError, asyncio.IncompleteReadError, wire.MalformedQueryError):
            pass
        finally:
            writer.close()


def _counted(response: Message) -> Message:
    ANSWERS.add(dns.rcode.to_text(response.rcode()))
    return response


def pages(is_ready: Callable[[], bool], audience: ClientACL) -> App:
    def page(path: str, client: str) -> tuple[int, bytes, str]:
        if not audience.admits(client):
            return 403, b"only pods and nodes of the cluster may ask\n", "text/plain"
        if path == "/ready" and not is_ready():
            return 503, b"the watches are not complete yet", "text/plain"
        if path in ("/health", "/ready"):
            return 200, b"OK", "text/plain"
        if path == "/metrics":
            return 200, metrics.exposition(), metrics.CONTENT_TYPE
        return 404, b"404 page not found\n", "text/plain"

    return simple_app(page)
