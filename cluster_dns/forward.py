"""Forwards all other queries unchanged to the host's resolvers.

The resolver that answered last is tried first. One that does not even name the root's servers is skipped for a few
seconds, so that without an internet connection clients get SERVFAIL at once instead of a time-out.
"""

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import cast

import dns.exception
import dns.message

from component_base.clock import Clock
from component_base.rng import Rng
from component_base.tasks import spawn

#: Three time-outs take less than the five seconds after which most clients give up.
TIMEOUT_SECONDS = 1.5
BACKOFF_SECONDS = 5.0
_ROOT = dns.message.make_query(".", "NS").to_wire()

log = logging.getLogger(__name__)


class NoResponseError(Exception):
    """No resolver answered in time, or none is configured."""


class HostResolvers:
    """The addresses in a resolv.conf, without our own (a loop) and without scoped or malformed ones. The file is read
    again when it has changed, as in another network.
    """

    def __init__(self, resolv_conf: Path, own: Sequence[str]) -> None:
        self._file = resolv_conf
        self._own = own
        self._read_at: tuple[int, int, int] | None = None
        self._found: list[str] = []
        self._told: int | None = None

    def __call__(self) -> list[str]:
        try:
            status = self._file.stat()
            if (status.st_mtime_ns, status.st_ino, status.st_size) != self._read_at:  # times may be coarse
                lines = [line.split() for line in self._file.read_text().splitlines()]
                found = [words[1] for words in lines if len(words) >= 2 and words[0] == "nameserver"]
                self._found = [address for address in found if address not in self._own and "%" not in address][:3]
                self._read_at = status.st_mtime_ns, status.st_ino, status.st_size
        except OSError as error:  # It may be on its way to be replaced.
            if error.errno != self._told:
                self._told = error.errno
                log.warning("%s answers for outside names: %s", self._found or "nobody", error)
        return self._found


class Forwarder:
    """Forwards DNS queries to upstream resolvers, with failover."""

    def __init__(self, resolvers: Callable[[], Sequence[str]], rng: Rng, clock: Clock, port: int = 53) -> None:
        self._resolvers = resolvers
        self._best = ""
        self._rng = rng
        self._clock = clock
        self._port = port
        #: Resolvers that have let a question time out, until `_check` ends -> whether they are skipped.
        self._silent: dict[str, bool] = {}

    async def ask(self, query: bytes, over_tcp: bool) -> bytes:
        """Forwards a query and returns the response, with the query's ID. Raises `NoResponseError`."""
        for resolver in sorted(self._resolvers(), key=lambda one: one != self._best):  # keeps the others' order
            if self._silent.get(resolver):
                continue
            try:
                async with asyncio.timeout(TIMEOUT_SECONDS):
                    answer = await (self._tcp if over_tcp else self._udp)(resolver, query)
            except TimeoutError:
                if resolver not in self._silent:
                    self._silent[resolver] = False
                    spawn(self._check(resolver), f"resolver {resolver}")
                continue
            except (OSError, asyncio.IncompleteReadError):
                continue
            self._best = resolver
            return answer
        raise NoResponseError("no resolver answered" if self._resolvers() else "the host has no resolver")

    async def _check(self, resolver: str) -> None:
        """After a time-out: perhaps only the servers of that name are silent, and others have answers."""
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await self._udp(resolver, _ROOT)
        except (TimeoutError, OSError):
            self._silent[resolver] = True
            await self._clock.sleep(BACKOFF_SECONDS)
        del self._silent[resolver]

    async def _udp(self, resolver: str, query: bytes) -> bytes:
        loop = asyncio.get_running_loop()
        # Each query gets a new port and id, which an attacker would have to guess to forge an answer.
        identity = self._rng.getrandbits(16).to_bytes(2, "big")
        answer: asyncio.Future[bytes] = loop.create_future()
        transport, _ = await loop.create_datagram_endpoint(
            lambda: _Exchange(identity + query[2:], answer), remote_addr=(resolver, self._port)
        )
        with closing(transport):
            return query[:2] + (await answer)[2:]

    async def _tcp(self, resolver: str, query: bytes) -> bytes:
        reader, writer = await asyncio.open_connection(resolver, self._port)
        with closing(writer):
            writer.write(len(query).to_bytes(2, "big") + query)
            await writer.drain()
            return await reader.readexactly(int.from_bytes(await reader.readexactly(2), "big"))


def _is_response(query: bytes, data: bytes) -> bool:
    """Returns whether `data` is a response with the ID and the question of `query`."""
    if data[:2] != query[:2]:
        return False
    try:
        sent, received = (dns.message.from_wire(one, question_only=True) for one in (query, data))
    except (dns.exception.DNSException, ValueError):
        return False
    return sent.is_response(received)


class _Exchange(asyncio.DatagramProtocol):
    """One query to one resolver; datagrams that are no response to it are ignored (RFC 5452, 9.1)."""

    def __init__(self, query: bytes, answer: asyncio.Future[bytes]) -> None:
        self._query = query
        self._answer = answer

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        cast(asyncio.DatagramTransport, transport).sendto(self._query)  # uvloop's transports are not subclasses of it

    def datagram_received(self, data: bytes, addr: object) -> None:
        if not self._answer.done() and _is_response(self._query, data):
            self._answer.set_result(data)

    def error_received(self, exc: Exception) -> None:
        if not self._answer.done():
            self._answer.set_exception(exc)
