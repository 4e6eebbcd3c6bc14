"""Sends requests to one server over a few long-lived connections, at a fraction of a general client's cost.

Decision 13 has the comparison with httpx and aiohttp. Errors are httpx's exceptions, which all callers handle:
ConnectError, ConnectTimeout, ReadTimeout, RemoteProtocolError.
"""

import asyncio
import re
import ssl
from collections.abc import Callable, Mapping, Sequence
from typing import Protocol
from urllib.parse import quote, urlencode, urlsplit

from component_base.late_httpx import httpx
from kubeclient.connection import HttpConnection

CONNECT_SECONDS = 10.0
#: How long a connection stays open without requests: longer than the periods of leases and reports, but shorter than
#: the apiserver waits. A new connection costs a TLS handshake with certificates.
IDLE_SECONDS = 90.0
#: The most idle connections; those that a burst opened beyond this number are closed after their request.
IDLE_CONNECTIONS = 64
#: Characters that need no encoding in a path; "%" is among them because callers may have encoded the path.
_SAFE = "/._~:@!$&'()*+,;=%?-"
_plain = re.compile(f"[A-Za-z0-9{re.escape(_SAFE)}]*").fullmatch


class Reply(Protocol):
    """An answer whose headers have arrived. Call `close` after reading the body, or if you do not need it."""

    status: int

    def header(self, name: str) -> list[str]:
        """All values of a header, in their order."""

    async def chunk(self) -> bytes:
        """The next part of the body; b"" at its end."""

    async def body(self) -> bytes:
        """All the rest of the body."""

    async def rest(self, seconds: float) -> None:
        """Lets the next part of the body collect for this many seconds, so that it costs only one wake-up."""

    async def close(self) -> None: ...


class Wire(Protocol):
    """How a REST client sends requests to its server."""

    async def send(
        self, method: str, target: str, headers: Mapping[str, str], content: bytes | None, patience: float | None
    ) -> Reply:
        """Fails if the server is silent for `patience` seconds at any time (None: never)."""

    async def close(self) -> None: ...


def target(path: str, params: Sequence[tuple[str, str]]) -> str:
    """Path and query in their encoded form. Percent-encoded parts of `path` stay as they are."""
    plain = path if _plain(path) else quote(path, safe=_SAFE)
    if not params:
        return plain
    return f"{plain}{'&' if '?' in plain else '?'}{urlencode(params)}"


class Connections:
    """The connections to one server. Each carries one request at a time; the most recently used one is used next."""

    def __init__(
        self,
        server: str,
        tls: ssl.SSLContext | None,
        tls_name: str | None = None,
        idle: int = IDLE_CONNECTIONS,
        connect_seconds: Callable[[], float] = lambda: CONNECT_SECONDS,
        at: tuple[str, int] | None = None,
    ) -> None:
        """The path of the URL `server` is put before every request's; its certificate must contain `tls_name`.

        `at` is the host and port to connect to, if they differ from those of the URL.
        """
        url = urlsplit(server)
        assert url.hostname is not None, f"{server} names no host"
        self._host, self._port = at or (url.hostname, url.port or (80 if tls is None else 443))
        self._tls, self._tls_name = tls, (tls_name or url.hostname) if tls is not None else None
        self._prefix = url.path.rstrip("/")
        self._host_line = f"Host: {url.netloc.rpartition('@')[2]}\r\n"
        self._idle: list[HttpConnection] = []
        self._most_idle = idle
        self._connect_seconds = connect_seconds
        self._all: set[HttpConnection] = set()
        self._connecting: set[asyncio.Timeout] = set()
        self._closed = False
        #: Where connections are hard to get, a watch must not keep the last one: the next Lease needs it.
        self.spares_one = False
        #: The loop's time at the last new connection.
        self.connected_at = 0.0

    async def send(
        self, method: str, target: str, headers: Mapping[str, str], content: bytes | None, patience: float | None
    ) -> Reply:
        """Implements `Wire`. Raises httpx.TransportError if the server cannot be reached or closes the connection."""
        lines = [f"{method} {self._prefix}{target} HTTP/1.1\r\n", self._host_line]
        lines += [f"{name}: {value}\r\n" for name, value in headers.items()]
        if content is not None or method not in ("GET", "DELETE"):
            lines.append(f"Content-Length: {len(content or b'')}\r\n")
        head = "".join(lines)
        if head.count("\n") != len(lines):
            raise ValueError(f"a header of {method} {target} contains a line break")
        request = b"%b\r\n%b" % (head.encode("latin-1"), content or b"")
        while self._idle and not self._idle[-1].reusable:  # it is being closed, which takes a while with TLS
            self._idle.pop()
        spared = self.spares_one and "watch=true" in target
        connection = self._idle.pop() if len(self._idle) > spared else await self._connect()
        if self._closed:  # Meanwhile this server was left. Nothing was sent, so the request may go to the next one.
            connection.close()
            raise httpx.ConnectError(f"the connection to {self._host}:{self._port} is not needed any more")
        try:
            connection.ask(request, patience)
            return _Reply(self, connection, await connection.head())
        except BaseException:
            connection.close()
            raise

    async def _connect(self) -> HttpConnection:
        if self._closed:
            raise RuntimeError("this client is closed")
        loop = asyncio.get_running_loop()
        limit = asyncio.timeout(self._connect_seconds())
        self._connecting.add(limit)
        try:
            async with limit:
                _, made = await loop.create_connection(
                    lambda: HttpConnection(loop, self.lost, IDLE_SECONDS),
                    self._host,
                    self._port,
                    ssl=self._tls,
                    server_hostname=self._tls_name,
                )
        except TimeoutError:
            raise httpx.ConnectTimeout(f"{self._host}:{self._port} does not answer") from None
        except OSError as error:  # includes ssl.SSLError
            raise httpx.ConnectError(str(error)) from error
        finally:
            self._connecting.discard(limit)
        self._all.add(made)
        self.connected_at = loop.time()
        return made

    def lost(self, connection: HttpConnection) -> None:
        self._all.discard(connection)
        if connection in self._idle:
            self._idle.remove(connection)

    def give_back(self, connection: HttpConnection) -> None:
        if connection.reusable and not self._closed and len(self._idle) < self._most_idle:
            self._idle.append(connection)
        else:
            connection.close()

    async def knock(self) -> None:
        """Returns when the server's host has accepted a connection, as a busy one does at once. Raises OSError."""
        made, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, self._host, self._port)
        made.abort()

    async def close(self) -> None:
        """Closes all connections, also under answers that are still being read, and ends attempts to connect."""
        self._closed = True
        self._idle.clear()
        for limit in self._connecting:
            if not limit.expired():
                limit.reschedule(0)
        for connection in list(self._all):
            connection.close()


class _Reply:
    __slots__ = ("_connection", "_connections", "body", "chunk", "rest", "status")

    def __init__(self, connections: Connections, connection: HttpConnection, status: int) -> None:
        self.status = status
        self.chunk, self.body, self.rest = connection.chunk, connection.body, connection.rest
        self._connections = connections
        self._connection: HttpConnection | None = connection

    def header(self, name: str) -> list[str]:
        assert self._connection is not None, "the answer is closed"
        wanted = name.lower().encode()
        return [value.decode("latin-1") for found, value in self._connection.headers if found == wanted]

    async def close(self) -> None:
        if (connection := self._connection) is not None:
            self._connection = None
            self._connections.give_back(connection)
