"""Upstream resolvers: their addresses in resolv.conf, and the exchange of one query with one of them."""

import asyncio
import logging
import socket
from contextlib import ExitStack, closing, suppress
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

from cluster_dns import wire
from cluster_dns.records import FORMERR, NOTIMP, TC, Answer, Question
from component_base.rng import Rng

#: When a UDP query is sent again, in seconds after the first datagram.
RETRANSMIT_SECONDS = (0.4, 1.2, 2.8)
#: How long a truncated UDP response is held back for the complete one over TCP.
TCP_RETRY_SECONDS = 1.5
#: As MAXNS in resolv.conf(5).
MAX_NAMESERVERS = 3
#: What `query_upstream` raises.
EXCHANGE_ERRORS = (OSError, asyncio.IncompleteReadError, wire.MalformedMessageError)

log = logging.getLogger(__name__)


class Upstream(NamedTuple):
    """A resolver's address. A link-local `ip` names its interface, as in `fe80::1%eth0`."""

    ip: str
    port: int = 53

    def __str__(self) -> str:
        return f"[{self.ip}]:{self.port}" if ":" in self.ip else f"{self.ip}:{self.port}"


class ResolvConf:
    """The host's resolvers. The file is read again whenever it has changed."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._version: tuple[int, int, int] | None = None
        self._upstreams: tuple[Upstream, ...] = ()
        self._logged_errno: int | None = None

    def upstreams(self) -> tuple[Upstream, ...]:
        """Returns the nameservers listed in resolv.conf, in order.

        While it is unreadable, returns the last known ones.
        """
        try:
            status = self._path.stat()
            version = status.st_mtime_ns, status.st_ino, status.st_size  # timestamps alone may be too coarse
            if version != self._version:
                self._upstreams = parse_resolv_conf(self._path.read_text("ascii", errors="replace"))
                self._version = version
                if not self._upstreams:
                    log.warning("%s has no nameserver, so external names do not resolve", self._path)
        except OSError as error:
            if error.errno != self._logged_errno:
                self._logged_errno = error.errno
                log.warning("keeping the %d known upstream resolvers: %s", len(self._upstreams), error)
        return self._upstreams


def parse_resolv_conf(text: str) -> tuple[Upstream, ...]:
    upstreams = []
    for line in text.splitlines():
        match line.partition("#")[0].partition(";")[0].split():
            case ["nameserver", address, *_]:
                with suppress(ValueError):
                    upstreams.append(Upstream(str(ip_address(address))))
    return tuple(dict.fromkeys(upstreams))[:MAX_NAMESERVERS]


async def query_upstream(upstream: Upstream, question: Question, rng: Rng, force_tcp: bool = False) -> Answer:
    """Sends a DNS question to one upstream resolver and returns its answer.

    The caller must apply a timeout. Raises one of `EXCHANGE_ERRORS` on failure.
    """
    send = _exchange_tcp if force_tcp else _exchange_udp
    for use_edns in (True, False):  # old routers reject EDNS (RFC 6891, 7)
        answer = await send(upstream, question, rng.getrandbits(16), use_edns)
        if answer.rcode not in (FORMERR, NOTIMP):
            break
    if answer.flags & TC and not force_tcp:
        with suppress(*EXCHANGE_ERRORS):
            async with asyncio.timeout(TCP_RETRY_SECONDS):
                return await _exchange_tcp(upstream, question, rng.getrandbits(16), use_edns)
    return answer


async def _exchange_udp(upstream: Upstream, question: Question, query_id: int, use_edns: bool) -> Answer:
    loop, query = asyncio.get_running_loop(), wire.encode_query(question, query_id, use_edns)
    # This never blocks. It turns the interface of a link-local address into a scope ID.
    family, _, _, _, address = socket.getaddrinfo(upstream.ip.encode(), upstream.port, flags=socket.AI_NUMERICHOST)[0]
    # A new socket has a new random port, which a forged response would have to match as well as the ID.
    with socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as connection, ExitStack() as timers:

        def retransmit() -> None:
            with suppress(OSError):
                connection.send(query)

        connection.connect(address)
        connection.send(query)
        for delay in RETRANSMIT_SECONDS:
            timers.callback(loop.call_later(delay, retransmit).cancel)
        while True:
            with suppress(wire.MalformedMessageError):  # a stray datagram must not end the exchange
                return wire.parse_response(await loop.sock_recv(connection, wire.TCP_SIZE), question, query_id)


async def _exchange_tcp(upstream: Upstream, question: Question, query_id: int, use_edns: bool) -> Answer:
    query = wire.encode_query(question, query_id, use_edns)
    reader, writer = await asyncio.open_connection(*upstream)
    with closing(writer):
        writer.write(len(query).to_bytes(2) + query)
        size = int.from_bytes(await reader.readexactly(2))
        return wire.parse_response(await reader.readexactly(size), question, query_id)
