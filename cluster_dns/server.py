"""The UDP and TCP listeners.

Local and cached answers are sent from the datagram callback; only a query that waits for a resolver costs a task. Such
queries and TCP connections are limited, and each client gets only a share of them.
"""

import asyncio
import logging
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from typing import NamedTuple, cast

import dns.rcode
from msgspec.structs import replace

from cluster_dns import wire
from cluster_dns.client_acl import ClientACL
from cluster_dns.fair_share import ClientConcurrencyLimitError, FairShareLimiter
from cluster_dns.forward import ForwardedQuery, Forwarder
from cluster_dns.overload import LoadShedder, QueueMonitor
from cluster_dns.records import AAAA, BADVERS, CD, HINFO, NXDOMAIN, SERVFAIL, SRV, A, Answer, Question
from cluster_dns.resolver import ForwardingDecision, Resolver
from component_base import metrics
from component_base.clock import Clock
from component_base.listening.budget import MAX_CONNECTIONS
from component_base.listening.connection_guard import ConnectionGuard
from component_base.listening.listener import start_stream_server
from component_base.metric_types import Counter
from component_base.rng import system_rng
from component_base.tasks import spawn
from serving.http_server import App, asgi_app_from_handler

#: Room for several thousand queries, unless net.core.rmem_max is lower. Clients retry lost ones only after seconds.
RECEIVE_BUFFER_BYTES = 1 << 22
#: Queries that wait for a resolver. Those beyond a client's share get SERVFAIL at once.
MAX_FORWARDED = 2000
#: UDP queries are dropped while so many bytes of responses wait for a slow network.
MAX_UNSENT_BYTES = 256 * 1024
TCP_CONNECTIONS = MAX_CONNECTIONS
TCP_IDLE_SECONDS = 10.0
RESPONSES = Counter("coredns_dns_responses_total", "Responses by response code.", ("rcode",))
_RCODE_NAMES = [dns.rcode.to_text(dns.rcode.Rcode(rcode)) for rcode in range(BADVERS + 1)]

log = logging.getLogger(__name__)


class _CacheMiss(NamedTuple):
    referral: ForwardingDecision
    request: ForwardedQuery


class DnsServer(asyncio.DatagramProtocol):
    """Serves DNS over UDP and TCP."""

    _transport: asyncio.DatagramTransport

    def __init__(self, resolver: Resolver, acl: ClientACL, forwarder: Forwarder, clock: Clock) -> None:
        self._resolver = resolver
        self._packet_cache = resolver.packet_cache
        self._acl = acl
        self._forwarder = forwarder
        self._clock = clock
        self._rng = system_rng()
        self._forwarded = FairShareLimiter(MAX_FORWARDED)
        self._connections = FairShareLimiter(TCP_CONNECTIONS)
        self._shedder = LoadShedder(lambda: False, clock)
        self._is_congested = False

    @asynccontextmanager
    async def listen(self, address: str, port: int) -> AsyncIterator[None]:
        """Serves during the `async with` block. Raises OSError if a socket cannot be bound."""
        loop = asyncio.get_running_loop()
        transport, _ = await loop.create_datagram_endpoint(lambda: self, local_addr=(address, port))
        # uvloop's stand-in for the socket would make a new socket object for each call.
        with closing(transport), transport.get_extra_info("socket").dup() as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
            cast(asyncio.WriteTransport, transport).set_write_buffer_limits(MAX_UNSENT_BYTES)
            self._shedder = LoadShedder(QueueMonitor(listener, self._clock).is_backlogged, self._clock)
            with closing(start_stream_server(self._serve_tcp, address, port, limit=wire.MAX_QUERY_BYTES)):
                yield

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)  # uvloop's transports are not subclasses of it

    def pause_writing(self) -> None:
        self._is_congested = True

    def resume_writing(self) -> None:
        self._is_congested = False

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        if self._is_congested or self._shedder.should_drop(addr[0]) or not self._acl.allows(addr[0]):
            return
        key = data[2:]
        if (cached := self._packet_cache.get(key)) is not None:
            response, rcode = cached
            RESPONSES.add(_RCODE_NAMES[rcode])
            self._transport.sendto(data[:2] + response, addr)
            return
        try:
            query = wire.parse_query(data)
        except wire.MalformedMessageError:
            return
        result, is_local = self._resolve(query)
        if not isinstance(result, Answer):
            spawn(self._forward_datagram(query, result, addr), "respond to a DNS query")
            return
        response = self._encode(query, result, query.udp_size)
        self._transport.sendto(response, addr)
        if is_local and len(result.records) <= 1:  # several records are rotated for each response
            self._packet_cache.put(key, response[2:], result.rcode)

    def _resolve(self, query: wire.Query) -> tuple[Answer | _CacheMiss, bool]:
        """Resolves a query without waiting. Also returns whether only the zone and the configuration were used."""
        if query.error:
            return Answer(query.error), False
        if query.type == HINFO and self._forwarder.detect_loop(query.name):
            return Answer(NXDOMAIN), False  # after an error the resolver would retry
        try:
            result = self._resolver.resolve(query.name, query.type)
            if isinstance(result, Answer):
                return result, True
            question = Question(result.name, query.type, query.dnssec_ok, bool(query.flags & CD))
            request = self._forwarder.request_for(question, result.forward)
            cached = self._forwarder.cached(request)
            return _CacheMiss(result, request) if cached is None else result.complete(cached), False
        except Exception:  # one invalid Service or rewrite must not affect other names
            log.debug("cannot resolve %r", query.name, exc_info=True)
            return Answer(SERVFAIL), False

    async def _forward(self, miss: _CacheMiss, client: str) -> Answer:
        try:
            with self._forwarded.slot(client):
                return miss.referral.complete(await self._forwarder.fetch(miss.request))
        except (ClientConcurrencyLimitError, ValueError) as error:
            log.debug("cannot forward %r: %s", miss.referral.name, error)
            return Answer(SERVFAIL)

    async def _forward_datagram(self, query: wire.Query, miss: _CacheMiss, addr: tuple[str, int]) -> None:
        answer = await self._forward(miss, addr[0])
        if not self._transport.is_closing():
            self._transport.sendto(self._encode(query, answer, query.udp_size), addr)

    def _encode(self, query: wire.Query, answer: Answer, max_size: int) -> bytes:
        RESPONSES.add(_RCODE_NAMES[answer.rcode])
        if len(answer.records) > 1 and query.type in (A, AAAA, SRV):
            # A counter would keep step with clients that alternate between A and AAAA.
            answer = _rotate(answer, query.type, self._rng.getrandbits(16))
        return wire.encode_response(query, answer, max_size)

    async def _serve_tcp(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, guard: ConnectionGuard
    ) -> None:
        client = guard.address
        guard.track(lambda: 0)  # the reader's limit keeps its buffer small
        try:
            with self._connections.slot(client):
                while self._acl.allows(client):
                    async with asyncio.timeout(TCP_IDLE_SECONDS):
                        await writer.drain()
                        size = int.from_bytes(await reader.readexactly(2))
                        if size > wire.MAX_QUERY_BYTES:
                            return
                        data = await reader.readexactly(size)
                    await guard.wait_for_cpu()
                    query = wire.parse_query(data)
                    result, _ = self._resolve(query)
                    answer = result if isinstance(result, Answer) else await self._forward(result, client)
                    if writer.is_closing():
                        return
                    response = self._encode(query, answer, wire.TCP_SIZE)
                    writer.write(len(response).to_bytes(2) + response)
        except TimeoutError:
            writer.transport.abort()  # it may still buffer responses that nobody reads
        except (ClientConcurrencyLimitError, OSError, asyncio.IncompleteReadError, wire.MalformedMessageError):
            pass
        finally:
            writer.close()


def _rotate(answer: Answer, record_type: int, steps: int) -> Answer:
    """Rotates the records of one type, since most clients use only the first. CNAMEs stay in front of them."""
    matching = [record for record in answer.records if record.type == record_type]
    start = steps % (len(matching) or 1)
    rotated = iter(matching[start:] + matching[:start])
    records = [next(rotated) if record.type == record_type else record for record in answer.records]
    return replace(answer, records=tuple(records))


def metrics_app(is_ready: Callable[[], bool], acl: ClientACL) -> App:
    """Returns the ASGI application for /metrics, /health and /ready."""

    def handle(path: str, client: str) -> tuple[int, bytes, str]:
        if not acl.allows(client):
            return 403, b"only pods and nodes of the cluster have access\n", "text/plain"
        if path == "/ready" and not is_ready():
            return 503, b"the informers have not synced yet", "text/plain"
        if path in ("/health", "/ready"):
            return 200, b"OK", "text/plain"
        if path == "/metrics":
            return 200, metrics.exposition(), metrics.CONTENT_TYPE
        return 404, b"404 page not found\n", "text/plain"

    return asgi_app_from_handler(handle)
